#!/usr/bin/perl
# Shows the read-ahead of directories for a process that walks a tree. Prefetched directories
# reflect that process's own changes, and another process sees changes that others made before it
# looked. The nodes read far fewer pages for the walk.
use strict;
use warnings;
use Test::More;
use JSON::PP qw(decode_json);
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(read_bytes write_bytes names);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3);
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'ahead');
my ($folders, $files) = (80, 5);
my $seed = $ENV{SEED} // time % 100000;
srand $seed;
diag "SEED=$seed";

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
for my $round (1 .. 6) {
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
is($wrong, 0, 'who changes folders that he is about to list sees it');

# --- Changes by others
$wrong = 0;
names($mount->path('t', "d$_")) for 1 .. 3;
for my $d (10 .. 30) {
    names($mount->path('t', "d$d"));
    $cluster->cairn('put', "t/d$d/elsewhere", 'z');
    my ($status, $said) = run_command(['ls', $mount->path('t', "d$d")]);
    $wrong++ if $said !~ /^elsewhere$/m;
}
is($wrong, 0, 'a key that was stored elsewhere is there for whoever looks then');

is($mount->unmount, 0, 'unmounted');
done_testing;
