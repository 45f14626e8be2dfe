package Cairn::Releases;

# Reads the table of releases, mk/releases.txt. A release is named by its version, and lists begin
# with the oldest. Tests can import these functions from Cairn::Upgrade, which also finds the
# build of the latest release.
use strict;
use warnings;
use Carp;
use Exporter 'import';
use File::Basename qw(dirname);

our @EXPORT_OK = qw(latest_release release_of releases);

my (@versions, %rows);
my $path = dirname(__FILE__) . '/../../../mk/releases.txt';
open my $table, '<', $path or die "cannot read $path: $!\n";
for my $line (grep { !/^(#|$)/ } <$table>) {
    my %row;
    @row{qw(version commit level extension)} = $line =~ /^(\d\S+) +([0-9a-f]+) +(\d+) +([\d.]+)$/
        or die "$path has a malformed row: $line";
    push @versions, $row{version};
    $rows{ $row{version} } = \%row;
}
close $table;

sub releases       { return @versions }
sub latest_release { return $versions[-1] }

# Returns a hash with the release's version, commit, level and extension.
sub release_of {
    my ($version) = @_;
    return { %{ $rows{$version} // croak "$version is none of the releases: @versions" } };
}

1;
