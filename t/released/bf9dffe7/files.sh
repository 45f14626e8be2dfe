# File operations that are new in this release. SCRATCH is a directory. Everything happens below
# the prefix files/.
# shellcheck shell=bash disable=SC2016
set -u
here=$SCRATCH/here there=$SCRATCH/there
mkdir -p "$here" "$there"
trap 'cairn umount "$here" 2>/dev/null; cairn umount "$there" 2>/dev/null' EXIT
stored() { cairn get "files/$1" | cksum; }

echo a quoted comma in an option
cairn-fuse -o "hard,inplace,recover,rescue=\"$SCRATCH/rescue,here\"" "$CAIRN_ENDPOINTS/files" "$here" 2>/dev/null
echo "[$?]"
cairn-fuse -o "hard,inplace,recover,rescue=$SCRATCH/rescue" "$CAIRN_ENDPOINTS/files" "$there" 2>/dev/null
mountpoint -q "$here" && mountpoint -q "$there" || exit

echo a file of 2 MB, which is stored in chunks
seq 300000 >"$here/photo"
sync "$here/photo"
mv "$here/photo" "$here/renamed"
ln "$here/renamed" "$here/linked"
chmod 640 "$here/linked"
stat -c '%s %h %a' "$there/renamed"
cksum <"$there/linked"
rm "$here/linked"
stat -c '%s %h %a' "$there/renamed"

echo it is edited, appended to and cut
printf edit | dd of="$there/renamed" bs=1 seek=1500000 conv=notrunc,fsync status=none
stored renamed
echo line >>"$here/renamed"
sync "$here/renamed"
stored renamed
truncate -s 8 "$there/renamed"
sync "$there/renamed"
cat "$here/renamed"

echo a value of 2 MB is converted
seq 300000 | cairn put files/value - >/dev/null
cp --preserve=mode,timestamps "$here/value" "$here/.copy" && mv "$here/.copy" "$here/value"
stored value

echo a truncating open that appends
echo old >"$here/log"
sync "$here/log"
python3 - "$here/log" "$there/log" <<'PYTHON'
import os
import sys

here, there = sys.argv[1:]
first = os.open(here, os.O_WRONLY | os.O_TRUNC | os.O_APPEND)
second = os.open(there, os.O_WRONLY | os.O_APPEND)
for descriptor, line in (second, b"from there\n"), (first, b"from here\n"):
    os.write(descriptor, line)
    os.fsync(descriptor)
PYTHON
cairn get -o raw files/log

cairn umount "$here"
cairn umount "$there"
cairn del --prefix files/ >/dev/null
