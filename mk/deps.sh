#!/bin/sh
# Usage: mk/deps.sh [lint|fuzz|doors|deb|deb-check|bench|monitoring]
#
# Installs what is missing to build and test Cairn, and the tools of the named group. It prints the apt
# command first, and asks before it uses sudo. Without root or a terminal it exits with 2. It starts no
# service and creates no PostgreSQL cluster.
#
# On a system without apt it installs nothing: mk/deps-other.sh names what is missing.
set -eu

if ! command -v apt-get >/dev/null || ! command -v dpkg-query >/dev/null; then
    exec "$(dirname "$0")/deps-other.sh" "$@"
fi

# PostgreSQL's headers include ICU's, but its packages do not depend on them.
# The tests build the earlier releases, which need http_parser even where llhttp exists.
packages="build-essential pkg-config libuv1-dev liblmdb-dev libprotobuf-c-dev protobuf-c-compiler protobuf-compiler
libxxhash-dev libssl-dev libfuse3-dev fuse3 attr libpq-dev libicu-dev libcmocka-dev libjansson-dev libnghttp2-dev libhttp-parser-dev curl python3-grpcio python3-protobuf
python3-yaml python3-jsonschema nodejs perl valgrind
zlib1g-dev iproute2 procps python3-django python3-sqlalchemy python3-psycopg2
inotify-tools python3-watchdog dnsmasq-base bind9-dnsutils"
[ "${1:-}" = lint ] && packages="$packages clang-tidy shellcheck flake8 mypy eslint systemd"
[ "${1:-}" = fuzz ] && packages="$packages clang libclang-rt-dev"
[ "${1:-}" = doors ] && packages="$packages prometheus chromium wrk nghttp2-client"
[ "${1:-}" = monitoring ] && packages="$packages prometheus"
[ "${1:-}" = deb ] && packages="$packages debhelper po-debconf"
[ "${1:-}" = deb-check ] && packages="$packages dpkg-dev mmdebstrap"
[ "${1:-}" = bench ] && packages="$packages redis-server etcd-server etcd-client sshfs openssh-sftp-server strace linux-perf
moosefs-master moosefs-chunkserver moosefs-client glusterfs-server"

# The PostgreSQL that pg_config names, or the distribution's if none is installed. One that does not come
# from packages needs none.
case $("${PG_CONFIG:-pg_config}" --bindir 2>/dev/null || true) in
/usr/lib/postgresql/*/bin)
    major=$("${PG_CONFIG:-pg_config}" --bindir | cut -d/ -f5)
    packages="$packages postgresql-$major postgresql-server-dev-$major"
    [ "${1:-}" = monitoring ] && packages="$packages postgresql-$major-pgaudit"
    ;;
'') packages="$packages postgresql postgresql-server-dev-all" ;;
esac

is_installed() { [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]; }

missing=
for package in $packages; do
    is_installed "$package" || missing="$missing $package"
done
[ -n "$missing" ] || exit 0

# Debian has llhttp since version 13. A new system may have no package lists yet, so this runs again
# after they are updated. It succeeds if it adds the package.
add_llhttp() {
    case $missing in *libllhttp-dev*) return 1 ;; esac
    ! is_installed libllhttp-dev && apt-cache show libllhttp-dev 2>/dev/null | grep -q . &&
        missing="$missing libllhttp-dev"
}
add_llhttp || true

echo "some packages are missing; this command installs them:"
echo "    apt-get install -y --no-install-recommends$missing"

as_root=
if [ "$(id -u)" != 0 ]; then
    if [ ! -t 0 ] || ! command -v sudo >/dev/null; then
        echo "cannot install them without root, or sudo and a terminal: run the command above as root, then try again" >&2
        exit 2
    fi
    printf 'run it with sudo? [y/N] '
    read -r answer
    [ "$answer" = y ] || [ "$answer" = Y ] || exit 2
    as_root=sudo
fi

export DEBIAN_FRONTEND=noninteractive
apt="$as_root env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get"
$apt update -q >/dev/null
if add_llhttp; then
    echo "also installing libllhttp-dev"
fi

# Debian makes and starts a cluster when the server is installed, unless this file says no; it is put back afterwards.
config=/etc/postgresql-common/createcluster.conf
case " $missing " in *" postgresql "* | *" postgresql-"[0-9]*)
    $apt install -yq --no-install-recommends postgresql-common >/dev/null
    $as_root cp -p $config $config.cairn-saved
    echo 'create_main_cluster = false' | $as_root tee $config >/dev/null
    trap '$as_root mv $config.cairn-saved $config' EXIT
    ;;
esac
# shellcheck disable=SC2086
$apt install -yq --no-install-recommends $missing >/dev/null
echo "installed"
