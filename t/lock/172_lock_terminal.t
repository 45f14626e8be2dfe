#!/usr/bin/perl
# Shows `cairn lock` on a terminal, under an interactive shell. Its command can read from the
# keyboard, Ctrl-Z suspends it and `fg` resumes it. Ctrl-C ends the same processes as it would
# without `cairn lock`.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use IO::Select;
use IPC::Open2;
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(bin wait_until);

my $cluster = Cairn::Cluster->new(nodes => 1);
my $folder = tempdir(CLEANUP => 1);
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
$ENV{PATH} = bin('cairn') =~ s{/[^/]*$}{}r . ":$ENV{PATH}";

my $shell = open2(my $screen, my $keys, 'script', '-qfc', 'bash --norc --noediting -i', "$folder/typescript");
my $seen = '';
END { my $status = $?; kill 'KILL', $shell if $shell; $? = $status }    # the terminal goes with it, and its processes hear SIGHUP

sub type { syswrite $keys, $_[0] or die }
# Waits until the terminal shows the given output, and returns what came before it.
sub shown {
    my ($pattern, $name) = @_;
    my $until = time + 20;
    while (1) {
        if ($seen =~ s/^(.*?)$pattern//s) {
            my $before = $1;
            pass($name) if $name;
            return $before;
        }
        my $left = $until - time;
        my $more;
        if ($left <= 0 || !IO::Select->new($screen)->can_read($left) || !sysread $screen, $more, 4096) {
            die "no $pattern on the screen: $seen";
        }
        $seen .= $more;
    }
}

# Waits for the shell's prompt and types a command.
sub run {
    my ($command) = @_;
    my $before = shown('ready>');
    type("$command\n");
    return $before;
}

type("stty -echo; PS1='ready''> '\n");
run(q{cairn lock a -- sh -c 'echo run-$((1)); read x; echo got-$x'});
shown('run-1');
type("key\n");
shown('got-key', 'the command reads the terminal');

run(q{cairn lock a -- sh -c 'echo run-$((2)); exec sleep 100'});
shown('run-2');
type("\x03");
run('echo status-$?');
shown('status-130', 'Ctrl-C ends it');
run('cairn get a; echo free-$?');
shown('free-3', '... and the lock is given back');

run(q{cairn lock a -- sh -c 'echo run-$((3)); read x; echo got-$x'});
shown('run-3');
type("\x1a");
shown('Stopped', 'Ctrl-Z gives the shell back');
run('fg');
sleep 0.5;
type("more\n");
shown('got-more', '`fg` goes on');

run(q{cairn lock a -- sh -c 'read x; echo got-$x' &});
ok(wait_until('the job to stop', sub { run('jobs') =~ /Stopped/ }), 'a command that reads in the background is stopped');
run('fg');
sleep 0.5;
type("third\n");
shown('got-third', '... until it is in front');

run(q{cairn lock a -- sh -c 'echo run-$((4)); sleep 0.5; echo end' | (read x < /dev/tty; cat; echo mate-$x)});
sleep 0.3;
type("pager\n");
shown('mate-pager', 'a pager behind the command reads keys');
run(q{cairn lock a -- sh -c 'echo run-$((5)); read x < /dev/tty; echo got-$x' | cat});
shown('run-5');
type("piped\n");
shown('got-piped', '... and so does a command before one');

run(q{bash -c 'for i in 1 2 3; do cairn lock a -- sh -c "echo run-\$((6)); exec sleep 100"; echo loop-$i; done'});
shown('run-6');
type("\x03");
unlike(run('exit'), qr/loop/, 'Ctrl-C ends the loop of a script, too');

waitpid $shell, 0;
done_testing;
