/* Diagnoses a cluster from its status reports; see troubles.h.
 *
 * The cluster is down only if a partition cannot take writes. What one node says about its own
 * partitions does not decide that: a node behind a cut link sees no primary for partitions that the
 * others serve well. */
#include "health/troubles.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/bytes.h"
#include "base/cluster_tag.h"
#include "base/units.h"
#include "health/cluster_view.h"
#include "health/recovery.h"
#include "health/standby_lag.h"
#include "health/survival.h"

enum {
    CERTIFICATE_WARNING_S = 14 * 24 * 3600,
    FULL_PERCENT = 90,          /* warn when the store or the descriptors are this full */
    REPLACED_PERCENT = 5,       /* name replaced values from this share of the store on */
    UNUSED_BYTES_MIN = 1 << 20, /* less is not worth a compaction */
    UNUSED_PERCENT = 25,        /* name free space in the store's file from this share on */
    DISK_FREE_BYTES_MIN = 256 << 20,
    CLOCK_OFF_MS_MAX = 2000,
    HUNG_SYNC_US = 5 * 1000 * 1000,
    QUOTAS_NAMED = 5,
};

const char *health_name(enum health health)
{
    return health == HEALTH_OK ? "ok" : health == HEALTH_DEGRADED ? "degraded" : "down";
}

static json_t *trouble_new(const char *node, const char *text, const char *advice)
{
    return json_pack("{s:s?, s:s, s:s}", "node", node, "trouble", text, "do", advice);
}

void troubles_add(json_t *troubles, const char *node, const char *text, const char *advice)
{
    json_array_append_new(troubles, trouble_new(node, text, advice));
}

static const char *member_name(const json_t *cluster, size_t index)
{
    return cluster_text(json_array_get(json_object_get(cluster, "members"), index), "name");
}

static size_t member_count(const json_t *cluster)
{
    return json_array_size(json_object_get(cluster, "members"));
}

static const json_t *counters_of(const json_t *cluster, const char *name)
{
    return json_object_get(cluster_node(cluster, name), "counters");
}

static long long greatest_counter(const json_t *cluster, const char *counter)
{
    long long greatest = 0;
    for (size_t i = 0; i < member_count(cluster); i++) {
        long long count = cluster_number(counters_of(cluster, member_name(cluster, i)), counter);
        greatest = count > greatest ? count : greatest;
    }
    return greatest;
}

/* Terminates the text in the buffer with a NUL and returns it. */
static const char *text_of(struct buf *text)
{
    buf_append(text, "", 1);
    return (const char *)text->data;
}

/* --- Links */

/* Whether both nodes run, and at least one of them cannot reach the other. */
static bool is_link_cut(const json_t *cluster, const char *one, const char *other)
{
    const json_t *first = cluster_node(cluster, one), *second = cluster_node(cluster, other);
    return first && second &&
           (cluster_names(first, "cannot_reach", other) ||
            cluster_names(second, "cannot_reach", one));
}

/* Appends the names of the members from index `first` on that have a cut link to `name`. */
static size_t list_cut_links(const json_t *cluster, const char *name, size_t first, struct buf *out)
{
    size_t count = 0;
    for (size_t i = first; i < member_count(cluster); i++) {
        if (is_link_cut(cluster, name, member_name(cluster, i))) {
            buf_printf(out, "%s%s", count++ ? ", " : "", member_name(cluster, i));
        }
    }
    return count;
}

/* Whether this node, or the other end of one of its cut links, leads a group. */
static bool does_an_end_lead(const json_t *cluster, const char *name)
{
    const json_t *groups = json_object_get(cluster, "partitions");
    for (size_t i = 0; i < json_array_size(groups); i++) {
        const char *primary = cluster_text(json_array_get(groups, i), "primary");
        if (strcmp(primary, name) == 0 || is_link_cut(cluster, name, primary)) {
            return true;
        }
    }
    return false;
}

/* `node` is as for troubles_add. */
static void add_link(json_t *troubles, const json_t *cluster, const char *node, const char *end,
                     const char *text)
{
    struct buf advice = { 0 };
    buf_printf(&advice, "check the network, firewalls and certificates between them; their logs "
                        "have the cause");
    if (does_an_end_lead(cluster, end)) {
        buf_printf(&advice, "; transactions, backups and snapshots can fail until both ends have "
                            "handed over their primaries; if this lasts and all other nodes work, "
                            "stop one end");
    }
    troubles_add(troubles, node, text, text_of(&advice));
    buf_fini(&advice);
}

/* Reports each cut link once. */
static void add_links(json_t *troubles, const json_t *cluster)
{
    for (size_t i = 0; i < member_count(cluster); i++) {
        struct buf others = { 0 }, text = { 0 };
        const char *name = member_name(cluster, i);
        size_t count = list_cut_links(cluster, name, i + 1, &others);
        if (count > 0) {
            buf_printf(&text,
                       count == 1 ? "%s and %s cannot reach each other" : "%s cannot reach %s",
                       name, text_of(&others));
            add_link(troubles, cluster, NULL, name, text_of(&text));
        }
        buf_fini(&others);
        buf_fini(&text);
    }
}

/* --- Partitions */

static const char recover_advice[] = "; only if they are permanently lost, use `cairnd recover`";
static const char network_advice[] = "check the nodes' logs and the network between them";

/* Appends advice that names the members that did not answer. Returns false if all answered. */
static bool advise_absent(const json_t *cluster, struct buf *advice)
{
    size_t count = 0;
    for (size_t i = 0; i < member_count(cluster); i++) {
        if (!cluster_node(cluster, member_name(cluster, i))) {
            buf_printf(advice, "%s%s", count++ ? ", " : "bring back ", member_name(cluster, i));
        }
    }
    return count > 0;
}

static void add_partitions(json_t *troubles, const json_t *cluster, size_t count, const char *state,
                           const char *if_absent, const char *if_none_absent)
{
    if (count == 0) {
        return;
    }
    char text[TROUBLES_TEXT_BYTES];
    struct buf advice = { 0 };
    snprintf(text, sizeof text, "%zu of %zu partitions %s", count,
             json_array_size(json_object_get(cluster, "partitions")) - 1, state);
    bool is_one_absent = advise_absent(cluster, &advice);
    buf_printf(&advice, "%s", is_one_absent ? if_absent : if_none_absent);
    troubles_add(troubles, NULL, text, text_of(&advice));
    buf_fini(&advice);
}

/* Whether too many of the partition's replicas have lost their data directories for it to commit.
 * Absent replicas alone do not count; add_outages reports those. */
static bool lacks_durable_majority(const json_t *cluster, const json_t *partition)
{
    const json_t *members = json_object_get(partition, "members");
    const json_t *replicas = members ? members : json_object_get(partition, "replicas");
    size_t lost = 0, intact = 0;
    for (size_t i = 0; i < json_array_size(replicas); i++) {
        const json_t *replica = json_array_get(replicas, i);
        const char *name = members ? json_string_value(replica) : cluster_text(replica, "node");
        bool is_lost = cluster_number(counters_of(cluster, name), "data_directory_lost") > 0;
        lost += is_lost;
        intact += !is_lost && cluster_node(cluster, name);
    }
    return lost > 0 && intact <= json_array_size(replicas) / 2;
}

static size_t count_without_durable_majority(const json_t *cluster)
{
    const json_t *partitions = json_object_get(cluster, "partitions");
    size_t count = 0;
    for (size_t i = 1; i < json_array_size(partitions); i++) {
        count += lacks_durable_majority(cluster, json_array_get(partitions, i));
    }
    return count;
}

/* Returns whether any partition takes no writes. */
static bool add_outages(json_t *troubles, const json_t *cluster)
{
    static const struct {
        enum partition_state state;
        const char *text, *if_absent, *if_none_absent;
    } outages[] = {
        { PARTITION_NO_MAJORITY, "have no majority: no reads, no writes", recover_advice,
          network_advice },
        { PARTITION_NO_PRIMARY, "have no primary: no reads, no writes", recover_advice,
          network_advice },
        { PARTITION_RUINED, "have no intact replica: reads and writes fail",
          "; without an intact replica there, restore a backup",
          "keep the data directories as they are, and restore a backup into a new cluster" },
        { PARTITION_STALLED, "wait for a replica that is behind: no writes",
          ", or wait until the replica has caught up", "wait until it has caught up" },
    };
    size_t total = 0;
    for (size_t i = 0; i < sizeof outages / sizeof *outages; i++) {
        size_t count = cluster_count_state(cluster, outages[i].state);
        add_partitions(troubles, cluster, count, outages[i].text, outages[i].if_absent,
                       outages[i].if_none_absent);
        total += count;
    }
    add_partitions(troubles, cluster, cluster_count_state(cluster, PARTITION_ELECTING),
                   "are electing a primary: requests wait", "", "ask again in a few seconds");
    return total > 0;
}

static void add_unseen(json_t *troubles, const json_t *cluster)
{
    size_t count = cluster_count_unseen(cluster);
    if (count > 0) {
        char text[TROUBLES_TEXT_BYTES];
        snprintf(text, sizeof text, "%zu of %zu partitions cannot be checked from here", count,
                 json_array_size(json_object_get(cluster, "partitions")) - 1);
        troubles_add(troubles, NULL, text,
                     "run `cairn health` on a machine that reaches their nodes");
    }
}

json_t *troubles_of_copies(const json_t *cluster)
{
    const json_t *partitions = json_object_get(cluster, "partitions");
    size_t i, thin = 0, nodes = member_count(cluster);
    /* A cluster that never had a second node is expected to have one replica. */
    bool is_alone = nodes == 1 && !json_is_true(json_object_get(cluster, "members_changed"));
    size_t wanted = is_alone ? 1 : (size_t)cluster_number(cluster, "replicas"), least = wanted;
    json_t *partition;
    json_array_foreach(partitions, i, partition)
    {
        const json_t *members = json_object_get(partition, "members");
        size_t copies = json_array_size(json_object_get(partition, "replicas"));
        copies = members && json_array_size(members) < copies ? json_array_size(members) : copies;
        thin += i > 0 && copies < wanted;
        least = i > 0 && copies < least ? copies : least;
    }
    if (thin == 0) {
        return NULL;
    }
    char text[TROUBLES_TEXT_BYTES];
    snprintf(text, sizeof text, "%zu of %zu partitions have fewer than %zu replicas, some only %zu",
             thin, json_array_size(partitions) - 1, wanted, least);
    return trouble_new(NULL, text,
                       nodes < wanted
                           ? "a node is missing: add one (cairn invite, or cairnd --join)"
                           : "wait until the replicas are created, end a drain (cairn "
                             "node drain --undo), or add a node");
}

/* --- The control group and moves */

static bool is_control_lost(const json_t *cluster)
{
    const json_t *control = json_array_get(json_object_get(cluster, "partitions"), 0);
    bool is_lost = greatest_counter(cluster, "control_group_without_majority") > 0 ||
                   (!cluster_has_majority(cluster, control) && !cluster_are_all_reached(cluster));
    return (is_lost && !json_is_string(json_object_get(control, "primary"))) ||
           cluster_state_of(cluster, control) == PARTITION_RUINED;
}

static void add_control_group(json_t *troubles, const json_t *cluster)
{
    if (!is_control_lost(cluster)) {
        return;
    }
    struct buf advice = { 0 };
    bool is_one_absent = advise_absent(cluster, &advice);
    buf_printf(&advice, "%s", is_one_absent ? recover_advice : network_advice);
    troubles_add(troubles, NULL,
                 "the control group has no majority: no backups, no reads of the past, no changes "
                 "of nodes, users, quotas, indexes or snapshots",
                 text_of(&advice));
    buf_fini(&advice);
}

static void add_pause(json_t *list, const json_t *cluster, const char *text)
{
    char remedy[100];
    (void)snprintf(remedy, sizeof remedy,
                   "no lost node is replaced until you run `cairn topology pause --cluster %.*s "
                   "--undo`",
                   CLUSTER_TAG_DIGITS, cluster_text(cluster, "cluster_id"));
    troubles_add(list, NULL, text, remedy);
}

static bool is_paused(const json_t *cluster)
{
    return json_is_true(json_object_get(cluster, "moves_paused"));
}

/* Whether a pause holds the partition back. It does not while a planned replica is missing. */
static bool is_held_by_pause(const json_t *partition)
{
    return json_is_true(json_object_get(partition, "moving")) &&
           json_array_size(json_object_get(partition, "members")) >=
               json_array_size(json_object_get(partition, "replicas"));
}

/* Whether replicas wait to move, or a node is to get its first replica or to lose its last. */
static bool are_moves_due(const json_t *cluster)
{
    const json_t *partitions = json_object_get(cluster, "partitions");
    size_t i;
    json_t *member;
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        bool has_replicas = false;
        for (size_t j = 1; j < json_array_size(partitions) && !has_replicas; j++) {
            has_replicas =
                cluster_is_wanted_on(json_array_get(partitions, j), cluster_text(member, "name"));
        }
        if (has_replicas != (cluster_number(member, "weight") > 0 &&
                             !json_is_true(json_object_get(member, "replaced")))) {
            return true;
        }
    }
    for (i = 1; i < json_array_size(partitions); i++) {
        if (is_held_by_pause(json_array_get(partitions, i))) {
            return true;
        }
    }
    return false;
}

/* --- Users */

/* Adds the trouble "N one" or "N many", followed by `state`, if the counter is not 0. */
static void add_counted(json_t *troubles, const json_t *cluster, const char *counter,
                        const char *one, const char *many, const char *state, const char *remedy)
{
    long long count = greatest_counter(cluster, counter);
    if (count > 0) {
        struct buf text = { 0 };
        buf_printf(&text, "%lld %s%s%s", count, count == 1 ? one : many, state[0] ? " " : "",
                   state);
        troubles_add(troubles, NULL, text_of(&text), remedy);
        buf_fini(&text);
    }
}

static void add_grants(json_t *troubles, const json_t *cluster)
{
    add_counted(troubles, cluster, "users_with_internal_grants", "user has", "users have",
                "grants on .cairn-, which no client needs",
                "run `cairn user revoke NAME --read .cairn- --write .cairn-`; until then they can "
                "change other users' locks and linked files");
}

static void add_history(json_t *troubles, const json_t *cluster)
{
    add_counted(troubles, cluster, "history_rules_short", "history rule reaches",
                "history rules reach", "less far back than promised",
                "`cairn history list` names the rule and its largest keys; with `cairn "
                "history keep`, raise its --bytes, exclude keys, or shorten its --for");
    add_counted(troubles, cluster, "snapshot_schedules_late",
                "snapshot schedule cannot take its snapshot",
                "snapshot schedules cannot take their snapshots", "",
                "a snapshot needs all partitions, so fix the other troubles first; `cairn "
                "snapshot schedules` says which is late");
}

/* Writes `text`, and after it the first prefixes in a node's status that have one of the two states.
 * A node names only the quotas that the user may see. */
static const char *name_quotas(const json_t *cluster, const char *text, const char *state,
                               const char *other_state, struct buf *out)
{
    const json_t *quotas = NULL;
    for (size_t i = 0; !quotas && i < member_count(cluster); i++) {
        quotas = json_object_get(cluster_node(cluster, member_name(cluster, i)), "quotas");
    }
    buf_clear(out);
    buf_printf(out, "%s", text);
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(quotas) && count <= QUOTAS_NAMED; i++) {
        const char *prefix = cluster_text(json_array_get(quotas, i), "prefix");
        const char *its = cluster_text(json_array_get(quotas, i), "state");
        if (strcmp(its, state) == 0 || strcmp(its, other_state) == 0) {
            buf_printf(out, "%s%s", count == 0 ? " (" : ", ",
                       count == QUOTAS_NAMED ? "..."
                       : prefix[0]           ? prefix
                                             : "all keys");
            count++;
        }
    }
    buf_printf(out, "%s", count > 0 ? ")" : "");
    return text_of(out);
}

static void add_quotas(json_t *troubles, const json_t *cluster)
{
    const char *make_room = "`cairn quota list` has the figures, and `cairn du -w PREFIX` shows "
                            "what fills it; delete data, or raise the limit with `cairn quota set`";
    struct buf text = { 0 };
    add_counted(
        troubles, cluster, "quotas_exceeded", "quota is", "quotas are",
        name_quotas(cluster, "exceeded: no new data there", "exceeded", "charge_exceeded", &text),
        make_room);
    add_counted(troubles, cluster, "quotas_replaced_exceeded", "quota has", "quotas have",
                name_quotas(cluster, "too many replaced values: no new large values there",
                            "replaced_exceeded", "", &text),
                "`cairn quota list` says which; wait until unfinished uploads and deleted "
                "hard-linked files are freed, or raise the limit with `cairn quota set`");
    add_counted(troubles, cluster, "quotas_nearly_full", "quota is", "quotas are",
                name_quotas(cluster, "at least 90% full", "nearly_full", "", &text), make_room);
    buf_fini(&text);
}

/* --- Backups */

long long troubles_backup_age_ms(const json_t *cluster)
{
    return greatest_counter(cluster, "backup_age_ms");
}

/* Only privileged users may see the causes, so the status lacks them. `cairn health` adds them to
 * it, under the counter's name. */
static void add_with_causes(json_t *troubles, const json_t *cluster, const char *counter,
                            const char *one, const char *many, const char *state,
                            const char *remedy)
{
    const char *causes = json_string_value(json_object_get(cluster, counter));
    struct buf text = { 0 };
    buf_printf(&text, "%s%s", state, causes ? causes : "");
    add_counted(troubles, cluster, counter, one, many, text_of(&text), remedy);
    buf_fini(&text);
}

/* Only the control group's primary knows the backups. A standby's data comes from one. */
static bool lacks_backup(const json_t *cluster)
{
    const json_t *control = json_array_get(json_object_get(cluster, "partitions"), 0);
    const json_t *age =
        json_object_get(counters_of(cluster, cluster_text(control, "primary")), "backup_age_ms");
    json_t *standby = standby_lag_describe(cluster);
    bool is_known = json_is_integer(age) && !standby;
    json_decref(standby);
    return is_known && json_integer_value(age) == 0 && cluster_count_keys(cluster) > 0;
}

static void add_backups(json_t *troubles, const json_t *cluster)
{
    add_with_causes(troubles, cluster, "backups_failed", "backup has", "backups have", "failed",
                    "correct the cause that `cairn backups list` shows, and repeat the backup or "
                    "`sudo cairn protect DIR`; run `cairn backups forget NAME` if it is retired");
    if (greatest_counter(cluster, "backups_silent") > cluster_number(cluster, "silent_failures")) {
        add_counted(
            troubles, cluster, "backups_silent", "continuous backup has", "continuous backups have",
            "stopped reporting",
            "`cairn backups list` says which, and its log says whether it is stopped, slow, "
            "cut off or refused; `sudo cairn protect DIR` renews the service's "
            "credentials and starts it; run `cairn backups forget NAME` if it is retired");
    }
    add_counted(troubles, cluster, "backups_damaged", "backup is", "backups are", "damaged or lost",
                "`cairn backups list` says which; check its disk, and run `cairn backup` again; "
                "one with --follow is already taking a full backup");
    add_with_causes(troubles, cluster, "backups_unmerged", "backup directory", "backup directories",
                    "cannot be pruned",
                    "`cairn backups list` says which; if its disk is full, free space there, or "
                    "lower --retain or --keep");
    add_counted(troubles, cluster, "restores_unfinished", "restore has", "restores have",
                "not finished",
                "`cairn backups list` says which; unless it is still running, repeat it with "
                "--merge, or dismiss it with `cairn backups forget NAME`");
}

/* --- Nodes */

static bool is_member_marked(const json_t *cluster, const char *name, const char *mark)
{
    size_t i;
    json_t *member;
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        if (strcmp(cluster_text(member, "name"), name) == 0) {
            return json_is_true(json_object_get(member, mark));
        }
    }
    return false;
}

static void add_absent(json_t *troubles, const json_t *cluster, const char *name)
{
    if (is_member_marked(cluster, name, "revoked")) {
        troubles_add(troubles, name, "certificate revoked",
                     "give it a new key (`cairn cert node --renew`), or run `cairn node remove`");
    } else if (is_member_marked(cluster, name, "replaced")) {
        troubles_add(troubles, name, "replaced",
                     "other nodes now hold its replicas; start it, or run `cairn node remove`");
    } else if (cluster_are_all_reached(cluster)) {
        troubles_add(troubles, name, "unreachable",
                     "another node heard from it in the last seconds; if this lasts, check the "
                     "network from here, and its --advertise address");
    } else if (is_member_marked(cluster, name, "leaving")) {
        troubles_add(troubles, name, "unreachable",
                     "it is being removed; repeat `cairn node remove` to see what that waits for");
    } else {
        troubles_add(troubles, name, "unreachable",
                     "start it, or check its machine and the network");
    }
}

/* Whether a partition with a replica on this node has neither a primary nor a majority. */
static bool lacks_majority(const json_t *cluster, const char *name)
{
    size_t i;
    json_t *partition;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        if (i > 0 && !json_is_string(json_object_get(partition, "primary")) &&
            !cluster_has_majority(cluster, partition) && cluster_is_wanted_on(partition, name)) {
            return true;
        }
    }
    return false;
}

static void add_majority(json_t *troubles, const json_t *cluster, const char *name)
{
    struct buf text = { 0 };
    if (lacks_majority(cluster, name)) {
        advise_absent(cluster, &text);
        troubles_add(troubles, name, "no majority", text_of(&text));
    } else if (cluster_number(counters_of(cluster, name), "groups_without_majority") > 0 &&
               list_cut_links(cluster, name, 0, &text) == 0 &&
               count_without_durable_majority(cluster) == 0 &&
               cluster_count_state(cluster, PARTITION_RUINED) == 0) {
        /* Nothing else explains it. */
        troubles_add(troubles, name, "sees no primary",
                     "check the network between it and the other nodes; its log names them");
    }
    buf_fini(&text);
}

static const char store_advice[] =
    "delete keys, snapshots or history, or restart it with a larger --map-bytes; "
    "`cairn du --wide` shows what fills it";

static void add_flags(json_t *troubles, const char *name, const json_t *counters)
{
    static const struct {
        const char *counter, *text, *advice;
    } flags[] = {
        { "data_directory_lost", "data directory lost",
          "if its files were moved, move them back; otherwise run `cairn backup` before you stop "
          "it, and then replace it" },
        { "replicas_suspect", "suspect",
          "wait until the other nodes have repaired its replicas; stop none of them" },
        { "replicas_in_repair", "in repair",
          "wait until the other nodes have replaced its damaged replicas; stop none of them" },
        { "chunk_file_unreadable", "cannot open a chunk file",
          "reads of large values fail; its log has the file and the reason; check the owner and "
          "permissions of the files in store/chunks" },
        { "disk_full", "disk full", "free space on its disk, or delete keys" },
        { "store_full", "store full", store_advice },
        { "replicas_without_room", "no room for new replicas",
          "give it more disk space or a larger --map-bytes, or delete keys; if other nodes can "
          "take its share, raise their weights (`cairn topology apply`)" },
        { "history_trimmed_early", "trimmed history for space",
          "give it more space, or lower the rules' limits; `cairn history list` shows what is "
          "left" },
        { "index_builds_stalled", "cannot build indexes",
          "give it more space, or remove an index; its log has the reason, and queries scan until "
          "then" },
        { "flush_awaited", "waits for a flush", "if this lasts, check its disk" },
        { "disk_slow", "slow log", "check its disk; other nodes lead its partitions" },
        { "flush_slow", "slow flushes", "check its disk; other nodes lead its partitions" },
        { "address_unreachable", "wrong address",
          "the other nodes cannot reach it there; correct its --advertise, or open the port" },
        { "network_slow", "slow network",
          "check its links to the other nodes; they lead its partitions" },
    };
    for (size_t i = 0; i < sizeof flags / sizeof *flags; i++) {
        if (cluster_number(counters, flags[i].counter) > 0) {
            troubles_add(troubles, name, flags[i].text, flags[i].advice);
        }
    }
    /* A node compares its disk with the others, so it does not call it slow if most disks hang. */
    if (cluster_number(counters, "log_latency_us") > HUNG_SYNC_US &&
        !cluster_number(counters, "disk_slow")) {
        troubles_add(troubles, name, "slow log", "check its disk; a sync takes over 5 s");
    }
}

static void add_behind(json_t *troubles, const json_t *cluster, const char *name)
{
    size_t i, behind = 0;
    json_t *partition;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        behind += i > 0 && cluster_names(partition, "behind", name);
    }
    if (behind > 0) {
        char text[TROUBLES_TEXT_BYTES];
        snprintf(text, sizeof text, "behind in %zu partitions", behind);
        troubles_add(troubles, name, text,
                     greatest_counter(cluster, "disk_full") > 0
                         ? "free space on the full nodes, so that it can catch up; stop no node"
                         : "wait until it has caught up; stop no other node");
    }
}

/* Adds, for example, "store 93% full". A size of 0 means that the node reports none. */
static void add_fill(json_t *troubles, const char *name, const char *what, long long used,
                     long long size, const char *advice)
{
    double percent = size > 0 ? (double)used / (double)size * 100 : 0;
    if (percent >= FULL_PERCENT) {
        char text[TROUBLES_TEXT_BYTES];
        snprintf(text, sizeof text, "%s %d%% full", what, (int)percent);
        troubles_add(troubles, name, text, advice);
    }
}

/* Explains where the space of a node that is short of it has gone, if not to keys. */
static void add_unused_space(json_t *troubles, const char *name, const json_t *counters,
                             bool is_short)
{
    char text[TROUBLES_TEXT_BYTES], size[UNITS_TEXT_BYTES], file_size[UNITS_TEXT_BYTES];
    long long file = cluster_number(counters, "store_file_bytes");
    long long unused = file - cluster_number(counters, "store_used_bytes");
    long long replaced = cluster_number(counters, "store_replaced_bytes");
    bool is_fragmented = cluster_number(counters, "store_fragmented") > 0;
    bool can_compact = !cluster_number(counters, "store_compaction_lacks_room");
    if (is_fragmented) {
        snprintf(text, sizeof text, "store fragmented: large values cannot use %s of its %s file",
                 units_format_bytes(unused > 0 ? (uint64_t)unused : 0, size),
                 units_format_bytes((uint64_t)file, file_size));
        troubles_add(
            troubles, name, text,
            can_compact
                ? "run `cairn compact`, or let the file grow (a larger --map-bytes, free disk "
                  "space); small writes still work"
                : "free space on its disk, or delete more keys; small writes still work");
    } else if (is_short && can_compact && unused >= UNUSED_BYTES_MIN &&
               unused >= file / 100 * UNUSED_PERCENT) {
        snprintf(text, sizeof text, "%s of the store's %s file is unused",
                 units_format_bytes((uint64_t)unused, size),
                 units_format_bytes((uint64_t)file, file_size));
        troubles_add(troubles, name, text,
                     "`cairn compact` returns it to the disk; the node reuses this space, but it "
                     "may be too fragmented for large values");
    }
    if ((is_short || is_fragmented) && replaced > 0 &&
        replaced >= cluster_store_used(counters) / 100 * REPLACED_PERCENT) {
        snprintf(text, sizeof text, "replaced values hold up to %s",
                 units_format_bytes((uint64_t)replaced, size));
        troubles_add(troubles, name, text,
                     "wait: replaced and deleted large values are freed after --keep-replaced (11m "
                     "by default), or within a minute once a node is full, unless they are open");
    }
}

/* Names the clients that keep replaced values from being freed. */
static void add_holders(json_t *troubles, const char *name, const json_t *holders)
{
    char text[TROUBLES_TEXT_BYTES], size[UNITS_TEXT_BYTES];
    for (size_t i = 0; i < json_array_size(holders); i++) {
        const json_t *holder = json_array_get(holders, i);
        const char *user = cluster_text(holder, "user");
        snprintf(text, sizeof text, "up to %s held open by %s at %s%s%s",
                 units_format_bytes((uint64_t)cluster_number(holder, "bytes"), size),
                 cluster_text(holder, "program"), cluster_text(holder, "address"),
                 user[0] ? ", user " : "", user);
        troubles_add(troubles, name, text,
                     "on that host, close the replaced or deleted files, or restart the programs "
                     "that have them open");
    }
}

static void add_resources(json_t *troubles, const char *name, const json_t *counters,
                          const json_t *holders)
{
    char text[TROUBLES_TEXT_BYTES], size[UNITS_TEXT_BYTES];
    size_t count = json_array_size(troubles);
    if (!cluster_number(counters, "store_full")) {
        add_fill(troubles, name, "store", cluster_store_used(counters),
                 cluster_number(counters, "store_size_bytes"), store_advice);
    }
    long long free_bytes = cluster_disk_room(counters);
    if (free_bytes > 0 && free_bytes < DISK_FREE_BYTES_MIN &&
        !cluster_number(counters, "disk_full")) {
        snprintf(text, sizeof text, "disk: %s left",
                 units_format_bytes((uint64_t)free_bytes, size));
        troubles_add(troubles, name, text, "free space on its disk");
    }
    bool is_short = json_array_size(troubles) > count || cluster_number(counters, "store_full") ||
                    cluster_number(counters, "disk_full");
    add_unused_space(troubles, name, counters, is_short);
    if (is_short) {
        add_holders(troubles, name, holders);
    }
    add_fill(troubles, name, "descriptors", cluster_number(counters, "descriptors_used"),
             cluster_number(counters, "descriptors_max"),
             "restart it with a larger limit (ulimit -n, LimitNOFILE=)");
    long long off_ms = cluster_number(counters, "clock_offset_ms");
    if (off_ms >= CLOCK_OFF_MS_MAX) {
        snprintf(text, sizeof text, "clock off by %lld s", off_ms / 1000);
        troubles_add(troubles, name, text, "set its clock, and run NTP");
    }
}

bool troubles_describe_expiry(int64_t expiry_s, int64_t now_s, char text[TROUBLES_TEXT_BYTES])
{
    time_t expiry = expiry_s;
    struct tm date;
    if (expiry_s == 0 || expiry_s - now_s > CERTIFICATE_WARNING_S || !gmtime_r(&expiry, &date)) {
        return false;
    }
    strftime(text, TROUBLES_TEXT_BYTES,
             expiry_s < now_s ? "certificate expired %F %R UTC" : "certificate expires %F %R UTC",
             &date);
    return true;
}

static void add_certificate(json_t *troubles, const char *name, const json_t *counters,
                            int64_t now_s)
{
    char text[TROUBLES_TEXT_BYTES];
    if (troubles_describe_expiry(cluster_number(counters, "tls_expiry_time_seconds"), now_s,
                                 text)) {
        troubles_add(troubles, name, text,
                     "renew the node's certificate or its CA; the node's log says which");
    }
}

/* Adds all troubles of a node except cut links, which concern two nodes. */
static void add_node(json_t *troubles, const json_t *cluster, const char *name, int64_t now_s)
{
    const json_t *counters = counters_of(cluster, name);
    if (!cluster_node(cluster, name)) {
        add_absent(troubles, cluster, name);
        return;
    }
    add_majority(troubles, cluster, name);
    add_flags(troubles, name, counters);
    if (!cluster_number(counters, "data_directory_lost")) { /* else it will not catch up */
        add_behind(troubles, cluster, name);
    }
    add_resources(troubles, name, counters,
                  json_object_get(cluster_node(cluster, name), "holders"));
    add_certificate(troubles, name, counters, now_s);
}

static void add_client_certificates(json_t *advice, const json_t *cluster, int64_t now_s)
{
    char expiry[TROUBLES_TEXT_BYTES], text[2 * TROUBLES_TEXT_BYTES];
    long long first_s = 0;
    for (size_t i = 0; i < member_count(cluster); i++) {
        long long expiry_s = cluster_number(counters_of(cluster, member_name(cluster, i)),
                                            "client_certificate_expiry_time_seconds");
        first_s = expiry_s != 0 && (first_s == 0 || expiry_s < first_s) ? expiry_s : first_s;
    }
    if (troubles_describe_expiry(first_s, now_s, expiry)) {
        snprintf(text, sizeof text, "a client's %s", expiry);
        troubles_add(advice, NULL, text, "renew it; `cairn clients --wide` says which");
    }
}

json_t *troubles_advice(const json_t *cluster, int64_t now_s)
{
    char text[TROUBLES_TEXT_BYTES], size[UNITS_TEXT_BYTES], file_size[UNITS_TEXT_BYTES];
    json_t *advice = json_array();
    for (size_t i = 0; i < member_count(cluster); i++) {
        const json_t *counters = counters_of(cluster, member_name(cluster, i));
        long long file = cluster_number(counters, "store_file_bytes");
        long long unused = file - cluster_number(counters, "store_used_bytes");
        if (cluster_number(counters, "still_standalone") > 0) {
            troubles_add(advice, member_name(cluster, i),
                         "still standalone: after losing its data, it would serve an empty cluster",
                         "replace `standalone` by `join` in its configuration, and restart it");
        }
        if (cluster_number(counters, "store_compaction_advised") &&
            !cluster_number(counters, "store_compaction_lacks_room")) {
            snprintf(text, sizeof text, "%s of the store's %s file is free",
                     units_format_bytes((uint64_t)unused, size),
                     units_format_bytes((uint64_t)file, file_size));
            troubles_add(advice, member_name(cluster, i), text,
                         cluster_number(counters, "store_compacting")
                             ? "the node is compacting it"
                             : "`cairn compact` returns it to the disk");
        }
    }
    if (greatest_counter(cluster, "backup_missing") > 0) {
        troubles_add(advice, NULL, "no backup since the cluster was restored or promoted",
                     "run `sudo cairn protect DIR --new-series`, or `cairn backup --full DIR`");
    } else if (lacks_backup(cluster)) {
        troubles_add(advice, NULL, "the cluster has keys, but no backup",
                     "run `sudo cairn protect DIR`");
    }
    if (is_paused(cluster) && !are_moves_due(cluster)) {
        add_pause(advice, cluster, "moves are paused");
    }
    add_client_certificates(advice, cluster, now_s);
    survival_add_advice(advice, cluster);
    return advice;
}

json_t *troubles_of_node(const json_t *cluster, const char *name, int64_t now_s)
{
    json_t *troubles = json_array();
    struct buf text = { 0 };
    buf_printf(&text, "cannot reach ");
    if (list_cut_links(cluster, name, 0, &text) > 0) {
        add_link(troubles, cluster, name, name, text_of(&text));
    }
    buf_fini(&text);
    if (cluster_node(cluster, name) && is_control_lost(cluster) && !lacks_majority(cluster, name)) {
        troubles_add(troubles, name, "control group lost", "`cairn health` says what fails");
    }
    add_node(troubles, cluster, name, now_s);
    return troubles;
}

/* A full node refuses writes to the partitions that it still leads. Returns whether any does. */
static bool add_full_primaries(json_t *troubles, const json_t *cluster)
{
    static const char advice[] = "free space on the full nodes; reads and deletes still work";
    size_t count = 0;
    for (size_t i = 0; i < member_count(cluster); i++) {
        const char *name = member_name(cluster, i);
        const json_t *counters = counters_of(cluster, name);
        if (cluster_number(counters, "disk_full") || cluster_number(counters, "store_full")) {
            count += cluster_count_primaries(cluster, name);
        }
    }
    add_partitions(troubles, cluster, count, "have a full primary: no new data",
                   ", or free space on the full nodes; reads and deletes still work", advice);
    return count > 0;
}

/* Returns whether any partition takes no writes because of lost data directories. */
static bool add_lost_directories(json_t *troubles, const json_t *cluster)
{
    size_t count = count_without_durable_majority(cluster);
    add_partitions(troubles, cluster, count, "have too few intact data directories: no writes",
                   ", and stop no other node before `cairn backup` has finished",
                   "run `cairn backup` now, and stop no node before it has finished");
    return count > 0;
}

enum health troubles_of_cluster(const json_t *cluster, int64_t now_s, json_t *troubles)
{
    bool is_down = add_outages(troubles, cluster);
    is_down |= add_lost_directories(troubles, cluster);
    is_down |= add_full_primaries(troubles, cluster);
    add_control_group(troubles, cluster);
    add_unseen(troubles, cluster);
    json_t *copies = troubles_of_copies(cluster);
    if (copies) {
        json_array_append_new(troubles, copies);
    }
    if (is_paused(cluster) && are_moves_due(cluster)) {
        add_pause(troubles, cluster, "moves are paused, and replicas wait to move");
    }
    add_links(troubles, cluster);
    add_grants(troubles, cluster);
    standby_lag_add_troubles(troubles, cluster);
    recovery_add_troubles(troubles, cluster);
    add_history(troubles, cluster);
    add_quotas(troubles, cluster);
    add_backups(troubles, cluster);
    for (size_t i = 0; i < member_count(cluster); i++) {
        add_node(troubles, cluster, member_name(cluster, i), now_s);
    }
    return is_down ? HEALTH_DOWN : json_array_size(troubles) > 0 ? HEALTH_DEGRADED : HEALTH_OK;
}
