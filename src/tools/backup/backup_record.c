/* See backup_record.h. */
#include "tools/backup/backup_record.h"

#include "client/files/record_stamp.h"
#include "client/lock/lock.h"

enum { LOCK_BYTES_MAX = 1 << 20 };

static uint32_t flags_of(const struct cairn_attributes *attributes)
{
    return attributes->mask & CAIRN_ATTR_FLAGS ? attributes->flags : 0;
}

/* A key without a modification time gets the time of its original write. */
struct cairn_request record_make_put(const struct layer_record *record)
{
    struct cairn_request put = { .verb = CAIRN_PUT,
                                 .key = record->key.data,
                                 .key_size = record->key.size,
                                 .attributes = record->meta.attributes,
                                 .id = record->meta.id,
                                 .ctime_us = record->meta.ctime_us };
    put.attributes.form = 0;
    record_stamp_keep(&put.attributes);
    if (!(put.attributes.mask & CAIRN_ATTR_MTIME)) {
        put.attributes.mask |= CAIRN_ATTR_MTIME;
        put.attributes.mtime_us = record->meta.time_us;
    }
    return put;
}

void record_fit_put(struct cairn_request *put, const struct cairn_meta *there)
{
    struct cairn_attributes *gets = &put->attributes;
    if (there->version == 0) {
        return;
    }
    /* With another id, it would be another directory for the programs that are in it. */
    if (put->id == 0 && (flags_of(gets) & flags_of(&there->attributes) & CAIRN_FLAG_DIRECTORY)) {
        put->id = cairn_file_id(put->key, put->key_size, there);
    }
    gets->flags = flags_of(gets);
    gets->mask |= there->attributes.mask & CAIRN_ATTR_FLAGS;
}

static bool is_same_field(const struct cairn_attributes *one, const struct cairn_attributes *other,
                          uint32_t bit, bool is_equal)
{
    return (one->mask & bit) == (other->mask & bit) && (is_equal || !(one->mask & bit));
}

bool record_has_attributes(const struct cairn_meta *there, const struct layer_record *record)
{
    const struct cairn_attributes wanted = record_make_put(record).attributes;
    const struct cairn_attributes *has = &there->attributes;
    return is_same_field(has, &wanted, CAIRN_ATTR_MODE, has->mode == wanted.mode) &&
           is_same_field(has, &wanted, CAIRN_ATTR_UID, has->uid == wanted.uid) &&
           is_same_field(has, &wanted, CAIRN_ATTR_GID, has->gid == wanted.gid) &&
           is_same_field(has, &wanted, CAIRN_ATTR_MTIME, has->mtime_us == wanted.mtime_us) &&
           is_same_field(has, &wanted, CAIRN_ATTR_EXPIRES,
                         has->expires_at_us == wanted.expires_at_us) &&
           is_same_field(has, &wanted, CAIRN_ATTR_UNFINISHED, true) &&
           flags_of(has) == flags_of(&wanted) &&
           (record->meta.id == 0 || record->meta.id == there->id);
}

int record_is_lock(struct backup_walk *walk, const struct layer_record *record, bool *is_lock,
                   struct err *err)
{
    struct buf value = { 0 };
    bool may_be = record->kind == LAYER_VALUE && !record->is_patch &&
                  (record->meta.attributes.mask & CAIRN_ATTR_EXPIRES) &&
                  record->meta.size <= LOCK_BYTES_MAX;
    int status = may_be ? backup_walk_value(walk, record, &value, err) : 0;
    *is_lock = may_be && status == 0 && lock_is_value(value.data, value.size);
    buf_fini(&value);
    return status;
}
