#!/usr/bin/perl
# Damages, cuts or removes a file of a backup. A restore must be exact or refuse, as `verify`
# predicts. With --skip-damaged, it must name every key that is not exact. `--follow` must
# report the damage and heal it.
# t/lib/Cairn/BackupCheck.pm lists the options.
#
# Tier: slow
use strict;
use warnings;
use Cairn::BackupCheck qw(check_backups);
use Cairn::Seed;

check_backups(seed => test_seed, default => [qw(damage damage-merged healing)], optional => ['million']);
