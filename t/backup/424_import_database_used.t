#!/usr/bin/perl
# Shows that an import fails if a program opens, changes and closes an SQLite database after the import
# has stored one of the database and its log, and before it stores the other.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::FileShim qw(start_held_sending);
use Cairn::Mount;
use Cairn::Past;
use Cairn::Sqlite;
use Cairn::Short qw(must_run);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = start_cluster(nodes => 1);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
my $folder  = tempdir(CLEANUP => 1);

sub shell { return must_run([ qw(sh -ec), "cd \"\$0\"; $_[0]", $folder ]) }

# The file keeps its size.
sub add_row {
    my ($path, $value, $ending) = @_;
    my $db = Cairn::Sqlite->new($path, timeout => 30);
    $db->run($_) for 'pragma journal_mode=wal', 'create table if not exists t (v)',
        'create table if not exists filler as select zeroblob(9000000)';
    $db->run("insert into t values ('$value')") eq 'ok' or die 'cannot insert';
    $db->$ending;
}

# A large database is never in one batch with its log.
shell('mkdir tree');
add_row("$folder/tree/db", 'first',           'finish');
add_row("$folder/tree/db", 'only in the log', 'crash');
cairn('import', "$folder/tree", qw(--prefix d/));
cairn('export', "$folder/rows", 'd/');
shell(q{sed -E 's/, ?"(mtime|modified_at)": ?"[^"]*"//g' rows >timeless; ! cmp -s rows timeless});

opendir my $tree, "$folder/tree" or die "opendir: $!";
my ($listed_first) = grep { /^db(-wal)?$/ } readdir $tree;

for my $source (qw(tree rows timeless)) {
    my @import = ('import', "$folder/$source", '--prefix', $source eq 'tree' ? 'tree/d/' : "$source/");
    my $first = $source eq 'tree' ? $listed_first : 'db';
    my $command = start_held_sending($cluster, $first eq 'db' ? 'only in the log' : 'SQLite format', @import);
    is((attempt('get', "$source/d/$first"))[0], 0, "$source: one file is stored");
    add_row($mount->path("$source/d/db"), 'meanwhile', 'finish');
    wait_until('the locks to go', sub { !@{ json('locks', "$source/d/") } });
    like($command->stop('CONT') . ' ' . $command->output, qr/^4 .*may be damaged/s, 'the import fails');
    like(join(' ', attempt(@import)), qr/^0 /, 'and can be repeated');
}

my @redirected = ('sh', '-c', '"$@" <.', 'sh', Cairn::Cluster::bin('cairn'), '--endpoints', $cluster->endpoints);
like((run_command([ @redirected, qw(import -) ]))[2], qr/is a directory/, 'a tree is refused as standard input');

is($mount->unmount, 0, 'unmounted');
done_testing;
