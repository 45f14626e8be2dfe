#!/usr/bin/perl
# Shows that a mount keeps what `write` has accepted: through an outage that outlasts its timeout,
# and while a quota refuses it. A late store yields to other hosts, and what cannot be stored is
# saved. Only the first host's link is cut, so that a second one can go on working.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl qw(O_APPEND O_CREAT O_EXCL O_TRUNC O_WRONLY);
use POSIX qw(EDQUOT strerror);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(error_of read_bytes write_bytes xattr);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $EDQUOT  = strerror(EDQUOT);
my $cluster = Cairn::Cluster->new(nodes => 1, delay => 0, args => [qw(--partitions 16)]);
my $other   = Cairn::Mount->new(source => $cluster->endpoints, options => 'noac,timeout=60s');

sub mount {
    my ($options, @more) = @_;
    return Cairn::Mount->new(source => $cluster->endpoints, launcher => $cluster->host_launcher(1), options => $options, @more);
}

sub cut  { return $cluster->host_link(1, is_cut => 1) }
sub heal { return $cluster->host_link(1) }

sub put {
    my ($name, $bytes) = @_;
    write_bytes($other->path($name), $bytes) eq '1' or die "cannot write $name";
    return;
}

# The short timeout is meant for the outage, so this tries again on a slow machine.
sub open_and_write {
    my ($mount, $name, $flags, $bytes) = @_;
    my $file;
    wait_until("$name to open", sub { sysopen $file, $mount->path($name), O_WRONLY | $flags });
    syswrite($file, $bytes) == length $bytes or die "write: $!";
    return $file;
}

sub is_stored {
    my ($name, $bytes, $title) = @_;
    my $has_waited = eval { wait_until($name, sub { read_bytes($other->path($name)) eq $bytes }) };
    return ok($has_waited, $title) || diag $@;
}

sub saved {
    my ($mount, $name, $reason) = @_;
    my $line = qr/changes saved path=\Q$name\E reason=$reason file=(\S+)$/m;
    my $file = eval { wait_until("$name to be saved", sub { ($mount->log_text =~ $line)[0] }) };
    return defined $file ? read_bytes($file) : $@;
}

subtest 'an outage' => sub {
    my $mount = mount('soft,timeout=1s');
    put($_, 'old') for qw(rewritten raced removed log);
    my %files = map { $_ => open_and_write($mount, $_, O_TRUNC, 'mine') } qw(rewritten raced removed);
    $files{log} = open_and_write($mount, 'log', O_APPEND, '');
    $files{new} = open_and_write($mount, 'new', O_CREAT | O_TRUNC, 'mine');
    put('linked', 'old');
    link $other->path('linked'), $other->path('alias') or die "link: $!";
    my @odd = map { open_and_write($mount, $_, O_CREAT | O_TRUNC, 'mine') } 'linked', "two\nlines";
    cut();
    close $_ for @odd;
    like($mount->log_text, qr/not stored yet path=linked error=/, 'the log names a file with hard links');
    like($mount->log_text, qr/not stored yet path=two\\0012lines error=/, 'and escapes a newline');
    syswrite $files{log}, ';mine' or die "write: $!";
    is(error_of(sub { close $files{$_} }), 'EIO', "the close of '$_' fails") for sort keys %files;
    is(read_bytes($mount->path('new')), 'mine', 'this host reads the new file');
    is(-s $mount->path('new'), 4, 'and sees its size');
    is(error_of(sub { rename $mount->path('new'), $mount->path('done') }), 'EIO', 'but cannot rename it');

    put('raced', 'theirs');
    unlink $other->path('removed') or die "unlink: $!";
    write_bytes($other->path('log'), ';theirs', O_WRONLY | O_APPEND) eq '1' or die 'cannot append';
    heal();
    is_stored($_, 'mine', "'$_' is stored afterwards") for qw(rewritten new);
    is_stored('log', 'old;theirs;mine', 'an append follows those of other hosts');
    is(saved($mount, $_, 'conflict'), 'mine', "'$_' is saved") for qw(raced removed);
    is(read_bytes($other->path('raced')), 'theirs', 'a later write stays');
    ok(!-e $other->path('removed'), 'and so does a removal');
    is($mount->unmount, 0, 'umount');
};

subtest '-o stale' => sub {
    my $three = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
    my $mount = Cairn::Mount->new(source => $three->endpoints, options => 'stale,timeout=2s');
    wait_until('a log', sub { write_bytes($mount->path('log'), 'old') eq '1' });
    $three->wait_caught_up(1);
    my $log = open_and_write($mount, 'log', O_APPEND, '');
    $three->pause($_) for 2, 3;
    syswrite $log, ';new' or die "write: $!";
    is(error_of(sub { close $log }), 'EIO', 'a close fails');
    my $read;
    eval { wait_until('a read', sub { ($read = read_bytes($mount->path('log'))) eq 'old;new' }) };
    is($read, 'old;new', 'the file can be read') or diag $mount->log_text;
    $three->resume($_) for 2, 3;
    ok(wait_until('the store', sub { ($three->cairn(qw(get log)))[1] eq 'old;new' }), 'the file is stored later');
    $mount->unmount;
    $three->destroy;
};

subtest 'a mount that ends in an outage' => sub {
    my $mount = mount('writeback,timeout=2s');
    put('open', 'old');
    wait_until('mkdir', sub { mkdir $mount->path('tree') or -d $mount->path('tree') });
    my %files = map { $_ => open_and_write($mount, $_, O_CREAT | O_TRUNC, "in $_") } qw(open tree/closed);
    cut();
    ok(close $files{'tree/closed'}, '-o writeback accepts a close');
    kill 'TERM', $mount->pid;
    is($mount->reap, 1, 'the mount exits with 1');
    is(saved($mount, $_, 'mount-ended'), "in $_", "and has saved '$_'") for sort keys %files;
    close $files{open};
    heal();
};

subtest 'a quota' => sub {
    my $mount = mount('timeout=60s');
    mkdir $other->path('q') or die "mkdir: $!";
    put($_, 'good') for qw(q/report q/tagged);
    is(($cluster->cairn(qw(quota set q/ --bytes 20000)))[0], 0, 'a quota');
    wait_until('the nodes to refuse', sub { ($cluster->cairn(qw(put q/probe), 'x' x 30_000))[0] != 0 });
    $cluster->cairn(qw(del q/probe));

    # The mount does not ask for the limits for so short a file.
    my $file = open_and_write($mount, 'q/tmp', O_CREAT | O_EXCL, 'x' x 30_000);
    is(error_of(sub { close $file }), $EDQUOT, 'the close of a longer file fails');
    is(error_of(sub { rename $mount->path('q/tmp'), $mount->path('q/report') }), $EDQUOT, 'so does its rename');
    is(error_of(sub { rename $mount->path('q'), $mount->path('r') }), $EDQUOT, 'and that of its directory');
    is(-s $mount->path('q/tmp'), 30_000, 'the mount keeps it');

    $file = open_and_write($mount, 'q/tagged', O_TRUNC, 'x' x 30_000);
    is(error_of(sub { close $file }), $EDQUOT, 'the close of a rewrite fails');
    my @setxattr = ($mount->path('q/tagged'), 'user.a', 'one', 3, 0);
    is(syscall(188, @setxattr), 0, 'this host gives it an extended attribute');

    $file = open_and_write($mount, 'q/long', O_CREAT | O_EXCL, '');
    ok(wait_until('a refusal', sub { error_of(sub { syswrite $file, 'x' x 70_000 }) eq $EDQUOT }), 'the write of a long file fails');
    unlink $mount->path('q/long') or die "unlink: $!";
    close $file;

    # As Python's unbuffered print does, this ignores a short write and goes on with a newline.
    $file = open_and_write($mount, 'q/short', O_CREAT | O_TRUNC, 'x');
    ok(wait_until('a refusal', sub { error_of(sub { syswrite $file, 'x' x 70_000 }) eq $EDQUOT }), 'a write is refused');
    syswrite $file, "\n";
    is(error_of(sub { close $file }), $EDQUOT, 'a shorter one in its place does not make the file whole');

    is(($cluster->cairn(qw(quota set q/ --bytes 1MiB)))[0], 0, 'a higher quota');
    is_stored('q/tmp', 'x' x 30_000, 'lets the kept file in');
    ok(rename($mount->path('q/tmp'), $mount->path('q/report')), 'which can then be renamed');
    is_stored('q/tagged', 'x' x 30_000, 'an attribute from this host is no conflict');
    is(xattr($other->path('q/tagged'), 'user.a'), 'one', 'and stays');
    is($mount->unmount, 0, 'umount');
};

is($other->unmount, 0, 'umount');
done_testing;
