#include "notify_tree.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"

void tree_init(struct tree *tree)
{
    *tree = (struct tree){ .root = mem_zalloc(sizeof *tree->root + 1) };
    list_init(&tree->queue);
}

static struct tree_name *find_child(struct tree *tree, const struct tree_name *parent,
                                    struct span text, uint64_t hash)
{
    HASHCHAIN_FOR(link, &tree->by_name, hash)
    {
        struct tree_name *name = container_of(link, struct tree_name, by_name);
        if (name->parent == parent && span_equal(span_of_string(name->text), text)) {
            return name;
        }
    }
    return NULL;
}

static struct tree_name *walk(struct tree *tree, const struct mapping_path *path, bool may_add)
{
    struct tree_name *name = tree->root;
    for (size_t at = 0; name != NULL && at < path->size;) {
        const char *slash = memchr(path->text + at, '/', path->size - at);
        size_t end = slash != NULL ? (size_t)(slash - path->text) : path->size;
        struct span text = span_of(path->text + at, end - at);
        struct tree_name *parent = name;
        uint64_t hash = hash_key(parent->by_name.hash, text);
        name = find_child(tree, parent, text, hash);
        if (name == NULL && may_add) {
            name = mem_zalloc(sizeof *name + text.size + 1);
            name->parent = parent;
            memcpy(name->text, text.data, text.size);
            parent->references++;
            hashchain_add(&tree->by_name, NULL, &name->by_name, hash);
        }
        at = end + 1;
    }
    return name;
}

struct tree_name *tree_find(struct tree *tree, const struct mapping_path *path)
{
    return walk(tree, path, false);
}

struct tree_name *tree_get(struct tree *tree, const struct mapping_path *path)
{
    return walk(tree, path, tree->by_name.count < TREE_NAMES_MAX);
}

void tree_prune(struct tree *tree, struct tree_name *name)
{
    while (name->parent != NULL && name->references == 0 && !list_is_linked(&name->queued) &&
           name->told == RESOLVE_NONE && tree_kind(name) == RESOLVE_NONE) {
        struct tree_name *parent = name->parent;
        CHECK(name->link == 0 && parent->references > 0);
        hashchain_remove(&tree->by_name, &name->by_name);
        free(name);
        parent->references--;
        name = parent;
    }
}

void tree_path(const struct tree_name *name, struct mapping_path *out)
{
    out->size = 0;
    if (name->parent != NULL) {
        size_t size = strlen(name->text);
        tree_path(name->parent, out);
        CHECK(out->size + size + 2 <= sizeof out->text);
        if (out->size > 0) {
            out->text[out->size++] = '/';
        }
        memcpy(out->text + out->size, name->text, size);
        out->size += size;
    }
    out->text[out->size] = 0;
}

enum resolve_kind tree_kind(const struct tree_name *name)
{
    if (name->existing_children > 0 || name->versions[TREE_MARKER] != 0) {
        return RESOLVE_DIRECTORY;
    }
    return name->versions[TREE_VALUE] != 0 ? RESOLVE_FILE : RESOLVE_NONE;
}

static void unqueue(struct tree *tree, struct tree_name *name)
{
    if (list_is_linked(&name->queued)) {
        list_remove(&name->queued);
        tree->queued_count--;
    }
}

static void note_kind(struct tree *tree, struct tree_name *name, enum resolve_kind before)
{
    enum resolve_kind kind = tree_kind(name);
    struct tree_name *parent = name->parent;
    if (kind == before || parent == NULL) {
        return;
    }
    enum resolve_kind parent_before = tree_kind(parent);
    if (kind == RESOLVE_NONE) {
        CHECK(parent->existing_children > 0);
        name->was_directory = before == RESOLVE_DIRECTORY;
        unqueue(tree, name); /* it must follow its children */
        tree_queue(tree, name);
        parent->existing_children--;
        note_kind(tree, parent, parent_before);
    } else {
        parent->existing_children += before == RESOLVE_NONE;
        note_kind(tree, parent, parent_before);
        tree_queue(tree, name);
    }
}

void tree_set_version(struct tree *tree, struct tree_name *name, enum tree_key key,
                      uint64_t version)
{
    enum resolve_kind before = tree_kind(name);
    bool has_lost_marker = key == TREE_MARKER && version == 0 && name->versions[key] != 0;
    name->versions[key] = version;
    if (key == TREE_VALUE && version == 0) {
        tree_set_link(tree, name, 0);
    }
    note_kind(tree, name, before);
    if (has_lost_marker) {
        tree_note_marker(tree, name);
    }
}

void tree_note_marker(struct tree *tree, struct tree_name *name)
{
    name->has_new_marker = true;
    if (tree_kind(name) == RESOLVE_DIRECTORY) {
        tree_queue(tree, name);
    }
}

void tree_skip(struct tree_name *name)
{
    uint64_t id = name->versions[TREE_MARKER] != 0 ? TREE_ID_UNKNOWN : 0;
    tree_tell(name, tree_kind(name), name->has_new_marker ? id : name->told_id);
    name->has_new_marker = false;
    name->written = name->changed = 0;
}

void tree_tell(struct tree_name *name, enum resolve_kind kind, uint64_t id)
{
    name->told = kind;
    name->told_id = kind == RESOLVE_DIRECTORY ? id : 0;
}

void tree_set_link(struct tree *tree, struct tree_name *name, uint64_t link)
{
    if (name->link != 0) {
        hashchain_remove(&tree->by_link, &name->by_link);
    }
    name->link = link;
    if (link != 0) {
        hashchain_add(&tree->by_link, NULL, &name->by_link, hash_u64(link));
    }
}

void tree_queue(struct tree *tree, struct tree_name *name)
{
    if (tree->is_silent || name->parent == NULL) {
        tree_skip(name);
    } else if (!list_is_linked(&name->queued)) {
        list_append(&tree->queue, &name->queued);
        tree->queued_count++;
    }
}

void tree_hurry(struct tree *tree, struct tree_name *name)
{
    for (; name != NULL && tree_kind(name) == RESOLVE_DIRECTORY; name = name->parent) {
        if (list_is_linked(&name->queued) && name->told != RESOLVE_DIRECTORY) {
            list_remove(&name->queued);
            list_prepend(&tree->queue, &name->queued);
        }
    }
}

struct tree_name *tree_take(struct tree *tree)
{
    if (list_is_empty(&tree->queue)) {
        return NULL;
    }
    struct tree_name *name = container_of(tree->queue.next, struct tree_name, queued);
    unqueue(tree, name);
    name->references++;
    return name;
}

void tree_release(struct tree *tree, struct tree_name *name)
{
    CHECK(name->references > 0);
    name->references--;
    tree_prune(tree, name);
}

void tree_visit(struct tree *tree, void (*visit)(void *arg, struct tree_name *name), void *arg)
{
    uint64_t cursor = 0;
    do {
        struct hashchain_node *link = hashchain_step(&tree->by_name, &cursor);
        for (; link != NULL; link = link->next) {
            visit(arg, container_of(link, struct tree_name, by_name));
        }
    } while (cursor != 0);
}
