package Cairn::BackupCheck;

# Runs scenarios of the backup checker (t/lib/backup_check), which prints the test's TAP.
# The head of its __main__.py describes it.
#
#   CASES=all, CASES=n    run every case, or a sample of another size
#   SCENARIOS='a b'       run only these of the test's scenarios
#   ONLY=PATTERN          run only the cases whose names match
#   SEED=n                choose another sample, other bits to flip, and other changes to lose
use strict;
use warnings;
use Cwd qw(abs_path);
use Exporter 'import';
use Cairn::Cluster qw(data_root free_ports);

our @EXPORT_OK = qw(check_backups);

# The scenarios of `default` run unless SCENARIOS is set, and those of `optional` only if it names
# them. It does not return.
sub check_backups {
    my (%options) = @_;
    my %is_named = map { $_ => 1 } split ' ', $ENV{SCENARIOS} // '';
    my @scenarios = @{ $options{default} };
    @scenarios = grep { $is_named{$_} } @scenarios, @{ $options{optional} // [] } if %is_named;
    if (!@scenarios) {
        print "1..0 # SKIP SCENARIOS names none of this test\n";
        exit 0;
    }
    local $^F = 1000;    # keeps the reservations of the ports open in the checker
    exec '/usr/bin/python3', '-Bu', 't/lib/backup_check', '--ports', free_ports(2),
        '--build', abs_path($ENV{BUILD} // 'build'), '--directory', data_root(),
        '--seed', $options{seed}, map({ $ENV{ uc $_ } ? ("--$_", $ENV{ uc $_ }) : () } qw(cases only)),
        @scenarios;
    die "cannot run the checker: $!";
}

1;
