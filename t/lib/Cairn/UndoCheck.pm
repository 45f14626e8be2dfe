package Cairn::UndoCheck;

# The undo checker. In each seed, two users work with git, SQLite and plain files on a mount, and one
# of them makes a mistake. The checker then pastes into sh the commands that Cairn prints for going
# back, and those that these print in turn. Meanwhile, the history may be trimmed.
#
#   for my $result (check_seeds(1 .. 10)) { print $result->{story} if $result->{fault} }
#
# A seed ends at its first *fault*, which has the form "RULE: COMMAND". The rules are:
#
#   git, sqlite  After each command, `git fsck` and SQLite's integrity check pass.
#   whole        A command that succeeds has restored all that it promised.
#   spared       It has changed nothing else, apart from listed conflicts that it was to overwrite.
#   refusal      A command that fails has changed nothing, and the story gives it a reason to fail.
#   way back     One of an undo's printed ways back works, even after the history was trimmed.
#   advice       Cairn prints the command that the situation calls for, and none that is unknown here.
#
# In UndoCheck/, Story.pm chooses what happens, Site.pm runs and records it, Paste.pm follows what
# Cairn prints, and Promise.pm computes what each command must do. Renames across the prefix, hard
# links and extended attributes are left to 334_undo_random.t and 355_undo_round_trip.t.
#
# All seeds share one node and one mount, which has a cluster user. Each seed has its own process,
# prefix and rule, so it tells the same story alone. The clock still decides where a trim cuts, and how
# the log groups changes. The caller must be root, and must have called Cairn::Mount::hide_others,
# because `cairn run` contacts every mount.
use strict;
use warnings;
use Exporter 'import';
use File::Temp qw(tempdir);
use POSIX ();
use Storable qw(retrieve store);
use Cairn::Cluster qw(bin);
use Cairn::Git;
use Cairn::Mount;
use Cairn::Past;
use Cairn::Seed;
use Cairn::Short qw(must_run);
use Cairn::UndoCheck::Site;
use Cairn::UndoCheck::Story;

our @EXPORT = qw(check_seeds);

my $SEEDS_AT_ONCE = 4;    # a seed mostly waits, for a trim or in a pause

# Returns { seed, fault, story, counts } for each seed. It runs the programs of BUILD.
sub check_seeds {
    my (@seeds) = @_;
    my $home  = tempdir('cairn-undo-XXXXXX', DIR => '/tmp', CLEANUP => 1);
    my $mount = start($home);
    my %is_running;
    for my $seed (@seeds) {
        delete $is_running{ wait() } while keys %is_running >= $SEEDS_AT_ONCE;
        my $pid = fork // die "fork: $!";
        POSIX::_exit(eval { store(check_seed($seed, $mount), "$home/result$seed") } ? 0 : 1) if $pid == 0;
        $is_running{$pid} = 1;
    }
    waitpid $_, 0 for keys %is_running;
    $mount->unmount eq '0' or die $mount->log_text;
    return map { retrieve("$home/result$_") } @seeds;
}

sub start {
    my ($home) = @_;
    my $cluster = start_cluster(nodes => 1, args => [qw(--partitions 4)]);
    cairn(qw(user add team --admin --save), "$home/token");
    @ENV{qw(CAIRN_TOKEN_FILE CAIRN_ENDPOINTS)} = ("$home/token", $cluster->endpoints);
    my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => "timeout=60s,allow_other,credentials=$home/token");

    # The two users may have no access to the build directory.
    must_run([ 'install', bin('cairn'), $home ]);
    $ENV{PATH} = "$home:$ENV{PATH}";
    isolate_git($home);
    must_run([ qw(git config --global), @$_ ]) for [qw(safe.directory *)], [qw(maintenance.auto false)], [qw(gc.autoDetach false)];
    chmod 0755, $home, "$home/.gitconfig", $mount->path('..');
    @ENV{qw(GIT_AUTHOR_DATE GIT_COMMITTER_DATE)} = ('2026-01-01T00:00:00Z') x 2;
    return $mount;
}

sub check_seed {
    my ($seed, $mount) = @_;
    srand $seed * 2654435761;    # neighbouring seeds would begin with similar choices
    my $site  = Cairn::UndoCheck::Site->new($mount->root, "s$seed");
    my $fault = eval { tell_story($site); '' } // $@;
    $site->remove;
    return { seed => $seed, fault => $fault =~ s/\n.*//sr, story => $site->story . $fault, counts => $site->counts };
}

1;
