#!/usr/bin/perl
# Once any interface has changed a published definition's key, no session commits or reads by the
# old one. That also holds on a standby and in a restored cluster.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Api;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Copies  qw(start_servers named ask_a ask_b must_a must_b new_table migrate $OUTDATED $REPLACE);
use Cairn::Mount   qw(write_bytes);
use Cairn::Standby qw(must);
use Cairn::Upgrade qw(released_path);
use Test::More;

my $api     = Cairn::Api->new;
my $cluster = $api->cluster;
my ($http)  = $api->addresses;
my @servers = start_servers($cluster);

# Returns the key and the definition that B still has. A has replaced it, and has used the new one.
sub replaced_table {
    new_table();
    my $key = named('d/.sql-tables/@');
    my $old = must($cluster, 'get', $key);
    migrate($REPLACE);
    must_a('UPDATE @ SET n = 5');
    return $key, $old;
}

sub put_by_sql { return must_b("UPDATE kv SET value = \$\$$_[1]\$\$ WHERE key = '$_[0]'") }

my $mount = Cairn::Mount::can_mount() && Cairn::Mount->new(source => $cluster->endpoints);
my %ways  = (
    'HTTP'        => sub { run_command([ qw(curl -sS -X PUT --data-binary), $_[1], "$http/v1/kv/$_[0]" ]) },
    'a raw table' => \&put_by_sql,
    $mount
    ? ( 'a mount'  => sub { write_bytes($mount->path($_[0]), $_[1]) },
        'a rename' => sub {
            write_bytes($mount->path('d/saved'), $_[1]);
            rename $mount->path('d/saved'), $mount->path($_[0]) or die $!;
        })
    : (),
);
for my $way (sort keys %ways) {
    my @definition = replaced_table();
    must_a('BEGIN', 'INSERT INTO @ (id, n) VALUES (2, 7)');
    $ways{$way}->(@definition);
    like(ask_a('COMMIT'), $OUTDATED, "$way takes effect at once");
    is(ask_b('INSERT INTO @ VALUES (2, 7) RETURNING n'), 7, 'and the old copy is current');
}
if ($mount) {
    my ($key, $old) = replaced_table();
    link $mount->path($key), $mount->path('d/linked') or die "link: $!";
    must_a('UPDATE @ SET n = 6');
    must_a('BEGIN', 'INSERT INTO @ (id, n) VALUES (2, 7)');
    must($cluster, 'put', 'd/linked', $old);
    like(ask_a('COMMIT'), $OUTDATED, 'so does another hard link');
    is(ask_b('INSERT INTO @ VALUES (2, 7) RETURNING n'), 7, 'and the old copy is current');
    $mount->unmount;
}

new_table();
my $same = named('d/.sql-tables/@');
must_a('BEGIN', $REPLACE, "SELECT cairn_publish('\@')");
my $abandoned = must_a("SELECT quote_literal(value) FROM kv WHERE key = '$same'");
must_a('ROLLBACK');
must_b('UPDATE @ SET n = 6');
must_a("UPDATE kv SET value = $abandoned WHERE key = '$same'");
like(ask_b('INSERT INTO @ VALUES (2, 7)'), $OUTDATED, 'so does a value whose publication was rolled back');

new_table();
my $edited = named('d/.sql-tables/@');
my $whole  = must($cluster, 'get', $edited);
put_by_sql($edited, '{');
like(ask_a('UPDATE @ SET n = 6'), qr/22P02/, 'a half-written definition is an error');
must($cluster, 'append', $edited, substr $whole, 1);
is(ask_a('UPDATE @ SET n = 6 RETURNING n'), 6, 'but only until it is complete');

subtest 'a standby, which is then promoted' => sub {
    my $standby = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
    my $backup  = $cluster->folder . '/backup';
    my $follower = Cairn::Standby->start($standby, 'restore', $backup, '--follow');
    my $carry_over = sub { $follower->wait_applied(must($cluster, 'backup', $backup) =~ /^backup (\d+)/) };
    my $move = "ALTER SERVER cairn OPTIONS (SET endpoints '${\ $standby->endpoints}')";

    new_table();
    my $key = named('d/.sql-tables/@');
    my $old = must($cluster, 'get', $key);
    $carry_over->();
    is(ask_b($move, 'SELECT n FROM @'), 5, 'is read');
    migrate($REPLACE, 'UPDATE @ SET n = 6');
    $carry_over->();
    like(ask_b('SELECT n FROM @'), $OUTDATED, 'refuses an outdated reader at once');
    is(ask_a($move, 'SELECT n FROM @'), 6, 'and serves a current one');

    must($standby, 'restore', $backup, '--promote');
    must_a('UPDATE @ SET n = 7');
    put_by_sql($key, $old);
    like(ask_a('INSERT INTO @ (id, n) VALUES (2, 7)'), $OUTDATED, 'its writers are guarded');
};

subtest 'a restored cluster' => sub {
    my $move = "ALTER SERVER cairn OPTIONS (SET endpoints '%s')";
    $_->(sprintf $move, $cluster->endpoints) for \&must_a, \&must_b;
    replaced_table();
    my $restored = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
    must($cluster,  'backup',  $cluster->folder . '/whole');
    must($restored, 'restore', $cluster->folder . '/whole');
    $_->(sprintf $move, $restored->endpoints) for \&must_a, \&must_b;
    must_b("ALTER FOREIGN TABLE @ OPTIONS (DROP published)");
    like(ask_b('INSERT INTO @ VALUES (2, 7)'), $OUTDATED, 'refuses a table that was made by hand');

    local $ENV{CAIRN_TOKEN} = must($restored, qw(user add admin --admin --keep-open)) =~ s/\s+//r;
    my $rows = named('d/@/');
    my ($token) = must($restored, qw(user add clerk --read), $rows, '--write', $rows) =~ /(\S+)/;
    must_b("CREATE USER MAPPING FOR CURRENT_USER SERVER cairn OPTIONS (token '$token')");
    is(ask_b("SELECT cairn_refresh('\@')", 'UPDATE @ SET n = 8 RETURNING n'), "t\n8",
        'and a user of the rows reads the definition');

    my $key   = named('d/.sql-tables/@');
    my $value = must($restored, 'get', $key);
    local $ENV{CAIRN_TOKEN} = must($restored, qw(user add dropper --write d/)) =~ s/\s+//r;
    like(must($restored, 'put', $key, $value), qr/\A\d+$/, 'a user who may only write replaces it');
};

# Data of 0.3.0 has such definitions. The previous release stores one if it is held at that level.
subtest 'a stored definition without a generation' => sub {
    plan skip_all => 'the previous release is not built' if !-x released_path('bin/cairnd');
    my $source = Cairn::Cluster->new(standalone => 1);
    my $use    = sub { $_->("ALTER SERVER cairn OPTIONS (SET endpoints '${\ $_[0]->endpoints}')") for \&must_a, \&must_b };
    must_b('DROP USER MAPPING FOR CURRENT_USER SERVER cairn');
    $use->($source);
    new_table();
    must_b('ALTER FOREIGN TABLE @ OPTIONS (DROP published)');
    migrate($REPLACE);

    my $old = Cairn::Cluster->new(nodes => 1, start => 0, args => [qw(--partitions 16)]);
    my @cairn = (released_path('bin/cairn'), '--endpoints', $old->endpoints, qw(--timeout 60s));
    $old->program(1, released_path('bin/cairnd'));
    $old->start(1, qw(--feature-level-max 14));
    wait_until('the keys to be stored', sub {
        !grep { (run_command([ @cairn, 'put', $_, must($source, 'get', $_) ]))[0] ne '0' } map { named($_) } qw(d/.sql-tables/@ d/@/1);
    });
    $old->stop(1);
    $old->program(1, Cairn::Cluster::bin('cairnd'));
    $old->start(1);
    $old->wait_ready;
    $use->($old);
    wait_until('the first writer to list it', sub {
        $servers[0]->select->value(named('UPDATE @ SET n = 6'));
        return $old->log_text(1) =~ /event=generations/;
    });
    like(ask_b('SELECT n FROM @'), $OUTDATED, 'is found by a table that was made by hand');
};

done_testing;
