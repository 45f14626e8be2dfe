#!/usr/bin/perl
# Proves that the simulator finds planted bugs: `make mutants`. See README.md beside this file.
#
#   run.pl [--build DIR] [--only NNN[-NNN],…] [--seconds N] [--first N] [--jobs N] [--sim-flags '…']
#          [--dir DIR] [--work DIR] [--resume] [--learn] [--keep] [--brief] [--check]
#
# For each NNN-name.patch here: copies sources and objects to DIR/mutants/NNN, applies the patch,
# rebuilds what depends on it, and runs the simulator until a run fails or the budget of processor
# time ends. The failing seed must then pass without the patch.
#
# A patch with a "# scenario:" line must fail that part of the simulator's self-test instead.
#
# A patch with a "# test:" line is a bug that no simulator can reach. The named test must pass without
# it and fail with it. That is the source of a unit test, or a system test. For a system test, the
# bug is built into the "# program:", or else into the PostgreSQL wrapper (t/sql/mutants/README.md).
#
#   --work    where the copies and results go, instead of DIR/mutants
#   --first   the first seed; also ignores seeds.txt
#   --resume  skips the mutants that were found with the same simulator, patch and flags
#   --learn   writes the seeds that found mutants to seeds.txt
#   --keep    leaves the copies
#   --brief   holds to --seconds also where a patch asks for more
#   --check   only says, as TAP, whether every patch still applies, and whether the lists beside the
#             patches agree with them; needs no build and no git
#
# Exit 0: exactly those of survivors.txt survived (or the check passed); 1: not so; 2: usage, or
# something else went wrong.
use strict;
use warnings;
use Cwd qw(getcwd);
use File::Basename qw(basename dirname);
use File::Path qw(make_path remove_tree);
use File::Spec;
use Digest::MD5;
use Errno;
use Getopt::Long;
use Time::HiRes qw(time);

my %option = (
    build => $ENV{BUILD} // 'build', seconds => 60, jobs => 1, dir => dirname(__FILE__),
    'sim-flags' => '', only => '',
    'build-seconds' => 300,                    # of one mutant's build, which takes about one
    'patience'      => $ENV{SAN} ? 120 : 20,   # processor time of one run: some mutants hang
    'elapsed'       => 1800,                   # at most, of one call of the simulator
    'slice'         => 3,                      # processor time of one call of the simulator
);
GetOptions(\%option, qw(build=s only=s seconds=i first=i jobs=i sim-flags=s dir=s work=s),
    qw(check resume learn keep brief)) && !@ARGV
  or die_usage();

sub die_usage {
    print STDERR "usage: run.pl [--build DIR] [--only NNN[-NNN],…] [--seconds N] [--first N] [--jobs N]\n",
      "              [--sim-flags F] [--resume] [--learn] [--keep] [--brief] [--check]\n";
    exit 2;
}

# In a mutant's tree, the build directory needs a relative name. With an absolute one, make would
# compile the bug into the real build.
my $tree_build = File::Spec->abs2rel($option{build});
$tree_build = 'build' if $tree_build =~ m{^\.\.(/|$)};

$option{work} //= "$option{build}/mutants";
my $seeds_path   = "$option{dir}/seeds.txt";
my $results_path = "$option{work}/results";

# --- Patches: unified diffs behind a few lines of comment

# The program of a unit test's source, below the build directory; undef for another test.
sub unit_target { return $_[0] =~ m{^t/unit/(.*)\.c$} ? "t/$1" : undef }

# { number, name, path, bug, flags, bias, program, seconds, check, hunks => [ { file, before, after } … ] }; dies with a text when it is malformed.
sub mutant_read {
    my ($path) = @_;
    my ($number, $name) = $path =~ m{/(\d{3,4})-([a-z0-9-]+)\.patch$} or die "$path: the name is not NNN-name.patch\n";
    my %mutant = (number => $number, name => $name, path => $path, flags => '', bias => '', seconds => 0, check => '',
        program => 'sim', hunks => []);
    open my $in, '<', $path or die "$path: $!\n";
    my ($file, $hunk);
    while (my $line = <$in>) {
        if (!defined $file && $line =~ /^# (bug|row|effect|flags|bias|program|seconds|check|test|scenario): (.*\S)/) {
            $mutant{$1} = $2;
        } elsif ($line =~ m{^--- a/}) {
            undef $hunk;
        } elsif (!$hunk && $line =~ m{^\+\+\+ b/(\S+)}) {
            $file = $1;
        } elsif ($line =~ /^@@ /) {
            defined $file or die "$path:$.: a hunk without a file\n";
            push @{ $mutant{hunks} }, $hunk = { file => $file, before => '', after => '' };
        } elsif ($hunk && $line =~ /^([ +-])(.*\n)/) {
            $hunk->{before} .= $2 if $1 ne '+';
            $hunk->{after}  .= $2 if $1 ne '-';
        } elsif ($line !~ /^(#|diff |index |--- |$)/) {
            die "$path:$.: neither comment nor diff\n";
        }
    }
    for my $field (qw(bug row effect)) {
        defined $mutant{$field} or die "$path: no \"# $field:\" line\n";
    }
    $mutant{target} = !$mutant{test}              ? "t/$mutant{program}"
                    : unit_target($mutant{test}) // ($mutant{program} eq 'sim' ? 'pgext/cairn_fdw.so' : $mutant{program} =~ s{^(?!t/)}{bin/}r);
    $mutant{binary} = "$option{build}/$mutant{target}";
    !$mutant{test} || -f $mutant{test} or die "$path: there is no test $mutant{test}\n";
    @{ $mutant{hunks} } or die "$path: it changes nothing\n";
    return \%mutant;
}

# Changes the files under $root, or only sees whether it could. Goes by text, not by line number: what a hunk replaces must stand in
# its file exactly once, so a patch either does what it was made for or fails loudly.
sub mutant_apply {
    my ($mutant, $root, $is_dry) = @_;
    my %text;
    for my $hunk (@{ $mutant->{hunks} }) {
        my $file = $hunk->{file};
        if (!defined $text{$file}) {
            open my $in, '<', "$root/$file" or die "$mutant->{path}: $file: $!\n";
            local $/;
            $text{$file} = <$in>;
        }
        my $count = () = $text{$file} =~ /\Q$hunk->{before}\E/g;
        $count == 1 or die "$mutant->{path} does not apply any more: $file has its text $count times\n";
        $text{$file} =~ s/\Q$hunk->{before}\E/$hunk->{after}/;
    }
    for my $file ($is_dry ? () : sort keys %text) {
        open my $out, '>', "$root/$file" or die "$root/$file: $!\n";
        print {$out} $text{$file};
        close $out or die "$root/$file: $!\n";
    }
}

# --- Building

# What runs below this process: ended with it.
my %below;
$SIG{INT} = $SIG{TERM} = sub { kill TERM => keys %below; exit 2 };

sub run_quietly {
    my ($seconds, @command) = @_;
    my $pid = open my $pipe, '-|';
    defined $pid or die "fork: $!\n";
    if ($pid == 0) {
        open STDERR, '>&', \*STDOUT;
        exec 'timeout', '--kill-after=5', $seconds, @command or exit 127;
    }
    $below{$pid} = 1;
    my @lines = <$pipe>;
    close $pipe;
    delete $below{$pid};
    return ($? & 127 ? 128 + ($? & 127) : $? >> 8, @lines);
}

# A tree in which make finds everything as it left it, times included, so that it rebuilds only what a patch touches. (Objects are
# copied, not linked: the compiler writes .d files in place.)
sub tree_make {
    my ($tree) = @_;
    my $build = $option{build};
    remove_tree($tree);
    make_path("$tree/$tree_build/t");
    my @shared = grep { -e } qw(Makefile mk proto t);
    symlink absolute($_), "$tree/$_" or die "$tree/$_: $!\n" for @shared;
    system('cp', '-a', qw(src fuse pgext), $tree) == 0 or die "cannot copy the sources\n";
    for my $part (qw(obj lib proto)) {
        system('cp', '-a', "$build/$part", "$tree/$tree_build/$part") == 0 or die "cannot copy $build/$part: build first\n";
    }
}

sub absolute {
    my ($path) = @_;
    return $path =~ m{^/} ? $path : getcwd() . "/$path";
}

# Builds the mutant's simulator or other program, and returns its path.
sub tree_build {
    my ($mutant, $tree) = @_;
    my $simulator = "$tree_build/$mutant->{target}";
    tree_make($tree);
    mutant_apply($mutant, $tree, 0);
    my @san = ("BUILD=$tree_build", $ENV{SAN} ? "SAN=$ENV{SAN}" : ());
    my @quick = $option{keep} || $ENV{SAN} ? () : ('STAGE_CFLAGS=-g0', 'STAGE_LDFLAGS=-Wl,-S');
    my ($status, @lines) =
      run_quietly($option{'build-seconds'}, 'make', '-rs', '-C', $tree, @san, @quick, $simulator);
    die "it does not build:\n", @lines > 20 ? @lines[-20 .. -1] : @lines if $status != 0;
    return "$tree/$simulator";
}

# The same for a system test, which finds the other programs beside it.
sub programs_build {
    my ($mutant, $tree) = @_;
    tree_build($mutant, $tree);
    make_path("$tree/$tree_build/bin");
    for my $path (glob "$option{build}/{released,pgext,bench,bin/*,t/*}") {
        my $link = "$tree/$tree_build" . substr $path, length $option{build};
        -e $link or symlink absolute($path), $link or die "$link: $!\n";
    }
}

# The same for the wrapper, which has its own Makefile. The other programs are shared.
sub wrapper_build {
    my ($mutant, $tree) = @_;
    my %links = ((map { $_ => $_ } qw(src sql)), map { ("build/$_" => "$option{build}/$_") } qw(bin lib t));
    remove_tree($tree);
    make_path("$tree/build");
    symlink absolute($links{$_}), "$tree/$_" or die "$tree/$_: $!\n" for keys %links;
    system('cp', '-a', 'pgext', $tree) == 0 && system('cp', '-a', "$option{build}/pgext", "$tree/build") == 0
      or die "cannot copy the wrapper\n";
    mutant_apply($mutant, $tree, 0);
    my ($status, @lines) = run_quietly($option{'build-seconds'}, 'make', '-s', '-C', "$tree/pgext",
        'BUILD=' . absolute("$tree/build"));
    die "it does not build:\n", @lines if $status != 0;
}

# --- Running

# The folders of runs that were ended from outside: named after their process, which is gone.
sub scratch_remove {
    for my $folder (glob('/dev/shm/cairn-sim-* /tmp/cairn-sim-*')) {
        remove_tree($folder) if $folder =~ /cairn-sim-(\d+)-\d+$/ && !kill(0, $1) && $!{ESRCH};
    }
}

# Runs seeds until one fails. Returns how many ran, and the failing seed and its violation if any.
sub simulate {
    my ($binary, @arguments) = @_;
    my ($status, @lines) = run_quietly($option{elapsed}, 'nice', $binary, '--jobs', 1,
        '--patience', $option{patience}, '--expect-violation', @arguments);
    scratch_remove();
    my ($panic) = grep { /^PANIC: |Sanitizer|runtime error/ } @lines;
    my ($place) = map { /^  at (\S+ in \w+)/ ? " ($1)" : () } @lines;
    my ($found) = grep { /^seed \d+: (?:VIOLATION|PANIC)/ } @lines;
    my ($runs)  = map { /^(\d+) seeds in/ ? $1 : () } @lines;
    die $status == 124 || $status == 137 ? "the simulator took more than $option{elapsed} s\n" : "the simulator says:\n", @lines
      if !defined $runs;
    return $runs if !$found;
    my ($seed, $text) = $found =~ /^seed (\d+): (?:VIOLATION )?(.*)/;
    $text =~ s/^at [\d.]+ s: //;
    $text = $panic =~ s/\n//r . ($place // "") if $text =~ /^PANIC/ && defined $panic;
    return ($runs, $seed, $text =~ s/\s+$//r);
}

sub processor_seconds {
    my (undef, undef, $user, $system) = times;
    return $user + $system;
}

# Searches for a run that fails, by the check that the patch names if it names one. With a known
# seed, two of three slices are runs that are like it, beginning with that seed itself. The third
# has ordinary seeds, in case the known one has come to mean another kind of run.
#
# Returns { runs, seed, like, text, other }: `seed` is undefined if nothing was found, `other` is
# the last violation of another check.
sub search {
    my ($mutant, $binary) = @_;
    my $seconds = $mutant->{seconds} > $option{seconds} && !$option{brief} ? $mutant->{seconds} : $option{seconds};
    my $end     = processor_seconds() + $seconds;
    my @flags   = split ' ', "$mutant->{flags} $option{'sim-flags'}";
    unshift @flags, '--soft' if $mutant->{program} eq 'simfs';    # a later --hard wins
    push @flags, '--bias', $mutant->{bias} if $mutant->{bias};
    my ($like)   = "@flags" =~ /--like (\d+)/;    # must be recorded with a find
    my $ordinary = { next => $option{first} // 1, like => $like };
    my $known    = $mutant->{known} && { next => $mutant->{known}{seed}, like => $mutant->{known}{like} };
    my %result   = (runs => 0);
    for (my $slice = 0; processor_seconds() < $end; $slice++) {
        my $series = $known && $slice % 3 != 2 ? $known : $ordinary;
        my @how    = (@flags, $series->{like} ? ('--like', $series->{like}) : ());
        my ($runs, $seed, $text) = simulate($binary, @how, '--first', $series->{next}, '--cpu', $option{slice});
        $series->{next} += $runs;
        $result{runs}   += $runs;
        next if !defined $seed;
        if (index($text, $mutant->{check}) < 0) {
            $result{other} = $text;
            next;
        }
        my (undef, undef, $unpatched) = simulate($mutant->{binary}, @how, '--seed', $seed);
        die "--seed $seed @how fails without the patch, too: $unpatched\n" if defined $unpatched;
        return { %result, seed => $seed, like => $series->{like} // $seed, text => $text };
    }
    return \%result;
}

# Runs a test. Returns its exit status, and the lines in which it or pg_regress reports a failure.
sub test_run {
    my ($test, $build) = @_;
    local $ENV{BUILD} = absolute($build);
    local $ENV{CMOCKA_MESSAGE_OUTPUT} = 'TAP';
    my $unit = unit_target($test);
    my ($status, @lines) = run_quietly($option{elapsed}, $unit ? "$build/$unit" : ($^X, '-It/lib', $test));
    return ($status, map { join ' ', split } grep { /^[\s#]*not ok |^PANIC: |\.\.\. FAILED/ } @lines);
}

# Each of these three builds the mutant in $tree and tries it. They return { verdict, text, seed, like }.
sub try_with_test {
    my ($mutant, $tree) = @_;
    my $is_wrapper = $mutant->{target} =~ m{^pgext/};
    ($is_wrapper ? \&wrapper_build : \&programs_build)->($mutant, $tree);
    my ($status, @failures) = test_run($mutant->{test}, $is_wrapper ? "$tree/build" : "$tree/$tree_build");
    my ($failure) = grep { index($_, $mutant->{check}) >= 0 } @failures;
    return { verdict => 'found', text => "found by $mutant->{test}: $failure" } if $status != 0 && $failure;
    return { verdict => 'survived',
             text    => "SURVIVED $mutant->{test}" . ($status != 0 ? "; only other checks failed: @failures" : '') };
}

sub try_with_scenario {
    my ($mutant, $tree) = @_;
    my $part = "--self-test=$mutant->{scenario}";
    my ($status, @lines) = run_quietly($option{elapsed}, $mutant->{binary}, $part);
    die "$part fails without the patch, too:\n", grep { !/^ok / } @lines if $status != 0;
    ($status, @lines) = run_quietly($option{elapsed}, tree_build($mutant, $tree), $part);
    my @failures  = map { /^not ok \d+ - (.*)/ ? $1 : /^(PANIC: .*)/ ? $1 : () } @lines;
    my ($failure) = grep { index($_, $mutant->{check}) >= 0 } @failures;
    return { verdict => 'found', text => "found by $part: $failure" } if defined $failure;
    return { verdict => 'survived',
             text    => "SURVIVED $part" . (@failures ? "; only other checks failed: @failures" : '') };
}

sub try_with_simulator {
    my ($mutant, $tree) = @_;
    my $result = search($mutant, tree_build($mutant, $tree));
    my $effort = sprintf '%d seeds in %.1f s', $result->{runs}, processor_seconds();
    if (!defined $result->{seed}) {
        my $other = defined $result->{other} ? "; only other checks found it: $result->{other}" : '';
        return { verdict => 'survived', text => "SURVIVED $effort$other" };
    }
    my $like = $result->{like} == $result->{seed} ? '' : " --like $result->{like}";
    return { %$result, verdict => 'found', text => "found with $effort by seed $result->{seed}$like: $result->{text}" };
}

# Appends one line to the results: number, key, verdict, seconds, seed, like, and the text to print.
sub mutant_run {
    my ($mutant) = @_;
    my $tree   = "$option{work}/$mutant->{number}";
    my $try    = $mutant->{test} ? \&try_with_test : $mutant->{scenario} ? \&try_with_scenario : \&try_with_simulator;
    my $result = eval { $try->($mutant, $tree) } // { verdict => 'error', text => "ERROR $@" };
    my ($verdict, $text) = @$result{qw(verdict text)};
    my $took = sprintf '%.1f', processor_seconds();
    remove_tree($tree) if !$option{keep};
    open my $out, '>>', $results_path or die "$results_path: $!\n";
    print {$out} join("\t", $mutant->{number}, $mutant->{key}, $verdict, $took, $result->{seed} // 0,
        $result->{like} // 0, $text =~ s/\s+$//r =~ tr/\t\n/ \r/r), "\n";
    close $out or die "$results_path: $!\n";
}

# The last result of each mutant, by number.
sub results_read {
    my %results;
    open my $in, '<', $results_path or return \%results;
    while (my $line = <$in>) {
        chomp $line;
        my %result;
        @result{qw(number key verdict seconds seed like text)} = split /\t/, $line =~ tr/\r/\n/r;
        $results{ $result{number} } = \%result if defined $result{text};
    }
    return \%results;
}

# Runs all, `jobs` at a time, each in a process of its own; prints in the order in which they end.
sub run_all {
    my @left = @_;
    my ($begin, $total, $done, %running) = (time, scalar @left, 0);
    while (@left || %running) {
        while (@left && keys %running < $option{jobs}) {
            my $mutant = shift @left;
            my $pid    = fork;
            defined $pid or die "fork: $!\n";
            if ($pid == 0) {
                %below = ();
                mutant_run($mutant);
                exit 0;
            }
            $running{$pid} = $mutant;
            $below{$pid}   = 1;
        }
        my $pid    = waitpid -1, 0;
        my $mutant = delete $running{$pid} or next;
        delete $below{$pid};
        $mutant->{result} = $? == 0 ? results_read()->{ $mutant->{number} }
                                    : { verdict => 'error', seconds => 0, text => "ERROR status $?" };
        printf "[%d/%d, %.0f s] %s %s: %s\n", ++$done, $total, time - $begin, @$mutant{qw(number name)},
          $mutant->{result}{text};
    }
}

# --- The lists beside the patches

# Reads a file with one entry for each number. An indented line continues the one before it.
# Returns { number => [ what $pattern captures in the rest of the entry ] }, which is empty if there
# is no such file. Dies if an entry is malformed or repeats a number.
sub list_read {
    my ($name, $pattern) = @_;
    my $path = "$option{dir}/$name";
    return {} if !-e $path;
    open my $in, '<', $path or die "$path: $!\n";
    my %entries;
    for my $entry (split /\n/, join('', grep { !/^(#|$)/ } <$in>) =~ s/\n +/ /gr) {
        my ($number, @fields) = $entry =~ /^(\d{3,4}) $pattern$/ or die "$path: cannot parse \"$entry\"\n";
        !$entries{$number} or die "$path: $number is listed twice\n";
        $entries{$number} = \@fields;
    }
    return \%entries;
}

# { number => [ name, why it has no patch, details ] }
sub register_read {
    return list_read('register.txt', qr/([a-z0-9-]+)(?: (removed|equivalent|renamed|tested): (\S.*))?/);
}

# { number => 1 } for each number in the ranges of numbers.txt.
sub numbers_read {
    my $path = "$option{dir}/numbers.txt";
    open my $in, '<', $path or die "$path: $!\n";
    my %numbers;
    for my $range (map { split } grep { !/^#/ } <$in>) {
        my ($first, $last) = $range =~ /^(\d{3,4})(?:-(\d{3,4}))?$/ or die "$path: cannot parse \"$range\"\n";
        $numbers{ sprintf '%03d', $_ } = 1 for int($first) .. int($last // $first);
    }
    return \%numbers;
}

# { number => [ reason ] }
sub survivors_read {
    return list_read('survivors.txt', qr/(\S.*)/);
}

# { number => { seed, like } }
sub seeds_read {
    my $seeds = list_read('seeds.txt', qr/(\d+) (\d+)/);
    return { map { $_ => { seed => $seeds->{$_}[0], like => $seeds->{$_}[1] } } keys %$seeds };
}

sub seeds_write {
    my ($seeds) = @_;
    open my $out, '>', $seeds_path or die "$seeds_path: $!\n";
    print {$out} "# Written by `make mutants LEARN=1`: mutant, the seed that found it, the seed that it was like.\n";
    print {$out} "$_ $seeds->{$_}{seed} $seeds->{$_}{like}\n" for sort { $a <=> $b } keys %$seeds;
    close $out or die "$seeds_path: $!\n";
}

sub digest_file {
    my ($path) = @_;
    open my $in, '<:raw', $path or die "$path: $!\n";
    return Digest::MD5->new->addfile($in)->hexdigest;
}

# --- Check

# Returns a line for each disagreement between the patches and the lists.
sub lists_compare {
    my ($register, $survivors, $seeds) = (register_read(), survivors_read(), seeds_read());
    my (%planted, @faults);
    for my $file (map { basename($_) } sort glob "$option{dir}/*.patch") {
        my ($number, $name) = $file =~ /^(\d{3,4})-(.*)\.patch$/ or next;    # mutant_read refuses it
        my ($registered, $retired) = @{ $register->{$number} // [] };
        $planted{$number} = 1;
        push @faults,
            !defined $registered ? "$file is not in register.txt: add the line \"$number $name\""
          : $registered ne $name ? "$file has the number of $registered: take an unused number"
          : $retired             ? "$file exists, but register.txt says that it is $retired"
          :                        ();
    }
    for my $number (grep { !$planted{$_} } sort keys %$register) {
        my ($name, $retired, $details) = @{ $register->{$number} };
        push @faults, "$number-$name.patch was deleted: restore it, and list it in survivors.txt if it survives"
          if !$retired;
        push @faults, "$number is renamed to $details, which is not in register.txt"
          if $retired && $retired eq 'renamed' && ($details eq $number || !$register->{$details});
        push @faults, "$number is retired as tested by $details, which is no unit or system test"
          if $retired && $retired eq 'tested' && !($details =~ m{^t/(?!sim/).*(\.t|/test_\w+\.c)$} && -f $details);
    }
    push @faults, map { "survivors.txt lists $_, which has no patch" } grep { !$planted{$_} } sort keys %$survivors;
    push @faults, map { "seeds.txt lists $_, which has no patch" } grep { !$planted{$_} } sort keys %$seeds;
    return map { "$_\n" } @faults;
}

# Returns a line for each number that only the register has, or only numbers.txt. The second kind is
# a deleted bug. Refusing the first kind keeps numbers.txt complete, so that it protects new bugs too.
sub numbers_compare {
    my ($register, $numbers) = (register_read(), numbers_read());
    my @new     = grep { !$numbers->{$_} } sort keys %$register;
    my @deleted = grep { !$register->{$_} } sort keys %$numbers;
    return (map({ "$_ is new: add it to numbers.txt\n" } @new),
        map { "$_ was deleted from register.txt: restore its line and its patch\n" } @deleted);
}

sub check_all {
    my @paths  = @_;
    my $number = 0;
    my $failed = 0;
    print '1..', @paths + 1, "\n";
    for my $path (@paths) {
        my $fine = eval { mutant_apply(mutant_read($path), '.', 1); 1 };
        print $fine ? 'ok ' : 'not ok ', ++$number, " - $path applies\n", $fine ? '' : "# $@";
        $failed ||= !$fine;
    }
    my @faults = eval { (lists_compare(), numbers_compare()) };
    push @faults, $@ if $@;
    print @faults ? 'not ok ' : 'ok ', ++$number, " - the lists in $option{dir} agree with its patches\n";
    print "# $_" for @faults;
    return $failed || @faults ? 1 : 0;
}

# --- All of it

sub is_wanted {
    my ($number) = $_[0] =~ m{/(\d{3,4})-[^/]*$};
    return !$option{only} || grep { /^(\d+)(?:-(\d+))?$/ && $1 <= $number && $number <= ($2 // $1) }
      split /,/, $option{only};
}

$| = 1;
my @paths = grep { is_wanted($_) } sort glob "$option{dir}/*.patch";
@paths or die "no such mutant\n";
exit check_all(@paths) if $option{check};

make_path(dirname($results_path));
my @mutants = map { mutant_read($_) } @paths;
my ($seeds, $survivors, $earlier, %digests) = (seeds_read(), survivors_read(), results_read());
for my $mutant (@mutants) {
    -x $mutant->{binary} or die "$mutant->{binary} is not built\n";
    my $build    = $digests{ $mutant->{binary} } //= digest_file($mutant->{binary});
    my $result   = $earlier->{ $mutant->{number} };
    my $is_found = $result && $result->{verdict} eq 'found';
    $mutant->{key}    = Digest::MD5::md5_hex($build, digest_file($mutant->{path}), $option{'sim-flags'});
    $mutant->{known}  = $is_found && $result->{seed} ? $result : $seeds->{ $mutant->{number} } if !defined $option{first};
    $mutant->{result} = $result if $option{resume} && $is_found && $result->{key} eq $mutant->{key};
}
my @left = grep { !$_->{result} } @mutants;
printf "%d were found before with this build\n", @mutants - @left if $option{resume};

my %tests = map { $_->{test} ? ($_->{test} => 1) : () } @left;
for my $test (sort keys %tests) {
    my ($status, @failures) = test_run($test, $option{build});
    die "$test fails without a patch, too: @failures\n" if $status != 0;
}

# The rare ones come last, and of these the rarest first, so that the jobs end together.
run_all((grep { !$_->{seconds} } @left), sort { $b->{seconds} <=> $a->{seconds} } grep { $_->{seconds} } @left);

my @found = grep { $_->{result}{verdict} eq 'found' } @mutants;
seeds_write({ %$seeds, map { $_->{number} => $_->{result} } grep { $_->{result}{seed} } @found }) if $option{learn};
my @slowest = sort { $b->{result}{seconds} <=> $a->{result}{seconds} } @mutants;
splice @slowest, 10 if @slowest > 10;
print 'slowest: ', join(', ', map { "$_->{number} ($_->{result}{seconds} s)" } @slowest), "\n";
my %unexpected;
for my $mutant (@mutants) {
    my ($number, $verdict) = ($mutant->{number}, $mutant->{result}{verdict});
    my $listed = $survivors->{$number};
    print "known survivor $number $mutant->{name}: @$listed\n" if $listed && $verdict eq 'survived';
    my $kind = $verdict eq 'error'                ? 'error'
             : $verdict eq 'survived' && !$listed ? 'survived, but not in survivors.txt'
             : $verdict eq 'found' && $listed     ? 'found, so remove from survivors.txt'
             :                                      next;
    push @{ $unexpected{$kind} }, $number;
}
print "$_: ", join(',', @{ $unexpected{$_} }), "\n" for sort keys %unexpected;
printf "found %d of %d\n", scalar @found, scalar @mutants;
exit(%unexpected ? 1 : 0);
