/* The table of `cairn`'s commands. Parsing, help (ctl_help.c), completion, the manual page and
 * the command reference are all generated from it.
 *
 * Rows are in the order in which help lists them, so the rows of a group must be adjacent. In
 * `details`, a line that begins with a space is printed as it is, and other lines are wrapped.
 * t/cli/131_input_and_messages.t runs the examples of the first two groups in order.
 *
 * main in ctl.c finds a row with ctl_find_command, which returns NULL for an unknown name. It
 * checks the arguments against the row and calls `run`, whose result is the exit code. The tables
 * are static and end with a zeroed row. Scripts rely on the names of commands and options, so those
 * do not change after a release. */
#include <string.h>

#include "tools/boot/ctl_boot.h"
#include "tools/cli/ctl.h"
#include "tools/dev/dev.h"
#include "tools/cluster/inspect.h"

static int ctl_dev(struct ctl *ctl)
{
    return dev_main(ctl->argc, ctl->argv);
}

static int ctl_inspect(struct ctl *ctl)
{
    if (ctl->argc > 1 && (strcmp(ctl->argv[1], "--help") == 0 || strcmp(ctl->argv[1], "-h") == 0)) {
        ctl_print_help(ctl->command);
        return 0;
    }
    return inspect_main(ctl->argc, ctl->argv);
}

/* clang-format off */
const struct ctl_option ctl_globals[] = {
    { "endpoints", 0, "HOST:PORT,…",
      "nodes to contact first (default: $CAIRN_ENDPOINTS, then the file .cairn/env in this or a "
      "parent directory, then the client file that `cairn init` or `cairn join` wrote, then "
      "127.0.0.1:7400)" },
    { "cluster", 0, "ID",
      "do nothing unless the cluster's id begins with these 8 or more digits; `cairn status` shows "
      "the id" },
    { "timeout", 0, "DURATION", "give up after this long without progress (default: 5s)" },
    { "consistency", 0, "LEVEL",
      "for reads: linearizable (the default), lease (faster, but relies on the nodes' clock "
      "rates) or stale (any replica answers, and may miss recent writes)" },
    { "max-staleness", 0, "DURATION",
      "with --consistency stale, the data read may be at most this far out of date (default: no "
      "limit)" },
    { "ack", 0, "HOW",
      "which replicas must store a write before it returns: majority (the default) or all (every "
      "reachable replica)" },
    { "output", 'o', "FORMAT", "table, json, jsonl or raw (default: plain text)" },
    { "path", 0, NULL,
      "take each PREFIX as a path on a mount, however it is spelled, and ask no question" },
    { "token-file", 0, "FILE",
      "authenticate with the token in FILE, which must be readable only by its owner (default: "
      "$CAIRN_TOKEN, then $CAIRN_TOKEN_FILE); without a token, the name in the --tls-cert "
      "certificate is the user" },
    { "user", 0, "NAME",
      "act as this user; needs that user's or an administrator's credentials (default: "
      "$CAIRN_USER)" },
    { "tls-ca", 0, "FILE",
      "use TLS, and trust the CA certificates in this PEM file (default: $CAIRN_TLS_CA, which "
      ".cairn/env or the client file may also set)" },
    { "tls-cert", 0, "FILE", "client certificate (default: $CAIRN_TLS_CERT)" },
    { "tls-key", 0, "FILE", "private key of the client certificate (default: $CAIRN_TLS_KEY)" },
    { "help", 'h', NULL, "show help for the command" },
    { 0 },
};

/* Options that several commands share. */
#define RIGHTS                                                                                     \
    { "read", 0, "PREFIX",                                                                         \
      "permission to read the keys in the directory PREFIX ('' for all keys); may be repeated" },  \
    { "write", 0, "PREFIX",                                                                        \
      "permission to write the keys in the directory PREFIX ('' for all keys); may be repeated" }, \
    { "raw-prefix", 0, NULL,                                                                       \
      "each PREFIX covers all keys that begin with it: app/db covers that key, and app/db2 too" }, \
    { "backup", 0, NULL,                                                                           \
      "permission to run `cairn backup`: to read all keys and users, but to write nothing" },      \
    { "admin", 0, NULL,                                                                            \
      "permission to do everything, including managing users and the cluster" }
#define SNAPSHOT                                                                                   \
    { "snapshot", 0, NULL, "read all keys from one consistent snapshot" }
#define AT                                                                                         \
    { "at", 0, "WHEN",                                                                             \
      "read the past: at a named snapshot, a date, a time such as 14:30, an age such as 10m, or "  \
      "a transaction" }
#define AS_PREFIX                                                                                  \
    { "prefix", 0, NULL, "take the argument as a prefix even if it does not end in /" }
#define ENCODING                                                                                   \
    { "encoding", 0, "NAME",                                                                       \
      "encoding of the input, such as windows-1252 (default: UTF-8); a byte order mark "           \
      "overrides it" }
#define FORCE                                                                                      \
    { "force", 0, NULL, "proceed even without enough replicas, room or a majority" }
#define WAIT                                                                                       \
    { "wait", 0, NULL, "wait until all moves have finished" }
#define NO_WAIT                                                                                    \
    { "no-wait", 0, NULL, "return at once; the moves continue in the background" }
#define CA_DIR                                                                                     \
    { "dir", 0, "DIR",                                                                             \
      "directory with the CA, and for the new files (default: the current directory)" }
#define SET                                                                                        \
    { "set", 0, "NAME=VALUE",                                                                      \
      "put this option of cairnd into the node's configuration, such as zone=a or "                \
      "data=/srv/cairn; may be repeated" }
#define SAVE                                                                                       \
    { "save", 0, "FILE",                                                                           \
      "write the token to FILE, readable only by its owner, instead of printing it" }

static const char group_keys[] = "Keys";
static const char group_many[] = "Many keys and transactions";
static const char group_indexes[] = "Indexes";
static const char group_watches[] = "Watches and locks";
static const char group_history[] = "History";
static const char group_files[] = "Files and SQL";
static const char group_backup[] = "Backup and transfer";
static const char group_status[] = "Cluster status";
static const char group_cluster[] = "Cluster changes";
static const char group_security[] = "Security";
static const char group_development[] = "Development";
static const char group_help[] = "Help";

const struct ctl_command ctl_commands[] = {
    {
        .name = "put",
        .group = group_keys,
        .summary = "store a value and print its version",
        .arguments = "KEY [VALUE|-]",
        .arguments_min = 1,
        .arguments_max = 2,
        .run = ctl_put,
        .options = {
            { "if-absent", 0, NULL, "store only if the key does not exist; otherwise exit 4" },
            { "if-version", 0, "N", "store only if the key's version is N; otherwise exit 4" },
            { "file", 0, "FILE", "read the value from FILE" },
            { "ttl", 0, "DURATION",
              "delete the key after this time, such as 30s or 12h (default: never)" },
            { "fence", 0, "N",
              "fencing token of the lock that protects this write ($CAIRN_FENCE under `cairn "
              "lock`); exit 4 if the key was already written with a higher token" },
        },
        .details =
            "A key has 1 to 511 bytes. Without VALUE, or with -, the value is read from standard "
            "input; it is streamed, so it may be larger than memory. Put -- before a value that "
            "begins with a dash: `cairn put KEY -- -` stores a single dash.",
        .examples = {
            "cairn put config/db postgres://db1/app",
            "cairn put --if-absent --ttl 30s sessions/42 alice",
            "date | cairn put status/checked",
        },
    },
    {
        .name = "get",
        .group = group_keys,
        .summary = "print a value",
        .arguments = "KEY",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_get,
        .options = {
            { "range", 0, "A-B",
              "print only bytes A to B, inclusive and counted from 0; A- prints from A to the "
              "end, and -N the last N bytes" },
            { "version", 0, NULL, "print the key's version instead of its value" },
            { "meta", 0, NULL,
              "print the key's metadata (version, size, times, mode, owner) instead of its value" },
            AT,
        },
        .details =
            "Writes the value's bytes unchanged. A final newline is added only on a terminal. "
            "Exits with 3 if the key does not exist.\n\n"
            "With -o json, prints one object with the key, the value and the metadata. A key or "
            "value that is not UTF-8 appears in Base64, as key_b64 or value_b64.",
        .examples = {
            "cairn get config/db",
            "cairn get --range 0-7 config/db",
            "cairn get -o json config/db",
        },
    },
    {
        .name = "append",
        .group = group_keys,
        .summary = "append to a value and print its new version",
        .arguments = "KEY [VALUE|-]",
        .arguments_min = 1,
        .arguments_max = 2,
        .run = ctl_append,
        .options = {
            { "file", 0, "FILE", "read the bytes to append from FILE" },
        },
        .details =
            "Creates the key if it does not exist. Without VALUE, or with -, the bytes are read "
            "from standard input. Each append is atomic: concurrent appends are neither lost nor "
            "interleaved.",
        .examples = { "echo 'deployed 1.4' | cairn append logs/deploy" },
    },
    {
        .name = "del",
        .group = group_keys,
        .summary = "delete keys and print how many existed",
        .arguments = "KEY…",
        .arguments_max = -1,
        .run = ctl_del,
        .options = {
            { "if-version", 0, "N", "delete only if the key's version is N; otherwise exit 4" },
            { "fence", 0, "N", "fencing token, as for `cairn put`" },
            { "prefix", 0, "PREFIX", "delete all keys that begin with PREFIX, instead of KEY…" },
            { "yes", 0, NULL, "confirm an empty --prefix, which deletes every key" },
        },
        .details =
            "Deleting a key that does not exist is not an error. Several keys are deleted one by "
            "one, not atomically; use `cairn txn` for that.",
        .examples = { "cairn del sessions/42", "cairn del --prefix sessions/" },
    },
    {
        .name = "ls",
        .group = group_keys,
        .summary = "list keys",
        .arguments = "[PREFIX|PATH]",
        .arguments_max = 1,
        .run = ctl_ls,
        .reads_directory = true,
        .options = {
            { "long", 'l', NULL,
              "also print the version, the size in bytes and the modification time" },
            { "recursive", 'R', NULL, "list every key instead of grouping keys by directory" },
            { "all", 'a', NULL,
              "on a terminal, also list Cairn's own directories, such as .cairn-locks/; a pipe or "
              "file always gets them" },
            { "null", '0', NULL, "end each key with a NUL byte instead of a newline" },
            { "reverse", 0, NULL, "list in descending order" },
            { "limit", 0, "N", "print at most N lines (default: no limit)" },
            SNAPSHOT,
            AT,
        },
        .details =
            "Lists the keys that begin with PREFIX (default: all keys) in byte order. Keys with "
            "another / after PREFIX are shown as one line per directory. End PREFIX with / to "
            "list a directory.",
        .examples = { "cairn ls", "cairn ls -lR config/" },
    },
    {
        .name = "du",
        .group = group_keys,
        .summary = "show the space that keys take, by directory",
        .arguments = "[PREFIX|PATH]",
        .arguments_max = 1,
        .run = ctl_du,
        .options = {
            { "depth", 'd', "N",
              "show directories down to N levels below PREFIX; 0 shows only the total (default: 1)" },
            { "all", 'a', NULL, "also show single keys" },
            { "bytes", 'b', NULL, "print exact sizes in bytes" },
            { "wide", 'w', NULL, "also show keys, attributes and indexes, and sort by STORED" },
        },
        .details =
            "Counts the keys that begin with PREFIX (default: all keys) and that you may read. "
            "Each line includes the directories below it, and the largest comes last. VALUES is "
            "the size of the present values; a file with hard links counts once. HISTORY is what "
            "history rules and named snapshots keep. REPLACED is at most what replaced, deleted "
            "and unfinished large values take until they are freed. TOTAL is the sum of these "
            "three.\n\n"
            "With --wide, STORED adds the keys themselves (NAMES), extended attributes (XATTRS) "
            "and INDEXES. "
            "SNAPSHOTS is the part of HISTORY that only named snapshots keep. For all keys, an "
            "administrator also sees the unattributed rest, with which STORED adds up to the "
            "store. All sizes are those of one replica.",
        .examples = { "cairn du", "cairn du --wide", "cairn du --all --depth 2 config/" },
    },
    {
        .name = "ttl",
        .group = group_keys,
        .summary = "show or change a key's time to live (TTL)",
        .arguments = "KEY",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_ttl,
        .options = {
            { "set", 's', "DURATION",
              "delete the key after this time, counted from now, such as 30s or 12h" },
            { "clear", 'c', NULL, "remove the TTL, so that the key never expires" },
        },
        .details =
            "Prints the remaining time in seconds (28.412s), or \"never\". With --set or --clear, "
            "prints the key's version instead. A `cairn put` without --ttl also removes the TTL.",
        .examples = { "cairn ttl config/db", "cairn ttl --set 12h status/checked" },
    },
    {
        .name = "scan",
        .group = group_many,
        .summary = "list keys with their values",
        .arguments = "[PREFIX|PATH]",
        .arguments_max = 1,
        .run = ctl_scan,
        .reads_directory = true,
        .options = {
            { "from", 0, "KEY", "start at this key, inclusive (default: the first key)" },
            { "to", 0, "KEY", "stop before this key (default: after the last key)" },
            { "reverse", 0, NULL, "list in descending order" },
            { "limit", 0, "N", "print at most N keys (default: no limit)" },
            { "keys-only", 0, NULL, "omit the values" },
            { "where", 0, "FILTER", "print only the JSON objects that match FILTER" },
            SNAPSHOT,
            AT,
        },
        .details =
            "Prints a line KEY<TAB>VALUE for each key that begins with PREFIX (default: all "
            "keys), in byte order. Tab, newline, carriage return, backslash and bytes that are "
            "not printable UTF-8 are escaped as \\t, \\n, \\r, \\\\ and \\xHH. Use -o raw to turn "
            "escaping off.\n\n"
            "FILTER compares members, such as addr.city, with numbers, 'strings', true or false. "
            "It may use =, !=, <, <=, >, >=, IN (...), IS NULL, NOT, AND, OR and parentheses.",
        .examples = { "cairn scan config/", "cairn scan --snapshot --limit 100 -o jsonl config/",
                      "cairn scan --where \"age >= 18 and addr.city = 'Oslo'\" users/" },
    },
    {
        .name = "mget",
        .group = group_many,
        .summary = "read several keys",
        .arguments = "KEY…",
        .arguments_min = 1,
        .arguments_max = -1,
        .run = ctl_mget,
        .options = {
            SNAPSHOT,
            AT,
        },
        .details =
            "Prints a line KEY<TAB>VALUE for each key that exists, escaped as by `cairn scan`. "
            "With -o jsonl, prints an object for every key, including missing ones. Exits with 3 "
            "if any key is missing. Without --snapshot, the keys may be read at different times.",
        .examples = { "cairn mget --snapshot config/db status/checked" },
    },
    {
        .name = "mput",
        .group = group_many,
        .summary = "store many keys from standard input",
        .arguments = "",
        .run = ctl_mput,
        .options = {
            { "format", 0, "FORMAT",
              "tsv: lines of KEY<TAB>VALUE, escaped as by `cairn scan`; jsonl or json: the "
              "output of `cairn scan -o jsonl` or `-o json` (default: tsv)" },
            { "atomic", 0, NULL,
              "store all keys or none, in one transaction; each key may appear only once" },
            ENCODING,
        },
        .details =
            "Prints the number of keys stored. Without --atomic, a failure can leave some keys "
            "stored and others not. A value may then have only 8 MiB; with --atomic, and in "
            "`cairn put` and `cairn import`, it may be larger.",
        .examples = { "printf 'stock/apples\\t10\\nstock/pears\\t4\\n' | cairn mput --atomic" },
    },
    {
        .name = "txn",
        .group = group_many,
        .summary = "check conditions and write several keys atomically",
        .arguments = "[FILE|-]",
        .arguments_max = 1,
        .run = ctl_txn,
        .options = {
            { "outcome", 0, "ID",
              "print whether an earlier transaction was committed or aborted; its ID is printed "
              "when it exits with 6 (outcome unknown)" },
            { "fence", 0, "N",
              "fencing token for all writes, as for `cairn put`; exit 4 if a key was already "
              "written with a higher token" },
            ENCODING,
        },
        .details =
            "Reads a transaction from FILE or standard input. If all conditions hold, all writes "
            "are applied. Otherwise nothing is written and the exit code is 4.\n\n"
            "The input has one statement per line. Fields are separated by tabs, or by spaces if "
            "the line has no tab. Keys and values are escaped as by `cairn scan`.\n\n"
            "  if KEY absent | present | version N | value VALUE\n"
            "  put KEY VALUE\n"
            "  delete KEY\n"
            "  ttl KEY DURATION    set the TTL of an earlier put or of an existing key\n"
            "  else KEY            print KEY<TAB>VALUE if a condition fails\n\n"
            "The input may also be one JSON object:\n\n"
            "  {\"if\":   [{\"key\": K, \"version\": N | \"value\": V | \"absent\": true\n"
            "                       | \"present\": true}],\n"
            "   \"then\": [{\"key\": K, \"value\": V, \"ttl\": \"30s\"},\n"
            "            {\"key\": K, \"delete\": true}],\n"
            "   \"else\": [K]}",
        .examples = {
            "printf 'if orders/7 absent\\nput orders/7 apple\\nput stock/apples 9\\n' | cairn txn",
        },
    },
    {
        .name = "cas",
        .group = group_many,
        .summary = "replace a value if it equals EXPECTED (compare-and-swap)",
        .arguments = "KEY EXPECTED NEW",
        .arguments_min = 3,
        .arguments_max = 3,
        .run = ctl_cas,
        .details =
            "Prints the new version. Exits with 4 if the key has a different value, and with 3 if "
            "it does not exist.",
        .examples = { "cairn cas stock/pears 4 3" },
    },
    {
        .name = "incr",
        .group = group_many,
        .summary = "add to an integer value atomically",
        .arguments = "KEY [BY]",
        .arguments_min = 1,
        .arguments_max = 2,
        .run = ctl_incr,
        .details =
            "Adds BY (default: 1) to the key's value, a signed 64-bit decimal integer, and prints "
            "the result. A missing key counts as 0. Put -- before a negative BY.",
        .examples = { "cairn incr visits", "cairn incr stock/apples -- -2" },
    },
    {
        .name = "index create",
        .group = group_indexes,
        .summary = "index JSON values by some of their members",
        .arguments = "PREFIX|PATH FIELD...",
        .arguments_min = 2,
        .arguments_max = -1,
        .run = ctl_index_create,
        .options = {
            { "name", 0, "NAME", "the index's name (default: its members and _idx, such as email_idx)" },
            { "unique", 0, NULL,
              "make SQL refuse two records with equal fields; exit 4 if there are such records already" },
            { "nulls-not-distinct", 0, NULL, "with --unique: absent and null members count as equal too" },
            { "if-not-exists", 0, NULL, "succeed if PREFIX already has an index with this name" },
            { "no-wait", 0, NULL, "return while the nodes are still building the index" },
        },
        .details =
            "The index covers the keys that begin with PREFIX, and has up to four fields. "
            "`cairn scan --where`, HTTP and SQL use it by themselves. A FIELD is a member, such as "
            "status or address.city, or MEMBER:TYPE. Either all fields have a type, or none. The "
            "types are text, smallint, integer, bigint, numeric, boolean, uuid, date, timestamp "
            "and timestamptz; the default with --unique is text. Needs the rights to read and "
            "write PREFIX.",
        .examples = {
            "cairn index create tickets/ status",
            "cairn index create users/ email --unique",
            "cairn index create orders/ customer:bigint placed:timestamptz --name by_customer",
        },
    },
    {
        .name = "index list",
        .group = group_indexes,
        .summary = "list the indexes, and how far they are built",
        .arguments = "[PREFIX|PATH]",
        .arguments_max = 1,
        .run = ctl_index_list,
        .has_literal_prefix = true,
        .details =
            "Lists the indexes that cover a key with PREFIX (default: all keys) that you may read "
            "or write. ENTRIES and SIZE are sums over all replicas, as of their last flush.",
        .examples = { "cairn index list", "cairn index list users/ -o json" },
    },
    {
        .name = "index check",
        .group = group_indexes,
        .summary = "find records that violate a unique index",
        .arguments = "[PREFIX|PATH [NAME]]",
        .arguments_max = 2,
        .run = ctl_index_check,
        .has_literal_prefix = true,
        .details =
            "Only SQL enforces a unique index, so a mount, another interface or an undo can store "
            "a duplicate. This command checks the unique indexes that `cairn index list PREFIX` "
            "shows, or the one of PREFIX with this NAME. For each duplicated value, it prints the "
            "index's name and the keys, separated by tabs. It exits 4 if it has found any.",
        .examples = { "cairn index check", "cairn index check users/ email_idx" },
    },
    {
        .name = "index remove",
        .group = group_indexes,
        .summary = "remove an index",
        .arguments = "PREFIX NAME",
        .arguments_min = 2,
        .arguments_max = 2,
        .run = ctl_index_remove,
        .has_literal_prefix = true,
        .options = {
            { "if-exists", 0, NULL, "succeed if there is no such index" },
        },
        .details = "The keys stay. Only the index's owner or an administrator may remove it.",
        .examples = { "cairn index remove tickets/ status_idx" },
    },
    {
        .name = "watch",
        .group = group_watches,
        .summary = "print changes to keys as they happen",
        .arguments = "PREFIX|PATH | --key KEY",
        .arguments_max = 1,
        .run = ctl_watch,
        .reads_directory = true,
        .options = {
            { "key", 'k', "KEY", "watch this one key instead of a prefix" },
            { "since", 's', "TOKEN",
              "resume after this token, the \"since\" member in the output of -o jsonl "
              "(default: start now)" },
            { "initial", 'i', NULL, "first print the keys that already exist" },
            { "limit", 'n', "N", "exit after N changes (default: run until interrupted)" },
            { "exec", 'x', "CMD",
              "run this shell command for each change, with the value on its standard input and "
              "CAIRN_KIND, CAIRN_KEY and CAIRN_VERSION in its environment; a key that contains "
              "a NUL byte is skipped with a warning" },
            { "retry", 0, NULL,
              "repeat a failed command until it succeeds, with pauses that grow from a second to "
              "a minute; later changes wait (default: report the failure and go on)" },
        },
        .details =
            "Prints a line KIND<TAB>KEY<TAB>VALUE for each change. KIND is put, delete, meta "
            "(mode, owner or times changed) or, with --initial, present. If the value has over "
            "8 MiB, or has been replaced and is gone, KIND is \"omitted\", and its size and version "
            "take its place. The changes to each key "
            "arrive in order and exactly once, even if nodes fail. An empty PREFIX watches all "
            "keys.\n\n"
            "With -o jsonl, each line also has the metadata and a resume token (\"since\"). A "
            "line of kind \"ready\" marks the point from which no change is missed. A line of "
            "kind \"mark\" has a fresh token after 10 quiet seconds.\n\n"
            "Exits with 7 if the cluster no longer has all changes since the token. Start again "
            "with --initial in that case. With --limit, exits with 1 if the command has failed "
            "for a change.",
        .examples = {
            "cairn watch --initial config/",
            "cairn watch --key config/db --exec 'echo \"$CAIRN_KEY changed\"'",
        },
    },
    {
        .name = "lock",
        .group = group_watches,
        .summary = "run a command while holding a cluster-wide lock",
        .arguments = "NAME -- CMD…",
        .arguments_min = 1,
        .arguments_max = -1,
        .run = ctl_lock,
        .options = {
            { "wait", 'w', "DURATION",
              "give up after waiting this long for the lock; 0s does not wait (default: no "
              "limit)" },
            { "shared", 's', NULL,
              "take a shared lock, which other --shared holders may hold at the same time "
              "(default: exclusive)" },
            { "ttl", 0, "DURATION",
              "how long the lock outlives a holder that has crashed or is cut off; at least 1s "
              "(default: 10s)" },
            { "fence-mounts", 0, NULL,
              "start the command only if the cluster is mounted, and all its mounts will refuse "
              "the command's writes once the lock is lost; end the command if such a mount dies" },
        },
        .details =
            "Exits with the command's status, or with 125 if the lock cannot be acquired or is "
            "lost. If the lock is lost, the command gets SIGTERM and then SIGKILL. The lock is "
            "stored in the key NAME, whose value names the holder.\n\n"
            "The command's environment has CAIRN_LOCK (the name) and CAIRN_FENCE (a fencing token "
            "that increases with each holder). A write with `cairn put --fence $CAIRN_FENCE` is "
            "refused once a later holder has written that key with its own token. This protects "
            "the key from a holder that was paused and has lost the lock.",
        .examples = {
            "cairn lock --wait 1m locks/deploy -- sleep 5",
            "cairn lock locks/job -- sh -c 'cairn put --fence $CAIRN_FENCE job/state done'",
        },
    },
    {
        .name = "locks",
        .group = group_watches,
        .summary = "show who holds a file's locks on the mounts, and who waits",
        .arguments = "KEY|PATH",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_locks,
        .details =
            "Lists the file's flock and fcntl locks on all mounts, and then the requests that wait "
            "for another host's lock, oldest first. A PATH on a mount begins with / or ./. "
            "HEARTBEAT is the age of the mount's last heartbeat, by this host's clock. A mount "
            "sends one every 2 seconds; after 12 seconds, the next request for its lock takes it "
            "over. For the holder of a lock of `cairn lock`, run `cairn get NAME`.",
        .examples = { "cairn put jobs/nightly.lock '' && cairn locks jobs/nightly.lock" },
    },
    {
        .name = "history keep",
        .group = group_history,
        .summary = "keep the old versions of the keys under a prefix",
        .arguments = "PREFIX|PATH",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_history_keep,
        .options = {
            { "for", 0, "DURATION", "keep a version this long after it was replaced (required)" },
            { "bytes", 0, "SIZE",
              "remove the oldest versions beyond this size, such as 1GiB, or none (default: "
              "unchanged)" },
            { "versions", 0, "N",
              "keep only the newest N old values of each key, at most 100, or none (default: "
              "unchanged)" },
            { "exclude", 0, "GLOB",
              "keep no history of the keys that match, written as in .gitignore; may be repeated" },
            { "unexclude", 0, "GLOB", "remove this pattern from the exclusions; may be repeated" },
            { "force", 0, NULL,
              "needed to lower a rule's limits or add exclusions, which discards history, and for "
              "a new rule that keeps keys which another rule excludes" },
        },
        .details =
            "Creates or changes the rule for PREFIX ('' for all keys). From then on, every change "
            "is kept with its time, author and transaction. An existing rule keeps the limits that "
            "you omit, and `--exclude` adds to its patterns. A new rule has no limits but those "
            "given. Needs an administrator.",
        .examples = { "cairn history keep config/ --for 30d --bytes 1GiB",
                      "cairn history keep src/ --for 7d --versions 20 --exclude '*.o'" },
    },
    {
        .name = "history list",
        .group = group_history,
        .summary = "list the rules, their space and how far back they reach",
        .arguments = "",
        .run = ctl_history_list,
        .options = {
            { "keys", 0, "N",
              "show the N keys with the most history in each rule (default: 3, as far as one "
              "second finds them; none with -o json)" },
        },
        .details = "USED is the space in one replica. Hard-linked files and extended attributes "
                   "are shown separately, and do not count toward LIMIT.",
        .examples = { "cairn history list", "cairn history list --keys 20" },
    },
    {
        .name = "history stop",
        .group = group_history,
        .summary = "remove a rule and the history that it keeps",
        .arguments = "PREFIX|PATH",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_history_stop,
        .has_literal_prefix = true,
        .options = { { "yes", 0, NULL, "do not ask for confirmation" } },
        .details = "On a terminal, it asks first. Current values and named snapshots stay. Needs "
                   "an administrator.",
        .examples = { "cairn history stop config/" },
    },
    {
        .name = "history purge",
        .group = group_history,
        .summary = "erase a key's old values, such as a leaked secret",
        .arguments = "KEY|PATH",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_history_purge,
        .details =
            "Replace or delete the key first: its current value stays, and so do values in named "
            "snapshots. The command lists where copies may remain. The log still shows the "
            "changes. Needs an administrator.",
        .examples = { "cairn history purge config/password" },
    },
    {
        .name = "snapshot create",
        .group = group_history,
        .summary = "keep the present state under a name",
        .arguments = "NAME [PREFIX|PATH]",
        .arguments_min = 1,
        .arguments_max = 2,
        .run = ctl_snapshot_create,
        .options = {
            { "for", 0, "DURATION", "remove the snapshot after this time, such as 7d (default: never)" },
        },
        .details =
            "The snapshot covers the keys that begin with PREFIX (default: all keys) until it is "
            "removed. It copies nothing and needs no rule; it takes space as keys change. Use NAME "
            "wherever a command takes WHEN. NAME is a letter followed by up to 63 letters, "
            "digits, dots, underscores or dashes.",
        .examples = {
            "cairn snapshot create before-upgrade config/",
            "cairn snapshot create before-import --for 7d",
        },
    },
    {
        .name = "snapshot list",
        .group = group_history,
        .summary = "list the named snapshots",
        .arguments = "",
        .run = ctl_snapshot_list,
        .details = "USED is the size of the old versions in a snapshot. Snapshots can share them.",
        .examples = { "cairn snapshot list" },
    },
    {
        .name = "snapshot remove",
        .group = group_history,
        .summary = "remove a named snapshot, or all that a user has created",
        .arguments = "[NAME]",
        .arguments_max = 1,
        .run = ctl_snapshot_remove,
        .options = {
            { "of", 0, "USER", "remove all snapshots of this user, who need not exist any more" },
        },
        .details = "Needs the snapshot's creator or an administrator.",
        .examples = { "cairn snapshot remove before-upgrade", "cairn snapshot remove --of alice" },
    },
    {
        .name = "snapshot schedule",
        .group = group_history,
        .summary = "take snapshots regularly, and keep the newest",
        .arguments = "[PREFIX|PATH]",
        .arguments_max = 1,
        .run = ctl_snapshot_schedule,
        .options = {
            { "hourly", 0, "N", "take one every hour, and keep N" },
            { "daily", 0, "N", "take one every day at 00:00 UTC, and keep N" },
            { "weekly", 0, "N", "take one every Monday at 00:00 UTC, and keep N" },
            { "every", 0, "DURATION", "take one at this interval, such as 15min; needs --keep and --name" },
            { "keep", 0, "N", "with --every: how many to keep" },
            { "name", 0, "NAME",
              "the schedule's name; with --hourly, --daily or --weekly it becomes NAME-hourly and so on" },
            { "force", 0, NULL,
              "allow a change that discards snapshots: a lower N, a shorter interval, or another prefix" },
        },
        .details =
            "The cluster itself takes the snapshots of PREFIX (default: all keys), and the first "
            "one at once. They have names like hourly-20261227T0500Z. Each of --hourly, --daily, "
            "--weekly and --every creates or changes one schedule, and leaves the others as they "
            "are. Needs an administrator.",
        .examples = {
            "cairn snapshot schedule --hourly 24 --daily 7 --weekly 4",
            "cairn snapshot schedule config/ --name config --every 15min --keep 8",
        },
    },
    {
        .name = "snapshot schedules",
        .group = group_history,
        .summary = "list the snapshot schedules",
        .arguments = "",
        .run = ctl_snapshot_schedules,
        .examples = { "cairn snapshot schedules" },
    },
    {
        .name = "snapshot unschedule",
        .group = group_history,
        .summary = "remove snapshot schedules",
        .arguments = "NAME...",
        .arguments_min = 1,
        .arguments_max = -1,
        .run = ctl_snapshot_unschedule,
        .options = {
            { "snapshots", 0, NULL, "also remove their snapshots (default: they stay until they are removed)" },
        },
        .details = "Needs an administrator.",
        .examples = { "cairn snapshot unschedule hourly daily weekly config --snapshots" },
    },
    {
        .name = "log",
        .group = group_history,
        .summary = "show who changed what, newest first",
        .arguments = "[KEY|PREFIX|PATH]",
        .arguments_max = 1,
        .run = ctl_log,
        .options = {
            { "by", 0, "USER",
              "only the changes of this user, claim (uid:1000), USER/CLAIM or label (label:NAME)" },
            { "since", 0, "WHEN", "only changes after this point (default: all that are kept)" },
            { "until", 0, "WHEN", "only changes up to this point (default: now)" },
            { "limit", 'n', "N", "read at most N changes (default: no limit)" },
            { "patch", 'p', NULL,
              "also show the lines that each change added and removed, in text values of up to "
              "8 MiB; needs diff(1)" },
            { "follow", 0, NULL, "for one file, also show the changes under its earlier names" },
            { "all", 'a', NULL, "do not abridge long series of changes" },
            { "transaction", 0, "ID", "show this transaction instead of a key or prefix" },
            AS_PREFIX,
        },
        .details =
            "The argument is a prefix if it is empty or ends in /. Each transaction is shown with "
            "its date, the id that `cairn undo` takes, and the authenticated user. A claim in "
            "parentheses is the client's own, unverified statement: a login name, a uid or an SQL "
            "role. JSON output is never abridged.\n\n"
            "To find who changed a line, use -p: the author is in the heading above the line. To "
            "recover a deleted directory, give its path, and run the `cairn undo` command that is "
            "printed below the deletions.\n\n"
            "If the history begins after --since, the command shows what is kept and exits with 7.",
        .examples = {
            "cairn log ./deleted-directory",
            "cairn log -p --follow ./src/main.c",
            "cairn log --by alice --since 2h config/db",
        },
    },
    {
        .name = "diff",
        .group = group_history,
        .summary = "list the keys that differ between two points in time",
        .arguments = "KEY|PREFIX|PATH WHEN [WHEN]",
        .arguments_min = 2,
        .arguments_max = 3,
        .run = ctl_diff,
        .options = {
            { "unified", 'u', NULL,
              "also show the changed lines of text values of up to 8 MiB; needs diff(1)" },
            { "renames", 'M', NULL,
              "show a renamed file as one rename, not as a delete and a create (default: only on "
              "a terminal)" },
            { "exit-code", 0, NULL,
              "exit with 1 if there are differences; failures then exit with 2 or more" },
            AS_PREFIX,
        },
        .details =
            "Compares the first point with the second (default: now). The argument is a prefix if "
            "it is empty or ends in /. Prints create, delete, update, attributes or rename before "
            "each key. It shows what `cairn undo --to WHEN` would take back; `cairn log` shows who "
            "made the changes.\n\n"
            "WHEN is a snapshot's name, a date (2026-03-01T12:00:00Z; UTC without an offset), a "
            "local time (14:30, 'yesterday 14:30'), the output of date(1), @SECONDS, an age (10m, "
            "1h30m, yesterday), a transaction id (just after it), or the id and ~ (just before "
            "it).",
        .examples = {
            "cairn diff -u . 10m",
            "cairn diff config/db 2h 1h",
            "cairn diff --exit-code config/ before-upgrade",
        },
    },
    {
        .name = "undo",
        .group = group_history,
        .summary = "bring back deleted or changed files, or undo a transaction",
        .arguments = "[TRANSACTION…|KEY|PREFIX|PATH]",
        .arguments_max = -1,
        .run = ctl_undo,
        .options = {
            { "to", 0, "WHEN", "undo the changes of KEY, PREFIX or PATH after this point" },
            { "last", 0, NULL, "undo the newest change of KEY, PREFIX or PATH (default: of any key)" },
            { "by", 0, "USER",
              "undo only the changes of this user, claim (uid:1000), USER/CLAIM or label (label:NAME)" },
            { "dry-run", 'n', NULL, "list what would change, and change nothing" },
            { "skip-conflicts", 0, NULL, "leave conflicting keys as they are, and undo the rest" },
            { "overwrite-conflicts", 0, NULL, "undo conflicting keys too" },
            { "in-parts", 0, NULL,
              "use several transactions if more than 100,000 keys or 256 MiB must be written" },
            AS_PREFIX,
        },
        .details =
            "To bring back a deleted directory, run `cairn undo --last ./DIR`. Or give a time with "
            "--to, such as 10m (ago), or ID~ for just before a transaction in `cairn log`. This "
            "needs a history rule or a snapshot from before the mistake; `cairn history list` "
            "shows the rules.\n\n"
            "An undo restores values, modes, owners, times, links and extended attributes in one "
            "transaction, and prints the command that takes it back. Locks and "
            "expired keys are not restored. Of a transaction, only the keys that have history and "
            "that you may read are undone.\n\n"
            "--last undoes one whole transaction. If that removed a directory, it also undoes the "
            "deletions that emptied the directory. Like `git revert HEAD`, a second --last takes "
            "the first one back. To go further back, give several transactions; they are undone "
            "one by one, newest first.\n\n"
            "A file that was moved into PREFIX is moved out again. A file that was moved out is "
            "moved back only if it is exactly what the undo restores; a new or changed one stays "
            "where it is. The output marks these keys as outside. Names that a rule excludes "
            "count as outside too.\n\n"
            "With TRANSACTION, --last or --by, a key that others have changed since is a conflict. "
            "The command then changes nothing, names the conflicts and exits with 4. With --to "
            "alone, it undoes everyone's changes, and a key that is written all the time is a "
            "conflict.\n\n"
            "WHEN is as for `cairn diff`. The argument is a prefix if it is empty or ends in /.",
        .examples = {
            "cairn undo ./src --to 10m",
            "cairn undo --last config/ --by alice --dry-run",
            "cairn undo 6629c1a04e7d3000-17",
        },
    },
    {
        .name = "run",
        .group = group_history,
        .summary = "run a command, show what it changed, and print how to undo it",
        .arguments = "-- CMD…",
        .arguments_min = 1,
        .arguments_max = -1,
        .run = ctl_run,
        .options = {
            { "label", 0, "NAME",
              "the label of its writes: letters, digits and ._-/ (default: the program's name and "
              "a random number)" },
        },
        .details =
            "Labels everything that the command and its descendants write through this host's "
            "mounts, the cairn command, the C library and psql. When the last of these processes "
            "has exited, it prints their changes and the undo command on standard error. That "
            "undo leaves other writers' changes alone, also those of the same user. If they have "
            "since changed a key that the run changed, it changes nothing and exits with 4.\n\n"
            "Only keys that a history rule keeps can be undone. If no rule keeps the working "
            "directory, it warns first, and on a terminal asks whether to go on.\n\n"
            "Signals and the terminal are passed on. Exits with the command's status, or with 125 "
            "if it cannot set up the run, or if a crash of a mount has stopped its session."
            " With -o json, the report is the last line of standard "
            "error. `cairn log` and `cairn undo` select the run with --by label:NAME. The variable "
            "CAIRN_LABEL labels a cairn command without a run.",
        .examples = {
            "cairn run -- ./refactor.sh",
            "cairn run --label migration-42 -- psql -f migrate.sql",
        },
    },
    {
        .name = "mount",
        .group = group_files,
        .summary = "mount the keys as a file system",
        .arguments = "[-f|--boot] [-o OPTIONS] [SOURCE] MOUNTPOINT",
        .arguments_max = -1,
        .run = ctl_boot_mount,
        .is_raw = true,
        .details =
            "Runs cairn-fuse. SOURCE is HOST:PORT[,HOST:PORT…][/PREFIX]; the default is all keys "
            "at this command's endpoints, and :/PREFIX is a prefix at those endpoints. Global "
            "options must come before the word \"mount\".\n\n"
            "  -f          stay in the foreground (default: run in the background)\n"
            "  --boot      mount now and at every boot; needs root and systemd\n"
            "  -o OPTIONS  mount options, separated by commas, such as ro or allow_other\n\n"
            "--boot creates and protects the directory, adds a line to /etc/fstab, and has systemd "
            "mount it. The line has nowait, allow_other, the options for booting, and those "
            "of -o. `cairn umount --boot` reverses that.\n\n"
            "A crash that loses data stops the mount, which then refuses all changes. Read its "
            "log, and run `cairn mount --accept-losses MOUNTPOINT` to go on with the files as they "
            "are stored. After that, the crash stops it again only if a read fails.\n\n"
            "`cairn-fuse --help` lists all mount options and their defaults.",
        .examples = {
            "sudo cairn mount --boot :/app /mnt/app",
            "mkdir -p mnt && cairn mount mnt",
            "cairn mount -o ro 127.0.0.1:7401/config /mnt/config",
        },
    },
    {
        .name = "umount",
        .group = group_files,
        .summary = "unmount a file system",
        .arguments = "MOUNTPOINT",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_boot_umount,
        .options = {
            { "boot", 0, NULL, "also remove its line from /etc/fstab, and the directory's protection" },
        },
        .details = "Waits up to 30 seconds for pending changes, and then runs `fusermount3 -u\n"
                   "MOUNTPOINT`. Fails if it had to save changes in the rescue directory.",
        .examples = { "cairn umount mnt", "sudo cairn umount --boot /mnt/app" },
    },
    {
        .name = "sync",
        .group = group_files,
        .summary = "mirror the keys under a prefix into a local directory",
        .arguments = "PREFIX|PATH DIR",
        .arguments_min = 2,
        .arguments_max = 2,
        .run = ctl_sync,
        .reads_directory = true,
        .options = {
            { "exec", 'x', "CMD",
              "run this shell command after files have changed, with CAIRN_DIR and "
              "CAIRN_CHANGES (the number of changes) in its environment" },
            { "once", '1', NULL,
              "exit when DIR is up to date, and fail if the command fails (default: run until "
              "interrupted)" },
            { "take-over", 0, NULL,
              "overwrite files that sync did not create if a key has the same name" },
        },
        .details =
            "Copies in one direction, from the cluster to DIR. Files have the same names as in a "
            "mount and are replaced atomically, and inotify reports each change. While the "
            "cluster is unreachable, DIR keeps its last state. Files that other programs put into "
            "DIR are left alone. An empty PREFIX selects all keys. To upload a directory, use "
            "`cairn import`.\n\n"
            "Files and directories are as private as their originals. A key without a mode keeps "
            "the mode of its file, or else follows the umask. Of a large file, only the changed "
            "chunks are fetched.\n\n"
            "A failed command is repeated until it succeeds, also by the next sync of DIR. If the "
            "files in DIR come from another cluster, they stay as they are while PREFIX is empty "
            "or a restore is unfinished.",
        .examples = {
            "cairn sync --once config/ ./config",
            "cairn sync --exec 'nginx -s reload' nginx/ /etc/nginx/conf.d",
        },
    },
    {
        .name = "sql setup",
        .group = group_files,
        .summary = "make the keys available as a table in PostgreSQL",
        .arguments = "POSTGRES-URL",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_sql_setup,
        .options = {
            { "owns", 0, "DIRECTORY",
              "instead of cairn and kv, create the server app for owned tables in DIRECTORY" },
            { "no-preload", 0, NULL, "do not change session_preload_libraries" },
            { "undo-preload", 0, NULL,
              "only remove the wrapper from the database's session_preload_libraries" },
        },
        .details =
            "Creates the extension cairn_fdw, the foreign server cairn and the foreign table kv "
            "in a database. The extension's files must be installed on the PostgreSQL server. It "
            "is safe to run the command again: it then updates the server's endpoints and TLS "
            "files.\n\n"
            "It also adds cairn_preload to the database's session_preload_libraries, so that "
            "INSERT … ON CONFLICT works from a session's first statement. This needs a superuser. "
            "The database's setting starts as a copy of the server's, and then overrides it. "
            "Standbys need the extension's files too.\n\n"
            "POSTGRES-URL is a libpq connection string, such as postgresql://user@host/db or "
            "\"dbname=app host=db1\". An empty string uses PGHOST, PGDATABASE and the other libpq "
            "variables.",
        .examples = { "cairn sql setup postgresql://postgres@localhost/app" },
    },
    {
        .name = "protect",
        .group = group_backup,
        .summary = "start the continuous backup, or show what is protected",
        .arguments = "[DIR]",
        .arguments_max = 1,
        .run = ctl_protect,
        .options = {
            { "offsite", 0, "REMOTE", "also copy the backups to this rclone remote" },
            { "new-series", 0, NULL,
              "accept a DIR with an earlier cluster's backups, after a restore or a recovery" },
        },
        .details =
            "`sudo cairn protect DIR` starts a systemd service, and waits for the first backup and "
            "copy. It is safe to repeat.",
        .examples = { "cairn protect" },
    },
    {
        .name = "backup",
        .group = group_backup,
        .summary = "back up the cluster into a directory",
        .arguments = "DIR",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_backup,
        .options = {
            { "full", 0, NULL,
              "store everything again, so that this backup depends on no earlier one; also starts "
              "a new series after another cluster's backups (default: incremental)" },
            { "keep", 0, "N",
              "keep this backup and the N with the newest data; the other backups of this cluster "
              "are removed once there are 2N (default: keep all)" },
            { "at", 0, "WHEN",
              "back up the past, such as a named snapshot of all keys; users and fencing tokens "
              "are the present ones" },
            { "follow", 0, NULL, "keep running, and add a backup in every interval" },
            { "every", 0, "DURATION", "the interval of --follow, at least 1s (default: 10s)" },
            { "retain", 0, "TIERS",
              "which backups of --follow stay, as STEP:AGE for each tier (default: "
              "all:5min,1min:1h,1h:2d,1d:30d)" },
            { "expire", 0, "DURATION",
              "when the cluster removes the snapshot of a backup that has stopped (default: 1d)" },
            { "new-series", 0, "ID",
              "start a new series if necessary, but only if the cluster's id begins with these 8 "
              "digits" },
        },
        .details =
            "Takes a consistent snapshot while the cluster keeps serving, and stores what has "
            "changed since the last backup in DIR. A backup covers values, modes, owners, times, "
            "expiry, fencing tokens, users, history rules, snapshot schedules, quotas and the "
            "definitions of indexes, but no history "
            "and no named snapshots. The command reports the size of the values and the bytes "
            "written to disk. An interrupted run leaves the earlier backups intact.\n\n"
            "The command first reads the backups that it builds on; --follow rereads them slowly. "
            "If one is damaged, it warns and takes a full backup.\n\n"
            "With --follow, each backup reads only the keys that have changed, and old backups "
            "are merged into coarser ones. The command waits out a cluster that is unavailable, "
            "and ends at SIGINT or SIGTERM.\n\n"
            "If the cluster has users, run it as an administrator or a backup user. Exits with 5 "
            "if the cluster is unavailable, and with 1 on a local error such as a full disk.",
        .examples = {
            "cairn backup --keep 7 ./backups",
            "cairn snapshot create nightly && cairn backup --at nightly ./backups",
        },
    },
    {
        .name = "backups list",
        .group = group_backup,
        .summary = "list the backups that have reported to the cluster",
        .arguments = "",
        .run = ctl_backups_list,
        .details =
            "STATE is the time of the newest data that can be restored. EVERY is the interval "
            "of a continuous backup. The cluster knows only what `cairn backup` has reported; "
            "`cairn verify` checks the files. Needs an administrator or a backup user.",
        .examples = { "cairn backups list" },
    },
    {
        .name = "backups forget",
        .group = group_backup,
        .summary = "stop watching a backup that has been retired",
        .arguments = "NAME",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_backups_forget,
        .details =
            "A continuous backup that stops reporting makes `cairn health` report the cluster as "
            "degraded, until it continues or is forgotten. This command touches no files. NAME is "
            "from `cairn backups list`. Needs an administrator.",
        .examples = { "cairn backups forget \"$(uname -n):$(realpath ./backups)\"" },
    },
    {
        .name = "backups copy",
        .group = group_backup,
        .summary = "run a command that copies backups, and report its outcome",
        .arguments = "DIR NAME -- CMD…",
        .arguments_min = 3,
        .arguments_max = -1,
        .run = ctl_backups_copy,
        .options = {
            { "every", 0, "DURATION", "make `cairn health` expect a copy in every such interval" },
        },
        .examples = { "cairn backups copy ./backups spare -- cp -a ./backups ./spare" },
    },
    {
        .name = "verify",
        .group = group_backup,
        .summary = "check the backups in a directory against their checksums",
        .arguments = "DIR",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_verify,
        .details =
            "Needs no cluster. If anything is damaged or missing, exits with 1 and reports the "
            "damage, the backups that are still good, and the damaged ones from which `cairn "
            "restore --skip-damaged` can restore values. Damaged files may have the only copy of "
            "some data, so it advises keeping them, or moving them into another directory if there "
            "is a newer good backup.",
        .examples = { "cairn verify ./backups" },
    },
    {
        .name = "restore",
        .group = group_backup,
        .summary = "restore keys from a backup",
        .arguments = "DIR [PREFIX]",
        .arguments_min = 1,
        .arguments_max = 2,
        .run = ctl_restore,
        .has_literal_prefix = true,
        .options = {
            { "list", 0, NULL, "list the backups in DIR instead of restoring; needs no cluster" },
            { "at", 0, "WHEN",
              "the backup to restore: a number from --list, or a time such as 10m (ago) or "
              "2026-01-31T12:34:56Z (local time without Z) for the last backup before it "
              "(default: the newest)" },
            { "exact", 0, NULL, "like --merge, but also delete the keys of PREFIX that the backup lacks" },
            { "force", 0, NULL,
              "with --exact: go on if the backup lacks PREFIX, or the restore could not be undone" },
            { "merge", 0, NULL,
              "allow a cluster that already has keys: keys in the backup are overwritten, and "
              "other keys are kept" },
            { "missing", 0, NULL,
              "like --merge, but restore only the keys that the cluster lacks, or that a recovery "
              "has left broken" },
            { "key", 0, "KEY", "restore only this key, instead of all that begin with PREFIX" },
            { "dry-run", 0, NULL, "list the keys that would change, and write nothing" },
            { "into", 0, "NEW",
              "restore the keys with the prefix NEW in place of PREFIX; only NEW must be empty" },
            { "settings", 0, NULL,
              "also add the missing indexes, history rules, schedules, quotas and revocations "
              "with PREFIX, with --into, or into the cluster that was backed up" },
            { "users", 0, NULL,
              "also restore users into a cluster that has users: adds the missing ones, even "
              "those that were removed on purpose" },
            { "skip-damaged", 0, NULL,
              "restore the intact part of a damaged backup and list the rest; exit 1 if "
              "anything was skipped; with --promote, go on although DIR or a newer backup is "
              "unreadable" },
            { "follow", 0, NULL,
              "make an empty cluster a read-only standby, and keep applying the backups that "
              "arrive in DIR" },
            { "promote", 0, NULL,
              "make the standby the live cluster, with the newest intact backup in DIR or the one "
              "of --at; stop the old cluster first" },
            { "as-is", 0, NULL,
              "with --promote: apply no newer backup; a standby that has only part of one "
              "returns to the last whole one" },
            { "max-lag", 0, "DURATION",
              "with --follow: the age of the standby's data from which `cairn health` warns "
              "(default: the last value given, at first 5m)" },
            { "max-keys", 0, "N",
              "with --follow or --promote: the most keys in one transaction; readers wait while "
              "a backup with more changes is loaded (default and maximum: 100000)" },
        },
        .details =
            "The cluster may have any number of nodes and partitions. With PREFIX, only the keys "
            "that begin with it are restored. Users are restored before any key: with --users, or "
            "if the cluster has none and is empty or no PREFIX is given. The command refuses to "
            "leave keys more open than they were in the backup's cluster. A restore of all keys "
            "into another cluster also "
            "restores the history rules, schedules and quotas. The indexes within PREFIX come "
            "with their keys, except in a --merge into the cluster that was backed up. Fencing "
            "tokens are restored, but "
            "never lowered. Keys get new versions, so a version obtained before the restore never "
            "matches afterwards. A merge does not write the keys that are unchanged, and sets a "
            "sequence back only with --key. It restores the other keys and exits with 4 if a name "
            "would be both a file and a directory, or if a unique index has duplicates.",
        .examples = { "cairn restore --list ./backups",
                      "cairn restore --exact --at 1 ./backups config/",
                      "cairn restore --merge --dry-run ./backups users/" },
    },
    {
        .name = "export",
        .group = group_backup,
        .summary = "write keys to a JSON Lines or CSV file",
        .arguments = "FILE [PREFIX|PATH]",
        .arguments_min = 1,
        .arguments_max = 2,
        .run = ctl_export,
        .reads_directory = true,
        .options = {
            { "format", 0, "FORMAT",
              "jsonl (one JSON object per line) or csv (default: from the file name, or else "
              "jsonl)" },
            { "resume", 0, NULL, "continue an interrupted export that had the same arguments" },
            { "escape-formulas", 0, NULL,
              "has no effect, because CSV is always escaped" },
            AT,
        },
        .details =
            "Writes a consistent snapshot of the keys that begin with PREFIX (default: all keys), "
            "with their versions, modes, owners and times. A key or value that is not UTF-8 "
            "appears in Base64, as key_b64 or value_b64. In CSV, a cell that a spreadsheet would "
            "run as a formula gets a leading apostrophe, which `cairn import` removes. Use - as "
            "FILE for standard output.",
        .examples = { "cairn export config.csv config/" },
    },
    {
        .name = "import",
        .group = group_backup,
        .summary = "store keys from a directory, Consul, etcd, JSON Lines or CSV",
        .arguments = "FILE|DIR",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_import,
        .has_literal_prefix = true,
        .options = {
            { "format", 0, "FORMAT",
              "jsonl, csv, consul or etcd (default: from the file's name and content)" },
            { "check", 0, NULL, "only list what would not fit; store nothing" },
            { "prefix", 0, "PREFIX", "put PREFIX before each key" },
            { "strip-prefix", 0, "TEXT",
              "remove TEXT from the start of each key in FILE, before --prefix is added" },
            { "exclude", 0, "GLOB",
              "leave out the files and directories in DIR that match; may be repeated" },
            { "accept", 0, "KIND,…",
              "succeed despite problems of these kinds, such as acl or lease, and only count them" },
            { "from-line", 0, "N",
              "start at line N, to continue an import of JSON Lines or CSV (default: 1)" },
            { "key", 0, "COLUMN", "name of the CSV column that has the keys (default: key)" },
            { "value", 0, "COLUMN",
              "name of the CSV column that has the values (default: value)" },
            ENCODING,
        },
        .details =
            "FILE is the output of `cairn export`, `cairn scan -o jsonl`, `consul kv export` or "
            "`etcdctl get --prefix '' -w json`, or CSV from a spreadsheet with the column names in "
            "the first row. Use - for standard input. The contents of DIR are stored with their "
            "modes, owners, times, links and extended attributes, as a mount would store them.\n\n"
            "Existing keys are overwritten and get new versions; no key is deleted. Modes, owners "
            "and times are taken from FILE if it has them. Times may be in the format of `cairn "
            "export`, PostgreSQL or `date`, such as 2026-01-31 12:34:56+01.\n\n"
            "From a directory, Consul or etcd, the import stores all that fits. It lists the rest, "
            "such as long paths, reserved names, ACLs and huge files, and then exits with 1. If it "
            "is interrupted, repeat it.",
        .examples = {
            "cairn import --check --prefix volumes/app/ .",
            "cairn import --prefix staging/ config.csv",
        },
    },
    {
        .name = "health",
        .group = group_status,
        .summary = "check the cluster and say how to fix each problem",
        .arguments = "",
        .run = ctl_health,
        .details =
            "Prints the overall state, then one line for each problem. Lines that begin with "
            "\"note:\" change neither the state nor the exit code. One of them says which nodes, "
            "zones or hosts the cluster can lose now. The last line gives the age of the newest "
            "backup that can be restored. The exit code is:\n\n"
            "  0  ok\n"
            "  1  degraded: all keys are served, but something needs attention,\n"
            "     such as an unreachable node, an election or a nearly full disk;\n"
            "     if a line says \"no backups\", backups fail until that is fixed\n"
            "  5  down: some keys cannot be read or written, or no node answers",
        .examples = { "cairn health" },
    },
    {
        .name = "check",
        .group = group_status,
        .summary = "list the keys that a recovery has left broken",
        .arguments = "",
        .run = ctl_check,
        .details =
            "Checks that every hard link, large value and list of extended attributes is "
            "complete, and corrects link counts. It deletes no data. A cluster does this once by "
            "itself after `cairnd recover`. Run it again after you have deleted or replaced the "
            "broken keys, to update `cairn health`.\n\n"
            "Prints each broken key with the reason, and exits with 1 if there are any. It reads "
            "the metadata of all keys, and needs an administrator.",
        .examples = { "cairn check", "cairn check -o jsonl" },
    },
    {
        .name = "status",
        .group = group_status,
        .summary = "show the state of the cluster or of one node",
        .arguments = "[NODE]",
        .arguments_max = 1,
        .run = ctl_status,
        .details =
            "Without NODE, prints a summary of every node. With NODE (a name or HOST:PORT), "
            "prints that node's counters and the Raft state of its replicas.",
        .examples = { "cairn status", "cairn status n1" },
    },
    {
        .name = "top",
        .group = group_status,
        .summary = "show the load by node, user, client or key, every second",
        .arguments = "",
        .run = ctl_top,
        .options = {
            { "once", 0, NULL,
              "measure for one second, print the result and exit (the default if the output is "
              "not a terminal)" },
            { "clients", 0, NULL, "show the busiest processes" },
            { "keys", 0, NULL, "show the busiest keys, and the process that uses each most" },
            { "depth", 0, "N", "with --keys: sum the keys by their first N directories" },
            { "limit", 0, "N", "show at most N processes, and N keys (default: 20)" },
        },
        .details =
            "Shows for each node: gets, puts and other requests per second; the mean time of a "
            "request (MEAN) and the time of a log write (DISK) in milliseconds; the number of "
            "partitions that it is primary for (PRIM); and its first problem, if any. "
            "Then, for each of the busiest users, over all nodes: requests and written keys per "
            "second; the milliseconds per second spent on its scans; its requests per second that "
            "waited for their turn or were refused; and the connections, watches and read "
            "snapshots that it holds. Only an administrator sees other users. Press q to quit. "
            "--clients counts every request, but --keys estimates from samples. A name that ends "
            "in * is a prefix, either of a scan or from --depth.",
        .examples = { "cairn top", "cairn top --clients --keys",
                      "cairn top --keys --depth 2 -o json" },
    },
    {
        .name = "clients",
        .group = group_status,
        .summary = "list the connections to all nodes, and what they hold",
        .arguments = "",
        .run = ctl_clients,
        .options = {
            { "of", 0, "USER", "list only this user's connections" },
            { "wide", 'w', NULL, "also show each client's release, and when its certificate expires" },
            { "close", 0, "ID", "close this connection instead" },
            { "mounts", 0, NULL, "list the mounts instead, with their unstored and rescued files" },
            { "forget", 0, "ID,…", "with --mounts: forget these mounts; `all` forgets the silent and unmounted ones" },
        },
        .details =
            "Shows for each connection its unanswered requests (OPEN), watches, cache leases, "
            "read snapshots (SNAPS) and row locks of SQL (ROWLOCKS); those that hold most come "
            "first. --wide adds the client's release (VERSION) and the date on which its "
            "certificate expires (EXPIRES). "
            "File locks belong to no connection; `cairn locks` shows them. "
            "A program has a connection to each node that it uses. HTTP and gRPC clients have "
            "lines of their own; the gateway's connections for them have the program \"http\". "
            "Only an administrator sees other users, and may close a connection. Most programs "
            "then connect again at once. To keep one out, replace its user's token with "
            "`cairn user token`, or revoke its certificate. "
            "--mounts shows for each mount the age of its last report (HEARD), the files that it "
            "could not store (UNSTORED), how long they have waited (OLDEST), and the files in its "
            "rescue directory (RESCUED), which --wide names. CRASHES counts the crashes of its "
            "worker, and LOST the files that lost changes in them. "
            "A silent mount was killed or is cut "
            "off. An unmounted one is listed only if it has left files behind.",
        .examples = { "cairn clients --of alice -o json", "cairn clients --close n1:42",
                      "cairn clients --mounts" },
    },
    {
        .name = "locate",
        .group = group_status,
        .summary = "print the node that is the primary for a key",
        .arguments = "KEY",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_locate,
        .details =
            "The answer may be out of date during a failover, or if you may not read the key.",
        .examples = { "cairn locate config/db" },
    },
    {
        .name = "node list",
        .group = group_status,
        .summary = "list the nodes",
        .arguments = "",
        .run = ctl_node_list,
        .examples = { "cairn node list" },
    },
    {
        .name = "partition list",
        .group = group_status,
        .summary = "list the partitions with their primaries and replicas",
        .arguments = "",
        .run = ctl_partition_list,
        .details =
            "A replica is marked (coming) while it is being added, (going) while it is being "
            "removed, and (behind) if it lags far behind the primary.",
        .examples = { "cairn partition list" },
    },
    {
        .name = "topology show",
        .group = group_status,
        .summary = "show the nodes' zones and weights, and the placement",
        .arguments = "",
        .run = ctl_topology_show,
        .details =
            "The topology is the list of nodes and the assignment of replicas to them. The output "
            "also has the cluster's feature level.",
        .examples = { "cairn topology show" },
    },
    {
        .name = "compact",
        .group = group_cluster,
        .summary = "return the free space in the nodes' stores to the disk",
        .arguments = "[NODE…]",
        .arguments_max = -1,
        .run = ctl_compact,
        .options = {
            { "cancel", 0, NULL, "stop a compaction that is under way" },
        },
        .details =
            "Compacts the named nodes, or all, one after another, and prints each file's size "
            "before and after. A node serves meanwhile. Its disk needs room for a copy of the data "
            "in use. Interrupting the command does not stop the node that is compacting.",
        .examples = { "cairn compact", "cairn compact n2", "cairn compact --cancel" },
    },
    {
        .name = "init",
        .group = group_cluster,
        .summary = "make this machine the first node of a new cluster",
        .arguments = "[NAME]",
        .arguments_max = 1,
        .run = ctl_init,
        .options = {
            { "address", 0, "HOST[:PORT]",
              "where other machines reach the node (default: NAME, port 7400)" },
            { "dir", 0, "DIR",
              "keep all files in DIR and run the node in the background, without root and "
              "systemd" },
            { "http", 0, NULL,
              "serve HTTPS to users with a certificate or a token, also on nodes that join; the "
              "port is the node's plus 80, usually 7480" },
            SET,
        },
        .details =
            "Creates a certificate authority (CA), a node with TLS, and the administrator admin, "
            "and starts the service cairnd. Clients without a user's certificate are refused. "
            "NAME is the node's name; the default is the machine's host name.\n\n"
            "The node's files go to /etc/cairn. The CA and the administrator's client file go to "
            "~/.config/cairn of the user who ran sudo, whose commands then use the new cluster. A "
            "CA that is already there is used.\n\n"
            "The command never replaces another node's configuration. If it fails, it changes "
            "nothing. It is safe to repeat.",
        .examples = { "sudo cairn init", "cairn init n1 --dir n1 --address 127.0.0.1:7401" },
    },
    {
        .name = "invite",
        .group = group_cluster,
        .summary = "print a token with which a node or a client can join",
        .arguments = "NAME",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_invite,
        .options = {
            { "address", 0, "HOST[:PORT]",
              "where other machines reach the new node (default: NAME, port 7400)" },
            { "client", 0, NULL, "invite a client of the existing user NAME, instead of a node" },
            { "dir", 0, "DIR", "use the CA and the client file of `cairn init --dir DIR`" },
        },
        .details =
            "Issues a certificate, and prints it as a token for `cairn join`, together with its "
            "private key and the cluster's addresses. Run it as the user who ran `cairn init`, "
            "without sudo: it needs the file ca.key beside the CA's certificate.\n\n"
            "The token is as secret as that key, and is valid for 825 days. A node's token gives "
            "administrator rights. The command prints a fingerprint for `cairn cert revoke` on "
            "standard error, and keeps the certificate in the directory issued beside the CA. If "
            "standard output is a file, it makes that file private.\n\n"
            "A token for a node or a client that has already joined renews its certificate.",
        .examples = {
            "cairn invite db2 | ssh db2 sudo cairn join",
            "cairn invite --client app | ssh web1 cairn join",
        },
    },
    {
        .name = "join",
        .group = group_cluster,
        .summary = "make this machine a node or a client, with a token",
        .arguments = "[FILE|-]",
        .arguments_max = 1,
        .run = ctl_join,
        .options = {
            { "dir", 0, "DIR",
              "keep all files in DIR; a node then runs in the background, without root and "
              "systemd" },
            SET,
            { "no-wait", 0, NULL, "do not wait until the node has received its replicas" },
            { "ignore-clock", 0, NULL,
              "join even if this machine's clock differs from the cluster's by more than 2s" },
        },
        .details =
            "Reads a token of `cairn invite` from FILE or standard input. The token cannot be an "
            "argument, because other users can see those.\n\n"
            "With a node's token, it writes the node's files to /etc/cairn, starts the service "
            "cairnd, and waits for the node's replicas. It never replaces another node's "
            "configuration.\n\n"
            "With a client's token, it writes a certificate and a client file to ~/.config/cairn, "
            "or for root to /etc/cairn.\n\n"
            "If it is refused, it changes nothing. It is safe to repeat, and then continues an "
            "interrupted join.",
        .examples = { "sudo cairn join db2.token", "cairn join --dir n2 < n2.token" },
    },
    {
        .name = "node drain",
        .group = group_cluster,
        .summary = "move all replicas off a node, but keep it in the cluster",
        .arguments = "NODE",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_node_drain,
        .options = {
            { "undo", 0, NULL, "let the node hold replicas again" },
            FORCE,
            NO_WAIT,
        },
        .details = "Waits until the node holds no replicas.",
        .examples = { "cairn node drain n4", "cairn node drain --undo n4" },
    },
    {
        .name = "node remove",
        .group = group_cluster,
        .summary = "remove a running or dead node from the cluster",
        .arguments = "NODE",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_node_remove,
        .options = {
            FORCE,
            NO_WAIT,
        },
        .details =
            "The node's replicas are first recreated on other nodes. The command waits until the "
            "node has left the cluster. It also prints the endpoints that clients should use "
            "from now on.",
        .examples = { "cairn node remove n4" },
    },
    {
        .name = "partition move",
        .group = group_cluster,
        .summary = "move one replica to another node",
        .arguments = "PARTITION FROM TO",
        .arguments_min = 3,
        .arguments_max = 3,
        .run = ctl_partition_move,
        .options = {
            WAIT,
        },
        .details =
            "PARTITION is a number from the GROUP column of `cairn partition list`. FROM and TO "
            "are node names. If the move leaves the nodes unbalanced, the cluster moves other "
            "replicas to compensate; `cairn topology pause` prevents that.",
        .examples = { "cairn partition move --wait 12 n1 n4" },
    },
    {
        .name = "topology plan",
        .group = group_cluster,
        .summary = "show which replicas a rebalance would move",
        .arguments = "[NODE=WEIGHT…]",
        .arguments_max = -1,
        .run = ctl_topology_plan,
        .details =
            "Changes nothing. Each node's share is proportional to its weight. Shares are "
            "measured in partitions while the partitions are small, and otherwise in bytes. With "
            "NODE=WEIGHT, shows the plan for those weights.",
        .examples = { "cairn topology plan", "cairn topology plan n4=2" },
    },
    {
        .name = "topology apply",
        .group = group_cluster,
        .summary = "set node weights and rebalance",
        .arguments = "[NODE=WEIGHT…]",
        .arguments_max = -1,
        .run = ctl_topology_apply,
        .options = {
            { "force", 0, NULL, "proceed even if partitions lose replicas or their majority" },
            WAIT,
        },
        .details =
            "A weight is an integer from 0 to 100; a node's default weight is 1.\n\n"
            "Starts the moves that `cairn topology plan` shows for the same arguments, even after "
            "`cairn topology pause`.",
        .examples = { "cairn topology apply --wait n4=2" },
    },
    {
        .name = "topology replicas",
        .group = group_cluster,
        .summary = "raise the number of replicas of each partition",
        .arguments = "N",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_topology_replicas,
        .options = {
            { "dry-run", 0, NULL, "show what each node would hold, and change nothing" },
            { "force", 0, NULL, "proceed in spite of the checks below" },
            NO_WAIT,
        },
        .details =
            "The number cannot be lowered again. It needs at least N nodes "
            "that can hold data. The cluster keeps serving, and the command waits until all "
            "replicas exist. If you interrupt it, the copying continues; repeat the command to "
            "wait again.\n\n"
            "Without --force, it refuses if a node is unreachable or lacks space, if N is even, "
            "or if the cluster would no longer survive the loss of a zone or a host.",
        .examples = { "cairn topology replicas --dry-run 5", "cairn topology replicas 5" },
    },
    {
        .name = "topology gather",
        .group = group_cluster,
        .summary = "let one node lead the partitions, for faster SQL",
        .arguments = "",
        .run = ctl_topology_gather,
        .options = {
            { "undo", 0, NULL, "spread the primaries over all nodes again, which is the default" },
        },
        .details =
            "Partitions that are on the same nodes get the same primary: the node with the highest "
            "weight, or the first such node in `cairn status`. Joins, transactions and queries "
            "beside writers then need fewer round trips. Peak throughput can be lower, because "
            "one node does most of the work.\n\n"
            "No data is copied, and the cluster keeps serving. The command waits while the "
            "primaries move, and then shows where they are.",
        .examples = { "cairn topology gather", "cairn topology gather --undo" },
    },
    {
        .name = "topology pause",
        .group = group_cluster,
        .summary = "pause automatic rebalancing",
        .arguments = "",
        .run = ctl_topology_pause,
        .options = {
            { "undo", 0, NULL, "resume automatic rebalancing" },
        },
        .details =
            "Replicas stay where they are when nodes join or leave. Pending moves wait, including "
            "those of `cairn node drain` and `cairn node remove`. A partition that has too few "
            "replicas still gets its planned ones, for example after `cairn topology replicas`.",
        .examples = { "cairn topology pause", "cairn topology pause --undo" },
    },
    {
        .name = "cert ca",
        .group = group_security,
        .summary = "create a certificate authority (CA)",
        .arguments = "[NAME]",
        .arguments_max = 1,
        .run = ctl_cert_ca,
        .options = {
            { "dir", 0, "DIR", "directory for the files (default: the current directory)" },
            { "days", 0, "N", "validity in days (default: 3650)" },
        },
        .details =
            "Writes ca.crt, which every node and client needs, and ca.key, which signs "
            "certificates and must be kept secret. NAME is the name in the certificate (default: "
            "Cairn). An existing CA is never overwritten. Key files are readable only by their "
            "owner.",
        .examples = { "cairn cert ca --dir tls" },
    },
    {
        .name = "cert node",
        .group = group_security,
        .summary = "create a certificate for a node",
        .arguments = "NAME HOST[,HOST…]",
        .arguments_min = 2,
        .arguments_max = 2,
        .run = ctl_cert_node,
        .options = {
            CA_DIR,
            { "days", 0, "N", "validity in days (default: 825)" },
            { "renew", 0, NULL,
              "overwrite existing files; a running node loads the new ones within seconds" },
        },
        .details =
            "Writes NAME.crt and NAME.key, signed by the CA in the directory. List as HOST every "
            "host name and IP address that clients and other nodes use to reach the node, "
            "including the one in its --advertise option.",
        .examples = { "cairn cert node --dir tls n1 db1.example.com,10.0.0.1" },
    },
    {
        .name = "cert client",
        .group = group_security,
        .summary = "create a certificate for a client",
        .arguments = "NAME",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_cert_client,
        .options = {
            CA_DIR,
            { "days", 0, "N", "validity in days (default: 825)" },
            { "renew", 0, NULL, "overwrite existing files" },
        },
        .details =
            "Writes NAME.crt and NAME.key, signed by the CA in the directory. In a cluster with "
            "users, the certificate authenticates the user NAME.",
        .examples = { "cairn cert client --dir tls alice" },
    },
    {
        .name = "cert revoke",
        .group = group_security,
        .summary = "revoke a certificate and close its connections",
        .arguments = "FILE|FINGERPRINT",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_cert_revoke,
        .options = {
            { "undo", 0, NULL, "accept the certificate again" },
            { "force", 0, NULL,
              "revoke it even if a node of the cluster uses it and will be cut off" },
        },
        .details =
            "All nodes refuse the certificate afterwards. FILE is the certificate in PEM format; "
            "every certificate with the same key is revoked with it. FINGERPRINT is the SHA-256 "
            "of a public key, as `cairn cert list` prints it, or of a certificate.",
        .examples = { "cairn cert revoke tls/alice.crt" },
    },
    {
        .name = "cert list",
        .group = group_security,
        .summary = "list the nodes' certificates and the revoked ones",
        .arguments = "",
        .run = ctl_cert_list,
        .details =
            "The state is member (in use by that node), revoked, or removed (revoked when that "
            "node was removed).",
        .examples = { "cairn cert list" },
    },
    {
        .name = "quota set",
        .group = group_security,
        .summary = "limit the bytes or keys under a prefix",
        .arguments = "PREFIX|PATH",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_quota_set,
        .options = {
            { "bytes", 0, "SIZE", "limit on the size of all values, or none (default: unchanged)" },
            { "keys", 0, "N", "limit on the number of keys, or none (default: unchanged)" },
        },
        .details =
            "Creates or changes a quota. While a limit is exceeded, writes that would add to the "
            "prefix fail with ERR_QUOTA; reads, deletes and renames within the prefix work. The "
            "nodes measure the usage about once a second, so a fast writer can overshoot. History, "
            "indexes and attributes count only while a node is 80% full. Replaced large values "
            "beyond twice the limit on bytes are freed early. Only an administrator may change quotas.",
        .examples = { "cairn quota set home/ann/ --bytes 10GiB --keys 1000000",
                      "cairn quota set home/ann/ --keys none" },
    },
    {
        .name = "quota list",
        .group = group_security,
        .summary = "list the quotas and their usage",
        .arguments = "",
        .run = ctl_quota_list,
        .details = "The state `replaced` means that large values which add size are refused, because "
                   "replaced and unfinished ones that cannot be freed early take more than three "
                   "times the limit on bytes. Users other than administrators "
                   "see the quotas that apply to their keys.",
        .examples = { "cairn quota list" },
    },
    {
        .name = "quota remove",
        .group = group_security,
        .summary = "remove a quota",
        .arguments = "PREFIX",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_quota_remove,
        .examples = { "cairn quota remove home/ann/" },
    },
    {
        .name = "user add",
        .group = group_security,
        .summary = "create a user and print the user's token",
        .arguments = "NAME",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_user_add,
        .options = {
            RIGHTS,
            SAVE,
            { "no-token", 0, NULL,
              "create no token; the user authenticates with a client certificate for NAME" },
            { "keep-open", 0, NULL,
              "with the first user: also add the user anonymous, so that clients without "
              "credentials can still read and write every key" },
        },
        .details =
            "The token is shown only once, because the cluster stores only its hash. A new user "
            "has only the permissions that the options grant.\n\n"
            "The first user must be an administrator. From then on the cluster refuses clients "
            "without credentials, unless you add a user named \"anonymous\" for them. The command "
            "names the connected clients that lose access.",
        .examples = {
            "cairn user add root --admin --save root.token",
            "cairn --token-file root.token user add alice --read config/ --write alice/",
        },
    },
    {
        .name = "user list",
        .group = group_security,
        .summary = "list the users and their permissions",
        .arguments = "",
        .run = ctl_user_list,
        .examples = { "cairn --token-file root.token user list" },
    },
    {
        .name = "user show",
        .group = group_security,
        .summary = "show a user's permissions",
        .arguments = "[NAME]",
        .arguments_max = 1,
        .run = ctl_user_show,
        .details = "Without NAME, shows the user that this command authenticates as.",
        .examples = { "cairn --token-file root.token user show alice" },
    },
    {
        .name = "user grant",
        .group = group_security,
        .summary = "grant permissions to a user",
        .arguments = "NAME",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_user_grant,
        .options = {
            RIGHTS,
        },
        .details =
            "The change takes effect on all nodes within a second, including on open "
            "connections.\n\n"
            "A PREFIX that ends with one of / : . - _ covers all keys that begin with it. Any "
            "other must name an existing directory, so team1 means team1/ and does not cover "
            "team10/. To grant a key or the start of a name, add --raw-prefix.",
        .examples = { "cairn --token-file root.token user grant alice --read logs/ --write logs/" },
    },
    {
        .name = "user revoke",
        .group = group_security,
        .summary = "revoke permissions from a user",
        .arguments = "NAME",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_user_revoke,
        .has_literal_prefix = true,
        .options = {
            RIGHTS,
        },
        .details =
            "Each PREFIX must be one of the grants that `cairn user show NAME` lists. If the user "
            "has no grant team1, that name stands for team1/.",
        .examples = { "cairn --token-file root.token user revoke alice --write logs/" },
    },
    {
        .name = "user token",
        .group = group_security,
        .summary = "replace a user's token",
        .arguments = "NAME",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_user_token,
        .options = {
            SAVE,
            { "no-token", 0, NULL, "revoke the old token without creating a new one" },
        },
        .details = "Prints the new token. The old token stops working.",
        .examples = { "cairn --token-file root.token user token alice --save alice.token" },
    },
    {
        .name = "user remove",
        .group = group_security,
        .summary = "remove users",
        .arguments = "NAME…",
        .arguments_min = 1,
        .arguments_max = -1,
        .run = ctl_user_remove,
        .options = {
            { "yes", 0, NULL, "confirm removing the last user, which turns off access control" },
        },
        .details = "Removing anonymous succeeds in any cluster with users, even if it has no such "
                   "user.",
        .examples = { "cairn --token-file root.token user remove alice" },
    },
    {
        .name = "dev",
        .group = group_development,
        .summary = "run a local cluster for development",
        .arguments = "up|down|status|destroy|kill|start|pause|resume …",
        .arguments_max = -1,
        .run = ctl_dev,
        .is_raw = true,
        .details =
            "The cluster's files are in the directory given by --dir DIR (default: .cairn). With "
            "the default, other commands find the cluster when run in this directory or below "
            "it.\n\n"
            "  up           start everything that is not running\n"
            "  down         stop everything and keep the data\n"
            "  status       show what is running, and why a mount has failed\n"
            "  destroy      stop everything and delete the data\n"
            "  kill NODE    kill a node with SIGKILL, as in a crash\n"
            "  start NODE   start a node again and wait until it is ready\n"
            "  pause NODE   suspend a node with SIGSTOP\n"
            "  resume NODE  continue a suspended node\n\n"
            "Options of up:\n\n"
            "  --nodes N      number of nodes (default: 3)\n"
            "  --port-base N  port of the first node (default: 7401)\n"
            "  --mount        mount the cluster on DIR/mnt\n"
            "  --mount-options LIST\n"
            "                 like --mount, with these options of `cairn mount -o`; a failed\n"
            "                 mount is started again with the same ones\n"
            "  --pg           start a private PostgreSQL server with Cairn's tables\n"
            "  --tls          create a CA in DIR/tls and use TLS, except for HTTP\n"
            "  --in-process   run all nodes in one process",
        .examples = { "cairn dev up", "cairn dev kill n2", "cairn dev destroy" },
    },
    {
        .name = "bench",
        .group = group_development,
        .summary = "measure throughput and latency",
        .arguments = "",
        .run = ctl_bench,
        .has_literal_prefix = true,
        .options = {
            { "clients", 0, "N", "number of simulated clients (default: 64)" },
            { "handles", 0, "N",
              "number of sessions that the clients share (default: one per client, at most "
              "10000)" },
            { "threads", 0, "N", "number of threads that run the clients (default: 1)" },
            { "pipeline", 0, "N", "requests in flight per client (default: 1)" },
            { "rate", 0, "N",
              "send N requests per second and measure latency from each request's scheduled "
              "start (default: send as fast as the cluster answers)" },
            { "duration", 0, "DURATION", "how long to measure (default: 10s)" },
            { "warmup", 0, "DURATION", "how long to run before measuring (default: 1s)" },
            { "keys", 0, "N", "number of distinct keys (default: 100000)" },
            { "distribution", 0, "NAME",
              "how keys are chosen: uniform, zipfian, sequential or latest (default: uniform)" },
            { "value-size", 0, "SIZE", "bytes per value, such as 4096 or 64KiB (default: 256)" },
            { "read-share", 0, "SHARE",
              "fraction of requests that are reads, from 0 to 1 (default: 0)" },
            { "txn-keys", 0, "N",
              "make each write a transaction on N keys, at most 64 (default: a single put)" },
            { "prefix", 0, "PREFIX", "prefix of the keys (default: bench/)" },
            { "preload", 0, NULL, "store every key before the run" },
            { "clean", 0, NULL, "delete the benchmark's keys after the run" },
            { "seed", 0, "N", "seed for the random choices (default: 1)" },
        },
        .details =
            "Puts load on the cluster and prints the result as one line of JSON. The keys that it "
            "writes remain unless you pass --clean.",
        .examples = {
            "cairn bench --duration 5s --clean",
            "cairn bench --keys 1000 --preload --read-share 0.9 --clean",
        },
    },
    {
        .name = "inspect",
        .group = group_development,
        .summary = "print the contents of a node's log files",
        .arguments = "FILE…",
        .arguments_max = -1,
        .run = ctl_inspect,
        .is_raw = true,
        .details =
            "FILE is a log segment, a votes file, or the directory that contains them. Needs no "
            "running node. Exits with 1 if a file is damaged or cannot be read.",
        .examples = { "cairn inspect /var/lib/cairn/cairnd/log" },
    },
    {
        .name = "help",
        .group = group_help,
        .summary = "list the commands, or explain one",
        .arguments = "[COMMAND]",
        .arguments_max = 2,
        .run = ctl_help,
        .details =
            "With -o json, prints the commands with their groups, options and examples, for use "
            "by programs.",
        .examples = { "cairn help put", "cairn help user" },
    },
    {
        .name = "completion",
        .group = group_help,
        .summary = "print a completion script for a shell",
        .arguments = "bash|zsh|fish",
        .arguments_min = 1,
        .arguments_max = 1,
        .run = ctl_completion,
        .details =
            "The script completes commands, options, keys and the names of snapshots. The packages "
            "and `make install` install it for all three shells. If a shell does not find it, "
            "add one of the examples to its startup file; in zsh, put it after compinit.",
        .examples = {
            "source <(cairn completion bash)",
            "source <(cairn completion zsh)",
            "cairn completion fish | source",
        },
    },
    {
        .name = "version",
        .group = group_help,
        .summary = "print the version",
        .arguments = "",
        .run = ctl_version,
        .examples = { "cairn version" },
    },
    { 0 },
};
/* clang-format on */

const struct ctl_command *ctl_find_command(const char *name)
{
    for (const struct ctl_command *row = ctl_commands; row->name; row++) {
        if (strcmp(row->name, name) == 0) {
            return row;
        }
    }
    return NULL;
}
