#!/usr/bin/perl
# Shows that an imported directory equals its source when it is read through a mount, also if the
# import was cut and repeated, or made by a user with a grant on one prefix. What does not fit is
# listed beforehand and named again by the import, and a dropped ACL gives nobody more access.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Fcntl qw(LOCK_EX);
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::FileShim qw(start_held);
use Cairn::Mount qw(read_bytes write_bytes names);
use Cairn::Tenants;
use Cairn::Short qw(try_cairn);

plan skip_all => 'needs /dev/fuse and root' unless -e '/dev/fuse' && $> == 0;

my $work    = tempdir(CLEANUP => 1);
my $cluster = Cairn::Cluster->new(standalone => 1, timeout => '60s', args => [qw(--partitions 4 --value-bytes 32MiB)]);
my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=60s');
chmod 0755, $work;

sub must_run {
    my ($exit, $out, $err) = run_command([@_], timeout => 120);
    return $exit eq '0' ? $out : die "@_: $exit $err";
}
sub make_tree { must_run('sh', '-ec', "mkdir -p $work/$_[0]; cd $work/$_[0]; $_[1]"); return "$work/$_[0]" }
sub state_of  { return [ split /\n/, must_run(qw(python3 t/lib/tree_state.py), $_[0]) ] }
sub version   { return decode_json((try_cairn(qw(get --meta -o json), $_[0]))[1])->{version} }
sub kinds     { return join ' ', sort map { s/\Q$work\E\/\w+\///r =~ s/(\w)\1{9,}/$1…/gr =~ s/:? ?\t|: /=/r } @_ }

# --- All that a file system can hold
my $source = make_tree('source', <<'END');
mkdir -p empty a/b/c private/inner shared 'with space' %2E
echo text >a/b/c/file; : >nothing; echo run >a/tool; echo secret >private/inner/key
for name in 'a/b.txt' '100%25' '%252E' '%2E/in' 'a%00b' '-dash' "$(printf 'new\nline')" "$(printf 'caf\351')" \
    "$(printf %0255d 0)"; do echo "$name" >"./$name"; done
head -c 9500000 /dev/urandom >large; head -c 9000000 /dev/urandom >linked-large; head -c 5000000 /dev/urandom >medium
truncate -s 20M sparse; echo end >>sparse
ln -s a/b/c/file link; ln -s /no/where dangling; ln -s .. a/up; mkfifo fifo; mknod null c 1 3
ln a/tool shared/tool; ln a/tool tool; ln linked-large a/linked-large; ln medium a/medium; ln dangling a/dangling; ln fifo a/fifo
for name in . a/tool a/b/c/file empty large linked-large; do setfattr -n user.colour -v "of $name" "$name"; done
setfattr -n user.bytes -v 0x00ff large; setfattr -n user.empty nothing
chown -h 1234:5678 . link a/b/c/file a/tool private large; chown 4000000000:0 nothing
chmod 4751 a/tool; chmod 700 private; chmod 3775 shared; chmod 0 nothing; chmod 555 a/b
touch -d @0 nothing; touch -d '1960-01-01 00:00:00.25' a/b/c/file; touch -h -d '2001-02-03 04:05:06.789' link empty . large
END
my $wanted = state_of($source);
my ($exit, $out, $err) = try_cairn(qw(import --check --prefix app), $source);
is("$exit $out" . (try_cairn('ls'))[1], '0 ', '--check finds nothing, and stores nothing') or diag $err;
like($err, qr/would store ${\ scalar @$wanted} keys/, '... and counts the names');
is(join(' ', try_cairn(qw(import --prefix app), $source)), '0 ' . @$wanted . "\n ", 'the import stores as many');
is_deeply(state_of($mount->path('app')), $wanted, 'the mount shows the source');

# --- Again, after the source has changed
my $version = version('app/large');
make_tree('source', <<'END');
cp -p sparse ../times; printf X | dd of=sparse conv=notrunc status=none; touch -r ../times sparse
setfattr -x user.colour a/b/c/file; rm link tool; echo file >link; echo alone >tool; ln nothing a/nothing
END
$wanted = state_of($source);
is((try_cairn(qw(import --prefix app/), "$source/"))[0], 0, 'a second import');
is_deeply(state_of($mount->path('app')), $wanted, '... brings all changes, also one that keeps size and time');
is(version('app/large'), $version, '... and does not store an equal large file again');

# --- Cut and repeated
for my $case ([ KILL => 'signal 9', 'large' ], [ INT => 1, 'linked-large' ]) {
    my ($signal, $result, $file) = @$case;
    my $import = start_held($cluster, "$source/*$file", 3e6, qw(import --prefix cut), $source);
    $import->signal($signal);
    is($import->stop('CONT'), $result, "SIG$signal cuts an import");
    like($import->output, qr/interrupted.*safe to repeat/s, '... which says so') if $signal eq 'INT';
}
is((try_cairn(qw(import --prefix cut), $source))[0], 0, 'it is repeated');
is_deeply(state_of($mount->path('cut')), $wanted, '... and equals the source');
is((try_cairn('check'))[0], 0, '... with sound links');

my $private = make_tree('hidden', 'mkdir -m 700 in; head -c 100000 /dev/zero >in/file');
my $import  = start_held($cluster, "$private/in/file", 1, qw(import --prefix hidden), $private);
is((stat $mount->path('hidden/in'))[2], 040700, 'a directory is private before its first file is read');
is($import->stop('CONT'), 0, '... and the import goes on');

my $busy = make_tree('busy', 'head -c 9000000 /dev/urandom >log; echo 1 >other');
$import = start_held($cluster, "$busy/log", 3e6, qw(import --prefix busy), $busy);
make_tree('busy', 'printf X | dd of=log conv=notrunc status=none');
is($import->stop('CONT'), 1, 'a file that is written meanwhile fails the import');
like($import->output, qr{changed: \S+/log: }, '... which names it');
is(join(' ', names($mount->path('busy'))), 'other', '... and stores no mixture');

# --- What does not fit. The ACL is that of `chmod 600; setfacl -m u:1000:rw`.
my $odd = make_tree('odd', <<'END');
long=$(printf %0250d 0); mkdir -p $long/$long .cairn-snap; echo >$long/$long/abcde; echo >$long/$long/abcdef
echo >%V; echo >%E; echo >a%+; echo >.cairn-snap/file; truncate -s 33554433 huge; echo >acl; echo >trusted
setfattr -n system.posix_acl_access -v 0x0200000001000600ffffffff02000600e803000004000000ffffffff10000600ffffffff20000000ffffffff acl
setfattr -n trusted.a -v 1 trusted; setfattr -n user.kept -v 1 trusted
END
my $misfits = 'acl=acl attribute=trusted long-path=0…/0…/abcdef reserved=%E reserved=%V reserved=.cairn-snap/ reserved=a%+ too-large=huge';
($exit, $out) = try_cairn(qw(import --check --prefix odd), $odd);
is("$exit " . kinds($out =~ /^(\S+\t\S+)\t/mg), "1 $misfits", '--check lists the misfits');
($exit, undef, $err) = try_cairn(qw(import --prefix odd), $odd);
is("$exit " . kinds($err =~ /^cairn: (\S+: \S+): /mg), "1 $misfits", 'the import names the same ones, and fails');
is(join(' ', names($mount->path('odd'))), '0' x 250 . ' acl trusted', '... after storing the rest');
is(sprintf('%o %o', map { (stat "$_/acl")[2] & 0777 } $odd, $mount->path('odd')), '660 600', 'the group does not gain what the ACL gave a user');
is((try_cairn(qw(import --prefix odd --accept), 'acl,reserved', qw(--accept attribute --exclude hu* --exclude /0*/*/*f), $odd))[0], 0, '--accept and --exclude');
my $top = make_tree('top', 'mkdir .cairn-links; echo >.cairn-links/1; echo 1 >at-the-top');
like(join(' ', (try_cairn('import', $top))[0, 2]), qr{^1 cairn: reserved: \S+/\.cairn-links/: }, 'without a prefix, internal keys are reserved');
is(read_bytes($mount->path('at-the-top')), "1\n", '... and the rest goes to the top');

my $locked = make_tree('locked', "mkdir -m 700 closed; echo >mine; chmod 600 mine; echo >open; cp ${\ bin('cairn')} ..");
($exit, undef, $err) = run_command([ qw(setpriv --reuid 65534 --regid 65534 --clear-groups), "$work/cairn",
    qw(--timeout 60s --endpoints), $cluster->endpoints, qw(import --prefix locked), $locked ]);
is("$exit " . kinds($err =~ /^cairn: (\S+: \S+): /mg), '1 unreadable=closed/ unreadable=mine', 'what the user cannot read is named');

# --- What the cluster has already
my $moved = make_tree('moved', 'mkdir was-directory gone; echo >was-directory/in; echo >was-file; echo >gone/in');
try_cairn(qw(import --prefix moved), $moved);
make_tree('moved', 'rm -r was-* gone; mkdir was-file; echo >was-file/in; echo >was-directory');
($exit, undef, $err) = try_cairn(qw(import --prefix moved), $moved);
is("$exit " . kinds($err =~ /^cairn: ((?!warning)\S+: \S+): /mg), '1 conflict=was-directory conflict=was-file/', 'a name does not become both file and directory');
is(join(' ', $err =~ /warning: (\S+) is in the cluster but not/g), 'moved/gone/', 'a name that the source has lost gets a warning');
is((try_cairn(qw(import --prefix moved/was-file), $moved))[0], 4, 'the prefix cannot be a file');
like(join(' ', (try_cairn(qw(import --prefix app/a/copy), $mount->path('app')))[0, 2]), qr/^2 .*into itself/, 'a tree is not imported into itself');
is((try_cairn(qw(import --prefix), $_, $moved))[0], 2, 'a path as the prefix is refused') for $mount->path('new'), './new';
my $brick = make_tree('brick', 'mkdir -p .glusterfs/00/00');
like(join(' ', (try_cairn('import', $brick))[0, 2]), qr/^2 .*GlusterFS brick/, 'so is a brick');
$mount->unmount;

# --- A user with one prefix, and a quota
my $site = Cairn::Tenants->new(standalone => 1, args => [qw(--partitions 4)]);
($exit, undef, $err) = $site->as('alice', qw(import --prefix alice/app), $source);
is("$exit $err", '0 ', 'a user imports into her prefix');
is(($site->as('alice', qw(import --prefix alice/app), $source))[0], 0, '... twice');
my $hers = Cairn::Mount->new(source => $site->cluster->endpoints . '/alice/app', options => 'timeout=60s,credentials=' . $site->token_file('alice'));
is_deeply(state_of($hers->root), $wanted, '... and her mount shows the source');
open my $held, '<', $hers->path('a/tool') or die "open: $!";
flock $held, LOCK_EX or die "flock: $!";
like(join(' ', ($site->as('alice', qw(import --prefix alice/app), $source))[0, 2]), qr/^4 .*tool: it is locked/s, '... and she cannot replace a locked hard link');
close $held;
$site->must('root', qw(user grant alice --read bob/));
wait_until('the grant', sub { ($site->as('alice', qw(ls bob/)))[0] eq '0' });
like(join(' ', ($site->as('alice', qw(import --check --prefix bob/app), $source))[0, 1]), qr/^1 denied\t/, '--check knows the grants');
$site->must('root', qw(quota set bob/ --bytes 1MiB));
like(join(' ', ($site->as('bob', qw(import --check --prefix bob/app), $source))[0, 1]), qr{^1 space\tbob/\t}, '... and the quota');
done_testing;
