package Soak::Workloads;

# Runs the programs of t/soak/programs and the SQLite service, and watches them and the site.
#
# Every wait here ends the soak at once if a judge has noted a violation, or if a process has died.
# It does so by dying with the rule, a tab and the evidence.
use strict;
use warnings;
use List::Util qw(max);
use Time::HiRes qw(time sleep);
use Cairn::Cluster qw(run_command scaled);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Python;
use Cairn::Seed;

# A program hangs if it has no success for this long in a healthy site. Load does not reach that.
use constant HANG_SECONDS => 300;

my @PYTHON = qw(/usr/bin/python3 -B);

sub new {
    my ($class, $site) = @_;
    my $self = bless { site => $site, run => $site->run, workers => {} }, $class;
    @ENV{qw(GIT_CONFIG_GLOBAL GIT_CONFIG_SYSTEM)} = ('/dev/null') x 2;
    @ENV{ map { ("GIT_${_}_NAME", "GIT_${_}_EMAIL") } qw(AUTHOR COMMITTER) } = ('soak') x 4;
    $ENV{SQLITE_COMMITS_PER_SECOND} = 2;
    for (split /\n/, $self->must('list')) {
        my ($name, $host, $is_early, $is_slow, @kinds) = split;
        $self->{workers}{$name} = { host => $host, is_early => $is_early, is_slow => $is_slow,
            kinds => \@kinds, command => [ @PYTHON, 't/soak/programs', $self->{run}, work => $name ] };
    }
    write_bytes("$self->{run}/sqlite/events", '');
    write_bytes("$self->{run}/awaited", '');
    return $self;
}

# The service fails over between two hosts as in docs/guides/volumes.md. The loop is Restart=always.
sub define_sqlite {
    my ($self, $is_old) = @_;
    for my $host (@Soak::Site::HOSTS) {
        my $directory = $self->{site}->mount($host)->path('app');
        my @command = (@PYTHON, '-SE', 't/lib/sqlite_service.py', $host eq 'b' ? 'read' : 'serve',
            "$self->{run}/sqlite", $host, test_seed, "$directory/app.db");
        unshift @command, 'sh', '-c', 'while :; do "$@"; sleep 1; done', 'sh',
            $self->{site}->lock_command($host, $is_old), qw(locks/service --) if $host ne 'b';
        $self->{workers}{"sqlite-$host"} =
            { host => $host, is_early => $host eq 'a', kinds => [], command => \@command };
    }
}

sub processes { return $_[0]{site}->processes }

sub names_on {
    my ($self, $host) = @_;
    return grep { $self->{workers}{$_}{host} eq $host } sort keys %{ $self->{workers} };
}

sub running { return grep { $_[0]->processes->pid($_) } sort keys %{ $_[0]{workers} } }

sub start {
    my ($self, @names) = @_;
    $self->processes->start($_, @{ $self->{workers}{$_}{command} }) for @names;
}

sub start_early {
    my ($self) = @_;
    $self->define_sqlite(1);
    $self->start(grep { $self->{workers}{$_}{is_early} } sort keys %{ $self->{workers} });
}

sub start_all {
    my ($self) = @_;
    $self->define_sqlite(0);
    $self->start(sort keys %{ $self->{workers} });
}

# Lets each program finish its round.
sub stop {
    my ($self) = @_;
    my %left = map { $_ => $self->processes->pid($_) } $self->running;
    local $self->{may_end} = {%left};
    kill 'TERM', /^sqlite/ ? -$left{$_} : $left{$_} for keys %left;
    $self->wait_for(sub {
        for my $name (grep { $self->processes->pid($_) } keys %left) {
            my $status = $self->processes->reap($name) // next;
            die "crash\t$name has ended with status $status\n" if $status && $name !~ /^sqlite/;
        }
        return map {"$_ does not end"}
            grep { $self->processes->pid($_) || has_members($left{$_}) } sort keys %left;
    });
}

sub has_members { return kill(0, -$_[0]) && (run_command([ 'pgrep', '-r', 'D,R,S,T', '-g', $_[0] ]))[0] eq '0' }

# Runs a command of t/soak/programs to its end. Returns its wait status and its output.
sub command {
    my ($self, @words) = @_;
    unlink "$self->{run}/logs/$words[0]";
    $self->processes->start($words[0], @PYTHON, 't/soak/programs', $self->{run}, @words);
    local $self->{may_end} = { $words[0] => 1 };
    my $status;
    $self->wait_for(sub { defined($status = $self->processes->reap($words[0])) ? () : "@words does not end" });
    return ($status, read_bytes("$self->{run}/logs/$words[0]"));
}

sub must {
    my ($self, @words) = @_;
    my ($status, $output) = $self->command(@words);
    die "errors\t@words has failed in a healthy site: $output\n" if $status;
    return $output;
}

# The same for a command that may be repeated, because a stall of this machine can make it fail.
sub insist {
    my ($self, @words) = @_;
    $self->wait_for(sub {
        my ($status, $output) = $self->command(@words);
        return $status ? "@words keeps failing: " . join ' ', split ' ', substr $output, -1000 : ();
    });
}

sub watch {
    my ($self) = @_;
    die read_bytes("$self->{run}/violations") if -s "$self->{run}/violations";
    my @damage = $self->{site}->find_damage;
    die map {"damage\t$_"} @damage if @damage;
    my @deaths = $self->{site}->find_deaths;
    for my $name (grep { !$self->{may_end}{$_} } $self->processes->names) {
        my $status = $self->processes->reap($name) // next;
        my ($last_lines) = read_bytes("$self->{run}/logs/$name") =~ /((?:.*\n){0,3})\z/;
        push @deaths, "$name has ended with status $status: " . join ' ', split ' ', $last_lines;
    }
    die map {"crash\t$_\n"} @deaths if @deaths;
}

# Waits until the code returns no more complaints.
sub wait_for {
    my ($self, $complaints) = @_;
    my $deadline = time + scaled(HANG_SECONDS);
    while (my @left = $complaints->()) {
        $self->watch;
        die map {"hang\t$_\n"} @left if time > $deadline;
        sleep 0.2;
    }
    $self->watch;
}

sub rest {
    my ($self, $seconds) = @_;
    my $end = time + $seconds;
    $self->wait_for(sub { time < $end ? 'the rest' : () });
}

# When the last successful round of that kind began, or 0.
sub progress_of { return readlink("$_[0]{run}/progress/$_[1].$_[2]") // 0 }

sub progress_of_sqlite {
    my ($self) = @_;
    open my $events, '<', "$self->{run}/sqlite/events" or die "events: $!";
    seek $events, -20_000, 2;
    return max 0, map { /"event": "commit".*"begin": ([\d.]+)/ } <$events>;
}

# Waits until each program has done a whole round after this call. A program with slow rounds need
# only have succeeded lately, in each of their kinds. With `is_last`, it must have done so once.
sub wait_progress {
    my ($self, %options) = @_;
    my $since = time;
    Time::HiRes::utime($since, $since, "$self->{run}/awaited");    # cuts the programs' pauses short
    my $lately = $since - scaled(2 * HANG_SECONDS);
    $self->{started} //= $since;
    $self->wait_for(sub {
        my @late = $self->progress_of_sqlite > $since ? () : 'the SQLite service';
        for my $name ($self->running) {
            my $worker = $self->{workers}{$name};
            my %times = map { $_ => $self->progress_of($name, $_) } @{ $worker->{kinds} } or next;
            push @late, !$worker->{is_slow} ? (max(values %times) > $since ? () : $name)
                : map {"$name ($_)"} grep { ($times{$_} || !$options{is_last} && $self->{started}) < $lately }
                sort keys %times;
        }
        return map {"$_ makes no progress"} @late;
    });
}

1;
