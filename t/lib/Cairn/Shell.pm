package Cairn::Shell;

# A bash that stays open, as a reader's terminal does: variables, the working directory and
# background jobs last from one command to the next.
#
#   my $shell = Cairn::Shell->new(CAIRN_ENDPOINTS => $cluster->endpoints);
#   my ($exit, $output) = $shell->run('cairn put a 1');
#
# It starts in an empty directory, with the test's environment, the given variables, and Cairn's
# programs in PATH. It and its jobs are killed when the object is destroyed.
use strict;
use warnings;
use File::Basename qw(dirname);
use File::Temp ();
use IO::Select;
use IPC::Open2 qw(open2);
use Cairn::Cluster qw(bin scaled);
use Cairn::Pages qw(read_page);

sub new {
    my ($class, %variables) = @_;
    my $self = bless { top => File::Temp->newdir, owner => $$, count => 0 }, $class;
    mkdir $self->directory or die "cannot create the shell's directory: $!";
    local %ENV = (%ENV, PATH => dirname(bin('cairn')) . ":$ENV{PATH}", %variables);
    $self->{pid} = open2($self->{answers}, $self->{commands}, qw(setsid bash --norc -o pipefail));
    print { $self->{commands} } "cd '@{[ $self->directory ]}'; trap ': \${_failure:=\$?}' ERR\n";
    return $self;
}

sub directory { return "$_[0]{top}/work" }

# Returns the exit status of the first command that fails, or 0, and both outputs as one text.
sub run {
    my ($self, $commands, $seconds) = @_;
    my $script = "$self->{top}/" . ++$self->{count};
    open my $file, '>', $script or die "$script: $!";
    print $file $commands;
    close $file or die "$script: $!";
    print { $self->{commands} } "_failure=; . $script >$script.out 2>&1 </dev/null; echo \${_failure:-0}\n";
    IO::Select->new($self->{answers})->can_read(scaled($seconds // 120))
        or die "these commands do not end:\n$commands\n", read_page("$script.out");
    my $exit = readline($self->{answers}) // die "the shell has exited in:\n$commands";
    return ($exit + 0, read_page("$script.out"));
}

sub DESTROY {
    my ($self) = @_;
    return if $self->{owner} != $$ || !$self->{pid};
    local ($?, $!);
    kill 'KILL', -$self->{pid}, $self->{pid};
    waitpid $self->{pid}, 0;
}

1;
