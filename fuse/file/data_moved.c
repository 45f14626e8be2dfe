/* Where a log went that another client renamed.
 *
 * Who has a log open goes on with it after `mv log log.1`, until he is told to open the new one: on a disk
 * a writer's lines follow the file, and a reader gets the last ones. Here the record has another key then,
 * which begins with the old one in every common way to rotate logs (log.1, log-20260131). So the keys that
 * begin so are looked at.
 *
 * A rename keeps size and modification time. But others may have appended to the log since it was read
 * here, before or after it was renamed: then it is greater and younger, and begins with what is known of
 * it. A copy is not the file, and gets no lines: its record names no time, unlike that of a renamed file.
 * Where nothing stands under the old name any more, a grown file needs to name none, for an append behind
 * the rename takes that away.
 *
 * Under other names a file of the same size, time and content may be a copy, and what is written to a must not get into
 * b after `cp -p a b` when somebody removes a. So a rename leaves a mark in the record: a hash of the name that the file had before
 * (data_origin), which copies don't have; scans bring it along. A writer whose file isn't found by its name looks for that mark, in the file's folder, then in
 * the one above, as long as they aren't too full.
 */
#include "data_core.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "fuse/op/op.h"

enum {
    KEYS_MAX = 1000,        /* of a scan: years of rotated logs, but not all that begins with "a" */
    WIDER_KEYS_MAX = 10000, /* of all scans for a mark */
    CANDIDATES_MAX = 4,
};

struct candidate {
    uint64_t modified_us;
    size_t key_size;
    uint8_t key[CAIRN_KEY_BYTES_MAX];
};

struct search {
    struct data *data;
    bool is_gone;
    bool is_shorter; /* nothing stands under the old name, or less than the file had */
    void (*done)(struct data *data, int error);
    struct cairn_scan *scan;
    /* The oldest first: the log that was begun behind ours may begin with the same line. */
    struct candidate candidates[CANDIDATES_MAX];
    size_t count, next;
    bool is_wider;      /* looks for the mark */
    size_t folder_size; /* how much of the key is the folder that is looked at */
    size_t keys_left;
};

uint32_t data_origin(const void *key, size_t key_size)
{
    uint32_t hash = (uint32_t)XXH3_64bits(key, key_size);
    return (hash & ~(uint32_t)CAIRN_FLAG_DIRECTORY) | CAIRN_FLAG_DIRECTORY << 1;
}

static void finish(struct search *search, int error)
{
    if (search->scan != NULL) {
        cairn_scan_close(search->scan);
    }
    search->done(search->data, error);
    free(search);
}

static bool names_time(const struct cairn_meta *meta)
{
    return (meta->attributes.mask & CAIRN_ATTR_MTIME) && meta->attributes.mtime_us != 0;
}

/* A file that has extended attributes, or was locked, keeps its number in the mark's place. */
static bool has_mark(const struct data *data, const struct cairn_meta *meta)
{
    uint32_t number = xattr_id(&data->meta);
    uint32_t mark = number != 0 ? number : data_origin(data->key, data->key_size);
    return (meta->attributes.mask & CAIRN_ATTR_FLAGS) && meta->attributes.flags == mark;
}

static bool may_be_ours(const struct search *search, const struct cairn_entry *entry)
{
    const struct data *data = search->data;
    uint64_t known_us = meta_mtime_us(&data->meta), modified_us = meta_mtime_us(&entry->meta);
    bool is_itself =
        entry->key_size == data->key_size && memcmp(entry->key, data->key, data->key_size) == 0;
    bool is_marked = has_mark(data, &entry->meta);
    if (is_itself || entry->key_size > CAIRN_KEY_BYTES_MAX || (search->is_wider && !is_marked)) {
        return false;
    }
    if (entry->meta.size == data->base_size) {
        return modified_us == known_us;
    }
    return entry->meta.size > data->base_size && modified_us >= known_us &&
           (search->is_gone || is_marked || names_time(&entry->meta));
}

static void note(struct search *search, const struct cairn_entry *entry)
{
    uint64_t modified_us = meta_mtime_us(&entry->meta);
    size_t at = search->count;
    while (at > 0 && search->candidates[at - 1].modified_us > modified_us) {
        at--;
    }
    if (at == CANDIDATES_MAX) {
        return;
    }
    search->count += search->count < CANDIDATES_MAX;
    memmove(&search->candidates[at + 1], &search->candidates[at],
            (search->count - at - 1) * sizeof *search->candidates);
    search->candidates[at].modified_us = modified_us;
    search->candidates[at].key_size = entry->key_size;
    memcpy(search->candidates[at].key, entry->key, entry->key_size);
}

static void read_next(struct search *search);

static void candidate_compared(void *arg, struct cairn_result *result, bool is_ours)
{
    struct search *search = arg;
    struct data *data = search->data;
    if (result->status != 0 && result->status != CAIRN_NOT_FOUND) {
        finish(search, data_errno(result->status));
        return;
    }
    if (!is_ours) {
        search->next++;
        read_next(search);
        return;
    }
    /* Who opened the name meanwhile, to write to it, doesn't mean this file. */
    bool is_wanted =
        data->change == DATA_APPENDED || data->change == DATA_CHANGED || data_is_held(data);
    if (is_wanted) {
        const struct candidate *found = &search->candidates[search->next];
        memcpy(data->key, found->key, found->key_size);
        data->key_size = found->key_size;
        /* Versions of two keys may be the same number by chance. */
        data->base_version = data->meta.version = DATA_NO_VERSION;
        inode_detach(data->pool->inodes, data->inode);
    }
    finish(search, is_wanted ? 0 : ENOENT);
}

static void candidate_read(void *arg, struct cairn_result *result)
{
    struct search *search = arg;
    struct data *data = search->data;
    if (result->status != 0) {
        candidate_compared(search, result, false);
    } else if (data->change == DATA_CHANGED) {
        candidate_compared(search, result, data_is_base(data, result));
    } else if (data->change == DATA_APPENDED && data->content != NULL && search->is_shorter &&
               has_mark(data, &result->meta)) {
        /* The content has what was appended here, so it isn't the beginning of one that others have appended to. */
        candidate_compared(search, result, true);
    } else {
        data_compare_grown(data, result, candidate_compared, search);
    }
}

static void start_scan(struct search *search, size_t prefix_size, size_t limit);

/* Readers keep what they have: for them it isn't worth the search. */
static void look_wider(struct search *search)
{
    const struct data *data = search->data;
    size_t size = search->is_wider ? search->folder_size - 1 : data->key_size;
    if (data_is_held(data) || search->keys_left == 0 ||
        (search->is_wider && search->folder_size <= data->pool->prefix_size)) {
        finish(search, ENOENT);
        return;
    }
    while (size > data->pool->prefix_size && data->key[size - 1] != '/') {
        size--;
    }
    cairn_scan_close(search->scan);
    search->scan = NULL;
    search->is_wider = true;
    search->folder_size = size;
    search->count = search->next = 0;
    start_scan(search, size, search->keys_left);
}

static void read_next(struct search *search)
{
    if (search->next == search->count) {
        look_wider(search);
        return;
    }
    const struct candidate *candidate = &search->candidates[search->next];
    struct cairn_request request = { .verb = CAIRN_GET,
                                     .key = candidate->key,
                                     .key_size = candidate->key_size,
                                     .attributes.form = CAIRN_LARGE };
    struct data *data = search->data;
    int status =
        cairn_submit(data->pool->cairn, &request, candidate_read, search, &data->request_id);
    if (status != 0) {
        finish(search, data_errno(status));
    }
}

static void scan_fetched(void *arg, int status);

static void scan_read(struct search *search)
{
    struct cairn_entry entry;
    int status;
    while ((status = cairn_scan_try(search->scan, &entry)) > 0) {
        search->keys_left -= search->is_wider;
        if (may_be_ours(search, &entry)) {
            note(search, &entry);
        }
    }
    if (status == CAIRN_BUSY) {
        status = cairn_scan_fetch(search->scan, scan_fetched, search);
        if (status == 0) {
            return;
        }
    }
    if (status != 0) {
        finish(search, data_errno(status));
    } else {
        read_next(search);
    }
}

static void scan_fetched(void *arg, int status)
{
    struct search *search = arg;
    if (status != 0) {
        finish(search, data_errno(status));
    } else {
        scan_read(search);
    }
}

bool data_is_content(const struct data *data)
{
    size_t size = strlen(CAIRN_NAMES_FOLDER);
    return data->key_size > size && memcmp(data->key, CAIRN_NAMES_FOLDER, size) == 0;
}

void data_find_moved(struct data *data, const struct cairn_meta *there,
                     void (*done)(struct data *data, int error))
{
    if (data_is_content(data)) {
        done(data, ENOENT); /* a content: its names move, it does not */
        return;
    }
    struct search *search = calloc(1, sizeof *search);
    if (search == NULL) {
        abort();
    }
    *search = (struct search){ .data = data,
                               .is_gone = there == NULL,
                               .is_shorter = there == NULL || there->size < data->base_size,
                               .done = done,
                               .keys_left = WIDER_KEYS_MAX };
    start_scan(search, data->key_size, KEYS_MAX);
}

static void start_scan(struct search *search, size_t prefix_size, size_t limit)
{
    const struct data *data = search->data;
    struct cairn_scan_options options = {
        .prefix = data->key,
        .prefix_size = prefix_size,
        .limit = limit,
        .meta_only = true,
    };
    int status = cairn_scan_open(data->pool->cairn, &options, &search->scan);
    if (status != 0) {
        finish(search, data_errno(status));
    } else {
        scan_read(search);
    }
}
