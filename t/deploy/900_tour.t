#!/usr/bin/perl
# Runs the commands of README.md and docs/guides/tour.md, and fails if either has one that no test runs.
# It runs the tour in a scratch directory, and compares its commands and output with the guide. Later
# tours must keep the reader's work, and `make stop` must leave nothing running.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command bin);
use Cairn::Logs qw(keep_logs);
use Cairn::Examples qw(examples_of);
use Cairn::Pages qw(read_page inline_commands);

my $dir = tempdir('cairn-tour-XXXXXX', DIR => '/tmp') . '/t';
my $done;
END {
    if (!$done) {
        my $status = $?;
        keep_logs('dev', glob "$dir/log/*");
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
    run          => sub { recipe(qw(run tour)) =~ m{\Amk/deps\.sh .*\nmk/build\.sh .* programs\ntrue.* tour\n.*\n.* mk/tour\.sh \Q$dir\E\n\z} },    # run by tour()
    stop         => sub { recipe('stop') =~ /dev down/ },                                            # run below
    check        => sub { recipe('check') =~ m{prove .* t/cli/010_kv\.t} },
    'check-full' => sub { my $recipe = recipe('check-full'); !grep { !m{^t/(boot|matrix)/} && index($recipe, $_) < 0 } glob 't/{*,*/*}/*.t' },
    help         => sub { (make('help'))[1] =~ /^  check /m },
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
my $at_boot  = 'cairn mount --boot :/app /mnt/app';
my %checked  = ("sudo $at_boot" => index(read_page('t/deploy/932_mount_boot.t'), "'$at_boot'") >= 0);    # run there
$checked{'cairn top --keys'} = index(read_page('t/cli/888_top.t'), 'cairn(qw(top --keys))') >= 0;

sub check_make {
    my ($page, $command) = @_;
    my ($target) = $command =~ /^make (\S+)$/;
    ok($checked{$command} //= $target && $targets{$target} && $targets{$target}->(), "$page: a test covers `$command`");
}

my $guide  = Cairn::Examples->new('docs/guides/tour.md');
my $readme = Cairn::Examples->new('README.md', replace => { '.cairn' => $dir });

sub file { return eval { read_page("$dir/mnt/tour/$_[0]") } }

# The guide's commands have run in mk/tour.sh, so their output comes from its transcript.
sub replay {
    my ($command) = @_;
    my ($ran, $output) = @{ shift @executed // ['nothing'] };
    return "$ran\n" eq $command ? (0, $output) : (1, "the tour ran: $ran");
}

$guide->run($_, with => \&replay) for 'mkdir -p', 'UPDATE', 'may.csv', 'INSERT', 'history keep';
$guide->run('cairn run', with => \&replay, check => sub {
    like(file('users/1'),       qr/"Ann"/, 'the edit is undone');
    like(file('sales/may.csv'), qr/Oslo/,  'and so is the removal');
});
$guide->run('cairn locate', with => \&replay, check => sub {
    is(file('hello'), 'written after its primary was killed', 'the last write is stored');
});
is_deeply(\@executed, [], 'the guide shows the whole tour');
$guide->run('. .cairn/env',
    with  => sub { (run_command([ 'sh', '-ec', $_[0] =~ s/\.cairn/$dir/gr ]))[ 0, 1 ] },
    check => sub { like($_[0], qr/tour\/row\s*\|\s*from SQL/, "the reader's shell sees the tour's keys") });
$guide->done;

sub check_targets { check_make('README.md', s/\s+#.*//r) for split /\n/, $_[0] }

$readme->run('make run', with => sub { (0, $_[0]) }, check => \&check_targets);    # tour() has run its recipe
check_targets($_->{text}) for grep { $_->{not_run} } examples_of('README.md');
$readme->run('psql');
$readme->run('cairn undo', check => sub { like(file('users/1'), qr/"Ann"/, 'the whole directory is back') });
$readme->done;

for my $page ('README.md', 'docs/guides/tour.md') {
    check_make($page, $_) for inline_commands($page);
}

like($out, qr/^from the command line$/m, 'the put is read as a file');
like($out, qr/Ann\s*\|\s*30 \| bigint/, 'the JSON file is read as a typed row');
like($out, qr/^\{"name": "Ann", "age": 31\}$/m, 'the UPDATE changes the file');
like($out, qr/Oslo \| 20\.00/, 'the CSV file is queried');
like($out, qr/^from SQL$/m, 'the row is read by the command line');
like($out, qr/^written after its primary was killed$/m, 'the write after the kill is there');

# Returns the output of a script in the reader's shell.
sub as_reader { return (run_command([ 'sh', '-ec', ". $dir/env; $_[0]" ], timeout => 60))[1] }

as_reader("echo mine >$dir/mnt/tour/users/1; psql -Xc 'CREATE VIEW tour.mine AS SELECT 7'");
my $keys = as_reader('cairn ls -lR tour/');
like(tour('second'), qr{^\$ cairn undo tour2/}m, 'it works in another directory');
is(as_reader('cairn ls -lR tour/'), $keys, "and leaves the reader's alone");
is(file('users/1') . file('users/2'), qq(mine\n{"name": "Bo", "age": 41}\n), 'with the edited file and the new one');
is(as_reader("psql -XAtc 'TABLE tour.mine'"), "7\n", "the reader's view stays too");
like(tour('third'), qr{^\$ cairn undo tour2/}m, 'it replaces what a tour has made, if that is unchanged');
as_reader("psql -Xc 'CREATE VIEW public.names AS SELECT name FROM tour2.users'");
like(tour('fourth'), qr{^\$ cairn undo tour3/}m, 'but not a table that a view needs');

my ($exit, $status) = run_command([bin('cairn'), 'dev', 'status', '--dir', $dir], timeout => 30);
is($exit, 0, 'dev status');
my @pids = $status =~ /pid (\d+)/g;
cmp_ok(scalar @pids, '>=', 5, 'three nodes, the mount and PostgreSQL are left running') or diag $status;

my $stopped;
($exit, $stopped) = make('stop');
is($exit, 0, 'make stop ends it') or diag $stopped;
is(scalar(grep { is_running($_) } @pids), 0, 'nothing is left running');
ok(-d "$dir/data/n1", 'the data stays');
keep_logs('dev', glob "$dir/log/*");
($exit) = run_command([bin('cairn'), 'dev', 'destroy', '--dir', $dir], timeout => 60);
is($exit, 0, 'destroy');
ok(!-e $dir, 'and the data is gone');
$done = 1;

done_testing;
