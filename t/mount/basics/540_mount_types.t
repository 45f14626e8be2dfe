#!/usr/bin/perl
# Shows symbolic links, FIFOs, sockets and devices on two mounts of one cluster. They are created,
# followed, renamed and replaced. The test also checks how the command line, SQL and `cairn sync`
# show them, and what happens when another host replaces a file that is being written with a link.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl;
use File::Temp qw(tempdir);
use IO::Socket::UNIX;
use JSON::PP;
use POSIX ();
use Cairn::Cluster qw(run_command);
use Cairn::Mount qw(read_bytes write_bytes error_of);
use Cairn::Postgres;

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my @mounts = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
my ($m, $n) = map { $_->root } @mounts;

sub cairn { my ($exit, $out, $err) = $cluster->cairn(@_); return $exit eq '0' ? $out : "exit $exit $err"; }
sub sh { my ($exit, $out, $err) = run_command(['sh', '-c', "cd $m && $_[0]"]); return $out . $err . ($exit eq '0' ? '' : "exit $exit"); }

# --- Symbolic links
write_bytes("$m/file", "content\n");
is(sh('mkdir d && echo deep >d/x && ln -s file s && ln -s d sd && ln -s nowhere dangling && ln -s ../file d/up'), '', 'ln -s');
is(join(' ', map { readlink "$n/$_" } qw(s sd dangling d/up)), 'file d nowhere ../file', 'another host reads their targets');
is(read_bytes("$n/s") . read_bytes("$n/sd/x") . read_bytes("$n/d/up"), "content\ndeep\ncontent\n", 'and follows them');
is(error_of(sub { open my $f, '<', "$n/dangling" }), 'ENOENT', 'one that leads nowhere');
is((lstat "$n/s")[7], 4, 'its size is that of the target');
is(error_of(sub { symlink 'x', "$n/s" }), 'EEXIST', 'a name is given once');
is(sh('ln -sfn file sd && readlink sd && mv s s2 && readlink s2 && cat s2'), "file\nfile\ncontent\n", 'replaced, renamed');
is(sh('echo more >>s2 && cat file'), "content\nmore\n", 'written through');
is(sh('mv d e && cat e/up'), "content\nmore\n", 'renamed with its folder');
is(sh('touch -h -d 2001-02-03 s2 && chown -h 7:8 s2 && stat -c "%F %u:%g %y" s2'), "symbolic link 7:8 2001-02-03 00:00:00.000000000 +0000\n", 'time and owner are its own');
is(sh('rm s2 && cat file'), "content\nmore\n", 'removed alone');
my $long = 'x' x 4095;
is(sh("ln -s $long long && readlink long"), "$long\n", 'as long a target as there can be');
is(sh('ls -F | tr "\n" " "'), 'dangling@ e/ file long@ sd@ ', 'a listing knows them');

# --- FIFOs, sockets and devices
is(sh('mkfifo -m 600 p && mknod null c 1 3 && mknod disk b 259 1048575 && (echo through >p & cat p)'), "through\n", 'a fifo joins two programs of a host');
is(join(' ', map { sprintf '%o:%d', (lstat "$n/$_")[2, 6] } qw(p null)), '10600:0 20644:259', 'types and devices as another host sees them');
is(sh('stat -c %t:%T disk'), "103:fffff\n", 'large numbers, too');
is(sh('chmod 640 p && stat -c "%F %a" p && ls -l null | cut -c 1-11'), "fifo 640\ncrw-r--r-- \n", 'chmod keeps the type');
is(sh("stat -c %T null && rm $n/null && mknod $n/null c 1 5 && stat -c %T null"), "3\n5\n", 'another host replaces a device');
is(cairn('put', 'null', '1:7') && sh('stat -c %T null'), "7\n", 'or changes its value');
my $server = IO::Socket::UNIX->new(Local => "$m/socket", Listen => 1) or diag $!;
ok(IO::Socket::UNIX->new(Peer => "$m/socket"), 'a socket');
is(sh('rm p null disk socket; ls'), "dangling\ne\nfile\nlong\nsd\n", 'removed');

# --- A name changes its type while the file is open
sysopen my $writer, "$m/file", O_WRONLY | O_APPEND or die;
sysopen my $fresh, "$m/fresh", O_WRONLY | O_CREAT or die;
syswrite $fresh, "lost\n";
unlink "$n/file";
symlink 'e/x', "$n/file" or diag $!;
symlink 'e/x', "$n/fresh" or diag $!;
syswrite $writer, "late\n";
ok(!(close $writer) | !(close $fresh), 'who writes to a file in whose place another host puts a link is told');
is(join(' ', map { readlink("$m/$_") // $! } qw(file fresh)), 'e/x e/x', 'the link stays what it is');
is(read_bytes("$m/file"), "deep\n", 'and is followed');
is(sh('rm file && echo again >file && cat file'), "again\n", 'a file in its place');
is(read_bytes("$n/file"), "again\n", 'is one everywhere');

# --- Other interfaces
is(cairn('get', 'sd'), 'file', "a link's value is its target");
like(cairn('get', '--meta', 'sd'), qr/^mode +0777\n.*^type +symlink\n.*^target +file$/ms, 'get --meta names type and target');
my ($listed) = grep { ($_->{key} // '') eq 'sd' } map { decode_json($_) } split /\n/, cairn('-o', 'jsonl', 'ls', '-l');
is("$listed->{type} $listed->{target}", 'symlink file', 'so does ls -l as JSON');
like(cairn('ls', '-l'), qr/ sd -> file$/m, 'and for people');
unlike(cairn('ls', '-l', 'file'), qr/->/, 'files are shown as ever');

my $folder = tempdir(CLEANUP => 1);
is(sh('mkdir t t/in && echo v >t/in/f && ln -s in/f t/a && ln -s ../a t/in/b && ln -s /etc/passwd t/c && ln -s ../../x t/in/g && ln -s in/../.. t/h && mkfifo t/p'), '', 'a tree');
my ($exit, undef, $said) = $cluster->cairn('sync', '--once', 't', "$folder/t");
is($exit, 0, 'sync mirrors it');
is(join(' ', map { substr($_, length "$folder/t/") . '=' . (readlink($_) // "file") } glob "$folder/t/* $folder/t/in/*"), 'a=in/f in=file in/b=../a in/f=file', 'with links, unless they lead out');
is(() = $said =~ /points outside/g, 3, 'and names those');
is(read_bytes("$folder/t/in/b"), "v\n", 'which work there');

SKIP: {
    my $postgres = eval { Cairn::Postgres->new(endpoints => $cluster->endpoints) } or skip "no PostgreSQL: $@", 1;
    my ($code, $text, $problem) = $postgres->run(<<'SQL');
CREATE FOREIGN TABLE typed (key text COLLATE "C", value text, type text) SERVER cairn;
SELECT key, type, value FROM typed WHERE key IN ('sd', 'e/x', 't/p') ORDER BY key;
SQL
    is($text . $problem, "e/x|file|deep\n\nsd|symlink|file\nt/p|fifo|\n", 'SQL shows types and targets');
}

done_testing;
