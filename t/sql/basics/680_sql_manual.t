#!/usr/bin/perl
# Checks the manual's SQL pages against a real database. Their `sql` blocks run in the order of the
# pages, and print what the `text` block after them shows. The reference has every function, view and
# setting of the extension, with the arguments and columns that PostgreSQL's catalog has.
#
# Tier: gate
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Pages qw(read_page code_blocks shows);
use Cairn::Postgres;

my $FUNCTIONS = 'docs/reference/sql-functions.md';
my $OPTIONS   = 'docs/reference/sql-options.md';
my @PAGES     = (
    'docs/interfaces/sql.md',
    (map { "docs/interfaces/sql-$_.md" } qw(tables files import schema publish migrate queries indexes unique index-transactions writing concurrency history)),
    'docs/reference/file-formats.md', $FUNCTIONS, $OPTIONS,
);

my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);

# As after `cairn sql setup`, every session loads the extension.
$ENV{PGOPTIONS} = '-c session_preload_libraries=cairn_fdw';

# --- The examples

is($postgres->value(<<'SQL'), '', 'the files that the examples read are stored');
INSERT INTO kv (key, value) VALUES
    ('sales/2026-01.csv', E'day,total\n2026-01-31,9.50\n'),
    ('bank/2026-01.csv', E'31.01.2026 14:30;1.234,50\n'),
    ('shop/products/1', '{"price": 5}');
SQL

for my $page (@PAGES) {
    my $printed;
    for my $block (code_blocks($page)) {
        if ($block->{language} eq 'sql') {
            (my $exit, $printed, my $err) =
                run_command([qw(psql -Xq -v ON_ERROR_STOP=1)], input => $block->{text}, timeout => 60);
            is($exit, 0, "$page: " . $block->{text} =~ s/\n.*//sr) or diag $err;
        } elsif ($block->{language} eq 'text') {
            ok(shows($printed, $block->{text}), 'it prints what the page shows') or diag $printed;
        }
    }
}

# --- The reference

sub rows { return map { [split /\|/, $_, -1] } split /\n/, $postgres->value($_[0]) }

my $members = <<'SQL';
SELECT objid FROM pg_depend JOIN pg_extension e ON e.oid = refobjid
WHERE deptype = 'e' AND extname = 'cairn_fdw'
SQL
my $reference = read_page($FUNCTIONS);
my @sections  = map { join ' ', split } split /^#+ /m, $reference;
my @functions = rows("SELECT proname, pg_get_function_arguments(oid) FROM pg_proc WHERE oid IN ($members)");

is_deeply([sort $reference =~ /^(\w+)\(/mg], [sort map { $_->[0] } @functions],
    'the reference has exactly the functions of the extension');
for (@functions) {
    my ($name, $arguments) = @$_;
    my $inputs    = join ', ', grep { !/^OUT / } split /, /, $arguments =~ s/::\w+//gr;
    my ($section) = grep { index($_, " $name($inputs)") >= 0 } @sections;
    ok($section, "it has $name($inputs)") or next;
    my @columns = $arguments =~ /\bOUT "?(\w+)/g or next;
    is_deeply([grep { $section !~ /`$_`/ } @columns], [], 'with all columns of the result');
}
like($reference, qr/^### $_->[0]$/m, "it has the view $_->[0]")
    for rows("SELECT relname FROM pg_class WHERE oid IN ($members)");

my @settings = rows("SELECT name FROM pg_settings WHERE name LIKE 'cairn.%'");
is_deeply([sort(read_page($OPTIONS) =~ /^\| `(cairn\.\w+)`/mg)], [sort map { $_->[0] } @settings],
    'the reference has exactly the settings of the extension');

done_testing;
