#!/usr/bin/perl
# Shows that a printed command acts on the cluster that printed it, or on none. Staging prints the
# commands, and they are pasted into a shell for production, which has the same keys and snapshots.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command);
use Cairn::HistoryAdmin qw(json_of must);
use Cairn::Json qw(decode_json);
use Cairn::Short qw(slurp);
use Cairn::Typed;

my ($production, $staging) = map { Cairn::Cluster->new(standalone => 1, args => [ qw(--partitions 4 --cluster-name), $_ ]) } qw(production staging);
my $temp = tempdir(CLEANUP => 1);
my $ON_STAGING = 'CAIRN_ENDPOINTS=' . $staging->endpoints;

sub tag_of { return substr json_of($_[0], 'status')->{cluster_id}, 0, 8 }
sub state_of { return must($_[0], 'scan', '') . join ' ', map { $_->{name} } @{ json_of($_[0], qw(snapshot list)) } }
sub on_staging { return typed($temp, "export $ON_STAGING; $_[0]") }
sub command_in { return $_[0] =~ /\Q$_[1]\E.*?(cairn [^`\n]*)/ ? $1 : die "no '$_[1]' in: $_[0]" }

# Production refuses the command, and staging runs it.
sub stays {
    my ($name, $command) = @_;
    my ($wanted, $found) = map { tag_of($_) } $staging, $production;
    must($production, 'put', "$_/order", $name) for qw(app plain);
    my @before = map { state_of($_) } $production, $staging;
    like(try_typed($temp, $command), qr/\A1 cairn: .*for cluster $wanted, not for cluster $found \(production\).*--endpoints.*ERR_CLUSTER_MISMATCH\)\n\z/,
        "$name: production refuses it");
    is(state_of($production), $before[0], 'and is unchanged');
    on_staging($command);
    isnt(state_of($staging), $before[1], 'it works on staging');
}

for my $cluster ($production, $staging) {
    must($cluster, qw(history keep app/ --for 1d));
    must($cluster, 'put', $_, 1) for qw(app/mode app/key plain/mode);
    must($cluster, qw(snapshot create nightly));
}
on_staging('cairn backup saved');

stays('the way back of a restore', command_in(on_staging('cairn put app/mode 2; cairn restore --exact saved app/'), 'to undo this'));
stays('that of an undo', command_in(on_staging('cairn undo app/ --to nightly'), 'to undo this'));
my $said = on_staging('cairn put plain/mode 2; cairn undo plain/ --to nightly');
stays('one by a snapshot', command_in($said, 'to undo this'));
stays("that snapshot's removal", command_in($said, 'to remove it sooner'));
stays('the undo of a run', command_in(on_staging('cairn run -- cairn put app/mode 3'), 'to undo this run'));
stays('the same in JSON', decode_json(on_staging('cairn -o json run -- cairn put app/mode 4') =~ s/.*\n(?=.)//sr)->{undo_whole});
stays('that of a series of deletions', command_in(on_staging('for i in 1 2 3; do cairn put app/d/$i x; done; cairn del --prefix app/d/; cairn undo --last app/d/'), 'to undo all'));
stays("a purge's advice", command_in(on_staging('cairn put app/key 2; cairn history purge app/key'), 'the snapshot nightly'));

typed($temp, "echo $ON_STAGING >staging.env; chmod 600 staging.env");
stays('after a client file chose the cluster',
    command_in(typed($temp, 'env -u CAIRN_ENDPOINTS CAIRN_CLIENT_FILE=staging.env cairn restore --exact saved app/'), 'to undo this'));

subtest 'advice on a setting of the topology' => sub {
    on_staging('cairn topology pause; cairn topology gather');
    must($production, qw(topology pause));
    for ([ health => 'moves are paused' ], [ status => 'is paused' ], [ status => 'are gathered' ]) {
        like(try_typed($temp, command_in(on_staging("cairn $_->[0]"), $_->[1])), qr/\A1 .*ERR_CLUSTER_MISMATCH/s, "production refuses that of @$_");
    }
    on_staging(command_in(on_staging('cairn status'), $_)) for 'is paused', 'are gathered';
    unlike(on_staging('cairn status'), qr/paused|gathered/, 'it works on staging');
    like(must($production, 'status'), qr/is paused/, 'and production stays paused');
};

subtest 'the value of --cluster' => sub {
    my $id = json_of($production, 'status')->{cluster_id};
    is(try_typed($temp, "cairn --cluster $id get app/mode"), '0 1', 'may be the whole id');
    like(try_typed($temp, "cairn --cluster '$_' del app/mode"), qr/\A2 .*--cluster/, "'$_' is refused") for '', substr($id, 0, 7), "${id}0", 'production';
    like(try_typed($temp, "cairn --cluster $id mount 127.0.0.1:1 none"), qr/\A2 .*does not apply/, 'and so is a command that would ignore it');
    like(try_typed($temp, "$ON_STAGING cairn run --cluster $id -- echo started"), qr/\A125 (?!.*started).*ERR_CLUSTER_MISMATCH/s, 'a run does not start');
};

subtest 'typed options are repeated' => sub {
    on_staging(q{cairn user add root --admin --save 'my token'});
    my $options = '--endpoints ' . $staging->endpoints . q{ --token-file 'my token'};
    my $before  = state_of($production);
    my $command = command_in(typed($temp, "cairn $options put app/mode 5; cairn $options restore --exact saved app/"), 'to undo this');
    like($command, qr/\Acairn undo --cluster \w{8} \Q$options\E --to /, 'in the command');
    typed($temp, $command);
    is(typed($temp, "cairn $options get app/mode"), 5, 'which then finds its cluster');
    is(state_of($production), $before, 'and leaves the other alone');
    my $token = slurp("$temp/my token") =~ s/\s+\z//r;
    unlike(on_staging("CAIRN_TOKEN='$token' cairn restore --exact saved app/"), qr/\Q$token/, 'a token is never printed');
};
done_testing;
