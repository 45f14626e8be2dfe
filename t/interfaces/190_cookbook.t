#!/usr/bin/perl
# The pages of docs/interfaces/cookbook tell the truth: their commands run as they stand, in the order of the page, in one shell beside a cluster as `cairn dev up` makes
# it, and print what the page says. Where a page shows something that follows by itself (a file that is mirrored), it is looked at until it is so.
#
# Tier: gate
use strict;
use warnings;
use Cwd qw(getcwd);
use File::Basename qw(basename);
use File::Temp qw(tempdir);
use IPC::Open2 qw(open2);
use Test::More;
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(run_command bin free_ports);
use Cairn::Postgres;

my @pages = grep { basename($_) ne 'README.md' } glob 'docs/interfaces/cookbook/*.md';
my $index = do { local (@ARGV, $/) = 'docs/interfaces/cookbook/README.md'; <> };
my $dir = tempdir('cairn-cookbook-XXXXXX', DIR => '/tmp', CLEANUP => 1);
my ($home, $owner) = (getcwd(), $$);
my ($postgres, $doomed);
my $cairn = bin('cairn');
$cairn = "$home/$cairn" if $cairn !~ m{^/};

END {
    if ($$ == $owner) {
        my $status = $?;
        run_command([$cairn, 'umount', $_], timeout => 60) for grep {-d} glob "$dir/{web?,dns}";
        run_command([$cairn, 'dev', 'destroy', '--dir', "$dir/.cairn"], timeout => 60);
        $_->destroy for grep { defined } $postgres, $doomed;
        chdir '/';
        $? = $status;
    }
}

# What stands behind a prompt, with the lines of a here-document, and what is printed under it.
sub commands {
    my ($page) = @_;
    open my $in, '<', $page or die "$page: $!";
    my $text = do { local $/; <$in> };
    my @found;
    for my $block ($text =~ /^```console\n(.*?)^```$/msg) {
        my $until;
        for my $line (split /^/, $block) {
            if (defined $until) {
                $found[-1]{command} .= $line;
                undef $until if $line eq "$until\n";
            } elsif ($line =~ s/^\$ //) {
                push @found, { command => $line, output => '' };
                ($until) = $line =~ /<<'(\w+)'/;
            } else {
                $found[-1]{output} .= $line;
            }
        }
    }
    return @found;
}

my ($shell_in, $shell_out);
sub ask {
    my ($command) = @_;
    my $said = '';
    print $shell_in "$command\necho; echo \"--- \$?\"\n";
    local $SIG{ALRM} = sub { die "no end after 60 s: $command" };
    alarm 60;
    while (defined(my $line = readline $shell_out)) {
        last if $line =~ /^--- \d+$/;
        $said .= $line;
    }
    alarm 0;
    return $said =~ s/\n\z//r;
}

# Looking twice changes nothing.
sub is_look { return $_[0] =~ /^(cat|ls|wc|dig|cairn (ls|get)) / && $_[0] !~ />/ }

# Versions, which put prints, are what they are.
sub is_so {
    my ($command, $said, $expected) = @_;
    return $command =~ /cairn put/ && $expected =~ /^\d+\n$/ ? $said =~ /^\d+\n$/ : $said eq $expected;
}

my ($exit, undef, $err) = run_command([$cairn, 'dev', 'up', '--mount', '--dir', "$dir/.cairn"], timeout => 120);
is($exit, 0, 'a cluster with a mount') or BAIL_OUT($err);
my ($endpoints) = do { local (@ARGV, $/) = "$dir/.cairn/env"; <> } =~ /CAIRN_ENDPOINTS='(.*)'/;
$doomed   = Cairn::Postgres->new(endpoints => $endpoints);    # two-servers.md kills it
$postgres = Cairn::Postgres->new(endpoints => $endpoints);    # for psql, which `make run` provides
@ENV{qw(HOST_A HOST_B)} = map { $_->{folder} } $doomed, $postgres;
($ENV{DNS_PORT}) = free_ports(1);    # reserved on 127.0.0.1, so the page uses 127.0.0.2
for my $page (@pages) {
    my $name = basename($page);
    like($index, qr/\]\(\Q$name\E\)/, "$name stands in the index");
    subtest $name => sub {
        my @commands = commands($page);
        cmp_ok(scalar @commands, '>', 3, 'has commands');
        my $pid = open2($shell_out, $shell_in, 'bash', '--norc', '-c', "cd '$dir' && . .cairn/env && exec bash --norc 2>&1");
        $shell_in->autoflush(1);
        for my $item (@commands) {
            my ($command, $expected) = @{$item}{qw(command output)};
            my ($until, $said) = time + 20;
            do {
                sleep 0.1 if defined $said;
                $said = ask($command);
            } while (!is_so($command, $said, $expected) && is_look($command) && time < $until);
            ok(is_so($command, $said, $expected), (split /\n/, $command)[0]) or diag "printed: $said\nthe page says: $expected";
        }
        print $shell_in "kill \$(jobs -p) 2>/dev/null; wait; exit\n";
        close $shell_in;
        waitpid $pid, 0;
    };
}
done_testing;
