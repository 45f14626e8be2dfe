# Three members of etcd, as a Cold::System. etcd keeps an index of all keys in its heap, which alone
# exceeds the memory of a Cairn node. So each member gets that memory on top of its heap.
package Cold::Etcd;
use strict;
use warnings;
use parent 'Cold::System';
use File::Path qw(remove_tree);
use JSON::PP qw(decode_json);
use List::Util qw(max sum0);
use Bench::Process qw(anonymous_of kill_children run_text);
use Cairn::Cluster qw(wait_until);
use Figures::Common qw(output_of progress write_file);

my ($MIB, $BATCH_KEYS) = (1 << 20, 5000);

# The limit of a member while it loads and starts.
my $START_BYTES = 4 << 30;

sub store_bytes { return -s "$_[0]{home}/e0/member/snap/db" }

sub member_options {
    my ($self, $i, $directory, @members) = @_;
    return ('--name', "e$i", '--data-dir', "$self->{home}/$directory", '--initial-advertise-peer-urls',
        'http://' . $self->address(3 + $i), '--initial-cluster', join ',', map { "e$_=http://" . $self->address(3 + $_) } @members);
}

sub start_member {
    my ($self, $i, @rest) = @_;
    my ($client, $peer) = map { 'http://' . $self->address($_) } $i, 3 + $i;
    $self->start_server($i, 'etcd', $self->member_options($i, @rest), '--listen-client-urls', $client,
        '--advertise-client-urls', $client, '--listen-peer-urls', $peer, '--quota-backend-bytes', 8 << 30,
        '--max-txn-ops', $BATCH_KEYS, '--max-request-bytes', 8 * $MIB, qw(--logger zap --log-level error));
}

# Returns nothing unless all members answer.
sub statuses {
    my ($self) = @_;
    my $endpoints = join ',', map { $self->address($_) } keys @{ $self->{pids} };
    my ($status, $text) = run_text([qw(etcdctl endpoint status -w json --endpoints), $endpoints], scratch => $self->{scratch});
    return $status == 0 ? @{ decode_json($text) } : ();
}

sub find_leader {
    my ($self) = @_;
    $self->{leader} = wait_until("etcd's leader", sub {
        (grep { ($_->{Status}{leader} // 0) eq $_->{Status}{header}{member_id} } $self->statuses)[0];
    }, 180)->{Endpoint};
}

sub elections { return max map { $_->{Status}{raftTerm} } $_[0]->statuses }

# A field of a protocol buffer, of fewer than 16,384 bytes.
sub field {
    my ($number, $bytes) = @_;
    my $size = length $bytes;
    return pack('C*', $number << 3 | 2, $size < 128 ? $size : ($size & 127 | 128, $size >> 7)) . $bytes;
}

# Sends the PutRequests as one TxnRequest of etcd's rpc.proto.
sub put_all {
    my ($self, @puts) = @_;
    my $body = write_file("$self->{scratch}/txn", pack 'x N/a*', join '', map { field(2, field(2, $_)) } @puts);
    output_of($self, qw(curl -sS --noproxy * --http2-prior-knowledge -D - -o /dev/null -H content-type:application/grpc --data-binary),
        "\@$body", "http://$self->{leader}/etcdserverpb.KV/Txn") =~ /grpc-status: 0/ or die "etcd refused a transaction\n";
}

# Loads one member, and makes three of its file.
sub load {
    my ($self) = @_;
    $self->make_groups($self->{home}, bytes => $START_BYTES);
    $self->start_member(0, 'seed', 0);
    $self->find_leader;
    for my $order (qw(ordered random)) {
        progress("storing $self->{keys} keys below $order/ in etcd");
        my @puts;
        $self->each_record($order, sub {
            $self->put_all(splice @puts) if @puts == $BATCH_KEYS;
            push @puts, field(1, $_[0]) . field(2, $_[1]);
        });
        $self->put_all(@puts);
    }
    output_of($self, $self->requests(undef, 1, qw(--preload --prefix hot/ --keys), $Cold::System::HOT_KEYS));
    $self->SUPER::stop;
    output_of($self, qw(etcdctl snapshot restore --skip-hash-check), "$self->{home}/seed/member/snap/db",
        $self->member_options($_, "e$_", 0 .. 2)) for 0 .. 2;
    remove_tree("$self->{home}/seed");
}

# etcd reads its whole file at the start, one page at a time, unless it is cached.
sub start {
    my ($self) = @_;
    $self->make_groups($self->{home}, bytes => $START_BYTES);
    for my $i (0 .. 2) {
        output_of($self, $self->{groups}[$i]->launcher, qw(dd bs=1M of=/dev/null), "if=$self->{home}/e$i/member/snap/db");
        $self->start_member($i, "e$i", 0 .. 2);
    }
    $self->find_leader;
}

# A leader takes seconds to shut down in an orderly way.
sub stop {
    my ($self) = @_;
    kill_children(@{ $self->{pids} });
    $self->SUPER::stop;
}

sub poll {
    my ($self) = @_;
    $self->{groups}[$_]->limit_memory(anonymous_of($self->{pids}[$_]) + $self->{mib} * $MIB) for 0 .. 2;
}

# etcd has no event loop.
sub counts { return ($_[0]->SUPER::counts, faults => undef) }

sub requests {
    my ($self, $endpoints, $seconds, @options) = @_;
    return ("$self->{build}/bench/load", qw(--driver etcd --warmup 0 --endpoints), $endpoints // $self->{leader},
        '--duration', $seconds, @options);
}

sub warm {
    my ($self) = @_;
    output_of($self, qw(etcdctl get --prefix hot/ --endpoints), $self->find_leader);
}

sub work_backup {
    my ($self) = @_;
    my $path = quotemeta "$self->{scratch}/snapshot";
    return { unit => 'MiB', script => "etcdctl --endpoints $self->{leader} snapshot save $path\$((i++))",
        progress => sub { sum0(map { -s $_ // 0 } glob "$path*") / $MIB }, end => sub { unlink glob "$path*" } };
}

# etcdctl prints two lines for each key.
sub work_scan {
    my ($self, $order) = @_;
    my $page = 2000;
    return { unit => 'keys', amount => sub { $_[0] / 2 },
        script => "at=\$((i++ * $page % $self->{keys})); etcdctl --endpoints $self->{leader} --command-timeout 60s "
            . "get --keys-only \$(printf '$order/%012d ' \$at \$((at + $page)))" };
}

1;
