/* A hash table of small values with least-recently-used eviction. Keys whose hashes collide replace
 * each other. */
#include "values.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

struct value {
    struct list link;
    uint64_t hash, version;
    size_t key_size, size;
    uint8_t bytes[]; /* the key, then the contents */
};

void values_init(struct values *values)
{
    *values = (struct values){ 0 };
    list_init(&values->used);
}

static void evict(struct values *values, struct value *value)
{
    values->bytes -= sizeof *value + value->key_size + value->size;
    values->oversize = values->oversize == value ? NULL : values->oversize;
    hashtab_take(&values->by_key, value->hash);
    list_remove(&value->link);
    free(value);
}

static void evict_to(struct values *values, size_t bytes)
{
    while (values->bytes > bytes) {
        evict(values, container_of(values->used.prev, struct value, link));
    }
}

void values_fini(struct values *values)
{
    evict_to(values, 0);
    hashtab_fini(&values->by_key);
}

void values_put(struct values *values, struct span key, uint64_t version, struct span bytes)
{
    if (bytes.size <= VALUES_ONE_BYTES_MAX) {
        values_put_written(values, key, version, bytes);
    }
}

void values_put_written(struct values *values, struct span key, uint64_t version, struct span bytes)
{
    size_t weight = sizeof(struct value) + key.size + bytes.size;
    struct value *value = hashtab_try_reserve(&values->by_key, NULL) ? malloc(weight) : NULL;
    if (value == NULL) {
        return;
    }
    *value = (struct value){
        .hash = hash_bytes(key.data, key.size),
        .version = version,
        .key_size = key.size,
        .size = bytes.size,
    };
    memcpy(value->bytes, key.data, key.size);
    if (bytes.size > 0) {
        memcpy(value->bytes + key.size, bytes.data, bytes.size);
    }
    values_drop(values, key);
    if (bytes.size > VALUES_ONE_BYTES_MAX) {
        if (values->oversize != NULL) {
            evict(values, values->oversize);
        }
        values->oversize = value;
    }
    hashtab_put(&values->by_key, value->hash, value);
    list_prepend(&values->used, &value->link);
    values->bytes += weight;
    evict_to(values, VALUES_BYTES_MAX);
}

struct span values_find(struct values *values, struct span key, uint64_t version)
{
    struct value *value = hashtab_find(&values->by_key, hash_bytes(key.data, key.size));
    if (value == NULL || value->version != version ||
        !span_equal(key, span_of(value->bytes, value->key_size))) {
        return (struct span){ 0 };
    }
    list_remove(&value->link);
    list_prepend(&values->used, &value->link);
    return span_of(value->bytes + value->key_size, value->size);
}

void values_renew(struct values *values, struct span key, uint64_t from, uint64_t to)
{
    if (values_find(values, key, from).data != NULL) {
        struct value *value = hashtab_find(&values->by_key, hash_bytes(key.data, key.size));
        value->version = to;
    }
}

void values_drop(struct values *values, struct span key)
{
    struct value *value = hashtab_find(&values->by_key, hash_bytes(key.data, key.size));
    if (value != NULL) {
        evict(values, value);
    }
}
