#!/usr/bin/perl
# Runs those examples of the guides for operators that need no packages, on the cluster of the
# installation guide's `cairn init --dir`. t/deploy/906_three_machines.t runs the others.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path getcwd);
use File::Temp qw(tempdir);
use Cairn::Cluster qw(wait_until free_ports data_root);
use Cairn::Examples;
use Cairn::Pages qw(read_page);
use Cairn::Shell;

my $build = abs_path($ENV{BUILD} // 'build');
my $dir   = tempdir(data_root() . '/cairn-operations-XXXXXX', CLEANUP => 1);
my @ports = free_ports(5);
my $shell = Cairn::Shell->new;
my $owner = $$;

END {
    local $?;
    my @pids = $$ == $owner ? map { read_page($_) =~ /^(\d+)/ } glob "$dir/n?/cairnd.pid" : ();
    kill 'KILL', grep { (eval { read_page("/proc/$_/cmdline") } // '') =~ /\Q$dir\E/ } @pids;
}

# The build under test stands in for the optimized one, which takes minutes.
my $make = "env -u BUILD -u MAKEFLAGS make -C '@{[ getcwd ]}' --old-file=release FROM='$build'";
my %replace = (
    'make release'      => "$make release",
    'sudo make install' => "$make install DESTDIR=$dir/root",
    'cairn init n1'     => 'cairn init n1 --set partitions=4',
    '~/.config/cairn'   => 'n1',
    'sudo cairn restore' => 'cairn restore',
    '/backup/cairn'     => "$dir/backup",
    '--at 41'           => '--at 1',
    'alice.crt'         => 'alice/client.crt',
    map { (":740$_" => ":$ports[$_ - 1]") } 1 .. 3,
);
my @guides = my ($install, $access, $tenants, $sizing, $monitoring, $repair, $nodes) =
    map { Cairn::Examples->new("docs/guides/$_.md", shell => $shell, replace => \%replace) }
    qw(install access tenants sizing monitoring repair nodes);

sub must {
    my ($exit, $output) = $shell->run($_[0]);
    die "$_[0]: $exit\n$output" if $exit;
    return $output;
}

sub soon_prints {
    my ($command, $pattern, $name) = @_;
    my $output;
    eval { wait_until($name, sub { ($output = ($shell->run($command))[1]) =~ $pattern }) };
    like($output, $pattern, $name);
}

# --- Installing

must("cd $dir");
$install->run('make install', check => sub {
    like(must("root/usr/local/bin/$_ --version"), qr/\d\.\d/, "$_ is installed") for qw(cairn cairnd);
});
$install->run('cairn init n1', check => sub { soon_prints('cairn health', qr/^ok: 3 nodes/, 'three nodes run') });
$repair->run('cairn health', repeat => qr/health/, check => sub { like($_[0], qr/^ok: /, 'with no trouble') });

# --- Access

my $alice = 'CAIRN_CLIENT_FILE=$PWD/alice/client.env cairn';
my $token = 'cairn --token-file alice.token';
$access->run('user add alice', check => sub {
    soon_prints('cairn join --dir alice alice.invitation && echo joined', qr/^joined$/m, 'alice can join');
    soon_prints("$alice put alice/a 1",  qr/^\d+$/,      'and write her keys');
    soon_prints("$alice put shared/a 1", qr/ERR_DENIED/, 'but not the shared ones');
});
$shell->run('cairn user add anonymous --read alice/');
$access->run('user remove anonymous', check => sub {
    soon_prints('cairn user show anonymous', qr/there is no user anonymous/, 'anonymous is removed');
});
$access->run('user grant', exit => 1, repeat => qr/user show|get/, check => sub {
    soon_prints("$alice put shared/a 1", qr/^\d+$/,      'the grant applies');
    soon_prints("$alice put alice/a 1",  qr/ERR_DENIED/, 'and so does the revocation');
});
$access->run('user token', check => sub { soon_prints("$token user show", qr/^alice/, 'the token decides') });
$access->run('cert revoke', check => sub {
    soon_prints("$alice --timeout 1s get alice/a", qr/revoked/, 'her certificate is refused');
});
$access->run('user remove', check => sub {
    soon_prints("$token get alice/a", qr/ERR_UNAUTHENTICATED/, 'and then her token');
});
$access->run('--renew', check => sub {
    like(must('openssl verify -CAfile n1/ca.crt -verify_hostname db2 -verify_ip 10.0.0.2 n1/db2.crt'),
        qr/OK/, "the node's certificate has both names");
    must('cp n1/admin.crt n1/client.crt; cp n1/admin.key n1/client.key');
    like(must('cairn user show'), qr/^admin/, "the administrator's certificate works");
});

# --- Tenants and sizes

$tenants->run('quota set', check => sub {
    soon_prints('cairn quota list', qr{^(?=.*bob/)(?=.*10 GiB).*1,?000,?000}m, 'both limits are set');
    soon_prints('cairn --user bob ls bob/ && echo allowed', qr/^allowed$/m, 'for the prefix of bob');
});
must('head -c 9M /dev/urandom >video; cairn put bob/video --file video');
$tenants->run('cairn du', repeat => qr/du/);
must('cairn --user bob watch bob/ >/dev/null 2>&1 &');
soon_prints('cairn clients', qr/ bob /, 'bob is connected');
$tenants->run('cairn top', check => sub {
    like($_[0], qr/^bob .*^ID .*EXPIRES.*^n\d:\d+ +bob /ms, 'both commands show him');
});
must('kill $!; cairn history keep shared/ --for 1d');
$sizing->run('cairn status', check => sub { like($_[0], qr{^n3 .*iB.*shared/}ms, 'stores and rules are shown') });

# --- Repairs. t/cluster/830_recover_references.t has keys that a real recovery has broken.

must("cairn backup $dir/backup; cairn del alice/a; cairn put shared/a newer");
$monitoring->run('backups list', check => sub { like($_[0], qr{\Q$dir\E/backup}, 'the backup is listed') });
$repair->run('--missing', check => sub {
    is(must('cairn mget alice/a shared/a'), "alice/a\t1\nshared/a\tnewer\n", 'only the missing key is restored');
});

my %inodes = map { $_ => (stat)[1] } map { "$dir/n$_/data/store/data.mdb" } 1 .. 3;
$repair->run('cairn compact', check => sub {
    isnt((stat)[1], $inodes{$_}, 'a store has a new file') for sort keys %inodes;
});

# --- More replicas

must('cairn topology pause');
must("cairn invite n$_ --address 127.0.0.1:$ports[$_ - 1] | cairn join --dir n$_") for 4, 5;
soon_prints('cairn topology replicas 5 --dry-run && echo possible', qr/^possible$/m, 'five nodes run');
$nodes->run('replicas 5 --dry-run', check => sub {
    like($_[0], qr/^n5: 0 partitions, .*; then 4,/m, 'the preview gives a new node every partition');
    like(must('cairn topology show'), qr/\b3 replicas/, 'and changes nothing');
});
$nodes->run('topology replicas', check => sub {
    soon_prints('cairn health', qr/can lose any 2 nodes/, 'the cluster survives two failures');
});

$_->done for @guides;
done_testing;
