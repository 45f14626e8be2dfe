# Commands that are new in this release. CAIRN_ENDPOINTS names a cluster, CAIRN_URL its gateway, and
# SCRATCH is a directory. All writes happen below the prefix h/.
# shellcheck shell=bash disable=SC2016
set -u -o pipefail
run() { "$@" 2>/dev/null; echo "[$?]"; }
quiet() { "$@" >/dev/null 2>&1; echo "[$?]"; }
# Prints a Perl expression, in which $r is the JSON document on standard input.
json() { perl -MJSON::PP -0777 -ne "\$r = decode_json(\$_); print join(' ', $1), qq(\n)"; }
status() { curl -s -o /dev/null -w '%{http_code}\n' "$@"; }
await() { until "$@"; do ((SECONDS < 150)) || exit; command sleep 0.1; done; }
cd "$(mktemp -d -p "$SCRATCH")" || exit

echo slices of recorded chunks with sums
run cairn get --range 16380-16386 tree/large-photo
run cairn get --range 1048572-1048578 tree/large-photo
curl -s -r 2097148-2097154 "$CAIRN_URL/v1/kv/tree/large-late"
echo

echo an import of 2 MB
mkdir files
seq 300000 >files/numbers
quiet cairn import --prefix h/files/ files
version=$(cairn get --version h/files/numbers)
quiet cairn import --prefix h/files/ files
[[ $version == "$(cairn get --version h/files/numbers)" ]] && echo unchanged
cairn get h/files/numbers | cksum

echo a copy of a prefix
quiet cairn put h/prod/a 1
quiet cairn put h/prod/b 2
cairn export - h/prod/ 2>/dev/null | quiet cairn import --strip-prefix h/prod/ --prefix h/staging/ -
run cairn scan h/staging/

echo failed commands
run cairn watch h/prod/a --initial --limit 1 --retry --exec 'echo attempt; [ -e tried ] || ! touch tried'
cairn sync --once --exec false h/prod/ copy >/dev/null 2>&1 || echo sync fails
quiet cairn sync --once --exec 'touch reloaded' h/prod/ copy
ls reloaded copy/*

echo an upload without a length
seq 1300000 | status -T - "$CAIRN_URL/v1/kv/h/piped"
cairn get h/piped | cksum

echo a repeated request for a lock
acquire() { curl -s "$CAIRN_URL/v1/lock/acquire" -d "{\"key\": \"h/lock\", \"holder\": \"$1\", \"ttl_ms\": 120000}"; }
acquire 5d1c9e2a-first-holder | json '$r->{fence} ? "acquired" : "refused"'
acquire 5d1c9e2a-first-holder | json '$r->{fence} ? "acquired" : "refused"'
acquire 7b3f0c44-other-holder | json '$r->{fence} ? "acquired" : "refused"'

echo room
curl -s "$CAIRN_URL/v1/status" | grep -Eo '"room_(bytes|limited_by)"' | sort -u
curl -s "$CAIRN_URL/metrics" | grep -o '^cairn_store_chunk_read_bytes_total'

echo an idle backup
command cairn --timeout 60s backup --follow --every 1s backup >/dev/null 2>&1 &
await test -e backup/unchanged
kill $!
wait $!
echo "[$?]"
ls backup/unchanged
quiet cairn verify backup

quiet cairn del --prefix h/
