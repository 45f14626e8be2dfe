#!/usr/bin/perl
# Shows that a directory can be renamed while clients other than mounts keep writing in it, and that
# none of their writes fails or is lost. The writers overwrite and create keys over HTTP.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use HTTP::Tiny;
use JSON::PP qw(encode_json);
use POSIX ();
use Cairn::Cluster qw(wait_until free_ports);
use Cairn::Mount qw(read_bytes write_bytes names error_of);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

use constant FILES => 3000;
my @ports = free_ports(3);
my $cluster = Cairn::Cluster->new(start => 0, args => ['--partitions', '16']);
$cluster->start($_, '--http', "127.0.0.1:$ports[$_ - 1]") for $cluster->nodes;
$cluster->wait_ready;
my $mount = Cairn::Mount->new(source => $cluster->endpoints);
my ($root, $signals) = ($mount->root, tempdir(CLEANUP => 1));

# Both store a value under several keys, and return whether that was acknowledged.
my $http = HTTP::Tiny->new(keep_alive => 0, no_proxy => '127.0.0.1');
my %store = (
    put => sub {
        my ($port, $value, @keys) = @_;
        return !grep { !$http->put("http://127.0.0.1:$port/v1/kv/$_", { content => $value })->{success} } @keys;
    },
    txn => sub {
        my ($port, $value, @keys) = @_;
        my $body = encode_json({ writes => [map { { key => $_, value => "$value" } } @keys] });
        return $http->post("http://127.0.0.1:$port/v1/txn", { content => $body })->{content} =~ /"committed": ?true/;
    },
);

# Writes until it is told to stop, and then reports the number of its rounds.
sub start_writer {
    my ($how, $directory, $port) = @_;
    my $pid = fork // die "fork: $!";
    return $pid if $pid;
    alarm 120;
    my $round = 0;
    until (-e "$signals/$directory.stop") {
        $round++;
        $store{$how}->($port, $round, "$directory/$port", "$directory/$port-$round") or POSIX::_exit(1);
        write_bytes("$signals/$directory.$port", 0) if $round == 1;
    }
    write_bytes("$signals/$directory.$port", $round);
    POSIX::_exit(0);
}

for my $how (qw(put txn)) {
    for my $kind (qw(explicit implicit)) {
        my ($old, $new) = ("$how-$kind", "$how-$kind-moved");
        mkdir "$root/$old" or die "mkdir: $!" if $kind eq 'explicit';
        my @expected = map {"file$_"} 1 .. FILES;
        $store{txn}->($ports[0], 'x', map {"$old/$_"} @expected) or die 'cannot fill the directory';
        my @writers = map { start_writer($how, $old, $_) } @ports;
        wait_until('the writers', sub { !grep { !-e "$signals/$old.$_" } @ports });

        is(error_of(sub { rename "$root/$old", "$root/$new" }), 'none', "$old: the rename succeeds");
        write_bytes("$signals/$old.stop", '');
        is_deeply([map { waitpid $_, 0; $? } @writers], [0, 0, 0], 'no write fails');

        for my $port (@ports) {
            my $rounds = read_bytes("$signals/$old.$port");
            push @expected, map {"$port-$_"} 1 .. $rounds;
            my ($last) = grep {-e} "$root/$old/$port", "$root/$new/$port";
            is(read_bytes($last), $rounds, 'the last overwrite is stored');
        }
        my @found = grep {/\D/} map { split ' ', names($_) } grep {-d} "$root/$old", "$root/$new";
        is_deeply([sort @found], [sort @expected], 'every created key is in exactly one directory');
    }
}
is($mount->unmount, 0, 'umount');
done_testing;
