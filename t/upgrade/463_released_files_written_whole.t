#!/usr/bin/perl
# The mount stores a file of 1 to 8 MiB in chunks if it is written whole. Shows that this mount and
# that of the latest release can use each other's files, and that the release's commands and
# extension can use this mount's. The mount and `cairn import` also work with a node of that
# release.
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
use Cairn::Upgrade qw(released_build);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
my $released = released_build();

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

my @cairn = ("$released/bin/cairn", '--endpoints', $node->endpoints, qw(--timeout 60s));
same(must_run([ @cairn, qw(get file) ]), $text, 'the released get');
same(must_run([ @cairn, qw(scan file) ]), "file\t$text\n", 'scan');
same(must_run([ @cairn, qw(watch file --initial --limit 1) ]), "present\tfile\t$text\n", 'watch');
is((run_command([ @cairn, 'txn' ], input => "if file value $text\nput other 1\n"))[0], 0,
    'a condition on the value holds');

my $old_mount = Cairn::Mount->new(source => $node->endpoints, program => "$released/bin/cairn-fuse");
hand_over($mount, $old_mount, 'new', 'by the released mount, a file');
hand_over($old_mount, $mount, 'old', 'a file from the released mount');
is($old_mount->unmount, 0, 'unmounted');

{
    local $ENV{BUILD} = $released;
    my $postgres = Cairn::Postgres->new(endpoints => $node->endpoints, options => "timeout '60s', commit_timeout '60s'");
    is(sql("SELECT md5(value) FROM kv WHERE key = 'file'"), md5_hex($text), 'the released extension reads the file');
    is(sql("UPDATE kv SET key = 'row' WHERE key = 'file'"), '', 'changes its key');
    same(read_bytes($mount->path('row')), $text, 'and keeps its bytes');
}
is($mount->unmount, 0, 'unmounted');

my $tree = $node->folder . '/tree';
mkdir $tree or die "$tree: $!";
change("$tree/imported", $text);

my $old_node = node("$released/bin/cairnd");
is(($old_node->cairn('import', $tree))[0], 0, 'a file is imported into a released node');
same(($old_node->cairn(qw(get imported)))[1], $text, 'with its bytes');
my @mounts = map { Cairn::Mount->new(source => $old_node->endpoints) } 1, 2;
hand_over(@mounts, 'file', 'with a released node, a file');
is($_->unmount, 0, 'unmounted') for @mounts;

done_testing;
