#!/usr/bin/perl
# Every command with a prefix takes a path on a mount, at a prompt or with --path. One that changes or
# grants keys needs an answer. A prefix that only looks like a path stays what it is, above all in a
# script.
#
# Tier: short
use strict;
use warnings;
use Cwd qw(abs_path);
use Test::More;
use Cairn::Cluster qw(bin run_command);
use Cairn::Mount;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

delete @ENV{ grep {/^CAIRN_(ENDPOINTS|TOKEN|TLS|USER)/} keys %ENV };
my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints . '/app', options => 'timeout=30s');
my ($root, $scratch) = ($mount->root, $cluster->folder);
$ENV{PATH}            = abs_path(bin('cairn')) =~ s{/cairn$}{:$ENV{PATH}}r;
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;

# Runs a script in the mount, and returns all that it prints.
sub sh { return (run_command([ 'bash', '-ec', "exec 2>&1; cd $root; $_[0]" ], timeout => 120))[1] }

# The same on a terminal, by a shell that runs its commands as jobs.
sub typed {
    local @ENV{qw(SHELL LINE)} = ('/bin/sh', "set -m; cd $root; $_[0]; :");
    return (run_command([ 'script', '-qec', 'bash -ec "$LINE"', '/dev/null' ], input => $_[1] // '', timeout => 120))[1] =~ s/\r//gr;
}

is(sh(q(mkdir team old; echo '{"n":1}' >team/a; echo x >old/b)), '', 'files');
like(typed("cairn quota set $root/team --bytes 1KiB"), qr{ app/team/\n\z}, 'quota set');
like(sh('head -c 2K /dev/zero | cairn put app/team/big'), qr/ERR_QUOTA/, 'which applies');
like(typed('cd team; cairn du .'), qr{ app/team/\n\z}, 'du');
like(typed('cairn index create ./team n; cairn index list app/'), qr{app/team/}, 'index create');
sh("cairn user add root --admin --keep-open --save $scratch/root");
$ENV{CAIRN_TOKEN_FILE} = "$scratch/root";
sh('cairn user add ann --no-token --read x/');

sub answer  { return typed("$_[0] && echo exit 0 || echo exit \$?", "$_[1]\n") }
sub refused { return like(typed("cairn $_[0] </dev/null || echo exit \$?"), qr{$_[1].*\nexit 2\n\z}s, "refused: $_[0]") }
sub keys_of { return sh("cairn ls -R -- $_[0]") =~ s/\n/ /gr }

subtest 'commands that read' => sub {
    my $note = qr{\Acairn: \S+ stands for the prefix "app/old/"\n};
    like(typed($_), qr{$note.*app/old/b\b}s, $_)
        for 'cairn ls ./old', 'cd old; cairn ls . | cat', "cairn scan $root/old/", 'cairn export - ./old',
        'cairn watch --initial -n 2 ./old';
    like(typed("cairn sync --once ./old $scratch/copy; cat $scratch/copy/b"), qr{${note}x\n\z}, 'sync');
    is(sh('cairn ls --path old'), "app/old/\napp/old/b\n", '--path takes any spelling');
    like(typed('mkdir gone; touch gone/g; cairn snapshot create s >/dev/null; rm -r gone; cairn ls --at s ./gone | cat'),
        qr{^app/gone/g$}m, 'a deleted directory');
    refused("watch $root/never/", 'no such directory');
    refused('ls ./old/b', 'is not a directory');
};

subtest 'a change needs an answer or --path' => sub {
    sh("cairn backup $scratch/backup");
    refused($_, 'is a path on a mount.*"app/old/"')
        for "del --prefix $root/old/", 'del --yes --prefix ./old', 'import --prefix ./old/ /dev/null',
        'quota remove ./old/', 'index remove ./old/ n_idx', 'user grant ann --read y/ --write ./old/',
        'user revoke ann --read ./old/', "restore --merge $scratch/backup ./old", 'bench --prefix ./old';
    refused('del --prefix .', 'is a path on a mount.*"app/"');

    is(sh('mkdir tmp tmp2; touch tmp/1 tmp2/1 tmp.txt; cairn del --path --prefix tmp'), "2\n", 'del');
    is(keys_of('app/tmp'), 'app/tmp.txt app/tmp2/ app/tmp2/1 ', 'spares the neighbours');
    is(sh('cairn del --path --prefix ./tmp 2>/dev/null'), "0\n", 'also the second time');
    sh("cairn restore --path $scratch/backup old --into new");
    is(keys_of('app/new'), 'app/new/ app/new/b ', 'restore, with two paths');
    sh(q(echo '{"key":"k","value":"v"}' | cairn import --path --prefix in -));
    is(keys_of('app/in'), 'app/in/k ', 'import');
    like(sh('cairn user grant ann --path --read team --read old; cairn user show ann'),
        qr{\A(?=.*app/team/)(?=.*app/old/)}s, 'each value of a repeated option');
    is(sh('cairn index remove --path team n_idx'), "removed the index n_idx\n", 'index remove');
};

subtest "a script's arguments stay prefixes" => sub {
    my $warning = qr{cairn: warning: \S+ is taken as a prefix of keys; .* --path\n};
    my @cases   = (
        [ "ls $root/old/", '' ], [ "scan $root/never/", '' ], [ 'ls .', '' ], [ 'export - ./old', '' ],
        [ "del --prefix $root/old/", "0\n" ], [ 'del --prefix .', "0\n" ],
        [ "user grant ann --read $root/old/", qr{\Q$root\E/old/} ],
        [ "quota set $root/old/ --keys 5", qr{ \Q$root\E/old/\n} ],
    );
    for my $case (@cases) {
        my ($command, $wanted) = @$case;
        my $line = "cairn $command >$scratch/out; " . ($command =~ /grant/ ? "cairn user show ann >$scratch/out; " : '') . 'echo done';
        like($_->(), qr{\A$warning.*done\n\z}s, "$command warns") for sub { sh($line) }, sub { typed("sh -ec '$line'") };
        like(sh("cat $scratch/out"), ref $wanted ? $wanted : qr{\A$wanted\z}, '... and keeps the prefix');
    }
    sh("cairn sync --once $root/old/ $scratch/mirror");
    is(sh("ls $scratch/mirror"), '', 'sync copies no files of the mount');
    like(sh(q(echo '{"key":"k","value":"v"}' | cairn import --prefix ./first/ -; cairn del --prefix ./first/)),
        qr{\A${warning}1\n1\n\z}, 'import stores the first key, and keys that exist get no warning');
};

subtest 'what --path refuses' => sub {
    sh('touch tm; ln -s old link');
    refused("del --path --prefix $_", 'is not a directory') for qw(tm link);
    refused("del --path --yes --prefix $_", 'not on a Cairn mount') for "''", $scratch;
    refused('del --path --prefix old/typo/..', 'does not exist');
    is(sh('mkdir old/sub; cd old; cairn del --path --prefix ../old/sub'), "1\n", 'but not every ..');
    refused('del --path ./tm', 'applies to a PREFIX');
    my $past = Cairn::Mount->new(source => $cluster->endpoints . '/app', options => 'at=s,timeout=30s');
    refused('del --path --prefix ' . $past->path('old'), 'read-only mount');
    $past->unmount;
    my $other = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
    like(sh('unset CAIRN_TOKEN_FILE; cairn --endpoints ' . $other->endpoints . ' del --path --prefix old || echo exit $?'),
        qr/another cluster.*exit 2/s, 'a mount of another cluster');
};

subtest 'a person is asked' => sub {
    like(answer('cairn del --yes --prefix ./tmp2', ''), qr{prefix "app/tmp2/".*nothing was changed.*exit 1}s, 'no');
    like(answer('cairn del --prefix ./tmp2', 'y'), qr{\] .*^2\nexit 0|\] 2\nexit 0}ms, 'yes');
    is(keys_of('app/tmp'), 'app/tmp.txt ', 'deletes the directory');
    sh('cairn put ./new/literal x');
    like(answer('cairn del --prefix ./new', 'y'), qr{also has keys.*exit 2}s, 'a path that also names keys is refused');
    sh('cairn del --path --prefix ./new');
    is(keys_of('app/new') . keys_of('./'), './new/literal ', 'and --path decides');
    sh('cairn del ./new/literal');
};

is(sh('cairn del --prefix ./old/ -- >/dev/null 2>&1; cairn get app/old/b'), "x\n", 'nothing is a path with --');
like(sh('cairn user grant ann --write ./old/ --; cairn user show ann'), qr{write.* "?\./old/}s, 'also in a grant');

like(sh('cairn quota set /srv/x/ --keys 5'), qr{ /srv/x/\n\z}, 'a prefix that leads to no mount');
like(sh("cairn quota set --keys 5 -- $root/team/"), qr{ \Q$root\E/team/\n\z}, 'one after --');
like(typed("cairn put $root/old/1 x; cairn ls $root/old/ | cat"), qr{taken as a key.*^\Q$root\E/old/1$}ms, 'one that has keys');
like(typed("cairn quota set $root/new/ --keys 5"), qr{ \Q$root\E/new/\n\z}, 'one beside such keys');
like(sh("cairn put $root/k x; for i in 1 2; do cairn del --prefix $root/old/; done; cairn ls app/old/"), qr{^app/old/b\n\z}m,
    'a script may delete its keys twice');
like(sh("cairn history keep $root/team --for 1d"), qr{app/team/}, 'the history commands still take the path');

sh("cairn user add bob --read app/team/ --save $scratch/bob; echo x >team/seen");
like(sh("CAIRN_TOKEN_FILE=$scratch/bob cairn log $_"), qr{app/team/seen}, "a user with few grants passes $_") for './team', "$root/team";
unlike($cluster->log_text(1), qr/event=denied.*bob/, 'and the node logs no denial');

done_testing();
