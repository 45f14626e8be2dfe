#!/usr/bin/perl
# Shows that the copies of `cairn sync` are as private as their originals: the modes of files and
# directories, their later changes, private directories above the prefix, and directories that the
# command has not created.
#
# Tier: short
use strict;
use warnings;
use File::Copy qw(cp);
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::FileShim qw(start_held with_shim);
use Cairn::Short qw(cairn slurp_or_empty);
use Cairn::Standby;

my $work    = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 8)]);
umask 022;

# Takes pairs of a key and its mode. A key that ends in a slash is a directory.
sub store {
    my (%modes) = @_;
    cairn(qw(import -), { input => join '', map {
        sprintf qq({"key":"%s","mode":"%s",%s}\n), $_, $modes{$_}, m{/$} ? '"value":"","directory":true' : '"value":"text"'
    } sort keys %modes });
}
sub modes { return join ' ', map { -e "$work/$_" ? sprintf '%o', (stat _)[2] & 07777 : 'absent' } @_ }
sub once { cairn(qw(sync --once), $_[0], "$work/$_[1]") }

sub becomes {
    my ($paths, $expected, $name) = @_;
    eval { wait_until($name, sub { modes(@$paths) eq $expected }) };
    is(modes(@$paths), $expected, $name);
}

subtest 'keys without a mode' => sub {
    cairn(qw(put plain/d/key 1));
    umask 077;
    once('plain/', 'strict');
    umask 022;
    is(modes(qw(strict strict/d strict/d/key)), '700 700 600', 'follow the umask');
    once('plain/', 'plain');
    is(modes(qw(plain plain/d plain/d/key)), '755 755 644', 'also the usual one');
    chmod 0640, "$work/plain/d/key";
    chmod 0700, "$work/plain/d";
    my $has_group = chown -1, 4242, "$work/plain/d/key";
    cairn(qw(put plain/d/key 2));
    once('plain/', 'plain');
    is(slurp_or_empty("$work/plain/d/key") . ' ' . modes(qw(plain/d plain/d/key)), '2 700 640', 'keep a local mode');
    is((stat "$work/plain/d/key")[5], 4242, 'and its group') if $has_group;
};

subtest 'directories' => sub {
    store('c/' => 750, 'c/tls/' => 700, 'c/tls/key' => 644, 'c/fixed/' => 555, 'c/fixed/a' => 444, 'c/tmp/' => 1777);
    my $sync = Cairn::Standby->start($cluster, 'sync', 'c/', "$work/c");
    becomes([qw(c c/tls c/tls/key c/fixed c/tmp)], '750 700 644 755 1755', 'get their modes, and only the owner may write');
    store('c/' => 700, 'c/tls/' => 750);
    becomes([qw(c c/tls)], '700 750', 'and later changes');
    store('c/' => 755);
    becomes(['c'], '755', 'also one that opens the top');
    cairn(qw(del c/tls/));
    store('c/tls/later' => 644);
    becomes([qw(c/tls c/tls/later)], '750 644', 'a deleted marker opens nothing');
    is($sync->stop('TERM'), 0, 'the command ends');
    chmod 0700, "$work/c";
    once('c/', 'c');
    is(modes('c'), '700', 'a local mode of the top directory stays');
    umask 077;
    once('c/', 'masked');
    umask 022;
    is(modes(qw(masked masked/fixed masked/fixed/a)), '700 700 444', 'the umask applies to directories');
};

# Markers and files are in different partitions, so a watch that has fallen behind reports some files
# first. The command stops itself when it writes the first one.
subtest 'a new private directory, or one that has just become private' => sub {
    for my $name (qw(a b c d e f)) {
        cairn('put', "new/$name/ready", '');
        store(map { ("new/$name/$_/" => 755) } 1 .. 20) if $name ge 'd';
        my $sync = with_shim({ FILES => '*/.cairn-draft%+', STOP_AT => 1 },
            sub { Cairn::Standby->start($cluster, 'sync', "new/$name/", "$work/$name$name", '--exec', 'echo ready') });
        $sync->wait_for(qr/ready/);
        $sync->signal('STOP');
        store(map { ("new/$name/$_/" => 700, "new/$name/$_/key" => 644) } 1 .. 20);
        $sync->signal('CONT');
        my $first;
        wait_until('the first file', sub { ($first) = grep { -e "$work/$_/.cairn-draft%+" } map {"$name$name/$_"} 1 .. 20; $first });
        is(modes($first), 700, 'is private before its file is written');
        $sync->stop('KILL');
    }
};

subtest 'a directory that sync has not created' => sub {
    store('s/' => 700, 's/key' => 644, 's/d/' => 755, 's/d/key' => 644, 's/mine/key' => 644);
    mkdir "$work/$_" for qw(etc etc/mine);
    mkdir "$work/closed", 0700;
    once('s/', $_) for qw(etc closed);
    is(modes(qw(etc etc/mine)), '755 755', 'keeps its mode');
    is(modes(qw(etc/key etc/d etc/d/key etc/mine/key)), '600 700 644 600', 'so its entries are closed instead');
    is(modes(qw(closed/key closed/d)), '644 755', 'unless it is as private as the original');
    my $sync = Cairn::Standby->start($cluster, 'sync', 's/', "$work/etc");
    store('s/' => 755);
    becomes([qw(etc/key etc/d)], '644 755', 'they open with the original');
    store('s/' => 750);
    becomes([qw(etc etc/key etc/d)], '755 640 750', 'and close with it');
    $sync->stop('TERM');
    store('s/' => 755);
    once('s/', 'closed');
    is(modes('closed'), '700', 'it is never opened');
};

subtest 'a private directory above the prefix' => sub {
    store('home/' => 755, 'home/ann/' => 750, 'home/ann/app/' => 755, 'home/ann/app/key' => 644);
    my $sync = Cairn::Standby->start($cluster, 'sync', 'home/ann/app/', "$work/ann");
    becomes([qw(ann ann/key)], '750 644', 'closes the copy');
    store('home/' => 700);
    becomes(['ann'], '700', 'also later');
    $sync->stop('TERM');
};

subtest 'a temporary file' => sub {
    store('draft/key' => 400);
    my $sync = start_held($cluster, '*/.cairn-draft%+', 1, qw(sync --once draft/), "$work/draft");
    is(modes('draft/.cairn-draft%+'), '400', 'is not more open than its result');
    is($sync->stop('CONT'), 0, 'the command ends');
};

subtest 'an ordinary user' => sub {
    my @user = $> == 0 ? qw(setpriv --reuid 65534 --regid 65534 --clear-groups) : ();
    chmod 0755, $work;
    mkdir "$work/user";
    chmod 0777, "$work/user";
    cp(bin('cairn'), "$work/cairn") or die "cp: $!";
    my @sync = (@user, "$work/cairn", '--endpoints', $cluster->endpoints, qw(sync --once ro/), "$work/user/ro");
    store('ro/' => 555, 'ro/d/' => 500, 'ro/d/old' => 400);
    is(join('', run_command(\@sync)), '0', 'copies read-only directories');
    cairn(qw(del ro/d/old));
    store('ro/d/new' => 400);
    is(join('', run_command(\@sync)) . ' ' . modes(map {"user/ro/$_"} qw(d d/old d/new)), '0 700 absent 400', 'and updates them');
};

done_testing;
