#!/usr/bin/perl
# The history commands take paths on a mount, also deleted ones. An argument that names a key keeps
# naming it, and a path on a mount of another cluster is refused.
#
# Tier: slow
use strict;
use warnings;
use Cwd qw(abs_path);
use Cairn::Json qw(decode_json);
use Test::More;
use Cairn::Cluster qw(bin run_command);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Past;

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

delete @ENV{ grep {/^CAIRN_(ENDPOINTS|TOKEN|TLS|USER)/} keys %ENV };
my $cluster = start_cluster(nodes => 1);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints . '/my team', options => 'timeout=30s');
my $root    = $mount->root;
$ENV{PATH} = abs_path(bin('cairn')) =~ s{/cairn$}{:$ENV{PATH}}r;

# Runs a script in the mount, with the endpoints configured. Returns all that it prints.
sub sh {
    my ($script) = @_;
    local $ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
    my (undef, $out, $err) = run_command(['bash', '-ec', "exec 2>&1; cd $root; $script"], timeout => 120);
    return $out . $err;
}

# The keys in the log of an argument, as seen from a directory.
sub logged {
    my ($directory, $argument) = @_;
    my $out = sh("cd $directory; cairn -o json log $argument");
    return $out if $out !~ /\A\[/;
    my %keys = map { $_->{key} => 1 } @{ decode_json($out) };
    return join ',', sort keys %keys;
}

is(sh('mkdir proj; cd proj; cairn history keep . --for 1d'), "keeping the history of my team/proj/ for 1d\n",
    'a rule for the working directory');
is(sh('cd proj; mkdir src; echo one >src/a; echo two >f; ln -s src link'), '', 'files');
my $SRC = 'my team/proj/src/,my team/proj/src/a';

is(logged('/', "$root/proj/f"), 'my team/proj/f', 'an absolute path');
is(logged('proj/src', '../f'), 'my team/proj/f', 'a relative path');
is(logged('proj', './src'), $SRC, 'a directory means its prefix');
is(logged('proj', './link'), 'my team/proj/link', 'a symbolic link is itself');
is(logged('proj', './link/'), $SRC, 'unless it is followed by a slash');
like(sh('cd proj; cairn log f'), qr{"f" is taken as a key; .* write \./f$}m, 'a hint for a bare name');
like(sh('cd proj; cairn history keep other/ --for 1d'), qr/\Akeeping/, 'but not for a name that no file has had');
like(sh('cd proj; cairn log -- ./f'), qr{write \./f without --}, 'after --, an argument is a key');
like(sh('cairn log "my team/proj/src"'), qr{did you mean "my team/proj/src/"}, 'a hint for a prefix without its slash');
like(sh('cairn log ./proj/.cairn-snap/now/f'), qr/inside \.cairn-snap/, 'a path in the past is refused');

subtest 'a deleted directory' => sub {
    my ($undo) = sh('cd proj; rm -r src; cairn log ./src') =~ /to undo .*: (cairn undo --cluster \w{8} \.\/src .*)/;
    is(logged('proj', './src'), $SRC, 'means its prefix');
    like(sh("cd proj; $undo"), qr/changed 2 keys/, 'the log prints the command that restores it');
    is(read_bytes("$root/proj/src/a"), "one\n", 'it is back');
    like(sh('cd proj/src; cairn snapshot create here . >/dev/null; rm -r ../src; cairn undo . --to here'),
        qr/changed 2 keys/, 'also from inside it');
    is(sh('cd proj; rm -r src; echo file >src; rm src'), '', 'the name becomes a file, which is deleted too');
    is(logged('proj', './src'), 'my team/proj/src', 'the path means what it was last');
    is(logged('proj', './src/'), $SRC, 'and a slash means the directory');
    is(sh('mkdir bare; touch bare/x; cairn snapshot create bare ./bare >/dev/null; rm -r bare; cairn diff ./bare bare'),
        "delete      my team/bare/\ndelete      my team/bare/x\n", 'a snapshot is enough to tell');
};

subtest 'a series of deletions' => sub {
    my $make = 'cd proj; for d in s/a s/b t; do mkdir -p $d; for f in 1 2 3; do echo $f >$d/$f; done; done';
    my $remove = 'cd proj; rm -r s/a; sleep 1.1; rm s/b/1; cairn put "my team/proj/s/b/log" x >/dev/null; rm -r s';
    my $count = sub { sh("cd proj; find @_ -type f -name '[123]' | wc -l") };
    for my $options ('', '--limit 2') {
        my @commands = sh("($make); $remove; cairn log ./s $options") =~ /to undo .*: (cairn undo .*)/g;
        is(scalar @commands, 1, "log $options prints one command despite a pause and another writer");
        sh("cd proj; $commands[0]");
        is($count->('s'), "6\n", 'which restores everything');
    }
    like(sh("$remove; cairn undo --last ."), qr{^undoing the removal of my team/proj/s/ by }, '--last');
    is($count->('s'), "6\n", 'restores the whole directory');
    is(sh('cd proj; for i in 1 2 3; do cairn undo --last . >/dev/null 2>&1; test -e s/a/1 || echo gone; done'), "gone\ngone\n",
        'and each further --last takes the one before it back');
    my ($all) = sh("$make; rm -r s t; cairn undo --last .") =~ /end of a series of 13 deletions; .*: (cairn undo --cluster \w{8} \. .*)/;
    sh("cd proj; $all");
    is($count->('s t'), "9\n", 'it prints the command for the other directories');
};

subtest 'journals and locks that were deleted before rm -r' => sub {
    my %recover = (
        '--last'           => 'cairn undo --last ./db',
        "the log's advice" => q{eval "$(cairn log ./db | sed -n 's/.*to undo .*: cairn/cairn/p' | head -1)"},
        '.cairn-history'   => 'cp -a "$(ls -d .cairn-history/db/* | tail -1)" db',
    );
    my $rows = 'create table t(a); insert into t values (1); insert into t values (2)';
    my $count = 'sqlite3 db/a "select count(*) from t"';
    my @cases = (
        ['keeps the last commit', "sqlite3 db/a '$rows'", $count, "2\n"],
        ['puts no old log beside a replaced database',
            "sqlite3 db/a 'pragma journal_mode=wal; $rows'; cairn snapshot create \$name .; "
                . "sqlite3 db/a 'delete from t'; cairn undo ./db --to \$name", $count, "2\n"],
        ['leaves git unlocked', 'git init -q --template= db; git -C db status; git -C db status', 'find db -name "*.lock"', ''],
    );
    my $number = 0;
    for my $way (sort keys %recover) {
        for my $case (@cases) {
            my ($title, $work, $check, $expected) = @$case;
            my $enter = 'name=case' . ++$number . '; mkdir -p proj/$name/db; cd proj/$name';
            my $said  = sh("$enter; { $work; rm -r db; $recover{$way}; } >/dev/null; $check");
            # Without a pause before rm, the log is the same as after a crash.
            is($said =~ s/\A.*SQLite's cleanup\nonly if SQLite had crashed.*\n//r, $expected, "$way $title");
        }
    }
};

subtest 'purge' => sub {
    like(sh('cd proj; echo three >f; cairn history purge ./f'), qr{my team/proj/f}, 'takes a file');
    like(sh('cairn history purge ./proj'), qr/is a directory/, 'and no directory');
};

subtest 'keys that look like paths' => sub {
    cairn(qw(put .hidden x));
    sh('cd proj; cairn snapshot create dot .');
    is((map { $_->{prefix} } grep { $_->{name} eq 'dot' } @{ json(qw(snapshot list)) })[0], 'my team/proj/',
        'a hidden key does not make "." a prefix');
    cairn(qw(history keep), '', qw(--for 1d));
    for my $key ('./proj/f', "$root/proj/f") {
        cairn('put', $key, 'x');
        like(sh("cairn log $key"), qr/taken as a key.*create +\Q$key\E\n\z/s, "$key stays a key");
        cairn('del', $key);
        like(sh("cairn log $key"), qr/delete +\Q$key\E\n/, 'also when it is deleted');
    }
    cairn(qw(history keep --for 1d -- ./later/));
    like(sh('cairn history stop ./later/ </dev/null'), qr{taken as a key}, 'so does the prefix of a rule');
};

subtest 'other mounts of the cluster' => sub {
    my $bound = "$mount->{folder}/a b";
    mkdir $bound;
    like(sh("mount --bind proj '$bound'; cairn log -n 1 '$bound/link' || true; umount -l '$bound'"),
        qr{create +my team/proj/link\n}, 'a bind mount');
    rmdir $bound;
    my $alias = $cluster->endpoints =~ s/127\.0\.0\.1/localhost/r;
    my $named = Cairn::Mount->new(source => "$alias/my team/proj", options => 'fsname=x,subtype=y,timeout=30s');
    is(logged('/', $named->path('link')), 'my team/proj/link', 'one with another name, type and address');
    is($named->unmount, 0, 'it ends');
};

subtest 'the cluster' => sub {
    like(sh('unset CAIRN_ENDPOINTS; cairn log ./proj/link'), qr{--endpoints \Q${\$cluster->endpoints}\E\n.*create +my team/proj/link}s,
        "is the mount's if none is configured");
    my $other = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
    like(sh('cairn --endpoints ' . $other->endpoints . ' snapshot create wrong . || echo "exit $?"'),
        qr/another cluster.*exit 2/s, 'another one is refused');
    is(($other->cairn(qw(-o jsonl snapshot list)))[1], '', 'and nothing happens there');
};

is($mount->unmount, 0, 'the mount ends');
done_testing;
