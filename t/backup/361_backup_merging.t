#!/usr/bin/perl
# Shows `backup --follow` over time, with tiers of seconds: old layers are merged and removed, damage
# is named and never restored, the backup outlasts its cluster's downtime, and its snapshot expires.
# t/unit/tools/test_backup_tiers.c runs the default tiers for a simulated month.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(:flock);
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(wait_until);
use Cairn::Follow qw(one_cycle state_under);
use Cairn::Standby qw(must);

my $folder    = tempdir(CLEANUP => 1);
my $directory = "$folder/backup";
my ($source, $target) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) } 1, 2;

sub said { return join ' ', $_[0]->cairn(@_[ 1 .. $#_ ]) }
sub listed { return @{ decode_json(must($source, qw(-o json restore --list), $_[0])) } }
sub snapshots { return scalar @{ decode_json(must($source, qw(-o json snapshot list))) } }
sub copy { system('cp', '-a', $directory, "$folder/$_[0]") == 0 or die; return "$folder/$_[0]" }
sub flip {
    open my $file, '+<:raw', $_[0] or die "$_[0]: $!";
    sysseek $file, $_[1], 0;
    sysread $file, my $byte, 1;
    sysseek $file, $_[1], 0;
    syswrite $file, ~$byte;
}

for ([qw(--every 1s)], [qw(--retain all:1h)], [qw(--follow --keep 1)], [qw(--follow --at now)], [qw(--follow --every 10ms)],
    [qw(--follow --every 5)], [qw(--follow --expire 15s)], [qw(--follow --retain 1h:1d)], [qw(--follow --retain all:30d)]) {
    like(said($source, 'backup', $directory, @$_), qr/\A2  cairn: .*--/, "@$_ is refused");
}
ok(!-e $directory, 'before anything is written');

# --- Merging. Step N appends to a large log, and then in one transaction replaces the key N-1 by N.
my $start = generate { pack 'N', $_ } 2.2 * 2**20;
must($source, qw(put k/log), { input => $start });
must($source, qw(put k/0 x));
my $backup = Cairn::Follow->start($source, $directory, qw(--every 1s --retain), 'all:1s,2s:4s');
$backup->wait_layers(1);
like(said($source, qw(backup --follow), $directory), qr/another backup .* is in progress/, 'a second command is refused');
my $step = 0;
sub step {
    $step++;
    must($source, qw(append k/log), "<$step>");
    must($source, 'txn', { input => 'delete k/' . ($step - 1) . "\nput k/$step x\n" });
}
wait_until('the first layer to be replaced and removed', sub { step(); !-e "$directory/000001.keys" }, 120);

$source->kill9(1);
$source->start(1);
$source->wait_ready;
step();
$backup->settle;
is($backup->stop('INT'), 0, 'the command outlasts a restart of the cluster');
is(scalar(grep { $_->{scanned} } $backup->layers), 1, 'without another scan');
unlike($backup->output, qr/cannot merge/, 'no merge has failed');

my @kept = listed($directory);
cmp_ok($kept[0]{number}, '>', 1, 'the oldest backup has expired');
like(said($target, 'restore', $directory, qw(--at 1)), qr/\A3 .*backup 1 was merged into the later backup $kept[0]{number};/,
    'and its number says so');
my $reached = 0;
for my $layer (@kept) {
    my $prefix = "at$layer->{number}/";
    must($target, 'restore', $directory, 'k/', '--at', $layer->{moment}, '--into', $prefix);
    my @steps = must($target, 'ls', $prefix) =~ m{/(\d+)$}mg;
    my $log = must($target, qw(get -o raw), "${prefix}log");
    my $wanted = $start . join '', map { "<$_>" } 1 .. $steps[0];
    ok(@steps == 1 && $steps[0] >= $reached && ($log eq $wanted || $log eq $wanted . '<' . ($steps[0] + 1) . '>'),
        "backup $layer->{number}, chosen by its time, is one instant");
    $reached = $steps[0];
}
is($reached, $step, 'the last one is the present');

must($target, 'restore', $directory, qw(k/ --into unverified/ --skip-damaged));
is_deeply(state_under($target, 'unverified/'), state_under($source, 'k/'), '--skip-damaged restores an intact large value');

my $mixed = copy('mixed');
like(said($source, 'backup', $mixed, qw(--keep 1)), qr/\A1 .*has layers of `backup --follow`/s, '--keep refuses the directory');
is(scalar(listed($mixed)), @kept + 1, 'after its backup, and removes no layer');

# --- Damage
my ($base) = (sort glob "$directory/000001-*.values")[-1] =~ m{([^/]+)$};
my ($range) = $base =~ /^(\d+-\d+)/;
my $flipped = copy('flipped');
flip("$flipped/$base", 500_000);
like(said($target, 'restore', $flipped, qw(--into bad/)), qr/\A1 .*\Q$base\E is damaged.*nothing was restored/s, 'a changed byte is named');
like(said($target, 'restore', $flipped, qw(k/ --into saved/ --skip-damaged)), qr{\A1 .*left out: saved/log: }s, 'a damaged large value can be skipped');
is(must($target, qw(ls saved/)), "saved/$step\n", 'and leaves no part behind');
like(said($target, 'verify', $flipped), qr/\A1 .* $range\*/s, 'verify lists the merged files');
my $partly = copy('partly');
my ($newest) = glob sprintf '%s/%06d-*.values', $partly, $kept[-1]{number};
unlink $newest or die;
like(said($target, 'restore', $partly, qw(--into bad/)), qr/\A1 .*\Q$newest\E.*--at chooses an older backup/, 'so is a file that was not copied');
is(must($target, qw(ls bad/)), '', 'neither is applied');

my $healed = one_cycle($source, $partly);
like($healed->{output}, qr/\Q$newest\E.*taking a full backup/, 'a backup does not build on a damaged layer');
must($target, 'restore', $partly, qw(k/ --into healed/));
is_deeply(state_under($target, 'healed/'), state_under($source, 'k/'), 'but starts a new chain');

$backup = Cairn::Follow->start($source, $flipped, qw(--every 1s --retain all:1s));
$backup->wait_for(qr/\Q$base\E is damaged.*taking a full backup/);
wait_until('the damaged layer to expire', sub { !-e "$flipped/$base" }, 120);
$backup->stop('TERM');
like(said($source, 'verify', $flipped), qr/\A0 .*intact/, 'damage that a merge finds is healed in the same way');
like(said($target, qw(backup --follow), $directory), qr/\A1 .*another cluster/, 'the directory of another cluster is refused');

# An incomplete merged layer
my $hiding = "$folder/hiding";
mkdir $hiding or die "$hiding: $!";
open my $reader, '<', $hiding or die "$hiding: $!";
flock $reader, LOCK_SH or die "$hiding: $!";    # a reader keeps the replaced layers
$backup = Cairn::Follow->start($source, $hiding, qw(--every 1s --retain all:1s));
wait_until('a merge', sub { my @merged = glob "$hiding/*-*.keys" }, 120);
$backup->stop('TERM');
close $reader;
my ($merged) = (glob "$hiding/*-*.keys")[0] =~ m{(\d+-\d+)\.keys};
unlink grep { !/$merged/ } glob "$hiding/*-*.keys $hiding/*-*-*.values";
open my $values, '>>', (glob "$hiding/$merged-*.values")[0] or die;
print $values 'x';
close $values;
like(said($source, 'verify', $hiding), qr/\A0 .*intact.*$merged.* are used instead/s, 'the replaced layers stand in for it');
my ($path) = glob "$hiding/$merged-*.values";
truncate $path, (-s $path) - 1;
flip($path, 500_000);
like(said($source, 'verify', $hiding), qr/\A1 .*move the files $merged\* out/s, 'verify says so if they might');

# --- A dead backup
must($source, qw(snapshot remove), $_->{name}) for @{ decode_json(must($source, qw(-o json snapshot list))) };
$backup = Cairn::Follow->start($source, $directory, qw(--every 1s --expire 3s));
$backup->wait_layers(1);
$backup->stop('KILL');
ok(wait_until('no snapshots', sub { snapshots() == 0 }, 120), 'the snapshot of a dead backup expires');
must($source, qw(put k/late x));
my $layer = one_cycle($source, $directory);
is("$layer->{scanned} $layer->{changed} $layer->{bytes_added}", '1 1 1', 'the backup continues without a full copy');

# --- A single backup
must($source, 'backup', $directory);
is(snapshots(), 0, 'a single backup leaves no snapshot');
done_testing;
