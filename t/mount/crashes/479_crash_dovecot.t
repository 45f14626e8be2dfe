#!/usr/bin/perl
# Dovecot keeps its mail on a mount, and has an idle IMAP client when the mount's worker is killed.
# The client goes on reading, and deliveries go on without an operator.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use IO::Socket::INET;
use Test::More;
use Cairn::Cluster qw(free_ports wait_until);
use Cairn::Crashes;
use Cairn::Mount qw(read_bytes write_bytes);

my $DOVECOT = '/usr/sbin/dovecot';
plan skip_all => 'needs dovecot-imapd and dovecot-lmtpd' if grep { !-x } $DOVECOT, map {"/usr/lib/dovecot/$_"} qw(imap lmtp);
my $cluster = start_cluster();
my $mount   = Cairn::Crashes->new(options => 'allow_other');
my $local   = tempdir(CLEANUP => 1);
my $root    = $mount->root;
$SIG{PIPE} = sub { die "Dovecot has closed a connection\n", $mount->log_text, read_bytes("$local/log") };
my ($imap_port, $lmtp_port) = free_ports(2);

# Sends the line, if any, and returns the answer up to the line that matches.
sub ask {
    my ($socket, $line, $last) = @_;
    local $SIG{ALRM} = sub { die "no answer to $line\n" };
    alarm 120;
    print $socket "$line\r\n" if length $line;
    my $answer = '';
    while (defined(my $got = <$socket>)) {
        $answer .= $got;
        last if $got =~ $last;
    }
    alarm 0;
    return $answer;
}

sub deliver {
    my ($user, $subject) = @_;
    my $lmtp = IO::Socket::INET->new("127.0.0.1:$lmtp_port") or die "connect: $!";
    my @answers = map { ask($lmtp, $_, qr/^\d+ /) } '', 'LHLO test', 'MAIL FROM:<a@test>', "RCPT TO:<$user>", 'DATA',
        "Subject: $subject\r\n\r\nbody of $subject\r\n.", 'QUIT';
    return substr $answers[-2], 0, 3;
}

chmod 0755, $local, $mount->{folder};
$mount->script('mkdir -m 777 mail');
write_bytes("$local/dovecot.conf", <<"END");
base_dir = $local/run
state_dir = $local/state
log_path = $local/log
protocols = imap lmtp
listen = 127.0.0.1
ssl = no
mail_location = maildir:~/Maildir
passdb {
  driver = static
  args = password=test
}
userdb {
  driver = static
  args = uid=65534 gid=65534 home=$root/mail/%n allow_all_users=yes
}
service imap-login {
  inet_listener imap {
    port = $imap_port
  }
}
service lmtp {
  inet_listener lmtp {
    port = $lmtp_port
  }
}
END
my $dovecot = start_session("$local/log", $DOVECOT, '-F', '-c', "$local/dovecot.conf");
my $imap    = wait_until('Dovecot to listen', sub { IO::Socket::INET->new("127.0.0.1:$imap_port") });
my $command = sub { ask($imap, "a $_[0]", qr/^a /) };

is(deliver($_, 'first'), 250, "a mail for $_") for qw(ada bob);
like($command->($_), qr/^a OK/m, $_) for 'LOGIN ada test', 'SELECT INBOX', 'FETCH 1 BODY[]';
for my $crash (1 .. 3) {
    is(deliver('ada', "before $crash"), 250, 'a mail arrives while the client is idle');
    $command->('NOOP');
    $mount->crash;
    like($command->('FETCH 1:* BODY[]'), qr/body of first.*body of before $crash.*^a OK/ms, "crash $crash: the client reads its mailbox");
    is(deliver($_, "after $crash"), 250, "a delivery to $_ succeeds") for qw(bob ada);
    like($command->('NOOP') . $command->('FETCH * BODY[]'), qr/body of after $crash/, 'and the client gets its mail');
}
$command->('LOGOUT');
unlike($mount->log_text, qr/has stopped the mount|lost a lock/, 'the mount has needed no operator');
unlike(read_bytes("$local/log"), qr/Error|Fatal|Panic/, 'Dovecot has seen no error');
diag $mount->log_text, read_bytes("$local/log") unless Test::More->builder->is_passing;

kill 'TERM', $dovecot;
await_exit($dovecot);
wait_until("Dovecot's processes to end", sub { !grep { (readlink($_) // '') =~ /^\Q$root/ } glob '/proc/*/cwd /proc/*/fd/*' });
is($mount->unmount, 0, 'the mount ends normally');
done_testing;
