#!/usr/bin/perl
# Shows backups of a cluster that serves: while others transfer money between accounts, moment after moment is
# taken; each, restored into five nodes with twice the partitions, has the exact sum, and matches no version from before.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(run_command bin wait_until);

my $folder   = tempdir(CLEANUP => 1);
my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $other    = Cairn::Cluster->new(nodes => 5, args => [qw(--partitions 32)]);
my ($accounts, $each) = (200, 100);

sub succeeds {
    my ($on, @words) = @_;
    my ($exit, $out, $err) = $on->cairn(@words);
    is($exit, 0, "cairn $words[0]") or diag $out, $err;
    return $out;
}

sub accounts_of {
    my ($from) = @_;
    my ($exit, $out) = $from->cairn('scan', '--snapshot', '-o', 'jsonl', 'account/');
    return map { decode_json($_) } split /\n/, $out;
}
sub sum { my $sum = 0; $sum += $_->{value} for @_; return $sum }

$cluster->cairn('txn', { input => join '', map { "put account/$_ $each\n" } 0 .. $accounts - 1 });

# Money moves in short runs, until the file `stop` exists.
my $test = $$;
my @banks = map {
    my $seed = 1000 * $_;
    my $pid = fork // die;
    if (!$pid) {
        open STDOUT, '>>', "$folder/transfers";
        system(bin('../t/bank'), $cluster->endpoints, $accounts, 0.5, $seed++) while !-e "$folder/stop" && getppid == $test;
        POSIX::_exit(0);
    }
    $pid;
} 1 .. 3;

sub transfers {
    my $count = 0;
    open my $in, '<', "$folder/transfers" or return 0;
    $count += /^done (\d+)/ ? $1 : 0 while <$in>;
    return $count;
}

wait_until('the first transfers', \&transfers);

# Each backup contains its own number, beside the accounts.
my $backups = 0;

sub number_next_backup {
    my ($exit, undef, $err) = $cluster->cairn('put', 'account-backup', ++$backups);
    return $exit eq '0' || die "put: $exit: $err";
}

number_next_backup();
succeeds($cluster, 'backup', "$folder/cairn");
for (1 .. 8) {
    number_next_backup();
    my ($exit, undef, $err) = $cluster->cairn('backup', "$folder/cairn");
    is($exit, 0, 'another moment') or diag $err;
}
my @held = accounts_of($cluster);
number_next_backup();
$cluster->kill9(2);
is(($cluster->cairn('backup', "$folder/cairn", { timeout => 60 }))[0], 0, 'while a node is down');
$cluster->start(2);
ok(wait_until('transfers', sub { transfers() > 100 }), 'transfers were made meanwhile');
open my $stop, '>', "$folder/stop" or die "stop: $!";
waitpid $_, 0 for @banks;

succeeds($cluster, 'verify', "$folder/cairn");
my $list = succeeds($cluster, qw(restore --list), "$folder/cairn");
my @numbers = $list =~ /^(\d+)/mg;
is(scalar @numbers, 10, 'ten moments');
succeeds($other, 'restore', "$folder/cairn");
my @restored = accounts_of($other);
is(scalar @restored, $accounts, 'all accounts are there');
is(sum(@restored), $accounts * $each, 'the sum is exact');
my @matched = grep { ($other->cairn('put', '--if-version', $_->{version}, $_->{key}, 'x'))[0] ne '4' } @held[0 .. 30];
is(scalar @matched, 0, 'no version from before matches');
for my $number (@numbers) {
    # No account can hold this much, so the sum shows any account that the restore leaves out.
    my $spoil = join '', map { "put account/$_ " . ($accounts * $each + 1) . "\n" } 0 .. $accounts - 1;
    succeeds($other, 'txn', { input => $spoil });
    succeeds($other, 'restore', '--merge', '--at', $number, "$folder/cairn", 'account');
    is(succeeds($other, 'get', 'account-backup') =~ s/\n//r, $number, "backup $number is restored");
    is(sum(accounts_of($other)), $accounts * $each, "as in moment $number");
}
succeeds($cluster, 'export', "$folder/keys.jsonl");
is(($other->cairn('del', '--prefix', 'account/'))[0], 0, 'as a text');
succeeds($other, 'import', "$folder/keys.jsonl");
is(sum(accounts_of($other)), $accounts * $each, 'it adds up, too');
done_testing;
