#!/usr/bin/perl
# Runs the examples of docs/guides/programs.md: first on a node without users, and then on one from
# `cairn init`, whose HTTP port they open.
#
# Tier: short
use strict;
use warnings;
use Cwd qw(abs_path);
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(run_command wait_until free_ports data_root);
use Cairn::Examples;
use Cairn::Mount qw(write_bytes);
use Cairn::Pages qw(read_page);
use Cairn::Shell;

my ($plain_http, $address, $http) = map { "127.0.0.1:$_" } free_ports(3);
my $plain = Cairn::Cluster->new(standalone => 1, args => [ '--partitions', 4, '--http', $plain_http ]);
my $shell = Cairn::Shell->new(CAIRN_ENDPOINTS => $plain->endpoints, CAIRN_URL => "http://$plain_http");
my $node  = tempdir('cairn-programs-XXXXXX', DIR => data_root(), CLEANUP => 1) . '/db1';
my ($source, $lib) = map { abs_path($_) } '.', ($ENV{BUILD} // 'build') . '/lib';
my $page = Cairn::Examples->new('docs/guides/programs.md', shell => $shell, replace => {
    'sudo '                    => '',
    '/etc/cairn'               => $node,
    '~/.config/cairn'          => $node,
    '0.0.0.0:7480'             => $http,
    'db1:7480'                 => $http,
    'systemctl restart cairnd' => "cairnd --config $node/cairnd.conf >node.log 2>&1 &",

    # t/deploy/905_packages.t links a program with the installed flags.
    '$(pkg-config --cflags --libs cairn)' => "-I$source/src/client $lib/libcairn.so.1 -Wl,-rpath,$lib",
});

sub sh { return ($shell->run($_[0]))[1] }

# Returns a function that saves an example in $file, and runs $command.
sub saved_as {
    my ($file, $command) = @_;
    return sub { write_bytes($shell->directory . "/$file", $_[0]); $shell->run($command) };
}

# --- Without users
sh('echo figures >report.pdf');
$page->run('report.pdf', check => sub {
    like($_[0], qr{"docs/report\.pdf"}, 'the key was listed');
    is(sh('cat copy.pdf'),   "figures\n", 'and copied');
    is(sh('cairn ls docs/'), '',          'and is deleted');
});
$page->run('#include', with => saved_as('hello.c', "cc -Wall -Werror -I$source/src/client -c hello.c"),
    check => sub { ok(-s $shell->directory . '/hello.o', 'it compiles without a warning') });
$page->run('cc hello.c', check => sub { is(sh('cairn get greeting'), 'hello', 'the program stores its key') });

# --- With TLS and users. The node is stopped here, so that the example's restart need only start it.
sh('unset CAIRN_ENDPOINTS');
my ($exit, $output) = $shell->run("cairn init db1 --dir $node --address $address --set http=$http --set partitions=4");
is($exit, 0, 'a new cluster') or die $output;
my ($pid) = read_page("$node/cairnd.pid") =~ /\A(\d+)/;
kill 'TERM', $pid;
wait_until('the node to end', sub { (run_command([ qw(ps -L -o state= -p), $pid ]))[1] =~ /\A(Z\n)?\z/ });
sh("export CAIRN_CLIENT_FILE=$node/client.env");

sub status { return sh("curl -s -o /dev/null -w '%{http_code}' --cacert $node/ca.crt https://$http/@_") }

$page->run('http-tokens', check => sub {
    wait_until('the node', sub { status('readyz') eq '200' });
    is(status('v1/kv/shop/a'), 401, 'the port has TLS, and needs credentials');
});
$page->run('cairn user add', check => sub {
    my $user = '-u shop:$(cat shop.token)';
    ok(wait_until('the user', sub { status('v1/kv/shop/a', $user) eq '404' }), 'the token is accepted');
    is(status('v1/kv/other', $user), 403, 'but not for other keys');
    is(status('', $user),            200, 'it opens the web page');
});
$page->run('import ssl', with => saved_as('shop.py', 'python3 shop.py'),
    check => sub { is(sh('cairn get shop/greeting'), 'hello', 'Python stores its key') });
$page->run('/v1/txn', check => sub {
    is(sh('cairn mget shop/a shop/b'), "shop/a\t70\nshop/b\t30\n", 'both keys are written');
    like(sh('cairn ls txn/shop/'), qr{\Atxn/shop/[-\w]{36}\n\z}, 'and so is the outcome');
});
$page->done;

# --- The variables that examples/README.md names for TLS
sh("cairn user grant shop --read txn/ --write txn/; export CAIRN_URL=https://$http CAIRN_TOKEN=\$(cat shop.token)");
wait_until('the grant', sub { status('v1/kv/txn/a -u shop:$CAIRN_TOKEN') eq '404' });
is(sh("SSL_CERT_FILE=ca.crt python3 $source/examples/http_example.py increment shop/n"), "1\n", 'Python uses TLS');
like(sh("NODE_EXTRA_CA_CERTS=ca.crt node $source/examples/fetch_example.js increment shop/n"), qr/^2$/m, 'and Node.js');

sh('kill %%; wait');
done_testing;
