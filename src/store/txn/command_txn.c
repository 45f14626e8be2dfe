/* Packs and unpacks the values of transaction commands. command_txn.h has the formats. */
#include "store/txn/command_txn.h"

#include "base/check.h"

uint8_t *txn_part_begin(uint8_t *at, enum txn_stage stage, uint32_t group_count)
{
    put_u32(at, stage);
    put_u32(at + 4, group_count);
    return at + TXN_PART_HEAD_BYTES;
}

bool txn_part_unpack(struct span value, struct txn_part *out)
{
    struct reader reader = reader_of(value);
    uint32_t stage = reader_u32(&reader), count = reader_u32(&reader);
    struct span groups = reader_span(&reader, 4 * (size_t)count);
    bool is_staged = stage & TXN_STAGED;
    stage &= ~(uint32_t)(TXN_STAGED | TXN_LOCKS_HELD);
    bool is_right = stage == TXN_ALONE     ? count == 0 && !is_staged
                    : stage == TXN_PREPARE ? count == 1
                                           : stage == TXN_DECIDE && (count > 0 || is_staged);
    *out = (struct txn_part){ .stage = (uint8_t)stage,
                              .group_count = count,
                              .groups = groups.data,
                              .is_staged = is_staged };
    if (is_staged) {
        out->staged = reader_u64(&reader);
        out->pieces = reader_u32(&reader);
        is_right = is_right && reader.left == 0 && out->pieces <= TXN_PIECES_MAX;
    }
    out->items = span_of(reader.at, reader.left);
    return !reader.bad && is_right;
}

void txn_id_pack(const struct txn_id *id, uint8_t *at)
{
    put_u64(at, id->session.high);
    put_u64(at + 8, id->session.low);
    put_u64(at + 16, id->number);
}

struct txn_id txn_id_unpack(const uint8_t *at)
{
    return (struct txn_id){ { get_u64(at), get_u64(at + 8) }, get_u64(at + 16) };
}

void txn_settled_pack(const struct txn_id *id, enum txn_verdict verdict, uint8_t *at)
{
    txn_id_pack(id, at);
    put_u64(at + TXN_ID_BYTES, verdict);
}

bool txn_settled_next(struct span *rest, struct txn_id *id, enum txn_verdict *verdict)
{
    if (rest->size < TXN_SETTLED_BYTES || get_u64(rest->data + TXN_ID_BYTES) > TXN_UNSTAGED) {
        return false;
    }
    *id = txn_id_unpack(rest->data);
    *verdict = (enum txn_verdict)get_u64(rest->data + TXN_ID_BYTES);
    *rest = span_of(rest->data + TXN_SETTLED_BYTES, rest->size - TXN_SETTLED_BYTES);
    return true;
}

size_t txn_commit_pack(const struct command *decision, uint8_t out[TXN_COMMIT_BYTES_MAX])
{
    struct span user = decision->author.user, claim = decision->author.claim;
    CHECK(user.size <= AUTHOR_USER_BYTES_MAX && claim.size <= AUTHOR_TEXT_BYTES_MAX);
    put_u64(out, decision->time);
    put_u64(out + 8, command_date_us(decision));
    out[16] = (uint8_t)user.size;
    out[17] = (uint8_t)claim.size;
    if (user.size > 0) {
        memcpy(out + TXN_COMMIT_HEAD_BYTES, user.data, user.size);
    }
    if (claim.size > 0) {
        memcpy(out + TXN_COMMIT_HEAD_BYTES + user.size, claim.data, claim.size);
    }
    return TXN_COMMIT_HEAD_BYTES + user.size + claim.size;
}

bool txn_commit_unpack(struct span packed, struct txn_commit *out)
{
    struct reader reader = reader_of(packed);
    out->time = reader_u64(&reader);
    out->date_us = reader_u64(&reader);
    uint16_t sizes = reader_u16(&reader);
    out->author.user = reader_span(&reader, sizes & UINT8_MAX);
    out->author.claim = reader_span(&reader, sizes >> 8);
    return !reader.bad && reader.left == 0 && out->time != 0 &&
           out->author.user.size <= AUTHOR_USER_BYTES_MAX &&
           out->author.claim.size <= AUTHOR_TEXT_BYTES_MAX;
}
