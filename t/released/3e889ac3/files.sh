# File operations that are new in this release. SCRATCH is a directory. Everything happens below
# the prefix files/.
# shellcheck shell=bash
set -u
mnt=$SCRATCH/mnt
mkdir -p "$mnt"
trap 'cairn umount "$mnt" 2>/dev/null' EXIT

cairn lock --fence-mounts files/lock -- echo 'started without a mount' 2>/dev/null
echo "[$?]"
cairn mount -o "hard,inplace,rescue=$SCRATCH/rescue" :/files "$mnt" || exit
echo fenced | cairn lock --fence-mounts files/lock -- dd of="$mnt/state" status=none
echo "[$?]"
cairn get -o raw files/state

# Small writes all over a large file make the mount rechunk it.
seq 1300000 >"$mnt/pages"
python3 - "$mnt/pages" <<'PYTHON'
import os
import sys

with open(sys.argv[1], "r+b") as file:
    for turn in range(4):
        for mib in range(9):
            os.pwrite(file.fileno(), b"turn %d" % turn, (mib << 20) + 4096 * turn)
        os.fsync(file.fileno())
PYTHON
cairn get -o raw files/pages | cksum

truncate -s 2G "$mnt/sparse"
echo 'beyond 1 GiB' >>"$mnt/sparse"
stat -c %s "$mnt/sparse"
tail -c 13 "$mnt/sparse"

# A job opens its output a second time.
{ echo first; echo second >>/dev/stdout; } >"$mnt/output"
cairn get -o raw files/output

cairn umount "$mnt"
cairn del --prefix files/ >/dev/null
