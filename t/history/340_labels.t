#!/usr/bin/perl
# Shows that each interface can label its writes, and that log and undo select by label.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Sys::Hostname;
use Cairn::Cluster qw(bin free_ports run_command);
use Cairn::Mount qw(write_bytes);
use Cairn::Past;
use Cairn::Postgres;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my ($port) = free_ports(1);
my $cluster = do {
    local $ENV{CAIRN_LABEL} = 'of-the-node';    # must not label the gateway's writes
    start_cluster(nodes => 1, args => [ qw(--partitions 16 --http), "127.0.0.1:$port" ]);
};
cairn(qw(history keep p/ --for 1h));
cairn(qw(snapshot create start p/));
$ENV{LOGNAME} = 'ann';
my $host = hostname;

sub labelled {
    local $ENV{CAIRN_LABEL} = shift;
    return cairn(@_);
}

# "CLAIM LABEL HOST" of the key's last change.
sub author { return join ' ', map { $_ // '-' } @{ json(qw(log --limit 1), $_[0])->[0] }{qw(claim label host)} }
sub keys_by { return join ' ', sort map { $_->{key} } @{ json(qw(log p/ --by), $_[0]) } }

sub curl {
    my ($path, @more) = @_;
    return (run_command([ qw(curl -sS), @more, "http://127.0.0.1:$port$path" ]))[1];
}

subtest 'the command line' => sub {
    cairn(qw(put p/plain 1));
    labelled('job', qw(put p/one 1));
    labelled('job/step', 'mput', { input => "p/two\t2\np/three\t3\n" });
    labelled('jobs', qw(put p/large), { input => 'x' x (9 << 20) });
    is(author('p/plain'), 'login:ann - -', 'a write without a label has no host either');
    is(author('p/one'), "login:ann job $host", 'a put');
    is(author('p/two'), "login:ann job/step $host", 'a batch');
    is(author('p/large'), "login:ann jobs $host", 'a large value');
    like(cairn(qw(log p/one)), qr/\(login:ann\) label:job on \Q$host\E\n/, 'the text of the log');
    is(keys_by('label:job'), 'p/one p/three p/two', 'a label selects itself and those below it');
    is(keys_by('label:job/step'), 'p/three p/two', 'but not the one above');
    is(keys_by('login:ann'), 'p/large p/one p/plain p/three p/two', 'the claim selects all');
    like((attempt(qw(log p/ --by jobs)))[2], qr/did you mean "label:jobs"/, 'a label is not a user');
    labelled('x' x 80, 'mput', { input => join '', map { sprintf "q/%0509d\t1\n", $_ } 1 .. 1100 });
    pass('the longest label fits a full batch of the longest keys');
    for my $bad ('two words', '-x', 'a,b', 'x' x 81) {
        local $ENV{CAIRN_LABEL} = $bad;
        my ($exit, $out, $err) = attempt(qw(put p/bad 1));
        like("$exit $err", qr/^2 .*CAIRN_LABEL: a label has/, "\"$bad\" is refused");
    }
    labelled('fix', qw(undo p/ --to start --by label:job));
    is(cairn(qw(ls p/)) =~ s/\s+/ /gr =~ s{p/}{}gr, 'large plain ', 'undo takes only that label');
    is(author('p/one'), "login:ann fix $host", 'and is labelled itself');
};

subtest 'HTTP' => sub {
    curl('/v1/kv/p/web', qw(-X PUT -d 1 -H), 'Cairn-Label: deploy');
    curl('/v1/kv/p/web2', qw(-X PUT -d 1));
    is(author('p/web'), ' deploy ', 'the header labels a write');
    is(author('p/web2'), ' - -', 'and not the next one');
    like(curl('/v1/kv/p/bad', qw(-X PUT -d 1 -H), 'Cairn-Label: <b>'), qr/Cairn-Label: a label has/, 'a malformed one is refused');
    my $changes = decode_json(curl('/v1/history?prefix=p/&by=label:jobs'))->{changes};
    is(join(' ', map { @$_{qw(key claim label host)} } @$changes), "p/large login:ann jobs $host", 'the log has label and host');
};

subtest 'a mount' => sub {
    local $ENV{CAIRN_LABEL} = 'of-the-mounter';
    my $plain = Cairn::Mount->new(source => $cluster->endpoints . '/p', options => 'timeout=30s');
    my $web = Cairn::Mount->new(source => $cluster->endpoints . '/p', options => 'timeout=30s,label=web1');
    write_bytes($plain->path('f'), 1);
    write_bytes($web->path('g'), 1);
    is(author('p/f'), "uid:$> - -", 'does not take the label of whoever mounts it');
    is(author('p/g'), "uid:$> web1 $host", 'but that of its option');
    rename $web->path('f'), $web->path('h') or die $!;
    is(author('p/h'), "uid:$> web1 $host", 'also for a rename');
    my ($exit, $out, $err) = run_command([ bin('cairn-fuse'), '-o', 'label=a b', $cluster->endpoints, $plain->path('none') ]);
    like("$exit $err", qr/^2 .*label=a b: a label has/, 'a malformed option is refused');
};

subtest 'SQL' => sub {
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s'");
    $postgres->value(<<'END');
CREATE FOREIGN TABLE t (id text OPTIONS (key '1'), n int) SERVER cairn OPTIONS (prefix 'p/t/', format 'json');
BEGIN; SET LOCAL cairn.label = 'migration'; INSERT INTO t VALUES ('a', 1), ('b', 1); COMMIT;
INSERT INTO t VALUES ('c', 1);
END
    like(author('p/t/a'), qr/^role:\w+ migration \Q$host\E$/, 'cairn.label labels a transaction');
    like(author('p/t/c'), qr/^role:\w+ - -$/, 'and ends with SET LOCAL');
    is($postgres->value("SELECT count(*) FROM cairn_log('t', author => 'label:migration')"), 2, 'cairn_log selects it');
    like($postgres->value("SET cairn.label = 'a b'; DELETE FROM t"), qr/22023.*cairn\.label/, 'a malformed label fails the write');
    $postgres->value("SELECT cairn_undo('t', 'start', author => 'label:migration')");
    is($postgres->value("SELECT string_agg(id, ' ') FROM t"), 'c', 'cairn_undo selects it');
    $postgres->destroy;
};

done_testing;
