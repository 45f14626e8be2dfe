/* See ctl_cluster.h. */
#include "tools/ctl_cluster.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

const char cluster_paused_text[] =
    "partitions stay where they are, on nodes that are to leave, too: "
    "`cairn topology pause --undo` lets them move";

int cluster_load(struct ctl *ctl, json_t **out)
{
    char *text;
    int status = cairn_status_json(ctl_open(ctl), NULL, &text);
    if (status) {
        return ctl_fail_last(ctl, status);
    }
    *out = json_loads(text, 0, NULL);
    free(text);
    if (!*out) {
        return ctl_fail(-2, "the status is no JSON");
    }
    cluster_settle(*out);
    return 0;
}

int cluster_count_primaries(const json_t *cluster, const char *name)
{
    int count = 0;
    size_t i;
    json_t *partition;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        count += i > 0 && strcmp(cluster_text(partition, "primary"), name) == 0;
    }
    return count;
}

const char *cluster_tell_thin(const json_t *cluster, char *text, size_t size)
{
    const json_t *partitions = json_object_get(cluster, "partitions");
    size_t i, thin = 0, nodes = json_array_size(json_object_get(cluster, "members"));
    /* A single node is one by choice. */
    size_t wanted = nodes == 1 ? 1 : (size_t)cluster_number(cluster, "replicas"), least = wanted;
    json_t *partition;
    json_array_foreach(partitions, i, partition)
    {
        const json_t *members = json_object_get(partition, "members");
        size_t copies = json_array_size(json_object_get(partition, "replicas"));
        copies = members && json_array_size(members) < copies ? json_array_size(members) : copies;
        thin += i > 0 && copies < wanted;
        least = i > 0 && copies < least ? copies : least;
    }
    snprintf(text, size, "%zu of %zu partitions have fewer than %zu copies, some only %zu", thin,
             json_array_size(partitions) - 1, wanted, least);
    return thin == 0        ? NULL
           : nodes < wanted ? "a node is missing: add one (cairnd --join)"
                            : "wait while they are being made; else end a drain (cairn node drain "
                              "--undo), or add a node";
}

bool cluster_is_paused(const json_t *cluster)
{
    return json_is_true(json_object_get(cluster, "moves_paused"));
}
