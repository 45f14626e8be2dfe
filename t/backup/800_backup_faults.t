#!/usr/bin/perl
# Fails a file call of `cairn backup`, or crashes there and loses power. Every backup that was
# reported must restore exactly, also after the next run.
# t/lib/Cairn/BackupCheck.pm lists the options.
#
# Tier: slow
use strict;
use warnings;
use Cairn::BackupCheck qw(check_backups);
use Cairn::Seed;

check_backups(seed => test_seed, default => [qw(full incremental keep follow)]);
