#!/usr/bin/perl
# Shows that cairnd, cairn and the client library use nothing that glibc added after 2.34, the
# version in RHEL 9.
#
# The symbol versions in a program do not decide that, because they depend on where it was built.
# glibc 2.38, for example, turns strtol into __isoc23_strtol, and has a new version of fmod. So the
# test takes the name that the source uses, and looks up its oldest version in this system's glibc.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use List::Util qw(min uniq);
use Cairn::Cluster;
use Cairn::Short qw(must_run);

use constant OLDEST_MINOR => 34;

my $build = $ENV{BUILD} // 'build';

sub output_of { return must_run([@_]) }

# Maps each name in the output of `nm -D` to N of its oldest version GLIBC_2.N.
sub first_versions {
    my ($listing) = @_;
    my %first;
    $first{$1} = min($2, $first{$1} // $2) while $listing =~ /(\w+)\@+GLIBC_2\.(\d+)/g;
    return \%first;
}

sub too_new {
    my ($first, @symbols) = @_;
    my @names = map { s/^__isoc\d+_//r =~ s/^__(\w+)_chk$/$1/r } @symbols;
    return join ' ', uniq sort grep { ($first->{$_} // 0) > OLDEST_MINOR } @names;
}

my $later = first_versions(<<'END');
T strtol@@GLIBC_2.2.5
T __isoc23_strtol@@GLIBC_2.38
T fmod@@GLIBC_2.38
T fmod@GLIBC_2.2.5
T epoll_pwait2@@GLIBC_2.35
T strlcpy@@GLIBC_2.38
END
is(too_new($later, qw(__isoc23_strtol fmod)), '', 'what a newer glibc substitutes is accepted');
is(too_new($later, qw(epoll_pwait2 __strlcpy_chk)), 'epoll_pwait2 strlcpy', 'new calls are found');

my @libraries = output_of('ldd', "$build/bin/cairn") =~ m{=> (\S+/lib[cm]\.so\S*)}g;
my $first = first_versions(output_of(qw(nm -D --defined-only), @libraries));
ok($first->{malloc}, "the symbols of this system's glibc were read");

for my $file (qw(bin/cairnd bin/cairn lib/libcairn.a)) {
    my @dynamic = $file =~ /\.a$/ ? () : '-D';
    my @symbols = output_of('nm', '-u', @dynamic, "$build/$file") =~ /^\s+U (\w+)/mg;
    ok(scalar(grep { $_ eq 'epoll_wait' || $_ eq 'free' } @symbols), "$file: its symbols were read");
    is(too_new($first, @symbols), '', "$file: nothing is newer than glibc 2.34");
}

done_testing;
