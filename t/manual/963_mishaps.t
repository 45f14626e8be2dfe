#!/usr/bin/perl
# Runs all recipes of programs.md and cookbook.md side by side, as printed, through five mishaps. No
# recipe may lose or silently skip work: it goes on by itself, or ends with an error and is started
# again. The calls of `printed` show what is replaced, mostly names and addresses. MISHAPS is a
# pattern that selects mishaps. t/lib/Cairn/Recipe.pm explains the options of a recipe.
#
# Tier: slow
use strict;
use warnings;
use Cwd qw(abs_path);
use File::Basename qw(dirname);
use File::Path qw(remove_tree);
use File::Temp qw(tempdir);
use List::Util qw(pairs);
use Test::More;
use Time::HiRes qw(time);
use Cairn::Cluster qw(bin free_ports run_command wait_until);
use Cairn::Examples qw(examples_of);
use Cairn::Logs qw(keep_logs);
use Cairn::Mount qw(can_mount write_bytes);
use Cairn::Postgres;
use Cairn::Python qw($PYTHON);
use Cairn::Recipe;
use Cairn::Short qw(cairn must_run slurp);

plan skip_all => 'no /dev/fuse here' unless can_mount();

my $top = tempdir('cairn-mishaps-XXXXXX', DIR => '/tmp', CLEANUP => 1);
my ($owner, @recipes) = ($$);

sub mounts { return slurp('/proc/mounts') =~ m{ (\Q$top\E/\S+) }g }

END {
    if ($$ == $owner) {
        local $?;
        run_command([ 'fusermount3', '-uz', $_ ]) for mounts();
        keep_logs('recipes', grep { -e } map { $_->log_file } @recipes);
    }
}

# --- The cluster, whose clients all pass a relay. Node 1 serves HTTP.
my $RELAY   = abs_path('t/lib/lossy_relay.py');
my $cluster = Cairn::Cluster->new(nodes => 3, timeout => '50s', start => 0, delay => 0, relay => $RELAY,
    args => [qw(--partitions 4 --reserve-bytes 1MiB)]);
my ($http, $http_back, $dns) = free_ports(3);
my $orders     = $cluster->folder . '/distances.lose';
my $http_relay = open(my $relay_output, '-|', $RELAY, $cluster->folder . '/distances', "$http:$http_back") or die $!;
readline $relay_output;

END {
    local $?;
    kill(KILL => $http_relay) && close $relay_output if $http_relay && $$ == $owner;
}

sub start_nodes {
    $cluster->start($_, $_ == 1 ? ('--http', "127.0.0.1:$http_back") : ()) for @_;
    $cluster->wait_ready;
}

start_nodes($cluster->nodes);
my @servers = map { Cairn::Postgres->new(endpoints => $cluster->endpoints) } 1, 2;
@ENV{qw(HOST_A HOST_B)} = map { $_->{folder} } @servers;
@ENV{qw(CAIRN_ENDPOINTS CAIRN_URL)} = ($cluster->endpoints, "http://127.0.0.1:$http");
$ENV{PATH} = dirname(bin('cairn')) . ":$ENV{PATH}:/usr/sbin";
must_run([ qw(cairn cert ca --dir), $top ]);

# --- The recipes
my @blocks = map { examples_of("docs/guides/$_.md") } qw(programs cookbook);

# Returns the one command or program of the pages that contains $part, with the given replacements.
sub printed {
    my ($part, @replacements) = @_;
    my @found = map {
        my $block = $_;
        map { [ $block, $_->{command} ] } grep { index($_->{command}, $part) >= 0 } Cairn::Examples::steps_of($block)
    } @blocks;
    @found == 1 or die scalar(@found) . " commands of the pages contain: $part";
    my ($block, $text) = @{ $found[0] };
    $block->{is_known} = 1;
    $text =~ s/\Q$_->[0]\E/$_->[1]/g or die "'$_->[0]' is not in: $text" for pairs @replacements;
    return $text;
}

# `lose` is an order for the relay, in which % stands for the piece's number.
sub recipe { push @recipes, Cairn::Recipe->new($top, @_) }

# Each run adds $_[1] to the counter $_[0], and a failed one at most that.
sub counted { return "n=\$(cairn get $_[0]); ((n >= $_[1] * SUCCESSES && n <= $_[1] * TRIES))" }

sub remountable { return join '', map { s/mkdir/mkdir -p/r } @_ }

recipe('first', lose => '>colour', files => { 'first.py' => printed('"visits"', 'config/color' => 'colour') },
    work => "$PYTHON first.py", done => counted('visits', 1));

recipe('mirror', lose => '<shade%', files => { 'mirror.py' => printed('db.mirror') },
    services => ["$PYTHON mirror.py >>colors"],
    work     => 'cairn put config/color shade$N',
    done     => '[ "$(tail -1 colors)" = "the color is $(cairn get config/color)" ]');

recipe('leader', lose => '>written by', files => { 'leader.py' => printed('locks/leader') },
    services => [ ("$PYTHON leader.py") x 2 ], done => 'timeout 5 cairn watch --key report --limit 1');

my $calls_task = "def work(job):\n    __import__('subprocess').run('task', check=True)\n";
recipe('worker', lose => '>JOB%', command => 'task',
    files    => { 'worker.py' => printed('db.queue', "def work(job):\n" => $calls_task, '"queue/"' => '"mail/"') },
    services => [ ("$PYTHON worker.py") x 2 ],
    work     => 'cairn put mail/jobs/$R job$N',
    done     => '[ "$(cairn get mail/results/$R)" = JOB$N ]',
    intact   => '! cairn get mail/failed/$R');

recipe('producer', lose => '>figures%', command => 'make-report', files => { 'worker.py' => printed('db.queue') },
    mount    => 'mkdir -p top && cairn mount :/ top',
    services => ["$PYTHON worker.py"],
    work     => "cd top\n" . printed('make-report', 'make-report' => 'make-report figures$N', '/report' => '/$R'),
    done     => '[ "$(cairn get results/$R)" = FIGURES$N ]');

recipe('asyncio', lose => '>hits/home', files => { 'hits.py' => printed('cairn.aio') },
    work => "$PYTHON hits.py", done => counted('hits/home', 3));

recipe('curl', lose => '>PUT /v1/kv/docs',
    work => "echo \$R >\$R.pdf\n" . printed('report.pdf', 'report.pdf' => '$R.pdf', 'copy.pdf' => '$R.copy'),
    done => 'cmp $R.pdf $R.copy && ! cairn get docs/$R.pdf');

my @plain_http = ('https://db1:7480' => $ENV{CAIRN_URL});
my $credentials = "cp ../ca.crt . && echo unused >shop.token";
recipe('urllib', lose => '>PUT /v1/kv/shop', setup => $credentials,
    work => "$PYTHON - <<END\n" . printed('import ssl', @plain_http, greeting => '$R') . "END\n",
    done => '[ "$(cairn get shop/$R)" = hello ]');

recipe('transaction', lose => '>POST /v1/txn', setup => $credentials,
    work => printed('/v1/txn', @plain_http, '"shop/' => q{"shop/'$R'/}),
    done => '[ "$(cairn get shop/$R/a)$(cairn get shop/$R/b)" = 7030 ]');

my ($source, $lib) = map { abs_path($_) } '.', ($ENV{BUILD} // 'build') . '/lib';
my $flags = "-I$source/src/client $lib/libcairn.so.1 -Wl,-rpath,$lib";
recipe('c', lose => '>greet%', files => { 'hello.c' => printed('#include', '"greeting"' => 'KEY') },
    work => printed('cc hello.c', '$(pkg-config --cflags --libs cairn)' => qq{-DKEY=\\"greet\$N\\" $flags},
        '-o hello' => '-o $R', './hello' => './$R'),
    done => '[ "$(cairn get greet$N)" = hello ]');

recipe('sync', lose => '<workers=%', command => 'cat',
    setup    => printed("echo 'workers=2'"),
    services => [ printed('cairn sync config', 'web/app.conf' => 'web/*') ],
    work     => 'cairn put config/web/$R workers=$N',
    done     => 'grep workers=$N reloads',
    intact   => '[ ! -s reloads ] || [ -s web/app.conf ]');

recipe('discovery', lose => '<web/round%', command => 'mv',
    services => [ printed('cairn sync services') ],
    work     => "set +e\n" . printed('register()') . printed('register web/10.0.0.1', '10.0.0.1:80' => '$R')
        . 'until grep -qs $R upstream.conf; do sleep 1; done; touch $R.listed',
    done => '[ -e $R.listed ]');

# A run that has failed with an error is not repeated in the same hour, so each try has a new name.
recipe('cron', lose => '>cron/round%', command => 'touch', setup => printed('cat >hourly') . printed('chmod +x'),
    work => printed('./hourly report', 'report echo ran' => '$R.$TRIES touch $R', 'done; wait' =>
            'pids+=($!); done; for pid in ${pids[@]}; do wait $pid; done'),
    done => '[ -e $R ]');

my $requeue = printed('-mmin', '+10' => '+0.15');
recipe('files', lose => '>running/round%', command => 'wc',
    setup    => printed('cat >worker'),
    mount    => remountable(printed(':/jobs'), printed('mkdir jobs/')),
    services => [ printed('cairn watch jobs'), "while sleep 3; do $requeue done" ],
    work     => printed('for i in', '{1..6}' => '$R'),
    done     => '[ "$(cairn get jobs/done/$R)" = 2 ]',
    intact   => '! count=$(cairn get jobs/done/$R) || [ "$count" = 2 ]');

# A line whose writer was killed may be stored, and is then there twice.
my ($tables, $query) = printed('CREATE TABLE customers') =~ /\A(.*?)^(SELECT .*)/ms;
recipe('logs', lose => '>"status":%', setup => "${tables}END\n", mount => remountable(printed(':/logs')),
    work => printed('"status":503', 503 => q{'$N'}),
    done => "psql -XqAt <<END | grep '^Ann|'\$N\n$query");

my $dns_mount = remountable(printed(':/hosts'));
recipe('dns', lose => '>round%.example', setup => printed('TABLE hosts'), mount => $dns_mount,
    services => [ printed('dnsmasq --no', 5300 => $dns, ' 2>dnsmasq.log' => '') ],
    work     => printed("VALUES ('cache'", cache => '$R', q{')"} => q{') ON CONFLICT DO NOTHING"}),
    done     => "dig +short -p $dns \@127.0.0.2 \$R.example | grep -x 10.0.0.3");

# The service's reload lists the files that it has read.
recipe('inotify', lose => '<service/round%', command => 'ls', mount => $dns_mount =~ s/hosts/service/r,
    services => [ printed('inotifywait', 'systemctl reload my-service' => 'ls dns >>loaded') ],
    work     => 'cairn put service/$R x',
    done     => 'grep $R loaded');

# Each migration replaces the column, which then has a higher number.
my $column = q{psql -h $HOST_A -Atc "SELECT attnum FROM pg_attribute
    WHERE attrelid = 'account'::regclass AND attname = 'balance'"};
my $join = q{psql -h $HOST_B -Atc "SELECT cairn_join('app')"};
recipe('migration', lose => '>covered',
    setup => join('', map { printed($_) } 'cairn sql setup', 'TABLE account (', 'balance < 0', 'cat >migrate.sql') . $join,
    work  => "$column >\$R.column\n" . q{psql -h $HOST_A -qAt -v ON_ERROR_STOP=1 -f migrate.sql} . "\n$join",
    done  => "[ \$($column) -gt \$(cat \$R.column) ]\n"
        . q{psql -h $HOST_B -Atc 'UPDATE account SET balance = balance + 0.5' | grep -x 'UPDATE 2'});
$_->{is_known} = 1 for grep { $_->{text} =~ /\A\$ \Q$join\E\n\d+\n\z/ } @blocks;

recipe('desk', lose => '>ticket%', setup => printed('cat >desk.py'),
    work => printed('echo printer', printer => 'ticket$N'),
    done => q{psql -h $HOST_A -Atc 'SELECT title FROM ticket' | grep -x ticket$N});

# An administrator types these once, and they carry no work.
printed($_) for 'http-tokens', 'cairn user add', 'cairn umount';
is(join('', map { $_->{text} } grep { !$_->{is_known} } @blocks), '', 'this test knows every recipe');

# --- The mishaps
my $number = 500;    # also an HTTP status that the query of the logs selects

sub await { my ($what, $is_over) = @_; wait_until($what, sub { $_->supervise for @recipes; $is_over->() }, 120) }

sub pass_time { my $end = time + $_[0]; await('the time to pass', sub { time > $end }) }

sub give_work { $number++; $_->give($number) for @recipes }

sub begin_work {
    give_work();
    my @late;
    eval { await('the work to begin', sub { !(@late = grep { !$_->has_begun } @recipes) }) };
    $_->fault("piece $number has not begun") for @late;
}

# Leaves each recipe that has a command in the middle of it, until `release`.
sub hold_work { write_bytes("$top/slow", ''); begin_work() }
sub release   { unlink "$top/slow" }

sub mishap {
    my ($name, $happen) = @_;
    return if $name !~ ($ENV{MISHAPS} // '.') && $number > 500;
    $happen->();
    $_->check_intact for @recipes;
    eval { await('the work', sub { !grep { !$_->is_finished } @recipes }) };
    is(join("\n", $_->take_faults), '', "$name: " . $_->name) for @recipes;
    note "$name: over after " . int(time - $^T) . ' seconds';
}

mishap('no mishap', \&give_work);

mishap('the command fails for five seconds', sub {
    write_bytes("$top/down", '');
    begin_work();
    pass_time(5);
    unlink "$top/down";
});

mishap('a response is lost', sub {
    write_bytes("$orders/$_->{name}", $_->{lose} =~ s/%/$number + 1/er) for @recipes;
    give_work();
    eval { await('the losses', sub { !(() = glob "$orders/*") }) };
    $_->fault('no response was lost') for grep { unlink "$orders/$_->{name}" } @recipes;
});

# The second piece cannot end before the signal, because the nodes are paused.
mishap('SIGTERM arrives', sub {
    hold_work();
    $cluster->pause($_) for $cluster->nodes;
    give_work();
    pass_time(1);
    $_->terminate for @recipes;
    $cluster->resume($_) for $cluster->nodes;
    wait_until('the programs to end', sub { !grep { $_->processes } @recipes }, 60);
    release();
    cairn(qw(put service/while-stopped x));
    my ($inotify) = grep { $_->name eq 'inotify' } @recipes;
    $inotify->{done} .= ' && grep while-stopped loaded';
});

mishap('the majority is gone for a minute', sub {
    hold_work();
    $cluster->kill9($_) for 2, 3;
    release();
    give_work();
    pass_time(60);
    start_nodes(2, 3);
});

# Programs restart beside the empty cluster. Only those on mounts get help, as restore.md says.
mishap('the cluster is rebuilt and restored', sub {
    hold_work();
    cairn('backup', "$top/backup");
    $cluster->kill9($_), remove_tree($cluster->folder($_)) for $cluster->nodes;
    release();
    start_nodes($cluster->nodes);
    pass_time(10);
    $_->check_intact for @recipes;
    cairn(qw(restore --merge), "$top/backup");
    must_run([ qw(psql -Xq -h), $_->{folder}, '-c', "SELECT cairn_join('app')" ]) for @servers;
    my @mounted = grep { $_->{mount} } @recipes;
    $_->terminate for @mounted;
    wait_until('the programs on mounts to end', sub { !grep { $_->processes } @mounted }, 60);
    wait_until("the unmount of $_", do { my $path = $_; sub { (run_command([ 'umount', $path ]))[0] eq '0' } }) for mounts();
    $_->must($_->{mount}) for @mounted;
    give_work();
});

done_testing;
