#!/usr/bin/perl
# Shows that -o notify reports the changes that other clients make while the worker is dead, also if
# the nodes have forgotten them, and that the child which raises events changes nothing when it
# outlives its worker.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Crashes;
use Cairn::Inotify;
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(cairn);

my $cluster = start_cluster(qw(--partitions 256 --watch-bytes 64KiB));
my $other   = plain_mount();
my ($mount, $watcher, $count);

sub state_of { return (read_bytes("/proc/$_[0]/stat") =~ /\) (\w) /)[0] // 'Z' }
sub flood    { cairn('mput', { input => join '', map { sprintf "$_[0]\t%s\n", $_, 'x' x 100 } 1 .. $_[1] }) }

# Waits for these events, in any order, and returns all that came.
sub hear {
    my %left = map { $_ => 1 } @_;
    my @lines;
    while (%left) {
        push @lines, $watcher->line;
        delete $left{ $lines[-1] };
    }
    return join '; ', @lines;
}

sub hear_rest {
    cairn('put', "$count/d/end", 'x');
    return hear('CLOSE_WRITE end');
}

sub with_mount {
    my ($name, $code) = @_;
    ++$count;
    cairn('put', "$count/d/$_", 'old') for qw(same changed gone sub/gone);
    write_bytes($other->path("$count/target"), 'old');
    link $other->path("$count/target"), $other->path("$count/d/linked") or die "link: $!";
    $mount   = Cairn::Crashes->new(options => "notify=$count/d");
    $watcher = Cairn::Inotify->inotifywait($mount->path("$count/d"));
    subtest $name => $code or diag $mount->log_text;
    $watcher->stop;
    is($mount->unmount, 0, 'the mount ends normally');
}

# Makes the changes while the worker stands still, and then kills it.
sub miss_changes {
    my ($more) = @_;
    $mount->script("cat $count/d/gone $count/d/sub/gone");
    hear_rest();
    kill 'STOP', $mount->worker;
    cairn('put', "$count/d/$_", 'new') for qw(changed new implicit/new);
    cairn('del', "$count/d/$_") for qw(gone sub/gone);
    write_bytes($other->path("$count/target"), 'new');
    $more->();
    $mount->crash;
    return hear('CLOSE_WRITE changed', 'CREATE new', 'CREATE,ISDIR implicit', 'DELETE gone', 'DELETE,ISDIR sub', 'CLOSE_WRITE linked');
}

with_mount 'changes during a crash' => sub {
    unlike(miss_changes(sub { }) . hear_rest(), qr/ same(;|$)/, 'are reported, but no unchanged file');
    is($mount->script("cd $count/d; cat changed linked"), 'newnew', 'and can be read');
    $mount->crash;
    unlike(hear_rest(), qr/ (same|gone|changed)(;|$)/, 'the next crash does not repeat them');
};

with_mount 'changes that the nodes have forgotten' => sub {
    my $heard = miss_changes(sub { flood("$count/elsewhere/%d", 60000) });
    like($mount->log_text, qr/watch=names error=ERR_TOO_OLD/, 'the token has expired');
    $heard .= hear('CLOSE_WRITE same') if $heard !~ /CLOSE_WRITE same/;
    pass('every name is reported');
    like(hear_rest(), qr/end\z/, 'and events continue');
};

with_mount 'a child that outlives its worker' => sub {
    for my $round (1 .. 3) {
        my $worker = $mount->worker;
        my $name;
        wait_until('a child that waits', sub {
            kill 'CONT', $worker;
            $name = "busy$round-" . ++our $attempts;
            flood("$count/d/$name-%d", 30);
            kill 'STOP', $worker;
            wait_until('the worker to stop', sub { state_of($worker) eq 'T' });
            my ($child) = map { split ' ', read_bytes($_) =~ s/^error.*//r } glob "/proc/$worker/task/*/children";
            return $child && wait_until('the child to wait', sub { state_of($child) =~ /[SDZ]/ && state_of($child) }) ne 'Z';
        }, 120);
        $mount->crash;
        hear(map {"CLOSE_WRITE $name-$_"} 1 .. 30);
        is($mount->script("cat $count/d/$name-* | wc -c; touch $count/free"), "3000\n", "round $round: no event or file is lost, and the mount is not stopped");
    }
};

with_mount 'a stopped mount' => sub {
    my $writer = new_shell($mount->root);
    $writer->("exec 3>$count/unlinked; rm $count/unlinked");
    $mount->crash;
    is($writer->("echo >&3; touch $count/free"), "EIO\nEIO", 'refuses changes');
    cairn(@$_) for [ put => "$count/d/new", 'x' ], [ del => "$count/d/gone" ];
    ok(hear('CREATE new', 'CLOSE_WRITE new', 'DELETE gone'), 'but raises events');
    $writer->();
};

done_testing;
