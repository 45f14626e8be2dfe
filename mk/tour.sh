#!/bin/sh
# The tour of `make run`: starts a cluster with a mount and a private PostgreSQL, then uses each
# interface. It prints each command before running it, stops at the first failure, and leaves
# everything running. t/deploy/900_tour.t checks that docs/guides/tour.md shows the same commands.
# CAIRN_BIN is the directory of installed programs to use instead of those in build/.
#
# It leaves out the steps that this machine cannot run, and uses the command line in place of the
# mount. MOUNT_LACKS and SQL_LACKS name the software that is missing (mk/missing.sh).
set -eu
dir=${1:-.cairn}
here=$(dirname "$0")
bin=${CAIRN_BIN:-$here/../build/bin}

# Prints the reason if this machine refuses even an empty FUSE mount. Any other failure of the mount
# is Cairn's own, and stops the tour. So does a refusal, if this script runs without the source.
find_mount_refusal() {
    mkdir -p "$dir"
    trial=$(mktemp -d "$dir/trial.XXXXXX")
    mkdir "$trial/mnt"
    status=0
    # shellcheck disable=SC2046,SC2086 # CC and the flags may be several words
    if ${CC:-cc} -o "$trial/can_mount" "$here/can_mount.c" \
        $("${PKG_CONFIG:-pkg-config}" --cflags --libs fuse3); then
        reason=$("$trial/can_mount" "$trial/mnt" 2>&1) || status=$?
    fi
    rm -rf --one-file-system "$trial"
    [ "$status" != 1 ] || echo "${reason:-no reason given}" | paste -sd ' '
}

refusal=
if [ -z "${MOUNT_LACKS:-}" ] && [ -e "$here/can_mount.c" ]; then refusal=$(find_mount_refusal); fi

has_mount() { [ -z "${MOUNT_LACKS:-}$refusal" ]; }
has_sql() { [ -z "${SQL_LACKS:-}" ]; }
has_curl() { command -v curl >/dev/null; }

name_missing() { # PART NEED DEBIAN-PACKAGES
    echo "This tour leaves out $1: it needs $2."
    echo "    Install that, and repeat \`make run\`. On Debian, as root: apt install $3"
}

name_absent_parts() {
    if [ -n "$refusal" ]; then
        echo "This tour leaves out the mount: this machine refuses FUSE mounts ($refusal)."
        echo '    Mounting needs read and write access to /dev/fuse, and fusermount3 (package fuse3).'
        echo '    Start a container with: --device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined'
    elif ! has_mount; then
        name_missing 'the mount' "$MOUNT_LACKS" 'libfuse3-dev fuse3'
    fi
    has_sql || name_missing SQL "$SQL_LACKS" 'postgresql postgresql-server-dev-all libicu-dev zlib1g-dev'
    has_curl || name_missing HTTP 'the program curl' curl
}

name_absent_parts
set --
if has_mount; then set -- --mount; fi
if has_sql; then set -- "$@" --pg; fi
"$bin/cairn" dev up --dir "$dir" "$@"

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

# Prints its first argument if there is a mount, and otherwise its second.
either() { if has_mount; then printf %s "$1"; else printf %s "$2"; fi; }
show_either() { show "$(either "$@")"; }
heading() { printf '\n== %s\n' "$1"; }
file=$(either file value)

# Prints the keys and the snapshot of the tour $name, with their versions. A directory's version is
# left out, because a mount stores its time later.
list_state() {
    keys=$(cairn ls -lR "$name/") && snapshots=$(cairn snapshot list) || return
    echo "$keys" | awk 'NF { print /\/$/ ? $NF : $0 }'
    echo "$snapshots" | awk -v name="$snapshot" '$1 == name { print $1, $2 }'
}

count_schemas() { psql -XAtc "SELECT count(*) FROM pg_namespace WHERE nspname = '$1'"; }

# Without CASCADE, this fails and drops nothing if the user has added anything.
drop_schema() {
    psql -Xq -c "DROP FOREIGN TABLE IF EXISTS $name.users, $name.sales, $name.sales_rows;
        DROP SCHEMA IF EXISTS $name" 2>/dev/null
}

# The tour deletes and undoes a whole directory, so it needs one without any of the user's work. It
# takes the first of tour, tour2, … that is unused, or exactly as an earlier tour left it.
number=
while :; do
    name=tour$number snapshot=before$number record=$dir/run/tour$number.left
    state=$(list_state)
    if [ -e "$record" ]; then
        if [ "$state" = "$(cat "$record")" ] && { ! has_sql || drop_schema; }; then break; fi
    elif [ -z "$state" ]; then
        has_sql || break
        schemas=$(count_schemas "$name")
        [ "$schemas" != 0 ] || break
    fi
    number=$((${number:-1} + 1))
done
trap 'rm -f "$dir/may.csv"; list_state >"$record" || true' EXIT
trap 'exit 130' INT TERM
cairn snapshot remove "$snapshot" >/dev/null 2>&1 || true
cairn del --prefix "$name/" >/dev/null

if [ "$name" != tour ]; then
    printf '\nThis tour uses %s/, so that your changes since an earlier tour stay.\n' "$name"
    # The README queries tour.users, which a first tour without SQL has not defined.
    if has_sql && [ "$(count_schemas tour)" = 0 ]; then
        psql -Xq -c "CREATE SCHEMA tour;
            IMPORT FOREIGN SCHEMA tour FROM SERVER cairn INTO tour OPTIONS (tables 'each')" || true
    fi
fi

save_json() {
    json='{"name": "Ann", "age": 30}'
    if has_mount; then show "mkdir -p $mnt/$name/users"; fi
    show_either "echo '$json' > $mnt/$name/users/1" "echo '$json' | cairn put $name/users/1"
}

copy_csv() {
    show "printf 'city,total\\nOslo,12.50\\nRome,8.00\\nOslo,7.50\\n' > $dir/may.csv"
    show_either "mkdir $mnt/$name/sales && cp $dir/may.csv $mnt/$name/sales/" \
        "cairn put $name/sales/may.csv < $dir/may.csv"
}

if has_sql; then
    heading "Save a JSON $file, and read it as a typed row in PostgreSQL."
    save_json
    show "psql -Xq -c 'CREATE SCHEMA $name; IMPORT FOREIGN SCHEMA $name FROM SERVER cairn INTO $name'"
    show "psql -X -c 'SELECT name, age, pg_typeof(age) FROM $name.users'"

    heading "Update the row. The $file changes with it."
    show "psql -X -c \"UPDATE $name.users SET age = age + 1 WHERE name = 'Ann'\""
    show_either "cat $mnt/$name/users/1" "cairn get $name/users/1"

    heading "Copy a CSV file to the $(either mount cluster), and query it."
    copy_csv
    show "psql -Xq -c 'IMPORT FOREIGN SCHEMA \"$name/sales\" FROM SERVER cairn INTO $name'"
    show "psql -X -c 'SELECT city, sum(total) FROM $name.sales_rows GROUP BY city ORDER BY city'"
else
    heading "Save two ${file}s, and read one with the command line."
    save_json
    copy_csv
    show "cairn get $name/users/1"
fi

heading "Write a key with the command line, and read it $(either 'as a file' back)."
show "cairn put $name/hello 'from the command line'"
show_either "cat $mnt/$name/hello; echo" "cairn get $name/hello; echo"

if has_sql; then
    heading "Insert a row, and read it with the command line."
    show "psql -X -c \"INSERT INTO kv (key, value) VALUES ('$name/row', 'from SQL')\""
    show "cairn get $name/row; echo"
fi

if has_curl; then
    heading "Read a key over HTTP. The web page is at $CAIRN_URL/"
    show "curl -sS \$CAIRN_URL/v1/kv/$name/hello; echo"
fi

heading "Delete a directory by mistake, see who did it, and undo it."
show "cairn history keep $name/ --for 1d"
show "cairn snapshot create $snapshot $name/"
show_either "rm -r $mnt/$name" "cairn del --prefix $name/"
show "cairn log $name/users/1 --limit 1"
show "cairn undo $name/ --to $snapshot"

if has_mount; then
    heading "Run a script, see what it changed, and take back only that."
    show "(cd $mnt/$name && cairn run --label tidy -- sh -c 'rm sales/*; sed -i s/Ann/Bob/ users/1')" 2>&1
    show "cairn undo $name/ --to $snapshot --by label:tidy"
fi

heading "Kill the node that is the key's primary. The next write still succeeds."
primary=$(cairn locate $name/hello)
show "cairn locate $name/hello"
show "cairn dev kill $primary --dir $dir"
show "cairn put $name/hello 'written after its primary was killed'"
show_either "cat $mnt/$name/hello; echo" "cairn get $name/hello; echo"
show "cairn dev start $primary --dir $dir"

echo
name_absent_parts
echo 'Everything that the tour has started is still running. To continue:'
echo
echo "    . $dir/env          # sets PATH and the addresses"
bo='{"name": "Bo", "age": 41}'
echo "    echo '$bo' $(either ">$mnt/" '| cairn put ')$name/users/2"
if has_sql; then
    echo "    psql -XAtc 'SELECT name, age FROM $name.users WHERE age > 40'"
else
    echo "    cairn get $name/users/2"
fi
echo '    make stop           # stops everything and keeps the data'
