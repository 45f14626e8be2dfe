/* The commands of `cairn`, as rows; help is made from them. A row without a function is a command
 * whose issue is still to come: it is refused by name, never silently ignored. */
#include <stdio.h>
#include <string.h>

#include "tools/cli/ctl.h"
#include "tools/dev/dev.h"
#include "tools/cli/inspect.h"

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

const struct ctl_option ctl_globals[] = {
    { "endpoints", 0, "H:P[,H:P…]",
      "nodes to begin with; else CAIRN_ENDPOINTS, else .cairn/env of this or a parent "
      "folder, else 127.0.0.1:7400" },
    { "timeout", 0, "DURATION", "longest wait without progress (5s); ms, s, m or h" },
    { "consistency", 0, "LEVEL", "of reads: linearizable (default), lease or stale" },
    { "max-staleness", 0, "DURATION",
      "with --consistency stale: may miss no more than what was acknowledged so lately" },
    { "ack", 0, "HOW", "of writes: majority (default), or all replicas within reach" },
    { "output", 'o', "FORMAT", "table, json, jsonl or raw" },
    { "token-file", 0, "FILE",
      "who asks, in a cluster with users: a token that only its owner can read; else "
      "CAIRN_TOKEN_FILE or CAIRN_TOKEN, else whom --tls-cert names" },
    { "user", 0, "NAME",
      "refuse another user's token; administrators ask with this user's rights; else CAIRN_USER" },
    { "tls-ca", 0, "FILE",
      "authorities (PEM) whose nodes are believed: speaks TLS; else CAIRN_TLS_CA, which .cairn/env "
      "may name, too" },
    { "tls-cert", 0, "FILE", "certificate to show them; else CAIRN_TLS_CERT" },
    { "tls-key", 0, "FILE", "its key; else CAIRN_TLS_KEY" },
    { "help", 'h', NULL, "help on the command" },
    { 0 },
};

#define RIGHTS                                                                                     \
    { "read", 0, "PREFIX", "keys that begin so may be read; may be repeated; '' is all" },         \
        { "write", 0, "PREFIX", "the same for writing" },                                          \
    {                                                                                              \
        "admin", 0, NULL, "everything, users included"                                             \
    }

#define CONDITIONS                                                                                 \
    { "if-absent", 0, NULL, "only if there is no such key (else exit 4)" },                        \
    {                                                                                              \
        "if-version", 0, "N", "only if this is the key's version (else exit 4)"                    \
    }

#define SNAPSHOT                                                                                   \
    {                                                                                              \
        "snapshot", 0, NULL, "all of one moment, and no transaction in part"                       \
    }

const struct ctl_command ctl_commands[] = {
    { "put",
      "KEY [VALUE|-]",
      "stores a value and prints its version",
      1,
      2,
      ctl_put,
      false,
      { CONDITIONS,
        { "file", 0, "FILE", "the value is what this file holds" },
        { "ttl", 0, "DURATION", "the key is removed after that time (30s, 12h)" },
        { "fence", 0, "N",
          "the number of the lock under which this is written (CAIRN_FENCE of `cairn lock`); exit "
          "4 "
          "if the key has seen a greater one" } },
      "Without VALUE, or with -, the value is read from stdin, whatever its size. A value that "
      "begins with a dash "
      "goes behind --; `put KEY -- -` stores a single dash." },
    { "get",
      "KEY",
      "writes the value's bytes, nothing added",
      1,
      1,
      ctl_get,
      false,
      { { "range", 0, "A-B", "only bytes A to B, counted from 0; A-: from A on; -N: the last N" },
        { "version", 0, NULL, "print the version instead" },
        { "meta", 0, NULL, "print everything about the record but its value" } },
      "With -o json: one object with key, value, version and the rest. Bytes that are no UTF-8 "
      "stand in key_b64 and value_b64." },
    { "append",
      "KEY [VALUE|-]",
      "adds bytes to the end of a value, and prints its new version",
      1,
      2,
      ctl_append,
      false,
      { { "file", 0, "FILE", "what this file holds" } },
      "Makes the key where it is absent. Without VALUE, or with -, the bytes are read from stdin. "
      "Several that append at the same time lose nothing; each comes in one piece." },
    { "del",
      "KEY…",
      "deletes keys and prints how many there were",
      0,
      -1,
      ctl_del,
      false,
      { { "if-version", 0, "N", "only if this is the key's version (else exit 4)" },
        { "fence", 0, "N", "as with put" },
        { "prefix", 0, "PREFIX", "all keys that begin so" },
        { "yes", 0, NULL, "with an empty prefix: yes, everything" } },
      NULL },
    { "mget",
      "KEY…",
      "reads many keys at once",
      1,
      -1,
      ctl_mget,
      false,
      { SNAPSHOT },
      "Prints a line KEY<TAB>VALUE for each key that exists, escaped as by scan; with -o jsonl an "
      "object for every key. Exit 3 when "
      "any is absent. Without --snapshot each key is read by itself." },
    { "mput",
      "",
      "stores many keys, read from stdin",
      0,
      0,
      ctl_mput,
      false,
      { { "format", 0, "FORMAT",
          "tsv (default): lines KEY<TAB>VALUE, escaped as scan prints them; jsonl, json: what scan "
          "prints with -o jsonl or -o json" },
        { "atomic", 0, NULL, "all keys or none, in one transaction; no key twice" },
        { "encoding", 0, "NAME",
          "the input's encoding, such as windows-1252; default: UTF-8, or what its byte order mark "
          "says" } },
      "Prints how many were stored. Without --atomic each key is stored or not by itself." },
    { "txn",
      "[FILE|-]",
      "checks and writes many keys, all or nothing",
      0,
      1,
      ctl_txn,
      false,
      { { "outcome", 0, "ID", "says what became of a transaction whose answer was lost" },
        { "fence", 0, "N",
          "the number of the lock under which all of it is written; exit 4 if a key has seen a "
          "greater one" },
        { "encoding", 0, "NAME",
          "the input's encoding, such as windows-1252; default: UTF-8, or what its byte order mark "
          "says" } },
      "Reads lines, with fields between tabs, or between spaces in a line without tabs; keys and "
      "values are "
      "escaped as by scan:\n"
      "  if KEY absent | present | version N | value VALUE\n"
      "  put KEY VALUE\n"
      "  delete KEY\n"
      "  ttl KEY DURATION      behind its put, or of a key that is there\n"
      "  else KEY      printed as KEY<TAB>VALUE if a condition fails\n"
      "or a JSON object: {\"if\": [{\"key\": K, \"version\": N | \"value\": V | \"absent\": "
      "true}], \"then\": "
      "[{\"key\": K, \"value\": V | \"delete\": true, \"ttl\": \"30s\"}], \"else\": [K]}. Exit 4 "
      "when a condition "
      "fails." },
    { "cas",
      "KEY EXPECTED NEW",
      "stores a value if the key holds the expected one",
      3,
      3,
      ctl_cas,
      false,
      { { 0 } },
      "Prints the new version. Exit 4 when the key holds another value, 3 when it doesn't exist." },
    { "incr",
      "KEY [BY]",
      "adds to the whole number that a key holds",
      1,
      2,
      ctl_incr,
      false,
      { { 0 } },
      "Prints the new number. An absent key counts as 0; BY may be negative (behind --)." },
    { "ls",
      "[PREFIX]",
      "lists keys in byte order",
      0,
      1,
      ctl_ls,
      false,
      { { "long", 'l', NULL, "with version, size and time" },
        { "recursive", 'R', NULL,
          "all keys; otherwise what lies behind the next / is folded to one line" },
        { "null", '0', NULL, "end each key with a NUL byte rather than a line feed" },
        { "reverse", 0, NULL, "from the end" },
        { "limit", 0, "N", "at most N lines" },
        SNAPSHOT },
      NULL },
    { "scan",
      "[PREFIX]",
      "lists keys and values in byte order",
      0,
      1,
      ctl_scan,
      false,
      { { "from", 0, "KEY", "begin at this key (included)" },
        { "to", 0, "KEY", "end at this key (not included)" },
        { "reverse", 0, NULL, "from the end" },
        { "limit", 0, "N", "at most N keys" },
        { "keys-only", 0, NULL, "no values" },
        SNAPSHOT },
      "Lines KEY<TAB>VALUE; tab, line feed, backslash and bytes that are no printable UTF-8 are "
      "written as \\t, \\n, \\\\ and \\xHH "
      "(not with -o raw)." },
    { "status",
      "[NODE]",
      "the cluster, or one node by name or H:P",
      0,
      1,
      ctl_status,
      false,
      { { 0 } },
      NULL },
    { "health",
      "",
      "says whether the cluster serves, and what to do if not",
      0,
      0,
      ctl_health,
      false,
      { { 0 } },
      "Exit 0: all is well. 1: every key is served, but something wants attention: a node is away, "
      "a disk nearly "
      "full. 5: some keys can't be read or written, or no node answers. A line for each trouble." },
    { "top",
      "",
      "shows what the nodes do, once a second",
      0,
      0,
      ctl_top,
      false,
      { { "once", 0, NULL, "measure for a second, print that and end: for scripts" } },
      "Gets, puts and other requests a second; how long a request takes on average, and a batch of "
      "the "
      "log; primaries; "
      "what is wrong. q quits." },
    { "locate",
      "KEY",
      "prints the node that is believed to be the key's primary",
      1,
      1,
      ctl_locate,
      false,
      { { 0 } },
      NULL },
    { "node list", "", "lists the nodes", 0, 0, ctl_node_list, false, { { 0 } }, NULL },
    { "node drain",
      "NODE",
      "moves all that a node holds to others; it stays in the cluster",
      1,
      1,
      ctl_node_drain,
      false,
      { { "undo", 0, NULL, "it is to hold its share again" },
        { "force", 0, NULL, "also where partitions lose copies or their majority by it" },
        { "no-wait", 0, NULL, "don't wait until that is done" } },
      NULL },
    { "node remove",
      "NODE",
      "takes a node out of the cluster, running or dead, once others hold what it held",
      1,
      1,
      ctl_node_remove,
      false,
      { { "force", 0, NULL, "also where partitions lose copies or their majority by it" },
        { "no-wait", 0, NULL, "don't wait until that is done" } },
      NULL },
    { "partition list",
      "",
      "lists the partitions, their replicas and primaries",
      0,
      0,
      ctl_partition_list,
      false,
      { { 0 } },
      NULL },
    { "partition move",
      "PARTITION FROM TO",
      "moves a partition's copy from one node to another",
      3,
      3,
      ctl_partition_move,
      false,
      { { "wait", 0, NULL, "wait until all partitions are where they are to be" } },
      "Where nodes then hold too unlike shares, others move instead: `cairn topology pause` "
      "prevents "
      "that." },
    { "topology show", "", "prints the topology", 0, 0, ctl_topology_show, false, { { 0 } }, NULL },
    { "topology plan",
      "[NODE=WEIGHT…]",
      "shows what would move so that each node holds its share, and changes nothing",
      0,
      -1,
      ctl_topology_plan,
      false,
      { { 0 } },
      "Shares are of partitions where these are small, else of bytes. With weights: what if the "
      "nodes had these." },
    { "topology apply",
      "[NODE=WEIGHT…]",
      "lets that move, also where `topology pause` holds",
      0,
      -1,
      ctl_topology_apply,
      false,
      { { "force", 0, NULL, "also where partitions lose copies or their majority by it" },
        { "wait", 0, NULL, "wait until all partitions are where they are to be" } },
      NULL },
    { "topology pause",
      "",
      "lets partitions stay where they are, whatever nodes come or go; moves wait",
      0,
      0,
      ctl_topology_pause,
      false,
      { { "undo", 0, NULL, "they move again" } },
      NULL },
    { "topology undo", "", "", 0, -1, NULL, true, { { 0 } }, NULL },
    { "mount",
      "[-f] [-o OPTIONS] [SOURCE] MOUNTPOINT",
      "mounts the keys as files (cairn-fuse)",
      0,
      -1,
      ctl_mount,
      true,
      { { 0 } },
      "SOURCE is H:P[,H:P…][/PREFIX]; without it, the endpoints of this command." },
    { "umount",
      "MOUNTPOINT",
      "unmounts (fusermount3 -u)",
      1,
      1,
      ctl_umount,
      false,
      { { 0 } },
      NULL },
    { "sql setup",
      "POSTGRES-URL",
      "makes the extension, the server and the table kv in a database",
      1,
      1,
      ctl_sql_setup,
      false,
      { { 0 } },
      "URL as of libpq: postgresql://user@host/db or \"dbname=… host=…\"; an empty one takes "
      "PGHOST, PGDATABASE and so on. May be "
      "repeated: the server's endpoints are brought up to date." },
    { "dev",
      "up|down|status|destroy|kill|start|pause|resume …",
      "runs a local cluster for development; see cairn dev --help",
      0,
      -1,
      ctl_dev,
      true,
      { { 0 } },
      NULL },
    { "cert ca",
      "[NAME]",
      "makes an authority: ca.crt, which everybody gets, and ca.key, which signs",
      0,
      1,
      ctl_cert_ca,
      false,
      { { "dir", 0, "DIR", "folder of the files (.)" },
        { "days", 0, "N", "how long it is valid (3650)" } },
      "Nothing is ever replaced but with --renew of the other commands. Keys are files that only "
      "their owner reads." },
    { "cert node",
      "NAME HOST[,HOST…]",
      "makes a node's certificate, NAME.crt and NAME.key, signed by the authority in the folder",
      2,
      2,
      ctl_cert_node,
      false,
      { { "dir", 0, "DIR", "folder of the files (.)" },
        { "days", 0, "N", "how long it is valid (825)" },
        { "renew", 0, NULL, "replace the files: running nodes take them within seconds" } },
      "HOST: every name and number by which clients and other nodes call it, as in --advertise." },
    { "cert client",
      "NAME",
      "makes a client's certificate, NAME.crt and NAME.key",
      1,
      1,
      ctl_cert_client,
      false,
      { { "dir", 0, "DIR", "folder of the files (.)" },
        { "days", 0, "N", "how long it is valid (825)" },
        { "renew", 0, NULL, "replace the files" } },
      NULL },
    { "cert revoke",
      "FILE|FINGERPRINT",
      "makes all nodes refuse a certificate, and closes its connections",
      1,
      1,
      ctl_cert_revoke,
      false,
      { { "undo", 0, NULL, "accept the certificate again" },
        { "force", 0, NULL, "revoke it even if a member uses it and is cut off" } },
      "FILE is the certificate in PEM; every certificate with the same key is revoked with it. "
      "FINGERPRINT is the SHA-256 of a public key, as `cairn cert list` prints it, or of a "
      "certificate." },
    { "cert list",
      "",
      "lists the members' certificates and the revoked ones",
      0,
      0,
      ctl_cert_list,
      false,
      { { 0 } },
      "The state is member (in use by that node), revoked, or removed (revoked when that node was "
      "removed)." },
    { "user add",
      "NAME",
      "makes a user and prints the token",
      1,
      1,
      ctl_user_add,
      false,
      { RIGHTS,
        { "save", 0, "FILE", "put the token there, for its owner alone, and print nothing" },
        { "no-token", 0, NULL, "known by a certificate of this name only" } },
      "The token is told this once: the cluster keeps a hash. The first user must be an "
      "administrator. All others "
      "then are the user anonymous, who may still read and write everything, until `cairn user "
      "remove anonymous`." },
    { "user list",
      "",
      "lists the users and their rights",
      0,
      0,
      ctl_user_list,
      false,
      { { 0 } },
      NULL },
    { "user show",
      "[NAME]",
      "prints a user's rights; without NAME, who asks",
      0,
      1,
      ctl_user_show,
      false,
      { { 0 } },
      NULL },
    { "user grant",
      "NAME",
      "gives a user more rights",
      1,
      1,
      ctl_user_grant,
      false,
      { RIGHTS },
      "Within a second they hold on all nodes, also for who is connected." },
    { "user revoke",
      "NAME",
      "takes rights away, named as they were given",
      1,
      1,
      ctl_user_revoke,
      false,
      { RIGHTS },
      NULL },
    { "user token",
      "NAME",
      "gives a user another token; the old one ends",
      1,
      1,
      ctl_user_token,
      false,
      { { "save", 0, "FILE", "put it there, for its owner alone, and print nothing" },
        { "no-token", 0, NULL, "only end the old one" } },
      NULL },
    { "user remove",
      "NAME…",
      "removes users",
      1,
      -1,
      ctl_user_remove,
      false,
      { { "yes", 0, NULL, "also the last ones: then everybody may do everything" } },
      NULL },
    { "inspect",
      "FILE…",
      "prints a log's segments and votes; FILE: one of them, or the log's folder",
      0,
      -1,
      ctl_inspect,
      true,
      { { 0 } },
      NULL },
    { "bench",
      "",
      "puts load on the cluster and prints one line of JSON",
      0,
      0,
      ctl_bench,
      false,
      { { "clients", 0, "N", "logical clients (64)" },
        { "handles", 0, "N", "sessions that the clients share (as many as clients)" },
        { "threads", 0, "N", "threads that drive them (1)" },
        { "pipeline", 0, "N", "requests in flight of one client (1)" },
        { "rate", 0, "N",
          "open loop: so many requests a second; latency counts from the intended start" },
        { "duration", 0, "DURATION", "measured time (10s)" },
        { "warmup", 0, "DURATION", "time before that (1s)" },
        { "keys", 0, "N", "size of the key space (100000)" },
        { "distribution", 0, "NAME", "uniform (default), zipfian, sequential, latest" },
        { "value-size", 0, "SIZE", "(256)" },
        { "read-share", 0, "SHARE", "part of reads, 0 to 1 (0)" },
        { "txn-keys", 0, "N", "each write is a transaction over so many keys; else a put" },
        { "prefix", 0, "PREFIX", "of the keys (bench/)" },
        { "preload", 0, NULL, "store every key first" },
        { "clean", 0, NULL, "delete the keys of the load afterwards" },
        { "seed", 0, "N", "of the random choices (1)" } },
      NULL },
    { "ttl",
      "KEY",
      "prints how long a key will last, or changes that",
      1,
      1,
      ctl_ttl,
      false,
      { { "set", 's', "DURATION", "it is removed after that time, from now on" },
        { "clear", 'c', NULL, "it stays" } },
      "Prints seconds (28.412s), or never. A put without --ttl also makes a key that stays." },
    { "watch",
      "PREFIX | --key KEY",
      "tells what changes, until it is ended",
      0,
      1,
      ctl_watch,
      false,
      { { "key", 'k', "KEY", "only this key" },
        { "since", 's', "TOKEN", "goes on from there; tokens come with -o jsonl" },
        { "initial", 'i', NULL, "first what is there now" },
        { "limit", 'n', "N", "ends after N changes" },
        { "exec", 'x', "CMD",
          "runs it for each change: CAIRN_KIND, CAIRN_KEY and CAIRN_VERSION "
          "say which, the value is its input. A key with a NUL byte is skipped with a warning" } },
      "A line for each change: put, delete or meta (mode, owner, times), with --initial also "
      "present; the key; the value, separated by tabs. With -o jsonl programs get all that is "
      "known, \"ready\" once nothing will be missed, and a token (\"since\") in each line. Each "
      "key's changes come in order, none is missing and none comes twice, whatever happens to "
      "nodes. Exit 7: nobody remembers all changes since that token; begin anew." },
    { "sync",
      "PREFIX DIR",
      "keeps a folder equal to the keys below a prefix",
      2,
      2,
      ctl_sync,
      false,
      { { "exec", 'x', "CMD",
          "runs it when files have changed: CAIRN_DIR and CAIRN_CHANGES (how "
          "many) say so" },
        { "once", '1', NULL, "ends when all is there" },
        { "take-over", 0, NULL, "replaces files of others that are in the way" } },
      "Files appear whole, under the names that a mount shows; programs that watch them by inotify "
      "see each change. While the cluster is out of reach the last state stays. What others put "
      "into the folder stays, too. An empty prefix is all keys." },
    { "lock",
      "NAME -- CMD…",
      "runs a command that no other host runs under the same lock",
      1,
      -1,
      ctl_lock,
      false,
      { { "wait", 'w', "DURATION", "longest wait for the lock (no limit); 0s: don't wait" },
        { "shared", 's', NULL, "others may hold it at the same time, if they share it, too" },
        { "ttl", 0, "DURATION", "so long others wait when this host is gone (10s)" } },
      "Exits with the command's status, and with 125 if the lock can't be had or is lost. Then the "
      "command is ended, first by SIGTERM. The lock is the key NAME, which says who holds it. The "
      "command finds CAIRN_LOCK and CAIRN_FENCE; a write with `cairn put --fence $CAIRN_FENCE` is "
      "refused once a later holder has written that key, however long this one stood still." },
    { "backup",
      "DIR",
      "adds one moment of the whole cluster to a folder",
      1,
      1,
      ctl_backup,
      false,
      { { "full", 0, NULL, "stores everything anew, and needs nothing of what is there" },
        { "keep", 0, "N", "the last N stay; older ones are removed when they are as many again" } },
      "The cluster keeps serving. Stores what has changed since the last backup in DIR: values, "
      "modes, owners, times and expiry, and all fences and users. It reports the size of the "
      "values "
      "and the bytes written to disk. A run that ends early leaves the earlier backups intact. If "
      "the cluster has users, run it as an administrator. Exit 5: the cluster is unavailable; "
      "exit 1: a local error, such as a full disk." },
    { "verify",
      "DIR",
      "compares backups with their checksums",
      1,
      1,
      ctl_verify,
      false,
      { { 0 } },
      "Needs no cluster. Exit 1 if anything is damaged or missing; it says what, which backups are "
      "good, and which files can be deleted." },
    { "restore",
      "DIR [PREFIX]",
      "fills a cluster from a backup",
      1,
      2,
      ctl_restore,
      false,
      { { "list", 0, NULL, "shows the folder's backups instead; needs no cluster" },
        { "at", 0, "WHEN",
          "a number of --list, or the last one before a time (2026-01-31T12:34:56Z; without Z: "
          "local time); else the newest" },
        { "merge", 0, NULL,
          "into a cluster that holds keys: those of the backup are replaced, others stay" },
        { "users", 0, NULL,
          "also in a cluster that has users: adds those of the backup that it lacks, even if they "
          "were removed on purpose" },
        { "skip-damaged", 0, NULL,
          "restores what is whole of a damaged backup, and names the rest; exit 1 if there is "
          "any" } },
      "The cluster may have any number of nodes and partitions. With PREFIX only the keys that "
      "begin with it are restored. Users are restored if the cluster has none and no PREFIX is "
      "given, or with --users. Fences are restored, and never lowered. Keys get new versions, so a "
      "condition on a version from before the restore fails." },
    { "export",
      "FILE [PREFIX]",
      "writes keys into a text file",
      1,
      2,
      ctl_export,
      false,
      { { "format", 0, "FORMAT", "jsonl (one JSON object a line) or csv; else by the file's name" },
        { "resume", 0, NULL, "goes on with what the same command left when it ended early" },
        { "escape-formulas", 0, NULL,
          "CSV: puts an apostrophe before cells that a spreadsheet would run as a formula; import "
          "removes it" } },
      "All of one moment, with versions, modes, owners and times. Bytes that are no UTF-8 stand in "
      "key_b64 and value_b64. FILE may be -." },
    { "import",
      "FILE",
      "stores the keys of a text file",
      1,
      1,
      ctl_import,
      false,
      { { "format", 0, "FORMAT", "jsonl or csv; else by the file's name, or as it looks" },
        { "check", 0, NULL, "stores nothing, only says whether the file is right" },
        { "prefix", 0, "PREFIX", "put before each key" },
        { "from-line", 0, "N", "begins there: goes on after a run that ended early" },
        { "key", 0, "COLUMN", "of a CSV file: what the column of keys is called" },
        { "value", 0, "COLUMN", "the same of values" },
        { "encoding", 0, "NAME",
          "the input's encoding, such as windows-1252; default: UTF-8, or what its byte order mark "
          "says" } },
      "Takes what export and `scan -o jsonl` write, and CSV as spreadsheets save it, with the "
      "columns' names in the first row. Keys that are "
      "there are replaced. They get new versions; "
      "modes, owners and times are those of the file, where it has them. Times may be written as "
      "export, PostgreSQL or `date` write them (2026-01-31 12:34:56+01). FILE may be -." },
    { "debug", "", "", 0, -1, NULL, true, { { 0 } }, NULL },
    { "completion",
      "bash",
      "prints what makes bash complete commands, options and keys",
      1,
      1,
      ctl_completion,
      false,
      { { 0 } },
      "For this shell: source <(cairn completion bash). For all: write it to "
      "/etc/bash_completion.d/cairn." },
    { "help",
      "[COMMAND]",
      "explains a command",
      0,
      2,
      ctl_help,
      false,
      { { 0 } },
      "With -o json: the commands and their options, for programs." },
    { "version", "", "prints the version", 0, 0, ctl_version, false, { { 0 } }, NULL },
    { 0 },
};

const struct ctl_command *ctl_find_command(const char *name)
{
    for (const struct ctl_command *row = ctl_commands; row->name; row++) {
        if (strcmp(row->name, name) == 0) {
            return row;
        }
    }
    return NULL;
}

/* The bytes that a text fills so many columns with: a character may have several bytes. */
static int padded(const char *text, int columns)
{
    for (; *text; text++) {
        columns += (*text & 0xc0) == 0x80;
    }
    return columns;
}

static void print_options(const struct ctl_option *options, size_t count)
{
    for (size_t i = 0; i < count && options[i].name; i++) {
        char head[64];
        char letter[8] = "";
        if (options[i].letter) {
            snprintf(letter, sizeof letter, "-%c, ", options[i].letter);
        }
        snprintf(head, sizeof head, "%s--%s%s%s", letter, options[i].name,
                 options[i].argument ? " " : "", options[i].argument ? options[i].argument : "");
        printf("  %-*s %s\n", padded(head, 26), head, options[i].help);
    }
}

void ctl_print_help(const struct ctl_command *command)
{
    bool has_options = command->options[0].name;
    printf("usage: cairn [GLOBAL OPTIONS] %s%s%s%s\n", command->name,
           has_options ? " [OPTIONS]" : "", command->arguments[0] ? " " : "", command->arguments);
    if (!command->run) {
        printf("\nNot available yet.\n");
        return;
    }
    printf("\n%s.\n", command->summary);
    if (command->details) {
        printf("\n%s\n", command->details);
    }
    if (has_options) {
        printf("\noptions:\n");
        print_options(command->options, CTL_OPTIONS_MAX);
    }
    printf("\nglobal options:\n");
    print_options(ctl_globals, SIZE_MAX);
}

void ctl_print_overview(void)
{
    printf("usage: cairn [GLOBAL OPTIONS] COMMAND [OPTIONS] [ARGUMENTS]\n\n"
           "The command line of Cairn, a replicated key-value store.\n\ncommands:\n");
    for (const struct ctl_command *row = ctl_commands; row->name; row++) {
        if (row->run) {
            printf("  %-16s %s\n", row->name, row->summary);
        }
    }
    printf("\nnot available yet:");
    const char *comma = "";
    for (const struct ctl_command *row = ctl_commands; row->name; row++) {
        if (!row->run) {
            printf("%s %s", comma, row->name);
            comma = ",";
        }
    }
    printf("\n\nglobal options:\n");
    print_options(ctl_globals, SIZE_MAX);
    printf("\nexit codes: 0 done, 1 failed, 2 usage, 3 not found, 4 condition failed, 5 "
           "unavailable (nothing was applied),\n"
           "6 outcome unknown, 7 a watch came back too late. `cairn help COMMAND` says more.\n");
}
