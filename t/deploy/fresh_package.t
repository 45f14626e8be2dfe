#!/usr/bin/perl
# Shows that an installed package serves nothing until `cairn init` or `cairn join`, and that its
# service says so. Also shows that the single node which the packages of 0.7.0 and earlier started
# keeps its keys through an upgrade, and that those two commands do not replace it.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Machines qw(start_machines as_root as_reader);
use Cairn::Network;
use Cairn::Packages;

if (my $why = Cairn::Packages::unavailable()) { plan skip_all => $why }
Cairn::Network->unshare_or_skip;

my $INSTALL = 'sudo dpkg -i /run/packages/cairn-{server,client}_*.deb';
my $PUT     = 'CAIRN_CLIENT_FILE=/dev/null cairn --timeout 200ms put orders/1 x';

# Returns a command's exit code, a space, and its output.
sub said { return join ' ', @{ as_reader($_[1], $_[0])->{ $_[0] } } }

sub must {
    my $result = said(@_);
    return $result =~ /\A0 (.*)/s ? $1 : die "@_: $result";
}

sub node_pid { return as_root($_[0], 'pgrep -x cairnd || true') }

sub serves_nothing {
    my ($when) = @_;
    is(node_pid('db1') . as_root('db1', 'ls -A /var/lib/cairn'), '', "$when, there is no node and no data");
    like(said('db1', $PUT), qr/\A5 /, 'and a write fails');
}

start_machines(qw(db1 db3));    # db2 would start PostgreSQL

subtest 'a new installation' => sub {
    my $advice = qr/`sudo cairn init`.*`sudo cairn join`/s;
    like(must('db1', $INSTALL), $advice, 'the installation says what to run');
    serves_nothing('afterwards');

    like(said('db1', 'sudo systemctl start cairnd'), qr/\A[1-9].* status 2/, 'the service fails, and is not to be restarted');
    like(must('db1', 'sudo journalctl -u cairnd'), $advice, 'its log says what to run');
    serves_nothing('after that start');

    as_root('db1', 'systemctl poweroff; systemctl default || true');
    serves_nothing('after a reboot');

    must('db1', "$INSTALL; sudo dpkg --remove cairn-server; $INSTALL");
    serves_nothing('after an upgrade, a removal and another installation');
    is(said('db1', 'systemctl is-enabled cairnd'), "0 enabled\n", 'a node that is set up by hand would start at boot');

    must('db1', 'sudo cairn init --set partitions=1');
    is(must('db1', 'cairn put orders/1 x >/dev/null; cairn get orders/1'), 'x', 'after init, its user can write');
};

subtest "an earlier package's node" => sub {
    must('db3', $INSTALL);
    as_root('db3', <<'SH');
cat >/etc/cairn/cairnd.conf <<END
standalone = yes
data = /var/lib/cairn/cairnd
listen = 127.0.0.1:7400
http = 127.0.0.1:7480
END
systemctl start cairnd
SH
    my $state  = 'cksum /etc/cairn/*; ls /var/lib/cairn; pgrep -x cairnd';
    my $before = as_root('db3', $state);
    must('db3', "cairn put precious 1; $INSTALL");
    is(as_root('db3', $state), $before, 'an upgrade leaves it running');

    must('db1', 'cairn invite db3 >token; scp token db3:');
    my $refusal = qr{\A[1-9].*`cairn backup DIR`.*`sudo systemctl stop cairnd`, move the file away}s;
    like(said('db3', "sudo cairn $_"), $refusal, "$_ refuses to replace it") for 'init', 'join token';
    is(as_root('db3', $state), $before, 'and changes nothing');

    as_root('db3', 'systemctl poweroff; systemctl default');
    is(must('db3', 'cairn get precious'), '1', 'it starts at boot, with its keys');

    must('db3', 'cairn backup saved; sudo mv /etc/cairn/cairnd.conf{,.old}');
    like(said('db3', 'sudo cairn join token'), qr/\A[1-9].*stop it first/, 'join does not stop it');
    my $data = 'systemctl stop cairnd; find /var/lib/cairn/cairnd -printf "%p %s %T@\n"';
    $before = as_root('db3', $data);
    like(must('db3', 'sudo cairn join token'), qr/^db3 has joined/m, 'after the steps of the refusal, the machine joins');
    is(must('db3', 'sudo cairn restore --merge saved >/dev/null 2>&1; sudo cairn get precious'), '1', 'the keys can be carried over');
    is(as_root('db3', $data), $before, "and the earlier node's data is untouched");
};

done_testing;
