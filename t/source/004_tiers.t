#!/usr/bin/perl
# Shows that every system test names its tier in its head, and that the gate runs all of them.
# t/README.md explains the words of that line.
#
# Tier: check
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Pages qw(read_page);

sub tier {
    my ($head) = $_[0] =~ /\A((?:#.*\n)*)/;
    my @lines = $_[0] =~ /^(# Tier:.*\n)/mg;
    return if @lines != 1 || index($head, $lines[0]) < 0;
    return ($lines[0] =~ /^# Tier: (check|short|slow)(?:, (?:alone|sanitized))*$/)[0];
}

is(scalar tier("# A test.\n# Tier: slow, alone, sanitized\nuse strict;\n"), 'slow', 'a tier is read');
ok(!tier($_), 'not accepted: ' . s/\n/|/gr)
    for "# A test.\n", "# Tier: nightly\n", "# Tier: slow, lnog\n", "use strict;\n# Tier: slow\n",
    "# Tier: slow\n# Tier: check\n";

# t/matrix needs builds for two architectures.
my @tests = grep { !m{^t/matrix/} } glob 't/*/*.t t/*/*/*.t';
my %tier  = map { $_ => scalar tier(read_page($_)) } @tests;
cmp_ok(scalar @tests, '>', 250, 'the tests are found');
is(join(' ', grep { !$tier{$_} } @tests), '', 'each names its tier');
my %numbers;
is(join(' ', grep { !m{/(\d+)_\w+\.t$} || $numbers{$1}++ } @tests), '', 'and has a number of its own');

sub run_by {
    my (undef, $recipe) = run_command([ 'env', (map { ('-u', $_) } qw(BUILD MAKEFLAGS MFLAGS MAKELEVEL)),
        qw(make --dry-run --old-file=prepare-check --old-file=prepare-tests --old-file=sanitized-programs), @_ ], timeout => 60);
    return [ sort $recipe =~ m{ (t/\S+\.t(?:@\w+)?)\b}g ];
}

sub of_tier { my ($name) = @_; return [ sort grep { ($tier{$_} // '') eq $name } @tests ] }

is_deeply(run_by('check'),      of_tier('check'), 'make check runs its tier');
is_deeply(run_by('check-rest'), [ sort map { @{ of_tier($_) } } qw(short slow) ], 'make check-rest runs the others');
is_deeply(run_by('check-full'), [ sort @tests ],  'make check-full runs both');
like(read_page('.ci/run'), qr/^make check QUEUE=gate /m, 'the gate runs one queue');
my @variants = map { @{ run_by($_) } } qw(check-origins check-sanitized);
is_deeply(run_by(qw(check QUEUE=gate)), [ sort @tests, @variants ], 'with all tests and their variants');
for my $variant (qw(sanitized recovered restored promoted)) {
    cmp_ok(scalar(grep {/\@$variant$/} @variants), '>=', 5, "some are $variant");
}

done_testing;
