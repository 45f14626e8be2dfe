#!/usr/bin/perl
# Fails a file call of a restore, a standby or a promotion, or crashes there. Success must mean that
# the data is exact, and a second run must finish the work of one that has failed.
# t/lib/Cairn/BackupCheck.pm lists the options.
#
# Tier: slow
use strict;
use warnings;
use Cairn::BackupCheck qw(check_backups);
use Cairn::Seed;

check_backups(seed => test_seed, default => [qw(restore salvage merge standby promote)]);
