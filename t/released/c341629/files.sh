# Mount options and file operations that are new in this release. SCRATCH is a directory.
# Everything happens below the prefix files/.
# shellcheck shell=bash
set -u
mnt=$SCRATCH/mnt
mkdir -p "$mnt"
trap 'cairn umount "$mnt" 2>/dev/null' EXIT
for option in ac noac ahead nlink; do
    echo "-o $option"
    cairn mount -o "$option,timeout=5s" "$CAIRN_ENDPOINTS/files" "$mnt" || exit
    echo one >"$mnt/a"
    ln "$mnt/a" "$mnt/b"
    ln -s a "$mnt/c"
    echo two >>"$mnt/b"
    setfattr -n user.colour -v blue "$mnt/a"
    flock "$mnt/a" cat "$mnt/c"
    stat -c '%h %s' "$mnt/a"
    getfattr --absolute-names --only-values -n user.colour "$mnt/b"
    echo
    rm "$mnt/a" "$mnt/b" "$mnt/c"
    cairn umount "$mnt"
done
