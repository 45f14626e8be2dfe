# The part of bench/figures with ten nodes that are 1 ms apart: latencies, a distant mount, many
# mounts, and two lost nodes.
package Figures::Site;
use strict;
use warnings;
use JSON::PP qw(decode_json);
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(bin);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Postgres;
use Cairn::Scale qw(lose_two_nodes make_homes make_tree reachable_files recalls_per_file);
use Figures::Common qw(median output_of progress);
use Figures::Results qw(number paragraph table);

my ($NODES, $DELAY_MS, $DISTANT_MS) = (10, 1, 20);

sub row { progress(join ': ', @_); return [@_] }

sub ms_of {
    my ($code, @arguments) = @_;
    my $began = time;
    $code->(@arguments) or die "a measured operation failed: $!\n";
    return 1000 * (time - $began);
}

sub median_ms { my ($code, @items) = @_; return number(median(map { ms_of($code, $_) } @items)) }

sub mount {
    my ($site, $options) = @_;
    push @{ $site->{to_destroy} },
        Cairn::Mount->new(source => $site->{cluster}->endpoints, options => $options);
    return $site->{to_destroy}[-1];
}

sub key_rows {
    my ($run, $site) = @_;
    my @bench = (bin('cairn'), '--endpoints', $site->{cluster}->endpoints,
        qw(bench --clients 1 --keys 1000 --warmup 300ms --duration), $run->{smoke} ? '300ms' : '2s');
    return map {
        my ($name, @options) = @$_;
        my $found = decode_json(output_of($run, @bench, @options));
        die "$name: requests failed\n" if grep {$_} values %{ $found->{errors} };
        die "$name: no request was answered\n" if !$found->{ops} && !$run->{smoke};
        row($name, number($found->{latency_us}{p50} / 1000));
    } ['put', '--preload'], ['get', qw(--read-share 1)], ['transaction on two keys', qw(--txn-keys 2)];
}

sub sql_rows {
    my ($run, $site) = @_;
    my $postgres = Cairn::Postgres->new(endpoints => $site->{cluster}->endpoints);
    push @{ $site->{to_destroy} }, $postgres;
    $postgres->value("INSERT INTO kv SELECT 'row/' || i, 'x' FROM generate_series(100, 299) i");
    my $session = $postgres->session;
    my @rows    = map {
        my ($name, $condition, $count) = @$_;
        my $select = sub { $session->ask("SELECT count(value) FROM kv WHERE $condition") =~ /^$count$/m };
        row($name, median_ms($select, 1 .. ($run->{smoke} ? 5 : 100)));
    } ['SELECT by key', "key = 'row/100'", 1],
        ['SELECT of a range of 50 keys', "key >= 'row/100' AND key < 'row/150'", 50];
    $session->close;
    (pop @{ $site->{to_destroy} })->destroy;
    return @rows;
}

sub mount_rows {
    my ($run, $site) = @_;
    my $mount = mount($site);
    my @names = map {"new$_"} 1 .. ($run->{smoke} ? 5 : 100);
    my @rows  = row('mount: create, write and close',
        median_ms(sub { write_bytes($mount->path(@_), 'x') eq '1' }, @names));
    read_bytes($mount->path($_)) for @names;
    push @rows, row('mount: cached read',
        median_ms(sub { read_bytes($mount->path(@_)) eq 'x' }, @names));
    $mount->unmount;
    $mount = mount($site, 'noac');
    push @rows, row('mount, `-o noac`: lookup of an absent name',
        median_ms(sub { !-e $mount->path("$_[0].absent") && $!{ENOENT} }, @names));
    $mount->unmount;
    return @rows;
}

sub distant_rows {
    my ($run, $site, @files) = @_;
    $site->{cluster}->delay($DISTANT_MS);
    my $mount = mount($site);
    my $grep  = sub { output_of($run, qw(grep -r tree), $mount->path('tree')) =~ tr/\n// == @files };
    my @rows  = map {
        row("$_ `grep -r` over " . @files . " files, all links $DISTANT_MS ms",
            number(ms_of($grep) / 1000) . ' s');
    } qw(first second);
    $mount->unmount;
    $site->{cluster}->delay($DELAY_MS);
    return @rows;
}

sub crowd_rows {
    my ($run, $site) = @_;
    my @mounts = map { mount($site) } 1 .. ($run->{smoke} ? 8 : 70);
    my @homes  = make_homes(@mounts);
    my @rows   = map {
        row('recalls per file, ' . @mounts . " mounts each writing in its own directory, $_ 5 s",
            sprintf '%.1f', recalls_per_file($site->{cluster}, 5, @homes));
    } qw(first next);
    $_->unmount for @mounts;
    return @rows;
}

sub loss_rows {
    my ($site, @files) = @_;
    my $mount = mount($site, 'soft');    # a file that cannot be read must be counted
    my ($lost) = lose_two_nodes($site->{cluster}, 1);
    sleep 2;    # elections
    my @up   = reachable_files($site->{cluster}, @files);
    my $read = grep { read_bytes($mount->path($_)) eq $_ } @up;
    return (row('two nodes lost: partitions without a majority', "$lost of 128"),
        row('files whose own and whose directories\' partitions are up', @up . ' of ' . @files),
        row('of these, readable on a mount without `hard`', $read));
}

sub tables {
    my ($run, $site) = @_;
    $site->{cluster}->wait_settled;
    my $writer = mount($site);
    my @files  = make_tree($writer, 'tree', 10, $run->{smoke} ? 2 : 10);
    my @spread = map { make_tree($writer, "top$_", 2, $run->{smoke} ? 1 : 5) } 1 .. 10;
    $writer->unmount;
    $site->{cluster}->delay($DELAY_MS);
    return table(1, ['Operation of one client', 'Median, ms'],
            key_rows($run, $site), sql_rows($run, $site), mount_rows($run, $site))
        . table(1, ['Mounts with the recommended options', 'Result'],
            distant_rows($run, $site, @files), crowd_rows($run, $site), loss_rows($site, @spread));
}

sub measure {
    my ($run) = @_;
    progress("starting $NODES nodes");
    my $cluster = Cairn::Cluster->new(nodes => $NODES, delay => 0, relay => "$run->{build}/bench/relay");
    my $site    = { cluster => $cluster, to_destroy => [$cluster] };
    my $tables  = eval { tables($run, $site) };
    my $error   = $@;
    $_->destroy for reverse @{ $site->{to_destroy} };
    die $error if !defined $tables;
    return paragraph("$NODES nodes with 128 partitions and three copies. A relay gives every link a",
        "round trip of $DELAY_MS ms, also those of the clients. All processes share the machine's",
        'cores, so an operation that involves every node is slower than on ten machines.') . $tables;
}

1;
