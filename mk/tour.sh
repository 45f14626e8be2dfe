#!/bin/sh
# The tour of `make run`: starts a cluster with a mount and a private PostgreSQL, then uses each
# interface. It prints each command before running it, stops at the first failure, and leaves
# everything running. t/deploy/900_tour.t checks that docs/guides/tour.md shows the same commands.
# CAIRN_BIN is the directory of installed programs to use instead of those in build/.
set -eu
dir=${1:-.cairn}
bin=${CAIRN_BIN:-$(dirname "$0")/../build/bin}
"$bin/cairn" dev up --dir "$dir" --mount --pg

# Continue as a user would, with the environment that `dev up` wrote.
. "$dir/env"
mnt=$dir/mnt
trap 'rm -f "$dir/may.csv"' EXIT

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
psql -Xq -c 'SET client_min_messages = warning; DROP SCHEMA IF EXISTS tour CASCADE'

echo
echo "== Save a JSON file, and read it as a typed row in PostgreSQL."
show "mkdir -p $mnt/tour/users"
show "echo '{\"name\": \"Ann\", \"age\": 30}' > $mnt/tour/users/1"
show "psql -Xq -c 'CREATE SCHEMA tour; IMPORT FOREIGN SCHEMA tour FROM SERVER cairn INTO tour'"
show "psql -X -c 'SELECT name, age, pg_typeof(age) FROM tour.users'"

echo
echo "== Update the row. The file changes with it."
show "psql -X -c \"UPDATE tour.users SET age = age + 1 WHERE name = 'Ann'\""
show "cat $mnt/tour/users/1"

echo
echo "== Copy a CSV file to the mount, and query it."
show "printf 'city,total\\nOslo,12.50\\nRome,8.00\\nOslo,7.50\\n' > $dir/may.csv"
show "mkdir $mnt/tour/sales && cp $dir/may.csv $mnt/tour/sales/"
show "psql -Xq -c 'IMPORT FOREIGN SCHEMA \"tour/sales\" FROM SERVER cairn INTO tour'"
show "psql -X -c 'SELECT city, sum(total) FROM tour.sales_rows GROUP BY city ORDER BY city'"

echo
echo "== Write a key with the command line, and read it as a file."
show "cairn put tour/hello 'from the command line'"
show "cat $mnt/tour/hello; echo"

echo
echo "== Insert a row, and read it with the command line."
show "psql -X -c \"INSERT INTO kv (key, value) VALUES ('tour/row', 'from SQL')\""
show "cairn get tour/row; echo"

echo
echo "== Read a key over HTTP. The web page is at $CAIRN_URL/"
# shellcheck disable=SC2016 # the command is shown with its variable unexpanded
show 'curl -sS $CAIRN_URL/v1/kv/tour/hello; echo'

echo
echo "== Delete a directory by mistake, see who did it, and undo it."
show "cairn history keep tour/ --for 1d"
show "cairn snapshot create before tour/"
show "rm -r $mnt/tour"
show "cairn log tour/users/1 --limit 1"
show "cairn undo tour/ --to before"

echo
echo "== Run a script, see what it changed, and take back only that."
show "(cd $mnt/tour && cairn run --label tidy -- sh -c 'rm sales/*; sed -i s/Ann/Bob/ users/1')" 2>&1
show "cairn undo tour/ --to before --by label:tidy"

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
