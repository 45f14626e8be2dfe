/* Two watches keep the tree current: one on the directory's keys, and one on the inodes of hard
 * links, whose changes do not appear under their names.
 *
 * A watch outlives outages. If it ends, as when it has fallen behind, the directory is listed
 * again, and each key whose version differs counts as changed. So does every file with hard links.
 * At 65,536 queued names the mount stops reading its watches.
 *
 * A crash takes the tree. The next worker lists the directory without events, and then resumes the
 * watches from the tokens in the ledger. It cannot know whether watchers were told of a name that
 * this *replay* writes, so it reports the name as new. If a token has expired, it does that for all
 * names, and reports those as deleted that the mount knows and the listing lacks. */
#include "notify_private.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/mem.h"
#include "base/name.h"
#include "fsformat/xattr_list.h"
#include "fuse/inode/meta.h"
#include "fuse/lock/locks.h"

enum { RETRY_US = 1000 * 1000, DENIED_RETRY_US = 30 * 1000 * 1000, LINK_DIGITS = 16 };

/* The number in the key of a linked inode; 0 for any other key. */
static uint64_t link_of_key(struct span key)
{
    size_t start = strlen(CAIRN_NAMES_FOLDER);
    char digits[LINK_DIGITS + 1] = "";
    if (key.size == start + LINK_DIGITS) {
        memcpy(digits, key.data + start, LINK_DIGITS);
    }
    return strtoull(digits, NULL, 16);
}

static uint64_t link_of_name(const struct cairn_meta *meta)
{
    char key[CAIRN_CONTENT_KEY_BYTES];
    if (!meta_is_name(meta)) {
        return 0;
    }
    cairn_content_key(meta, key);
    return link_of_key(span_of_string(key));
}

/* Returns whether they have changed. */
static bool set_rights(struct tree_name *name, const struct cairn_meta *meta)
{
    const struct cairn_attributes *set = &meta->attributes;
    struct tree_rights old = name->rights;
    name->rights = (struct tree_rights){ meta->version, set->mask & META_RIGHTS, set->mode,
                                         set->uid, set->gid };
    return old.mask != name->rights.mask || old.mode != set->mode || old.uid != set->uid ||
           old.gid != set->gid;
}

static void note_write(struct notify *notify, struct tree_name *name,
                       const struct cairn_change *change, bool is_attributes)
{
    uint64_t *stamp = is_attributes ? &name->changed : &name->written;
    struct span key = span_of(change->key, change->key_size);
    *stamp = own_merge(notify, *stamp, own_stamp(key, change->meta.version));
    tree_queue(&notify->tree, name);
}

/* Reports an existing name as new, behind the directories above it that this host has not used. A
 * directory that it knows under another id is reported as replaced. */
static void report_anew(struct notify *notify, struct tree_name *name)
{
    if (name->parent == NULL) {
        return;
    }
    if (name->parent->told != RESOLVE_NONE &&
        deliver_latest_knode(deliver_inode(notify, name->parent)) == NULL) {
        report_anew(notify, name->parent);
    }
    const struct inode *known = deliver_inode(notify, name);
    if (name->told != RESOLVE_DIRECTORY || known == NULL || !known->is_directory ||
        known->id == 0 || known->id == name->told_id) {
        tree_tell(name, RESOLVE_NONE, 0);
    } else {
        tree_tell(name, RESOLVE_DIRECTORY, known->id);
    }
    name->has_new_marker |= tree_kind(name) == RESOLVE_DIRECTORY;
    tree_queue(&notify->tree, name);
}

/* Reports a key that the tree lacks as one that came and went. */
static void report_gone(struct notify *notify, const struct mapping_path *path, enum tree_key key)
{
    struct tree_name *name = tree_get(&notify->tree, path);
    if (name != NULL && tree_kind(name) == RESOLVE_NONE) {
        tree_set_version(&notify->tree, name, key, 1);
        tree_set_version(&notify->tree, name, key, 0);
    }
}

/* --- The directory's keys */

bool feed_covers(const struct notify *notify, const struct mapping_path *path)
{
    const struct mapping_path *watched = &notify->directory;
    return path->size >= watched->size && memcmp(path->text, watched->text, watched->size) == 0 &&
           (watched->size == 0 || path->size == watched->size || path->text[watched->size] == '/');
}

static bool is_hidden(const struct notify *notify, struct span key)
{
    return notify->prefix.key_size == 0 &&
           (span_has_prefix(key, span_of_string(CAIRN_NAMES_FOLDER)) ||
            span_has_prefix(key, span_of_string(LOCKS_FOLDER "/")) ||
            span_has_prefix(key, span_of_string(XATTRS_FOLDER "/")));
}

static void remove_key(struct tree *tree, const struct mapping_path *path, enum tree_key key)
{
    struct tree_name *name = tree_find(tree, path);
    if (name != NULL) {
        tree_set_version(tree, name, key, 0);
        tree_prune(tree, name);
    }
}

/* Only the keys of a listing come with their ids. Setting attributes changes no id, but may store a
 * marker's first one. */
static void note_marker(struct tree *tree, struct tree_name *name,
                        const struct cairn_change *change)
{
    bool is_listed = change->kind == CAIRN_CHANGE_PRESENT;
    bool is_same = is_listed ? change->meta.id == name->told_id
                             : change->kind == CAIRN_CHANGE_ATTRIBUTES && name->told_id != 0;
    if (is_listed && tree->is_silent) {
        tree_tell(name, RESOLVE_DIRECTORY, change->meta.id);
    } else if (!is_same) {
        tree_note_marker(tree, name);
    }
}

static void put_key(struct notify *notify, const struct mapping_path *path, enum tree_key key,
                    const struct cairn_change *change)
{
    struct tree_name *name = tree_get(&notify->tree, path);
    if (name == NULL) {
        host_log_once(LOG_WARNING, "notify: too many names, so some files get no events "
                                   "advice=\"watch a smaller directory with -o notify=DIR\"");
        return;
    }
    uint64_t before = name->versions[key], version = change->meta.version & ~NAME_VERSION;
    name->listings[key] = notify->listing;
    if (notify->names.is_replay && version <= before && change->kind == CAIRN_CHANGE_PUT) {
        report_anew(notify, name);
        return;
    }
    if (notify->names.is_replay && version <= before) {
        note_write(notify, name, change, true);
        return;
    }
    if (version == before) {
        return;
    }
    tree_set_version(&notify->tree, name, key, version);
    if (key == TREE_MARKER) {
        note_marker(&notify->tree, name, change);
        /* Mounts also write a marker for the directory's time, which raises no event on a disk. */
        if (set_rights(name, &change->meta) && before != 0) {
            note_write(notify, name, change, true);
        }
        return;
    }
    tree_set_link(&notify->tree, name, link_of_name(&change->meta));
    if (tree_kind(name) == RESOLVE_FILE) {
        set_rights(name, name->link == 0 ? &change->meta : &(struct cairn_meta){ 0 });
    }
    /* After a gap, the writes before an own one are unknown. */
    name->written = change->kind == CAIRN_CHANGE_PRESENT ? NOTIFY_FOREIGN : name->written;
    note_write(notify, name, change, change->kind == CAIRN_CHANGE_ATTRIBUTES);
}

/* A key that ends in a slash is either its directory's marker or the file "%E" in it. */
static void take_name(struct notify *notify, const struct cairn_change *change)
{
    struct span key = span_of(change->key, change->key_size);
    struct mapping_path paths[TREE_KEYS];
    if (is_hidden(notify, key) || !mapping_key_to_path(&notify->mount->mapping, key.data, key.size,
                                                       false, &paths[TREE_VALUE])) {
        return;
    }
    bool may_be_marker = key.data[key.size - 1] == '/';
    if (may_be_marker) {
        paths[TREE_MARKER] = paths[TREE_VALUE];
        paths[TREE_MARKER].size =
            mapping_parent_size(paths[TREE_VALUE].text, paths[TREE_VALUE].size);
    }
    enum tree_key put = TREE_KEYS;
    if (change->kind != CAIRN_CHANGE_DELETE) {
        put = may_be_marker && key_is_marker(&change->meta) ? TREE_MARKER : TREE_VALUE;
        put_key(notify, &paths[put], put, change);
    } else if (notify->names.is_replay) {
        enum tree_key gone = may_be_marker ? TREE_MARKER : TREE_VALUE;
        report_gone(notify, &paths[gone], gone);
    }
    if (put != TREE_VALUE) {
        remove_key(&notify->tree, &paths[TREE_VALUE], TREE_VALUE);
    }
    if (put != TREE_MARKER && may_be_marker) {
        remove_key(&notify->tree, &paths[TREE_MARKER], TREE_MARKER);
    }
}

static void remove_unlisted(void *arg, struct tree_name *name)
{
    struct notify *notify = arg;
    for (enum tree_key key = 0; key < TREE_KEYS; key++) {
        if (name->listings[key] != notify->listing) {
            tree_set_version(&notify->tree, name, key, 0);
        }
    }
    if (name->told != tree_kind(name)) {
        tree_queue(&notify->tree, name);
    }
}

static void report_listed(void *notify, struct tree_name *name)
{
    if (tree_kind(name) != RESOLVE_NONE) {
        report_anew(notify, name);
    }
}

static void report_unlisted(struct notify *notify, const struct inode *inode)
{
    struct mapping_path path = { .size = inode->path_size };
    if (inode_path_error(inode) != 0 || inode == notify->mount->inodes.linked) {
        return;
    }
    LIST_FOR(link, &inode->children)
    {
        report_unlisted(notify, container_of(link, struct inode, sibling));
    }
    CHECK(path.size < sizeof path.text);
    memcpy(path.text, inode->path, path.size);
    if (path.size > notify->directory.size && feed_covers(notify, &path)) {
        report_gone(notify, &path, inode->is_directory ? TREE_MARKER : TREE_VALUE);
    }
}

/* --- Linked inodes */

static void take_link(struct notify *notify, const struct cairn_change *change)
{
    uint64_t link = link_of_key(span_of(change->key, change->key_size));
    HASHCHAIN_FOR(at, &notify->tree.by_link, hash_u64(link))
    {
        struct tree_name *name = container_of(at, struct tree_name, by_link);
        if (name->link == link && change->kind != CAIRN_CHANGE_DELETE) {
            set_rights(name, &change->meta);
            note_write(notify, name, change, change->kind == CAIRN_CHANGE_ATTRIBUTES);
        }
    }
}

static void suspect_link(void *arg, struct tree_name *name)
{
    struct notify *notify = arg;
    if (name->link != 0) {
        name->written = NOTIFY_FOREIGN;
        tree_queue(&notify->tree, name);
    }
}

/* --- The watches */

/* The listing after a crash has ended. The watch starts again, from the dead worker's token. */
static void begin_replay(struct notify *notify, struct feed *feed)
{
    notify->listed = mem_strdup(cairn_watch_token(feed->watch));
    cairn_watch_close(feed->watch);
    feed->watch = NULL;
    feed->is_replay = true;
}

static void feed_ready(struct notify *notify, struct feed *feed)
{
    bool is_names = feed == &notify->names;
    notify->tree.is_silent &= !is_names;
    if (feed->since != NULL && is_names && !feed->is_replay) {
        begin_replay(notify, feed);
        return;
    }
    if (feed->since == NULL && (feed->status != CAIRN_BUSY || feed->has_gap)) {
        tree_visit(&notify->tree, is_names ? remove_unlisted : suspect_link, notify);
        host_log(LOG_INFO, "notify: caught up watch=%s", is_names ? "names" : "links");
    }
    if (feed->has_gap && is_names) {
        tree_visit(&notify->tree, report_listed, notify);
        report_unlisted(notify, notify->mount->inodes.root);
    }
    mem_free(feed->since);
    *feed = (struct feed){ .watch = feed->watch, .is_replay = feed->is_replay };
}

static void feed_failed(struct notify *notify, struct feed *feed, int status)
{
    bool is_names = feed == &notify->names;
    if (status != feed->status) {
        host_log(LOG_WARNING, "notify: a watch has ended, and is started again watch=%s error=%s",
                 is_names ? "names" : "links", cairn_error(status)->name);
    }
    if (feed->watch != NULL) {
        cairn_watch_close(feed->watch);
    }
    bool is_prompt = feed->status == 0 || status == CAIRN_TOO_OLD;
    uint64_t pause_us = is_prompt ? 0 : status == CAIRN_DENIED ? DENIED_RETRY_US : RETRY_US;
    feed->watch = NULL;
    feed->due_us = clock_now_us() + pause_us;
    feed->status = status;
    if (feed->since != NULL && status != CAIRN_TOO_OLD && cairn_error(status)->is_retryable) {
        return;
    }
    feed->has_gap |= feed->since != NULL || feed->is_replay;
    feed->is_replay = false;
    mem_free(feed->since);
    feed->since = NULL;
    notify->tree.is_silent &= !is_names;
}

static int feed_open(struct notify *notify, struct feed *feed)
{
    bool is_names = feed == &notify->names, lists = is_names && !feed->is_replay;
    struct cairn_watch_options options = {
        .prefix = is_names ? (const void *)notify->prefix.key : CAIRN_NAMES_FOLDER,
        .prefix_size = is_names ? notify->prefix.key_size : strlen(CAIRN_NAMES_FOLDER),
        .since = lists ? NULL : feed->since,
        .initial = lists,
        .meta_only = true,
    };
    notify->listing += lists;
    return cairn_watch_open(notify->mount->cairn, &options, &feed->watch);
}

static void fetched(void *feed, int status)
{
    ((struct feed *)feed)->due_us = 0; /* cairn_watch_try repeats an error */
}

/* The links' changes from before a crash need the names. */
uint64_t feed_due_us(const struct notify *notify, const struct feed *feed)
{
    bool needs_names = feed == &notify->links && (feed->since != NULL || feed->has_gap);
    return needs_names && notify->names.status != 0 ? UINT64_MAX : feed->due_us;
}

void feed_save(struct notify *notify, struct feed *feed)
{
    if (feed->has_moved && feed->status == 0 && notify->tree.queued_count == 0 &&
        notify->delivery.name == NULL) {
        feed->has_moved = false;
        token_save(notify, feed);
    }
}

void feed_tick(struct notify *notify, struct feed *feed)
{
    if (clock_now_us() < feed_due_us(notify, feed)) {
        return;
    }
    int status = feed->watch == NULL ? feed_open(notify, feed) : 0;
    for (int i = 0; status >= 0 && feed->watch != NULL && i < NOTIFY_PER_TICK &&
                    notify->tree.queued_count < NOTIFY_QUEUED_MAX;
         i++) {
        struct cairn_change change;
        status = cairn_watch_try(feed->watch, &change);
        if (status == 1 && change.kind == CAIRN_CHANGE_READY) {
            feed_ready(notify, feed);
        } else if (status == 1) {
            (feed == &notify->names ? take_name : take_link)(notify, &change);
        }
    }
    feed->has_moved = true;
    if (status == CAIRN_BUSY) {
        feed->is_replay =
            feed->is_replay && cairn_watch_has_reached(feed->watch, notify->listed) != 1;
        feed->due_us = UINT64_MAX;
        status = cairn_watch_fetch(feed->watch, fetched, feed);
    }
    if (status < 0) {
        feed_failed(notify, feed, status);
    }
}
