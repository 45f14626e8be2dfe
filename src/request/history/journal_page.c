/* Reads a page of the journal; see journal_page.h. A page ends after PAGE_EXAMINED_MAX entries of the
 * journal, whether or not they match, so that a rare match does not hold up the node's loop. */
#include "request/history/journal_page.h"

#include "base/date.h"
#include "store/history/store_history.h"
#include "wire/attributes_message.h"

enum {
    PAGE_EXAMINED_MAX = 4096,
    PAGE_ENTRIES_MAX = 1024,
    PAGE_BYTES_MAX = 128 << 10,
    ENTRY_BYTES = 64,           /* of a packed entry without its keys and author, about */
    EXAMINED_PER_PAGE_BYTE = 2, /* small pages also examine less, which tests rely on */
    FOLD_US = 5 * 1000 * 1000,
};

struct filling {
    struct request *request;
    const Cairn__V1__JournalRequest *asked;
    const struct store_replica *store;
    Cairn__V1__JournalResponse *page;
    size_t bytes, bytes_max, entries_max;
    bool is_starved;
};

static struct span span_of_bytes(ProtobufCBinaryData bytes)
{
    return span_of(bytes.data, bytes.len);
}

/* Returns the least key above all that have the prefix, or an empty span if there is none. */
static struct span end_of_prefix(struct span prefix, uint8_t room[LIMIT_KEY_BYTES])
{
    while (prefix.size > 0 && prefix.data[prefix.size - 1] == UINT8_MAX) {
        prefix.size--;
    }
    if (prefix.size > 0) {
        memcpy(room, prefix.data, prefix.size);
        room[prefix.size - 1]++;
    }
    return span_of(room, prefix.size);
}

void journal_keys_init(struct journal_keys *out, const Cairn__V1__JournalRequest *asked)
{
    struct span key = span_of_bytes(asked->key);
    out->key = out->from = out->to = span_of(NULL, 0);
    if (asked->scope == CAIRN__V1__JOURNAL_REQUEST__SCOPE__KEY) {
        out->key = key;
    } else if (asked->scope == CAIRN__V1__JOURNAL_REQUEST__SCOPE__INTERNAL) {
        out->from = span_of_string(INTERNAL_LINKS);
        out->to = span_of_string(INTERNAL_PREFIX "xattrs0"); /* '0' follows '/' */
    } else {
        out->from = key;
        out->to = end_of_prefix(key, out->room);
    }
}

static bool has_complete_snapshot(const struct store_replica *store, uint64_t time)
{
    const struct history_snapshot_state *state;
    for (size_t i = 0; (state = store_history_snapshot(store, i)); i++) {
        if (state->snapshot.time == time && state->is_complete) {
            return true;
        }
    }
    return false;
}

/* A search without a beginning stops at the gap of a recovery. A comparison with a complete snapshot
 * crosses it: the lost writes are in neither state, so the journal names every key that differs.
 * Any other period fails, because its reader would take a part of the changes for all. */
static int judge_gap(const Cairn__V1__JournalRequest *asked, const struct store_replica *store,
                     uint64_t *since, struct err *err)
{
    uint64_t end = store_history_gap_end(store, *since, asked->until);
    if (end == 0) {
        return 0;
    }
    if (end <= asked->until && asked->since == 0 && !asked->is_commit) {
        *since = end;
        return 0;
    }
    if (end <= asked->until && asked->allows_gaps && has_complete_snapshot(store, *since)) {
        return 0;
    }
    char date[DATE_TEXT_BYTES];
    return err_set(err, ERR_NO_HISTORY,
                   "a recovery at %s may have lost changes in that period; only an undo or a diff "
                   "to a complete snapshot can cross it",
                   date_format(hlc_to_us(end) + 999999, date));
}

/* Finds the `since` from which the journal is complete enough for the request. */
static int find_since(const Cairn__V1__JournalRequest *asked, const struct journal_keys *keys,
                      const struct store_replica *store, uint64_t *since, struct err *err)
{
    *since = asked->since;
    if (asked->scope == CAIRN__V1__JOURNAL_REQUEST__SCOPE__INTERNAL) {
        return 0;
    }
    bool is_key = keys->key.size > 0;
    uint64_t earliest = is_key ? store_history_key_since(store, keys->key)
                               : store_history_since(store, keys->from, keys->to);
    *since = asked->since != 0 || asked->is_commit ? asked->since : earliest;
    bool is_complete = asked->is_commit || (earliest != UINT64_MAX && earliest <= *since);
    if (!is_complete && asked->allows_gaps && asked->since != 0) {
        is_complete = is_key ? store_history_covers_key(store, keys->key, *since)
                             : store_history_covers(store, keys->from, keys->to, *since);
    }
    if (!is_complete && store_history_excludes(store, keys->key, UINT64_MAX - 1)) {
        return store_history_refuse_excluded(err);
    }
    if (!is_complete && earliest == UINT64_MAX) {
        return err_set(err, ERR_NO_HISTORY,
                       "no history rule covers all of these keys (list the prefixes that are "
                       "kept with: cairn history list)");
    }
    if (!is_complete) {
        char date[DATE_TEXT_BYTES];
        return err_set(err, ERR_NO_HISTORY, "the history of these keys begins at %s or later",
                       date_format(hlc_to_us(earliest) + 999999, date));
    }
    return *since < asked->until ? judge_gap(asked, store, since, err) : 0;
}

/* Returns a copy with a NUL after it. Without memory it returns "" and notes that. */
static uint8_t *copy(struct filling *filling, struct span bytes)
{
    uint8_t *room = bytes.size > 0 ? request_try_alloc(filling->request, bytes.size + 1) : NULL;
    filling->is_starved = filling->is_starved || (bytes.size > 0 && !room);
    filling->bytes += bytes.size;
    return room ? memcpy(room, bytes.data, bytes.size)
                : (uint8_t *)(uintptr_t)protobuf_c_empty_string;
}

static bool matches(const Cairn__V1__JournalRequest *asked, const struct history_change *change)
{
    if (asked->home != 0 && change->origin.home != asked->home) {
        return false;
    }
    if (asked->scope == CAIRN__V1__JOURNAL_REQUEST__SCOPE__INTERNAL) {
        enum internal_kind kind = internal_key_parse(change->key).kind;
        return kind == INTERNAL_CONTENT || kind == INTERNAL_XATTR_LIST;
    }
    if (!asked->has_by) {
        return true;
    }
    struct author_parts parts = author_split(change->origin.claim);
    return author_match(asked->by, change->origin.user, parts.claim, parts.labels) !=
           AUTHOR_DIFFERS;
}

/* A reader of the log goes on to read the key: at `since` if it allows gaps, and else just before
 * the change. So the log has no entries of a key that is excluded at that time. As the other key of
 * a rename, it goes into excluded_key instead of other_key. */
static bool is_excluded(const struct filling *filling, const struct history_change *change,
                        struct span key)
{
    const Cairn__V1__JournalRequest *asked = filling->asked;
    uint64_t time =
        asked->allows_gaps && asked->since != 0 ? asked->since : change->origin.time - 1;
    return store_history_excludes(filling->store, key, time);
}

static void describe(struct filling *filling, const struct history_change *change,
                     Cairn__V1__JournalEntry *entry)
{
    const struct attributes *old = &change->old_attributes;
    entry->kind = change->kind;
    ProtobufCBinaryData *other =
        is_excluded(filling, change, change->other_key) ? &entry->excluded_key : &entry->other_key;
    *other = (ProtobufCBinaryData){ change->other_key.size, copy(filling, change->other_key) };
    entry->is_excluded_at_end =
        filling->asked->allows_gaps &&
        store_history_excludes(filling->store, change->key, filling->asked->until);
    entry->home = change->origin.home;
    entry->date_us = change->origin.wall_us;
    entry->user = (char *)copy(filling, change->origin.user);
    struct author_parts parts = author_split(change->origin.claim);
    entry->claim = (char *)copy(filling, parts.claim);
    entry->label = (char *)copy(filling, parts.labels);
    entry->host = (char *)copy(filling, parts.host);
    entry->version = change->version;
    entry->size = change->size;
    entry->old_size = change->old_size;
    entry->is_purged = change->is_purged;
    if (internal_content_of(old).kind == INTERNAL_NONE &&
        internal_xattrs_of(old).kind == INTERNAL_NONE) {
        return;
    }
    entry->old_attributes = request_try_alloc(filling->request, sizeof *entry->old_attributes);
    if (entry->old_attributes) {
        attributes_message_pack(old, entry->old_attributes);
    } else {
        filling->is_starved = true;
    }
}

static bool add_change(void *ctx, const struct history_change *change)
{
    struct filling *filling = ctx;
    Cairn__V1__JournalResponse *page = filling->page;
    if (!matches(filling->asked, change) || is_excluded(filling, change, change->key)) {
        return true;
    }
    Cairn__V1__JournalEntry *entry = request_try_alloc(filling->request, sizeof *entry);
    if (!entry) {
        filling->is_starved = true;
        return false;
    }
    cairn__v1__journal_entry__init(entry);
    entry->key = (ProtobufCBinaryData){ change->key.size, copy(filling, change->key) };
    entry->time = change->origin.time;
    if (filling->asked->scope != CAIRN__V1__JOURNAL_REQUEST__SCOPE__INTERNAL) {
        describe(filling, change, entry);
    }
    page->entries[page->n_entries++] = entry;
    filling->bytes += ENTRY_BYTES;
    return !filling->is_starved && filling->bytes < filling->bytes_max &&
           page->n_entries < filling->entries_max;
}

/* Partitions trim at different moments, so one may have lost its part of a transaction that another
 * still has. This tells the client which rules that could concern, and the rule of each entry. */
static void note_rules(struct filling *filling, const struct store_replica *store)
{
    Cairn__V1__JournalResponse *page = filling->page;
    const struct history_rule_state *state;
    page->lapsed = request_try_alloc(filling->request, HISTORY_RULES_MAX * sizeof *page->lapsed);
    filling->is_starved = filling->is_starved || !page->lapsed;
    for (size_t i = 0; page->lapsed && (state = store_history_rule(store, i)); i++) {
        struct span prefix = state->rule.prefix;
        uint8_t room[LIMIT_KEY_BYTES];
        if (store_history_since(store, prefix, end_of_prefix(prefix, room)) > page->since) {
            Cairn__V1__LapsedRule *rule = request_try_alloc(filling->request, sizeof *rule);
            if (!rule) {
                filling->is_starved = true;
                return;
            }
            cairn__v1__lapsed_rule__init(rule);
            rule->prefix = (ProtobufCBinaryData){ prefix.size, copy(filling, prefix) };
            page->lapsed[page->n_lapsed++] = rule;
        }
        for (size_t j = 0; j < page->n_entries; j++) { /* longer prefixes come later */
            if (span_has_prefix(span_of_bytes(page->entries[j]->key), prefix)) {
                page->entries[j]->rule_bytes = (uint32_t)prefix.size + 1;
            }
        }
    }
}

struct folding {
    const Cairn__V1__JournalEntry *created;
    bool is_folded;
};

static bool judge_next_change(void *ctx, const struct history_change *change)
{
    if (internal_content_of(&change->old_attributes).kind != INTERNAL_NONE) {
        return false; /* a hard link's own record is empty, but its file is not */
    }
    struct folding *folding = ctx;
    const Cairn__V1__JournalEntry *created = folding->created;
    struct author_parts parts = author_split(change->origin.claim);
    folding->is_folded = change->kind == HISTORY_UPDATE &&
                         hlc_to_us(change->origin.time - created->time) <= FOLD_US &&
                         span_equal(change->origin.user, span_of_string(created->user)) &&
                         span_equal(parts.claim, span_of_string(created->claim)) &&
                         span_equal(parts.labels, span_of_string(created->label));
    return false;
}

/* Removes each creation of an empty file that its author has filled soon afterwards. */
static int fold(struct store_replica *store, uint64_t until, Cairn__V1__JournalResponse *page,
                struct err *err)
{
    size_t kept = 0;
    for (size_t i = 0; i < page->n_entries; i++) {
        Cairn__V1__JournalEntry *entry = page->entries[i];
        struct folding folding = { .created = entry };
        if (entry->kind == HISTORY_CREATE && entry->size == 0 && entry->other_key.len == 0) {
            struct journal_query query = { .key = span_of_bytes(entry->key),
                                           .since = entry->time,
                                           .until = until,
                                           .examine_max = PAGE_EXAMINED_MAX };
            struct span last;
            int status = store_journal_walk(store, &query, judge_next_change, &folding, &last, err);
            if (status < 0) {
                return status;
            }
        }
        if (!folding.is_folded) {
            page->entries[kept++] = entry;
        }
    }
    page->n_entries = kept;
    return 0;
}

int journal_page_read(struct request *request, const Cairn__V1__JournalRequest *asked,
                      struct store_replica *store, Cairn__V1__JournalResponse *page,
                      struct err *err)
{
    struct journal_keys keys;
    journal_keys_init(&keys, asked);
    int status = find_since(asked, &keys, store, &page->since, err);
    if (status != 0 || page->since >= asked->until) {
        return status;
    }
    size_t bytes_max = asked->page_bytes != 0 && asked->page_bytes < PAGE_BYTES_MAX
                           ? asked->page_bytes
                           : PAGE_BYTES_MAX;
    size_t entries_max = bytes_max / ENTRY_BYTES + 1;
    size_t examine_max = bytes_max * EXAMINED_PER_PAGE_BYTE;
    struct filling filling = {
        .request = request,
        .asked = asked,
        .store = store,
        .page = page,
        .bytes_max = bytes_max,
        .entries_max = entries_max < PAGE_ENTRIES_MAX ? entries_max : PAGE_ENTRIES_MAX,
    };
    struct journal_query query = {
        .from = keys.from,
        .to = keys.to,
        .key = keys.key,
        .since = page->since,
        .until = asked->until,
        .after = span_of_bytes(asked->after),
        .reverse = asked->newest_first,
        .examine_max = examine_max < PAGE_EXAMINED_MAX ? examine_max : PAGE_EXAMINED_MAX,
    };
    struct span last;
    page->entries = request_try_alloc(request, filling.entries_max * sizeof *page->entries);
    filling.is_starved = !page->entries;
    if (page->entries) {
        status = store_journal_walk(store, &query, add_change, &filling, &last, err);
    }
    if (status == 1) {
        page->resume = (ProtobufCBinaryData){ last.size, copy(&filling, last) };
    }
    if (status >= 0 && asked->is_commit &&
        asked->scope != CAIRN__V1__JOURNAL_REQUEST__SCOPE__INTERNAL) {
        note_rules(&filling, store);
    }
    if (filling.is_starved) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a page of the log");
    }
    return status < 0 ? status : asked->folds ? fold(store, asked->until, page, err) : 0;
}
