#!/usr/bin/perl
# Runs the examples of docs/guides/backup.md and docs/guides/restore.md that need neither the
# packages (906_three_machines.t) nor rclone (907_protect.t).
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Examples;
use Cairn::Shell;
use Cairn::Standby qw(must state_of);

my ($cluster, $empty) = map { Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4)]) } 1, 2;
my $shell   = Cairn::Shell->new(CAIRN_ENDPOINTS => $cluster->endpoints);
my $top     = $shell->directory;
my %replace = ('/backup/' => "$top/", '--follow' => '--follow --every 1s');
@replace{ 'sudo cairn restore', '10m' } = ('cairn restore', 2);    # no backup is that old here
my ($backup, $restore) =
    map { Cairn::Examples->new($_, shell => $shell, replace => \%replace) }
    qw(docs/guides/backup.md docs/guides/restore.md);

sub cairn { return must($cluster, @_) }

sub holds {
    my ($target, $prefix, $expected, $name) = @_;
    my $state = state_of($target, $prefix);
    is_deeply({ map { substr($_, length $prefix) => $state->{$_}{value} } keys %$state }, $expected, $name);
}

cairn(qw(user add admin --admin --keep-open --save), "$top/admin.token");
local $ENV{CAIRN_TOKEN_FILE} = "$top/admin.token";
$shell->run("export CAIRN_TOKEN_FILE=$top/admin.token");

# --- Three backups. In each, all values are its number.

for my $number (1 .. 3) {
    cairn('put', $_, $number) for qw(app/mode app/motd users/42 users/420);
    cairn('backup', "$top/cairn");
}
cairn(qw(put app/mode 4));
cairn(qw(del app/motd));

cairn(qw(put app/new 4));
$restore->run('--exact', check => sub {
    holds($cluster, 'app/', { mode => 2, motd => 2 }, 'the deploy is taken back');
    $shell->run($_[0] =~ /^to undo this: (.*)/m);
    holds($cluster, 'app/', { mode => 4, new => 4 }, 'and the printed command returns to it');
});
cairn(qw(del app/new));

$restore->run('--into', check => sub { holds($cluster, 'app-old/', { mode => 2, motd => 2 }, 'a copy') });
$restore->run('--merge --dry-run', check => sub { holds($cluster, 'app/', { mode => 4 }, 'no change') });
$restore->run('--key', check => sub { holds($cluster, 'users/', { 42 => 2, 420 => 3 }, 'one key') });
$restore->run('--missing --dry-run', check => sub {
    like($_[0], qr{^create\s+app/motd$}m, 'the deleted key is listed');
    holds($cluster, 'app/', { mode => 4 }, 'but not restored');
});
$restore->run('--missing', check => sub {
    holds($cluster, 'app/', { mode => 4, motd => 2 }, 'only the deleted key returns');
});

# --- A flipped bit in the middle of one value

cairn(qw(put app/video -), { input => 'x' x 300_000 });
cairn('backup', "$top/cairn");
my ($values) = glob "$top/cairn/000004-*.values";
open my $file, '+<', $values or die "$values: $!";
seek $file, 150_000, 0;
print $file 'y';
close $file or die "$values: $!";

my $endpoints = $empty->endpoints;
$restore->run('--skip-damaged',
    exit  => 1,
    with  => sub { $shell->run("env -u CAIRN_TOKEN_FILE CAIRN_ENDPOINTS=$endpoints $_[0]") },
    check => sub {
        holds($empty, 'app/', { mode => 4, motd => 2 }, 'the other keys are restored');
        like(must($empty, qw(user list)), qr/^admin/m, 'and so are the users');
    });
$restore->done;

# --- Continuous backup

$backup->run('--follow', check => sub {
    wait_until('the first backup', sub { -e "$top/live/000001.keys" });
    cairn(qw(put later/key 5));
    wait_until('a backup of the new key',
        sub { ($empty->cairn(qw(restore --merge --key later/key), "$top/live"))[0] eq '0' });
    holds($empty, 'later/', { key => 5 }, 'a later write is backed up');
});
$backup->run('flock --shared', check => sub {
    must($empty, qw(restore --at 1), "$top/copy", qw(app/ --into copied/));
    is(must($empty, qw(get copied/mode)), cairn(qw(get app/mode)), 'the copy can be restored');
});
$backup->done;
done_testing;
