#!/bin/sh
# Usage: mk/deb-check.sh DIRECTORY [SUITE]
#
# Installs the packages in DIRECTORY into a fresh Debian and uses them: the tour, three nodes, keys, a
# mount, SQL, C, Python, TLS and users, and `cairn init`. Finally it removes and purges them.
# SUITE is the release that they were built for; the default is this machine's.
#
# It needs root, mmdebstrap and a Debian mirror. It changes nothing outside a temporary directory.
# All processes run in their own namespaces, with their own loopback, and end with them.
set -eu

if [ "${1:-}" != --inside ]; then
    packages=$(realpath "$1")
    suite=${2:-$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)}
    here=$(dirname "$0")
    work=$(mktemp -d /tmp/cairn-deb-check-XXXXXX)
    trap 'rm -rf --one-file-system "$work"' EXIT
    trap 'exit 1' INT TERM HUP
    chmod 755 "$work"
    mkdir "$work/packages"
    ln "$packages"/*.deb "$work/packages" 2>/dev/null || cp "$packages"/*.deb "$work/packages"
    rm -f "$work"/packages/*-dbgsym_*
    (cd "$work/packages" && dpkg-scanpackages . 2>/dev/null >Packages)
    names=$(sed -n 's/^Package: //p' "$work/packages/Packages" | paste -sd,)
    echo "making a Debian $suite with the packages in it"
    "$here/debian-tree.sh" create "$work/root" "$suite" --include="$names,gcc,libc6-dev,pkgconf,curl" \
        "deb [trusted=yes] copy:$work/packages ./" >"$work/log" 2>&1 || { cat "$work/log"; exit 1; }
    cp "$0" "$work/root/check"
    cp "$here/deb-check-users.sh" "$work/root/check-users"
    cp "$here/deb-check-setup.sh" "$work/root/check-setup"
    cp "$here/hardening.sh" "$work/root/hardening"
    cp "$here/tour.sh" "$work/root/tour"
    cp "$work"/packages/cairn-server_*.deb "$work/root/server.deb"
    timeout 300 "$here/debian-tree.sh" run "$work/root" env DEBIAN_FRONTEND=noninteractive sh /check --inside
    exit
fi

fail() { echo "FAILED: $*" >&2; exit 1; }
check() { # DESCRIPTION EXPECTED ACTUAL
    [ "$2" = "$3" ] || fail "$1: expected \"$2\", got \"$3\""
    echo "ok: $1"
}
wait_for() { # DESCRIPTION COMMAND…
    what=$1
    shift
    for _ in $(seq 600); do
        if "$@" >/dev/null 2>&1; then
            echo "ok: $what"
            return
        fi
        sleep 0.1
    done
    fail "$what: not within a minute"
}
end_nodes() {
    # shellcheck disable=SC2086
    kill $nodes
    for node in $nodes; do
        wait "$node" || fail "a node ended with $?"
    done
    echo 'ok: all nodes ended in order'
}
# Runs a command as the user cairn. Start it in the background; because of exec, $! is its pid.
as_cairn() { exec setpriv --reuid cairn --regid cairn --clear-groups -- "$@"; }

check 'the folder of the data is the service user'"'"'s' 'cairn 750' "$(stat -c '%U %a' /var/lib/cairn)"
check 'the mount program is where mount(8) looks' /usr/bin/cairn-fuse "$(readlink -f /sbin/mount.cairn)"

pg_library=$(echo /usr/lib/postgresql/*/lib/cairn_fdw.so)
pg_major=$(echo "$pg_library" | cut -d/ -f5)

/hardening /usr/bin/cairnd /usr/bin/cairn /usr/bin/cairn-fuse /usr/lib/*/libcairn.so.1 "$pg_library" ||
    fail 'the hardening'
echo 'ok: the hardening'

CAIRN_BIN=/usr/bin /tour /tmp/tour >/tmp/tour.log 2>&1 || { cat /tmp/tour.log; fail 'the tour'; }
cairn dev destroy --dir /tmp/tour >/dev/null
echo 'ok: the tour'

check "the service's command serves nothing, and says what to run" 'sudo cairn init' \
    "$(as_cairn timeout 10 cairnd --config /etc/cairn/cairnd.conf 2>&1 | grep -o 'sudo cairn init')"

# One node, configured by hand.
printf '%s\n' 'standalone = yes' 'data = /var/lib/cairn/lone' 'http = 127.0.0.1:7480' >/etc/cairn/cairnd.conf
as_cairn cairnd --config /etc/cairn/cairnd.conf 2>/tmp/cairnd.log &
lone=$!
wait_for 'a single node starts' cairn put greeting hello
check 'curl finds it' hello "$(curl -s 127.0.0.1:7480/v1/kv/greeting)"
kill $lone
wait $lone || fail "cairnd ended with $?"

# Three nodes with the example configurations.
cp /usr/share/doc/cairn-server/examples/n?.conf /etc/cairn
nodes=
for name in n1 n2 n3; do
    as_cairn cairnd --config /etc/cairn/$name.conf 2>/tmp/$name.log &
    nodes="$nodes $!"
done
export CAIRN_ENDPOINTS=127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403
wait_for 'three nodes form a cluster' cairn health
cairn put users/1 '{"name":"Ada"}' >/dev/null
check 'a key is read' '{"name":"Ada"}' "$(cairn get users/1)"

mkdir /mnt/cairn
mount -t cairn $CAIRN_ENDPOINTS /mnt/cairn
check 'it is a file' '{"name":"Ada"}' "$(cat /mnt/cairn/users/1)"
echo '{"name":"Grace"}' >/mnt/cairn/users/2

pg_lsclusters -h | grep -q . || pg_createcluster "$pg_major" main >/dev/null
pg_ctlcluster "$pg_major" main start
sql() { setpriv --reuid postgres --regid postgres --clear-groups -- env CAIRN_ENDPOINTS="${CAIRN_ENDPOINTS:-}" "$@"; }
wait_for 'PostgreSQL runs' sql psql -c 'SELECT 1'
sql cairn sql setup 'dbname=postgres' >/dev/null
check 'files and keys are rows' 'Ada Grace' \
    "$(sql psql -qAtc "SELECT string_agg(value::json->>'name', ' ' ORDER BY key) FROM kv WHERE key LIKE 'users/%'")"
sql psql -qc "INSERT INTO kv (key, value) VALUES ('users/3', 'from SQL') ON CONFLICT (key) DO NOTHING"
check 'a row is a file' 'from SQL' "$(cat /mnt/cairn/users/3)"

cat >/tmp/get.c <<'C'
#include <cairn.h>
#include <stdio.h>
int main(void)
{
    struct cairn_options options = { .endpoints = "127.0.0.1:7401" };
    struct cairn_request request = { .verb = CAIRN_GET, .key = "users/3", .key_size = 7 };
    struct cairn_result result;
    struct cairn *cairn;
    return cairn_open(&options, &cairn, NULL) || cairn_call(cairn, &request, &result) ||
           printf("%.*s\n", (int)result.value_size, (const char *)result.value) < 0;
}
C
# shellcheck disable=SC2046
gcc -o /tmp/get /tmp/get.c $(pkg-config --cflags --libs cairn)
check 'a C program reads it with the shared library' 'from SQL' "$(/tmp/get)"
check 'so does Python' 'from SQL' "$(python3 -c 'import cairn; print(cairn.connect().get("users/3").decode())')"

umount /mnt/cairn
end_nodes
# shellcheck source=mk/deb-check-users.sh
. /check-users
end_nodes
# shellcheck source=mk/deb-check-setup.sh
. /check-setup
pg_ctlcluster "$pg_major" main stop

apt-get remove -yq cairn-server cairn-client cairn-fuse "postgresql-$pg_major-cairn" libcairn1 python3-cairn >/tmp/remove.log 2>&1 || { cat /tmp/remove.log; fail 'removing'; }
check 'removing leaves the data and the configuration' 'yes' "$([ -d /var/lib/cairn/n1/log ] && [ -f /etc/cairn/cairnd.conf ] && echo yes)"
check 'and no program' '' "$(find /usr/bin /usr/sbin /usr/lib/systemd /usr/lib/python3 -name '*cairn*')"
pg_ctlcluster "$pg_major" main start
check 'a database that preloads the wrapper still accepts sessions' 1 "$(sql psql -qAtc 'SELECT 1')"
pg_ctlcluster "$pg_major" main stop
apt-get purge -yq cairn-server >/tmp/purge.log 2>&1 || { cat /tmp/purge.log; fail 'purging'; }
check 'purging without an answer leaves the data' 'yes' "$([ -d /var/lib/cairn/n1/log ] && [ ! -f /etc/cairn/cairnd.conf ] && echo yes)"

dpkg -i /server.deb >/tmp/again.log 2>&1 || { cat /tmp/again.log; fail 'installing again'; }
echo 'cairn-server cairn-server/remove-data boolean true' | debconf-set-selections
apt-get purge -yq cairn-server >/tmp/purge.log 2>&1 || { cat /tmp/purge.log; fail 'purging'; }
check 'and with a yes removes it' '' "$(find /var/lib/cairn 2>/dev/null)"
