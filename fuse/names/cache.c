/* Names that were looked up, for as long as the cluster promises to say when they change (cairn_keep_… in client/cairn.h; docs/concepts/caching.md).
 *
 * A name is known by its key. What is kept of it is what a resolve finds out, so that looking up and asking for attributes go on as if the cluster had
 * answered. Some of it the kernel is told for a while (entry and attributes), and asks nobody then.
 *
 * When a name changes, its attributes in the kernel are made invalid (errands.c), and only then the cluster hears that the name is dropped. For the entry nobody can
 * wait; that is done a moment later. Whoever comes by the entry until then looks at the node's attributes next, and hears ESTALE if the name means something else by
 * now; then the kernel looks the name up again. Only what kind of node it is the kernel doesn't ask: readlink and unlink may take a name for what it was a moment ago.
 *
 * The kernel counts the time from when a program takes the answer, which may be late on a busy machine. So a name counts as told for a while longer. */
#include "cache.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/hashtab.h"
#include "base/list.h"
#include "fuse/inode/record.h"
#include "fuse/sys/notifier.h"
#include "fuse/op/op.h"
#include "values.h"

enum {
    NAMES_MAX = 50000,
    /* So much less than the promise lasts: this process may lose the processor on the way. */
    MARGIN_US = 100 * 1000,
    TOLD_LEAST_US = 20 * 1000,
    LATE_US = 2000 * 1000, /* a program may take an answer so late */
    TOP_S = 1,
};

struct name {
    struct cairn_kept kept;
    struct list link; /* by when they were used last */
    uint64_t hash;
    bool is_known; /* what follows */
    enum resolve_kind kind;
    bool has_value, has_below, has_marker;
    struct cairn_meta value_meta, marker_meta;
    /* What the kernel was told last. */
    uint64_t told_number, told_until_us;
    size_t key_size;
    uint8_t key[];
};

struct cache {
    struct mount *mount;
    struct cairn_keep *keep;
    struct values values;
    struct hashtab by_key;
    struct list used; /* the last one first */
    size_t count;
};

/* --- What the cluster says */

/* The kernel is to look the name of this node up again. */
static void expire_name(struct cache *names, const struct inode *inode)
{
    size_t folder_size = mapping_parent_size(inode->path, inode->path_size);
    size_t start = folder_size > 0 ? folder_size + 1 : 0, size = inode->path_size - start;
    const struct inode *folder =
        inode_find_path(&names->mount->inodes, inode->path, folder_size, true);
    if (folder != NULL && size > 0) {
        revoke_name(&names->mount->revocations, folder->number, inode->path + start, 0);
    }
}

static void on_drop(void *arg, struct cairn_kept *kept)
{
    struct cache *names = arg;
    struct name *name = (struct name *)kept;
    name->is_known = false;
    if (name->told_until_us != 0 && clock_now_us() < name->told_until_us + LATE_US) {
        const struct inode *inode = inode_find(&names->mount->inodes, name->told_number);
        revoke_attributes(&names->mount->revocations, name->told_number, name->told_until_us);
        name->told_until_us = 0;
        if (inode != NULL) {
            expire_name(names, inode);
        }
    }
}

static void tell_dropped(void *arg, uint64_t ticket)
{
    const struct cache *names = arg;
    cairn_keep_dropped(names->keep, ticket);
}

static bool on_dropped(void *arg, uint64_t ticket)
{
    struct cache *names = arg;
    return revoke_await(&names->mount->revocations, tell_dropped, names, ticket);
}

/* --- Names */

static void free_name(struct cache *names, struct name *name)
{
    cairn_keep_forget(names->keep, &name->kept);
    hashtab_take(&names->by_key, name->hash);
    list_remove(&name->link);
    names->count--;
    free(name);
}

/* Of the key, what is the name; the mountpoint's is its prefix without the slash. 0: there is none whose key says all, as of pieces of long names, or the value of
 * a folder. */
static size_t name_size(const struct mapping_target *target)
{
    return target->kind == MAPPING_PLAIN                          ? target->key_size
           : target->kind == MAPPING_ROOT && target->key_size > 0 ? target->key_size - 1
                                                                  : 0;
}

static struct name *find_name(struct cache *names, const void *key, size_t key_size)
{
    struct name *name = hashtab_find(&names->by_key, hash_bytes(key, key_size));
    bool is_it =
        name != NULL && name->key_size == key_size && memcmp(name->key, key, key_size) == 0;
    if (is_it) {
        list_remove(&name->link);
        list_prepend(&names->used, &name->link);
    }
    return is_it ? name : NULL;
}

/* The one that was not used for longest goes, if the kernel doesn't go by it. */
static bool make_room(struct cache *names)
{
    struct name *last =
        names->count < NAMES_MAX ? NULL : container_of(names->used.prev, struct name, link);
    if (last != NULL && clock_now_us() < last->told_until_us) {
        return false;
    }
    if (last != NULL) {
        free_name(names, last);
    }
    return true;
}

static struct name *get_name(struct cache *names, const void *key, size_t key_size)
{
    struct name *name = find_name(names, key, key_size);
    uint64_t hash = hash_bytes(key, key_size);
    if (name != NULL || hashtab_find(&names->by_key, hash) != NULL || !make_room(names) ||
        !hashtab_try_reserve(&names->by_key, NULL)) {
        return name;
    }
    name = calloc(1, sizeof *name + key_size);
    if (name != NULL) {
        name->hash = hash;
        name->key_size = key_size;
        memcpy(name->key, key, key_size);
        hashtab_put(&names->by_key, hash, name);
        list_prepend(&names->used, &name->link);
        names->count++;
    }
    return name;
}

bool cache_find(struct cache *names, struct resolve *resolve)
{
    size_t size = name_size(&resolve->target);
    struct name *name =
        names->keep != NULL && size > 0 ? find_name(names, resolve->target.key, size) : NULL;
    if (name == NULL || !name->is_known || cairn_keep_left_us(names->keep, &name->kept) == 0) {
        return false;
    }
    if (name->has_below && !resolve->expects_directory) {
        return false;
    }
    resolve->kind = name->kind;
    resolve->has_value = name->has_value;
    resolve->value_meta = name->value_meta;
    resolve->has_below = resolve->has_more = name->has_below;
    resolve->has_marker = name->has_marker;
    resolve->marker_meta = name->marker_meta;
    return true;
}

const struct cairn_meta *cache_record(struct cache *names, const void *key, size_t key_size)
{
    bool is_marker = key_size > 1 && ((const char *)key)[key_size - 1] == '/';
    const struct name *name = find_name(names, key, key_size - is_marker);
    if (name == NULL || !name->is_known || cairn_keep_left_us(names->keep, &name->kept) == 0) {
        return NULL;
    }
    if (is_marker) {
        return name->has_marker ? &name->marker_meta : NULL;
    }
    return name->kind == RESOLVE_FILE ? &name->value_meta : NULL;
}

const void *cache_value(struct cache *cache, const void *key, size_t key_size, uint64_t version)
{
    return values_find(&cache->values, span_of(key, key_size), version).data;
}

void cache_store_value(struct cache *cache, const void *key, size_t key_size, uint64_t version,
                       const void *bytes, size_t size)
{
    if (cache->keep != NULL) {
        values_put(&cache->values, span_of(key, key_size), version, span_of(bytes, size));
    }
}

struct read {
    struct cache *cache;
    cairn_done done;
    void *arg;
    size_t key_size;
    uint8_t key[];
};

static void read_done(void *arg, struct cairn_result *result)
{
    struct read *read = arg;
    if (result->status == 0 && result->meta.attributes.form == 0) {
        values_put(&read->cache->values, span_of(read->key, read->key_size), result->meta.version,
                   span_of(result->value, result->value_size));
    }
    read->done(read->arg, result);
    free(read);
}

int cache_submit(struct cache *cache, const struct cairn_request *request, cairn_done done,
                 void *arg, uint64_t *id)
{
    bool is_read = cache->keep != NULL && request->verb == CAIRN_GET;
    struct read *read = is_read ? malloc(sizeof *read + request->key_size) : NULL;
    if (read == NULL) {
        return cairn_submit(cache->mount->cairn, request, done, arg, id);
    }
    *read = (struct read){ cache, done, arg, request->key_size };
    memcpy(read->key, request->key, request->key_size);
    int status = cairn_submit(cache->mount->cairn, request, read_done, read, id);
    if (status != 0) {
        free(read);
    }
    return status;
}

int cache_submit_transaction(struct cache *cache, const struct cairn_transaction *transaction,
                             cairn_done_transaction done, void *arg)
{
    return cairn_submit_transaction(cache->mount->cairn, transaction, done, arg);
}

uint64_t cache_begin(struct cache *names, const struct resolve *resolve)
{
    const struct mapping_target *target = &resolve->target;
    size_t size = name_size(target), folder_size = size;
    struct name *name = names->keep != NULL && size > 0 ? get_name(names, target->key, size) : NULL;
    if (name == NULL) {
        return 0;
    }
    while (folder_size > 0 && target->key[folder_size - 1] != '/') {
        folder_size--;
    }
    name->is_known = false;
    return cairn_keep_begin(names->keep, &name->kept, target->key, folder_size, target->key, size);
}

void cache_came(struct cache *names, const struct resolve *resolve, uint64_t turn)
{
    struct name *name =
        turn != 0 ? find_name(names, resolve->target.key, name_size(&resolve->target)) : NULL;
    bool is_device = resolve->has_value && (S_ISCHR(meta_type(&resolve->value_meta)) ||
                                            S_ISBLK(meta_type(&resolve->value_meta)));
    bool depends_below = resolve->target.kind != MAPPING_ROOT &&
                         (resolve->kind != RESOLVE_DIRECTORY || !resolve->has_marker);
    if (name == NULL || is_device || resolve->is_denied ||
        !cairn_keep_came(names->keep, &name->kept, turn, depends_below)) {
        return;
    }
    name->is_known = true;
    name->kind = resolve->kind;
    name->has_value = resolve->has_value;
    name->value_meta = resolve->value_meta;
    name->has_below = resolve->has_below;
    name->has_marker = resolve->has_marker;
    name->marker_meta = resolve->marker_meta;
}

struct cairn_listing *cache_list(struct cache *names, const struct mapping_path *folder)
{
    struct mapping_target target;
    if (names->keep == NULL ||
        mapping_path_to_key(&names->mount->mapping, folder->text, folder->size, &target) != 0 ||
        (target.kind != MAPPING_PLAIN && target.kind != MAPPING_ROOT)) {
        return NULL;
    }
    size_t size = mapping_directory_prefix(&target);
    return size <= CAIRN_KEY_BYTES_MAX ? cairn_keep_list(names->keep, target.key, size) : NULL;
}

void cache_listed(struct cache *names, struct cairn_listing *listing,
                 const struct mapping_path *path, const struct dir_entry *entry)
{
    struct mapping_target target;
    bool has_marker = entry->is_directory && entry->has_meta;
    if (listing == NULL || (!entry->is_directory && !entry->has_meta) ||
        mapping_path_to_key(&names->mount->mapping, path->text, path->size, &target) != 0 ||
        target.kind != MAPPING_PLAIN) {
        return;
    }
    struct name *name = get_name(names, target.key, target.key_size);
    bool is_there = name == NULL || S_ISCHR(meta_type(&entry->meta)) ||
                    S_ISBLK(meta_type(&entry->meta)) || (name->is_known &&
                                     cairn_keep_left_us(names->keep, &name->kept) > 0);
    if (is_there ||
        !cairn_keep_listed(listing, &name->kept, target.key, target.key_size, !has_marker)) {
        return;
    }
    name->is_known = true;
    name->kind = entry->is_directory ? RESOLVE_DIRECTORY : RESOLVE_FILE;
    name->has_value = !entry->is_directory;
    name->has_below = entry->is_directory;
    name->has_marker = has_marker;
    name->value_meta = name->marker_meta = entry->meta;
}

/* --- The kernel */

/* What is told is what is kept. */
static bool is_same(const struct name *name, const struct inode *inode,
                    const struct cairn_meta *meta)
{
    bool is_folder = name->kind == RESOLVE_DIRECTORY;
    const struct cairn_meta *kept = !is_folder         ? &name->value_meta
                                    : name->has_marker ? &name->marker_meta
                                                       : NULL;
    bool is_equal = kept != NULL ? meta != NULL && meta->version == kept->version : meta == NULL;
    return name->is_known && name->kind != RESOLVE_NONE && is_folder == inode->is_directory &&
           is_equal;
}

double cache_grant(struct cache *names, struct inode *inode, const struct cairn_meta *meta)
{
    struct mapping_target target;
    uint64_t now_us = clock_now_us();
    bool is_top = inode->number == INODE_ROOT;
    if (names->keep == NULL || inode->is_detached || inode->is_apart || inode->is_virtual ||
        inode->data != NULL ||
        inode->type != 0 || /* a link is followed without a look at its attributes */
        inode->drafts != NULL || /* who writes it anew sees something else */
        mapping_path_to_key(&names->mount->mapping, inode->path, inode->path_size, &target) != 0) {
        return 0;
    }
    size_t size = name_size(&target);
    if (is_top && size == 0) {
        return TOP_S; /* of the whole keyspace: it has no record, and its attributes are this mount's */
    }
    struct name *name = size > 0 ? find_name(names, target.key, size) : NULL;
    bool is_other =
        name != NULL && name->told_number != inode->number && now_us < name->told_until_us;
    if (name == NULL || is_other || !is_same(name, inode, meta)) {
        return 0;
    }
    uint64_t left_us = cairn_keep_left_us(names->keep, &name->kept);
    if (left_us < MARGIN_US + TOLD_LEAST_US) {
        return 0;
    }
    name->told_number = inode->number;
    name->told_until_us = inode->told_until_us = now_us + left_us;
    return (double)(left_us - MARGIN_US) / 1e6;
}

bool cache_is_granted(const struct inode *inode)
{
    return inode->told_until_us != 0 && clock_now_us() < inode->told_until_us;
}

/* --- Beginning and end */

struct cache *cache_new(struct mount *mount)
{
    struct cache *cache = calloc(1, sizeof *cache);
    if (cache == NULL) {
        abort();
    }
    cache->mount = mount;
    list_init(&cache->used);
    values_init(&cache->values);
    return cache;
}

void cache_enable(struct cache *cache)
{
    static const struct cairn_keep_events events = { on_drop, on_dropped };
    cairn_keep_open(cache->mount->cairn, &events, cache, &cache->keep);
}

bool cache_is_enabled(const struct cache *cache)
{
    return cache->keep != NULL;
}

struct cairn *cache_cairn(const struct cache *cache)
{
    return cache->mount->cairn;
}

const struct mapping *cache_mapping(const struct cache *cache)
{
    return &cache->mount->mapping;
}

void cache_end(struct cache *cache)
{
    if (cache->keep != NULL) {
        cairn_keep_end(cache->keep);
        cairn_step(cache->mount->cairn);
    }
}
