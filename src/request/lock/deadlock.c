/* See deadlock.h. */
#include "request/lock/deadlock.h"

#include "base/err.h"
#include "base/hashchain.h"

enum { EDGES_MAX = 1 << 17 };

struct edge {
    struct hashchain_node node; /* during a search; its hash is the waiter */
    struct edge *next;          /* on the search's stack */
    uint64_t waiter, blocker;
};

struct report {
    struct list link;
    uint64_t owner, until_us;
    size_t count;
    struct edge edges[];
};

static void remove_report(struct deadlock_detector *detector, struct report *report)
{
    detector->edge_count -= report->count;
    list_remove(&report->link);
    mem_free(report);
}

/* Moves the waiter's edges from `unvisited` onto the stack, and returns its new top. */
static struct edge *visit(struct hashchain *unvisited, uint64_t waiter, struct edge *top)
{
    struct hashchain_node *node;
    while ((node = hashchain_find(unvisited, waiter))) {
        struct edge *edge = container_of(node, struct edge, node);
        hashchain_remove(unvisited, node);
        edge->next = top;
        top = edge;
    }
    return top;
}

static bool is_on_cycle(struct deadlock_detector *detector, struct mem_gate *gate, uint64_t owner)
{
    struct hashchain unvisited = { 0 };
    LIST_FOR(link, &detector->reports)
    {
        struct report *report = container_of(link, struct report, link);
        for (size_t i = 0; i < report->count; i++) {
            hashchain_add(&unvisited, gate, &report->edges[i].node, report->edges[i].waiter);
        }
    }
    struct edge *top = visit(&unvisited, owner, NULL);
    while (top && top->blocker != owner) {
        top = visit(&unvisited, top->blocker, top->next);
    }
    hashchain_fini(&unvisited, NULL);
    return top != NULL;
}

int deadlock_report(struct deadlock_detector *detector, struct mem_gate *gate, uint64_t owner,
                    const uint64_t *edges, size_t count, uint64_t until_us, bool is_patient)
{
    LIST_FOR_SAFE(link, &detector->reports)
    {
        struct report *old = container_of(link, struct report, link);
        if (old->owner == owner) {
            remove_report(detector, old);
        }
    }
    if (count == 0 || count > EDGES_MAX - detector->edge_count) {
        return count == 0 ? 0 : ERR_BUSY;
    }
    struct report *report = mem_try_alloc(gate, sizeof *report + count * sizeof(struct edge));
    if (!report) {
        return ERR_NO_MEMORY;
    }
    *report = (struct report){ .owner = owner, .until_us = until_us, .count = count };
    for (size_t i = 0; i < count; i++) {
        report->edges[i] = (struct edge){ .waiter = edges[2 * i], .blocker = edges[2 * i + 1] };
    }
    list_append(&detector->reports, &report->link);
    detector->edge_count += count;
    if (!is_patient && is_on_cycle(detector, gate, owner)) {
        remove_report(detector, report);
        return ERR_ABORTED;
    }
    return 0;
}

void deadlock_expire(struct deadlock_detector *detector, uint64_t now_us)
{
    LIST_FOR_SAFE(link, &detector->reports)
    {
        struct report *report = container_of(link, struct report, link);
        if (report->until_us <= now_us) {
            remove_report(detector, report);
        }
    }
}
