#!/usr/bin/perl
# Enumerates the ways in which a backup attempt fails. For each, `cairn health` must show the cause,
# and must be ok again after its advice. 800_backup_faults.t does the same for each file call, and
# t/deploy/907_protect.t for the services.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Path qw(remove_tree);
use File::Temp qw(tempdir);
use POSIX qw(strftime);
use Cairn::Cluster qw(wait_until);
use Cairn::FileShim qw(start_held);
use Cairn::Follow;
use Cairn::Json qw(decode_json);
use Cairn::Standby qw(must);

my $top = abs_path(tempdir(CLEANUP => 1));
my ($cluster, $other) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]) } 1, 2;

sub said    { return join ' ', $cluster->cairn(@_) }
sub records { return @{ decode_json(must($cluster, qw(-o json backups list))) } }
sub forget  { must($cluster, qw(backups forget), $_->{name}) for records() }

sub health_becomes {
    my ($pattern, $name, @options) = @_;
    my $health;
    eval { wait_until('health', sub { ($health = said('health', @options)) =~ $pattern }, 60) };
    like($health, $pattern, $name);
}

my $is_ok = qr/\A0 ok(?!.*no backup).*^last backup/ms;
sub failure { return qr/\A1 degraded.*^1 backup has failed \([^\n]*$_[0]/ms }

# --- No attempt

health_becomes(qr/\A0 ok(?!.*backup)/s, 'an empty cluster needs no backup');
must($_, qw(put k 1)) for $cluster, $other;
health_becomes(qr/\A0 ok.*^note: the cluster has keys, but no backup; .*cairn protect/ms, 'one with keys gets a note');
like(said('protect'), qr/\A0 No continuous backup.*no off-site copy.*history keep PREFIX/s, 'protect says what is missing');

# --- The directory. Each way has its cause, a function that brings it about, and one that corrects it.

my $parent    = "$top/disk";
my $directory = "$parent/backup";
my @ways = (
    [ 'No such file',    sub { rmdir $parent },                        sub { mkdir $parent } ],
    [ 'Not a directory', sub { open my $file, '>', $directory },       sub { unlink $directory } ],
    [ 'Is a directory',  sub { mkdir $_ for $directory, "$directory/lock" }, sub { rmdir "$directory/lock" } ],
    [ 'another cluster', sub { must($other, 'backup', $directory) },   sub { rename $directory, "$parent/old" } ],
);
for my $way (@ways) {
    my ($cause, $break, $correct) = @$way;
    for my $mode ([], [qw(--follow --every 1h --retain all:10h)]) {
        mkdir $parent;
        $break->();
        like(said('backup', $directory, @$mode), qr/\A[1-7] .*$cause/s, "backup @$mode fails: $cause");
        health_becomes(failure($cause), 'health has the cause');
        $correct->();
        my $again = Cairn::Standby->start($cluster, 'backup', $directory, @$mode);
        health_becomes($is_ok, 'until the backup is repeated');
        is($again->stop(@$mode ? 'TERM' : ()), 0, 'which succeeds');
        forget();
        remove_tree($parent);
    }
}

# --- Single runs and copies

mkdir $parent;
unlike(said(qw(undo app/ --to 10m)), qr/cairn restore/, 'an undo without history suggests no restore');
must($cluster, 'backup', $directory);
like(said(qw(undo app/ --to 10m)), qr/\A7 .*\Q$directory\E.*cairn restore --exact/s, 'unless there is a backup');
my @copy = (qw(backups copy), $directory, qw(far --));
for my $way (
    [ 'cannot use --at nightly', [ 'backup', $directory ], [qw(--at nightly)], [] ],
    [ 'history',                 [ 'backup', $directory ], [qw(--at 1h)],      [] ],
    [ 'to far: no route',        \@copy, [ qw(sh -c), 'echo no route; false' ], ['true'] ],
    [ 'to far: GET .*: refused', \@copy, [ qw(sh -c), 'printf "GET %0400d: refused" 0; false' ], ['true'] ],
    [ 'absent: No such file',    \@copy, ["$top/absent"],                       ['true'] ],
) {
    my ($cause, $command, $bad, $good) = @$way;
    unlike(said(@$command, @$bad), qr/\A0/, "$command->[0] fails: $cause");
    health_becomes(failure("$cause.*^last backup"), 'health has the cause, and the last good backup');
    must($cluster, @$command, @$good);
    health_becomes($is_ok, 'until it is repeated');
}

sub copy_record { return (grep { $_->{copy} } records())[0] }

my @watched = (qw(backups copy --every 1s), $directory, qw(far --));
must($cluster, @watched, 'true');
my $copied = copy_record();
sleep 2;    # the date of a state is approximate
my $between = strftime('%FT%T', gmtime);
sleep 1;
must($cluster, @$_) for [qw(put k 2)], [ 'backup', $directory ];
mkdir "$top/uploading";
my $upload = Cairn::Standby->start($cluster, @watched, qw(sh -c), "while [ -e $top/uploading ]; do sleep 0.1; done");
ok(eval { wait_until('a report', sub { copy_record()->{reported_at} ne $copied->{reported_at} }, 60) }, 'a long upload goes on reporting');
cmp_ok(copy_record()->{state_at}, 'lt', $between, 'but claims no newer state');
rmdir "$top/uploading";
is($upload->stop, 0, 'it ends');
cmp_ok(copy_record()->{state_at}, 'gt', $between, 'and only then has that state');
must($cluster, qw(backups forget), $copied->{name});

must($cluster, 'mput', { input => join '', map { "many/$_\t" . 'x' x 4000 . "\n" } 1 .. 3000 });
my $held = start_held($cluster, "$directory/*.values*", 100_000, 'backup', $directory);
my @before = records();
like(said('backup', $directory), qr/in progress/, 'a second run is locked out');
is_deeply([ records() ], \@before, "and leaves the first one's record alone");
$held->signal('TERM');
isnt($held->stop('CONT'), 0, 'the first is interrupted');
health_becomes(failure('interrupted'), 'health says so');
must($cluster, qw(del --prefix many/ --yes));
forget();

# --- A service

must($cluster, qw(user add admin --admin --keep-open --save), "$top/admin");
local $ENV{CAIRN_TOKEN_FILE} = "$top/admin";
must($cluster, qw(user add saver --backup --save), "$top/saver");
must($cluster, qw(user add guest --raw-prefix --read k --save), "$top/guest");

sub start_service {
    my $service = Cairn::Follow->start($cluster, $directory, qw(--every 1s --token-file), "$top/saver");
    $service->wait_layers(1);
    health_becomes($is_ok, 'a service works');
    return $service;
}

my $service = start_service();
rename $parent, "$top/away" or die "$parent: $!";
is($service->stop, 3, 'its disk goes away');
health_becomes(failure(quotemeta $directory), 'health has the cause');
health_becomes(qr/^1 backup has failed;/m, 'but not for an ordinary user', '--token-file', "$top/guest");

rename "$top/away", $parent or die "$parent: $!";
my $outcome = sub { my ($record) = records(); return { map { $_ => $record->{$_} } grep {/^(user|every|reported|failed|cause)/} keys %$record } };
my $failed = $outcome->();
is(scalar keys %$failed, 5, 'the record has the outcome');
said('backup', $directory, @$_) for [], [qw(--at nightly)];
is_deeply($outcome->(), $failed, 'which no manual run changes');

$service = start_service();
must($cluster, qw(user remove saver));
is($service->stop, 1, 'it loses its user, and so cannot report');
health_becomes(qr/\A1 .*stopped reporting;[^\n]*refused[^\n]*credentials/s, 'health notices the silence');

done_testing;
