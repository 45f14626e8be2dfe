#!/usr/bin/perl
# Shows that open descriptors do not hide other hosts' writes where programs rely on seeing them: in
# a new file to which this host has written nothing, and after making the lock directory NAME.lock.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount   qw(can_mount read_bytes write_bytes);
use Cairn::Sqlite;

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 8)]);
sub mount { return Cairn::Mount->new(source => $cluster->endpoints, @_) }
my ($cached, $uncached, $there) = map { mount(options => $_) } '', 'noac', '';

sub contents {
    my ($file) = @_;
    sysseek $file, 0, 0 or die "seek: $!";
    defined sysread $file, my $bytes, 1 << 20 or die "read: $!";
    return $bytes;
}

my %size_by = (
    stat  => sub { (stat $_[1])[7] },
    fstat => sub { (stat $_[0])[7] },
    lseek => sub { 0 + sysseek $_[0], 0, 2 },
    read  => sub { length contents($_[0]) },
);
my %flags = (reader => O_RDONLY, editor => O_RDWR, appender => O_RDWR | O_APPEND);

for ([ cached => $cached ], [ noac => $uncached ]) {
    my ($mode, $here) = @$_;
    my ($H, $T) = map { $_->path($mode) } $here, $there;
    mkdir $H or die "mkdir: $!";

    for my $creator (sort keys %flags) {
        for my $call (sort keys %size_by) {
            my $name = "$creator-$call";
            sysopen my $file, "$H/$name", $flags{$creator} | O_CREAT or die "open: $!";
            write_bytes("$T/$name", 'theirs');
            is($size_by{$call}->($file, "$H/$name"), 6, "$mode: an idle $creator sees the other creator by $call");
            ok(close($file) && read_bytes("$T/$name") eq 'theirs', 'and leaves its bytes');
        }
    }

    open my $rewriter, '|-', 'sh', '-c', 'exec cat >"$0"', "$H/own" or die "sh: $!";
    wait_until('the file is created', sub { -e "$H/own" });
    write_bytes("$T/own", 'theirs');
    is(-s "$H/own", 6, "stat sees it beside another process's truncating open");
    is(syswrite($rewriter, 'own') && close($rewriter) && read_bytes("$T/own"), 'own', 'whose first write replaces the file');

    my $writer = Cairn::Sqlite->new("$T/db", query => 'vfs=unix-dotfile', timeout => 30);
    $writer->run('create table t (x)');
    my $reader = Cairn::Sqlite->new("$H/db", query => 'vfs=unix-dotfile&mode=ro', timeout => 30);
    for my $rows (1 .. 4) {
        $writer->run('insert into t values (zeroblob(3000))');
        stat "$H/db" if $rows == 1;    # which leaves the descriptors with an old version
        is($reader->run('select count(*) from t'), $rows, "$mode: a read-only connection sees commit $rows");
    }
    $reader->finish;

    open my $copier, '<', "$H/db" or die "open: $!";
    contents($copier);
    $writer->run('delete from t');
    $writer->finish;
    run_command([ 'mkdir', "$H/db.lock" ]);
    ok(rmdir("$H/db.lock") && contents($copier) eq read_bytes("$T/db"), "the lock moves other processes' readers too");
    close $copier;

    write_bytes("$T/f", 'old');
    my (undef, $out, $err) = run_command([ qw(python3 -c), <<'END', "$H/f", "$T/f" ]);
import concurrent.futures, os, sys
here, there = sys.argv[1:]
with concurrent.futures.ThreadPoolExecutor() as pool:
    fd = pool.submit(os.open, here, os.O_RDONLY).result()
os.pread(fd, 9, 0)
with open(there, "r+") as file:
    file.write("new")
os.mkdir(here + ".lock")
print(os.pread(fd, 9, 0))
END
    is("$out$err", "b'new'\n", 'the lock also covers what an ended thread has opened');
}
is($_->unmount, 0, 'the mount stops') for $cached, $uncached, $there;
done_testing;
