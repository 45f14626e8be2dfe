#!/bin/sh
# Part of mk/deb-check.sh, which sources it inside the fresh Debian while no node is running. An
# ordinary user forms a cluster with `cairn init`, `invite` and `join`. Root and PostgreSQL join it
# as clients, and then need no addresses or certificates.
#
# There is no systemd here, so the nodes use --dir. t/deploy/906_three_machines.t tests the service.

unset CAIRN_ENDPOINTS
useradd --create-home operator1
as_user() { # USER COMMAND…
    user=$1
    shift
    setpriv --reuid "$user" --regid "$user" --clear-groups --reset-env -- "$@"
}
operator() { as_user operator1 env CAIRN_CLIENT_FILE=/home/operator1/m1/client.env cairn "$@"; }

check 'init says that it needs systemd or --dir' 'systemd does not run' \
    "$(cairn init 2>&1 | grep -o 'systemd does not run')"
operator init m1 --dir /home/operator1/m1 --address 127.0.0.1:7411 >/dev/null
for n in 2 3; do
    operator invite m$n --address 127.0.0.$n:741$n 2>/dev/null |
        operator join --dir /home/operator1/m$n >/dev/null
done
wait_for 'init, invite and join form a cluster without root' operator health
check 'it has three nodes' 'ok: 3 nodes' "$(operator health | grep -o '^ok: 3 nodes')"
check 'and no anonymous user' admin "$(operator user list | sed -n 's/^\([a-z]*\) (no token)/\1/p')"

operator user add app --read app/ --write app/ --no-token
(umask 077 && operator invite --client app >/tmp/app.token) # invite cannot chmod the file of root
check 'a token that is cut is refused' 'cut short' \
    "$(head -c 1000 /tmp/app.token | cairn join 2>&1 | grep -o 'cut short')"
cairn join /tmp/app.token >/dev/null
echo ':/app /mnt/cairn cairn _netdev 0 0' >>/etc/fstab
mount /mnt/cairn
echo 'from fstab' >/mnt/cairn/motd
umount /mnt/cairn
check 'an fstab line needs no address' 'from fstab' "$(operator get app/motd)"
cairn mount /mnt/cairn
check 'nor does cairn mount' 'from fstab' "$(cat /mnt/cairn/app/motd)"
umount /mnt/cairn

as_user postgres cairn join </tmp/app.token >/dev/null
as_user postgres psql -qc 'CREATE DATABASE joined'
as_user postgres cairn sql setup dbname=joined >/dev/null
check 'nor does sql setup' 'from fstab' "$(as_user postgres psql -qAtc 'SELECT value FROM kv' joined)"

has_ended() { ! grep -qs '^State:.[^Z]' "/proc/$1/status"; }
for n in 1 2 3; do
    pid=$(cut -d' ' -f1 /home/operator1/m$n/cairnd.pid)
    kill "$pid"
    wait_for "m$n ends" has_ended "$pid"
done
