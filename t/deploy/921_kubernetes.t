#!/usr/bin/perl
# Follows the Kubernetes part of docs/guides/containers.md, and then the life of the StatefulSet:
# updates by deploy/kubernetes/rollout, a lost volume, scaling, a move to IPv6. The pods run from the
# image's entry point, with the manifest's environment, volumes and probes, in namespaces
# (t/lib/Cairn/Containers.pm). This file stands in for kubectl, the StatefulSet controller, the
# kubelet and DNS; t/boot/kubernetes.t has the real ones. The pod with the mount as a sidecar is
# tested here too.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use IO::Select;
use IO::Socket::UNIX;
use POSIX qw(WNOHANG);
use Text::ParseWords qw(shellwords);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Containers qw(new_directory);
use Cairn::Examples;
use Cairn::Network;
use Cairn::Pages qw(read_page);
use Cairn::Pod qw(environment secret_volume);
use Cairn::Yaml qw(read_yaml);

my $PAGE      = 'docs/guides/containers.md';
my $ROLLOUT   = 'deploy/kubernetes/rollout';
my $NAMESPACE = 'default';
Cairn::Network->unshare_or_skip;

my $home = new_directory(0, 0, 0700);    # where the reader's commands run
my (%secrets, %objects, $set, $pod_spec, $container, @pods);
my $generation = 0;    # counts the changes to the manifest, and is also its revision
my @deleted;           # the pods that the last rollout deleted, in order
my %unused_claims;     # those that a scale-down has left behind
my $web;               # the pod with the sidecar

# --- The kubelet

# As on a new ext4 volume with fsGroup.
sub new_claim {
    my $directory = new_directory(0, $pod_spec->{securityContext}{fsGroup}, 02775);
    mkdir "$directory/lost+found", 0700 or die "mkdir: $!";
    return $directory;
}

sub new_mounts {
    my %volumes = ((map { $_->{metadata}{name} => new_claim() } @{ $set->{spec}{volumeClaimTemplates} }),
        map { $_->{name} => secret_volume($pod_spec, $_->{secret}, \%secrets) } @{ $pod_spec->{volumes} });
    return [ map { "$volumes{ $_->{name} }:$_->{mountPath}:" . ($_->{readOnly} ? 'ro' : 'rw') } @{ $container->{volumeMounts} } ];
}

sub new_pod {
    my ($ordinal, %options) = @_;
    my $name   = "$set->{metadata}{name}-$ordinal";
    my %fields = (
        'metadata.name'                                  => $name,
        'metadata.namespace'                             => $NAMESPACE,
        "metadata.labels['topology.kubernetes.io/zone']" => $generation > 1 ? 'zone-' . $ordinal % 3 : '',
    );
    die 'this test does not know `command`' if $container->{command};
    return Cairn::Containers->new(
        name   => "$name.$set->{spec}{serviceName}.$NAMESPACE.svc",
        env    => environment($container, %fields),
        args   => $container->{args} // [],
        group  => $pod_spec->{securityContext}{fsGroup},
        mounts => $options{mounts} // new_mounts(),
        ipv6   => $options{ipv6},

        pod_name => $name,
        revision => $generation,
    );
}

# The kubelet connects to the pod's address, sends no certificate and verifies none.
sub passes {
    my ($pod, $kind) = @_;
    my $probe = $container->{"${kind}Probe"};
    return ($pod->run(@{ $probe->{exec}{command} }))[0] eq '0' if $probe->{exec};
    my $get = $probe->{httpGet};
    my ($port) = map { $_->{containerPort} } grep { $_->{name} eq $get->{port} } @{ $container->{ports} };
    my $url = lc($get->{scheme} // 'HTTP') . '://' . $pod->url_host . ":$port$get->{path}";
    return (run_command([ qw(curl -sf --insecure --noproxy * --max-time), $probe->{timeoutSeconds}, $url ]))[0] eq '0';
}

sub wait_probe {
    my ($pod, $kind) = @_;
    wait_until("the $kind probe of $pod->{name}", sub { passes($pod, $kind) or select undef, undef, undef, 0.5 }, 90);
}

sub wait_ready {
    for my $pod (@_) { wait_probe($pod, $_) for qw(startup readiness liveness) }
}

# --- The StatefulSet controller and the API

sub change_manifest {
    my (%env) = @_;
    $container->{env} = [ (grep { !$env{ $_->{name} } } @{ $container->{env} }), map { { name => $_, value => $env{$_} } } keys %env ];
    $generation++;
}

# Takes a deleted pod one step further. The new pod has a new address, and DNS has the old one for a
# while.
sub advance {
    my ($ordinal) = @_;
    my $pod = $pods[$ordinal];
    if (!$pod->{deleted}) {
        $pod->publish;
    } elsif ($pod->{deleted}++ > 1) {
        is($pod->stop, 0, "SIGTERM stops cairn-$ordinal cleanly") if $pod->is_running;
        is(($pods[ $ordinal - 1 ]->run(qw(cairn --timeout 30s put), "while/$ordinal", 'away'))[0], 0, 'the others take a write');
        $pods[$ordinal] = new_pod($ordinal, mounts => $pod->{mounts})->start;
    }
}

# A pod as the API shows it. A terminating pod is still ready, and so is one whose kubelet has fallen
# silent. One pod is missing from the list between its deletion and its creation.
sub pod_object {
    my ($pod) = @_;
    return if $pod->{deleted} && $pod == $pods[2];
    my $is_running = $pod->{is_silent} || $pod->is_running;
    my $is_ready   = $pod->{is_silent} || $is_running && ($pod->{has_started} ||= passes($pod, 'startup')) && passes($pod, 'readiness');
    return {
        metadata => {
            name              => $pod->{pod_name},
            labels            => { 'controller-revision-hash' => "cairn-r$pod->{revision}" },
            deletionTimestamp => $pod->{deleted} && '2026-01-01T00:00:45Z',
        },
        status => {
            conditions        => [ { type => 'PodScheduled', status => 'True' }, { type => 'Ready', status => $is_ready ? 'True' : 'False' } ],
            containerStatuses => [ { name => $container->{name}, state => $is_running ? { running => { startedAt => '2026-01-01T00:00:00Z' } } : { waiting => {} } } ],
        },
    };
}

# The controller notices a change only after the StatefulSet has been read once.
sub set_object {
    my $observed = $set->{observed} // $generation;
    $set->{observed} = $generation;
    return {
        metadata => { generation => $generation },
        spec     => $set->{spec},
        status   => { observedGeneration => $observed, updateRevision => "cairn-r$observed" },
    };
}

# The value of a JSONPath such as .status.conditions[?(@.type=="Ready")].status.
sub field {
    my ($value, $path) = @_;
    while (length $path) {
        $path =~ s/^\.([\w-]+)(?:\[\?\(@\.(\w+)=="(\w+)"\)\])?// or die "this test cannot follow the path $path";
        my ($member, $key, $wanted) = ($1, $2, $3);
        $value = $value->{$member};
        ($value) = grep { $_->{$key} eq $wanted } @$value if $key;
    }
    return $value // '<none>';
}

sub columns {
    my ($columns, @objects) = @_;
    my @paths = map { s/^\w+://r } split /,/, $columns;
    return join '', map { my $object = $_; join('   ', map { field($object, $_) } @paths) . "\n" } @objects;
}

# --- kubectl

# Answers one call of the stand-in t/lib/kubernetes/kubectl with (exit code, stdout, stderr).
sub kubectl {
    my $line     = "@_" =~ s/^--namespace $NAMESPACE //r;
    my $selector = join ',', map { "$_=$set->{spec}{selector}{matchLabels}{$_}" } keys %{ $set->{spec}{selector}{matchLabels} };
    if (my ($columns) = $line =~ /^get statefulset cairn --no-headers -o custom-columns=(\S+)$/) {
        return (0, columns($columns, set_object()), '');
    }
    if (my ($columns) = $line =~ /^get pods --selector \Q$selector\E --no-headers -o custom-columns=(\S+)$/) {
        advance($_) for 0 .. $#pods;
        return (0, columns($columns, map { pod_object($_) } @pods), '');
    }
    if (my ($ordinal, $command) = $line =~ /^exec cairn-(\d) --container $container->{name} -- (.*)/) {
        return $pods[$ordinal]->is_running ? $pods[$ordinal]->run(split ' ', $command) : (1, '', "error dialing backend\n");
    }
    my ($ordinal) = $line =~ /^delete pod cairn-(\d) --wait=false$/ or die "this test cannot run: kubectl $line";
    my $pod       = $pods[$ordinal];
    my @unfit     = grep { $_ != $pod && ($_->{deleted} || !$_->{has_started} || !$_->is_running) } @pods;
    is(scalar @unfit, 0, "cairn-$ordinal is deleted while all other pods run and have caught up");
    push @deleted, $pod->{pod_name};
    $pod->{deleted} = 1;
    return (0, qq(pod "cairn-$ordinal" deleted\n), '');
}

# Runs the script, and answers its calls of kubectl. Returns (exit code, output, '').
sub rollout {
    my ($patience_s, @options) = @_;
    unlink "$home/api";
    my $api = IO::Socket::UNIX->new(Local => "$home/api", Listen => 1) or die "$home/api: $!";
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        open STDOUT, '>',  "$home/rollout" or POSIX::_exit(126);
        open STDERR, '>&', \*STDOUT        or POSIX::_exit(126);
        @ENV{qw(PATH KUBECTL_SOCKET ROLLOUT_PATIENCE)} = (abs_path('t/lib/kubernetes') . ":$ENV{PATH}", "$home/api", $patience_s);
        exec qw(setpriv --pdeathsig=KILL), $ROLLOUT, @options or POSIX::_exit(127);
    }
    @deleted = ();
    until (waitpid $pid, WNOHANG) {
        next unless IO::Select->new($api)->can_read(0.05);
        my $call = $api->accept;
        chomp(my $arguments = <$call>);
        print $call join "\0", kubectl(split /\0/, $arguments);
    }
    return ($? >> 8, read_page("$home/rollout"), '');
}

# The pods start before any of their names resolves.
sub apply_set {
    %objects   = map { ("$_->{kind}/$_->{metadata}{name}" => $_) } @_;
    $set       = $objects{'StatefulSet/cairn'};
    $pod_spec  = $set->{spec}{template}{spec};
    $container = $pod_spec->{containers}[0];
    $generation++;
    @pods = map { new_pod($_)->start } 0 .. $set->{spec}{replicas} - 1;

    wait_probe($_, 'liveness') for @pods;
    ok(!passes($pods[0], $_), "while no name resolves, the $_ probe fails") for qw(startup readiness);
    is($set->{spec}{podManagementPolicy}, 'Parallel', 'so no pod may wait for another to be ready');
    my $headless = $objects{"Service/$set->{spec}{serviceName}"}{spec};
    ok($headless->{clusterIP} eq 'None' && $headless->{publishNotReadyAddresses}, 'and the names of unready pods must resolve');
    $_->publish for @pods;
}

# Takes back what change_manifest has changed.
sub reapply_set {
    my ($applied) = grep { $_->{kind} eq 'StatefulSet' } @_;
    $container->{env} = $applied->{spec}{template}{spec}{containers}[0]{env};
    $generation++;
}

# The mount is slow to start, because the nodes do not answer at first.
sub apply_pod {
    my ($manifest) = @_;
    $web = Cairn::Pod->new($manifest, namespace => $NAMESPACE, secrets => \%secrets);
    $_->signal('STOP') for @pods;
    ok(!$web->passes($web->container('mount')->start, 'startup'), 'the application is held back until the mount is there');
    $_->signal('CONT') for @pods;
    $web->start;
}

# The claim of a pod outlasts it.
sub scale {
    my ($replicas) = @_;
    $set->{spec}{replicas} = $replicas;
    push @pods, new_pod(scalar @pods)->start->publish while @pods < $replicas;
    $unused_claims{"$set->{spec}{volumeClaimTemplates}[0]{metadata}{name}-$_->{pod_name}"} = 1 for splice @pods, $replicas;
}

sub follow {
    my ($line) = @_;
    my (undef, @words) = shellwords($line);
    return run_command([ 'env', "--chdir=$home", bin('cairn'), @words ]) if $line =~ /^cairn cert /;
    return $pods[$1]->run(@words[ 3 .. $#words ]) if $line =~ /^kubectl exec cairn-(\d) -- /;
    return $web->container($1)->run(@words[ 5 .. $#words ]) if $line =~ /^kubectl exec web -c (\w+) -- /;
    return rollout(120) if $line eq $ROLLOUT;
    if ($line =~ /^kubectl create secret generic (\S+)( --from-file=\S+)+$/) {
        my $name = $1;
        $secrets{$name} = [ map { "$home/$_" } $line =~ /--from-file=(\S+)/g ];
    } elsif ($line =~ /^kubectl apply -f (\S+)$/) {
        my @objects = read_yaml($1);
        if    ($objects[0]{kind} eq 'Pod') { apply_pod(@objects) }
        elsif ($set)                       { reapply_set(@objects) }
        else                               { apply_set(@objects) }
    } elsif ($line =~ m{^kubectl scale statefulset/cairn --replicas=(\d)$}) {
        scale($1);
    } elsif ($line =~ /^kubectl delete pvc (\S+)$/) {
        delete $unused_claims{$1} or return (1, '', "$1 is in use, or does not exist\n");
    } elsif ($line =~ m{^kubectl wait --for=condition=Ready --timeout=\w+ pod/web$}) {
        $web->wait_ready;
    } else {
        die "$PAGE: this test cannot run: $line";
    }
    return (0, '', '');
}

# --- The page. t/deploy/920_compose.t runs its first two blocks.

# Returns the exit code and the output of the last line.
sub follow_lines {
    my ($exit, $output, $err);
    for my $line (split /(?: &&)?\n */, $_[0]) {
        ($exit, $output, $err) = follow($line);
        is($exit, 0, $line) or die "$output$err";
    }
    return ($exit, $output);
}

my $examples = Cairn::Examples->new($PAGE);

sub follow_example {
    my ($part, $check) = @_;
    return $examples->run($part, with => \&follow_lines, check => $check);
}

follow_example('cairn cert ca');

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

# --- The mount as a sidecar

sub stored { return ($pods[0]->run(qw(cairn --timeout 30s get), "web/$_[0]"))[1] }
sub in_app { return join '', ($web->container('app')->run('sh', '-ec', $_[0]))[ 1, 2 ] }

# Starts a script in the application's container, and returns when it calls `pause`. The returned
# function lets it finish, and returns its output.
sub begin_in_app {
    my ($script) = @_;
    in_app('rm -f /mnt/paused /mnt/done; pause() { : >/mnt/paused; while [ -e /mnt/paused ]; do sleep 0.05; done; }; '
            . "{ ($script) >/mnt/output 2>&1 || true; mv /mnt/output /mnt/done; } & until [ -e /mnt/paused ]; do sleep 0.05; done");
    return sub { in_app('rm /mnt/paused; until [ -e /mnt/done ]; do sleep 0.05; done; cat /mnt/done') };
}

subtest 'the mount as a sidecar' => sub {
    plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';
    is(($pods[0]->run(qw(cairn user add web --read web/ --write web/ --no-token)))[0], 0, 'its user is added');
    follow_example('sidecar.yaml');
    my ($mount, $app) = map { $web->container($_) } qw(mount app);
    is(stored('state'), "running\n", "the application's first write has reached the cluster");

    my @seen = map { $pods[0]->run(qw(cairn put web/page), $_); in_app('cat /mnt/cairn/page /mnt/cairn/page') } qw(a long old);
    is("@seen", 'aa longlong oldold', "it sees another client's changes at once");

    my $finish = begin_in_app('{ /bin/echo one; pause; /bin/echo two; } >/mnt/cairn/page');
    is(stored('page'), 'old', 'a file that several processes write is not stored half written');
    is($finish->() . stored('page'), "one\ntwo\n", 'but at its last close');

    ok($web->passes($app, 'liveness'), "the application's liveness probe passes");
    $mount->signal('KILL')->wait_exit;
    like(in_app('echo lost >/mnt/cairn/new'), qr/not connected/, 'writes fail after the sidecar was killed');
    $web->start;
    is($web->count_mounts, 1, 'the restarted sidecar replaces the dead mount');
    like(in_app('echo stale >/mnt/cairn/page'), qr/not connected/, 'but the running application cannot write to the new one');
    ok(!$web->passes($app, 'liveness'), 'and its liveness probe fails');
    $app->stop;
    $web->start->wait_ready;
    is(in_app('cat /mnt/cairn/page'), "one\ntwo\n", 'the restarted application has the new mount');

    is($mount->stop, 0, 'SIGTERM stops the sidecar');
    like(in_app('echo lost >/mnt/cairn/new'), qr/not connected/, 'writes fail then too');
    $app->stop;
    isnt($app->start->wait_exit, 0, 'an application that starts without a mount fails');
    like($app->log_text, qr/Permission denied/, 'because it cannot write into the bare mount point');
    $web->start->wait_ready;

    is($app->stop, 0, 'the application stops');
    $web->start->wait_ready;
    is(stored('state'), "running\n", 'and restarts on the same mount');

    is_deeply({ $web->stop }, { app => 0, mount => 0 }, 'the pod terminates cleanly');
    is(stored('state'), "stopped\n", 'what the application wrote while it stopped is stored');
    is($web->count_mounts, 0, 'no mount is left on the worker node');
};

# --- Updates

is(($pods[-1]->run(@{ $container->{lifecycle}{preStop}{exec}{command} }))[0], 0, 'the preStop hook runs');
{
    local $set->{spec}{updateStrategy}{type} = 'RollingUpdate';
    like(join(' ', rollout(0)), qr/^1 .*updateStrategy is RollingUpdate/, 'rollout does not compete with Kubernetes');
}

# A backup and a full quota add lines to `cairn health` that must not stop a rollout.
$pods[0]->run('sh', '-ec', 'cairn put full/a x; cairn quota set full/ --keys 1; cairn backup /var/lib/cairn/backup');
wait_until('health to show both', sub { ($pods[0]->run(qw(cairn health)))[1] =~ /^1 quota is .*^last backup: /ms }, 60);

# Kubernetes itself would begin with cairn-2, and so stop the majority.
$pods[0]->signal('KILL')->wait_exit;
change_manifest(CAIRN_LOG_LEVEL => 'misspelt');
my ($exit, $output) = rollout(5, '--namespace', $NAMESPACE);
is("@deleted", 'cairn-0', 'the pod that is down is replaced first, and a wrong manifest reaches no other');
like("$exit $output", qr/^1 .*^waiting: not ready: cairn-0.*still outdated: cairn-2 cairn-1\./ms, 'rollout gives up and says why');

advance(0) while $pods[0]{deleted};
$pods[0]->wait_exit;
follow_example($ROLLOUT, sub {
    like("@deleted", qr/^cairn-0 (cairn-2 cairn-1|cairn-1 cairn-2)$/, 'a corrected manifest replaces each pod once, the one that is down first');
});
is(($pods[0]->run(qw(cairn --timeout 30s quota remove full/)))[0], 0, 'a full quota was no obstacle');
is(($pods[$_]->run(qw(cairn --timeout 30s get), "while/$_"))[1], 'away', "cairn-$_ serves at its new address") for 0 .. 2;
follow_example('topology show', sub { like($_[0], qr/^node cairn-1 .* zone=zone-1 /m, "a node takes its zone from the pod's label") });

# A worker node fails, and Kubernetes has not noticed yet. Only `cairn health` knows.
$pods[1]->signal('KILL')->wait_exit;
$pods[1]{is_silent} = 1;
change_manifest();
$pods[1]{revision} = $set->{observed} = $generation;
wait_until('rollout to name the node', sub { (rollout(0))[1] =~ /^waiting: cairn-1: unreachable/m || @deleted }, 60);
is("@deleted", '', 'no pod is deleted while another node is unreachable');
wait_probe($pods[0], 'startup');    # a node that is down does not fail the others' probes
$pods[1]{revision}--;
wait_until('rollout to delete a pod', sub { rollout(0); @deleted }, 60);
is("@deleted", 'cairn-1', 'except the pod of that node');
advance(1) while $pods[1]{deleted};
wait_ready($pods[1]->publish);

# A restarted node may connect to one peer seconds before the other. The majority then depends on
# that one peer. A route prolongs this state. It also hides cairn-0 from the probe, so the probe runs
# in cairn-2 as well, where it reaches both nodes.
$pods[1]->stop;
$pods[1]->start(blackhole => $pods[0]->address)->publish;
my @probe = (qw(env CAIRN_NAME=cairn-1), @{ $container->{startupProbe}{exec}{command} });
wait_until('cairn-1 to lack nothing but a link', sub { ($pods[2]->run(@probe))[1] =~ /\d +cannot reach cairn-0$/m }, 90);
is(($pods[2]->run(@probe))[0], 1, 'the startup probe fails while the node has no link to a running peer');
ok(!passes($pods[1], 'startup'), 'also if the probe cannot reach that peer either');
$pods[1]->ip('route del blackhole ' . $pods[0]->address);
wait_ready($pods[1]);

# --- A lost volume

sub members { return join ' ', sort +($pods[0]->run(qw(cairn --timeout 30s node list)))[1] =~ /^(cairn-\d) /mg }

$pods[2]->signal('KILL')->wait_exit;
$pods[2]{mounts} = new_mounts();
is($pods[2]->start->publish->wait_exit, 1, 'a pod with an empty volume exits');
like($pods[2]->log_text, qr/cairn node remove --cluster \w{8} cairn-2/, 'and says what to do');
follow_example('node remove cairn-2', sub { is(members(), 'cairn-0 cairn-1', 'it is removed') });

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

follow_example('--replicas=4', sub {
    wait_ready($pods[3]);
    like(($pods[3]->run(qw(cairn node list)))[1], qr/^cairn-3 /m, 'a fourth pod joins');
});
my $fourth = $pods[3];
follow_example('--replicas=3', sub {
    is(members(), 'cairn-0 cairn-1 cairn-2', 'it is removed');
    is($fourth->wait_exit, 1, 'and exits');
    is($fourth->start->publish->wait_exit, 1, 'also when the kubelet restarts it before the scale-down');
    is_deeply([ scalar @pods, keys %unused_claims ], [3], 'its pod and its claim are gone');
});
$examples->done if -e '/dev/fuse';    # otherwise the sidecar was skipped

# --- Pods that have only an IPv6 address

$_->stop for @pods;
@pods = map { new_pod($_, mounts => $pods[$_]{mounts}, ipv6 => 1)->start->publish } 0 .. 2;
wait_ready(@pods);
is(($pods[1]->run(qw(cairn --timeout 30s get greeting)))[1], 'hello', 'the probes pass and the cluster serves over IPv6');

done_testing;
