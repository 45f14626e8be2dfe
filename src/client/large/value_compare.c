/* See value_compare.h. */
#include "client/large/value_compare.h"

#include "base/reference.h"
#include "client/large/content.h"

enum { BLOCK_BYTES = 64 << 10 };

struct value_compare {
    struct core_content *contents[2];
    uint64_t offset;  /* the values are equal before it */
    size_t filled[2]; /* of the block that begins there */
    bool is_waiting;
    void (*moved)(void *arg);
    void *arg;
    uint8_t blocks[2][BLOCK_BYTES];
};

void value_compare_free(struct value_compare *state)
{
    if (state) {
        core_content_close(state->contents[0]);
        core_content_close(state->contents[1]);
        mem_free(state);
    }
}

static bool is_large(const struct cairn_result *result)
{
    return result->meta.attributes.form == CAIRN_LARGE;
}

/* Returns true if the checksums show a difference. Else *equal_bytes is how far the values are
 * proved equal. A last piece may be shorter than its chunk, so its checksum proves nothing. */
static bool do_pieces_differ(struct span left, struct span right, enum value_proof proof,
                             uint64_t *equal_bytes)
{
    struct reference a, b;
    if (!reference_unpack(left, &a) || !reference_unpack(right, &b) ||
        a.chunk_bytes != b.chunk_bytes) {
        return false;
    }
    bool is_certain = true;
    for (uint32_t i = 0; i + 1 < a.count && i + 1 < b.count; i++) {
        struct reference_piece one, other;
        reference_piece(&a, i, &one);
        reference_piece(&b, i, &other);
        if (reference_piece_is_hole(&one) != reference_piece_is_hole(&other)) {
            is_certain = false; /* the chunk may hold zeroes */
        } else if (one.checksum != other.checksum) {
            return true;
        } else if (proof == VALUE_BY_BYTES && memcmp(one.key, other.key, sizeof one.key) != 0) {
            is_certain = false;
        }
        *equal_bytes += is_certain ? a.chunk_bytes : 0;
    }
    return false;
}

static void on_moved(void *arg)
{
    struct value_compare *state = arg;
    state->is_waiting = false;
    state->moved(state->arg);
}

static int compare_bytes(struct value_compare *state, uint64_t size)
{
    while (state->offset < size && !state->is_waiting) {
        size_t block = size - state->offset < BLOCK_BYTES ? size - state->offset : BLOCK_BYTES;
        size_t side = state->filled[0] == block, filled = state->filled[side];
        if (filled == block) {
            if (memcmp(state->blocks[0], state->blocks[1], block) != 0) {
                return 1;
            }
            state->offset += block;
            state->filled[0] = state->filled[1] = 0;
            continue;
        }
        int64_t got = core_content_read(state->contents[side], state->offset + filled,
                                        state->blocks[side] + filled, block - filled);
        if (got == ERR_BUSY) {
            state->is_waiting = true;
            core_content_fetch(state->contents[side], on_moved, state);
        } else if (got <= 0) {
            return got == 0 ? 1 : (int)got; /* 0: it is shorter than the other */
        } else {
            state->filled[side] += (size_t)got;
        }
    }
    return state->is_waiting ? ERR_BUSY : 0;
}

int value_compare(struct core *core, const struct cairn_result *left,
                  const struct cairn_result *right, enum value_proof proof,
                  struct value_compare **state, void (*moved)(void *arg), void *arg)
{
    struct span a = span_of(left->value, left->value_size);
    struct span b = span_of(right->value, right->value_size);
    int status = 0;
    if (!*state) {
        uint64_t equal_bytes = 0;
        if (is_large(left) == is_large(right) && (span_equal(a, b) || !is_large(left))) {
            return !span_equal(a, b);
        }
        if (is_large(left) && is_large(right) && do_pieces_differ(a, b, proof, &equal_bytes)) {
            return 1;
        }
        *state = MEM_TRY_NEW(core->gate, struct value_compare);
        if (!*state) {
            return ERR_NO_MEMORY;
        }
        (*state)->offset = equal_bytes;
        (*state)->moved = moved;
        (*state)->arg = arg;
        struct span none = span_of(NULL, 0);
        struct core_content **contents = (*state)->contents;
        status = core_content_open(core, none, a, is_large(left), &contents[0]);
        status = status ? status : core_content_open(core, none, b, is_large(right), &contents[1]);
    }
    status = status ? status : compare_bytes(*state, left->meta.size);
    if (status != ERR_BUSY) {
        value_compare_free(*state);
        *state = NULL;
    }
    return status;
}
