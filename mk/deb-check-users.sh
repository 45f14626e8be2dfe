#!/bin/sh
# Part of mk/deb-check.sh, which sources it inside the fresh Debian while no node is running. It
# restarts the three nodes with TLS, adds users with permissions on one prefix each, and tests them
# through the command line, the mount, SQL, HTTP and gRPC.
# shellcheck disable=SC2086 # $nodes, $tls: several words

pki=/etc/cairn/pki
cairn cert ca --dir $pki >/dev/null
for name in n1 n2 n3; do
    cairn cert node $name 127.0.0.1 --dir $pki >/dev/null
    printf 'tls-ca = %s/ca.crt\ntls-cert = %s/%s.crt\ntls-key = %s/%s.key\nhttp-tls = yes\n' $pki $pki $name $pki $name >>/etc/cairn/$name.conf
done
for user in root ada eve postgres; do
    cairn cert client $user --dir $pki >/dev/null
done
chown -R cairn $pki
chown postgres $pki/postgres.key
nodes=
for name in n1 n2 n3; do
    as_cairn cairnd --config /etc/cairn/$name.conf 2>/tmp/$name-tls.log &
    nodes="$nodes $!"
done

as() { # USER CAIRN-ARGUMENT…
    user=$1
    shift
    cairn --tls-ca $pki/ca.crt --tls-cert $pki/$user.crt --tls-key $pki/$user.key "$@"
}
# Runs a command, and prints its exit code and the name of its error.
refusal() {
    if "$@" >/dev/null 2>/tmp/refusal; then echo 0; else echo "$? $(grep -o 'ERR_[A-Z]*' /tmp/refusal)"; fi
}

wait_for 'the same nodes start again with TLS' as root health
check 'and have what they had' '{"name":"Ada"}' "$(as root get users/1)"
as root user add root --admin --no-token 2>/dev/null
as root user add ada --save /tmp/ada --read ada/ --write ada/ 2>/dev/null
as root user add eve --save /tmp/eve --read eve/ --write eve/ 2>/dev/null
as root user remove anonymous
as root put eve/secret "eve's" >/dev/null

check 'the command line writes with a certificate' 0 "$(refusal as ada put ada/cli 'from the command line')"
check 'and is refused elsewhere' '1 ERR_DENIED' "$(refusal as ada get eve/secret)"
check 'a listing has what is hers' 'ada/cli' "$(as ada ls -R)"

mount -t cairn -o "tls_ca=$pki/ca.crt,tls_cert=$pki/ada.crt,tls_key=$pki/ada.key,credentials=/tmp/ada" $CAIRN_ENDPOINTS /mnt/cairn
echo 'from a file' >/mnt/cairn/ada/file
check 'files: a folder has what is hers' './ada ada/cli ada/file' "$(cd /mnt/cairn && echo ./* ada/*)"
check 'and another is refused' 'Permission denied' "$(cp /mnt/cairn/eve/secret /tmp 2>&1 | grep -o 'Permission denied')"
umount /mnt/cairn

wait_for 'PostgreSQL runs' sql psql -c 'SELECT 1'
sql psql -q <<S
DROP SERVER cairn CASCADE;
CREATE SERVER cairn FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '$CAIRN_ENDPOINTS', tls_ca '$pki/ca.crt', tls_cert '$pki/postgres.crt', tls_key '$pki/postgres.key');
CREATE USER MAPPING FOR PUBLIC SERVER cairn OPTIONS (token '$(cat /tmp/ada)');
CREATE FOREIGN TABLE kv (key text COLLATE "C" NOT NULL, value text) SERVER cairn;
INSERT INTO kv VALUES ('ada/row', 'from SQL');
S
check 'SQL: a table has what is hers' 'ada/cli ada/file ada/row' "$(sql psql -qAtc "SELECT string_agg(key, ' ' ORDER BY key) FROM kv")"
check 'and another row is refused' 42501 "$(sql psql -v VERBOSITY=verbose -qAtc "SELECT value FROM kv WHERE key = 'eve/secret'" 2>&1 | grep -o 42501)"

web() { # TOKEN-FILE PATH CURL-OPTION…
    token=$(cat /tmp/$1)
    path=$2
    shift 2
    curl -s --cacert $pki/ca.crt --cert $pki/ada.crt --key $pki/ada.key -H "Authorization: Bearer $token" "$@" "https://127.0.0.1:7481$path"
}
check 'HTTP: what is hers' 'from SQL' "$(web ada /v1/kv/ada/row)"
check 'and another is refused' 403 "$(web ada /v1/kv/eve/secret -o /dev/null -w '%{http_code}')"
check 'a listing, too' '"ada/cli" "ada/file" "ada/row"' "$(web ada '/v1/kv?prefix=' | grep -o '"a[a-z]*/[a-z]*"' | xargs -d '\n')"

# Sends a request with one field. A gRPC frame is a zero byte, a four-byte length and the message.
grpc_get() {
    printf '%b' "$(printf '\\0000\\0000\\0000\\0000\\0%03o\\0012\\0%03o%s' $((${#2} + 2)) ${#2} "$2")" |
        web "$1" /cairn.v1.KV/Get --http2 -H 'content-type: application/grpc' -H 'te: trailers' --data-binary @- -D - -o /dev/null | tr -d '\r' | sed -n 's/^grpc-status: //p'
}
check 'gRPC: what is hers, and another refused' '0 7' "$(grpc_get ada ada/row) $(grpc_get ada eve/secret)"
