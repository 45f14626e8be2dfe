#!/usr/bin/perl
# Shows that the judge of 590_mount_checker.t (t/lib/lock_judge.py) finds each kind of violation in
# a made-up history, and accepts the correct history that is closest to it.
#
# Tier: check
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json encode_json);
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(write_bytes);

sub fault { my ($kind, $host, $begin, $at) = @_; return { event => 'fault', kind => $kind, host => $host, begin => $begin, at => $at } }

# The first letter of a name is its host. Change "a1" writes the record "a1/0".
sub event { my ($event, $name, $at, %more) = @_; return { event => $event, host => substr($name, 0, 1), at => $at, %more } }

sub records { return [ map {"$_/0"} @_ ] }

sub hold {
    my ($name, $from, $to, %more) = @_;
    return (event(granted => $name, $from, hold => $name, lock => 'l', is_exclusive => 1, asked => $from - 0.5, %more),
        event(released => $name, $to, hold => $name));
}

sub change {
    my ($name, $how, $at, %more) = @_;
    my $renamed = delete $more{renamed};
    return (event(change => $name, $at, change => $name, path => 'f', how => $how, %more),
        event(opened => $name, $at, change => $name),
        event(write => $name, $at, change => $name, begin => $at, records => records($name)),
        $renamed ? event(rename => $name, $renamed, change => $name) : (),
        event(done => $name, ($renamed // $at) + 0.1, change => $name));
}

sub reads {
    my ($hold, $at, @changes) = @_;
    return event(read => $hold, $at + 0.1, path => 'f', begin => $at, stray => 0, records => records(@changes),
        length $hold > 1 ? (hold => $hold) : ());
}

sub stored { my ($path, @changes) = @_; return event(stored => 'z', 999, path => $path, stray => 0, records => records(@changes)) }
sub saved { my ($host, @changes) = @_; return event(saved => $host, 999, path => 's', records => records(@changes)) }

my $directory = tempdir(CLEANUP => 1);
my @cases;

sub breaks {
    my ($rules, $name, @events) = @_;
    my $file = "$directory/" . @cases;
    write_bytes($file, join '', map { encode_json($_) . "\n" } @events);
    push @cases, { rules => $rules, name => $name, file => $file };
}

sub passes { breaks('', @_) }

my @overlap = (hold('aL', 1, 30), hold('bL', 15, 16));
my $cut     = fault(cut => 'a', 2, 20);

passes('one holder after the other', hold('aL', 1, 2), hold('bL', 3, 4));
breaks(two_holders => 'two holders at once', @overlap);
passes('two shared locks', map { hold($_, 1, 2, is_exclusive => 0) } qw(aL bL));
breaks(two_holders => 'a shared and an exclusive lock', hold('aL', 1, 3, is_exclusive => 0), hold('aM', 2, 4));
passes('two ranges', hold('aL', 1, 3, slots => [ 0, 1 ]), hold('bL', 2, 4, slots => [ 2, 2 ]));
breaks(two_holders => 'overlapping ranges', hold('aL', 1, 3, slots => [ 0, 1 ]), hold('bL', 2, 4, slots => [ 1, 2 ]));
passes('an upgrade', hold('aL', 1, 4, is_exclusive => 0, owner => 'o'), hold('aM', 2, 3, owner => 'o'));
passes("a lock is lost by a long $_", @overlap, fault($_, 'a', 2, 20)) for qw(cut pause kill);
breaks(two_holders => "but not by $_->{kind} of $_->{host} from $_->{begin} s to $_->{at} s", @overlap, $_)
    for fault(outage => 'all', 2, 14), fault(slow => 'a', 2, 20), fault(cut => 'c', 2, 20), fault(cut => 'a', 2, 5),
    fault(cut => 'a', 13, 29), fault(kill => 'a', 0, 0.2);
passes('a paused mount reports its grant late', hold('aL', 20, 21, asked => 1), hold('bL', 15, 30), fault(pause => 'a', 2, 20));

my @late = (@overlap, $cut, change(a1 => 'append', 25, hold => 'aL'));
breaks(former_holder => 'a former holder writes', @late, stored(f => 'a1'));
breaks(former_holder => 'and another host sees that for a while', @late, reads('c', 26, 'a1'), saved(a => 'a1'));
passes('its change is saved instead', @late, reads('a', 26, 'a1'), saved(a => 'a1'));
breaks(lost => 'its change is dropped', @late);
my @early = (@overlap, $cut, change(a1 => 'append', 1.5, hold => 'aL'), stored(f => 'a1'));
passes('what it stored in time stays', @early, reads('bL', 15, 'a1'));
breaks(former_holder => 'its earlier write is stored late', @early, reads('bL', 15), saved(a => 'a1'));
my @renaming = (@overlap, $cut, change(a1 => 'publish', 1.5, hold => 'aL', renamed => 25));
breaks(former_holder => 'it renames', @renaming, stored(f => 'a1'));
passes('its rename fails', @renaming, stored(tmp => 'a1'));

my @turns = (hold('aL', 1, 3), hold('bL', 4, 6));
my @outlived = (@turns, change(a1 => 'append', 2, hold => 'aL'), reads('bL', 4), stored(f => 'a1'));
breaks(late_store => 'an unlock overtakes the data', @outlived);
passes('unless the data was refused and saved', @outlived, saved(a => 'a1'));
my @updated = (@turns, change(a1 => 'rewrite', 2, hold => 'aL'), stored(f => 'b1'));
passes('an update of what the holder has read', @updated, change(b1 => 'rewrite', 5, hold => 'bL', seen => records('a1')));
breaks(lost => 'a lost update', @updated, change(b1 => 'rewrite', 5, hold => 'bL'));

my @published = change(a1 => 'publish', 1, renamed => 2);
passes('a whole report', @published, stored(f => 'a1'));
breaks(partial => 'an empty report', @published, stored('f'), saved(a => 'a1'));
breaks(partial => 'a report that is empty for a while', @published, reads('b', 3), stored(f => 'a1'));
breaks(partial => 'a report with other bytes', @published, { %{ stored(f => 'a1') }, stray => 1 });

my @rewrites = (change(a1 => 'rewrite', 1), change(b1 => 'rewrite', 2));
passes('the last rewrite wins', @rewrites, stored(f => 'b1'));
breaks(lost => 'the earlier one wins', @rewrites, stored(f => 'a1'));
passes('of concurrent ones, either wins', change(a1 => 'rewrite', 1), change(b1 => 'rewrite', 1.05), stored(f => 'a1'));
breaks(lost => "another host's unstored rewrite replaces nothing", @rewrites, saved(b => 'b1'));
breaks(lost => 'an append replaces nothing', change(a1 => 'append', 1), change(b1 => 'append', 2), stored(f => 'b1'));
my @output = change(a1 => 'rewrite', 10);
passes('a killed mount loses a recent change', @output, fault(kill => 'a', 11, 12));
passes('or one that faults have delayed', @output, fault(outage => 'all', 9, 40), fault(kill => 'a', 41, 42));
breaks(lost => 'but not an old one', @output, fault(kill => 'a', 41, 42));
breaks(lost => 'nor a later one', @output, fault(kill => 'a', 1, 2));
breaks(lost => 'and an outage loses nothing', @output, fault(outage => 'all', 9, 40));
my $refused = event(refused => 'a1', 10.05, change => 'a1');
passes('a rewrite that a quota refuses is discarded', @output, $refused);
breaks(lost => 'but the old contents stay', change(a0 => 'rewrite', 1), @output, $refused);
breaks(lost => 'and so does an append', change(a1 => 'append', 10), $refused);
breaks(lost => 'or a rewrite whose writer saw no error', @output, fault(quota => 'all', 9, 12));

breaks(repeated => 'an append is stored twice', change(a1 => 'append', 1), stored(f => 'a1', 'a1'));
passes('an error during the faults', event(error => 'a', 1, text => 'EIO', is_calm => 0));
breaks(failed => 'an error after them', event(error => 'a', 1, text => 'EIO', is_calm => 1));
breaks(failed => 'a crash', event(crash => 'a', 1, text => 'SIGBUS'));

my ($exit, $out, $err) = run_command([ qw(python3 -BSE t/lib/lock_judge.py), map { $_->{file} } @cases ]);
is("$exit $err", '0 ', 'the judge runs');
my @verdicts = map { decode_json($_)->{violations} } split /\n/, $out;
for my $case (@cases) {
    my $violations = shift @verdicts // { 'no verdict' => [1] };
    is(join(' ', grep { @{ $violations->{$_} } } sort keys %$violations), $case->{rules}, $case->{name});
}

done_testing;
