# Commands and HTTP requests that are new in this release. CAIRN_ENDPOINTS and CAIRN_URL name a
# cluster, SCRATCH is a directory. Everything happens below the prefix y/.
# shellcheck shell=bash
set -u
run() { "$@" 2>/dev/null; echo "[$?]"; }
quiet() { "$@" >/dev/null 2>&1; echo "[$?]"; }
# Prints these members of each line of JSON.
members() { perl -MJSON::PP -lne 'BEGIN { @names = splice @ARGV } print "@{ decode_json($_) }{@names}"' "$@"; }
work=$(mktemp -d -p "$SCRATCH")

echo import
mkdir -p "$work/tree/sub"
printf one >"$work/tree/a"
printf two >"$work/tree/sub/b"
touch "$work/tree/a.o"
quiet cairn import --check --prefix y/ "$work/tree"
run cairn ls y/
quiet cairn import --prefix y/ --exclude '*.o' "$work/tree"
echo '[{"key":"consul","flags":0,"value":"dGhyZWU="}]' |
    quiet cairn import --format consul --prefix y/ -
echo '{"header":{},"kvs":[{"key":"L2V0Y2Q=","value":"Zm91cg=="}],"count":1}' |
    quiet cairn import --format etcd --strip-prefix / --prefix y/ -
run cairn scan y/
cairn -o jsonl du --wide --depth 0 y/ | members prefix keys bytes

echo restore
quiet cairn backup "$work/backup"
quiet cairn del y/consul
quiet cairn put y/etcd changed
quiet cairn put y/newer kept
run cairn restore --merge --dry-run "$work/backup" y/
run cairn restore --missing "$work/backup" y/
run cairn get y/etcd
run cairn restore --merge --key y/etcd "$work/backup"
run cairn scan y/

echo HTTP
quiet cairn put y/brief old --ttl 10d
curl -s -m 60 -X PUT -H 'Cairn-Ttl: keep' -d new "$CAIRN_URL/v1/kv/y/brief"
run cairn get y/brief
cairn ttl y/brief | cut -c 1-2
quiet cairn snapshot create planned y/
undo() { curl -s -m 60 "$CAIRN_URL/v1/undo" -d '{"prefix":"y/","to":"planned",'"$1}"; }
quiet cairn put y/newer first
plan=$(undo '"dry_run":true' | members plan)
quiet cairn put y/newer second
undo "\"plan\":\"$plan\"" | members blocked
plan=$(undo '"dry_run":true' | members plan)
undo "\"plan\":\"$plan\"" | members step_count
run cairn get y/newer
quiet cairn snapshot remove planned

echo cluster
cairn check 2>/dev/null | cut -f 1    # the recorded data has a duplicate under a unique index
echo "[${PIPESTATUS[0]}]"
quiet cairn clients --wide
quiet cairn topology replicas --dry-run 5    # there are only three nodes
quiet cairn del --prefix y/
rm -r "$work"
