#!/usr/bin/perl
# With -o notify, inotifywait, Node's fs.watch and Python's watchdog notice each change that another
# host makes, and their first read after the event sees it. NOTIFY_CHANGES=1000 sets the number of
# changes. A latency runs from the return of the writer's call to the end of the watcher's read.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Inotify;
use Cairn::Mount qw(write_bytes);
use Cairn::Timing qw(timing_ok);
use List::Util qw(max);
use Test::More;
use Time::HiRes qw(time);

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my $files   = max(1, int(($ENV{NOTIFY_CHANGES} // 40) / 4));
my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', 16]);
my ($here, $there) = map { Cairn::Mount->new(source => $cluster->endpoints, options => 'notify,timeout=30s') } 1, 2;
mkdir $there->path($_) or die "mkdir: $!" for 'd', 'tmp';

# Each prints the name, the contents and the time.
my %programs = (
    inotifywait => [ 'sh', '-c', 'inotifywait -m -e create,modify,delete --format %f "$1" | perl -MTime::HiRes=time -lne "$2" - "$1"', 'sh', $here->path('d'), <<'END' ],
BEGIN { $| = 1; $directory = pop }
my $file;
print "$_ ", (open($file, '<', "$directory/$_") ? scalar readline $file : 'absent'), ' ', time;
END
    'fs.watch' => [ 'node', '-e', <<'END', $here->path('d') ],
const fs = require('fs'), directory = process.argv[1];
fs.watch(directory, (kind, name) => {
    let text = 'absent';
    try { text = fs.readFileSync(`${directory}/${name}`, 'utf8'); } catch (error) { if (error.code != 'ENOENT') throw error; }
    console.log(name, text, Date.now() / 1000);
});
console.log('Watches established.');
END
    watchdog => [ '/usr/bin/python3', '-u', '-c', <<'END', $here->path('d') ],
import os, sys, time
from watchdog.events import FileSystemEventHandler
from watchdog.observers import Observer
class Handler(FileSystemEventHandler):
    def on_any_event(self, event):
        if not event.is_directory and event.event_type in ("created", "modified", "deleted"):
            try:
                with open(event.src_path) as file:
                    text = file.read()
            except FileNotFoundError:
                text = "absent"
            print(os.path.basename(event.src_path), text, time.time())
observer = Observer()
observer.schedule(Handler(), sys.argv[1])
observer.start()
print("Watches established.")
observer.join()
END
);
my %watchers = map { $_ => Cairn::Inotify->new(@{ $programs{$_} }) } keys %programs;

my @changes = (
    [ created   => sub { write_bytes($there->path('d', $_[0]), $_[1]) eq 1 } ],
    [ rewritten => sub { write_bytes($there->path('d', $_[0]), $_[1]) eq 1 } ],
    [ replaced  => sub { write_bytes($there->path('tmp/new'), $_[1]) eq 1 && rename $there->path('tmp/new'), $there->path('d', $_[0]) } ],
    [ deleted   => sub { unlink $there->path('d', $_[0]) } ],
);
my %latencies;
for (@changes) {
    my ($kind, $change) = @$_;
    my %wrong;
    # The last name comes after all events of the others, so that none is left for the next kind.
    for my $name ((map {"f$_"} 1 .. $files), "end-$kind") {
        my $is_end = $name =~ /^end/;
        my $text   = $kind eq 'deleted' && !$is_end ? 'absent' : "$kind-$name";
        ($is_end ? $changes[0][1] : $change)->($name, $text) or die "$kind $name: $!";
        my $changed = time;
        for my $program (sort keys %watchers) {
            my ($read, $when) = $watchers{$program}->until(qr/^$name /) =~ /(\S*) (\S+)$/;
            push @{ $wrong{$program} }, "$name: $read" if $read ne $text;
            push @{ $latencies{$program} }, max(0, 1000 * ($when - $changed)) unless $is_end;
        }
    }
    is_deeply($wrong{$_} // [], [], "$_ notices $files $kind files, and reads the change") for sort keys %watchers;
}
for my $program (sort keys %latencies) {
    my @ms = sort { $a <=> $b } @{ $latencies{$program} };
    note sprintf '%s: %d changes, median %.1f ms, 99%% %.1f ms, slowest %.1f ms', $program, scalar @ms, @ms[ @ms / 2, 0.99 * $#ms, -1 ];
    timing_ok($ms[-1], '<', 100, "$program has read each change within 100 ms");
}
$_->stop for values %watchers;
is($_->unmount, 0, 'the mount ends') for $here, $there;
done_testing;
