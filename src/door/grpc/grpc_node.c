/* The gRPC services that report on the node and the cluster: cairn.v1.Node, cairn.v1.Cluster,
 * grpc.health.v1.Health, and the Info and Health methods of api.Node.
 *
 * grpc.c finds the methods in grpc_node_methods. Info and the health methods answer from the node's
 * last report (node_report.h), so they work without a majority. Only Cluster/Status queries other
 * nodes, and it reports an unreachable one in that node's `error` field. A Health/Watch call stays
 * open until the client disconnects or grpc_node_tick finds that the gateway is stopping. */
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/version.h"
#include "door/door_private.h"
#include "door/grpc/grpc.h"
#include "door/node_pages.h"
#include "door/node_report.h"
#include "proto/api.pb-c.h"
#include "proto/health.pb-c.h"
#include "proto/service.pb-c.h"

enum { NODE_MS = 1000 }; /* timeout for each node's reply to a cluster status request */

/* --- The local node */

static struct node_facts *facts_of(const struct grpc_call *call)
{
    struct node_facts *facts = MEM_NEW(struct node_facts);

    node_report_read(call->exchange->door->config.report, facts);
    return facts;
}

static void info_run(struct grpc_call *call)
{
    Cairn__V1__InfoResponse answer = CAIRN__V1__INFO_RESPONSE__INIT;
    struct node_facts *facts = facts_of(call);
    char id[20];

    snprintf(id, sizeof id, "%016llx", (unsigned long long)facts->id);
    answer.name = facts->name;
    answer.id = id;
    answer.version = CAIRN_VERSION;
    answer.uptime_ms = facts->uptime_us / 1000;
    answer.epoch = facts->epoch;
    grpc_answer(call, &answer.base);
    mem_free(facts);
}

static void api_info_run(struct grpc_call *call)
{
    Api__InfoResponse answer = API__INFO_RESPONSE__INIT;
    struct node_facts *facts = facts_of(call);
    char id[20];

    snprintf(id, sizeof id, "%016llx", (unsigned long long)facts->id);
    answer.name = facts->name;
    answer.id = id;
    answer.version = CAIRN_VERSION;
    answer.uptime_ms = facts->uptime_us / 1000;
    grpc_answer(call, &answer.base);
    mem_free(facts);
}

static void health_run(struct grpc_call *call)
{
    Cairn__V1__HealthResponse answer = CAIRN__V1__HEALTH_RESPONSE__INIT;
    const char *trouble = node_trouble(call->exchange->door, true);

    answer.ready = !trouble;
    answer.trouble = (char *)(uintptr_t)(trouble ? trouble : "");
    grpc_answer(call, &answer.base);
}

static void api_health_run(struct grpc_call *call)
{
    Api__HealthResponse answer = API__HEALTH_RESPONSE__INIT;
    const char *trouble = node_trouble(call->exchange->door, true);

    answer.healthy = !trouble;
    answer.trouble = (char *)(uintptr_t)(trouble ? trouble : "");
    grpc_answer(call, &answer.base);
}

/* --- grpc.health.v1. The gateway's tick sends changes to the watchers. */

struct watcher {
    struct list link; /* in door->watchers */
    struct grpc_call *call;
    int status; /* the last status sent */
};

static bool is_service(const char *name)
{
    size_t size = strlen(name);

    return size == 0 || grpc_has_service(span_of(name, size));
}

static int serving_status(const struct door *door)
{
    return node_trouble(door, true)
               ? GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__NOT_SERVING
               : GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING;
}

static void check_run(struct grpc_call *call)
{
    const Grpc__Health__V1__HealthCheckRequest *params =
        (const Grpc__Health__V1__HealthCheckRequest *)call->request;
    Grpc__Health__V1__HealthCheckResponse answer = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;

    if (!is_service(params->service)) {
        grpc_end(call, GRPC_NOT_FOUND, "no such service");
        return;
    }
    answer.status = serving_status(call->exchange->door);
    grpc_answer(call, &answer.base);
}

static void watcher_notify(struct watcher *watcher, int status)
{
    Grpc__Health__V1__HealthCheckResponse answer = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;

    if (watcher->status != status) {
        watcher->status = status;
        answer.status = status;
        grpc_send(watcher->call, &answer.base);
    }
}

void grpc_node_tick(struct door *door)
{
    int status = serving_status(door);

    LIST_FOR_SAFE(link, &door->watchers)
    {
        struct watcher *watcher = container_of(link, struct watcher, link);
        if (door->is_stopping) {
            struct grpc_call *call = watcher->call;
            list_remove(&watcher->link);
            mem_free(watcher);
            grpc_end(call, GRPC_UNAVAILABLE, "the node is shutting down");
        } else {
            watcher_notify(watcher, status);
        }
    }
}

static void watch_gone(struct grpc_call *call)
{
    struct watcher *watcher = call->state;

    list_remove(&watcher->link);
    mem_free(watcher);
    grpc_end(call, GRPC_CANCELLED, NULL);
}

static void watch_run(struct grpc_call *call)
{
    const Grpc__Health__V1__HealthCheckRequest *params =
        (const Grpc__Health__V1__HealthCheckRequest *)call->request;
    struct door *door = call->exchange->door;
    struct watcher *watcher = MEM_NEW(struct watcher);

    watcher->call = call;
    watcher->status = -1;
    call->state = watcher;
    if (is_service(params->service)) {
        list_append(&door->watchers, &watcher->link);
        watcher_notify(watcher, serving_status(door));
    } else { /* the protocol keeps the call open, because the service may appear later */
        watcher_notify(watcher,
                       GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVICE_UNKNOWN);
    }
}

/* --- Cluster status: converts the client library's JSON to a message */

static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text ? text : "";
}

static uint64_t number_of(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

static void fill_node(const json_t *reported, const json_t *member, Cairn__V1__NodeStatus *out)
{
    const json_t *group;
    size_t at;

    cairn__v1__node_status__init(out);
    out->name = (char *)(uintptr_t)text_of(member, "name");
    out->address = (char *)(uintptr_t)text_of(member, "address");
    out->error = (char *)(uintptr_t)text_of(reported, "error");
    out->version = (char *)(uintptr_t)text_of(reported, "version");
    out->uptime_ms = number_of(reported, "uptime_ms");
    json_array_foreach(json_object_get(reported, "groups"), at, group)
    {
        out->primaries +=
            number_of(group, "group") && strcmp(text_of(group, "role"), "leader") == 0;
    }
}

static void answer_cluster(struct grpc_call *call, const json_t *cluster)
{
    const json_t *nodes = json_object_get(cluster, "nodes");
    const json_t *members = json_object_get(cluster, "members");
    Cairn__V1__ClusterStatus answer = CAIRN__V1__CLUSTER_STATUS__INIT;
    size_t count = json_array_size(nodes);
    Cairn__V1__NodeStatus *statuses = mem_zalloc((count + 1) * sizeof *statuses);
    Cairn__V1__NodeStatus **pointers = mem_zalloc((count + 1) * sizeof *pointers);
    const json_t *partition;
    size_t at;
    uint32_t led = 0;

    for (size_t i = 0; i < count; i++) {
        fill_node(json_array_get(nodes, i), json_array_get(members, i), &statuses[i]);
        pointers[i] = &statuses[i];
        led += statuses[i].primaries;
    }
    answer.name = (char *)(uintptr_t)text_of(cluster, "cluster_name");
    answer.id = (char *)(uintptr_t)text_of(cluster, "cluster_id");
    answer.epoch = number_of(cluster, "epoch");
    answer.n_nodes = count;
    answer.nodes = pointers;
    json_array_foreach(json_object_get(cluster, "partitions"), at, partition)
    {
        answer.partitions += number_of(partition, "group") != 0; /* 0 is the control group */
    }
    answer.partitions_without_primary = answer.partitions > led ? answer.partitions - led : 0;
    grpc_answer(call, &answer.base);
    mem_free(statuses);
    mem_free(pointers);
}

static void cluster_fetched(void *arg, int status, char *text)
{
    struct grpc_call *call = arg;
    json_t *cluster = status ? NULL : json_loads(text, 0, NULL);

    if (cluster) {
        answer_cluster(call, cluster);
    } else {
        grpc_fail(call, status ? status : ERR_INTERNAL, NULL);
    }
    json_decref(cluster);
    free(text);
}

static void cluster_run(struct grpc_call *call)
{
    struct door *door = call->exchange->door;
    int status =
        cairn_status_fetch(call->exchange->principal->cairn, NODE_MS, cluster_fetched, call);

    if (status) {
        grpc_fail(call, status, NULL);
    } else {
        door_wake(door);
    }
}

const struct grpc_method grpc_node_methods[] = {
    { .path = "/cairn.v1.Node/Info",
      .request = &cairn__v1__info_request__descriptor,
      .run = info_run },
    { .path = "/cairn.v1.Node/Health",
      .request = &cairn__v1__health_request__descriptor,
      .run = health_run },
    { .path = "/cairn.v1.Cluster/Status",
      .request = &cairn__v1__cluster_status_request__descriptor,
      .run = cluster_run },
    { .path = "/api.Node/Info", .request = &api__info_request__descriptor, .run = api_info_run },
    { .path = "/api.Node/Health",
      .request = &api__health_request__descriptor,
      .run = api_health_run },
    { .path = "/grpc.health.v1.Health/Check",
      .request = &grpc__health__v1__health_check_request__descriptor,
      .run = check_run },
    { .path = "/grpc.health.v1.Health/Watch",
      .request = &grpc__health__v1__health_check_request__descriptor,
      .run = watch_run,
      .on_gone = watch_gone },
    { 0 },
};
