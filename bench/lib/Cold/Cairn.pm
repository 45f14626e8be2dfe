# Three nodes of one build of Cairn, as a Cold::System. All builds take turns on the same data.
package Cold::Cairn;
use strict;
use warnings;
use parent 'Cold::System';
use File::Path qw(make_path remove_tree);
use JSON::PP qw(decode_json);
use List::Util qw(sum0);
use Bench::Process qw(run_text);
use Cairn::Cluster qw(wait_until);
use Cairn::Releases qw(latest_release release_of);
use Figures::Common qw(output_of progress);

my ($MIB, $LARGE_VALUES) = (1 << 20, 4);

# The previous release reads no higher feature level, and both builds get the same buffers. The small
# flushes also scatter the pages of the keys that are loaded in random order, as age does.
my @OPTIONS = ('--feature-level-max', release_of(latest_release())->{level},
    qw(--flush-bytes 16MiB --overlay-bytes 48MiB --watch-bytes 4MiB));

sub client   { return ("$_[0]{programs}/bin/cairn", '--endpoints', $_[1] // $_[0]->endpoints) }
sub in_shell { return join ' ', map {quotemeta} $_[0]->client }

sub cairn {
    my ($self, @words) = @_;
    return output_of($self, $self->client, qw(--timeout 60s), @words);
}

sub counters {
    my ($self, $name, @nodes) = @_;
    return map { $self->cairn(qw(-o json status), "n$_") =~ /"$name": ?(\d+)/ ? $1 : die "no counter $name\n" }
        @nodes ? @nodes : keys @{ $self->{pids} };
}

sub bytes_in {
    my ($self, $directory) = @_;
    return (run_text(['du', '-sb', $directory], scratch => $self->{scratch}))[1] =~ /^(\d+)/ ? $1 : 0;
}

sub store_bytes { return $_[0]->bytes_in("$_[0]{home}/n0/store") }

sub start_node {
    my ($self, $i, $directory, @options) = @_;
    $self->start_server($i, "$self->{programs}/bin/cairnd", '--name', "n$i", '--data', "$directory/n$i", '--listen',
        $self->address($i), '--bootstrap', join(',', map { "n$_=" . $self->address($_) } 0 .. 2), @OPTIONS, @options);
}

sub start_nodes {
    my ($self, @options) = @_;
    $self->start_node($_, $self->{home}, @options) for 0 .. 2;
    local $ENV{BUILD} = $self->{programs};
    wait_until('the primaries to reach their preferred nodes', sub { Cairn::Cluster::is_settled($self->endpoints) }, 90);
}

sub load {
    my ($self) = @_;
    $self->make_groups($self->{home}, bytes => 3 << 30);
    $self->start_nodes(qw(--log-bytes 64MiB));
    my $cairn = $self->in_shell . ' --timeout 60s';
    for my $order (qw(ordered random)) {
        progress("storing $self->{keys} keys below $order/ in Cairn");
        open my $mput, '|-', "$cairn mput >/dev/null" or die "cannot start cairn mput: $!\n";
        $self->each_record($order, sub { print $mput "$_[0]\t$_[1]\n" });
        close $mput or die "cairn mput failed\n";
    }
    $self->cairn(qw(index create random/ tag));
    output_of($self, 'sh', '-c', "head -c $self->{large_mib}M /dev/urandom | $cairn put values/$_") for 1 .. $LARGE_VALUES;
    output_of($self, $self->requests(undef, 0.1, qw(--preload --prefix hot/ --keys), $Cold::System::HOT_KEYS));
    wait_until('a flush', sub { !sum0 $self->counters('store_overlay_bytes') }, 120);
    $self->stop;
}

sub start {
    my ($self, @options) = @_;
    $self->make_groups($self->{home}, bytes => $self->{mib} * $MIB);
    $self->start_nodes(@options);
    $self->remove_backup;
    wait_until('the scrub that follows a start', sub { !grep { !$_ } $self->counters('scrubs') }, 60);
}

# A repaired node takes its primaries back, which is no sign of trouble.
sub elections {
    my ($self, $kind) = @_;
    return sum0 $self->counters('elections', $kind eq 'repair' ? (0, 1) : ());
}

sub requests {
    my ($self, $endpoints, $seconds, @options) = @_;
    return ($self->client($endpoints), qw(bench --warmup 0 --duration), int(1000 * $seconds) . 'ms', @options);
}

sub warm { $_[0]->cairn(qw(scan hot/)) }

sub remove_backup {
    my ($self) = @_;
    $self->cairn(qw(snapshot remove), $_->{name}) for @{ decode_json($self->cairn(qw(-o json snapshot list))) };
    remove_tree("$self->{scratch}/backup");
}

sub work_backup {
    my ($self) = @_;
    my $directory = "$self->{scratch}/backup";
    return { unit => 'MiB', script => $self->in_shell . " backup --full \Q$directory\E",
        progress => sub { $self->bytes_in($directory) / $MIB }, end => sub { $self->remove_backup } };
}

sub work_scan {
    my ($self, $order) = @_;
    return { unit => 'keys', script => $self->in_shell . " scan --keys-only $order/", amount => sub { $_[0] } };
}

sub work_filter {
    my ($self, $order) = @_;
    return { unit => 'keys', script => $self->in_shell . " scan $order/ --where 'lot = 1'", amount => sub { 100 * $_[0] } };
}

sub work_index {
    my ($self, $order) = @_;
    return { unit => 'rows', amount => sub { $_[0] },
        script => $self->in_shell . qq( scan $order/ --where "tag = \$((RANDOM % @{[ $self->tags ]}))") };
}

sub work_large {
    my ($self) = @_;
    return { unit => 'MiB', script => $self->in_shell . " get values/\$((i++ % $LARGE_VALUES + 1))", amount => sub { $_[1] / $MIB } };
}

sub work_scrub {
    my ($self) = @_;
    $self->stop;
    $self->start(qw(--scrub-interval-ms 100));
    return { is_running => 1, unit => 'replicas', progress => sub { sum0 $self->counters('scrubs') }, end => sub { $self->stop } };
}

# The third node starts without its store. A repair would put that store's pages in order, so it runs
# on a copy of the cluster. Chunk files never change, and are linked.
sub work_repair {
    my ($self) = @_;
    my $copy = "$self->{data}/repair";
    $self->stop;
    remove_tree($copy);
    for my $node (qw(n0 n1 n2)) {
        my $from = "$self->{home}/$node";
        make_path("$copy/$node");
        output_of($self, qw(cp -a), (grep { !m{/store$} } glob "\Q$from\E/*"), "$copy/$node");
        next if $node eq 'n2';
        make_path("$copy/$node/store");
        output_of($self, 'cp', -d $_ ? '-al' : '-a', $_, "$copy/$node/store") for glob "\Q$from\E/store/*";
    }
    $self->make_groups($copy, bytes => $self->{mib} * $MIB);
    $self->start_node($_, $copy) for 0, 1;
    my $sent = sub { sum0($self->counters('image_bytes_sent', 0, 1)) / $MIB };
    return { is_running => 1, unit => 'MiB', progress => $sent, end => sub { $self->stop; remove_tree($copy) },
        begin => sub { $self->start_node(2, $copy); wait_until('the repair to begin', $sent, 60) } };
}

1;
