/* health: whether the cluster serves, for scripts by the exit code, for people with a line for each trouble and what to do. */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "tools/ctl_cluster.h"

enum {
    EXIT_DEGRADED = 1,
    EXIT_DOWN = 5,
    ELECTION_MS = 3000, /* so long a new primary may take, or an old one to see that it is none */
    LOOK_MS = 100
};

struct health {
    int exit_code;
    json_t *troubles;
};

static void health_add(struct health *health, const char *node, const char *text,
                       const char *advice, bool is_down)
{
    health->exit_code = is_down ? EXIT_DOWN : health->exit_code ? health->exit_code : EXIT_DEGRADED;
    json_t *trouble = json_object();
    json_object_set_new(trouble, "node", node ? json_string(node) : json_null());
    json_object_set_new(trouble, "trouble", json_string(text));
    json_object_set_new(trouble, "do", json_string(advice));
    json_array_append_new(health->troubles, trouble);
}

static bool leads_any(const json_t *cluster, const char *name)
{
    size_t i;
    json_t *partition;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        if (i > 0 && strcmp(cluster_text(partition, "primary"), name) == 0) {
            return true;
        }
    }
    return false;
}

static void judge_partitions(struct health *health, const json_t *cluster)
{
    size_t lost, orphans = cluster_count_orphans(cluster, &lost);
    size_t count = json_array_size(json_object_get(cluster, "partitions")) - 1;
    char text[128];
    if (lost) {
        snprintf(text, sizeof text, "%zu of %zu partitions have no majority: no reads, no writes",
                 lost, count);
        health_add(health, NULL, text, "bring back the nodes that are unreachable", true);
    }
    if (orphans > lost) {
        snprintf(text, sizeof text, "%zu of %zu partitions have no primary: no reads, no writes",
                 orphans - lost, count);
        health_add(health, NULL, text, "look into the nodes' logs and at the network between them",
                   true);
    }
    size_t stalled = cluster_count_stalled(cluster);
    if (stalled) {
        snprintf(text, sizeof text,
                 "%zu of %zu partitions wait for a copy that is behind: no writes", stalled, count);
        health_add(health, NULL, text, "bring back the nodes that are unreachable, or wait", true);
    }
    const char *advice = cluster_tell_thin(cluster, text, sizeof text);
    if (advice) {
        health_add(health, NULL, text, advice, false);
    }
}

static void judge(struct health *health, const json_t *cluster)
{
    struct cluster_trouble troubles[CLUSTER_TROUBLES_MAX];
    size_t i;
    json_t *member;
    judge_partitions(health, cluster);
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        const char *name = cluster_text(member, "name");
        size_t count = cluster_troubles(cluster, name, troubles);
        for (size_t j = 0; j < count; j++) {
            bool is_down = troubles[j].is_down && leads_any(cluster, name);
            health_add(health, name, troubles[j].text, troubles[j].advice, is_down);
        }
    }
}

static int64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* The cluster; looked at again while an election may be under way, or due. */
static int load_settled(struct ctl *ctl, json_t **cluster)
{
    struct timespec pause = { 0, LOOK_MS * 1000000 };
    for (int64_t end_ms = now_ms() + ELECTION_MS;;) {
        int exit_code = cluster_load(ctl, cluster);
        if (exit_code || cluster_is_settled(*cluster) || now_ms() >= end_ms) {
            return exit_code;
        }
        json_decref(*cluster);
        nanosleep(&pause, NULL);
    }
}

static const char *word_of(int exit_code)
{
    return exit_code == 0 ? "ok" : exit_code == EXIT_DEGRADED ? "degraded" : "down";
}

static void print_health(const struct health *health, const json_t *cluster)
{
    size_t i;
    json_t *trouble;
    printf("%s: %zu nodes, %zu partitions\n", word_of(health->exit_code),
           json_array_size(json_object_get(cluster, "members")),
           json_array_size(json_object_get(cluster, "partitions")) - 1);
    json_array_foreach(health->troubles, i, trouble)
    {
        const char *node = json_string_value(json_object_get(trouble, "node"));
        printf("%s%s%s; %s\n", node ? node : "", node ? ": " : "", cluster_text(trouble, "trouble"),
               cluster_text(trouble, "do"));
    }
}

int ctl_health(struct ctl *ctl)
{
    bool is_json = ctl->output == CTL_JSON || ctl->output == CTL_JSONL;
    struct health health = { .troubles = json_array() };
    json_t *cluster = NULL;
    int exit_code = load_settled(ctl, &cluster);
    if (exit_code) { /* and why was told */
        health_add(&health, NULL, "no node answers, or the cluster is not formed yet",
                   "start the nodes, or name others with --endpoints", true);
    } else {
        judge(&health, cluster);
    }
    if (is_json) {
        json_t *object = json_object();
        json_object_set_new(object, "status", json_string(word_of(health.exit_code)));
        json_object_set(object, "troubles", health.troubles);
        ctl_print_json(object, ctl->output == CTL_JSON);
    } else if (cluster) {
        print_health(&health, cluster);
    }
    json_decref(health.troubles);
    json_decref(cluster);
    return health.exit_code;
}
