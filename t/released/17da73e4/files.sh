# Mount options and file operations that are new in this release. SCRATCH is a directory.
# Everything happens below the prefix files/.
# shellcheck shell=bash
set -u
mnt=$SCRATCH/mnt
mkdir -p "$mnt"
trap 'cairn umount "$mnt" 2>/dev/null' EXIT
cairn history keep files/ --for 1d >/dev/null
for option in inplace writeback notify label=job; do
    echo "-o $option"
    cairn mount -o "$option,timeout=30s" "$CAIRN_ENDPOINTS/files" "$mnt" || exit
    echo "$option" >>"$mnt/log"
    cat "$mnt/log"
    cairn umount "$mnt"
done

# Commands take paths on a mount.
cairn mount -o timeout=30s "$CAIRN_ENDPOINTS/files" "$mnt" || exit
cairn -o jsonl log "$mnt/log" --by label:job | grep -c '"key":"files/log"'
cairn snapshot create by-path "$mnt" >/dev/null
rm "$mnt/log"
cairn undo "$mnt" --to by-path >/dev/null
wc -l <"$mnt/log"
cairn umount "$mnt"
cairn snapshot remove by-path >/dev/null
cairn history stop files/ >/dev/null
cairn del --prefix files/ >/dev/null
