package Cairn::Upgrade;

# Finds the programs of the latest release, and has helpers for the tests of feature levels. Most of
# those take a Cairn::Cluster first.
use strict;
use warnings;
use Cwd qw(abs_path);
use Exporter 'import';
use File::Find;
use File::Temp qw(tempdir);
use IO::Handle;
use List::Util qw(max);
use Cairn::Json qw(decode_json);
use Test::More;
use Cairn::Bytes qw(file_digest);
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(json_of);
use Cairn::Releases qw(latest_release release_of releases);

our @EXPORT_OK = qw(latest_release release_of releases released_build released_level released_path
    recorded_backup checksums counters_of level_of wait_level start_refused store_format rechunk);

# Returns the build directory of the latest release (mk/released.mk), or a path in it. Without the
# git history it does not exist, and the caller skips the checks that need it.
sub released_path {
    my $commit = release_of(latest_release())->{commit};
    return join '/', abs_path($ENV{BUILD} // 'build'), "released/$commit/build", @_;
}

# Returns the build directory of the latest release, or skips the whole test.
sub released_build {
    my $build = released_path();
    plan skip_all => latest_release() . ' is not built, because the git history is missing'
        if !-x "$build/bin/cairnd";
    return $build;
}

# Returns the feature level of the latest release, which is the lowest that this build runs at.
sub released_level { return release_of(latest_release())->{level} }

# Unpacks the backup that is recorded for a release (t/released/README.md), and returns its
# directory.
sub recorded_backup {
    my $commit  = release_of(@_)->{commit};
    my $scratch = tempdir(CLEANUP => 1);
    system('tar', '-C', $scratch, '-xJf', "t/released/$commit/backup.tar.xz") == 0 or die 'tar failed';
    return "$scratch/backup";
}

sub counters_of { return decode_json($_[0]->node_status($_[1]))->{counters} }

sub level_of { return json_of($_[0], qw(topology show))->{feature_level} }

# Waits until every running node uses this level.
sub wait_level {
    my ($cluster, $level) = @_;
    $cluster->wait_log($_, qr/event=feature_level now=$level /, 60)
        for grep { $cluster->pid($_) } $cluster->nodes;
}

# Rewrites one byte in each MiB of a large file on a mount, for at most that many rounds. Returns
# whether the mount has rechunked the file, whose chunks are then too small for chunk files.
sub rechunk {
    my ($cluster, $path, $rounds) = @_;
    my $logged = sub { $cluster->wait_caught_up(1); counters_of($cluster, 1)->{log_chunk_files} };
    my $is_rechunked = 0;
    open my $file, '+<:raw', $path or die "$path: $!";
    while (!$is_rechunked && $rounds-- > 0) {
        my $before = $logged->();
        for (my $at = 0; $at < -s $file; $at += 1 << 20) {
            sysseek $file, $at, 0 and sysread $file, my $byte, 1 or die "$path: $!";
            sysseek $file, $at, 0 and syswrite $file, $byte or die "$path: $!";
        }
        $file->sync or die "$path: $!";
        $is_rechunked = $logged->() == $before;
    }
    close $file or die "$path: $!";
    return $is_rechunked;
}

# Returns the checksums of a directory's files. LMDB's lock file holds no data.
sub checksums {
    my ($directory) = @_;
    my %sums;
    my $add = sub {
        $sums{$_} = file_digest($_) if -f && !m{/lock\.mdb$};
    };
    find({ no_chdir => 1, wanted => $add }, $directory);
    return \%sums;
}

# Returns the format number of a data directory's store (src/store/store_identity.c). LMDB's free
# pages may still have lower ones.
sub store_format {
    my ($directory) = @_;
    open my $file, '<:raw', "$directory/store/data.mdb" or die "$directory: $!";
    my $bytes = do { local $/; <$file> };
    return max(map {ord} $bytes =~ /CAIRNSTO(.)\0\0\0/gs) // die "$directory: the store has no identity";
}

# Starts a node with these options. Checks that it exits with 1, logs the reason, and leaves its
# data directory as it was.
sub start_refused {
    my ($cluster, $n, $reason, @options) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    my $before = checksums($cluster->folder($n));
    my $logged = length $cluster->log_text($n);
    $cluster->start($n, @options);
    is($cluster->reap($n, 60), 1, "n$n refuses to start");
    like(substr($cluster->log_text($n), $logged), $reason, 'and says why');
    is_deeply(checksums($cluster->folder($n)), $before, 'and changes no byte');
}

1;
