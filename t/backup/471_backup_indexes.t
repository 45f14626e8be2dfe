#!/usr/bin/perl
# Shows that backups keep the definitions of indexes: in a restore of all keys, of a prefix and into
# another prefix, and on a standby.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster;
use Cairn::Standby qw(must);

my $backups = tempdir(CLEANUP => 1) . '/backups';
sub standalone { return Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]) }
sub back_up { return decode_json(must($_[0], qw(backup -o json), $backups))->{number} }

sub indexes_of {
    my $list = decode_json(must($_[0], qw(index list -o json)));
    return [ sort map { join ' ', @$_{qw(prefix name)}, @{ $_->{fields} }, ('unique') x $_->{unique}, ('unchecked') x ($_->{state} eq 'unchecked') } @$list ];
}

my $source = standalone();
must($source, qw(put), $_, qq({"email":"$_","n":1})) for qw(app/users/1 app/users/2 log/1);
must($source, qw(index create app/users/ email --unique));
must($source, qw(index create app/ n:integer email:text --name pair));
must($source, qw(index create log/ n));
my @all = ('app/ pair n:integer email:text', 'app/users/ email_idx email:text unique', 'log/ n_idx n');
is_deeply(indexes_of($source), \@all, 'the source');
back_up($source);

subtest restore => sub {
    my $target = standalone();
    must($target, 'restore', $backups);
    is_deeply(indexes_of($target), \@all, 'all keys');
    like(must($target, qw(scan log/ --where), 'n = 1'), qr{log/1}, 'which can be queried');

    $target = standalone();
    must($target, 'restore', $backups, 'app/users/');
    is_deeply(indexes_of($target), [ $all[1] ], 'a prefix brings the indexes within it');
    must($target, 'restore', $backups, qw(app/ --into copy/));
    is_deeply(indexes_of($target), [ $all[1], map {s/app/copy/r} @all[ 0, 1 ] ], '--into moves them');
};

subtest 'a merge into the source' => sub {
    must($source, qw(index remove log/ n_idx));
    must($source, 'restore', $backups, '--merge', @$_) for [], ['log/'];
    is_deeply(indexes_of($source), [ @all[ 0, 1 ] ], 'leaves a removed index away');
    must($source, 'restore', $backups, qw(--merge --settings));
    is_deeply(indexes_of($source), \@all, 'except with --settings');
};

subtest standby => sub {
    my $standby = standalone();
    my $follower = Cairn::Standby->start($standby, 'restore', $backups, '--follow');
    $follower->wait_applied(1);
    is_deeply(indexes_of($standby), \@all, 'has the indexes before its promotion');
    like(($standby->cairn(qw(index create log/ email)))[2], qr/read-only standby/, 'and takes no others');
    must($source, qw(index remove app/ pair));
    must($source, qw(index remove log/ n_idx));
    must($source, qw(index create log/ email --name n_idx));
    $follower->wait_applied(back_up($source));
    is_deeply(indexes_of($standby), [ $all[1], 'log/ n_idx email' ], 'follows changes');
    must($standby, 'restore', $backups, '--promote');
    is_deeply(indexes_of($standby), indexes_of($source), 'and keeps them when it is promoted');
};

done_testing;
