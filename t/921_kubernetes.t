#!/usr/bin/perl
# Follows the Kubernetes part of docs/start/containers.md, and then the life of the StatefulSet: a
# rolling update, scaling up, a lost volume. The pods run from the image's entry point, with the
# manifest's environment, volumes and probes, in namespaces (t/lib/Cairn/Containers.pm). This file
# stands in for kubectl, the kubelet and DNS; no Kubernetes is involved.
use strict;
use warnings;
use Test::More;
use File::Basename qw(basename);
use File::Copy qw(copy);
use Text::ParseWords qw(shellwords);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Containers qw(new_directory);
use Cairn::Network;
use Cairn::Pages qw(code_blocks shows);
use Cairn::Yaml qw(read_yaml);

my $PAGE      = 'docs/start/containers.md';
my $NAMESPACE = 'default';
Cairn::Network->unshare_or_skip;

my $home = new_directory(0, 0, 0700);    # where the reader's commands run
my (%secrets, %objects, $set, $pod_spec, $container, @pods);

# --- The kubelet

# As on a new ext4 volume with fsGroup.
sub new_claim {
    my $directory = new_directory(0, $pod_spec->{securityContext}{fsGroup}, 02775);
    mkdir "$directory/lost+found", 0700 or die "mkdir: $!";
    return $directory;
}

# The files belong to root and fsGroup, and are reached through symbolic links.
sub mount_secret {
    my ($secret) = @_;
    my $directory = new_directory(0, $pod_spec->{securityContext}{fsGroup}, 02755);
    mkdir "$directory/..data" or die "mkdir: $!";
    for my $file (@{ $secrets{ $secret->{secretName} } // die "no secret $secret->{secretName}" }) {
        my $name = basename $file;
        copy($file, "$directory/..data/$name") && chmod($secret->{defaultMode}, "$directory/..data/$name")
            && symlink("..data/$name", "$directory/$name") or die "$file: $!";
    }
    return $directory;
}

sub new_mounts {
    my %volumes = ((map { $_->{metadata}{name} => new_claim() } @{ $set->{spec}{volumeClaimTemplates} }),
        map { $_->{name} => mount_secret($_->{secret}) } @{ $pod_spec->{volumes} });
    return [ map { "$volumes{ $_->{name} }:$_->{mountPath}:" . ($_->{readOnly} ? 'ro' : 'rw') } @{ $container->{volumeMounts} } ];
}

sub new_pod {
    my ($ordinal) = @_;
    my $name   = "$set->{metadata}{name}-$ordinal";
    my %fields = ('metadata.name' => $name, 'metadata.namespace' => $NAMESPACE);
    my %env;
    for my $variable (@{ $container->{env} }) {
        my $value = $variable->{value} // $fields{ $variable->{valueFrom}{fieldRef}{fieldPath} };
        $env{ $variable->{name} } = $value =~ s{\$\((\w+)\)}{$env{$1} // die "$1 is used before it is set"}ger;
    }
    die 'this test does not know `command`' if $container->{command};
    return Cairn::Containers->new(
        name   => "$name.$set->{spec}{serviceName}.$NAMESPACE.svc",
        env    => \%env,
        args   => $container->{args} // [],
        group  => $pod_spec->{securityContext}{fsGroup},
        mounts => new_mounts(),
    );
}

# The kubelet connects to the pod's address, sends no certificate and verifies none.
sub passes {
    my ($pod, $kind) = @_;
    my $probe = $container->{"${kind}Probe"};
    return ($pod->run(@{ $probe->{exec}{command} }))[0] eq '0' if $probe->{exec};
    my $get = $probe->{httpGet};
    my ($port) = map { $_->{containerPort} } grep { $_->{name} eq $get->{port} } @{ $container->{ports} };
    my $url = lc($get->{scheme} // 'HTTP') . '://' . $pod->address . ":$port$get->{path}";
    return (run_command([ qw(curl -sf --insecure --noproxy * --max-time), $probe->{timeoutSeconds}, $url ]))[0] eq '0';
}

sub wait_probe {
    my ($pod, $kind) = @_;
    wait_until("the $kind probe of $pod->{name}", sub { passes($pod, $kind) or select undef, undef, undef, 0.5 }, 90);
}

sub wait_ready {
    for my $pod (@_) { wait_probe($pod, $_) for qw(startup readiness liveness) }
}

# --- kubectl

# The pods start before any of their names resolves.
sub apply {
    my ($file) = @_;
    %objects   = map { ("$_->{kind}/$_->{metadata}{name}" => $_) } read_yaml($file);
    $set       = $objects{'StatefulSet/cairn'};
    $pod_spec  = $set->{spec}{template}{spec};
    $container = $pod_spec->{containers}[0];
    @pods      = map { new_pod($_)->start } 0 .. $set->{spec}{replicas} - 1;

    wait_probe($_, 'liveness') for @pods;
    ok(!passes($pods[0], $_), "while no name resolves, the $_ probe fails") for qw(startup readiness);
    is($set->{spec}{podManagementPolicy}, 'Parallel', 'so no pod may wait for another to be ready');
    my $headless = $objects{"Service/$set->{spec}{serviceName}"}{spec};
    ok($headless->{clusterIP} eq 'None' && $headless->{publishNotReadyAddresses}, 'and the names of unready pods must resolve');
    $_->publish for @pods;
}

sub follow {
    my ($line) = @_;
    my (undef, @words) = shellwords($line);
    return run_command([ 'env', "--chdir=$home", bin('cairn'), @words ]) if $line =~ /^cairn cert /;
    return $pods[$1]->run(@words[ 3 .. $#words ]) if $line =~ /^kubectl exec cairn-(\d) -- /;
    if ($line =~ /^kubectl create secret generic (\S+)( --from-file=\S+)+$/) {
        my $name = $1;
        $secrets{$name} = [ map { "$home/$_" } $line =~ /--from-file=(\S+)/g ];
    } elsif ($line =~ /^kubectl apply -f (\S+)$/) {
        apply($1);
    } elsif ($line eq 'kubectl rollout status statefulset/cairn') {
        wait_ready(@pods);
    } else {
        die "$PAGE: this test cannot run: $line";
    }
    return (0, '', '');
}

# --- The page. t/920_compose.t runs its first two blocks.

my (undef, undef, $commands, $shown) = code_blocks($PAGE);
my $output;
for my $line (split /\n/, $commands->{text}) {
    (my $exit, $output, my $err) = follow($line);
    is($exit, 0, $line) or die "$output$err";
}
ok(shows($output, $shown->{text}), 'the output is as shown') or diag $output;

for my $name (sort keys %objects) {
    my $selector = $objects{$name}{spec}{selector};
    is_deeply($selector->{matchLabels} // $selector, $set->{spec}{template}{metadata}{labels}, "$name selects the pods");
}

follow('cairn cert client app --dir pki');
for my $name ('cairn-http', map {"cairn-http.$NAMESPACE$_"} '', '.svc', '.svc.cluster.local') {
    my $service = "$name:$objects{'Service/cairn-http'}{spec}{ports}[0]{port}";
    my @put     = run_command([ 'env', "--chdir=$home/pki", qw(curl -sSf --noproxy * --cacert ca.crt --cert app.crt --key app.key),
        '--connect-to', "$service:" . $pods[1]->address . ':', qw(-X PUT -d hello), "https://$service/v1/kv/greeting" ]);
    is($put[0], 0, "an HTTP client writes through the service as $name") or diag $put[2];
}

# From here on the probes and the entry point need credentials.
is(($pods[0]->run(qw(cairn user), @$_))[0], 0, "cairn user @$_") for [qw(add root --admin)], [qw(remove anonymous)];

# --- A rolling update. Each pod returns with a new address, and DNS has the old one for a while.

is(($pods[-1]->run(@{ $container->{lifecycle}{preStop}{exec}{command} }))[0], 0, 'the preStop hook runs');
for my $ordinal (reverse 0 .. $#pods) {
    my ($pod, $other) = @pods[ $ordinal, $ordinal - 1 ];
    is($pod->stop, 0, "SIGTERM stops cairn-$ordinal cleanly");
    is(($other->run(qw(cairn --timeout 30s put), "while/$ordinal", 'away'))[0], 0, 'the others take a write');
    wait_probe($pod->start, 'liveness');
    wait_ready($pod->publish);
    is(($pod->run(qw(cairn --timeout 30s get), "while/$ordinal"))[1], 'away', 'it is ready at its new address');
}

# --- A lost volume

$pods[2]->signal('KILL')->wait_exit;
$pods[2]{mounts} = new_mounts();
is($pods[2]->start->publish->wait_exit, 1, 'a pod with an empty volume exits');
like($pods[2]->log_text, qr/cairn node remove cairn-2/, 'and says what to do');
is(($pods[0]->run(qw(cairn node remove cairn-2)))[0], 0, 'it is removed');

# While moves are paused, the pod joins but gets no replicas.
is(($pods[0]->run(qw(cairn topology pause)))[0], 0, 'moves are paused');
wait_probe($pods[2]->start->publish, 'readiness');
ok(!passes($pods[2], 'startup'), 'at its next start the pod joins, and its startup probe fails while it has no data');
$pods[0]->run(qw(cairn topology pause --undo));
wait_ready($pods[2]);
my %keys = ($pods[0]->run(qw(cairn status)))[1] =~ /^(cairn-\d) .* \d+s +(\d+) /mg;
ok($keys{'cairn-2'} >= 4 && $keys{'cairn-2'} == $keys{'cairn-0'}, 'once the probe passes, it has all keys') or diag explain \%keys;
is($pods[2]->stop, 0, 'it stops');
wait_ready($pods[2]->start->publish);
pass('and restarts with the same settings');

# --- Scaling up and down

push @pods, new_pod(3)->start->publish;
wait_ready($pods[3]);
like(($pods[3]->run(qw(cairn node list)))[1], qr/^cairn-3 /m, 'a fourth pod joins');
is(($pods[0]->run(qw(cairn node remove cairn-3)))[0], 0, 'it is removed');
is($pods[3]->wait_exit, 1, 'and exits');
is($pods[3]->start->publish->wait_exit, 1, 'also when the kubelet restarts it before the scale-down');

done_testing;
