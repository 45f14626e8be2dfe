#!/usr/bin/perl
# Shows that make, the manual and the recorded data agree with the table of releases
# (mk/releases.txt), and that no test or benchmark goes around it.
#
# Tier: check
use strict;
use warnings;
use File::Find;
use Test::More;
use Cairn::Cluster qw(known_level run_command);
use Cairn::Pages qw(read_page);
use Cairn::Releases qw(latest_release release_of releases);

my @releases = map { release_of($_) } releases();
my @commits  = map { $_->{commit} } @releases;
my $latest   = latest_release();

my (undef, $said) = run_command([ qw(env -u BUILD -u MAKEFLAGS make --no-print-directory),
    '--eval=commits: ; @echo $(LATEST_COMMIT)', 'commits' ]);
is($said, "$commits[-1]\n", 'make builds the latest release');
is_deeply([ sort map { (split m{/})[2] } glob 't/released/*/clean.keys' ], [ sort @commits ],
    'each release is recorded');

my ($version)   = read_page('src/base/version.h')      =~ /CAIRN_VERSION "(.*)"/;
my ($extension) = read_page('pgext/cairn_fdw.control') =~ /default_version = '(.*)'/;
my @rows        = map {"$_->{version} ($_->{commit}) | $_->{level} | $_->{extension}"} @releases;
push @rows, "$version (not yet released) | ${\ known_level()} | $extension" if $version ne $latest;
my $guide = read_page('docs/guides/upgrade.md');
is_deeply([ $guide =~ /^\| (\d+\.\d.*) \|$/mg ], \@rows,
    'the upgrade guide has the table, and the numbers of this build');

# Between a release and the next version, the floor is still that of the release before.
my $previous = release_of((grep { $_ ne $version } releases())[-1]);
is_deeply([ $guide =~ /`feature-level-max = (\d+)`/g ], [ $previous->{level} ],
    'and the way back to the previous release');
is_deeply([ read_page('src/base/level.h') =~ /LEVEL_FLOOR = (\d+).*define LEVEL_FLOOR_RELEASE "(.*?)"/s ],
    [ @$previous{qw(level version)} ], 'the floor of the feature level is the previous release');
is('1.' . (read_page('pgext/table/extension.c') =~ /MINOR_MIN = (\d+)/)[0], $previous->{extension},
    "and so is that of the extension's version");
is((read_page('README.md') =~ /this\s+is\s+version\s+([\d.]*\d)/)[0], $version,
    'the README names the version of this build');

my @code;
find({ no_chdir => 1, wanted => sub { push @code, $_ if /\.(t|pm|pl|py|sh)$/ } }, qw(t bench));
my $commit = join '|', @commits;
is(join(' ', grep { read_page($_) =~ /$commit/ } @code), '', 'tests name releases by their versions');

done_testing;
