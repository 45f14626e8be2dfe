#!/usr/bin/perl
# Runs the recipes of docs/guides/cookbook.md in one shell, beside a cluster from `cairn dev up`.
# It adds what the page only describes: clients during the migration, and the death of a server.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(run_command wait_until bin free_ports);
use Cairn::Logs qw(keep_logs);
use Cairn::Mount ();    # keeps rescued files out of the host's directory
use Cairn::Pages qw(read_page);
use Cairn::Postgres;
use Cairn::Shell;

# Examples that must print exactly what the page shows. An ellipsis alone stands for a version.
package ExactExamples {
    use parent 'Cairn::Examples';

    sub run_step {
        my ($self, $step, %options) = @_;
        my $pattern = join '.*', map { quotemeta } split /…/, $step->{output}, -1;
        $pattern = '\d+\n' if $step->{output} eq "…\n";
        return $self->SUPER::run_step($step, %options, repeat => qr/\A(cat|dig) [^>]*\z/, with => sub {
            my ($exit, $output) = $options{with}->(@_);
            return ($output =~ /\A$pattern\z/ ? $exit : "$exit with other output", $output);
        });
    }
}

my $dir   = tempdir('cairn-cookbook-XXXXXX', DIR => '/tmp', CLEANUP => 1);
my $owner = $$;
my ($postgres, $doomed);

sub mounts { return read_page('/proc/mounts') =~ m{ (\Q$dir\E/\S+) }g }

END {
    if ($$ == $owner) {
        local $?;
        run_command([ 'fusermount3', '-uz', $_ ]) for mounts();
        keep_logs('dev', glob "$dir/.cairn/log/*");
        run_command([ bin('cairn'), 'dev', 'destroy', '--dir', "$dir/.cairn" ]);
        $_->destroy for grep { defined } $postgres, $doomed;
    }
}

my ($exit, undef, $err) = run_command([ bin('cairn'), 'dev', 'up', '--dir', "$dir/.cairn" ], timeout => 120);
is($exit, 0, 'a cluster') or die $err;
my ($endpoints) = read_page("$dir/.cairn/env") =~ /CAIRN_ENDPOINTS='(.*)'/;
$doomed   = Cairn::Postgres->new(endpoints => $endpoints);
$postgres = Cairn::Postgres->new(endpoints => $endpoints);    # for psql, which `make run` provides
my ($dns_port) = free_ports(1);    # reserved on 127.0.0.1, so the page uses 127.0.0.2
my $shell = Cairn::Shell->new(HOST_A => $doomed->{folder}, HOST_B => $postgres->{folder});
# The inotifywait loop prints in the background, at any time, so its output goes to a file.
my $page = ExactExamples->new('docs/guides/cookbook.md', shell => $shell,
    replace => { 5300 => $dns_port, '--ttl 60s' => '--ttl 3s', "\ndone &" => "\ndone >events &" });

sub sh { return ($shell->run($_[0]))[1] }

sub soon_prints {
    my ($command, $expected, $name) = @_;
    my $output;
    eval { wait_until($name, sub { ($output = sh($command)) eq $expected }) };
    is($output, $expected, $name);
}

sh("cd '$dir' && . .cairn/env");

# --- Keys and files
$page->run('cairn sync config', check => sub { is(sh('cat web/app.conf'), "workers=8\n", 'both files have changed') });
$page->run('register', check => sub {
    soon_prints('cairn ls services/web/', "services/web/10.0.0.1:80\n", 'only the live instance has a key');
    sh('kill %?10.0.0.1:80');
    soon_prints('wc -c <upstream.new', "0\n", 'the last instance expires');
    soon_prints('ls up; cat upstream.conf', "server 10.0.0.1:80;\n", 'an empty list leaves the old file');
});
$page->run('hourly', check => sub {
    like(sh('./hourly ' . 'x' x 600 . ' true 2>&1 || echo "exit $?"'), qr/ERR_\w+.*^exit 1$/ms, 'a skipped run says why');
});
$page->run('cat >worker', check => sub {
    is(sh('cat jobs/done/*'), "2\n" x 6, 'all jobs are done');
    is(sh('find jobs/new jobs/running -type f'), '', 'and none is left');
});
$page->run('cairn watch');
sh('echo a b c | tee jobs/running/9.ann >jobs/running/8.bob; touch -d "1 hour ago" jobs/running/8.bob');
$page->run('-mmin', check => sub {
    soon_prints('cat jobs/done/8; ls jobs/running', "3\n9.ann\n", 'only the old job runs again');
});
$page->run('jsonl');
$page->run('dnsmasq');
sh('systemctl() { echo "$@" >>reloaded; }');
$page->run('inotifywait', check => sub {
    soon_prints('cat reloaded', "reload my-service\nreload my-service\n", 'the service is reloaded at the start');
    sh('rm reloaded; cairn put hosts/new ""');
    soon_prints('head -1 reloaded', "reload my-service\n", 'a change reloads the service');
});
$page->run('cairn umount', check => sub { is_deeply([ mounts() ], [], 'nothing is mounted') });

# --- A migration, while a client on each server pays 2 in each transaction
# The page leaves out the notices of ALTER TABLE and cairn_join.
sh('export PGOPTIONS="-c client_min_messages=warning"');
$page->run('cairn sql setup', check => sub {
    is($postgres->value('SELECT sum(balance) FROM account'), -5, 'server B sees the rows');
});
sh(<<'END');
pay() {
    until [ -e stop ]; do
        psql -h "$2" -q -c 'UPDATE account SET balance = balance + 1 WHERE id = 1;
                            INSERT INTO account (balance) VALUES (1)' 2>>errors.log &&
            echo "$1" >>paid.log
    done
}
touch paid.log
pay A $HOST_A & pay B $HOST_B &
END

sub payments { return scalar(() = read_page("$dir/paid.log") =~ /$_[0]/g) }

sub keeps_paying {
    for my $server (@_) {
        my $goal = payments($server) + 3;
        ok(wait_until('payments', sub { payments($server) >= $goal }, 60), "the client of $server commits");
    }
}

keeps_paying('A', 'B');

$page->run('cat >migrate.sql', exit => 3, check => sub { keeps_paying('A', 'B') });
$page->run('balance < 0', check => sub { keeps_paying('A') });
sh('unset PGOPTIONS');
like($postgres->value('UPDATE account SET balance = 7 WHERE id = 2'),
    qr/ERROR: .*the definition of foreign table "account" is outdated/, 'server B cannot write the old column');
$page->run('cairn_join', check => sub { keeps_paying('B') });
sh('touch stop; wait');
is($postgres->value('SELECT sum(balance) FROM account'), 2 * payments('[AB]') . '.00', 'no acknowledged write is lost');

# --- An application whose server dies
$page->run('desk.py');
my $log = "[(1, 'printer'), (2, 'mouse')]\n";
sh('exec 3> >(PGHOST=$HOST_A,$HOST_B /usr/bin/python3 desk.py >desk.log); echo mouse >&3');
soon_prints('cat desk.log', $log, 'the application works on server A');
my $pid_file = $doomed->select->value('SHOW data_directory') . '/postmaster.pid';
kill 'QUIT', read_page($pid_file) =~ /\A(\d+)/;
wait_until('server A to end', sub { !-e $pid_file });
sh('echo screen >&3; exec 3>&-');
soon_prints('cat desk.log', $log . "[(1, 'printer'), (2, 'mouse'), (3, 'screen')]\n", 'and continues on server B');

$page->done;
done_testing;
