#!/bin/sh
# Usage: mk/deps.sh [GROUP]…
#
# Installs what is missing to build and run Cairn, and the tools of the named groups. `check` is what
# `make check` needs, `tests` what most other tests need too, and `gate` what the linters and all tests
# need, except `go`, which only the slow tier installs. It prints the apt command first. On a terminal
# it asks before it uses sudo; elsewhere it uses sudo only if that needs no password. If it cannot
# install, it exits with 2. It starts no service and creates no PostgreSQL cluster.
#
# On a system without apt it installs nothing. It names what is missing, and exits with 2 if the node
# cannot be built, or with the group `check` if the tests cannot run.
set -eu

for group; do
    shift
    case $group in
    gate) set -- "$@" check tests lint deb monitoring doors manual ;;
    *) set -- "$@" "$group" ;;
    esac
done

require() { # PART PURPOSE
    lacking=$("$(dirname "$0")/missing.sh" "$1")
    [ -n "$lacking" ] || return 0
    echo "cannot $2; install these with this system's package manager:" >&2
    echo "$lacking" | sed 's/^/    /' >&2
    exit 2
}

if ! command -v apt-get >/dev/null || ! command -v dpkg-query >/dev/null; then
    require node 'build Cairn'
    for group; do
        case $group in
        check) require tests 'run the tests' ;;
        *) echo "the tools of the group \"$group\" were not checked; mk/deps.sh lists their Debian packages" >&2 ;;
        esac
    done
    exit 0
fi

# PostgreSQL's headers include ICU's, but its packages do not depend on them.
packages="build-essential pkg-config libuv1-dev liblmdb-dev libprotobuf-c-dev protobuf-c-compiler protobuf-compiler
libxxhash-dev libssl-dev libfuse3-dev fuse3 libpq-dev libicu-dev libjansson-dev libnghttp2-dev
zlib1g-dev curl perl"
for group; do
    case $group in
    check) more="libcmocka-dev attr procps git openssl python3-grpcio python3-protobuf" ;;
    tests) more="python3-yaml python3-jsonschema nodejs valgrind iproute2 python3-django python3-sqlalchemy
        python3-psycopg2 inotify-tools python3-watchdog dnsmasq-base bind9-dnsutils rsync rclone gdb xfsprogs
        nghttp2-client sqlite3 zsh fish libjson-xs-perl python3-pip python3-setuptools python3-wheel
        python3-aiohttp python3-gevent python3-freezegun python3-uvloop
        mariadb-server-core mariadb-client-core e2fsprogs nginx strace python3-tdb tdb-tools
        busybox-static jq logrotate dovecot-imapd dovecot-lmtpd" ;;
    mount) more="iproute2 inotify-tools python3-watchdog rsync nodejs sqlite3 e2fsprogs nginx
        strace python3-tdb tdb-tools bsdutils python3-pip dovecot-imapd dovecot-lmtpd" ;;
    go) more="golang-go protoc-gen-go protoc-gen-go-grpc golang-google-grpc-dev
        golang-google-protobuf-dev golang-github-golang-protobuf-1-5-dev" ;;
    lint) more="clang-tidy shellcheck flake8 mypy eslint node-typescript systemd" ;;
    postgres) more="debian-archive-keyring patchelf bison bzip2 flex" ;;
    clang) more=clang ;;
    arm64) more="gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user mmdebstrap" ;;
    kernels) more="qemu-system-x86 busybox-static kmod xz-utils" ;;
    imports) more="glusterfs-server acl attr iproute2 libwrap0" ;;
    coverage) more=gcovr ;;
    fuzz) more="clang libclang-rt-dev" ;;
    doors) more="prometheus chromium wrk nghttp2-client" ;;
    monitoring) more=prometheus ;;
    manual) more="mkdocs python3-markdown-it" ;;
    deb) more="debhelper dh-python po-debconf" ;;
    wheel) more="python3-pip python3-setuptools python3-wheel" ;;
    deb-check) more="dpkg-dev mmdebstrap" ;;
    boot) more="mmdebstrap dpkg-dev qemu-system-x86 e2fsprogs iproute2 openssh-client rsync rclone git
        openssl python3-yaml" ;;
    bench) more="redis-server etcd-server etcd-client sshfs openssh-sftp-server strace linux-perf git
        moosefs-master moosefs-chunkserver moosefs-client glusterfs-server python3-etcd3 sqlite3 valgrind
        nginx pandoc iproute2 python3-redis python3-hiredis rsync python3-pip"
        # Other builds of Node.js include npm, and conflict with Debian's package.
        command -v npm >/dev/null || more="$more npm" ;;
    *) echo "mk/deps.sh: unknown group $group" >&2; exit 2 ;;
    esac
    packages="$packages $more"
done

# The PostgreSQL that pg_config names, or the distribution's if none is installed. One that does not come
# from packages needs none.
find_postgres() { "${PG_CONFIG:-pg_config}" --bindir 2>/dev/null || true; }
postgres=$(find_postgres)
case $postgres in
/usr/lib/postgresql/*/bin)
    major=$(echo "$postgres" | cut -d/ -f5)
    packages="$packages postgresql-$major postgresql-server-dev-$major"
    case " $* " in *" monitoring "*) packages="$packages postgresql-$major-pgaudit" ;; esac
    ;;
'') packages="$packages postgresql postgresql-server-dev-all" ;;
esac

is_installed() { [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]; }

missing=
for package in $packages; do
    is_installed "$package" || missing="$missing $package"
done

# Either HTTP parser will do. Debian has llhttp since version 13. A new system may have no package
# lists yet, so this runs again after they are updated.
missing_parser() {
    if is_installed libllhttp-dev || is_installed libhttp-parser-dev; then
        return
    elif apt-cache show libllhttp-dev 2>/dev/null | grep -q .; then
        echo ' libllhttp-dev'
    else
        echo ' libhttp-parser-dev'
    fi
}
parser=$(missing_parser)
[ -n "$missing$parser" ] || exit 0

echo "some packages are missing; this command installs them:"
echo "    apt-get update && apt-get install -y --no-install-recommends$missing$parser"

as_root=
if [ "$(id -u)" != 0 ]; then
    if [ -t 0 ] && command -v sudo >/dev/null; then
        printf 'run it with sudo? [Y/n] '
        read -r answer
        case $answer in '' | [yY] | [yY][eE][sS]) ;; *) exit 2 ;; esac
    elif ! sudo -n true 2>/dev/null; then
        why='sudo is not installed'
        ! command -v sudo >/dev/null || why='sudo needs a password, and there is no terminal'
        echo "cannot install them: $why; run the command above as root" >&2
        exit 2
    fi
    as_root=sudo
fi

export DEBIAN_FRONTEND=noninteractive
apt="$as_root env DEBIAN_FRONTEND=noninteractive DEBCONF_NOWARNINGS=yes RUNLEVEL=1 apt-get"
$apt update -q >/dev/null
available=$(missing_parser)
[ "$available" = "$parser" ] || echo "installing$available instead of$parser"
missing=$missing$available

# Debian makes and starts a cluster when the server is installed, unless this file says no; it is put back afterwards.
config=/etc/postgresql-common/createcluster.conf
(
    case " $missing " in *" postgresql "* | *" postgresql-"[0-9]*)
        $apt install -yq --no-install-recommends postgresql-common >/dev/null
        $as_root cp -p $config $config.cairn-saved
        echo 'create_main_cluster = false' | $as_root tee $config >/dev/null
        trap '$as_root mv $config.cairn-saved $config' EXIT
        ;;
    esac
    # shellcheck disable=SC2086
    $apt install -yq --no-install-recommends $missing >/dev/null
)
echo "installed"

# Some packages are named after PostgreSQL's version, which a bare system knows only now.
[ "$(find_postgres)" = "$postgres" ] || exec "$0" "$@"
