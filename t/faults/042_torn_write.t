# Shows that a single node restarts after a torn write. A disk that loses power during a write may
# corrupt a whole 4 KiB block, including its earlier contents. The node loses at most what was being
# written. Corruption anywhere else is reported as damage.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Seed;

use constant BLOCK => 4096;

# Returns the file of the newest log segment, and the offset of its last used block.
sub last_block {
    my ($log) = @_;
    my ($file, $offset) = ('', 0);
    for my $path (sort glob "$log/*.log") {
        open my $in, '<:raw', $path or die "$path: $!";
        my ($at, $found, $bytes) = (0, 0);
        while (read $in, $bytes, BLOCK) {
            $found = $at if $bytes =~ /[^\0]/;
            last if $found < $at;    # the rest of a fresh segment is zeroes
            $at += BLOCK;
        }
        ($file, $offset) = ($path, $found) if $found > 0;
    }
    return ($file, $offset);
}

sub spoil {
    my ($file, $offset) = @_;
    open my $out, '+<:raw', $file or die "$file: $!";
    seek $out, $offset, 0;
    print $out map { chr(1 + int rand 255) } 1 .. BLOCK;
    close $out or die $!;
}

sub killed_node {
    my $node = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16 --flush-idle-ms 1h)]);
    is(($node->cairn('put', "key/$_", "value $_"))[0], 0, "put $_") for 1 .. 12;
    $node->kill9(1);
    return $node, last_block($node->folder(1) . '/log');
}

my ($node, $file, $offset) = killed_node();
cmp_ok($offset, '>=', 12 * BLOCK, 'no two writes share a block');
spoil($file, $offset);
$node->start(1);
$node->wait_ready;
my $keys = () = ($node->cairn('ls', 'key/'))[1] =~ /^key\/\d/mg;
cmp_ok($keys, '>=', 11, 'the node starts, and lacks the last write at most');
is(($node->cairn('put', 'key/13', 'value'))[0], 0, 'it takes the next one');
is($node->stop(1), 0, 'and stops in order');

($node, $file, $offset) = killed_node();
spoil($file, $offset - 3 * BLOCK);
$node->start(1);
wait_until('the node to give up', sub { !$node->is_running(1) });
like($node->log_text(1), qr/can't start: log damaged/, 'a block that others follow was durable: that is damage');
done_testing();
