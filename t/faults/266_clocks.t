#!/usr/bin/perl
# Shows how a cluster of real processes handles wrong wall clocks. A node whose clock differs from
# the majority's reports that and hands over its primaries. It gets them back when its clock is
# right again. Whatever the clocks showed earlier, later writes get the correct time. A library that
# is preloaded into the daemons (t/lib/shim.c) shifts their clocks.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Time::HiRes qw(time);
use Time::Local qw(timegm);
use Cairn::Cluster qw(wait_until);

my $day = 86400;
my $cluster = Cairn::Cluster->new(nodes => 3, shims => 1, args => ['--partitions', '16']);
$cluster->wait_settled;

sub json {
    my ($status, $out) = $cluster->cairn('-o', 'json', @_);
    return $status eq '0' ? eval { decode_json($out) } : undef;
}

# Returns how many partitions a node is primary of, or undef while any primary is unknown.
sub led {
    my ($node) = @_;
    my @data = grep { $_->{group} } @{ json('partition', 'list') // [] };
    return undef if !@data || grep { !$_->{primary} } @data;
    return scalar grep { $_->{primary} eq $node } @data;
}

# Writes to all partitions, and returns the largest error of the write times, in seconds.
my $round = 0;
sub shown_error {
    $round++;
    my $most = 0;
    my ($status, undef, $error) = $cluster->cairn('mput', { input => join '', map { "$round/$_\tx\n" } 1 .. 40 });
    return "a write failed: $error" if $status ne '0';
    my $records = json('scan', "$round/") // [];
    return scalar(@$records) . ' of 40 records' if @$records != 40;
    for my $record (@$records) {
        my ($y, $mon, $d, $h, $m, $s) = $record->{modified_at} =~ /^(\d+)-(\d+)-(\d+)T(\d+):(\d+):(\d+)/;
        my $off = abs(timegm($s, $m, $h, $d, $mon - 1, $y) - time);
        $most = $off if $off > $most;
    }
    return $most;
}

sub gauge {
    my ($node, $name) = @_;
    my $status = json('status', $node) // return undef;
    return $status->{counters}{$name};
}

ok(wait_until('n1 to lead', sub { led('n1') }), 'n1 leads some partitions');
$cluster->clock_offset(1, $day);
$cluster->wait_log(1, qr/event=clock_wrong/);
wait_until('n1 to lead nothing', sub { (led('n1') // -1) == 0 }, 30);
ok(1, 'n1 has handed over all when its clock was a day ahead');
like($cluster->log_text(1), qr/event=clock_wrong ahead_ms=86(?:39|40)\d{4} of=n[23],n[23] /, 'and says by how much, and against whom');
is(gauge('n1', 'clock_wrong'), 1, 'its status shows it');
cmp_ok(gauge('n1', 'clock_offset_ms'), '>', 86_000_000, 'and how much it is');
is(gauge('n2', 'clock_wrong'), 0, 'n2 is right');
cmp_ok(shown_error(), '<', 60, 'what is written now shows the right time');
$cluster->clock_offset(1, 0);
wait_until('n1 to lead again', sub { led('n1') }, 60);
my @events = $cluster->log_text(1) =~ /event=(clock\w+)/g;
is("@events", 'clock_wrong clock_right', 'n1 leads again now that its clock is right; one line each');

$cluster->clock_offset(1, $day);
$cluster->clock_offset(2, -$day);
$cluster->wait_log(3, qr/event=clocks_differ/);
is(shown_error() =~ /^\d/ ? 'written' : 'refused', 'written', 'three clocks, all different: writes go on');

$cluster->clock_offset($_, 3650 * $day) for $cluster->nodes;
cmp_ok(shown_error(), '>', 3000 * $day, 'all clocks ten years ahead: so are the times shown');
$cluster->clock_offset($_, 0) for $cluster->nodes;
# The clocks are set one after the other. The first node may follow the other two for a few seconds.
my $error;
eval { wait_until('the times to be right', sub { ($error = shown_error()) =~ /^[\d.]+$/ && $error < 60 }, 30) };
cmp_ok($error, '<', 60, 'all clocks right again: so are the times');
$cluster->stop($_) for $cluster->nodes;
$cluster->start($_) for $cluster->nodes;
$cluster->wait_settled;
cmp_ok(shown_error(), '<', 60, 'and after a restart');
done_testing;
