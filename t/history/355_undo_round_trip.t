#!/usr/bin/perl
# Shows three properties after random file operations, with renames into and out of a prefix:
#
# - An undo of the prefix, followed by the undo that it prints, leaves every key of the cluster as it
#   was. So does the next pair of undos. Only the prefix has history.
# - Undoing the transactions one by one, newest first, restores the tree without a conflict.
# - Under a rule with exclusions, no kind of undo loses an excluded file or the only copy of an old
#   file, and each is taken back.
#
# SEED and ROUNDS choose the run. With an odd seed, a user without administrator rights undoes.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl qw(O_WRONLY O_APPEND);
use File::Temp qw(tempdir);
use List::Util qw(uniq);
use Time::HiRes ();
use Cairn::Mount qw(read_bytes write_bytes xattr);
use Cairn::Past;
use Cairn::Seed;
use Cairn::Short qw(must_run pick);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $seed = $ENV{SEED} // 2;
srand $seed;
note "SEED=$seed";
my $cluster = start_cluster(nodes => 1);
my $folder = tempdir(CLEANUP => 1);
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
my ($top, $count);

# Only without users does a delete remove the file's list of attributes.
{
    my (undef, @ids) = tell_story('echo 1 >a; x a 1', 'x a 2; rm a');
    as('bob', 'undo', shift @ids);
    is((attempt('undo', @ids))[0], 4, 'a list that another author has restored is a conflict');
    like((attempt('undo', '--overwrite-conflicts', @ids))[2], qr/undo the file's key/, 'which cannot be overwritten');
    cairn('undo', "$top/a", '--to', "$ids[-1]~");
    is(xattr($mount->path("$top/a"), 'user.a'), 1, 'but the advice works');
    end_round('');
}
$mount->unmount;

cairn(qw(user add root --admin --keep-open --save), "$folder/root");
$ENV{CAIRN_TOKEN_FILE} = "$folder/root";
cairn(qw(user add ann --read t/ --write t/ --save), "$folder/ann");
my @undoer = $seed % 2 ? ('--token-file', "$folder/ann") : ();
$mount = Cairn::Mount->new(source => $cluster->endpoints, options => "timeout=30s,credentials=$folder/root");

sub side { return $mount->path("$top/" . pick(qw(in out))); }
sub directory { return side() . pick(qw(/d /e /d/d)); }
sub file { return (rand() < 0.6 ? side() : directory()) . '/' . pick(qw(a b c)); }

# Many operations fail, such as the removal of a file that does not exist. A user's undo of a
# transaction does not see a change that is only in a linked inode or in extended attributes.
sub operate {
    my ($one, $two, $here, $there) = (file(), file(), directory(), directory());
    my ($name, $text) = ('user.a', 'text ' . ++$count);
    pick(
        (sub { -l $one or write_bytes($one, $text) }) x 4,
        sub { -l $one or write_bytes($one, $text, O_WRONLY | O_APPEND) },
        sub { -l $one or -d $one =~ s{/\w$}{}r && cairn('put', substr($one, 1 + length $mount->root), $text) },
        (sub { rename $one, $two }) x 6,
        sub { syscall 316, -100, $one, -100, $two, 2 },    # renameat2 with RENAME_EXCHANGE
        sub { unlink $one },
        sub { symlink 'nowhere', $one },
        sub { chmod pick(0700, 0750, 0755), pick($one, $here) },
        sub { chown pick(5, 6), 7, $one },
        (sub { mkdir $here }) x 2,
        sub { rmdir $here },
        (sub { rename $here, $there }) x 2,
        @undoer ? () : (
            (sub { link $one, $two }) x 2,
            (sub { syscall 188, my $path = pick($one, $one, $here), $name, $text, length $text, 0 }) x 2,    # setxattr
            sub { syscall 197, $one, $name },    # removexattr
        ),
    )->();
}

# Describes every key. Internal records can return under new numbers, so they are described through
# their files, and counted. An empty list of extended attributes counts as absent. A mount stores the
# time of a directory up to a second late, so that is left out.
sub describe {
    my (%first, @lines);
    my @keys = sort grep { !m{^\.cairn-xattrs/} } split /\n/, cairn(qw(ls -R));
    for my $key (@keys) {
        my $path = $mount->path($key);
        my (undef, $inode, $mode, $links, $uid, $gid, undef, undef, undef, $time) = Time::HiRes::lstat($path) or die "$key: $!";
        my ($is_directory, $is_symbolic) = (-d _, -l _);
        push @lines, sprintf '%s %o %d:%d %s', $key, $mode, $uid, $gid, xattr($path, 'user.a') // '-';
        next if $is_directory;
        $lines[-1] .= join ' ', '', $first{$inode} //= $key, $links, $_[0] ? () : sprintf('%.6f', $time),
            $is_symbolic ? readlink $path : read_bytes($path);
    }
    my $lists = grep { $_->{size} } @{ json(qw(ls -l -R .cairn-xattrs/)) };
    return [ @lines, "attribute lists: $lists", 'inodes: ' . grep { !/\.names$/ } split /\n/, cairn(qw(ls -R .cairn-links/)) ];
}

sub differences {
    my %lines;
    $lines{$_}-- for @{ $_[0] };
    $lines{$_}++ for @{ $_[1] };
    return join "\n", map { "$_ " . ($lines{$_} > 0 ? '(extra)' : '(missing)') } grep { $lines{$_} } sort keys %lines;
}

# Returns the arguments of the command that the undo prints.
sub undo {
    my ($exit, $out, $err) = attempt(@undoer, 'undo', @_);
    note "undo @_\n$out";
    fail("undo @_: $out$err") if $exit ne '0';
    return map { split } $out =~ /^to undo this: cairn undo (.*)/m;
}

sub begin_round {
    my ($kept, @filter) = @_;
    $top = 't/' . ++$count;
    mkdir $mount->path($_) for 't', $top, "$top/in", "$top/out";
    cairn(qw(history keep), "$top/$kept", qw(--for 1h), @filter);
    operate() for 1 .. 40;
    cairn('put', "$top/in/point", 1);
    return last_transaction("$top/in/point");
}

sub end_round {
    system('rm', '-rf', $mount->path($top));
    cairn(qw(history stop), "$top/$_[0]");
}

for my $round (1 .. $ENV{ROUNDS} // 8) {
    my $point = begin_round('in/');
    operate() for 1 .. 50;
    my $changed = describe();
    my @next = undo("$top/in/", '--overwrite-conflicts', '--to', $point);
    my $undone = describe();
    for my $state ([ 'an undo', $changed ], [ 'that undo', $undone ], [ 'the third', $changed ]) {
        @next = undo(@next) if @next;
        is(differences($state->[1], describe()), '', "round $round: $state->[0] is taken back");
    }
    end_round('in/');
}

for my $round (1 .. ($ENV{ROUNDS} // 8) / 4) {
    my $point = begin_round('');
    my $before = describe('without times');
    operate() for 1 .. 40;
    undo(uniq map { $_->{transaction} } @{ json('log', "$top/", '--all', '--since', $point) });
    is(differences($before, describe('without times')), '', "round $round: all transactions are undone");
    end_round('');
}

# Histories that such rounds have found, reduced to the commands before and after the point.
sub shell {
    my $functions = 'x() { setfattr -n user.a -v "$2" "$1"; }';
    must_run([ qw(sh -ec), "$functions; cd \$0; $_[0]", $mount->path($top) ]);
}

sub tell_story {
    my ($first, $then) = @_;
    $top = 't/' . ++$count;
    cairn(qw(history keep), "$top/", qw(--for 1h));
    cairn('put', "$top/plain", 1);
    shell($first);
    cairn('put', "$top/point", 1);
    my ($point, $before) = (last_transaction("$top/point"), describe('without times'));
    shell($then);
    return ($before, uniq map { $_->{transaction} } @{ json('log', "$top/", '--all', '--since', $point) });
}

for my $story (
    [ 'echo 1 >a; x a 1',           'x a 2; rm a' ],
    [ 'echo 1 >a; x a 1',           'setfattr -x user.a a; rm a' ],
    [ 'echo 1 >a; ln a b',          'echo 2 >>a; rm a b' ],
    [ 'echo 1 >c',                  'echo 2 >b; ln c a; mv b c; mv c a' ],
    [ 'true',                       'chown 5:7 plain; ln plain b' ],
    [ 'mkdir d f; echo 1 >f/b',     'mv f e; mkdir f; mv -T d f' ],
    [ 'mkdir d f; touch d/a f/b',   'rm f/b; mv -T d f' ],
) {
    my ($before, @ids) = tell_story(@$story);
    my ($exit, $out) = attempt('undo', @ids);
    is($exit . differences($before, describe('without times')), '0', "all transactions are undone: $story->[1]") or diag $out;
    end_round('');
}

{
    my (undef, @ids) = tell_story('echo 1 >a; x a 1', 'x a 2; rm a');
    as('bob', 'undo', shift @ids);
    undo(@ids);
    is(xattr($mount->path("$top/a"), 'user.a'), 1, 'with users, a file returns with its list, whose change can be undone');
    end_round('');
}

for my $then ('mv d in/; echo 2 >d', 'mv plain in/; mkdir plain') {
    my (undef, @ids) = tell_story('mkdir in d; echo 1 >d/a', $then);
    like(join(' ', attempt('undo', "$top/in/", '--to', "$ids[-1]~")), qr/\A4 .*is in the way/s,
        "no outside name becomes both a file and a directory: $then");
    end_round('');
}

for my $then ('mv in/a b; mv b c', 'ln in/a c; rm in/a') {
    my (undef, @ids) = tell_story('mkdir in; echo 1 >in/a; x in/a 1', "setfattr -x user.a in/a; $then");
    cairn('undo', "$top/in/", '--to', "$ids[-1]~");
    is(join(' ', map { xattr($mount->path("$top/$_"), 'user.a') // '-' } qw(in/a c)), '1 -', "an attribute returns only inside: $then");
    end_round('');
}

# Returns the contents of the regular files whose keys match. Each write has its own text.
sub texts {
    my ($pattern) = @_;
    return map { read_bytes($_) } grep { !-l && -f _ } map { $mount->path($_) } grep {/$pattern/} split /\n/, cairn(qw(ls -R), "$top/");
}

my @ways = ([ '--to' ], [ '--by', "uid:$<", '--to' ], ['--last']);
for my $round (1 .. ($ENV{ROUNDS} // 8) * 3 / 8) {
    my $point = begin_round('in/', qw(--exclude c --exclude e/));
    my @way = @{ $ways[ $round % @ways ] };
    my %is_old = map { $_ => 1 } texts(qr/./);
    operate() for 1 .. 50;
    my $changed = describe();
    # A file that has another name may be restored through that one.
    my %is_linked = map { / ([2-9]) [\d.]+ (.*)/s ? ($2 => 1) : () } @$changed;
    my @precious = uniq((grep { $is_old{$_} } texts(qr/./)), grep { !$is_linked{$_} } texts(qr{/in/(e/|(.*/)?c$)}));
    my @next = undo("$top/in/", '--skip-conflicts', @way, $way[-1] eq '--to' ? $point : ());
    my %is_left = map { $_ => 1 } texts(qr/./);
    is(join(', ', grep { !$is_left{$_} } @precious), '', "round $round: undo @way loses no old or excluded file");
    undo(@next) if @next;
    is(differences($changed, describe()), '', "round $round: and is taken back");
    end_round('in/');
}
is($mount->unmount, 0, 'unmounted');
done_testing;
