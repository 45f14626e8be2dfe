/* See standby_part.h.
 *
 * Records are written as they are stored, so hard links, linked inodes, link counts and attribute
 * lists keep the source's numbers and need no special care. The exception is that a node changes a
 * hard link's own record only under a condition on its version. */
#include "tools/standby/standby_part.h"

#include "base/mem.h"
#include "client/lock/lock.h"
#include "tools/standby/standby_large.h"

enum {
    ITEM_BYTES = 128, /* at least the header of an item */
    LOOKUP_KEYS = 1024,
    COMMIT_TIMEOUT_MS = 60 * 1000,
    LOCK_BYTES_MAX = 1 << 20,
};

struct part_write {
    struct span key, value; /* in the part's arena; the value of a large one is its reference */
    struct cairn_attributes attributes;
    uint64_t id, ctime_us;
    struct large_upload *upload; /* NULL unless the value is large */
    uint64_t link_version;       /* not 0 if the key is a hard link now */
    bool is_delete, is_looked_up;
};

static bool is_directory(const struct cairn_attributes *attributes)
{
    return (attributes->mask & CAIRN_ATTR_FLAGS) && (attributes->flags & CAIRN_FLAG_DIRECTORY);
}

/* A key without a modification time gets the time of its original write. */
static struct cairn_attributes attributes_of(const struct layer_record *record)
{
    struct cairn_attributes attributes = record->meta.attributes;
    attributes.form = 0;
    if (!(attributes.mask & CAIRN_ATTR_MTIME)) {
        attributes.mask |= CAIRN_ATTR_MTIME;
        attributes.mtime_us = record->meta.time_us;
    }
    return attributes;
}

static bool is_same_field(const struct cairn_attributes *one, const struct cairn_attributes *other,
                          uint32_t bit, bool is_equal)
{
    return (one->mask & bit) == (other->mask & bit) && (is_equal || !(one->mask & bit));
}

bool part_has_attributes(const struct cairn_meta *there, const struct layer_record *record)
{
    const struct cairn_attributes wanted = attributes_of(record), *has = &there->attributes;
    uint32_t flags = has->mask & CAIRN_ATTR_FLAGS ? has->flags : 0;
    return is_same_field(has, &wanted, CAIRN_ATTR_MODE, has->mode == wanted.mode) &&
           is_same_field(has, &wanted, CAIRN_ATTR_UID, has->uid == wanted.uid) &&
           is_same_field(has, &wanted, CAIRN_ATTR_GID, has->gid == wanted.gid) &&
           is_same_field(has, &wanted, CAIRN_ATTR_MTIME, has->mtime_us == wanted.mtime_us) &&
           is_same_field(has, &wanted, CAIRN_ATTR_EXPIRES,
                         has->expires_at_us == wanted.expires_at_us) &&
           flags == (wanted.mask & CAIRN_ATTR_FLAGS ? wanted.flags : 0) &&
           (record->meta.id == 0 || record->meta.id == there->id);
}

int part_check_left_out(struct standby *standby, struct backup_walk *walk,
                        const struct layer_record *record, bool *is_left_out)
{
    struct buf value = { 0 };
    int status = 0;
    *is_left_out = span_has_prefix(record->key, span_of_string(INTERNAL_LOCKS));
    if (!*is_left_out && record->kind == LAYER_VALUE && !record->is_patch &&
        (record->meta.attributes.mask & CAIRN_ATTR_EXPIRES) &&
        record->meta.size <= LOCK_BYTES_MAX) {
        status = backup_walk_value(walk, record, &value, &standby->err);
        *is_left_out = status == 0 && lock_is_value(value.data, value.size);
    }
    buf_fini(&value);
    return status;
}

/* --- Gathering */

static struct span copy(struct part *part, struct span bytes)
{
    part->bytes += bytes.size;
    return bytes.size > 0
               ? span_of(memcpy(arena_alloc(&part->arena, bytes.size), bytes.data, bytes.size),
                         bytes.size)
               : span_of(NULL, 0);
}

static struct part_write *add_write(struct part *part, struct span key)
{
    if (part->count == part->capacity) {
        part->capacity = 2 * part->capacity + 64;
        part->writes = mem_realloc(part->writes, part->capacity * sizeof *part->writes);
    }
    part->bytes += ITEM_BYTES;
    part->writes[part->count] = (struct part_write){ .key = copy(part, key) };
    return &part->writes[part->count++];
}

/* Adapts a write to the record that it replaces. */
static void take_there(struct part_write *write, struct span key, const struct cairn_meta *there)
{
    write->is_looked_up = true;
    write->link_version = there->attributes.form == CAIRN_NAME ? there->version : 0;
    if (write->is_delete || there->version == 0) {
        return;
    }
    /* With another id, it would be another directory for the programs that are in it. */
    if (write->id == 0 && is_directory(&write->attributes) && is_directory(&there->attributes)) {
        write->id = cairn_file_id(key.data, key.size, there);
    }
    if (!(write->attributes.mask & CAIRN_ATTR_FLAGS) &&
        (there->attributes.mask & CAIRN_ATTR_FLAGS)) {
        write->attributes.mask |= CAIRN_ATTR_FLAGS;
        write->attributes.flags = 0;
    }
}

int part_add_put(struct part *part, struct standby *standby, struct backup_walk *walk,
                 const struct layer_record *record, const struct cairn_meta *there)
{
    struct buf value = { 0 };
    struct large_upload *upload = NULL;
    int status = 0;
    if (record->kind == LAYER_VALUE && record->meta.size > CAIRN_VALUE_BYTES_MAX) {
        status = large_upload(standby, walk, record, &upload, &value);
    } else if (record->kind == LAYER_VALUE) {
        status = large_read_whole(standby, walk, record, &value);
    }
    if (status == 0) {
        struct part_write *write = add_write(part, record->key);
        write->value = copy(part, buf_span(&value));
        write->attributes = attributes_of(record);
        write->id = record->meta.id;
        write->ctime_us = record->meta.ctime_us;
        write->upload = upload;
        part->bytes += upload ? ITEM_BYTES + sizeof upload->key + upload->reference.size : 0;
        if (there) {
            take_there(write, write->key, there);
        }
    }
    buf_fini(&value);
    return status;
}

void part_add_delete(struct part *part, struct span key, const struct cairn_meta *there)
{
    struct part_write *write = add_write(part, key);
    write->is_delete = true;
    if (there) {
        take_there(write, write->key, there);
    }
}

/* --- Committing */

struct lookups {
    struct cairn_request gets[LOOKUP_KEYS];
    struct cairn_result results[LOOKUP_KEYS];
    struct part_write *writes[LOOKUP_KEYS];
};

static int look_up(struct part *part, struct standby *standby)
{
    struct lookups *batch = MEM_NEW(struct lookups);
    int status = 0;
    for (size_t at = 0; at < part->count && status == 0;) {
        size_t count = 0;
        for (; at < part->count && count < LOOKUP_KEYS; at++) {
            struct part_write *write = &part->writes[at];
            batch->writes[count] = write;
            batch->gets[count] = (struct cairn_request){ .verb = CAIRN_GET_META,
                                                         .key = write->key.data,
                                                         .key_size = write->key.size,
                                                         .attributes.form = CAIRN_NAME };
            count += !write->is_looked_up;
        }
        status = count ? cairn_call_many(standby->cairn, batch->gets, count, batch->results) : 0;
        for (size_t i = 0; i < count; i++) {
            const struct cairn_result *result = &batch->results[i];
            take_there(batch->writes[i], batch->writes[i]->key,
                       result->status == 0 ? &result->meta : &(struct cairn_meta){ 0 });
            cairn_result_free(&batch->results[i]);
        }
    }
    mem_free(batch);
    return standby_note(standby, status);
}

static int send_write(struct cairn_load *load, const struct part_write *write)
{
    struct cairn_request request = {
        .verb = write->is_delete ? CAIRN_DELETE : CAIRN_PUT,
        .key = write->key.data,
        .key_size = write->key.size,
        .value = write->value.data,
        .value_size = write->value.size,
        .condition = write->link_version ? CAIRN_IF_VERSION : CAIRN_ALWAYS,
        .version = write->link_version,
        .attributes = write->attributes,
        .id = write->id,
        .ctime_us = write->ctime_us,
    };
    if (write->is_delete) {
        return cairn_load_write(load, &request);
    }
    request.attributes.form = write->upload ? CAIRN_LARGE : 0;
    int status = restorer_load_replace(load, &request);
    if (status == 0 && write->upload) {
        struct cairn_request release = large_make_release(write->upload);
        status = cairn_load_write(load, &release);
    }
    return status;
}

static int send_all(const struct part *part, struct standby *standby,
                    const struct standby_mark *next)
{
    uint8_t room[STANDBY_MARK_BYTES];
    struct cairn_request mark = standby_make_put(standby, next, room);
    struct cairn_outcome outcome;
    struct cairn_load *load;
    int status = restorer_load_open(standby->cairn, &load);
    if (status != 0) {
        return status;
    }
    status = cairn_load_write(load, &mark);
    for (size_t i = 0; i < part->count && status == 0; i++) {
        status = send_write(load, &part->writes[i]);
    }
    if (status != 0) {
        cairn_load_abandon(load);
        return status;
    }
    status = cairn_load_commit(load, COMMIT_TIMEOUT_MS, &outcome);
    cairn_outcome_free(&outcome);
    return status;
}

/* With `standby`, also deletes the uploads. */
static void clear(struct part *part, struct standby *standby)
{
    for (size_t i = 0; i < part->count; i++) {
        if (standby && part->writes[i].upload) {
            large_delete(standby, part->writes[i].upload);
        }
        large_free(part->writes[i].upload);
    }
    mem_free(part->writes);
    arena_fini(&part->arena);
    *part = (struct part){ 0 };
}

int part_commit(struct part *part, struct standby *standby, const struct standby_mark *next)
{
    if (part->count == 0) {
        return standby_write(standby, next);
    }
    int status = look_up(part, standby);
    status = status ? status : standby_conclude(standby, next, send_all(part, standby, next));
    if (status == 0) {
        clear(part, NULL);
    }
    return status;
}

void part_discard(struct part *part, struct standby *standby)
{
    clear(part, standby);
}
