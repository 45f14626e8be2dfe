/* Reads what the cluster has now, and compares it with the backup. The rules are those of an undo
 * (undo_plan/undo_record.c): a file's id and the number of its lock are not data, and a plain
 * key that was written again with the same value is as it was. */
#include "tools/restore/restore_private.h"

#include <string.h>

#include "base/mem.h"
#include "base/reference.h"
#include "client/lock/lock.h"
#include "tools/backup/backup_io.h"
#include "tools/transfer/xattrs.h"

enum { PATIENCE_MS = 60 * 1000 }; /* as long as the loader retries */

static uint32_t timeout_ms_of(const struct restore *restore)
{
    return restore->ctl->timeout_ms > PATIENCE_MS ? restore->ctl->timeout_ms : PATIENCE_MS;
}

int restore_scan_open(struct restore *restore, bool has_values,
                      const struct cairn_snapshot *snapshot, struct restore_scan *scan)
{
    struct span target = restore_target(restore);
    struct cairn_scan_options options = { .prefix = target.data,
                                          .prefix_size = target.size,
                                          .limit = has_values && restore->is_one_key,
                                          .meta_only = !has_values,
                                          .references = true,
                                          .timeout_ms = timeout_ms_of(restore) };
    *scan = (struct restore_scan){ 0 };
    if (!restore->is_merge) {
        return 0;
    }
    options.consistency = snapshot ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE;
    options.snapshot = snapshot;
    int status = cairn_scan_open(ctl_open(restore->ctl), &options, &scan->scan);
    return status ? ctl_fail_last(restore->ctl, status) : restore_scan_next(restore, scan);
}

int restore_scan_next(struct restore *restore, struct restore_scan *scan)
{
    int got = cairn_scan_next(scan->scan, &scan->entry);
    scan->has_entry = got == 1;
    return got < 0 ? ctl_fail_last(restore->ctl, got) : 0;
}

void restore_scan_close(struct restore_scan *scan)
{
    if (scan->scan) {
        cairn_scan_close(scan->scan);
    }
}

int restore_has_keys(struct restore *restore, struct span prefix)
{
    struct cairn_scan_options options = {
        .prefix = prefix.data, .prefix_size = prefix.size, .limit = 1, .keys_only = true
    };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = cairn_scan_open(ctl_open(restore->ctl), &options, &scan);
    if (status == 0) {
        status = cairn_scan_next(scan, &entry);
        cairn_scan_close(scan);
    }
    return status;
}

static int get(struct restore *restore, enum cairn_verb verb, struct span key,
               struct cairn_result *out)
{
    struct cairn_request request = { .verb = verb,
                                     .key = key.data,
                                     .key_size = key.size,
                                     .attributes.form =
                                         verb == CAIRN_GET ? CAIRN_LARGE : CAIRN_NAME,
                                     .timeout_ms = timeout_ms_of(restore) };
    *out = (struct cairn_result){ 0 };
    return out->status = cairn_call(ctl_open(restore->ctl), &request, out);
}

int restore_get(struct restore *restore, enum cairn_verb verb, struct span key,
                struct cairn_result *out)
{
    int status = get(restore, verb, key, out);
    return status == 0 || status == CAIRN_NOT_FOUND || status == CAIRN_DENIED
               ? 0
               : ctl_fail_key(restore->ctl, status, key.data, key.size);
}

/* --- Comparing */

bool restore_is_lock(const struct cairn_result *there)
{
    return there->status == 0 && (there->meta.attributes.mask & CAIRN_ATTR_EXPIRES) &&
           lock_is_value(there->value, there->value_size);
}

bool restore_has_expired(const struct cairn_attributes *attributes)
{
    return attributes->mask & CAIRN_ATTR_EXPIRES &&
           attributes->expires_at_us <= backup_io_wall_us();
}

static uint32_t flags_of(const struct cairn_meta *meta)
{
    return meta->attributes.mask & CAIRN_ATTR_FLAGS ? meta->attributes.flags : 0;
}

uint64_t restore_mtime_us(const struct cairn_meta *meta)
{
    return meta->attributes.mask & CAIRN_ATTR_MTIME ? meta->attributes.mtime_us : meta->time_us;
}

static bool has_same_attributes(const struct cairn_meta *saved, const struct cairn_meta *there)
{
    enum { RIGHTS = CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID };
    const struct cairn_attributes *a = &saved->attributes, *b = &there->attributes;
    bool is_file = (a->mask & RIGHTS) || ((a->mask | b->mask) & CAIRN_ATTR_MTIME);
    return ((a->mask ^ b->mask) & (RIGHTS | CAIRN_ATTR_EXPIRES)) == 0 &&
           (!(a->mask & CAIRN_ATTR_MODE) || a->mode == b->mode) &&
           (!(a->mask & CAIRN_ATTR_UID) || a->uid == b->uid) &&
           (!(a->mask & CAIRN_ATTR_GID) || a->gid == b->gid) &&
           (!(a->mask & CAIRN_ATTR_EXPIRES) || a->expires_at_us == b->expires_at_us) &&
           ((flags_of(saved) ^ flags_of(there)) & CAIRN_FLAG_DIRECTORY) == 0 &&
           (!is_file || restore_mtime_us(saved) == restore_mtime_us(there));
}

static bool has_same_xattrs(struct restore *restore, struct span saved,
                            const struct cairn_meta *there)
{
    char key[XATTR_KEY_BYTES];
    struct cairn_result list;
    if (xattr_id(there) == 0) {
        return saved.size == 0;
    }
    xattr_key(xattr_id(there), key);
    int status = get(restore, CAIRN_GET, span_of_string(key), &list);
    bool is_same = (status == 0 || status == CAIRN_NOT_FOUND) &&
                   span_equal(saved, span_of(list.value, list.value_size));
    cairn_result_free(&list);
    return is_same;
}

static bool has_same_chunks(struct restore *restore, const struct restore_source *source,
                            const struct cairn_result *there)
{
    uint64_t size = source->record.meta.size;
    struct cairn_content *content;
    struct err err = { 0 };
    if (cairn_content_open(ctl_open(restore->ctl), NULL, 0, there, &content) != 0) {
        return false;
    }
    uint8_t *part = mem_alloc(CHUNK_BYTES), *saved = mem_alloc(CHUNK_BYTES);
    bool is_same = true;
    for (uint64_t at = 0; is_same && at < size; at += CHUNK_BYTES) {
        size_t part_size = size - at < CHUNK_BYTES ? size - at : CHUNK_BYTES;
        is_same =
            cairn_content_read(content, at, part, part_size) == (int64_t)part_size &&
            (source->value.size > 0 ||
             backup_walk_read_range(source->walk, at, saved, part_size, &err) == 0) &&
            memcmp(part, source->value.size > 0 ? source->value.data + at : saved, part_size) == 0;
    }
    mem_free(saved);
    mem_free(part);
    cairn_content_close(content);
    return is_same;
}

bool restore_is_same(struct restore *restore, const struct restore_source *source,
                     const struct cairn_result *there)
{
    return there->status == 0 && there->meta.size == source->record.meta.size &&
           has_same_attributes(&source->record.meta, &there->meta) &&
           (there->meta.attributes.form == CAIRN_LARGE
                ? has_same_chunks(restore, source, there)
                : span_equal(buf_span(&source->value), span_of(there->value, there->value_size))) &&
           has_same_xattrs(restore, buf_span(&source->xattrs), &there->meta);
}
