/* See txn_uploads.h. */
#include "client/txn/txn_uploads.h"

#include "client/core_private.h"
#include "client/large/upload.h"

struct txn_upload {
    size_t index;
    struct span key, value;
    uint8_t *copy; /* of both, until they are uploaded; NULL if they are borrowed */
    bool follows_link;
    struct upload *upload; /* NULL before its turn */
};

static int start_next(struct txn_uploads *uploads);

int txn_uploads_add(struct txn_uploads *uploads, size_t index, const struct batch_item *put)
{
    struct mem_gate *gate = uploads->core->gate;
    size_t capacity = mem_try_grow(gate, &uploads->values, uploads->capacity, uploads->count + 1,
                                   sizeof *uploads->values);
    if (capacity == 0) {
        return ERR_NO_MEMORY;
    }
    uploads->capacity = capacity;
    struct txn_upload value = {
        .index = index,
        .key = put->key,
        .value = put->value,
        .follows_link = put->condition != BATCH_IF_ABSENT && !batch_addresses_link(put),
    };
    if (!uploads->borrows_values) {
        value.copy = mem_try_alloc(gate, put->key.size + put->value.size);
        if (!value.copy) {
            return ERR_NO_MEMORY;
        }
        value.key.data = memcpy(value.copy, put->key.data, put->key.size);
        value.value.data = memcpy(value.copy + put->key.size, put->value.data, put->value.size);
    }
    uploads->values[uploads->count++] = value;
    return 0;
}

static void on_uploaded(void *arg, int status)
{
    struct txn_uploads *uploads = arg;
    struct txn_upload *value = &uploads->values[uploads->next++];
    mem_free(value->copy);
    value->copy = NULL;
    uploads->has_links |= upload_is_for_link(value->upload);
    if (status != 0 || uploads->next == uploads->count || (status = start_next(uploads)) != 0) {
        uploads->done(uploads->arg, status);
    }
}

static int start_next(struct txn_uploads *uploads)
{
    CHECK(uploads->next < uploads->count);
    struct txn_upload *value = &uploads->values[uploads->next];
    struct upload_options options = { .key = value->key,
                                      .value = value->value,
                                      .follows_link = value->follows_link,
                                      .timeout_ms = uploads->timeout_ms,
                                      .done = on_uploaded,
                                      .arg = uploads };
    return upload_start(uploads->core, &options, &value->upload);
}

int txn_uploads_start(struct txn_uploads *uploads, uint32_t timeout_ms,
                      void (*done)(void *arg, int status), void *arg)
{
    uploads->timeout_ms = timeout_ms;
    uploads->done = done;
    uploads->arg = arg;
    return start_next(uploads);
}

/* Unlike a rename, the put sets no flags. So the file keeps its id and extended attributes. */
static bool append_move(struct txn_uploads *uploads, struct batch_item put,
                        const struct upload *upload)
{
    CHECK(put.kind == BATCH_PUT && put.value.size == 0);
    put.value = upload_reference(upload);
    attributes_carry_reference(&put.attributes);
    put.attributes.form = FORM_MOVED;
    struct batch_item release = { .kind = BATCH_DELETE,
                                  .condition = BATCH_IF_VALUE,
                                  .key = upload_key(upload),
                                  .expected = put.value };
    return batch_try_append(&uploads->batch, uploads->core->gate, &put) &&
           batch_try_append(&uploads->batch, uploads->core->gate, &release);
}

int txn_uploads_rewrite(struct txn_uploads *uploads, struct span batch)
{
    struct batch_item item;
    size_t at = 0;
    buf_clear(&uploads->batch);
    for (size_t index = 0; uploads->count > 0 && batch_next(&batch, &item); index++) {
        bool is_large = at < uploads->count && uploads->values[at].index == index;
        if (is_large ? !append_move(uploads, item, uploads->values[at++].upload)
                     : !batch_try_append(&uploads->batch, uploads->core->gate, &item)) {
            return ERR_NO_MEMORY;
        }
    }
    CHECK(at == uploads->count);
    return 0;
}

size_t txn_uploads_original_index(const struct txn_uploads *uploads, size_t index)
{
    for (size_t i = 0; i < uploads->count && uploads->values[i].index < index; i++) {
        if (--index == uploads->values[i].index) {
            return SIZE_MAX;
        }
    }
    return index;
}

void txn_uploads_mark_moved(struct txn_uploads *uploads)
{
    for (size_t i = 0; i < uploads->count; i++) {
        upload_mark_moved(uploads->values[i].upload);
    }
}

static void on_discarded(void *arg)
{
    struct txn_uploads *uploads = arg;
    if (--uploads->discarding == 0) {
        uploads->done(uploads->arg, 0);
    }
}

bool txn_uploads_discard(struct txn_uploads *uploads, void (*done)(void *arg, int status))
{
    uploads->done = done;
    for (size_t i = 0; i < uploads->count && uploads->values[i].upload; i++) {
        uploads->discarding += upload_discard(uploads->values[i].upload, on_discarded, uploads);
    }
    return uploads->discarding > 0;
}

void txn_uploads_fini(struct txn_uploads *uploads)
{
    for (size_t i = 0; i < uploads->count; i++) {
        upload_free(uploads->values[i].upload);
        mem_free(uploads->values[i].copy);
    }
    mem_free(uploads->values);
    buf_fini(&uploads->batch);
}
