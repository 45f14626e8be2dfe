#!/usr/bin/perl
# Shows that a database that has joined an owned directory under 0.5.0 is still a member after the
# update of its extension, and so is its promoted standby. Its copies are not: a dump that was taken
# under 0.5.0 is refused on a twin (741_twin_server.t), and so is a database made from it as a
# template.
#
# A PostgreSQL data directory would tie the test to one major version. So the test rebuilds the
# member's catalog from the recorded dump, on the extension's version 1.6.
#
# Tier: slow
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use Cairn::Postgres;
use Cairn::Twins;
use Released qw(recording slurp);

Released::take_ports();    # may start this test again

my $UPDATE  = 'ALTER EXTENSION cairn_fdw UPDATE';
my $release = recording('0.5.0');
my $cluster = Released::open_folder($release, 'killed');
Released::wait_open($cluster);

my ($member, $twin) = map { Cairn::Postgres->new(endpoints => $cluster->endpoints) } 1, 2;
new_shop($_) for $member, $twin;

# The option `joined` begins with the system identifier of the server that has joined.
my $identifier = must_in_shop($member, 'SELECT system_identifier FROM pg_control_system()');
my $dump       = slurp("$release/member.dump");
$dump =~ s/\bjoined '\K\d+/$identifier/ or die 'the dump has no option "joined"';
$dump =~ s/^\\(?:un)?restrict .*//mg;    # not every psql has these commands
my ($server) = $dump =~ /^(CREATE SERVER .*?\));$/ms or die 'the dump has no server';
my $rows = 3;

sub works {
    my ($postgres, $when) = @_;
    $rows++;
    is(in_shop($postgres, "ALTER TABLE orders ADD c$rows int", 'INSERT INTO orders DEFAULT VALUES',
        'SELECT count(*) FROM orders'), $rows, "it migrates, writes and reads $when");
}

must_in_shop($member, "CREATE EXTENSION cairn_fdw VERSION '1.6'", $server);
must_in_shop($member, 'BEGIN', $UPDATE, 'ROLLBACK');
is($member->select->value('CREATE DATABASE copy TEMPLATE shop'), '', 'the member is copied as a template');

$cluster->pause($_) for $cluster->nodes;
is(in_shop($member, $UPDATE), '', 'its update needs no cluster');
$cluster->resume($_) for $cluster->nodes;
must_in_shop($member, $dump =~ s/\Q$server\E;//r);
is(in_shop($member, 'SELECT count(*) FROM orders'), $rows, 'it has its rows without a join');

must_in_shop($member, "\\c copy\n$UPDATE", $dump =~ s/\Q$server\E;//r);
like(in_shop($member, "\\c copy\nTRUNCATE orders"), $UNJOINED, 'the update does not admit the copy');
must_in_shop($twin, $dump);
like(in_shop($twin, $UPDATE, 'TRUNCATE orders'), $UNJOINED, 'a dump of 0.5.0 on a twin is refused');

must_in_shop($member, 'DROP EXTENSION cairn_fdw CASCADE', $dump);
is(in_shop($member, 'SELECT count(*) FROM orders'), $rows, 'but it can be restored in place');
works($member, 'after that');
control_server($member, 'standby');
is(in_shop($member, 'SELECT count(*) FROM orders', 'SELECT pg_promote()'), "$rows\nt", 'its standby reads');
works($member, 'on the promoted standby');

must_in_shop($twin, "SELECT cairn_join('shop')");
works($twin, 'on the twin, after a join');

done_testing;
