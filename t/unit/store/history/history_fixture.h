/* Short words for the commands of history, on top of store_fixture.h. */
#ifndef T_UNIT_STORE_HISTORY_FIXTURE_H
#define T_UNIT_STORE_HISTORY_FIXTURE_H

#include "base/batch_note.h"
#include "base/level_stored.h"
#include "store/history/store_history.h"
#include "store/txn/txn_table.h"

#include "../store_fixture.h"

enum { HISTORY_CHUNK_BYTES = 100000 };

static inline void history_open(struct fixture *fixture)
{
    fixture_init(fixture);
    fixture->config.level = LEVEL_0_2;
    fixture_open(fixture);
}

/* The command's value is in `room`, which the caller frees. */
static inline struct command history_policy_command(struct history_policy policy, struct buf *room)
{
    bool is_packed = history_policy_pack(&policy, NULL, room);
    CHECK(is_packed);
    return (struct command){ .type = COMMAND_HISTORY,
                             .feature_level = LEVEL_0_2,
                             .value = buf_span(room) };
}

static inline struct command history_step_command(struct history_step step,
                                                  uint8_t room[HISTORY_STEP_BYTES_MAX])
{
    return (struct command){ .type = COMMAND_HISTORY,
                             .feature_level = LEVEL_0_2,
                             .value = history_step_pack(&step, room) };
}

/* Begins the value of a COMMAND_TXN. A prepare names its home. */
static inline void history_begin_part(struct buf *part, enum txn_stage stage, uint32_t home)
{
    txn_part_begin(buf_extend(part, TXN_PART_HEAD_BYTES), stage, stage == TXN_PREPARE);
    if (stage == TXN_PREPARE) {
        put_u32(buf_extend(part, 4), home);
    }
}

static inline void history_add_item(struct buf *part, struct batch_item item)
{
    batch_item_pack(buf_extend(part, batch_item_size(&item)), &item);
}

static inline struct command history_part_command(const struct buf *part, uint64_t number)
{
    return (struct command){ .type = COMMAND_TXN,
                             .feature_level = LEVEL_0_2,
                             .session = { 1, 2 },
                             .number = number,
                             .lowest = number,
                             .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                             .value = buf_span(part) };
}

enum { HISTORY_SETTLE_BYTES = TXN_SETTLED_BYTES + TXN_COMMIT_BYTES_MAX };

/* Commits the prepared part with this number at `time`. */
static inline struct command history_settle_command(uint64_t number, uint64_t time,
                                                    uint8_t room[HISTORY_SETTLE_BYTES])
{
    struct command decision = { .type = COMMAND_TXN,
                                .time = time,
                                .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                                .author.user = span_of_string("bob") };
    txn_settled_pack(&(struct txn_id){ { 1, 2 }, number }, TXN_COMMITTED, room);
    size_t size = TXN_SETTLED_BYTES + txn_commit_pack(&decision, room + TXN_SETTLED_BYTES);
    return (struct command){ .type = COMMAND_SETTLE,
                             .feature_level = LEVEL_0_2,
                             .attributes = decision.attributes,
                             .value = span_of(room, size) };
}

/* In these tests each chunk has an upload of its own, whose id begins with the chunk's number. */
static inline void history_chunk_key(uint32_t chunk, uint8_t out[CHUNK_KEY_BYTES])
{
    memset(out, 0, CHUNK_KEY_BYTES);
    put_u32(out, chunk);
}

static inline struct command history_upload_command(struct span key, uint32_t chunk,
                                                    uint8_t room[UPLOAD_BYTES])
{
    memset(room, 0, UPLOAD_BYTES);
    put_u32(room, chunk);
    put_u32(room + UPLOAD_BYTES - 4, 1);
    return (struct command){ .type = COMMAND_UPLOAD,
                             .feature_level = LEVEL_0_2,
                             .key = key,
                             .value = span_of(room, UPLOAD_BYTES) };
}

/* Appends a reference to *out. `uploaded` is the chunk whose upload it ends, or 0. */
static inline void history_reference(const uint32_t *chunks, uint32_t count, uint32_t uploaded,
                                     struct span tail, struct buf *out)
{
    uint8_t upload[CHUNK_KEY_BYTES];
    history_chunk_key(uploaded, upload);
    struct reference reference = { .chunk_bytes = HISTORY_CHUNK_BYTES,
                                   .size = (uint64_t)count * HISTORY_CHUNK_BYTES + tail.size,
                                   .upload = uploaded ? upload : NULL,
                                   .used = uploaded != 0,
                                   .count = count,
                                   .tail = tail };
    reference_pack_head(buf_extend(out, REFERENCE_HEAD_BYTES), &reference);
    for (uint32_t i = 0; i < count; i++) {
        struct reference_piece piece = { .size = HISTORY_CHUNK_BYTES };
        history_chunk_key(chunks[i], piece.key);
        reference_pack_piece(buf_extend(out, REFERENCE_PIECE_BYTES), &piece);
    }
    buf_append_span(out, tail);
}

static inline void history_on_staged(void *ctx, int status, const struct err *err)
{
    (void)err;
    *(int *)ctx = status;
}

/* Replaces the content of `to` by a replica snapshot of `from`. */
static inline void history_copy_replica(struct fixture *from, struct fixture *to)
{
    struct store_image *image;
    struct store_stage *stage;
    fixture_flush(from);
    int status = store_image_open(from->replica, &image, NULL);
    CHECK(status == 0);
    status = store_stage_open(to->replica, store_image_index(image), 1, &stage, NULL);
    while (status == 0 && !store_stage_is_complete(stage)) {
        struct buf bytes = { 0 };
        status = store_image_read(image, store_stage_position(stage), 20000, &bytes, NULL);
        CHECK(status == 0);
        struct blob *chunk = blob_new(bytes.size);
        memcpy(chunk->data, bytes.data, bytes.size);
        store_stage_write(stage, chunk, history_on_staged, &status);
        fake_env_settle(&to->env);
        blob_unref(chunk);
        buf_fini(&bytes);
    }
    CHECK(status == 0);
    status = 1;
    store_stage_install(stage, history_on_staged, &status);
    fake_env_settle(&to->env);
    store_turn_end(to->store);
    fake_env_settle(&to->env);
    CHECK(status == 0);
    store_image_close(image);
    to->time = from->time;
}

#endif
