package RawClient;

# A client that builds its frames itself (src/wire/frame.h, proto/client.proto). Situations.pm uses
# it for requests that every node accepts, but that no released command sends on demand.
#
#   my $client = RawClient->new($cluster->address(1), $level);
#   my ($status, $payload) = $client->call(GET => bytes(1, 'key'));
use strict;
use warnings;
use Carp;
use Exporter 'import';
use IO::Socket::INET;

our @EXPORT_OK = qw(bytes number session item);

my %verbs = (GET => 1, PUT => 2, SCAN => 6, TXN => 10, STAGE => 12);
my ($HELLO, $REQUEST, $HEADER_BYTES, $DEADLINE_MS) = (1, 3, 72, 60_000);

my @crc_table = map {
    my $crc = $_;
    $crc = $crc & 1 ? 0x82f63b78 ^ ($crc >> 1) : $crc >> 1 for 1 .. 8;
    $crc;
} 0 .. 255;

sub crc32c {
    my $crc = 0xffffffff;
    $crc = $crc_table[ ($crc ^ $_) & 255 ] ^ ($crc >> 8) for unpack 'C*', $_[0];
    return $crc ^ 0xffffffff;
}

sub varint { return $_[0] < 128 ? chr $_[0] : chr($_[0] & 127 | 128) . varint($_[0] >> 7) }

# Each of these three packs one field of a protobuf message, from its number and its value.
sub number { return varint($_[0] << 3) . varint($_[1]) }
sub fixed  { return varint($_[0] << 3 | 1) . pack 'Q<', $_[1] }
sub bytes  { return varint($_[0] << 3 | 2) . varint(length $_[1]) . $_[1] }

# Packs the message Session for the first write of a session. The client's time is in seconds.
sub session {
    my ($id, $seconds) = @_;
    return fixed(1, 1) . fixed(2, $id) . number(3, 1) . number(4, 1)
        . fixed(5, ($seconds // 0) * 1_000_000 << 12);
}

# Packs an item of a transaction (src/base/batch.h): a put if it has a `value`, and with a condition
# on the present value if it has `expected`.
sub item {
    my ($key, %item) = @_;
    my ($value, $expected) = map { $_ // '' } @item{qw(value expected)};
    return pack('CCvVVVQ<', defined $item{value} ? 1 : 0, defined $item{expected} ? 4 : 0,
        length $key, length $value, length $expected, crc32c($key . $value), 0)
        . "$key$value$expected";
}

# Connects, and announces this feature level.
sub new {
    my ($class, $address, $level) = @_;
    my $socket = IO::Socket::INET->new($address) or croak "cannot connect to $address: $!";
    my $self   = bless { socket => $socket, id => 0 }, $class;
    $self->send_frame($HELLO, 0, number(1, 1) . number(2, 1) . bytes(6, 'record') . number(19, $level), '');
    my ($status) = $self->receive;
    $status == 0 or croak "$address refuses the greeting with the status $status";
    return $self;
}

sub send_frame {
    my ($self, $type, $verb, $message, $payload) = @_;
    my $head = pack 'a4CCvx8VVQ<VVx28', 'CRN1', 1, $type, $verb, length $message, length $payload,
        ++$self->{id}, $DEADLINE_MS, crc32c($message . $payload);
    print { $self->{socket} } $head . pack('V', crc32c($head)) . $message . $payload
        or croak "cannot send: $!";
}

sub read_bytes {
    my ($self, $size) = @_;
    (read($self->{socket}, my $bytes, $size) // -1) == $size or croak 'the node has hung up';
    return $bytes;
}

# Sends a request, and does not wait for its response.
sub ask {
    my ($self, $verb, $message, $payload) = @_;
    $self->send_frame($REQUEST, $verbs{$verb}, $message, $payload // '');
}

# Returns the status, the payload and the message of the next response.
sub receive {
    my ($self) = @_;
    my ($status, @sizes) = unpack 'x12l<VV', $self->read_bytes($HEADER_BYTES);
    my ($message, $payload) = map { $self->read_bytes($_) } @sizes;
    return ($status, $payload, $message);
}

sub call {
    my ($self, @request) = @_;
    $self->ask(@request);
    return $self->receive;
}

# Like `call`, but returns only the payload, and croaks if the request fails.
sub must {
    my ($self, $verb, @request) = @_;
    my ($status, $payload) = $self->call($verb, @request);
    $status == 0 or croak "$verb has failed with the status $status";
    return $payload;
}

# Returns the version of a key's own record, which for a hard link is not that of its inode.
sub version_of {
    my ($self, $key) = @_;
    my (undef, undef, $message) = $self->call(GET => bytes(1, $key));
    my ($varint) = $message =~ /\A\x0a.\x08([\x80-\xff]*.)/s or croak "$key has no version";
    my $version = 0;
    $version = $version << 7 | $_ & 127 for reverse unpack 'C*', $varint;
    return $version;
}

1;
