#!/usr/bin/perl
# Shows `cairn run` on a terminal, under an interactive shell: its question if no rule keeps history,
# the keyboard, Ctrl-Z and `fg`, and the report after Ctrl-C.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use IO::Select;
use IPC::Open2;
use Cairn::Cluster qw(bin wait_until);
use Cairn::Past;

my $cluster = start_cluster(nodes => 1);
my $temp = tempdir(CLEANUP => 1);
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
$ENV{PATH} = bin('cairn') =~ s{/[^/]*$}{}r . ":$ENV{PATH}";

my $shell = open2(my $screen, my $keys, 'script', '-qfc', 'bash --norc --noediting -i', "$temp/typescript");
END { my $status = $?; kill 'KILL', $shell if $shell; $? = $status }    # its processes get SIGHUP
my $seen = '';

# Waits until the terminal shows the pattern, and then types.
sub after {
    my ($pattern, $typed, $name) = @_;
    eval {
        wait_until("$pattern on the terminal", sub {
            sysread $screen, $seen, 4096, length $seen if IO::Select->new($screen)->can_read(0);
            return $seen =~ s/^.*?$pattern//s;
        }, 60);
        1;
    } or die "$@$seen";
    pass($name) if $name;
    syswrite $keys, $typed;
}

syswrite $keys, "stty -echo; PS1='ready''> '\n";
after('ready>', "cairn run -- true; echo status-\$?\n");
after('anyway\? \[y/N\]', "\n", 'without a rule, it asks');
after('status-125.*ready>', "cairn run -- true; echo status-\$?\n", 'and does not start by default');
after('anyway\?', "y\n");
cairn(qw(history keep p/ --for 1h));
after('status-0.*ready>', qq{cairn run -- sh -c 'echo run-\$((1)); read x; cairn put p/\$x 1; echo got-\$x; read x'\n}, 'but if the user says so');
after('run-1', "\x1a");
after('Stopped.*ready>', "fg\n", 'Ctrl-Z stops it');
after('cairn run', "key\n");
after('got-key', "\x03", 'after fg, the command reads the keyboard');
after('created   p/key.*to undo this run: .*ready>', "echo status-\$?\n", 'the report follows Ctrl-C');
after('status-130', "exit\n", 'and the shell sees the interruption');

done_testing;
