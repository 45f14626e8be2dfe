/* Checks reads of the past, the log of changes and diffs through cairn.h, and prints TAP.
 * t/history/310_past_reads.t and t/history/311_past_failover.t run it.
 *
 *   past_reads ENDPOINTS basic           gets, scans, logs, diffs and wrong input
 *   past_reads ENDPOINTS files           hard links, extended attributes and large values
 *   past_reads ENDPOINTS users ROOT ANN  with the token files of an administrator and of a user who
 *                                        may read and write only u/ann/
 *   past_reads ENDPOINTS open            opens accounts below bank/, and keeps their history
 *   past_reads ENDPOINTS transfer COUNT  commits that many transfers
 *   past_reads ENDPOINTS audit           checks all transfers, and prints a digest of the history
 *
 * Exits with 1 if a check fails. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/cairn.h"
#include "client/client_private.h"
#include "client/history/journal_merge.h"

enum { MIB = 1 << 20, TEXT_BYTES = 4096, PENDING = 1, ACCOUNTS = 12, TRANSFER_KEYS = 3 };
#define SECOND (1000000ull << 12) /* as a difference of commit times */

static struct cairn *cairn;
static int checks_run, checks_failed;

static void is(int64_t got, int64_t expected, const char *name)
{
    printf("%s %d - %s\n", got == expected ? "ok" : "not ok", ++checks_run, name);
    if (got != expected) {
        printf("# got %ld, expected %ld (%s)\n", got, expected, cairn_last_error(cairn));
        checks_failed++;
    }
}

static void is_text(const char *got, const char *expected, const char *name)
{
    is(strcmp(got, expected) == 0, true, name);
    if (strcmp(got, expected) != 0) {
        printf("#      got: %s\n# expected: %s\n", got, expected);
    }
}

static void must(int status)
{
    if (status != 0) {
        fprintf(stderr, "after check %d: %s\n", checks_run, cairn_last_error(cairn));
        exit(1);
    }
}

/* --- Writes */

static struct cairn_request request_of(enum cairn_verb verb, const char *key, const char *value)
{
    return (struct cairn_request){ .verb = verb,
                                   .key = key,
                                   .key_size = strlen(key),
                                   .value = value,
                                   .value_size = value ? strlen(value) : 0 };
}

static int call(struct cairn_request request)
{
    struct cairn_result result;
    int status = cairn_call(cairn, &request, &result);
    cairn_result_free(&result);
    return status;
}

static void put(const char *key, const char *value)
{
    must(call(request_of(CAIRN_PUT, key, value)));
}

static void erase(const char *key)
{
    must(call(request_of(CAIRN_DELETE, key, NULL)));
}

static struct cairn_commit transact(const struct cairn_request *writes, size_t count,
                                    const char *claim)
{
    struct cairn_transaction all = { .writes = writes, .write_count = count, .claim = claim };
    struct cairn_outcome outcome;
    must(cairn_transact(cairn, &all, &outcome));
    return outcome.commit;
}

static void note_status(void *arg, struct cairn_result *result)
{
    *(int *)arg = result->status;
}

static void make_link(const char *key, const char *name)
{
    struct cairn_linking linking = {
        .key = key, .key_size = strlen(key), .name = name, .name_size = strlen(name)
    };
    int status = PENDING;
    must(cairn_submit_link(cairn, &linking, note_status, &status));
    while (status == PENDING) {
        cairn_run(cairn, 100000);
    }
    must(status);
}

/* Creates a file with a list of extended attributes, as the mount does. */
static void put_with_list(const char *key, uint32_t number, const char *list_key)
{
    struct cairn_request writes[] = { request_of(CAIRN_PUT, list_key, "list"),
                                      request_of(CAIRN_PUT, key, "text") };
    writes[0].condition = CAIRN_IF_ABSENT;
    writes[0].attributes.mask = writes[1].attributes.mask = CAIRN_ATTR_FLAGS;
    writes[0].attributes.flags = CAIRN_FLAG_DIRECTORY;
    writes[1].attributes.flags = number;
    transact(writes, 2, NULL);
}

/* --- History */

static uint64_t administer(enum cairn_history_verb verb, const char *prefix, const char *name)
{
    struct cairn_history_request request = { .verb = verb,
                                             .prefix = prefix,
                                             .prefix_size = strlen(prefix),
                                             .name = name,
                                             .keep_us = 3600 * 1000000ull };
    struct cairn_history_report *report;
    must(cairn_history_call(cairn, &request, &report));
    uint64_t time = report->time;
    free(report);
    return time;
}

static uint64_t now(void)
{
    return administer(CAIRN_HISTORY_RESOLVE, "", "now");
}

/* The functions below describe a result in one line, which ends with the name of any error. */
static char text[TEXT_BYTES];

static FILE *begin_text(void)
{
    text[0] = '\0';
    return fmemopen(text, sizeof text, "w");
}

static const char *end_text(FILE *out, int status)
{
    fputs(status != 0 ? cairn_error(status)->name : "", out);
    fclose(out);
    return text;
}

static int get_result(const char *key, uint64_t time, struct cairn_result *result)
{
    struct cairn_snapshot *snapshot;
    must(cairn_snapshot_at(cairn, time, &snapshot));
    struct cairn_request get = request_of(CAIRN_GET, key, NULL);
    get.consistency = CAIRN_SNAPSHOT;
    get.snapshot = snapshot;
    int status = cairn_call(cairn, &get, result);
    cairn_snapshot_close(snapshot);
    return status;
}

static const char *get_at(const char *key, uint64_t time)
{
    struct cairn_result result;
    int status = get_result(key, time, &result);
    FILE *out = begin_text();
    fprintf(out, "%.*s", (int)result.value_size, status == 0 ? (const char *)result.value : "");
    cairn_result_free(&result);
    return end_text(out, status);
}

static const char *scan_with(struct cairn_scan_options options, const char *prefix, uint64_t time,
                             const char *where)
{
    struct cairn_snapshot *snapshot;
    struct cairn_scan *scan;
    struct cairn_entry entry;
    must(cairn_snapshot_at(cairn, time, &snapshot));
    options.prefix = prefix;
    options.prefix_size = strlen(prefix);
    options.consistency = CAIRN_SNAPSHOT;
    options.snapshot = snapshot;
    struct cairn_query query = { .where = where, .where_size = where ? strlen(where) : 0 };
    must(where ? cairn_scan_query(cairn, &options, &query, &scan)
               : cairn_scan_open(cairn, &options, &scan));
    FILE *out = begin_text();
    int status;
    while ((status = cairn_scan_next(scan, &entry)) == 1) {
        fprintf(out, "%.*s=%.*s ", (int)entry.key_size, (const char *)entry.key,
                (int)entry.value_size, entry.value ? (const char *)entry.value : "");
    }
    cairn_scan_close(scan);
    cairn_snapshot_close(snapshot);
    return end_text(out, status);
}

static const char *scan_at(const char *prefix, uint64_t time)
{
    return scan_with((struct cairn_scan_options){ 0 }, prefix, time, NULL);
}

static struct cairn_log_options prefix_since(const char *prefix, uint64_t since)
{
    return (struct cairn_log_options){ .prefix = prefix,
                                       .prefix_size = strlen(prefix),
                                       .since = since };
}

static struct cairn_log_options key_since(const char *key, uint64_t since)
{
    return (struct cairn_log_options){ .key = key, .key_size = strlen(key), .since = since };
}

/* Each entry is "KIND KEY[>OTHER][*][ USER][ CLAIM]; ", with * for an internal record. */
static const char *log_of(struct cairn_log_options options)
{
    struct cairn_log *log = NULL;
    struct cairn_log_entry entry;
    FILE *out = begin_text();
    int status = cairn_log_open(cairn, &options, &log);
    while (log && (status = cairn_log_next(log, &entry)) == 1) {
        fprintf(out, "%s %.*s%s%.*s%s%s%s%s%s; ", cairn_log_kind_name(entry.kind),
                (int)entry.key_size, (const char *)entry.key, entry.other_key ? ">" : "",
                (int)entry.other_key_size, entry.other_key ? (const char *)entry.other_key : "",
                entry.internal_key ? "*" : "", entry.user[0] ? " " : "", entry.user,
                entry.claim[0] ? " " : "", entry.claim);
    }
    cairn_log_close(log);
    return end_text(out, status);
}

/* Returns the number of entries or an error, and stores the commit of the last one. */
static int64_t count_log(struct cairn_log_options options, struct cairn_commit *last)
{
    struct cairn_log *log;
    struct cairn_log_entry entry;
    int64_t count = 0;
    int status;
    must(cairn_log_open(cairn, &options, &log));
    while ((status = cairn_log_next(log, &entry)) == 1) {
        *last = entry.commit;
        count++;
    }
    cairn_log_close(log);
    return status < 0 ? status : count;
}

static const char *diff_of(const char *prefix, uint64_t from, uint64_t to)
{
    struct cairn_diff_options options = {
        .prefix = prefix, .prefix_size = strlen(prefix), .from = from, .to = to
    };
    struct cairn_diff *diff = NULL;
    struct cairn_diff_entry entry;
    FILE *out = begin_text();
    int status = cairn_diff_open(cairn, &options, &diff);
    while (diff && (status = cairn_diff_next(diff, &entry)) == 1) {
        fprintf(out, "%s %.*s; ", cairn_log_kind_name(entry.kind), (int)entry.key_size,
                (const char *)entry.key);
    }
    cairn_diff_close(diff);
    return end_text(out, status);
}

/* Writes PREFIX0 to PREFIX<count - 1> in a load, which is a staged transaction. */
static struct cairn_commit load_keys(const char *prefix, int count)
{
    struct cairn_load *load;
    struct cairn_outcome outcome;
    must(cairn_load_open(cairn, &load));
    for (int i = 0; i < count; i++) {
        char key[64];
        snprintf(key, sizeof key, "%s%d", prefix, i);
        struct cairn_request write = request_of(CAIRN_PUT, key, "{}");
        must(cairn_load_write(load, &write));
    }
    must(cairn_load_commit(load, 60000, &outcome));
    return outcome.commit;
}

/* --- basic */

static void check_history_of_keys(void)
{
    put("k/a", "1");
    uint64_t before_rule = now();
    administer(CAIRN_HISTORY_KEEP, "k/", NULL);
    uint64_t start = now();
    must(cairn_claim(cairn, "login:ann"));
    put("k/a", "2");
    struct cairn_request writes[] = { request_of(CAIRN_DELETE, "k/a", NULL),
                                      request_of(CAIRN_PUT, "k/b", "3"),
                                      request_of(CAIRN_PUT, "k/c", "4") };
    struct cairn_commit commit = transact(writes, 3, "role:bob");
    struct cairn_request chmod = request_of(CAIRN_SETATTR, "k/b", NULL);
    chmod.attributes = (struct cairn_attributes){ .mask = CAIRN_ATTR_MODE, .mode = 0600 };
    chmod.claim = "uid:7";
    must(call(chmod));
    must(cairn_claim(cairn, NULL));

    is_text(get_at("k/a", start), "1", "a get finds the old value");
    is_text(get_at("k/b", start), "ERR_NOT_FOUND", "and not a newer key");
    is_text(scan_at("k/", commit.time - 1), "k/a=2 ", "before a transaction, none of it is seen");
    is_text(scan_at("k/", commit.time), "k/b=3 k/c=4 ", "at its commit time, all of it");
    is_text(get_at("k/a", before_rule - 1), "ERR_NO_HISTORY", "history begins with its rule");
    is_text(get_at("other", start), "ERR_NO_HISTORY", "and ends with its prefix");
    is_text(scan_at("", start), "ERR_NO_HISTORY", "a scan must lie within the prefix");
    is_text(get_at("k/c", now() + SECOND / 5), "4", "a time slightly ahead is awaited");
    is_text(get_at("k/c", start + 3600 * SECOND), "ERR_USAGE", "a get refuses the future");
    is_text(scan_at("k/", UINT64_MAX), "ERR_USAGE", "so does a scan");
    is(now() < start + 600 * SECOND, true, "and the cluster's time has not moved there");

    is_text(log_of(prefix_since("k/", 0)),
            "update k/a login:ann; delete k/a role:bob; create k/b role:bob; create k/c role:bob; "
            "attributes k/b uid:7; ",
            "the log has every change with its claim");
    struct cairn_log_options options = key_since("k/a", start);
    options.newest_first = true;
    is_text(log_of(options), "delete k/a role:bob; update k/a login:ann; ", "one key, backwards");
    options.limit = 1;
    is_text(log_of(options), "delete k/a role:bob; ", "with a limit");
    options = prefix_since("k/", start);
    options.by = "uid:7";
    is_text(log_of(options), "attributes k/b uid:7; ", "by a claim");
    is_text(log_of((struct cairn_log_options){ .commit = commit }),
            "delete k/a role:bob; create k/b role:bob; create k/c role:bob; ", "of a transaction");
    is_text(log_of(prefix_since("k/", before_rule - 1)), "ERR_NO_HISTORY", "not before the rule");
    is_text(log_of(prefix_since("other", 0)), "ERR_NO_HISTORY", "nor without one");
    is_text(log_of(prefix_since("", 0)), "ERR_NO_HISTORY", "nor for more than the rule's prefix");
    is(strstr(cairn_last_error(cairn), "cairn history list") != NULL, true,
       "which says what to do");

    is_text(diff_of("k/", start, 0), "delete k/a; create k/b; create k/c; ", "a diff up to now");
    is_text(diff_of("k/", commit.time, start), "create k/a; delete k/b; delete k/c; ", "backwards");
    put("k/c", "5");
    is_text(diff_of("k/", commit.time, 0), "attributes k/b; update k/c; ", "modes and values");
    put("k/c", "4");
    put("k/d", "");
    put("k/d", "x");
    options = key_since("k/d", start);
    options.folds = true;
    is_text(log_of(options), "update k/d; ", "an empty first version is folded");
    erase("k/d");
    is_text(diff_of("k/", commit.time, 0), "attributes k/b; ", "a change back is no difference");

    administer(CAIRN_HISTORY_PURGE, "k/a", NULL);
    is_text(get_at("k/a", start), "ERR_PURGED", "a purged value cannot be read");
    is_text(scan_at("k/", start), "ERR_PURGED", "nor scanned");
    is_text(scan_with((struct cairn_scan_options){ .meta_only = true }, "k/", start, NULL),
            "k/a= ", "but its key can");
}

static void check_many_keys(void)
{
    enum { KEYS = 12000 }; /* more than one page of a scan passes over */
    struct cairn_commit last;
    administer(CAIRN_HISTORY_KEEP, "m/", NULL);
    put("m/a", "{\"n\":1}");
    put("m/z", "{\"n\":2}");
    uint64_t start = now();
    struct cairn_commit commit = load_keys("m/n", KEYS);
    is_text(scan_at("m/", commit.time - 1), "m/a={\"n\":1} m/z={\"n\":2} ",
            "a scan passes over many newer keys");
    is_text(scan_with((struct cairn_scan_options){ .reverse = true, .keys_only = true }, "m/",
                      start, NULL),
            "m/z= m/a= ", "also backwards");
    is_text(scan_with((struct cairn_scan_options){ 0 }, "m/", start, "n > 1"), "m/z={\"n\":2} ",
            "and with a query");
    is(count_log((struct cairn_log_options){ .commit = commit }, &last), KEYS,
       "a staged transaction has one commit");
    is(count_log(prefix_since("m/", start), &last), KEYS, "and is whole in the log");
    is_text(diff_of("m/n1199", start, 0),
            "create m/n1199; create m/n11990; create m/n11991; create m/n11992; create m/n11993; "
            "create m/n11994; create m/n11995; create m/n11996; create m/n11997; create m/n11998; "
            "create m/n11999; ",
            "a diff finds few keys among many");
}

static void check_snapshot_without_rule(void)
{
    put("s/a", "1");
    put("s/b", "1");
    uint64_t time = administer(CAIRN_HISTORY_SNAPSHOT_CREATE, "s/", "first");
    put("s/a", "2");
    put("s/a", "3");
    erase("s/b");
    is_text(scan_at("s/", time), "s/a=1 s/b=1 ", "a named snapshot can be read without a rule");
    is_text(log_of(prefix_since("s/", time)), "ERR_NO_HISTORY", "its log has gaps");
    is_text(diff_of("s/", time, 0), "update s/a; delete s/b; ", "but it can be compared with now");

    struct cairn_request writes[] = { request_of(CAIRN_PUT, "s/a", "4"),
                                      request_of(CAIRN_PUT, "s/d", "1") };
    struct cairn_log_options options = { .commit = transact(writes, 2, NULL) };
    administer(CAIRN_HISTORY_KEEP, "s/", NULL);
    is_text(log_of(options), "ERR_NO_HISTORY",
            "a transaction before its rule is not shown in part");
}

static void check_wrong_input(void)
{
    struct cairn_commit commit = { 0x6629c1a04e7d3000, 17 }, parsed;
    char id[CAIRN_COMMIT_ID_BYTES], long_text[600] = "a:";
    cairn_commit_format(commit, id);
    is_text(id, "6629c1a04e7d3000-17", "a commit has an id");
    is(cairn_commit_parse(id, &parsed) && parsed.time == commit.time && parsed.partition == 17,
       true, "which can be parsed");
    is(cairn_commit_parse("6629c1a04e7d3000-17~", &parsed) || cairn_commit_parse("66-1", &parsed) ||
           cairn_commit_parse("6629c1a04e7d3000-", &parsed),
       false, "unlike other text");
    memset(long_text + 2, 'x', sizeof long_text - 3);
    is(cairn_claim(cairn, "ann"), CAIRN_USAGE, "a claim needs a kind");
    is(cairn_claim(cairn, "a:\n"), CAIRN_USAGE, "must be printable");
    struct cairn_request write = request_of(CAIRN_PUT, "k/x", "1");
    write.claim = long_text;
    is(call(write), CAIRN_USAGE, "and short");
    is_text(log_of(key_since(long_text, 0)), "ERR_KEY_TOO_LONG", "a log checks its key");
    struct cairn_log_options options = prefix_since("k/", 2);
    options.until = 1;
    is_text(log_of(options), "ERR_USAGE", "and its period");
    options = prefix_since("k/", 0);
    options.until = UINT64_MAX;
    is_text(log_of(options), "ERR_USAGE", "which cannot end in the future");
    is_text(diff_of("k/", 0, 0), "ERR_USAGE", "a diff needs a beginning");

    struct cairn_snapshot *snapshot;
    struct cairn_range *range;
    must(cairn_snapshot_at(cairn, now(), &snapshot));
    struct cairn_scan_options scan = { .consistency = CAIRN_SNAPSHOT, .snapshot = snapshot };
    is(cairn_range_read(cairn, &scan, &range), CAIRN_USAGE, "a range is not read from the past");
    cairn_snapshot_close(snapshot);
}

/* --- files */

static void put_large(const char *key, size_t changed_at)
{
    enum { SIZE = 9 * MIB + 100 };
    char *value = memset(malloc(SIZE), 'v', SIZE);
    struct cairn_request request = request_of(CAIRN_PUT, key, NULL);
    value[changed_at] = changed_at > 0 ? 'w' : 'v';
    request.claim = "uid:9";
    struct cairn_content *content;
    struct cairn_result result;
    must(cairn_content_open(cairn, key, strlen(key), NULL, &content));
    must(cairn_content_write(content, 0, value, SIZE));
    must(cairn_content_store(content, &request, &result));
    cairn_content_close(content);
    free(value);
}

static void check_links(void)
{
    administer(CAIRN_HISTORY_KEEP, "f/", NULL);
    put("f/a", "1");
    make_link("f/a", "outside");
    make_link("f/a", "f/b");
    put_with_list("f/x", 0x100, ".cairn-xattrs/00000100/");
    put_with_list("f/y", 0x200, ".cairn-xattrs/00000200/");
    make_link("f/y", "outside-y");
    uint64_t start = now();
    struct cairn_request write = request_of(CAIRN_PUT, "outside", "2");
    write.claim = "uid:1";
    must(call(write));
    uint64_t middle = now();
    erase("f/b");
    put("outside", "3");
    put(".cairn-xattrs/00000100/", "new list");
    put(".cairn-xattrs/00000200/", "new list");

    is_text(get_at("f/b", start), "1", "a hard link leads to its inode at the same time");
    is_text(scan_at("f/", middle), "f/a=2 f/b=2 f/x=text f/y=text ", "also in a scan");
    is_text(log_of(key_since("f/b", start)), "update f/b* uid:1; delete f/b; ",
            "a link's log has the inode's changes while it was a link");
    is_text(log_of(prefix_since("f/", middle)),
            "delete f/b; update f/a*; attributes f/x*; attributes f/y*; ",
            "and so has a prefix's, with the extended attributes");
    struct cairn_log_options newest = prefix_since("f/", 0);
    newest.newest_first = true;
    newest.limit = 1;
    is_text(log_of(newest), "attributes f/y*; ", "a limit counts them too");
    newest.limit = 6;
    is_text(log_of(newest),
            "attributes f/y*; attributes f/x*; update f/a*; delete f/b; update f/b* uid:1; "
            "update f/a* uid:1; ",
            "on both sides of a key's own change");
    is_text(diff_of("f/", start, 0), "update f/a; delete f/b; attributes f/x; attributes f/y; ",
            "a diff sees both");

    uint64_t time = administer(CAIRN_HISTORY_SNAPSHOT_CREATE, "outside", "links");
    put("f/a", "4");
    is_text(diff_of("outside", time, 0), "update outside; ", "also since a snapshot alone");
}

static void check_large_values(void)
{
    put_large("f/large", 0);
    uint64_t start = now();
    put_large("f/large", 0);
    is_text(diff_of("f/large", start, 0), "", "a large value that is written again is equal");
    put_large("f/large", 9 * MIB + 50);
    is_text(diff_of("f/large", start, 0), "update f/large; ", "its last bytes count");
    put_large("f/large", 3 * MIB);
    is_text(diff_of("f/large", start, 0), "update f/large; ", "and so does a chunk");
    struct cairn_result result;
    must(get_result("f/large", start, &result));
    is(result.value_size == 9 * MIB + 100 && !memchr(result.value, 'w', result.value_size), true,
       "the old value can be read");
    cairn_result_free(&result);
    struct cairn_log_options options = key_since("f/large", start);
    options.limit = 1;
    is_text(log_of(options), "update f/large uid:9; ", "a large value has its claim");
}

/* --- users */

static void reopen(const char *endpoints, const char *token_file)
{
    if (cairn) {
        cairn_close(cairn);
    }
    struct cairn_options options = { .endpoints = endpoints, .timeout_ms = 30000 };
    must(cairn_open(&options, &cairn, NULL));
    if (token_file) {
        must(cairn_identify(cairn, &(struct cairn_identity){ .token_file = token_file }, NULL));
    }
}

static void on_moved(void *arg)
{
    *(bool *)arg = true;
}

/* Asks the nodes which internal records have changed, as the first step of a log does. cairn.h does
 * not show their answer. Returns how many entries reveal a record's number or a change's time. */
static int count_revealed(uint64_t since, uint64_t until, bool is_commit)
{
    bool has_moved;
    struct journal_merge_options options = { .request = CAIRN__V1__JOURNAL_REQUEST__INIT,
                                             .moved = on_moved,
                                             .arg = &has_moved };
    options.request.since = since;
    options.request.until = until;
    options.request.is_commit = is_commit;
    struct journal_merge *merge = journal_merge_new(cairn->core, &options);
    must(journal_merge_add(merge, CAIRN__V1__JOURNAL_REQUEST__SCOPE__INTERNAL, span_of(NULL, 0),
                           NULL, false));
    const Cairn__V1__JournalEntry *entry;
    const void *tag;
    int status, count = 0;
    while ((status = journal_merge_try(merge, &entry, &tag)) != 0) {
        if (status == 1) {
            count += entry->key.len > strlen(".cairn-") || entry->time != until;
        } else {
            has_moved = false;
            must(status == ERR_BUSY ? client_wait_for(cairn, &has_moved, 0) : status);
        }
    }
    journal_merge_free(merge);
    return count;
}

static void check_users(const char *endpoints, const char *root, const char *ann)
{
    struct cairn_commit last;
    reopen(endpoints, root);
    administer(CAIRN_HISTORY_KEEP, "u/", NULL);
    put("u/ann/link", "1");
    make_link("u/ann/link", "u/bob/link");
    put("u/bob/secret", "s");
    put("u/bob/other", "s");
    make_link("u/bob/other", "u/bob/other2");
    uint64_t start = now();
    put("u/bob/link", "2");
    must(count_log(prefix_since("u/ann/", start), &last) != 1);
    struct cairn_commit through_link = last;
    put("u/bob/other", "t");
    struct cairn_request writes[] = { request_of(CAIRN_PUT, "u/ann/moved", "s"),
                                      request_of(CAIRN_DELETE, "u/bob/secret", NULL) };
    struct cairn_move move = { 5, writes[1].key, writes[0].key, writes[1].key_size,
                               writes[0].key_size, NULL, 0 };
    struct cairn_outcome renamed;
    must(cairn_transact(cairn,
                        &(struct cairn_transaction){
                            .writes = writes, .write_count = 2, .moves = &move, .move_count = 1 },
                        &renamed));
    load_keys("u/bob/many", 6000); /* so that pages end at keys that ann may not see */
    is_text(log_of(key_since("u/ann/moved", start)), "create u/ann/moved>u/bob/secret root; ",
            "a change has its user, and a rename its other key");
    is(count_revealed(start, now(), false), 2, "an administrator learns which inodes have changed");
    must(count_log(key_since("u/bob/other", start), &last) != 1);

    reopen(endpoints, ann);
    put("u/ann/own", "1");
    is(count_revealed(start, now(), false), 0, "a user does not");
    is(count_revealed(last.time - 1, last.time, true), 0, "nor those of a transaction");
    erase("u/ann/link");
    const char *all = "update u/ann/link* root; create u/ann/moved root; create u/ann/own ann; "
                      "delete u/ann/link ann; ";
    reopen(endpoints, ann); /* without the tickets */
    is_text(log_of(prefix_since("u/", start)), all, "a user's log has only keys that it may list");
    struct cairn_log_options options = prefix_since("u/", start);
    options.by = "ann";
    is_text(log_of(options), "create u/ann/own ann; delete u/ann/link ann; ", "by a user");
    is_text(log_of((struct cairn_log_options){ .commit = renamed.commit }),
            "create u/ann/moved root; ", "of a transaction");
    is_text(log_of(prefix_since("u/bob/", start)), "ERR_DENIED", "other prefixes are denied");
    is_text(log_of(key_since("u/bob/secret", start)), "ERR_DENIED", "and other keys");
    is_text(log_of(prefix_since(CAIRN_NAMES_FOLDER, start)), "ERR_DENIED", "and the inodes");
    is_text(get_at("u/bob/secret", start), "ERR_DENIED", "and their past");
    reopen(endpoints, ann);
    is_text(scan_at("u/", start), "u/ann/link=1 ", "a scan of the past is narrowed to the grants");
    is_text(diff_of("u/", start, 0), "delete u/ann/link; create u/ann/moved; create u/ann/own; ",
            "and so is a diff");
    is(count_log((struct cairn_log_options){ .commit = through_link }, &last), 1,
       "the log of a transaction has the inodes that the user has tickets for");

    make_link("u/ann/own", "u/ann/own2");
    start = now();
    put("u/ann/own", "2");
    reopen(endpoints, ann);
    is(count_log(prefix_since("u/", start), &last), 2, "an inode is reported under each link");
    reopen(endpoints, ann);
    is(count_log((struct cairn_log_options){ .commit = last }, &last), 1,
       "and found from its transaction alone");
}

/* Stores the key of the inode to which a hard link refers. */
static void find_inode(const char *link, char key[CAIRN_CONTENT_KEY_BYTES])
{
    struct cairn_request get = request_of(CAIRN_GET_META, link, NULL);
    struct cairn_result result;
    get.attributes.form = CAIRN_NAME;
    must(cairn_call(cairn, &get, &result));
    cairn_content_key(&result.meta, key);
    cairn_result_free(&result);
}

/* One handle does all that ann does, so it has every ticket that she can get. */
static void check_files_that_left(const char *endpoints, const char *root, const char *ann)
{
    const char *list = ".cairn-xattrs/00000300/";
    char left[CAIRN_CONTENT_KEY_BYTES], came[CAIRN_CONTENT_KEY_BYTES],
        gone[CAIRN_CONTENT_KEY_BYTES];
    reopen(endpoints, root);
    put("u/bob/left", "1");
    make_link("u/bob/left", "u/ann/left");
    put_with_list("u/ann/listed", 0x300, list);
    put("u/bob/came", "secret");
    make_link("u/bob/came", "u/bob/gone");
    erase("u/bob/gone");
    put("u/bob/gone", "secret");
    make_link("u/bob/gone", "u/bob/gone2");
    find_inode("u/bob/left", left);
    find_inode("u/bob/came", came);
    find_inode("u/bob/gone", gone);
    uint64_t shared = now();
    put("u/bob/left", "2");
    erase("u/ann/left");
    erase("u/ann/listed");
    put("u/bob/left", "secret");
    put(list, "secret");
    erase("u/bob/gone");
    erase("u/bob/gone2");
    put("u/bob/came", "public");
    make_link("u/bob/came", "u/ann/came");
    uint64_t private = now();

    reopen(endpoints, ann);
    is_text(get_at("u/ann/left", shared), "1", "a name that has left can be read in the past");
    is_text(get_at("u/ann/listed", shared), "text", "also one with extended attributes");
    is_text(get_at(list, shared), "list", "and so can those");
    is_text(log_of(key_since("u/ann/left", shared)),
            "update u/ann/left* root; delete u/ann/left root; ", "its log ends when it left");
    struct cairn_commit last;
    is(count_log(key_since(left, shared), &last), 1, "and so does the log of its inode");
    const char *records[] = { left, list };
    for (size_t i = 0; i < 2; i++) {
        is_text(get_at(records[i], private), "ERR_DENIED", "the later past is denied");
        is(call(request_of(CAIRN_GET, records[i], NULL)), CAIRN_DENIED, "and the present");
        is(call(request_of(CAIRN_PUT, records[i], "x")), CAIRN_DENIED, "and a write");
    }
    is(call(request_of(CAIRN_GET, "u/ann/came", NULL)), 0, "a file that has arrived can be read");
    is_text(get_at(came, private), "public", "also as it was since then");
    is_text(get_at(came, shared), "ERR_DENIED", "but not as it was before");
    struct cairn_request create = request_of(CAIRN_PUT, gone, "mine");
    create.condition = CAIRN_IF_ABSENT;
    must(call(create));
    is_text(get_at(gone, shared), "ERR_DENIED", "reusing an inode's number does not open its past");
}

/* --- The bank. The balances always add up to 0. */

static void open_accounts(void)
{
    load_keys("bank/", ACCOUNTS); /* atol reads their value as 0 */
    administer(CAIRN_HISTORY_KEEP, "bank/", NULL);
}

static int transfer(void)
{
    struct cairn_txn *txn;
    must(cairn_txn_begin(cairn, &txn));
    int first = rand(), status = 0;
    for (int i = 0; i < TRANSFER_KEYS && status == 0; i++) {
        char key[32], value[32] = "";
        struct cairn_result result;
        snprintf(key, sizeof key, "bank/%d", (first % ACCOUNTS + 5 * i) % ACCOUNTS);
        status = cairn_txn_get(txn, key, strlen(key), &result);
        if (status == 0) {
            snprintf(value, sizeof value, "%.*s", (int)result.value_size,
                     (const char *)result.value);
        }
        cairn_result_free(&result);
        snprintf(value, sizeof value, "%ld", atol(value) + (i == 0 ? 1 - TRANSFER_KEYS : 1));
        struct cairn_request write = request_of(CAIRN_PUT, key, value);
        status = status ? status : cairn_txn_write(txn, &write);
    }
    if (status != 0) {
        cairn_txn_abandon(txn);
        return status;
    }
    return cairn_txn_commit(txn, NULL);
}

static uint64_t digest_text(uint64_t digest, const char *more)
{
    for (; *more; more++) {
        digest = digest * 1099511628211u ^ (uint8_t)*more;
    }
    return digest;
}

static bool is_balanced(const char *accounts)
{
    long sum = 0, count = 0;
    for (const char *at = accounts; (at = strchr(at, '=')); count++) {
        sum += atol(++at);
    }
    return sum == 0 && count == ACCOUNTS;
}

static void audit(void)
{
    struct cairn_log_options options = prefix_since("bank/", 0);
    struct cairn_log *log;
    struct cairn_log_entry entry, first = { 0 };
    uint64_t digest = 0;
    int status, count = 0, torn = 0, unbalanced = 0;
    must(cairn_log_open(cairn, &options, &log));
    for (; (status = cairn_log_next(log, &entry)) == 1; count++) {
        if (count % TRANSFER_KEYS == 0) {
            first = entry;
            unbalanced += !is_balanced(scan_at("bank/", entry.commit.time));
            digest = digest_text(digest ^ entry.commit.time ^ entry.time_us, text);
        }
        torn += entry.commit.time != first.commit.time ||
                entry.commit.partition != first.commit.partition ||
                entry.time_us != first.time_us || strcmp(entry.claim, "role:teller") != 0;
    }
    cairn_log_close(log);
    is(status, 0, "the log can be read");
    is(torn + count % TRANSFER_KEYS, 0, "each transfer has one commit, date and author");
    is(unbalanced, 0, "the sum is exact at each commit time");
    printf("# transfers %d digest %016lx\n", count / TRANSFER_KEYS, digest);
}

int main(int argc, char **argv)
{
    const char *mode = argc > 2 ? argv[2] : "";
    reopen(argc > 2 ? argv[1] : NULL, NULL);
    if (strcmp(mode, "basic") == 0) {
        check_history_of_keys();
        check_many_keys();
        check_snapshot_without_rule();
        check_wrong_input();
    } else if (strcmp(mode, "files") == 0) {
        check_links();
        check_large_values();
    } else if (strcmp(mode, "users") == 0 && argc == 5) {
        check_users(argv[1], argv[3], argv[4]);
        check_files_that_left(argv[1], argv[3], argv[4]);
    } else if (strcmp(mode, "open") == 0) {
        open_accounts();
    } else if (strcmp(mode, "transfer") == 0 && argc == 4) {
        must(cairn_claim(cairn, "role:teller"));
        for (int left = atoi(argv[3]); left > 0;) {
            int status = transfer();
            must(status == CAIRN_ABORTED ? 0 : status);
            left -= status == 0;
        }
    } else if (strcmp(mode, "audit") == 0) {
        audit();
    } else {
        fprintf(stderr, "usage: see the head of t/lib/past_reads.c\n");
        return 2;
    }
    cairn_close(cairn);
    return checks_failed > 0;
}
