package Cairn::UndoCheck::Paste;

# Finds the commands in what Cairn prints, pastes them, and dies at a fault (Cairn::UndoCheck).
#
# A command's promise (Promise.pm) comes from the words before it and from the story. Its options
# would not do, because a wrong option is what the checker looks for. Every undo is taken back by its
# printed way back, so that the next command finds the same files.
use strict;
use warnings;
use Exporter 'import';
use List::Util qw(first);
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(iso_date);
use Cairn::Past;
use Cairn::RandomTree;
use Cairn::Seed qw(rand);
use Cairn::Short qw(pick);
use Cairn::UndoCheck::Promise;

our @EXPORT = qw(paste_log paste_run try_last try_undo);

# The kind of a command, by the words before it. The first match counts.
my @KINDS = (
    [ partial  => qr/\bpartially\b/ ],
    [ run      => qr/^to undo this run:/ ],
    [ back     => qr/^to undo this\b/ ],
    [ earlier  => qr/^to undo the earlier runs too:/ ],
    [ log      => qr/^ +to undo .* this author's later changes:/ ],
    [ series   => qr/to undo all of them:/ ],
    [ pause    => qr/the end of that pause:/ ],
    [ omitted  => qr/^to undo those too,/ ],
    [ crash    => qr/only if SQLite had crashed/ ],
    [ listing  => qr/^to see its changes:/ ],
    [ cleaning => qr/to remove it sooner:/ ],
);

# Returns the printed commands of one kind.
sub printed {
    my ($wanted, $output) = @_;
    my @commands;
    while ($output =~ /^(.*?: )(cairn [a-z-].*)/mg) {
        my ($words, $command) = ($1, $2);
        my $kind = first { $words =~ $_->[1] } @KINDS or die "advice: unknown\n$words$command\n";
        push @commands, $command if $kind->[0] eq $wanted;
    }
    return @commands;
}

# --- One command

sub has_refused { return $_[0]{exit} ne '0' && $_[0]{output} !~ /the undo covers only the other keys/ }

sub conflicts {
    my ($site, $undo) = @_;
    my $prefix = $site->prefix;
    return { map { $_ => 1 } $undo->{output} =~ /^conflict +\Q$prefix\E(\S+)/mg };
}

sub has_reason {
    my ($site, $promise, $output) = @_;
    return $site->may_lack_history if $output =~ /ERR_NO_HISTORY|ERR_PURGED|ERR_NOT_FOUND|denied: \.cairn-links/;
    return $output =~ /^conflict /m && ($output =~ /^conflict .*SQLite/m || is_contested($promise, $site->steps));
}

sub check_soundness {
    my ($site, $name, @preparation) = @_;
    my ($program, $complaint) = $site->find_damage(@preparation) or return;
    die "$program: $name\n$complaint";
}

# Whether a file of the service's database has appeared, disappeared or got other contents. Another
# owner or mode cannot damage it.
sub has_changed_database {
    my ($before, $after) = @{ $_[0] }{qw(before after)};
    return scalar grep { !$before->{$_} || !$after->{$_} || $before->{$_}{bytes} ne $after->{$_}{bytes} }
        grep {m{^db/w\.db}} keys %$before, keys %$after;
}

# Runs an undo, judges it, and returns its step.
sub paste {
    my ($site, $name, $command, $promise) = @_;
    my $undo    = $site->step('undoer', $command, is_undo => 1);
    my $changes = differences(@$undo{qw(before after)});
    $site->count('commands called partial') for printed(partial => $undo->{output});
    if (has_refused($undo)) {
        die "refusal: $name\n$changes\n" if $changes || !has_reason($site, $promise, $undo->{output});
        $site->count("$name: refused");
        return $undo;
    }
    die "sqlite: $name\nit has changed an open database\n" if $site->has_open_database && has_changed_database($undo);
    check_soundness($site, $name);
    my ($rule, $differences) = find_breach($promise, $site->steps);
    die "$rule: $name\n$differences\n" if $rule;
    $site->count("$name: " . ($changes ? 'done' : 'nothing to do'));
    return $undo;
}

# Like paste, but does what a refusal advises, and returns the last attempt.
sub paste_and_insist {
    my ($site, $name, $command, $promise) = @_;
    my $undo = paste(@_);
    if ($undo->{output} =~ /stop it first/) {
        $site->close_database;
        # The mount releases a lock just after its program has ended.
        wait_until('the locks to end', sub { ($site->shell('undoer', with_option($command, '--dry-run')))[1] !~ /stop it first/ });
        $undo = paste($site, 'after closing a database', $command, $promise);
    }
    return $undo if !has_refused($undo);
    return overwrite($site, $undo, $promise) if $undo->{output} =~ /--overwrite-conflicts undoes all keys|then add --overwrite-conflicts/;
    return $undo if $undo->{output} !~ /undo its directory with --to/;
    my $date = iso_date(($site->steps)[ $promise->{from} ]{began});
    return paste_and_insist($site, "a database's directory", "cairn undo ./db --to $date", { from => $promise->{from}, scope => 'db/' });
}

sub with_option { return $_[0] =~ s/(?= -- |$)/ $_[1]/r }

# The advice for packed-refs is to save all branches and tags, and to set them again afterwards.
sub overwrite {
    my ($site, $refusal, $promise) = @_;
    my $refs = $refusal->{output} =~ /`git show-ref/ && ($site->shell('undoer', 'git -C code show-ref'))[1];
    my $undo = paste($site, '--overwrite-conflicts', with_option($refusal->{command}, '--overwrite-conflicts'),
        { %$promise, overwritten => conflicts($site, $refusal) });
    if ($refs && !has_refused($undo)) {
        check_soundness($site, 'git update-ref', $refs =~ s/^(\w+) (\S+)\n/git -C code update-ref $2 $1; /mgr);
        $site->count('saved refs set again');
    }
    return $undo;
}

# --- Ways back

# Ids undo only the undo. A snapshot also undoes later work under its prefix.
sub promise_of_way_back {
    my ($site, $undo, $command) = @_;
    return { from => $undo->{index}, only => 1 } if $command !~ /--to /;
    my $prefix = $site->prefix;
    my ($scope) = $command =~ m{ (?:\./?|\Q$prefix\E)(\S*)$} or die "spared: way back by snapshot\n";
    die "whole: way back by snapshot\n" if differences(@$undo{qw(before after)}, sub { index($_[0], $scope) != 0 });
    return { from => $undo->{index}, scope => $scope };
}

# Pastes all of an undo's ways back, and those that its repetition has printed. Returns the step that
# has worked first, if the undo has changed anything. Only a later undo may cause a conflict.
sub take_back {
    my ($site, $undo, @more) = @_;
    return if !differences(@$undo{qw(before after)});
    my $paste = (grep { $_->{index} > $undo->{index} && $_->{output} =~ /^changed /m } $site->steps) ? \&paste_and_insist : \&paste;
    $site->must_step('bob', "echo later > later$undo->{index}") if rand() < 0.3;
    $site->crowd_history(1.2) if rand() < 0.3;
    $site->await_trim;
    my @attempts = map { $paste->($site, /--to / ? 'way back by snapshot' : 'way back by id', $_, promise_of_way_back($site, $undo, $_)) }
        printed(back => $undo->{output}), @more;
    return (first { !has_refused($_) } @attempts) // die "way back: none works\n";
}

sub remove_snapshots {
    my ($site, $from) = @_;
    for my $step (grep { $_->{index} >= $from && !$_->{is_cleaned}++ } $site->steps) {
        ($site->shell('undoer', $_))[0] eq '0' or die "advice: snapshot remove\n" for printed(cleaning => $step->{output});
    }
}

# Every way back prints another, so that chain is followed only now and then.
sub try_undo {
    my ($site, $name, $command, $promise) = @_;
    my $undo = paste_and_insist(@_);
    my @more = $name eq '--to' && rand() < 0.5 ? printed(earlier => paste($site, 'repetition', $command, $promise)->{output}) : ();
    my $back = $undo;
    $back &&= take_back($site, $back, splice @more) for 1 .. pick(1, 1, 1, 3);
    remove_snapshots($site, $undo->{index});
}

# --- What the commands print

sub paste_run {
    my ($site, $run) = @_;
    my ($whole, $partial) = map { [ printed($_ => $run->{output}) ] } qw(run partial);
    $site->count('commands called partial') for @$partial;
    die "advice: run\n" if !@$whole && differences(@$run{qw(before after)}) && !$site->may_lack_history;
    ($site->shell('undoer', $_))[0] eq '0' or die "advice: run's log\n" for printed(listing => $run->{output});
    try_undo($site, 'run', $_, { from => $run->{index}, author => 'run' }) for @$whole;
}

sub id_of { return $_[0] =~ /--to (\w+-\d+)~/ ? $1 : die "advice: no id\n$_[0]\n" }

# Returns the step during which a transaction was committed. Its id begins with the microseconds.
sub step_at {
    my ($site, $id) = @_;
    no warnings 'portable';
    return first { $_->{began} * 1e6 <= hex substr $id, 0, 13 } reverse $site->steps;
}

# For a command that undoes from a transaction on, which may lie within a step.
sub promise_from_id {
    my ($site, $command, %members) = @_;
    my $id = id_of($command);
    return { from => step_at($site, $id)->{index}, is_midway => 1, databases => scalar $site->read_databases_before($id), %members };
}

# A series includes the deletions with which its author's previous git command has ended, unless those
# are only of lock files. It can omit an unused journal that `rm` has deleted first
# (docs/reference/history.md).
sub promise_of_series {
    my ($site, $removal) = @_;
    my $previous = first { $_->{author} eq $removal->{author} && $_->{command} =~ /\bgit / } reverse $site->steps;
    return { from => ($removal->{series} // $removal)->{index}, author => $removal->{author}, may_omit => qr/-journal$/,
        may_return => $previous && $previous->{command} =~ /git (gc|pack-refs)/ && qr{/\.git/} };
}

# The log also offers to undo what git and SQLite delete in the midst of their work. But the newest
# command of a removal's author must undo exactly that series of deletions.
sub paste_log {
    my ($site, $arguments, $removal) = @_;
    my %names   = reverse %Cairn::UndoCheck::Site::UIDS;
    my %authors = map { $_->{transaction} => $names{ $_->{claim} =~ s/uid://r } // 'service' } @{ json('log', $site->prefix) };
    my (undef, $output) = $site->shell('undoer', "cairn log $arguments");
    $site->count('commands called partial') for printed(partial => $output);
    my @offers;
    for my $command (printed(log => $output)) {
        my $author = $authors{ id_of($command) };
        if ($removal && $author eq $removal->{author}) {
            unshift @offers, [ "log's removal", $command, promise_of_series($site, $removal) ];
            undef $removal;
        } else {
            push @offers, [ 'log', $command, promise_from_id($site, $command, author => $author) ];
        }
    }
    die "advice: log\n" if $removal && !$site->may_lack_history;
    try_undo($site, @$_) for @offers;
}

# --last restores the last of the removed names. It prints a command for the others, one that leaves
# out what was deleted before a pause, and one that adds the deletions before the series.
sub try_last {
    my ($site, $arguments, $removal, @removed) = @_;
    my $series = promise_of_series($site, $removal);
    my $undo   = paste_and_insist($site, '--last', "cairn undo --last $arguments", { %$series, scope => $removed[-1] });
    return if has_refused($undo);
    my ($all, $pause) = map { [ printed($_ => $undo->{output}) ] } qw(series pause);
    die "advice: series\n" if !@$all   && @removed > 1       && !$site->may_lack_history;
    die "advice: pause\n"  if !@$pause && $removal->{series} && @removed == 1;
    try_undo($site, 'series', $_, $series) for @$all;
    my $has_stalled = $removal->{ended} - $removal->{began} > 5;
    try_undo($site, 'pause', $_, { from => $removal->{index}, scope => $removed[-1], is_midway => $has_stalled }) for @$pause;
    try_undo($site, 'omitted', $_, promise_from_id($site, $_, scope => $removed[-1])) for printed(omitted => $undo->{output});
    take_back($site, $undo);
    remove_snapshots($site, $undo->{index});
}

1;
