/* Reports the replica moves between two topologies (maps of the cluster's nodes and replicas), as
 * text or as JSON. Node names need no escaping in JSON, because they consist of letters, digits and
 * - _ .
 *
 * admin.c calls admin_report_plan to answer a request that plans or applies moves. Both topologies
 * must list the same partitions in the same order, which is also the order of `sizes`. The function
 * only appends to the caller's buffer, and cannot fail. */
#include "base/units.h"
#include "node/node_private.h"

enum { MOVES_MAX = 100 }; /* the text report lists at most this many */

struct report {
    const struct topology *before, *after;
    const uint64_t *sizes;
    enum plan_report form;
    struct buf *text;
    size_t moves, copies; /* all moves; moves that create a replica */
    uint64_t bytes;
};

static const char *name_of(const struct topology *topology, uint64_t node_id)
{
    const struct topology_node *node = topology_find_node(topology, node_id);
    return node ? node->name : "?";
}

static bool is_on(const struct topology_partition *partition, uint64_t node_id)
{
    for (int i = 0; i < partition->replica_count; i++) {
        if (partition->replicas[i].node_id == node_id) {
            return true;
        }
    }
    return false;
}

/* Returns the next node, from position *at on, that has a replica in `of` but not in `in`. Returns
 * 0 if there is none. */
static uint64_t next_missing(const struct topology_partition *of,
                             const struct topology_partition *in, int *at)
{
    while (*at < of->replica_count) {
        uint64_t id = of->replicas[(*at)++].node_id;
        if (!is_on(in, id)) {
            return id;
        }
    }
    return 0;
}

static void report_move(struct report *report, size_t partition, uint64_t from, uint64_t to)
{
    const struct topology *after = report->after;
    uint32_t group = after->partitions[partition].group;
    uint64_t bytes = to ? report->sizes[partition] : 0;
    char size[UNITS_TEXT_BYTES];
    if (report->form == PLAN_REPORT_JSON) {
        buf_printf(report->text, "%s{\"partition\":%u,\"bytes\":%lu", report->moves ? "," : "",
                   group, bytes);
        if (from) {
            buf_printf(report->text, ",\"from\":\"%s\"", name_of(after, from));
        }
        if (to) {
            buf_printf(report->text, ",\"to\":\"%s\"", name_of(after, to));
        }
        buf_printf(report->text, "}");
    } else if (report->form == PLAN_REPORT_MOVES && report->moves < MOVES_MAX) {
        buf_printf(report->text, "partition %u: %s -> %s, %s\n", group,
                   from ? name_of(after, from) : "new replica", to ? name_of(after, to) : "gone",
                   units_format_bytes(bytes, size));
    }
    report->moves++;
    report->copies += to != 0;
    report->bytes += bytes;
}

static void report_moves(struct report *report)
{
    for (size_t i = 0; i < report->after->partition_count; i++) {
        const struct topology_partition *before = &report->before->partitions[i];
        const struct topology_partition *after = &report->after->partitions[i];
        for (int gone_at = 0, come_at = 0;;) {
            uint64_t from = next_missing(before, after, &gone_at);
            uint64_t to = next_missing(after, before, &come_at);
            if (!from && !to) {
                break;
            }
            report_move(report, i, from, to);
        }
    }
}

static void report_nodes(const struct report *report)
{
    const struct topology *before = report->before, *after = report->after;
    char size[2][UNITS_TEXT_BYTES];
    for (size_t i = 0; i < after->node_count; i++) {
        uint64_t id = after->nodes[i].id, bytes[2] = { 0 };
        size_t count[2] = { 0 };
        for (size_t j = 1; j < after->partition_count; j++) {
            bool had = is_on(&before->partitions[j], id), has = is_on(&after->partitions[j], id);
            count[0] += had;
            count[1] += has;
            bytes[0] += had ? report->sizes[j] : 0;
            bytes[1] += has ? report->sizes[j] : 0;
        }
        if (report->form == PLAN_REPORT_JSON) {
            buf_printf(report->text,
                       "%s{\"name\":\"%s\",\"partitions\":%zu,\"bytes\":%lu,"
                       "\"partitions_then\":%zu,\"bytes_then\":%lu}",
                       i ? "," : "", after->nodes[i].name, count[0], bytes[0], count[1], bytes[1]);
        } else {
            buf_printf(report->text, "%s: %zu partitions, %s; then %zu, %s\n", after->nodes[i].name,
                       count[0], units_format_bytes(bytes[0], size[0]), count[1],
                       units_format_bytes(bytes[1], size[1]));
        }
    }
}

void admin_report_plan(const struct node *node, const struct topology *changed,
                       const uint64_t *sizes, enum plan_report form, struct buf *text)
{
    struct report report = { node->groups.topology, changed, sizes, form, .text = text };
    char size[UNITS_TEXT_BYTES];
    if (form == PLAN_REPORT_JSON) {
        buf_printf(text, "{\"moves\":[");
        report_moves(&report);
        buf_printf(text, "],\"nodes\":[");
        report_nodes(&report);
        buf_printf(text, "],\"copies\":%zu,\"bytes\":%lu}", report.copies, report.bytes);
        return;
    }
    report_moves(&report);
    if (form == PLAN_REPORT_MOVES && report.moves > MOVES_MAX) {
        buf_printf(text, "… and %zu more\n", report.moves - MOVES_MAX);
    }
    if (report.moves == 0) {
        buf_printf(text, "nothing has to move");
        return;
    }
    report_nodes(&report);
    buf_printf(text, "%zu replicas to create, %s in total", report.copies,
               units_format_bytes(report.bytes, size));
}
