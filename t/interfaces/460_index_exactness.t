#!/usr/bin/perl
# Shows that a filter finds exactly the right keys through an index, whichever way they were written:
# on a mount, by a transaction, by undo and restore, and after expiry and restarts. Each answer is
# compared with the records that a plain scan returns, and the nodes must have used the index.
#
# Tier: short
use strict;
use warnings;
use JSON::PP qw(encode_json);
use List::Util qw(sum);
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(write_bytes);

my $cluster = Cairn::Cluster->new(args => [qw(--partitions 16)]);
my $folder  = $cluster->folder;

sub cairn { my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 30s), @_); die "@_: exit $exit: $err" if $exit ne '0'; return $out }
sub counter { my ($name) = @_; return sum map { ($cluster->node_status($_) =~ /"$name": *(\d+)/)[0] // die "no $name" } $cluster->nodes }
sub row { return qq({"status":"$_[0]"}) }
sub open_keys { return [ split /\n/, cairn(qw(scan t/ --keys-only --where), "status = 'open'") ] }

# Returns the keys. A node scans instead while it forwards, as it does when primaries move.
sub is_exact {
    my ($name) = @_;
    my @expected = cairn(qw(scan t/)) =~ /^(\S+)\t.*"status":"open"/mg;
    my $found;
    wait_until('the nodes use the index', sub {
        my $indexed = counter('index_scans');
        $found = open_keys();
        return "@$found" ne "@expected" || counter('index_scans') - $indexed >= 3;
    });
    is_deeply($found, \@expected, $name);
    return "@$found";
}

$cluster->wait_settled;
cairn(qw(history keep t/ --for 1d));
cairn(qw(import -), { input => join '', map { encode_json({ key => "t/$_", value => row($_ % 100 ? 'done' : 'open') }) . "\n" } 100 .. 499 });
cairn(qw(index create t/ status));
my $first = is_exact('rows that are older than the index');
is($first, 't/100 t/200 t/300 t/400', 'which are these');
cairn(qw(snapshot create before t/));
cairn('backup', "$folder/backup");

cairn('txn', { input => "delete t/100\nput t/101 @{[ row('open') ]}\nput t/200 @{[ row('done') ]}\n" });
is(is_exact('a transaction'), 't/101 t/300 t/400', 'has changed them');

SKIP: {
    skip 'no /dev/fuse', 2 unless -w '/dev/fuse';
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/t');
    write_bytes($mount->path('saved'), row('open'));
    write_bytes($mount->path('large'), '{"status":"open","pad":"' . 'x' x (9 << 20) . '"}');
    write_bytes($mount->path('notes'), 'no JSON');
    write_bytes($mount->path('linked'), row('done'));
    link $mount->path('linked'), $mount->path('link') or die "link: $!";
    rename $mount->path('300'), $mount->path('moved') or die "rename: $!";
    chmod 0600, $mount->path('400') or die "chmod: $!";
    for my $name (qw(102 link)) {
        open my $file, '+<', $mount->path($name) or die "$name: $!";
        print $file row('open');
        close $file or die "$name: $!";
    }
    is(is_exact("a mount's edits"), 't/101 t/102 t/400 t/large t/link t/linked t/moved t/saved', 'with links and a large file');
    $mount->unmount;
}

cairn(qw(undo t/ --to before));
is(is_exact('undo'), $first, 'brings the first keys back');

cairn(qw(put t/brief --ttl 1s), row('open'));
cairn(qw(put t/lasting --ttl 1h), row('open'));
wait_until('the key expires', sub { ($cluster->cairn(qw(get t/brief)))[0] eq '3' });
is(is_exact('expiry'), "$first t/lasting", 'removes only its key');

cairn(qw(del --prefix t/));
is(is_exact('a deleted prefix'), '', 'has no keys');
cairn('restore', "$folder/backup", 't/');
is(is_exact('restore'), $first, 'brings them back again');

cairn(qw(put t/unflushed), row('open'));
$cluster->kill9($_) for $cluster->nodes;
$cluster->start($_) for $cluster->nodes;
$cluster->wait_settled;
is(is_exact('a crash of all nodes'), "$first t/unflushed", 'loses nothing');
is(counter('index_damages'), 0, 'no node has found its index damaged');

done_testing;
