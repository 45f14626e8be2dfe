#!/usr/bin/perl
# Shows that `cairn import` and `cairn export` do not open private files to other accounts.
#
# Tier: short
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(bin);
use Cairn::FileShim qw(start_held start_held_sending);
use Cairn::Json qw(decode_json);
use Cairn::Short qw(cairn must_run try_cairn);

my $work    = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 2)]);
umask 022;

sub stored_mode { return decode_json(cairn(qw(get --meta -o json), $_[0]))->{mode} }
sub mode_of     { return sprintf '%o', (stat $_[0])[2] & 0777 }

subtest 'import' => sub {
    must_run([ 'sh', '-ec', "cd $work; mkdir -m 700 share; echo secret >share/key" ]);
    for my $check ([], ['--check']) {
        like(join(' ', try_cairn('import', @$check, "$work/share")), qr/^2 .*mode 0700.*--prefix/s,
            "import @$check refuses a private directory at the root");
    }
    is(cairn('scan'), '', 'and stores nothing');
    cairn(qw(import --prefix share/), "$work/share");
    is(stored_mode('share/'), '0700', 'a prefix gets its mode');

    cairn('export', "$work/share.jsonl", 'share/');
    like(join(' ', try_cairn(qw(import --strip-prefix share/), "$work/share.jsonl")), qr/^2 .*mode 0700.*--prefix/s,
        'the export of a private directory is refused at the root too');
    is((try_cairn(qw(get key)))[0], 3, 'before its files are stored');
    like(join(' ', try_cairn(qw(import --strip-prefix share/ --prefix copy), "$work/share.jsonl")),
        qr{^2 .*mode 0700.*end --prefix with /}s, 'and so is a prefix that is no directory');
    is((try_cairn(qw(get copykey)))[0], 3, 'which would not contain the files');
    my $import = start_held_sending($cluster, 'secret', qw(import --strip-prefix share/ --prefix copy/), "$work/share.jsonl");
    is(eval { stored_mode('copy/') }, '0700', "a private directory's row is stored before its files are sent");
    is($import->stop('CONT'), 0, 'the import ends');

    chmod 0755, "$work/share";
    is((try_cairn('import', "$work/share"))[0], 0, 'an open directory can go to the root');
};

subtest 'an export from below a private directory' => sub {
    must_run([ 'sh', '-ec', "cd $work; mkdir -p vault/app/sub; touch vault/app/pw vault/app/sub/pw; chmod 700 vault" ]);
    cairn(qw(import --prefix vault/), "$work/vault");
    cairn(qw(put vault/bare/pw secret));
    my $copy = sub {
        my ($format, $from, $to, @keys) = @_;
        cairn(qw(import - --strip-prefix), $from, '--prefix', $to, { input => cairn(qw(export - --format), $format, $from) });
        return join ' ', map { stored_mode("$to$_") // '-' } @keys;
    };
    my @tree = ('', qw(pw sub/ sub/pw));
    for my $format (qw(jsonl csv)) {
        is($copy->($format, 'vault/app/', "$format/app/", @tree), '0700 0644 0755 0644', "$format: the copy's top directory is closed");
        is($copy->($format, 'vault/app/', $_, @tree), '0755 0644 0755 0644', "but not at $_") for 'vault/app/', "vault/$format/";
        is($copy->($format, 'vault/app/pw', "$format/file", ''), '0600', 'a single file is closed');
        is($copy->($format, 'vault/bare/', "$format/bare/", 'pw'), '0600', 'so is a key without a mode');
        is($copy->($format, 'vault/bare/', 'vault/bare/', 'pw'), '-', 'which gets none in its own place');
        unlike(cairn(qw(export - vault/ --format), $format), qr/closed_above/, 'other exports have no such field');
    }
    cairn(qw(import - --strip-prefix vault/app/), { input => cairn(qw(export - vault/app/)) });
    is(join(' ', map { stored_mode($_) } qw(pw sub/ sub/pw)), '0600 0700 0644', 'at the root, each entry is closed');
    like(join(' ', try_cairn(qw(import -), { input => '{"key":"a","value":"","closed_above":"0777"}' })),
        qr/^2 .*line 1: closed_above/s, 'a field that would lock out the owner is refused');
};

subtest 'export' => sub {
    my %modes = ('open/a' => 644, 'group/a' => 640, 'secret/a' => 600, map { ("secret/b$_" => 644) } 1 .. 20_000);
    cairn(qw(import -), { input => join '', map {qq({"key":"$_","value":"x","mode":"$modes{$_}"}\n)} keys %modes });
    my $exported = sub { cairn('export', "$work/$_[0]", @_[ 1 .. $#_ ]); mode_of("$work/$_[0]") };
    is($exported->(qw(open open/)),       644, 'of open files follows the umask');
    is($exported->(qw(group group/)),     640, "of a group's file is closed to others");
    is($exported->(qw(secret secret/a)),  600, 'of a private file is private');
    is($exported->(qw(directory share/)), 600, 'so is that of a private directory');
    is($exported->(qw(inside share/k)),   600, 'and of a file in it');
    is($exported->(qw(open secret/a)),    640, 'an existing file keeps its group, and is closed to others');
    must_run([ 'sh', '-ec', 'echo first >"$2"; "$0" --endpoints "$1" export /dev/stdout secret/a >>"$2"',
        bin('cairn'), $cluster->endpoints, "$work/appended" ]);
    like(must_run([ 'cat', "$work/appended" ]), qr/^first\n.*secret/, '/dev/stdout is not replaced like a file');
    is(mode_of("$work/appended"), 644, 'and keeps its mode');

    cairn(qw(snapshot create before share/));
    cairn(qw(del --prefix share/));
    is($exported->(qw(past share/k --at before)), 600, 'a directory that is gone protects its past');
    cairn(qw(import -), { input => '{"key":"open/sub/a","value":"x"}' });
    cairn(qw(snapshot create narrow open/sub/));
    is($exported->(qw(narrow open/sub/ --at narrow)), 644, 'a parent without history counts as it is now');

    my $export = start_held($cluster, '*.part', 100_000, 'export', "$work/resumed", 'secret/');
    is(mode_of("$work/resumed.part"), 600, 'the part is private');
    $export->stop('KILL');
    is($exported->(qw(resumed secret/ --resume)), 600, 'a resumed export counts the earlier rows');
};

done_testing;
