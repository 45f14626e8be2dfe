#!/usr/bin/perl
# Shows that the refusal of a huge value names the limit that applies, and that a value of exactly
# that size is stored. The values are sparse.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Python  qw($PYTHON);

my $program = <<'END';
import cairn, sys
db = cairn.connect(sys.argv[1], timeout=120)
if sys.argv[3] == "used":
    db.get("huge")
try:
    with db.writer("huge") as file:
        file.seek(int(sys.argv[2]) - 1)
        file.write(b"x")
    print("stored")
except cairn.LimitError as error:
    print(error)
END

sub store {
    my ($node, $size, $client) = @_;
    my (undef, $out, $err) = run_command([ $PYTHON, '-c', $program, $node->endpoints, $size, $client ], timeout => 200);
    return $out . $err;
}

my $node = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 1)]);
# A single byte after whole chunks needs no upload, so the library refuses it before a node can.
for my $size ((256 << 30) + 1, 300 << 30, (300 << 30) + 1, 2 << 40) {
    like(store($node, $size, $_), qr/\Awriter .*limit: .*\b256(\.0)? ?GiB.*--value-bytes/, "$size bytes from a $_ client") for qw(new used);
}
is(store($node, 256 << 30, 'new'), "stored\n", '256 GiB fit');

my $strict = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 1 --value-bytes 20MiB)]);
like(store($strict, (300 << 30) + 1, 'used'), qr/limit: .*\b20(\.0)? ?MiB.*--value-bytes/, 'a lower limit is named');
done_testing;
