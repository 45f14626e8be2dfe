#!/usr/bin/perl
# Shows that `cairnd recover` without --accept-loss changes no file, in the data of every release and
# with each kind of damage, and that it prints what the following run with that option prints.
# That run then makes a new cluster of the same data.
#
# Tier: slow
use strict;
use warnings;
use lib 't/released';
use File::Find qw(find);
use File::Path qw(remove_tree);
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(bin data_root run_command);
use Cairn::Upgrade qw(checksums latest_release releases);
use Released qw(check_same recording slurp);

Released::take_ports();

sub unpack_release {
    my ($version, $kind) = @_;
    my $folder = tempdir('cairn-released-XXXXXX', DIR => data_root(), CLEANUP => 1);
    system('tar', '-C', $folder, '-xJSf', recording($version) . "/$kind.tar.xz") == 0
        or die "$version: tar failed";
    return $folder;
}

# Returns the checksum, inode, mode, owner, size and times of change of each file and directory.
sub describe {
    my @directories = @_;
    my %files       = map { %{ checksums($_) } } @directories;
    my $add         = sub { $files{$_} .= join ' ', '', (lstat)[ 1 .. 5, 7, 9, 10 ] };
    find({ no_chdir => 1, wanted => $add }, @directories);
    return \%files;
}

# Returns the exit code, the report and the messages as one text, without what must differ.
sub recover {
    my ($exit, $out, $err) = run_command([ bin('cairnd'), 'recover', @_ ]);
    $out =~ s/\n(?:Nothing was changed|This is a new cluster now)\..*//s;
    $err =~ s/\d{4}-\d\d-\d\dT[\d:.]+Z//g;
    return "$exit\n$out$err";
}

sub check_dry_run {
    my ($what, $expected, @directories) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    my $before = describe(@directories);
    my $report = recover(@directories);
    like($report, $expected, "$what: a dry run");
    is_deeply(describe(@directories), $before, 'changes nothing');
    return $report;
}

sub check_both_runs {
    my ($what, $expected, @directories) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    my $report = check_dry_run(@_);
    is(recover('--accept-loss', @directories), $report, 'and the real run reports the same');
}

sub overwrite {
    my ($path, $offset, $bytes) = @_;
    open my $file, '+<:raw', $path or die "$path: $!";
    seek $file, $offset, 0;
    print $file $bytes;
    close $file or die "$path: $!";
}

# Changes the first byte of each occurrence of the text in a node's store.
sub spoil_store {
    my ($node, $text) = @_;
    my $bytes = slurp("$node/store/data.mdb");
    $bytes =~ s/\Q$text/'l' . substr $text, 1/ge or die "$node: the store has no $text";
    overwrite("$node/store/data.mdb", 0, $bytes);
}

sub create {
    my ($path) = @_;
    open my $file, '>', $path or die "$path: $!";
}

my $SUCCESS = qr/\A0\nleft: /;

for my $version (releases()) {
    my $folder = unpack_release($version, 'killed');
    check_both_runs("$version, two survivors", $SUCCESS, map {"$folder/n$_"} 1, 2);
    check_both_runs("$version, a sole survivor", $SUCCESS, "$folder/n3");

    my $cluster = Released::cluster('killed', $folder);
    $cluster->start($_) for 1, 2;
    $cluster->wait_ready;

    # The check of references that follows a recovery records its result in a key.
    my $keys = Released::digest($cluster) =~ s{^\.cairn-locks/broken/ .*\n}{}mr;
    check_same($keys, slurp(recording($version) . '/killed.keys'), 'the new cluster has all keys');
    $cluster->destroy;
    remove_tree($folder);
}

for my $survivors ([2], [3], [ 2, 3 ]) {
    my $folder = unpack_release('0.1.0-alpha', 'damaged');
    check_both_runs("flipped bits, with @$survivors", qr/\A[01]\n/, map {"$folder/n$_"} @$survivors);
    remove_tree($folder);
}

# Each row has the damage, what a run with only that node prints, and how to cause the damage.
my @damages = (
    [ 'a store without a head', qr{/n1/store: MDB_INVALID.*empty store}, sub { overwrite("$_/store/data.mdb", 0, 'x' x 8192) } ],
    [ 'a damaged identity of the store', qr{/n1/store: not a Cairn store}, sub { spoil_store($_, 'CAIRNSTO') } ],
    [ 'a condemned store', qr{/n1/store: the store is marked as damaged}, sub { create("$_/store/condemned") } ],
    [ 'a store without its meta database', qr/the store is damaged on n1|are damaged/, sub { spoil_store($_, 'meta') } ],
    [ 'an empty store file', qr/\A[01]\n/, sub { create("$_/store/data.mdb") } ],
    [ 'a missing store', qr/\A[01]\n/, sub { remove_tree("$_/store") } ],
    [ 'lost log records', qr/\A1\n.*could not start alone/s, sub { overwrite($_, 8192, "\xff" x 16384) for glob "$_/log/*.log" } ],
    [ 'a missing log', qr/\A[01]\n/, sub { remove_tree("$_/log") } ],
    [   'leftovers and no lock file', $SUCCESS,
        sub {
            my $node = $_;
            create("$node/$_") for qw(log/00000000000000ff.spare store/compact.mdb topology.new);
            unlink "$node/lock", "$node/starts";
        }
    ],
);
for my $row (@damages) {
    my ($what, $expected, $damage) = @$row;
    for my $survivors ([1], [ 1, 2 ]) {
        my $folder = unpack_release(latest_release(), 'killed');
        $damage->() for "$folder/n1";
        check_both_runs("$what, with @$survivors", @$survivors == 1 ? $expected : qr/\A[01]\n/,
            map {"$folder/n$_"} @$survivors);
        remove_tree($folder);
    }
}

# The only replica of a partition drops a last batch that is unreadable.
{
    my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 1 --flush-idle-ms 3600000)]);
    my $node    = $cluster->folder(1);
    is(($cluster->cairn('put', 'last', 'the last write' x 2000))[0], 0, 'a single node takes a write');
    like(recover($node), qr/\A1\n.*\Q$node\E is in use/, 'a dry run is refused while it runs');
    $cluster->kill9(1);
    my ($segment) = grep { index(slurp($_), 'the last write') >= 0 } glob "$node/log/*.log";
    my $offset = index slurp($segment), 'the last write';
    overwrite($segment, $offset - $offset % 4096, "\xff" x 4096);
    check_dry_run('an unreadable end of the log', qr/\A0\n.*log_tail_unreadable/s, $node);
    check_both_runs('once more', qr/\A0\n.*log_tail_unreadable/s, $node);
}

done_testing;
