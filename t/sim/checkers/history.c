/* Checks histories of transactions; see history.h.
 *
 * The graph has a node for each operation. To express real-time order, it also has a node for each
 * *instant* at which a response arrived. Edges lead from an operation to the instant of its
 * response, from each instant to the next, and from the last instant before a request to that
 * request's operation. The number of real-time edges is thus linear in the number of operations. */
#include "sim/checkers/history.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"

void history_fini(struct history *history)
{
    mem_free(history->operations);
    mem_free(history->lists);
}

uint64_t history_add(struct history *history, const struct history_operation *operation)
{
    if (history->count == history->capacity) {
        history->capacity = history->capacity ? history->capacity * 2 : 1024;
        history->operations =
            mem_realloc(history->operations, history->capacity * sizeof *history->operations);
    }
    history->operations[history->count] = *operation;
    return history->count++;
}

uint32_t history_add_list(struct history *history)
{
    history->lists =
        mem_realloc(history->lists, (history->list_count + 1) * sizeof *history->lists);
    history->lists[history->list_count].count = 0;
    return history->list_count++;
}

bool history_see(struct history *history, uint32_t at_list, const uint64_t *elements,
                 uint32_t count, uint32_t *at)
{
    struct history_list *list = &history->lists[at_list];
    for (uint32_t i = 0; i < count; i++) {
        if (i == list->count) {
            list->elements[list->count++] = elements[i];
        } else if (list->elements[i] != elements[i]) {
            *at = i;
            return false;
        }
    }
    return true;
}

/* --- The graph */

struct edge {
    uint64_t to;
    uint64_t next; /* the node's next edge, plus 1; 0: none */
};

struct graph {
    uint64_t *first; /* each node's first edge, plus 1 */
    struct edge *edges;
    uint64_t node_count, edge_count, edge_capacity;
};

static void connect(struct graph *graph, uint64_t from, uint64_t to)
{
    if (from == to) {
        return;
    }
    if (graph->edge_count == graph->edge_capacity) {
        graph->edge_capacity = graph->edge_capacity ? graph->edge_capacity * 2 : 4096;
        graph->edges = mem_realloc(graph->edges, graph->edge_capacity * sizeof *graph->edges);
    }
    graph->edges[graph->edge_count++] = (struct edge){ to, graph->first[from] };
    graph->first[from] = graph->edge_count;
}

static bool was_applied(const struct history *history, uint64_t number)
{
    const struct history_operation *operation = &history->operations[number];
    for (uint32_t i = 0; i < operation->key_count; i++) {
        if (operation->keys[i].is_write) {
            const struct history_list *list = &history->lists[operation->keys[i].list];
            for (uint32_t j = 0; j < list->count; j++) {
                if (list->elements[j] == number) {
                    return true;
                }
            }
            return false;
        }
    }
    return operation->state == HISTORY_DONE;
}

static void connect_lists(struct graph *graph, const struct history *history)
{
    for (uint32_t i = 0; i < history->list_count; i++) {
        const struct history_list *list = &history->lists[i];
        for (uint32_t j = 1; j < list->count; j++) {
            connect(graph, list->elements[j - 1], list->elements[j]);
        }
    }
    for (uint64_t i = 0; i < history->count; i++) {
        const struct history_operation *operation = &history->operations[i];
        for (uint32_t j = 0; j < operation->key_count && was_applied(history, i); j++) {
            const struct history_list *list = &history->lists[operation->keys[j].list];
            uint32_t seen = operation->keys[j].seen;
            if (seen == UINT32_MAX) {
                continue;
            }
            if (seen > 0) {
                connect(graph, list->elements[seen - 1], i);
            }
            if (seen < list->count) {
                connect(graph, i, list->elements[seen]);
            }
        }
    }
}

static int compare_u64(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
    return (a > b) - (a < b);
}

static void connect_instants(struct graph *graph, const struct history *history,
                             const uint64_t *instants, uint64_t instant_count)
{
    for (uint64_t i = 1; i < instant_count; i++) {
        connect(graph, history->count + i - 1, history->count + i);
    }
    for (uint64_t i = 0; i < history->count; i++) {
        const struct history_operation *operation = &history->operations[i];
        uint64_t low = 0, high = instant_count; /* count the instants before the request */
        while (low < high) {
            uint64_t middle = (low + high) / 2;
            if (instants[middle] < operation->asked) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        if (low > 0) {
            connect(graph, history->count + low - 1, i);
        }
        if (operation->answered != 0) {
            const uint64_t *own = bsearch(&operation->answered, instants, instant_count,
                                          sizeof *instants, compare_u64);
            connect(graph, i, history->count + (uint64_t)(own - instants));
        }
    }
}

/* Writes the operations of the cycle at the end of `path` into `text`. */
static void tell_cycle(const struct history *history, const uint64_t *path, uint64_t depth,
                       uint64_t back_to, char *text, size_t size)
{
    uint64_t at = depth;
    while (path[at - 1] != back_to) {
        at--;
    }
    int written = snprintf(text, size, "a cycle of operations:");
    for (at--; at < depth; at++) {
        if (path[at] < history->count && (size_t)written + 24 < size) {
            written += snprintf(text + written, size - (size_t)written, " %lu", path[at]);
        }
    }
}

/* Returns false if the graph has a cycle, and describes it in `text`. */
static bool is_ordered(const struct graph *graph, const struct history *history, char *text,
                       size_t size)
{
    enum { NEW, OPEN, CLOSED };
    uint8_t *states = mem_zalloc(graph->node_count + 1);
    uint64_t *path = mem_alloc((graph->node_count + 1) * sizeof *path);
    uint64_t *next = mem_alloc((graph->node_count + 1) * sizeof *next); /* edge to take, plus 1 */
    bool is_right = true;
    for (uint64_t root = 0; root < graph->node_count && is_right; root++) {
        uint64_t depth = 0;
        if (states[root] == NEW) {
            states[root] = OPEN;
            next[0] = graph->first[root];
            path[depth++] = root;
        }
        while (depth > 0 && is_right) {
            uint64_t edge = next[depth - 1];
            if (edge == 0) {
                states[path[--depth]] = CLOSED;
                continue;
            }
            CHECK(graph->edges != NULL && edge <= graph->edge_count);
            uint64_t to = graph->edges[edge - 1].to;
            next[depth - 1] = graph->edges[edge - 1].next;
            if (states[to] == OPEN) {
                tell_cycle(history, path, depth, to, text, size);
                is_right = false;
            } else if (states[to] == NEW) {
                states[to] = OPEN;
                next[depth] = graph->first[to];
                path[depth++] = to;
            }
        }
    }
    mem_free(states);
    mem_free(path);
    mem_free(next);
    return is_right;
}

/* --- Atomicity */

static uint32_t count_in(const struct history_list *list, uint64_t number)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < list->count; i++) {
        count += list->elements[i] == number;
    }
    return count;
}

static bool is_whole(const struct history *history, uint64_t number, char *text, size_t size)
{
    const struct history_operation *operation = &history->operations[number];
    bool is_applied = was_applied(history, number);
    for (uint32_t i = 0; i < operation->key_count; i++) {
        uint32_t list = operation->keys[i].list;
        uint32_t count =
            operation->keys[i].is_write ? count_in(&history->lists[list], number) : is_applied;
        if (count != is_applied) {
            snprintf(text, size, "operation %lu stands %u times in list %u, and is %s elsewhere",
                     number, count, list, is_applied ? "there" : "absent");
            return false;
        }
    }
    if (is_applied != (operation->state == HISTORY_DONE) && operation->state != HISTORY_OPEN) {
        snprintf(text, size, "operation %lu was answered with %s, and is %s", number,
                 operation->state == HISTORY_DONE ? "done" : "nothing applied",
                 is_applied ? "there" : "absent");
        return false;
    }
    return true;
}

bool history_judge(const struct history *history, char *text, size_t size)
{
    for (uint32_t i = 0; i < history->list_count; i++) {
        for (uint32_t j = 0; j < history->lists[i].count; j++) {
            if (history->lists[i].elements[j] >= history->count) {
                snprintf(text, size, "list %u holds %lu, which nobody appended", i,
                         history->lists[i].elements[j]);
                return false;
            }
        }
    }
    for (uint64_t i = 0; i < history->count; i++) {
        if (!is_whole(history, i, text, size)) {
            return false;
        }
    }
    uint64_t *instants = mem_alloc((history->count + 1) * sizeof *instants), instant_count = 0;
    for (uint64_t i = 0; i < history->count; i++) {
        instants[instant_count] = history->operations[i].answered;
        instant_count += instants[instant_count] != 0;
    }
    qsort(instants, instant_count, sizeof *instants, compare_u64);
    struct graph graph = { .node_count = history->count + instant_count };
    graph.first = mem_zalloc((graph.node_count + 1) * sizeof *graph.first);
    connect_lists(&graph, history);
    connect_instants(&graph, history, instants, instant_count);
    bool is_right = is_ordered(&graph, history, text, size);
    mem_free(graph.first);
    mem_free(graph.edges);
    mem_free(instants);
    return is_right;
}
