/* The ring of changes: see changes.h.
 *
 * The rings are buffers that are written round and round. Offsets count all bytes ever written, so an offset tells whether what stood there has been
 * overwritten. Nothing is split at a buffer's end: a filler takes the rest. Each change names the one before it of its group, so that a place is found
 * by the changes that were missed, not by all.
 *
 * Invariants
 *   C1  All changes of a group with an index above group->known_from are there, from group->first on.
 *   C2  Offsets from changes->tail to changes->head are records and fillers without gaps. */
#include "store/changes.h"

#include "base/check.h"
#include "base/limits.h"
#include "base/mem.h"
#include "store/overlay.h"

enum {
    RECORDS_SHARE = 2, /* the ring of records has one part of so many, */
    VALUES_SHARE = 4,  /* that of small values, and so do those that are held */
    ALIGNMENT = 8,
    BYTES_MIN = 4 << 10, /* a record fits several times */
    FILLER = UINT32_MAX, /* as group */
};

enum place { PLACE_RING, PLACE_HELD }; /* of a value */

struct slot {
    uint32_t size;   /* with all that follows, a multiple of ALIGNMENT */
    uint32_t group;  /* FILLER: what follows isn't there */
    uint64_t before; /* offset of the group's change before this one, plus 1; 0: none */
    uint64_t index;
    uint32_t ordinal;
    uint16_t key_size;
    uint8_t kind;
    bool has_attributes;
    uint64_t time, value_size;
    uint64_t value_at;    /* offset in the ring of values; or how many were held before this one */
    const uint8_t *value; /* PLACE_HELD: where it is, as long as it is held */
    uint8_t place;
    uint8_t rest[]; /* attributes, key */
};

struct group_state {
    uint64_t known_from; /* C1 */
    uint64_t first;      /* what stands before is of an earlier life */
    uint64_t last;       /* offset of its last change, plus 1; 0: none */
    uint64_t last_index; /* and which that was */
    uint32_t last_ordinal;
};

struct changes {
    uint64_t record_bytes, value_bytes; /* powers of two */
    uint8_t *records, *values;          /* NULL until something changes */
    uint64_t tail, head;                /* C2 */
    uint64_t values_head;
    /* Blobs, the newest `held_last - held_first` of all that ever were held, round and round. */
    struct blob **held;
    uint64_t held_capacity, held_first, held_last, held_bytes;
    uint64_t begun;
    struct group_state *groups; /* by number */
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
    changes->held_capacity = changes->value_bytes / BLOB_SUM_MIN;
    return changes;
}

static void drop_held(struct changes *changes)
{
    struct blob *oldest = changes->held[changes->held_first++ % changes->held_capacity];
    changes->held_bytes -= oldest->size;
    blob_unref(oldest);
}

void changes_free(struct changes *changes)
{
    if (changes) {
        while (changes->held_first < changes->held_last) {
            drop_held(changes);
        }
        mem_free(changes->held);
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

/* The change at `last` (an offset plus 1) if it is still there and of the group's present life. */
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
}

static void drop_until(struct changes *changes, uint64_t size)
{
    while (changes->head + size - changes->tail > changes->record_bytes) {
        drop_oldest(changes);
    }
}

/* What is left of the buffer is too little for a record. */
static void fill_up(struct changes *changes, uint64_t left)
{
    drop_until(changes, left);
    struct slot *slot = (struct slot *)(uintptr_t)slot_at(changes, changes->head);
    slot->size = (uint32_t)left; /* as large as ALIGNMENT at least: both fit */
    slot->group = FILLER;
    changes->head += left;
}

/* Room for so many bytes in one piece. */
static struct slot *make_room(struct changes *changes, size_t size)
{
    uint64_t left = changes->record_bytes - (changes->head & (changes->record_bytes - 1));
    if (__builtin_expect(left < size, false)) {
        fill_up(changes, left);
    }
    drop_until(changes, size);
    return (struct slot *)(uintptr_t)slot_at(changes, changes->head);
}

/* Copies a value that no blob holds: it is small (overlay.h). */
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

/* The newest is held, however large it is. */
static void hold_value(struct changes *changes, const struct overlay_entry *entry,
                       struct slot *slot)
{
    while (changes->held_last > changes->held_first &&
           (changes->held_last - changes->held_first == changes->held_capacity ||
            changes->held_bytes + entry->blob->size > changes->value_bytes)) {
        drop_held(changes);
    }
    slot->place = PLACE_HELD;
    slot->value_at = changes->held_last;
    slot->value = entry->value.data;
    changes->held[changes->held_last++ % changes->held_capacity] = blob_ref(entry->blob);
    changes->held_bytes += entry->blob->size;
}

static bool take_memory(struct changes *changes)
{
    uint8_t *records = mem_try_alloc(NULL, changes->record_bytes);
    uint8_t *values = mem_try_alloc(NULL, changes->value_bytes);
    struct blob **held = mem_try_alloc(NULL, changes->held_capacity * sizeof(struct blob *));
    if (!records || !values || !held) {
        mem_free(records);
        mem_free(values);
        mem_free(held);
        return false;
    }
    changes->records = records;
    changes->values = values;
    changes->held = held;
    return true;
}

void changes_note(struct changes *changes, uint32_t number, enum change_kind kind, struct span key,
                  const struct overlay_entry *entry, const struct attributes *attributes)
{
    CHECK(number < changes->group_count);
    struct group_state *group = &changes->groups[number];
    if (!changes->records && !take_memory(changes)) {
        group->known_from = entry->index;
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
    slot->value_size = entry->value.size;
    if (entry->blob) {
        hold_value(changes, entry, slot);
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
        if (slot->index < index || (slot->index == index && slot->ordinal < ordinal)) {
            break;
        }
        *at = last - 1;
    }
    return true;
}

bool changes_are_behind(const struct changes *changes, uint32_t group, uint64_t at)
{
    return group < changes->group_count && changes->groups[group].last > at;
}

/* Its value, if that is still there. */
static struct span value_of(const struct changes *changes, const struct slot *slot)
{
    if (slot->place == PLACE_HELD) {
        bool is_held = slot->value_at >= changes->held_first;
        return span_of(is_held ? slot->value : NULL, is_held ? slot->value_size : 0);
    }
    if (changes->values_head - slot->value_at > changes->value_bytes) {
        return span_of(NULL, 0);
    }
    return span_of(changes->values + (slot->value_at & (changes->value_bytes - 1)),
                   slot->value_size);
}

/* A filler, or of a group's earlier life: that would come before its time, or twice. */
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
    *at = from;
    if (from == changes->head) {
        return false;
    }
    const struct slot *slot = slot_at(changes, from);
    size_t attributes_size = slot->has_attributes ? sizeof out->attributes : 0;
    *out = (struct change){ .group = slot->group,
                            .kind = slot->kind,
                            .index = slot->index,
                            .ordinal = slot->ordinal,
                            .time = slot->time,
                            .key = span_of(slot->rest + attributes_size, slot->key_size),
                            .value = value_of(changes, slot),
                            .value_size = slot->value_size };
    memcpy(&out->attributes, slot->rest, attributes_size);
    *at += slot->size;
    return true;
}
