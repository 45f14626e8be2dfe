#!/usr/bin/perl
# Shows that a run of the tests ends with the reasons for its failures, and that the tests' random
# numbers depend only on SEED.
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command);
use Cairn::Pages qw(read_page);

my $directory = tempdir(CLEANUP => 1);
my %samples   = (
    'good.t' => 'use Test::More; use Cairn::Seed; warn "not ok, but only a message\n"; pass; done_testing',
    'bad.t'  => 'use Test::More; diag "noise" for 1 .. 50; is 3, 4, "the sum"; diag "log" for 1 .. 50; die "gave up"',
    'unit'   => qq(#!/bin/sh\nprintf '1..1\\nnot ok 1 - test_add\\n# 5 != 6\\n'),
);
for my $name (keys %samples) {
    open my $file, '>', "$directory/$name" or die "$name: $!";
    print $file $samples{$name};
    chmod 0755, $file;
}

for my $jobs (1, 3) {
    local $ENV{FAILURE_LOG} = "$directory/log$jobs";
    my ($exit, $out, $err) = run_command(
        [ $^X, qw(-It/lib -S prove --harness Cairn::Harness -It/lib), "-j$jobs", map {"$directory/$_"} sort keys %samples ]);
    my $summary = read_page($ENV{FAILURE_LOG});
    is($exit, 1, "a run with -j$jobs fails");
    like($err, qr/only a message/, 'standard error is passed on');
    like($out, qr/\Q$summary\E\z/, 'the summary comes last');
    like($summary, qr/bad\.t.*the sum.*got: '3'.*gave up.*unit.*test_add.*5 != 6/s, 'it has the failed checks and the die');
    unlike($summary, qr/good|noise/, 'but nothing that went well');
    cmp_ok($summary =~ tr/\n//, '<=', 16, 'and it is short');
}

sub output_of { return (run_command([ $^X, '-It/lib', '-MFile::Temp', '-e', $_[0] ]))[1] || die "no output from $_[0]" }

my $draw = 'print int rand 1e9, " " for 1 .. 50';
delete $ENV{SEED};
is(output_of("use Cairn::Seed; File::Temp->new; $draw"), output_of("srand 1; $draw"), 'the seed is 1, whatever File::Temp draws');
$ENV{SEED} = 987654321;
is(output_of("use Cairn::Seed; $draw"), output_of("srand 987654321; $draw"), 'SEED selects another');

# The lint's test has samples of C that call rand.
my @unseeded = grep { my $text = read_page($_); $text =~ /^[^#\n]*\brand\b/m && $text !~ /use Cairn::Seed/ }
    grep { !m{^t/source/} } glob 't/*/*.t';
is("@unseeded", '', 'every test that calls rand uses Cairn::Seed');

done_testing;
