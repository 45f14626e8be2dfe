#!/usr/bin/perl
# Shows that `cairn restore --merge` treats files as an undo does. It writes only what differs, keeps
# ids and hard links, restores parents, and refuses to make a name both a file and a directory. Also
# shows --dry-run, --key and --missing, and that an import keeps ids.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use JSON::PP qw(decode_json);
use Cairn::Cluster qw(run_command bin);
use Cairn::HistoryAdmin qw(must);
use Cairn::Mount;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $work = tempdir(CLEANUP => 1);
my $backup = "$work/backup";
my $cluster = Cairn::Cluster->new(nodes => 1, standalone => 1, args => [qw(--partitions 16)]);
my $mount = Cairn::Mount->new(source => $cluster->endpoints);

sub sh {
    my (undef, $out, $err) = run_command([ 'sh', '-ec', 'cd ' . $mount->root . "; $_[0]" ]);
    return $out . $err;
}
sub merge {
    my ($exit, $out, $err) = $cluster->cairn(qw(restore --merge), $backup, @_);
    return "$exit $out$err";
}
sub xattr { return "python3 -c 'import os; os.setxattr(\"$_[0]\", \"user.a\", b\"$_[1]\")'" }

must($cluster, 'put', $_, 'old') for qw(users/42 users/420 plain/a plain/b both both/a);
must($cluster, qw(put plain/large), { input => 'x' x (9 << 20) });
is(sh(<<"END"), '', 'files');
mkdir p out kinds kinds/dir; mkdir -m 700 home; mkdir home/docs
for f in p/f p/l p/marked p/twin home/docs/f kinds/conf kinds/conf.d kinds/dir/a kinds/z; do
    echo old >\$f
done
echo old >out/m; ln out/m p/m1; ln out/m p/m2
cp -p p/twin p/twin2; ln p/l out/l; ${\ xattr('p/marked', 1)}
END
$mount->destroy;    # so that it stores the times of the directories
$mount = Cairn::Mount->new(source => $cluster->endpoints);
must($cluster, 'backup', $backup);
must($cluster, 'export', "$work/p.jsonl", 'p/');

subtest 'unchanged keys' => sub {
    must($cluster, qw(put plain/a old));
    my $before = must($cluster, qw(scan -o jsonl));
    like(merge('plain/'), qr/\A0 3\ncairn: restoring backup 1 of 2\d\d\d-\S+Z\ncairn: changed 0 keys\n.*--at.*\n\z/, 'are counted');
    like(merge(), qr/\A0 /, 'in a merge of everything too');
    ok(must($cluster, qw(scan -o jsonl)) eq $before, 'but not written');
    like(merge('--dry-run'), qr/\A0 would change 0 keys\n/, 'or listed');
};

subtest 'a dry run' => sub {
    must($cluster, qw(put plain/a new));
    must($cluster, qw(del plain/b));
    must($cluster, qw(put plain/large), { input => 'x' x ((9 << 20) - 1) . 'y' });
    like(merge(qw(plain/ --dry-run)),
        qr{\A0 update +plain/a\ncreate +plain/b\nupdate +plain/large\nwould change 3 keys\n}, 'lists');
    is_deeply(decode_json(must($cluster, qw(restore --missing --dry-run -o json), $backup)),
        { dry_run => JSON::PP::true, changes => [ { action => 'create', key => 'plain/b' } ] }, 'JSON');
    is(must($cluster, qw(ls plain/)), "plain/a\nplain/large\n", 'and writes nothing');
};

subtest '--missing' => sub {
    is(must($cluster, qw(restore --missing), $backup), "1\n", 'counts what it writes');
    is(sh('cat plain/a plain/b'), 'newold', 'and spares newer values');
    sh('rm p/l; echo new >out/l');
    must($cluster, qw(restore --missing), $backup, 'p/');
    is(sh('cat p/l; stat -c %h out/l'), "new\n2\n", 'a link returns to its file');
};

subtest 'one key' => sub {
    must($cluster, 'put', $_, 'new') for qw(users/42 users/420);
    like(merge(qw(--key users/42)), qr/\A0 1\n[^\n]*\ncairn: changed 1 key\n\z/, '--key');
    is(sh('cat users/42 users/420'), 'oldnew', 'spares longer keys');
    like(merge(qw(--key users/4)), qr{\A3 .*has no readable key users/4 }s, 'and must exist');
    like(merge(qw(users/ --key users/42)), qr/\A2 /, 'and replaces the prefix');
    my $command = join ' ', bin('cairn'), '--endpoints', $cluster->endpoints,
        qw(restore --merge), $backup, 'users/42';
    my $answer = sub {
        my @script = ('python3', '-c', 'import pty, sys; pty.spawn(sys.argv[1].split())', $command);
        return (run_command(\@script, input => "$_[0]\n"))[1] . sh('cat users/420');
    };
    like($answer->('n'), qr{restore all 2 keys\?.*nothing was restored.*new\z}s, 'a terminal is asked');
    like($answer->('y'), qr{restore all 2 keys\?.*old\z}s, 'and may agree');
    like(merge('users/42'), qr{\A0 2\n.*warning: users/42 is a key.*--key}s, 'a script is warned');
    unlike(merge('p/'), qr/warning/, 'but not of a directory');
};

subtest 'ids' => sub {
    my $ids = sh('stat -c %i p p/f p/marked');
    for my $command ([ qw(restore --merge), $backup, 'p/' ], [ 'import', "$work/p.jsonl" ]) {
        sh('echo new >p/f; touch p/x; rm p/x; ' . xattr('p/marked', 2));
        must($cluster, @$command);
        is(sh('stat -c %i p p/f p/marked; cat p/f'), "${ids}old\n", "$command->[0] keeps them");
    }
    merge('p/');    # the import has separated the links within p/ from the others
    like(must($cluster, qw(export - p/marked)), qr/"user.a": ?"1"/, 'and restores attributes');
};

subtest 'hard links' => sub {
    sh('ln -f out/l p/l; echo new >p/l');
    merge('p/');
    is(sh('cat p/l out/l'), "old\nnew\n", 'a link outside the prefix keeps its content');
    sh('ln -f out/l p/l');
    # p/ is listed between them once the mount has stored its new time.
    like(merge('--dry-run'), qr{ out/l\n(update +p/\n)?update +p/l\n}, 'a file with all its links');
    my $id = sh('stat -c %i p/l');
    merge();
    is(sh('cat out/l; stat -c %i p/l out/l'), "old\n$id$id", 'is restored in place');
    sh('rm p/l');
    merge('p/');
    is(sh('stat -c %i p/l; stat -c %h p/l'), "${id}2\n", 'a deleted name returns to it');
    sh('rm p/l; echo new >out/l');
    merge('p/');
    is(sh('cat p/l out/l'), "old\nnew\n", 'unless it has changed');
    sh('rm p/m1 p/m2; echo new >out/m');
    merge('p/');
    like(merge(qw(p/m --dry-run)), qr/\A0 would change 0 keys/, 'a second merge keeps the copy');
    sh('ln -f out/l p/l; ln p/l out/newer');
    merge('p/');
    is(sh('cat p/l out/newer'), "old\nnew\n", 'a newer name keeps its content');
    sh('ln -f p/twin p/twin2');
    merge('p/');
    is(sh('stat -c %h p/twin p/twin2'), "1\n1\n", 'equal files are separated again');
};

subtest 'parents' => sub {
    sh('rm -r home');
    like(merge('home/docs/'), qr/\A0 2\n/, 'are not counted');
    is(sh('stat -c %a home'), "700\n", 'and have their modes');
    sh('rm -r home/docs; chmod 750 home');
    merge(qw(--key home/docs/f));
    is(sh('stat -c %a home; cat home/docs/f'), "750\nold\n", 'one that exists stays as it is');
};

subtest 'a mode and an owner' => sub {
    is(sh('chmod 600 plain/a plain/large; ln plain/b plain/c; chmod 600 plain/b'), '', 'are given');
    like(merge('plain/'), qr/\A0 3\n/, 'a merge');
    unlike(must($cluster, qw(get --meta -o jsonl), "plain/$_"), qr/mode|uid/, "removes them from $_")
        for qw(a b large);
};

subtest 'conflicts' => sub {
    sh('cd kinds; rm -r conf dir z; mkdir conf; echo new >conf/main; echo new >dir');
    my $said = merge('kinds/');
    is(join(' ', $said =~ /\A(\d+ \d+)/, $said =~ /^cairn: conflict: (\S+):/mg),
        '4 3 kinds/conf kinds/dir/ kinds/dir/a', 'are named, and fail the command');
    is(sh('cd kinds; ls conf; cat dir z'), "main\nnew\nold\n", 'the other keys are restored');
    like(merge(qw(kinds/ --dry-run)), qr{\A4 conflict +kinds/conf }, 'a dry run finds them');
    like(merge('--key', $_), qr/\A4 0\n/, "--key $_ too") for qw(kinds/conf kinds/dir/a);
    must($cluster, qw(del both));
    like(merge(qw(--key both)), qr/\A0 1\n/, 'a name that was both is none');
};
done_testing;
