#include "tree.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fuse/file/data.h"

static void finish(struct tree *tree, int error)
{
    if (tree->scan != NULL) {
        cairn_scan_close(tree->scan);
        tree->scan = NULL;
    }
    tree->done(tree->arg, error);
}

void tree_fini(struct tree *tree)
{
    if (tree->scan != NULL) {
        cairn_scan_close(tree->scan);
    }
    for (size_t i = 0; i < tree->count; i++) {
        free(tree->items[i]);
    }
    free(tree->items);
    *tree = (struct tree){ 0 };
}

int tree_add(struct tree *tree, const struct cairn_entry *entry)
{
    size_t size = entry->key_size + entry->value_size;
    if (tree->count == TREE_KEYS_MAX || entry->value_size > TREE_VALUE_MAX ||
        size > TREE_BYTES_MAX - tree->size) {
        return EXDEV;
    }
    if (tree->count == tree->capacity) {
        size_t capacity = tree->capacity * 2 + 16;
        struct tree_item **items = realloc(tree->items, capacity * sizeof(struct tree_item *));
        if (items == NULL) {
            return ENOMEM;
        }
        tree->items = items;
        tree->capacity = capacity;
    }
    struct tree_item *item = malloc(sizeof *item + size);
    if (item == NULL) {
        return ENOMEM;
    }
    item->meta = entry->meta;
    item->key_size = entry->key_size;
    item->value_size = entry->value_size;
    memcpy(item->bytes, entry->key, entry->key_size);
    if (entry->value_size > 0) {
        memcpy(item->bytes + entry->key_size, entry->value, entry->value_size);
    }
    tree->items[tree->count++] = item;
    tree->size += size;
    return 0;
}

static void fetched(void *arg, int status);

static void read_on(struct tree *tree)
{
    struct cairn_entry entry;
    int status, error = 0;
    while (error == 0 && (status = cairn_scan_try(tree->scan, &entry)) > 0) {
        error = tree_add(tree, &entry);
    }
    if (error == 0 && status == CAIRN_BUSY) {
        status = cairn_scan_fetch(tree->scan, fetched, tree);
        if (status == 0) {
            return;
        }
    }
    finish(tree, error != 0 ? error : data_errno(status));
}

static void fetched(void *arg, int status)
{
    struct tree *tree = arg;
    if (status != 0) {
        finish(tree, data_errno(status));
    } else {
        read_on(tree);
    }
}

void tree_read(struct tree *tree, struct cairn *cairn, const void *prefix, size_t prefix_size,
               void (*done)(void *arg, int error), void *arg)
{
    struct cairn_scan_options options = { .prefix = prefix,
                                          .prefix_size = prefix_size,
                                          .references = true };
    tree_scan(tree, cairn, &options, done, arg);
}

void tree_scan(struct tree *tree, struct cairn *cairn, const struct cairn_scan_options *options,
               void (*done)(void *arg, int error), void *arg)
{
    tree_fini(tree);
    tree->done = done;
    tree->arg = arg;
    int status = cairn_scan_open(cairn, options, &tree->scan);
    if (status != 0) {
        finish(tree, data_errno(status));
    } else {
        read_on(tree);
    }
}

void tree_cancel(struct tree *tree)
{
    if (tree->scan != NULL) {
        finish(tree, EINTR);
    }
}
