#!/usr/bin/perl
# `cairn restore` and `cairn undo` warn when rows return to an owned table without the definition that
# they had. shop/ has history. Of bare/, only the rows have. The tables named t get a migration.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Short qw(cairn sql try_cairn);
use Cairn::Upgrade qw(counters_of);
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json);
use Test::More;

my $cluster  = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
my $folder   = tempdir(CLEANUP => 1);
my @RESTORE  = ('restore', "$folder/backup");

sub must   { my $said = sql(@_); die $said if $said =~ /ERROR|FATAL|closed/; return $said }
sub newest { return decode_json(cairn(qw(log -o json), @_))->[0]{transaction} }
sub named  { return join ' ', $_[0] =~ /^cairn: warning: .*?SQL table (\S+)/mg }

sub create {
    my ($server, $name) = @_;
    return "CREATE FOREIGN TABLE $server.$name (org int OPTIONS (key '1'), id int OPTIONS (key '2'), total int) SERVER $server";
}

# The command succeeds, and warns of exactly these tables.
sub warns {
    my ($tables, @command) = @_;
    my ($exit, $out, $err) = try_cairn(@command);
    is("$exit " . named($err), "0 $tables", "@command" =~ s/\Q$folder\E//gr) or diag $out, $err;
    return $out;
}

# The same for a dry run, and then for the command itself.
sub both_warn {
    my ($tables, $verb, @rest) = @_;
    ok(decode_json(warns($tables, $verb, qw(--dry-run -o json), @rest))->{dry_run}, 'the output is JSON');
    return warns(@_);
}

# Returns by how much the code raises a counter of the node.
sub growth {
    my ($name, $code) = @_;
    my $before = counters_of($cluster, 1)->{$name} // die "no counter $name";
    $code->();
    return counters_of($cluster, 1)->{$name} - $before;
}

sub cost { return growth('requests', sub { cairn('restore', "$folder/tree", qw(--merge --dry-run any/many/)) }) }

must("INSERT INTO kv SELECT 'any/many/' || i % 600 || '/' || i, '' FROM generate_series(1, 1200) i");
cairn('backup', "$folder/tree");
cmp_ok(cost(), '<', 100, 'without a table, 600 directories cost no request each');

cairn(qw(history keep), $_, qw(--for 1h)) for qw(shop/ bare/t/ bare/same/);
for my $server (qw(shop bare)) {
    must("CREATE SCHEMA $server", sprintf "CREATE SERVER $server FOREIGN DATA WRAPPER cairn_fdw "
            . "OPTIONS (endpoints '%s', owns '$server/', timeout '30s')", $cluster->endpoints);
    must(create($server, $_), "INSERT INTO $server.$_ VALUES (1, 1, 5), (2, 1, 6)") for qw(t same);
}
must(create('shop', 'copy'), create('shop', 'gone'), 'INSERT INTO shop.gone VALUES (1, 1, 1)',
    "CREATE FOREIGN TABLE files (id int OPTIONS (key '1')) SERVER cairn OPTIONS (prefix 'view/files/', format 'json', keep_fields 'true')",
    "SELECT cairn_publish('files')", 'INSERT INTO files VALUES (1)');
cmp_ok(cost(), '<', 700, 'with tables elsewhere, they cost one each');
cairn('backup', "$folder/backup");
cairn(qw(snapshot create before));
my $time = sql('SELECT extract(epoch FROM clock_timestamp())');
my $EMPTY = join ';', map { "DELETE FROM $_" } qw(shop.t shop.same bare.t bare.same files);
must('DELETE FROM shop.t WHERE org = 1');
my $first = newest('shop/t/');
must($EMPTY);
my $second = newest('shop/t/');
must((map { "ALTER TABLE $_ ADD cents int NOT NULL DEFAULT 0" } qw(shop.t bare.t files)), "SELECT cairn_publish('files')");

subtest 'undo' => sub {
    warns('shop/t/', qw(undo --dry-run), @$_) for [$first], [qw(--last shop/t/)];
    warns('shop/t/', 'undo', $first, $second);
    is(sql('SELECT sum(total), sum(cents) FROM shop.t'), '11|0', 'the rows return');
    both_warn('bare/t/', qw(undo --last bare/t/));
    both_warn('',        qw(undo --last bare/same/));
    for my $case ([ 'shop/t/', qw(shop/t/ --to before) ], [ 'shop/t/', qw(shop/t/1/1 --to), "\@$time" ],
        [ 'shop/t/', qw(shop/t --prefix --in-parts --to before) ], [ 'bare/t/', qw(bare/t/ --to), "\@$time" ],
        [ '', qw(shop/same/ --to before) ], [ '', qw(view/files/ --to before) ]) {
        must($EMPTY);
        both_warn($case->[0], 'undo', @$case[ 1 .. $#$case ]);
    }
    both_warn('', qw(undo --last shop/t/));    # those rows were deleted after the migration
    warns('', qw(undo --dry-run shop/ --to before));
    must('INSERT INTO shop.t VALUES (9, 9)');
    both_warn('', qw(undo shop/t/9/ --to before));

    must('UPDATE shop.t SET total = 0');
    my (undef, undef, $err) = try_cairn('undo', $first);
    like($err, qr/SQL table shop\/t\/.*nothing was undone/s, 'with a conflict');
    both_warn('',        'undo', $first, '--skip-conflicts');
    both_warn('shop/t/', 'undo', $first, '--overwrite-conflicts');

    must('INSERT INTO bare.t VALUES (1, 1, 5)', 'BEGIN', 'ALTER TABLE bare.t ADD n int', 'UPDATE bare.t SET n = 1', 'COMMIT');
    warns('bare/t/', qw(undo --dry-run), newest('bare/t/'));
};

subtest 'restore' => sub {
    for my $case ([ 'shop/t/', qw(--merge --key shop/t/1/1) ], [ 'shop/t/', qw(--merge shop/t/2/) ],
        [ 'shop/t/', qw(--exact shop/t/) ], [ 'shop/t/', qw(shop/same/ --into shop/t/) ],
        [ 'shop/t/', qw(--key shop/t/1/1 --into shop/t/7/7) ], [ '', qw(shop/t/ --into shop/copy/) ],
        [ '', qw(shop/t/1/ --into shop/copy/8/) ], [ '', qw(shop/t/ --into aside/) ], [ '', qw(shop/ --into whole/) ],
        [ '', qw(--merge shop/same/) ], [ '', qw(--merge view/files/) ], [ 'bare/t/ shop/t/', '--missing' ]) {
        must($EMPTY);
        both_warn($case->[0], @RESTORE, @$case[ 1 .. $#$case ]);
    }
    is(sql('SELECT sum(total), sum(cents) FROM shop.t'), '11|0', 'the rows return');
    warns('', @RESTORE, '--dry-run', @$_) for ['--missing'], [qw(--exact shop/)];
};

subtest 'a definition goes back, and newer rows stay' => sub {
    warns('shop/t/', qw(undo --dry-run), @$_)
        for [ newest('shop/.sql-tables/t') ], [qw(shop/.sql-tables/t --to before)], [qw(shop/.sql-tables/ --to before)];
    warns('bare/t/ shop/t/', @RESTORE, qw(--dry-run --merge));
    warns('bare/t/', @RESTORE, qw(--dry-run --merge shop/ --into bare/));
    warns('shop/t/', @RESTORE, '--dry-run', @$_) for [qw(--merge --key shop/.sql-tables/t)], [qw(--exact shop/.sql-tables/)];
    must('ALTER TABLE shop.copy ADD cents int', 'ALTER TABLE shop.copy DROP total', 'INSERT INTO shop.copy VALUES (4, 4, 400)');
    both_warn('shop/copy/ shop/t/', @RESTORE, qw(--merge shop/));    # the backup has no row of copy
    like(cairn(qw(get shop/copy/4/4)), qr/400/, 'the newer row stays');
    warns('', @RESTORE, qw(--merge shop/));
};

subtest 'a dropped table' => sub {
    must("SELECT cairn_drop('shop.gone')");
    warns('shop/gone/', @$_, '--dry-run') for [ @RESTORE, qw(--merge shop/gone/) ], [qw(undo shop/gone/ --to before)];
    warns('', @$_, '--dry-run') for [ @RESTORE, qw(--missing shop/) ], [qw(undo --last shop/gone/)];
};

subtest 'users' => sub {
    my %as = map { $_ => [ '--token-file', "$folder/$_" ] } qw(root ann reader);
    my $old = cairn(qw(get shop/.sql-tables/same));
    cairn(qw(user add root --admin --keep-open --save), "$folder/root");
    cairn(qw(user add ann --read shop/same/ --write shop/same/ --save), "$folder/ann", @{ $as{root} });
    cairn(qw(snapshot create later), @{ $as{root} });
    cairn(qw(put shop/same/1/1 {}), @{ $as{ann} });
    cairn(qw(put shop/.sql-tables/same), $old =~ s/"total"/"sum"/r, @{ $as{root} });
    warns('shop/same/', qw(undo --dry-run shop/ --to later --by ann), @{ $as{root} });
    cairn(qw(user add reader --read shop/ --save), "$folder/reader", @{ $as{root} });
    like((try_cairn(qw(undo shop/same/ --to later), @{ $as{reader} }))[2], qr/SQL table shop\/same\/.*denied/s,
        'the warning precedes the first write');
    both_warn('shop/same/', qw(undo shop/same/ --to later --by ann), @{ $as{ann} });
    warns('shop/same/', @RESTORE, qw(--dry-run --merge shop/same/), @{ $as{ann} });

    # A grant on the rows covers a definition only if that names their prefix.
    cairn(qw(put shop/.sql-tables/same), $old =~ s{shop/same/}{shop/other/}r, @{ $as{root} });
    isnt((try_cairn(qw(get shop/.sql-tables/same), @{ $as{ann} }))[0], 0, 'the user may not read the definition');
    cairn(qw(put shop/same/1/1 {}), @{ $as{ann} });
    warns('', @RESTORE, qw(--dry-run --merge shop/same/), @{ $as{ann} });
    both_warn('', qw(undo shop/same/ --to later), @{ $as{ann} });
    like(cairn(qw(get shop/same/1/1), @{ $as{ann} }), qr/"total": ?5/, 'but the undo works');
};

done_testing;
