#!/usr/bin/perl
# Shows that `cairn sync` of this build and of the latest release can take turns in one directory.
# It also continues in a directory whose journal, like those before 0.7.0, lists only the files.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command);
use Cairn::Mount qw(write_bytes);
use Cairn::Short qw(cairn);
use Cairn::Upgrade qw(released_build);

my ($old, $new) = (released_build() . '/bin/cairn', bin('cairn'));
my $out = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 2)]);

# Returns the exit code, what the command prints, and the files.
sub sync {
    my ($program, $command) = @_;
    my ($exit, $text) = run_command([ $program, '--endpoints', $cluster->endpoints,
        qw(sync --once config/), $out, '--exec', $command // 'printf reload' ]);
    return join ' ', $exit, $text || (), map {s{.*/}{}r} glob "$out/*";
}

cairn('put', "config/$_", 1) for qw(a b c);
is(sync($old), '0 reload a b c', 'the release writes the directory');
is(sync($new), '0 a b c', 'this build owes no reload for it');
cairn(qw(del config/a));
is(sync($new, 'false'), '1 b c', 'and owns its files');
cairn(qw(del config/b));
is(sync($old), '0 reload c', "the release reads this build's journal");

$out = tempdir(CLEANUP => 1);
write_bytes("$out/c", 1);
write_bytes("$out/.cairn-sync%+", "+fc\0");
cairn(qw(del config/c));
is(sync($new), '0 reload', 'a directory that names no cluster follows the deletion of its last key');

done_testing;
