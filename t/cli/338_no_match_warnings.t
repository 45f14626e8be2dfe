#!/usr/bin/perl
# Shows that an argument which matches nothing by mistake gets a warning with the remedy, and that an
# ordinary empty result gets none. The exit code is 0 in both cases.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin run_command);
use Cairn::Past;
use Cairn::Postgres;

my $cluster = start_cluster(nodes => 1);
my $folder  = $cluster->folder;
cairn(qw(history keep), '', qw(--for 1h));
cairn(qw(snapshot create start));
as('ann', qw(put app/1), '{"name": "Ada", "addr": {"city": "Oslo"}}');
as('ann', 'put', $_, 'v') for qw(/etcd/k star/* gone/k);
as('ann', qw(del gone/k));

# Returns the warnings of a command that must succeed.
sub warnings_of {
    my ($exit, $out, $err) = attempt(@_);
    return $exit eq '0' && $out !~ /warning/ ? join "\n", $err =~ /^cairn: warning: (.*)/mg : "exit $exit: $out$err";
}

sub warns { my ($pattern, @args) = @_; like(warnings_of(@args), qr/\A(?!exit).*$pattern/, "@args") }
sub is_quiet { is(warnings_of(@_), '', "@_ is quiet") }

my $to_app = qr{did you mean "app/"\?};
for my $prefix (qw(app/* app/% /app/ ./app/ app//)) {
    warns($to_app, @$_, $prefix) for ['ls'], [qw(-o json scan)], [qw(del --prefix)], [ 'export', "$folder/export.jsonl" ];
}
warns(qr/did you mean ""/, qw(ls .));
warns(qr{did you mean "app/1"}, qw(del app//1));
warns($to_app, qw(history keep app/* --for 1h));
warns($to_app, qw(snapshot create star app/*));
warns(qr{did you mean "later/"}, qw(history keep later/** --for 1h));
warns(qr/wildcards are not expanded[^?]*\z/, qw(ls app/*.json));
warns(qr/wildcards/, @$_) for [qw(del app/*)], [qw(log app/*)];
warns($to_app, @$_) for [qw(del app)], [qw(log app)], [qw(-o json log /app)], [qw(diff app start)], [qw(undo app --to start)];
warns(qr/as a prefix \(pass a prefix with --prefix/, qw(del app/));
warns(qr{did you mean "app/1"}, qw(log ./app/1));
warns(qr{did you mean "gone/"}, qw(diff gone start));
is(contents('app/') =~ s/=.*//r, 'app/1', 'no warning made a command guess');

is_quiet(@$_)
    for [qw(ls none/)], [qw(ls /none/)], [qw(ls http://none/)], [qw(ls /etcd/)], [qw(ls star/*)], [qw(ls a%20b?c)], [qw(del none)], [qw(del --prefix none/)],
    [qw(log none)], [qw(log gone/k)], [qw(log app/1)], [qw(history keep none/ --for 1h)], [qw(history stop app/*)];

my $watch = (run_command([ bin('cairn'), '--endpoints', $cluster->endpoints, qw(watch app/* --since invalid) ]))[2];
like($watch, $to_app, 'watch is checked before it starts');

warns(qr/did you mean "login:ann"/, qw(log app/ --by), $_) for qw(ann role:ann login:anne);
warns(qr/latest is by "login:ann"\z/, qw(-o json undo app/ --to start --by uid:4711));
as('1000', qw(put uid/k v));
warns(qr/latest is by "login:1000"\z/, qw(undo uid/ --to start --by login:1001));
warns(qr/did you mean "login:1000"/, qw(log uid/ --by 1000));
is_quiet(qw(log app/ --by login:ann --since now));
is_quiet(qw(log none/ --by login:bob));

warns(qr/did you mean "name"/, qw(scan app/ --where), "nmae = 'Ada'");
warns(qr/did you mean "addr.city"/, qw(scan app/ --keys-only --where), "name = 'Ada' and addr.City = 'Oslo'");
is_quiet(qw(scan app/ --where), $_) for "name = 'Bob'", 'deleted = true';
warns(qr/swap them/, qw(scan --reverse --from b --to a));
warns(qr/--to excludes every key/, qw(scan app/ --to 5));
warns(qr/--from excludes every key/, qw(scan app/ --from b));
is_quiet(qw(scan app/ --from app/2 --to app/3));

subtest 'SQL' => sub {
    my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '30s'");
    my $said  = sub { my ($exit, undef, $err) = $postgres->run(join ";\n", @_); "$exit $err" };
    my $table = sub { "CREATE FOREIGN TABLE $_[0] (key text, value text) SERVER cairn OPTIONS (prefix '$_[1]')" };
    is($said->($table->('app', 'app/'), 'CREATE ROLE bob', 'GRANT SELECT ON app TO bob'), '0 ', 'a table');
    like($said->($_), qr/\A0 WARNING: .*$to_app/, $_)
        for $table->('star', 'app/*'), "SELECT cairn_history_keep('app/%', '1h')", "SELECT cairn_snapshot_create('sql', '/app/')";
    like($said->("SELECT cairn_log('app', prefix => 'app/1')"), qr/\A0 WARNING: .*did you mean "1"/, "the table's prefix, repeated");
    like($said->("SELECT cairn_diff(NULL::app, 'start', prefix => '1%')"), qr/\A0 WARNING: .*did you mean "1"/, 'a wildcard');
    like($said->("SELECT cairn_undo('app', 'start', author => 'ann')"), qr/\A0 WARNING: .*did you mean "login:ann"/, 'an author');
    is($said->("SELECT cairn_log('app', prefix => '2')"), '0 ', 'an empty result is quiet');
    is($said->('SET ROLE bob', "SELECT cairn_log('app', author => 'ann')"), '0 ', 'authors are named only to roles that may use the server');
};

cairn(qw(user add root --admin --keep-open --save), "$folder/root");
$ENV{CAIRN_TOKEN_FILE} = "$folder/root";
warns($to_app, qw(user add bob --no-token --raw-prefix --read app/*));
warns($to_app, qw(user grant bob --read none/ --write /app/));
is_quiet(qw(user revoke bob --read app/*));
warns(qr/bob was not an administrator/, qw(user revoke bob --admin));

done_testing;
