#!/usr/bin/perl
# Shows that `restore --skip-damaged` restores every key that it does not name, and that `verify`
# names the same. t/unit/tools/test_backup_damage.c damages every block; this test checks the
# commands, and what refers to other keys: hard links and extended attributes.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster;
use Cairn::Damage qw(flip losses);
use Cairn::Mount qw(can_mount write_bytes);
use Cairn::Standby qw(must);

plan skip_all => 'no /dev/fuse here' unless can_mount();
my $top = tempdir(CLEANUP => 1);
sub new_cluster { return Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) }
sub keys_of     { return { split /[\t\n]/, must($_[0], 'scan', $_[1]) } }
my $cluster = new_cluster();

sub fill {
    my ($value, @numbers) = @_;
    must($cluster, 'mput', { input => join '', map { "k/$_\t" . $value x 50 . "\n" } @numbers });
}

# Backup 1 is full, 2 changes most keys, and 3 has one block.
my $mount = Cairn::Mount->new(source => $cluster->endpoints);
write_bytes($mount->path($_), 'old') for qw(z-file z-noted);
link $mount->path('z-file'), $mount->path('z-link') or die "link: $!";
system(qw(setfattr -n user.note -v old), $mount->path('z-noted')) == 0 or die 'setfattr failed';
fill('a', 1000 .. 3999);
must($cluster, 'backup', "$top/good");
write_bytes($mount->path('z-file'), 'new');
system(qw(setfattr -n user.note -v new), $mount->path('z-noted')) == 0 or die 'setfattr failed';
$mount->unmount;
fill('b', grep { $_ % 10 } 1000 .. 3999);
must($cluster, 'txn', { input => join '', map {"delete k/${_}00\n"} 10 .. 39 });
must($cluster, 'backup', "$top/good");
fill('c', 1001, 3001);
must($cluster, 'backup', "$top/good");
my $expected = keys_of($cluster, 'k/');

# Damages a copy, and restores it. Returns the lines, and the number of keys that differ.
my $copies = 0;

sub restore_after {
    my ($damage, @options) = @_;
    my $directory = "$top/" . ++$copies;
    system('cp', '-r', "$top/good", $directory) == 0 or die 'cp failed';
    $damage->($directory);
    my $target = new_cluster();
    # A backup that has lost its first block may have had users, so the target must be closed.
    local $ENV{CAIRN_TOKEN} = must($target, qw(user add root --admin)) =~ s/\n//r;
    is(($target->cairn('restore', $directory))[0], 1, 'a plain restore refuses');
    my ($exit, undef, $err) = $target->cairn(qw(--timeout 60s restore --skip-damaged), @options, $directory);
    my ($lines, $covers) = losses($err);
    is($exit, 1, '--skip-damaged exits with 1') or diag $err;
    my $found = keys_of($target, 'k/');
    my @wrong = grep { ($found->{$_} // '') ne ($expected->{$_} // '') } map {"k/$_"} 1000 .. 3999;
    is(join(' ', grep { !$covers->($_, exists $found->{$_}) } @wrong), '', 'it names every key that differs');
    is((losses(($cluster->cairn('verify', $directory))[2]))[0], $lines, 'verify names the same');
    $target->destroy;
    return ($lines, scalar @wrong);
}

subtest 'keys of the full layer' => sub {
    my ($lines, $wrong) = restore_after(sub { flip("$_[0]/000001.keys", 100_000) });
    like($lines, qr{\Amissing: keys after "k/\d+" and before "k/\d+"\n\z}, 'one range');
    ok($wrong > 0 && $wrong < 100, 'only the keys that no later layer has are lost');
};

subtest 'values' => sub {
    my ($lines, $wrong) = restore_after(sub { flip("$_[0]/000002-*.values", 70_000) });
    is(scalar(() = $lines =~ /^left out: /mg), $wrong, 'each key is named');
    cmp_ok($wrong, '<=', 65_536 / 50 + 2, 'and had bytes in that block');
};

subtest 'the header of a later layer' => sub {
    my ($lines, $wrong) = restore_after(sub { flip("$_[0]/000002.keys", 30) });
    my @named = $lines =~ /^missing, outdated or deleted: (.*)/mg;
    like(join('|', @named), qr{\Akey "z-file"\|key "z-link"\|key "z-noted"\|keys before "k/\d+"\z},
        'the links and the file whose shared records are outdated are named too');
    cmp_ok($wrong, '<', 830, 'one block is lost');
};

for my $case ([ 'the only block of the newest layer', sub { flip("$_[0]/000003.keys", 200) } ],
    [ 'its keys file', sub { unlink "$_[0]/000003.keys" }, qw(--at 3) ]) {
    my ($name, @how) = @$case;
    subtest $name => sub {
        my ($lines, $wrong) = restore_after(@how);
        is($lines, join('', map {"missing$_\n"} ', outdated or deleted: all keys', map {": the $_"} qw(fences settings users)),
            'all that it held is named');
        is($wrong, 2, 'only its two changes are lost');
    };
}

# --- Damage outside the prefix costs nothing.
flip("$top/good/000002.keys", 150_000);
is(must($cluster, qw(restore --skip-damaged --into copy), "$top/good", 'k/10'), "99\n", 'an intact prefix succeeds');
done_testing;
