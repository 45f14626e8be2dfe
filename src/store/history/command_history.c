/* Packs the values of COMMAND_HISTORY; command_history.h has the layouts. history_table.c unpacks a
 * policy. */
#include "store/history/command_history.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/reference.h"

enum { POLICY_HEAD_BYTES = 25, ITEM_HEAD_BYTES = 18, FILTER_HEAD_BYTES = 6 };

_Static_assert(HISTORY_STEP_BYTES_MAX - HISTORY_STEP_HEAD_BYTES ==
                   HISTORY_OFFER_CHUNKS * CHUNK_KEY_BYTES,
               "an offer is the largest step");
_Static_assert(POLICY_HEAD_BYTES +
                       (HISTORY_RULES_MAX + HISTORY_SNAPSHOTS_MAX) *
                           (ITEM_HEAD_BYTES + LIMIT_KEY_BYTES) +
                       HISTORY_RULES_MAX * (FILTER_HEAD_BYTES + HISTORY_PATTERNS_BYTES_MAX) <=
                   LIMIT_VALUE_BYTES,
               "a policy fits one entry");

static int compare_rules(const void *a, const void *b)
{
    const struct history_rule *left = a, *right = b;
    return span_compare(left->prefix, right->prefix);
}

static int compare_snapshots(const void *a, const void *b)
{
    const struct history_snapshot *left = a, *right = b;
    int order = span_compare(left->prefix, right->prefix);
    return order != 0 ? order : (left->id > right->id) - (left->id < right->id);
}

static void pack_item(struct buf *out, uint64_t first, uint64_t second, struct span prefix)
{
    CHECK(prefix.size <= LIMIT_KEY_BYTES);
    uint8_t *head = buf_extend(out, ITEM_HEAD_BYTES);
    put_u64(head, first);
    put_u64(head + 8, second);
    put_u16(head + 16, (uint16_t)prefix.size);
    buf_append_span(out, prefix);
}

static void pack_filter(struct buf *out, const struct history_rule *rule)
{
    CHECK(rule->exclusions.size <= HISTORY_PATTERNS_BYTES_MAX);
    uint8_t *head = buf_extend(out, FILTER_HEAD_BYTES);
    put_u32(head, rule->max_versions);
    put_u16(head + 4, (uint16_t)rule->exclusions.size);
    buf_append_span(out, rule->exclusions);
}

bool history_policy_pack(struct history_policy *policy, struct mem_gate *gate, struct buf *out)
{
    CHECK(policy->rule_count <= HISTORY_RULES_MAX &&
          policy->snapshot_count <= HISTORY_SNAPSHOTS_MAX);
    size_t size = POLICY_HEAD_BYTES;
    bool has_filters = false;
    for (size_t i = 0; i < policy->rule_count; i++) {
        const struct history_rule *rule = &policy->rules[i];
        size += ITEM_HEAD_BYTES + rule->prefix.size + FILTER_HEAD_BYTES + rule->exclusions.size;
        has_filters = has_filters || history_rule_has_filter(rule);
    }
    for (size_t i = 0; i < policy->snapshot_count; i++) {
        size += ITEM_HEAD_BYTES + policy->snapshots[i].prefix.size;
    }
    if (!buf_try_reserve(out, gate, size)) {
        return false;
    }
    if (policy->rule_count > 1) {
        qsort(policy->rules, policy->rule_count, sizeof *policy->rules, compare_rules);
    }
    if (policy->snapshot_count > 1) {
        qsort(policy->snapshots, policy->snapshot_count, sizeof *policy->snapshots,
              compare_snapshots);
    }
    uint8_t *head = buf_extend(out, POLICY_HEAD_BYTES);
    head[0] = has_filters ? HISTORY_FILTERED_POLICY : HISTORY_POLICY;
    put_u64(head + 1, policy->generation);
    put_u64(head + 9, policy->base);
    put_u32(head + 17, (uint32_t)policy->rule_count);
    put_u32(head + 21, (uint32_t)policy->snapshot_count);
    for (size_t i = 0; i < policy->rule_count; i++) {
        const struct history_rule *rule = &policy->rules[i];
        pack_item(out, rule->keep_us, rule->max_bytes, rule->prefix);
        if (has_filters) {
            pack_filter(out, rule);
        }
    }
    for (size_t i = 0; i < policy->snapshot_count; i++) {
        const struct history_snapshot *snapshot = &policy->snapshots[i];
        pack_item(out, snapshot->id, snapshot->time, snapshot->prefix);
    }
    return true;
}

struct span history_release_pack(const struct history_release *release,
                                 uint8_t room[HISTORY_STEP_BYTES_MAX])
{
    CHECK(release->key.size <= UINT8_MAX && release->scopes.size <= HISTORY_SCOPES_BYTES_MAX);
    room[0] = release->spares_rules;
    room[1] = (uint8_t)release->key.size;
    memcpy(room + 2, release->key.data, release->key.size);
    memcpy(room + 2 + release->key.size, release->scopes.data, release->scopes.size);
    return span_of(room, 2 + release->key.size + release->scopes.size);
}

bool history_release_unpack(struct span packed, struct history_release *out)
{
    struct reader reader = reader_of(packed);
    out->spares_rules = reader_u8(&reader) != 0;
    out->key = reader_span(&reader, reader_u8(&reader));
    out->scopes = reader_span(&reader, reader.left);
    return !reader.bad && out->key.size > 0 && out->scopes.size <= HISTORY_SCOPES_BYTES_MAX;
}

struct span history_step_pack(const struct history_step *step, uint8_t room[HISTORY_STEP_BYTES_MAX])
{
    CHECK(step->action != HISTORY_POLICY && step->action != HISTORY_FILTERED_POLICY);
    CHECK(step->bytes.size <= HISTORY_STEP_BYTES_MAX - HISTORY_STEP_HEAD_BYTES);
    room[0] = (uint8_t)step->action;
    put_u64(room + 1, step->time);
    put_u64(room + 9, step->number);
    put_u64(room + 17, step->generation);
    if (step->bytes.size > 0) {
        memcpy(room + HISTORY_STEP_HEAD_BYTES, step->bytes.data, step->bytes.size);
    }
    return span_of(room, HISTORY_STEP_HEAD_BYTES + step->bytes.size);
}

bool history_step_unpack(struct span value, struct history_step *out)
{
    if (value.size < HISTORY_STEP_HEAD_BYTES || value.size > HISTORY_STEP_BYTES_MAX) {
        return false;
    }
    size_t size = value.size - HISTORY_STEP_HEAD_BYTES;
    *out = (struct history_step){ .action = (enum history_action)value.data[0],
                                  .time = get_u64(value.data + 1),
                                  .number = get_u64(value.data + 9),
                                  .generation = get_u64(value.data + 17),
                                  .bytes = span_of(value.data + HISTORY_STEP_HEAD_BYTES, size) };
    switch (value.data[0]) {
    case HISTORY_TRIM:
        return size <= LIMIT_KEY_BYTES;
    case HISTORY_PURGE:
        return size > 0 && size <= LIMIT_KEY_BYTES;
    case HISTORY_SWEEP:
    case HISTORY_GAP:
    case HISTORY_SHED:
        return size == 0;
    case HISTORY_RELEASE:
        return out->generation != 0 &&
               history_release_unpack(out->bytes, &(struct history_release){ 0 });
    case HISTORY_OFFER:
        return size % CHUNK_KEY_BYTES == 0;
    default:
        return false;
    }
}
