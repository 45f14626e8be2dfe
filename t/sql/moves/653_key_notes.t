#!/usr/bin/perl
# While a READ COMMITTED statement waits for row 1, other transactions change the key of row 9.
# Whatever else happens meanwhile, the statement fails instead of skipping a row that it wants. It
# does not fail because of deletes, earlier key changes, or those of other tables.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Copies qw(start_servers next_name creation named must_a must_b session_on $NAME $ON_B);
use Test::More;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 8)]);
my @servers = start_servers($cluster);
my $third   = session_on($servers[0]);
my $moved   = qr/\AERROR:  40001: .*change of a key/;
my $skipped = qr/\A1\n\z/;

# The options are `start`, which runs before, and `statement`.
sub race {
    my ($name, $result, $changes, %options) = @_;
    next_name();
    $_->(creation('n int, s text')) for \&must_a, \&must_b;
    must_a('INSERT INTO @ VALUES (1, 5), (9, 5)', $options{start} // (), 'SELECT count(*) FROM @',
        'BEGIN', 'SELECT FROM @ WHERE id = 1 FOR UPDATE');
    $ON_B->send(named($options{statement}
            // 'SELECT id FROM @ WHERE id IN (1, 8, 9) AND n = 5 ORDER BY id FOR UPDATE'));
    wait_until('the statement to wait', sub {
        $servers[1]->select->value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'tuple'") eq '1';
    });
    for (@$changes) {
        my $said = $third->ask(named($_));
        die $said if $said ne '';
    }
    must_a('COMMIT');
    like($ON_B->receive, $result, $name);
}

sub move { return "UPDATE @ SET id = $_[1] WHERE id = $_[0]" }

my $reuse  = 'INSERT INTO @ VALUES (9, 5)';
my $delete = 'DELETE FROM @ WHERE id = 9';
race('only the last key is wanted', $moved,   [move(9, 20), move(20, 21), move(21, 8)]);
race('no key is wanted',            $skipped, [move(9, 20), move(20, 21)]);
race('the moved row is deleted',    $skipped, [move(9, 8), 'DELETE FROM @ WHERE id = 8']);
race('another row leaves the key',  $moved,   [move(9, 8), $reuse, move(9, 20)]);
race('many rows leave the key',     $moved,   [move(9, 8), map { ($reuse, move(9, $_)) } 20 .. 30]);
race('many rows had left the key',  $skipped, [$delete], start => join ';', map { (move(9, $_), $reuse) } 20 .. 30);
race('another row had left the new key', $skipped, ['BEGIN; ' . move(20, 8) . ';' . move(9, 20) . '; COMMIT'],
    start => 'INSERT INTO @ VALUES (20, 5)');

my $many = 'INSERT INTO @ SELECT g, 0 FROM generate_series(100, 1200) g';
my $bulk = 'UPDATE @ SET id = CASE id WHEN 9 THEN 8 ELSE -id END WHERE id NOT IN (1, 8)';
race('a bulk move with younger rows', $moved,   [$many, $bulk]);
race('two bulk moves',                $moved,   [$bulk, $bulk], start => $many);
race('an earlier bulk move',          $skipped, [$delete], start => "$many; $bulk AND id <> 9");

must_a("CREATE FOREIGN TABLE other (id int OPTIONS (key '1'), n int) SERVER cairn OPTIONS (prefix 'e/', format 'json')",
    $many =~ s/@/other/r, "CREATE FOREIGN TABLE raw (key text, value text) SERVER cairn OPTIONS (prefix 'd/')");
race('a bulk move of another table', $skipped, ['UPDATE other SET id = -id', $delete]);
race('a bulk move through another prefix', $moved,
    ["UPDATE raw SET key = CASE key WHEN '\@/9' THEN '\@/8' ELSE key || '0000' END WHERE key LIKE '\@/%' AND key <> '\@/1'"],
    start => $many);

# Row 9 is the last, so its lock is left to the commit.
race('a large UPDATE is run again', qr/\A0\n\z/, ['BEGIN; ' . move(9, 8) . "; $reuse; COMMIT"],
    start => 'INSERT INTO @ SELECT g, 5 FROM generate_series(100, 400) g',
    statement => 'UPDATE @ SET n = 6; SELECT count(*) FROM @ WHERE n = 5');

# B may read only the keys that its statement names.
my $root = $cluster->folder . '/root';
$cluster->cairn(qw(user add root --admin --keep-open --save), $root);
$NAME = 'v0';
my @rights = ('--raw-prefix', map { ('--read', "d/v1/$_", '--read', "d/v2/$_") } 1, 8, 9);
for ([\&must_a, qw(whole --write d/ --read d/)], [\&must_b, 'part', @rights]) {
    my ($must, @user) = @$_;
    my (undef, $token) = $cluster->cairn('--token-file', $root, qw(user add), @user);
    chomp $token;
    $must->("CREATE USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (token '$token')");
}
race('a bulk move, with rights on some rows', $moved, [$bulk], start => $many);
race('a move through a forbidden key', $moved, [move(9, 20), move(20, 8)]);

done_testing;
