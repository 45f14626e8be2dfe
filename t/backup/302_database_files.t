#!/usr/bin/perl
# Shows that neither an undo nor a restore puts an SQLite database beside a log of another time, or
# changes one that is open. Each reports a conflict, and leaves the database as it is. An import fails
# in those cases.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount;
use Cairn::Past;
use Cairn::Sqlite;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = start_cluster(nodes => 1);
my $folder  = tempdir(CLEANUP => 1);
cairn(qw(user add root --admin --keep-open --save), "$folder/root");
$ENV{CAIRN_TOKEN_FILE} = "$folder/root";
cairn(qw(user add ann --read p/ --write p/ --save), "$folder/ann");
cairn(qw(history keep p/ --for 1h));
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
mkdir $mount->path('p') or die "mkdir: $!";
my ($count, $top, $point);
my $db = Cairn::Sqlite->new("$folder/unused");
$db->run('close');

sub open_database { $db->reopen($mount->path("${top}db"), timeout => 30); }

sub wait_closed { wait_until('the locks to go', sub { !@{ json(qw(locks), "${top}db") } }); }

# Adds ten rows, and then does `close`, `crash`, or stays `open`. Only a close removes the log.
sub add_rows {
    my ($ending) = @_;
    open_database();
    $db->run($_) for 'pragma journal_mode=wal', 'create table if not exists t (v)';
    $db->run('insert into t values ' . join ',', ('(randomblob(3000))') x 10) eq 'ok' or die 'cannot insert';
    return if $ending eq 'open';
    if ($ending eq 'crash') {
        $db->crash;
        $db = Cairn::Sqlite->new("$folder/unused");
    }
    $db->run('close');
    wait_closed();
}

sub begin_story {
    my ($before, $after) = @_;
    $top = 'p/' . ++$count . '/';
    mkdir $mount->path($top) or die "mkdir: $!";
    add_rows($before);
    $point = last_transaction($top);
    cairn('backup', "$folder/backup");
    add_rows($_) for split ' ', $after;
}

sub rows {
    open_database();
    my $rows = join ' ', map { $db->run($_) } 'select count(*) from t', 'pragma integrity_check';
    $db->run('close');
    return $rows;
}

my %commands = (
    'undo'            => sub { ('undo', $top, '--to', $point) },
    'undo of the key' => sub { ('undo', "${top}db", '--to', $point) },
    'undo of the log' => sub { ('undo', "${top}db-wal", '--to', $point) },
    '--last'          => sub { (qw(undo --last), "${top}db") },
    'merge'           => sub { (qw(restore --merge), "$folder/backup", $top) },
    'merge --key'     => sub { (qw(restore --merge), "$folder/backup", '--key', "${top}db") },
    'merge of the log' => sub { (qw(restore --merge), "$folder/backup", '--key', "${top}db-wal") },
    '--missing'       => sub { (qw(restore --missing), "$folder/backup", $top) },
);
for my $story (
    # The command, the endings before and after the backup, and the conflict if there is one
    [ 'undo',            'crash', 'close crash' ],
    [ 'undo of the key', 'close', 'close close' ],
    [ 'merge',           'crash', 'close crash' ],
    [ 'merge of the log', 'crash', '' ],
    [ 'merge of the log', 'crash', 'close close', 'old log would damage' ],
    [ 'undo of the key', 'close', 'close crash', 'together with its -wal' ],
    [ 'undo of the key', 'crash', 'close close', 'together with its -wal' ],
    [ '--last',          'close', 'close close', 'together with its -wal' ],
    [ 'undo of the log', 'crash', 'close close', 'together with its -wal' ],
    [ 'merge',           'close', 'close crash', 'would apply a newer -wal' ],
    [ 'merge --key',     'crash', 'close close', 'needs its -wal' ],
    [ '--missing',       'crash', 'close close', 'old log would damage' ],
    [ 'undo',            'crash', 'close open',  'database open' ],
    [ 'undo',            'close', 'crash open',  'database open' ],
    [ 'merge',           'crash', 'close open',  'database open' ],
) {
    my ($command, $before, $after, $conflict) = @$story;
    begin_story($before, $after);
    my ($exit, $out, $err) = attempt($commands{$command}->(), '--token-file', "$folder/ann");
    like("$exit $out$err", $conflict ? qr/^4 .*conflict.*$conflict/s : qr/^0 /, "$command after $before, $after");
    $db->run('close') if $after =~ /open/;
    is(rows(), $conflict ? '30 ok' : '10 ok', 'the database is sound');
}

begin_story('close', '');
link $mount->path("${top}db"), $mount->path("${top}copy") or die "link: $!";
cairn('backup', "$folder/backup");
add_rows($_) for qw(close crash);
is((attempt($commands{merge}->()))[0] . ' ' . rows(), '4 30 ok', 'a merge does not reach it through another hard link');

begin_story('close', '');
link $mount->path("${top}db"), $mount->path("${top}copy") or die "link: $!";
$point = last_transaction($top);
add_rows($_) for qw(close crash);
like(join(' ', attempt('undo', "${top}copy", '--to', $point)), qr/^4 .*its hard links/s, 'nor does an undo');
cairn($commands{undo}->());
is(rows(), '10 ok', 'unless it covers all names');

begin_story('close', 'crash');
$point = last_transaction($top);
cairn('del', "$top$_") for qw(db db-wal);
like(join(' ', attempt($commands{'--last'}->())), qr/^4 .*its directory with --to/s, 'a deleted database does not return without its log');
cairn($commands{undo}->());
is(rows(), '20 ok', 'and the advice helps');

for my $story (
    # The journal mode, the wrong statements, and whether --last can reverse them
    [ 'delete',   'delete from t', 1 ],
    [ 'truncate', 'delete from t', 1 ],
    [ 'delete',   'delete from t; vacuum' ],
    [ 'wal',      'delete from t' ],
    [ 'wal',      'delete from t; pragma wal_checkpoint(truncate)' ],
) {
    my ($mode, $statements, $is_reversed) = @$story;
    begin_story('close', '');
    open_database();
    $db->run($_) for "pragma journal_mode=$mode", split(/; /, $statements), 'close';
    wait_closed();
    like(join(' ', attempt(qw(undo --last), $top)), $is_reversed ? qr/^0 / : qr/^4 .*directory with --to/s,
        "--last after $statements in mode $mode");
    cairn($commands{undo}->()) unless $is_reversed;
    is(rows(), '10 ok', 'it or its advice brings the rows back');
}
for my $mistake (sub { unlink "$_[0]-wal" }, sub { truncate $_[0], 4096 }) {
    begin_story('close', 'crash');
    $mistake->($mount->path("${top}db")) or die "cannot damage the database: $!";
    cairn(qw(undo --last), $top);
    is(rows(), '20 ok', '--last reverses a removal or truncation that SQLite did not make');
}

for my $source (qw(export directory)) {
    begin_story('close', '');
    my $path = "$folder/$source";
    my @import = ('import', $path, $source eq 'export' ? () : ('--prefix', $top));
    $source eq 'export' ? cairn('export', $path, $top) : system('cp', '-r', $mount->path($top), $path);
    add_rows('open');
    like(join(' ', attempt(@import)), qr/^4 .*database \Q$top\Edb open/s, "the import of an open database is refused ($source)");
    $db->run('close');
    is(rows(), '20 ok', 'and leaves it alone');
    add_rows('crash');
    like(join(' ', attempt(@import)), qr/^4 .*\Q$top\Edb-wal is the log/s, 'an import beside a newer log fails');
    cairn('del', "${top}db-wal");
    is(rows(), '10 ok', 'and its advice helps');
}
begin_story('crash', '');
cairn('export', "$folder/$_.jsonl", "$top$_") for qw(db db-wal);
add_rows($_) for qw(close crash);
like(join(' ', attempt('import', "$folder/db-wal.jsonl")), qr/^4 .*got a log without/s, 'so does that of a log alone');
cairn('import', "$folder/db.jsonl");
is(rows(), '10 ok', 'a database can be imported with its log');

begin_story('close', 'close open');
cairn('put', "${top}other", 1);
is(keys_of([ grep { $_->{key} ne $top } @{ json($commands{undo}->(), '--skip-conflicts')->{changes} } ]), "${top}other",
    '--skip-conflicts leaves all files of the database');
is($db->run('insert into t values (1)'), 'ok', 'and its program goes on');
$db->finish;

is($mount->unmount, 0, 'unmounted');
done_testing;
