#!/usr/bin/perl
# Local users and the past: what the old mode or the present mode forbids cannot be read, and each
# write carries the uid of the process that caused it. Root reads every path first, so that the
# kernel and the mount have cached what they can.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(read_bytes);
use Test::More;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my ($ANN, $BOB) = (1001, 1002);
my $cluster = Cairn::Cluster->new(nodes => 1, args => ['--partitions', 16]);
is(($cluster->cairn(qw(history keep top/ --for 1h)))[0], 0, 'history is kept');
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'allow_other,timeout=30s');
chmod 0755, $mount->{folder};
my $top = $mount->path('top');

# Runs a script in $top as a user. Returns what it prints, or "denied".
sub as {
    my ($uid, $script) = @_;
    my (undef, $out, $err) = run_command(['setpriv', "--reuid=$uid", "--regid=$uid", '--clear-groups',
        'env', 'LC_ALL=C', 'sh', '-ec', "cd $top; $script"]);
    return $err =~ /Permission denied/ ? 'denied' : $out . $err;
}

mkdir $top;
chmod 0777, $top;
is(as($ANN, <<'END'), '', 'Ann makes directories and a snapshot, and then changes their modes');
mkdir -p open closed/sub opened/sub; chmod 700 opened
for f in open/f open/closed open/opened closed/sub/f opened/sub/f; do printf secret >$f; done
chmod 600 open/opened
mkdir .cairn-snap/s
chmod 700 closed; chmod 755 opened; chmod 600 open/closed; chmod 644 open/opened
printf public >opened/sub/f
END

my ($secret) = grep { read_bytes($_) eq 'secret' } glob "$top/opened/sub/.cairn-history/f/*";
is(as($BOB, 'cat .cairn-snap/s/open/f'), 'secret', 'Bob reads what he could read then and can read now');
is(as($BOB, 'cd opened/sub/.cairn-history/f; cat $(ls | tail -1)'), 'public', 'also as a version');
for (
    ['cat .cairn-snap/s/open/opened',        'a file that was private'],
    ['cat .cairn-snap/s/open/closed',        'a file that is private now'],
    ['cat .cairn-snap/s/opened/sub/f',       'a directory that was private'],
    ['cat opened/sub/.cairn-snap/s/f',       'the same from a subdirectory'],
    ["cat $secret",                          'the same as a version'],
    ['cat .cairn-snap/s/closed/sub/f',       'a directory that is private now'],
    ['stat -c %s .cairn-snap/s/closed/sub/f', 'attributes in it'],
    ['ls .cairn-snap/s/closed',              'its names'],
    ['ls open/.cairn-history',               'the names of all times'],
) {
    my ($script, $what) = @$_;
    my $seen = as(0, $script);
    is(as($ANN, $script), $seen, "$what: the owner sees what root sees");
    is(as($BOB, $script), 'denied', 'and another user is refused');
}

is(as($BOB, 'mkdir open/.cairn-snap/his'), 'denied', 'a snapshot needs write permission');
is(as($ANN, 'mkdir open/.cairn-snap/hers'), '', 'which the owner has');
is(as($BOB, 'rmdir open/.cairn-snap/hers'), 'denied', 'and so does its removal');
is(as($ANN, 'rmdir open/.cairn-snap/hers'), '', 'which the owner may do');

is(as($ANN, 'mkdir -m 1777 sticky; mkdir sticky/.cairn-snap/t; rmdir sticky/.cairn-snap/t'), '',
    'the owner of a sticky directory may do both');
is(as($BOB, 'mkdir sticky/.cairn-snap/t'), 'denied', 'others cannot create what they could not remove');

is(as($ANN, 'mkdir again; printf x >again/hers; rm -r again'), '', 'Ann removes a directory');
is(as($BOB, 'mkdir again; printf x >again/his; ls again/.cairn-history'), "his\n",
    'Bob creates one with that name, and does not see her names');

subtest 'claims' => sub {
    is(as($BOB, <<'END'), '', 'Bob writes in every way');
mkdir w; cd w; umask 0; echo a >f; echo b >>f; truncate -s 1 f; fallocate -l 9 f; chmod 666 f; touch f
ln -s f s; mkfifo p; echo c >g; setfattr -n user.a -v 1 g; ln g h; echo d >>h; mv g i; rm i h s p
mkdir d; mv d e; rmdir e; head -c 9000000 /dev/zero >large; sed -i s/a/b/ f
END
    my $changes = sub { scalar(() = ($cluster->cairn('log', @_, '-o', 'json'))[1] =~ /"key"/g) };
    is(as($ANN, 'echo hers >>w/f'), '', 'Ann appends to his file');
    is($changes->('top/w/f', '--by', "uid:$ANN"), 1, 'which is her change');
    is($mount->unmount, 0, 'the mount stores the times of directories and ends');
    cmp_ok($changes->('top/w/'), '>', 20, 'the log has the changes');
    is($changes->('top/w/', '--by', "uid:$BOB"), $changes->('top/w/') - 1, 'all others are his');
};

done_testing;
