/* See mirror_feed.h. */
#include "tools/transfer/mirror_feed.h"

#include <stdio.h>

#include "base/hash.h"
#include "base/mem.h"
#include "client/watch/client_watch.h"
#include "tools/cli/ctl.h"
#include "tools/transfer/privacy.h"

struct read_ahead {
    uint64_t version;
    size_t key_size;
    char key[];
};

void mirror_feed_fini(struct mirror_feed *feed)
{
    size_t position = 0;
    uint64_t hash;
    for (void *ahead; (ahead = hashtab_next(&feed->ahead, &position, &hash));) {
        mem_free(ahead);
    }
    hashtab_fini(&feed->ahead);
    hashtab_fini(&feed->checked);
}

/* --- Keys that the mirror has ahead of the watch */

static void note_ahead(struct mirror_feed *feed, struct span key, uint64_t version)
{
    struct read_ahead *ahead = mem_alloc(sizeof *ahead + key.size);
    ahead->version = version;
    ahead->key_size = key.size;
    memcpy(ahead->key, key.data, key.size);
    mem_free(hashtab_put(&feed->ahead, hash_bytes(key.data, key.size), ahead));
}

/* A hard link shows the versions of its inode, which cannot be compared with those of the key. */
static bool is_outdated(struct mirror_feed *feed, const struct cairn_change *change, bool is_link)
{
    uint64_t hash = hash_bytes(change->key, change->key_size);
    const struct read_ahead *ahead = hashtab_find(&feed->ahead, hash);
    if (!ahead ||
        !span_equal(span_of(ahead->key, ahead->key_size), span_of(change->key, change->key_size))) {
        return false;
    }
    if (!is_link && change->kind != CAIRN_CHANGE_DELETE && change->meta.version < ahead->version) {
        return true;
    }
    mem_free(hashtab_take(&feed->ahead, hash));
    return false;
}

/* --- Directories */

/* Returns whether the key exists. Sets feed->status if that is unknown. */
static bool find_meta(struct mirror_feed *feed, struct span key, struct cairn_meta *meta)
{
    struct cairn_request get = { .verb = CAIRN_GET_META, .key = key.data, .key_size = key.size };
    struct cairn_result found;
    int status = cairn_call(feed->cairn, &get, &found);
    *meta = found.meta;
    cairn_result_free(&found);
    feed->status = status == CAIRN_NOT_FOUND || status == CAIRN_DENIED ? 0 : status;
    return status == 0;
}

int mirror_feed_check_above(struct mirror_feed *feed, uint32_t timeout_ms)
{
    mode_t closed;
    int status = privacy_read_above(feed->cairn, NULL, feed->prefix, timeout_ms, &feed->denied_size,
                                    &closed);
    if (status == 0) {
        mirror_set_above(feed->mirror, closed);
    }
    return status;
}

/* Gives the mirror the directory's marker. Returns 1, 0 if there is none, or -1 after a failure. */
static int put_marker(struct mirror_feed *feed, struct span marker)
{
    struct cairn_change change = { .kind = CAIRN_CHANGE_PUT,
                                   .key = marker.data,
                                   .key_size = marker.size };
    if (!find_meta(feed, marker, &change.meta) ||
        !privacy_is_directory_mode(marker, &change.meta.attributes)) {
        return feed->status != 0 ? -1 : 0;
    }
    note_ahead(feed, marker, change.meta.version);
    return mirror_put(feed->mirror, &change, NULL) < 0 ? -1 : 1;
}

/* Gives the mirror the present modes of all directories above the key. Returns 1, 0 if the key has
 * been deleted since, or -1 after a failure. */
static int put_parents(struct mirror_feed *feed, struct span key)
{
    bool has_all = true;
    if (feed->checked.count == 0 && (feed->status = mirror_feed_check_above(feed, 0)) != 0) {
        return -1;
    }
    for (size_t size = feed->prefix.size; size < key.size; size++) {
        struct span marker = span_of(key.data, size);
        if (size == 0 || key.data[size - 1] != '/') {
            continue;
        }
        bool is_there = mirror_has_directory(feed->mirror, marker);
        if (hashtab_put(&feed->checked, hash_bytes(key.data, size), feed) && is_there) {
            continue;
        }
        int found = put_marker(feed, marker);
        if (found < 0) {
            return -1;
        }
        has_all = has_all && (found || is_there);
    }
    /* A private directory may have been removed or renamed since, together with the key. */
    struct cairn_meta meta;
    if (has_all || find_meta(feed, key, &meta)) {
        return 1;
    }
    return feed->status != 0 ? -1 : 0;
}

static void forget_markers(struct mirror_feed *feed)
{
    hashtab_fini(&feed->checked);
    feed->checked = (struct hashtab){ 0 };
}

/* --- Values */

static int put_found(struct mirror_feed *feed, struct span key, const struct cairn_result *found)
{
    struct cairn_change change = {
        .kind = CAIRN_CHANGE_PUT, .key = key.data, .key_size = key.size, .meta = found->meta
    };
    if (found->meta.attributes.form != CAIRN_LARGE) {
        change.value = found->value ? found->value : "";
        change.value_size = found->value_size;
        return mirror_put(feed->mirror, &change, NULL);
    }
    struct large_copy large;
    int changed = -1;
    feed->status = large_copy_open(&large, feed->cairn, found);
    if (feed->status == 0) {
        changed = mirror_put(feed->mirror, &change, &large);
        feed->status = large.status;
    }
    large_copy_close(&large);
    return changed;
}

static int read_once(struct mirror_feed *feed, struct span key, uint64_t *version)
{
    struct cairn_request get = {
        .verb = CAIRN_GET, .key = key.data, .key_size = key.size, .attributes.form = CAIRN_LARGE
    };
    struct cairn_result found;
    feed->status = cairn_call(feed->cairn, &get, &found);
    *version = feed->status == 0 ? found.meta.version : 0;
    forget_markers(feed); /* the value can be newer than they are */
    int is_wanted = feed->status == 0 ? put_parents(feed, key) : -1;
    int changed = is_wanted == 1 ? put_found(feed, key, &found) : is_wanted;
    cairn_result_free(&found);
    return changed;
}

int mirror_feed_read(struct mirror_feed *feed, struct span key, uint64_t *version)
{
    int changed;
    uint64_t lost_version;
    *version = 0;
    do { /* the chunks of a replaced value may be freed while they are read */
        lost_version = *version;
        changed = read_once(feed, key, version);
    } while (feed->status == CAIRN_SNAPSHOT_LOST && *version != lost_version);
    if (feed->status == CAIRN_SNAPSHOT_LOST || feed->status == CAIRN_CORRUPT) {
        char text[300];
        fprintf(stderr,
                "cairn: cannot read the value of %s, which is damaged on the nodes; its file is "
                "not updated until the key is written again (see `cairn check`)\n",
                ctl_escape(key.data, key.size, text, sizeof text));
        feed->unreadable++;
    } else if (feed->status != CAIRN_NOT_FOUND) { /* else its deletion follows */
        return changed;
    }
    feed->status = 0;
    return 0;
}

/* --- Changes */

int mirror_feed_change(struct mirror_feed *feed, const struct cairn_change *change,
                       const struct cairn_watch *watch, uint64_t *version)
{
    struct span key = span_of(change->key, change->key_size);
    bool is_link = client_watch_is_at_link(watch);
    if (feed->batch != client_watch_batch(watch)) {
        feed->batch = client_watch_batch(watch);
        forget_markers(feed);
    }
    feed->status = 0;
    *version = 0;
    if (is_outdated(feed, change, is_link)) {
        return 0;
    }
    if (change->kind == CAIRN_CHANGE_DELETE) {
        return mirror_delete(feed->mirror, key.data, key.size);
    }
    if (change->value || privacy_is_directory_mode(key, &change->meta.attributes)) {
        int is_wanted =
            feed->batch > 0 ? put_parents(feed, key) : 1; /* else the listing had them */
        *version = is_wanted == 1 ? change->meta.version : 0;
        return is_wanted == 1 ? mirror_put(feed->mirror, change, NULL) : is_wanted;
    }
    int changed = mirror_feed_read(feed, key, version);
    if (!is_link && *version > change->meta.version) {
        note_ahead(feed, key, *version);
    }
    return changed;
}
