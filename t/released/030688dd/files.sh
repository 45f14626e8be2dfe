# Mount options and file operations that are new in this release. SCRATCH is a directory.
# Everything happens below the prefix files/.
# shellcheck shell=bash
set -u
mnt=$SCRATCH/mnt
mkdir -p "$mnt"
trap 'cairn umount "$mnt" 2>/dev/null' EXIT
cairn history keep files/ --for 1d >/dev/null
cairn mount -o timeout=5s "$CAIRN_ENDPOINTS/files" "$mnt" || exit
mkdir "$mnt/d"
echo one >"$mnt/d/a"
mkdir "$mnt/d/.cairn-snap/files"
inode=$(stat -c %i "$mnt/d/a")
echo two >>"$mnt/d/a"
mv "$mnt/d/a" "$mnt/d/b"
[ "$(stat -c %i "$mnt/d/b")" = "$inode" ] && echo 'a rename keeps the inode number'
ls "$mnt/d"
ls "$mnt/d/.cairn-snap/files"
cat "$mnt/d/.cairn-snap/files/a"
cat "$mnt/d/.cairn-history/a/"* | sort -u
cairn undo files/d/ --to files >/dev/null
ls "$mnt/d"
rm "$mnt/d/a"
cairn umount "$mnt"

cairn mount -o at=files,timeout=5s "$CAIRN_ENDPOINTS/files/d" "$mnt" || exit
cat "$mnt/a"
touch "$mnt/a" 2>/dev/null || echo 'the past is read-only'
cairn umount "$mnt"
cairn snapshot remove files >/dev/null
cairn history stop files/ >/dev/null
cairn del --prefix files/ >/dev/null
