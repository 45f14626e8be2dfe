/* Bytes of closed files: see values.h. What was used last stays, within a bound. */
#include "values.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

enum { VALUE_BYTES_MAX = 1 << 20, BYTES_MAX = 32 << 20 };

struct value {
    struct list link;
    uint64_t hash, version;
    uint8_t *bytes;
    size_t size, key_size;
    uint8_t key[];
};

void values_init(struct values *values)
{
    *values = (struct values){ 0 };
    list_init(&values->used);
}

static size_t weight(const struct value *value)
{
    return sizeof *value + value->key_size + value->size;
}

/* Gives back its bytes. */
static uint8_t *forget(struct values *values, struct value *value)
{
    uint8_t *bytes = value->bytes;
    values->bytes -= weight(value);
    hashtab_take(&values->by_key, value->hash);
    list_remove(&value->link);
    free(value);
    return bytes;
}

static struct value *find(const struct values *values, const void *key, size_t key_size)
{
    struct value *value = hashtab_find(&values->by_key, hash_bytes(key, key_size));
    bool is_it =
        value != NULL && value->key_size == key_size && memcmp(value->key, key, key_size) == 0;
    return is_it ? value : NULL;
}

bool values_give(struct values *values, const void *key, size_t key_size, uint64_t version,
                 uint8_t *bytes, size_t size)
{
    uint64_t hash = hash_bytes(key, key_size);
    struct value *older = hashtab_find(&values->by_key, hash);
    if (older != NULL) {
        free(forget(values, older));
    }
    struct value *value = size <= VALUE_BYTES_MAX && hashtab_try_reserve(&values->by_key, NULL)
                              ? malloc(sizeof *value + key_size)
                              : NULL;
    if (value == NULL) {
        return false;
    }
    *value = (struct value){
        .hash = hash, .version = version, .bytes = bytes, .size = size, .key_size = key_size
    };
    memcpy(value->key, key, key_size);
    hashtab_put(&values->by_key, hash, value);
    list_prepend(&values->used, &value->link);
    values->bytes += weight(value);
    while (values->bytes > BYTES_MAX) {
        free(forget(values, container_of(values->used.prev, struct value, link)));
    }
    return true;
}

bool values_take(struct values *values, const void *key, size_t key_size, uint64_t version,
                 uint8_t **bytes, size_t *size)
{
    struct value *value = find(values, key, key_size);
    if (value == NULL || value->version != version) {
        return false;
    }
    *size = value->size;
    *bytes = forget(values, value);
    return true;
}

void values_drop(struct values *values, const void *key, size_t key_size)
{
    struct value *value = find(values, key, key_size);
    if (value != NULL) {
        free(forget(values, value));
    }
}
