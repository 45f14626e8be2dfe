#!/usr/bin/perl
# Checks the source tree against the rules of the architecture (t/lib/Cairn/Lint.pm). Each rule must
# also reject a sample, so that a rule that can no longer fail is noticed.
#
# Tier: check, always
use strict;
use warnings;
use File::Basename qw(dirname);
use File::Path qw(make_path);
use File::Temp;
use Test::More;
use Cairn::Lint;

my $LAYERS = <<'END';
SEES_base := tbl
SEES_raft := base
SEES_client := base
SEES_node := base
SEES_fuse := client base
SEES_pgext := client
CLIENT_HEADERS_fuse := cairn.h
SIBLINGS_node/repair :=
END

# A tree that keeps all rules.
my %CLEAN = (
    'mk/layers.mk'            => $LAYERS,
    'src/node/repair/scrub.h' => qq{#include "base/err.h"\n#include "node/node.h"\n},
    'fuse/state.h'            => qq{#include "client/cairn.h"\n},
);

# For each rule: the files to add to that tree, and the messages that the rule must then give.
my %SAMPLES = (
    'mk/layers.mk names every layer' => [ { 'src/extra/a.h' => '' }, 'src/extra/a.h is in no layer' ],
    'a layer includes only the layers that it may' => [
        { 'src/raft/a.h' => qq{#include "base/err.h"\n#  include <node/node.h>\n},
          'pgext/preload/b.h' => qq{#include "base/err.h"\n} },
        'pgext/preload/b.h:1 includes base/err.h', 'src/raft/a.h:2 includes node/node.h' ],
    'no include has a relative path' =>
        [ { 'src/raft/a.h' => qq{#include "../node/node.h"\n} }, 'src/raft/a.h:1 includes ../node/node.h' ],
    'an interface includes only its headers of the client library' =>
        [ { 'fuse/ops/a.h' => qq{#include "client/core.h"\n} }, 'fuse/ops/a.h:1 includes client/core.h' ],
    'each header that is allowed by name is still needed' =>
        [ { 'fuse/state.h' => '' }, 'fuse does not include client/cairn.h' ],
    'each library has one owner' =>
        [ { 'src/raft/a.h' => "#include <lmdb.h>\n" }, 'src/raft/a.h:1 includes lmdb.h' ],
    'mk/layers.mk names every subdirectory, and no other' => [
        { 'src/node/extra/a.h' => '', 'pgext/extra/b.h' => '', 'mk/layers.mk' => "${LAYERS}SIBLINGS_node/gone :=\n" },
        'src/node/extra is not named', 'pgext/extra is not named', 'node/gone does not exist' ],
    'a subdirectory includes only the siblings that it may' => [
        { 'src/node/repair/a.h' => qq{#include "node/monitor/reach.h"\n},
          'pgext/row/b.h' => qq{#include "pgext/row/row.h"\n#include "pgext/txn/load.h"\n},
          't/sim/env/c.h' => qq{#include "sim/world/world.h"\n} },
        'pgext/row/b.h:2 includes pgext/txn/load.h', 'src/node/repair/a.h:1 includes node/monitor/reach.h',
        't/sim/env/c.h:1 includes sim/world/world.h' ],
    "each sibling's header that is allowed by name is still needed" => [
        { 'mk/layers.mk' => "${LAYERS}SIBLINGS_pgext/row := txn/load.h txn/serial.h\n",
          'pgext/row/b.h' => qq{#include "pgext/txn/load.h"\n} },
        'pgext/row does not include txn/serial.h' ],
    "the wrapper's directories are allowed only those of earlier lines" => [
        { 'mk/layers.mk' => "${LAYERS}SIBLINGS_pgext/row := txn scan/key_set.h\nSIBLINGS_pgext/txn := row\n" },
        'pgext/row is allowed scan/key_set.h', 'pgext/row is allowed txn' ],
    'no cycle leads through the top of the wrapper' => [
        { 'pgext/compat.h' => qq{#include "pgext/invariant.h"\n#include "pgext/row/a.h"\n},
          'pgext/hooks.h' => qq{#include "pgext/row/a.h"\n},
          'pgext/row/a.h' => qq{#include "pgext/cairn_fdw.h"\n#include "pgext/hooks.h"\n} },
        'pgext/compat.h:2 includes pgext/row/a.h', 'pgext/row/a.h:2 includes pgext/hooks.h' ],
    'no directory of the wrapper calls one above it' => [
        { 'mk/layers.mk' => "${LAYERS}SIBLINGS_pgext/row :=\nSIBLINGS_pgext/txn := row\n",
          'pgext/hooks.c' => 'void high(void); void top(void) { high(); }',
          'pgext/txn/a.c' => 'void low(void), top(void); void high(void) { low(); top(); }',
          'pgext/row/b.c' => 'void high(void); void low(void) { high(); }' },
        'pgext/txn/a.c uses top', 'pgext/row/b.c uses high' ],
    'comments and READMEs cite only files that exist' => [
        { 'src/raft/a.h' => qq{/* repair/scrub.h, raft_*.c,\n * node/scrub.h and gone.c. */ f("/* text.c */", point.c);\n},
          'src/README.md' => "`scrub.h` is tested by `t/001_gone.t`.\n" },
        'src/README.md cites t/001_gone.t', 'src/raft/a.h cites node/scrub.h', 'src/raft/a.h cites gone.c' ],
    'only fuse/file/file_state.c changes the state of an open file' => [
        { 'fuse/ops/a.h' => "data->naming = NAMING_NONE;\n", 'fuse/ops/b.h' => "data->naming == NAMING_NONE;\n" },
        'fuse/ops/a.h changes a state' ],
    'only pgext/hooks.c installs hooks in PostgreSQL' => [
        { 'pgext/a.h' => "planner_hook = plan;\n", 'pgext/txn/b.h' => "RegisterXactCallback(end, NULL);\n" },
        'pgext/a.h installs a hook', 'pgext/txn/b.h installs a hook' ],
    'JSON from HTTP clients goes through rest_json_parse' =>
        [ { 'src/door/a.h' => "json_loadb(body, size, 0, NULL);\n" }, 'src/door/a.h calls json_load' ],
    'only replay and stored formats know the levels up to the floor' => [
        { 'src/base/level_stored.h' => "    LEVEL_0_2 = 13,\n", 'src/store/a.h' => "level >= LEVEL_0_2\n",
          'src/raft/b.h' => "/* From LEVEL_0_2 on. */ LEVEL_0_8\n", 'fuse/ops/c.h' => "feature_level < 15\n" },
        'fuse/ops/c.h has feature_level < 15', 'src/raft/b.h has LEVEL_0_2' ],
    'file names are unique' => [ { 'src/raft/state.h' => '' }, "src/raft/state.h has another file's name" ],
    'no clock, random number, thread, socket or file outside env/' => [
        { 'src/raft/a.c' => 'int __pread64_chk(void), rand(void); int f(void) { return __pread64_chk() + rand(); }' },
        'src/raft/a.c uses pread', 'src/raft/a.c uses rand' ],
    'backup, restore and standby use files and clocks only through backup_io.h' => [
        { map { ("src/tools/$_.c" => 'int unlink(void), time(void); int f(void) { return unlink() + time(); }') }
              qw(backup/backup_io restore/a transfer/b) },
        'src/tools/restore/a.c uses time', 'src/tools/restore/a.c uses unlink' ],
    'the mount uses its host only through fuse/sys/' => [
        { map { $_ => 'int getpid(void); int f(void) { return getpid(); }' } 'fuse/ops/a.c', 'fuse/sys/b.c' },
        'fuse/ops/a.c uses getpid' ],
    'the mount uses libfuse only to mount and unmount' => [
        { 'fuse/dispatch/a.c' => 'void fuse_reply_err(void) {}',
          'fuse/b.c' => 'void fuse_reply_err(void), fuse_reply_iov(void), fuse_session_mount(void);
                         void f(void) { fuse_reply_err(); fuse_reply_iov(); fuse_session_mount(); }' },
        'fuse/b.c uses fuse_reply_iov' ],
    'no directory of the mount calls one above it' => [
        { 'fuse/ops/a.c' => 'void low(void); void high(void) { low(); }',
          'fuse/file/b.c' => 'void high(void); void low(void) { high(); }', 'fuse/extra/c.h' => '' },
        'fuse/file/b.c uses high', 'fuse/extra/c.h is in a directory without a rank' ],
    'no mutable globals' => [
        { 'src/raft/a.c' => 'const int fixed = 1; int f(void) { static int count; return count++; }',
          'fuse/ops/b.c' => 'int total = 1;' },
        'fuse/ops/b.c has total', 'src/raft/a.c has count' ],
);

sub sample_tree {
    my ($root, %files) = @_;
    for my $file (keys %files) {
        my $object = Cairn::Lint::object_of({ build => "$root/build" }, $file);
        make_path(dirname("$root/$file"), dirname($object));
        open my $out, '>', "$root/$file" or die "$file: $!";
        print $out $files{$file};
        close $out or die "$file: $!";
        next if $file !~ /\.c$/ || $files{$file} eq '';
        system(qw(cc -w -c -o), $object, "$root/$file") == 0 or die "cannot compile $file";
    }
    return Cairn::Lint->new($root, "$root/build");
}

my $project = Cairn::Lint->new('.', $ENV{BUILD} // 'build');
cmp_ok(scalar $project->sources(qr/\.c$/), '>', 100, 'the sources are found');

for my $name (sort keys %Cairn::Lint::RULES) {
    my $rule = $Cairn::Lint::RULES{$name};
    is(join("\n", $rule->($project)), '', $name);

    my ($files, @expected) = @{ $SAMPLES{$name} // die "the rule \"$name\" has no sample" };
    my $root = File::Temp->newdir;
    # Compilers name a function's static variable count.0 or f.count.
    my @found = map { s/ (?:f\.)?count(?:\.\d+)?$/ count/r } $rule->(sample_tree("$root", %CLEAN, %$files));
    is_deeply(\@found, \@expected, '... and the rule rejects its sample');
}

done_testing;
