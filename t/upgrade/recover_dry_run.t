#!/usr/bin/perl
# Shows that `cairnd recover` without --accept-loss leaves the data of every release in its format
# and in its cluster, so that the release can still start there. Like any start, it finishes the
# recovery of the log. With that option, the same data then opens as a new cluster.
#
# Tier: short
use strict;
use warnings;
use lib 't/released';
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Bytes qw(file_digest);
use Cairn::Cluster qw(bin data_root run_command);
use Cairn::Upgrade qw(releases store_format);
use Released qw(check_same recording slurp);

Released::take_ports();

# What decides which programs start on these directories, and in which cluster.
sub describe {
    my ($folder) = @_;
    return { map { $_ => -d $_ ? store_format($_) : file_digest($_) }
            grep {-e} glob "$folder/n{1,2}{,/identity,/topology,/salvage}" };
}

for my $version (releases()) {
    my $release = recording($version);
    my $folder  = tempdir('cairn-released-XXXXXX', DIR => data_root(), CLEANUP => 1);
    system('tar', '-C', $folder, '-xJSf', "$release/killed.tar.xz") == 0 or die "$version: tar failed";
    my $before = describe($folder);
    for my $survivors ([1], [ 1, 2 ]) {
        my ($exit, $out, $err) = run_command([ bin('cairnd'), 'recover', map {"$folder/n$_"} @$survivors ]);
        like("$exit $out $err", qr/^0 .*Nothing was changed/s, "$version: a dry run with @$survivors");
        is_deeply(describe($folder), $before, 'changes neither the format nor the cluster');
    }

    my ($exit, undef, $err) = run_command([ bin('cairnd'), qw(recover --accept-loss), map {"$folder/n$_"} 1, 2 ]);
    is($exit, 0, "$version: the recovery succeeds") or diag $err;
    my $cluster = Released::cluster('killed', $folder);
    $cluster->start($_) for 1, 2;
    $cluster->wait_ready;

    # The check of references that follows a recovery records its result in a key.
    my $keys = Released::digest($cluster) =~ s{^\.cairn-locks/broken/ .*\n}{}mr;
    check_same($keys, slurp("$release/killed.keys"), 'and has all keys');
    $cluster->destroy;
}

done_testing;
