#!/usr/bin/perl
# Shows that the command line accepts input as people, editors and Windows write it, and that its
# messages are clear. It covers the formats of mput, a dash as a value, sizes and durations, command
# names, keys with control bytes on a terminal, and values over the size limit.
#
# Tier: check
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use JSON::PP;
use Cairn::Cluster qw(run_command bin wait_until);
use Cairn::HistoryAdmin qw(counter);
use Cairn::Standby;

my $cluster = Cairn::Cluster->new(standalone => 1, args => ['--value-bytes', '16MB']);

# Runs a command. Returns its exit code and stdout as one string, and stderr separately.
sub cairn { my ($exit, $out, $err) = $cluster->cairn(@_); return ("$exit $out", $err) }

# --- Help
{
    my @commands = @{ decode_json(($cluster->cairn('help', '-o', 'json'))[1])->{commands} };
    my ($overview) = cairn('help');
    my (@listed, $title);
    for (split /\n/, $overview =~ s/.*?^(?=Keys:)|^Global options:.*//gmsr) {
        $title = $1 if /^(\S.*):$/;
        push @listed, "$title: $1" if /^  (\S+(?: \S+)?)  /;
    }
    cmp_ok(scalar @commands, '>=', 50, 'help describes the commands as JSON');
    is_deeply(\@listed, [map { "$_->{group}: $_->{name}" } @commands], 'the overview lists the same ones, each in its group');
    my %titles;
    is_deeply([grep { $titles{$_}++ } $overview =~ /^(\S.*):$/mg], [], 'no group appears twice');
    is_deeply([grep { length(s/[\x80-\xbf]//gr) > 80 } split /\n/, $overview], [], 'it fits 80 columns');
    for my $command (@commands) {
        my ($name, @examples) = ($command->{name}, @{ $command->{examples} });
        my ($help) = cairn('help', split ' ', $name);
        like($help, qr/^0 usage: cairn \[GLOBAL OPTIONS\] $name\b/, "$name exists");
        ok(@examples && !grep({ !/\bcairn (--\S+ \S+ )?$name\b/ || index($help, "\n  $_\n") < 0 } @examples), "$name has examples");
    }

    my $directory = tempdir(CLEANUP => 1);
    local $ENV{PATH} = (bin('cairn') =~ s{/[^/]*$}{}r) . ":$ENV{PATH}";
    local $ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
    for my $example (map { @{ $_->{examples} } } grep { $_->{group} =~ /^(Keys|Many keys|Backup)/ } @commands) {
        my ($exit, undef, $err) = run_command(['sh', '-c', "cd '$directory' && $example"]);
        is($exit, 0, "example: $example") or diag $err;
    }
    cairn('del', '--prefix', '', '--yes');
}

# --- Keys that are not regular files
my @special = ([qw(fifo fifo)], ['null', 'character device', '1:3'], [qw(link symlink there)]);
cairn('import', '--prefix', 'types/', '-', { input => join '',
    (map { encode_json({ key => $_->[0], type => $_->[1], value => $_->[2] // '', mode => '0644' }) . "\n" } @special),
    (map { qq({"key":"$_","value":"x","link":"00000000000000aa"}\n) } qw(one two)), qq({"key":"d/","value":"","directory":true}\n) });
like((cairn('ls', '-l', 'types/'))[0], qr{/fifo \(fifo\)\n.*/link -> there\n.*/null \(character device 1:3\)\n.*/one\n}, 'ls -l names types');
like((cairn('get', '--meta', 'types/null'))[0], qr/^device +1:3$/m, 'get --meta tells which device');
like((cairn('get', '--meta', 'types/one'))[0], qr/^size +1\n.*^links +2$/ms, 'and how many names a file has');
is(decode_json(($cluster->cairn('get', '--meta', '-o', 'json', 'types/two'))[1])->{links}, 2, 'as JSON, too');
like(join('', cairn('append', "types/$_", 'x')), qr/^1 .*nothing can be appended/, "append to $_ is refused") for qw(fifo null d/);
like(join('', cairn('append', 'types/link', 'x' x 4091)), qr/^1 .*at most 4095 bytes/, 'and beyond the longest target of a link');
like((cairn('append', 'types/link', 'x' x 4090))[0], qr/^0 /, 'up to that it is not');
is((cairn('get', 'types/null'))[0], '0 1:3', 'what was refused is as it was');
cairn('del', '--prefix', 'types/');

# --- mput
my $bom = "\xef\xbb\xbf";
my %stored = (
    'a table that Windows saved'    => ['tsv', "${bom}first\tone\r\nsecond\ttwo\r\n\r\n", 2],
    'lines of spaces'               => ['tsv', "first\tone\n  \nsecond\ttwo\n \n\t\n", 2],
    'lines that end with CR'        => ['tsv', "first\tone\rsecond\ttwo\r", 2],
    'UTF-16 as PowerShell saves it' => ['tsv', "\xff\xfe" . "first\tone\r\nsecond\ttwo\r\n" =~ s/(.)/$1\0/gsr, 2],
    'lines without a last end'      => ['tsv', "first\tone\nsecond\ttwo", 2],
    'JSON lines that Windows saved' => ['jsonl', qq({"key":"first","value":"one"}\r\n\r\n{"key":"second","value":"two"}\r\n), 2],
    'one JSON document'             => ['json', qq($bom [{"key":"first","value":"one"},\n {"key":"second","value":"two"}]\n), 2],
    'an array as JSON lines'        => ['jsonl', qq([{"key":"first","value":"one"}, {"key_b64":"c2Vjb25k","value":"two"}]), 2],
);
for my $what (sort keys %stored) {
    my ($format, $input, $count) = @{ $stored{$what} };
    cairn('del', 'first', 'second');
    is((cairn('mput', '--format', $format, { input => $input }))[0], "0 $count\n", $what);
    is((cairn('mget', 'first', 'second'))[0], "0 first\tone\nsecond\ttwo\n", 'keys and values as they were meant');
}
my %refused = (
    'UTF-16 without its mark'      => ['tsv', "a\0\t\0b\0\n\0", qr/UTF-16.*--encoding.*save it as UTF-8/],
    'CSV'                          => ['tsv', "a;b\n", qr/line 1 has no tab.*cairn import/],
    'a member that is given twice' => ['jsonl', qq({"key":"a","key":"b","value":""}\n), qr/line 1: duplicate/],
    'JSON as a table'              => ['tsv', qq({"key":"a","value":"b"}\n), qr/--format jsonl/],
    'a document that is cut'       => ['json', '[{"key":"a"', qr/not JSON: line 1/],
    'an element without a value'   => ['json', '[{"key":"a","value":"b"},{"key":"c"}]', qr/element 2 is not an object/],
    'a Windows path'               => ['tsv', "path\tC:\\data\n", qr/line 1: invalid escape; a backslash must be followed by/],
    'a line without an end'        => ['tsv', 'x' x (65 << 20), qr/line 1 is longer than the limit of 64 MiB/],
);
for my $what (sort keys %refused) {
    my ($format, $input, $why) = @{ $refused{$what} };
    my ($out, $err) = cairn('mput', '--format', $format, { input => $input });
    is($out, "2 0\n", "$what is refused");
    like($err, $why, 'and told') or diag $err;
}
my %doubted = (
    "a\tone\n\nb\ttwo\n" => qr/line 3 follows a blank line/,
    "key\tvalue\n"       => qr/line 1 looks like a header/,
    qq("a"\t"one"\n)     => qr/line 1 is quoted like CSV/,
    "a\tone\tremark\n"   => qr/line 1 has more than two columns/,
    "a \tone\n"          => qr/line 1 has a space at the start or end of its key/,
    "a\tcaf\xe9\n"       => qr/line 1 is not UTF-8.*--encoding/,
);
for my $input (sort keys %doubted) {
    like(join('', cairn('mput', { input => $input })), qr/^0 \d\ncairn: warning: $doubted{$input}/, 'doubtful input gets a warning');
}
cairn('mput', '--encoding', 'windows-1252', { input => "a\tcaf\xe9\n" });
is((cairn('get', 'a'))[0], "0 caf\xc3\xa9", 'mput --encoding');
cairn('del', 'a', 'b', 'key', '"a"', 'a ');

# --- txn
cairn('mput', { input => "t/old\t1\nt/old \t2\n" });
is(join('', cairn('txn', { input => "if t/a absent \n  \n  put t/a 1\nput t/b \ndelete t/old \nttl t/a 1h \nelse t/a \n" })),
    '0 ', 'txn takes indentation, trailing spaces and lines of spaces');
is((cairn('scan', 't/'))[0], "0 t/a\t1\nt/b\t\nt/old \t2\n", 'and means the keys without them');
like(join('', cairn('txn', { input => "if t/a value 1\nput t/a 2 \ndelete\tt/old \n" })),
    qr/^0 cairn: warning: line 2 ends with a space[^\n]*\n\z/, 'a value that ends with a space gets a warning');
is((cairn('scan', 't/'))[0], "0 t/a\t2 \nt/b\t\n", 'it keeps the space, and so does a key behind a tab');
like(join('', cairn('txn', { input => '{"if":[{"key":"t/a","absent":true}],"if":[],"then":[{"key":"t/a","value":""}]}' })),
    qr/^2 .*duplicate/, 'a second "if" does not replace the first');
like((cairn('txn', { input => 'if t/a value ' . 'x' x (9 << 20) }))[1], qr/limit: 8 MiB for a value in a condition/, 'txn names its limit');
cairn('del', '--prefix', 't/');

# --- --exec
my $hostile = q{-x/$(echo no) `echo no` "'; *};
cairn('mput', { input => "-x/\\x00\tnever\n$hostile\t$hostile\n" });
my ($ran, $warned) = cairn('watch', '--initial', '-n', 2, '--exec', 'printf "[%s]" "$CAIRN_KEY"; cat', '--', '-x/');
is($ran, "0 [$hostile]$hostile", 'keys and values stay text for a command');
like($warned, qr/not run for key -x\/\\x00: .*NUL/, 'which is not run for a key with a NUL byte');
cairn('del', '--prefix', '-x/');
my $folder = tempdir(CLEANUP => 1);
cairn('put', 'synced/a', 1);
is((run_command(['sh', '-c', 'cd "$0" && exec "$@"', $folder, bin('cairn'), '--endpoints', $cluster->endpoints,
    'sync', '--once', '--exec', 'ls "$CAIRN_DIR"', '--', 'synced', '-d']))[1], "a\n", 'CAIRN_DIR is never an option');
cairn('del', 'synced/a');

cairn('put', "odd\t\r\n\x01", "\r\n\\");
my ($document) = ($cluster->cairn('scan', '-o', 'json'))[1];
cairn('del', '--prefix', '', '--yes');
is((cairn('mput', '--format', 'json', { input => $document }))[0], "0 3\n", 'mput reads what scan -o json prints');
is((cairn('get', "odd\t\r\n\x01"))[0], "0 \r\n\\", 'odd bytes, too');

# --- put
cairn('put', 'dash', '--', '-');
is((cairn('get', 'dash'))[0], '0 -', 'a single dash behind -- is a value');
cairn('put', '--', 'dash', '-', { input => 'from stdin' });
is((cairn('get', 'dash'))[0], '0 from stdin', 'with -- before the key, - is stdin');
my ($exit, $out, $err) = run_command(['sh', '-c', "yes | head -c 2000000000 | '@{[bin('cairn')]}' --endpoints @{[$cluster->endpoints]} put large -"]);
is($exit, 1, 'a value of 2 GB is refused');
like($err, qr/larger than the limit: .*16 MiB \(this node's --value-bytes\) \(ERR_VALUE_TOO_LARGE\)/, 'and the limit named');

# --- Options
for my $timeout ('5s', '5 s', '7.5S', '2 min', '5000 ms') {
    is((cairn('--timeout', $timeout, 'get', 'dash'))[0], '0 from stdin', "--timeout '$timeout'");
}
like((cairn('--timeout', '5 parsecs', 'get', 'dash'))[1], qr/not a duration such as/, 'what is no duration is refused');

# --- Names
my %meant = (set => 'put', rm => 'del', list => 'ls', member => 'node list', endpoint => 'health', sttaus => 'status');
for my $word (sort keys %meant) {
    ($out, $err) = cairn($word);
    like("$out$err", qr/^2 .*did you mean $meant{$word}\?/s, "$word means $meant{$word}");
}
my ($version) = cairn('version');
is((cairn('--version'))[0], $version, 'cairn --version');
my $json = decode_json(($cluster->cairn('-o', 'json', 'version'))[1]);
is("0 cairn $json->{version}\n", $version, 'and as JSON');
is(decode_json(($cluster->cairn('-o', 'json', 'locate', 'a'))[1])->{primary}, 'n1', 'locate as JSON');
{
    local $ENV{CAIRN_ENDPOINT} = $cluster->endpoints;
    local $ENV{CAIRN_SERVICE_HOST} = '10.0.0.1'; # Kubernetes sets this for a service named cairn
    (undef, undef, $err) = run_command([bin('cairn'), '--endpoints', $cluster->endpoints, 'get', 'dash']);
    is($err, '', 'with --endpoints no variable matters');
    local $ENV{CAIRN_ENDPOINTS};
    delete $ENV{CAIRN_ENDPOINTS};
    my $folder = $cluster->folder;
    mkdir "$folder/.cairn";
    open my $env, '>', "$folder/.cairn/env" or die "$folder/.cairn/env: $!";
    print $env 'CAIRN_ENDPOINTS=', $cluster->endpoints, "\n";
    close $env;
    ($exit, $out, $err) = run_command(['sh', '-c', "cd '$folder' && '@{[bin('cairn')]}' get dash"]);
    is("$exit $out", '0 from stdin', 'endpoints of .cairn/env');
    is($err, "cairn: unknown environment variable CAIRN_ENDPOINT; did you mean CAIRN_ENDPOINTS?\n", 'a misspelt variable is told');
}

# --- On a terminal
sub on_terminal {
    my $command = join ' ', map { "'$_'" } bin('cairn'), '--endpoints', $cluster->endpoints, @_;
    return (run_command(['script', '-qec', $command, '/dev/null']))[1];
}
cairn('put', "esc\e[2J\nx", 'v');
is((cairn('ls', 'esc'))[0], "0 esc\e[2J\nx\n", 'a pipe gets the bytes of a key');
is(on_terminal('ls', 'esc'), "esc\\x1b[2J\\nx\r\n", 'a terminal gets escapes');
is(on_terminal('get', 'dash'), "from stdin\r\n", 'get ends its line there');

# --- top
($exit, $out, $err) = $cluster->cairn('top', '--once');
is($exit, 0, 'top measures a second') or diag $err;
like($out, qr/^NODE +GETS.*\nn1 +\d+ /m, 'and shows each node');
is((grep { length > 80 } split /\n/, $out), 0, 'in 80 columns');
is(decode_json(($cluster->cairn('top', '-o', 'json'))[1])->[0]{name}, 'n1', 'or as JSON');

# --- bench
($exit, $out, $err) = $cluster->cairn('bench', '--duration', '200 ms', '--warmup', '0.1s', '--clients', 2, '--value-size', '1K', '--prefix', 'b/');
is(decode_json($out)->{value_size}, 1024, 'bench takes sizes');
like($err, qr{keys b/… remain}, 'says that its keys stay');
my $load = wait_until('a run that has measured something', sub {    # a stall can outlast one
    (undef, $out) = $cluster->cairn(qw(bench --duration 200ms --warmup 100ms --clients 1 --keys 10 --prefix b/ --txn-keys 3 --clean));
    my $run = decode_json($out);
    return ($run->{ops} || %{ $run->{errors} }) && $run;
});
is_deeply([$load->{txn_keys}, $load->{errors}, $load->{ops} > 0], [3, {}, 1], 'or transactions') or diag $out;
cairn('put', 'b/mine', 'x');
cairn('bench', '--duration', '100ms', '--warmup', '100ms', '--clients', 2, '--prefix', 'b/', '--clean');
is((cairn('ls', '-R', 'b/'))[0], "0 b/mine\n", 'and deletes no others with --clean');
my $puts  = counter($cluster, 1, 'puts');
my $bench = Cairn::Standby->start($cluster, qw(bench --duration 10m --warmup 0s --clients 2 --keys 10));
wait_until('the load', sub { counter($cluster, 1, 'puts') > $puts + 10 });
$bench->stop('INT');
cmp_ok(decode_json(($bench->output =~ /^(\{.*\})/ms)[0])->{ops}, '>', 0, 'Ctrl-C reports what was measured');

# --- Token files. This comes last: the cluster has users from here on.
cairn('user', 'add', 'root', '--admin', '--keep-open', '--save', "$folder/token");
my ($token) = (run_command(['cat', "$folder/token"]))[1] =~ /(\S+)/;
like((cairn('--token-file', "$folder/token", 'user', 'add', 'many', '--raw-prefix', map { ('--read', $_ . 'x' x 500) } 1 .. 1100))[1],
    qr/list of users .* at most 512 KiB/, 'the limit of the list of users is named');
cairn('--token-file', "$folder/token", qw(user add reader --read public/ --save), "$folder/reader");
for my $command (['ls', '.'], ['scan', '.'], ['del', '--prefix', '.']) {
    like((cairn('--token-file', "$folder/reader", @$command))[1], qr/: \. \(ERR_DENIED\)$/, "a denied `@$command` names that prefix");
}
sub show_user {
    open my $file, '>:raw', "$folder/token" or die;
    print $file @_;
    close $file;
    return join '', cairn('--token-file', "$folder/token", 'user', 'show');
}
like(show_user($_), qr/^0 .*root/s, 'a token as an editor saves it') for "$bom$token\r\n", "\n $token \t\n", qq("$token"\r);
like(show_user("\xff\xfe" . $token =~ s/(.)/$1\0/gr), qr/^2 .*is UTF-16/, 'a token in UTF-16');
like(show_user("\n"), qr/^2 .*is empty/, 'an empty token file');

is($cluster->stop(1), 0, 'stopped');

done_testing;
