package Cairn::Tenants;

# A cluster with the administrator root, and the users alice and bob with one prefix each.
#
#   my $site  = Cairn::Tenants->new(standalone => 1);     # the options of Cairn::Cluster
#   my $alice = $site->begin('alice', 'watches', 100);    # a mode of t/lib/tenant.c
#   $site->json('root', 'clients');
#   $site->end($alice);
use strict;
use warnings;
use Carp;
use IPC::Open2;
use JSON::PP;
use Cairn::Cluster qw(run_command bin wait_until free_ports scaled);

delete @ENV{ grep {/^CAIRN_(TOKEN|USER)/} keys %ENV };

sub new {
    my ($class, %options) = @_;
    my $cluster = Cairn::Cluster->new(%options, start => 0);
    my $self    = bless { cluster => $cluster, http => [ free_ports(scalar @{ [ $cluster->nodes ] }) ] }, $class;
    $cluster->start($_, '--http', "127.0.0.1:$self->{http}[$_ - 1]") for $cluster->nodes;
    $cluster->wait_ready;
    $self->must(undef, qw(user add root --admin --keep-open --save), $self->token_file('root'));
    wait_until('all nodes to know root', sub { $self->is_known('root') });
    $self->must('root', 'user', 'add', $_, '--read', "$_/", '--write', "$_/", '--save', $self->token_file($_))
        for qw(alice bob);
    wait_until('all nodes to know bob', sub { $self->is_known('bob') });
    return $self;
}

sub is_known {
    my ($self, $user) = @_;
    my ($exit, $out) = $self->as($user, qw(status -o json));
    return $exit eq '0' && !grep { !$_->{users} } @{ decode_json($out)->{nodes} };
}

sub cluster    { my ($self) = @_; return $self->{cluster}; }
sub token_file { my ($self, $user) = @_; return $self->{cluster}->folder . "/$user.token"; }

# Runs the command line: (exit code, stdout, stderr).
sub as {
    my ($self, $user, @words) = @_;
    return $self->{cluster}->cairn('--timeout', '60s', $user ? ('--token-file', $self->token_file($user)) : (), @words);
}

sub must {
    my ($self, $user, @words) = @_;
    my ($exit, $out, $err) = $self->as($user, @words);
    $exit eq '0' or croak "cairn @words: exit $exit: $err";
    return $out;
}

sub json { my ($self, @words) = @_; return decode_json($self->must(@words, qw(-o json))); }

# The sum of a field of `cairn clients` by user, for one protocol.
sub held {
    my ($self, $field, $protocol) = @_;
    my %sum;
    $sum{ $_->{user} } += $_->{$field}
        for grep { $_->{$field} && (!$protocol || $_->{protocol} eq $protocol) } @{ $self->json('root', 'clients') };
    return \%sum;
}

# The sum over all nodes of one of a user's counters in `cairn status`.
sub counted {
    my ($self, $user, $name) = @_;
    my $sum = 0;
    $sum += $_->{$name} for grep { $_->{name} eq $user } map { @{ $_->{users} // [] } }
        $self->{cluster}->statuses('--token-file', $self->token_file('root'));
    return $sum;
}

sub token {
    my ($self, $user) = @_;
    open my $file, '<', $self->token_file($user) or croak "$user: $!";
    chomp(my $token = <$file>);
    return $token;
}

# Requests a path of the first node. Returns the body, a blank and the status.
sub http {
    my ($self, $user, $path, @options) = @_;
    my @who = $user ? ('-H', 'Authorization: Bearer ' . $self->token($user)) : ();
    return (run_command([ qw(curl -sS -w), ' %{http_code}', @who, @options, "http://127.0.0.1:$self->{http}[0]$path" ]))[1];
}

sub tenant_command {
    my ($self, $user, $mode, $count) = @_;
    return bin('../t/tenant'), $self->{cluster}->endpoints, $self->token_file($user), "$user/", $mode, $count, $self->{http}[0];
}

# Runs a mode that ends by itself, and returns its figures.
sub run {
    my ($self, @how) = @_;
    my ($exit, $out, $err) = run_command([ $self->tenant_command(@how) ], timeout => 300);
    $exit eq '0' or croak "tenant @how: exit $exit: $err";
    return { $out =~ /(\w+)=(\d+)/g };
}

sub read_line {
    my ($tenant) = @_;
    local $SIG{ALRM} = sub { croak 'the tenant is silent' };
    alarm scaled(120);
    my $line = readline $tenant->{out};
    alarm 0;
    return $line // croak 'the tenant has ended';
}

# Starts a mode that goes on. Returns when it is ready, with `held`, `refused` and `refusal`.
sub begin {
    my ($self, @how) = @_;
    my $pid    = open2(my $out, my $in, $self->tenant_command(@how));
    my $tenant = { pid => $pid, in => $in, out => $out };
    %$tenant = (%$tenant, read_line($tenant) =~ /(\w+)=(\d+)/g);
    $tenant->{refusal} = read_line($tenant);
    return $tenant;
}

# Ends it, and returns its figures.
sub end {
    my ($self, $tenant) = @_;
    close $tenant->{in};
    my $line = read_line($tenant);
    waitpid $tenant->{pid}, 0;
    return { $line =~ /(\w+)=(\d+)/g };
}

1;
