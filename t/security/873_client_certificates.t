#!/usr/bin/perl
# Shows that a client certificate which expires soon is a note in `cairn health`, and shows in
# `cairn clients`, a metric and the log. `cairn clients` also has each client's version.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Json qw(decode_json);
use POSIX          qw(strftime);
use Cairn::Cluster qw(run_command wait_until free_ports bin);
use Cairn::Pki     qw(cert files);
use Cairn::Upgrade qw(latest_release released_build);

my $pki = Cairn::Pki::directory();
for my $words (['ca'], [qw(node n1 127.0.0.1)], [qw(client root)], [qw(client app --days 3)], [qw(client web --days 2)]) {
    (cert(@$words, '--dir', $pki))[0] eq '0' or die "cairn cert @$words";
}
my ($http) = free_ports(1);
my $cluster = Cairn::Cluster->new(standalone => 1, start => 0, timeout => '30s', args => [qw(--partitions 16)]);
$cluster->start(1, files('n1'), '--http', "127.0.0.1:$http", '--http-tls');
$cluster->wait_back;

sub as { my ($name, @words) = @_; return $cluster->cairn(files($name), @words) }
sub notes { return scalar(() = (as('root', 'health'))[1] =~ /^note: a client's certificate expires/mg) }
sub curl {
    my ($name, $path) = @_;
    return qw(curl -sN --cacert), "$pki/ca.crt", '--cert', "$pki/$name.crt", '--key', "$pki/$name.key",
        "https://127.0.0.1:$http/$path";
}

is(notes(), 0, 'a lasting certificate gives no note');
my ($exit, $health) = as('app', 'health');
like("$exit $health", qr/^0 ok.*^note: a client's certificate expires 20/ms, 'one that expires soon does, with exit code 0');

my ($own) = grep { $_->{requests} == 0 && $_->{program} eq 'cairn' } @{ decode_json((as(qw(app clients -o json)))[1]) };
my ($version) = (run_command([ bin('cairn'), '--version' ]))[1] =~ /(\d+\.\d+\.\d+)/;
my $expiry = $own->{certificate_expiry_time_seconds};
is(sprintf('%.0f', ($expiry - time) / 86400), 3, '`cairn clients` has the time');
my $date = strftime('%F', gmtime $expiry);
like((as(qw(app clients --wide)))[1], qr/VERSION +EXPIRES +PROGRAM\n.* \Q$version\E +$date +cairn$/ms, 'and prints it with the version');
like((as(qw(app clients)))[1], qr/LOCKS  PROGRAM\n(\S+ +){9}cairn$/m, 'but not in the columns that scripts know');
is(scalar(() = $cluster->log_text(1) =~ /event=client_certificate_expiring name="app" from=\S+ hours_left=7[12] /g),
    1, 'the log names it once');
ok(eval { wait_until('the note to end', sub { notes() == 0 }) }, 'the note ends with the connections');

my $pid = open my $stream, '-|', curl('web', 'v1/watch?prefix=a/') or die "curl: $!";
END { kill 'TERM', $pid if $pid }
ok($cluster->wait_log(1, qr/event=client_certificate_expiring name="web"/), 'an HTTP client counts too');
my $days = sub {
    my ($time) = (run_command([ curl('root', 'metrics') ]))[1] =~ /^cairn_client_certificate_expiry_time_seconds (\d+)/m;
    return sprintf '%.0f', (($time // 0) - time) / 86400;
};
ok(eval { wait_until('the metric', sub { $days->() == 2 }) }, 'the metric has the earliest expiry');

my $old = released_build() . '/bin/cairn';
my $old_version = latest_release();
my $old_pid = open my $watch, '-|', $old, files('root'), '--endpoints', $cluster->endpoints, qw(watch a/) or die "$old: $!";
END { kill 'TERM', $old_pid if $old_pid }
ok(eval { wait_until('the old client', sub { (as(qw(root clients --wide)))[1] =~ / \Q$old_version\E / }) }, 'a released client has its version');
kill 'TERM', $pid, $old_pid;
close $_ for $stream, $watch;
($pid, $old_pid) = ();
done_testing;
