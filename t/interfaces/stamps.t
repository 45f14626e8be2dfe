#!/usr/bin/perl
# Shows what each writer does with the stamp of a file (src/base/stamp.h). Those that keep the bytes
# keep it, appends keep the counters, and all others count as a rewrite. Each case starts from a
# file whose stamp says "unfinished, last appended to".
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :flock);
use HTTP::Tiny;
use Cairn::Cluster qw(free_ports run_command);
use Cairn::Follow qw(one_cycle);
use Cairn::Mount;
use Cairn::Postgres;
use Cairn::Short qw(must_run opened sql);
use Cairn::Standby qw(must);
use Cairn::Upgrade qw(released_level);

use constant { UNFINISHED => 1, APPENDED => 2, MARK_ONLY => 1 << 12 };
sub counters { return $_[0] << 2 | $_[1] << 12 }
my ($START, $REWRITTEN) = (counters(5, 70) | APPENDED | UNFINISHED, counters(6, 71));

my $address = '127.0.0.1:' . (free_ports(1))[0];
my $cluster = Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 16 --http), $address ]);
my ($standby, $restored) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]) } 1, 2;
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my $mount    = Cairn::Mount->new(source => $cluster->endpoints);
my $root     = $mount->root;
my $http     = HTTP::Tiny->new(no_proxy => '127.0.0.1');
must($cluster, qw(history keep --for 1h), '');
sql('CREATE FOREIGN TABLE t (key text COLLATE "C" NOT NULL, value text) SERVER cairn');

sub stamps {
    my ($where, $input, @words) = @_;
    my $program = ($ENV{BUILD} // 'build') . '/t/stamps';
    my ($exit, $out, $err) = run_command([ $program, $where->endpoints, @words ], input => $input);
    return $exit eq '0' ? $out =~ s/\n//r : die "stamps @words: exit $exit: $err";
}
sub stamp_of { return stamps($_[1] // $cluster, '', 'show', $_[0]) }
sub create   { return stamps($cluster, $_[1] // 'old', 'put', $_[0], $START) }
sub cairn    { return must($cluster, @_) }

# Each case: its name, the expected stamp, and code that gets the key. The file is then at that key,
# or at the one that the code returns a reference to.
my @cases = (
    [ 'chmod', $START, sub { chmod 0600, "$root/$_[0]" or die $! } ],
    [ 'utime', $START, sub { utime 1e9, 1e9, "$root/$_[0]" or die $! } ],
    [ 'a TTL', $START, sub { cairn('ttl', $_[0], qw(--set 1h)) } ],
    [ 'the first lock', $START, sub { flock opened("$root/$_[0]", O_RDONLY), LOCK_SH or die $! } ],
    [ 'an extended attribute', $START,
        sub { must_run([ qw(python3 -c), 'import os, sys; os.setxattr(sys.argv[1], "user.a", b"b")', "$root/$_[0]" ]) } ],
    [ 'a rename', $START, sub { rename "$root/$_[0]", "$root/$_[0]2" or die $!; \"$_[0]2" } ],
    [ 'a rename over a file', $START,
        sub { cairn('put', "$_[0]2", 'x'); rename "$root/$_[0]", "$root/$_[0]2" or die $!; \"$_[0]2" } ],
    [ 'a rename of its directory', $START,
        sub { my ($from) = split m{/}, $_[0]; rename "$root/$from", "$root/${from}x" or die $!; \"${from}x/f" } ],
    [ 'a link on the mount', $START, sub { link "$root/$_[0]", "$root/$_[0]2" or die $!; \"$_[0]2" } ],
    [ 'the removal of a link', $START, sub { link "$root/$_[0]", "$root/$_[0]2" or die $!; cairn('del', $_[0]); \"$_[0]2" } ],
    [ 'a new key in SQL', $START, sub { sql("UPDATE t SET key = '$_[0]2' WHERE key = '$_[0]'"); \"$_[0]2" } ],
    [ 'the close', $START & ~UNFINISHED, sub { stamps($cluster, '', 'setattr', $_[0], MARK_ONLY) } ],
    [ 'a setattr that states other counters', $START, sub { stamps($cluster, '', 'setattr', $_[0], counters(9, 9) | UNFINISHED) } ],
    [ 'cairn append', $START, sub { cairn('append', $_[0], 'more') } ],
    [ 'an append by HTTP', $START, sub { $http->post("http://$address/v1/append", { content => qq({"key":"$_[0]","value":"more"}) })->{success} or die } ],
    [ 'cairn put', $REWRITTEN, sub { cairn('put', $_[0], 'new') } ],
    [ 'a large put', $REWRITTEN, sub { cairn('put', $_[0], { input => 'x' x (9 << 20) }) } ],
    [ 'a transaction', $REWRITTEN, sub { cairn('txn', { input => "put\t$_[0]\tnew\nput\t$_[0]2\tnew\n" }) } ],
    [ 'a put by HTTP', $REWRITTEN, sub { $http->put("http://$address/v1/kv/$_[0]", { content => 'new' })->{success} or die } ],
    [ 'a new value in SQL', $REWRITTEN, sub { sql("UPDATE t SET value = 'new' WHERE key = '$_[0]'") } ],
    [ 'an import', $REWRITTEN, sub { cairn('import', '-', { input => qq({"key":"$_[0]","value":"new","mode":"0600"}\n) }) } ],
    [ 'a program that copies the attributes', $REWRITTEN, sub { stamps($cluster, '', 'copy', $_[0]) } ],
    [ 'a put and its undo', counters(7, 72) | UNFINISHED, sub { cairn('put', $_[0], 'new'); cairn(qw(undo --last), $_[0]) } ],
);
for my $number (keys @cases) {
    my ($name, $expected, $change) = @{ $cases[$number] };
    create("d$number/f");
    my $moved = $change->("d$number/f");
    is(stamp_of(ref $moved eq 'SCALAR' ? $$moved : "d$number/f"), $expected, $name);
}

# --- What users see
create('shown');
like(cairn(qw(get --meta shown)), qr/^unfinished +yes$/m, 'the metadata shows the mark');
like(cairn(qw(ls -l -o jsonl shown)), qr/"mode": ?"0644".*"unfinished": ?true/, 'so does a listing, with the plain mode');
unlike(cairn(qw(export - shown)), qr/unfinished/, 'an export does not');

# --- Records without a stamp
cairn(qw(put plain), $_) for 1, 2;
is(stamp_of('plain'), 0, 'a plain key gets no stamp');
my $inode = (stat "$root/plain")[1];
cairn(qw(append plain), $_) for 3, 4;
is(stamp_of('plain') & (UNFINISHED | APPENDED), APPENDED, 'until something is appended to it');
is((stat "$root/plain")[1], $inode, 'which leaves it the same file');
cairn(qw(put log old));
my $emptying = opened("$root/log", O_WRONLY | O_TRUNC);
$http->post("http://$address/v1/append", { content => '{"key":"log","value":"later"}' });
close $emptying or die "close: $!";
is(cairn(qw(get -o raw log)), 'later', 'so a truncation removes only what came before the append');
stamps($cluster, 'old', qw(put unstamped 0));
stamps($cluster, '', qw(setattr unstamped), MARK_ONLY);
my $derived = stamp_of('unstamped');
isnt($derived, 0, 'a setattr can store the derived stamp');

# --- Backups
my ($directory, $large) = ($cluster->folder . '/backup', 'x' x (1 << 20));
create($_, $large) for qw(whole patched);
one_cycle($cluster, $directory);
stamps($cluster, "$large more", 'put', 'patched', counters(5, 71) | UNFINISHED);
my $layer = one_cycle($cluster, $directory);
cmp_ok($layer->{bytes_written}, '<', 100_000, 'a backup stores a patch');
my $follower = Cairn::Standby->start($standby, 'restore', $directory, '--follow');
$follower->wait_applied($layer->{number});
is_deeply([ map { stamp_of($_, $standby) } qw(whole patched) ], [ $START, counters(5, 71) | UNFINISHED ],
    'a standby has the stamps of its source');
must($restored, 'restore', $directory);
is(stamp_of($_, $restored) & (UNFINISHED | APPENDED), UNFINISHED, "$_: a restore keeps only the mark") for qw(whole patched);

# --- The previous level
my $old = Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 4 --feature-level-max), released_level() ]);
stamps($old, $_, 'put', 'f', $START) for 1, 2;
must($old, qw(put f 3));
is(stamp_of('f', $old), 0, 'the previous feature level stores no stamp');

done_testing;
