package Cairn::RandomTree;

# Changes the keys under t/ at random, through a mount and two SQL tables, and describes their state.
# The cluster must be that of Cairn::Past.
#
#   my $tree = Cairn::RandomTree->new($postgres);
#   $tree->attach($cluster);
#   $tree->begin(border => 't/a/');
#   my $before = $tree->state;
#   $tree->change;
#   print $tree->story, differences($before, $tree->state);
use strict;
use warnings;
use Digest::MD5 qw(md5_hex);
use Exporter 'import';
use Fcntl qw(O_WRONLY O_APPEND);
use File::Path qw(make_path);
use Time::HiRes ();
use Cairn::Mount qw(write_bytes xattr);
use Cairn::Past qw(cairn);
use Cairn::Seed qw(rand);
use Cairn::Short qw(pick slurp);

our @EXPORT = qw(differences);

my @SIDES = qw(a ab);    # one name is a prefix of the other

sub new {
    my ($class, $postgres) = @_;
    my $self = bless { session => $postgres->session }, $class;
    $self->sql("CREATE FOREIGN TABLE $_ (id int OPTIONS (key '1'), tag text, n int) SERVER cairn OPTIONS (prefix 't/$_/rows/', format 'json')")
        for @SIDES;
    return $self;
}

sub table_prefixes { return map {"t/$_/rows/"} @SIDES }

sub sql {
    my ($self, $statement) = @_;
    my $answer = $self->{session}->value($statement);
    die "$statement: $answer" if $answer =~ /ERROR/;
    return $answer;
}

sub attach {
    my ($self, $cluster) = @_;
    $self->{mount} = Cairn::Mount->new(source => $cluster->endpoints, options => 'timeout=30s');
    $self->sql("ALTER SERVER cairn OPTIONS (SET endpoints '" . $cluster->endpoints . "')");
}

sub detach { $_[0]{mount}->unmount eq '0' or die $_[0]{mount}->log_text }

# Starts with empty directories. Renames and links cross the prefix `border` only with `may_cross`.
sub begin {
    my ($self, %options) = @_;
    @$self{qw(options count story border_names)} = (\%options, 0, '', []);
    system('rm', '-rf', $self->{mount}->path('t')) == 0 or die 'cannot remove the tree';
    make_path(map { $self->{mount}->path("t/$_/d") } @SIDES);
}

sub record { $_[0]{story} .= "$_[1]\n" }
sub story  { return $_[0]{story} }

# The outside names of the renames and links that have crossed the border.
sub border_names { return @{ $_[0]{border_names} } }

# --- Changes

sub side      { return 't/' . pick('a', @SIDES) }
sub directory { return side() . pick(qw(/d /e /d/d)) }
sub file      { return (rand() < 0.5 ? side() : directory()) . '/' . pick(qw(a a b b c e)) }

# Each gets a number that no other change has, and paths. It returns whether it has succeeded.
my %CALLS = (
    write    => sub { !-l $_[1] && write_bytes($_[1], "text $_[0]") eq '1' },
    append   => sub { !-l $_[1] && write_bytes($_[1], " $_[0]", O_WRONLY | O_APPEND) eq '1' },
    empty    => sub { truncate $_[1], 0 },
    enlarge  => sub { truncate $_[1], 9_000_000 + $_[0] },
    unlink   => sub { unlink $_[1] },
    symlink  => sub { symlink "nowhere$_[0]", $_[1] },
    chmod    => sub { chmod 0700 + $_[0] % 64, $_[1] },
    chown    => sub { chown $_[0], 7, $_[1] },
    touch    => sub { utime $_[0], $_[0], $_[1] },
    mkdir    => sub { mkdir $_[1] },
    remove   => sub { -d $_[1] && system('rm', '-r', $_[1]) == 0 },
    rename   => sub { rename $_[1], $_[2] },
    link     => sub { link $_[1], $_[2] },
    exchange => sub { syscall(316, -100, $_[1], -100, $_[2], 2) == 0 },
    setxattr => sub { syscall(188, $_[1], my $name = 'user.a', my $text = "x$_[0]", 1 + length $_[0], 0) == 0 },
    rmxattr  => sub { syscall(197, $_[1], my $name = 'user.a') == 0 },
);

sub change_file {
    my ($self) = @_;
    my ($one, $two, $here, $there) = (file(), file(), directory(), directory());
    my $any = pick($one, $one, $here);
    my ($call, @keys) = @{ pick(
        ([ write => $one ], [ rename => $one, $two ], [ link => $one, $two ], [ setxattr => $any ]) x 4,
        ([ append => $one ], [ unlink => $one ], [ mkdir => $here ], [ rename => $here, $there ]) x 2,
        [ exchange => $one, $two ], [ symlink => $one ], [ remove => $here ], [ touch => $one ],
        [ $self->{options}{has_large_files} ? 'enlarge' : 'empty', $one ],
        map { [ $_ => $any ] } qw(chmod chown rmxattr),
    ) };
    my @outside = grep { index("$_/", $self->{options}{border}) != 0 } @keys;
    my $crosses = @keys == 2 && @outside == 1;
    my @paths   = map { $self->{mount}->path($_) } @keys;
    return 0 if $crosses && !$self->{options}{may_cross};
    # A file with the prefix's own name is outside it, and makes a restore refuse.
    return 0 if @keys == 2 && "$keys[1]/" eq $self->{options}{border} && !(lstat $paths[0] && -d _);
    return 0 if !$CALLS{$call}->($self->{count}, @paths);
    push @{ $self->{border_names} }, @outside if $crosses;
    return $self->record("$call @keys ($self->{count})");
}

sub change_rows {
    my ($self) = @_;
    my ($table, $n, $tag) = (pick(@SIDES), $self->{count}, pick(qw(x y)));
    my $some      = 'id % 3 = ' . int rand 3;
    my $statement = pick(
        ("INSERT INTO $table VALUES ($n, '$tag', $n), (500 + $n, 'y', $n)") x 4,
        ("UPDATE $table SET tag = '$tag', n = $n WHERE $some") x 2,
        "UPDATE $table SET id = id + 1000 WHERE $some",
        "DELETE FROM $table WHERE $some",
        "TRUNCATE $table",
        join('; ', 'BEGIN', (map {"UPDATE $_ SET n = $n"} @SIDES), pick(qw(COMMIT ROLLBACK))),
    );
    $self->sql($statement);
    $self->record($statement);
}

# Makes one change. Many file calls fail, such as the removal of a file that does not exist.
sub change {
    my ($self) = @_;
    $self->{count}++;
    return $self->change_rows if rand() < 0.2;
    1 until $self->change_file;
}

# --- States

# The temporary keys of a killed undo expire by themselves.
sub stored_keys { return grep { !/\.cairn-/ } split /\n/, cairn(qw(ls -R t/)) }

# Makes the mount store the times of its directories, which it does up to a second late.
sub settle {
    my ($self) = @_;
    $self->detach;
    $self->{mount}->mount;
}

# Returns { KEY => { text, file, links } }, where `file` is the inode number. The rows of each table
# appear under one more key in its prefix. Dies if a link count is wrong.
sub state {
    my ($self) = @_;
    my (%state, %names);
    for my $key (stored_keys()) {
        my $path = $self->{mount}->path($key);
        $path .= '/%V' if $key !~ m{/$} && -d $path;    # after an overwritten `obstructed` conflict
        my ($file, $mode, $links, $uid, $gid, $time) = (Time::HiRes::lstat($path))[ 1 .. 5, 9 ] or die "$key: $!";
        my $bytes = -d _ ? undef : -l _ ? readlink $path : slurp($path);
        $state{$key}{text} = sprintf '%o %d:%d %s', $mode, $uid, $gid, xattr($path, 'user.a') // '-';
        next if !defined $bytes;
        $state{$key}{text} .= sprintf ' %.6f %s', $time, length $bytes > 100 ? md5_hex($bytes) : $bytes;
        @{ $state{$key} }{qw(file links)} = ($file, $links);
        $names{$file}++;
    }
    for my $key (grep { $state{$_}{file} } keys %state) {
        die "$key has the link count $state{$key}{links}\n" if $state{$key}{links} != $names{ $state{$key}{file} };
    }
    for my $table (@SIDES) {
        my $all = "SELECT array_agg($table ORDER BY id) FROM $table";
        $state{"t/$table/rows/SELECT"}{text} = $self->sql("SELECT ($all), ($all WHERE tag = 'x')");
    }
    return \%state;
}

# Compares the keys that `is_chosen` accepts, or all, and which of them are links to the same file.
sub differences {
    my ($wanted, $got, $is_chosen) = @_;
    my %lines;
    for my $side ([ $wanted, -1 ], [ $got, 1 ]) {
        my ($state, $sign, %first) = @$side;
        for my $key (grep { !$is_chosen || $is_chosen->($_) } sort keys %$state) {
            my $first = $first{ $state->{$key}{file} // $key } //= $key;
            $lines{ "$key $state->{$key}{text}" . ($first eq $key ? '' : " = $first") } += $sign;
        }
    }
    return join "\n", map { ($lines{$_} > 0 ? 'got    ' : 'wanted ') . $_ } grep { $lines{$_} } sort keys %lines;
}

1;
