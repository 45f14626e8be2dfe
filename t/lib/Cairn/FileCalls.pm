package Cairn::FileCalls;

# Random file operations that can run in any directory, to compare a mount with a local disk.
#
#   begin_calls($seed);                          # the same seed gives the same calls
#   my $call = draw_call(\%weights);             # [name, path, other path, text, number]
#   my $came = do_call("$root/one", @$call);     # 'ok', the data read, or an error like 'ENOENT'
#   my $rest = begin_call("$root/one", @$call);  # stops after open(2); see below
#   my $tree = tree_of("$root/one");             # [{ name, mode, gid, size, content, mtime }, …]
#
# A call's result must be the same on all file systems. Each call closes what it opens, and returns
# the first error, including one from close. begin_call returns a sub that does the rest of the
# call, or the result if nothing is left to do.
use strict;
use warnings;
use Errno ();
use Exporter 'import';
use Fcntl qw(:DEFAULT :mode);
use Time::HiRes ();
use Cairn::Seed;

our @EXPORT_OK = qw(begin_calls draw_call begin_call do_call show_call tree_of show_tree);

my @all_paths = ('a', 'b', 'c', 'd', 'd/a', 'd/b', 'd/e', 'd/e/a');
my $written = 0;

sub error_name {
    my $number = $! + 0;
    for my $name (keys %!) {
        return $name if $!{$name} && $name !~ /^(EWOULDBLOCK|ENOTSUP|EDEADLOCK)$/;
    }
    return "errno $number";
}

# Opens the file, and returns a sub that runs $code and closes it.
sub with_file {
    my ($path, $flags, $mode, $code) = @_;
    sysopen(my $file, $path, $flags, $mode) or return error_name();
    return sub {
        my $result = $code->($file) // error_name();
        close $file or return 'at close: ' . error_name();
        return $result;
    };
}

sub whole { my ($result) = @_; return ref $result ? $result->() : $result }

sub write_all { my ($file, $text) = @_; return defined syswrite($file, $text) ? 'ok' : undef }

sub read_all {
    my ($file) = @_;
    my ($text, $got) = ('', 0);
    while ($got = sysread $file, $text, 65536, length $text) { }
    return defined $got ? "'$text'" : $!{EISDIR} ? 'a folder' : undef;
}

sub said { return $_[0] ? 'ok' : error_name() }

my %calls = (
    replace   => sub { my ($p, undef, $t) = @_; with_file($p, O_WRONLY | O_CREAT | O_TRUNC, 0666, sub { write_all($_[0], $t) }) },
    append    => sub { my ($p, undef, $t) = @_; with_file($p, O_WRONLY | O_CREAT | O_APPEND, 0666, sub { write_all($_[0], $t) }) },
    exclusive => sub { my ($p, undef, $t) = @_; with_file($p, O_WRONLY | O_CREAT | O_EXCL, 0640, sub { write_all($_[0], $t) }) },
    touch     => sub { my ($p) = @_; with_file($p, O_WRONLY | O_CREAT, 0666, sub { 'ok' }) },
    change    => sub { my ($p, undef, $t, $n) = @_; with_file($p, O_RDWR, 0, sub { defined sysseek($_[0], $n, 0) ? write_all($_[0], $t) : undef }) },
    read      => sub { with_file($_[0], O_RDONLY, 0, \&read_all) },
    truncate  => sub { my ($p, undef, undef, $n) = @_; said(truncate $p, $n) },
    save      => sub {    # as editors do: write a new file and rename it over the old one
        my ($p, undef, $t) = @_;
        my $came = whole(with_file("$p.new", O_WRONLY | O_CREAT | O_TRUNC, 0666, sub { write_all($_[0], $t) }));
        return $came ne 'ok' ? $came : rename("$p.new", $p) ? 'ok' : do { my $why = error_name(); unlink "$p.new"; $why };
    },
    unlink => sub { said(unlink $_[0]) },
    mkdir  => sub { said(mkdir $_[0], $_[3] % 2 ? 0777 : 0700) },
    rmdir  => sub { said(rmdir $_[0]) },
    rename => sub { said(rename $_[0], $_[1]) },
    chmod  => sub { said(chmod 0600 + $_[3] % 64, $_[0]) },
    team   => sub { -d $_[0] ? said(chown(-1, 1001, $_[0]) && chmod 02775, $_[0]) : 'no folder' },    # makes a setgid directory
    date   => sub { -d $_[0] ? 'a folder' : said(utime $_[3] * 1e6, $_[3] * 1e6, $_[0]) },    # not for directories, whose mtime may lag by a second
    stat   => sub { my @s = lstat $_[0] or return error_name(); sprintf '%o gid %d%s', @s[2, 5], -d _ ? '' : " links $s[3], $s[7] bytes" },
    list   => sub { opendir(my $d, $_[0]) or return error_name(); join ' ', sort grep { !/^\.\.?$/ } readdir $d },
);

sub begin_calls {
    srand $_[0];
    $written = 0;
}

# Draws a call. $weights maps the names of calls to their weights, and @paths defaults to all paths.
# Each call writes a unique text.
sub draw_call {
    my ($weights, @paths) = @_;
    @paths = @all_paths unless @paths;
    my $sum = 0;
    $sum += $_ for values %$weights;
    my $at = rand $sum;
    my ($name) = grep { ($at -= $weights->{$_}) < 0 } sort keys %$weights;
    my $text = sprintf '%d%s', ++$written, '.' x rand 12;
    return [$name, map({ $paths[rand @paths] } 1, 2), "<$text>", int rand 20];
}

sub do_call { return whole(begin_call(@_)) }

sub begin_call {
    my ($root, $name, $path, $other, $text, $number) = @_;
    return $calls{$name}->("$root/$path", "$root/$other", $text, $number);
}

sub show_call {
    my ($name, $path, $other, $text, $number) = @_;
    my %more = (rename => $other, map({ $_ => $text } qw(replace append exclusive save)), change => "$text at $number", map { $_ => $number } qw(truncate chmod mkdir date));
    return join ' ', $name, $path, $more{$name} // ();
}

sub tree_of {
    my ($root, $below) = @_;
    my @found;
    opendir my $folder, $root or return { name => $below // '', content => error_name() };
    for my $name (sort grep { !/^\.\.?$/ } readdir $folder) {
        my @s = Time::HiRes::lstat("$root/$name");
        my $path = defined $below ? "$below/$name" : $name;
        push @found, { name => $path, content => 'listed, and not there' }, next unless @s;
        my $is_folder = S_ISDIR($s[2]);
        my $content = $is_folder ? 'folder' : whole(with_file("$root/$name", O_RDONLY, 0, \&read_all));
        push @found, { name => $path, mode => $s[2], gid => $s[5], size => $is_folder ? '' : $s[7], mtime => $s[9], content => $content, is_folder => $is_folder };
        push @found, tree_of("$root/$name", $path) if $is_folder;
    }
    return @found;
}

# Formats a tree as text, without times.
sub show_tree {
    return join '', map { sprintf "%s %o gid %s %s %s\n", $_->{name}, $_->{mode} // 0, $_->{gid} // '?', $_->{content}, $_->{size} // '?' } @_;
}

1;
