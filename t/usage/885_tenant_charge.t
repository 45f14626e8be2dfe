#!/usr/bin/perl
# Shows that a tenant whose values are within her quota cannot cost another tenant his history. Once
# the node is 80% full, it refuses her attributes and hard-linked files. When it is full all the
# same, it trims her rule first, although his is larger.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount;
use Cairn::Tenants;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my $KiB  = 1 << 10;
my $site = Cairn::Tenants->new(standalone => 1, args => [qw(--partitions 16 --flush-bytes 1MiB --map-bytes 32MiB)]);
my %mounts = map {
    $_ => Cairn::Mount->new(source => $site->cluster->endpoints . "/$_",
        options => 'timeout=60s,credentials=' . $site->token_file($_))
} qw(alice bob);

my $letter = 0;    # history keeps no second copy of an unchanged value

sub put {
    my ($user, $name, $size) = @_;
    my ($exit, undef, $err) = $site->as($user, 'put', "$user/$name", { input => chr(65 + $letter++ % 26) x $size });
    return $exit eq '0' ? 'done' : $err =~ /(ERR_\w+)/ ? $1 : $err;
}

sub set_xattr {
    my ($user, $file, $size) = @_;
    return syscall(188, $mounts{$user}->path($file), my $name = 'user.a', my $value = 'a' x $size, $size, 0) == 0 ? 'done' : "$!";
}

sub free_part {
    my $counters = $site->json(qw(root status))->{nodes}[0]{counters};
    return 1 - ($counters->{store_used_bytes} + $counters->{store_overlay_bytes}) / $counters->{store_size_bytes};
}

sub quota { return $site->json(qw(root quota list))->[0] }

$site->must(qw(root quota set alice/ --bytes 1MiB));
$site->must(qw(root history keep), "$_/", qw(--for 30d)) for qw(alice bob);
put('bob', 'doc', 900 * $KiB) for 1 .. 9;
put('alice', 'doc', 500 * $KiB) for 1 .. 11;
my @linked = map {"f$_"} 1 .. 17;    # a quota names only 16 linked inodes
for my $file ((map { [ 'alice', $_ ] } @linked), [ 'bob', 'f1' ]) {
    my ($user, $name) = @$file;
    put($user, $name, 10);
    link $mounts{$user}->path($name), $mounts{$user}->path("$name.link") or die "link: $!";
}
is(set_xattr('alice', 'doc', 1000), 'done', 'with enough space, she may add attributes');
wait_until('her charge', sub { (quota()->{charge_bytes} // 0) > 1024 * $KiB });

my $count = 0;
put('bob', 'fill' . $count++, 900 * $KiB) while free_part() > 0.18;
wait_until('the refusal', sub { quota()->{state} eq 'exceeded' });
is(set_xattr('alice', 'doc', 2000), 'Disk quota exceeded', 'now a list cannot grow');
is(set_xattr('alice', 'f1', 10), 'Disk quota exceeded', 'nor be created');
is(set_xattr('alice', 'doc', 500), 'done', 'but it may shrink');
is(join(' ', grep { put('alice', $_, 10) ne 'ERR_QUOTA' } @linked), '', 'none of her linked files can be rewritten');
ok(unlink(map { $mounts{alice}->path($_) } qw(f1 f1.link)) == 2, 'but they can be removed');
is(set_xattr('bob', 'doc', 2000) . ' ' . put('bob', 'f1', 20), 'done done', 'he is not affected');

sub trimmed { return $site->cluster->log_text(1) =~ /event=history_trimmed_for_space prefix="(.*?)"/g }
wait_until('a trim', sub { put('bob', 'fill' . $count++, 200 * $KiB); my @prefixes = trimmed(); @prefixes }, 120);
is((trimmed())[0], 'alice/', 'her rule is trimmed first');

done_testing();
