#!/usr/bin/perl
# Plants the four bugs in reads that the client confirms, and shows that the scenario "deposed"
# finds a stale result for each. Each bug costs one compiled file and a link, in a copy of the build.
# It also shows how `make mutants` judges survivors.
#
# Tier: slow
use strict;
use warnings;
use File::Copy qw(copy);
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(run_command);

my $work = tempdir(CLEANUP => 1);

sub mutants {
    my ($exit, $out, $err) = run_command([ $^X, 't/sim/mutants/run.pl', '--work', $work, @_ ], timeout => 1500);
    return ($exit, $out . $err);
}

sub write_file {
    my ($path, $text) = @_;
    open my $out, '>', $path or die "$path: $!";
    print {$out} $text;
    close $out or die "$path: $!";
}

my ($exit, $output) = mutants('--only', '249-252');
is $exit, 0, 'the run succeeds' or diag $output;
like $output, qr/\] $_ \S+: found by --self-test=deposed: .*: stale result$/m, "$_ is found" for 249 .. 252;

# --resume takes the verdict on 250 from the run above.
my $directory = tempdir(CLEANUP => 1);
copy($_, $directory) or die "$_: $!" for glob 't/sim/mutants/250-*.patch';
write_file("$directory/survivors.txt", "250 a reason\n");
($exit, $output) = mutants('--dir', $directory, '--resume');
is $exit, 1, 'a listed survivor that is found fails the run';
like $output, qr/^found, so remove from survivors.txt: 250$/m, 'and is named';

$directory = tempdir(CLEANUP => 1);
write_file("$directory/001-harmless.patch", <<'END');
# bug: none
# row: none
# effect: none
# scenario: schedule
--- a/src/client/read_quorum.c
+++ b/src/client/read_quorum.c
@@ -1,1 +1,2 @@
 #include "client/read_quorum.h"
+/* changes nothing */
END
($exit, $output) = mutants('--dir', $directory);
is $exit, 1, 'a survivor that is not listed fails the run';
like $output, qr/^survived, but not in survivors.txt: 001$/m, 'and is named';

write_file("$directory/survivors.txt", "001 it changes\n    nothing\n");
($exit, $output) = mutants('--dir', $directory);
is $exit, 0, 'a listed survivor does not' or diag $output;
like $output, qr/^known survivor 001 harmless: it changes nothing$/m, 'and is reported with its reason';

done_testing;
