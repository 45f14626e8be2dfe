#!/usr/bin/perl
# Shows that a command survives a pause that is longer than its timeout: when its output goes to a
# pager, when its input stalls, and when it is stopped. All commands pause at the same time.
# CAIRN_PAUSE=30 makes the pause outlast the 20 seconds after which a node drops a native connection
# whose window is closed.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Digest::MD5 qw(md5_hex);
use IO::Handle;
use Cairn::Cluster qw(run_command free_ports bin);
use Cairn::Short qw(must_run);

my ($port) = free_ports(1);
my $cluster = Cairn::Cluster->new(standalone => 1, args => [ '--partitions', 16, '--http', "127.0.0.1:$port" ]);
my @cairn = (bin('cairn'), '--endpoints', $cluster->endpoints, '--timeout', '2s');
my $pause = $ENV{CAIRN_PAUSE} // 9;    # chunks of large values get four times the timeout
local $SIG{PIPE} = 'IGNORE';

sub cairn {
    my ($input, @arguments) = @_;
    return must_run([ @cairn, '--timeout', '30s', @arguments ], input => $input);
}

my $large = join '', map { pack('N', $_) x 1024 } 1 .. 6 << 10;
my $rows = join '', map { sprintf "rows/%05d\t%s\n", $_, 'x' x 1000 } 1 .. 2000;
cairn('', 'history', 'keep', 'rows/', '--for', '1d');
cairn($large, 'put', 'large');
cairn($rows, 'mput');

my %readers = (
    get             => [ @cairn, 'get', 'large' ],
    'stopped get'   => [ @cairn, 'get', 'large' ],
    scan            => [ @cairn, 'scan', '--to', 'z' ],
    export          => [ @cairn, 'export', '-', 'rows/' ],
    log             => [ @cairn, '-o', 'jsonl', 'log', 'rows/' ],
    watch           => [ @cairn, 'watch', '--initial', '--limit', 2000, 'rows/' ],
    'HTTP/1 client' => [ 'curl', '-sS', "127.0.0.1:$port/v1/kv/large" ],
    'HTTP/2 client' => [ 'curl', '-sS', '--http2-prior-knowledge', "127.0.0.1:$port/v1/kv/large" ],
);
my %expected = map { $_ => md5_hex((run_command($readers{$_}))[1]) } keys %readers;
is($expected{get}, md5_hex($large), 'the value is read without a pause');

my (%pipes, %pids, %output);
for my $name (sort keys %readers) {
    $pids{$name} = open $pipes{$name}, '-|:raw', @{ $readers{$name} } or die "$name: $!";
    read $pipes{$name}, $output{$name}, 1;
}
my %writers = (put => [ $large, 'put', 'z/large' ], mput => [ $rows =~ s/^rows/z\/rows/mgr, 'mput' ]);
for my $name (sort keys %writers) {
    my ($input, @arguments) = @{ $writers{$name} };
    open $pipes{$name}, '|-:raw', 'sh', '-c', 'exec "$@" >/dev/null', 'sh', @cairn, @arguments or die "$name: $!";
    print { $pipes{$name} } substr $input, 0, length($input) / 2;
    $pipes{$name}->flush;
}
kill 'STOP', $pids{'stopped get'};
sleep $pause;
kill 'CONT', $pids{'stopped get'};

for my $name (sort keys %readers) {
    $output{$name} .= do { local $/; readline $pipes{$name} } // '';
    close $pipes{$name};
    is("$? " . md5_hex($output{$name}), "0 $expected{$name}", "$name completes after the pause");
}
for my $name (sort keys %writers) {
    print { $pipes{$name} } substr $writers{$name}[0], length($writers{$name}[0]) / 2;
    close $pipes{$name};
    is($?, 0, "$name completes after the pause");
}
is(md5_hex(cairn('', 'get', 'z/large')), md5_hex($large), 'the uploaded value is whole');
is(md5_hex(cairn('', 'scan', 'z/rows/')), md5_hex($writers{mput}[0]), 'and so are the rows');

done_testing;
