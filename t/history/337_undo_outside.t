#!/usr/bin/perl
# Shows that an undo deletes or overwrites a key outside its prefix only if it restores that value
# inside, and that an undo of the undo reverses it. Each story renames files between in/ and out/.
# It runs twice: once with history only for in/, and once for out/ too.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Find qw(find);
use HTTP::Tiny;
use JSON::PP qw(decode_json encode_json);
use Cairn::Cluster qw(free_ports run_command);
use Cairn::Mount qw(read_bytes xattr);
use Cairn::Past;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
plan skip_all => 'needs setfattr' if (run_command([qw(which setfattr)]))[0] ne '0';

my ($port) = free_ports(1);
my $cluster = start_cluster(nodes => 1, start => 0);
$cluster->start(1, '--http', "127.0.0.1:$port");
$cluster->wait_ready;
my $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
my $top;    # the directory of the current story

sub shell {
    my $functions = q{
        w() { printf %s "$2" > "$1"; }
        x() { setfattr -n user.a -v "$2" "$1"; }
        exchange() { perl -e 'syscall(316, -100, $ARGV[0], -100, $ARGV[1], 2) == 0 or die $!' "$@"; }
        large() { head -c 9M /dev/zero | tr '\0' "$2" > "$1"; }};
    my ($exit, $out, $err) = run_command([ qw(bash -ec), "$functions\ncd '" . $mount->path($top) . "'; $_[0]" ], timeout => 100);
    die "$_[0]: exit $exit: $out$err" if $exit ne '0';
    return $out;
}

# Returns "PATH=CONTENTS" for each file and "PATH/" for each directory, with an unusual mode and the
# extended attribute if it has them. A large file is shown as its first byte, its last byte and "…".
sub tree {
    my $root = $mount->path($top);
    my @entries;
    find({ no_chdir => 1, wanted => sub {
        my $name = substr "$_", length $root;
        return if $name !~ s{^/(?=\w+/)}{};
        my $mode = sprintf '%o', (stat)[2] & 0777;
        my $text = -d _ ? '/' : '=' . read_bytes($_) =~ s/^(.).{100,}(.)$/$1$2…/sr;
        push @entries, $name . $text . ($mode =~ /^(644|755)$/ ? '' : ":$mode") . join '', map { "\@$_" } xattr($_, 'user.a') // ();
    } }, $root);
    return join ' ', sort @entries;
}

sub names_in { return join ' ', map { $_->{key} =~ s{^\Q$top\E/}{}r } @_; }

# The fields: a name, the commands before and after the point, and the tree after the undo. Then
#   kept      the keys that the report lists as kept
#   taken     the outside keys that it lists as deleted or overwritten
#   loses     the key that has the only copy of a file, so that the undo needs --overwrite-conflicts
#   options   of the undo; `key` is its argument
#   again     the undo of the undo is undone too
#   only      "in" or "both": the story needs that history
my @stories = (
    [ 'an unchanged file', 'w in/a A', 'mv in/a out/', 'in/a=A', taken => 'out/a' ],
    [ 'a new file', '', 'w in/new N; x in/new 1; mv in/new out/', 'out/new=N@1', kept => 'out/new' ],
    [ 'an edited file', 'w in/a A', 'w in/a B; mv in/a out/', 'in/a=A out/a=B', kept => 'out/a' ],
    [ 'an edit that keeps size and time', 'w in/a A; touch -d @9 in/a', 'w in/a B; touch -d @9 in/a; mv in/a out/',
        'in/a=A out/a=B', kept => 'out/a' ],
    [ 'a new mode', 'w in/a A', 'chmod 600 in/a; mv in/a out/', 'in/a=A out/a=A:600', kept => 'out/a' ],
    [ 'a changed attribute', 'w in/a A; x in/a 1', 'x in/a 2; mv in/a out/', 'in/a=A@1 out/a=A@2', kept => 'out/a' ],
    [ 'one key', 'w in/conf A', 'w in/conf B; mv in/conf in/conf.bak', 'in/conf.bak=B in/conf=A',
        key => 'in/conf', kept => 'in/conf.bak' ],
    [ 'one author', 'w in/a A; w in/b B', 'w in/a C; mv in/a in/b out/', 'in/a=A in/b=B out/a=C',
        options => [ '--by', "uid:$<" ], kept => 'out/a', taken => 'out/b' ],
    [ 'a later change, with --overwrite-conflicts', 'w in/a A', 'mv in/a out/; w out/a B', 'in/a=A out/a=B',
        options => ['--overwrite-conflicts'], kept => 'out/a' ],
    [ 'a reused name, with --overwrite-conflicts', 'w out/a A', 'mv out/a in/; w out/a B', 'out/a=B',
        options => ['--overwrite-conflicts'], kept => 'out/a' ],
    [ 'a chain', 'w in/a A', 'mv in/a in/b; mv in/b out/c', 'in/a=A', taken => 'out/c' ],
    [ 'a file that was moved on', 'w in/a A', 'x in/a 0; x in/a 1; mv in/a out/; mv out/a out/b', 'in/a=A out/b=A@1', only => 'in' ],
    [ "one author's file that was moved on", 'w in/a A', 'x in/a 0; x in/a 1; mv in/a out/; mv out/a out/b', 'in/a=A out/b=A@1',
        options => [ '--overwrite-conflicts', '--by', "uid:$<" ], only => 'in' ],
    [ "one author's edit of a link that remains outside", 'w in/a A; ln in/a out/', 'w in/a B; rm in/a', 'in/a=A out/a=B',
        options => [ '--by', "uid:$<" ] ],
    [ 'an edit through a new link to an outside file', 'w out/a A; x out/a 1', 'ln out/a in/; w in/a B; x in/a 2', 'out/a=B@2' ],
    [ "one author's edit through a new link outside", 'w in/a A; x in/a 1', 'ln in/a out/; w in/a B; x in/a 2', 'in/a=A@1 out/a=B@2',
        options => [ '--by', "uid:$<" ] ],
    [ 'an edit that is saved by a new link', 'w in/a A; ln in/a in/b', 'w in/a B; ln in/a out/', 'in/a=A in/b=A out/a=B' ],
    [ "one author's edit that is saved so", 'w in/a A; ln in/a in/b', 'w in/a B; ln in/a out/', 'in/a=A in/b=A out/a=B',
        options => [ '--by', "uid:$<" ], only => 'in' ],
    [ 'the same after another link has gone', 'w in/a A; ln in/a in/b', 'w in/a B; ln in/a out/; rm in/b', 'in/a=A in/b=A out/a=B',
        only => 'in' ],
    [ 'an old link outside, and a new one inside', 'w in/a A; ln in/a out/', 'w in/a B; ln in/a in/b', 'in/a=A out/a=A' ],
    [ 'a chain inwards', 'w out/a A', 'mv out/a in/b; mv in/b in/c', 'out/a=A' ],
    [ 'a file that visited', 'w out/a A', 'mv out/a in/; w in/a B; mv in/a out/', 'out/a=B', kept => 'out/a' ],
    [ 'an edited arrival', 'w out/a A', 'mv out/a in/; w in/a B', 'out/a=A' ],
    [ 'a file that was copied back', 'w in/a A', 'mv in/a out/; cp -p out/a in/', 'in/a=A out/a=A', kept => 'out/a' ],
    [ 'two equal files', 'w in/a A', 'mv in/a out/1; cp -p out/1 in/a; mv in/a out/2', 'in/a=A out/2=A',
        kept => 'out/2', taken => 'out/1' ],
    [ 'a replaced file', 'w in/a A; w out/a O', 'mv in/a out/', 'in/a=A out/a=O', taken => 'out/a', only => 'both' ],
    [ 'an edited file that replaced one', 'w in/a A; w out/a O', 'w in/a B; mv in/a out/', 'in/a=A out/a=B', kept => 'out/a' ],
    [ 'an exchange', 'w in/a A; w out/b B', 'exchange in/a out/b', 'in/a=A out/b=B', taken => 'out/b' ],
    [ 'an exchange after an edit', 'w in/a A; w out/b B', 'w in/a C; exchange in/a out/b', 'in/a=A out/b=C',
        kept => 'out/b', loses => 'in/a' ],
    [ 'an edit after an exchange', 'w in/a A; w out/b B', 'exchange in/a out/b; w in/a C', 'in/a=A out/b=A',
        kept => 'out/b', loses => 'in/a', only => 'in' ],
    [ 'a swap in three steps', 'w in/a A; w out/b B', 'mv in/a in/t; mv out/b in/a; mv in/t out/b', 'in/a=A out/b=B',
        taken => 'out/b' ],
    [ 'a directory', 'mkdir -p in/d/empty; chmod 700 in/d; x in/d 1; w in/d/f F', 'mv in/d out/e',
        'in/d/:700@1 in/d/empty/ in/d/f=F', taken => 'out/e/ out/e/empty/ out/e/f' ],
    [ 'a directory with changes', 'mkdir in/d; x in/d 1; w in/d/f F; w in/d/g G', 'w in/d/f E; w in/d/n N; x in/d 2; mv in/d out/',
        'in/d/@1 in/d/f=F in/d/g=G out/d/@2 out/d/f=E out/d/n=N', kept => 'out/d/ out/d/f out/d/n', taken => 'out/d/g' ],
    [ 'the whole prefix, created again', 'mkdir in/d; w in/f F', 'mv in out/old; mkdir in', 'in/d/ in/f=F out/old/',
        kept => 'out/old/', taken => 'out/old/d/ out/old/f', only => 'in' ],
    [ 'a directory after a move within it', 'mkdir -p in/d/e; w in/d/e/a A; w in/d/z Z', 'mv in/d/e/a in/d/; mv in/d out/',
        'in/d/ in/d/e/ in/d/e/a=A in/d/z=Z', taken => 'out/d/ out/d/a out/d/e/ out/d/z' ],
    [ 'an empty directory', 'mkdir in/d', 'mv in/d out/', 'in/d/', taken => 'out/d/' ],
    [ 'a hard link', 'w in/a A; ln in/a in/b', 'mv in/a out/', 'in/a=A in/b=A', taken => 'out/a' ],
    [ 'an edited hard link', 'w in/a A; ln in/a in/b', 'w in/a B; mv in/a out/', 'in/a=A in/b=A out/a=B', kept => 'out/a' ],
    [ 'a hard link that is edited outside', 'w in/a A; x in/a 1; ln in/a in/b', 'mv in/a out/; w out/a B; x out/a 2',
        'in/a=A@1 in/b=A@1 out/a=B@2', kept => 'out/a' ],
    [ 'a first hard link', 'w in/a A; x in/a 1', 'ln in/a in/b; w in/b B; x in/b 2; mv in/b out/', 'in/a=A@1 out/b=B@2', kept => 'out/b' ],
    [ 'an edited arrival whose new link is moved out', 'w out/a A; x out/a 1',
        'ln out/a in/b; x in/b 2; mv out/a in/; w in/a B; mv in/b out/', 'out/a=A@1 out/b=B@2', kept => 'out/b', only => 'in', again => 1 ],
    [ 'large values', 'large in/a A; large in/b B; large in/c C; w out/d D; touch -d @9 in/b',
        'printf X | dd of=in/b bs=1 seek=9437183 conv=notrunc status=none; touch -d @9 in/b; mv in/a in/b out/; exchange in/c out/d',
        'in/a=AA… in/b=BB… in/c=CC… out/b=BX… out/d=D', kept => 'out/b', taken => 'out/a out/d', only => 'in' ],
);

my $count = 0;
sub begin_story {
    my ($history, $setup) = @_;
    $top = "$history/" . ++$count;
    mkdir $mount->path($_) or die "$_: $!" for $top, "$top/in", "$top/out";
    cairn(qw(history keep), "$top/in/", qw(--for 1h)) if $history eq 'in';
    shell($setup);
    cairn('put', "$top/in/.point", 1);
    cairn('del', "$top/in/.point");
    return last_transaction("$top/in/.point");
}

mkdir $mount->path($_) or die "$_: $!" for qw(in both);
cairn(qw(history keep both/ --for 1h));
for my $history (qw(in both)) {
    for my $story (@stories) {
        my ($name, $setup, $changes, $undone, %expect) = @$story;
        next if ($expect{only} // $history) ne $history;
        my $point = begin_story($history, $setup);
        shell($changes);
        my $changed = tree();
        my @undo = ('undo', "$top/" . ($expect{key} // 'in/'), '--to', $point, @{ $expect{options} // [] });
        if ($expect{loses}) {
            like(join(' ', attempt(@undo)), qr{^4 .*^conflict +\Q$top/$expect{loses}\E +the only copy}ms, "$name is a conflict");
            push @undo, '--overwrite-conflicts';
        }
        my ($preview, $report) = (json(@undo, '--dry-run'), json(@undo));
        my @taken = grep { $_->{outside} && $_->{action} ne 'create' } @{ $preview->{changes} };
        is_deeply([ tree(), names_in(@{ $preview->{kept} }), names_in(@taken) ],
            [ $undone, $expect{kept} // '', $expect{taken} // '' ], "$name, with history of $history");
        my @back = map { @{ json('undo', $_)->{transactions} } } @{ $report->{transactions} };
        is(tree(), $changed, 'and is taken back');
        if ($expect{again}) {
            cairn('undo', @back);
            is(tree(), $undone, 'and so is that');
        }
        cairn(qw(history stop), "$top/in/") if $history eq 'in';
    }
}

my $point = begin_story('in', 'w in/a A; w in/b B; w out/c C');
# Without the touch, the directory's time would be stored up to a second later.
shell('w in/a E; mv in/a in/b out/; mv out/c in/; touch in');
is(cairn('undo', "$top/in/", '-n', '--to', $point) =~ s{$top/}{}gr =~ s/\d\S+Z.*/DATE/r, <<'END', 'the preview explains the outside keys');
would undo the changes after DATE
attributes  in/
create      in/a
create      in/b
delete      in/c
delete      out/b  (outside; its file is moved back inside)
create      out/c  (outside; moved back there)
keep        out/a  (outside; moving it back would lose its present state)
would change 6 keys
END

my $request = { headers => { 'Content-Type' => 'application/json' },
    content => encode_json({ prefix => "$top/in/", to => $point, dry_run => \1 }) };
my $answer = decode_json(HTTP::Tiny->new(http_proxy => undef)->post("http://127.0.0.1:$port/v1/undo", $request)->{content});
is_deeply([ names_in(grep { $_->{outside} } @{ $answer->{steps} }), names_in(@{ $answer->{kept} }), $answer->{kept_count} ],
    [ 'out/b out/c', 'out/a', 1 ], 'and so does HTTP');

my $id = last_transaction("$top/in/b");
shell('w out/b later');
is((attempt('undo', $id))[0], 4, "a later change of a transaction's outside key is a conflict");
$request->{content} = encode_json({ transaction => $id, dry_run => \1 });
$answer = decode_json(HTTP::Tiny->new(http_proxy => undef)->post("http://127.0.0.1:$port/v1/undo", $request)->{content});
is($answer->{conflicts}[0]{cause}, 'changed', 'HTTP gives its cause');
is(names_in(@{ json('undo', $id, '--overwrite-conflicts')->{kept} }), 'out/b', 'and is not overwritten');
is(tree(), 'in/b=B in/c=C out/a=E out/b=later', 'while the inside key returns');

cairn('put', "$top/in/plain", 'P');
shell('mv in/plain out/');
is(names_in(@{ json('undo', last_transaction("$top/in/plain"))->{changes} }), 'in/plain out/plain',
    'the rename of a key without mode and owner is reversed');

$point = begin_story('in', 'w in/a A; w in/b B; ln in/a out/a2; ln in/b out/b2');
as('ann', 'put', "$top/in/$_", 'ann') for qw(a b);
shell('mv in/a out/; mv in/b in/c');
cairn('undo', "$top/in/", qw(--by login:ann --to), $point);
is(tree(), 'in/c=B out/a2=ann out/a=ann out/b2=B', "an author's edit is undone only if others have left the file inside");

is($mount->unmount, 0, 'unmounted');
done_testing;
