/* The table of an undo's records, their groups, and the attributes with which one is restored.
 *
 * A file's first lock or first extended attribute stores a *number* in its flags. The number names
 * its list of attributes, and also its lock. It is not data: a file with an empty list equals one
 * without a number, and a file that is restored in place keeps its number. If it lost that, another
 * host could take a lock that is still held.
 *
 * No file id is taken from the past. A record that is restored in place keeps its id, and a record
 * that returns gets a new one. Writes carry no fence, so they lower none.
 *
 * An ordinary put keeps the mode and owner that it does not give. The undo's put removes them
 * (ATTRIBUTE_REPLACES), so a plain key becomes plain again. A plain key gets the time of its old
 * version as its modification time, until its next put. */
#include <stdlib.h>

#include "base/file_time.h"
#include "base/hash.h"
#include "base/hlc.h"
#include "base/internal_key.h"
#include "client/core_private.h"
#include "client/files/names.h"
#include "client/undo_plan/undo_plan.h"

enum { OWNER = CAIRN_ATTR_UID | CAIRN_ATTR_GID };

void undo_plan_fini(struct undo_plan *plan)
{
    arena_fini(&plan->arena);
    hashtab_fini(&plan->by_key);
    hashtab_fini(&plan->repositories);
    mem_free(plan->records);
    *plan = (struct undo_plan){ 0 };
}

char *undo_dup(struct arena *arena, struct span bytes)
{
    char *copy = arena_try_alloc(arena, bytes.size + 1);
    if (copy && bytes.size > 0) {
        memcpy(copy, bytes.data, bytes.size);
    }
    if (copy) {
        copy[bytes.size] = '\0';
    }
    return copy;
}

const struct undo_record *undo_plan_find(const struct undo_plan *plan, struct span key)
{
    const struct undo_record *record = hashtab_find(&plan->by_key, hash_bytes(key.data, key.size));
    while (record && !span_equal(record->key, key)) {
        record = record->same_hash;
    }
    return record;
}

static enum undo_role role_of(struct span key)
{
    switch (internal_key_parse(key).kind) {
    case INTERNAL_CONTENT:
        return name_read_number(key) != 0 ? UNDO_INODE : UNDO_COUNT;
    case INTERNAL_XATTR_LIST:
        return UNDO_XATTRS;
    default:
        return UNDO_KEY;
    }
}

int undo_plan_add(struct undo_plan *plan, struct span key, struct undo_record **out)
{
    struct mem_gate *gate = plan->arena.gate;
    *out = (struct undo_record *)undo_plan_find(plan, key);
    if (*out) {
        return 0;
    }
    if (plan->count == UNDO_RECORDS_MAX) {
        return ERR_LIMIT;
    }
    size_t capacity = mem_try_grow(gate, &plan->records, plan->capacity, plan->count + 1,
                                   sizeof(struct undo_record *));
    plan->capacity = capacity ? capacity : plan->capacity;
    struct undo_record *record = arena_try_alloc(&plan->arena, sizeof *record);
    struct undo_decision *decision = arena_try_alloc(&plan->arena, sizeof *decision);
    const char *copy = undo_dup(&plan->arena, key);
    if (!capacity || !record || !decision || !copy || !hashtab_try_reserve(&plan->by_key, gate)) {
        return ERR_NO_MEMORY;
    }
    *record = (struct undo_record){ .key = span_of(copy, key.size),
                                    .source.key = span_of(copy, key.size),
                                    .role = role_of(key),
                                    .plan = decision,
                                    .others.latest = { .user = "", .claim = "" } };
    *decision = (struct undo_decision){ .restored = &record->old,
                                        .conflict.change = record->others.latest,
                                        .group.parent = record };
    record->same_hash = hashtab_put(&plan->by_key, hash_bytes(key.data, key.size), record);
    plan->records[plan->count++] = record;
    *out = record;
    return 0;
}

const struct undo_record *undo_root(const struct undo_record *record)
{
    while (record->plan->group.parent != record) {
        record->plan->group.parent = record->plan->group.parent->plan->group.parent;
        record = record->plan->group.parent;
    }
    return record;
}

void undo_join(const struct undo_record *a, const struct undo_record *b)
{
    undo_root(a)->plan->group.parent = undo_root(b);
}

struct span undo_parent(struct span key)
{
    key.size -= key.size > 0;
    while (key.size > 0 && key.data[key.size - 1] != '/') {
        key.size--;
    }
    return key;
}

static int compare_keys(const void *a, const void *b)
{
    return span_compare((*(const struct undo_record *const *)a)->key,
                        (*(const struct undo_record *const *)b)->key);
}

void undo_sort_by_key(struct undo_plan *plan)
{
    if (plan->count > 0) {
        qsort(plan->records, plan->count, sizeof(struct undo_record *), compare_keys);
    }
}

bool undo_is_marker(const struct undo_record *record)
{
    return record->role == UNDO_KEY && key_is_directory(record->key);
}

bool undo_is_as_left(const struct undo_record *record)
{
    if (!record->current.exists) {
        return record->log.is_deleted;
    }
    if (!record->log.is_outside) {
        return !record->log.is_deleted &&
               (record->current.meta.version & ~NAME_VERSION) == record->log.own_version;
    }
    /* All keys of a transaction have its time. After an exchange, the key is not deleted. */
    return record->current.meta.time_us == record->log.own_us ||
           record->current.meta.time_us == hlc_to_us(record->log.own_until);
}

/* --- Attributes */

static uint32_t flags_of(const struct cairn_attributes *attributes)
{
    return attributes->mask & CAIRN_ATTR_FLAGS ? attributes->flags : 0;
}

static uint64_t expiry_of(const struct cairn_attributes *attributes)
{
    return attributes->mask & CAIRN_ATTR_EXPIRES ? attributes->expires_at_us : 0;
}

uint64_t undo_mtime_us(const struct cairn_meta *meta)
{
    uint64_t us =
        meta->attributes.mask & CAIRN_ATTR_MTIME ? meta->attributes.mtime_us : meta->time_us;
    return file_time_unmark(us);
}

uint32_t undo_number(const struct cairn_meta *meta)
{
    struct attributes attributes = attributes_of_caller(&meta->attributes);
    return (uint32_t)internal_xattrs_of(&attributes).number;
}

bool undo_has_bare_number(const struct undo_record *record)
{
    const struct undo_record *list = record->current.target;
    return list && list->role == UNDO_XATTRS && undo_is_gone(list) && !list->is_hidden &&
           !undo_is_detached(list);
}

/* Nodes refuse a user's put over a hard link that gives an owner and no mode. */
bool undo_removes_rights(const struct undo_record *record, const struct cairn_meta *past)
{
    uint32_t old = past->attributes.mask;
    return record->current.exists && record->role != UNDO_XATTRS &&
           (record->current.meta.attributes.mask & ~old & (CAIRN_ATTR_MODE | OWNER)) &&
           !(undo_is_link(&record->current.meta) && (old & OWNER) && !(old & CAIRN_ATTR_MODE));
}

/* An ordinary put cannot remove a mode, an owner or flags. If the old record lacks one that the
 * current record has, the put gives a neutral value. The owner stays, unless it is an inode's
 * number. */
static void replace_leftovers(const struct undo_record *record, const struct cairn_meta *past,
                              struct cairn_attributes *to)
{
    const struct cairn_attributes *current = &record->current.meta.attributes;
    uint32_t rights = undo_removes_rights(record, past) ? 0 : CAIRN_ATTR_MODE | OWNER;
    uint32_t left = current->mask & ~to->mask & (rights | CAIRN_ATTR_FLAGS);
    const struct cairn_attributes *owner = current;
    if (undo_is_link(&record->current.meta) && record->current.target) {
        owner = &record->current.target->current.meta.attributes;
    }
    if (left & CAIRN_ATTR_MODE) {
        to->mode = undo_is_marker(record) ? UNDO_DIRECTORY_MODE : UNDO_FILE_MODE;
    }
    to->uid = left & CAIRN_ATTR_UID ? owner->uid : to->uid;
    to->gid = left & CAIRN_ATTR_GID ? owner->gid : to->gid;
    to->flags = left & CAIRN_ATTR_FLAGS ? 0 : to->flags;
    to->mask |= left;
}

struct cairn_attributes undo_attributes(const struct undo_record *record,
                                        const struct cairn_meta *past)
{
    struct cairn_attributes to = past->attributes;
    to.form = 0;
    if (record->role == UNDO_XATTRS) { /* tickets allow nothing else */
        return (struct cairn_attributes){ .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY };
    }
    if (!undo_is_link(past)) {
        to.mask |= CAIRN_ATTR_MTIME;
        to.mtime_us = undo_mtime_us(past);
    }
    if (record->current.exists) {
        replace_leftovers(record, past, &to);
    }
    if (record->plan->keeps_number) {
        to.flags = (flags_of(&to) & CAIRN_FLAG_DIRECTORY) | undo_number(&record->current.meta);
        to.mask |= CAIRN_ATTR_FLAGS;
    }
    return to;
}

/* Of the flags, only the directory bit and the attribute list say something about the file. */
static bool flags_differ(const struct undo_record *record, const struct cairn_meta *past)
{
    uint32_t changed = flags_of(&past->attributes) ^ flags_of(&record->current.meta.attributes);
    uint32_t old = undo_number(past);
    return (changed & CAIRN_FLAG_DIRECTORY) || (old != undo_number(&record->current.meta) &&
                                                !(old == 0 && undo_has_bare_number(record)));
}

bool undo_attributes_differ(const struct undo_record *record, const struct cairn_meta *past,
                            bool with_times)
{
    CHECK(record->current.exists);
    const struct cairn_attributes wanted = undo_attributes(record, past);
    const struct cairn_attributes *current = &record->current.meta.attributes;
    const struct cairn_attributes *old = &past->attributes;
    /* A plain key that was written again with the same value is as it was. */
    bool is_file = (old->mask & (CAIRN_ATTR_MODE | OWNER)) || flags_of(old) != 0 ||
                   ((old->mask | current->mask) & CAIRN_ATTR_MTIME);
    bool has_time = with_times && is_file && (wanted.mask & CAIRN_ATTR_MTIME);
    return undo_removes_rights(record, past) ||
           (wanted.mask & ~current->mask & (CAIRN_ATTR_MODE | OWNER)) ||
           ((wanted.mask & CAIRN_ATTR_MODE) && wanted.mode != current->mode) ||
           ((wanted.mask & CAIRN_ATTR_UID) && wanted.uid != current->uid) ||
           ((wanted.mask & CAIRN_ATTR_GID) && wanted.gid != current->gid) ||
           (record->role != UNDO_XATTRS && flags_differ(record, past)) ||
           expiry_of(&wanted) != expiry_of(current) ||
           (has_time && wanted.mtime_us != undo_mtime_us(&record->current.meta));
}
