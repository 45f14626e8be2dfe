#!/usr/bin/perl
# Follows docs/guides/import-export.md with Linux's own NFS server and client. `make imports-check`
# runs it in a guest of mk/kernel-vm.sh, which it does not clean up.
use strict;
use warnings;
use Test::More;
use Cairn::ImportGuide;

$ENV{NFS_PROGRAMS} or die "run this test with: make imports-check\n";
my $guide = Cairn::ImportGuide->new;
$guide->must(<<'SH');
mkdir share /run/export
mount -t tmpfs -o mode=755 none /run/export
mount -t tmpfs none /var/lib
mkdir -p /var/lib/nfs/v4recovery
touch /var/lib/nfs/{etab,rmtab}
mount -t nfsd none /proc/fs/nfsd
{ cat /etc/passwd; echo _rpc:x:65533:65534:::; } >/run/passwd && mount --bind /run/passwd /etc/passwd
install -d -o _rpc /run/rpcbind
$NFS_PROGRAMS/../../sbin/rpcbind
$NFS_PROGRAMS/exportfs -i -o rw,fsid=0,no_root_squash,no_subtree_check 127.0.0.1:/run/export
$NFS_PROGRAMS/rpc.mountd
$NFS_PROGRAMS/rpc.nfsd --grace-time 10 --lease-time 10 2
mount -i -t nfs4 -o vers=4.2,addr=127.0.0.1,clientaddr=127.0.0.1,actimeo=0 127.0.0.1:/ share
SH
is($guide->must('findmnt -no FSTYPE share'), "nfs4\n", 'the share is mounted');
$guide->check_share('/run/export');

# Version 3 shows POSIX ACLs instead of its own kind, and has no extended attributes.
$guide->must('mkdir three; mount -i -t nfs -o vers=3,addr=127.0.0.1,nolock,tcp 127.0.0.1:/run/export three');
$guide->must('cairn import --prefix three/ --exclude secret three');
is($guide->must('cairn get -o raw three/sub/file'), "hello\n", 'a share of NFSv3 is imported');
like(join(' ', $guide->shell->run('cairn import --check three/empty')), qr/\A1 (?=.*secret).*ACL/si, 'and its ACL is reported');
$guide->must('umount three');

$guide->must('$NFS_PROGRAMS/exportfs -i -o rw,fsid=0,root_squash,no_subtree_check 127.0.0.1:/run/export
    install -D -m 600 /etc/passwd /run/export/squashed/private');
like(join(' ', $guide->shell->run('cairn import --prefix squashed/ share/squashed')), qr/\A1 .*private.*Permission denied/s,
    'with root_squash, the import names the file that it cannot read, and fails');
$guide->must('umount share');

done_testing;
