#!/usr/bin/perl
# Shows that access to hard links, extended attributes and locks depends on the grants for the
# file's name. No user here needs a grant on .cairn-, and such a grant adds nothing to listings.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl qw(:DEFAULT :flock);
use File::Temp qw(tempdir);
use lib 't/lib';
use Cairn::Cluster qw(bin);
use Cairn::Mount qw(read_bytes write_bytes error_of xattr);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
delete @ENV{ grep { /^CAIRN_(TOKEN|USER)/ } keys %ENV };
my $tokens  = tempdir('cairn-users-XXXXXX', DIR => '/tmp', CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 3);

sub as { my ($user, @words) = @_; return $cluster->cairn('--token-file', "$tokens/$user", @words); }
sub out_of { return (as(@_))[1]; }
sub add { my ($name, @rights) = @_; return as('root', 'user', 'add', $name, '--save', "$tokens/$name", @rights); }

sub set_xattr {
    my ($path, $name, $value) = @_;
    return syscall(188, $path, $name, $value, length $value, 0) == 0;
}

$cluster->cairn('user', 'add', 'root', '--admin', '--save', "$tokens/root");
add('alice', qw(--read alice/ --write alice/));
add('bob',   qw(--read bob/ --write bob/ --read alice/public/));
like((add('old', qw(--read .cairn- --write .cairn-)))[2], qr/warning: --read \.cairn-/, 'a warning');
as('root', 'user', 'remove', 'anonymous');
as('root', 'put', "$_/first", 'x') for qw(alice bob);
like(out_of('root', 'status', '--output', 'json'), qr/"users_with_internal_grants": ?1\b/, 'a gauge');

my ($alice, $bob) = map {
    Cairn::Mount->new(source => $cluster->endpoints, options => "credentials=$tokens/$_")
} qw(alice bob);
my ($file, $link, $public) = map { $alice->path("alice/$_") } qw(a b public/p);

subtest 'the owner' => sub {
    is(write_bytes($file, 'secret'), 1, 'writes');
    ok(link($file, $link), 'links') or diag $!;
    ok(set_xattr($file, 'user.k', 'hidden'), 'sets an attribute') or diag $!;
    ok(rename($link, "$link.2") && rename("$link.2", $link), 'renames') or diag $!;
    is(xattr($link, 'user.k'), 'hidden', 'reads the attribute under the other name');
    is((as('alice', 'put', 'alice/b', 'secret 2'))[0], 0, 'writes on the command line');
    is(out_of('alice', 'get', 'alice/a'), 'secret 2', 'and reads there');
    ok(open(my $open, '+<', $file), 'opens');
    ok(flock($open, LOCK_EX | LOCK_NB), 'locks with flock') or diag $!;
    my $range = pack 's s x4 q q i x4', F_WRLCK, 0, 0, 1, 0;
    ok(fcntl($open, F_SETLK, $range), 'and with fcntl') or diag $!;
    as('root', 'user', 'grant', 'alice', '--read', 'more/');
    ok(syswrite($open, 'S') && close($open), 'keeps an open file when her grants change');
    for my $size (5 << 20, 9 << 20) {
        write_bytes("$file.$size", 'x' x $size);
        ok(link("$file.$size", "$link.$size"), "links $size bytes") or diag $!;
        is(write_bytes("$link.$size", 'y', O_WRONLY | O_APPEND), 1, 'appends');
        is(length read_bytes("$file.$size"), $size + 1, 'reads');
        is(unlink("$file.$size", "$link.$size"), 2, 'deletes');
    }
};

subtest 'other users' => sub {
    my @keys = map { out_of('root', 'scan', $_) =~ /^(\.cairn-\S+)/mg } qw(.cairn-links/ .cairn-xattrs/);
    is(scalar @keys, 3, 'there is a content, its link count and an attribute list');
    for my $key (@keys) {
        like((as('bob', @$_))[2], qr/ERR_DENIED/, "bob: @$_") for ['get', $key], ['put', $key, 'x'];
    }
    for my $user (qw(bob old)) {
        is(out_of($user, 'scan', $_), '', "$user lists nothing in $_")
            for qw(.cairn- .cairn-links/ .cairn-xattrs/ .cairn-locks/);
    }
    is(out_of('old', 'get', $keys[0]), 'Secret 2', 'a grant on .cairn- still serves gets');
};

subtest 'watches' => sub {
    my $watch = sub {
        my $pid = open my $lines, '-|', bin('cairn'), '--endpoints', $cluster->endpoints,
            '--token-file', "$tokens/$_[0]", qw(watch --initial -o jsonl), '' or die $!;
        local $SIG{ALRM} = sub { kill 'TERM', $pid };
        alarm 30;
        my $listed = '';
        while ($listed !~ /"ready"/) { $listed .= <$lines> // last; }
        alarm 0;
        return { pid => $pid, lines => $lines, seen => $listed };
    };
    as('root', 'user', 'grant', 'old', '--read', 'bob/');
    my %watches = map { $_ => $watch->($_) } qw(root bob old);
    as('alice', 'put', 'alice/a', 'watched');
    set_xattr($file, 'user.k', 'watched') or die $!;
    open my $locked, '<', $file or die $!;
    flock $locked, LOCK_EX and close $locked or die $!;
    # Changes arrive in order only within a partition, so each partition gets a last change.
    my @last = map { "bob/last/$_" } 1 .. 400;
    write_bytes("$tokens/last.jsonl", join '', map { qq({"key":"$_","value":""}\n) } @last);
    as('root', 'import', "$tokens/last.jsonl");
    for my $each (values %watches) {
        local $SIG{ALRM} = sub { kill 'TERM', $each->{pid} };
        alarm 30;
        my $missing = @last;
        while ($missing > 0 && defined(my $line = readline $each->{lines})) {
            $each->{seen} .= $line;
            $missing-- if $line =~ m{bob/last/};
        }
        alarm 0;
        is($missing, 0, 'a watch gets the changes that its user may read');
        kill 'TERM', $each->{pid};
        close $each->{lines};
    }
    like($watches{root}{seen}, qr{"ready".*\.cairn-$_/}s, "root sees $_") for qw(links xattrs locks);
    unlike($watches{$_}{seen}, qr/\.cairn-|watched/, "$_ sees no internal key") for qw(bob old);
};

subtest 'import and restore' => sub {
    mkdir $alice->path('alice/copy');
    my %sizes = (large => 9 << 20, medium => 5 << 20, small => 3);
    for my $name (keys %sizes) {
        my $path = $alice->path("alice/copy/$name");
        write_bytes($path, 'x' x $sizes{$name});
        link $path, "$path.2" and set_xattr($path, 'user.k', $name) or die $!;
    }
    as('alice', 'export', "$tokens/copy.jsonl", 'alice/copy/');
    as('root', 'backup', "$tokens/backup");
    my @restore = ('restore', '--merge', "$tokens/backup", 'alice/copy/');
    for my $command (['import', "$tokens/copy.jsonl"], \@restore) {
        as('alice', $command == \@restore ? qw(put alice/copy/small changed) : qw(del --prefix alice/copy/));
        my ($exit, undef, $error) = as('alice', @$command);
        is($exit, 0, "she runs $command->[0]") or diag $error;
        for my $name (sort keys %sizes) {
            my $path = $alice->path("alice/copy/$name.2");
            is_deeply([(stat $path)[3, 7], xattr($path, 'user.k')], [2, $sizes{$name}, $name], $name);
        }
    }
    like((as('bob', 'import', "$tokens/copy.jsonl"))[2], qr/ERR_DENIED/, 'he cannot import there');
};

subtest 'a reader' => sub {
    mkdir $alice->path('alice/public');
    write_bytes($public, 'news');
    my $shown = $bob->path('alice/public/p');
    for my $state ('one name', 'two names') {
        link $public, "$public.2" or die $! if $state eq 'two names';
        is(read_bytes($shown), 'news', "$state: reads");
        is(error_of(sub { open my $file, '>>', $shown }), 'EACCES', 'cannot write');
        is(error_of(sub { link $shown, $bob->path('bob/mine') }), 'EACCES', 'cannot link');
        ok(!set_xattr($shown, 'user.k', 'x'), 'cannot set attributes');
        open my $his, '<', $shown or die $!;
        open my $hers, '+<', $public or die $!;
        ok(flock($his, LOCK_SH | LOCK_NB), 'takes a shared lock') or diag $!;
        ok(flock($hers, LOCK_SH | LOCK_NB), 'which she can share');
        ok(!flock($hers, LOCK_EX | LOCK_NB), 'and which excludes her exclusive lock');
        ok(flock($his, LOCK_UN) && flock($hers, LOCK_EX | LOCK_NB), 'until he releases it');
        flock $hers, LOCK_UN;
    }
};

$_->unmount for $alice, $bob;
done_testing;
