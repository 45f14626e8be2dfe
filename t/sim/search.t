#!/usr/bin/perl
# Shows that t/sim/search, the program of `make search`, runs every kind of run, goes on after a
# failure, prints how to repeat it, and keeps its record when it is interrupted. Scripts stand in
# for the simulators, except in the last part.
#
# Tier: short
use strict;
use warnings;
use Cwd qw(abs_path);
use File::Temp;
use POSIX ();
use Test::More;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Pages qw(read_page);

my $build = File::Temp->newdir;
mkdir "$build/t" or die "cannot make $build/t: $!";

sub search { return run_command([ 't/sim/search', '--build', $build, @_ ], timeout => 240) }

sub record {
    my ($names, @rows) = map { [ split /\t/ ] } split /\n/, read_page("$build/search/record.tsv");
    return map { my %row; @row{@$names} = @$_; \%row } @rows;
}

# Makes both simulators a script that reports seven seeds, unless $commands end it earlier.
sub fake_simulators {
    my ($commands) = @_;
    for my $path ("$build/t/sim", "$build/t/simfs") {
        open my $file, '>', $path or die "cannot write $path: $!";
        print {$file} "#!/bin/sh\n$commands\necho '7 seeds in 0.1 s'\n";
        close $file or die "cannot write $path: $!";
        chmod 0755, $path;
    }
}

# --- A search without failures

my ($exit, $out, $err) = search();
is($exit, 2, 'the search refuses to start without the simulators');
is((search('--minutes', $_))[0], 2, "or with $_ minutes") for qw(0 soon);

my @kinds = map { s/^ *\d+ //r } split /\n/, (search('--list'))[1];
my @biases = read_page('t/sim/README.md') =~ /^\| (\w+) \|.*\| no \|$/mg;
cmp_ok(scalar @biases, '>', 10, 'the README names the biases that no plain run chooses');
my %is_kind = map { $_ => 1 } @kinds;
is(join(' ', grep { !$is_kind{"sim --bias $_"} } @biases), '', 'each is a kind of run');

fake_simulators('');
($exit, $out, $err) = search(qw(--minutes 20));
is($exit, 0, 'a search without failures succeeds') or diag $out, $err;
my @rows = record();
is_deeply([ map { "$_->{simulator} $_->{options}" =~ s/ -$//r } @rows ], [ @kinds, @kinds ],
    '20 minutes are two rounds of all kinds');
like("@{ $rows[0] }{qw(date commit tree first seeds cpu_seconds failures)}",
    qr/^\d{4}-\S+Z (?:[0-9a-f]{12} (?:clean|dirty)|- -) 2\d{9} 7 \d+\.\d{3} -$/,
    'a line of the record describes a batch');
is($rows[@kinds]{first}, $rows[0]{first} + 7, 'the second round continues with the next seed');

# --- Failures

my $replay = "make simfs SEED=103 TRACE=1 SIM_FLAGS=' --bias locks'";
fake_simulators(<<"END");
case "\$*" in
*locks*) printf '%s\\n' 'seed 103: VIOLATION late' "  replay: $replay" '7 seeds in 0.1 s'; exit 1 ;;
*workers*) exit 3 ;;
esac
END
my $earlier = @rows;
($exit, $out) = search(qw(--minutes 1 --only simfs --first 100));
is($exit, 1, 'a failure fails the search');
@rows = record();
is(join(' ', map {"$_->{seeds}:$_->{failures}"} @rows[ $earlier .. $#rows ]),
    '7:- 7:103 ?:? 7:- 7:- 7:-', 'which goes on, and appends to the record');
my ($summary) = $out =~ /^finished: 35 seeds, 2 failed(.*)/ms;
like($summary, qr/^seed 103: VIOLATION late\n +\Q$replay\E$/m, 'it ends with the failed seed');
like($summary, qr/^ +make simfs SIM_FLAGS='--bias workers --first 100 --seconds \d+'$/m,
    'and with the batch whose simulator gave no report');

# --- The real simulators

for my $name (qw(sim simfs)) {
    unlink "$build/t/$name";
    symlink abs_path(($ENV{BUILD} // 'build') . "/t/$name"), "$build/t/$name" or die "symlink: $!";
}

# Like a terminal, this sends SIGINT to the whole process group.
my $output = File::Temp->new;
my $pid    = fork // die "fork: $!";
if ($pid == 0) {
    setpgrp;
    local $SIG{INT} = 'DEFAULT';
    open STDOUT, '>&', $output or POSIX::_exit(126);
    exec 't/sim/search', '--build', $build, qw(--first 1 --jobs 1 -- --break-sync --bias reigns)
      or POSIX::_exit(127);
}
END { kill 'TERM', $pid if $pid }
wait_until('a violation', sub { read_page("$output") =~ /^ +make sim SEED=/m }, 120);
kill 'INT', -$pid;
waitpid $pid, 0;
undef $pid;
is($? >> 8, 1, 'disks that skip their syncs fail a real search');

my $row = (record())[-1];
my ($seed) = $row->{failures} =~ /^(\d+)/;
is(scalar(record()), @rows + 1, 'after Ctrl-C, it starts no other batch');
cmp_ok($row->{seeds}, '>=', $seed, 'and records the seeds that it has run');
cmp_ok($row->{cpu_seconds}, '>', 0, 'with their CPU time');
like(read_page("$output"), qr/^interrupted: .*^ +make sim SEED=$seed .*--break-sync/ms,
    'it ends with the command that repeats the failure');
unlike(read_page("$output"), qr/PANIC|itself/, 'the interrupt is no failure');

done_testing;
