#!/usr/bin/perl
# Follows docs/guides/import-export.md with real servers of Consul, etcd and GlusterFS
# (`make imports-check`). They run in namespaces that have no network and end with the test.
use strict;
use warnings;
use Test::More;
use Cairn::ImportGuide;

exec qw(unshare --net --mount --pid --fork --kill-child --mount-proc), $^X, '-It/lib', $0 or die "unshare: $!" if $$ != 1;

# GlusterFS refuses bricks on 127.0.0.1.
my $ADDRESS = '10.77.0.1';
system("ip link set lo up && ip address add $ADDRESS/32 dev lo") == 0 or die 'cannot set up the network';
delete @ENV{ grep {/^(CONSUL|ETCD)|_proxy$/i} keys %ENV };
my $guide = Cairn::ImportGuide->new;

# --- Consul

$guide->must(q(consul agent -dev -bind 127.0.0.1 -hcl 'disable_update_check = true' &>consul.log &));
$guide->await('consul kv put shop/pool 12');
$guide->await(q(consul catalog nodes | grep 127.0.0.1));
$guide->must(q(printf '\0\377' | consul kv put shop/bytes -; consul lock shop/leader 'touch locked; sleep 1h' &>lock.log &));
$guide->await('test -e locked');
$guide->run('consul kv export', exit => 1, check => sub { like($_[0], qr{shop/leader/\.lock}, 'the check names the key of consul lock') });
$guide->must('cairn import --check --accept lease consul.json; cairn import --accept lease consul.json');
is($guide->must('cairn ls -R shop/'), "shop/bytes\nshop/pool\n", '--accept lease stores only the others');
is($guide->must('cairn get -o raw shop/bytes'), "\0\377", 'with their bytes');

# --- etcd

$guide->must('etcd &>etcd.log & etcd=$!');
$guide->await('etcdctl put /registry/a rooted');
$guide->must(q(printf '\0\377' | etcdctl put /registry/bytes));
$guide->run('etcdctl', check => sub {
    is($guide->must('cairn get -o raw registry/a; cairn get -o raw registry/bytes'), "rooted\0\377", 'keys lose their slash, and keep their bytes');
});

$guide->must(<<'SH');
etcdctl snapshot save etcd.db && etcdctl put /registry/a later && kill $etcd && { wait $etcd || true; }
rm -r default.etcd && $(command -v etcdutl || echo etcdctl) snapshot restore etcd.db
cairn del --prefix registry/ && { etcd &>etcd.log & }
SH
$guide->await('etcdctl endpoint health');
$guide->must(q(etcdctl get --prefix '' -w json >etcd.json && cairn import --strip-prefix / etcd.json));
is($guide->must('cairn get -o raw registry/a'), 'rooted', 'a snapshot is imported through a temporary etcd');

# --- GlusterFS

$guide->must('for directory in /var/lib/glusterd /var/log/glusterfs /run; do mount -t tmpfs none $directory; done; glusterd');
$guide->await('gluster volume list');
$guide->must(<<"SH");
mkdir share brick{1,2,3}
gluster --mode=script volume create app replica 3 $ADDRESS:\$PWD/brick{1,2,3} force
gluster volume start app
mount -t glusterfs -o acl $ADDRESS:/app \$PWD/share
SH
$guide->await(q([ $(gluster volume heal app info | grep -c 'entries: 0') = 3 ]));
$guide->check_share('share');
$guide->must('rm share/empty/secret; umount share; gluster --mode=script volume stop app');

like(join(' ', $guide->shell->run('cairn import --prefix brick/ brick1')), qr/\A[1-9] .*GlusterFS/s, 'a brick is refused');
$guide->must('cairn import --prefix brick/ --exclude .glusterfs --accept attribute brick1');
is($guide->must('cairn get -o raw brick/sub/file'), "hello\n", "but the guide's options import it");

done_testing;
