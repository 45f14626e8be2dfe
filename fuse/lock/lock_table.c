/* The locks of one file.
 *
 * An owner has at most one kind of lock on a byte, so a new lock cuts its old ones. Adjacent locks of
 * one kind are joined, or a program that locks record after record would fill the table.
 *
 * Each lock is a line of text: "flock|fcntl read|write FIRST LAST PID SESSION OWNER". */
#include "lock_table.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"

enum { LINE_MAX_BYTES = 128 };

static bool is_same_owner(const struct lock *a, const struct lock *b)
{
    return a->session == b->session && a->owner == b->owner && a->is_flock == b->is_flock;
}

static void add(struct lock_table *table, const struct lock *lock)
{
    if (table->count == table->capacity) {
        table->capacity = table->capacity > 0 ? table->capacity * 2 : 4;
        table->locks = mem_realloc(table->locks, table->capacity * sizeof *table->locks);
    }
    table->locks[table->count++] = *lock;
}

void lock_table_fini(struct lock_table *table)
{
    free(table->locks);
    *table = (struct lock_table){ 0 };
}

void lock_table_copy(struct lock_table *to, const struct lock_table *from)
{
    to->count = 0;
    for (size_t i = 0; i < from->count; i++) {
        add(to, &from->locks[i]);
    }
}

/* --- Text */

static bool parse_line(const char *line, struct lock *out)
{
    char family[8], kind[8];
    int fields =
        sscanf(line, "%7s %7s %" SCNu64 " %" SCNu64 " %" SCNd32 " %" SCNx64 " %" SCNx64, family,
               kind, &out->first, &out->last, &out->pid, &out->session, &out->owner);
    out->is_flock = fields == 7 && strcmp(family, "flock") == 0;
    out->is_write = fields == 7 && strcmp(kind, "write") == 0;
    return fields == 7 && out->first <= out->last;
}

bool lock_table_parse(struct lock_table *table, const char *text, size_t size)
{
    table->count = 0;
    for (size_t done = 0; done < size;) {
        char line[LINE_MAX_BYTES] = "";
        const char *end = memchr(text + done, '\n', size - done);
        size_t line_size = end != NULL ? (size_t)(end - text) - done : sizeof line;
        struct lock lock = { 0 };
        if (line_size >= sizeof line || !parse_line(memcpy(line, text + done, line_size), &lock)) {
            table->count = 0;
            return false;
        }
        add(table, &lock);
        done += line_size + 1;
    }
    return true;
}

char *lock_table_print(const struct lock_table *table, size_t *size)
{
    char *text = mem_alloc(table->count * LINE_MAX_BYTES + 1);
    *size = 0;
    for (size_t i = 0; i < table->count; i++) {
        const struct lock *lock = &table->locks[i];
        *size +=
            (size_t)snprintf(text + *size, LINE_MAX_BYTES,
                             "%s %s %" PRIu64 " %" PRIu64 " %" PRId32 " %" PRIx64 " %" PRIx64 "\n",
                             lock->is_flock ? "flock" : "fcntl", lock->is_write ? "write" : "read",
                             lock->first, lock->last, lock->pid, lock->session, lock->owner);
    }
    return text;
}

/* --- Locking */

const struct lock *lock_table_find(const struct lock_table *table, const struct lock *wanted)
{
    for (size_t i = 0; i < table->count; i++) {
        const struct lock *lock = &table->locks[i];
        if (lock->is_flock == wanted->is_flock && (lock->is_write || wanted->is_write) &&
            lock->first <= wanted->last && wanted->first <= lock->last &&
            !is_same_owner(lock, wanted)) {
            return lock;
        }
    }
    return NULL;
}

static void remove_at(struct lock_table *table, size_t at)
{
    table->locks[at] = table->locks[--table->count];
}

/* Removes the range from the owner's locks. */
static void cut(struct lock_table *table, const struct lock *range)
{
    for (size_t i = table->count; i-- > 0;) {
        struct lock lock = table->locks[i];
        if (!is_same_owner(&lock, range) || lock.first > range->last || range->first > lock.last) {
            continue;
        }
        remove_at(table, i);
        struct lock before = lock, behind = lock;
        if (lock.first < range->first) {
            before.last = range->first - 1;
            add(table, &before);
        }
        if (lock.last > range->last) {
            behind.first = range->last + 1;
            add(table, &behind);
        }
    }
}

/* Moves adjacent locks of the same kind into *lock. */
static void join(struct lock_table *table, struct lock *lock)
{
    for (size_t i = table->count; i-- > 0;) {
        const struct lock *other = &table->locks[i];
        bool is_before = lock->first > 0 && other->last == lock->first - 1;
        bool is_behind = lock->last < UINT64_MAX && other->first == lock->last + 1;
        if (is_same_owner(other, lock) && other->is_write == lock->is_write &&
            (is_before || is_behind)) {
            lock->first = is_before ? other->first : lock->first;
            lock->last = is_behind ? other->last : lock->last;
            remove_at(table, i);
        }
    }
}

/* Whether the request would change nothing. */
static bool is_set(const struct lock_table *table, const struct lock *lock, bool is_unlock)
{
    for (size_t i = 0; i < table->count; i++) {
        const struct lock *own = &table->locks[i];
        if (!is_same_owner(own, lock)) {
            continue;
        }
        if (is_unlock && own->first <= lock->last && lock->first <= own->last) {
            return false;
        }
        if (!is_unlock && own->is_write == lock->is_write && own->first <= lock->first &&
            own->last >= lock->last) {
            return true;
        }
    }
    return is_unlock;
}

bool lock_table_set(struct lock_table *table, const struct lock *lock, bool is_unlock)
{
    if (is_set(table, lock, is_unlock)) {
        return false;
    }
    struct lock joined = *lock;
    cut(table, lock);
    if (!is_unlock) {
        join(table, &joined);
        add(table, &joined);
    }
    return true;
}

void lock_table_drop(struct lock_table *table, uint64_t session, uint64_t owner)
{
    for (size_t i = table->count; i-- > 0;) {
        if (table->locks[i].session == session && (owner == 0 || table->locks[i].owner == owner)) {
            remove_at(table, i);
        }
    }
}

size_t lock_table_count(const struct lock_table *table, uint64_t session, uint64_t owner)
{
    size_t count = 0;
    for (size_t i = 0; i < table->count; i++) {
        const struct lock *lock = &table->locks[i];
        count += lock->session == session && (owner == 0 || lock->owner == owner);
    }
    return count;
}
