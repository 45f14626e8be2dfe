# Commands and HTTP requests that are new in this release. CAIRN_ENDPOINTS and CAIRN_URL name a
# cluster, SCRATCH is a directory. Everything happens below the prefix h/.
# shellcheck shell=bash
set -u
run() { "$@" 2>/dev/null; echo "[$?]"; }
quiet() { "$@" >/dev/null 2>&1; echo "[$?]"; }
# Prints these members of each line of JSON.
members() { perl -MJSON::PP -lne 'BEGIN { @names = splice @ARGV } print "@{ decode_json($_) }{@names}"' "$@"; }
post() { curl -s -m 10 -H 'Content-Type: application/json' -d "$2" "$CAIRN_URL/v1/$1"; }

quiet cairn history keep h/ --for 1d --bytes 1GiB
quiet cairn history keep h/ --for 1h
quiet cairn put h/a '{"age":20}'
quiet cairn put h/b '{"age":30}'
quiet cairn snapshot create before h/
quiet cairn snapshot create before h/
LOGNAME=ann quiet cairn put h/a '{"age":3}'
LOGNAME=ann quiet cairn del h/b
LOGNAME=bob quiet cairn put h/c '{"age":40}'

run cairn get h/a --at before
run cairn scan h/ --at before
run cairn get rots --at before
run cairn scan --where 'age < 18' h/
cairn -o jsonl diff h/ before | members key kind
cairn -o jsonl log h/ --since before | members key kind claim size
run curl -s -m 10 "$CAIRN_URL/v1/kv/h/a?at=before"
post undo '{"prefix":"h/","to":"before","dry_run":true}' | members step_count conflict_count
post txn '{"conditions":[{"key":"h/t","exists":false}],"writes":[{"key":"h/t","value":"70"}]}' | members committed

quiet cairn undo h/ --to before --by login:ann
run cairn scan h/
id=$(cairn -o jsonl log h/c | members transaction | head -n 1)
quiet cairn put h/c later
quiet cairn undo "$id"
quiet cairn undo "$id" --overwrite-conflicts
quiet cairn undo h/ --to before
run cairn scan h/

quiet cairn snapshot remove before
quiet cairn history stop h/
quiet cairn del --prefix h/
