package Cairn::GoingBack;

# Checks that this build can be tried on all nodes and taken back. Three nodes go from the latest
# release to this build with --feature-level-max, back, and forward again without the option. They
# are restarted one by one under the load of Cairn::MixedLoad, which has clients of both builds.
#
# In each phase, that phase's own nodes and clients check all that earlier phases wrote, and then
# write every stored format themselves. A new format needs an entry in @formats. If it belongs to a
# higher level, its `write` must still succeed or be refused cleanly at the release's level.
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use Digest::MD5 qw(md5_hex);
use Exporter 'import';
use Fcntl;
use Cairn::Cluster qw(known_level wait_until);
use Cairn::Follow qw(one_cycle);
use Cairn::HistoryAdmin qw(fails json_of must);
use Cairn::MixedLoad;
use Cairn::Mount qw(read_bytes write_bytes xattr);
use Cairn::Postgres;
use Cairn::Upgrade qw(counters_of level_of rechunk released_build released_level start_refused wait_level);

our @EXPORT_OK = qw(try_and_go_back);

my $current = abs_path($ENV{BUILD} // 'build');
my $known   = known_level();
my @small   = qw(--partitions 16 --reserve-bytes 1MiB);

my ($cluster, $scratch, $load);
my ($mount, $postgres);    # of the present phase
my %level_in;              # by the name of each phase so far

# More than the 8 MiB that a record holds inline.
sub large_value { return join '', map { "$_[0] $_ " . '.' x 1000 . "\n" } 1 .. 8600 }

sub edited_value { return sprintf '%s%-10s%s', 'a' x 50_000, $_[0], 'z' x 50_000 }

# Returns the object in a command's list whose member has this value.
sub listed {
    my ($at, $command, $member, $value) = @_;
    return (grep { $_->{$member} eq $value } @{ json_of($at, @$command) })[0] // {};
}

sub write_file { my $result = write_bytes(@_); $result eq '1' or die "$_[0]: $result" }
sub sql { my ($exit, $out, $err) = $postgres->run(@_); return $exit eq '0' ? $out : die $err }

# Runs statements with the temporary server `app`, which owns a directory of that phase.
sub as_owner {
    my ($p, $statements) = @_;
    return sql(<<"SQL");
CREATE SERVER app FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '${\ $cluster->endpoints}',
    owns '$p/owned/', timeout '60s', commit_timeout '60s');
$statements
DROP SERVER app CASCADE;
SQL
}

# --- The formats
#
# `write` gets the name of the present phase. `check` gets the name of the phase that wrote, and a
# cluster. That is the one under test or, with `is_in_backups`, also a restored one. With
# `is_overwritten`, only the last phase that wrote is checked.

my @formats = (
    {   name          => 'TTLs and fences',
        is_in_backups => 1,
        write         => sub {
            my ($p) = @_;
            must($cluster, qw(put --ttl 10d), "$p/expires", 'later');
            must($cluster, qw(put --fence 9), "$p/fenced",  'with 9');
        },
        check => sub {
            my ($p, $at) = @_;
            like(must($at, 'ttl', "$p/expires"), qr/^86\d{4}\b/, 'the TTL runs');
            is(($at->cairn(qw(--timeout 30s put --fence 8), "$p/fenced", 'x'))[0], 4,
                'the fence holds');
        },
    },
    {   name          => 'large values',
        is_in_backups => 1,
        write         => sub {
            my ($p) = @_;
            must($cluster, 'put', "$p/large", '-', { input => large_value($p) });
            write_file($mount->path("$p/large"), 'appended', O_WRONLY | O_APPEND);
        },
        check => sub {
            my ($p, $at) = @_;
            is(md5_hex(must($at, 'get', "$p/large")), md5_hex(large_value($p) . 'appended'),
                'all bytes');
        },
    },
    {   name  => 'chunk files',    # for the large value above
        write => sub {
            my @paths = map { ("$_/log/*.chunk", "$_/store/chunks/*/*") }
                map { $cluster->folder($_) } $cluster->nodes;
            my @files = glob "@paths";
            ok(scalar @files, 'there are chunk files');
        },
        check => sub { is(counters_of($cluster, 1)->{chunk_files_refused} // 0, 0, 'none refused') },
    },
    {   name  => 'rechunked files',    # the check of 'large values' reads them
        write => sub {
            my $path = $mount->path("$_[0]/large");
            ok(!rechunk($cluster, $path, 1), 'a write into the large value costs a full chunk');
            ok(rechunk($cluster, $path, 20), 'until it is rechunked');
        },
        check => sub {
            ok(rechunk($cluster, $mount->path("$_[0]/large"), 1), 'a write costs a small chunk');
        },
    },
    {   name          => 'writes in place',    # the log holds them as patches
        is_in_backups => 1,
        write         => sub {
            my $path = $mount->path("$_[0]/edited");
            write_file($path, 'x' x 100_000);
            write_file($path, 'edit', O_RDWR);
        },
        check => sub {
            my ($p, $at) = @_;
            is(md5_hex(must($at, 'get', "$p/edited")), md5_hex('edit' . 'x' x 99_996), 'all bytes');
        },
    },
    {   name          => 'sparse files',
        is_in_backups => 1,
        write         => sub {
            my $path = $mount->path("$_[0]/sparse");
            write_file($path, 'start');
            truncate $path, 3 << 20 or die "truncate: $!";
        },
        check => sub {
            my ($p, $at) = @_;
            is(md5_hex(must($at, 'get', "$p/sparse")), md5_hex(pack 'a' . (3 << 20), 'start'),
                'all bytes');
        },
    },
    {   name          => 'transactions',
        is_in_backups => 1,
        write         => sub {
            my ($p) = @_;
            must($cluster, 'put', "$p/txn/gone", 'x');
            my $puts = join '', map { "put $p/txn/$_ $_\n" } 10 .. 29;
            must($cluster, 'txn', { input => "if $p/txn/gone value x\ndelete $p/txn/gone\n$puts" });
        },
        check => sub {
            my ($p, $at) = @_;
            is(must($at, 'scan', "$p/txn/"), join('', map { "$p/txn/$_\t$_\n" } 10 .. 29),
                'all writes');
        },
    },
    {   name  => 'links, attributes and renames',
        write => sub {
            my $directory = $mount->path($_[0], 'unnamed');
            mkdir $directory or die "mkdir: $!";
            write_file("$directory/file", 'linked');
            link "$directory/file", "$directory/hard" or die "link: $!";
            symlink 'file', "$directory/soft" or die "symlink: $!";
            chmod 0640, "$directory/file" or die "chmod: $!";
            system(qw(setfattr -n user.note -v noted), "$directory/file") == 0
                or die 'setfattr failed';
            rename $directory, $mount->path($_[0], 'files') or die "rename: $!";
        },
        check => sub {
            my ($file, $hard, $soft) = map { $mount->path($_[0], 'files', $_) } qw(file hard soft);
            my ($inode, $mode, $links) = (stat $hard)[ 1 .. 3 ];
            is(sprintf('%d %o %d', $inode, $mode, $links), (stat $file)[1] . ' 100640 2',
                'one inode');
            is(read_bytes($soft) . ' ' . xattr($hard, 'user.note'), 'linked noted', 'its contents');
        },
    },

    # Such writes carry a deadline, and the primary judges the mount's session.
    {   name  => 'writes under a lock',
        write => sub {
            open my $file, '>>', $mount->path($_[0], 'locked') or die "open: $!";
            flock $file, Fcntl::LOCK_EX or die "flock: $!";
            write_file($mount->path($_[0], 'draft'), 'guarded');
            rename $mount->path($_[0], 'draft'), $mount->path($_[0], 'guarded')
                or die "rename: $!";
            close $file or die "close: $!";
        },
        check => sub {
            open my $file, '<', $mount->path($_[0], 'locked') or die "open: $!";
            ok(flock($file, Fcntl::LOCK_EX | Fcntl::LOCK_NB), 'the lock is free');
            is(read_bytes($mount->path($_[0], 'guarded')), 'guarded', 'what its holder wrote');
        },
    },
    {   name  => 'history, labels and named snapshots',
        write => sub {
            my ($p) = @_;
            must($cluster, qw(history keep --for 1d --versions 5 --exclude *.o), "$p/past/");
            must($cluster, 'put', "$p/past/key", 'first');
            must($cluster, qw(snapshot create --for 1d), $p, "$p/past/");
            local $ENV{CAIRN_LABEL} = $p;
            must($cluster, 'put', "$p/past/key", 'second');
            must($cluster, qw(history purge), "$p/past/key");    # it marks the snapshot's value
        },
        check => sub {
            my ($p) = @_;
            is(must($cluster, 'get', "$p/past/key", '--at', $p), 'first', 'the snapshot');
            my $changes = json_of($cluster, 'log', "$p/past/");
            is(join(' ', map { "$_->{kind}:" . ($_->{label} // '') } @$changes),
                "update:$p create:", 'the log of changes');
        },
    },

    # History keeps only the overwritten bytes, and so does a continuous backup.
    {   name  => 'small changes under a rule',
        write => sub {
            my ($p) = @_;
            must($cluster, qw(history keep --for 1d), "$p/edits/");
            must($cluster, 'put', "$p/edits/key", '-', { input => edited_value($_) }) for 1 .. 3;
        },
        check => sub {
            my ($p) = @_;
            my $first = json_of($cluster, 'log', "$p/edits/")->[-1]{transaction};
            is(md5_hex(must($cluster, qw(get -o raw), "$p/edits/key", '--at', $first)),
                md5_hex(edited_value(1)), 'the first version');
        },
    },
    {   name           => 'small changes between backups',
        is_in_backups  => 1,
        is_overwritten => 1,
        write          => sub {
            must($cluster, qw(put edited -), { input => edited_value($_[0]) });
        },
        check          => sub {
            my ($p, $at) = @_;
            is(md5_hex(must($at, qw(get -o raw edited))), md5_hex(edited_value($p)), 'all bytes');
        },
    },
    {   name          => 'schedules',
        is_in_backups => 1,
        write         => sub {
            must($cluster, qw(snapshot schedule --weekly 4 --name), $_[0], "$_[0]/past/");
        },
        check => sub {
            my ($p, $at) = @_;
            is(listed($at, [qw(snapshot schedules)], name => "$p-weekly")->{keep}, 4,
                'the schedule');
        },
    },
    {   name          => 'indexes',
        is_in_backups => 1,
        write         => sub {
            my ($p) = @_;
            my $rows = join '', map { qq($p/rows/$_\t{"n":@{[ $_ % 20 ]},"e":"$_"}\n) } 10 .. 59;
            must($cluster, 'mput', { input => $rows });
            must($cluster, qw(index create), "$p/rows/", @$_) for ['n'], [qw(e --unique)];
        },
        check => sub {
            my ($p, $at) = @_;
            my @indexes = @{ json_of($at, qw(index list), "$p/rows/") };
            is(join(' ', map { $_->{name} . ($_->{unique} ? ':unique' : '') } @indexes),
                'n_idx e_idx:unique', 'the definitions');
            is(must($at, qw(scan --keys-only --where), 'n = 7', "$p/rows/"),
                "$p/rows/27\n$p/rows/47\n", 'a lookup');
        },
    },
    {   name          => 'quotas',
        is_in_backups => 1,
        write         => sub {
            must($cluster, qw(quota set --bytes 1GiB --keys 1000), "$_[0]/rows/");
        },
        check => sub {
            my ($p, $at) = @_;
            my $quota = listed($at, [qw(quota list)], prefix => "$p/rows/");
            is("@$quota{qw(max_bytes max_keys)}", '1073741824 1000', 'the limits');
        },
    },
    {   name  => 'gathered primaries',
        write => sub { must($cluster, qw(--timeout 30s topology gather)) },
        check => sub { ok(json_of($_[1], 'status')->{primaries_gathered}, 'the setting') },
    },
    {   name          => 'users',
        is_in_backups => 1,
        write         => sub {
            my ($p) = @_;
            must($cluster, qw(user add), $p, '--read', "$p/", '--save', "$scratch/$p.token");
        },
        check => sub {
            my ($p, $at) = @_;
            like(must($at, qw(user show), $p), qr{^  read $p/$}m, 'the grant');
            is(must($at, '--token-file', "$scratch/$p.token", 'get', "$p/fenced"), 'with 9',
                'the token');
        },
    },
    {   name  => 'the record of removed users, from level 19',
        write => sub {
            must($cluster, qw(user add), "left-$_[0]", '--no-token');
            must($cluster, qw(user remove), "left-$_[0]");
        },
        check => sub {
            my ($p) = @_;
            my $list = sub { read_bytes($cluster->folder(1) . '/users') };
            my $is_right = sub { (index($list->(), "left-$p") >= 0) == ($level_in{$p} >= 19) };
            ok(eval { wait_until('the saved list', $is_right) }, 'the name is stored only from level 19');
        },
    },

    # A definition can have a char(n), and the value of an absent member.
    {   name  => 'SQL indexes on added and padded columns',
        write => sub {
            my ($p) = @_;
            sql(<<"SQL");
CREATE FOREIGN TABLE ${p}_kinds (id int OPTIONS (key '1'), code char(3), name varchar(2))
    SERVER cairn OPTIONS (prefix '$p/kinds/', format 'json');
INSERT INTO ${p}_kinds VALUES (1, 'a', 'b');
ALTER TABLE ${p}_kinds ADD org int NOT NULL DEFAULT 1;
CREATE UNIQUE INDEX ${p}_org ON ${p}_kinds (org, name);
ALTER TABLE ${p}_kinds ALTER name TYPE varchar(9);
INSERT INTO ${p}_kinds VALUES (2, 'b', 'longer');
CREATE UNIQUE INDEX ${p}_char ON ${p}_kinds (code);
SQL
        },
        check => sub {
            my ($p) = @_;
            is(sql(<<"SQL"), "2\n", 'the index finds the long value, and refuses both again');
BEGIN;
CREATE FOREIGN TABLE kinds (id int OPTIONS (key '1'), name text, org int NOT NULL DEFAULT 1)
    SERVER cairn OPTIONS (prefix '$p/kinds/', format 'json');
INSERT INTO kinds VALUES (3, 'b'), (4, 'longer') ON CONFLICT DO NOTHING;
SELECT id FROM kinds WHERE org = 1 AND name = 'longer' OR id > 2;
ROLLBACK;
SQL
        },
    },
    {   name  => 'published SQL tables and their generations',
        write => sub {
            my ($p) = @_;
            sql(<<"SQL");
CREATE FOREIGN TABLE ${p}_bills (
    id bigint OPTIONS (key '1') DEFAULT cairn_nextval('$p/sql/.sequences/bills'), code text)
    SERVER cairn OPTIONS (prefix '$p/sql/bills/', format 'json', keep_fields 'true');
CREATE UNIQUE INDEX ${p}_code ON ${p}_bills (code);
INSERT INTO ${p}_bills (code) VALUES ('a'), ('b');
ALTER TABLE ${p}_bills ADD currency text DEFAULT 'EUR';
SELECT cairn_publish('${p}_bills');
SQL
        },
        check => sub {
            my ($p) = @_;
            is(sql(<<"SQL"), "1|a|EUR\n2|b|EUR\n", 'an imported copy has the rows and the index');
CREATE SCHEMA copy;
IMPORT FOREIGN SCHEMA "$p/sql" FROM SERVER cairn INTO copy;
INSERT INTO copy.${p}_bills (code) VALUES ('a') ON CONFLICT (code) DO NOTHING;
SELECT * FROM copy.${p}_bills ORDER BY id;
DROP SCHEMA copy CASCADE;
SQL
        },
    },
    {   name  => 'owned SQL tables',
        write => sub {
            my ($p) = @_;
            as_owner($p, <<"SQL");
CREATE FOREIGN TABLE items (id bigserial OPTIONS (key '1'), code text) SERVER app;
CREATE UNIQUE INDEX items_code ON items (code);
INSERT INTO items (code) VALUES ('a'), ('b');
ALTER TABLE items ADD stock int NOT NULL DEFAULT 5;
SQL
        },
        check => sub {
            my ($p) = @_;
            is(as_owner($p, <<"SQL"), "1\n1|a|5\n2|b|5\n", 'a server joins, and obeys the index');
SELECT cairn_join('app');
INSERT INTO items (code) VALUES ('a') ON CONFLICT (code) DO NOTHING;
SELECT * FROM items ORDER BY id;
SQL
        },
    },
    {   name           => 'failed backups',
        is_overwritten => 1,
        write          => sub {
            must($cluster, 'backup', "$scratch/failing") if !-e "$scratch/failing";
            unlink "$scratch/failing/lock" and mkdir "$scratch/failing/lock";
            like(fails($cluster, qw(--timeout 30s backup), "$scratch/failing"), qr/Is a directory/,
                'a backup fails');
        },
        check => sub {
            my ($record) = grep { $_->{name} =~ /failing$/ } @{ json_of($cluster, qw(backups list)) };
            ok($record->{state_at}, 'the good backup stays on record');
            like($record->{cause}, qr/Is a directory/, 'the cause');
        },
    },

    # Backups come last, so that they have all of the above. Each phase adds a layer to the same
    # directory, and the next phase restores it.
    {   name           => 'backups',
        is_overwritten => 1,
        write          => sub { must($cluster, 'backup', "$scratch/backup") },
        check          => sub { check_backup("$scratch/backup", $_[0]) },
    },
    {   name           => 'continuous backups',
        is_overwritten => 1,
        write          => sub { one_cycle($cluster, "$scratch/follow") },
        check          => sub { check_backup("$scratch/follow", $_[0]) },
    },
);

sub check_backup {
    my ($directory, $name) = @_;
    my $restored = Cairn::Cluster->new(standalone => 1, args => \@small);
    is(fails($restored, qw(--timeout 60s restore), $directory), '', 'it is restored');
    $_->{check}->($name, $restored) for grep { $_->{is_in_backups} } @formats;
    $restored->destroy;
}

sub check_formats {
    my (@names) = @_;
    for my $format (@formats) {
        subtest "$format->{name} of '$_'" => $format->{check}, $_, $cluster
            for $format->{is_overwritten} ? $names[-1] : @names;
    }
}

# --- The phases

sub start_node {
    my ($n, $phase) = @_;
    $cluster->program($n, "$phase->{build}/bin/cairnd");
    $cluster->start($n, @{ $phase->{options} // [] });
}

# n2 is killed, so that the next build also recovers a log that was cut short.
sub restart_nodes {
    my ($phase) = @_;
    for my $n ($cluster->nodes) {
        $load->wait_for_writes;
        $n == 2 ? $cluster->kill9($n) : is($cluster->stop($n), 0, "n$n stops");
        $load->wait_for_writes;
        start_node($n, $phase);
        $cluster->wait_back;
        $cluster->wait_caught_up($n);
    }
    $load->wait_for_writes;
}

# A node that cannot read its data would get it from the others, and no client would notice.
sub check_nothing_repaired {
    my @names = qw(replicas_damaged replicas_repaired digests_differed store_checksum_failures);
    for my $n ($cluster->nodes) {
        my $counters = counters_of($cluster, $n);
        is("@$counters{@names}", '0 0 0 0', "n$n has found no damage");
    }
}

# The release must accept the options of `cairn mount --boot`, and disk_cache.
sub check_fstab {
    my ($released) = @_;
    my ($line) = (read_bytes('mk/man/cairn-fuse.1') =~ s/\\-/-/gr) =~ /^(\S+ \S+ cairn \S+) 0 0$/m or die 'no line';
    my $options = (split ' ', $line)[3] . ',disk_cache=2GiB,uid=7';
    local $ENV{BUILD} = $released;
    my $old = Cairn::Mount->new(source => $cluster->endpoints, options => $options, is_verbatim => 1);
    wait_until('the cluster to accept the mount', sub { $old->is_accepted });
    is((stat $old->root)[4], 7, 'the old release mounts the line');
    is($old->unmount, 0, 'umount');
}

sub run_phases {
    my ($servers, @phases) = @_;
    my @written;
    for my $phase (@phases) {
        note "phase '$phase->{name}'";
        restart_nodes($phase) if @written;
        my $level = $level_in{ $phase->{name} } = $phase->{level};
        wait_level($cluster, $known) if $level == $known;

        # This selects the command line, the mount and the extension.
        local $ENV{BUILD} = $phase->{build};
        $mount = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s');
        $postgres = $servers->{ $phase->{build} }->select;

        check_formats(@written) if @written;
        $_->{write}->($phase->{name}) for @formats;
        push @written, $phase->{name};
        check_formats($phase->{name}) if $phase == $phases[-1];

        is(level_of($cluster), $level, "'$phase->{name}' ends at level $level");
        check_nothing_repaired();
        is($mount->unmount, 0, 'umount');
    }
}

# A phase's name is also the prefix of its keys.
sub try_and_go_back {
    plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
    my ($released, $level) = (released_build(), released_level());
    my @phases = (
        { name => 'before',  build => $released, level => $level },
        { name => 'trial',   build => $current,  level => $level, options => [ '--feature-level-max', $level ] },
        { name => 'back',    build => $released, level => $level },
        { name => 'forward', build => $current,  level => $known },
    );

    # With small flushes, a node that changes its build has data both in its store and in its log.
    $cluster = Cairn::Cluster->new(args => [ @small, qw(--flush-bytes 1MiB) ], start => 0);
    $scratch = $cluster->folder;
    start_node($_, $phases[0]) for $cluster->nodes;
    $cluster->wait_back;
    must($cluster, qw(user add root --admin --keep-open --save), "$scratch/root.token");
    local $ENV{CAIRN_TOKEN_FILE} = "$scratch/root.token";
    for my $n ($cluster->nodes) {
        wait_until("n$n to know root",
            sub { !fails($cluster, '--endpoints', $cluster->address($n), 'ls') });
    }
    check_fstab($released);
    my %servers = map {
        local $ENV{BUILD} = $_;
        $_ => Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'");
    } $released, $current;
    $load = Cairn::MixedLoad->start($cluster,
        released => { build => $released, postgres => $servers{$released} },
        current  => { build => $current,  postgres => $servers{$current} });
    run_phases(\%servers, @phases);
    $load->stop_and_check;
    $_->destroy for values %servers;

    for my $n ($cluster->nodes) {
        $n == 2 ? $cluster->kill9($n) : $cluster->stop($n);
        $cluster->program($n, "$released/bin/cairnd");
        start_refused($cluster, $n,
            qr/level $known, but this version of Cairn supports only up to $level/);
    }
    $cluster->destroy;
}

1;
