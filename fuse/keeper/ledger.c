/* The shared memory has a head, and then records without gaps. A record keeps its place and its
 * capacity for ever, and a free one is used again for a body of about the same size. The indexes and
 * the lists of free records are private, and each worker rebuilds them.
 *
 * The worker can die between any two stores. worker_barrier keeps the compiler from reordering them.
 *
 * Invariants:
 * L1. `used_units` covers a record only after its capacity is set.
 * L2. A record is complete before the single store that gives it its kind.
 * L3. A record is freed only after its replacement counts. Of two with one key, the later one wins.
 * L4. A ledger that lacks a record says so. A record that finds no room goes to the heap, so the
 *     present worker carries on. A checksum reveals one that a stray write has hit.
 * L5. The last part of the memory is kept for requests, which the keeper needs to end the mount. */
#include "ledger.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/hashtab.h"
#include "base/mem.h"
#include "fuse/sys/host.h"
#include "fuse/sys/worker.h"

enum { UNIT_BYTES = 32, UNITS_MAX = 64, RESERVED_PART = 16 };

struct record {
    uint8_t kind, units;
    uint16_t size;
    uint32_t checksum;
    uint64_t key;
    union {
        uint64_t serial;
        struct record *next_free;
    };
    char body[];
};

_Static_assert(sizeof(struct record) + LEDGER_BODY_BYTES_MAX <= (size_t)UNITS_MAX * UNIT_BYTES,
               "the largest body fits");

struct head {
    struct ledger_totals totals;
    uint32_t used_units;
    bool is_full, is_damaged;
    _Alignas(uint64_t) char units[][UNIT_BYTES];
};

struct ledger {
    struct head *head;
    size_t unit_count;
    uint64_t last_serial, last_key;
    struct hashtab indexes[LEDGER_KINDS];
    struct record *free[UNITS_MAX + 1]; /* by capacity */
    struct record *inbox;               /* or NULL */
    struct arena overflow;              /* L4 */
};

/* --- Records */

static size_t units_for(size_t size)
{
    return (sizeof(struct record) + size + UNIT_BYTES - 1) / UNIT_BYTES;
}

static uint32_t checksum_of(const struct record *record, enum ledger_kind kind)
{
    return (uint32_t)(hash_bytes(record->body, record->size) + hash_u64(record->key) + kind);
}

static struct record *append(struct ledger *ledger, enum ledger_kind kind, size_t units)
{
    struct head *head = ledger->head;
    size_t reserved = kind == LEDGER_REQUEST ? 0 : ledger->unit_count / RESERVED_PART; /* L5 */
    bool fits = head->used_units + units + reserved <= ledger->unit_count;
    if (!fits && !head->is_full) { /* L4 */
        head->is_full = true;
        host_log(LOG_WARNING, "the ledger is full, so this mount will not recover from a crash");
    }
    struct record *record =
        fits ? head->units[head->used_units] : arena_alloc(&ledger->overflow, units * UNIT_BYTES);
    *record = (struct record){ .units = (uint8_t)units };
    worker_barrier(); /* L1 */
    head->used_units += fits ? units : 0;
    return record;
}

static struct record *begin_record(struct ledger *ledger, enum ledger_kind kind, uint64_t key,
                                   size_t size)
{
    CHECK(size <= LEDGER_BODY_BYTES_MAX);
    struct record *record = ledger->free[units_for(size)];
    if (record != NULL) {
        ledger->free[record->units] = record->next_free;
    } else {
        record = append(ledger, kind, units_for(size));
    }
    CHECK(record->kind == LEDGER_FREE);
    record->size = (uint16_t)size;
    record->key = key;
    record->serial = ++ledger->last_serial;
    return record;
}

static void set_kind(struct record *record, enum ledger_kind kind)
{
    worker_barrier(); /* L2 */
    record->kind = (uint8_t)kind;
    worker_barrier();
}

static void list_as_free(struct ledger *ledger, struct record *record)
{
    record->next_free = ledger->free[record->units];
    ledger->free[record->units] = record;
}

/* Accepts NULL. */
static void free_record(struct ledger *ledger, struct record *record)
{
    if (record != NULL) {
        set_kind(record, LEDGER_FREE);
        list_as_free(ledger, record);
    }
}

/* --- Opening */

static bool is_intact(const struct record *record)
{
    return record->kind < LEDGER_KINDS && units_for(record->size) == record->units &&
           (record->kind == LEDGER_REQUEST ||
            record->checksum == checksum_of(record, record->kind));
}

static void index_record(struct ledger *ledger, struct record *record)
{
    struct hashtab *index = &ledger->indexes[record->kind];
    if (record->serial > ledger->last_serial) {
        ledger->last_serial = record->serial;
    }
    struct record *other = hashtab_put(index, record->key, record);
    if (other != NULL && other->serial > record->serial) { /* L3 */
        other = hashtab_put(index, other->key, other);
    }
    free_record(ledger, other);
}

struct ledger *ledger_open(void *memory, size_t size)
{
    CHECK(size > sizeof(struct head));
    struct ledger *ledger = MEM_NEW(struct ledger);
    struct head *head = ledger->head = memory;
    ledger->unit_count = (size - sizeof *head) / UNIT_BYTES;
    size_t at = 0;
    while (at < head->used_units && at < ledger->unit_count) {
        struct record *record = (struct record *)head->units[at];
        if (record->units == 0 || record->units > UNITS_MAX ||
            at + record->units > ledger->unit_count) {
            break;
        }
        if (record->kind == LEDGER_FREE) {
            list_as_free(ledger, record);
        } else if (is_intact(record)) {
            index_record(ledger, record);
        } else {
            head->is_damaged = true;
        }
        at += record->units;
    }
    head->is_damaged |= at != head->used_units;
    ledger->inbox = hashtab_take(&ledger->indexes[LEDGER_REQUEST], 0);
    return ledger;
}

void ledger_close(struct ledger *ledger)
{
    for (int kind = 0; kind < LEDGER_KINDS; kind++) {
        hashtab_fini(&ledger->indexes[kind]);
    }
    arena_fini(&ledger->overflow);
    mem_free(ledger);
}

const char *ledger_flaw(const struct ledger *ledger)
{
    return ledger->head->is_damaged ? "the ledger is damaged"
           : ledger->head->is_full  ? "the ledger is full"
                                    : NULL;
}

size_t ledger_used_bytes(const struct ledger *ledger)
{
    return sizeof *ledger->head + (size_t)ledger->head->used_units * UNIT_BYTES;
}

struct ledger_totals *ledger_totals(struct ledger *ledger)
{
    return &ledger->head->totals;
}

uint64_t ledger_first_number(const struct ledger *ledger)
{
    return ledger->head->totals.recoveries << LEDGER_WORKER_SHIFT;
}

_Atomic pid_t *ledger_event_child(struct ledger *ledger)
{
    struct ledger_totals *totals = ledger != NULL ? ledger_totals(ledger) : NULL;
    return totals != NULL ? &totals->event_children[totals->recoveries % LEDGER_EVENT_CHILDREN]
                          : NULL;
}

uint64_t ledger_draw_key(struct ledger *ledger)
{
    return ledger != NULL ? ledger_first_number(ledger) + ++ledger->last_key : 0;
}

/* --- Using */

void ledger_put(struct ledger *ledger, enum ledger_kind kind, uint64_t key, const void *body,
                size_t size)
{
    if (ledger == NULL) {
        return;
    }
    struct record *record = begin_record(ledger, kind, key, size);
    memcpy(record->body, body, size);
    record->checksum = checksum_of(record, kind);
    set_kind(record, kind);
    free_record(ledger, hashtab_put(&ledger->indexes[kind], key, record)); /* L3 */
}

void ledger_drop(struct ledger *ledger, enum ledger_kind kind, uint64_t key)
{
    if (ledger != NULL) {
        free_record(ledger, hashtab_take(&ledger->indexes[kind], key));
    }
}

void *ledger_find(const struct ledger *ledger, enum ledger_kind kind, uint64_t key)
{
    struct record *record = hashtab_find(&ledger->indexes[kind], key);
    return record != NULL ? record->body : NULL;
}

size_t ledger_count(const struct ledger *ledger, enum ledger_kind kind)
{
    return ledger->indexes[kind].count;
}

struct listed {
    uint64_t serial, key;
};

static int compare_listed(const void *a, const void *b)
{
    const struct listed *left = a, *right = b;
    return (left->serial > right->serial) - (left->serial < right->serial);
}

void ledger_visit(struct ledger *ledger, enum ledger_kind kind, ledger_visitor visit, void *arg)
{
    size_t count = ledger_count(ledger, kind), position = 0;
    struct listed *list = mem_alloc((count + 1) * sizeof *list);
    for (size_t i = 0; i < count; i++) {
        const struct record *record = hashtab_next(&ledger->indexes[kind], &position, &list[i].key);
        list[i].serial = record->serial;
    }
    qsort(list, count, sizeof *list, compare_listed);
    for (size_t i = 0; i < count; i++) {
        const void *body = ledger_find(ledger, kind, list[i].key);
        if (body != NULL) {
            visit(arg, list[i].key, body);
        }
    }
    mem_free(list);
}

void *ledger_inbox(struct ledger *ledger)
{
    if (ledger->inbox == NULL) {
        ledger->inbox = begin_record(ledger, LEDGER_REQUEST, 0, LEDGER_INBOX_BYTES);
        memset(ledger->inbox->body, 0, LEDGER_INBOX_BYTES);
        set_kind(ledger->inbox, LEDGER_REQUEST);
    }
    return ledger->inbox->body;
}

void ledger_keep_inbox(struct ledger *ledger, uint64_t key)
{
    CHECK(key != 0 && ledger->inbox != NULL);
    ledger->inbox->key = key;
    free_record(ledger, hashtab_put(&ledger->indexes[LEDGER_REQUEST], key, ledger->inbox));
    ledger->inbox = NULL;
}
