#!/usr/bin/perl
# Shows that a recorded seed is read with all its options, and that a line which cannot be parsed
# is an error.
#
# Tier: short
use strict;
use warnings;
use File::Temp;
use Test::More;
use Cairn::Sim qw(recorded_seeds);

# Returns the arguments of the file's last seed, or the error.
sub parse {
    my $file = File::Temp->new;
    print {$file} map { "$_\n" } @_;
    close $file;
    return eval { "@{ (recorded_seeds($file->filename))[-1]{arguments} }" } // $@;
}

for my $run ('10', '10 --damage', '10 --damage --trouble 12', '10 --bias ranges --least 60') {
    is parse('# a comment', '', "$run checker: 2 s with -o inplace"), "--seed $run", "$run is read";
}
for my $line ('10', '10 --damage', '10 --trouble 12', '10 --trouble a note', '10 --trouble 1x a note',
    '10 --damaged a note', '10 --damage  --trouble 12 a note', ' 10 a note', 'x10 a note')
{
    like parse('1 a note', $line), qr/:2: expected a seed, its options and a note/, "'$line' is refused";
}
like parse('# a comment'), qr/has no seeds/, 'so is a file without seeds';

done_testing;
