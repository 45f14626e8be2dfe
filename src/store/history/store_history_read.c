/* Reads history: a key or a range at a past time, and the journal.
 *
 * The version of a key at time T is its present record if that is not later than T. Otherwise it is
 * the old record in the key's first entry after T, and without such an entry the key was absent. A
 * read therefore takes at most two searches of the indexes and two of the journal, however many
 * versions the key has. If the entry has only a patch, the read also follows its chain
 * (history_patch.h).
 *
 * A scan merges the present keys with the index of deleted keys, and looks up each key that has
 * changed since T. Its cost does not depend on the number of versions.
 *
 * A read fails with ERR_NO_HISTORY unless its range lies within one prefix whose rule is complete
 * at T or whose snapshot has the time T. A snapshot is incomplete if it was installed after its
 * time. After a recovery, HISTORY_GAP makes the times of the lost writes unreadable. */
#include "store/history/store_history_private.h"

#include <stdio.h>

#include "base/check.h"
#include "base/date.h"
#include "base/hlc.h"

/* --- Completeness */

static struct span key_end(struct span key, uint8_t room[LIMIT_KEY_BYTES + 1])
{
    CHECK(key.size > 0 && key.size <= LIMIT_KEY_BYTES);
    memcpy(room, key.data, key.size);
    room[key.size] = 0;
    return span_of(room, key.size + 1);
}

static bool is_key(struct span key)
{
    return key.size > 0 && key.size <= LIMIT_KEY_BYTES;
}

uint64_t store_history_since(const struct store_replica *replica, struct span from, struct span to)
{
    return replica->history ? history_table_since(replica->history, from, to) : UINT64_MAX;
}

uint64_t store_history_key_since(const struct store_replica *replica, struct span key)
{
    return is_key(key) && replica->history ? history_table_key_since(replica->history, key)
                                           : UINT64_MAX;
}

bool store_history_excludes(const struct store_replica *replica, struct span key, uint64_t time)
{
    return is_key(key) && replica->history && history_table_excludes(replica->history, key, time);
}

int store_history_refuse_excluded(struct err *err)
{
    return err_set(err, ERR_NO_HISTORY, "the history rule excludes this key, or did so then");
}

uint64_t store_history_gap_end(const struct store_replica *replica, uint64_t since, uint64_t until)
{
    const struct history_table *table = replica->history;
    return table && since < table->gap_before && until > table->gap_after ? table->gap_before : 0;
}

bool store_history_covers(const struct store_replica *replica, struct span from, struct span to,
                          uint64_t time)
{
    return replica->history && history_table_covers(replica->history, from, to, time);
}

bool store_history_covers_key(const struct store_replica *replica, struct span key, uint64_t time)
{
    uint8_t room[LIMIT_KEY_BYTES + 1];
    return is_key(key) && store_history_covers(replica, key, key_end(key, room), time) &&
           !store_history_excludes(replica, key, time);
}

/* `since` is that of the keys. The text names no prefix, because the user may not be allowed to see
 * it. */
static int refuse_uncovered(const struct store_replica *replica, uint64_t since, uint64_t time,
                            struct err *err)
{
    const struct history_table *table = replica->history;
    const struct history_snapshot_state *named = NULL;
    for (size_t i = 0; table && i < table->snapshot_count; i++) {
        named =
            table->snapshots[i].state.snapshot.time == time ? &table->snapshots[i].state : named;
    }
    if ((named && !named->is_complete) || since <= time) {
        return err_set(err, ERR_NO_HISTORY, "a recovery may have lost changes at that time");
    }
    if (named) {
        return err_set(err, ERR_NO_HISTORY, "the snapshot does not cover all of these keys");
    }
    if (since == UINT64_MAX) {
        return err_set(err, ERR_NO_HISTORY,
                       "no rule covers all of these keys (turn history on with: cairn history "
                       "keep PREFIX --for 30d)");
    }
    char date[DATE_TEXT_BYTES];
    return err_set(err, ERR_NO_HISTORY, "the history of these keys begins at %s or later",
                   date_format(hlc_to_us(since) + 999999, date));
}

/* --- One version */

struct lookup {
    struct state_seeker *seeker;
    struct span key;
    uint64_t time;
    bool wants_value;
    const struct record *present; /* with its commit time; NULL: absent */
};

/* The text names the key, which a scan's caller does not know. It is escaped, and may be cut. */
static int refuse_purged(struct span key, struct err *err)
{
    char text[200] = "";
    size_t size = 0, at = 0;
    for (; at < key.size && size + sizeof "\\xff" <= sizeof text; at++) {
        bool is_plain = key.data[at] >= ' ' && key.data[at] < 0x7f && key.data[at] != '\\';
        size += (size_t)snprintf(text + size, sizeof text - size, is_plain ? "%c" : "\\x%02x",
                                 key.data[at]);
    }
    return err_set(err, ERR_PURGED, "%s%s", text, at < key.size ? "..." : "");
}

static int get_verified(const struct lookup *lookup, const struct history_position *position,
                        struct history_found *out, struct err *err)
{
    int rc = history_journal_get(lookup->seeker, history_position_span(position), out, err);
    if (rc == 0 && !span_equal(out->entry.change.key, lookup->key)) {
        return err_set(err, ERR_NO_HISTORY, "another long key has the same hash");
    }
    if (rc != 0 || !lookup->wants_value) {
        return rc;
    }
    rc = out->entry.flags & ENTRY_PURGED
             ? refuse_purged(lookup->key, err)
             : store_judge_size(lookup->seeker->replica->store, out->item.value.size, err);
    if (rc == 0 && out->item.is_flushed) {
        lookup->seeker->replica->store->verified_bytes += out->item.value.size;
    }
    return rc != 0 ? rc : store_state_verify_item(lookup->seeker, &out->item, err);
}

/* Collects the patches from `found` on, and sets *base to the value that the last one applies to
 * (H5). */
static int follow_chain(const struct lookup *lookup, struct history_found found,
                        struct span patches[HISTORY_CHAIN_MAX], size_t *count, struct span *base,
                        struct err *err)
{
    while (history_entry_is_only_patch(&found.entry) && *count < HISTORY_CHAIN_MAX) {
        struct history_position next;
        patches[(*count)++] = found.entry.patch;
        int rc = history_index_find(lookup->seeker, HISTORY_WHOLE, found.entry.change.position,
                                    false, &next, err);
        if (rc == ERR_NOT_FOUND) {
            *base = lookup->present ? lookup->present->value : span_of(NULL, 0);
            return 0;
        }
        rc = rc == 0 ? get_verified(lookup, &next, &found, err) : rc;
        if (rc != 0) {
            return rc;
        }
    }
    *base = found.entry.old.value;
    return 0;
}

/* Sets found->entry.old.value if the entry has only a patch. The checksum finds a broken chain. */
static int rebuild(const struct lookup *lookup, struct history_found *found, struct err *err)
{
    if (!history_entry_is_only_patch(&found->entry)) {
        return 0;
    }
    struct store *store = lookup->seeker->replica->store;
    struct span patches[HISTORY_CHAIN_MAX], base = { 0 };
    size_t count = 0, size = found->entry.value_size;
    int rc = store_judge_size(store, size, err);
    rc = rc == 0 ? follow_chain(lookup, *found, patches, &count, &base, err) : rc;
    uint8_t *value = rc == 0 ? store_lend(store, size) : NULL;
    if (!value) {
        return rc != 0 ? rc : history_refuse_starved(err);
    }
    size_t shared = base.size < size ? base.size : size;
    if (shared > 0) {
        memcpy(value, base.data, shared);
    }
    memset(value + shared, 0, size - shared);
    while (count > 0) {
        history_patch_apply(patches[--count], value, size);
    }
    found->entry.old.value = span_of(value, size);
    store->verified_bytes += size;
    return record_content_checksum(lookup->key, found->entry.old.value) ==
                   found->entry.value_checksum
               ? 0
               : store_state_damaged(lookup->seeker, "a rebuilt old value has a wrong checksum",
                                     err);
}

/* Completes the value of an abbreviated entry from the later value `base` (H2). */
static int expand(const struct lookup *lookup, const struct history_entry *entry,
                  const struct record *base, struct span *value, struct err *err)
{
    if (!base || base->attributes.form != entry->old.attributes.form ||
        base->value.size < entry->value_size) {
        return store_state_damaged(lookup->seeker, "an abbreviated old value has no base", err);
    }
    *value = span_of(base->value.data, entry->value_size);
    if (entry->old.value.size == 0) {
        return 0;
    }
    uint8_t *joined = store_lend(lookup->seeker->replica->store, entry->value_size);
    if (!joined) {
        return history_refuse_starved(err);
    }
    memcpy(joined, base->value.data, entry->value_size);
    memcpy(joined, entry->old.value.data, entry->old.value.size);
    value->data = joined;
    return 0;
}

/* Reads the old record of the entry at `first`. `whole` is the next whole entry, or NULL. */
static int read_old(const struct lookup *lookup, const struct history_position *first,
                    const struct history_position *whole, struct record *out, struct err *err)
{
    struct history_found found, base;
    int rc = get_verified(lookup, first, &found, err);
    if (rc != 0 || found.entry.old.version == 0) {
        return rc != 0 ? rc : ERR_NOT_FOUND;
    }
    *out = found.entry.old;
    if (!lookup->wants_value) {
        out->value = span_of(NULL, found.entry.change.old_size);
        return 0;
    }
    if (!(found.entry.flags & ENTRY_ABBREVIATED)) {
        rc = rebuild(lookup, &found, err);
        out->value = found.entry.old.value;
        return rc;
    }
    rc = whole ? get_verified(lookup, whole, &base, err) : 0;
    rc = whole && rc == 0 ? rebuild(lookup, &base, err) : rc;
    return rc != 0 ? rc
                   : expand(lookup, &found.entry, whole ? &base.entry.old : lookup->present,
                            &out->value, err);
}

/* Returns 0, ERR_NOT_FOUND (without text) or another error. *out has its commit time. */
static int find_version(const struct lookup *lookup, struct record *out, struct err *err)
{
    const struct record *present = lookup->present;
    if (history_is_lock_table(lookup->key)) {
        return ERR_NOT_FOUND;
    }
    bool is_absent = !present || history_is_lock(&present->attributes, present->value);
    if (!is_absent && present->time <= lookup->time) {
        *out = *present;
        return 0;
    }
    struct history_position at, whole, abbreviated;
    history_position_make(lookup->time, UINT32_MAX, lookup->key, &at);
    struct span after = history_position_span(&at);
    int rc = history_index_find(lookup->seeker, HISTORY_WHOLE, after, false, &whole, err);
    bool has_whole = rc == 0;
    if (rc == 0 || rc == ERR_NOT_FOUND) {
        rc = history_index_find(lookup->seeker, HISTORY_ABBREVIATED, after, false, &abbreviated,
                                err);
    }
    if (rc == 0 &&
        (!has_whole || memcmp(abbreviated.bytes, whole.bytes, HISTORY_STAMP_BYTES) < 0)) {
        return read_old(lookup, &abbreviated, has_whole ? &whole : NULL, out, err);
    }
    if (rc != 0 && rc != ERR_NOT_FOUND) {
        return rc;
    }
    return has_whole ? read_old(lookup, &whole, NULL, out, err)
           : is_absent
               ? ERR_NOT_FOUND
               : store_state_damaged(lookup->seeker, "history lacks a change", err); /* H1 */
}

int store_history_get(struct store_replica *replica, struct span key, uint64_t time,
                      bool wants_value, struct record *out, struct err *err)
{
    struct record present;
    int rc = store_get_undated(replica, key, &present, err);
    if (rc != 0 && rc != ERR_NOT_FOUND) {
        return rc;
    }
    if (!store_history_covers_key(replica, key, time)) {
        return store_history_excludes(replica, key, time)
                   ? store_history_refuse_excluded(err)
                   : refuse_uncovered(replica, store_history_key_since(replica, key), time, err);
    }
    struct state_seeker seeker;
    struct lookup lookup = { &seeker, key, time, wants_value, rc == 0 ? &present : NULL };
    rc = store_state_seeker_open(replica, false, &seeker, err);
    if (rc != 0) {
        return rc;
    }
    rc = find_version(&lookup, out, err);
    store_state_seeker_close(&seeker);
    if (rc == 0) {
        record_show(out);
    }
    return rc == ERR_NOT_FOUND ? err_set(err, rc, "no such key") : rc;
}

int store_history_snapshot_has_value(struct store_replica *replica, size_t snapshot_index,
                                     struct span key, struct span scopes, struct err *err)
{
    const struct table_snapshot *snapshot = &replica->history->snapshots[snapshot_index];
    bool room[HISTORY_SCOPES_MAX];
    struct history_cover cover = scopes.size > 0
                                     ? history_table_cover_some(replica->history, key, scopes, room)
                                     : history_table_cover(replica->history, key);
    const struct history_scope *scope = cover.first;
    while (scope && !span_equal(scope->prefix, snapshot->state.snapshot.prefix)) {
        scope = history_cover_next(&cover, scope);
    }
    uint64_t time =
        snapshot->state.snapshot.time != 0 ? snapshot->state.snapshot.time : snapshot->installed;
    if (!scope || time < snapshot->installed) {
        return 0;
    }
    struct state_seeker seeker;
    struct history_position at;
    struct history_found found;
    int rc = store_state_seeker_open(replica, false, &seeker, err);
    if (rc != 0) {
        return rc;
    }
    history_position_make(time, UINT32_MAX, key, &at);
    rc = history_index_find(&seeker, HISTORY_WHOLE, history_position_span(&at), false, &at, err);
    rc = rc == 0 ? history_journal_get(&seeker, history_position_span(&at), &found, err) : rc;
    store_state_seeker_close(&seeker);
    return rc == 0               ? found.entry.old.version != 0 && !found.entry.change.is_purged
           : rc == ERR_NOT_FOUND ? 0
                                 : rc;
}

/* --- Ranges: the present keys merged with the deleted ones (H3) */

struct past_cursor {
    struct state_seeker seeker;
    uint64_t time;
    bool reverse, shows_absent;
    struct span end; /* `to`, in reverse `from` */
    bool has_present, needs_present;
    struct span present_key;
    struct record present;
    bool has_deleted;
    struct history_user_key deleted;
};

static int seek_deleted(struct past_cursor *past, struct span at, bool includes, struct err *err)
{
    int rc = history_deleted_next(&past->seeker, at, past->reverse, includes, &past->deleted, err);
    past->has_deleted = rc == 0;
    if (rc == 0 && past->end.size > 0) {
        int order = span_compare(span_of(past->deleted.bytes, past->deleted.size), past->end);
        past->has_deleted = past->reverse ? order >= 0 : order < 0;
    }
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

int store_history_cursor(struct store_replica *replica, uint64_t time, struct span from,
                         struct span to, bool reverse, struct store_cursor **out, struct err *err)
{
    if (!store_history_covers(replica, from, to, time)) {
        return refuse_uncovered(replica, store_history_since(replica, from, to), time, err);
    }
    struct span end = reverse ? from : to;
    struct past_cursor *past =
        mem_try_zalloc(env_gate(replica->store->config.env, MEM_SCAN), sizeof *past + end.size);
    if (!past) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a scan");
    }
    if (end.size > 0) {
        memcpy(past + 1, end.data, end.size);
    }
    past->end = span_of(past + 1, end.size);
    past->time = time;
    past->reverse = reverse;
    past->needs_present = true;
    int rc = store_state_seeker_open(replica, false, &past->seeker, err);
    if (rc != 0) {
        mem_free(past);
        return rc;
    }
    rc = seek_deleted(past, reverse ? to : from, !reverse, err);
    rc = rc == 0 ? store_cursor_open(replica, from, to, reverse, out, err) : rc;
    if (rc != 0) {
        store_past_close(past);
        return rc;
    }
    store_cursor_set_past(*out, past);
    return 0;
}

void store_history_cursor_show_absent(struct store_cursor *cursor)
{
    store_cursor_past(cursor)->shows_absent = true;
}

void store_past_close(struct past_cursor *past)
{
    store_state_seeker_close(&past->seeker);
    mem_free(past);
}

/* Moves to the next key of either source, and sets the lookup's key and present record. Returns 1,
 * 0 at the end, or an error. A deleted key is returned in `room`. */
static int next_key(struct past_cursor *past, struct store_cursor *cursor, struct lookup *lookup,
                    struct history_user_key *room, struct err *err)
{
    if (past->needs_present) {
        int rc = store_cursor_next_present(cursor, &past->present_key, &past->present, err);
        if (rc < 0) {
            return rc;
        }
        past->has_present = rc == 1;
        past->needs_present = false;
    }
    if (!past->has_present && !past->has_deleted) {
        return 0;
    }
    int order = !past->has_deleted ? -1 : 1; /* below 0: the present key comes first */
    if (past->has_present && past->has_deleted) {
        order = span_compare(past->present_key, span_of(past->deleted.bytes, past->deleted.size));
        order = past->reverse ? (order < 0) - (order > 0) : order;
    }
    past->needs_present = order <= 0;
    lookup->present = order <= 0 ? &past->present : NULL;
    lookup->key = past->present_key;
    if (order > 0) {
        *room = past->deleted;
        lookup->key = span_of(room->bytes, room->size);
    }
    int rc = order >= 0 ? seek_deleted(past, lookup->key, false, err) : 0;
    return rc == 0 ? 1 : rc;
}

/* Replaces *key by a copy that is valid until the end of the turn. Returns 1 or ERR_NO_MEMORY. */
static int lend_key(const struct past_cursor *past, struct span *key, struct err *err)
{
    uint8_t *copy = store_lend(past->seeker.replica->store, key->size);
    if (!copy) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a scan");
    }
    key->data = memcpy(copy, key->data, key->size);
    return 1;
}

int store_past_peek(struct past_cursor *past, bool has_present, struct span *key, struct err *err)
{
    CHECK(past->needs_present && past->shows_absent);
    if (!past->has_deleted) {
        return has_present;
    }
    struct span deleted = span_of(past->deleted.bytes, past->deleted.size);
    if (has_present && (span_compare(*key, deleted) > 0) == past->reverse) {
        return 1;
    }
    *key = deleted;
    return lend_key(past, key, err);
}

int store_past_next(struct past_cursor *past, struct store_cursor *cursor, bool keys_only,
                    struct span *key, struct record *record, struct err *err)
{
    struct lookup lookup = { .seeker = &past->seeker,
                             .time = past->time,
                             .wants_value = !keys_only };
    struct history_user_key room;
    struct record version;
    int rc;
    do {
        rc = next_key(past, cursor, &lookup, &room, err);
        if (rc != 1) {
            return rc;
        }
        rc = store_history_excludes(past->seeker.replica, lookup.key, past->time)
                 ? ERR_NOT_FOUND
                 : find_version(&lookup, &version, err);
    } while (rc == ERR_NOT_FOUND && !past->shows_absent);
    if (rc != 0 && rc != ERR_NOT_FOUND) {
        return rc;
    }
    *key = lookup.key;
    if (record) {
        *record = rc == 0 ? version : (struct record){ 0 };
        record_show(record);
    }
    return lookup.present ? 1 : lend_key(past, key, err);
}

/* --- The journal */

/* Makes the position behind which the walk begins. With query->key it is a position of that key. */
static void begin_walk(const struct journal_query *query, struct history_position *out)
{
    history_position_make(query->reverse ? query->until : query->since, UINT32_MAX, query->key,
                          out);
    struct span after = query->after;
    if (after.size < HISTORY_STAMP_BYTES || after.size > HISTORY_POSITION_BYTES_MAX) {
        return;
    }
    int order = span_compare(after, history_position_span(out));
    if (query->reverse ? order >= 0 : order <= 0) {
        return;
    }
    if (query->key.size == 0) {
        history_position_copy(after, out);
    } else {
        memcpy(out->bytes, after.data, HISTORY_STAMP_BYTES); /* a commit changes a key once */
    }
}

static int walk_next(struct state_seeker *seeker, const struct journal_query *query,
                     struct history_position *at, struct history_found *found, struct err *err)
{
    int rc;
    if (query->key.size == 0) {
        rc = history_journal_next(seeker, history_position_span(at), query->reverse, found, err);
    } else {
        rc = history_index_find_any(seeker, history_position_span(at), query->reverse, at, err);
        rc = rc == 0 ? history_journal_get(seeker, history_position_span(at), found, err) : rc;
    }
    if (rc != 0) {
        return rc;
    }
    history_position_copy(found->entry.change.position, at);
    uint64_t time = found->entry.change.origin.time;
    return time > query->since && time <= query->until ? 0 : ERR_NOT_FOUND;
}

/* Filters and shedding purge only whole values, and an abbreviated one is lost with its base. */
static int note_purged_base(struct state_seeker *seeker, struct history_entry *entry,
                            struct err *err)
{
    const struct history_table *table = seeker->replica->history;
    if (entry->flags != ENTRY_ABBREVIATED || (!table->has_filters && table->shed.size == 0)) {
        return 0;
    }
    struct history_position whole;
    struct history_found base;
    int rc = history_index_find(seeker, HISTORY_WHOLE, entry->change.position, false, &whole, err);
    rc = rc == 0 ? history_journal_get(seeker, history_position_span(&whole), &base, err) : rc;
    entry->change.is_purged = rc == 0 && base.entry.change.is_purged;
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

static bool matches(const struct journal_query *query, struct span key)
{
    return query->key.size > 0 ? span_equal(key, query->key)
                               : span_compare(key, query->from) >= 0 &&
                                     (query->to.size == 0 || span_compare(key, query->to) < 0);
}

int store_journal_walk(struct store_replica *replica, const struct journal_query *query,
                       bool (*visit)(void *ctx, const struct history_change *change), void *ctx,
                       struct span *last, struct err *err)
{
    CHECK(query->examine_max > 0);
    if (!replica->history || query->key.size > LIMIT_KEY_BYTES) {
        return 0;
    }
    struct state_seeker seeker;
    struct history_position at;
    int rc = store_state_seeker_open(replica, false, &seeker, err);
    if (rc != 0) {
        return rc;
    }
    begin_walk(query, &at);
    for (size_t examined = 1; rc == 0; examined++) {
        struct history_found found;
        rc = walk_next(&seeker, query, &at, &found, err);
        rc = rc == 0 ? note_purged_base(&seeker, &found.entry, err) : rc;
        const struct history_change *change = &found.entry.change;
        if (rc == 0 && ((matches(query, change->key) && !visit(ctx, change)) ||
                        examined == query->examine_max)) {
            *last = change->position;
            rc = 1;
        }
    }
    store_state_seeker_close(&seeker);
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

static int find_next_time(struct store_replica *replica, const struct history_position *after,
                          uint64_t *time, uint64_t *wall_us, struct err *err)
{
    struct state_seeker seeker;
    struct history_found found;
    int rc = store_state_seeker_open(replica, false, &seeker, err);
    if (rc != 0) {
        return rc;
    }
    rc = history_journal_next(&seeker, history_position_span(after), false, &found, err);
    store_state_seeker_close(&seeker);
    if (rc == 0) {
        *time = found.entry.change.origin.time;
        *wall_us = found.entry.change.origin.wall_us;
    }
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

int store_history_oldest(struct store_replica *replica, size_t rule_index, uint64_t *time,
                         uint64_t *wall_us, struct err *err)
{
    const struct table_rule *rule = &replica->history->rules[rule_index];
    *time = UINT64_MAX;
    *wall_us = 0;
    return rule->state.bytes == 0 ? 0 : find_next_time(replica, &rule->trimmed, time, wall_us, err);
}

int store_history_oldest_unshed(struct store_replica *replica, uint64_t *time, struct err *err)
{
    uint64_t wall_us;
    *time = UINT64_MAX;
    return find_next_time(replica, &replica->history->shed, time, &wall_us, err);
}
