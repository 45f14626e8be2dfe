#!/usr/bin/perl
# Follows the Compose part of docs/guides/containers.md. The nodes run from the image's entry point,
# with the settings of deploy/compose.yaml, in namespaces (t/lib/Cairn/Containers.pm). This file
# stands in for `docker compose`; t/boot/docker.t uses the real one.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use List::Util qw(first);
use Text::ParseWords qw(shellwords);
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Containers qw(image new_directory);
use Cairn::Dockerfile qw(copy_context);
use Cairn::Examples;
use Cairn::Network;
use Cairn::Pages qw(inline_commands);
use Cairn::Yaml qw(read_yaml);

my $PAGE = 'docs/guides/containers.md';
Cairn::Network->unshare_or_skip;

# The first line has the settings that only t/boot/docker.t puts into effect.
my %KNOWN = map { $_ => 1 } qw(restart stop_grace_period init hostname depends_on
    build read_only cap_drop security_opt environment ports volumes entrypoint command healthcheck);

my (%nodes, %published);    # by service; "127.0.0.1:PORT" => [service, port in the container]

sub is_healthy { return ($_[0]->run(@{ $_[0]{healthcheck} }))[0] eq '0' }

sub wait_healthy {
    for my $node (@_) {
        wait_until("$node->{name} to be healthy", sub { is_healthy($node) or select undef, undef, undef, 0.5 }, 60);
    }
}

sub image_healthcheck {
    my %seconds = %{ image->{health_seconds} };
    return { test => [ 'CMD', @{ image->{healthcheck} } ], map { (tr/-/_/r, "$seconds{$_}s") } keys %seconds };
}

sub new_volume { return new_directory(@{ image->{user} }, 0750) . ':' . image->{volume} . ':rw' }

sub create {
    my ($file) = @_;
    my ($compose) = read_yaml($file);
    # A new volume gets the owner and mode of the image's directory.
    my @stat = $ENV{CAIRN_IMAGE} ? (stat $ENV{CAIRN_IMAGE} . image->{volume})[ 4, 5, 2 ] : (@{ image->{user} }, 0750);
    my %volumes = map { $_ => new_directory(@stat) } keys %{ $compose->{volumes} };
    for my $name (sort keys %{ $compose->{services} }) {
        my $service = $compose->{services}{$name};
        my @unknown = grep { !$KNOWN{$_} } keys %$service;
        die "$file: this test does not know @unknown" if @unknown;
        ok(-f "deploy/$service->{build}{context}/$service->{build}{dockerfile}", "$name names the Dockerfile");
        /^(127\.0\.0\.1:\d+):(\d+)$/ ? $published{$1} = [ $name, $2 ] : die "$_ is not on loopback" for @{ $service->{ports} };
        my (undef, @healthcheck) = @{ $service->{healthcheck}{test} };
        is_deeply($service->{healthcheck}, image_healthcheck(), "$name repeats the image's health check") if !$service->{entrypoint};
        $nodes{$name} = Cairn::Containers->new(
            name        => $name,
            env         => $service->{environment},
            command     => $service->{entrypoint},
            args        => $service->{command} // [],
            healthcheck => \@healthcheck,
            mounts      => [ map { s/^(\w+)(:.*)/$volumes{$1}$2:rw/r } @{ $service->{volumes} } ],
        );
    }
}

sub up {
    my @containers = @nodes{ @_ ? @_ : sort keys %nodes };
    $_->is_running or $_->start->publish for @containers;
    wait_healthy(@containers);
}

sub down { $_->stop for @nodes{ sort keys %nodes } }

sub remove_volumes { $_->{mounts} = [ new_volume() ] for @nodes{@_} }

sub run_once {
    my ($name, @args) = @_;
    my $container = Cairn::Containers->new(%{ $nodes{$name} }{qw(name env command mounts)}, args => \@args);
    return ($container->start->wait_exit, ($container->log_text) x 2);
}

sub follow {
    my ($line) = @_;
    for my $command (
        [ qr/docker compose -f (\S+) up --build --wait/, sub { create(@_); up() } ],
        [ qr/export COMPOSE_FILE=(\S+)/,                 sub { -f $_[0] or die "$_[0]: $!" } ],
        [ qr/docker compose up --wait(.*)/,              \&up ],
        [ qr/docker compose down()/,                     \&down ],
        [ qr/docker volume rm --force (.*)/,             sub { remove_volumes(map {/^cairn_(.*)/} @_) } ])
    {
        my ($words) = $line =~ /^$command->[0]$/ or next;
        $command->[1]->(split ' ', $words);
        return (0, '', '');
    }
    return run_once(shellwords($1)) if $line =~ /^docker compose run --rm (?:--no-deps )?(.*)/;
    return $nodes{$1}->run(shellwords($2)) if $line =~ m{^docker compose -f deploy/compose\.yaml exec (\w+) (.*)};
    my ($address) = $line =~ m{^curl -s ([\d.:]+)/\S+$} or die "$PAGE: this test cannot run: $line";
    my ($name, $port) = @{ $published{$address} // die "no service publishes $address" };
    return run_command([ shellwords($line), '--noproxy', '*', '--connect-to', "$address:" . $nodes{$name}->address . ":$port" ]);
}

# Returns the exit code and the output of the last line.
sub follow_lines {
    my ($exit, $output, $err);
    for my $line (split /(?: &&)?\n */, $_[0]) {
        ($exit, $output, $err) = follow($line);
        is($exit, 0, $line) or die $err;
    }
    return ($exit, $output);
}

is(join(' ', inline_commands($PAGE)), '', 'the page has no command outside its examples');
my $examples = Cairn::Examples->new($PAGE);
$examples->run('docker compose', with => \&follow_lines);

# --- All nodes lose their volumes.

my @dry_run = (qw(cairn restore --dry-run --into copy), image->{volume} . '/backup', 'greeting');
wait_until('a backup of the greeting', sub { ($nodes{backup}->run(@dry_run))[1] =~ /^create +copy$/m }, 90);
down();
remove_volumes(qw(n1 n2 n3));
up(qw(n1 n2 n3));
is($nodes{backup}->start->wait_exit, 1, 'the backup exits beside a new cluster');
like($nodes{backup}->log_text, qr/holds backups of another cluster/, 'and says why');
$examples->run('backup restore', with => \&follow_lines);
$examples->done;

my ($n1, $n2, $n3) = @nodes{qw(n1 n2 n3)};
like(($n1->run(qw(cat /proc/1/status)))[1], qr/^Name:\tcairnd\n.*^Uid:\t[1-9]/ms, 'cairnd is process 1, and not root');

sub scrape {
    my ($name, @options) = @_;
    my @curl = (qw(curl -s -o /dev/null -w %{http_code} --noproxy * --connect-to), "$name:7480:" . $n1->address . ':7480');
    return (run_command([ @curl, @options, "$name:7480/metrics" ]))[1];
}
is(scrape('n1'), 200, 'another container can scrape a node by its advertised name');
is(scrape('n2'), 403, 'but not by another name');
is(scrape('n1', '-H', 'Origin: http://n1:3000'), 403, 'and a page on another port of that host is still foreign');

# --- The backup's health check

my $backup = delete $nodes{backup};
my $single = image->{volume} . '/single';
is(($backup->run('cairn-backed-up', $single))[0], 1, 'a directory without backups fails the health check');
is(($backup->run(qw(cairn --timeout 1m backup), $single))[0], 0, 'a single backup is taken there');
is(($backup->run('cairn-backed-up', $single))[0], 1, 'it does not pass for a continuous one');

is(($backup->run(qw(chmod a-w), $backup->{healthcheck}[1]))[0], 0, 'the directory of the continuous backup becomes read-only');
my ($verdict, $report);
wait_until('the backup to fail', sub { ($verdict, $report) = $backup->run(@{ $backup->{healthcheck} }); $report =~ /failed: / }, 90);
is($verdict, 1, 'the health check then fails');
is($backup->stop, 0, 'SIGTERM stops the backup cleanly');

# --- A lost volume

sub lose_volume {
    my ($node) = @_;
    is($node->stop, 0, 'SIGTERM stops a node cleanly');
    $node->{mounts} = [ new_volume() ];
    is($node->start->publish->wait_exit, 1, 'with an empty volume, it exits');
    like($node->log_text, qr/starting with --join.*cairn node remove --cluster \w{8} $node->{name}/s, 'and says what to do');
}

lose_volume($n1);
is(($n2->run(qw(cairn node remove n1)))[0], 0, 'it is removed');
wait_healthy($n1->start->publish);
is(($n1->run(qw(cairn get greeting)))[1], 'hello', 'and joins at its next start');

# Without TLS a token is sent only to loopback, so it works only beside the control group's primary.
my ($token) = ($n1->run(qw(cairn user add root --admin -o raw)))[1] =~ /(\S+)\s*\z/;
wait_until('the anonymous user to be removed', sub {
    first { ($_->run('env', "CAIRN_TOKEN=$token", qw(cairn --timeout 1s user remove anonymous)))[0] =~ /^[03]$/ } $n1, $n2, $n3;
});
wait_until('n2 to require credentials', sub { ($n2->run(qw(cairn node list)))[2] =~ /ERR_UNAUTHENTICATED/ });
lose_volume($n3);    # the entry point recognizes the cluster by its refusal
$_->signal('KILL') for values %nodes;

# --- The image without the Compose file's settings

my $open = Cairn::Containers->new(name => 'open', env => {}, mounts => [ new_volume() ], args => ['--standalone']);
is($open->start->wait_exit, 2, 'the image does not listen without TLS by default');
like($open->log_text, qr/use TLS .* or pass --insecure/, 'and says why');

# --- The build context. Only `make image-check` compiles it.

my $context = new_directory(0, 0, 0700);
copy_context($context);
my ($exit, undef, $err) = run_command([ qw(env -u BUILD -u MAKEFLAGS make --dry-run -C), $context, 'image-programs' ]);
is($exit, 0, '.dockerignore lets through every file that the Makefile asks for') or diag $err;

done_testing;
