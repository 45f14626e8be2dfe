/* Extended attributes of a file: one after the other, each as size of the name 2, size of the value 4 (little-endian), name, value. */
#include "xattr_list.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    HEAD_BYTES = 6,
    ID_MARK = 2, /* set in data_origin, not in the number of attributes */
};

static const uint32_t not_id = CAIRN_FLAG_DIRECTORY | ID_MARK;

uint32_t xattr_id(const struct cairn_meta *meta)
{
    uint32_t flags = meta->attributes.mask & CAIRN_ATTR_FLAGS ? meta->attributes.flags : 0;
    return flags & ID_MARK ? 0 : flags & ~not_id;
}

uint32_t xattr_id_from_random(uint32_t random)
{
    uint32_t id = random & ~not_id;
    return id != 0 ? id : ~not_id;
}

void xattr_key(uint32_t id, char key[XATTR_KEY_BYTES])
{
    snprintf(key, XATTR_KEY_BYTES, XATTRS_FOLDER "/%08x/", id);
}

struct item {
    const uint8_t *name, *value;
    size_t name_size, value_size, size; /* size: of all of it */
};

/* False: there is none, or it is cut off. */
static bool read_item(const uint8_t *at, size_t left, struct item *out)
{
    if (left < HEAD_BYTES) {
        return false;
    }
    out->name_size = at[0] | (size_t)at[1] << 8;
    out->value_size = at[2] | (size_t)at[3] << 8 | (size_t)at[4] << 16 | (size_t)at[5] << 24;
    out->size = HEAD_BYTES + out->name_size + out->value_size;
    out->name = at + HEAD_BYTES;
    out->value = out->name + out->name_size;
    return out->size <= left;
}

bool xattr_list_is_sound(const uint8_t *list, size_t size)
{
    struct item item;
    size_t done = 0;
    while (read_item(list + done, size - done, &item) && item.name_size > 0 &&
           memchr(item.name, 0, item.name_size) == NULL) {
        done += item.size;
    }
    return done == size;
}

static bool is_named(const struct item *item, const char *name)
{
    return item->name_size == strlen(name) && memcmp(item->name, name, item->name_size) == 0;
}

bool xattr_list_find(const uint8_t *list, size_t size, const char *name, const uint8_t **value,
                     size_t *value_size)
{
    struct item item;
    for (size_t done = 0; read_item(list + done, size - done, &item); done += item.size) {
        if (is_named(&item, name)) {
            *value = item.value;
            *value_size = item.value_size;
            return true;
        }
    }
    return false;
}

static void *allocate(size_t size)
{
    void *memory = malloc(size + 1);
    if (memory == NULL) {
        abort();
    }
    return memory;
}

static size_t append(uint8_t *at, const char *name, const void *value, size_t value_size)
{
    size_t name_size = strlen(name);
    const uint8_t head[HEAD_BYTES] = { (uint8_t)name_size,          (uint8_t)(name_size >> 8),
                                       (uint8_t)value_size,         (uint8_t)(value_size >> 8),
                                       (uint8_t)(value_size >> 16), (uint8_t)(value_size >> 24) };
    memcpy(at, head, sizeof head);
    memcpy(at + HEAD_BYTES, name, name_size);
    memcpy(at + HEAD_BYTES + name_size, value, value_size);
    return HEAD_BYTES + name_size + value_size;
}

uint8_t *xattr_list_set(const uint8_t *list, size_t size, const char *name, const void *value,
                        size_t value_size, size_t *new_size)
{
    struct item item;
    uint8_t *out = allocate(size + HEAD_BYTES + strlen(name) + value_size);
    *new_size = 0;
    for (size_t done = 0; read_item(list + done, size - done, &item); done += item.size) {
        if (!is_named(&item, name)) {
            memcpy(out + *new_size, list + done, item.size);
            *new_size += item.size;
        }
    }
    if (value != NULL) {
        *new_size += append(out + *new_size, name, value, value_size);
    }
    return out;
}

char *xattr_list_names(const uint8_t *list, size_t size, size_t *names_size)
{
    struct item item;
    char *names = allocate(size);
    *names_size = 0;
    for (size_t done = 0; read_item(list + done, size - done, &item); done += item.size) {
        memcpy(names + *names_size, item.name, item.name_size);
        *names_size += item.name_size;
        names[(*names_size)++] = 0;
    }
    return names;
}
