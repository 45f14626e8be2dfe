#!/usr/bin/perl
# Presses Tab in interactive bash, zsh and fish, and checks the words that the command would get. A
# key must arrive unchanged, whatever a shell would make of its characters.
#
# Tier: short
use strict;
use warnings;
use Cwd qw(abs_path);
use File::Path qw(make_path);
use File::Temp qw(tempdir);
use IPC::Open2 qw(open2);
use Test::More;
use Cairn::Cluster qw(bin run_command wait_until);
use Cairn::Mount qw(read_bytes write_bytes);

my $cluster = Cairn::Cluster->new(standalone => 1);
my $home    = tempdir(CLEANUP => 1);
my $ODD     = q{odd $(date) `id` *?[a] 'b' "c" !d; é};
$cluster->cairn('put', $_, 'x') for 'fruit/apple', 'fruit/apricot', 'my dir/a b', 'host:1=x', '~home', $ODD;

# fish indexes all manual pages in the background unless generated_completions exists.
make_path(map {"$home/$_"} qw(bin zsh share/fish/vendor_completions.d .local/share/fish/generated_completions), 'local dir');
write_bytes("$home/local dir/file", '');
write_bytes("$home/bin/show", qq{#!/bin/sh\nshift 3; printf '<%s>' "\$@" >"$home/next"; mv "$home/next" "$home/shown"\n});
chmod 0755, "$home/bin/show";
symlink abs_path(bin('cairn')), "$home/bin/cairn";
write_bytes("$home/$_->[1]", (run_command([ bin('cairn'), 'completion', $_->[0] ]))[1])
    for [ zsh => 'zsh/_cairn' ], [ fish => 'share/fish/vendor_completions.d/cairn.fish' ];

delete @ENV{ grep {/^(XDG_|ZDOTDIR|INPUTRC)/} keys %ENV };
@ENV{qw(HOME PATH XDG_DATA_DIRS TERM LC_ALL SHELL CAIRN_ENDPOINTS)} =
    ($home, "$home/bin:$ENV{PATH}", "$home/share", 'xterm', 'C.UTF-8', '/bin/sh', $cluster->endpoints);

my @CASES = (
    [ "heal\t",                     '<health>' ],
    [ "node dr\tn1",                '<node><drain><n1>' ],
    [ "put --if-a\t",               '<put><--if-absent>' ],
    [ "get --consistency=st\t",     '<get><--consistency=stale>' ],
    [ "get fr\tapr\t--meta",        '<get><fruit/apricot><--meta>' ],
    [ "get my\t\t",                 '<get><my dir/a b>' ],
    [ "get 'my dir/a\t",            '<get><my dir/a b>' ],
    [ "get \"my dir/a\t",           '<get><my dir/a b>' ],
    [ "get host:1=\t",              '<get><host:1=x>' ],
    [ "get od\t",                   "<get><$ODD>" ],
    [ "get \\~h\t",                 '<get><~home>' ],
    [ "put k --file loc\t\t",       '<put><k><--file><local dir/file>' ],
    [ "put k --file=loc\t\t",       '<put><k><--file=local dir/file>' ],
    [ "put k loc\t",                '<put><k><loc>' ],
);

# Types each line after `cairn`, then goes to its start, and puts `show` before it.
sub try_shell {
    my ($name, $command, $setup, @cases) = @_;
    my $pid = open2(my $unused, my $keys, "cd '$home' && exec script -qfc '$command' screen >/dev/null");
    my $type = sub {
        unlink "$home/shown";
        print $keys "$_[0]\r";
        eval { wait_until("$name to run the line", sub { -e "$home/shown" }, 60) } or do {
            kill 'KILL', $pid;
            die $@, read_bytes("$home/screen");
        };
        return read_bytes("$home/shown");
    };
    $type->("$setup; show 1 2 3");
    is($type->("cairn --timeout 30s $_->[0]\cAshow "), $_->[1], "$name: " . $_->[0] =~ s/\t/<Tab>/gr) for @cases;
    print $keys "exit\r";
    close $keys;
    waitpid $pid, 0;
}

my $COMPINIT = 'bindkey -e; autoload compinit; compinit -uD';
try_shell('bash', 'bash --norc -i', 'set -u; source <(cairn completion bash)', @CASES);
try_shell('zsh', 'zsh -fi', "fpath+=~/zsh; $COMPINIT", @CASES);
try_shell('fish', 'fish -i', 'true', @CASES);
try_shell('zsh, sourced', 'zsh -fi', "$COMPINIT; source <(cairn completion zsh)", $CASES[4]);

done_testing;
