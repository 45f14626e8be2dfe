/* Collects the status of all nodes into one JSON object. See overview.h. */
#include "client/overview.h"

#include <stdlib.h>

#include "base/mem.h"
#include "client/core_private.h"
#include "client/status.h"

enum { ROUNDS_MAX = 3 };

struct reply {
    struct overview *overview;
    int status;
    struct buf text;
};

struct overview {
    struct core *core;
    struct topology *topology; /* the topology whose nodes are asked */
    uint32_t timeout_ms;
    void (*done)(void *arg, int status, char *text); /* NULL once abandoned */
    void *arg;
    struct reply *nodes;
    size_t missing; /* outstanding responses, plus 1 while requests are still being sent */
    int rounds;
};

static void ask_nodes(struct overview *overview);

static void free_round(struct overview *overview)
{
    for (size_t i = 0; overview->topology && i < overview->topology->node_count; i++) {
        buf_fini(&overview->nodes[i].text);
    }
    topology_unref(overview->topology);
    mem_free(overview->nodes);
}

static void overview_finish(struct overview *overview, int status, char *text)
{
    if (overview->done) {
        overview->done(overview->arg, status, text);
    } else {
        free(text);
    }
    free_round(overview);
    mem_free(overview);
}

/* Counts one response. After the last one, builds the JSON text and finishes. */
static void overview_count(struct overview *overview)
{
    struct buf text = { 0 };

    if (--overview->missing) {
        return;
    }
    status_topology_json(overview->core, &text);
    buf_printf(&text, ",\"nodes\":[");
    for (size_t i = 0; i < overview->topology->node_count; i++) {
        const struct reply *reply = &overview->nodes[i];
        buf_printf(&text, "%s", i ? "," : "");
        if (reply->status) {
            status_absent_json(&overview->topology->nodes[i], reply->status, &text);
        } else {
            buf_printf(&text, "%s", (const char *)reply->text.data);
        }
    }
    buf_append(&text, "]}", 3);
    overview_finish(overview, 0, (char *)text.data);
}

static void node_replied(void *arg, int status, const struct frame *frame)
{
    struct reply *reply = arg;
    struct overview *overview = reply->overview;

    /* If a node has a newer topology, the core is fetching it, and the old one would hide moves. A
     * round that ends with a failure is not repeated, because it may have taken long. */
    if (frame && overview->missing == 1 && ++overview->rounds < ROUNDS_MAX &&
        overview->core->heard_epoch > core_topology(overview->core)->epoch) {
        free_round(overview);
        ask_nodes(overview);
        return;
    }
    reply->status = frame ? status_node_json(frame->message, &reply->text) : status;
    overview_count(overview);
}

static void ask_nodes(struct overview *overview)
{
    const struct topology *topology = core_topology(overview->core);

    overview->topology = topology_ref((struct topology *)(uintptr_t)topology);
    overview->nodes = mem_zalloc(topology->node_count * sizeof *overview->nodes);
    overview->missing = topology->node_count + 1;
    for (size_t i = 0; i < overview->topology->node_count; i++) {
        struct reply *reply = &overview->nodes[i];
        reply->overview = overview;
        reply->status = core_ask(overview->core, overview->topology->nodes[i].name, VERB_STATUS,
                                 node_replied, reply, overview->timeout_ms, overview->core->now_us,
                                 NULL);
        overview->missing -= reply->status != 0;
    }
    overview_count(overview);
}

static void topology_arrived(void *arg, int status, const struct frame *frame)
{
    struct overview *overview = arg;

    if (status || !core_topology(overview->core)) {
        overview_finish(overview, status ? status : ERR_UNAVAILABLE, NULL);
    } else {
        ask_nodes(overview);
    }
}

int overview_begin(struct core *core, uint32_t timeout_ms, uint64_t now_us,
                   void (*done)(void *arg, int status, char *text), void *arg,
                   struct overview **out)
{
    struct overview *overview = MEM_NEW(struct overview);

    overview->core = core;
    overview->timeout_ms = timeout_ms;
    overview->done = done;
    overview->arg = arg;
    int status = core_want_topology(core, topology_arrived, overview, timeout_ms, now_us, NULL);
    if (status) {
        mem_free(overview);
        return status;
    }
    *out = overview;
    return 0;
}

void overview_abandon(struct overview *overview)
{
    overview->done = NULL;
}
