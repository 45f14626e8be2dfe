package Cairn::Pod;

# Stands in for the kubelet: runs a Pod's manifest with the containers of Cairn::Containers.
#
#   my $pod = Cairn::Pod->new($manifest, namespace => 'default', secrets => { tls => [FILE…] })->start;
#   $pod->container('app')->run('ls', '/mnt');
#   my %exit_codes = $pod->stop;
#
# The containers share the network of a pause container, and with shareProcessNamespace its
# processes. A further mount namespace stands for the worker node. Mounts propagate through it as
# mountPropagation says, and end with it. Every container runs from Cairn's image.
use strict;
use warnings;
use Exporter 'import';
use File::Basename qw(basename);
use File::Copy qw(copy);
use Cairn::Cluster qw(wait_until);
use Cairn::Containers qw(new_directory);
use Cairn::Pages qw(read_page);

our @EXPORT_OK = qw(environment secret_volume);

my %PROPAGATION = (None => 'rprivate', HostToContainer => 'rslave', Bidirectional => 'rshared');

sub expand {
    my ($text, $env) = @_;
    return $text =~ s{\$\((\w+)\)}{$env->{$1} // die "$1 is used before it is set"}ger;
}

# Returns a container's variables. %fields has the values for fieldRef.
sub environment {
    my ($container, %fields) = @_;
    my %env;
    for my $variable (@{ $container->{env} // [] }) {
        $env{ $variable->{name} } = expand($variable->{value} // $fields{ $variable->{valueFrom}{fieldRef}{fieldPath} }, \%env);
    }
    return \%env;
}

# The files belong to root and fsGroup, and are reached through symbolic links.
sub secret_volume {
    my ($pod_spec, $secret, $secrets) = @_;
    my $directory = new_directory(0, $pod_spec->{securityContext}{fsGroup} // 0, 02755);
    mkdir "$directory/..data" or die "mkdir: $!";
    for my $file (@{ $secrets->{ $secret->{secretName} } // die "no secret $secret->{secretName}" }) {
        my $name = basename $file;
        copy($file, "$directory/..data/$name") && chmod($secret->{defaultMode}, "$directory/..data/$name")
            && symlink("..data/$name", "$directory/$name") or die "$file: $!";
    }
    return $directory;
}

sub start_worker {
    my ($self) = @_;
    my $script = 'for volume; do mount --bind --make-shared "$volume" "$volume"; done; exec cat';
    $self->{worker} = open $self->{worker_input}, '|-', qw(unshare --mount sh -ec), $script, 'sh', values %{ $self->{volumes} }
        or die "unshare: $!";
    wait_until('the volumes to be mounted', sub { read_page("/proc/$self->{worker}/comm") eq "cat\n" });
}

sub new_container {
    my ($self, $spec) = @_;
    my $security = $spec->{securityContext};
    my $env      = environment($spec, 'metadata.namespace' => $self->{namespace});
    my @mounts   = map {
        "$self->{volumes}{ $_->{name} }:$_->{mountPath}:" . ($_->{readOnly} ? 'ro,' : 'rw,')
            . $PROPAGATION{ $_->{mountPropagation} // 'None' }
    } @{ $spec->{volumeMounts} };
    my $pause = $self->{pause}{init};
    return Cairn::Containers->new(
        name          => $spec->{name},
        env           => $env,
        command       => [ map { expand($_, $env) } @{ $spec->{command} }, @{ $spec->{args} // [] } ],
        user          => [ @$security{qw(runAsUser runAsGroup)} ],
        is_privileged => $security->{privileged},
        mounts        => \@mounts,
        pod           => { mnt => $self->{worker}, net => $pause, pid => $self->{spec}{shareProcessNamespace} && $pause },
        spec          => $spec,
    );
}

sub new {
    my ($class, $manifest, %options) = @_;
    my $spec = $manifest->{spec};
    my $self = bless { spec => $spec, %options }, $class;
    die 'an init container that is no sidecar would have to exit first'
        if grep { ($_->{restartPolicy} // '') ne 'Always' } @{ $spec->{initContainers} };
    for my $volume (@{ $spec->{volumes} }) {
        $self->{volumes}{ $volume->{name} } =
            $volume->{emptyDir} ? new_directory(0, 0, 0777) : secret_volume($spec, $volume->{secret}, $self->{secrets});
    }
    $self->start_worker;
    $self->{pause}      = Cairn::Containers->new(name => 'pause', env => {}, command => [qw(sleep infinity)])->start;
    $self->{containers} = [ map { $self->new_container($_) } @{ $spec->{initContainers} }, @{ $spec->{containers} } ];
    return $self;
}

sub container {
    my ($self, $name) = @_;
    return (grep { $_->{name} eq $name } @{ $self->{containers} })[0] // die "no container $name";
}

# A container without such a probe passes.
sub passes {
    my ($self, $container, $kind) = @_;
    my $probe = $container->{spec}{"${kind}Probe"};
    die "$container->{name} has exited: ", $container->log_text if !$container->is_running;
    return !$probe || ($container->run(@{ $probe->{exec}{command} }))[0] eq '0';
}

sub wait_probe {
    my ($self, $kind, @containers) = @_;
    for my $container (@containers) {
        wait_until("the $kind probe of $container->{name}", sub { $self->passes($container, $kind) }, 60);
    }
}

# Starts the containers that do not run, each after the startup probe of the one before.
sub start {
    my ($self) = @_;
    $self->wait_probe('startup', $_->is_running ? $_ : $_->start) for @{ $self->{containers} };
    return $self;
}

sub wait_ready { my ($self) = @_; $self->wait_probe('readiness', @{ $self->{containers} }) }

# Stops the containers in reverse order, and returns their names and exit codes.
sub stop {
    my ($self) = @_;
    my @exits = map { $_->{name} => $_->stop } reverse @{ $self->{containers} };
    $self->{pause}->signal('KILL')->wait_exit;
    return @exits;
}

# Counts the worker node's mounts inside the volumes. Each would keep a deleted pod Terminating.
sub count_mounts {
    my ($self) = @_;
    my $volumes = join '|', map {quotemeta} values %{ $self->{volumes} };
    return scalar grep {m{ (?:$volumes)/}} split /\n/, read_page("/proc/$self->{worker}/mounts");
}

1;
