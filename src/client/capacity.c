/* Computes the cluster's capacity from the nodes' status. Keys are spread by a hash, so a node that
 * holds a share s of the hash space stores s bytes of each byte that is written. */
#include "client/capacity.h"

#include <string.h>

#include "client/client_private.h"
#include "client/quotas.h"
#include "proto/client.pb-c.h"
#include "wire/frame.h"

struct survey {
    struct core *core;
    client_capacity_done done;
    void *arg;
    size_t missing;
    double shares, used_bytes, keys; /* sums over the nodes that have answered */
    double free_bytes;
    bool has_quotas;
    uint32_t timeout_ms;
};

static double share_of(const struct topology *topology, uint64_t node_id)
{
    double share = 0;
    for (size_t i = 1; i < topology->partition_count; i++) {
        const struct topology_partition *partition = &topology->partitions[i];
        for (int j = 0; j < partition->replica_count; j++) {
            bool is_here = partition->replicas[j].node_id == node_id;
            share += is_here ? 1 / (double)((uint64_t)1 << partition->bits) : 0;
        }
    }
    return share;
}

static double counter(const Cairn__V1__StatusResponse *status, const char *name)
{
    for (size_t i = 0; i < status->n_counters; i++) {
        if (strcmp(status->counters[i]->name, name) == 0) {
            return (double)status->counters[i]->value;
        }
    }
    return 0;
}

static void add_node(struct survey *survey, const Cairn__V1__StatusResponse *status)
{
    double share = share_of(core_topology(survey->core), status->node_id);
    double limit = counter(status, "store_size_bytes"), disk = counter(status, "disk_room_bytes");
    double used = counter(status, "store_used_bytes") + counter(status, "store_overlay_bytes");
    survey->has_quotas |= counter(status, "quotas") > 0;
    if (share == 0 || limit == 0) {
        return; /* it holds nothing, or is still starting */
    }
    double room = limit > used ? limit - used : 0;
    room = disk > 0 && disk < room ? disk : room;
    room = counter(status, "disk_full") + counter(status, "store_full") > 0 ? 0 : room / share;
    survey->free_bytes =
        survey->shares == 0 || room < survey->free_bytes ? room : survey->free_bytes;
    survey->shares += share;
    survey->used_bytes += used;
    for (size_t i = 0; i < status->n_groups; i++) {
        survey->keys += status->groups[i]->group != 0 ? (double)status->groups[i]->keys : 0;
    }
}

static void finish(struct survey *survey, const struct frame *quotas)
{
    struct client_capacity capacity = { .free_bytes = (uint64_t)survey->free_bytes,
                                        .quotas = quotas ? quotas->payload : span_of(NULL, 0),
                                        .lacks_quotas = survey->has_quotas && !quotas };
    if (survey->shares > 0) {
        capacity.used_bytes = (uint64_t)(survey->used_bytes / survey->shares);
        capacity.keys = (uint64_t)(survey->keys / survey->shares);
    }
    survey->done(survey->arg, survey->shares > 0 ? &capacity : NULL);
    mem_free(survey);
}

static void quotas_answered(void *arg, int code, const struct frame *frame)
{
    finish(*(struct survey **)arg, frame);
}

static void answered(void *arg, int code, const struct frame *frame)
{
    struct survey *survey = arg;
    Cairn__V1__StatusResponse *status =
        frame ? cairn__v1__status_response__unpack(NULL, frame->message.size, frame->message.data)
              : NULL;
    if (status) {
        add_node(survey, status);
        cairn__v1__status_response__free_unpacked(status, NULL);
    }
    if (--survey->missing > 0) {
        return;
    }
    if (!survey->has_quotas || code == ERR_CANCELLED || /* the handle is being closed */
        quotas_ask(survey->core, survey->timeout_ms, quotas_answered,
                                          span_of((const void *)&survey, sizeof(void *))) != 0) {
        finish(survey, NULL);
    }
}

int client_capacity_fetch(struct cairn *cairn, uint32_t timeout_ms, client_capacity_done done,
                          void *arg)
{
    const struct topology *topology = core_topology(cairn->core);
    struct survey *survey = topology ? MEM_TRY_NEW(NULL, struct survey) : NULL;
    if (!survey) {
        return topology ? ERR_NO_MEMORY : ERR_UNAVAILABLE;
    }
    *survey = (struct survey){ .core = cairn->core, .done = done, .arg = arg, .timeout_ms = timeout_ms };
    sockets_touch(cairn->sockets);
    for (size_t i = 0; i < topology->node_count; i++) {
        survey->missing += core_ask(cairn->core, topology->nodes[i].name, VERB_STATUS, answered,
                                    survey, timeout_ms, sockets_now_us(), NULL) == 0;
    }
    if (survey->missing == 0) {
        mem_free(survey);
        return ERR_UNAVAILABLE;
    }
    return 0;
}
