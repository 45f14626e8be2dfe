#!/usr/bin/perl
# The checker for going back. Each seed makes a random history through files and SQL, and chooses a
# moment and a prefix. For both `undo --to` and `restore --exact`, it then checks:
#
#   G1  The prefix has the state of that moment, on the mount, in SQL and through an index.
#   G2  Nothing else has changed. The manual has two exceptions for an undo: the outside name of a
#       rename across the prefix's border, and a name that was linked across it at that moment.
#   G3  The command that it prints gives all keys the state before it.
#   G4  A signal at a random request changes none of this, if the command is repeated. An interrupted
#       undo has done all or nothing.
#
# The past is kept by a rule, or only by snapshots. Every tenth seed loses two of three nodes, and
# some writes, in the middle of its history. The seeds are SEED and the ROUNDS - 1 after it.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Path qw(remove_tree);
use File::Temp qw(tempdir);
use List::Util qw(any uniq);
use Text::ParseWords qw(shellwords);
use Cairn::Cluster qw(bin);
use Cairn::FileShim qw(with_shim);
use Cairn::Past;
use Cairn::Postgres;
use Cairn::RandomTree;
use Cairn::Seed;
use Cairn::Short qw(must_run pick);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $backup = tempdir(DIR => Cairn::Cluster::data_root(), CLEANUP => 1) . '/backup';
my ($cluster, $postgres, $tree, %reached);

sub new_cluster {
    my ($nodes) = @_;
    if ($cluster) {
        $tree->detach;
        $cluster->destroy;
    }
    $cluster = start_cluster(nodes => $nodes, args => [qw(--partitions 4)]);
    $postgres //= Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s'");
    $tree     //= Cairn::RandomTree->new($postgres);
    cairn(qw(index create), $_, 'tag') for $tree->table_prefixes;
    $tree->attach($cluster);
}

sub recover {
    $tree->detach;
    $cluster->wait_caught_up(1);
    $cluster->stop(1);
    cairn('mput', { input => join '', map {"t/$_\tlost\n"} qw(a/a a/lost ab/b) });
    $cluster->kill9($_) for 2, 3;
    must_run([ bin('cairnd'), 'recover', '--accept-loss', $cluster->folder(1) ]);
    $cluster->{count} = 1;
    $cluster->start(1);
    $cluster->wait_ready;
    $tree->attach($cluster);
    $tree->record('recover');
    $reached{recoveries}++;
}

# Returns the moments, each with its state, its backup's number, and a WHEN.
sub make_history {
    my ($case) = @_;
    my $recovery = $case->{has_recovery} ? pick(1, 2, 2) : 0;
    my @moments;
    $tree->change for 1 .. 25;
    for my $number (1, 2) {
        $tree->settle;
        cairn('backup', $backup, $recovery == 1 ? '--full' : ());    # a recovery ends a series
        my $when = "moment$number";
        if ($case->{has_rule} && $number > $recovery && rand() < 0.7) {
            $when = json(qw(restore --list), $backup)->[-1]{point};
        } else {
            cairn(qw(snapshot create), $when, $case->{kept});
        }
        $tree->record("moment $number is $when");
        push @moments, { number => $number, when => $when, state => $tree->state };
        $tree->change for 0 .. rand 20;
        recover() if $number == $recovery;
        $tree->change for 0 .. rand 20;
    }
    $tree->settle;
    return @moments;
}

sub expect {
    my ($what, $differences) = @_;
    die "$what:\n$differences\n" if $differences;
}

# Returns the exit code and all output.
sub run {
    my ($exit, $out, $err) = attempt(@_);
    $tree->record("cairn @_: exit $exit\n$out$err");
    return ($exit, $out . $err);
}

sub succeed {
    my ($exit, $said) = run(@_);
    die "cairn @_ has failed\n" if $exit ne '0';
    return $said;
}

# G2's exceptions. A file that returns to the outside brings its directories back.
sub undo_may_change {
    my ($key, $prefix, $then, $before) = @_;
    return 1 if any { index("$key/", "$_/") == 0 || !$before->{$key} && index($_, $key) == 0 } $tree->border_names;
    my $file = $before->{$key} && $before->{$key}{file};
    return $file && any { index($_, $prefix) == 0 && ($then->{$_}{file} // '') eq $file && $then->{$_}{links} > 1 } keys %$then;
}

# An undo under a rule prints its way back after the commit. If it dies between the two, only the log has
# it. The repetition can add a transaction, because it copies a file again that an outside key shares.
sub way_back_from_log {
    my ($prefix) = @_;
    my @ids = uniq map { $_->{transaction} } @{ json('log', $prefix, '--by', "label:$ENV{CAIRN_LABEL}") };
    return @ids ? ('undo', @ids) : ();
}

sub printed_way_back {
    my ($said) = @_;
    for my $what ('the earlier runs too', 'this') {
        return shellwords($2 // $1) if $said =~ /^to undo $what: cairn (.*)(?:\n  or, to undo the outside keys too.*: cairn (.*))?/m;
    }
    return;
}

sub check_command {
    my ($name, $case, $moment) = @_;
    my ($prefix, $then, $before) = ($case->{prefix}, $moment->{state}, $tree->state);
    my $is_inside = sub { index($_[0], $prefix) == 0 };
    my $must_stay = sub { !$is_inside->(@_) && !($name eq 'undo' && undo_may_change(@_, $prefix, $then, $before)) };
    my @command = $name eq 'undo'
        ? ('undo', $prefix, '--to', $moment->{when}, $tree->border_names ? '--overwrite-conflicts' : ())
        : (qw(restore --exact), $backup, $prefix, '--at', $moment->{number},
            (any { $is_inside->($_) && !/SELECT/ } keys %$then) ? () : '--force');
    local $ENV{CAIRN_LABEL} = "$name-$case->{seed}";
    my ($exit, $said, $interrupted) = ('not run', '');
    if (rand() < 0.6) {
        ($exit, $said) = with_shim({ SIGNAL => pick(2, 9, 15), SIGNAL_SEND => 1 + int rand 60 }, sub { run(@command) });
        # An undo's last request is its commit. A death after that loses just the output.
        ($exit, $said) = ('signal 9', '') if $name eq 'undo' && $exit eq '0';
        $interrupted = $exit ne '0' && $tree->state;
        die "cairn @command has failed\n" if $interrupted && "$exit $said" !~ /^signal (2|9|15) |interrupted|ERR_CANCELLED/;
    }
    $said .= succeed(@command) if $exit ne '0';
    my $after = $tree->state;
    expect("G1 of $name", differences($then,   $after, $is_inside));
    expect("G2 of $name", differences($before, $after, $must_stay));
    if ($interrupted) {
        my $has_written = differences($before, $interrupted);
        $reached{ "$name interrupted " . ($has_written ? 'after' : 'before') . ' a write' }++;
        expect('G4 of undo', $has_written && differences($after, $interrupted)) if $name eq 'undo';
    }
    $reached{"$name with changes"}++ if differences($before, $after);
    my @back = $interrupted && $name eq 'undo' && $case->{has_rule} ? way_back_from_log($case->{kept}) : printed_way_back($said);
    succeed(@back) if @back;
    expect("G3 of $name", differences($before, $tree->state));
}

sub check_seed {
    my ($seed) = @_;
    srand $seed * 7919;
    my $case = { seed => $seed, has_recovery => $seed % 10 == 0, has_rule => rand() < 0.5,
        prefix => pick('', 't/', ('t/a/') x 4, 't/a/d/', 't/a/rows/') };
    $case->{kept} = pick('', $case->{prefix});
    new_cluster($case->{has_recovery} ? 3 : 1) if $case->{has_recovery} || !$cluster;
    $tree->begin(border => $case->{prefix}, may_cross => rand() < 0.5, has_large_files => rand() < 0.1);
    cairn(qw(history keep), $case->{kept}, qw(--for 1h)) if $case->{has_rule};
    my $has_passed = eval {
        my $moment = pick(make_history($case));
        check_command($_, $case, $moment) for @{ pick([qw(undo restore)], [qw(restore undo)]) };
        1;
    };
    my $error = $@;
    ok($has_passed, "seed $seed: '$case->{prefix}', with " . ($case->{has_rule} ? 'a rule' : 'snapshots') . " for '$case->{kept}'")
        or diag $tree->story, $error;
    cairn(qw(history stop), $case->{kept}) if $case->{has_rule};
    cairn(qw(snapshot remove), $_->{name}) for @{ json(qw(snapshot list)) };
    remove_tree($backup);
}

check_seed(test_seed + $_) for 0 .. ($ENV{ROUNDS} // 12) - 1;
note "$_: $reached{$_}" for sort keys %reached;
$tree->detach;
done_testing;
