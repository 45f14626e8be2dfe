#!/usr/bin/perl
# Runs ordinary shell idioms twice, under bash and dash, on a local disk and on both recommended kinds
# of mount. The second run meets the files of the first. Outputs, exit codes and files must be equal,
# except where an idiom reads an unfinished draft. Another host reads the files, so an idiom that
# leaves a file open ends with `sync`.
#
# Tier: slow
use strict;
use warnings;
use File::Find;
use File::Temp qw(tempdir);
use POSIX qw(mkfifo);
use Test::More;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(can_mount read_bytes write_bytes);

plan skip_all => 'needs /dev/fuse' unless can_mount();

# $TEXT differs between the runs. `linger` lasts until the run is over. A process that calls `await`
# continues when another one calls `signal` with the same number.
my %programs = (
    linger => 'read _ <&8 || :',
    signal => 'echo >"$TOP/fifo$1"',
    await  => 'read _ <"$TOP/fifo$1"',
    job    => 'echo "$TEXT"; linger &',
    # Like Python's Popen(stdout=f), this closes the file before it exits.
    launch => 'exec 3>"$1"; echo "$TEXT" >&3; linger & exec 3>&-',
);

my @idioms = split /\n/, <<'SH';
echo $TEXT >f; cat f
echo $TEXT >>f; wc -l <f
: >f; echo $TEXT >>f; cat f
{ echo a; /bin/echo $TEXT; echo b >&2; } >f 2>&1; cat f
for i in 1 2 3; do echo $i $TEXT; done >f; sort -r -o f f; sed -i s/1/one/ f
echo $TEXT | tee f g >h; cmp f g
exec 3>f; echo $TEXT >&3; cat f; echo more >&3; exec 3>&-
exec >log 2>&1; echo $TEXT; cp log copy
echo $TEXT 1<>f; cat f
echo $TEXT >f 2>f; cat f
/bin/echo $TEXT >f 2>f; /bin/echo $TEXT 2>g >g; cat f g
job >f 2>f; cat f; sync f
sh -c 'echo $TEXT; echo w >&2' >f 2>f; sh -c 'echo $TEXT >&2; echo w' 2>g >g; cat f g
{ echo w >&2; /bin/echo $TEXT; echo x >&2; } >f 2>f; cat f
sh -c 'echo w >&2; job' >f 2>f; cat f; sync f
(echo $TEXT >/dev/stdout) >f; cat f
{ echo $TEXT | tee /dev/stderr >/dev/null; } 2>f; cat f
sh -c ': >/dev/stderr; echo $TEXT' >f 2>&1; cat f
{ /bin/echo $TEXT 2>f; } >f; cat f
{ echo a; /bin/echo $TEXT 2>/dev/stderr; } >f 2>&1; tail -c +3 f; echo left over >f
{ echo a; sync f; /bin/echo $TEXT 2>f; echo b; } >f; tail -c +3 f; echo left over >f
echo $TEXT >f; cat f >f; test -s f
echo $TEXT >f; { rm f; tr a-z A-Z >f; } <f
(set -C; echo $TEXT >f) 2>/dev/null
echo $TEXT >tmp && mv -b tmp f
echo $TEXT >f; ln -f f hard; ln -sf f soft; echo again $TEXT >soft; cat hard
exec 3>>log; echo $TEXT >&3; cp log log.1; : >log; echo later >&3
(flock 9; echo $TEXT >f) 9>f; cat f
mkdir -p a b; echo $TEXT >a/f; tar c a | tar xm -C b; cp -r a/. b
{ { echo $TEXT; signal 1; } & { await 1; echo b; } & } >f; wait; cat f
sh -c 'echo $TEXT; exit 3' >f || cat f
job >out 2>&1 && gzip -nkf out; sync out
job >out && gzip -nf out; echo left over >out
job >tmp && mv tmp report && sync report; echo left over >tmp
(job; echo end) >out; stat -c %s out; cat out; sync out
job >out; TEXT=again job >out; cat out; sync out
job >out; echo end >>out; cat out; sync out
sh -c 'echo $TEXT; { await 1; echo late; signal 2; } &' >out; signal 1; await 2; cat out; sync out
setsid -f sh -c 'echo $TEXT; signal 1; linger' >log; await 1; cat log; sync log
launch out; stat -c %s out; cat out; sync out
launch out; echo last >out; cat out
launch tmp && mv tmp report; echo left over >tmp
mkdir -p d; launch d/out; mv d e; mv e d; sync d/out
SH

# These read a file that a sibling is still rewriting, so with drafts they print the previous run.
my @unfinished = split /\n/, <<'SH';
sh -c 'exec >log; echo $TEXT; signal 1; await 2' & await 1; cat log; signal 2; wait
{ echo $TEXT; await 1; } | tee log /dev/fd/3 3>&1 >/dev/null | { read _; cat log; signal 1; }
SH

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)], timeout => '60s');
my %mounts  = map { $_ => Cairn::Mount->new(source => $cluster->endpoints, options => $_) } 'hard', 'hard,inplace';
my %other   = ('hard' => $mounts{'hard,inplace'}, 'hard,inplace' => $mounts{hard});
my @texts   = ('the first run', 'second');

my $top = $ENV{TOP} = tempdir(CLEANUP => 1);
$ENV{PATH} = "$top:$ENV{PATH}";
for (keys %programs) {
    write_bytes("$top/$_", "#!/bin/sh\n$programs{$_}\n");
    chmod 0755, "$top/$_" or die "chmod: $!";
}

sub files_in {
    my ($directory) = @_;
    my %files;
    find({ no_chdir => 1, wanted => sub { $files{ substr $_, length $directory } = read_bytes($_) if -f } }, $directory);
    return \%files;
}

# Returns the run's exit code and output, and the result of `inspect`, while its processes linger.
sub run_script {
    my ($shell, $script, $directory, $inspect) = @_;
    for (map {"$top/$_"} qw(fifo1 fifo2 running)) {
        unlink;    # a process of the last run may still have it open
        mkfifo($_, 0600) or die "mkfifo: $!";
    }
    open my $running, '+<', "$top/running" or die "open: $!";
    my %result;
    @result{qw(exit out err)} = run_command([ $shell, '-c', "exec 8<$top/running; cd $directory || exit; $script" ]);
    $result{files} = $inspect->();
    close $running;
    return \%result;
}

sub run_twice {
    my ($shell, $script, $directory, $view) = @_;
    mkdir $directory or die "mkdir: $!";
    return [ map { local $ENV{TEXT} = $_; run_script($shell, $script, $directory, sub { files_in($view) }) } @texts ];
}

my $count = 0;
for my $shell (qw(bash dash)) {
    for my $script (@idioms, @unfinished) {
        my $local    = "$top/" . ++$count;
        my $expected = run_twice($shell, $script, $local, $local);
        die "$script: $_->{err}" for grep { length $_->{err} } @$expected;
        for my $options ('hard,inplace', 'hard') {
            $expected->[1]{out} = $expected->[0]{out} if $options eq 'hard' && grep { $_ eq $script } @unfinished;
            my @paths = map { $_->path("$count-$options") } $mounts{$options}, $other{$options};
            is_deeply(run_twice($shell, $script, @paths), $expected, "$shell, $options: $script");
        }
    }

    # A disk has no drafts to compare these with.
    local $ENV{TEXT} = 'new';
    my ($here, $there) = ($mounts{hard}->root, $other{hard}->path('f'));
    my $rewrite = sub {
        write_bytes($there, "old\n");
        return run_script($shell, $_[0], $here, $_[1] // sub { })->{out};
    };
    is($rewrite->("job >f; cat $there"), "new\n", "$shell: a job's exit stores its output");
    is($rewrite->("{ job; { await 1; echo b; } & } >f; cat $there; signal 1; wait; cat $there"),
        "old\nnew\nb\n", "$shell: a child keeps the draft unfinished, and an orphan does not");
    is($rewrite->("{ echo w >&2; /bin/echo new; cat $there >&3; } 3>&1 >f 2>f; cat $there"),
        "old\nnew\n", "$shell: a draft with both output streams appears whole");
    is($rewrite->("exec 3>f 4>f; echo longer >&3; echo b >&4; exec 3>&-; exec 4>&-; cat $there"),
        "b\n", "$shell: other rewrites by one process do not mix");
    $rewrite->('launch f', sub {
        ok(wait_until('the commit', sub { read_bytes($there) eq "new\n" }), "$shell: an exit without a close is noticed");
    });
}

unlike($_->log_text, qr/changes saved|not stored/, 'all changes were stored') for values %mounts;
done_testing;
