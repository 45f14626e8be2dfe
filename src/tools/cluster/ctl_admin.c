/* status, node list, partition list, topology show, locate, mount, umount. The library gives JSON;
 * tables are made from it. */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "base/units.h"
#include "base/mem.h"
#include "fsformat/accept_xattr.h"
#include "fsformat/mount_source.h"
#include "tools/cli/printed_command.h"
#include "tools/cluster/ctl_cluster.h"
#include "tools/cluster/unmount_helper.h"

/* An array: whole with -o json, a line an element with -o jsonl. */
static void print_list(const struct ctl *ctl, json_t *list)
{
    size_t i;
    json_t *element;
    if (ctl->output == CTL_JSON) {
        ctl_print_json(list, true);
        return;
    }
    json_array_foreach(list, i, element)
    {
        ctl_print_json(json_incref(element), false);
    }
    json_decref(list);
}

/* What is wrong with a node now, in words; docs/reference/messages.md says what to do. */
static void print_troubles(const json_t *cluster, const char *name)
{
    json_t *troubles = troubles_of_node(cluster, name, time(NULL));
    size_t count = json_array_size(troubles);
    for (size_t i = 0; i < count; i++) {
        printf("%s%s", i ? ", " : "  ", cluster_text(json_array_get(troubles, i), "trouble"));
    }
    json_decref(troubles);
    printf("%s\n", count ? "" : "  -");
}

/* Prints nothing for a node that has not answered. */
static void print_room(const char *name, const json_t *counters)
{
    char used[UNITS_TEXT_BYTES], size[UNITS_TEXT_BYTES];
    uint64_t store = (uint64_t)cluster_number(counters, "store_size_bytes");
    uint64_t disk = (uint64_t)cluster_number(counters, "disk_free_bytes");
    if (!store) {
        return;
    }
    units_format_bytes((uint64_t)cluster_store_used(counters), used);
    printf("  %s: store %s of %s", name, used, units_format_bytes(store, size));
    uint64_t file = (uint64_t)cluster_number(counters, "store_file_bytes");
    if (file) {
        printf(" (file %s)", units_format_bytes(file, size));
    }
    if (disk) {
        printf(", disk %s free", units_format_bytes(disk, size));
    }
    long long most = cluster_number(counters, "descriptors_max"); /* 0: without a limit */
    printf(", %lld ", cluster_number(counters, "descriptors_used"));
    if (most) {
        printf("of %lld ", most);
    }
    printf("descriptors\n");
}

/* Of a node that answers. */
static const char *state_of(const json_t *member, const json_t *node)
{
    return json_is_true(json_object_get(member, "leaving"))       ? "leaving"
           : cluster_number(member, "weight") > 0                 ? "up"
           : json_array_size(json_object_get(node, "groups")) > 0 ? "draining"
                                                                  : "drained";
}

static void print_nodes(const json_t *cluster)
{
    printf("%-12s %-22s %-12s %-9s %10s %9s %12s  %-7s  %s\n", "NODE", "ADDRESS", "STATE",
           "PRIMARIES", "UPTIME", "KEYS", "REQUESTS", "VERSION", "TROUBLE");
    size_t i;
    json_t *member;
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        const char *name = cluster_text(member, "name");
        const json_t *node = cluster_node(cluster, name);
        if (!node) {
            printf("%-12s %-22s %-12s %-9d %10s %9s %12s", name, cluster_text(member, "address"),
                   "unreachable", cluster_count_primaries(cluster, name), "-", "-", "-");
        } else {
            const json_t *counters = json_object_get(node, "counters");
            printf("%-12s %-22s %-12s %-9d %9llds %9lld %12lld", name,
                   cluster_text(member, "address"), state_of(member, node),
                   cluster_count_primaries(cluster, name), cluster_number(node, "uptime_ms") / 1000,
                   cluster_number(counters, "store_keys"), cluster_number(counters, "requests"));
        }
        printf("  %-7s", cluster_text(node, "version"));
        print_troubles(cluster, name);
    }
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        const char *name = cluster_text(member, "name");
        print_room(name, json_object_get(cluster_node(cluster, name), "counters"));
    }
}

static void print_node_counters(const json_t *node)
{
    printf("node %s of %s, epoch %lld, up %llds, version %s\n", cluster_text(node, "name"),
           cluster_text(node, "cluster_name"), cluster_number(node, "epoch"),
           cluster_number(node, "uptime_ms") / 1000, cluster_text(node, "version"));
    const char *name;
    json_t *value;
    json_object_foreach(json_object_get(node, "counters"), name, value)
    {
        printf("  %-26s %lld\n", name, (long long)json_integer_value(value));
    }
    printf("  %6s %-14s %8s %10s %10s %10s %10s %8s\n", "GROUP", "ROLE", "TERM", "LAST",
           "COMMITTED", "APPLIED", "FLUSHED", "KEYS");
    size_t i;
    json_t *group;
    json_array_foreach(json_object_get(node, "groups"), i, group)
    {
        const char *trouble =
            json_is_true(json_object_get(group, "suspect"))
                ? "  suspect: its disk lost acknowledged writes; waiting for a leader elected "
                  "without it"
            : json_is_true(json_object_get(group, "damaged")) ? "  damaged: waiting for a "
                                                                "replica snapshot"
            : cluster_number(group, "hole") ? "  a log entry is damaged: waiting for a copy from "
                                              "a peer"
                                            : "";
        printf("  %6lld %-14s %8lld %10lld %10lld %10lld %10lld %8lld%s\n",
               cluster_number(group, "group"), cluster_text(group, "role"),
               cluster_number(group, "term"), cluster_number(group, "last_index"),
               cluster_number(group, "commit_index"), cluster_number(group, "applied_index"),
               cluster_number(group, "flushed_index"), cluster_number(group, "keys"), trouble);
    }
}

/* It is about one node, so it is no matter of primaries. */
static int fail_node(struct ctl *ctl, const char *node, int status)
{
    const char *text = cairn_last_error(ctl->cairn), *plain = cairn_error(status)->text;
    if (status != CAIRN_UNAVAILABLE && status != CAIRN_CONNECT) {
        return ctl_fail_last(ctl, status);
    }
    bool has_reason = strncmp(text, plain, strlen(plain)) == 0;
    return ctl_fail(status, "%s does not answer%s", node, has_reason ? text + strlen(plain) : "");
}

static int load_node(struct ctl *ctl, const char *node, json_t **out)
{
    char *text;
    int status = cairn_status_json(ctl_open(ctl), node, &text);
    if (status) {
        return fail_node(ctl, node, status);
    }
    *out = json_loads(text, 0, NULL);
    free(text);
    return *out ? 0 : ctl_fail(-2, "cannot parse the node's status: it is not valid JSON");
}

/* Names the nodes whose --feature-level-max limits the cluster's level, if there are any. */
static void print_level_caps(const json_t *status)
{
    size_t i, count = 0;
    json_t *node;
    json_array_foreach(json_object_get(status, "nodes"), i, node)
    {
        long long cap = cluster_number(json_object_get(node, "counters"), "feature_level_max");
        if (cap == 0) {
            continue;
        }
        if (count++ == 0) {
            printf("the feature level is %lld, and --feature-level-max limits it:",
                   cluster_number(status, "feature_level"));
        }
        printf("%s to %lld on %s", count > 1 ? "," : "", cap, cluster_text(node, "name"));
    }
    if (count > 0) {
        putchar('\n');
    }
}

/* What concerns the cluster as a whole, a line each. */
static void print_remarks(const json_t *status)
{
    size_t lost, without = cluster_count_orphans(status, &lost) + cluster_count_unseen(status);
    size_t moving = cluster_count_moving(status);
    json_t *thin = troubles_of_copies(status);
    if (without) {
        printf("%zu partitions have no known primary\n", without);
    }
    if (thin) {
        printf("%s; %s\n", cluster_text(thin, "trouble"), cluster_text(thin, "do"));
        json_decref(thin);
    }
    if (moving) {
        printf("%zu partitions still have to move: `cairn partition list` shows them\n", moving);
    }
    if (cluster_is_paused(status)) {
        struct buf text = { 0 };
        cluster_describe_pause(status, &text);
        fwrite(text.data, 1, text.size, stdout);
        buf_fini(&text);
    }
    if (cluster_is_gathered(status)) {
        printf("the primaries are gathered: `%s --undo` spreads them\n",
               printed_command_for(cluster_text(status, "cluster_id"), "topology gather").text);
    }
    print_level_caps(status);
}

int ctl_status(struct ctl *ctl)
{
    json_t *status = NULL;
    const char *node = ctl->argc ? ctl->argv[0] : NULL;
    int exit_code = node ? load_node(ctl, node, &status) : cluster_load(ctl, &status);
    if (exit_code) {
        return exit_code;
    }
    if (ctl_is_json(ctl)) {
        ctl_print_json(status, ctl->output == CTL_JSON);
        return 0;
    }
    if (node) {
        print_node_counters(status);
    } else {
        size_t partitions = json_array_size(json_object_get(status, "partitions")) - 1;
        printf("cluster %s (%s), epoch %lld, %zu partition%s, %lld replicas each\n",
               cluster_text(status, "cluster_name"), cluster_text(status, "cluster_id"),
               cluster_number(status, "epoch"), partitions, partitions == 1 ? "" : "s",
               cluster_number(status, "replicas"));
        print_nodes(status);
        print_remarks(status);
    }
    json_decref(status);
    return 0;
}

int ctl_node_list(struct ctl *ctl)
{
    json_t *status;
    int exit_code = cluster_load(ctl, &status);
    if (exit_code) {
        return exit_code;
    }
    if (ctl_is_json(ctl)) {
        json_t *list = json_array();
        size_t i;
        json_t *member;
        json_array_foreach(json_object_get(status, "members"), i, member)
        {
            json_t *object = json_deep_copy(member);
            const json_t *node = cluster_node(status, cluster_text(member, "name"));
            json_object_set_new(object, "state", json_string(node ? "up" : "unreachable"));
            json_object_set(object, "version", json_object_get(node, "version"));
            json_array_append_new(list, object);
        }
        print_list(ctl, list);
    } else {
        print_nodes(status);
    }
    json_decref(status);
    return 0;
}

static void print_partitions(const json_t *status)
{
    printf("%6s %-18s %-12s %s\n", "GROUP", "PREFIX", "PRIMARY", "REPLICAS");
    size_t i, j;
    json_t *partition, *replica;
    json_array_foreach(json_object_get(status, "partitions"), i, partition)
    {
        char prefix[40];
        snprintf(prefix, sizeof prefix, "%s/%lld", cluster_text(partition, "prefix"),
                 cluster_number(partition, "bits"));
        printf("%6lld %-18s %-12s", cluster_number(partition, "group"), prefix,
               cluster_text(partition, "primary"));
        json_array_foreach(json_object_get(partition, "replicas"), j, replica)
        {
            const char *name = cluster_text(replica, "node");
            bool is_coming =
                json_object_get(partition, "members") && !cluster_names(partition, "members", name);
            printf(" %s%s", name,
                   is_coming                                  ? "(coming)"
                   : cluster_names(partition, "behind", name) ? "(behind)"
                                                              : "");
        }
        json_array_foreach(json_object_get(partition, "members"), j, replica)
        {
            if (!cluster_is_wanted_on(partition, json_string_value(replica))) {
                printf(" %s(going)", json_string_value(replica));
            }
        }
        bool has_primary = json_is_string(json_object_get(partition, "primary"));
        bool may_differ = !has_primary && json_is_true(json_object_get(status, "members_changed"));
        puts(may_differ ? " (planned; the members are unknown)" : "");
    }
}

int ctl_partition_list(struct ctl *ctl)
{
    json_t *status;
    int exit_code = cluster_load(ctl, &status);
    if (exit_code) {
        return exit_code;
    }
    if (ctl_is_json(ctl)) {
        print_list(ctl, json_incref(json_object_get(status, "partitions")));
    } else {
        print_partitions(status);
    }
    json_decref(status);
    return 0;
}

int ctl_topology_show(struct ctl *ctl)
{
    json_t *status;
    int exit_code = cluster_load(ctl, &status);
    if (exit_code) {
        return exit_code;
    }
    json_object_del(status, "nodes"); /* their state is no part of the topology */
    if (ctl_is_json(ctl)) {
        ctl_print_json(status, ctl->output == CTL_JSON);
        return 0;
    }
    printf("cluster %s (%s), epoch %lld, feature level %lld, %lld replicas\n",
           cluster_text(status, "cluster_name"), cluster_text(status, "cluster_id"),
           cluster_number(status, "epoch"), cluster_number(status, "feature_level"),
           cluster_number(status, "replicas"));
    size_t i;
    json_t *member;
    json_array_foreach(json_object_get(status, "members"), i, member)
    {
        printf("node %-10s %-22s host=%s zone=%s weight=%lld\n", cluster_text(member, "name"),
               cluster_text(member, "address"), cluster_text(member, "host"),
               cluster_text(member, "zone"), cluster_number(member, "weight"));
    }
    print_partitions(status);
    json_decref(status);
    return 0;
}

/* A node without a replica of the key only guesses its primary. The response to a read corrects
 * that, also if the key does not exist. */
static const char *locate_primary(struct ctl *ctl, const char *key, size_t size)
{
    enum { CONFIRM_MS = 1000 };
    struct cairn *cairn = ctl_open(ctl);
    struct cairn_request request = {
        .verb = CAIRN_GET_META, .key = key, .key_size = size, .timeout_ms = CONFIRM_MS
    };
    struct cairn_result result = { 0 };
    if (!cairn_locate(cairn, key, size)[0]) {
        return "";
    }
    cairn_call(cairn, &request, &result);
    cairn_result_free(&result);
    return cairn_locate(cairn, key, size);
}

int ctl_locate(struct ctl *ctl)
{
    const char *key = ctl->argv[0];
    size_t size = strlen(key);
    if (size == 0 || size > CAIRN_KEY_BYTES_MAX) {
        int code = size ? CAIRN_KEY_TOO_LONG : CAIRN_KEY_EMPTY;
        return ctl_fail(code, "%s", cairn_error(code)->text);
    }
    const char *name = locate_primary(ctl, key, size);
    if (!name[0]) {
        return ctl_fail_last(ctl, CAIRN_UNAVAILABLE);
    }
    if (ctl_is_json(ctl)) {
        json_t *object = json_object();
        ctl_json_bytes(object, "key", key, size);
        json_object_set_new(object, "primary", json_string(name));
        ctl_print_json(object, ctl->output == CTL_JSON);
    } else {
        printf("%s\n", name);
    }
    return 0;
}

/* --- The mount is a program of its own */

static int run_program(char **arguments)
{
    fflush(stdout);
    execvp(arguments[0], arguments);
    return ctl_fail(-1, "cannot run %s: %s", arguments[0], strerror(errno));
}

/* cairn-fuse beside this program, else the one on the PATH. */
static char *fuse_program(void)
{
    static const char name[] = "cairn-fuse";
    char path[PATH_MAX + sizeof name];
    ssize_t size = readlink("/proc/self/exe", path, PATH_MAX);
    path[size < 0 ? 0 : size] = '\0';
    char *slash = strrchr(path, '/');
    if (slash) {
        strcpy(slash + 1, name);
        if (access(path, X_OK) == 0) {
            return strdup(path);
        }
    }
    return strdup(name);
}

static int accept_losses(const char *mountpoint)
{
    ssize_t result = getxattr(mountpoint, ACCEPT_LOSSES_XATTR, NULL, 0);
    int error = result < 0 ? errno : 0;
    bool is_unknown = error == EOPNOTSUPP || error == ENODATA;
    if (error == 0 || (is_unknown && getxattr(mountpoint, MOUNT_CLUSTER_XATTR, NULL, 0) > 0)) {
        return 0;
    }
    return ctl_fail(CAIRN_FAILED, "cannot accept the losses of %s: %s", mountpoint,
                    is_unknown       ? "it is not a Cairn mount"
                    : error == EPERM ? "only root and the user who mounted can"
                                     : strerror(error));
}

int ctl_mount(struct ctl *ctl)
{
    for (int i = 1; i < ctl->argc; i++) {
        if (strcmp(ctl->argv[i], "--accept-losses") == 0) {
            return ctl->argc == 3 ? accept_losses(ctl->argv[i == 1 ? 2 : 1])
                                  : ctl_usage("mount: --accept-losses takes one mount point");
        }
    }
    char **arguments = calloc((size_t)ctl->argc + 3, sizeof *arguments);
    char *source = NULL;
    int positionals = 0, first = 0;
    bool names_client_file = false;
    for (int i = 1; arguments && i < ctl->argc; i++) {
        if (strcmp(ctl->argv[i], "--help") == 0 || strcmp(ctl->argv[i], "-h") == 0) {
            ctl_print_help(ctl->command);
            free(arguments);
            return 0;
        }
        if (ctl->argv[i][0] == '-') {
            i += strcmp(ctl->argv[i], "-o") == 0;
            names_client_file |= i < ctl->argc && strstr(ctl->argv[i], "client_file=");
        } else if (positionals++ == 0) {
            first = i;
        }
    }
    if (!arguments || positionals < 1 || positionals > 2) {
        free(arguments);
        return ctl_usage("mount needs a mount point: cairn mount %s", ctl->command->arguments);
    }
    /* cairn-fuse reads a client file itself, which may be another one than this command's. */
    bool is_from_file = names_client_file || ctl->client_file_error;
    int count = 0;
    arguments[count++] = fuse_program();
    for (int i = 1; i < ctl->argc; i++) {
        if (positionals == 1 && i == first) {
            source = mem_printf("%s", is_from_file ? ":/" : ctl->endpoints);
            arguments[count++] = source;
        } else if (i == first && !is_from_file && strncmp(ctl->argv[i], ":/", 2) == 0) {
            source = mem_printf("%s%s", ctl->endpoints, ctl->argv[i] + 1);
            arguments[count++] = source;
            continue;
        }
        arguments[count++] = ctl->argv[i];
    }
    ctl_export_credentials(ctl);
    setenv(MOUNT_BY_COMMAND, "1", 1);
    int exit_code = run_program(arguments);
    mem_free(source);
    free(arguments[0]);
    free(arguments);
    return exit_code;
}

int ctl_umount(struct ctl *ctl)
{
    char *arguments[] = { (char[]){ "fusermount3" }, (char[]){ "-u" }, (char[]){ "--" },
                          ctl->argv[0], NULL };
    unmount_helper_exec(ctl->argv[0]);
    return run_program(arguments);
}
