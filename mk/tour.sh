#!/bin/sh
# The tour of `make run`: starts a cluster with a mount and a private PostgreSQL, then uses each
# interface. It prints each command before running it, stops at the first failure, and leaves
# everything running. t/deploy/900_tour.t checks that docs/start/tour.md shows the same commands.
# CAIRN_BIN is the directory of installed programs to use instead of those in build/.
set -eu
dir=${1:-.cairn}
bin=${CAIRN_BIN:-$(dirname "$0")/../build/bin}
"$bin/cairn" dev up --dir "$dir" --mount --pg

# Continue as a user would, with the environment that `dev up` wrote.
. "$dir/env"
mnt=$dir/mnt

bold='' plain=''
if [ -t 1 ]; then
    bold=$(printf '\033[1m') plain=$(printf '\033[0m')
fi

show() {
    printf '\n%s$ %s%s\n' "$bold" "$1" "$plain"
    sh -c "$1"
}

# Remove what an earlier tour left.
cairn snapshot remove before >/dev/null 2>&1 || true
cairn del --prefix tour/ >/dev/null

echo
echo "== Write a key with the command line, and read it as a file."
show "cairn put tour/hello 'from the command line'"
show "cat $mnt/tour/hello; echo"

echo
echo "== Write a file, and read it as a row in PostgreSQL."
show "printf 'from a file' > $mnt/tour/file"
show "psql -X -c \"SELECT key, value, version FROM kv WHERE key LIKE 'tour/%' ORDER BY key\""

echo
echo "== Insert a row, and read it with the command line."
show "psql -X -c \"INSERT INTO kv (key, value) VALUES ('tour/row', 'from SQL')\""
show "cairn get tour/row; echo"

echo
echo "== Read a key over HTTP. The status page is at $CAIRN_URL/"
# shellcheck disable=SC2016 # the command is shown with its variable unexpanded
show 'curl -sS $CAIRN_URL/v1/kv/tour/hello; echo'

echo
echo "== Delete a directory by mistake, see who did it, and undo it."
show "cairn history keep tour/ --for 1d"
show "cairn snapshot create before tour/"
show "rm -r $mnt/tour"
show "cairn log tour/hello --limit 1"
show "cairn undo tour/ --to before"

echo
echo "== Kill the node that is the key's primary. The next write still succeeds."
primary=$(cairn locate tour/hello)
show "cairn locate tour/hello"
show "cairn dev kill $primary --dir $dir"
show "cairn put tour/hello 'written after its primary was killed'"
show "cat $mnt/tour/hello; echo"
show "cairn dev start $primary --dir $dir"

cat <<TEXT

The cluster, the mount and PostgreSQL are running. To continue:

    . $dir/env          # PATH, CAIRN_ENDPOINTS, PGHOST, PGUSER, PGDATABASE
    cairn ls -l
    ls -l $mnt
    psql
    make stop           # stops everything and keeps the data
TEXT
