#!/usr/bin/perl
# Shows that the undo commands which Cairn prints select a user and a claim together. Two uids share
# a mount, and one of them also uses the mount of another user.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Mount;
use Cairn::Past;
use Cairn::Typed;

my $cluster = start_cluster(nodes => 1, standalone => 1, args => [qw(--partitions 4)]);
my $folder = $cluster->folder;
cairn(qw(user add team --admin --keep-open --save), "$folder/team");
$ENV{CAIRN_TOKEN_FILE} = "$folder/team";
cairn(qw(user add guest --read app/ --write app/ --save), "$folder/guest");
cairn(qw(history keep app/ --for 1d));
my ($ANN, $BOB) = map {"setpriv --reuid $_ --regid $_ --clear-groups"} 1000, 1001;

my @mounts = map {
    Cairn::Mount->new(source => $cluster->endpoints . '/app', options => "allow_other,timeout=60s,credentials=$folder/$_")
} qw(team guest);
my ($team, $guest) = map { $_->path('work') } @mounts;
typed('/', "mkdir -m 777 $team; cd $team; for n in 1 2 3; do echo \$n >\$n.txt; done");
typed($team,  "$ANN rm -f *.txt; $BOB sh -c 'echo work >bob'");
typed($guest, "$ANN sh -c 'for n in \$(seq 20); do echo \$n >guest; done'");

my $newest = json('log', 'app/work/', qw(--by team/uid:1000 --limit 2));
is(join(' ', map {"$_->{user}/$_->{claim}"} @$newest), 'team/uid:1000 team/uid:1000', 'a limit counts only that author');
is(keys_of(json(qw(undo -n --last), 'app/work/', qw(--by team/uid:1000))->{changes}), 'app/work/3.txt', '--last finds the author');
is_deeply(json('log', 'app/work/', '--by', $_), [], "$_ has changed nothing") for qw(guest/uid:1001 team/), 'u' x 63 . '/k:' . 'c' x 94;
like(typed($team, 'cairn log . --by taem/uid:1001'), qr{did you mean "team/uid:1001"}, 'a mistyped user');

my $log = typed($team, 'cairn log .');
like($log, qr{--by team/uid:1000$}m, 'the log names both');
pasted($team, $log =~ s/.*--by guest.*//gr, 'to undo');
is(typed($team, 'echo *'), "1.txt 2.txt 3.txt bob guest\n", "its command spares the others' files");

typed($team, "mkdir -m 777 d; touch d/a d/b d/done; $BOB rm -f d/done; $ANN rm -rf d; cairn undo --last ./d");
is(typed($team, 'echo d/*'), "d/a d/b\n", "--last does not return what another uid has deleted");
$_->unmount for @mounts;
done_testing;
