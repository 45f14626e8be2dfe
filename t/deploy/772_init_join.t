#!/usr/bin/perl
# Forms a cluster with `cairn init`, `invite` and `join`, with --dir and so without systemd. Each
# refusal must name its cause, and must leave the directories and the cluster as they were.
# 906_three_machines.t tests the same commands with the packages' service.
#
# Tier: slow, sanitized
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use Encode qw(encode);
use File::Find qw(find);
use File::Path qw(remove_tree);
use File::Temp qw(tempdir);
use IO::Socket::INET;
use JSON::PP qw(decode_json);
use POSIX ();
use Cairn::Cluster qw(run_command wait_until free_ports bin data_root);
use Cairn::Pages qw(read_page);

my $dir     = tempdir(data_root() . '/cairn-init-XXXXXX', CLEANUP => 1);
my @ports   = free_ports(4);
my %address = map { ("n$_" => "127.0.0.$_:$ports[$_ - 1]") } 1 .. 4;
my $printed = '';    # all messages, for the search for secrets
my @tokens;
my $owner = $$;

sub pid_of { return -e "$dir/$_[0]/cairnd.pid" ? read_page("$dir/$_[0]/cairnd.pid") =~ /^(\d+)/ : () }
sub runs   { return (eval { read_page("/proc/$_[0]/cmdline") } // '') =~ /\Q$dir\E/ }

sub take_address { return IO::Socket::INET->new(LocalAddr => $address{ $_[0] }, Listen => 1, ReuseAddr => 1) }

# /proc can show a process as ended while the kernel still holds its sockets.
sub stop {
    for my $name (@_) {
        my ($pid) = grep { runs($_) } pid_of($name) or next;
        kill 'KILL', $pid;
        Cairn::Cluster::await_child($pid, 60);
        wait_until("$name to free its address", sub { !$address{$name} || take_address($name) }, 90);
    }
}
END { local $?; stop(map { s{.*/}{}r } glob "$dir/*") if $$ == $owner }

sub write_file {
    my ($path, $text) = @_;
    open my $file, '>:raw', $path or die "$path: $!";
    print $file $text;
}

sub cairn {
    my %options = ref $_[0] ? %{ +shift } : ();
    my ($exit, $out, $err) = run_command([@{ $options{env} // [] }, bin('cairn'), qw(--timeout 20s), @_],
        input => $options{input}, timeout => 200);
    $printed .= $err . ($_[0] eq 'invite' ? '' : $out);
    return wantarray ? ($exit, $out, $err) : $out;
}

sub admin { local $ENV{CAIRN_CLIENT_FILE} = "$dir/n1/client.env"; return cairn(@_) }

sub members { return join ' ', sort map { $_->{name} } @{ decode_json(scalar admin(qw(status -o json)))->{members} } }

# Returns the token, and its fingerprint in list context.
sub invite {
    my ($exit, $token, $err) = cairn('invite', '--dir', "$dir/n1", @_);
    die "invite @_: $err" if $exit ne '0';
    push @tokens, $token;
    return wantarray ? ($token, $err =~ /^cairn cert revoke --cluster \w{8} (\w{64})$/m) : $token;
}

sub invite_node { return invite($_[0], '--address', $address{ $_[0] }) }
sub join_as     { my ($name, $token, @more) = @_; return cairn({ input => $token }, 'join', '--dir', "$dir/$name", @more) }

# All files but those that a running node changes.
sub files {
    my @files;
    my $wanted = sub {
        $File::Find::prune = m{/data$} && -e "$_/log";
        push @files, -f && !/\.log$/ ? "$_: " . unpack '%32C*', read_page($_) : $_;
    };
    find({ no_chdir => 1, wanted => $wanted }, $dir);
    return join "\n", sort @files;
}

sub is_refused {
    my ($what, $message, $code) = @_;
    my $before = files();
    my ($exit, $out, $err) = $code->();
    ok($exit =~ /^[1-7]$/ && $out eq '' && $err =~ $message, "refused: $what") or diag "$exit: $out$err";
    is(files(), $before, 'and no file has changed');
}

# Starts a command in the background, and returns its pid.
sub spawn {
    my $pid = fork // die "fork: $!";
    return $pid if $pid;
    open STDOUT, '>',  '/dev/null' or POSIX::_exit(126);
    open STDERR, '>&', \*STDOUT    or POSIX::_exit(126);
    exec bin('cairn'), @_ or POSIX::_exit(127);
}

# --- init

my @init = (qw(init n1 --dir), "$dir/n1", '--address', $address{n1}, qw(--set partitions=16));
is_refused('a name that is a path', qr/cannot be a node's name/, sub { cairn(qw(init ../x --dir), "$dir/n1") });
is_refused('a wildcard address', qr/other machines can connect/, sub { cairn(@init, qw(--address 0.0.0.0)) });
is_refused('standalone', qr/cannot change standalone/, sub { cairn(@init, qw(--set standalone=yes)) });
is_refused('an unknown option', qr/did not start: .*zome/, sub { cairn(@init, qw(--set zome=a)) });
{
    my $taken = take_address('n1') or die "n1: $!";
    is_refused('a port in use', qr/cannot listen on \Q$address{n1}\E: Address already/, sub { cairn(@init) });
}
mkdir "$dir/$_" for qw(used used/data);
write_file("$dir/used/data/precious", 'x');
is_refused('existing data', qr/used\/data is not empty/, sub { cairn(@init, '--dir', "$dir/used") });

# A killed command is continued. A client's variable must not reach the node.
my $pid = spawn(@init);
wait_until('the first start', sub { -e "$dir/n1/data/identity" });
kill 'KILL', $pid;
waitpid $pid, 0;
my ($exit, $out, $err) = cairn({ env => ['env', 'CAIRN_TLS_CERT=/absent'] }, @init);
is($exit, 0, 'init succeeds after one that was killed') or BAIL_OUT($err);
is(admin(qw(user list)), "admin (no token)\n  administrator\n", 'the administrator is the only user');
unlike(read_page("$dir/n1/cairnd.conf"), qr/standalone/, 'the configuration cannot form a second cluster');
is(admin(qw(put a 1)) =~ /^\d+$/ && admin(qw(get a)), '1', 'the client file suffices');

my $before = files();
like(scalar cairn(qw(init --dir), "$dir/n1"), qr/^n1 is already set up/, 'init can be repeated');
is(files(), $before, 'which changes nothing');
is_refused('init with another name', qr/already set up for the node n1/, sub { cairn(qw(init other --dir), "$dir/n1") });
is_refused('init with another option', qr/another value of zone/, sub { cairn(@init, qw(--set zone=b)) });
is_refused('init with --http', qr/already set up without --http/, sub { cairn(@init, '--http') });
stop('n1');
cairn(@init);
is(admin(qw(get a)), '1', 'a repetition starts a stopped node');

# --- Tokens that must not work

is_refused('an address twice', qr/n1 already has the address/,
    sub { cairn(qw(invite n2 --dir), "$dir/n1", '--address', $address{n1}) });
is_refused('an unknown user', qr/there is no user bob/, sub { cairn(qw(invite --client bob --dir), "$dir/n1") });

my $token = invite_node('n2');
is_refused('no token', qr/input has no token/, sub { join_as('n2', '') });
is_refused("a token cut to $_", qr/cut short/, sub { join_as('n2', substr $token, 0, $_) }) for 15, 1000, length($token) - 2;
is_refused('a changed token', qr/is damaged/, sub { join_as('n2', $token =~ s/^(.{900})(.)/$1 . ($2 eq 'A' ? 'B' : 'A')/er) });
is_refused('two tokens', qr/several tokens/, sub { join_as('n2', $token x 2) });
is_refused('a token in an argument', qr/other users can see/, sub { join_as('n2', '', $token) });

my ($revoked, $fingerprint) = invite_node('n2');
admin(qw(cert revoke), $fingerprint);
is_refused('a revoked token', qr/token has been revoked/, sub { join_as('n2', $revoked, qw(--timeout 3s)) });

my $shim = abs_path($ENV{BUILD} // 'build') . '/t/shim.so';
for my $case ([600, qr/clock is \d+ s ahead of/], [-600, qr/clock is \d+ s behind/], [-86400, qr/before the token was made/]) {
    write_file("$dir/clock", pack 'q8', $case->[0] * 1e6);
    my $asan = "ASAN_OPTIONS=" . ($ENV{ASAN_OPTIONS} // '') . ':verify_asan_link_order=0';
    my %how  = (input => $token, env => ['env', $asan, "LD_PRELOAD=$shim", "CAIRN_SHIM=$dir/clock"]);
    is_refused("a clock that is off by $case->[0] s", $case->[1], sub { cairn(\%how, qw(join --dir), "$dir/n2") });
}
is_refused('a node that the cluster cannot reach', qr/cannot reach this node/,
    sub { join_as('n2', $token, '--set', "listen=$address{n4}") });
is_refused('other replicas', qr/cluster has 3, and a joining node cannot/, sub { join_as('n2', $token, qw(--set replicas=5)) });
is_refused('other partitions', qr/cluster has 16, and a joining node cannot/, sub { join_as('n2', $token, qw(--set partitions=8)) });
is(members(), 'n1', 'none of these has become a member');

# --- join

my $mailed = encode('UTF-16', "Here it is:\r\n" . ($token =~ s/(.{70})/$1\r\n/gr) . "Regards\r\n");
($exit, $out, $err) = join_as('n2', $mailed, qw(--set zone=b --set replicas=3 --set partitions=16));
like($out, qr/^n2 has joined.*failure of either one/s, 'a token survives mail, and two nodes get a warning') or diag $err;
is_refused("a node's token in a second place", qr/already has a node n2/, sub { join_as('second', $token) });
$token = invite_node('n3');
is_refused("another node's token", qr/already set up for the node n2/, sub { join_as('n2', $token) });

# An interrupted join keeps the node's id. While n2 is stopped, the cluster cannot admit it.
write_file("$dir/token", $token);
kill 'STOP', pid_of('n2');
$pid = spawn(qw(join --timeout 20s --dir), "$dir/n3", "$dir/token");
wait_until('the first start', sub { -e "$dir/n3/data/admin-token" }, 90);
is_refused('two commands at once', qr/another `cairn init` or `cairn join`/, sub { join_as('n3', $token) });
kill 'TERM', $pid;
waitpid $pid, 0;
ok($? >> 8 && -e "$dir/n3/data/identity" && !pid_of('n3'), 'an interrupted join stops the node, and keeps its id');
kill 'CONT', pid_of('n2');
($exit, $out, $err) = cairn(qw(join -o json --dir), "$dir/n3", "$dir/token");
is_deeply(eval { decode_json($out) },
    { node => 'n3', address => $address{n3}, nodes => 3, joined => JSON::PP::true, has_replicas => JSON::PP::true },
    'a repetition finishes it') or diag $err;
like($err, qr/token stays valid.*delete/, 'and says to delete the token');

sub denials { return join ' ', map { read_page("$dir/$_/cairnd.log") =~ /event=denied user="(\w*)"/g } qw(n1 n2) }
is(denials(), '', 'no join has logged a denial');
cairn(qw(cert node stranger 127.0.0.9 --dir), "$dir/n1");
admin('--tls-cert', "$dir/n1/stranger.crt", '--tls-key', "$dir/n1/stranger.key", '--endpoints', $address{n1}, 'status');
ok(wait_until('a denial', sub { denials() =~ /^stranger/ }), 'another command with such a certificate does');

stop('n3');
{
    my $taken = take_address('n3') or die "n3: $!";
    like((join_as('n3', $token))[2], qr/did not start.*n3 is a member/s, 'a failure after the admission says so');
}
is((join_as('n3', $token))[0], 0, 'and can be repeated');

rename "$dir/n3/cairnd.pid", "$dir/n3/hidden.pid" or die "rename: $!";
is((join_as('n3', $token))[0], 0, 'a node that runs without a pid file is not started twice');
rename "$dir/n3/hidden.pid", "$dir/n3/cairnd.pid" or die "rename: $!";

stop('n1');
is(admin(qw(get a)), '1', "the cluster and the administrator's client file outlive the first node");
cairn(@init);

my $old_key = read_page("$dir/n2/node.key");
write_file("$dir/old.crt", read_page("$dir/n2/node.crt"));
like(scalar join_as('n2', scalar invite('n2')), qr/^n2 is already a member/, 'a member can be invited again');
isnt(read_page("$dir/n2/node.key"), $old_key, 'which renews its certificate');

# The page's cure for a leaked token. The node takes up to five seconds to use its new key.
wait_until('the revocation of the old key', sub { (admin(qw(cert revoke), "$dir/old.crt"))[0] eq '0' }, 90);

# --- A lost disk

wait_until('a healthy cluster', sub { (admin('health'))[0] eq '0' }, 90);
is_refused("a removal with the node's own certificate", qr/with its own certificate/,
    sub { cairn({ env => ['env', "CAIRN_CLIENT_FILE=$dir/n2/client.env"] }, qw(node remove n2)) });
stop('n2');
remove_tree("$dir/n2/data");
$token = invite('n2');
is_refused('a member without its data', qr/cairn node remove --cluster \w{8} n2/, sub { join_as('n2', $token) });
is((admin(qw(node remove n2)))[0], 0, 'it is removed');
like(scalar join_as('n2', scalar invite_node('n2')), qr/^n2 has joined/, 'and joins again');
like(read_page("$dir/n2/cairnd.conf"), qr/^zone = b$/m, 'with its earlier options');
unlike(read_page("$dir/n2/cairnd.conf"), qr/^http/m, 'and without an HTTP port');

# --- Clients

admin(qw(user add app --read app/ --write app/ --no-token));
$token = invite(qw(--client app));
is((join_as('app', $token))[0], 0, "a client joins$_") for '', ' twice';
{
    local $ENV{CAIRN_CLIENT_FILE} = "$dir/app/client.env";
    is((cairn(qw(put app/x 1)))[0], 0, 'it writes its keys');
    like((cairn(qw(get a)))[2], qr/ERR_DENIED/, 'and no others');
    is_refused('invite without the CA', qr/needs the CA/, sub { cairn(qw(invite --client app)) });
}
is_refused("a client over a node's file", qr/already has the client file/, sub { join_as('n2', $token) });
is_refused("a client over the administrator's", qr/client file of the user admin/, sub { join_as('n1', $token) });
admin(qw(user remove app));
is_refused('a removed user', qr/no user app any more/, sub { join_as('app2', $token) });

run_command(['sh', '-c', 'umask 022; "$0" invite --client admin --dir "$1/n1" >"$1/saved"', bin('cairn'), $dir]);
is((stat "$dir/saved")[2] & 0777, 0600, 'a file that receives a token becomes private');

# --- Secrets

my @keys = glob "$dir/*/*.key";
is(join(' ', grep { (stat)[2] & 077 } @keys), '', 'only their owner can read the keys');
my $public = join '', $printed, map { read_page($_) } glob("$dir/*/*.{log,conf,env}"),
    map { ("/proc/$_/cmdline", "/proc/$_/environ") } map { pid_of("n$_") } 1 .. 3;
my @secrets = ((map { (split /\n/, read_page($_))[2] } @keys), map { substr $_, -200, 40 } @tokens);
is(scalar(grep { index($public, $_) >= 0 } @secrets), 0, 'no message, log or process shows a key or a token');

done_testing;
