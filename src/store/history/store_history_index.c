/* Searches history's entries in a replica's state: the journal, the two indexes of a key's changes,
 * and the index of deleted keys.
 *
 * A scan of the past merges the present keys with HISTORY_DELETED, so that index must be in key
 * order. A key of the state is shorter than a user's, so a key of GROUP_BYTES or more takes two
 * entries: its beginning in HISTORY_DELETED, which stands for a *group* of keys, and the hash of
 * that beginning followed by the rest in HISTORY_DELETED_LONG. */
#include "store/history/store_history_private.h"

#include "base/check.h"
#include "base/hash.h"

enum {
    GROUP_BYTES = STORE_STATE_KEY_BYTES - 1,
    MEMBER_HEAD_BYTES = 17, /* the kind, and the group's hash */
    MISSING_KEY = 1,
    MISSING_MEMBER = 2,
};

/* --- Changes */

int history_index_find(struct state_seeker *seeker, uint8_t kind, struct span position,
                       bool reverse, struct history_position *out, struct err *err)
{
    struct history_key room;
    struct span at = history_key_index(kind, position, &room);
    struct state_item item;
    int rc = store_state_seek(seeker, at, at.size - HISTORY_STAMP_BYTES,
                              reverse ? SEEK_BEFORE : SEEK_AFTER, &item, err);
    rc = rc == 0 ? store_state_verify_item(seeker, &item, err) : rc;
    if (rc == 0 && !history_key_position(item.key, out)) {
        return store_state_damaged(seeker, "a malformed key in an index of history", err);
    }
    return rc;
}

int history_index_find_any(struct state_seeker *seeker, struct span position, bool reverse,
                           struct history_position *out, struct err *err)
{
    struct history_position whole, abbreviated;
    int whole_rc = history_index_find(seeker, HISTORY_WHOLE, position, reverse, &whole, err);
    if (whole_rc != 0 && whole_rc != ERR_NOT_FOUND) {
        return whole_rc;
    }
    int rc = history_index_find(seeker, HISTORY_ABBREVIATED, position, reverse, &abbreviated, err);
    if (rc != 0 && (rc != ERR_NOT_FOUND || whole_rc != 0)) {
        return rc;
    }
    bool is_whole = rc != 0 || (whole_rc == 0 && reverse == (memcmp(whole.bytes, abbreviated.bytes,
                                                                    HISTORY_STAMP_BYTES) > 0));
    history_position_copy(history_position_span(is_whole ? &whole : &abbreviated), out);
    return 0;
}

static int seek_entry(struct state_seeker *seeker, struct span position, enum state_seek how,
                      struct history_found *out, struct err *err)
{
    struct history_key room;
    struct span at = history_key_plain(HISTORY_JOURNAL, position, &room);
    int rc = store_state_seek(seeker, at, how == SEEK_FROM ? at.size : 1, how, &out->item, err);
    if (rc != 0) {
        return rc;
    }
    struct span found = span_of(out->item.key.data + 1, out->item.key.size - 1);
    return history_entry_unpack(found, out->item.value, &out->entry)
               ? 0
               : store_state_damaged(seeker, "an entry of history has a wrong checksum", err);
}

int history_journal_next(struct state_seeker *seeker, struct span position, bool reverse,
                         struct history_found *out, struct err *err)
{
    return seek_entry(seeker, position, reverse ? SEEK_BEFORE : SEEK_AFTER, out, err);
}

int history_journal_get(struct state_seeker *seeker, struct span position,
                        struct history_found *out, struct err *err)
{
    int rc = seek_entry(seeker, position, SEEK_FROM, out, err);
    return rc == ERR_NOT_FOUND || (rc == 0 && out->entry.change.position.size != position.size)
               ? store_state_damaged(seeker, "an entry of history is missing", err)
               : rc;
}

/* --- Deleted keys */

static struct span deleted_key(struct span key, struct history_key *room)
{
    size_t size = key.size < GROUP_BYTES ? key.size : GROUP_BYTES;
    return history_key_plain(HISTORY_DELETED, span_of(key.data, size), room);
}

static struct span member_key(struct span key, struct history_key *room)
{
    struct span group = span_of(key.data, GROUP_BYTES);
    size_t rest = key.size - GROUP_BYTES;
    room->bytes[0] = HISTORY_DELETED_LONG;
    put_u64(room->bytes + 1, hash_key(1, group));
    put_u64(room->bytes + 9, hash_key(2, group));
    memcpy(room->bytes + MEMBER_HEAD_BYTES, key.data + GROUP_BYTES, rest);
    return span_of(room->bytes, MEMBER_HEAD_BYTES + rest);
}

/* Seeks among the members of the group with which `at` begins. */
static int seek_member(struct state_seeker *seeker, struct span at, enum state_seek how,
                       struct history_user_key *out, struct err *err)
{
    struct history_key room;
    struct state_item item;
    int rc = store_state_seek(seeker, member_key(at, &room), MEMBER_HEAD_BYTES, how, &item, err);
    rc = rc == 0 ? store_state_verify_item(seeker, &item, err) : rc;
    if (rc != 0) {
        return rc;
    }
    size_t rest = item.key.size - MEMBER_HEAD_BYTES;
    CHECK(GROUP_BYTES + rest <= sizeof out->bytes); /* its checksum was right */
    memcpy(out->bytes, at.data, GROUP_BYTES);
    memcpy(out->bytes + GROUP_BYTES, item.key.data + MEMBER_HEAD_BYTES, rest);
    out->size = GROUP_BYTES + rest;
    return 0;
}

int history_deleted_next(struct state_seeker *seeker, struct span at, bool reverse, bool includes,
                         struct history_user_key *out, struct err *err)
{
    uint8_t bound[LIMIT_KEY_BYTES + 1];
    if (reverse && at.size == 0) {
        memset(bound, UINT8_MAX, sizeof bound);
        at = span_of(bound, sizeof bound);
    }
    at.size = at.size < sizeof bound ? at.size : sizeof bound;
    CHECK(!(reverse && includes));
    enum state_seek how = reverse ? SEEK_BEFORE : includes ? SEEK_FROM : SEEK_AFTER;
    if (at.size >= GROUP_BYTES) {
        int rc = seek_member(seeker, at, how, out, err);
        if (rc != ERR_NOT_FOUND) {
            return rc;
        }
        how = reverse ? SEEK_BEFORE : SEEK_AFTER; /* past the group */
    }
    struct history_key room;
    struct state_item item;
    int rc = store_state_seek(seeker, deleted_key(at, &room), 1, how, &item, err);
    rc = rc == 0 ? store_state_verify_item(seeker, &item, err) : rc;
    if (rc != 0) {
        return rc;
    }
    if (item.key.size - 1 < GROUP_BYTES) {
        out->size = item.key.size - 1;
        memcpy(out->bytes, item.key.data + 1, out->size);
        return 0;
    }
    memset(bound, UINT8_MAX, sizeof bound);
    memcpy(bound, item.key.data + 1, GROUP_BYTES);
    rc = reverse ? seek_member(seeker, span_of(bound, sizeof bound), SEEK_BEFORE, out, err)
                 : seek_member(seeker, span_of(bound, GROUP_BYTES), SEEK_FROM, out, err);
    return rc == ERR_NOT_FOUND ? store_state_damaged(seeker, "a deleted key is missing", err) : rc;
}

int history_deleted_plan(struct store_replica *replica, struct span key, unsigned *missing,
                         struct err *err)
{
    struct history_key room;
    int rc = store_state_has(replica, deleted_key(key, &room), err);
    *missing = rc == ERR_NOT_FOUND ? MISSING_KEY : 0;
    if (key.size >= GROUP_BYTES && (rc == 0 || rc == ERR_NOT_FOUND)) {
        rc = store_state_has(replica, member_key(key, &room), err);
        *missing |= rc == ERR_NOT_FOUND ? MISSING_MEMBER : 0;
    }
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

void history_deleted_add(struct store_replica *replica, struct span key, unsigned missing)
{
    struct history_key room;
    if (missing & MISSING_KEY) {
        store_state_add_empty(replica, deleted_key(key, &room));
    }
    if (missing & MISSING_MEMBER) {
        store_state_add_empty(replica, member_key(key, &room));
    }
}

int history_deleted_tidy(struct state_seeker *seeker, struct span key, struct span position,
                         struct err *err)
{
    struct store_replica *replica = seeker->replica;
    struct history_key room;
    struct span own = key.size < GROUP_BYTES ? deleted_key(key, &room) : member_key(key, &room);
    int rc = store_state_has(replica, own, err);
    if (rc != 0) {
        return rc == ERR_NOT_FOUND ? 0 : rc;
    }
    /* Later entries first: the earlier ones may be thousands of tombstones. */
    struct history_position other;
    rc = history_index_find(seeker, HISTORY_WHOLE, position, false, &other, err);
    rc = rc == ERR_NOT_FOUND
             ? history_index_find(seeker, HISTORY_WHOLE, position, true, &other, err)
             : rc;
    if (rc != ERR_NOT_FOUND) {
        return rc;
    }
    store_state_remove_empty(replica, own);
    if (key.size < GROUP_BYTES) {
        return 0;
    }
    struct history_user_key member;
    rc = seek_member(seeker, key, SEEK_AFTER, &member, err);
    rc = rc == ERR_NOT_FOUND ? seek_member(seeker, key, SEEK_BEFORE, &member, err) : rc;
    if (rc == ERR_NOT_FOUND) {
        store_state_remove_empty(replica, deleted_key(key, &room));
    }
    return rc == ERR_NOT_FOUND ? 0 : rc;
}
