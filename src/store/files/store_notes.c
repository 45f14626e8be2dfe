/* Keeps forwarding notes in the replica's state (store_state.c), so that flushes, replica snapshots
 * and repair cover them. store_notes.h explains their purpose.
 *
 * The notes form a hash table with a fixed number of buckets, each of which is one entry of the
 * state. That bounds their number without an index in memory and without commands that clean up,
 * and a note costs one write. Files and directories have separate buckets, so a flood of file
 * renames cannot evict the notes that protect creates.
 *
 * An entry's key is 'N' and the bucket's number in 2 bytes. Its value is a list of notes, newest
 * first:
 *   offset size field
 *        0    8 token (file_id_token of the old key and the id)
 *        8    8 timestamp of the log entry that wrote it
 *       16    2 size of the old key
 *       18    2 size of the new key
 *       20    2 size of the ancestors
 *       22    … old key, new key, the new key's ancestors (base/file_id.h)
 *
 * Key notes (pgext/txn/key_note.h) have further buckets, the last of which takes the ranges of bulk
 * moves. Their token is their id, and F3 replaces F2 and the second half of F1.
 *
 * Invariants
 *   F1  A bucket has 1 to NOTES_PER_BUCKET notes, and no two for the same old key and token.
 *   F2  Notes are dropped only when their bucket changes: those older than NOTE_LIFETIME_US, and
 *       the oldest if it is full. Readers ignore a note's age, because an old note is still true.
 *   F3  A key note is never dropped. A full bucket merges its two oldest notes into a range note
 *       that covers the old keys of both, and has the later time.
 *
 * There are 2,048 buckets for files, as many for directories, and half as many for key notes. Fewer
 * than 16 partitions divide the buckets for files of 16 among them. A directory leaves its note in
 * every partition, so its buckets stay the same. A note is lost early only if eight newer ones hash
 * to its bucket. The probability is below 0.01 % after 2,000 further notes in its partition, and
 * about 5 % after 8,000. Without the note, a descriptor cannot follow its file, and a create is not
 * refused. */
#include "store/files/store_notes.h"

#include "base/batch_note.h"
#include "base/check.h"
#include "base/file_id.h"
#include "base/hlc.h"
#include "store/store_private.h"
#include "store/txn/store_range.h"

enum { KIND_NOTES = 'N', BUCKET_KEY_BYTES = 3, NOTE_HEAD_BYTES = 22 };

struct note {
    uint64_t token, time;
    struct span from, to, ancestors;
};

struct note_change {
    uint16_t bucket;
    struct blob *before, *after; /* owned; NULL: the bucket is empty */
};

_Static_assert((LIMIT_PARTITIONS_BASE * 3 / 2 + 1) * NOTE_BUCKETS < UINT16_MAX,
               "a bucket's number fits");

/* A file leaves its note in one partition, but a directory in all. */
static uint64_t file_buckets(const struct store_replica *replica)
{
    return limit_scaled(NOTE_BUCKETS, store_partition_count(replica));
}

static uint16_t bucket_of(const struct store_replica *replica, uint64_t token, bool is_directory)
{
    uint64_t files = file_buckets(replica);
    return (uint16_t)(is_directory ? files + token % NOTE_BUCKETS : token % files);
}

static uint16_t key_bucket(const struct store_replica *replica, struct span key)
{
    uint64_t files = file_buckets(replica);
    return (uint16_t)(files + NOTE_BUCKETS + file_id_token(key, BATCH_KEY_NOTE_ID) % (files / 2));
}

/* This is the last bucket. */
static uint16_t range_bucket(const struct store_replica *replica)
{
    return (uint16_t)(file_buckets(replica) * 3 / 2 + NOTE_BUCKETS);
}

static struct span bucket_key(uint16_t bucket, uint8_t room[BUCKET_KEY_BYTES])
{
    room[0] = KIND_NOTES;
    put_u16(room + 1, bucket);
    return span_of(room, BUCKET_KEY_BYTES);
}

/* An absent bucket is empty. */
static int bucket_read(struct store_replica *replica, uint16_t bucket, struct span *out,
                       struct err *err)
{
    uint8_t room[BUCKET_KEY_BYTES];
    *out = span_of(NULL, 0);
    int rc = store_state_get(replica, bucket_key(bucket, room), out, err);
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

static bool note_next(struct span *rest, struct note *out)
{
    if (rest->size == 0) {
        return false;
    }
    struct reader reader = reader_of(*rest);
    out->token = reader_u64(&reader);
    out->time = reader_u64(&reader);
    size_t from_size = reader_u16(&reader);
    size_t to_size = reader_u16(&reader);
    size_t ancestors_size = reader_u16(&reader);
    out->from = reader_span(&reader, from_size);
    out->to = reader_span(&reader, to_size);
    out->ancestors = reader_span(&reader, ancestors_size);
    CHECK(!reader.bad); /* note_pack wrote it, and its checksum was verified */
    *rest = span_of(reader.at, reader.left);
    return true;
}

static size_t note_size(const struct note *note)
{
    return NOTE_HEAD_BYTES + note->from.size + note->to.size + note->ancestors.size;
}

static uint8_t *note_pack(uint8_t *at, const struct note *note)
{
    put_u64(at, note->token);
    put_u64(at + 8, note->time);
    put_u16(at + 16, (uint16_t)note->from.size);
    put_u16(at + 18, (uint16_t)note->to.size);
    put_u16(at + 20, (uint16_t)note->ancestors.size);
    at = mempcpy(at + NOTE_HEAD_BYTES, note->from.data, note->from.size);
    at = mempcpy(at, note->to.data, note->to.size);
    return mempcpy(at, note->ancestors.data, note->ancestors.size);
}

/* --- Reading */

static int find(struct store_replica *replica, struct span from, uint64_t id,
                struct store_note *out, struct err *err)
{
    if (id == 0) {
        return ERR_NOT_FOUND;
    }
    uint64_t token = file_id_token(from, id);
    struct span notes;
    struct note note;
    int rc = bucket_read(replica, bucket_of(replica, token, key_is_directory(from)), &notes, err);
    while (rc == 0 && note_next(&notes, &note)) {
        if (note.token == token && span_equal(note.from, from)) {
            *out = (struct store_note){ id, from.size, note.to, note.ancestors };
            return 0;
        }
    }
    return rc != 0 ? rc : ERR_NOT_FOUND;
}

/* The innermost note wins. If a/b/ and a/ have both left one, then a/b/ left while it was in a/, so
 * the later move of a/ did not take it along. */
int store_notes_follow(struct store_replica *replica, struct span key, uint64_t id,
                       struct span ancestors, struct store_note *out, struct err *err)
{
    CHECK(ancestors_are_sound(ancestors));
    size_t slashes = 0;
    for (size_t i = 0; i < key.size; i++) {
        slashes += key.data[i] == '/';
    }
    int rc = find(replica, key, id, out, err);
    for (size_t size = key.size; size > 0 && rc == ERR_NOT_FOUND; size--) {
        if (key.data[size - 1] == '/') {
            rc = find(replica, span_of(key.data, size), ancestors_get(ancestors, --slashes), out,
                      err);
        }
    }
    return rc;
}

int store_notes_judge(struct store_replica *replica, struct span key, struct span ancestors,
                      int *status, struct err *err)
{
    struct store_note note;
    int rc = store_notes_follow(replica, key, 0, ancestors, &note, err);
    *status = rc == 0 ? ERR_MOVED : 0;
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

/* Returns the greatest old key that a key note covers. */
static struct span last_covered(const struct note *note)
{
    return note->token == BATCH_RANGE_NOTE_ID ? note->to : note->from;
}

int store_notes_find_departure(struct store_replica *replica, struct span key, uint64_t since,
                               struct store_departure *out, struct err *err)
{
    const uint16_t buckets[] = { range_bucket(replica), key_bucket(replica, key) };
    int status = ERR_NOT_FOUND;
    for (size_t i = 0; i < sizeof buckets / sizeof buckets[0]; i++) {
        struct span notes;
        struct note note;
        int rc = bucket_read(replica, buckets[i], &notes, err);
        if (rc != 0) {
            return rc;
        }
        while (note_next(&notes, &note)) {
            if (note.time <= since || span_compare(key, note.from) < 0 ||
                span_compare(key, last_covered(&note)) > 0) {
                continue;
            }
            if (note.token == BATCH_RANGE_NOTE_ID) {
                *out = (struct store_departure){ .time = note.time };
                return 0;
            }
            *out = (struct store_departure){ note.time, note.to }; /* until an older one follows */
            status = 0;
        }
    }
    return status;
}

/* --- Locking */

static bool prefix_conflicts(const struct store_replica *replica, struct span prefix)
{
    LIST_FOR(link, &replica->txns->ranges)
    {
        const struct txn_range *lock = container_of(link, struct txn_range, link);
        if (lock->is_renamed &&
            (span_has_prefix(lock->from, prefix) || span_has_prefix(prefix, lock->from))) {
            return true;
        }
    }
    uint8_t room[LIMIT_KEY_BYTES];
    struct batch_range range = { .from = prefix, .to = directory_end(prefix, room) };
    return store_range_conflicts(replica, &range);
}

bool store_notes_conflict(const struct store_replica *replica, const struct batch_item *item)
{
    struct batch_note note;
    bool is_sound = batch_note_unpack(item, &note);
    CHECK(is_sound && item->kind == BATCH_DIRECTORY_NOTE);
    return prefix_conflicts(replica, note.from) || prefix_conflicts(replica, note.to);
}

/* --- Writing */

/* One change to one bucket: it removes the note with this token and, unless note.to is empty, adds
 * `note`. The removed note's old key must begin with note.from, which the user may write. */
struct edit {
    struct note note;
    bool is_directory;
    bool is_key_note; /* it removes nothing */
};

static int refuse_starved(struct err *err)
{
    return err_set(err, ERR_NO_MEMORY, "no memory for a forwarding note");
}

/* F3 */
static void merge_into(struct note *note, const struct note *older)
{
    struct span last = last_covered(note);
    note->to = span_compare(last, last_covered(older)) > 0 ? last : last_covered(older);
    note->from = span_compare(note->from, older->from) < 0 ? note->from : older->from;
    note->time = note->time > older->time ? note->time : older->time;
    note->token = BATCH_RANGE_NOTE_ID;
}

static uint16_t edited_bucket(const struct store_replica *replica, const struct edit *edit)
{
    if (!edit->is_key_note) {
        return bucket_of(replica, edit->note.token, edit->is_directory);
    }
    return edit->note.token == BATCH_RANGE_NOTE_ID ? range_bucket(replica)
                                                   : key_bucket(replica, edit->note.from);
}

/* Lists what the bucket holds after the edit. Returns false if the edit changes nothing. */
static bool apply_edit(struct span notes, const struct edit *edit,
                       struct note kept[NOTES_PER_BUCKET], size_t *count)
{
    bool is_change = edit->note.to.size > 0;
    struct note note;
    *count = 0;
    if (is_change) {
        kept[(*count)++] = edit->note;
    }
    while (edit->is_key_note && note_next(&notes, &note)) {
        if (*count < NOTES_PER_BUCKET) {
            kept[(*count)++] = note;
        } else {
            merge_into(&kept[NOTES_PER_BUCKET - 1], &note);
        }
    }
    while (note_next(&notes, &note)) {
        if (note.token == edit->note.token && span_has_prefix(note.from, edit->note.from)) {
            is_change = true;
        } else if (*count < NOTES_PER_BUCKET &&
                   hlc_to_us(edit->note.time) <= hlc_to_us(note.time) + NOTE_LIFETIME_US) {
            kept[(*count)++] = note;
        }
    }
    return is_change;
}

/* Adds the first change of a bucket that holds `notes`. Returns NULL if out of memory. */
static struct note_change *add_change(struct note_plan *plan, struct mem_gate *gate,
                                      uint16_t bucket, struct span notes)
{
    size_t capacity =
        mem_try_grow(gate, &plan->changes, plan->capacity, plan->count + 1, sizeof *plan->changes);
    if (capacity == 0) {
        return NULL;
    }
    plan->capacity = capacity;
    struct blob *before = NULL;
    if (notes.size > 0) {
        before = blob_try_new(gate, notes.size);
        if (!before) {
            return NULL;
        }
        memcpy(before->data, notes.data, notes.size);
    }
    plan->changes[plan->count++] = (struct note_change){ .bucket = bucket, .before = before };
    plan->places[bucket] = (uint16_t)plan->count;
    return &plan->changes[plan->count - 1];
}

static int plan_edit(struct store_replica *replica, struct note_plan *plan, const struct edit *edit,
                     struct err *err)
{
    struct mem_gate *gate = env_gate(replica->store->config.env, MEM_STORE);
    uint16_t bucket = edited_bucket(replica, edit);
    struct note_change *change =
        plan->places[bucket] != 0 ? &plan->changes[plan->places[bucket] - 1] : NULL;
    struct span notes = change && change->after ? blob_span(change->after) : span_of(NULL, 0);
    int rc = change ? 0 : bucket_read(replica, bucket, &notes, err);
    struct note kept[NOTES_PER_BUCKET];
    size_t count = 0;
    if (rc != 0 || !apply_edit(notes, edit, kept, &count)) {
        return rc;
    }
    size_t size = 0;
    for (size_t i = 0; i < count; i++) {
        size += note_size(&kept[i]);
    }
    change = change ? change : add_change(plan, gate, bucket, notes);
    struct blob *after = change && count > 0 ? blob_try_new(gate, size) : NULL;
    if (!change || (count > 0 && !after)) {
        return refuse_starved(err);
    }
    uint8_t *at = after ? after->data : NULL;
    for (size_t i = 0; i < count; i++) {
        at = note_pack(at, &kept[i]);
    }
    blob_unref(change->after); /* only now, because `kept` points into it */
    change->after = after;
    return 0;
}

static int plan_item(struct store_replica *replica, struct note_plan *plan,
                     const struct batch_item *item, uint64_t time, struct err *err)
{
    struct batch_note given;
    bool is_sound = batch_note_unpack(item, &given);
    CHECK(is_sound); /* batch_next has checked it */
    struct edit edit = {
        .note = { given.is_key_note ? given.id : file_id_token(given.from, given.id), time,
                  given.from, given.to, given.ancestors },
        .is_key_note = given.is_key_note,
        .is_directory = item->kind == BATCH_DIRECTORY_NOTE,
    };
    int rc = plan_edit(replica, plan, &edit, err);
    for (size_t at = 0; at < given.arrivals.size && rc == 0; at += BATCH_NOTE_TOKEN_BYTES) {
        edit.note = (struct note){ .token = get_u64(given.arrivals.data + at),
                                   .time = time,
                                   .from = given.to };
        rc = plan_edit(replica, plan, &edit, err);
    }
    return rc;
}

int store_notes_plan(struct store_replica *replica, struct span items, uint64_t time,
                     struct note_plan *plan, struct err *err)
{
    CHECK(!plan->places);
    plan->places = mem_try_zalloc(env_gate(replica->store->config.env, MEM_STORE),
                                  sizeof *plan->places * (range_bucket(replica) + 1U));
    if (!plan->places) {
        return refuse_starved(err);
    }
    int rc = 0;
    struct batch_item item;
    while (rc == 0 && batch_next(&items, &item)) {
        rc = batch_is_note(&item) ? plan_item(replica, plan, &item, time, err) : 0;
    }
    return rc;
}

void store_notes_install(struct store_replica *replica, struct note_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        struct note_change *change = &plan->changes[i];
        uint8_t room[BUCKET_KEY_BYTES];
        struct span before = change->before ? blob_span(change->before) : span_of(NULL, 0);
        CHECK(!change->after || change->after->size > 0); /* F1 */
        store_state_replace(replica, bucket_key(change->bucket, room),
                            change->before ? &before : NULL, change->after);
        change->after = NULL;
    }
}

void store_notes_fini(struct note_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        blob_unref(plan->changes[i].before);
        blob_unref(plan->changes[i].after);
    }
    mem_free(plan->changes);
    mem_free(plan->places);
    *plan = (struct note_plan){ 0 };
}
