#!/usr/bin/perl
# Shows that `cairn restore --exact` gives a prefix the state of a backup, what it spares and what it
# refuses, and that the command which it prints takes it back. Also shows what a merge reports.
#
# Tier: slow, sanitized
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::FileShim qw(start_held_sending);
use Cairn::Mount;
use Cairn::Past;
use Cairn::Short qw(must_run);
use Cairn::Sqlite qw(sql_once);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $backup  = tempdir(CLEANUP => 1) . '/backup';
my $cluster = start_cluster(nodes => 1, standalone => 1, args => [qw(--partitions 4)]);
my @exact   = (qw(restore --exact), $backup);

sub exact { return sprintf '%s %s%s', attempt(@exact, @_) }
sub merge { return sprintf '%s %s%s', attempt(qw(restore --merge), $backup, @_) }
sub put { cairn('mput', { input => join '', map { s/=/\t/r . "\n" } @_ }) }
sub snapshots_of { return scalar grep { $_->{prefix} eq $_[0] } @{ json(qw(snapshot list)) } }
sub new_mount { return Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s') }

# Runs the command that follows these words in a command's output.
sub follow {
    my ($said, $words) = @_;
    my ($command) = $said =~ /^\Q$words\E: cairn (.*)/m or die "no '$words' in: $said";
    return cairn(map { $_ eq "''" ? '' : $_ } split ' ', $command);
}

# A mount stores the times of directories late, so each script gets its own.
sub shell {
    my $mount = new_mount();
    my $out   = must_run([ qw(sh -ec), "cd \"\$0\"; $_[0]", $mount->root ]);
    $mount->destroy;
    return $out;
}

subtest 'keys' => sub {
    put(qw(k/a=1 k/b=1 k/same=1 k2=1));
    cairn('backup', $backup);
    put(qw(k/0=2 k/a=2 k/z=2 k2=2 k3=2));
    cairn(qw(del k/b));
    cairn('backup', $backup);
    my $bad = contents('');
    like(exact('k/'), qr/\A0 4\n.*\ncairn: changed 0 keys\n.*--at.*\n\z/, 'the newest backup has the mistake');
    like(exact(qw(k/ --at 1 --dry-run)),
        qr{\A0 delete +k/0\ndelete +k/z\nupdate +k/a\ncreate +k/b\nwould change 4 keys\n}, 'a dry run');
    is_deeply(json(@exact, qw(k/ --at 1 --dry-run))->{changes}[0], { action => 'delete', key => 'k/0' }, 'in JSON');
    like(exact(qw(--at 1), @$_), qr/\A2 /, "refused: @$_")
        for [], ['k'], ['.cairn-links/'], [qw(--key k/)], map { [ 'k/', split ] } '--missing', '--skip-damaged', '--into n/', '--follow';
    is(contents('') . snapshots_of('k/'), "${bad}0", 'none of these changes a key or leaves a snapshot');

    my $said = exact(qw(k/ --at 1));
    like($said, qr/\A0 3\n.*^cairn: changed 4 keys, of which 2 were deleted\n/ms, 'a restore');
    is(contents(''), 'k/a=1 k/b=1 k/same=1 k2=2 k3=2', 'returns only the prefix to the backup');
    follow($said, 'to undo this');
    is(contents(''), $bad, 'and is taken back');

    put('new/a=1');
    like(exact('new/'), qr/\A3 .*has no key.*--force/s, 'a prefix that the backup lacks may be mistyped');
    is(contents('new/'), 'new/a=1', 'so it stays');
    like(exact(qw(new/ --force)) . contents('new/'), qr/\A0 .*deleted\n\z/s, 'unless that is forced');
    like(merge(qw(k/ --at 1)), qr/^cairn: changed 2 keys, and left 2 that are not in the backup/m, 'a merge counts');
    like(merge(qw(k/ --at 1)), qr/changed 0 keys.*\n.*--at/, 'also if it changes nothing');
};

subtest 'locks, sequences and expiry' => sub {
    put(qw(s/.sequences/old=5 s/was=plain));
    cairn('backup', $backup);
    put(qw(s/.sequences/old=9 s/.sequences/new=3 s/.sequences/note=text));
    cairn(qw(put s/ttl 1 --ttl 1h));
    cairn(qw(put s/fenced 1 --fence 7));
    cairn(qw(del s/was));
    my @holders = map { Cairn::Standby->start($cluster, qw(lock --ttl 5m), $_, qw(-- sh -c), 'echo held; exec sleep 600') } qw(s/lock s/was);
    $_->wait_for(qr/held/) for @holders;
    like(exact(qw(s/ --dry-run)), qr/^would change 3 keys/m, 'a dry run');
    like(exact('s/'), qr/\A0 .*changed 3 keys/s, 'and the restore agree');
    is(contents('s/.'), 's/.sequences/new=3 s/.sequences/old=9', 'sequences stay');
    is(keys_of(json(qw(scan s/))) =~ s/.*old //r, 's/lock s/was', 'and so do locks');
    isnt(cairn(qw(get s/was)), 'plain', 'even where the backup has a value');
    $_->stop('TERM') for @holders;
};

subtest 'files' => sub {
    my $mark = q{python3 -Sc 'import os, sys; [os.setxattr(f, "user.a", b"1") for f in sys.argv[1:]]'};
    my $tree = q{find f out -printf '%p %y %m\n' -type f -printf '%p %n %s\n' | sort};
    my $internal = sub { join '', map { cairn(qw(scan --keys-only), ".cairn-$_/") } qw(links xattrs) };
    my $good = shell("mkdir f f/dir out; echo 1 | tee f/dir/a f/file f/l out/o >/dev/null; ln f/l f/l2; ln out/o out/p; $tree");
    my $records = $internal->();
    cairn('backup', $backup);
    my $bad = shell(<<"END");
rm -r f/dir f/file; mkdir f/file; echo 22 | tee f/dir f/file/a f/x f/y f/l >/dev/null
ln f/l f/l3; ln f/y f/y2; ln f/y f/y3; ln out/o f/o; $mark f/x f/y f/file; truncate -s 9M f/large; $tree
END
    my $said = exact('f/');
    like($said, qr/\A0 /, 'restored');
    is(shell($tree), $good, 'files and directories have swapped back, and the link counts are right');
    is($internal->(), $records, 'deleted files leave no inodes or extended attributes');
    follow($said, 'to undo this');
    is(shell("$tree; python3 -Sc 'import os; os.getxattr(\"f/x\", \"user.a\")'"), $bad, 'all of it returns');
    like(exact('f/dir/'), qr{\A4 .*conflict: f/dir/: .*nothing was restored}s, 'a file outside the prefix is in the way');
    like(exact(''), qr/\A0 /, 'all keys are restored');
    is(shell($tree), $good, 'which spares the internal records');
};

subtest 'databases' => sub {
    my $mount = new_mount();
    mkdir $mount->path('d');
    sql_once($mount->path('d/old.db'), $_) for 'pragma journal_mode=wal', 'create table t(a)';
    cairn('backup', $backup);
    put('d/a=new');
    for my $name (qw(old.db new.db)) {
        my $db = Cairn::Sqlite->new($mount->path("d/$name"), timeout => 30);
        $db->run($_) for 'pragma journal_mode=wal', 'create table u(a)';
        like(exact('d/'), qr{\A4 .*conflict: d/$name: a program has .*nothing was restored}s, "$name is running");
        like(exact(qw(d/ --dry-run)), qr{\A4 .*^conflict +d/$name-wal}ms, 'a dry run says so');
        is(contents('d/a') . $db->run('insert into u values (1)'), 'd/a=newok', 'nothing has changed');
        $db->crash;
    }
    wait_until('the locks to end', sub { exact(qw(d/ --dry-run)) =~ /\A0 / });
    my $held = start_held_sending($cluster, 'before-restore', @exact, 'd/');
    my $db   = Cairn::Sqlite->new($mount->path('d/new.db'), timeout => 30);
    $db->run('insert into u values (2)');
    is($held->stop('CONT'), 4, 'a database that is opened after the check is a conflict');
    is(keys_of(json(qw(scan d/))), 'd/ d/new.db d/new.db-shm d/new.db-wal d/old.db', 'and stays whole');
    is(sql_once($mount->path('d/old.db'), 'select name from sqlite_master'), 't', 'the other has lost its newer log');
    $db->finish;
    $mount->destroy;
};

subtest 'indexes and quotas' => sub {
    put('t/1={"e":"x"}');
    cairn(qw(index create t/ e --unique --name mail));
    cairn('backup', $backup);
    cairn(qw(del t/1));
    put('t/2={"e":"x"}', map {"t/$_={}"} 3 .. 9);
    cairn(qw(quota set t/ --keys 3));
    my $probe = 0;
    wait_until('the quota', sub { (attempt('put', 't/probe' . $probe++, '{}'))[2] =~ /ERR_QUOTA/ });
    like(exact('t/'), qr/\A0 /, 'the deletions make room, and leave no duplicate');
    is(contents('t/'), 't/1={"e":"x"}', 'the row is back');
    cairn(qw(index remove t/ mail));
    like($_, qr{\A0 .*unique index mail on t/.*--settings}s, 'a dropped index is named') for exact('t/'), merge(), merge('t/1');
    unlike(merge('k/'), qr/index/, 'but not for other keys');
    unlike(exact(qw(t/ --settings)), qr/warning/, 'or once it is restored');
};

subtest 'interruptions and other writers' => sub {
    cairn(qw(history keep ruled/ --for 1h));
    for my $p (qw(ruled/ i/)) {
        put("${p}a=saved-value");
        cairn('backup', $backup);
        put("${p}a=2", "${p}b=2");
        my $held = start_held_sending($cluster, 'saved-value', @exact, $p);
        $held->stop('KILL');
        is(contents($p), "${p}a=2", "a restore of $p is killed half way");
        my $said = exact($p);
        is(contents($p), "${p}a=saved-value", 'its repetition finishes it');
        $p eq 'i/' ? follow($said, 'to undo the earlier runs too') : follow($held->output, 'to undo this');
        is(contents($p), "${p}a=2 ${p}b=2", 'the state before the first run returns');
    }
    is(snapshots_of('ruled/'), 0, 'a rule needs no snapshot');

    my $held = start_held_sending($cluster, 'restore:i/', @exact, 'i/');
    put(qw(i/b=3 i/c=3));
    is($held->stop('CONT'), 4, 'a write after the snapshot is a conflict');
    is(contents('i/'), 'i/a=saved-value i/b=3 i/c=3', 'and nothing is deleted that the snapshot lacks');
};

subtest 'partial and damaged backups' => sub {
    cairn(qw(history keep), '', qw(--for 1h --exclude *.o));
    put(qw(k/main.o=1 k/last=1));
    follow(exact('k/'), 'to undo this');
    is(contents('k/main'), 'k/main.o=1', 'an excluded key returns too');
    cairn(qw(backup --full), $backup, '--at', last_transaction('k/last'));
    like(exact(qw(k/ --force)), qr/\A1 .*lacks keys/s, 'a backup without the excluded keys is refused');
    cairn(qw(backup --full), $backup);
    put('k/main.c=1');
    truncate((glob "$backup/*.values")[-1], 30) or die "truncate: $!";
    like(exact('k/'), qr/\A1 .*ERR_CORRUPT/s, 'and so is a damaged one');
    truncate((glob "$backup/*.keys")[-1], 30) or die "truncate: $!";
    like(exact(qw(k/ --at 2099-01-01T00:00:00Z)), qr/\A1 .*ERR_CORRUPT/s, 'for which no older one stands in');
    is(contents('k/main'), 'k/main.c=1 k/main.o=1', 'nothing was deleted');
};
done_testing;
