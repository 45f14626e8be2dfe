package Cairn::TwinDatabase;

# An SQLite database on a mount, and its twin on the local disk, which gets the same statements.
# Every statement has a connection of its own.
#
#   my $db = Cairn::TwinDatabase->new($mount, 'app.db', 16);    # MiB; it is copied to the mount
#   $db->commit for 1 .. 20;
#   ok($db->equals_twin($other_mount));
use strict;
use warnings;
use Carp;
use File::Compare qw(compare);
use File::Copy qw(copy);
use File::Temp qw(tempdir);
use List::Util qw(sum);
use Cairn::Cluster qw(scaled);
use Cairn::Sqlite;
use Cairn::Traffic qw(traffic);
use Cairn::Upgrade qw(counters_of);

my $ROWS_PER_MIB = 1024;
my $sqlite;

END { local $?; $sqlite->crash if $sqlite }

sub run_at {
    my ($path, $sql) = @_;
    $sqlite //= Cairn::Sqlite->new(':memory:');
    $sqlite->reopen($path, timeout => scaled(30));
    my $answer = $sqlite->run($sql);
    $sqlite->run('close');
    return $answer;
}

sub insert_sql {
    my $rows = $_[0] * $ROWS_PER_MIB;
    return "with recursive n(i) as (select 1 union all select i + 1 from n where i < $rows)"
        . " insert into t (v) select printf('%900d', i) from n";
}

sub new {
    my ($class, $mount, $name, $mib) = @_;
    my $twin = tempdir(CLEANUP => 1) . '/twin';
    run_at($twin, 'pragma auto_vacuum = full; create table t (id integer primary key, v);'
            . insert_sql($mib)) eq 'ok' or croak 'cannot create the twin';
    copy($twin, $mount->path($name)) or croak "$name: $!";
    return bless { mount => $mount, name => $name, twin => $twin, mib => $mib }, $class;
}

sub path { return ($_[1] // $_[0]{mount})->path($_[0]{name}) }

# Croaks unless both databases answer alike. The mount is optional.
sub run {
    my ($self, $sql, $mount) = @_;
    my $wanted = run_at($self->{twin}, "pragma synchronous = off; $sql");
    my $got    = run_at($self->path($mount), $sql);
    $got eq $wanted or croak "$sql: '$got' instead of '$wanted'";
    return;
}

sub grow { return $_[0]->run(insert_sql($_[1])) }

sub rename_to {
    my ($self, $name, $mount) = @_;
    rename $self->path($mount), $mount->path($name) or croak "$name: $!";
    $self->{name} = $name;
    return;
}

# Changes three random rows. Returns the MiB that the mount has sent meanwhile.
sub commit {
    my ($self, $mount) = ($_[0], $_[1] // $_[0]{mount});
    my $ids    = join ',', map { 1 + int rand $self->{mib} * $ROWS_PER_MIB } 1 .. 3;
    my $update = "update t set v = printf('%900d', " . int(rand 1e9) . ") where id in ($ids)";
    return (traffic($mount, sub { $self->run($update, $mount) }))[1] / (1 << 20);
}

# Commits until the mount has begun to copy the database, which takes many small writes.
sub begin_copy {
    my ($self, $cluster) = @_;
    my $count = sub { sum map { counters_of($cluster, $_)->{proposals} } $cluster->nodes };
    my @counts = $count->();
    while (@counts < 5 || $counts[-1] - $counts[-2] < 70) {
        $self->commit > 1 && @counts < 100 or croak 'no copy was seen';
        push @counts, $count->();
    }
    return;
}

# Commits until that is cheap. Returns the MiB that each commit has sent.
sub finish_copy {
    my ($self, @costs) = ($_[0]);
    push @costs, $self->commit until @costs == 100 || @costs && $costs[-1] < 0.3;
    $costs[-1] < 0.3 or croak "the database was not rechunked: @costs";
    return @costs;
}

sub equals_twin { return compare($_[0]->path($_[1]), $_[0]{twin}) == 0 }

1;
