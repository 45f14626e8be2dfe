/* Whether a value is an open file that has grown, where the file is kept whole here and the value has become a large one.
 *
 * What names a large value's bytes says nothing to somebody who has bytes. So as much of it is read as the file had, piece by piece: fetching it whole would
 * cost what a huge file in a small one's place has.
 */
#include "data_core.h"

#include <stdlib.h>
#include <string.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

enum { PIECE_BYTES = 64 << 10 };

struct comparing {
    XXH3_state_t state;
    struct cairn_result result;
    struct cairn_content *content;
    uint64_t at, size, hash; /* of what the file had */
    data_compared done;
    void *arg;
    uint8_t piece[PIECE_BYTES];
};

static void finish(struct comparing *comparing, int status)
{
    bool is_continued = status == 0 && XXH3_64bits_digest(&comparing->state) == comparing->hash;
    comparing->result.status = status;
    cairn_content_close(comparing->content);
    comparing->done(comparing->arg, &comparing->result, is_continued);
    cairn_result_free(&comparing->result);
    free(comparing);
}

static void read_on(void *arg)
{
    struct comparing *comparing = arg;
    int64_t count = 1;
    while (count > 0 && comparing->at < comparing->size) {
        uint64_t left = comparing->size - comparing->at;
        count = cairn_content_try_read(comparing->content, comparing->at, comparing->piece,
                                       left < PIECE_BYTES ? (size_t)left : PIECE_BYTES);
        if (count > 0) {
            XXH3_64bits_update(&comparing->state, comparing->piece, (size_t)count);
            comparing->at += (uint64_t)count;
        }
    }
    if (count == CAIRN_BUSY) {
        cairn_content_fetch(comparing->content, read_on, comparing);
    } else {
        finish(comparing, count < 0 ? (int)count : 0);
    }
}

void data_compare_grown(struct data *data, struct cairn_result *result, data_compared done,
                        void *arg)
{
    bool is_known = data->is_loaded || data->has_mark;
    if (data->content != NULL || result->meta.attributes.form != CAIRN_LARGE || !is_known) {
        done(arg, result, data_is_continued(data, result));
        return;
    }
    struct comparing *comparing = aligned_alloc(_Alignof(struct comparing), sizeof *comparing);
    if (comparing == NULL) {
        abort();
    }
    memset(comparing, 0, sizeof *comparing);
    XXH3_64bits_reset(&comparing->state);
    comparing->result = *result;
    comparing->result.value = cairn_result_take_value(result);
    comparing->size = data->is_loaded ? data->base_size : data->mark_size;
    comparing->hash = data->is_loaded ? XXH3_64bits(data->bytes, data->base_size) : data->mark_hash;
    comparing->done = done;
    comparing->arg = arg;
    int status =
        cairn_content_open(data->pool->cairn, NULL, 0, &comparing->result, &comparing->content);
    if (status != 0) {
        finish(comparing, status);
    } else {
        read_on(comparing);
    }
}
