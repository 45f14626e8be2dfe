#include "meta.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "base/file_time.h"
#include "client/file_access.h"
#include "client/files/record_stamp.h"

enum {
    YIELD_US = 3 * 1000 * 1000,
    /* A mount writes a directory's time at most so long after the change of its entries. */
    WRITTEN_LATE_US = 5 * 1000 * 1000,
    /* The counters of a file that an append has created. */
    NEW_LOG = 1 << STAMP_REWRITES_SHIFT,
};

bool key_is_marker(const struct cairn_meta *meta)
{
    return (meta->attributes.mask & CAIRN_ATTR_FLAGS) &&
           (meta->attributes.flags & CAIRN_FLAG_DIRECTORY);
}

uint32_t meta_type(const struct cairn_meta *meta)
{
    uint32_t type = meta->attributes.mask & CAIRN_ATTR_MODE ? meta->attributes.mode & S_IFMT : 0;
    bool is_known = type == S_IFLNK || type == S_IFIFO || type == S_IFSOCK || type == S_IFCHR ||
                    type == S_IFBLK;
    return is_known ? type : 0;
}

bool type_is_device(uint32_t type)
{
    return S_ISCHR(type) || S_ISBLK(type);
}

static bool is_marked(const struct cairn_meta *meta)
{
    return (meta->attributes.mask & CAIRN_ATTR_MTIME) &&
           file_time_is_marked(meta->attributes.mtime_us);
}

uint64_t meta_mtime_us(const struct cairn_meta *meta)
{
    uint64_t us = meta->attributes.mask & CAIRN_ATTR_MTIME ? meta->attributes.mtime_us : 0;
    us = file_time_unmark(us);
    return us != 0 ? us : meta->time_us;
}

uint64_t meta_yield_mark(const struct cairn_meta *meta)
{
    return file_time_mark(meta_mtime_us(meta));
}

bool meta_asks_to_yield(const struct cairn_meta *meta, uint64_t wall_us)
{
    return is_marked(meta) && wall_us < meta->time_us + YIELD_US;
}

uint64_t meta_ctime_us(const struct cairn_meta *meta)
{
    return meta->ctime_us != 0 ? meta->ctime_us : meta->time_us;
}

bool meta_is_plain(const struct cairn_meta *meta)
{
    return meta->id == 0 && !(meta->attributes.mask & META_KEPT_BY_PUT);
}

bool meta_has_same_rights(const struct cairn_meta *a, const struct cairn_meta *b)
{
    const struct cairn_attributes *x = &a->attributes, *y = &b->attributes;
    uint32_t mask = x->mask & META_RIGHTS;
    return mask == (y->mask & META_RIGHTS) && (!(mask & CAIRN_ATTR_MODE) || x->mode == y->mode) &&
           (!(mask & CAIRN_ATTR_UID) || x->uid == y->uid) &&
           (!(mask & CAIRN_ATTR_GID) || x->gid == y->gid);
}

bool meta_sets_time(const struct cairn_meta *before, const struct cairn_meta *after)
{
    if (before->version == 0 || after->version <= before->version || is_marked(after)) {
        return false;
    }
    if (meta_mtime_us(after) == meta_mtime_us(before)) {
        /* Nothing else has changed, so it was set to the time that it had. */
        return meta_has_same_rights(before, after) &&
               before->attributes.flags == after->attributes.flags;
    }
    int64_t late_us = (int64_t)(after->time_us - meta_mtime_us(after));
    return late_us > WRITTEN_LATE_US || late_us < -WRITTEN_LATE_US;
}

enum meta_change meta_change_since(const struct cairn_meta *before, const struct cairn_meta *after)
{
    if (before == NULL) {
        uint32_t stamp = stamp_marked(record_stamp(&after->attributes), false);
        return stamp == stamp_appended(NEW_LOG) ? META_APPENDED : META_REWRITTEN;
    }
    if (record_stamp(&after->attributes) == 0) {
        bool is_same = after->size == before->size && meta_mtime_us(after) == meta_mtime_us(before);
        return is_same ? META_SAME : META_REWRITTEN;
    }
    uint32_t old = stamp_of(record_stamped(before)), now = record_stamp(&after->attributes);
    if (after->size < before->size || stamp_rewrites(now) != stamp_rewrites(old)) {
        return META_REWRITTEN;
    }
    if (stamp_edits(now) != stamp_edits(old)) {
        return META_EDITED;
    }
    return after->size > before->size ? META_APPENDED : META_SAME;
}

bool meta_is_log(const struct cairn_meta *meta)
{
    return record_stamp(&meta->attributes) & STAMP_APPENDED;
}

bool meta_is_unfinished(const struct cairn_meta *meta)
{
    return record_stamp(&meta->attributes) & STAMP_UNFINISHED;
}

static uint32_t stamp_after(struct cairn *cairn, const struct cairn_meta *before,
                            enum meta_change change)
{
    if (before == NULL) {
        return change == META_SAME       ? STAMP_MARK_ONLY
               : change == META_APPENDED ? stamp_appended(NEW_LOG)
                                         : file_access_new_stamp(cairn);
    }
    uint32_t old = stamp_of(record_stamped(before));
    return change == META_SAME       ? old
           : change == META_APPENDED ? stamp_appended(old)
           : change == META_EDITED   ? stamp_edited(old)
                                     : stamp_rewritten(old);
}

void meta_describe_change(struct cairn *cairn, struct cairn_attributes *attributes,
                          const struct cairn_meta *before, enum meta_change change,
                          bool is_unfinished)
{
    if (file_access_has_stamps(cairn)) {
        uint32_t stamp = stamp_after(cairn, before, change);
        record_stamp_state(attributes, stamp_marked(stamp, is_unfinished));
    }
}

uint64_t meta_device(const void *value, size_t size)
{
    char text[32] = "";
    unsigned major = 0, minor = 0;
    if (value != NULL && size < sizeof text) {
        memcpy(text, value, size);
        sscanf(text, "%u:%u", &major, &minor);
    }
    return makedev(major, minor);
}

bool meta_is_xattr(const char *name)
{
    return strncmp(name, "user.cairn.", strlen("user.cairn.")) == 0;
}

size_t meta_format_xattr(const struct cairn_meta *meta, const char *name,
                         char out[META_XATTR_BYTES])
{
    uint64_t expires_us =
        meta->attributes.mask & CAIRN_ATTR_EXPIRES ? meta->attributes.expires_at_us : 0;
    uint64_t number;
    if (strcmp(name, "user.cairn.version") == 0) {
        number = meta->version;
    } else if (strcmp(name, "user.cairn.size") == 0) {
        number = meta->size;
    } else if (strcmp(name, "user.cairn.expires") == 0 && expires_us != 0) {
        number = expires_us;
    } else {
        return 0;
    }
    return (size_t)snprintf(out, META_XATTR_BYTES, "%llu", (unsigned long long)number);
}

void data_merge_attributes(struct cairn_attributes *to, const struct cairn_attributes *from)
{
    uint32_t stated = record_stamp_stated(from), old = record_stamp(to);
    if (stamp_rewrites(stated) != 0) {
        record_stamp_set(to, stated);
    } else if (stated != 0 && old != 0) {
        record_stamp_set(to, stamp_marked(old, stated & STAMP_UNFINISHED));
    }
    to->mask |= from->mask & ~(CAIRN_ATTR_UNFINISHED | RECORD_STAMP_STATED);
    to->mode = from->mask & CAIRN_ATTR_MODE ? from->mode : to->mode;
    to->uid = from->mask & CAIRN_ATTR_UID ? from->uid : to->uid;
    to->gid = from->mask & CAIRN_ATTR_GID ? from->gid : to->gid;
    to->flags = from->mask & CAIRN_ATTR_FLAGS ? from->flags : to->flags;
    to->mtime_us = from->mask & CAIRN_ATTR_MTIME ? from->mtime_us : to->mtime_us;
    to->expires_at_us = from->mask & CAIRN_ATTR_EXPIRES ? from->expires_at_us : to->expires_at_us;
}

bool setattr_keep_time(struct cairn_attributes *attributes, const struct cairn_meta *meta)
{
    bool would_move = !(attributes->mask & CAIRN_ATTR_MTIME) &&
                      (meta->attributes.mask & CAIRN_ATTR_MTIME) && meta->attributes.mtime_us == 0;
    if (would_move) {
        attributes->mask |= CAIRN_ATTR_MTIME;
        attributes->mtime_us = meta->time_us;
    }
    return would_move;
}

bool meta_is_name(const struct cairn_meta *meta)
{
    return meta->attributes.form == CAIRN_NAME;
}

uint32_t name_type(const struct cairn_meta *name)
{
    return (name->attributes.mode & 017) << 12;
}

void name_path(const struct cairn_meta *name, struct mapping_path *out)
{
    char key[CAIRN_CONTENT_KEY_BYTES];
    cairn_content_key(name, key);
    out->size = (size_t)snprintf(out->text, sizeof out->text, "/%s", strrchr(key, '/'));
}
