/* Open files that are too large to be kept whole: their bytes stand in the cluster, and a content (cairn.h, "Large values") has those at hand that are
 * being read or written. A file becomes such a one when a write makes it too large, when it is a log of some size, or when it is found to be one.
 *
 * The content knows what it rests on, so nothing here is compared byte by byte: other versions are told apart by what names their bytes. What was
 * appended while another client appended, too, is read from the old content and written behind the new value.
 *
 * Nobody waits here: what needs the cluster first says EAGAIN, and is tried again by who wants it. */
#include "data_core.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fuse/op/op.h"

enum {
    LOOK_AGAIN_US = 1000,
    PIECE_BYTES = 64 << 10,
    WHOLE_LOG_BYTES_MAX = 1 << 20, /* a content stores no less than a chunk in pieces */
};

int data_adopt_large(struct data *data, const struct cairn_result *result)
{
    int status =
        cairn_content_open(data->pool->cairn, data->key, data->key_size, result, &data->content);
    data->size = status == 0 ? (size_t)cairn_content_size(data->content) : 0;
    return data_errno(status);
}

int data_make_large(struct data *data)
{
    struct cairn_result whole = { .value = data->bytes, .value_size = data->size };
    struct cairn_content *content;
    int status = cairn_content_open(data->pool->cairn, data->key, data->key_size,
                                    data->size > 0 ? &whole : NULL, &content);
    if (status == 0) {
        data->pool->bytes_total -= data->capacity;
        free(data->bytes);
        data->bytes = NULL;
        data->capacity = 0;
        data->content = content;
    }
    return data_errno(status);
}

void data_expect_append(struct data *data)
{
    bool is_stored =
        data_is_ready(data) && data->state == DATA_IDLE && !data_is_dirty(data) && !data->is_local;
    if (is_stored && data->content == NULL && data->size > WHOLE_LOG_BYTES_MAX) {
        data_make_large(data); /* without memory for that it is stored whole, as before */
    }
}

int data_compare_large(const struct data *data, const struct cairn_result *result)
{
    return data->content != NULL ? cairn_content_compare(data->content, result)
                                 : CAIRN_CONTENT_OTHER;
}

int data_read_large(struct data *data, uint64_t offset, void *out, size_t size, size_t *got)
{
    int64_t count = 1;
    while (*got < size && count > 0) {
        count = cairn_content_try_read(data->content, offset + *got, (uint8_t *)out + *got,
                                       size - *got);
        *got += count > 0 ? (size_t)count : 0;
    }
    return count == CAIRN_BUSY ? EAGAIN : count < 0 ? data_errno((int)count) : 0;
}

int data_write_large(struct data *data, uint64_t offset, const void *bytes, size_t size,
                     size_t *done)
{
    int64_t count = 1;
    while (*done < size && count > 0) {
        count = cairn_content_try_write(data->content, offset + *done,
                                        (const uint8_t *)bytes + *done, size - *done);
        *done += count > 0 ? (size_t)count : 0;
    }
    return count == CAIRN_BUSY ? EAGAIN
           : count < 0         ? data_refuse_write(data, offset, size, data_errno((int)count))
                               : 0;
}

/* --- Behind another client's value */

struct rebase {
    struct cairn_content *from; /* NULL: the bytes are `tail` */
    uint8_t *tail;
    uint64_t at, size, to;
    uint8_t piece[PIECE_BYTES];
    size_t got, written;
};

static void end(struct data *data, int error)
{
    struct rebase *rebase = data->rebase;
    data->rebase = NULL;
    cairn_content_close(rebase->from);
    free(rebase->tail);
    free(rebase);
    if (error != 0) {
        data_finish_first(data, error);
    } else {
        data->size = (size_t)cairn_content_size(data->content);
        data_start_commit(data);
    }
}

static int64_t take_piece(struct rebase *rebase)
{
    uint64_t left = rebase->size - rebase->at;
    size_t most = left < PIECE_BYTES ? (size_t)left : PIECE_BYTES;
    if (rebase->from != NULL) {
        return cairn_content_try_read(rebase->from, rebase->at, rebase->piece, most);
    }
    memcpy(rebase->piece, rebase->tail + rebase->at, most);
    return (int64_t)most;
}

static void go_on(struct data *data)
{
    struct rebase *rebase = data->rebase;
    int64_t count = 1;
    while (count > 0 && (rebase->written < rebase->got || rebase->at < rebase->size)) {
        if (rebase->written < rebase->got) {
            count =
                cairn_content_try_write(data->content, rebase->to, rebase->piece + rebase->written,
                                        rebase->got - rebase->written);
            rebase->written += count > 0 ? (size_t)count : 0;
            rebase->to += count > 0 ? (uint64_t)count : 0;
            continue;
        }
        count = take_piece(rebase);
        if (count > 0) {
            rebase->got = (size_t)count;
            rebase->written = 0;
            rebase->at += (uint64_t)count;
        }
    }
    if (count != CAIRN_BUSY) {
        end(data, count < 0 ? data_errno((int)count) : 0);
        return;
    }
    data->state = DATA_WAITING;
    data->again = go_on;
    data->again_us = clock_now_us() + LOOK_AGAIN_US;
    data->pool->wake_at(data->pool, data->again_us);
    data_ref(data);
}

int data_rebase_large(struct data *data, const struct cairn_result *result)
{
    struct rebase *rebase = calloc(1, sizeof *rebase);
    struct cairn_content *content = NULL;
    int status = rebase == NULL ? CAIRN_NO_MEMORY
                                : cairn_content_open(data->pool->cairn, data->key, data->key_size,
                                                     result, &content);
    if (status != 0 || data->pool->wake_at == NULL) {
        cairn_content_close(content);
        free(rebase);
        return status != 0 ? data_errno(status) : EFBIG;
    }
    /* Taken as the handles know it: what lies before base_size was the cluster's. */
    rebase->from = data->content;
    rebase->tail = data->bytes;
    rebase->at = data->base_size;
    rebase->size = data->size;
    rebase->to = cairn_content_size(content);
    data->pool->bytes_total -= data->capacity;
    data->bytes = NULL;
    data->capacity = 0;
    data->content = content;
    data->rebase = rebase;
    data->base_size = (size_t)rebase->to;
    data->base_version = result->meta.version;
    data->meta = result->meta;
    data->is_created = false;
    data->unknown_count = 0;
    go_on(data);
    return EAGAIN;
}
