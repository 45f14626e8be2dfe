#!/usr/bin/perl
# `log -p`, `log --follow`, renames in `diff`, and `diff --exit-code`.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin run_command);
use Cairn::Mount;
use Cairn::Past;
use Cairn::Short qw(must_run);

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my $cluster = start_cluster(nodes => 1);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
cairn(qw(history keep p/ --for 1d));
mkdir $mount->path($_) for qw(p outside);

sub sh { return must_run(['sh', '-ec', 'cd ' . $mount->path('p') . "; $_[0]"]) }

# The log without its headings, which have dates and ids.
sub changes { return cairn('log', @_) =~ s/^\d{4}-.*\n//mgr; }

subtest 'log -p' => sub {
    as('ann', 'put', 'p/f', "one\ntwo\n");
    as('bob', 'put', 'p/f', "one\n2\n");
    cairn(qw(del p/f));
    is(changes(qw(-p p/f)), <<'END', 'shows the lines of each change');
    delete      p/f
--- a/p/f
+++ /dev/null
@@ -1,2 +0,0 @@
-one
-2
    update      p/f
--- a/p/f
+++ b/p/f
@@ -1,2 +1,2 @@
 one
-two
+2
    create      p/f
--- /dev/null
+++ b/p/f
@@ -0,0 +1,2 @@
+one
+two
END
    is_deeply([ map { $_->{claim} } grep { $_->{diff} =~ /^\+2$/m } @{ json(qw(log -p p/f)) } ], ['login:bob'],
        'JSON has the lines beside the author');
    ok(!exists json(qw(log p/f))->[0]{diff}, 'but only with -p');
    cairn(qw(history purge p/f));
    like(changes(qw(-p -n 1 p/f)), qr/lines not shown: purged/, 'a purged value');
    sh('echo a >saved; sed -i s/a/b/ saved; printf "\0" >binary; head -c 9000000 /dev/zero >large');
    like(changes(qw(-p -n 1 p/saved)), qr/^-a\n\+b\n\z/m, "an editor's rename is a change of the file");
    like(changes(qw(-p p/binary)), qr/lines not shown: binary/, 'a binary value');
    like(changes(qw(-p p/large)), qr/lines not shown: above 8 MiB/, 'a large value');
};

subtest 'log --follow' => sub {
    as('ann', 'put', 'p/a', "1\n");
    sh('mv a b; echo 2 >b; mv b a; mv a c; echo other >b');
    my $all = <<'END';
    rename      p/a -> p/c
    rename      p/b -> p/a
    update      p/b
    rename      p/a -> p/b
    create      p/a
END
    is(changes(qw(p/c)), "    rename      p/a -> p/c\n", 'without it, the log ends at the rename');
    is(changes(qw(--follow p/c)), $all, 'with it, each name is shown while the file had it');
    is(changes(qw(--follow -n 3 p/c)), join('', (split /^/, $all)[0 .. 2]), 'the limit counts all names');
    is(changes(qw(--follow --by login:ann p/c)), "    create      p/a\n", "--by does not hide others' renames from it");
    my $update = json(qw(log --follow p/c))->[2]{transaction};
    is(changes(qw(--follow p/c --since), $update), join('', (split /^/, $all)[0 .. 1]), '--since');
    is(join('', grep {/^[-+]\d/} split /^/, changes(qw(--follow -p p/c))), "-1\n+2\n+1\n", 'renames change no lines');
    sh('echo x >../outside/x; mv ../outside/x x');
    like(join('|', attempt(qw(log --follow -p p/x))), qr{\A0\|.*outside/x -> p/x.*\|.*earlier name outside/x}s,
        'it ends with a warning at a name without history');
    is((attempt(qw(log --follow p/)))[0], 2, 'it takes no prefix');
};

subtest 'a hard link that is replaced at once' => sub {
    sh('echo one >h1; ln h1 h2; echo two >h3; mv h3 h2');
    is(changes('p/h2'), "    rename      p/h3 -> p/h2\n    create      p/h2\n", 'is in the log');
    is(sh('cat .cairn-history/h2/*'), "one\ntwo\n", 'and among the versions');
};

subtest 'diff' => sub {
    sh('mkdir d; cd d; for f in edited gone mode same; do echo $f >$f; done');
    cairn(qw(put p/d/plain text));
    cairn(qw(snapshot create s p/));
    is((attempt(qw(diff --exit-code p/d/ s)))[0], 0, '--exit-code without differences');
    sh('cd d; for f in edited mode plain same; do mv $f $f.2; done; echo EDITED >edited.2; chmod 600 mode.2; cp gone copy; rm gone');
    is(cairn(qw(diff -M p/d/ s)), <<'END', 'renames, and what else has changed');
create      p/d/copy
rename      p/d/edited -> p/d/edited.2  (update)
delete      p/d/gone
rename      p/d/mode -> p/d/mode.2  (attributes)
rename      p/d/plain -> p/d/plain.2
rename      p/d/same -> p/d/same.2
END
    like(cairn(qw(diff -Mu p/d/ s)), qr{^--- a/p/d/edited\n\+\+\+ b/p/d/edited\.2\n.*\n-edited\n\+EDITED\n}m, 'with their lines');
    is(join(' ', @{ json(qw(diff -M p/d/ s))->[1] }{qw(kind renamed_from key change)}),
        'rename p/d/edited p/d/edited.2 update', 'in JSON');
    unlike(cairn(qw(diff p/d/ s)) . cairn(qw(-o json diff p/d/ s)), qr/rename/, 'a script gets none without -M');
    my $command = join ' ', bin('cairn'), '--endpoints', $cluster->endpoints, qw(diff p/d/ s);
    like((run_command(['script', '-qec', $command, '/dev/null']))[1], qr{rename +p/d/same -> }, 'a terminal does');
    is((attempt(qw(diff p/d/ s)))[0], 0, 'differences are no failure');
    is((attempt(qw(diff --exit-code p/d/ s)))[0], 1, 'except with --exit-code');
    is((attempt(qw(diff --exit-code outside/ s)))[0], 7, 'which keeps the codes of errors');
};

is($mount->unmount, 0, 'the mount ends');
done_testing;
