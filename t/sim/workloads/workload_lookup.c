/* The workload for path lookups (VERB_LOOK). There are a few directories, and each session has its
 * own key in each. It repeatedly puts and deletes that key, alone or in a transaction with its key
 * in another directory. All sessions look up all directories, and list their parent.
 *
 *   L1  A successful lookup finds keys below a directory if one existed throughout the call.
 *   L2  It finds none if none can have existed.
 *   L3  A lookup of the session's own key is exact.
 *   L4  A listing of the parent shows each directory at most once, under the rules L1 and L2. */
#include <stdio.h>
#include <string.h>

#include "sim/workloads/workload_module.h"

enum { DIRECTORIES = 12, NAME_BYTES = 40, LISTING_PERCENT = 8 };

/* One session's key in one directory. The times are positions in real-time order, or 0 for "not
 * so". After an unknown outcome the session uses a new name, because the old key may still
 * change. */
struct item {
    uint64_t sure_since;  /* it exists, and no write is in flight */
    uint64_t maybe_since; /* it may exist */
    uint64_t gone_since;  /* when it was deleted */
    bool is_there;        /* before the write in flight */
    uint32_t name;
};

struct lookup_part {
    struct item items[DIRECTORIES][WORKLOAD_SESSIONS_MAX];
    bool is_in_doubt[DIRECTORIES]; /* a write with an unknown outcome may still apply */
    uint32_t lookup_percent, txn_percent, delete_percent;
};

struct lookup_session {
    uint32_t directories[2], count; /* of the write in flight */
    bool is_delete, looks_at_own;
    uint32_t looked;
    bool is_listed[DIRECTORIES];
    uint64_t begin;
};

static struct item *item_of(const struct session *session, uint32_t directory)
{
    return &((struct lookup_part *)session->part->own)->items[directory][session->number];
}

static void name_directory(uint32_t directory, char name[NAME_BYTES])
{
    snprintf(name, NAME_BYTES, "look/%02u", directory);
}

static void name_item(const struct session *session, uint32_t directory, char name[NAME_BYTES])
{
    snprintf(name, NAME_BYTES, "look/%02u/%02u-%u", directory, session->number,
             item_of(session, directory)->name);
}

/* --- Writing */

static void note_written(struct session *session, enum linear_outcome outcome)
{
    struct lookup_part *part = session->part->own;
    const struct lookup_session *own = session->own;
    uint64_t now = session_place(session);
    for (uint32_t i = 0; i < own->count; i++) {
        struct item *item = item_of(session, own->directories[i]);
        if (outcome == LINEAR_UNKNOWN) {
            part->is_in_doubt[own->directories[i]] = true;
            *item = (struct item){ .name = item->name + 1 };
        } else if (outcome == LINEAR_OK && own->is_delete) {
            *item = (struct item){ .name = item->name, .gone_since = now };
        } else {
            item->is_there = item->is_there || outcome == LINEAR_OK;
            item->sure_since = item->is_there ? now : 0;
            item->maybe_since = item->is_there ? item->maybe_since : 0;
        }
    }
}

static void hear_written(struct session *session, const struct cairn_result *result, size_t count)
{
    const struct lookup_session *own = session->own;
    (void)count;
    note_written(session,
                 session_outcome(own->is_delete ? CAIRN_DELETE : CAIRN_PUT, result->status));
}

static void hear_transacted(struct session *session, const struct cairn_outcome *outcome)
{
    note_written(session, session_outcome(CAIRN_PUT, outcome->status));
}

static void ask_write(struct session *session)
{
    struct lookup_part *part = session->part->own;
    struct lookup_session *own = session->own;
    struct random *random = &session->part->random;
    char names[2][NAME_BYTES];
    struct cairn_request requests[2] = { 0 };
    uint64_t now = session_place(session);
    own->is_delete = random_percent(random, part->delete_percent);
    own->count = random_percent(random, part->txn_percent) ? 2 : 1;
    own->directories[0] = (uint32_t)random_below(random, DIRECTORIES);
    own->directories[1] =
        (own->directories[0] + 1 + (uint32_t)random_below(random, DIRECTORIES - 1)) % DIRECTORIES;
    for (uint32_t i = 0; i < own->count; i++) {
        struct item *item = item_of(session, own->directories[i]);
        item->sure_since = 0;
        if (!own->is_delete) {
            item->maybe_since = item->maybe_since ? item->maybe_since : now;
        }
        name_item(session, own->directories[i], names[i]);
        requests[i] = (struct cairn_request){ .verb = own->is_delete ? CAIRN_DELETE : CAIRN_PUT,
                                              .key = names[i],
                                              .key_size = strlen(names[i]) };
    }
    if (own->count == 1) {
        session_call(session, requests, 1, hear_written);
    } else {
        session_transact(session,
                         &(struct cairn_transaction){ .writes = requests, .write_count = 2 },
                         hear_transacted);
    }
}

/* --- Lookups */

static void check_own(struct session *session, const struct cairn_look *found)
{
    const struct lookup_session *own = session->own;
    const struct item *item = item_of(session, own->looked);
    if (found->has_key != (item->sure_since != 0)) {
        part_fail(session->part, "a look at the own key in look/%02u says that it is %s",
                  own->looked, found->has_key ? "there" : "absent");
    }
}

static void check_directory(struct session *session, const char *call, uint32_t directory,
                            bool has_keys)
{
    const struct lookup_part *part = session->part->own;
    const struct lookup_session *own = session->own;
    bool is_sure = false, is_possible = part->is_in_doubt[directory];
    for (uint32_t i = 0; i < session->part->session_count; i++) {
        const struct item *item = &part->items[directory][i];
        is_sure = is_sure || (item->sure_since != 0 && item->sure_since < own->begin);
        is_possible = is_possible || item->maybe_since != 0 || item->gone_since > own->begin;
    }
    if (!has_keys && is_sure) {
        part_fail(session->part, "a %s finds nothing below look/%02u, where something is", call,
                  directory);
    } else if (has_keys && !is_possible) {
        part_fail(session->part, "a %s finds something below look/%02u, where nothing is", call,
                  directory);
    }
}

static void hear_lookup(struct session *session, int status, const struct cairn_look *found)
{
    const struct lookup_session *own = session->own;
    if (status == 0 && own->looks_at_own) {
        check_own(session, found);
    } else if (status == 0) {
        check_directory(session, "lookup", own->looked, found->has_more);
    }
}

static void ask_lookup(struct session *session)
{
    struct lookup_session *own = session->own;
    char name[NAME_BYTES];
    own->looked = (uint32_t)random_below(&session->part->random, DIRECTORIES);
    own->looks_at_own = random_percent(&session->part->random, 20);
    own->begin = session_place(session);
    (own->looks_at_own ? (void)name_item(session, own->looked, name)
                       : name_directory(own->looked, name));
    session_look(session, span_of_string(name), hear_lookup);
}

/* --- Listings */

static void hear_entry(struct session *session, const struct cairn_entry *entry)
{
    struct lookup_session *own = session->own;
    for (uint32_t i = 0; i < DIRECTORIES; i++) {
        char name[NAME_BYTES];
        snprintf(name, sizeof name, "look/%02u/", i);
        if (span_equal(span_of(entry->key, entry->key_size), span_of_string(name))) {
            own->is_listed[i] = true;
            return;
        }
    }
    part_fail(session->part, "a listing shows %.*s", (int)entry->key_size,
              (const char *)entry->key);
}

static void hear_listed(struct session *session, int status)
{
    const struct lookup_session *own = session->own;
    for (uint32_t i = 0; i < DIRECTORIES && status == 0; i++) {
        check_directory(session, "listing", i, own->is_listed[i]);
    }
}

static void ask_listing(struct session *session)
{
    struct lookup_session *own = session->own;
    struct random *random = &session->part->random;
    struct cairn_scan_options options = { .prefix = "look/", .prefix_size = strlen("look/") };
    options.reverse = random_percent(random, 30);
    options.keys_only = random_percent(random, 50);
    options.meta_only = !options.keys_only;
    options.page_entries = random_percent(random, 30) ? (uint32_t)random_between(random, 2, 6) : 0;
    memset(own->is_listed, 0, sizeof own->is_listed);
    own->begin = session_place(session);
    session_list(session, &options, hear_entry, hear_listed);
}

static void lookup_ask(struct session *session)
{
    const struct lookup_part *part = session->part->own;
    if (random_percent(&session->part->random, LISTING_PERCENT)) {
        ask_listing(session);
    } else if (random_percent(&session->part->random, part->lookup_percent)) {
        ask_lookup(session);
    } else {
        ask_write(session);
    }
}

static bool lookup_ask_final(struct session *session)
{
    struct lookup_session *own = session->own;
    if (own->count == UINT32_MAX) {
        return false;
    }
    own->count = UINT32_MAX;
    ask_lookup(session);
    return true;
}

static void lookup_begin(struct part *part)
{
    struct lookup_part *own = part->own;
    own->lookup_percent = (uint32_t)random_between(&part->random, 30, 80);
    own->txn_percent = (uint32_t)random_below(&part->random, 50);
    own->delete_percent = (uint32_t)random_between(&part->random, 40, 80);
}

static void lookup_judge(struct part *part)
{
    (void)part;
}

const struct workload_module workload_look = { .name = "look",
                                               .part_bytes = sizeof(struct lookup_part),
                                               .session_bytes = sizeof(struct lookup_session),
                                               .pace = 1,
                                               .begin = lookup_begin,
                                               .ask = lookup_ask,
                                               .ask_final = lookup_ask_final,
                                               .judge = lookup_judge,
                                               .fini = lookup_judge };
