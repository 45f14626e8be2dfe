/* A file is a tree of one record. A directory is its marker, all keys below it, and the value of its
 * own key ("%V") if it has one. The plan pairs the records of two trees by what follows the base in
 * their keys, so one procedure renames and exchanges both files and directories. */
#include "tree.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/mem.h"
#include "client/files/record_move.h"
#include "fsformat/xattr_list.h"
#include "fuse/file/damage.h"
#include "fuse/inode/meta.h"
#include "fuse/names/op_request.h"
#include "fuse/op/clock.h"
#include "fuse/op/errors.h"

/* Other hosts know no id of an implicit directory, so each of its records gets a note. */
enum { IMPLICIT_NOTES_MAX = 1024 };
enum { BUSY_US = 100 * 1000 }; /* a file that was written so shortly before the rename, or since */

struct tree_item {
    struct cairn_meta meta; /* version 0: a marker that does not exist yet */
    size_t key_size, value_size;
    uint8_t bytes[]; /* the key, then the value or the reference of a large one */
};

void tree_fini(struct tree *tree)
{
    CHECK(tree->scan == NULL);
    for (size_t i = 0; i < tree->count; i++) {
        free(tree->items[i]);
    }
    free(tree->items);
    cairn_range_free(tree->range);
}

void tree_reset(struct tree *tree, const struct mapping_target *base)
{
    tree_fini(tree);
    *tree = (struct tree){ .base = *base };
    tree->base.key[base->key_size] = '/';
}

static int add(struct tree *tree, const struct cairn_entry *entry)
{
    size_t size = entry->key_size + entry->value_size;
    if (tree->count == TREE_KEYS_MAX || size > TREE_BYTES_MAX - tree->size) {
        return tree->count == TREE_KEYS_MAX ? EFBIG : TREE_TOO_MANY_BYTES;
    }
    size_t capacity =
        mem_try_grow(NULL, &tree->items, tree->capacity, tree->count + 1, sizeof(void *));
    if (capacity == 0) {
        return ENOMEM;
    }
    tree->capacity = capacity;
    struct tree_item *item = malloc(sizeof *item + size);
    if (item == NULL) {
        return ENOMEM;
    }
    *item = (struct tree_item){ entry->meta, entry->key_size, entry->value_size };
    memcpy(item->bytes, entry->key, entry->key_size);
    if (entry->value_size > 0) {
        memcpy(item->bytes + entry->key_size, entry->value, entry->value_size);
    }
    tree->items[tree->count++] = item;
    tree->size += size;
    return 0;
}

int tree_add_value(struct tree *tree, const struct cairn_meta *meta, const void *value, size_t size)
{
    CHECK(tree->count == 0);
    return add(tree, &(struct cairn_entry){ .key = tree->base.key,
                                            .key_size = tree->base.key_size,
                                            .value = value,
                                            .value_size = size,
                                            .meta = *meta });
}

/* --- Reading */

static int add_scanned(struct tree *tree, struct cairn *cairn, const struct cairn_entry *entry)
{
    size_t marker_size = tree->base.key_size + 1;
    bool is_first = tree->count == 0 || tree->items[tree->count - 1]->key_size < marker_size;
    int error = 0;
    if (is_first && entry->key_size > marker_size) {
        struct cairn_entry marker = {
            .key = tree->base.key,
            .key_size = marker_size,
            .meta.attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY },
            .meta.id = inode_draw_id(),
        };
        tree->is_implicit = true;
        error = add(tree, &marker);
    }
    error = error != 0 ? error : add(tree, entry);
    if (error != 0) {
        return error;
    }
    /* The tree's limit on bytes is the stricter one, so this can exceed only that on keys. */
    int status = cairn_range_add(cairn, tree->range, entry);
    return status == CAIRN_LIMIT ? EFBIG : data_errno(status);
}

static void end_scan(struct op *op, int error)
{
    struct tree *tree = op->awaited;
    if (tree->scan != NULL) {
        cairn_scan_close(tree->scan);
        tree->scan = NULL;
    }
    op_wake(op, error);
}

static void cancel_scan(struct op *op)
{
    end_scan(op, EINTR);
}

static void scan_fetched(void *arg, int status)
{
    struct op *op = arg;
    struct tree *tree = op->awaited;
    struct cairn_entry entry;
    int error = data_errno(status);
    while (error == 0 && (status = cairn_scan_try(tree->scan, &entry)) > 0) {
        error = add_scanned(tree, op->mount->cairn, &entry);
    }
    if (error == 0 && status == CAIRN_BUSY) {
        status = cairn_scan_fetch(tree->scan, scan_fetched, op);
        if (status == 0) {
            return;
        }
    }
    end_scan(op, error != 0 ? error : data_errno(status));
}

void op_read_tree(struct op *op, struct tree *tree, bool is_absent, op_step step)
{
    struct cairn_scan_options options = { .prefix = tree->base.key,
                                          .prefix_size = tree->base.key_size + 1,
                                          .references = true };
    int status =
        cairn_range_open(op->mount->cairn, options.prefix, options.prefix_size, &tree->range);
    if (status == 0 && !is_absent) {
        status = cairn_scan_open(op->mount->cairn, &options, &tree->scan);
    }
    if (status != 0 || is_absent) {
        step(op, data_errno(status));
        return;
    }
    op_wait(op, step, OP_UNTIL_KILLED, cancel_scan, tree);
    scan_fetched(op, 0);
}

static bool is_own_marker(const struct tree *tree, const struct tree_item *item)
{
    return item->key_size == tree->base.key_size + 1 && key_is_marker(&item->meta);
}

uint64_t tree_directory_id(const struct tree *tree)
{
    for (size_t i = 0; i < tree->count && i < 2 && !tree->is_implicit; i++) {
        const struct tree_item *item = tree->items[i];
        if (is_own_marker(tree, item)) {
            return cairn_file_id(item->bytes, item->key_size, &item->meta);
        }
    }
    return 0;
}

static int compare_with_item(const void *key, const void *entry)
{
    const struct tree_item *item = *(struct tree_item *const *)entry;
    return span_compare(*(const struct span *)key, span_of(item->bytes, item->key_size));
}

/* The stored marker of the key's directory, or NULL. */
static const struct cairn_meta *find_directory(const struct tree *tree, struct span key)
{
    while (key.size > 0 && key.data[key.size - 1] != '/') {
        key.size--;
    }
    struct tree_item **found =
        bsearch(&key, tree->items, tree->count, sizeof(struct tree_item *), compare_with_item);
    return found != NULL && (*found)->meta.version != 0 ? &(*found)->meta : NULL;
}

/* Returns a string to free. */
static char *path_of(const struct tree *tree, const struct mapping_path *path,
                     const struct tree_item *item)
{
    return mem_printf("%.*s%.*s", (int)path->size, path->text,
                      (int)(item->key_size - tree->base.key_size),
                      (const char *)item->bytes + tree->base.key_size);
}

void tree_check_owners(const struct tree *tree, struct mount *mount,
                       const struct mapping_path *path, struct owner_check *check)
{
    for (size_t i = 0; i < tree->count; i++) {
        const struct tree_item *item = tree->items[i];
        struct span key = span_of(item->bytes, item->key_size);
        if (owner_is_possible(key, &item->meta)) {
            char *file = path_of(tree, path, item);
            owner_check_add(check, mount, key, &item->meta, file,
                            (struct owner_name){ .directory = find_directory(tree, key) });
            mem_free(file);
        }
    }
}

static struct inode *find_linked(struct mount *mount, const struct cairn_meta *link)
{
    struct mapping_path path;
    name_path(link, &path);
    return inode_child(&mount->inodes, mount->inodes.linked, path.text + 2);
}

struct inode *tree_next_open_link(const struct tree *tree, struct mount *mount, size_t *cursor)
{
    while (*cursor < tree->count) {
        const struct cairn_meta *meta = &tree->items[(*cursor)++]->meta;
        struct inode *inode = meta_is_name(meta) ? find_linked(mount, meta) : NULL;
        if (inode != NULL && file_is_open(inode)) {
            return inode;
        }
    }
    return NULL;
}

int tree_check_damage(const struct tree *tree, struct mount *mount, const struct mapping_path *path)
{
    int error = 0;
    for (size_t i = 0; i < tree->count && error == 0; i++) {
        const struct tree_item *item = tree->items[i];
        const struct cairn_meta *meta = &item->meta;
        uint64_t id = cairn_file_id(item->bytes, item->key_size, meta);
        if (damage_blocks_directories(mount, id)) {
            char *file = path_of(tree, path, item);
            const struct inode *inode =
                meta_is_name(meta) ? find_linked(mount, meta)
                                   : inode_find_path(&mount->inodes, file, strlen(file), false);
            error = damage_is_known(mount, id, inode) ? damage_refuse(file) : 0;
            mem_free(file);
        }
    }
    return error;
}

void op_ask_to_yield(struct op *op, const struct tree *tree, struct buf *marked, op_outcome outcome)
{
    struct cairn_request *writes = calloc(tree->count + 1, sizeof *writes);
    uint64_t started_us = clock_wall_us(op->mount) - (clock_now_us() - op->started_us);
    size_t count = 0;
    buf_clear(marked);
    for (size_t i = 0; writes != NULL && i < tree->count; i++) {
        const struct tree_item *item = tree->items[i];
        bool is_busy = item->meta.id != 0 && !meta_is_name(&item->meta) &&
                       item->meta.time_us + BUSY_US > started_us;
        if ((key_is_marker(&item->meta) || is_busy) && item->meta.version != 0) {
            put_u16(buf_extend(marked, 2), (uint16_t)item->key_size);
            buf_append(marked, item->bytes, item->key_size);
            writes[count++] = (struct cairn_request){
                .verb = CAIRN_SETATTR,
                .key = item->bytes,
                .key_size = item->key_size,
                .condition = CAIRN_IF_ID,
                .id = cairn_file_id(item->bytes, item->key_size, &item->meta),
                .attributes = { .mask = CAIRN_ATTR_MTIME,
                                .mtime_us = meta_yield_mark(&item->meta) },
                .ctime_us = meta_ctime_us(&item->meta),
            };
        }
    }
    if (count > 0) {
        op_transact(op, &(struct cairn_transaction){ .writes = writes, .write_count = count },
                    outcome);
    } else {
        outcome(op, &(struct cairn_outcome){ 0 });
    }
    free(writes);
}

struct withdrawal {
    struct cairn *cairn;
    struct claim claim;
    uint64_t wall_us;
    size_t key_size;
    uint8_t key[];
};

static void mark_removed(void *withdrawal, struct cairn_result *result)
{
    free(withdrawal);
}

/* The version is the condition, because a write since the mark must keep its own time. */
static void mark_read(void *arg, struct cairn_result *result)
{
    struct withdrawal *self = arg;
    const struct cairn_meta *meta = &result->meta;
    struct cairn_request removal = {
        .verb = CAIRN_SETATTR,
        .key = self->key,
        .key_size = self->key_size,
        .condition = CAIRN_IF_VERSION,
        .version = meta->version,
        .id = cairn_file_id(self->key, self->key_size, meta),
        .attributes = { .mask = CAIRN_ATTR_MTIME, .mtime_us = meta_mtime_us(meta) },
        .ctime_us = meta_ctime_us(meta),
        .claim = self->claim.text,
    };
    if (result->status != 0 || !meta_asks_to_yield(meta, self->wall_us) ||
        cairn_submit(self->cairn, &removal, mark_removed, self, NULL) != 0) {
        free(self);
    }
}

void tree_withdraw_marks(struct op *op, const struct buf *marked)
{
    for (size_t at = 0; at < marked->size;) {
        size_t size = get_u16(marked->data + at);
        struct withdrawal *self = mem_alloc(sizeof *self + size);
        self->cairn = op->mount->cairn;
        claim_make(&self->claim, op->mount, op->uid, op_label(op));
        self->wall_us = clock_wall_us(op->mount);
        self->key_size = size;
        memcpy(self->key, marked->data + at + 2, size);
        at += 2 + size;
        struct cairn_request read = { .verb = CAIRN_GET_META, .key = self->key, .key_size = size };
        if (cairn_submit(self->cairn, &read, mark_read, self, NULL) != 0) {
            free(self);
        }
    }
}

/* --- Planning */

static void adjust_attributes(struct cairn_attributes *attributes, const struct mount *mount,
                              const struct tree_item *item, bool replaces)
{
    /* A put keeps what it does not set, and the replaced record's owner must not stay. */
    struct cairn_attributes defaults = {
        .mask = replaces ? META_RIGHTS & ~attributes->mask : 0,
        .mode = key_is_marker(&item->meta) ? mount->directory_mode : mount->file_mode,
        .uid = mount->uid,
        .gid = mount->gid,
    };
    data_merge_attributes(attributes, &defaults);
    attributes->mask |= CAIRN_ATTR_FLAGS;
    attributes->flags =
        xattr_id(&item->meta) | (key_is_marker(&item->meta) ? CAIRN_FLAG_DIRECTORY : 0);
    attributes->mtime_us = meta_mtime_us(&item->meta); /* without the mark of op_ask_to_yield */
}

static struct cairn_entry record_of(const struct tree_item *item)
{
    return (struct cairn_entry){ .key = item->bytes,
                                 .key_size = item->key_size,
                                 .value = item->bytes + item->key_size,
                                 .value_size = item->value_size,
                                 .meta = item->meta };
}

static bool is_stored(const struct tree_item *item)
{
    return item != NULL && item->meta.version != 0;
}

static bool is_large(const struct tree_item *item)
{
    return item->meta.attributes.form == CAIRN_LARGE;
}

/* Puts the item at its place in `to`, where `there` stands now (or NULL). */
static struct cairn_request *plan_put(struct plan *plan, const struct tree *from,
                                      const struct tree_item *item, const struct tree *to,
                                      const struct tree_item *there)
{
    size_t rest_size = item->key_size - from->base.key_size;
    uint8_t *key = plan->next_key;
    struct cairn_request *put = &plan->writes[plan->write_count++];
    struct cairn_entry record = record_of(item);
    *put = record_move_put(&record, key, to->base.key_size + rest_size);
    put->ctime_us = rest_size > 1 ? meta_ctime_us(&item->meta) : 0;
    adjust_attributes(&put->attributes, plan->mount, item, is_stored(there));
    if (is_stored(there)) {
        put->condition = CAIRN_IF_VERSION;
        put->version = there->meta.version;
    }
    memcpy(key, to->base.key, to->base.key_size);
    memcpy(key + to->base.key_size, item->bytes + from->base.key_size, rest_size);
    plan->next_key += put->key_size;

    bool has_file_notes = from->is_implicit && from->count <= IMPLICIT_NOTES_MAX;
    bool needs_note = rest_size <= 1 || has_file_notes;
    /* Nobody follows the note of a made-up marker. But nodes need it to delay other writers, and
     * without any note, history would not know that the keys were renamed. */
    if (needs_note && (is_stored(item) || from->is_contended || !has_file_notes) &&
        record_move_has_note(&record, key, put->key_size, key_is_marker(&item->meta))) {
        plan->moves[plan->move_count++] = record_move_note(&record, key, put->key_size);
    }
    return put;
}

static void plan_move(struct plan *plan, const struct tree *from, const struct tree_item *item,
                      const struct tree *to, const struct tree_item *there)
{
    plan_put(plan, from, item, to, there);
    if (is_stored(item)) {
        struct cairn_entry record = record_of(item);
        plan->writes[plan->write_count++] = record_move_delete(&record);
    }
}

/* A put over a large value names that value, so that its chunks move and are not freed. */
static void plan_take_large(struct plan *plan, struct cairn_request *put,
                            const struct tree_item *there)
{
    if (is_large(there)) {
        struct cairn_result *replaced = &plan->replaced[put - plan->writes];
        *replaced = (struct cairn_result){ .value = there->bytes + there->key_size,
                                           .value_size = there->value_size,
                                           .meta = there->meta };
        record_move_replace(put, replaced);
    }
}

/* If only one of the two is large, it has to be `a`. */
static void plan_swap(struct plan *plan, const struct tree *from, const struct tree_item *a,
                      const struct tree *to, const struct tree_item *b)
{
    plan_take_large(plan, plan_put(plan, from, a, to, b), b);
    plan_take_large(plan, plan_put(plan, to, b, from, a), a);
}

/* Compares what follows the bases. NULL comes last. */
static int compare(const struct tree *from, const struct tree_item *a, const struct tree *to,
                   const struct tree_item *b)
{
    if (a == NULL || b == NULL) {
        return a == NULL ? 1 : -1;
    }
    return span_compare(span_of(a->bytes + from->base.key_size, a->key_size - from->base.key_size),
                        span_of(b->bytes + to->base.key_size, b->key_size - to->base.key_size));
}

/* The length of the longest key once the tree has moved. */
static size_t longest_key(const struct tree *from, const struct tree *to)
{
    size_t longest = from->base.key_size;
    for (size_t i = 0; i < from->count; i++) {
        longest = from->items[i]->key_size > longest ? from->items[i]->key_size : longest;
    }
    return longest - from->base.key_size + to->base.key_size;
}

int plan_init(struct plan *plan, const struct mount *mount, const struct tree *from,
              const struct tree *to, bool is_exchange)
{
    size_t count = from->count + to->count;
    size_t from_longest = longest_key(from, to), to_longest = longest_key(to, from);
    *plan = (struct plan){
        .mount = mount,
        .writes = calloc(2 * count + PLAN_SPARE_WRITES, sizeof *plan->writes),
        .moves = calloc(count + 1, sizeof *plan->moves),
        .replaced = calloc(is_exchange ? 2 * count + 1 : 1, sizeof *plan->replaced),
        .keys = malloc(from->count * from_longest + to->count * to_longest + 1),
    };
    plan->next_key = plan->keys;
    if (from_longest > CAIRN_KEY_BYTES_MAX || (is_exchange && to_longest > CAIRN_KEY_BYTES_MAX)) {
        return ENAMETOOLONG;
    }
    if (plan->writes == NULL || plan->moves == NULL || plan->replaced == NULL ||
        plan->keys == NULL) {
        return ENOMEM;
    }
    for (size_t i = 0, j = 0; i < from->count || j < to->count;) {
        const struct tree_item *a = i < from->count ? from->items[i] : NULL;
        const struct tree_item *b = j < to->count ? to->items[j] : NULL;
        int order = compare(from, a, to, b);
        CHECK((order > 0 || a != NULL) && (order < 0 || b != NULL));
        i += order <= 0;
        j += order >= 0;
        if (order < 0) {
            plan_move(plan, from, a, to, NULL);
        } else if (!is_exchange && (order > 0 || (to->range != NULL && !is_own_marker(to, b)))) {
            return ENOTEMPTY;
        } else if (!is_exchange) {
            plan_move(plan, from, a, to, b);
        } else if (order > 0) {
            plan_move(plan, to, b, from, NULL);
        } else if (is_large(a)) {
            plan_swap(plan, from, a, to, b);
        } else {
            plan_swap(plan, to, b, from, a);
        }
    }
    return 0;
}

void plan_fini(struct plan *plan)
{
    free(plan->writes);
    free(plan->moves);
    free(plan->replaced);
    free(plan->keys);
}
