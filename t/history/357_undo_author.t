#!/usr/bin/perl
# Shows that `undo --by` takes back one author's edits, renames and deletes in a git tree, while
# another author keeps saving files in the same directories and appending to a log.
#
# UNDO_FILES=10000 sets the number of files.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use POSIX qw(_exit);
use Time::HiRes qw(sleep time);
use Fcntl qw(O_WRONLY O_APPEND O_CREAT);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Past;
use Cairn::Short qw(must_run);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
plan skip_all => 'needs git' if (run_command([qw(which git)]))[0] ne '0';

my $directories = ($ENV{UNDO_FILES} // 200) / 20;
my $cluster = start_cluster(nodes => 1);
my $folder = tempdir(CLEANUP => 1);
cairn(qw(user add root --admin --keep-open --save), "$folder/root");
$ENV{CAIRN_TOKEN_FILE} = "$folder/root";
cairn(qw(user add), $_, qw(--read w/ --write w/ --save), "$folder/$_") for qw(script bob);
cairn(qw(history keep w/ --for 1h));
my ($script, $bob) = map {
    Cairn::Mount->new(source => $cluster->endpoints . '/w', options => "timeout=30s,credentials=$folder/$_")
} qw(script bob);
@ENV{qw(HOME GIT_CONFIG_NOSYSTEM GIT_DIR)} = ($folder, 1, "$folder/git");

sub git {
    return must_run([ qw(git -c user.name=bob -c user.email=bob@example.org -C), $bob->root, '--work-tree=.', @_ ], timeout => 600);
}

for my $directory (1 .. $directories) {
    mkdir $bob->path("d$directory") or die "mkdir: $!";
    write_bytes($bob->path("d$directory/f$_"), "$directory $_\n") for 1 .. 20;
}
git(@$_) for [qw(init -q --template=)], [qw(add .)], [qw(commit -qm first)];
my $point = last_transaction('w/');

# Bob saves as an editor does. He leaves d1 alone, because the script renames it.
my $writer = fork // die "fork: $!";
if ($writer == 0) {
    my ($count, $parent) = (0, getppid);
    while (!-e "$folder/stop" && getppid == $parent) {
        my $directory = $bob->path('d' . (2 + $count++ % ($directories - 1)));
        eval {
            write_bytes("$directory/bob.tmp", $count);
            rename "$directory/bob.tmp", "$directory/bob" or die "rename: $!";
            write_bytes($bob->path('log'), "$count\n", O_WRONLY | O_APPEND | O_CREAT);
            1;
        } or warn($@), _exit(1);
        sleep 0.01;
    }
    write_bytes("$folder/count", $count);
    _exit(0);
}
wait_until('Bob to start', sub { -s $script->path('log') });

for my $directory (map { $script->path("d$_") } 1 .. $directories) {
    write_bytes("$directory/$_", "ruined\n") for qw(f1 f2 f3 f4 new);
    rename "$directory/f$_", "$directory/moved$_" or die "rename: $!" for 4 .. 8;
    unlink "$directory/f$_" or die "unlink: $!" for 9 .. 14;
}
rename $script->path('d1'), $script->path('renamed') or die "rename: $!";
write_bytes($bob->path('d2/f1'), "Bob's\n");

my @undo = (qw(undo w/ --by script --to), $point);
my ($exit, $out) = attempt(@undo, { timeout => 600 });
like("$exit $out", qr{\A4 undoing .*\nconflict +w/d2/f1 +changed by bob .*\n\z}, 'the file that both changed is named');
my $start = time;
my $report = json(@undo, '--skip-conflicts', { timeout => 600 });
note sprintf '%d keys in %.2f s', scalar @{ $report->{changes} }, time - $start;
is(keys_of($report->{conflicts}), 'w/d2/f1', 'and is the only one that is skipped');

write_bytes("$folder/stop", '');
waitpid $writer, 0;
is($?, 0, "none of Bob's writes has failed");
my $count = read_bytes("$folder/count");
my %saved = map { 'd' . (2 + ($_ - 1) % ($directories - 1)) . '/bob' => $_ } 1 .. $count;
is_deeply([ sort split /\n/, git(qw(status --porcelain -uall)) ], [ sort ' M d2/f1', map { "?? $_" } 'log', keys %saved ],
    "git sees only Bob's changes");
is_deeply({ map { $_ => read_bytes($script->path($_)) } 'd2/f1', 'log', keys %saved },
    { %saved, 'd2/f1' => "Bob's\n", log => join '', map { "$_\n" } 1 .. $count }, 'and all of those');
ok(!-e $bob->path('renamed'), 'the renamed directory is gone');
is($_->unmount, 0, 'unmounted') for $script, $bob;
done_testing;
