#!/usr/bin/perl
# Shows that a node refuses a store in another LMDB's file format and changes nothing, as does
# `cairnd recover`, and that the other nodes refill a store that the operator moves aside. A flipped
# bit in the version of one meta page is damage, which the node repairs by itself.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Digest::MD5;
use File::Find qw(find);
use POSIX ();
use Cairn::Cluster qw(run_command);

use constant { MAGIC => pack('V', 0xBEEFC0DE), PAGE_BYTES => POSIX::sysconf(POSIX::_SC_PAGESIZE) };

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $data    = $cluster->folder(3);

# Calls $change with a meta page's head in $_, and with the offset of its magic number.
sub edit_meta_page {
    my ($page, $change) = @_;
    open my $file, '+<:raw', "$data/store/data.mdb" or die "$data: $!";
    sysseek $file, $page * PAGE_BYTES, 0;
    sysread $file, local $_, 200;
    $change->(index $_, MAGIC);
    sysseek $file, $page * PAGE_BYTES, 0;
    syswrite $file, $_;
}

# LMDB 1.0 has 8 more bytes in the page header than 0.9, and data version 3 instead of 1.
sub to_other_format {
    my ($magic_at) = @_;
    substr $_, $magic_at + 4, 4, pack 'V', $magic_at == 16 ? 3 : 1;
    substr $_, 8, $magic_at - 16, $magic_at == 16 ? "\0" x 8 : '';
}

sub contents {
    my %sums;
    find(sub {
        return $sums{$File::Find::name} = 'directory' if -d;
        open my $file, '<:raw', $_ or die "$File::Find::name: $!";
        $sums{$File::Find::name} = join ' ', (stat $file)[7, 9],
            $File::Find::dir =~ /store/ || -s $file < 1e6 ? Digest::MD5->new->addfile($file)->hexdigest : ();
    }, $data);
    return \%sums;
}

sub is_repaired {
    my ($name) = @_;
    $cluster->start(3);
    $cluster->wait_back(3);
    $cluster->wait_healthy;
    $cluster->wait_caught_up(3);
    my (undef, $value) = $cluster->cairn(qw(get key));
    like($value, qr/^value/, $name);
    is($cluster->stop(3), 0, 'n3 stops');
}

is(($cluster->cairn(qw(put key value)))[0], 0, 'a key is written');
is($cluster->stop(3), 0, 'n3 stops');

edit_meta_page($_, \&to_other_format) for 0, 1;
my $before  = contents();
my $refusal = qr/store has the file format of LMDB \d\.\d, .*"Changing LMDB" in the manual\)/;
$cluster->start(3);
$cluster->wait_log(3, $refusal);
is($cluster->reap(3), 1, 'the node refuses the other format');
is_deeply(contents(), $before, 'and changes nothing');

my ($exit, $out, $err) = run_command([Cairn::Cluster::bin('cairnd'), 'recover', $data, '--accept-loss']);
is($exit, 1, 'cairnd recover refuses it too');
like($out . $err, $refusal, 'for the same reason');
is_deeply(contents(), $before, 'and changes nothing');

rename "$data/store", "$data/store.old" or die "$data: $!";
is_repaired('the cluster is healthy after the store was moved aside');

edit_meta_page(1, sub { vec($_, 8 * ($_[0] + 4) + 1, 1) ^= 1 });
is_repaired('and after a bit has flipped in the version of one meta page');
ok(-d "$data/store.damaged-1", 'for which the node set the store aside');

done_testing;
