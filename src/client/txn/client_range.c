/* The functions of cairn.h that build a range condition (txn/range.h). cairn_range_read scans
 * the keys and versions in a read snapshot; cairn_range_add takes them from the caller.
 * client_txn.c has the functions that use the result. */
#include "client/client_private.h"
#include "client/core_private.h"
#include "client/txn/range.h"

/* Returns the least string above all keys with this prefix, or an empty one if there is none. */
static struct span end_of_prefix(struct span prefix, uint8_t room[LIMIT_KEY_BYTES])
{
    size_t size = prefix.size;
    while (size > 0 && prefix.data[size - 1] == 0xff) {
        size--;
    }
    if (size > 0) {
        memcpy(room, prefix.data, size);
        room[size - 1]++;
    }
    return span_of(room, size);
}

static void on_topology(void *arg, int status, const struct frame *frame)
{
    struct client_waiting *waiting = arg;
    waiting->status = status;
    waiting->is_done = true;
}

int client_wait_for_topology(struct cairn *cairn, uint32_t timeout_ms)
{
    struct client_waiting waiting = { 0 };
    uint64_t request;
    if (cairn->core->topology) {
        return 0;
    }
    sockets_touch(cairn->sockets);
    int status = core_want_topology(cairn->core, on_topology, &waiting,
                                    timeout_ms ? timeout_ms : cairn->core->timeout_ms,
                                    sockets_now_us(), &request);
    status = status ? status : client_wait_for(cairn, &waiting.is_done, request);
    return status ? status : waiting.status;
}

static int summarize(struct cairn *cairn, struct cairn_scan *scan, struct span from, struct span to,
                     struct cairn_range **out)
{
    struct core *core = cairn->core;
    struct cairn_entry entry;
    int status = cairn_scan_next(scan, &entry);
    if (status < 0) {
        return status;
    }
    struct cairn_range *range = range_new(core->gate, core->topology, from, to);
    if (!range) {
        core_set_error(core, ERR_NO_MEMORY, NULL);
        return ERR_NO_MEMORY;
    }
    while (status == 1) {
        status = range_add(range, core->topology, &entry);
        if (status != 0) {
            core_set_error(core, status, batch_range_limit_text);
        } else {
            status = cairn_scan_next(scan, &entry);
        }
    }
    if (status != 0) {
        cairn_range_free(range);
        return status;
    }
    *out = range;
    return 0;
}

int cairn_range_read(struct cairn *cairn, const struct cairn_scan_options *options,
                     struct cairn_range **out)
{
    struct span from = span_of(options->from, options->from_size);
    struct span to = span_of(options->to, options->to_size);
    struct span prefix = span_of(options->prefix, options->prefix_size);
    if (options->consistency != CAIRN_SNAPSHOT || !options->snapshot ||
        options->snapshot->is_past || options->snapshot->is_tentative) {
        core_set_error(cairn->core, ERR_USAGE,
                       "a range must be read from a read snapshot of the present");
        return ERR_USAGE;
    }
    if (from.size > BATCH_RANGE_BOUND_BYTES || to.size > BATCH_RANGE_BOUND_BYTES ||
        prefix.size > LIMIT_KEY_BYTES) {
        core_set_error(cairn->core, ERR_KEY_TOO_LONG, "a bound or the prefix of the range");
        return ERR_KEY_TOO_LONG;
    }
    uint8_t room[LIMIT_KEY_BYTES];
    struct span end = end_of_prefix(prefix, room);
    from = span_compare(prefix, from) > 0 ? prefix : from;
    to = end.size > 0 && (to.size == 0 || span_compare(end, to) < 0) ? end : to;
    struct cairn_scan_options all = { .from = from.data,
                                      .from_size = from.size,
                                      .to = to.data,
                                      .to_size = to.size,
                                      .meta_only = true,
                                      .references = true,
                                      .consistency = CAIRN_SNAPSHOT,
                                      .snapshot = options->snapshot,
                                      .timeout_ms = options->timeout_ms };
    struct cairn_scan *scan;
    /* A handle that has only borrowed the snapshot may not know the partitions yet. */
    int status = client_wait_for_topology(cairn, options->timeout_ms);
    status = status ? status : cairn_scan_open(cairn, &all, &scan);
    if (status == 0) {
        status = summarize(cairn, scan, from, to, out);
        cairn_scan_close(scan);
    }
    return status;
}

int cairn_range_open(struct cairn *cairn, const void *prefix, size_t prefix_size,
                     struct cairn_range **out)
{
    struct core *core = cairn->core;
    int status = prefix_size > LIMIT_KEY_BYTES ? ERR_KEY_TOO_LONG
                 : !core->topology             ? ERR_UNAVAILABLE
                                               : 0;
    if (status == 0) {
        uint8_t room[LIMIT_KEY_BYTES];
        struct span from = span_of(prefix, prefix_size);
        *out = range_new(core->gate, core->topology, from, end_of_prefix(from, room));
        status = *out ? 0 : ERR_NO_MEMORY;
    }
    if (status != 0) {
        core_set_error(core, status, NULL);
    }
    return status;
}

int cairn_range_add(struct cairn *cairn, struct cairn_range *range, const struct cairn_entry *entry)
{
    struct core *core = cairn->core;
    if (!core->topology || entry->meta.version == 0 ||
        !range_contains(range->from, range->to, span_of(entry->key, entry->key_size))) {
        core_set_error(core, ERR_USAGE, "the entry has no version, or lies outside the range");
        return ERR_USAGE;
    }
    int status = range_add(range, core->topology, entry);
    if (status != 0) {
        core_set_error(core, status, batch_range_limit_text);
    }
    return status;
}
