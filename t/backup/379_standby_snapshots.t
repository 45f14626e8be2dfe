#!/usr/bin/perl
# Shows that no named snapshot of a standby has part of a large layer. Clients create snapshots
# through all nodes while layers are loaded in parts. ROUNDS=N sets the number of layers.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use POSIX ();
use Cairn::Cluster qw(run_command bin);
use Cairn::Standby qw(must);

my $folder    = tempdir(CLEANUP => 1);
my $directory = "$folder/backup";
my $source    = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my $standby   = Cairn::Cluster->new(args => [qw(--partitions 16)]);
my $follower  = Cairn::Standby->start($standby, 'restore', $directory, qw(--follow --max-keys 1));

sub carry_over {
    my ($number) = @_;
    must($source, 'txn', { input => join '', map {"put k/$_ $number\n"} 1 .. 12 });
    must($source, 'backup', $directory);
    $follower->wait_applied($number);
}

sub start_creator {
    my ($endpoint) = @_;
    my $parent = $$;
    my $pid    = fork // die "fork: $!";
    return $pid if $pid;
    for (my $i = 0; $i < 1000 && getppid == $parent && !-e "$folder/stop"; $i++) {
        eval { run_command([ bin('cairn'), '--endpoints', $endpoint, qw(--timeout 30s snapshot create), "s$$-$i" ]) };
    }
    POSIX::_exit(0);
}

carry_over(1);
my @creators = map { start_creator($_) } split /,/, $standby->endpoints;
carry_over($_) for 2 .. $ENV{ROUNDS} // 30;
mkdir "$folder/stop" or die "$folder/stop: $!";
waitpid $_, 0 for @creators;

my @names = map { $_->{name} } @{ decode_json(must($standby, qw(snapshot list -o json))) };
my @mixed = grep {
    my %layers = map { (split)[1] => 1 } split /\n/, must($standby, qw(scan k/ --at), $_);
    keys %layers != 1;
} @names;
cmp_ok(scalar @names, '>=', scalar @creators, 'the standby creates snapshots');
is("@mixed", '', 'each of the ' . @names . ' has one whole layer');
done_testing;
