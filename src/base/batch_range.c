/* Packs and unpacks range conditions, and summarizes their keys. See batch_range.h. */
#include "base/batch_range.h"

#include "base/check.h"
#include "base/hash.h"

const char batch_range_limit_text[] =
    "a transaction may check at most 256 key ranges, with 16,384 keys and 64 MiB of values per "
    "partition in total (fewer than 16 partitions count as 16); use narrower ranges";

void range_summary_add(struct range_summary *summary, struct span key, uint64_t version,
                       uint64_t bytes)
{
    summary->keys++;
    summary->bytes += bytes;
    summary->digest += hash_u64(hash_key(0, key) ^ hash_u64(version));
}

bool range_cost_add(struct range_cost *cost, const struct range_summary *summary,
                    uint64_t partitions)
{
    cost->ranges++;
    cost->keys += summary->keys;
    cost->bytes += summary->bytes;
    return cost->ranges <= BATCH_RANGES_MAX &&
           cost->keys <= limit_scaled(BATCH_RANGE_KEYS_MAX, partitions) &&
           cost->bytes <= limit_scaled(BATCH_RANGE_BYTES_MAX, partitions);
}

static uint8_t *pack_bound(uint8_t *at, struct span bound)
{
    CHECK(bound.size <= BATCH_RANGE_BOUND_BYTES);
    if (bound.size > 0) {
        memcpy(at, bound.data, bound.size);
    }
    return at + bound.size;
}

struct batch_item batch_range_pack(const struct batch_range *range, uint8_t room[BATCH_RANGE_ROOM])
{
    uint8_t *value = room + BATCH_RANGE_GROUP_BYTES;
    CHECK(range->summary.keys <= UINT32_MAX && range->summary.bytes <= UINT32_MAX);
    put_u32(room, range->group);
    put_u32(value, (uint32_t)range->summary.keys);
    put_u32(value + 4, (uint32_t)range->summary.bytes);
    put_u64(value + 8, range->summary.digest);
    put_u16(value + 16, (uint16_t)range->from.size);
    uint8_t *end = pack_bound(pack_bound(value + BATCH_RANGE_HEAD_BYTES, range->from), range->to);
    return (struct batch_item){ .kind = BATCH_RANGE,
                                .key = span_of(room, BATCH_RANGE_GROUP_BYTES),
                                .value = span_of(value, (size_t)(end - value)) };
}

bool batch_range_is_sound(const struct batch_item *item)
{
    if (item->key.size != BATCH_RANGE_GROUP_BYTES || item->value.size < BATCH_RANGE_HEAD_BYTES) {
        return false;
    }
    size_t from_size = get_u16(item->value.data + 16);
    size_t both_size = item->value.size - BATCH_RANGE_HEAD_BYTES;
    return from_size <= both_size && from_size <= BATCH_RANGE_BOUND_BYTES &&
           both_size - from_size <= BATCH_RANGE_BOUND_BYTES;
}

struct batch_range batch_range_unpack(const struct batch_item *item)
{
    CHECK(item->kind == BATCH_RANGE && batch_range_is_sound(item));
    const uint8_t *value = item->value.data, *from = value + BATCH_RANGE_HEAD_BYTES;
    size_t from_size = get_u16(value + 16);
    return (struct batch_range){
        .group = get_u32(item->key.data),
        .from = span_of(from, from_size),
        .to = span_of(from + from_size, item->value.size - BATCH_RANGE_HEAD_BYTES - from_size),
        .summary = { get_u32(value), get_u32(value + 4), get_u64(value + 8) },
    };
}
