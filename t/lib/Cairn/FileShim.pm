package Cairn::FileShim;

# Runs commands under t/lib/file_shim.c, whose head lists the settings.
#
#   my ($exit) = with_shim({ FILES => "$directory/*", FAIL_CLOSE => 2 }, sub { $cluster->cairn(...) });
#   my $command = start_held($cluster, "$directory/*.values", 1e6, 'backup', $directory);
#   $command->signal('INT');
#   is($command->stop('CONT'), 1);
use strict;
use warnings;
use Carp;
use Exporter 'import';
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::Standby;

our @EXPORT_OK = qw(with_shim start_held start_held_sending);

my $library = tempdir(CLEANUP => 1) . '/file_shim.so';
system(qw(cc -D_GNU_SOURCE -shared -fPIC -o), $library, 't/lib/file_shim.c', '-ldl') == 0
    or die 'cannot compile t/lib/file_shim.c';

# Every program that the code starts runs under the library.
sub with_shim {
    my ($settings, $code) = @_;
    local @ENV{ 'LD_PRELOAD', map {"SHIM_$_"} keys %$settings } = ($library, values %$settings);
    local $ENV{ASAN_OPTIONS} = ($ENV{ASAN_OPTIONS} // '') . ':verify_asan_link_order=0';
    return $code->();
}

# Starts `cairn`, and returns its Cairn::Standby once it has stopped itself after that many bytes
# of a matching file. The signal CONT lets it go on.
sub start_held {
    my ($cluster, $files, $bytes, @words) = @_;
    return start_until_stop($cluster, { FILES => $files, STOP_AT => $bytes }, @words);
}

# The same, but it stops before it sends the text to a node.
sub start_held_sending {
    my ($cluster, $text, @words) = @_;
    return start_until_stop($cluster, { STOP_SEND => $text }, @words);
}

sub start_until_stop {
    my ($cluster, $settings, @words) = @_;
    my $command = with_shim($settings,
        sub { Cairn::Standby->start($cluster, (grep { $_ eq '--timeout' } @words) ? () : qw(--timeout 60s), @words) });
    wait_until('the command to stop itself', sub {
        croak "the command has ended:\n", $command->output if defined $command->result;
        open my $stat, '<', "/proc/$command->{pid}/stat" or croak "stat: $!";
        return <$stat> =~ /\) T /;
    }, 120);
    return $command;
}

1;
