package Situations;

# Brings a cluster of a released build into a particular situation, for t/released/record. Each
# function of %makers gets the release's version and an empty directory. It leaves the stopped
# nodes there, with any other files that its test needs, and returns the keys that the test expects
# (Released::digest). README.md names the tests.
use strict;
use warnings;
use Cwd qw(abs_path);
use Cairn::Cluster qw(bin wait_until);
use Cairn::HistoryAdmin qw(json_of must);
use Cairn::Mount qw(write_bytes);
use Cairn::Short qw(must_run);
use Cairn::Standby ();
use Cairn::Upgrade qw(release_of);
use RawClient qw(bytes item number session);
use Released;

our %makers = (
    replay    => \&make_replay,
    prepared  => \&make_prepared,
    moving    => \&make_moving,
    secure    => \&make_secure,
    standby   => \&make_standby,
    directory => \&make_directory,
);

my @ARGS      = qw(--partitions 16 --reserve-bytes 1MiB);
my @FLUSHES   = qw(--flush-idle-ms 50);
my @KEEPS_LOG = qw(--flush-idle-ms 600000 --flush-bytes 512MiB);
my $YEAR_2100 = 4_102_444_800;
my $SHIM      = abs_path($ENV{BUILD} // 'build') . '/t/shim.so';    # of the current build

sub level { return release_of($_[0])->{level} }
sub is_since { return level($_[0]) >= level($_[1]) }

sub start_cluster {
    my ($kind, $folder, @args) = @_;
    my $cluster = Released::cluster($kind, $folder, @ARGS, @args);
    $cluster->start($_) for $cluster->nodes;
    $cluster->wait_settled;
    return $cluster;
}

sub kill_all {
    my ($cluster) = @_;
    my @nodes = grep { $cluster->pid($_) } $cluster->nodes;
    $cluster->pause($_) for @nodes;
    $cluster->kill9($_) for @nodes;
}

sub put_rows {
    my ($cluster, $value) = @_;
    must($cluster, 'mput', { input => join '', map {"rows/$_\t$value\n"} 100 .. 299 });
}

# Returns a hash from each group to the keys of put_rows that it has.
sub rows_by_group {
    my ($client) = @_;
    return map { $_ => [ $client->must(SCAN => number(6, 1) . number(9, $_)) =~ m{rows/\d{3}}g ] } 1 .. 16;
}

sub wait_flushed {
    my ($cluster, $n) = @_;
    wait_until("n$n to flush", sub { !grep { !$_->{is_flushed} } values %{ Released::replicas_of($cluster, $n) } });
}

# --- replay: log entries whose result depends on their feature level

# Sends each item as piece 0 of a transaction in one group, and then asks for the commit.
sub commit_staged {
    my ($client, $session, $group, @items) = @_;
    my $id = bytes(1, session($session));
    $client->call(STAGE => $id . number(2, 1) . number(3, $group), $_) for @items;
    $client->call(TXN => $id . number(3, 1) . bytes(4, number(1, $group) . number(2, 1)));
}

# Level 1 stores a date of expiry, but the key stays. From level 8 it expires.
sub write_expiry {
    my ($client) = @_;
    my $attributes = number(1, 32) . number(7, 1_000_000_000_000_000);
    $client->must(PUT => bytes(1, 'expired in 2001') . bytes(5, $attributes), 'still here');
}

# From level 13, a setattr stores a file id, and also a change time if the primary's clock is behind
# the log. A file that replaces a hard link no longer inherits its attributes.
sub write_files {
    my ($cluster, $client) = @_;
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/files');
    write_bytes($mount->path($_), "the file $_\n") eq '1' or die "$_: $!" for qw(mode dated linked);
    chmod 0600, $mount->path('mode') or die "chmod: $!";
    link $mount->path('linked'), $mount->path('replaced') or die "link: $!";
    my $if_link = number(3, 2) . number(4, $client->version_of('files/replaced') | 1 << 63);
    my $mode    = bytes(5, number(1, 1) . number(2, 0600));
    $client->must(PUT => bytes(1, 'files/replaced') . $if_link . $mode, 'no link any more');
    $cluster->clock_offset($_, -60) for $cluster->nodes;
    chmod 0600, $mount->path('dated') or die "chmod: $!";
    $cluster->clock_offset($_, 0) for $cluster->nodes;
    $mount->unmount;
}

# From level 13, a session is kept until its client's time, even if that is far ahead, and even if
# only a repeated write has it.
sub write_sessions {
    my ($client) = @_;
    $client->must(PUT => bytes(1, 'session/ahead') . bytes(6, session(1, $YEAR_2100)), 'once');
    $client->must(PUT => bytes(1, 'session/repeated') . bytes(6, session(2, $_)), 'once') for 0, $YEAR_2100;
}

# From level 13, a condition on a large value does not match its reference. From level 15, a write
# does not match an ordinary value that has the bytes of a reference. From level 14, the note of
# freed chunks names their key. The later levels refuse these transactions, which is recorded too.
sub write_large {
    my ($cluster, $client) = @_;
    my $mount = Cairn::Mount->new(source => $cluster->endpoints);
    write_bytes($mount->path('large'), "a line before a hole\n" x 4000) eq '1' or die "large: $!";
    truncate $mount->path('large'), 20 << 20 or die "truncate: $!";
    $mount->unmount;
    my $reference = $client->must(GET => bytes(1, 'large'));
    $reference =~ /^CRL1/ or die 'the value is not stored in chunks';
    $client->call(TXN => bytes(1, session(3)),
        item('large', expected => $reference) . item('reference', value => 'matched'));
    my $imitation = { rows_by_group($client) }->{2}[0];
    $client->must(PUT => bytes(1, $imitation), $reference);
    # Without staging, the node that receives this transaction would refuse it.
    commit_staged($client, 4, 2, item($imitation, expected => $reference, value => 'matched'));
    must($cluster, qw(del large));
}

# From level 15, a repeated piece of a transaction no longer replaces the first.
sub write_pieces {
    my ($client) = @_;
    my $key = { rows_by_group($client) }->{1}[0];
    commit_staged($client, 5, 1, map { item($key, value => "the $_ piece") } qw(first second));
}

# From level 14, a rule remembers that its limit on bytes has cut it. From level 15, a small change
# is kept as a reverse patch, and a purge marks the values that a snapshot still needs.
sub write_history {
    my ($cluster) = @_;
    must($cluster, qw(history keep kept/ --for 12000d));
    must($cluster, qw(history keep cut/ --for 12000d --bytes 64KiB));
    must($cluster, qw(put kept/patched), "version $_\n" . "a line that stays\n" x 2000) for 1 .. 3;
    must($cluster, qw(put kept/purged secret));
    must($cluster, qw(snapshot create before kept/));
    must($cluster, qw(put kept/purged public));
    $cluster->cairn(qw(history purge kept/purged));    # reports the value that the snapshot keeps
    must($cluster, qw(put cut/key -), { input => $_ x 30_000 }) for 'a' .. 'h';
    wait_until('the trim', sub { @{ json_of($cluster, qw(log cut/key)) } < 8 }, 120);
}

# n1 has flushed all entries, n2 only the first ones, and n3 none. A node that starts therefore
# computes the state that n1 has from the released build.
sub make_replay {
    my ($version, $folder) = @_;
    -e $SHIM or die "$SHIM is missing: build it with make\n";
    my $cluster = Released::cluster('replay', $folder, @ARGS);
    for my $n ($cluster->nodes) {
        $cluster->shim($n);
        $cluster->launcher($n, 'env', "LD_PRELOAD=$SHIM", "CAIRN_SHIM=$folder/n$n.shim");
        $cluster->start($n, $n == 1 ? @FLUSHES : @KEEPS_LOG);
    }
    $cluster->wait_settled;
    put_rows($cluster, 'first');
    $cluster->stop(2);
    $cluster->start(2, @KEEPS_LOG);
    $cluster->wait_settled;
    my $early  = Released::replicas_of($cluster, 2);
    my $client = RawClient->new($cluster->address(1), level($version));
    write_expiry($client);
    if (is_since($version, '0.1.0')) {
        write_sessions($client);
        write_large($cluster, $client);
        write_pieces($client);
        write_history($cluster) if is_since($version, '0.2.0');
        write_files($cluster, $client);
    }
    my $keys = Released::digest($cluster);
    $cluster->wait_caught_up($_) for $cluster->nodes;
    wait_flushed($cluster, 1);
    for my $n (2, 3) {
        my $replicas = Released::replicas_of($cluster, $n);
        $replicas->{$_}{flushed} <= $early->{$_}{applied} or die "n$n has flushed group $_" for 1 .. 16;
    }
    kill_all($cluster);
    unlink glob "$folder/*.shim";
    return $keys;
}

# --- prepared: two transactions that are prepared, but not settled

# Sends a transaction on two keys, and returns when n1 has applied the prepare in the second's
# group.
sub begin_transaction {
    my ($cluster, $client, $value, $group, @keys) = @_;
    my $applied = sub { Released::replicas_of($cluster, 1)->{$group}{applied} };
    my $before  = $applied->();
    $client->ask(TXN => bytes(1, session($group)), join '', map { item($_, value => $value) } @keys);
    wait_until('the prepare', sub { $applied->() > $before });
}

# Each group has three of the four nodes. n2 is down, so a group on n1, n2 and n3 needs n3, and one
# on n1, n2 and n4 needs n4. A transaction is prepared in its higher group, and then decided in the
# lower one, its home. The first transaction is committed, but its prepared part is cut off from
# that news. The second is prepared while its home has no majority. Only n1 flushes.
sub make_prepared {
    my ($version, $folder) = @_;
    my $cluster = Released::cluster('prepared', $folder, @ARGS);
    $cluster->start($_, $_ == 1 ? @FLUSHES : @KEEPS_LOG) for $cluster->nodes;
    $cluster->wait_settled;
    put_rows($cluster, 'old');
    my $client = RawClient->new($cluster->address(1), level($version));
    my %rows   = rows_by_group($client);
    my @held   = (undef, map { Released::replicas_of($cluster, $_) } $cluster->nodes);
    my $without = sub { my ($n) = @_; grep { !$held[$n]{$_} } 1 .. 16 };
    my ($home,       $part)       = (($without->(4))[0], ($without->(3))[-1]);
    my ($other_home, $other_part) = (($without->(1))[0], ($without->(2))[-1]);
    $home < $part && $other_home < $other_part or die 'the partitions are placed badly: try again';
    my @decided   = map { $rows{$_}[0] } $home, $part;
    my @undecided = map { $rows{$_}[0] } $other_home, $other_part;

    $cluster->kill9(2);
    $cluster->wait_ready;
    put_rows($cluster, 'old');
    $cluster->wait_caught_up(1);
    $cluster->pause(3);
    begin_transaction($cluster, $client, 'decided', $part, @decided);
    $cluster->kill9(4);
    $cluster->resume(3);
    ($client->receive)[0] == 0 or die 'the first transaction was not committed: try again';

    wait_until('n3 to give up the home', sub { Released::replicas_of($cluster, 3)->{$other_home}{role} ne 'leader' });
    $client->must(PUT => bytes(1, $undecided[1]), 'old');    # waits for an election
    Released::applied_replicas($cluster, [ 1, 3 ], [$other_part]);
    begin_transaction($cluster, $client, 'undecided', $other_part, @undecided);
    wait_flushed($cluster, 1);
    kill_all($cluster);
    return join '', (map {"$_\tdecided\n"} @decided), map {"$_\told\n"} @undecided;
}

# --- moving: n4 is being drained, and only some of its replicas have moved

sub make_moving {
    my (undef, $folder) = @_;
    my $cluster = start_cluster('moving', $folder, @FLUSHES,
        map { ("--$_-bytes-per-second", '64KiB') } qw(image move));
    put_rows($cluster, 'a value ' x 1000);
    wait_flushed($cluster, $_) for $cluster->nodes;
    my $keys = Released::digest($cluster);
    my $left   = sub { scalar keys %{ Released::replicas_of($cluster, 4) } };
    my $before = $left->();
    my $drain  = Cairn::Standby->start($cluster, qw(node drain n4));
    wait_until('the first moves', sub { $left->() <= $before - 2 });
    $left->() > 2 or die 'the drain has gone too far: try again';
    kill_all($cluster);
    $drain->stop('KILL');
    return $keys;
}

# --- secure: TLS, and users with grants, tokens and certificates

# 0.1.0 accepts any certificate for a member's host, and records no keys. There, n1 has a
# certificate without extensions, and n2 and n3 share one. `other` is like that of n1, but no node
# has used it.
sub make_certificates {
    my ($version, $folder) = @_;
    my $issue = sub { must_run([ bin('cairn'), 'cert', @_, qw(--days 30000 --dir), $folder ]) };
    my $plain = sub {
        must_run([ qw(openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes),
            qw(-subj /CN=localhost -keyout), "$folder/$_[0].key", '-out', "$folder/request" ]);
        must_run([ qw(openssl x509 -req -days 30000 -set_serial 1 -in), "$folder/request",
            '-CA', "$folder/ca.crt", '-CAkey', "$folder/ca.key", '-out', "$folder/$_[0].crt" ]);
    };
    $issue->(@$_) for ['ca'], [qw(client root)], [qw(node n2 localhost)];
    $plain->('other');
    if (is_since($version, '0.2.0')) {
        $issue->('node', $_, 'localhost') for qw(n1 n3);
    } else {
        $plain->('n1');
        link "$folder/n2.$_", "$folder/n3.$_" or die "link: $!" for qw(crt key);
    }
    unlink "$folder/request", "$folder/ca.key";
}

# The first changes of users are in the stores, and the later ones only in the logs.
sub make_secure {
    my ($version, $folder) = @_;
    make_certificates($version, $folder);
    local %ENV = (%ENV, Released::tls_environment($folder, 'root'));
    my $cluster = Released::cluster('secure', $folder, @ARGS, @KEEPS_LOG);
    my $start   = sub {
        $cluster->start($_, Released::tls_options($folder, "n$_")) for $cluster->nodes;
        $cluster->wait_settled;
    };
    $start->();
    must($cluster, qw(user add root --admin --no-token));
    must($cluster, qw(user add ann --read ann/ --write ann/ --save), "$folder/replaced.token");
    must($cluster, qw(user add gone --read ann/ --save), "$folder/removed.token");
    must($cluster, qw(user remove anonymous)) if must($cluster, qw(user list)) =~ /anonymous/;
    must($cluster, 'put', "$_/key", "of $_") for qw(ann shared private);
    $cluster->stop($_) for $cluster->nodes;
    $start->();
    must($cluster, qw(user grant ann --read shared/));
    must($cluster, qw(user token ann --save), "$folder/ann.token");
    must($cluster, qw(user remove gone));
    my $keys = Released::digest($cluster);
    kill_all($cluster);
    return $keys;
}

# --- standby: it has applied the first of the two layers in backup/

sub make_standby {
    my (undef, $folder) = @_;
    my $source  = Cairn::Cluster->new(standalone => 1, args => \@ARGS);
    my $cluster = start_cluster('standby', $folder, @KEEPS_LOG);
    must($source, 'put', $_, 'first') for qw(kept changed deleted);
    must($source, qw(history keep kept/ --for 12000d));
    must($source, 'backup', "$folder/backup");
    my $follower = Cairn::Standby->start($cluster, 'restore', "$folder/backup", '--follow');
    $follower->wait_applied(1);
    $follower->stop('TERM');
    must($source, 'put', $_, 'second') for qw(changed new);
    must($source, qw(del deleted));
    must($source, 'backup', "$folder/backup");
    my $keys = Released::digest($cluster);
    kill_all($cluster);
    return $keys;
}

# --- directory: a user's 160 files of 512 KiB, which 0.2.0 stores without chunks

sub make_directory {
    my (undef, $folder) = @_;
    my $cluster = start_cluster('directory', $folder, @FLUSHES);
    must($cluster, qw(user add root --admin --save), "$folder/root.token");
    local $ENV{CAIRN_TOKEN_FILE} = "$folder/root.token";
    must($cluster, qw(user add ann --read ann/ --write ann/ --save), "$folder/ann.token");
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/ann',
        options => "credentials=$folder/ann.token,timeout=60s");
    mkdir $mount->path('a') or die "mkdir: $!";
    for my $name (1 .. 160) {
        my $bytes = substr "file $name\n" x 80_000, 0, 2**19 + 1;
        write_bytes($mount->path("a/$name"), $bytes) eq '1' or die "cannot write file $name";
    }
    $mount->unmount;
    my $keys = must($cluster, qw(ls ann/a/));
    $cluster->stop(1);
    return $keys;
}

1;
