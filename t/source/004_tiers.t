#!/usr/bin/perl
# Shows that every system test names its tier in its head, and that the gate runs all of them.
# t/README.md explains the words of that line.
#
# Tier: check, always
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Pages qw(read_page test_name);

sub tier {
    my ($head) = $_[0] =~ /\A((?:#.*\n)*)/;
    my @lines = $_[0] =~ /^(# Tier:.*\n)/mg;
    return if @lines != 1 || index($head, $lines[0]) < 0;
    return ($lines[0] =~ /^# Tier: (check|short|slow)(?:, (?:alone|always|sanitized))*$/)[0];
}

is(scalar tier("# A test.\n# Tier: slow, alone, sanitized\nuse strict;\n"), 'slow', 'a tier is read');
ok(!tier($_), 'not accepted: ' . s/\n/|/gr)
    for "# A test.\n", "# Tier: nightly\n", "# Tier: slow, lnog\n", "use strict;\n# Tier: slow\n",
    "# Tier: slow\n# Tier: check\n";

# t/matrix needs builds for two architectures or other systems' servers, and t/boot emulated machines.
my @tests = grep { !m{^t/(matrix|boot)/} } glob 't/*/*.t t/*/*/*.t';
my %tier  = map { $_ => scalar tier(read_page($_)) } @tests;
cmp_ok(scalar @tests, '>', 250, 'the tests are found');
is(join(' ', grep { !$tier{$_} } @tests), '', 'each names its tier');
is(join(' ', grep { !m{^[\w/]+\.t$} } @tests), '', 'its path has only letters, digits and underscores');
my %names;
is(join(' ', grep { $names{ test_name($_) }++ } @tests), '', 'no two have the same name');

# The gate builds these programs only after the earlier tiers, but a developer's build may have
# them.
my @using = grep { !m{^t/source/} } @tests;
is(join(' ', grep { $tier{$_} eq 'check' && read_page($_) =~ /\breleased_(?:build|path)\b/ } @using), '',
    'no test of `make check` uses the released build');
is(join(' ', grep { $tier{$_} ne 'slow' && read_page($_) =~ /cairnd-next/ } @using), '',
    'only slow tests use the simulated next release');

sub run_by {
    my (undef, $recipe) = run_command([ 'env', (map { ('-u', $_) } qw(BUILD MAKEFLAGS MFLAGS MAKELEVEL)),
        qw(make --dry-run MAKE=true), @_ ], timeout => 60);
    return [ sort $recipe =~ m{ (t/\S+\.t(?:@\w+)?)\b}g ];
}

sub of_tier { my ($name) = @_; return [ sort grep { ($tier{$_} // '') eq $name } @tests ] }

my %jobs     = map { $_ => run_by($_ eq 'check' ? $_ : "check-$_") } qw(check short slow);
my @variants = map { @{ run_by($_) } } qw(check-origins check-sanitized);
is_deeply([ grep { !/@/ } @{ $jobs{$_} } ], of_tier($_), "the tier $_ has its target") for sort keys %jobs;
is_deeply([ sort map {@$_} values %jobs ], [ sort @tests, @variants ], 'together they run each test and variant once');
is_deeply(run_by('check-full'), [ sort @tests, @variants ], 'and so does make check-full');
is_deeply([ read_page('.ci/run') =~ /\brun_tests (\S+)/g ], [qw(check check-short check-slow)], 'the gate runs them in order');
for my $variant (qw(sanitized recovered restored promoted)) {
    cmp_ok(scalar(grep {/\@$variant$/} @variants), '>=', 5, "some are $variant");
}

my $by_name = 'by-name: ; prove $(call named_tests,' . join(' ', map { test_name($_) } @tests) . ')';
is_deeply(run_by('--eval', $by_name, 'by-name'), [ sort @tests ], 'a makefile finds each test by its name');

done_testing;
