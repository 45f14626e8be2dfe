#!/usr/bin/perl
# Shows the snapshot that `cairn undo --to` and `cairn restore --exact` take where no rule keeps the
# keys: when it is taken and removed, and what happens if it is refused.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin run_command);
use Cairn::Past;
use Cairn::Short qw(must_run);

my $cluster = start_cluster(nodes => 1, standalone => 1, args => [qw(--partitions 4)]);
my $program = bin('cairn') . ' --timeout 30s --endpoints ' . $cluster->endpoints;
my $folder  = $cluster->folder;

sub automatic { return grep { /^before-\w+-\d/ } map { $_->{name} } @{ json(qw(snapshot list)) } }

# Gives a shell the command that follows these words in a command's output.
sub follow {
    my ($said, $words) = @_;
    my ($command) = $said =~ /\Q$words\E: cairn (.*)/ or die "no '$words' in: $said";
    return must_run([ qw(bash -c), "$program $command" ]);
}

cairn(qw(put up/a 1));
cairn(qw(snapshot create before-undo --for 1d));
my @undo = qw(undo --to before-undo);
unlike(cairn(@undo, 'up/'), qr/snapshot/, 'an undo that changes nothing');
cairn(qw(put up/new precious));
cairn(@undo, qw(up/ --dry-run));
is(scalar automatic(), 0, 'and a dry run leave no snapshot');

my ($exit, $said, $err) = attempt(@undo, 'up/');
is("$exit $err" . contents('up/'), '0 up/a=1', 'an undo deletes a newer key');
like(cairn(qw(snapshot list)), qr{^before-undo-\d.* up/ .*(expires|until)}m, 'but takes a snapshot that expires');
my $back = follow(cairn(@undo, 'up/'), 'to undo the earlier runs too');
is(contents('up/'), 'up/a=1 up/new=precious', 'which a repetition names');
follow($_, 'to remove it sooner') for $said, $back;
is(scalar automatic(), 0, 'the printed commands remove the snapshots');

for my $words ([ '--', "it's a/key" ], [qw(--prefix -- part)], [qw(-- -dash/)], [qw(-- /root/)]) {
    my $key = $words->[-1] =~ /key/ ? $words->[-1] : "$words->[-1]x";
    cairn(qw(put --), $key, 'new');
    $said = cairn(@undo, @$words);
    is((attempt(qw(get --), $key))[0], 3, "undo @$words");
    follow($said, 'to undo this');
    is(cairn(qw(get --), $key), 'new', 'is taken back');
}

cairn(qw(history keep ruled/ --for 1h));
cairn(qw(history keep partly/ --for 1h --exclude *.o));
cairn('put', "$_/a.o", 1) for qw(ruled partly);
like(cairn(@undo, 'ruled/'), qr/changed 1 key\nto undo this: cairn undo --cluster \w{8} --endpoints \S+ \w+-\d+\n\z/, 'a rule needs no snapshot');
follow(cairn(@undo, 'partly/'), 'to undo this');
is(contents('partly/'), 'partly/a.o=1', 'unless it has exclusions');

my @names = map { cairn(qw(put up/a), "round $_"); json(@undo, 'up/')->{snapshot} } 1 .. 22;
is(scalar automatic(), 20, 'a user has at most 20 such snapshots');
is(cairn(qw(get up/a --at), $names[ $_ - 1 ]), "round $_", "that of run $_ is among them") for 1, 22;

# A snapshot needs the right to write the whole prefix.
cairn('backup', "$folder/backup");
cairn(qw(user add root --admin --keep-open --save), "$folder/root");
cairn(qw(user add bob --raw-prefix --read up/ --write up/b --save), "$folder/bob", '--token-file', "$folder/root");
local $ENV{CAIRN_TOKEN_FILE} = "$folder/bob";
my @exact = (qw(restore --exact), "$folder/backup", 'up/');

sub answer {
    return join ' ', run_command([ qw(script -qec), "$program @undo up/", '/dev/null' ], input => "$_[0]\n");
}

cairn(qw(put up/b 1));
like(join(' ', attempt(@exact)), qr/\A1 .*--force/s, 'without a snapshot, a restore refuses');
like(answer('n'), qr{\A1 .*\[y/N\]}s, 'and an undo asks on a terminal');
is(contents('up/b'), 'up/b=1', 'nothing has changed');
for my $run (sub { answer('y') }, sub { join ' ', attempt(@undo, 'up/') }, sub { join ' ', attempt(@exact, '--force') }) {
    cairn(qw(put up/b 1));
    like($run->(), qr/\A0 (?!.*to undo this).*warning: .*cannot be undone/s, 'a yes, a script and --force get a warning');
    is(contents('up/b'), '', 'and go on');
}
done_testing;
