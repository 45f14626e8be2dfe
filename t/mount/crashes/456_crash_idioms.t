#!/usr/bin/perl
# Runs the shell idioms under `set -e`, each followed by `rm input`, while strace kills the mount's
# worker at a random one of its system calls. A script must give the disk's result, or fail and keep
# its input. ROUNDS=5 tries more moments.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Crashes;
use Cairn::Idioms;
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Seed;

plan skip_all => 'needs strace' unless -x '/usr/bin/strace';
my $cluster = start_cluster();
my $other   = plain_mount();
my $top     = install_programs('/bin/sh -e');

# `set -e` misses failures in the background, and on the left of || and &&.
my @scripts = map { '( ' . s/ &&/;/gr =~ s/\bsh -c/sh -ec/gr . ' ); rm input' } grep { !/await|\|\|/ } @IDIOMS;

# Runs the code while strace watches the worker. Returns the trace.
sub traced {
    my ($worker, $code, @options) = @_;
    unlink "$top/trace";
    my $strace = start_session("$top/trace", qw(strace -e raw=all -e), 'trace=readv,write,writev', @options, '-p', $worker);
    wait_until('strace to attach', sub { read_bytes("$top/trace") =~ /attached/ });
    $code->();
    kill 'TERM', $strace;
    await_exit($strace);
    return read_bytes("$top/trace");
}

# Runs the script once. Returns code that runs it again, and reads the files in $view.
sub prepare {
    my ($shell, $script, $directory, $view) = @_;
    my $run = sub {
        local $ENV{TEXT} = $_[0];
        return run_script("setsid $shell", $script, $directory, sub { files_in($view) });
    };
    mkdir $directory or die "mkdir: $!";
    write_bytes("$directory/input", 'precious');
    $run->('the first run');
    write_bytes("$directory/input", 'precious');
    return sub { $run->('second') };
}

my ($count, %seen);

sub try_script {
    my ($shell, $script) = @_;
    my $mount    = Cairn::Crashes->new;
    my $worker   = $mount->worker;
    my $name     = ++$count;
    my $expected = prepare($shell, $script, ("$top/$name") x 2)->();
    my ($rehearsal, $run) = map { prepare($shell, $script, $mount->path($_), $other->path($_)) } "$name-rehearsal", $name;

    my @calls  = traced($worker, $rehearsal) =~ /^(\w+)\(/mg;
    my $index  = int rand @calls;
    my $moment = "$calls[$index]:when=" . grep { $_ eq $calls[$index] } @calls[ 0 .. $index ];
    my $got;
    $seen{kills}++ if traced($worker, sub { $got = $run->() }, '-e', "inject=$moment:signal=KILL") =~ /killed by SIGKILL/;

    my $what = "$moment, $shell: $script";
    if ($got->{exit} eq '0') {
        is_deeply([ @$got{qw(exit out files)} ], [ @$expected{qw(exit out files)} ], "succeeds: $what") or diag $mount->log_text;
    } else {
        $seen{failures}++ if $expected->{exit} eq '0';
        # An rm that fails may have taken effect.
        my $is_safe = ($got->{files}{'/input'} // '') eq 'precious' || eq_hash($got->{files}, $expected->{files});
        # A stopped mount still shows the names and sizes of what is stored.
        my $has_right_output = $script =~ /\b(stat|ls|test|find|du)\b|\[ / || index($expected->{out}, $got->{out}) == 0;
        ok($is_safe && $got->{exit} ne 'timeout' && $has_right_output, "fails safely: $what")
            or diag explain $got, $mount->log_text;
    }
    $mount->accept_losses;
    # The dead worker's last change may still be on its way.
    ok(wait_until('equal files', sub { eq_hash(map { files_in($_->path($name)) } $mount, $other) }), 'both hosts see the same files');
    $mount->unmount;
}

for my $script ((@scripts) x ($ENV{ROUNDS} // 1)) {
    try_script($_, $script) for 'bash -eo pipefail', 'dash -e';
}
cmp_ok($seen{kills},    '>', $count / 3, "$seen{kills} of $count runs have reached their kill");
cmp_ok($seen{failures}, '>', 0,          "it has stopped $seen{failures} scripts");

done_testing;
