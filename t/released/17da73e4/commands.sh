# Commands and HTTP requests that are new in this release. CAIRN_ENDPOINTS and CAIRN_URL name a
# cluster, SCRATCH is a directory. Everything happens below the prefix x/.
# shellcheck shell=bash
set -u
run() { "$@" 2>/dev/null; echo "[$?]"; }
quiet() { "$@" >/dev/null 2>&1; echo "[$?]"; }
# Prints these members of each line of JSON.
members() { perl -MJSON::PP -lne 'BEGIN { @names = splice @ARGV } print "@{ decode_json($_) }{@names}"' "$@"; }

quiet cairn put x/1 '{"mail":"a","age":20}'
quiet cairn put x/2 '{"mail":"b","age":30}'
quiet cairn index create x/ age:integer --name by_age
quiet cairn index create x/ age:integer --name by_age
quiet cairn index create x/ age:integer --name by_age --if-not-exists
quiet cairn index create x/ mail --unique
cairn -o jsonl index list x/ | members name prefix unique
run cairn scan --where 'age > 25' x/
curl -s -m 10 "$CAIRN_URL/v1/list" -d '{"prefix":"x/","where":"age > 25"}' | grep -o '"x/[0-9]"'
run cairn index check x/
quiet cairn put x/3 '{"mail":"a"}'
run cairn index check x/
quiet cairn index remove x/ mail_idx
quiet cairn index remove x/ by_age
quiet cairn index remove x/ by_age --if-exists

cairn -o jsonl du --depth 0 x/ | members prefix keys bytes
quiet cairn quota set x/ --keys 9 --bytes 1MiB
cairn -o jsonl quota list | members prefix max_keys max_bytes | grep '^x/'
quiet cairn quota remove x/

quiet cairn snapshot schedule x/ --name x --weekly 4
quiet cairn snapshot schedule x/ --name x --weekly 2
cairn -o jsonl snapshot schedules | members name prefix keep | grep '^x-'
quiet cairn snapshot unschedule x-weekly --snapshots

quiet cairn history keep x/ --for 1d --versions 5 --exclude '*.o'
quiet cairn snapshot create labelled x/ --for 1h
CAIRN_LABEL=job quiet cairn del x/1
quiet cairn run --label other -- cairn del x/2
cairn -o jsonl log x/ --since labelled | members key kind label
quiet cairn diff x/ labelled --exit-code
quiet cairn undo x/ --to labelled --by label:job
run cairn ls x/
quiet cairn snapshot remove labelled
quiet cairn history stop x/

quiet cairn backup "$SCRATCH/x-backup"
quiet cairn restore "$SCRATCH/x-backup" x/ --into x/copy/
run cairn ls -R x/
rm -r "$SCRATCH/x-backup"
quiet cairn clients
quiet cairn del --prefix x/
