#!/usr/bin/perl
# Shows that listings are never old, although they are cached and read ahead for tree walks, and
# that an open directory lists its own names when it is renamed.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin run_command);
use Cairn::Mount qw(read_bytes write_bytes names);
use Cairn::Seed;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3);
my $mount = Cairn::Mount->new(source => $cluster->endpoints);
my ($folders, $files) = (40, 5);
my $seed = test_seed;
note "SEED=$seed";

my $moved = 0;
my %model;    # directory → name → size
mkdir $mount->path('t') or die "mkdir: $!";
for my $d (1 .. $folders) {
    mkdir $mount->path('t', "d$d") or die "mkdir: $!";
    $model{"d$d"} = {};
    for my $f (1 .. $files) {
        write_bytes($mount->path('t', "d$d", "f$f"), 'x' x $f);
        $model{"d$d"}{"f$f"} = $f;
    }
}

my ($exit, $out) = run_command(['ls', '-lR', $mount->path('t')]);
is(scalar(() = $out =~ /^-/mg), $folders * $files, 'ls -lR shows every file');

# --- The walking process's own changes
sub change {
    my ($folder) = @_;
    my $path = $mount->path('t', $folder);
    my $known = $model{$folder};
    my ($name) = (sort keys %$known)[rand keys %$known];
    my $what = int rand 6;
    if ($what == 0 || !defined $name) {
        my $new = 'n' . int rand 1000;
        write_bytes("$path/$new", 'new');
        $known->{$new} = 3;
    } elsif ($what == 1) {
        unlink "$path/$name" or die "unlink: $!";
        delete $known->{$name};
    } elsif ($what == 2) {
        write_bytes("$path/$name", 'y' x 77);
        $known->{$name} = 77;
    } elsif ($what == 3) {
        rename "$path/$name", "$path/r$name" or die "rename: $!";
        $known->{"r$name"} = delete $known->{$name};
    } elsif ($what == 4) {
        truncate "$path/$name", 9 or die "truncate: $!";
        $known->{$name} = 9;
    } else {
        my $away = "$folder.away" . ++$moved;
        rename $path, $mount->path('t', $away) or die "rename: $!";
        mkdir $path or die "mkdir: $!";
        write_bytes("$path/only", 'one');
        $model{$folder} = { only => 3 };
        $model{$away} = $known;
    }
}

my $wrong = 0;
for my $round (1 .. 4) {
    my @order = sort grep { !/away/ } keys %model;
    for my $i (0 .. $#order) {
        change($order[ $i + int rand($#order - $i + 1) ]) if rand() < 0.3;
        my $path = $mount->path('t', $order[$i]);
        my %found = map { $_ => -s "$path/$_" } split ' ', names($path);
        my ($shown, $expected) = map { my $of = $_; join ' ', map { "$_:$of->{$_}" } sort keys %$of } \%found, $model{ $order[$i] };
        if ($shown ne $expected) {
            $wrong++;
            diag "round $round, $order[$i]: found $shown, expected $expected";
        }
    }
}
is($wrong, 0, 'a walk sees its own changes');

# --- Changes by others
$wrong = 0;
names($mount->path('t', "d$_")) for 1 .. 3;
for my $d (10 .. 30) {
    names($mount->path('t', "d$d"));
    $cluster->cairn('put', "t/d$d/elsewhere", 'z');
    $wrong++ if names($mount->path('t', "d$d")) !~ /\belsewhere\b/;
    $cluster->cairn('put', "t/d$d/new/deep/key", 'z');
    $cluster->cairn('del', "t/d$d/elsewhere");
    $wrong++ if names($mount->path('t', "d$d")) =~ /\belsewhere\b/ || !-d $mount->path("t/d$d/new");
}
is($wrong, 0, 'and the changes of others, also of deeper keys');

# --- Names that the cache cannot hold
my $long = 'n' x 300;
$cluster->cairn('put', "odd/$_", 'x') for 'a', 'a/b', 'e/', 'f//g', '..', $long;
for my $pass (1, 2) {
    my (undef, $found) = run_command(['find', $mount->path('odd'), '-type', 'f', '-printf', '%P\n']);
    is(join(' ', sort map { s/^n+%\+\/n+$/long/r } split ' ', $found),
        '%2E%2E a/%V a/b e/%E f/%E/g long', "escaped names, pass $pass");
}

# --- Open directories
my $other = Cairn::Mount->new(source => $cluster->endpoints);
my $count = 3000;
mkdir $mount->path('big') or die "mkdir: $!";
run_command([bin('cairn'), '--endpoints', $cluster->endpoints, 'txn'],
    input => join '', map {"put\tbig/$_\tx\n"} 1 .. $count);
my $plain = Cairn::Mount->new(source => $cluster->endpoints, options => 'noac');
my $name = 'big';
for my $case ([$mount, $mount, 'this host'], [$mount, $other, 'another'], [$plain, $other, 'another, noac']) {
    my ($reader, $renamer, $by) = @$case;
    opendir my $handle, $reader->path($name) or die "opendir: $!";
    my @names = map { scalar readdir $handle } 1 .. 10;
    rename $renamer->path($name), $renamer->path("$name+") or die "rename: $!";
    mkdir $renamer->path($name) or die "mkdir: $!";
    write_bytes($renamer->path($name, 'intruder'), '');
    $name .= '+';
    push @names, readdir $handle;
    my $expected = join ' ', sort '.', '..', 1 .. $count;
    ok(join(' ', sort @names) eq $expected, "a listing survives a rename by $by");
    rewinddir $handle;
    ok(join(' ', sort readdir $handle) eq $expected, 'and can be repeated');
}

mkdir $mount->path('empty') or die "mkdir: $!";
opendir my $handle, $mount->path('empty') or die "opendir: $!";
open my $unstored, '>', $mount->path('empty/new') or die "open: $!";
rewinddir $handle;
is(join(' ', sort readdir $handle), '. .. new', 'rewinddir shows a file that is not stored yet');
close $unstored;
closedir $handle;

is($_->unmount, 0, 'unmounted') for $mount, $other, $plain;
done_testing;
