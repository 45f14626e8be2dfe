/* Optimistic transactions (struct cairn_txn in cairn.h), built on the blocking calls. The object
 * records what was read and buffers the writes. Its commit is one cairn_transact that also checks
 * the version of every key that was read.
 *
 * A program calls cairn_txn_begin, then cairn_txn_get and cairn_txn_write, and finally
 * cairn_txn_commit or cairn_txn_abandon; both free the object. Keys and values are copied, and each
 * get returns a copy that the caller frees with cairn_result_free. No lock is taken before the
 * commit. If a key that was read has changed by then, the commit returns CAIRN_ABORTED and applies
 * nothing, and the program starts again with a new object. */
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/hashtab.h"
#include "base/mem.h"
#include "client/client_private.h"
#include "client/core_private.h"
#include "client/write_fence.h"

/* What the transaction knows of a key. */
struct entry {
    struct entry *next; /* the next entry with the same hash */
    bool is_read, is_written;
    struct cairn_result read;   /* as the cluster returned it; the entry owns the value */
    struct cairn_request write; /* the buffered write; the entry owns the value */
    size_t key_size;
    uint8_t key[];
};

struct cairn_txn {
    struct cairn *cairn;
    struct hashtab by_hash;
    struct entry **entries; /* in order of first use */
    size_t count, capacity;
};

int cairn_txn_begin(struct cairn *cairn, struct cairn_txn **out)
{
    *out = MEM_TRY_NEW(NULL, struct cairn_txn);
    if (!*out) {
        return CAIRN_NO_MEMORY;
    }
    (*out)->cairn = cairn;
    return 0;
}

void cairn_txn_abandon(struct cairn_txn *txn)
{
    for (size_t i = 0; i < txn->count; i++) {
        cairn_result_free(&txn->entries[i]->read);
        mem_free((void *)(uintptr_t)txn->entries[i]->write.value);
        mem_free(txn->entries[i]);
    }
    mem_free(txn->entries);
    hashtab_fini(&txn->by_hash);
    mem_free(txn);
}

/* Returns the key's entry, creating it if needed, or NULL if out of memory. */
static struct entry *find(struct cairn_txn *txn, const void *key, size_t key_size)
{
    uint64_t hash = hash_bytes(key, key_size);
    struct entry *first = hashtab_find(&txn->by_hash, hash);
    for (struct entry *entry = first; entry; entry = entry->next) {
        if (entry->key_size == key_size && memcmp(entry->key, key, key_size) == 0) {
            return entry;
        }
    }
    struct entry *made = mem_try_zalloc(NULL, sizeof *made + key_size);
    size_t capacity =
        mem_try_grow(NULL, &txn->entries, txn->capacity, txn->count + 1, sizeof(struct entry *));
    txn->capacity = capacity ? capacity : txn->capacity;
    if (!made || !capacity || !hashtab_try_reserve(&txn->by_hash, NULL)) {
        mem_free(made);
        return NULL;
    }
    memcpy(made->key, key, key_size);
    made->key_size = key_size;
    made->next = first;
    hashtab_put(&txn->by_hash, hash, made);
    txn->entries[txn->count++] = made;
    return made;
}

static int check_key(size_t key_size)
{
    return key_size == 0                    ? CAIRN_KEY_EMPTY
           : key_size > CAIRN_KEY_BYTES_MAX ? CAIRN_KEY_TOO_LONG
                                            : 0;
}

/* Copies `from` into *result, with a copy of the value that the caller owns. Returns the status. */
static int give(struct cairn_result *result, const struct cairn_result *from, const void *value,
                size_t value_size)
{
    *result = *from;
    result->value = NULL;
    if (result->status != 0) {
        return result->status;
    }
    uint8_t *copy = mem_try_alloc(NULL, value_size + 1);
    if (!copy) {
        *result = (struct cairn_result){ .status = CAIRN_NO_MEMORY };
        return result->status;
    }
    if (value_size > 0) {
        memcpy(copy, value, value_size);
    }
    result->value = copy;
    result->value_size = value_size;
    return 0;
}

int cairn_txn_get(struct cairn_txn *txn, const void *key, size_t key_size,
                  struct cairn_result *result)
{
    int status = check_key(key_size);
    struct entry *entry = status ? NULL : find(txn, key, key_size);
    *result = (struct cairn_result){ .status = status ? status : CAIRN_NO_MEMORY };
    if (!entry) {
        return result->status;
    }
    if (entry->is_written) {
        const struct cairn_request *write = &entry->write;
        struct cairn_result own = { .status = write->verb == CAIRN_PUT ? 0 : CAIRN_NOT_FOUND };
        own.meta.size = write->value_size;
        own.meta.attributes = write->attributes;
        return give(result, &own, write->value, write->value_size);
    }
    if (!entry->is_read) {
        struct cairn_request get = { .verb = CAIRN_GET, .key = key, .key_size = key_size };
        status = cairn_call(txn->cairn, &get, &entry->read);
        if (status != 0 && status != CAIRN_NOT_FOUND) {
            *result = entry->read;
            entry->read = (struct cairn_result){ 0 };
            return status;
        }
        entry->is_read = true;
    }
    return give(result, &entry->read, entry->read.value, entry->read.value_size);
}

static bool expects_value(const struct cairn_request *write, const void *value, size_t size)
{
    return write->replaced &&
           span_equal(span_of(write->replaced->value, write->replaced->value_size),
                      span_of(value, size));
}

/* Returns whether the condition of `later` needs no check of its own: it repeats that of `earlier`,
 * or it describes the key as cairn_txn_get shows it after `earlier`. */
static bool is_implied(const struct cairn_request *earlier, const struct cairn_request *later)
{
    bool exists = earlier->verb == CAIRN_PUT;
    bool is_same_kind = later->condition == earlier->condition;
    switch (later->condition) {
    case CAIRN_ALWAYS:
        return true;
    case CAIRN_IF_ABSENT:
        return is_same_kind || !exists;
    case CAIRN_IF_PRESENT:
        return is_same_kind || exists || earlier->condition == CAIRN_IF_VERSION;
    case CAIRN_IF_VERSION:
        return (is_same_kind && later->version == earlier->version) ||
               (exists && later->version == 0);
    case CAIRN_IF_VALUE:
        return (is_same_kind && later->replaced == earlier->replaced) ||
               (exists && expects_value(later, earlier->value, earlier->value_size));
    default:
        return false;
    }
}

/* Makes `later` carry the condition and the fence of the write that it replaces. Returns false if
 * one request cannot express what both require. */
static bool merge_writes(const struct cairn_request *earlier, struct cairn_request *later)
{
    uint64_t fence = write_fence_of(later) ? write_fence_of(later) : write_fence_of(earlier);
    bool is_stricter =
        earlier->condition == CAIRN_ALWAYS ||
        (earlier->condition == CAIRN_IF_PRESENT && later->condition == CAIRN_IF_VERSION);
    if (is_implied(earlier, later)) {
        later->condition = earlier->condition;
        later->version = earlier->version;
        later->replaced = earlier->condition == CAIRN_IF_VALUE ? earlier->replaced : NULL;
    } else if (!is_stricter) {
        return false;
    }
    if (later->condition == CAIRN_IF_VALUE) {
        return fence == 0; /* `replaced` occupies the union */
    }
    later->consistency = CAIRN_LINEARIZABLE;
    later->fence = fence;
    return true;
}

int cairn_txn_write(struct cairn_txn *txn, const struct cairn_request *request)
{
    int status = check_key(request->key_size);
    if (status == 0 && ((request->verb != CAIRN_PUT && request->verb != CAIRN_DELETE) ||
                        request->condition == CAIRN_IF_ID || request->ancestor_count > 0)) {
        status = CAIRN_USAGE;
    }
    if (status != 0) {
        return status;
    }
    struct entry *entry = find(txn, request->key, request->key_size);
    struct cairn_request write = *request;
    if (entry && entry->is_written && !merge_writes(&entry->write, &write)) {
        core_set_error(
            txn->cairn->core, CAIRN_USAGE,
            "the condition or fence conflicts with that of an earlier write of this key");
        return CAIRN_USAGE;
    }
    uint8_t *value = entry ? mem_try_alloc(NULL, request->value_size + 1) : NULL;
    if (!value) {
        return CAIRN_NO_MEMORY;
    }
    if (request->value_size > 0) {
        memcpy(value, request->value, request->value_size);
    }
    mem_free((void *)(uintptr_t)entry->write.value);
    entry->write = write;
    entry->write.key = entry->key;
    entry->write.value = value;
    entry->is_written = true;
    return 0;
}

static int commit(struct cairn_txn *txn, struct cairn_outcome *outcome)
{
    struct cairn_check *checks = mem_try_zalloc(NULL, (txn->count + 1) * sizeof *checks);
    struct cairn_request *writes = mem_try_zalloc(NULL, (txn->count + 1) * sizeof *writes);
    struct cairn_transaction transaction = { .checks = checks, .writes = writes };
    int status = CAIRN_NO_MEMORY;
    for (size_t i = 0; checks && writes && i < txn->count; i++) {
        const struct entry *entry = txn->entries[i];
        if (entry->is_read) {
            bool exists = entry->read.status == 0;
            checks[transaction.check_count++] =
                (struct cairn_check){ .key = entry->key,
                                      .key_size = entry->key_size,
                                      .condition = exists ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
                                      .version = exists ? entry->read.meta.version : 0 };
        }
        if (entry->is_written) {
            writes[transaction.write_count++] = entry->write;
        }
    }
    if (checks && writes) {
        bool is_empty = transaction.check_count + transaction.write_count == 0;
        status = is_empty ? 0 : cairn_transact(txn->cairn, &transaction, outcome);
        bool is_read = status == CAIRN_EXISTS || status == CAIRN_CONDITION_FAILED;
        if (is_read && outcome->failed < transaction.check_count) {
            status = CAIRN_ABORTED; /* a key that was read has changed */
        }
    }
    mem_free(checks);
    mem_free(writes);
    return status;
}

int cairn_txn_commit(struct cairn_txn *txn, struct cairn_outcome *outcome)
{
    struct cairn_outcome own = { 0 };
    struct cairn_outcome *target = outcome ? outcome : &own;
    *target = own;
    target->status = commit(txn, target);
    cairn_txn_abandon(txn);
    return target->status;
}
