/* See meter.h. A *round* visits the partitions one after another, with one page in flight
 * (verb_meter.c). A *pause* follows, which grows with the work of the round.
 *
 * The meter keeps only memory. A new primary of the control group, or a list with other prefixes,
 * begins with empty cells.
 *
 *   M1  A partition that cannot be read keeps its last figures, and delays no other.
 *   M2  Until each partition has been read once, the totals are lower bounds. They can then raise
 *       the stored figures, but not lower them. So a failover never lifts a refusal.
 *   M3  A refusal begins or ends only if two successive rounds agree. A round is no snapshot, so it
 *       can count a renamed key twice, or not at all.
 *   M4  A partition's history is read again when its size has changed by one of HISTORY_SLACK_PARTS,
 *       and after any change while space is short. Only then does a refusal depend on it.
 *
 * M4 exists because reading a journal is costly, and the ring of recent changes does not show what
 * is trimmed. */
#include "request/usage/meter.h"

#include "base/check.h"
#include "proto/usage.pb-c.h"
#include "request/request_private.h"
#include "request/usage/meter_charges.h"
#include "request/usage/quota_guard.h"
#include "store/index/store_index.h"

enum {
    TIMEOUT_MS = 1000,
    PAUSE_US_CONFIRMING = 100 * 1000,
    PAUSE_US_MIN = 1000 * 1000,
    PAUSE_US_MAX = 10 * 1000 * 1000,
    PAUSE_US_PER_KEY = 2, /* so walking takes a few percent of one core, in the whole cluster */
    PAUSE_US_PER_PAGE = 1000,
    HISTORY_SLACK_PARTS = 16,
    OVERCHARGED = 256, /* beside the bits of enum quota_state */
};

/* The last total of a quota that was accepted. */
struct reading {
    struct meter_total total;
    bool is_complete;     /* M2 */
    unsigned last_change; /* the refusals that the last round would have changed, as state bits */
};

struct meter {
    struct requests *requests;
    struct request_origin origin; /* of the requests that it sends through its own node */
    struct env_timer timer;
    uint64_t prefixes_hash;
    size_t quota_count, partition_count; /* without the control group */
    struct meter_figures figures;
    uint64_t *read_at; /* by partition: the log index up to which its cells are current, or 0 */
    struct meter_total *totals;
    struct reading *readings;
    bool wants_inodes;    /* a hard link has been seen */
    bool was_space_short; /* in the last round */
    bool is_summed;     /* the totals are those of the cells */
    bool is_confirming; /* this round has followed the last after a short pause (M3) */
    /* The round. */
    size_t partition;
    uint64_t first_applied; /* of the partition's first page; 0 before it */
    uint32_t index;         /* where its next page begins */
    struct buf from;
    struct meter_cell unfinished; /* of the quota `index` */
    bool has_links, is_space_short;
    uint64_t pause_us;
};

static struct mem_gate *gate_of(const struct requests *requests)
{
    return env_gate(requests->host.env, MEM_SCAN);
}

static bool is_current(const struct meter *meter)
{
    const struct requests *requests = meter->requests;
    const struct replica *control = groups_find(requests->host.groups, 0);
    return control && replica_is_primary(control) && requests->quotas &&
           requests->quotas->prefixes_hash == meter->prefixes_hash &&
           requests->quotas->count == meter->quota_count &&
           requests->host.groups->topology->partition_count - 1 == meter->partition_count;
}

/* Returns the quota with new figures, as far as M2 allows. It borrows from `total`. */
static struct quota update(struct quota quota, const struct meter_total *total, bool is_complete)
{
    quota.used_bytes =
        is_complete || total->bytes > quota.used_bytes ? total->bytes : quota.used_bytes;
    quota.used_keys = is_complete || total->keys > quota.used_keys ? total->keys : quota.used_keys;
    if (is_complete || total->replaced_bytes > quota.replaced_bytes) {
        quota.replaced_bytes = total->replaced_bytes;
    }
    if (is_complete || total->charge_bytes > quota.charge_bytes) {
        quota.charge_bytes = total->charge_bytes;
    }
    quota.is_space_short = quota_is_overcharged(&quota) &&
                           (total->is_space_short || (!is_complete && quota.is_space_short));
    quota.is_measured |= is_complete;
    if (is_complete) {
        bool is_exceeded =
            (quota_state(&quota) & QUOTA_BYTES_EXCEEDED) || quota.replaced_bytes > quota.max_bytes;
        quota.inodes = span_of(total->inodes, is_exceeded ? 8 * total->inode_count : 0);
    }
    return quota;
}

struct quota meter_read(const struct requests *requests, size_t index)
{
    const struct meter *meter = requests->meter;
    struct quota quota = requests->quotas->items[index].quota;
    return meter && is_current(meter)
               ? update(quota, &meter->readings[index].total, meter->readings[index].is_complete)
               : quota;
}

/* --- The end of a round */

/* Returns the bits that decide what the nodes refuse. */
static unsigned refusals_of(const struct quota *quota)
{
    return (quota_state(quota) & ~(unsigned)QUOTA_NEARLY_FULL) |
           (quota_is_overcharged(quota) ? OVERCHARGED : 0);
}

/* Turns the totals into readings. Returns false if some must first be confirmed (M3). */
static bool take_totals(struct meter *meter)
{
    bool is_complete = true, are_all_taken = true;
    for (size_t i = 0; i < meter->partition_count; i++) {
        is_complete &= meter->read_at[i] != 0;
    }
    for (size_t i = 0; i < meter->quota_count; i++) {
        const struct quota_item *item = &meter->requests->quotas->items[i];
        struct reading *reading = &meter->readings[i];
        meter->totals[i].is_space_short = meter->is_space_short;
        struct quota quota = update(item->quota, &meter->totals[i], is_complete);
        unsigned change = refusals_of(&quota) ^ refusals_of(&item->quota);
        if ((change & ~reading->last_change) == 0) {
            reading->total = meter->totals[i];
            reading->is_complete = is_complete;
        } else {
            are_all_taken = false;
        }
        reading->last_change = change;
    }
    return are_all_taken;
}

static bool is_outdated(const struct requests *requests)
{
    for (size_t i = 0; i < requests->quotas->count; i++) {
        const struct quota_item *item = &requests->quotas->items[i];
        struct quota quota = meter_read(requests, i);
        if (quota_state(&quota) != item->state || quota.is_measured != item->quota.is_measured ||
            refusals_of(&quota) != refusals_of(&item->quota) ||
            quota_replaced_has_excess(&quota) != quota_replaced_has_excess(&item->quota) ||
            !span_equal(quota.inodes, item->quota.inodes)) {
            return true;
        }
    }
    return false;
}

/* If this fails, or an administrator's change comes first, the next round tries again. */
static void publish(struct requests *requests)
{
    struct buf packed = { 0 };
    bool has_memory = true;
    for (size_t i = 0; i < requests->quotas->count && has_memory; i++) {
        struct quota quota = meter_read(requests, i);
        has_memory = quota_pack(&quota, gate_of(requests), &packed);
    }
    struct request *request = has_memory ? request_begin_own(requests, &verb_kv, TIMEOUT_MS) : NULL;
    if (request) {
        setting_replace(request, SETTING_QUOTAS, buf_span(&packed),
                        requests->settings[SETTING_QUOTAS].version);
    }
    buf_fini(&packed);
}

static void end_round(struct meter *meter)
{
    struct requests *requests = meter->requests;
    if (meter->has_links && !meter->wants_inodes) {
        meter->wants_inodes = true;
        memset(meter->read_at, 0, meter->partition_count * sizeof *meter->read_at);
    }
    if (!meter->is_summed) {
        meter->is_summed = meter_totals_sum(&meter->figures, gate_of(requests), meter->totals) &&
                           meter_charges_sum(&meter->figures, gate_of(requests), meter->totals);
    }
    meter->is_confirming = meter->is_summed && !take_totals(meter) && !meter->is_confirming;
    uint64_t pause_us = meter->is_confirming             ? PAUSE_US_CONFIRMING
                        : meter->pause_us < PAUSE_US_MIN ? PAUSE_US_MIN
                        : meter->pause_us > PAUSE_US_MAX ? PAUSE_US_MAX
                                                         : meter->pause_us;
    env_timer_start(requests->host.env, &meter->timer, pause_us);
    meter->partition = 0;
    meter->pause_us = 0;
    meter->was_space_short = meter->is_space_short;
    meter->is_space_short = false;
    if (is_outdated(requests)) {
        publish(requests);
    }
}

/* --- Pages */

/* Remembers inodes that have or had a name under the quota. Returns false if out of memory. */
static bool add_former_links(struct meter *meter, size_t index, struct span numbers)
{
    struct buf *young = &meter->figures.former[index].young;
    if (!buf_try_reserve(young, gate_of(meter->requests), numbers.size)) {
        return false;
    }
    buf_append_span(young, numbers);
    meter->has_links = true;
    meter->is_summed = false;
    return true;
}

/* Returns false if out of memory. */
static bool append(struct meter *meter, struct buf *buf, ProtobufCBinaryData bytes)
{
    if (bytes.len > 0 && !buf_try_reserve(buf, gate_of(meter->requests), bytes.len)) {
        return false;
    }
    buf_append(buf, bytes.data, bytes.len);
    return true;
}

/* Returns false if out of memory. */
static bool take_part(struct meter *meter, const Cairn__V1__MeterPart *part, bool is_finished)
{
    struct meter_cell *sum = &meter->unfinished;
    if (part->index >= meter->quota_count + METER_EXTRAS ||
        !append(meter, &sum->links, part->links) || !append(meter, &sum->charges, part->charges)) {
        return false;
    }
    sum->keys += part->keys;
    sum->bytes += part->bytes;
    meter->has_links |= part->links.len > 0;
    meter->pause_us += (part->keys + part->links.len / 8) * PAUSE_US_PER_KEY;
    if (is_finished) {
        struct meter_cell *cell = meter_cell_of(&meter->figures, meter->partition, part->index);
        struct span before = buf_span(&cell->links);
        if (part->index < meter->quota_count && before.size > 0 &&
            !span_equal(before, buf_span(&sum->links)) &&
            !add_former_links(meter, part->index, before)) {
            return false;
        }
        /* The indexes come in every round. */
        meter->is_summed &= part->index == meter->quota_count + METER_INDEXES &&
                            span_equal(buf_span(&cell->charges), buf_span(&sum->charges));
        meter_cell_clear(cell);
        *cell = *sum;
        *sum = (struct meter_cell){ 0 };
    }
    return true;
}

/* Takes a report of replaced values. Returns false if out of memory. */
static bool take_report(struct meter *meter, struct span report)
{
    struct reader reader = reader_of(report);
    struct buf *charges = &meter->figures.replaced[meter->partition];
    meter->pause_us += reader_u64(&reader) * PAUSE_US_PER_KEY;
    struct span now = reader_span(&reader, reader.left);
    if (span_equal(now, buf_span(charges))) {
        return true;
    }
    struct buf copy = { 0 };
    if (now.size > 0 && !buf_try_reserve(&copy, gate_of(meter->requests), now.size)) {
        return false;
    }
    buf_append_span(&copy, now);
    bool has_memory = true;
    for (struct quota_charge charge; has_memory && quota_charge_next(&now, &charge);) {
        if (charge.quota < meter->quota_count && charge.bytes == 0) {
            has_memory = add_former_links(meter, charge.quota, span_of(&charge.inode, 8));
        }
    }
    buf_fini(has_memory ? charges : &copy);
    *charges = has_memory ? copy : *charges;
    meter->is_summed = false;
    return has_memory;
}

/* Returns whether the partition has a further page. */
static bool take_page(struct meter *meter, const Cairn__V1__MeterResponse *page, struct span report)
{
    bool has_more = page->from.len > 0;
    meter->is_space_short |= page->is_space_short;
    for (size_t i = 0; i < page->n_parts; i++) {
        if (!take_part(meter, page->parts[i], !has_more || i + 1 < page->n_parts)) {
            return false;
        }
    }
    meter->first_applied = meter->first_applied ? meter->first_applied : page->applied;
    if (!has_more) {
        if (report.size == 0 || take_report(meter, report)) {
            meter->read_at[meter->partition] = meter->first_applied;
        }
        return false;
    }
    buf_clear(&meter->from);
    meter->index = page->index;
    return append(meter, &meter->from, page->from);
}

/* `page` is NULL after a failure (M1). The timer lets other work run between two pages. */
static void go_on(struct meter *meter, const Cairn__V1__MeterResponse *page, struct span report)
{
    meter->pause_us += PAUSE_US_PER_PAGE;
    if (!page || !take_page(meter, page, report)) {
        meter->partition++;
        meter->first_applied = meter->index = 0;
        buf_clear(&meter->from);
        meter_cell_clear(&meter->unfinished);
    }
    env_timer_start(meter->requests->host.env, &meter->timer, 0);
}

static void on_response(struct request_origin *origin, const struct frame *frame,
                        const struct conn_piece *pieces, size_t count)
{
    struct meter *meter = container_of(origin, struct meter, origin);
    struct arena arena = { .gate = gate_of(meter->requests) };
    ProtobufCAllocator allocator = message_allocator(&arena);
    const Cairn__V1__MeterResponse *page =
        frame->status == 0
            ? message_unpack(&cairn__v1__meter_response__descriptor, &allocator, frame->message)
            : NULL;
    CHECK(count <= 1);
    go_on(meter, page, count == 1 ? pieces[0].bytes : span_of(NULL, 0));
    arena_fini(&arena);
}

static size_t on_room(struct request_origin *origin)
{
    return LIMIT_FRAME_BYTES;
}

static void on_abandon(struct request_origin *origin)
{
    go_on(container_of(origin, struct meter, origin), NULL, span_of(NULL, 0));
}

static void ask_page(struct meter *meter)
{
    Cairn__V1__MeterRequest asked = CAIRN__V1__METER_REQUEST__INIT;
    uint8_t packed[LIMIT_KEY_BYTES + 96];
    asked.group = meter->requests->host.groups->topology->partitions[meter->partition + 1].group;
    asked.prefixes_hash = meter->prefixes_hash;
    asked.since = meter->read_at[meter->partition];
    asked.wants_inodes = meter->wants_inodes;
    asked.wants_charges = true;
    asked.history_bytes =
        meter_cell_of(&meter->figures, meter->partition, meter->quota_count + METER_HISTORY)->bytes;
    asked.history_slack = meter->was_space_short ? 0 : asked.history_bytes / HISTORY_SLACK_PARTS;
    asked.index = meter->index;
    asked.from = (ProtobufCBinaryData){ meter->from.size, meter->from.data };
    CHECK(message_size(&asked.base) <= sizeof packed);
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_METER,
                           .deadline_ms = TIMEOUT_MS,
                           .message = span_of(packed, message_pack(&asked.base, packed)) };
    request_start(meter->requests, &meter->origin, &frame);
}

static void on_timer(struct env_timer *timer)
{
    struct meter *meter = container_of(timer, struct meter, timer);
    struct requests *requests = meter->requests;
    if (requests->refusal != 0 || !is_current(meter)) {
        meter_free(meter);
        requests->meter = NULL;
    } else if (meter->partition < meter->partition_count) {
        ask_page(meter);
    } else {
        end_round(meter);
    }
}

/* --- Starting and stopping */

static struct meter *meter_new(struct requests *requests)
{
    struct mem_gate *gate = gate_of(requests);
    struct meter *meter = MEM_TRY_NEW(gate, struct meter);
    if (!meter) {
        return NULL;
    }
    size_t quotas = requests->quotas->count;
    size_t partitions = requests->host.groups->topology->partition_count - 1;
    *meter = (struct meter){
        .requests = requests,
        .timer.fire = on_timer,
        .prefixes_hash = requests->quotas->prefixes_hash,
        .quota_count = quotas,
        .partition_count = partitions,
        .read_at = mem_try_zalloc(gate, partitions * sizeof *meter->read_at),
        .totals = mem_try_zalloc(gate, quotas * sizeof *meter->totals),
        .readings = mem_try_zalloc(gate, quotas * sizeof *meter->readings),
    };
    request_origin_init(&meter->origin, on_response, on_room, on_abandon);
    meter->origin.is_node = true;
    if (!meter_figures_init(&meter->figures, partitions, quotas, gate) || !meter->read_at ||
        !meter->totals || !meter->readings) {
        meter_free(meter);
        return NULL;
    }
    env_timer_start(requests->host.env, &meter->timer, 0);
    return meter;
}

void meter_free(struct meter *meter)
{
    if (!meter) {
        return;
    }
    env_timer_stop(meter->requests->host.env, &meter->timer);
    request_origin_gone(&meter->origin);
    meter_figures_fini(&meter->figures);
    meter_cell_clear(&meter->unfinished);
    buf_fini(&meter->from);
    mem_free(meter->read_at);
    mem_free(meter->totals);
    mem_free(meter->readings);
    mem_free(meter);
}

void requests_tend_quotas(struct requests *requests)
{
    const struct replica *control = groups_find(requests->host.groups, 0);
    store_indexes_limit(requests->host.store, quota_guard_refuses_build, requests);
    if (requests->meter && !is_current(requests->meter)) {
        meter_free(requests->meter);
        requests->meter = NULL;
    }
    if (!requests->meter && requests->quotas && requests->refusal == 0 && control &&
        replica_is_primary(control)) {
        requests->meter = meter_new(requests);
    }
}
