/* `cairn health`: prints one line of advice for each problem, and reports the overall state in its
 * exit code. The diagnosis itself is in health/troubles.h.
 *
 * main calls ctl_health through the command table. The exit code is 0 for ok, 1 for degraded and 5
 * for down, and monitoring scripts rely on it. A cluster whose status cannot be loaded counts as
 * down. The command waits up to 3 seconds for an election to finish, so that a failover is not
 * reported as an outage. */
#include <stdio.h>
#include <time.h>

#include "health/standby_lag.h"
#include "health/survival.h"
#include "tools/cluster/ctl_cluster.h"
#include "tools/cluster/ctl_mounts.h"
#include "tools/history/ctl_backups.h"
#include "tools/security/user_advice.h"

enum {
    ELECTION_MS = 3000, /* time for an election, or for a primary without a majority to step down */
    POLL_MS = 100
};

static const int exit_codes[] = { [HEALTH_OK] = 0, [HEALTH_DEGRADED] = 1, [HEALTH_DOWN] = 5 };

static int64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Loads the status. While an election may be in progress, reloads it for up to ELECTION_MS. */
static int load_settled(struct ctl *ctl, json_t **cluster)
{
    struct timespec pause = { 0, POLL_MS * 1000000 };
    for (int64_t end_ms = now_ms() + ELECTION_MS;;) {
        int exit_code = cluster_load(ctl, cluster);
        if (exit_code || cluster_is_settled(*cluster) || now_ms() >= end_ms) {
            return exit_code;
        }
        json_decref(*cluster);
        nanosleep(&pause, NULL);
    }
}

static void print_backup_age(long long age_ms)
{
    long long s = age_ms / 1000, minutes = s / 60, hours = minutes / 60;
    if (age_ms > 0) {
        printf("last backup: %lld %s ago\n",
               s < 120         ? s
               : minutes < 120 ? minutes
               : hours < 48    ? hours
                               : hours / 24,
               s < 120         ? "s"
               : minutes < 120 ? "min"
               : hours < 48    ? "h"
                               : "days");
    }
}

static void print_troubles(const json_t *troubles, const char *lead)
{
    size_t i;
    json_t *trouble;
    json_array_foreach(troubles, i, trouble)
    {
        const char *node = json_string_value(json_object_get(trouble, "node"));
        printf("%s%s%s%s; %s\n", lead, node ? node : "", node ? ": " : "",
               cluster_text(trouble, "trouble"), cluster_text(trouble, "do"));
    }
}

static void print_health(enum health health, const json_t *troubles, const json_t *advice,
                         const json_t *cluster)
{
    size_t nodes = json_array_size(json_object_get(cluster, "members"));
    size_t partitions = json_array_size(json_object_get(cluster, "partitions")) - 1;
    printf("%s: %zu node%s, %zu partition%s\n", health_name(health), nodes, nodes == 1 ? "" : "s",
           partitions, partitions == 1 ? "" : "s");
    json_t *standby = standby_lag_describe(cluster);
    if (standby) {
        printf("%s\n", cluster_text(standby, "text"));
        json_decref(standby);
    }
    print_troubles(troubles, "");
    print_troubles(advice, "note: ");
    json_t *survival = survival_describe(cluster);
    if (survival) { /* scripts take a line with an unknown beginning for a trouble */
        printf("note: %s\n", cluster_text(survival, "text"));
        json_decref(survival);
    }
    print_backup_age(troubles_backup_age_ms(cluster));
}

int ctl_health(struct ctl *ctl)
{
    json_t *cluster = NULL, *troubles = json_array();
    enum health health = HEALTH_DOWN;
    if (load_settled(ctl, &cluster) == 0) {
        cluster_name_broken(ctl, cluster);
        backups_add_causes(ctl, cluster);
        health = troubles_of_cluster(cluster, time(NULL), troubles);
    } else { /* the cause is already on standard error */
        troubles_add(troubles, NULL, "no node answers, or the cluster is not formed yet",
                     "start the nodes, or pass other addresses with --endpoints; if standard error "
                     "says that they refuse this client, correct its token or certificate; if it "
                     "names an older release, follow its advice");
    }
    json_t *advice = troubles_advice(cluster, time(NULL));
    if (health != HEALTH_DOWN) {
        user_advice_add(ctl, cluster, advice);
    }
    if (cluster) {
        ctl_mounts_advise(ctl, cluster, advice);
    }
    if (ctl_is_json(ctl)) {
        json_t *result = json_pack("{s:s, s:O, s:o*}", "status", health_name(health), "troubles",
                                   troubles, "standby", standby_lag_describe(cluster));
        if (troubles_backup_age_ms(cluster) > 0) {
            json_object_set_new(result, "backup_age_ms",
                                json_integer(troubles_backup_age_ms(cluster)));
        }
        json_t *survival = survival_describe(cluster);
        if (survival) {
            json_object_set_new(result, "survives", survival);
        }
        if (json_array_size(advice) > 0) {
            json_object_set(result, "advice", advice);
        }
        ctl_print_json(result, ctl->output == CTL_JSON);
    } else if (cluster) {
        print_health(health, troubles, advice, cluster);
    }
    json_decref(advice);
    json_decref(troubles);
    json_decref(cluster);
    return exit_codes[health];
}
