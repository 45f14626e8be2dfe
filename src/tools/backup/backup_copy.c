/* See backup_copy.h. */
#include "tools/backup/backup_copy.h"

#include "base/internal_key.h"
#include "base/mem.h"
#include "base/name.h"
#include "base/reference.h"
#include "client/large/content_expect.h"
#include "cluster/standby.h"
#include "tools/backup/backup_damage.h"
#include "tools/cli/ctl_broken.h"
#include "tools/history/ctl_past.h"
#include "tools/transfer/xattrs.h"
#include "tools/watch/ctl_follow.h"

enum { FETCH_KEYS = 1024, FETCH_BYTES = 8 << 20, PATCHED_BYTES_MIN = 64 << 10 };

/* A changed key that is written once the values of its batch have been fetched. */
struct change {
    struct span key; /* owned */
    enum layer_kind kind;
    struct cairn_meta name; /* for LAYER_NAME */
    bool wants_old;         /* the base's value is fetched too, to make a patch */
};

struct batch_of_gets {
    size_t count;
    struct cairn_request requests[2 * FETCH_KEYS];
    struct cairn_result results[2 * FETCH_KEYS];
};

struct copying {
    struct backup_copy copy;
    struct backup_walk *base;
    struct layer_record known; /* the base's next key */
    bool has_known;
    struct change changes[FETCH_KEYS];
    size_t change_count;
    uint64_t change_bytes;
    struct buf broken; /* the bodies of the LAYER_BROKEN records, each after its size in 2 bytes */
    struct batch_of_gets values, metas;
    uint8_t chunk[CHUNK_BYTES];
};

/* --- Gets */

/* The get returns the record as it is stored: a hard link is not followed, and a large value is its
 * reference. */
static struct cairn_request make_get(enum cairn_verb verb, struct span key,
                                     const struct cairn_snapshot *snapshot)
{
    return (struct cairn_request){ .verb = verb,
                                   .key = key.data,
                                   .key_size = key.size,
                                   .attributes.form = CAIRN_NAME,
                                   .consistency = CAIRN_SNAPSHOT,
                                   .snapshot = snapshot };
}

static int gets_send(struct batch_of_gets *gets, struct cairn *cairn)
{
    return gets->count ? cairn_call_many(cairn, gets->requests, gets->count, gets->results) : 0;
}

static void gets_clear(struct batch_of_gets *gets)
{
    for (size_t i = 0; i < gets->count; i++) {
        cairn_result_free(&gets->results[i]);
    }
    gets->count = 0;
}

/* --- Values */

static int add_value(struct copying *copying, struct span key, const struct cairn_meta *meta,
                     struct span value)
{
    if (value.size != meta->size) { /* a kind of record that this client cannot read completely */
        char text[100];
        return err_set(copying->copy.err, ERR_UNSUPPORTED,
                       "the value of %s was not received completely",
                       ctl_escape(key.data, key.size, text, sizeof text));
    }
    return layer_add_value(copying->copy.writer, key, meta, value, copying->copy.err);
}

/* Prints which value stops the backup. An error in copy.err would blame the backup's directory. */
static void name_if_damaged(struct copying *copying, struct span key, int64_t status)
{
    char text[PAST_KEY_TEXT_BYTES];
    if (status == ERR_CORRUPT) {
        progress_end(copying->copy.progress);
        fprintf(stderr,
                "cairn: cannot read the value of %s, which is damaged on the nodes; write or "
                "delete that key to back up the others\n",
                ctl_escape(key.data, key.size, text, sizeof text));
    }
}

static int copy_range(struct copying *copying, struct cairn_content *content, struct span key,
                      struct layer_range range)
{
    int status = 0;
    content_expect(content, range.offset, range.offset + range.size);
    for (uint64_t done = 0; done < range.size && status == 0; done += sizeof copying->chunk) {
        uint64_t left = range.size - done;
        size_t size = left < sizeof copying->chunk ? left : sizeof copying->chunk;
        int64_t got = cairn_content_read(content, range.offset + done, copying->chunk, size);
        name_if_damaged(copying, key, got);
        status = got < 0               ? (int)got
                 : (size_t)got != size ? ERR_PROTOCOL
                 : follow_is_over()    ? CAIRN_CANCELLED
                                       : stream_write(&copying->copy.writer->values, copying->chunk,
                                                      size, copying->copy.err);
    }
    return status;
}

/* Adds a value as a patch of the base's, if they share enough. */
static int add_compared(struct copying *copying, struct span key, const struct cairn_meta *meta,
                        struct span old, struct span value)
{
    const struct backup_copy *copy = &copying->copy;
    struct buf packed = { 0 };
    if (value.size != meta->size || !changes_compare_values(old, value, &packed)) {
        buf_fini(&packed);
        return add_value(copying, key, meta, value);
    }
    const struct layer_range none = { 0 }, *ranges = packed.size ? (void *)packed.data : &none;
    size_t count = packed.size / sizeof *ranges;
    int code = 0;
    for (size_t i = 0; i < count && code == 0; i++) {
        code = stream_write(&copy->writer->values, value.data + ranges[i].offset, ranges[i].size,
                            copy->err);
    }
    code = code ? code : layer_add_written(copy->writer, key, meta, ranges, count, copy->err);
    buf_fini(&packed);
    return code;
}

static bool is_large(const struct cairn_result *result)
{
    return result->meta.attributes.form == CAIRN_LARGE;
}

static struct span value_of(const struct cairn_result *result)
{
    return span_of(result->value, result->value_size);
}

static int add_large(struct copying *copying, struct span key, const struct cairn_result *old,
                     const struct cairn_result *found)
{
    struct cairn_content *content = NULL;
    struct cairn_meta meta = found->meta;
    struct buf packed = { 0 };
    bool is_patch =
        old && is_large(old) && changes_find_ranges(value_of(old), value_of(found), &packed);
    int status = cairn_content_open(copying->copy.cairn, NULL, 0, found, &content);
    meta.size = status ? 0 : cairn_content_size(content);
    const struct layer_range whole = { .size = meta.size };
    if (!is_patch) {
        buf_clear(&packed);
        buf_append(&packed, &whole, sizeof whole);
    }
    bool has_holes =
        status == 0 && changes_mark_holes(span_of(found->value, found->value_size), &packed);
    const struct layer_range *ranges = packed.size ? (void *)packed.data : &whole;
    size_t count = packed.size / sizeof *ranges;
    for (size_t i = 0; i < count && status == 0; i++) {
        status = ranges[i].is_hole ? 0 : copy_range(copying, content, key, ranges[i]);
    }
    if (status == 0) {
        bool has_ranges = is_patch || has_holes;
        status = layer_add_written(copying->copy.writer, key, &meta, has_ranges ? ranges : NULL,
                                   has_ranges ? count : 0, copying->copy.err);
    }
    cairn_content_close(content);
    buf_fini(&packed);
    return status;
}

/* Whether only the bytes can show what two versions have in common, and they fit in memory. That is
 * so if a file has changed between inline and chunks, or a mount has rewritten it. */
static bool needs_joining(const struct cairn_result *old, const struct cairn_result *found)
{
    if (old->meta.size > CAIRN_VALUE_BYTES_MAX || found->meta.size > CAIRN_VALUE_BYTES_MAX) {
        return false;
    }
    if (!is_large(old) || !is_large(found)) {
        return is_large(old) || is_large(found);
    }
    struct buf ranges = { 0 };
    bool shares_chunks = changes_find_ranges(value_of(old), value_of(found), &ranges);
    buf_fini(&ranges);
    return !shares_chunks;
}

/* Returns a version's bytes, or none if they cannot be read. The caller frees *joined. */
static struct span join(struct copying *copying, struct span key,
                        const struct cairn_result *version, const struct cairn_snapshot *snapshot,
                        struct cairn_result *joined)
{
    if (!is_large(version)) {
        return value_of(version);
    }
    struct cairn_request get = make_get(CAIRN_GET, key, snapshot);
    get.attributes.form = 0;
    return cairn_call(copying->copy.cairn, &get, joined) == 0 ? value_of(joined) : span_of(NULL, 0);
}

/* Without the old bytes, the value is stored whole. Without the new ones, add_large says why. */
static int add_joined(struct copying *copying, struct span key, const struct cairn_result *old,
                      const struct cairn_result *found)
{
    struct cairn_result joined[2] = { 0 };
    struct span before = join(copying, key, old, copying->copy.before, &joined[0]);
    struct span value = join(copying, key, found, copying->copy.snapshot, &joined[1]);
    int status = value.size == found->meta.size
                     ? add_compared(copying, key, &found->meta, before, value)
                     : add_large(copying, key, old, found);
    cairn_result_free(&joined[0]);
    cairn_result_free(&joined[1]);
    return status;
}

/* `old` is the base's value, or NULL if it was not fetched. */
static int add_fetched(struct copying *copying, struct span key, const struct cairn_result *old,
                       const struct cairn_result *found)
{
    if (found->status == CAIRN_PURGED) {
        char text[PAST_KEY_TEXT_BYTES];
        return err_set(copying->copy.err, ERR_PURGED, "%s: %s", err_info(ERR_PURGED)->text,
                       ctl_escape(key.data, key.size, text, sizeof text));
    }
    if (found->status == CAIRN_NOT_FOUND) {
        return CAIRN_SNAPSHOT_LOST; /* the same snapshot had the key */
    }
    if (found->status != 0) {
        return found->status;
    }
    old = old && old->status == 0 ? old : NULL;
    if (old && needs_joining(old, found)) {
        return add_joined(copying, key, old, found);
    }
    if (is_large(found)) {
        return add_large(copying, key, old, found);
    }
    struct span before = old && !is_large(old) ? value_of(old) : span_of(NULL, 0);
    return add_compared(copying, key, &found->meta, before, value_of(found));
}

/* --- The queue of changes */

static void clear_changes(struct copying *copying)
{
    for (size_t i = 0; i < copying->change_count; i++) {
        mem_free((void *)(uintptr_t)copying->changes[i].key.data);
    }
    copying->change_count = copying->change_bytes = 0;
}

/* Fetches the values of the queued changes, and writes the changes. */
static int fetch(struct copying *copying)
{
    const struct backup_copy *copy = &copying->copy;
    struct batch_of_gets *gets = &copying->values;
    const struct span nothing = span_of(NULL, 0);
    for (size_t i = 0; i < copying->change_count; i++) {
        if (copying->changes[i].wants_old) {
            gets->requests[gets->count++] =
                make_get(CAIRN_GET, copying->changes[i].key, copy->before);
        }
        if (copying->changes[i].kind == LAYER_VALUE) {
            gets->requests[gets->count++] =
                make_get(CAIRN_GET, copying->changes[i].key, copy->snapshot);
        }
    }
    int status = gets_send(gets, copy->cairn);
    status = status == CAIRN_PURGED ? 0 : status; /* add_fetched names the key */
    for (size_t i = 0, at = 0; i < copying->change_count && status == 0; i++) {
        const struct change *change = &copying->changes[i];
        if (change->kind == LAYER_GONE) {
            status = layer_add(copy->writer, LAYER_GONE, change->key, nothing, copy->err);
        } else if (change->kind == LAYER_NAME) {
            status = add_value(copying, change->key, &change->name, nothing);
        } else {
            const struct cairn_result *old = change->wants_old ? &gets->results[at++] : NULL;
            status = add_fetched(copying, change->key, old, &gets->results[at++]);
        }
    }
    gets_clear(gets);
    clear_changes(copying);
    return status;
}

/* `meta` is the key's current metadata, or NULL if the key was deleted. `old` is that of the base's
 * value which it replaces, or NULL. */
static int queue_change(struct copying *copying, struct span key, const struct cairn_meta *old,
                        const struct cairn_meta *meta)
{
    struct change *change = &copying->changes[copying->change_count++];
    *change =
        (struct change){ .key = span_of(memcpy(mem_alloc(key.size), key.data, key.size), key.size),
                         .kind = !meta                                 ? LAYER_GONE
                                 : meta->attributes.form == CAIRN_NAME ? LAYER_NAME
                                                                       : LAYER_VALUE };
    if (change->kind == LAYER_NAME) {
        change->name = *meta;
    }
    change->wants_old = copying->copy.before && old && change->kind == LAYER_VALUE &&
                        old->size >= PATCHED_BYTES_MIN && meta->size >= PATCHED_BYTES_MIN;
    copying->change_bytes += (meta ? meta->size : 0) + (change->wants_old ? old->size : 0);
    bool is_full = copying->change_count == FETCH_KEYS || copying->change_bytes >= FETCH_BYTES;
    return is_full ? fetch(copying) : 0;
}

/* An upload's transaction has not committed. The other two describe the cluster, not its data. */
static bool is_left_out(struct span key)
{
    return span_has_prefix(key, span_of_string(INTERNAL_UPLOAD)) ||
           span_equal(key, span_of_string(STANDBY_MARK_KEY)) ||
           span_equal(key, span_of_string(REFERENCES_BROKEN_KEY));
}

/* Adds a key to the backup's totals, or with a `sign` of -1 removes it. */
static void count_key(struct layer_end *end, struct span key, const struct cairn_meta *meta,
                      int sign)
{
    bool is_shared = span_has_prefix(key, span_of_string(CAIRN_NAMES_FOLDER));
    end->keys += is_shared ? 0 : (uint64_t)sign;
    end->bytes += layer_is_count(key) ? 0 : (uint64_t)sign * meta->size;
    end->version_max = meta->version > end->version_max ? meta->version : end->version_max;
}

/* --- Keys that a recovery has broken */

/* Returns 1 if the key cannot be read, 0 if it can, or an error. An inode is not named, because its
 * links are, unless they would silently get the older copy that the base has. */
static int note_broken(struct copying *copying, struct span key, const struct cairn_meta *meta,
                       bool is_in_base)
{
    const struct backup_copy *copy = &copying->copy;
    enum reference_fault fault;
    bool may_be_lost = copy->unreadable && meta->attributes.form != 0;
    if (!references_are_suspect(copy->cairn) && !may_be_lost) {
        return 0;
    }
    int status = references_probe_record(copy->cairn, key, meta, copy->snapshot, &fault);
    name_if_damaged(copying, key, status);
    if (status == ERR_IO && may_be_lost) {
        ++*copy->unreadable;
        fault = FAULT_FILES;
        status = 0;
    }
    if (status != 0 || fault == FAULT_NONE) {
        return status;
    }
    bool is_unreadable = fault_is_unreadable(fault);
    bool is_named = !internal_key_is_inside(key) || (is_unreadable && is_in_base);
    if (is_named && !(is_unreadable && copy->has_named_broken)) {
        progress_end(copy->progress);
        broken_name_key(key, fault);
    }
    if (is_named && is_unreadable) {
        put_u16(buf_extend(&copying->broken, 2), (uint16_t)(1 + key.size));
        *buf_extend(&copying->broken, 1) = (uint8_t)fault;
        buf_append_span(&copying->broken, key);
    }
    copy->end->has_broken |= is_unreadable;
    return is_unreadable;
}

/* Handles a key whose record differs from the base's, which is `old` or NULL. If it is broken, the
 * base's value stays. A link does not, because its inode may have been deleted since. */
static int take_changed(struct copying *copying, struct span key, const struct cairn_meta *old,
                        const struct cairn_meta *meta)
{
    int status = note_broken(copying, key, meta, old != NULL);
    if (status == 0) {
        count_key(copying->copy.end, key, meta, 1);
        return queue_change(copying, key, old, meta);
    }
    if (status < 0 || !old) {
        return status < 0 ? status : 0;
    }
    if (old->attributes.form == CAIRN_NAME) {
        return queue_change(copying, key, NULL, NULL);
    }
    count_key(copying->copy.end, key, old, 1);
    return 0;
}

static int add_broken(struct copying *copying)
{
    struct reader reader = reader_of(buf_span(&copying->broken));
    int code = 0;
    for (size_t used = 0; used < copying->broken.size && code == 0;) {
        struct span body = reader_span(&reader, reader_u16(&reader));
        code = layer_add(copying->copy.writer, LAYER_BROKEN, span_of(NULL, 0), body,
                         copying->copy.err);
        used += 2 + body.size;
    }
    return code;
}

/* --- Both ways */

static struct copying *copying_new(const struct backup_copy *copy)
{
    struct copying *copying = MEM_NEW(struct copying);
    copying->copy = *copy;
    return copying;
}

static int copying_finish(struct copying *copying, int status)
{
    status = status ? status : fetch(copying);
    status = status ? status : add_broken(copying);
    clear_changes(copying);
    buf_fini(&copying->broken);
    mem_free(copying);
    return status;
}

/* --- By a scan */

static int next_known(struct copying *copying)
{
    int code =
        copying->base ? backup_walk_next(copying->base, &copying->known, copying->copy.err) : 0;
    copying->has_known = code == 1;
    return code < 0 ? code : 0;
}

/* Handles the base's next key, which the scan has not returned. If a history rule hides the key,
 * the base's record stays. So does every record that such a key may refer to. */
static int pass_absent(struct copying *copying)
{
    const struct layer_record *known = &copying->known;
    struct cairn_result found = { 0 };
    uint32_t id;
    if (!copying->copy.has_exclusions) {
        return queue_change(copying, known->key, NULL, NULL);
    }
    bool is_shared = span_has_prefix(known->key, span_of_string(CAIRN_NAMES_FOLDER)) ||
                     xattrs_take_id(known->key.data, known->key.size, &id);
    struct cairn_request get = make_get(CAIRN_GET_META, known->key, copying->copy.snapshot);
    int status = is_shared ? CAIRN_NO_HISTORY : cairn_call(copying->copy.cairn, &get, &found);
    cairn_result_free(&found);
    if (status == CAIRN_NO_HISTORY) {
        count_key(copying->copy.end, known->key, &known->meta, 1);
        return 0;
    }
    return status == 0 || status == CAIRN_NOT_FOUND ? queue_change(copying, known->key, NULL, NULL)
                                                    : status;
}

/* Records as deleted each key of the base that sorts before `key`, or all remaining ones if it is
 * NULL. */
static int pass_known(struct copying *copying, const struct span *key)
{
    int status = 0;
    while (status == 0 && copying->has_known &&
           (!key || span_compare(copying->known.key, *key) < 0)) {
        status = pass_absent(copying);
        status = status ? status : next_known(copying);
    }
    return status;
}

/* A full layer's scan returns the values, or their references. */
static int take_first(struct copying *copying, struct span key, const struct cairn_meta *meta,
                      const struct cairn_entry *entry)
{
    const struct cairn_result found = { .value = entry->value,
                                        .value_size = entry->value_size,
                                        .meta = *meta };
    int status = note_broken(copying, key, meta, false);
    if (status != 0) {
        return status < 0 ? status : 0;
    }
    count_key(copying->copy.end, key, meta, 1);
    return add_fetched(copying, key, NULL, &found);
}

static int take_entry(struct copying *copying, const struct cairn_entry *entry)
{
    struct span key = span_of(entry->key, entry->key_size);
    struct cairn_meta meta = entry->meta;
    if (is_left_out(key)) {
        return 0;
    }
    meta.version &= ~NAME_VERSION;
    progress_update(copying->copy.progress, copying->copy.end->keys);
    if (!copying->base) {
        return take_first(copying, key, &meta, entry);
    }
    int status = pass_known(copying, &key);
    if (status || !copying->has_known || !span_equal(copying->known.key, key)) {
        return status ? status : take_changed(copying, key, NULL, &meta);
    }
    /* A backup made by a version without hard links stores the inode's value under the link's key,
     * possibly with the same version. The kinds must therefore match too. */
    const struct cairn_meta *known = &copying->known.meta;
    bool is_same = known->version == meta.version && known->time_us == meta.time_us &&
                   known->size == meta.size &&
                   (meta.attributes.form == CAIRN_NAME) == (copying->known.kind == LAYER_NAME);
    if (is_same) {
        count_key(copying->copy.end, key, &meta, 1);
    } else {
        status = take_changed(copying, key, known, &meta);
    }
    return status ? status : next_known(copying);
}

int copy_by_scan(const struct backup_copy *copy, struct backup_walk *base)
{
    struct cairn_scan_options options = { .consistency = CAIRN_SNAPSHOT,
                                          .snapshot = copy->snapshot,
                                          .meta_only = base != NULL,
                                          .references = true }; /* do not resolve hard links */
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = cairn_scan_open(copy->cairn, &options, &scan);
    if (status) {
        return status;
    }
    struct copying *copying = copying_new(copy);
    copying->base = base;
    status = next_known(copying);
    while (status == 0 && (status = cairn_scan_next(scan, &entry)) == 1) {
        status = follow_is_over() ? CAIRN_CANCELLED : take_entry(copying, &entry);
    }
    cairn_scan_close(scan);
    return copying_finish(copying, status ? status : pass_known(copying, NULL));
}

/* --- By a list */

static int take_listed(struct copying *copying, struct span key, struct cairn_result *old,
                       struct cairn_result *new)
{
    if (is_left_out(key)) {
        return 0;
    }
    old->meta.version &= ~NAME_VERSION;
    new->meta.version &= ~NAME_VERSION;
    if (old->status == 0) {
        count_key(copying->copy.end, key, &old->meta, -1);
    }
    if (new->status == 0) {
        return take_changed(copying, key, old->status == 0 ? &old->meta : NULL, &new->meta);
    }
    return old->status == 0 ? queue_change(copying, key, NULL, NULL) : 0;
}

/* The sizes come first, because they decide how many values fit into a batch. */
static int take_list(struct copying *copying, const struct span *keys, size_t count)
{
    struct batch_of_gets *gets = &copying->metas;
    for (size_t i = 0; i < count; i++) {
        gets->requests[gets->count++] = make_get(CAIRN_GET_META, keys[i], copying->copy.before);
        gets->requests[gets->count++] = make_get(CAIRN_GET_META, keys[i], copying->copy.snapshot);
    }
    int status = gets_send(gets, copying->copy.cairn);
    for (size_t i = 0; i < count && status == 0; i++) {
        status = take_listed(copying, keys[i], &gets->results[2 * i], &gets->results[2 * i + 1]);
    }
    gets_clear(gets);
    return status;
}

int copy_by_list(const struct backup_copy *copy, const struct changed_keys *changes)
{
    struct copying *copying = copying_new(copy);
    int status = 0;
    for (size_t at = 0; at < changes->count && status == 0; at += FETCH_KEYS) {
        size_t count = changes->count - at < FETCH_KEYS ? changes->count - at : FETCH_KEYS;
        progress_update(copy->progress, at);
        status = follow_is_over() ? CAIRN_CANCELLED : take_list(copying, changes->keys + at, count);
    }
    return copying_finish(copying, status);
}

/* --- Reading the list of broken keys */

struct naming {
    struct span prefix;
    bool has_named;
};

static int name_broken(void *ctx, struct span body, struct err *err)
{
    struct naming *naming = ctx;
    struct span key = span_of(body.data + 1, body.size - 1);
    if (span_has_prefix(key, naming->prefix)) {
        enum reference_fault fault = body.data[0];
        broken_name_key(key, fault_is_unreadable(fault) ? fault : FAULT_CHUNKS);
        naming->has_named = true;
    }
    return 0;
}

int copy_name_broken(const struct backup_set *set, size_t at, struct span prefix)
{
    struct naming naming = { .prefix = prefix };
    struct err err = { 0 };
    int code = backup_damage_read_broken(set, at, name_broken, &naming, &err);
    if (naming.has_named) {
        fprintf(stderr,
                "cairn: these keys were already broken when backup %u was taken; get them from a "
                "backup of before the recovery, with `cairn restore --missing --at NUMBER`\n",
                set->layers[at].number);
    }
    return code ? ctl_fail(code, "%s", err.text) : 0;
}
