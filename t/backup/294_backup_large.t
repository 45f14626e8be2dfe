#!/usr/bin/perl
# Shows that large values survive backup, restore, export and import intact, like other values. A
# backup stores them again only if they have changed.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use Cairn::Json qw(decode_json);
use Cairn::Bytes qw(generate);
use Cairn::Cluster qw(bin run_command);

my $folder  = tempdir(CLEANUP => 1);
my $backups = "$folder/backups";
my @args    = (nodes => 3, args => [qw(--partitions 16)]);
my $cluster = Cairn::Cluster->new(@args);

sub make_value { my ($seed, $bytes) = @_; my $value = generate { pack 'NN', $seed, $_ } $bytes / 8 + 1; return substr $value, 0, $bytes }

sub backup {
    my ($exit, $out, $err) = $cluster->cairn('backup', $backups, '-o', 'jsonl');
    is($exit, 0, 'a backup') or diag $err;
    return $exit ? {} : decode_json($out);
}

sub holds {
    my ($of, $key, $value, $name) = @_;
    my ($exit, $out, $err) = $of->cairn('get', $key);
    ok($exit eq '0' && $out eq $value, $name) or diag "exit $exit, " . length($out) . " bytes; $err";
}

my %values = (a => make_value(1, 20_000_003), b => make_value(2, 9_000_000), small => 'small');
for my $key (sort keys %values) {
    my ($exit, undef, $err) = $cluster->cairn('put', $key, { input => $values{$key} });
    is($exit, 0, "$key is stored") or diag $err;
}
my $first = backup();
is($first->{bytes}, 29_000_008, 'it holds all bytes');
is(backup()->{changed}, 0, 'what is the same is not stored again');
is(($cluster->cairn('append', 'b', 'more'))[0], 0, 'one grows');
$values{b} .= 'more';
is(backup()->{changed}, 1, 'and is stored again');
is(($cluster->cairn('verify', $backups))[0], 0, 'the folder is whole');

my $other = Cairn::Cluster->new(@args);
my ($exit, undef, $err) = $other->cairn('restore', $backups);
is($exit, 0, 'another cluster gets it all') or diag $err;
holds($other, $_, $values{$_}, "$_ is what it was") for sort keys %values;
($exit, undef, $err) = $other->cairn('restore', $backups, '--merge', '--at', 1);
is($exit, 0, 'the first moment over that') or diag $err;
holds($other, 'b', substr($values{b}, 0, 9_000_000), 'b has not grown yet');

# --- Export and import
for my $format (qw(csv jsonl)) {
    my $file = "$folder/all.$format";
    ($exit, undef, $err) = $cluster->cairn('export', $file);
    is($exit, 0, "export as $format") or diag $err;
    ($exit, undef, $err) = $other->cairn('import', $file, '--prefix', "$format/");
    is($exit, 0, 'import') or diag $err;
    holds($other, "$format/$_", $values{$_}, "$_ came through") for sort keys %values;
}

# --- A file with hard links is restored in less memory than its size. It has a hole in the middle
#     and at its end, and extended attributes, which the restore reads in between.
{
    my $node = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
    my $value = join '', map { $_ % 8 == 1 ? make_value($_, 1_000_003) : "\0" x 1_000_003 } 1 .. 80;
    my $rows = join '', map { qq({"key":"l/$_","value":"","link":"00000000000000ff","xattrs":{"user.a":"b"}}\n) } qw(one two);
    my @limit = ($ENV{BUILD} // '') =~ /san-/ ? () : ('prlimit', '--data=' . (64 << 20));
    my $count = sub { scalar grep { /$_[0]/ } split /\n/, ($node->cairn(qw(ls -R), $_[1]))[1] };
    $node->cairn(qw(import -), { input => $rows });
    is(($node->cairn(qw(--timeout 60s put l/one), { input => $value }))[0], 0, 'a large file with two links');
    is(($node->cairn(qw(--timeout 60s backup), "$folder/linked"))[0], 0, 'is backed up');
    for ([ 'copy/two', 2, qw(l/ --into copy/) ], [ 'l/two', 2, qw(l/ --merge --skip-damaged) ], [ 'l/one', 1, qw(l/one --merge) ]) {
        my ($key, $links, @options) = @$_;
        # A merge writes only a file that has changed.
        $node->cairn(qw(put l/one changed)) if $key eq 'l/two';
        $node->cairn(qw(del l/one)) if $key eq 'l/one';
        $node->cairn(qw(put l/two changed)) if $key eq 'l/one';
        ($exit, undef, $err) = run_command([ @limit, bin('cairn'), '--endpoints', $node->endpoints,
                qw(--timeout 60s restore), "$folder/linked", @options ], timeout => 300);
        is($exit, 0, "restore @options") or diag $err;
        holds($node, $key, $value, "$key has every byte");
        is(decode_json(($node->cairn(qw(get --meta -o json), $key))[1])->{links} // 1, $links, "and $links links");
    }
    is($count->('.', '.cairn-xattrs/'), 3, 'each of the three files has its attributes');
    is($count->('[0-9a-f]$', '.cairn-links/'), 2, 'no replaced inode stays');
    is($count->('.', '.cairn-locks/'), 0, 'and no temporary key');
}

done_testing;
