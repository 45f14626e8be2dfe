package Cairn::Mapped;

# A process in a mount that evaluates the Python expressions of t/lib/mapped_stores.py.
#
#   my $process = start($mount, 'map_file("f"); peek()');
#   is(answer($process), 0);                  # the last result, 'ok', an errno's name, or 'signal 7'
#   is(answer($process, 'poke(1)'), 'ok');
#   finish($process);
use strict;
use warnings;
use Carp;
use Exporter 'import';
use File::Basename qw(dirname);
use IPC::Open2 qw(open2);
use Cairn::Cluster qw(scaled wait_until);

our @EXPORT_OK = qw(answer finish once start when_free);

my $program = dirname(__FILE__) . '/../mapped_stores.py';

sub start {
    my ($mount, $line) = @_;
    my $pid = open2(my $out, my $in, 'python3', '-S', $program);
    print {$in} "os.chdir('" . $mount->root . "'); $line\n";
    return { pid => $pid, in => $in, out => $out };
}

sub answer {
    my ($process, $line) = @_;
    print { $process->{in} } "$line\n" if $line;
    local $SIG{ALRM} = sub { croak 'no answer' };
    alarm scaled(90);
    my $answer = readline $process->{out};
    alarm 0;
    return $answer =~ s/\n//r if defined $answer;
    waitpid $process->{pid}, 0;
    return 'signal ' . ($? & 127);
}

sub finish { close $_->{in} and waitpid $_->{pid}, 0 for @_; return }

sub once {
    my $process = start(@_);
    my $answer  = answer($process);
    finish($process);
    return $answer;
}

# The mount's release of a file follows its last close by a moment, which may be long under load.
sub when_free {
    my @arguments = @_;
    my $answer;
    wait_until('the file to be free', sub { ($answer = once(@arguments)) ne 'ETXTBSY' });
    return $answer;
}

1;
