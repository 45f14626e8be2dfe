/* Repairs large values and attribute lists that have a second owner; see references.h.
 *
 * If only half of a move survives a recovery, two keys refer to the same chunks. If one of them has
 * been deleted or changed since, its partition has a note to free chunks that the other still
 * needs. Either way, each key gets a copy of its value, and the old chunks are freed as usual.
 * Two keys that share a list of extended attributes would lose it when either is deleted.
 *
 * The check reads each partition's notes with a get of a chunk whose upload id is 0, which only an
 * administrator may send. Notes are not held back, so a check that ends later than --keep-replaced
 * may find the chunks gone, and names the key as broken. */
#include "client/client_private.h"
#include "client/core_private.h"
#include "client/files/side_records.h"
#include "client/large/client_upload.h"
#include "client/repair/references_private.h"

enum { RANGE_BYTES = CHUNK_KEY_BYTES + 4 };

/* --- Chunks that are going to be freed */

struct listing {
    struct listed_chunk *chunks;
    size_t count;
    bool is_done;
    int status;
};

/* Returns the index of the first chunk that belongs to this upload or to a later one. */
static size_t find_upload(const struct listed_chunk *chunks, size_t count, const uint8_t *upload)
{
    size_t low = 0, high = count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (memcmp(chunks[middle].key, upload, REFERENCE_UPLOAD_BYTES) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void mark_range(struct listed_chunk *chunks, size_t count, const uint8_t *range)
{
    uint32_t first = get_u32(range + REFERENCE_UPLOAD_BYTES);
    for (size_t i = find_upload(chunks, count, range);
         i < count && memcmp(chunks[i].key, range, REFERENCE_UPLOAD_BYTES) == 0; i++) {
        uint32_t number = get_u32(chunks[i].key + REFERENCE_UPLOAD_BYTES);
        chunks[i].is_noted |= number >= first && number - first < get_u32(range + CHUNK_KEY_BYTES);
    }
}

static void on_listed(void *arg, struct cairn_result *result)
{
    struct listing *listing = arg;
    listing->is_done = true;
    listing->status = result->status;
    for (size_t at = 0; result->status == 0 && at + RANGE_BYTES <= result->value_size;
         at += RANGE_BYTES) {
        mark_range(listing->chunks, listing->count, (const uint8_t *)result->value + at);
    }
}

/* No chunk has the upload id 0. A get of such a key returns the notes of its partition. */
int references_find_noted(struct cairn *cairn, struct listed_chunk *chunks, size_t count)
{
    const struct topology *topology = core_topology(cairn->core);
    if (count == 0 || !references_are_suspect(cairn)) {
        return 0;
    }
    size_t left = topology->partition_count - 1; /* the control group has no keys */
    bool *is_asked = mem_zalloc(topology->partition_count * sizeof *is_asked);
    uint8_t key[CHUNK_KEY_BYTES] = { 0 };
    struct core_question question = { .verb = CAIRN_GET,
                                      .space = CAIRN__V1__SPACE__CHUNKS,
                                      .key = span_of(key, sizeof key) };
    int status = 0;
    for (uint32_t number = 0; left > 0 && status == 0; number++) {
        put_u32(key + REFERENCE_UPLOAD_BYTES, number);
        size_t partition = topology_locate(core_topology(cairn->core), question.key);
        if (is_asked[partition]) {
            continue;
        }
        is_asked[partition] = true;
        left--;
        struct listing listing = { .chunks = chunks, .count = count };
        uint64_t id;
        cairn->core->now_us = sockets_now_us();
        status = call_submit_question(cairn->core, &question, on_listed, &listing, &id);
        status = status ? status : client_wait_for(cairn, &listing.is_done, id);
        status = status ? status : listing.status;
    }
    mem_free(is_asked);
    return status;
}

/* --- Large values */

struct copy {
    struct cairn_result old;
    struct upload *upload;
    bool is_done;
    int status;
};

static void on_uploaded(void *arg, int status)
{
    struct copy *copy = arg;
    copy->is_done = true;
    copy->status = status;
}

/* Uploads the copy, and fills in the two writes that move it to the key. */
static int prepare_copy(struct cairn *cairn, const struct versioned_key *wanted, struct copy *copy,
                        struct cairn_request writes[2])
{
    struct cairn_request get = references_make_get(CAIRN_GET, wanted->key, NULL);
    const struct cairn_meta *meta = &copy->old.meta;
    int status = cairn_call(cairn, &get, &copy->old);
    if (status != 0 || meta->version != wanted->version) {
        return status ? status : ERR_CONDITION_FAILED;
    }
    struct upload_options options = { .key = wanted->key,
                                      .value = span_of(copy->old.value, copy->old.value_size),
                                      .is_reference = true,
                                      .done = on_uploaded,
                                      .arg = copy };
    status = upload_start(cairn->core, &options, &copy->upload);
    sockets_touch(cairn->sockets);
    while (status == 0 && !copy->is_done) {
        status = client_turn(cairn, &copy->is_done);
    }
    if (copy->upload) {
        upload_stop(copy->upload);
    }
    if (status != 0 || copy->status != 0) {
        return status ? status : copy->status;
    }
    writes[1] = client_upload_make_release(copy->upload);
    writes[0] = (struct cairn_request){ .verb = CAIRN_PUT,
                                        .key = wanted->key.data,
                                        .key_size = wanted->key.size,
                                        .value = writes[1].value,
                                        .value_size = writes[1].value_size,
                                        .condition = CAIRN_IF_VERSION,
                                        .version = meta->version,
                                        .attributes = meta->attributes,
                                        .id = meta->id,
                                        .ctime_us = meta->ctime_us };
    record_stamp_keep(&writes[0].attributes);
    return 0;
}

int references_copy_values(struct cairn *cairn, const struct versioned_key *keys, size_t count)
{
    struct copy *copies = mem_zalloc(count * sizeof *copies);
    struct cairn_request *writes = mem_zalloc(2 * count * sizeof *writes);
    int status = 0;
    for (size_t i = 0; i < count && status == 0; i++) {
        status = prepare_copy(cairn, &keys[i], &copies[i], &writes[2 * i]);
    }
    if (status == 0) {
        struct cairn_transaction transaction = { .writes = writes, .write_count = 2 * count };
        struct cairn_outcome outcome;
        status = cairn_transact(cairn, &transaction, &outcome);
        cairn_outcome_free(&outcome);
    }
    for (size_t i = 0; i < count; i++) {
        if (status == 0) {
            upload_mark_moved(copies[i].upload);
        }
        (void)client_upload_end(cairn, copies[i].upload); /* or else it expires */
        cairn_result_free(&copies[i].old);
    }
    mem_free(copies);
    mem_free(writes);
    return status;
}

/* --- Attribute lists */

static uint32_t draw_list_number(struct core *core)
{
    struct attributes drawn = { .mask = ATTRIBUTE_FLAGS };
    do {
        drawn.flags = (uint32_t)core_random(core);
    } while (drawn.flags == 0 || internal_xattrs_of(&drawn).number != drawn.flags);
    return drawn.flags;
}

static int attach_copy(struct cairn *cairn, struct span key, const struct cairn_meta *meta,
                       const struct cairn_result *list)
{
    char room[INTERNAL_KEY_BYTES];
    struct internal_id id = { INTERNAL_XATTR_LIST, draw_list_number(cairn->core) };
    struct span list_key = internal_key_format(id, room);
    uint32_t flags = (meta->attributes.flags & CAIRN_FLAG_DIRECTORY) | (uint32_t)id.number;
    struct cairn_request writes[] = {
        { .verb = CAIRN_PUT,
          .key = list_key.data,
          .key_size = list_key.size,
          .value = list->value,
          .value_size = list->value_size,
          .condition = CAIRN_IF_ABSENT,
          .attributes = list->meta.attributes },
        { .verb = CAIRN_SETATTR,
          .key = key.data,
          .key_size = key.size,
          .condition = CAIRN_IF_VERSION,
          .version = meta->version,
          .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = flags },
          .ctime_us = meta->ctime_us },
    };
    struct cairn_transaction transaction = { .writes = writes, .write_count = 2 };
    struct cairn_outcome outcome;
    int status = cairn_transact(cairn, &transaction, &outcome);
    cairn_outcome_free(&outcome);
    return status;
}

int references_copy_list(struct cairn *cairn, struct span key)
{
    char room[INTERNAL_KEY_BYTES];
    struct cairn_request get = references_make_get(CAIRN_GET_META, key, NULL);
    struct cairn_result file, list = { 0 };
    int status = cairn_call(cairn, &get, &file);
    if (status == 0 && side_records_number(&file.meta) != 0) {
        struct internal_id id = { INTERNAL_XATTR_LIST, side_records_number(&file.meta) };
        get = references_make_get(CAIRN_GET, internal_key_format(id, room), NULL);
        status = cairn_call(cairn, &get, &list);
        status = status ? status : attach_copy(cairn, key, &file.meta, &list);
    }
    cairn_result_free(&file);
    cairn_result_free(&list);
    return status;
}
