#!/usr/bin/perl
# Shows that a database stays sound, or that the user learns how to repair it, if a removal begins
# with the log of an SQLite program that has just crashed.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Mount;
use Cairn::Past;
use Cairn::Typed;

my $cluster = start_cluster(nodes => 1, standalone => 1, args => [qw(--partitions 4)]);
cairn(qw(history keep app/ --for 1d));
my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/app', options => 'timeout=60s');
my $root  = $mount->root;

# The kernel kills this sqlite3 when its commit or checkpoint has written a part of the database.
my $LIMITED = '! prlimit --core=0 --fsize=200000 sqlite3 a.db';
my $DOUBLE  = '"insert into t select * from t"';

# Makes a database of 100 rows, and runs the script. Then removes the directory, the log first. One
# process does that, as with `rm -r`. The pause keeps a stall of `rm` from looking like clear cleanup.
sub remove_after {
    my ($directory, $script, $log) = @_;
    typed($root, <<"END");
mkdir $directory; cd $directory
sqlite3 a.db "create table t(x, y); create index i on t(x);
    insert into t select value, zeroblob(1000) from generate_series(1, 100)"
$script
sync *; sleep 1; cd ..; rm -r $directory/$log $directory
END
    return;
}

sub rows { return try_typed("$root/$_[0]", 'sqlite3 a.db "pragma integrity_check(1); select count(*) from t"') }

for my $case (
    [ commit     => "$LIMITED $DOUBLE",                           'a.db-journal', 100 ],
    [ checkpoint => "$LIMITED 'pragma journal_mode=wal' $DOUBLE", 'a.db-wal',     200 ],
) {
    my ($name, $script, $log, $count) = @$case;
    remove_after($name, $script, $log);
    like(typed($root, "cairn log ./$name"), qr/\Q$log\E.*cleanup.*\n.*had crashed/, "$name: the log shows its guess");
    my $said = typed($root, "cairn undo --last ./$name");
    like($said, qr{warning: .*app/$name/\Q$log\E.*cleanup}, 'and so does --last') or next;
    pasted($root, $said, 'had crashed');
    is(rows($name), "0 ok\n$count\n", 'the printed command makes the database sound');
}

remove_after('tried', "$LIMITED $DOUBLE", 'a.db-journal');
my $said = typed($root, 'cairn -o json undo --last ./tried >/dev/null');
like(rows('tried'), qr/malformed/, 'without its journal, the database is damaged');
pasted($root, $said, 'had crashed') if like($said, qr/warning: .*cleanup/, 'JSON output has the warning on stderr');
is(rows('tried'), "0 ok\n100\n", 'the command also works after the user has seen the damage');

remove_after('spill', q{! sqlite3 a.db 'pragma cache_size=5; begin; update t set x = x + 1' '.system sync a.db; kill -9 $PPID'}, 'a.db-journal');
unlike(typed($root, 'cairn undo --last ./spill'), qr/cleanup/, 'a journal that was written last needs no warning');
is(rows('spill'), "0 ok\n100\n", 'because it returns');

# The newest change of this directory is the deletion of a finished commit's journal.
typed($root, 'mkdir done; cd done; sqlite3 a.db "create table t(x)" "insert into t values (1)"');
$said = typed($root, 'cairn undo --last ./done');
like($said, qr/warning: .*SQLite rolls back/, '--last says what a journal alone does');
is(rows('done'), "0 ok\n0\n", 'which is true');
pasted($root, $said, 'all later changes there');
is(rows('done'), "0 ok\n1\n", 'and the printed command brings the row back');

# Another author leaves a journal, as journal_mode=truncate does. The series meets that key twice.
typed($root, <<'END');
mkdir both; cd both; sqlite3 a.db 'attach "b.db" as b' 'create table t(x)' 'create table b.t(x)'
sqlite3 a.db 'attach "b.db" as b' 'begin' 'insert into t values (1)' 'insert into b.t values (1)' 'commit'
cairn put app/both/a.db-journal ''
cd ..; rm -r both; cairn undo --last ./both
END
ok(-e "$root/both/b.db" && !-e "$root/both/b.db-journal", "an earlier commit's journal does not return");
done_testing;
