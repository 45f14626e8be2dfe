#!/usr/bin/perl
# Shows that a client needs to reach only one node of five, as through a forwarded port. Every node
# advertises a wrong address: some refuse connections, and some accept them and never answer. The
# reachable node has no replica of many partitions.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use IO::Socket::INET;
use Cairn::Json qw(decode_json);
use POSIX ();
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(run_command wait_until bin free_ports);
use Cairn::Mount qw(read_bytes write_bytes names);
use Cairn::Postgres;
use Cairn::Short qw(slurp_or_empty);

delete @ENV{ grep { /^CAIRN_(TOKEN|USER)/ } keys %ENV };
my $folder = tempdir(CLEANUP => 1);
my ($http, @wrong) = free_ports(6);
my @silent = map { IO::Socket::INET->new(LocalAddr => "127.0.0.1:$_", Listen => 1000) or die $! } @wrong[ 3, 4 ];
my $cluster = Cairn::Cluster->new(nodes => 5, start => 0, args => [ '--partitions', '16' ]);
$cluster->start($_, '--advertise', "127.0.0.1:$wrong[$_ - 1]", $_ == 1 ? ('--http', "127.0.0.1:$http") : ())
    for $cluster->nodes;
$cluster->wait_ready;

my @cairn = (bin('cairn'), '--endpoints', $cluster->address(1), '--timeout', '20s');

# Returns the output of a command that must succeed.
sub cairn {
    my %options = ref $_[-1] ? %{ pop @_ } : ();
    my ($exit, $out, $err) = run_command([ @cairn, @_ ], %options);
    is($exit, 0, "@_" =~ s/\Q$folder\E//gr =~ s/\S{40,}/TOKEN/r) or diag $err;
    return $out;
}
sub count_lines { return scalar(() = $_[0] =~ /\n/g) }
sub put_all { my ($value, @keys) = @_; cairn('mput', { input => join '', map { "$_\t$value\n" } @keys }) }

my %running;
my $owner = $$;
sub end_watches { kill 'KILL', keys %running; %running = (); }
END { end_watches() if $owner && $$ == $owner }

# Runs a command in the background until it has printed that its watch is ready.
sub watch {
    my @command = @_;
    my $file = File::Temp::tempnam($folder, 'watch');
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        open STDOUT, '>', $file and exec @command;
        POSIX::_exit(127);
    }
    $running{$pid} = 1;
    wait_until('a watch to be ready', sub { slurp_or_empty($file) =~ /"ready"/ }, 30);
    return $file;
}
sub cairn_watch { return watch(@cairn, 'watch', '-o', 'jsonl', @_) }
sub events { return map { decode_json($_) } slurp_or_empty($_[0]) =~ /^(?:data: )?(\{.*\})\n/mg }

# Checks that a watch reports exactly these changes, given as KEY=VALUE, in order for each key.
sub reports {
    my ($file, $name, @expected) = @_;
    my $changes = sub { map { "$_->{key}=$_->{value}" } grep { defined $_->{value} } events($file) };
    my $by_key = sub { my %of; push @{ $of{s/=.*//r} }, $_ for @_; return \%of };
    eval { wait_until($name, sub { $changes->() >= @expected }, 30) };
    is_deeply($by_key->($changes->()), $by_key->(@expected), $name);
}

wait_until('the topology to have the wrong addresses', sub {
    my (undef, $out) = run_command([ @cairn, qw(node list -o json) ]);
    return !grep { $out !~ /:$_\b/ } @wrong;
});
my @keys = map { "a/$_" } 1 .. 100;
sub with { my ($value) = @_; return map { "$_=$value" } @keys }
cairn(qw(history keep a/ --for 1h));
put_all('old', @keys);
cairn(qw(snapshot create before));

subtest 'watches' => sub {
    my $new = cairn_watch('a/');
    my $initial = cairn_watch('--initial', 'a/');
    my $gateway = watch('curl', '-sN', "http://127.0.0.1:$http/v1/watch?prefix=a/");
    put_all('one', @keys);
    reports($new, 'a new watch has every later change and no earlier one', with('one'));
    reports($initial, 'with --initial it has the keys first', with('old'), with('one'));
    reports($gateway, 'a watch over HTTP has the changes', with('one'));
    my $token = (events($new))[-1]{since};
    put_all('two', @keys);
    my $resumed = cairn_watch('--since', $token, 'a/');
    reports($resumed, 'a resumed watch continues from its token', with('two'));
    $cluster->kill9(5);
    put_all('three', @keys);
    reports($resumed, 'and survives the death of a node behind the relay', with('two'), with('three'));
    cairn('sync', '--once', 'a/', "$folder/copy");
    is(scalar(grep { slurp_or_empty("$folder/copy/$_") eq 'three' } 1 .. 100), 100, 'sync copies all keys');
    $cluster->start(5, '--advertise', "127.0.0.1:$wrong[4]");
    $cluster->wait_back(5);
    end_watches();
};

subtest 'other commands' => sub {
    is(count_lines(cairn(qw(scan a/))), 100, 'a scan has all keys');
    is(count_lines(cairn(qw(scan a/ --consistency), $_)), 100, "also $_") for qw(lease stale);
    is(count_lines(cairn(qw(scan a/ --snapshot))), 100, 'also from a read snapshot');
    is(cairn(qw(get a/7 --at before)) =~ s/\n//r, 'old', 'the past can be read');
    is(count_lines(cairn(qw(log a/ --limit 1000 -o jsonl))), 400, 'the log has all changes');
    is(count_lines(cairn(qw(diff a/ before -o jsonl))), 100, 'and diff all keys');
    is(cairn(qw(lock mutex -- echo held)), "held\n", 'a lock is taken');
    my $large = generate { pack 'N', $_ } 3 << 20;
    cairn(qw(put large -), { input => $large });
    ok(cairn(qw(get large -o raw)) eq $large, 'a large value is read back');
    my ($exit, $health) = run_command([ @cairn, 'health' ]);
    like("$exit $health", qr/^1 degraded.*^\d+ of 16 partitions cannot be checked from here/ms, 'health says what it cannot see');
    unlike($health, qr/no majority|recover/, 'and does not take that for an outage');
    cairn('backup', "$folder/backup");
    cairn('verify', "$folder/backup");
};

subtest 'SQL' => sub {
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->address(1), options => "timeout '20s'");
    is($postgres->value("SELECT count(*) FROM kv WHERE key LIKE 'a/%'"), 100, 'counts');
    my $token = $postgres->value("SELECT token FROM cairn_changes('kv')");
    is($postgres->value("INSERT INTO kv VALUES ('row', 'new')"), '', 'writes');
    is($postgres->value("SELECT data ->> 'key' FROM cairn_changes('kv', '$token', '20s') WHERE kind = 'put'"),
        'row', 'and has the change since a token');
};

subtest 'a mount' => sub {
    my $mount = Cairn::Mount->new(source => $cluster->address(1), options => 'timeout=20s');
    is(read_bytes($mount->path('a/7')), 'three', 'reads');
    is(names($mount->path('a')), join(' ', sort(1 .. 100)), 'lists');
    ok(!-e $mount->path('absent'), 'finds that a name is absent');
    ok(mkdir($mount->path('d')), 'makes a directory');
    write_bytes($mount->path('d/f'), 'written');
    ok(rename($mount->path('d'), $mount->path('e')), 'renames it');
    is(cairn(qw(get e/f -o raw)), 'written', 'and writes');
    is($mount->unmount, 0, 'and unmounts');
};

subtest 'a relay applies the grants' => sub {
    my @root = ('--token-file', "$folder/root");
    cairn(qw(user add root --admin --keep-open --save), "$folder/root");
    cairn(@root, qw(user add bob --read b/open/ --save), "$folder/bob");
    my $file = cairn_watch('--token-file', "$folder/bob", 'b/');
    my @open = map { "b/open/$_" } 1 .. 100;
    put_all('secret', map { "b/closed/$_" } 1 .. 100);
    put_all('public', @open);
    reports($file, 'a user sees only the keys that the user may read', map { "$_=public" } @open);
};

done_testing;
