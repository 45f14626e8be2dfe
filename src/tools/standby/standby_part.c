/* See standby_part.h.
 *
 * Records are written as they are stored, so hard links, linked inodes, link counts and attribute
 * lists keep the source's numbers and need no special care. The exception is that a node changes a
 * hard link's own record only under a condition on its version. */
#include "tools/standby/standby_part.h"

#include "base/mem.h"
#include "tools/backup/backup_record.h"
#include "tools/standby/standby_large.h"

enum {
    ITEM_BYTES = 128, /* at least the header of an item */
    LOOKUP_KEYS = 1024,
    COMMIT_TIMEOUT_MS = 60 * 1000,
};

struct part_write {
    struct cairn_request request; /* borrows from the arena; a large value is its reference */
    struct upload *upload;        /* NULL unless the value is large */
    uint64_t derived_id;          /* see find_derived_id */
    bool is_looked_up;
};

/* --- Gathering */

static struct span copy(struct part *part, struct span bytes)
{
    part->bytes += bytes.size;
    return bytes.size > 0
               ? span_of(memcpy(arena_alloc(&part->arena, bytes.size), bytes.data, bytes.size),
                         bytes.size)
               : span_of(NULL, 0);
}

/* Adapts a write to the record that it replaces. */
static void take_there(struct part_write *write, const struct cairn_meta *there)
{
    write->is_looked_up = true;
    if (there->attributes.form == CAIRN_NAME) {
        write->request.condition = CAIRN_IF_VERSION;
        write->request.version = there->version;
    }
    if (write->request.verb == CAIRN_PUT) {
        record_fit_put(&write->request, there);
        write->request.id = write->request.id ? write->request.id : write->derived_id;
    }
}

static void add_write(struct part *part, struct part_write write, const struct cairn_meta *there)
{
    if (part->count == part->capacity) {
        part->capacity = 2 * part->capacity + 64;
        part->writes = mem_realloc(part->writes, part->capacity * sizeof *part->writes);
    }
    part->bytes += ITEM_BYTES;
    write.request.key = copy(part, span_of(write.request.key, write.request.key_size)).data;
    if (there) {
        take_there(&write, there);
    }
    part->writes[part->count++] = write;
}

/* A file without an id has one that is derived from its version, and the source stores that with
 * its next change (base/file_id.h). The standby has other versions, so it stores
 * the id at once. Otherwise that change would turn the file into another one for its readers.
 * Returns 0 for a plain key, which gets a new id with every put. */
static uint64_t find_derived_id(const struct layer_record *record)
{
    enum { OF_A_FILE = CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID | CAIRN_ATTR_FLAGS };
    bool is_file =
        record->kind == LAYER_VALUE && !internal_key_is_inside(record->key) &&
        ((record->meta.attributes.mask & OF_A_FILE) || record->meta.size > CAIRN_VALUE_BYTES_MAX);
    return is_file ? cairn_file_id(record->key.data, record->key.size, &record->meta) : 0;
}

int part_add_put(struct part *part, struct standby *standby, struct backup_walk *walk,
                 const struct layer_record *record, const struct cairn_meta *there)
{
    struct buf value = { 0 };
    struct part_write write = { .request = record_make_put(record),
                                .derived_id = find_derived_id(record) };
    int status = 0;
    if (record->kind == LAYER_VALUE && record->meta.size > CAIRN_VALUE_BYTES_MAX) {
        status = large_upload(standby, walk, record, &write.upload, &value);
    } else if (record->kind == LAYER_VALUE) {
        status = large_read_whole(standby, walk, record, &value);
    }
    if (status == 0) {
        write.request.value = copy(part, buf_span(&value)).data;
        write.request.value_size = value.size;
        write.request.attributes.form = write.upload ? CAIRN_LARGE : 0;
        part->bytes += write.upload ? ITEM_BYTES + CAIRN_KEY_BYTES_MAX + value.size : 0;
        add_write(part, write, there);
    }
    buf_fini(&value);
    return status;
}

void part_add_delete(struct part *part, struct span key, const struct cairn_meta *there)
{
    struct cairn_request request = { .verb = CAIRN_DELETE, .key = key.data, .key_size = key.size };
    add_write(part, (struct part_write){ .request = request }, there);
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
                                                         .key = write->request.key,
                                                         .key_size = write->request.key_size,
                                                         .attributes.form = CAIRN_NAME };
            count += !write->is_looked_up;
        }
        status = count ? cairn_call_many(standby->cairn, batch->gets, count, batch->results) : 0;
        for (size_t i = 0; i < count; i++) {
            const struct cairn_result *result = &batch->results[i];
            take_there(batch->writes[i],
                       result->status == 0 ? &result->meta : &(struct cairn_meta){ 0 });
            cairn_result_free(&batch->results[i]);
        }
    }
    mem_free(batch);
    return standby_note(standby, status);
}

static int send_write(struct cairn_load *load, const struct part_write *write)
{
    if (write->request.verb == CAIRN_DELETE) {
        return cairn_load_write(load, &write->request);
    }
    int status = restorer_load_replace(load, &write->request);
    if (status == 0 && write->upload) {
        struct cairn_request release = client_upload_make_release(write->upload);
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

static void clear(struct part *part, struct standby *standby, bool is_committed)
{
    for (size_t i = 0; i < part->count; i++) {
        large_end(standby, part->writes[i].upload, is_committed);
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
        clear(part, standby, true);
    }
    return status;
}

void part_discard(struct part *part, struct standby *standby)
{
    clear(part, standby, false);
}
