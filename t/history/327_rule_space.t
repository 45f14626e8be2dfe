#!/usr/bin/perl
# Shows what `history list` says about a rule's space, and that the old values of hard-linked files
# and extended attributes are kept only for the rules and snapshots that have their names.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(time);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::HistoryAdmin qw(must json_of drive iso_date);
use Cairn::Mount;

delete @ENV{ grep { /^CAIRN_(TOKEN|USER)/ } keys %ENV };
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);

sub cairn { return must($cluster, @_) }
sub rule { my ($prefix, @more) = @_; return (grep { $_->{prefix} eq $prefix } @{ json_of($cluster, qw(history list), @more) })[0] }
sub put { my ($key, $byte) = @_; cairn('put', $key, { input => $byte x 100_000 }); return iso_date(time) }
sub linked { my ($key, $name) = @_; put($key, 'a'); drive($cluster, 'link', $key, $name) }

subtest 'the largest keys' => sub {
    cairn(qw(history keep), $_, qw(--for 1h)) for qw(k/ k/in/);
    cairn('mput', { input => join '', map { "k/small$_\tx\n" } 1 .. 10_000 });    # several pages
    put('k/big', $_) for 'a' .. 'd';
    put('k/in/second', $_) for 'a' .. 'c';
    my $largest = sub { [ map { [ $_->{key}, int($_->{bytes} / 100_000), $_->{changes} ] } @{ rule($_[0], '--keys', 2)->{largest} } ] };
    is_deeply($largest->('k/'), [ [ 'k/big', 3, 4 ], [ 'k/in/second', 2, 3 ] ], 'are listed with their bytes and changes');
    is_deeply($largest->('k/in/'), [ [ 'k/in/second', 2, 3 ] ], 'for each rule');
    like(cairn(qw(history list --keys 1)), qr/ k\/\n +\S+ KiB  in 4 changes of k\/big\n/, 'also as text');
    cairn(qw(history stop k/in/));
};

subtest 'hard links' => sub {
    cairn(qw(history keep config/ --for 30d --bytes 1MiB --exclude *.o));
    linked($_, "$_.link") for qw(other/f config/f config/gone);
    linked('config/x.o', 'other/x');
    put('other/s', 'a');
    drive($cluster, 'link', 'other/s', 'snap/s');
    cairn(qw(snapshot create s snap/));
    my $point = iso_date(time);
    put($_, 'b') for qw(config/f config/gone);
    cairn('del', $_) for qw(config/gone config/gone.link);
    for my $byte ('b' .. 'e') { put($_, $byte) for qw(other/f other/x other/s) }
    # Three values of config/ and one of the snapshot remain.
    ok(wait_until('the collector', sub { rule('config/')->{linked_bytes} < 450_000 }), 'files with no kept name are freed');
    is(cairn('get', '--at', $point, 'config/f'), 'a' x 100_000, 'a present name keeps its file');
    is(cairn('get', '--at', $point, 'config/gone'), 'a' x 100_000, 'and so does a past one');
    is(cairn(qw(get --at s snap/s)), 'a' x 100_000, 'and a name in a snapshot');
    cmp_ok(rule('config/')->{linked_bytes}, '>', 300_000, 'their bytes are listed apart');
    like(cairn(qw(history list --keys 0)), qr/KiB  more for hard-linked files/, 'also as text');

    $point = iso_date(time);
    put('other/f', 'f');
    wait_until('the collector', sub { rule('config/')->{linked_bytes} < 450_000 });
    drive($cluster, 'link', 'other/f', 'config/late');
    cairn('undo', 'config/', '--to', $point);
    is(cairn(qw(ls config/)) =~ /late/ ? 'there' : 'gone', 'gone', 'an undo removes a link to a file whose past was freed');
    is(cairn(qw(get other/f)), 'f' x 100_000, 'and leaves that file');
};

subtest 'extended attributes' => sub {
    plan skip_all => 'no /dev/fuse here' if !-e '/dev/fuse';
    my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
    my $shell = sub {
        my ($exit, $out, $err) = run_command([ qw(bash -ec), 'cd "$1"; ' . $_[0], 'bash', $mount->root ]);
        return $exit eq '0' ? $out : die "$_[0]: $err";
    };
    my $set = sub { my ($byte, @files) = @_; $shell->('setfattr -n user.a -v ' . $byte x 30_000 . " @files") };
    $shell->('touch config/plain other/plain');
    $set->('a', qw(config/plain config/f other/plain));
    my $point = iso_date(time);
    my $before = rule('config/')->{linked_bytes};
    $set->('b', qw(config/plain config/f));
    $set->($_, 'other/plain') for 'b' .. 'h';
    ok(wait_until('the collector', sub { rule('config/')->{linked_bytes} < $before + 150_000 }), 'those of other files are freed');
    is($shell->("getfattr --only-values -n user.a config/.cairn-snap/$point/$_"), 'a' x 30_000, "those of config/$_ are kept")
        for qw(plain f);
};
done_testing;
