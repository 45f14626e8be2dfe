#!/usr/bin/perl
# Shows that `cairn du` agrees with a full scan, respects grants, and attributes history and replaced
# values to their directories, also after a restart. DU_KEYS=1000000 adds that many keys.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json encode_json);
use List::Util qw(sum0);
use Time::HiRes qw(time);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Seed;
use Cairn::Standby qw(must);
use Cairn::Timing qw(timing_ok);

delete @ENV{ grep {/^CAIRN_(TOKEN|USER)/} keys %ENV };
my $cluster = Cairn::Cluster->new(args => [qw(--partitions 16)]);
my $MiB     = 1 << 20;

sub rows { return @{ decode_json(must($cluster, qw(du -o json), @_)) } }
sub du { return { map { $_->{prefix} => $_ } rows(@_) } }
sub brief { my $du = du(@_); return { map { $_ => "$du->{$_}{keys} $du->{$_}{bytes}" } keys %$du } }

# What du must print, from a listing of every key.
sub scanned {
    my ($prefix, $depth, $lists_keys) = @_;
    my %sums = ($prefix => [ 0, 0 ]);
    for my $entry (map { decode_json($_) } split /\n/, must($cluster, qw(ls -lR -o jsonl), $prefix)) {
        my @parts = substr($entry->{key}, length $prefix) =~ m{([^/]*/|[^/]+\z)}g;
        pop @parts if !$lists_keys && @parts && $parts[-1] !~ m{/\z};
        splice @parts, $depth if @parts > $depth;
        for my $name (map { $prefix . join '', @parts[ 0 .. $_ - 1 ] } 0 .. @parts) {
            $sums{$name}[0]++;
            $sums{$name}[1] += $entry->{size};
        }
    }
    return { map { $_ => "@{ $sums{$_} }" } keys %sums };
}

is_deeply(brief(), { '' => '0 0' }, 'an empty cluster');

my @parts = ('a', 'b', 'ab', '', 'a b', 'c.d');
my %keys  = map { join('/', 't', map { $parts[ rand @parts ] } 0 .. rand 4) => 'x' x rand 300 } 1 .. 400;
must($cluster, qw(import -), { input => join '', map { encode_json({ key => $_, value => $keys{$_} }) . "\n" } sort keys %keys });
must($cluster, qw(put top), { input => 'top' });
for my $case ([ '', 1 ], [ '', 0 ], [ 't/', 2 ], [ 't/a', 1 ], [ 't/', 9, 1 ], [ '', 1, 1 ], [ 'none/', 1 ]) {
    my ($prefix, $depth, $all) = @$case;
    is_deeply(brief($prefix, '--depth', $depth, $all ? '--all' : ()), scanned(@$case), "as a scan: @$case");
}
my @totals = map { $_->{stored_bytes} } rows('t/');
is_deeply(\@totals, [ sort { $a <=> $b } @totals ], 'the largest comes last');
like(must($cluster, qw(du -b -d 0 top)), qr/\A +KEYS +VALUES +HISTORY +REPLACED +TOTAL  PREFIX\n +1 +3 +0 +0 +3  top\n\z/, 'the table');
like(must($cluster, qw(du --wide -b -d 0 top)), qr/\A +KEYS +VALUES +HISTORY +REPLACED +TOTAL +NAMES +XATTRS +INDEXES +STORED +SNAPSHOTS  PREFIX\n +1 +3 +0 +0 +3 +37 +0 +0 +40 +0  top\n\z/, 'the wide table');
is(($cluster->cairn(qw(du --depth deep)))[0], 2, 'a bad depth');
is(($cluster->cairn('du', 'x' x 600))[0], 2, 'a prefix that is too long');

subtest 'several pages of one partition' => sub {
    my $count = $ENV{DU_KEYS} // 18_000;    # a value of 2 KiB costs a page as much as 16 small ones
    my $value = 'v' x ($ENV{DU_KEYS} ? 100 : 2048);
    my $input = join '', map { sprintf "many/%d/%07d\t%s\n", $_ % 10, $_, $value } 1 .. $count;
    must($cluster, qw(mput), { input => $input, timeout => 600 });
    my $begun = time;
    my $du    = du('many/');
    timing_ok(time - $begun, '<', 1, "du of $count keys");
    note sprintf 'du of %d keys took %.3f s', $count, time - $begun;
    is("@{ $du->{'many/'} }{qw(keys bytes)}", "$count " . $count * length $value, 'each key counts once');
    is($du->{'many/3/'}{keys}, $count / 10, 'in its directory');
};

subtest 'very deep keys' => sub {
    must($cluster, qw(mput), { input => join '', map { "deep/$_/" . 'd/' x 240 . "f\tx\n" } 1 .. 1000 });
    my $du = join ' ', bin('cairn'), '--endpoints', $cluster->endpoints, 'du -a -d 250 deep/';
    my (undef, $out) = run_command([ 'bash', '-c', "ulimit -d 65536; $du | wc -l" ], timeout => 120);
    is($out, (2 + 1000 * 242) . "\n", 'each directory has a line, within 64 MiB');
    must($cluster, qw(del --prefix deep/));
};

subtest 'hard links' => sub {
    my @rows = map { { key => $_, value => 'x' x 1000, link => 'a' x 16 } } qw(ln/b/1 ln/a/2 ln/b/3);
    must($cluster, qw(import -), { input => join '', map { encode_json($_) . "\n" } @rows });
    is_deeply(brief('ln/'), { 'ln/' => '3 1000', 'ln/a/' => '1 1000', 'ln/b/' => '2 0' }, 'count under the first name');
    is_deeply(brief('ln/b/'), { 'ln/b/' => '2 1000' }, 'of those that are asked for');
    ok(!du()->{'.cairn-links/'}, 'and not again as a linked inode');
};

subtest 'history' => sub {
    must($cluster, qw(history keep kept/ --for 1d));
    must($cluster, qw(put kept/old/file), { input => $_ x 100_000 }) for qw(a b c);
    must($cluster, qw(del kept/old/file));
    must($cluster, qw(put pinned/file), { input => 'p' x 5000 });
    must($cluster, qw(snapshot create before pinned/));
    must($cluster, qw(put pinned/file new));
    my $du = du(qw(--depth 2));
    is($du->{'kept/old/'}{keys}, 0, 'a directory without keys');
    is(int($du->{'kept/old/'}{history_bytes} / 100_000), 3, 'shows what a rule keeps of it');
    is($du->{'kept/'}{history_bytes}, decode_json(must($cluster, qw(history list -o json)))->[0]{bytes}, 'as `history list` does');
    is(int($du->{'pinned/'}{history_bytes} / 5000), 1, 'what a snapshot keeps');
    is($du->{'t/'}{history_bytes}, 0, 'and nothing elsewhere');
};

subtest 'replaced values' => sub {
    must($cluster, qw(put alice/big), { input => $_ x (9 * $MiB) }) for qw(a b c);
    my $expected = { 'alice/' => 9 * $MiB . ' ' . 18 * $MiB };
    my $sizes    = sub { my $du = du(@_); return { map { $_ => "@{ $du->{$_} }{qw(bytes replaced_bytes)}" } grep { $du->{$_}{replaced_bytes} && $_ } keys %$du } };
    is_deeply($sizes->(), $expected, 'have their directory');
    is($sizes->(qw(alice/ --all))->{'alice/big'}, $expected->{'alice/'}, 'and their key');
    must($cluster, qw(del alice/big));
    $cluster->stop($_)  for $cluster->nodes;
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_ready;
    is_deeply($sizes->(), { 'alice/' => '0 ' . 27 * $MiB }, 'also after a delete and a restart');
};

subtest 'grants' => sub {
    my $folder = tempdir(CLEANUP => 1);
    my $whole  = du(qw(--depth 2));
    must($cluster, qw(user add root --admin --keep-open --save), "$folder/root");
    must($cluster, qw(user add ann --read t/a/ --read t/b/ --read ln/b/ --write kept/ --save), "$folder/ann", '--token-file', "$folder/root");
    my @ann = ('--token-file', "$folder/ann");
    wait_until('the user', sub { ($cluster->cairn('du', @ann))[0] eq '0' });
    my $du = du(qw(--depth 2), @ann);
    is(join(' ', sort keys %$du), ' ln/ ln/b/ t/ t/a/ t/b/', 'a user sees only what it may read');
    is_deeply($du->{'t/a/'}, $whole->{'t/a/'}, 'all of that');
    is($du->{''}{total_bytes}, sum0(1000, map { $whole->{$_}{bytes} } qw(t/a/ t/b/)), 'and no more in the total');
    ok(!exists $du->{''}{unattributed_bytes}, 'nor the size of the store');
    like(join(' ', $cluster->cairn(qw(du alice/), @ann)), qr/^1  .*ERR_DENIED/, "another user's prefix is denied");
};

done_testing();
