# Commands and HTTP requests that are new in this release. CAIRN_ENDPOINTS and CAIRN_URL name a
# cluster, SCRATCH is a directory. Everything happens below the prefix s/.
# shellcheck shell=bash
set -u
run() { "$@" 2>/dev/null; echo "[$?]"; }
quiet() { "$@" >/dev/null 2>&1; echo "[$?]"; }
http() { curl -s -m 10 -o /dev/null -w '%{http_code}\n' "$@"; }

quiet cairn put s/a 1
run cairn incr s/a 4
quiet cairn cas s/a 5 six
quiet cairn cas s/a 5 x
quiet cairn append s/a ' more'
run cairn get s/a --range 1-4

printf 'if s/b absent\nput s/b one\nput s/c two\n' | quiet cairn txn
printf 'if s/b absent\nput s/d x\nelse s/b\n' | run cairn txn
echo '{"if":[{"key":"s/b","value":"one"}],"then":[{"key":"s/b","delete":true},{"key":"s/e","value":"5"}]}' | quiet cairn txn
run cairn scan --snapshot s/

quiet cairn put s/t x --ttl 1h
cairn ttl s/t | grep -c '^3[56]'
quiet cairn ttl s/t --clear
run cairn ttl s/t
run timeout 10 cairn watch s/t --initial --limit 1
# shellcheck disable=SC2016
run cairn lock s/lock -- sh -c 'cairn put s/fenced x --fence "$CAIRN_FENCE" >/dev/null; echo "$CAIRN_LOCK $?"'
quiet cairn put s/fenced y --fence 1

seq 1400000 >"$SCRATCH/large"
quiet cairn put s/large --file "$SCRATCH/large"
cairn get s/large | run cmp - "$SCRATCH/large"
quiet cairn del s/large

printf 'key;value\r\ns/i/1;eins\r\n' >"$SCRATCH/in.csv"
quiet cairn import "$SCRATCH/in.csv"
quiet cairn export "$SCRATCH/out.jsonl" s/i/
quiet cairn import --prefix s/j/ "$SCRATCH/out.jsonl"
run cairn scan s/j/
quiet cairn topology plan

http -X PUT -H 'If-None-Match: *' --data-binary hello "$CAIRN_URL/v1/kv/s/h/a%20b"
http -X PUT -H 'If-None-Match: *' --data-binary again "$CAIRN_URL/v1/kv/s/h/a%20b"
run curl -s -m 10 -r 1-3 "$CAIRN_URL/v1/kv/s/h/a%20b"
http -X PUT --data-binary plus "$CAIRN_URL/v1/kv/s/h/c+d"
run cairn get s/h/c+d
http -X POST -d '{"key":"cy92MA==","value":"d29ybGQ="}' "$CAIRN_URL/v0/kv"
run cairn get s/v0
http -X DELETE "$CAIRN_URL/v1/kv/s/v0"
http "$CAIRN_URL/v1/kv/s/v0"
http "$CAIRN_URL/readyz"
http "$CAIRN_URL/healthz"
quiet cairn del --prefix s/
