#!/usr/bin/perl
# Shows that another host can neither remove, rename, replace nor change the files of a database that
# one host owns: SQLite's, LMDB's and Berkeley DB's. That host's user has no grant on the internal
# keys. The owner's end or death frees the files.
#
# Tier: short
use strict;
use warnings;
use File::Path qw(make_path);
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::Mapped qw(answer finish once start when_free);
use Cairn::Mount qw(can_mount write_bytes);
use Cairn::Sqlite qw(end_lock_sessions sql_once);

plan skip_all => 'no /dev/fuse here' unless can_mount();

delete @ENV{ grep { /^CAIRN_(TOKEN|USER)/ } keys %ENV };
my $tokens  = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(nodes => 1, args => [qw(--partitions 16)]);
for my $user ([qw(root --admin --keep-open)], [qw(app --read a/ --write a/)]) {
    my ($exit, $out, $error) = $cluster->cairn(qw(user add), @$user, '--save', "$tokens/$user->[0]");
    $ENV{CAIRN_TOKEN_FILE} = "$tokens/root";
    $exit eq '0' or die "user add: $error";
}
my ($here, $there) =
    map { Cairn::Mount->new(source => $cluster->endpoints, options => "ac,credentials=$tokens/$_") } qw(root app);
my ($insert, $count) = ('insert into t values (1)', 'select count(*) from t');

# A refusal takes two seconds, for which the kernel may lock the directory. So the calls that need
# that lock get a database each, and all calls wait together.
my @writes = (
    [ 'write("db", os.O_WRONLY | os.O_TRUNC)',      'ETXTBSY' ],
    [ 'write("db-wal", os.O_WRONLY | os.O_APPEND)', 'ETXTBSY' ],
    [ 'write("db", os.O_RDWR)',                     'ESTALE' ],
);
my @sqlite = (
    [ normal => [ 'os.unlink("db-wal")', 'ETXTBSY' ], @writes ],
    [ normal => [ 'os.unlink("db")',     'ETXTBSY' ], [ 'os.truncate("db-wal", 0)', 'ETXTBSY' ] ],
    [ normal => [ 'os.unlink("db-shm")', 'ETXTBSY' ] ],
    [ normal => [ 'os.rename("db-wal", "away")', 'ETXTBSY' ] ],
    [ normal => [ 'os.rename("other", "db")',    'ETXTBSY' ] ],
    [ normal => [ 'os.rename("../app", "../away")', 'ETXTBSY' ] ],
    [ exclusive => [ 'os.unlink("db-wal")', 'ETXTBSY' ], $writes[0] ],
);
my @mapped = (
    [ 'lmdb_open("."); lmdb_put("a")', [ 'os.unlink("data.mdb")', 'ETXTBSY' ],
        [ 'write("lock.mdb", os.O_WRONLY | os.O_TRUNC)', 'ETXTBSY' ] ],
    [ 'lmdb_open("."); lmdb_put("a")', [ 'os.rename("../app", "../away")', 'ETXTBSY' ],
        [ 'write("data.mdb", os.O_RDWR)', 'ETXTBSY' ] ],
    [ 'berkeley_open("."); os.read(os.open("other", os.O_RDWR), 1)', [ 'os.unlink("other")', 'ETXTBSY' ] ],
);

my (@calls, @databases, @programs);
for my $case (@sqlite, @mapped) {
    my ($mode, @attempts) = @$case;
    my $directory = 'a/' . (@databases + @programs) . '/app';
    make_path($here->path($directory));
    write_bytes($here->path("$directory/other"), 'other');
    if ($mode =~ /\(/) {
        push @programs, start($here, qq{os.chdir("$directory"); $mode});
        answer($programs[-1]) !~ /^(E|signal)/ or die "$mode fails";
    } else {
        push @databases, Cairn::Sqlite->new($here->path("$directory/db"));
        $databases[-1]->run("pragma locking_mode=$mode; pragma journal_mode=wal; create table t (x); $insert")
            eq "$mode wal" or die 'no database';
    }
    push @calls, map { [ $directory, $mode, @$_ ] } @attempts;
}
my @attempts = map { start($there, qq{os.chdir("$_->[0]"); $_->[2]}) } @calls;
is(answer($attempts[$_]), $calls[$_][3], "$calls[$_][1]: $calls[$_][2] is refused") for 0 .. $#calls;
finish(@attempts);
my $named = qr/another or a crashed mount path=a\S+ host=\S+ mount_pid=${\ $here->pid}$/m;
ok(eval { wait_until('the log', sub { $there->log_text =~ $named }) }, 'the log names the owner');
like($there->log_text, qr{changes saved path=a/0/app/db reason=in-use}, 'and the bytes that write had accepted');
is(join(' ', map { $_->run("$insert; $count") } @databases), join(' ', (2) x @databases), 'SQLite goes on');
is(join(' ', map { answer($_, 'lmdb_put("b")') } @programs[ 0, 1 ]), '2 2', 'so does LMDB');

is(once($there, 'os.chmod("a/0/app/db", 0o600); os.link("a/0/app/db-wal", "a/0/link"); os.unlink("a/0/app/other")'),
    'ok', 'the other host may change attributes, add links, and remove other files');
ok(rename($here->path('a/5/app'), $here->path('a/5/moved')), "the owner's host may rename the directory");
is($databases[$_]->run("$insert; $count"), 3, 'which does not disturb the owner') for 0, 5;

$databases[1]->finish;
finish($programs[0]);
is(when_free($there, 'os.unlink("a/1/app/db"); os.unlink("a/7/app/data.mdb")'), 'ok', 'a close frees the files');
my $worker = $here->pid;
$here->signal('KILL');
end_lock_sessions($cluster, $worker);
is(once($there, 'os.rename("a/2/app", "a/2/away"); os.unlink("a/8/app/data.mdb")'), 'ok', "so does the host's death");
is(sql_once($there->path('a/2/away/db'), $count), 2, 'with every commit');
$_->crash for @databases[ 0, 2 .. $#databases ];
finish(@programs[ 1, 2 ]);

done_testing;
