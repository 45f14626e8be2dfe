#!/usr/bin/perl
# Shows that the history commands catch common mistakes, and say when a result is incomplete.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use Cairn::Mount qw(write_bytes);
use Cairn::Past;

my $cluster = start_cluster();

# Checks the exit code and standard error, and returns standard output.
sub says {
    my ($name, $code, $pattern, @args) = @_;
    my ($exit, $out, $err) = attempt(@args);
    like("$exit $err", qr/\A$code .*$pattern/s, $name);
    return $out;
}

says('a retention time needs a unit', 2, qr/with a unit/, qw(history keep a/ --for 30));
says("$_ is not taken for something shorter", 2, qr/"$_" is not .*d or w/, qw(history keep a/ --for), $_) for qw(1M 1y);
is(cairn(qw(history keep a/ --for 2w --bytes 1G)), "keeping the history of a/ for 14d, up to 1 GiB\n", 'weeks');
like(cairn(qw(history keep a/ --for 1w --bytes none --force)), qr/for 7d \(before: 14d, up to 1 GiB\)/, 'a changed rule is shown');
cairn(qw(put a/k), $_) for qw(one two);
my $id = last_transaction('a/k');
says('a shorter time is refused', 4, qr/"7d" to "1m".*--force/, qw(history keep a/ --for 1m));
says('and a new limit on size', 4, qr/--force/, qw(history keep a/ --for 7d --bytes 10));
is(json(qw(history list))->[0]{keep_ms}, 7 * 86400_000, 'the rule is as it was');
is(json(qw(history keep a/ --for 1d --force))->{keep_ms}, 86400_000, '--force shortens it');

is(($cluster->cairn(qw(log a/ --since 1ms --until now)))[0], 0, 'a log can begin after the latest write');
my $out = says('a log that is cut short fails', 7, qr/kept before 2\S+Z/, qw(-o json log a/ --since 1h));
is(keys_of(decode_json($out)), 'a/k a/k', 'after the changes that are kept');
says('an empty log says where it begins', 0, qr/no changes since .* at 2\S+Z/, qw(log a/none/));
says('--by without a kind', 0, qr/login:ann/, qw(log a/ --by ann));

cairn(qw(snapshot create first a/));
says('a read before the rule', 7, qr/rule for a\/ reaches back to 2\S+Z/, qw(get a/k --at 1h));
says('a malformed point is quoted with its spaces', 2, qr/"Sat Dec 26\\x1b" is not a point/, qw(get a/k --at), "Sat Dec 26\e");
says('a read beyond a snapshot', 7, qr/first has only the keys that begin with a\//, qw(ls --at first));
unlike((attempt(qw(diff a/k 1h)))[2], qr/directory|127\.0/, 'a kept key is not mistaken for a directory');
says('a transaction with --to', 7, qr/cairn undo ID/, 'undo', $id, qw(--to first));

cairn('txn', { input => "put a/in 1\nput out 1\n" });
for my $options ([qw(--dry-run)], [qw(-o json)]) {
    says("undo @$options warns of keys without history", 0, qr/not undone/, 'undo', last_transaction('a/in'), @$options);
}

cairn(qw(put a/secret hunter2));
$id = last_transaction('a/secret');
cairn(qw(put a/secret changed!));
cairn(qw(put a/z new));
says('purging a directory', 0, qr/NOT purged/, qw(history purge a/));
says('purging a misspelt key', 0, qr/check its name/, qw(history purge a/secert));
cairn(qw(history purge a/secret));
says('a purged value is named', 7, qr/purged.*a\/secret/, qw(get a/secret --at), $id);
like(cairn(qw(diff -u a/), $id), qr/\Aupdate +a\/secret  \(purged\)\ncreate +a\/z\n.*\+new/s, 'diff continues after it');

SKIP: {
    skip 'no /dev/fuse here', 3 if !-e '/dev/fuse';
    my $mount = Cairn::Mount->new(source => $cluster->endpoints . '/a', options => 'timeout=30s');
    write_bytes($mount->path('tmp'), 'hunter2');
    rename $mount->path($_->[0]), $mount->path($_->[1]) or die "rename: $!" for [qw(tmp new)], [qw(new saved)];
    is($mount->unmount, 0, 'unmounted');
    is(keys_of(json(qw(history purge a/saved))->{other_names}), 'a/new a/tmp', 'purge names the former names of a file');

    # The later snapshot covers only a part of b/, so the links of that time cannot be listed.
    $mount = Cairn::Mount->new(source => $cluster->endpoints . '/b', options => 'timeout=30s');
    mkdir $mount->path('part') or die "mkdir: $!";
    write_bytes($mount->path('part/f'), 'old');
    link $mount->path('part/f'), $mount->path('part/g') or die "link: $!";
    cairn(qw(snapshot create wide b/));
    cairn(qw(put b/part/f changed));
    cairn(qw(snapshot create narrow b/part/));
    cairn(qw(del b/part/g));
    is(keys_of(json(qw(diff b/ wide narrow))), 'b/part/f b/part/g', 'a diff finds a link that was removed later');
    $mount->unmount;
}
done_testing;
