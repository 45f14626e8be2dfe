/* Summarizes the keys of a range by partition. See range.h. */
#include "client/txn/range.h"

#include "base/check.h"
#include "base/name.h"

static struct span copy_bound(uint8_t *at, struct span bound)
{
    CHECK(bound.size <= BATCH_RANGE_BOUND_BYTES);
    if (bound.size > 0) {
        memcpy(at, bound.data, bound.size);
    }
    return span_of(at, bound.size);
}

struct cairn_range *range_new(struct mem_gate *gate, const struct topology *topology,
                              struct span from, struct span to)
{
    size_t count = topology->partition_count - 1;
    struct cairn_range *range =
        mem_try_zalloc(gate, sizeof *range + count * sizeof range->parts[0] + from.size + to.size);
    if (!range) {
        return NULL;
    }
    uint8_t *bounds = (uint8_t *)&range->parts[count];
    range->from = copy_bound(bounds, from);
    range->to = copy_bound(bounds + from.size, to);
    range->part_count = count;
    for (size_t i = 0; i < count; i++) {
        range->parts[i].group = topology->partitions[i + 1].group;
    }
    return range;
}

int range_add(struct cairn_range *range, const struct topology *topology,
              const struct cairn_entry *entry)
{
    struct span key = span_of(entry->key, entry->key_size);
    size_t index = topology_locate(topology, key) - 1;
    CHECK(index < range->part_count); /* a cluster's partitions never change */
    struct range_summary *summary = &range->parts[index].summary;
    struct range_cost cost = { 0 };
    range_summary_add(summary, key, entry->meta.version & ~NAME_VERSION,
                      entry->meta.attributes.form == CAIRN_LARGE ? 0 : entry->meta.size);
    return range_cost_add(&cost, summary, range->part_count) ? 0 : ERR_LIMIT;
}

struct batch_item range_item(const struct cairn_range *range, size_t index,
                             uint8_t room[BATCH_RANGE_ROOM])
{
    const struct range_part *part = &range->parts[index];
    struct batch_range condition = { part->group, range->from, range->to, part->summary };
    return batch_range_pack(&condition, room);
}

void cairn_range_free(struct cairn_range *range)
{
    mem_free(range);
}
