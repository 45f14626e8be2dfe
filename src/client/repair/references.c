/* See references.h. This file has the questions about single keys. */
#include "client/repair/references_private.h"

#include "client/client_private.h"
#include "client/core_private.h"
#include "client/files/names.h"
#include "client/files/side_records.h"

enum { PROBES_MAX = 16 }; /* at once */

static const struct {
    const char *name, *text;
} faults[] = {
    [FAULT_NONE] = { "none", "it is intact" },
    [FAULT_INODE] = { "content", "a recovery lost the content of this hard link" },
    [FAULT_CHUNKS] = { "chunks", "a recovery lost part of this large value" },
    [FAULT_XATTRS] = { "xattrs", "a recovery lost its extended attributes" },
    [FAULT_NAMES] = { "names", "a recovery lost all names of this hard-linked file" },
    [FAULT_SHARED] = { "shared", "a recovery left this file under two keys, and it could not be "
                                 "copied; make room, stop its writers and run `cairn check`" },
    [FAULT_DUPLICATE] = { "duplicate", "another row has its value under a unique index" },
    [FAULT_FILES] = { "files", "this large value was in a data directory that is lost" },
};

const char *fault_name(enum reference_fault fault)
{
    return faults[fault].name;
}

const char *fault_text(enum reference_fault fault)
{
    return faults[fault].text;
}

bool references_are_suspect(struct cairn *cairn)
{
    const struct topology *topology = core_topology(cairn->core);
    return topology && topology->versions_above != 0;
}

int references_use_own_node(struct cairn *cairn, const char *token)
{
    cairn->core->only_address = container_of(cairn->core->links.next, struct link, node)->address;
    return core_identify(cairn->core, token, NULL);
}

struct cairn_request references_make_get(enum cairn_verb verb, struct span key,
                                         const struct cairn_snapshot *snapshot)
{
    return (struct cairn_request){ .verb = verb,
                                   .key = key.data,
                                   .key_size = key.size,
                                   .attributes.form = CAIRN_NAME,
                                   .consistency = snapshot ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE,
                                   .snapshot = snapshot };
}

static int read_meta(struct cairn *cairn, struct span key, const struct cairn_snapshot *snapshot,
                     struct cairn_meta *out)
{
    struct cairn_request get = references_make_get(CAIRN_GET_META, key, snapshot);
    struct cairn_result result;
    int status = cairn_call(cairn, &get, &result);
    *out = result.meta;
    cairn_result_free(&result);
    return status;
}

/* --- Chunks */

int references_list_chunks(struct cairn *cairn, struct span key,
                           const struct cairn_snapshot *snapshot, size_t owner, struct buf *chunks)
{
    struct cairn_request get = references_make_get(CAIRN_GET, key, snapshot);
    struct cairn_result result;
    struct reference reference;
    int status = cairn_call(cairn, &get, &result);
    bool is_large = status == 0 && result.meta.attributes.form == CAIRN_LARGE &&
                    reference_unpack(span_of(result.value, result.value_size), &reference);
    for (uint32_t i = 0; is_large && i < reference.count; i++) {
        struct reference_piece piece;
        struct listed_chunk chunk = { .owner = owner };
        reference_piece(&reference, i, &piece);
        if (!reference_piece_is_hole(&piece)) {
            memcpy(chunk.key, piece.key, sizeof chunk.key);
            buf_append(chunks, &chunk, sizeof chunk);
        }
    }
    cairn_result_free(&result);
    return status == ERR_NOT_FOUND ? 0 : status;
}

struct probe {
    struct listed_chunk *chunk;
    uint64_t id;
    bool is_done;
    int status;
};

static void on_probed(void *arg, struct cairn_result *result)
{
    struct probe *probe = arg;
    probe->is_done = true;
    probe->chunk->is_missing = result->status == ERR_NOT_FOUND;
    probe->status = probe->chunk->is_missing ? 0 : result->status;
}

static int probe_chunks(struct cairn *cairn, struct listed_chunk *chunks, size_t count)
{
    struct probe probes[PROBES_MAX];
    size_t sent = 0;
    int status = 0;
    cairn->core->now_us = sockets_now_us();
    while (status == 0 && sent < count) {
        struct core_question question = { .verb = CAIRN_GET_META,
                                          .space = CAIRN__V1__SPACE__CHUNKS,
                                          .key = span_of(chunks[sent].key, CHUNK_KEY_BYTES) };
        struct probe *probe = &probes[sent];
        *probe = (struct probe){ .chunk = &chunks[sent] };
        status = call_submit_question(cairn->core, &question, on_probed, probe, &probe->id);
        sent += status == 0;
    }
    for (size_t i = 0; i < sent; i++) {
        if (status == 0) {
            status = client_wait_for(cairn, &probes[i].is_done, probes[i].id);
            status = status ? status : probes[i].status;
        } else if (!probes[i].is_done) {
            core_abandon(cairn->core, probes[i].id);
        }
    }
    return status;
}

int references_find_missing(struct cairn *cairn, struct buf *chunks)
{
    struct listed_chunk *all = (void *)chunks->data;
    size_t count = chunks->size / sizeof *all;
    int status = 0;
    for (size_t at = 0; at < count && status == 0; at += PROBES_MAX) {
        status = probe_chunks(cairn, all + at, count - at < PROBES_MAX ? count - at : PROBES_MAX);
    }
    return status;
}

int references_confirm(struct cairn *cairn, struct span key, uint64_t version)
{
    struct cairn_meta now;
    int status = read_meta(cairn, key, NULL, &now);
    bool is_replaced = status == ERR_NOT_FOUND || (status == 0 && now.version != version);
    return is_replaced ? ERR_SNAPSHOT_LOST : status;
}

/* --- One key */

static int probe_value(struct cairn *cairn, struct span key, uint64_t version,
                       const struct cairn_snapshot *snapshot, enum reference_fault *out)
{
    struct buf chunks = { 0 };
    int status = references_list_chunks(cairn, key, snapshot, 0, &chunks);
    status = status ? status : references_find_missing(cairn, &chunks);
    const struct listed_chunk *all = (void *)chunks.data;
    for (size_t i = 0; status == 0 && i < chunks.size / sizeof *all; i++) {
        *out = all[i].is_missing ? FAULT_CHUNKS : *out;
    }
    buf_fini(&chunks);
    bool is_kept = snapshot && snapshot->is_past; /* history frees no chunk that it names */
    return *out == FAULT_CHUNKS && !is_kept ? references_confirm(cairn, key, version) : status;
}

int references_probe_record(struct cairn *cairn, struct span key, const struct cairn_meta *meta,
                            const struct cairn_snapshot *snapshot, enum reference_fault *out)
{
    char inode_key[CAIRN_CONTENT_KEY_BYTES], list_key[INTERNAL_KEY_BYTES];
    struct cairn_meta inode, list;
    int status = 0;
    *out = FAULT_NONE;
    if (meta->attributes.form == CAIRN_NAME) {
        cairn_content_key(meta, inode_key);
        key = span_of_string(inode_key);
        meta = &inode;
        status = read_meta(cairn, key, snapshot, &inode);
        *out = status == ERR_NOT_FOUND ? FAULT_INODE : FAULT_NONE;
    }
    if (status == 0 && meta->attributes.form == CAIRN_LARGE) {
        status = probe_value(cairn, key, meta->version, snapshot, out);
    }
    if (status == 0 && *out == FAULT_NONE && side_records_number(meta) != 0) {
        struct internal_id id = { INTERNAL_XATTR_LIST, side_records_number(meta) };
        status = read_meta(cairn, internal_key_format(id, list_key), snapshot, &list);
        *out = status == ERR_NOT_FOUND ? FAULT_XATTRS : FAULT_NONE;
    }
    return status == ERR_NOT_FOUND ? 0 : status;
}
