#!/usr/bin/perl
# After `cairn init --http` and two joins, an invited client uses HTTPS and the web page on every
# node, and no node was edited or restarted. The test then follows the advice of the refusals that
# an operator meets later: at a renewal, at a new address, and on a rebuilt first machine.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cwd qw(abs_path);
use Cairn::Cluster qw(run_command wait_until free_ports bin data_root);
use Cairn::Pages qw(read_page);

my $dir = tempdir(data_root() . '/cairn-https-XXXXXX', CLEANUP => 1);
my %is_free = map { $_ => 1 } free_ports(200);
my ($port, $other_port) = grep { $is_free{ $_ + 80 } } sort keys %is_free;
my %host  = map { ("n$_" => "127.0.73.$_") } 1 .. 4;
my %https = map { $_ => "$host{$_}:" . ($port + 80) } keys %host;
my $owner = $$;
$ENV{PATH} = abs_path(bin('cairn')) =~ s{/cairn$}{:$ENV{PATH}}r;

# Runs a command as the administrator. Returns the exit code, a space, and all output.
sub sh {
    my $script = "cd $dir; export CAIRN_CLIENT_FILE=$dir/n1/client.env; exec 2>&1; $_[0]";
    return join ' ', (run_command([qw(bash -eo pipefail -c), $script], timeout => 200))[0, 1];
}

sub must { my $result = sh(@_); return $result =~ s/\A0 // ? $result : die "$_[0]: $result" }

sub stop {
    for my $pid (map { read_page($_) =~ /^(\d+)/ } grep { -e } map {"$dir/$_/cairnd.pid"} @_) {
        next if (eval { read_page("/proc/$pid/cmdline") } // '') !~ /\Q$dir\E/;
        kill 'KILL', $pid;
        wait_until('the node to end', sub { (run_command([qw(ps -L -o state= -p), $pid]))[1] =~ /\A(Z\n)?\z/ });
    }
}
END { local $?; stop(keys %host) if $$ == $owner }

sub curl { my ($node, $rest) = @_; return sh("curl -sS --retry 9 -w ' %{http_code}' --cacert app/ca.crt https://$https{$node}/$rest") }
sub wait_healthy { wait_until('a healthy cluster', sub { sh('cairn health') =~ /\A0 ok: 3 nodes/ }, 90) }

# --- HTTPS. The second invitation comes from another machine, to which the CA's key was copied.

my $init = "cairn init n1 --http --dir n1 --address $host{n1}:$port --set partitions=2";
like(must($init), qr{https://\Q$https{n1}\E/}, 'init names its URL');
must("cairn invite n2 --address $host{n2}:$port | cairn join --dir n2");
must('cairn invite --client admin | cairn join --dir laptop; cp n1/ca.key laptop');
must("cairn invite n3 --dir laptop --address $host{n3}:$port | cairn join --dir n3");
must('cairn user add app --read app/ --write app/ --save app.token');
must('cairn invite --client app | cairn join --dir app');

my $certificate = '--cert app/client.crt --key app/client.key';
my $password    = '-u app:$(cat app.token)';
for my $node (qw(n1 n2 n3)) {
    wait_until('the user', sub { curl($node, "v1/kv/app/none $_") =~ / 404\z/ }) for $certificate, $password;
    like(curl($node, "v1/kv/app/$node $certificate -X PUT -d hello"), qr/ 20\d\z/, "$node: the certificate writes");
    is(curl($node, "v1/kv/app/$node $password"), '0 hello 200', 'the token reads');
    like(curl($node, " $_ -H 'Accept: text/html'"), qr/<html.* 200\z/s, "the page opens with $_") for $certificate, $password;
    like(curl($node, "v1/kv/other $certificate"), qr/ 403\z/, 'grants apply');
    like(curl($node, "v1/kv/app/$node"),          qr/ 401\z/, 'credentials are required');
}
my $before = must('cat n1/{client.env,cairnd.conf,cairnd.pid}');
must($init);
is(must('cat n1/{client.env,cairnd.conf,cairnd.pid}'), $before, 'repeating init changes nothing');

like(sh("CAIRN_CLIENT_FILE=/dev/null cairn --timeout 5s --endpoints $host{n1}:$port $_"), qr/\A[1-9] .*sudo.*cairn invite --client/s,
    "$_ without credentials says how to get them") for 'health', 'get a';

# --- Invitations that can be pasted

must(q(script -qec 'cairn invite --client app 2>/dev/null' /dev/null >shown));
like(read_page("$dir/shown"), qr/\A(\S{1,76}\r\n)+\z/, 'a terminal gets short lines');
like(must('cairn invite --client app 2>/dev/null'), qr/\A\S+\n\z/, 'a script gets one line');
must('for i in {1..6}; do cat n1/ca.crt; done >laptop/ca.crt; cairn invite --client app --dir laptop >long');
like(read_page("$dir/long"), qr/\A(\S{1,76}\n){60,}\z/, 'unless a terminal would cut it');
like(sh(q(script -qec 'cairn join --dir pasted' /dev/null <long)), qr/\A0 .*as the user app/s, 'join reads that from a terminal');

# --- Renewal

sub install { must("cp n1/$_[0].key $_[0]/node.key; cp n1/$_[0].crt $_[0]/node.crt") }

my $names = join ',', $host{n2}, map {"balancer-$_.example"} 1 .. 9;
my $renew = 'cairn invite n2 | cairn join --dir n2';
must("cairn cert node n2 $names --dir n1");
install('n2');
like(sh($renew), qr/\A[1-9] .*`cairn cert node n2 \Q$names\E --renew`/s, 'a renewal that would drop names is refused');
is(sh('cmp n1/n2.crt n2/node.crt; cmp n1/n2.key n2/node.key'), '0 ', 'and changes nothing');
like(sh("rm n2/node.crt; $renew"), qr/\A0 .*already a member/s, 'they can be dropped on purpose');

# --- A new address

my ($issue) = sh("cairn invite n3 --address $host{n4}:$port") =~ /\A[1-9] .*?`(cairn cert node .*?)`/ or die 'no advice';
stop('n3');
must($issue);
install('n3');
must("sed -i s/$host{n3}/$host{n4}/ n3/cairnd.conf; cairnd --config $dir/n3/cairnd.conf >n3.log 2>&1 & echo \$! >n3/cairnd.pid");
ok(wait_until('the new address', sub { sh('cairn status') =~ /\Q$host{n4}:$port/ }, 90), "invite's advice moves a node");
wait_healthy();

# --- A rebuilt first machine, with the administrator's files from a copy

stop('n1');
must('mv n1 lost; mkdir -m 700 n1; cp -p lost/ca.* lost/client.* n1');
my ($remove, $join) = sh($init) =~ /\A[1-9] .*`(cairn node remove n1)`.*`(.*)`/ or die 'no advice';
wait_until('the removal', sub { sh($remove) =~ /\A0 / }, 90);
$https{n1} = "$host{n1}:$other_port";
like(sh("$join --set http=$https{n1}"), qr/\A0 .*n1 has joined/s, "init's advice brings the node back");
ok(wait_until('the key', sub { curl('n1', "v1/kv/app/n1 $password") eq '0 hello 200' }), 'with HTTPS, on a port of its choice');

# --- A node that is too small for a replica

# Each of the two partitions gets about 15 MB. The store's reserve lets one of 6 MB in.
must('printf "big/%d\t%060000d\n" {1..1000} | cairn --timeout 60s mput');
must("cairn invite n4 --address 127.0.73.5:$port >n4.token");
my $joiner = must('touch n4.out; cairn join --dir n4 --set map-bytes=4MiB <n4.token >n4.out 2>&1 & echo $!');
my $has_warned = eval { wait_until('a warning', sub { read_page("$dir/n4.out") =~ /n4 has no room/ }, 90) };
kill 'KILL', 0 + $joiner if $has_warned;
ok($has_warned, 'join says why it waits') or diag read_page("$dir/n4.out");

stop(keys %host);
like(sh('cairn --timeout 1s invite n2'), qr/\A[1-9] .*cairn cert node .*--renew/s, 'without the cluster, invite names the other way');

done_testing;
