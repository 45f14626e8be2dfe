"""Waits for the continuous backup and for the standby."""
import re
import time

from interfaces import must, read
from setting import RUN, SETTING

DIRECTORY = SETTING["backup"]


def newest():
    listing = must(SETTING["cairn"], "restore", "--list", DIRECTORY)
    return max(map(int, re.findall(r"^(\d+) +\S+Z ", listing, re.M)), default=0)


def next_backup():
    """Returns the number of a backup whose snapshot is taken after this call has begun."""
    wanted = newest() + 2  # the next one may have its snapshot already
    while (number := newest()) < wanted:
        time.sleep(1)
    return number


def wait_applied(number):
    def applied():
        found = re.findall(rb"^applied backup (\d+) ", read(RUN + "/logs/follower"), re.M)
        return max(map(int, found), default=0)

    while applied() < number:
        time.sleep(0.5)
