#!/bin/sh
# Usage: mk/arm64-sysroot.sh DIRECTORY
#
# Unpacks the arm64 libraries and headers that Cairn needs into DIRECTORY, for cross-compiling and
# for qemu-user. The packages come from this machine's Debian release and mirror, so that they match
# its cross compiler. Nothing is installed, and no arm64 program runs.
set -eu

sysroot=${1:?usage: mk/arm64-sysroot.sh DIRECTORY}
suite=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
# shellcheck disable=SC2016 # apt expands $(REPO_URI)
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' "Codename: $suite" | head -n 1)
if [ -z "$mirror" ]; then
    echo "cannot make an arm64 sysroot: apt knows no Debian mirror for '$suite' (run apt-get update)" >&2
    exit 2
fi

packages=libc6-dev,libuv1-dev,liblmdb-dev,libprotobuf-c-dev,libxxhash-dev,libssl-dev,libfuse3-dev
packages=$packages,libpq-dev,libcmocka-dev,libjansson-dev,libnghttp2-dev
if apt-cache show libllhttp-dev >/dev/null 2>&1; then
    packages=$packages,libllhttp-dev
else
    packages=$packages,libhttp-parser-dev
fi

rm -rf "$sysroot.new"
mkdir -p "$sysroot.new"
mmdebstrap --quiet --variant=extract --architectures=arm64 --include="$packages" \
    "$suite" "$sysroot.tar" "$mirror"
tar -x -f "$sysroot.tar" -C "$sysroot.new" --exclude=./dev
rm "$sysroot.tar"

# An absolute link, such as libm.so, would point to this machine's files.
find "$sysroot.new" -type l -lname '/*' | while read -r link; do
    ln -sfnr "$sysroot.new$(readlink "$link")" "$link"
done
# From Debian 13 on, packages have no files in /lib, but programs still name their loader there.
[ -e "$sysroot.new/lib" ] || ln -s usr/lib "$sysroot.new/lib"
mv -T "$sysroot.new" "$sysroot"
