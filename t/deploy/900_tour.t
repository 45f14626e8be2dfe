#!/usr/bin/perl
# Runs the commands of README.md and docs/start/tour.md, and fails if either has one that no test runs.
# It runs the tour twice in a scratch directory, compares its commands and output with the pages, and
# checks that `make stop` leaves nothing running.
#
# Tier: gate
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command bin);
use Cairn::Pages qw(read_page code_blocks inline_commands shows);

my $dir = tempdir('cairn-tour-XXXXXX', DIR => '/tmp') . '/t';
my $done;
END {
    if (!$done) {
        my $status = $?;
        run_command([bin('cairn'), 'dev', 'destroy', '--dir', $dir], timeout => 60);
        $? = $status;
    }
    rmdir $dir =~ s{/t$}{}r;
}

# A zombie does not count as running.
sub is_running {
    open my $in, '<', "/proc/$_[0]/stat" or return 0;
    return scalar(<$in>) !~ /\) Z /;
}

sub tour {
    my ($which) = @_;
    my ($exit, $out, $err) = run_command(['sh', 'mk/tour.sh', $dir], timeout => 180);
    is($exit, 0, "the $which tour succeeds") or diag $out, $err;
    return $out;
}

sub make {
    return run_command(['env', (map { ('-u', $_) } qw(BUILD MAKEFLAGS MFLAGS MAKELEVEL)),
        qw(make --no-print-directory), "TOUR_DIR=$dir", @_], timeout => 60);
}

# The commands that make would run for a target, without building anything.
sub recipe { return (make('--dry-run', 'MAKE=true', @_))[1] }

# The make targets that the pages may name, and what ties each to a test. A test cannot run
# `make check` itself, so it checks that the target starts the tests.
my %targets = (
    run          => sub { recipe('run') =~ m{\Amk/deps\.sh\ntrue.*\nmk/build\.sh .* programs\nmk/tour\.sh \Q$dir\E\n\z} },    # run by tour()
    stop         => sub { recipe('stop') =~ /dev down/ },                                            # run below
    check        => sub { recipe('check') =~ m{prove .* t/cli/010_kv\.t} },
    'check-full' => sub { my $recipe = recipe('check-full'); !grep { index($recipe, $_) < 0 } glob 't/{*,*/*}/[0-9]*.t' },
    install      => sub { read_page('t/deploy/905_packages.t') =~ /\@make, .*'install'/ },                  # run there
);

# Splits a transcript into [command, output] pairs. Any node may be the primary; the pages say n2.
sub exchanges {
    my ($text) = @_;
    $text =~ s/\Q$dir\E/.cairn/g;
    $text =~ s/\bn\d\b/n2/g;
    my ($before, @parts) = split /^\$ /m, $text;
    return map { [split /\n/, $_, 2] } @parts;
}

my $out      = tour('first');
my @executed = exchanges($out);
my %checked;

sub check_make {
    my ($page, $command) = @_;
    my ($target) = $command =~ /^make (\S+)$/;
    ok($checked{$command} //= $target && $targets{$target} && $targets{$target}->(), "$page: a test covers `$command`");
}

for my $page ('README.md', 'docs/start/tour.md') {
    my @shown;
    for my $block (code_blocks($page)) {
        if ($block->{language} eq 'console' && $block->{text} =~ /\A\$ /) {
            push @shown, exchanges($block->{text});
        } elsif ($block->{language} eq 'sh' && $block->{text} =~ /\Amake /) {
            check_make($page, s/\s+#.*//r) for split /\n/, $block->{text};
        } elsif ($block->{language} eq 'sh' && $block->{text} =~ m{\A\. \.cairn/env\n}) {
            my ($exit, $listed, $err) = run_command(['sh', '-ec', $block->{text} =~ s/\.cairn/$dir/gr]);
            is($exit, 0, "$page: the commands for the reader's own shell succeed") or diag $listed, $err;
            like($listed, qr/tour\/row\s*\|\s*from SQL/, "and see the tour's keys");
        } elsif ($block->{language} eq 'sh' && $block->{text} =~ /\Asudo apt /) {
            my (undef, @guide) = grep { $_->{language} eq 'sh' } code_blocks('docs/start/three-machines.md');
            is($block->{text}, join('', map { $_->{text} } @guide[0 .. 3]), "$page: the setup is the guide's, which t/906 runs");
        } else {
            fail("$page: no test runs this block:\n$block->{text}");
        }
    }
    check_make($page, $_) for inline_commands($page);

    cmp_ok(scalar @shown, '>=', 4, "$page shows commands of the tour");
    my @left = @executed;
    for (@shown) {
        my ($command, $output) = @$_;
        shift @left while @left && $left[0][0] ne $command;
        my $real = shift @left;
        ok($real && shows($real->[1], $output), "$page: `$command` ran, with the output shown") or diag $out;
    }
    is(scalar @shown, scalar @executed, "$page shows the whole tour") if $page ne 'README.md';
}

like($out, qr/^from the command line$/m, 'the put is read as a file');
like($out, qr/Ann\s*\|\s*30 \| bigint/, 'the JSON file is read as a typed row');
like($out, qr/^\{"name": "Ann", "age": 31\}$/m, 'the UPDATE changes the file');
like($out, qr/Oslo \| 20\.00/, 'the CSV file is queried');
like($out, qr/^from SQL$/m, 'the row is read by the command line');
like($out, qr/^written after its primary was killed$/m, 'the write after the kill is there');

tour('second');

my ($exit, $status) = run_command([bin('cairn'), 'dev', 'status', '--dir', $dir], timeout => 30);
is($exit, 0, 'dev status');
my @pids = $status =~ /pid (\d+)/g;
cmp_ok(scalar @pids, '>=', 5, 'three nodes, the mount and PostgreSQL are left running') or diag $status;

my $stopped;
($exit, $stopped) = make('stop');
is($exit, 0, 'make stop ends it') or diag $stopped;
is(scalar(grep { is_running($_) } @pids), 0, 'nothing is left running');
ok(-d "$dir/data/n1", 'the data stays');
($exit) = run_command([bin('cairn'), 'dev', 'destroy', '--dir', $dir], timeout => 60);
is($exit, 0, 'destroy');
ok(!-e $dir, 'and the data is gone');
$done = 1;

done_testing;
