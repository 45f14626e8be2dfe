#!/bin/sh
# Runs a command under one of Debian's kernels, in QEMU, and exits with its status.
#
#   mk/kernel-vm.sh fetch DIR PACKAGE     downloads a kernel, such as linux-image-amd64, into DIR
#   mk/kernel-vm.sh run DIR COMMAND       boots it, and runs the shell command as root
#
# The guest sees this machine's files read-only, has a /tmp of its own and no network but loopback,
# and starts in the current directory. VM_SECONDS (3600) bounds the run, and VM_CPUS (2) sets the
# number of processors. They are emulated in software unless VM_ACCEL=kvm is set.
set -eu

fail() { echo "mk/kernel-vm.sh: $*" >&2; exit 2; }

MODULES='virtio_pci 9pnet_virtio 9p fuse nfsd nfsv3 nfsv4 tcp_diag' # with tcp_diag, ss shows a connection's bytes

# A metapackage names the current kernel of its series as a dependency.
fetch() {
    image=$(apt-cache depends "$1" 2>/dev/null | awk '$1 == "Depends:" && $2 ~ /^linux-image-/ { print $2; exit }')
    rm -rf "$dir"
    mkdir -p "$dir/tree" "$dir/initrd/bin" "$dir/initrd/modules"
    (cd "$dir" && apt-get -qq -o APT::Sandbox::User=root download "${image:-$1}") ||
        fail "apt does not have the package $1"
    dpkg-deb -x "$dir"/*.deb "$dir/tree"
    [ -d "$dir/tree/lib" ] || ln -s usr/lib "$dir/tree/lib"
    release=$(ls "$dir/tree/lib/modules")
    depmod -b "$dir/tree" "$release"
    # shellcheck disable=SC2086 # a list of words
    modprobe -d "$dir/tree" -S "$release" -a --show-depends $MODULES |
        awk '$1 == "insmod" && !seen[$2]++ { print $2 }' >"$dir/modules"
    count=100
    while read -r module; do
        count=$((count + 1))
        xz -dcf "$module" >"$dir/initrd/modules/$count.ko"
    done <"$dir/modules"
    cp /bin/busybox "$dir/initrd/bin/"
    mv "$dir/tree/boot/vmlinuz-$release" "$dir/vmlinuz"
    touch "$dir/vmlinuz"
    rm -rf "$dir/tree" "$dir"/*.deb "$dir/modules"
}

write_init() {
    cat <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
for module in /modules/*.ko; do insmod "$module"; done
mkdir /host
mount -t 9p -o ro,trans=virtio,version=9p2000.L,cache=loose,msize=512000 host /host
mount -t proc proc /host/proc
mount -t sysfs sysfs /host/sys
mount -t devtmpfs devtmpfs /host/dev
mkdir -p /host/dev/shm /host/dev/pts
mount -t devpts devpts /host/dev/pts
for directory in tmp var/tmp run dev/shm; do mount -t tmpfs tmpfs /host/$directory; done
ln -s /proc/self/fd /host/dev/fd
chmod 666 /host/dev/fuse
ip link set lo up
cp /bin/busybox /command /host/run/
exec switch_root /host /bin/sh -c '
    echo "Linux $(uname -r)"
    env -i PATH=/usr/sbin:/usr/bin HOME=/tmp LC_ALL=C.UTF-8 /bin/sh /run/command </dev/null
    echo "kernel-vm exit status $?"
    /run/busybox poweroff -f'
END
}

run() {
    [ -f "$dir/vmlinuz" ] || fail "$dir has no kernel: fetch one first"
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    cp -r "$dir/initrd" "$work/"
    write_init >"$work/initrd/init"
    chmod +x "$work/initrd/init"
    printf "cd '%s' || exit\n%s\n" "$(pwd -P | sed "s/'/'\\\\''/g")" "$1" >"$work/initrd/command"
    (cd "$work/initrd" && find . | busybox cpio -o -H newc 2>/dev/null) >"$work/initrd.img"
    timeout "${VM_SECONDS:-3600}" qemu-system-x86_64 -accel "${VM_ACCEL:-tcg}" -cpu Nehalem \
        -smp "${VM_CPUS:-2}" -m 4G \
        -nodefaults -display none -serial stdio -no-reboot \
        -virtfs local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap \
        -kernel "$dir/vmlinuz" -initrd "$work/initrd.img" \
        -append 'console=ttyS0 quiet panic=-1 mitigations=off' </dev/null | tee "$work/console"
    status=$(sed -n 's/.*kernel-vm exit status \([0-9]*\).*/\1/p' "$work/console")
    [ -n "$status" ] || fail 'the guest crashed, or did not finish in time'
    exit "$status"
}

[ $# = 3 ] || fail 'usage: fetch DIR PACKAGE | run DIR COMMAND'
PATH=$PATH:/usr/sbin:/sbin
dir=$(realpath -m "$2")
case $1 in
fetch) fetch "$3" ;;
run) run "$3" ;;
*) fail "unknown command $1" ;;
esac
