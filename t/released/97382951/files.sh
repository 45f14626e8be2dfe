# Mount options and file operations that are new in this release. SCRATCH is a directory.
# Everything happens below the prefix files/.
# shellcheck shell=bash
set -u
mnt=$SCRATCH/mnt
mkdir -p "$mnt"
trap 'cairn umount "$mnt" 2>/dev/null' EXIT

# The addresses come from a client file.
export CAIRN_CLIENT_FILE=$SCRATCH/client.env
echo "CAIRN_ENDPOINTS=$CAIRN_ENDPOINTS" >"$CAIRN_CLIENT_FILE"
chmod 600 "$CAIRN_CLIENT_FILE"
unset CAIRN_ENDPOINTS
cairn mount -o "hard,defer_unlink,rescue=$SCRATCH/rescue,rescue_max=16MiB,timeout=30s" :/files "$mnt" || exit

# A write in place sends a patch.
mkdir "$mnt/old"
seq 20000 >"$mnt/old/numbers"
printf patch | dd of="$mnt/old/numbers" bs=5 seek=10000 conv=notrunc,fsync status=none
mv "$mnt/old" "$mnt/new"
cairn get files/new/numbers | cksum

exec 9>>"$mnt/lock"
flock 9
cairn -o jsonl locks "$mnt/lock" | grep -o '"state":"[a-z]*"'
exec 9>&-

# The second connection reads the first one's commit through the mount's shared memory.
python3 - "$mnt/db" <<'PYTHON'
import sqlite3
import sys

writer, reader = (sqlite3.connect(sys.argv[1], timeout=60) for _ in range(2))
print(*writer.execute("PRAGMA journal_mode=WAL").fetchone())
writer.executescript("CREATE TABLE t (n); INSERT INTO t VALUES (7)")
print(*reader.execute("SELECT n FROM t").fetchone())
reader.close()
writer.close()
PYTHON

rm -r "$mnt/new"
ls "$mnt"
cairn umount "$mnt"
cairn del --prefix files/ >/dev/null
