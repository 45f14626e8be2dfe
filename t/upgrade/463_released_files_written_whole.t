#!/usr/bin/perl
# This mount stores a file of 1 to 8 MiB in chunks if it is written whole, and released mounts store it
# as one value. Shows that each can use the other's files, that released commands and the latest
# extension can use this mount's, and that it and `cairn import` work with released nodes. A node
# joins the chunks for the clients that cannot, also if other nodes have them.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Digest::MD5 qw(md5_hex);
use Fcntl;
use Cairn::Cluster qw(bin run_command);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Postgres;
use Cairn::Short qw(must_run sql);
use Cairn::Upgrade qw(latest_release released_build released_path releases releases_since);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
released_build($_) for releases();

my $text = '0123456789a' x 120_000;

sub same { return is(md5_hex($_[0]), md5_hex($_[1]), $_[2]) }
sub change { return write_bytes(@_) eq '1' || die "$_[0]: $!" }

sub node {
    my ($program) = @_;
    my $node = Cairn::Cluster->new(standalone => 1, start => 0, timeout => '60s', args => [qw(--partitions 16)]);
    $node->program(1, $program);
    $node->start(1);
    $node->wait_ready;
    return $node;
}

sub released_cairn {
    my ($version, $cluster) = @_;
    return (released_path($version, 'bin/cairn'), '--endpoints', $cluster->endpoints, qw(--timeout 60s));
}

# Runs a transaction of 0.1.0, whose client does not compare values in chunks.
sub first_txn {
    my ($cluster, $input, @options) = @_;
    return run_command([ released_cairn('0.1.0', $cluster), @options, 'txn' ], input => $input);
}

# One mount writes a file, and the other one changes it in every way.
sub hand_over {
    my ($writer, $user, $name, $what) = @_;
    change($writer->path($_), $text) for $name, "$name.log";
    same(read_bytes($user->path($name)), $text, "$what is read");
    rename $user->path($name), $user->path("$name.moved") or die "rename: $!";
    change($user->path("$name.moved"), 'edit', O_WRONLY);
    change($user->path("$name.log"), 'line', O_WRONLY | O_APPEND);
    same(read_bytes($writer->path("$name.moved")), 'edit' . substr($text, 4), 'renamed and edited');
    same(read_bytes($writer->path("$name.log")), "${text}line", 'and appended to');
}

my $node  = node(bin('cairnd'));
my $mount = Cairn::Mount->new(source => $node->endpoints);
change($mount->path('file'), $text);

for my $version (releases()) {
    my @cairn = released_cairn($version, $node);
    same((run_command([ @cairn, qw(get file) ]))[1], $text, "get of $version");
    same((run_command([ @cairn, qw(scan file) ]))[1], "file\t$text\n", 'scan');
    next if $version eq '0.1.0-alpha';    # it has no watches or transactions
    same(must_run([ @cairn, qw(watch file --initial --limit 1) ]), "present\tfile\t$text\n", 'watch');
    is((run_command([ @cairn, 'txn' ], input => "if file value $text\nput other 1\n"))[0], 0,
        'a condition on the value holds');

    my $old = Cairn::Mount->new(source => $node->endpoints, program => released_path($version, 'bin/cairn-fuse'));
    hand_over($mount, $old, "new-$version", "by a mount of $version, a file");
    hand_over($old, $mount, "old-$version", "a file from a mount of $version");
    is($old->unmount, 0, 'unmounted');
}

{
    local $ENV{BUILD} = released_path(latest_release());
    my $postgres = Cairn::Postgres->new(endpoints => $node->endpoints, options => "timeout '60s', commit_timeout '60s'");
    is(sql("SELECT md5(value) FROM kv WHERE key = 'file'"), md5_hex($text), 'the released extension reads the file');
    is(sql("UPDATE kv SET key = 'row' WHERE key = 'file'"), '', 'changes its key');
    same(read_bytes($mount->path('row')), $text, 'and keeps its bytes');
}
is($mount->unmount, 0, 'unmounted');

my %token = map { $_ => [ '--token-file', $node->folder . "/$_.token" ] } qw(root writer reader);
$node->cairn(qw(user add root --admin --keep-open --save), $token{root}[1]);
$node->cairn(@{ $token{root} }, qw(user add writer --raw-prefix --write row --write own --save), $token{writer}[1]);
$node->cairn(@{ $token{root} }, qw(user add reader --raw-prefix --read row --write own --save), $token{reader}[1]);
my $guess = "if row value $text\nput own 1\n";
is((first_txn($node, $guess, @{ $token{reader} }))[0], 0, 'a condition of 0.1.0 holds with the right to read');
like((first_txn($node, $guess, @{ $token{writer} }))[2], qr/denied/i, 'and is denied without it');

{
    # No node has all partitions. The values do not fit in one answer together.
    my $cluster = Cairn::Cluster->new(nodes => 4, timeout => '60s', args => [qw(--partitions 16)]);
    my $files   = Cairn::Mount->new(source => $cluster->endpoints);
    my %values  = (a => 'small', b => $text, c => 'small too', d => substr($text x 7, 0, 8 << 20), e => $text);
    change($files->path("k$_"), $values{$_}) for keys %values;
    change($files->path('over'), "$values{d}x");
    change($files->path('sparse'), $text);
    truncate $files->path('sparse'), 4 << 20 or die "truncate: $!";
    change($files->path('sparse'), 'tail', O_WRONLY | O_APPEND);
    is($files->unmount, 0, 'unmounted');

    my @alpha = released_cairn('0.1.0-alpha', $cluster);
    my @lines = map {"k$_\t$values{$_}\n"} sort keys %values;
    same((run_command([ @alpha, qw(get sparse) ]))[1], pack('a4194304', $text) . 'tail',
        'the alpha gets a value with a hole and a tail');
    same((run_command([ @alpha, qw(mget ka kb kc kd ke) ]))[1], join('', @lines), 'gets values of up to 8 MiB together');
    same((run_command([ @alpha, qw(scan k) ]))[1], join('', @lines), 'scans them');
    same((run_command([ @alpha, qw(scan k --reverse --limit 3) ]))[1], join('', @lines[ 4, 3, 2 ]), 'also in reverse');
    like((run_command([ @alpha, $_, 'over' ]))[2], qr/ERR_VALUE_TOO_LARGE/, "its $_ of a larger value is refused")
        for qw(get mget scan);

    my $other = substr($text, 0, -1) . 'x';
    is((first_txn($cluster, "if ke value $other\nput done 0\n"))[0], 4, 'a condition of 0.1.0 fails if the last byte differs');
    is((first_txn($cluster, "if kc value $text\nput done 0\n"))[0], 4, 'or if the value is a small one');
    like((first_txn($cluster, "if ke value $text\nif ka value other\nput done 0\n"))[2], qr/\bka\b/, 'another one that fails is named');
    is((first_txn($cluster, "if kd value x" . substr($values{d}, 1) . "\nput done 0\n"))[0], 4, 'it fails in a staged transaction too');
    isnt(($cluster->cairn(qw(get done)))[0], 0, 'and nothing is written');
    is((first_txn($cluster, "if ke value $text\nif kd value $values{d}\ndelete kd\n"))[0], 0, 'there, equal values hold');
    $cluster->destroy;
}

my $tree = $node->folder . '/tree';
mkdir $tree or die "$tree: $!";
change("$tree/imported", $text);

# The first has no chunks, and serves no mount of this release. The second has no patches.
for my $version ('0.1.0-alpha', '0.2.0', latest_release()) {
    my $old = node(released_path($version, 'bin/cairnd'));
    is(($old->cairn('import', $tree))[0], 0, "a file is imported into a node of $version");
    same(($old->cairn(qw(get imported)))[1], $text, 'with its bytes');
    if ($version ne '0.1.0-alpha') {
        my @mounts = map { Cairn::Mount->new(source => $old->endpoints) } 1, 2;
        hand_over(@mounts, 'file', "with a node of $version, a file");
        is($_->unmount, 0, 'unmounted') for @mounts;
    }
    $old->destroy;
}

done_testing;
