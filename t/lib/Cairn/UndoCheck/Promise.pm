package Cairn::UndoCheck::Promise;

# Judges an undo by the recorded states (Site.pm) alone. A *promise* says what a command is to undo:
#
#   from         the index of the first step
#   author       only this author's steps; without it, everybody's
#   only         only the step `from`
#   scope        only the paths that begin so
#   is_midway    it begins within the step `from`, at a state that was not recorded
#   databases    that state of the files in db/, as the history has shown it before the undo
#   may_return   a pattern for missing paths that it may restore too
#   may_omit     a pattern for missing paths that it need not restore
#   overwritten  { PATH => 1 } for the conflicts that Cairn has listed, and is now to overwrite
use strict;
use warnings;
use Exporter 'import';
use List::Util qw(any first uniq);
use Cairn::RandomTree;

our @EXPORT = qw(find_breach is_contested);

sub text { return ($_[0]{ $_[1] } // { text => '' })->{text} }
sub is_in_database { return $_[0] =~ m{^db/.} }
sub has_changed { return text($_[0]{before}, $_[1]) ne text($_[0]{after}, $_[1]) }

# SQLite writes a database through its log, which shows in no state if SQLite removes it afterwards.
sub has_used_log {
    my ($step, $path) = @_;
    return $step->{command} =~ /\bsqlite3 / && $path =~ /^(.*)-(wal|shm|journal)$/ && has_changed($step, "$1");
}

sub covers {
    my ($promise, $step) = @_;
    return $step->{index} == $promise->{from} if $promise->{only};
    return $step->{index} >= $promise->{from} && $step->{author} eq ($promise->{author} // $step->{author});
}

# Whether others have worked since the promise's first step, so that a conflict is possible.
sub is_contested {
    my ($promise, @steps) = @_;
    return any { !covers($promise, $_) && $_->{exit} eq '0' } @steps[ $promise->{from} .. $#steps ];
}

# The last step is the undo. Returns the rule that it has broken and the differences, or nothing.
sub find_breach {
    my ($promise, @steps) = @_;
    my $undo = pop @steps;
    splice @steps, 0, $promise->{from};
    if ($promise->{databases}) {
        my $before = $steps[0]{before};
        $steps[0] = { %{ $steps[0] }, before => { %$before{ grep { !is_in_database($_) } keys %$before }, %{ $promise->{databases} } } };
    }
    my %wanted;
    for my $path (uniq map { keys %{ $_->{before} }, keys %{ $_->{after} } } @steps, $undo) {
        my ($rule, $state) = find_wanted($promise, $path, $undo, @steps) or next;
        $wanted{$rule}{$path} = $state->{$path} if !is_needed_by_others($promise, $path, $state, $undo);
    }
    for my $rule (sort keys %wanted) {
        my $paths = $wanted{$rule};
        my $found = differences({ %$paths{ grep { $paths->{$_} } keys %$paths } }, $undo->{after}, sub { exists $paths->{ $_[0] } });
        return ($rule, $found) if $found;
    }
    return;
}

# Returns a rule, and the state in which it wants the path. Returns nothing if that is unknown.
sub find_wanted {
    my ($promise, $path, $undo, @steps) = @_;
    return (spared => $undo->{before}) if index($path, $promise->{scope} // '') != 0;
    my @changes = grep { has_changed($_, $path) } @steps;
    my $first   = first { covers($promise, $_) } @changes;
    $first &&= first { $_ == $first || covers($promise, $_) && has_used_log($_, $path) } @steps;
    my $is_lost = any { !covers($promise, $_) && !$_->{is_undo} && (!$first || $_->{index} > $first->{index}) } @changes;
    my $is_listed = $promise->{overwritten} && $promise->{overwritten}{$path};
    my $is_midway = $promise->{is_midway} && !($promise->{databases} && is_in_database($path));

    # A temporary file, or a write of the same bytes, shows in no state.
    if (!$first) {
        my $may_return = $is_midway || $promise->{may_return} && $path =~ $promise->{may_return};
        return if $is_listed || $may_return && !$undo->{before}{$path};
        return (spared => $undo->{before});
    }
    my $last = first { covers($promise, $_) } reverse @changes;
    $is_lost &&= text($undo->{before}, $path) ne text($last->{after}, $path);
    return (spared => $undo->{before}) if $is_lost && !$is_listed && has_changed($undo, $path);
    my $is_temporary = $first->{is_undo} && !$first->{before}{$path};    # only an undo has shown it
    return if $is_midway && ($first == $steps[0] || $is_temporary || $path =~ /-(wal|journal)$/);
    return if $promise->{may_omit} && $path =~ $promise->{may_omit} && !$undo->{after}{$path};
    return (whole => $first->{before});
}

# A directory stays or returns for the files in it. Git's objects may stay if the undo says so.
sub is_needed_by_others {
    my ($promise, $path, $wanted, $undo) = @_;
    return 1 if $path =~ m{/\.git/objects/} && !$wanted->{$path} && $undo->{output} =~ /^keep +git's object/m;
    return !$wanted->{$path} && $path =~ m{/$} && any {/^\Q$path\E./} keys %{ $undo->{after} };
}

1;
