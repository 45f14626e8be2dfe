#!/usr/bin/perl
# Shows that an undo, a restore and an import notice an SQLite database that is opened while they
# run, and that they take no other file for one. A command is stopped just before it sends a value.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::FileShim qw(start_held_sending);
use Cairn::Mount;
use Cairn::Past;
use Cairn::Sqlite;
use Cairn::Short qw(must_run);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = start_cluster(nodes => 1);
my $folder  = tempdir(CLEANUP => 1);
cairn(qw(user add root --admin --keep-open --save), "$folder/root");
$ENV{CAIRN_TOKEN_FILE} = "$folder/root";
cairn(qw(user add ann --read p/ --write p/ --save), "$folder/ann");
cairn(qw(history keep p/ --for 1h));
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
my ($count, $top, $point, $db);
my @as_ann = ('--token-file', "$folder/ann");

sub shell {
    return must_run([ qw(sh -ec), "mkdir -p \"\$0\"; cd \"\$0\"; $_[0]", $mount->path($top) ]);
}

sub open_database { $db = Cairn::Sqlite->new($mount->path("$top$_[0]"), timeout => 30); }

sub end_database {
    my ($ending) = @_;
    $db->$ending;
    wait_until('the locks to go', sub { !@{ json('locks', $top) } });
}

# Adds a row, and then does `finish`, `crash`, or stays `open`.
sub add_row {
    my ($name, $ending) = @_;
    open_database($name);
    $db->run($_) for 'pragma journal_mode=wal', 'create table if not exists t (v)';
    $db->run('insert into t values (randomblob(9000))') eq 'ok' or die 'cannot insert';
    end_database($ending) if $ending ne 'open';
}

sub rows {
    open_database($_[0] // 'db');
    my $rows = join ' ', map { $db->run($_) } 'select count(*) from t', 'pragma integrity_check';
    end_database('finish');
    return $rows;
}

sub save {
    $point = last_transaction($top);
    cairn('backup', "$folder/backup");
}

# The databases have one row in the saved state, and two now. The file `a` is restored before them.
sub begin_story {
    $top = 'p/' . ++$count . '/';
    shell('echo earlier file >a');
    add_row($_, 'finish') for @_;
    save();
    shell('rm a');
    add_row($_, 'finish') for @_;
}

sub undo  { return ('undo', $top . ($_[0] // ''), '--to', $point, @as_ann); }
sub merge { return (qw(restore --merge), "$folder/backup", $top, @as_ann); }

sub interrupt {
    my ($text, $code, @words) = @_;
    my $command = start_held_sending($cluster, $text, @words);
    $code->();
    return $command->stop('CONT') . ' ' . $command->output;
}

begin_story(qw(db db2));
for my $name (qw(db db2)) {
    like(interrupt('SQLite format', sub { open_database($name); $db->run('select 1 from t') }, undo()),
        qr/^4 .*$name .*database open/s, "an undo notices a new reader of $name");
    end_database('finish');
}
is(join(' ', (attempt(undo()))[0], rows(), rows('db2')), '0 1 ok 1 ok', 'a user can undo two databases at once');

shell('yes | head -c 5M | tee big >big2');
$point = last_transaction($top);
shell('rm big big2');
add_row('db', 'finish');
is((attempt(undo()))[0] . ' ' . rows(), '0 1 ok', 'and one in a transaction of several frames');

begin_story('db');
like(interrupt('SQLite format', sub { add_row('db', 'crash') }, undo('db')), qr/^4 .*together with its -wal/s,
    'an undo notices a new log');
is(rows(), '3 ok', 'and leaves the database alone');

for my $ending (qw(open crash)) {
    begin_story('db');
    like(interrupt('earlier file', sub { add_row('db', $ending) }, merge()), qr/^4 .*conflict: \S+db: a program/s,
        "a restore notices a writer that comes before it ($ending)");
    end_database('finish') if $ending eq 'open';
    is(rows(), '3 ok', 'and leaves the database alone');

    like(interrupt('SQLite format', sub { add_row('db', $ending) }, merge()), qr/^4 .*may be damaged/s,
        "it fails if the writer comes at the same time ($ending)");
    end_database('crash') if $ending eq 'open';
    shell('rm db*');
    is((attempt(merge()))[0] . ' ' . rows(), '0 1 ok', 'and its advice helps');
}

cairn('export', "$folder/export", $top);
like(interrupt('SQLite format', sub { open_database('db'); $db->run('select 1 from t') }, 'import', "$folder/export"),
    qr/^4 .*may be damaged/s, 'an import fails too');
end_database('crash');

$top = 'p/others/';
shell('yes | head -c 1024 >trip; truncate -s 9M disk; ln disk disk2; flock trip true; flock disk true');
save();
my $edit = 'for f in trip disk; do echo new | dd of=$f conv=notrunc; done; echo day >>trip-journal; echo day >>disk-wal';
shell($edit);
like(join(' ', attempt(undo($_))), qr/^0 /, "an undo does not take $_ for a database") for qw(trip disk2);
shell($edit);
like(join(' ', attempt(merge())), qr/^0 /, 'nor does a restore');

begin_story('db');
shell('cp db copy');
$point = last_transaction($top);
add_row('db', $_) for qw(finish crash);
shell('cp db copy; cp db-wal copy-wal');
like(join(' ', attempt(undo('copy'))), qr/^4 .*together with its -wal/s, 'a database that was never opened is recognized');

begin_story('db');
shell('ln db link');
add_row('db', 'finish');
my ($checkpoint) = map { $_->{transaction} } grep { $_->{kind} eq 'update' } @{ json('log', "${top}link") };
add_row('db', 'crash');
like(join(' ', attempt('undo', $checkpoint)), qr/^4 .*its hard links/s, 'so is a linked one in a transaction');
is(rows(), '4 ok', 'which stays sound');

$top = 'p/large/';
shell(':');
add_row('db', 'finish');
shell('truncate -s 9M db; ln db copy');
$point = last_transaction($top);
shell('truncate -s 10M db');
like(join(' ', attempt(undo('copy'))), qr/^4 .*its hard links/s, 'a large database is recognized');

is($mount->unmount, 0, 'unmounted');
done_testing;
