/* See mount_table.h. Searches are linear, which M2 bounds. */
#include "request/mounts/mount_table.h"

#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/limits.h"

struct entry {
    uint64_t id;
    uint64_t place;      /* a hash of the host and the mount point */
    int64_t heard_ms;    /* monotonic; negative if that was before this host started */
    int64_t started_ms;  /* likewise */
    MountRecord *record; /* one allocation with its ids and texts */
};

struct mount_owner {
    struct mount_owner *next;
    char user[LIMIT_NAME_BYTES + 1];
    struct entry *entries;
    size_t count, capacity;
};

static void free_owner(struct mount_owner **link)
{
    struct mount_owner *owner = *link;
    *link = owner->next;
    for (size_t i = 0; i < owner->count; i++) {
        mem_free(owner->entries[i].record);
    }
    mem_free(owner->entries);
    mem_free(owner);
}

void mount_table_fini(struct mount_table *table)
{
    while (table->owners) {
        free_owner(&table->owners);
    }
}

/* Returns the entry's record, with its present age. */
static MountRecord *record_at(const struct entry *entry, uint64_t now_us)
{
    int64_t age_ms = (int64_t)(now_us / 1000) - entry->heard_ms;
    entry->record->age_ms = age_ms < MOUNT_TABLE_KEEP_MS ? (uint32_t)age_ms : MOUNT_TABLE_KEEP_MS;
    return entry->record;
}

static bool is_reporting(const MountRecord *record)
{
    return !record->is_dropped && !record->has_ended && !mount_record_is_silent(record);
}

static struct entry *find_entry(const struct mount_owner *owner, uint64_t id)
{
    for (size_t i = 0; i < owner->count; i++) {
        if (owner->entries[i].id == id) {
            return &owner->entries[i];
        }
    }
    return NULL;
}

/* --- Merging */

static bool is_valid(const MountRecord *record)
{
    return record->id != 0 && record->uptime_ms <= INT64_MAX / 2 &&
           record->n_unfinished <= MOUNT_UNFINISHED_MAX &&
           strlen(record->user) <= LIMIT_NAME_BYTES &&
           strlen(record->host) <= MOUNT_TEXT_BYTES_MAX &&
           strlen(record->mount_point) <= MOUNT_TEXT_BYTES_MAX &&
           strlen(record->rescue_directory) <= MOUNT_TEXT_BYTES_MAX;
}

/* Finds or adds the user. Returns NULL if out of memory. */
static struct mount_owner *owner_of(struct mount_table *table, const char *user,
                                    struct mem_gate *gate)
{
    struct mount_owner **link = &table->owners;
    while (*link && strcmp((*link)->user, user) != 0) {
        link = &(*link)->next;
    }
    if (!*link) {
        *link = MEM_TRY_NEW(gate, struct mount_owner);
        if (*link) {
            memcpy((*link)->user, user, strlen(user) + 1);
        }
    }
    return *link;
}

static bool is_evicted_before(const MountRecord *a, const MountRecord *b)
{
    return a->is_dropped != b->is_dropped ? a->is_dropped : a->age_ms > b->age_ms;
}

/* M2. The victim must matter less than the new record, or two nodes would trade them for ever. */
static struct entry *find_victim(const struct mount_owner *owner, const MountRecord *record,
                                 uint64_t now_us)
{
    struct entry *victim = NULL;
    for (size_t i = 0; i < owner->count; i++) {
        const MountRecord *other = record_at(&owner->entries[i], now_us);
        if (!is_reporting(other) && is_evicted_before(other, victim ? victim->record : record)) {
            victim = &owner->entries[i];
        }
    }
    return victim;
}

/* Returns NULL if out of memory. */
static struct entry *append_entry(struct mount_owner *owner, struct mem_gate *gate)
{
    CHECK(owner->count < MOUNT_TABLE_USER_RECORDS);
    if (owner->count == owner->capacity) {
        size_t capacity = owner->capacity ? 2 * owner->capacity : 4;
        struct entry *entries = mem_try_realloc(gate, owner->entries, capacity * sizeof *entries);
        if (!entries) {
            return NULL;
        }
        owner->entries = entries;
        owner->capacity = capacity;
    }
    owner->entries[owner->count] = (struct entry){ 0 };
    return &owner->entries[owner->count++];
}

/* Replaces `entry`, or appends one if that is NULL. */
static int put_entry(struct mount_owner *owner, struct entry *entry, const MountRecord *record,
                     int64_t heard_ms, struct mem_gate *gate)
{
    size_t host = strlen(record->host) + 1, point = strlen(record->mount_point) + 1;
    size_t rescue = strlen(record->rescue_directory) + 1;
    size_t ids = record->n_unfinished * sizeof *record->unfinished;
    MountRecord *copy = mem_try_alloc(gate, sizeof *copy + ids + host + point + rescue);
    entry = copy && !entry ? append_entry(owner, gate) : entry;
    if (!copy || !entry) {
        mem_free(copy);
        return ERR_NO_MEMORY;
    }
    *copy = *record;
    copy->base = (ProtobufCMessage){ .descriptor = record->base.descriptor }; /* no unknown field */
    copy->user = owner->user;
    copy->unfinished = ids > 0 ? memcpy(copy + 1, record->unfinished, ids) : NULL;
    copy->host = memcpy((char *)(copy + 1) + ids, record->host, host);
    copy->mount_point = memcpy(copy->host + host, record->mount_point, point);
    copy->rescue_directory = memcpy(copy->mount_point + point, record->rescue_directory, rescue);
    mem_free(entry->record);
    *entry = (struct entry){ .id = copy->id,
                             .place = hash_bytes(copy->host, host + point),
                             .heard_ms = heard_ms,
                             .started_ms = heard_ms - (int64_t)copy->uptime_ms,
                             .record = copy };
    return 0;
}

int mount_table_merge(struct mount_table *table, const MountRecord *record, uint64_t now_us,
                      struct mem_gate *gate)
{
    if (!is_valid(record)) {
        return ERR_BAD_REQUEST;
    }
    struct mount_owner *owner = owner_of(table, record->user, gate);
    if (!owner) {
        return ERR_NO_MEMORY;
    }
    int64_t heard_ms = (int64_t)(now_us / 1000) - record->age_ms;
    struct entry *entry = find_entry(owner, record->id);
    if (entry && !mount_record_is_newer(record, entry->record)) {
        /* A node that was paused has read the report late. Another node knows its true time. */
        if (record->sequence == entry->record->sequence && heard_ms < entry->heard_ms) {
            entry->started_ms -= entry->heard_ms - heard_ms;
            entry->heard_ms = heard_ms;
        }
        return 0;
    }
    if (!entry && owner->count == MOUNT_TABLE_USER_RECORDS) {
        entry = find_victim(owner, record, now_us);
        if (!entry) {
            return ERR_LIMIT;
        }
    }
    return put_entry(owner, entry, record, heard_ms, gate);
}

/* --- Reading and dropping */

static bool is_selected(const struct mount_owner *owner, const char *user)
{
    return !user || strcmp(owner->user, user) == 0;
}

bool mount_table_forget(struct mount_table *table, const char *user, uint64_t id)
{
    bool is_found = false;
    for (const struct mount_owner *owner = table->owners; owner; owner = owner->next) {
        struct entry *entry = is_selected(owner, user) ? find_entry(owner, id) : NULL;
        if (entry && !entry->record->is_dropped) {
            entry->record->is_dropped = is_found = true;
        }
    }
    return is_found;
}

bool mount_table_visit(struct mount_table *table, const char *user, uint64_t now_us,
                       bool (*visit)(void *arg, MountRecord *record), void *arg)
{
    for (const struct mount_owner *owner = table->owners; owner; owner = owner->next) {
        size_t count = is_selected(owner, user) ? owner->count : 0;
        for (size_t i = 0; i < count; i++) {
            if (!visit(arg, record_at(&owner->entries[i], now_us))) {
                return false;
            }
        }
    }
    return true;
}

/* Containers can have the same host name and mount point, so a mount that ran at the same time is
 * no successor. Neither is one that would not count the rescued files. */
static bool is_remounted(const struct mount_owner *owner, const struct entry *old)
{
    for (size_t i = 0; i < owner->count; i++) {
        const struct entry *other = &owner->entries[i];
        if (other->place == old->place && other->started_ms > old->heard_ms &&
            (old->record->rescued_files == 0 ||
             strcmp(old->record->rescue_directory, other->record->rescue_directory) == 0)) {
            return true;
        }
    }
    return false;
}

static void tend_owner(struct mount_owner *owner, uint64_t now_us, struct mount_counts *counts)
{
    for (size_t i = owner->count; i-- > 0;) {
        MountRecord *record = record_at(&owner->entries[i], now_us);
        if (record->age_ms >= MOUNT_TABLE_KEEP_MS) {
            owner->entries[i] = owner->entries[--owner->count];
            mem_free(record);
            continue;
        }
        if (!record->is_dropped && !is_reporting(record)) {
            record->is_dropped = is_remounted(owner, &owner->entries[i]);
        }
        if (!record->is_dropped) {
            counts->unstored += record->unstored_files > 0;
            counts->rescued += record->rescued_files > 0;
            counts->silent += mount_record_is_silent(record);
            counts->stopped += record->is_stopped && is_reporting(record);
            counts->fencing += record->fenced_holders > 0 && is_reporting(record);
        }
    }
}

struct mount_counts mount_table_tend(struct mount_table *table, uint64_t now_us)
{
    struct mount_counts counts = { 0 };
    for (struct mount_owner **link = &table->owners; *link;) {
        tend_owner(*link, now_us, &counts);
        if ((*link)->count == 0) {
            free_owner(link);
        } else {
            link = &(*link)->next;
        }
    }
    return counts;
}
