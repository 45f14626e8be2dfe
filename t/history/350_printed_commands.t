#!/usr/bin/perl
# Shows that a printed command can be pasted into dash and bash, whatever the names in it contain: it
# does what it says, and runs no part of a name.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cwd qw(abs_path);
use File::Temp qw(tempdir);
use Cairn::Cluster qw(bin run_command);
use Cairn::Past;

my $cluster = start_cluster(nodes => 1);
my $temp = tempdir(CLEANUP => 1);
@ENV{qw(HOME CAIRN_ENDPOINTS)} = ($temp, $cluster->endpoints);
$ENV{PATH} = abs_path(bin('cairn')) =~ s{/[^/]*$}{}r . ":$ENV{PATH}";

# Runs the command that the pattern finds in the text, and returns its output. Bash expands ! as it
# does at a prompt.
sub paste {
    my ($shell, $text, $pattern, $preamble) = @_;
    my ($command) = $text =~ $pattern or die "no command in: $text";
    unlike($command, qr/[\x00-\x1f\x7f\xff]/, "$shell: $command" =~ s/#/\\#/gr);
    open my $script, '>', "$temp/script" or die $!;
    print $script "cd\n", $shell eq 'bash' ? "set -H -o history\n" : '', $preamble // '', "\n$command\n";
    close $script or die $!;
    my (undef, $out) = run_command([ $shell, "$temp/script" ], timeout => 60);
    ok(!unlink("$temp/MARK"), 'runs no part of the name');
    return $out;
}

sub has { return (attempt(qw(get --), $_[0]))[0] eq '0' }

my @names = ("it's; touch MARK #", "a\t'; touch MARK #", "a\ntouch MARK\n", '$(touch MARK)`touch MARK`', "b\\'; touch MARK #\\",
    "-\e1%s\\n\"!!)\$HOME\xff", '~', '* {a,b} !!', "caf\xc3\xa9", '-x', '/abs', "\x01'" x 200);
my $SHOW = q{cairn() { printf '<%s>' "$@"; }};

for my $shell (qw(dash bash)) {
    for my $i (0 .. $#names) {
        my $prefix = "$names[$i]/$shell/";
        cairn(qw(snapshot create --), "$shell$i", $prefix);
        cairn(qw(put --), "${prefix}k", 1);
        my $said = cairn(qw(undo --to), "$shell$i", '--', $prefix);
        paste($shell, $said, qr/^to undo this: (.*)/m);
        ok(has("${prefix}k"), 'and takes back an undo');
        $said = (attempt('backup', "$temp/backup", '--at', "$shell$i"))[2];
        like(paste($shell, $said, qr/use `(cairn export .*)`, or create/s, $SHOW), qr/<\Q$prefix\E>\z/, "and has the snapshot's prefix");
    }
}

# No word of dash can end with a newline, unless it spans lines.
my $ending = "n'; touch MARK #\n";
cairn(qw(snapshot create ending), $ending);
cairn('put', $ending, 1);
my $said = cairn(qw(undo --to ending), $ending);
paste($_, $said, qr/^to undo this: (.*)/m) for qw(dash bash);
ok(has($ending), 'bash restores a key that ends with a newline');

cairn(qw(history keep), '', qw(--for 1h));
for my $shell (qw(dash bash)) {
    for my $name (@names) {
        paste($shell, (attempt(qw(run -- cairn put --), "$name/run", 1))[2], qr/^to undo this run: (.*)/m);
        ok(!has("$name/run"), 'and undoes a run');
    }
    my $directory = "$temp/$names[0]$shell";
    cairn('backup', $directory);
    opendir my $listing, $directory or die $!;
    truncate "$directory/$_", 100 for grep { -f "$directory/$_" && -s _ > 100 } readdir $listing;
    like(paste($shell, (attempt('verify', $directory))[1], qr/take a new backup: (.*)/, $SHOW), qr/<\Q$directory\E>\z/, "and has the backup's directory");
}

done_testing;
