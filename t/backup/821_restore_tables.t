#!/usr/bin/perl
# Shows what a merge, an import and an undo do to the keys of SQL tables: no sequence is set back, and
# duplicates fail the command and make their index invalid. A copy under another prefix gets its own
# table definitions, and expired keys. An unfinished restore shows in `cairn health`.
#
# Tier: short, sanitized
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must);

my $work = tempdir(CLEANUP => 1);
my $backup = "$work/backup";
my @options = (nodes => 1, standalone => 1);
my $cluster = Cairn::Cluster->new(@options, args => [qw(--partitions 16)]);
my $sequence = 'app/.sequences/t';

sub outcome { my ($on, @command) = @_; return join ' ', $on->cairn(@command) }
sub index_state { return decode_json(must($cluster, qw(index list app/ -o json)))->[0]{state} }

must($cluster, qw(history keep app/ --for 1d));
must($cluster, qw(put app/t/1 {"e":"x"}));
must($cluster, 'put', $sequence, 9);
must($cluster, qw(put app/.sql-tables/t), '{"format":"1","name":"t","options":{"prefix":"app/t/"}}');
must($cluster, qw(index create app/t/ e --unique));
must($cluster, qw(snapshot create before));
must($cluster, 'export', "$work/app.jsonl", 'app/');
must($cluster, qw(put large), { input => 'x' x (9 << 20) });
must($cluster, qw(put session v --ttl 2s));
must($cluster, 'backup', $backup);

for my $command ([ qw(restore --merge), $backup, 'app/' ], [ 'import', "$work/app.jsonl" ],
    [qw(undo app/ --to before)])
{
    subtest $command->[0] => sub {
        must($cluster, qw(del app/t/1));
        must($cluster, qw(put app/t/2 {"e":"x"}));
        must($cluster, 'put', $sequence, 10);
        # An undo of the whole prefix would delete the newer row.
        my @partial = $command->[0] eq 'undo' ? qw(undo app/t/1 --to before) : @$command;
        like(outcome($cluster, @partial), qr{\A4 .*e_idx\tapp/t/1\tapp/t/2\n.*1 value is duplicated}s,
            'reports a duplicate');
        is(index_state(), 'unchecked', 'the index is not valid');
        like(outcome($cluster, qw(index check)), qr/\A4 /, 'a check finds the duplicate');
        is(index_state(), 'unchecked', 'and leaves it so');
        must($cluster, qw(del app/t/2));
        must($cluster, qw(index check));
        is(index_state(), 'ready', 'until the duplicate is gone');
        must($cluster, @$command);
        is(must($cluster, 'get', $sequence), '10', 'does not set a sequence back');
        must($cluster, 'put', $sequence, 3);
        must($cluster, @$command);
        is(must($cluster, 'get', $sequence), '9', 'but forward');
    };
}

for my $command ([ qw(restore --merge), $backup, '--key' ], [qw(undo --to before)]) {
    must($cluster, 'put', $sequence, 10);
    must($cluster, @$command, $sequence);
    is(must($cluster, 'get', $sequence), '9', "$command->[0] of just its key sets a sequence back");
}

for my $case ([ 1, 9 ], [ 10, 10 ]) {
    must($cluster, 'put', $sequence, $case->[0]);
    must($cluster, qw(restore --missing), $backup, 'app/');
    is(must($cluster, 'get', $sequence), $case->[1], "--missing leaves a sequence of $case->[0] at $case->[1]");
}

subtest 'copies' => sub {
    my $prefix_of = sub { decode_json(must($cluster, 'get', "$_[0].sql-tables/t"))->{options}{prefix} };
    must($cluster, 'restore', $backup, qw(app/ --into old/));
    is($prefix_of->('old/'), 'old/t/', '--into rewrites a definition');
    must($cluster, qw(import --prefix new/), "$work/app.jsonl");
    is($prefix_of->('new/app/'), 'new/app/t/', 'so does import --prefix');
    wait_until('the expiry', sub { ($cluster->cairn(qw(get session)))[0] == 3 });
    like(outcome($cluster, qw(restore --merge --key session), $backup), qr/\A0 0\n.*expired.*--into/s,
        'an expired key does not return');
    must($cluster, qw(restore --key session --into seen), $backup);
    unlike(must($cluster, qw(get --meta -o jsonl seen)), qr/expire/, 'but its copy has no expiry');
};

subtest 'an unfinished restore' => sub {
    my $small = Cairn::Cluster->new(@options, args => [qw(--partitions 16 --value-bytes 8MiB)]);
    my $is_reported = sub { outcome($small, 'health') =~ /\A1 .*1 restore has not finished/s };
    like(outcome($small, 'restore', $backup), qr/\A[1-9].*from another cluster.*to finish/s, 'fails');
    ok(wait_until('the report', $is_reported), 'and shows in health');
    must($small, qw(restore --merge), $backup, 'app/');
    like(must($small, qw(backups list)), qr/ restore: /, 'a restore of a part does not end it');
    must($small, qw(backups forget restore:));
    ok(wait_until('the dismissal', sub { !$is_reported->() }), 'the operator can');
    like(outcome($small, qw(restore --merge), $backup, 'lar'), qr/\A[1-9]/, 'another one fails');
    must($small, qw(put large small));
    like(must($small, qw(backups list)), qr/ restore:lar /, 'and is listed');
    must($small, qw(restore --missing), $backup);
    unlike(must($small, qw(backups list)), qr/ restore:/, 'until a restore of its keys finishes');
};
done_testing;
