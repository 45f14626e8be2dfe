/* The ring of recent changes; see changes.h.
 *
 * Change records and small values are in two circular buffers. An offset counts all bytes ever
 * written, so it shows whether its data has been overwritten. A record never wraps around the end
 * of the buffer; a filler takes the remaining space. Each change links to the previous one of its
 * group, so a seek visits only the changes that the watcher has missed.
 *
 * Invariants
 *   C1  All changes of a group with an index above group->known_from are in the ring, at or after
 *       group->first.
 *   C2  The offsets from changes->tail to changes->head hold records and fillers without gaps. */
#include "store/changes.h"

#include "base/check.h"
#include "base/limits.h"
#include "base/mem.h"
#include "base/reference.h"
#include "store/overlay.h"

enum {
    RECORDS_SHARE = 2, /* records get 1/2 of the memory */
    VALUES_SHARE = 4,  /* copied values get 1/4, and so do referenced blobs */
    ALIGNMENT = 8,
    BYTES_MIN = 4 << 10, /* room for several records */
    FILLER = UINT32_MAX, /* the group number of a filler */
    WANTED_PATCHES = 64, /* that keep their old values after a watcher has wanted one */
};

enum place { PLACE_RING, PLACE_BLOB, PLACE_NONE }; /* where a value is stored */

struct slot {
    uint32_t size;   /* of the whole slot; a multiple of ALIGNMENT */
    uint32_t group;  /* if FILLER, the fields below do not exist */
    uint64_t before; /* offset of the group's previous change plus 1; 0 if none */
    uint64_t index;
    uint32_t ordinal;
    uint16_t key_size;
    uint8_t kind;
    bool has_attributes;
    uint64_t time, shown_size;
    uint64_t value_at; /* PLACE_RING: offset in `values`; PLACE_BLOB: sequence number of the blob */
    const uint8_t *value; /* PLACE_BLOB: the bytes, valid while the blob is referenced */
    uint32_t value_size;
    uint8_t place;
    uint8_t rest[]; /* attributes, key */
};

struct group_state {
    uint64_t known_from; /* C1 */
    uint64_t first;      /* offset at the last changes_begin; earlier changes are obsolete */
    uint64_t last;       /* offset of the group's last change plus 1; 0 if none */
    uint64_t last_index; /* the log index of that change */
    uint32_t last_ordinal;
    uint32_t refusals_left; /* of changes_release */
};

struct changes {
    uint64_t record_bytes, value_bytes; /* powers of two */
    uint8_t *records, *values;          /* NULL until something changes */
    uint64_t tail, head;                /* C2 */
    uint64_t values_head;
    /* A circular array of referenced blobs, with the sequence numbers [blob_first, blob_last).
     * NULL: released. */
    struct blob **blobs;
    uint64_t blob_capacity, blob_first, blob_last, blob_bytes;
    uint64_t begun;
    struct group_state *groups; /* indexed by group number */
    size_t group_count;
};

static uint64_t power_of_two(uint64_t most)
{
    return 1ull << (63 - __builtin_clzll(most));
}

struct changes *changes_new(uint64_t bytes)
{
    struct changes *changes = MEM_NEW(struct changes);
    bytes = bytes > BYTES_MIN ? bytes : BYTES_MIN;
    changes->record_bytes = power_of_two(bytes / RECORDS_SHARE);
    changes->value_bytes = power_of_two(bytes / VALUES_SHARE);
    changes->blob_capacity = changes->value_bytes / BLOB_SUM_MIN;
    return changes;
}

static void drop_blob(struct changes *changes)
{
    struct blob *oldest = changes->blobs[changes->blob_first++ % changes->blob_capacity];
    changes->blob_bytes -= oldest ? oldest->size : 0;
    blob_unref(oldest);
}

void changes_free(struct changes *changes)
{
    if (changes) {
        while (changes->blob_first < changes->blob_last) {
            drop_blob(changes);
        }
        mem_free(changes->blobs);
        mem_free(changes->records);
        mem_free(changes->values);
        mem_free(changes->groups);
        mem_free(changes);
    }
}

void changes_begin(struct changes *changes, uint32_t group, uint64_t index)
{
    if (group >= changes->group_count) {
        size_t before = changes->group_count, count = (size_t)group * 2 + 1;
        changes->groups = mem_realloc(changes->groups, count * sizeof *changes->groups);
        for (size_t i = before; i < count; i++) {
            changes->groups[i] = (struct group_state){ .known_from = UINT64_MAX };
        }
        changes->group_count = count;
    }
    changes->groups[group] = (struct group_state){ .known_from = index, .first = changes->head };
    changes->begun++;
}

static const struct slot *slot_at(const struct changes *changes, uint64_t at)
{
    return (const struct slot *)(const void *)(changes->records +
                                               (at & (changes->record_bytes - 1)));
}

/* Returns the change at `last` (an offset plus 1), or NULL if it is overwritten or obsolete. */
static const struct slot *slot_of_group(const struct changes *changes,
                                        const struct group_state *group, uint64_t last)
{
    bool is_there = last > 0 && last > changes->tail && last > group->first;
    return is_there ? slot_at(changes, last - 1) : NULL;
}

/* --- Writing */

static void drop_oldest(struct changes *changes)
{
    const struct slot *slot = slot_at(changes, changes->tail);
    if (slot->group != FILLER) {
        struct group_state *group = &changes->groups[slot->group];
        if (changes->tail >= group->first && slot->index > group->known_from) {
            group->known_from = slot->index;
        }
    }
    changes->tail += slot->size;
    CHECK(changes->tail <= changes->head); /* C2 */
}

static void drop_until(struct changes *changes, uint64_t size)
{
    while (changes->head + size - changes->tail > changes->record_bytes) {
        drop_oldest(changes);
    }
}

/* Fills the rest of the buffer, which is too small for the next record. */
static void fill_up(struct changes *changes, uint64_t left)
{
    drop_until(changes, left);
    struct slot *slot = (struct slot *)(uintptr_t)slot_at(changes, changes->head);
    slot->size = (uint32_t)left; /* left >= ALIGNMENT, so `size` and `group` fit */
    slot->group = FILLER;
    changes->head += left;
}

/* Returns `size` contiguous bytes at the head, dropping the oldest changes as needed. */
static struct slot *make_room(struct changes *changes, size_t size)
{
    uint64_t left = changes->record_bytes - (changes->head & (changes->record_bytes - 1));
    if (__builtin_expect(left < size, false)) {
        fill_up(changes, left);
    }
    drop_until(changes, size);
    return (struct slot *)(uintptr_t)slot_at(changes, changes->head);
}

/* Copies a small value even if it has a blob, so that a few large ones cannot push it out. */
static void copy_value(struct changes *changes, struct span value, struct slot *slot)
{
    CHECK(value.size < BLOB_SUM_MIN);
    uint64_t place = changes->values_head & (changes->value_bytes - 1);
    if (__builtin_expect(changes->value_bytes - place < value.size, false)) {
        changes->values_head += changes->value_bytes - place;
        place = 0;
    }
    if (value.size > 0) { /* a delete has no data pointer */
        memcpy(changes->values + place, value.data, value.size);
    }
    slot->place = PLACE_RING;
    slot->value_at = changes->values_head;
    changes->values_head += value.size;
}

/* Takes a reference to the value's blob, and releases older blobs to stay within the limits. The
 * newest blob is always referenced, however large it is. */
static void share_value(struct changes *changes, const struct overlay_entry *entry,
                        struct slot *slot)
{
    while (changes->blob_last > changes->blob_first &&
           (changes->blob_last - changes->blob_first == changes->blob_capacity ||
            changes->blob_bytes + entry->blob->size > changes->value_bytes)) {
        drop_blob(changes);
    }
    slot->place = PLACE_BLOB;
    slot->value_at = changes->blob_last;
    slot->value = entry->value.data;
    changes->blobs[changes->blob_last++ % changes->blob_capacity] = blob_ref(entry->blob);
    changes->blob_bytes += entry->blob->size;
}

static bool take_memory(struct changes *changes)
{
    uint8_t *records = mem_try_alloc(NULL, changes->record_bytes);
    uint8_t *values = mem_try_alloc(NULL, changes->value_bytes);
    struct blob **blobs = mem_try_alloc(NULL, changes->blob_capacity * sizeof(struct blob *));
    if (!records || !values || !blobs) {
        mem_free(records);
        mem_free(values);
        mem_free(blobs);
        return false;
    }
    changes->records = records;
    changes->values = values;
    changes->blobs = blobs;
    return true;
}

void changes_note(struct changes *changes, uint32_t number, enum change_kind kind, struct span key,
                  const struct overlay_entry *entry, const struct attributes *attributes)
{
    CHECK(number < changes->group_count);
    struct group_state *group = &changes->groups[number];
    if (!changes->records && !take_memory(changes)) {
        group->known_from = entry->index;
        changes->begun++;
        return;
    }
    size_t attributes_size = attributes ? sizeof *attributes : 0;
    size_t size = sizeof(struct slot) + attributes_size + key.size;
    size = (size + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
    struct slot *slot = make_room(changes, size);
    slot->size = (uint32_t)size;
    slot->group = number;
    slot->before = group->last;
    slot->index = entry->index;
    slot->ordinal = group->last_index == entry->index ? group->last_ordinal + 1 : 0;
    slot->key_size = (uint16_t)key.size;
    slot->kind = (uint8_t)kind;
    slot->has_attributes = attributes != NULL;
    slot->time = entry->time;
    slot->value_size = (uint32_t)entry->value.size;
    slot->shown_size = attributes && attributes->form != FORM_INLINE ? reference_size(entry->value)
                                                                     : entry->value.size;
    if (entry->value.size > OVERLAY_VALUE_MAX) {
        share_value(changes, entry, slot);
    } else {
        copy_value(changes, entry->value, slot);
    }
    if (attributes) {
        struct record shown = { .time = entry->time, .attributes = *attributes };
        record_show(&shown);
        slot->time = shown.time;
        memcpy(slot->rest, attributes, attributes_size);
    }
    memcpy(slot->rest + attributes_size, key.data, key.size);
    group->last = changes->head + 1;
    group->last_index = entry->index;
    group->last_ordinal = slot->ordinal;
    changes->head += size;
}

void changes_drop_values(struct changes *changes, uint32_t number, struct span key)
{
    CHECK(number < changes->group_count);
    const struct group_state *group = &changes->groups[number];
    const struct slot *slot;
    bool is_replaced = false;
    for (uint64_t last = group->last; (slot = slot_of_group(changes, group, last));
         last = slot->before) {
        size_t attributes_size = slot->has_attributes ? sizeof(struct attributes) : 0;
        if (!span_equal(span_of(slot->rest + attributes_size, slot->key_size), key)) {
            continue;
        }
        if (is_replaced) {
            ((struct slot *)(uintptr_t)slot)->place = PLACE_NONE;
        }
        is_replaced = true;
    }
}

bool changes_release(struct changes *changes, uint32_t number, const struct blob *blob)
{
    if (number < changes->group_count && changes->groups[number].refusals_left > 0) {
        changes->groups[number].refusals_left--;
        return false;
    }
    uint64_t at = changes->blob_last;
    uint32_t others = blob->references - 1;
    while (others > 0 && at > changes->blob_first) {
        others -= changes->blobs[--at % changes->blob_capacity] == blob;
    }
    for (; others == 0 && at < changes->blob_last; at++) {
        struct blob **held = &changes->blobs[at % changes->blob_capacity];
        if (*held == blob) {
            changes->blob_bytes -= blob->size;
            blob_unref(*held);
            *held = NULL;
        }
    }
    return others == 0;
}

void changes_note_wanted(struct changes *changes, const struct change *change)
{
    if (change->value_size >= CHANGES_RELEASE_BYTES_MIN) {
        changes->groups[change->group].refusals_left = WANTED_PATCHES;
    }
}

/* --- Reading */

uint64_t changes_end(const struct changes *changes)
{
    return changes->head;
}

uint64_t changes_oldest(const struct changes *changes)
{
    return changes->tail;
}

uint64_t changes_begun(const struct changes *changes)
{
    return changes->begun;
}

bool changes_seek(const struct changes *changes, uint32_t number, uint64_t index, uint32_t ordinal,
                  uint64_t *at)
{
    const struct group_state *group =
        number < changes->group_count ? &changes->groups[number] : NULL;
    if (!group || index <= group->known_from) {
        return false;
    }
    *at = changes->head;
    const struct slot *slot;
    for (uint64_t last = group->last; (slot = slot_of_group(changes, group, last));
         last = slot->before) {
        CHECK(slot->group == number && slot->before < last); /* C1 */
        if (slot->index < index || (slot->index == index && slot->ordinal < ordinal)) {
            break;
        }
        *at = last - 1;
    }
    return true;
}

/* Returns the change's value, or an empty span if it is no longer stored. */
static struct span value_of(const struct changes *changes, const struct slot *slot)
{
    if (slot->place == PLACE_BLOB) {
        bool is_referenced = slot->value_at >= changes->blob_first &&
                             changes->blobs[slot->value_at % changes->blob_capacity];
        return span_of(is_referenced ? slot->value : NULL, is_referenced ? slot->value_size : 0);
    }
    if (slot->place == PLACE_NONE || changes->values_head - slot->value_at > changes->value_bytes) {
        return span_of(NULL, 0);
    }
    return span_of(changes->values + (slot->value_at & (changes->value_bytes - 1)),
                   slot->value_size);
}

static void read_slot(const struct changes *changes, const struct slot *slot, struct change *out)
{
    size_t attributes_size = slot->has_attributes ? sizeof out->attributes : 0;
    *out = (struct change){ .group = slot->group,
                            .kind = slot->kind,
                            .index = slot->index,
                            .ordinal = slot->ordinal,
                            .time = slot->time,
                            .key = span_of(slot->rest + attributes_size, slot->key_size),
                            .value = value_of(changes, slot),
                            .value_size = slot->value_size,
                            .size = slot->shown_size };
    memcpy(&out->attributes, slot->rest, attributes_size);
}

bool changes_may_match(const struct changes *changes, uint32_t number, uint64_t index,
                       bool (*matches)(void *ctx, const struct change *change), void *ctx)
{
    if (number >= changes->group_count || index < changes->groups[number].known_from) {
        return true;
    }
    const struct group_state *group = &changes->groups[number];
    for (const struct slot *slot = slot_of_group(changes, group, group->last);
         slot && slot->index > index; slot = slot_of_group(changes, group, slot->before)) {
        struct change change;
        read_slot(changes, slot, &change);
        if (matches(ctx, &change)) {
            return true;
        }
    }
    return false;
}

bool changes_may_match_from(const struct changes *changes, uint32_t number, uint64_t at,
                            bool (*matches)(void *ctx, struct span key), void *ctx)
{
    CHECK(number < changes->group_count);
    const struct group_state *group = &changes->groups[number];
    for (uint64_t last = group->last; last > at;) {
        const struct slot *slot = slot_of_group(changes, group, last);
        if (!slot) {
            return true;
        }
        size_t key_at = slot->has_attributes ? sizeof(struct attributes) : 0;
        if (matches(ctx, span_of(slot->rest + key_at, slot->key_size))) {
            return true;
        }
        last = slot->before;
    }
    return false;
}

void changes_visit_attributes(const struct changes *changes, uint32_t number, uint64_t index,
                              void (*visit)(void *ctx, struct span key, const struct attributes *),
                              void *ctx)
{
    if (number >= changes->group_count) {
        return;
    }
    const struct group_state *group = &changes->groups[number];
    for (const struct slot *slot = slot_of_group(changes, group, group->last);
         slot && slot->index > index; slot = slot_of_group(changes, group, slot->before)) {
        struct attributes attributes;
        if (slot->has_attributes) {
            memcpy(&attributes, slot->rest, sizeof attributes);
            visit(ctx, span_of(slot->rest + sizeof attributes, slot->key_size), &attributes);
        }
    }
}

bool changes_are_behind(const struct changes *changes, uint32_t group, uint64_t at)
{
    return group < changes->group_count && changes->groups[group].last > at;
}

/* Whether the slot is a filler or predates the group's last changes_begin. Such a change would be
 * reported too early or twice. */
static bool is_void(const struct changes *changes, uint64_t at)
{
    uint32_t group = slot_at(changes, at)->group;
    return group == FILLER || at < changes->groups[group].first;
}

bool changes_next(const struct changes *changes, uint64_t *at, struct change *out)
{
    uint64_t from = *at > changes->tail ? *at : changes->tail;
    while (from < changes->head && is_void(changes, from)) {
        from += slot_at(changes, from)->size;
    }
    CHECK(from <= changes->head); /* C2 */
    *at = from;
    if (from == changes->head) {
        return false;
    }
    const struct slot *slot = slot_at(changes, from);
    read_slot(changes, slot, out);
    *at += slot->size;
    return true;
}
