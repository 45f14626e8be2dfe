#!/usr/bin/perl
# Shows that idle TLS connections give their buffers back: after 1,000 of them have each fetched a large
# value, they cost a node little more memory than after fetching one byte.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until free_ports);
use Cairn::HistoryAdmin qw(must);
use Cairn::Pki qw(cert files);

my ($CONNECTIONS, $VALUE_KIB) = (1000, 100);
my $pki = Cairn::Pki::directory();
cert(@$_, '--dir', $pki) for ['ca'], [qw(node n1 127.0.0.1)], [qw(client app)];

# Prints the growth of the node's memory, in KiB.
my $CLIENT = <<'END';
import http.client, re, resource, ssl, sys
pki, port, pid, count, size = sys.argv[1], *map(int, sys.argv[2:])
resource.setrlimit(resource.RLIMIT_NOFILE, (count + 100, count + 100))
context = ssl.create_default_context(cafile=f"{pki}/ca.crt")
context.load_cert_chain(f"{pki}/app.crt", f"{pki}/app.key")
def memory():
    return int(re.search(r"RssAnon:\s*(\d+)", open(f"/proc/{pid}/status").read())[1])
def fetch(connection, key):
    connection.request("GET", f"/v1/kv/{key}")
    return len(connection.getresponse().read())
before = memory()
connections = [http.client.HTTPSConnection("127.0.0.1", port, context=context) for _ in range(count)]
for connection in connections:
    assert fetch(connection, "large" if size else "small") == (size or 1)
grown = memory() - before
assert fetch(connections[0], "small") == 1  # the node has not closed them
print(grown)
END

sub growth {
    my ($size) = @_;
    my ($port) = free_ports(1);
    my $cluster = Cairn::Cluster->new(standalone => 1, start => 0, args => [ files('n1'), qw(--partitions 1) ]);
    $cluster->start(1, '--http', "127.0.0.1:$port", '--http-tls');
    wait_until('the node', sub { $cluster->log_text(1) =~ / ready nodes=/ }, 60);
    must($cluster, files('app'), 'put', @$_) for [ small => 'x' ], [ large => 'x' x (1024 * $VALUE_KIB) ];
    my ($exit, $out, $err) =
        run_command([ '/usr/bin/python3', '-c', $CLIENT, $pki, $port, $cluster->pid(1), $CONNECTIONS, $size ], timeout => 200);
    $cluster->destroy;
    return $exit eq '0' ? 0 + $out : die "the client failed: $err";
}

my ($large, $small) = (growth(1024 * $VALUE_KIB), growth(0));
note "$large KiB after a large value, and $small KiB after one byte";
cmp_ok($large, '<=', 1.2 * $small, 'idle connections need at most 1.2 times the memory after a large value');

done_testing;
