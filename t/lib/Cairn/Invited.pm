package Cairn::Invited;

# A cluster with TLS whose administrator has a client file and the CA's key, as after `cairn init`.
#
#   my $site = Cairn::Invited->new(http => 1);
#   $site->must(qw(user add carol --no-token));
#   $site->invite('laptop', '--client', 'carol');   # writes laptop.crt and laptop.key
#   $site->as('laptop', qw(get a));                 # the exit code, a space, and all output
#
# All sites of a test share the CA and the directory of Cairn::Pki. The option `args` has more
# options for the first node, and `http` gives it an HTTPS port.
use strict;
use warnings;
use Carp;
use MIME::Base64 qw(decode_base64url);
use Cairn::Cluster qw(bin free_ports run_command wait_until);
use Cairn::Json qw(decode_json);
use Cairn::Pki qw(cert files);

my $pki = Cairn::Pki::directory();

sub save {
    my ($name, $text) = @_;
    open my $file, '>', "$pki/$name" or croak "$name: $!";
    print $file $text;
    close $file or croak "$name: $!";
    chmod 0600, "$pki/$name";
}

# Runs `cairn cert`, which does not ask the cluster.
sub issue { (cert(@_, '--dir', $pki))[0] eq '0' or croak "cairn cert @_" }

sub new {
    my ($class, %options) = @_;
    if (!-e "$pki/ca.crt") {
        issue(@$_) for ['ca'], [qw(node n1 127.0.0.1)], [qw(client admin)];
    }
    my $cluster = Cairn::Cluster->new(standalone => 1, start => 0, args => [qw(--partitions 2)]);
    my $self = bless { cluster => $cluster }, $class;
    $self->{http} = '127.0.0.1:' . (free_ports(1))[0] if $options{http};
    $cluster->start(1, files('n1'), @{ $options{args} // [] },
        $options{http} ? ('--http', $self->{http}, '--http-tls') : ());
    wait_until('the node', sub { $self->as('admin', 'ls') =~ /^0/ });
    $self->must(qw(user add admin --admin --no-token));
    $self->as(qw(admin user remove anonymous));
    return $self;
}

sub cluster { return $_[0]{cluster} }
sub url { return "https://$_[0]{http}/$_[1]" }

sub command {
    my ($self, $name, @words) = @_;
    return (bin('cairn'), '--endpoints', $self->cluster->address(1), qw(--timeout 30s), files($name), @words);
}

sub as { my ($self, @words) = @_; return join ' ', run_command([ $self->command(@words) ]) }

# Runs a command as the administrator, and returns its standard output.
sub must {
    my ($self, @words) = @_;
    my ($exit, $out, $err) = run_command([ $self->command('admin', @words) ]);
    return $exit eq '0' ? $out : croak "cairn @words: $err";
}

# Saves an invitation as NAME.invitation, and its certificate and key as NAME.crt and NAME.key.
sub invite {
    my ($self, $name, @words) = @_;
    my $token = $self->must('invite', @words);
    my $body = decode_json(substr decode_base64url($token =~ s/^cairn_invite_|\s//gr), 9);
    save("$name.invitation", $token);
    save("$name.crt",        $body->{cert});
    save("$name.key",        $body->{key});
}

sub curl {
    my ($self, $name, @words) = @_;
    return (qw(curl -s --max-time 60 --cacert), "$pki/ca.crt", '--cert', "$pki/$name.crt", '--key', "$pki/$name.key", @words);
}

1;
