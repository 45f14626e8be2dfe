#!/usr/bin/perl
# Shows that commands work within their default timeout if the first of two name servers is dead,
# and that clients and nodes say why they fail if both are. The test has its own network and mount
# namespaces, in which /etc/resolv.conf names two mock servers on loopback.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use IO::Socket::INET;
use POSIX ();
use Cairn::Network;
use Cairn::Cluster qw(run_command bin);

if (!$ENV{CAIRN_NETWORK}) {
    plan skip_all => 'no network namespaces here (needs root and unshare)'
        if system('unshare -mn true >/dev/null 2>&1') != 0;
    local $ENV{CAIRN_NETWORK} = 1;
    exec 'unshare', '-mn', $^X, (map {"-I$_"} @INC), $0 or die "unshare: $!";
}
Cairn::Network->unshare;
delete @ENV{qw(RES_OPTIONS LOCALDOMAIN)};

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my %files = (
    'resolv.conf'   => "nameserver 127.0.0.2\nnameserver 127.0.0.3\noptions timeout:30\n",
    'nsswitch.conf' => "hosts: dns\n",
);
for my $name (grep { $_ eq 'resolv.conf' || -e "/etc/$_" } sort keys %files) {
    my $path = $cluster->folder . "/$name";
    open my $file, '>', $path or die "$path: $!";
    print $file $files{$name};
    close $file;
    system('mount', '--bind', $path, "/etc/$name") == 0 or die "cannot replace /etc/$name";
}

# A dead server is a socket that nobody reads. The live one knows 127.0.0.1 for every name.
my @servers = map { IO::Socket::INET->new(LocalAddr => "127.0.0.$_:53", Proto => 'udp') or die $! }
    2, 3;
my $pid = fork // die "fork: $!";
if ($pid == 0) {
    alarm 120;
    while (my $from = recv $servers[1], my $query, 512, 0) {
        my ($id, $name, $type) = unpack 'n x10 Z* n', $query;
        my $answer = $type == 1 ? pack('n3 N n C4', 0xc00c, 1, 1, 60, 4, 127, 0, 0, 1) : '';
        my $head = pack 'n6 Z* n2', $id, 0x8180, 1, $answer ? 1 : 0, 0, 0, $name, $type, 1;
        send $servers[1], $head . $answer, 0, $from;
    }
    POSIX::_exit(0);
}

sub put_by_name {
    my ($timeout) = @_;
    my $endpoint = $cluster->address(1) =~ s/.*:/db.test:/r;
    my @cairn = (bin('cairn'), '--endpoints', $endpoint, '--timeout', $timeout);
    return run_command([ @cairn, qw(put k v) ]);
}

# The timeouts are longer than the defaults, for busy machines. The system's is still the longer.
my ($exit, undef, $err) = put_by_name('20s');
is($exit, 0, 'a command does not wait for the dead first name server') or diag $err;

kill 'KILL', $pid;
waitpid $pid, 0;
my $pair = Cairn::Cluster->new(nodes => 2, start => 0, args => [qw(--partitions 16)]);
$pair->{how} = [ '--bootstrap', $pair->bootstrap =~ s/n2=127\.0\.0\.1/n2=db.test/r ];
$pair->start(1);
($exit, undef, $err) = put_by_name('1s');
like("$exit $err", qr/^5 .*host name/, 'without name servers, a command names the cause');
ok($pair->wait_log(1, qr/peer=n2 address=db\.test:\d+ cannot connect: name resolution fails/),
    'and so does a node');
$pair->kill9(1);
done_testing;
