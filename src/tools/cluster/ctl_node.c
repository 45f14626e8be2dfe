/* The commands that change the cluster: node drain and remove, topology plan, apply and pause, and
 * partition move. Each sends an admin request. Those that wait then poll the cluster's status until
 * the replicas have moved.
 *
 * An admin request asks the control group, the Raft group that stores the cluster's membership and
 * placement, to make a change. main calls the commands through the command table, and each returns
 * the exit code. All go through ctl_change_cluster, which retries temporary errors until --timeout
 * and returns the node's reply as text that the caller frees. The cluster moves the replicas by
 * itself, so interrupting a waiting command does not stop the moves. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/mem.h"

#include "tools/cli/ctl.h"
#include "tools/cli/printed_command.h"
#include "tools/cluster/ctl_cluster.h"
#include "tools/cli/ctl_outage.h"
#include "tools/dev/dev_process.h"
#include "wire/tls_certificate.h"

enum { POLL_US = 500 * 1000, CERTIFICATE_FILE_BYTES = 16 << 10 };

/* Returns the number of replicas on the node, or -1 if it is not a member of the cluster. Sets
 * *is_up if the node answered; otherwise its count is unknown and 0 is returned. */
static long long count_replicas(const json_t *status, const char *name, bool *is_up)
{
    size_t i;
    json_t *member;
    bool is_member = false;
    json_array_foreach(json_object_get(status, "members"), i, member)
    {
        is_member |= strcmp(cluster_text(member, "name"), name) == 0;
    }
    const json_t *node = cluster_node(status, name);
    *is_up = node != NULL;
    return !is_member ? -1 : (long long)json_array_size(json_object_get(node, "groups"));
}

static bool has_answer(const json_t *status)
{
    size_t i;
    json_t *member;
    json_array_foreach(json_object_get(status, "members"), i, member)
    {
        if (cluster_node(status, cluster_text(member, "name"))) {
            return true;
        }
    }
    return false;
}

int cluster_poll(struct ctl *ctl, json_t **out)
{
    int exit_code = cluster_load(ctl, out);
    if (exit_code || !outage_is_refusal(ctl, *out)) {
        return exit_code;
    }
    json_decref(*out);
    *out = NULL;
    return ctl_fail(CAIRN_UNAUTHENTICATED,
                    "cannot wait for the moves, because the nodes now refuse this command's token "
                    "or certificate. The request stays in effect; follow it with `cairn status` as "
                    "another user");
}

void cluster_report_blockers(const json_t *status, const char *except, struct buf *printed)
{
    struct buf text = { 0 };
    size_t i;
    json_t *member;
    if (cluster_is_paused(status)) {
        cluster_describe_pause(status, &text);
    }
    bool is_cut_off = !has_answer(status); /* which says nothing about the nodes */
    if (is_cut_off) {
        buf_printf(&text, "no node answers this command; check this machine's network, and that "
                          "its certificate has not been revoked\n");
    }
    json_array_foreach(json_object_get(status, "members"), i, member)
    {
        const char *name = cluster_text(member, "name");
        if (!is_cut_off && strcmp(name, except) != 0 && !cluster_node(status, name) &&
            !json_is_true(json_object_get(member, "leaving"))) {
            buf_printf(&text,
                       "the moves may be waiting for %s, which does not answer: start it, or run "
                       "`%s %s`\n",
                       name,
                       printed_command_for(cluster_text(status, "cluster_id"), "node remove").text,
                       name);
        }
        if (strcmp(name, except) != 0 && cluster_node_lacks_room(status, name)) {
            buf_printf(&text,
                       "the moves may be waiting for %s, which is full: see `cairn health`\n",
                       name);
        }
    }
    if (!span_equal(buf_span(&text), buf_span(printed)) && text.size > 0) {
        fwrite(text.data, 1, text.size, stderr);
    }
    buf_fini(printed);
    *printed = text;
}

/* Whether every group's primary reports that the node is no member, and none is planned there. */
static bool is_unused(const json_t *status, const char *name)
{
    size_t i;
    json_t *group;
    json_array_foreach(json_object_get(status, "partitions"), i, group)
    {
        if (!json_object_get(group, "members") || cluster_names(group, "members", name) ||
            cluster_is_wanted_on(group, name)) {
            return false;
        }
    }
    return true;
}

/* Whether another command has cancelled the drain or removal of the node. */
static bool is_cancelled(const json_t *status, const char *name, bool leaves)
{
    size_t i;
    json_t *member;
    json_array_foreach(json_object_get(status, "members"), i, member)
    {
        if (strcmp(cluster_text(member, "name"), name) == 0) {
            return cluster_number(member, "weight") > 0 ||
                   (leaves && !json_is_true(json_object_get(member, "leaving")));
        }
    }
    return false;
}

/* Waits until the node holds no replicas or, if `leaves` is set, has left the cluster. If `name` is
 * "", waits until all moves have finished. Returns an exit code. */
static int wait_for_moves(struct ctl *ctl, const char *name, bool leaves)
{
    struct buf blockers = { 0 };
    int exit_code;
    json_t *status;
    for (long long before = -1; (exit_code = cluster_poll(ctl, &status)) == 0; usleep(POLL_US)) {
        bool is_up;
        long long held = count_replicas(status, name, &is_up);
        bool is_empty = is_up ? held == 0 : is_unused(status, name);
        bool is_done =
            name[0] ? held < 0 || (is_empty && !leaves) : cluster_count_unfinished(status) == 0;
        long long left = is_up ? held : (long long)cluster_count_moving(status);
        if (!is_done) {
            cluster_report_blockers(status, name, &blockers);
        }
        bool was_cancelled = is_cancelled(status, name, leaves);
        json_decref(status);
        if (was_cancelled) {
            exit_code = ctl_fail(CAIRN_FAILED,
                                 "another command cancelled the request: %s stays "
                                 "in service",
                                 name);
        }
        if (is_done || was_cancelled) {
            break;
        }
        if (left != before && is_up) {
            fprintf(stderr, "%s holds %lld replica%s\n", name, left, left == 1 ? "" : "s");
        } else if (left != before && left > 0) {
            fprintf(stderr, "%lld %s to move\n", left,
                    left == 1 ? "partition still has" : "partitions still have");
        }
        before = left;
    }
    buf_fini(&blockers);
    return exit_code;
}

/* Whether to retry the request. These errors pass once a new primary is elected or a concurrent
 * change has finished. After an unknown outcome, every request except a move is safe to repeat. */
static bool may_try_again(int status, unsigned what)
{
    bool is_move = (what & (CAIRN_CHANGE_FORCED - 1)) == CAIRN_PARTITION_MOVE;
    return status == CAIRN_UNAVAILABLE || status == CAIRN_BUSY ||
           (status == CAIRN_UNKNOWN_OUTCOME && !is_move);
}

/* Retries until --timeout, and prints nothing. Returns 0 or the last attempt's error. */
static int send_request(struct ctl *ctl, const char *subject, unsigned what, char **text,
                        bool *may_have_happened)
{
    long long end_ms = process_now_ms() + ctl->timeout_ms;
    int status = cairn_change_node(ctl_open(ctl), subject, what, text);
    while (may_try_again(status, what) && process_now_ms() < end_ms) {
        *may_have_happened |= status == CAIRN_UNKNOWN_OUTCOME;
        usleep(POLL_US);
        status = cairn_change_node(ctl_open(ctl), subject, what, text);
    }
    return status;
}

int ctl_change_cluster(struct ctl *ctl, const char *subject, unsigned what, char **text)
{
    bool may_have_happened = false;
    int status = send_request(ctl, subject, what, text, &may_have_happened);
    if (may_have_happened && may_try_again(status, what)) {
        return ctl_fail(CAIRN_UNKNOWN_OUTCOME,
                        "the change may or may not have been applied, because a majority of the "
                        "control group is unreachable; run the command again when the nodes are "
                        "back");
    }
    return status ? outage_fail(ctl, status) : 0;
}

static unsigned forced(const struct ctl *ctl)
{
    return ctl_flag(ctl, "force") ? CAIRN_CHANGE_FORCED : 0;
}

/* Returns 0 unless the other nodes lack room for this node's replicas, or the cluster is down. If
 * the plan is refused, so is the request itself, which reports why. */
static int check_drain(struct ctl *ctl, const char *name)
{
    char *weight = mem_printf("%s=0", name), *plan = NULL;
    bool ignored = false;
    int exit_code = 0;
    int status =
        send_request(ctl, weight, CAIRN_TOPOLOGY_PLAN | CAIRN_CHANGE_JSON, &plan, &ignored);
    if (status == 0) {
        exit_code = cluster_check_room(ctl, plan, name);
    } else if (may_try_again(status, CAIRN_TOPOLOGY_PLAN)) {
        exit_code = outage_fail(ctl, status);
    }
    mem_free(weight);
    free(plan);
    return exit_code;
}

/* A client that starts needs one member among its endpoints. The cluster cannot tell which clients
 * lack one, because it never sees their files, and many of them do not run at this moment. */
static void advise_clients(struct ctl *ctl, const char *removed)
{
    struct buf addresses = { 0 };
    char *text = NULL;
    size_t i;
    json_t *member;
    json_t *status =
        cairn_status_json(ctl_open(ctl), NULL, &text) == 0 ? json_loads(text, 0, NULL) : NULL;
    json_array_foreach(json_object_get(status, "members"), i, member)
    {
        if (strcmp(cluster_text(member, "name"), removed) != 0 &&
            !json_is_true(json_object_get(member, "leaving"))) {
            buf_printf(&addresses, "%s%s", addresses.size ? "," : "",
                       cluster_text(member, "address"));
        }
    }
    if (addresses.size == 0) {
        buf_printf(&addresses, "HOST:PORT,...");
    }
    fprintf(stderr,
            "A client cannot start if its endpoints name none of the remaining nodes.\n"
            "Set this in each client file (/etc/cairn/client.env, ~/.config/cairn/client.env):\n"
            "    CAIRN_ENDPOINTS=%.*s\n",
            (int)addresses.size, (const char *)addresses.data);
    buf_fini(&addresses);
    json_decref(status);
    free(text);
}

/* Sends an admin request about a node. Unless `done` is NULL, waits for the moves and then prints
 * the node's name followed by `done`. */
static int change_node(struct ctl *ctl, const char *name, unsigned what, const char *done)
{
    char *text = NULL;
    bool is_unforced_drain = what == CAIRN_NODE_DRAIN || what == CAIRN_NODE_REMOVE;
    int exit_code = is_unforced_drain ? check_drain(ctl, name) : 0;
    exit_code = exit_code ? exit_code : ctl_change_cluster(ctl, name, what, &text);
    if (exit_code) {
        return exit_code;
    }
    fprintf(stderr, "%s\n", text ? text : "");
    bool leaves = (what & ~CAIRN_CHANGE_FORCED) == CAIRN_NODE_REMOVE;
    if (leaves) {
        advise_clients(ctl, name); /* before the wait, which the operator may interrupt */
    }
    if (done) {
        exit_code = wait_for_moves(ctl, name, leaves);
    }
    if (exit_code == 0 && ctl_is_json(ctl)) {
        ctl_print_json(json_pack("{s:s*, s:s?, s:b}", "node", name[0] ? name : NULL, "told", text,
                                 "waited", done != NULL),
                       ctl->output == CTL_JSON);
    } else if (exit_code == 0 && done) {
        printf("%s %s\n", name, done);
    }
    free(text);
    return exit_code;
}

int ctl_node_drain(struct ctl *ctl)
{
    if (ctl_flag(ctl, "undo")) {
        return change_node(ctl, ctl->argv[0], CAIRN_NODE_FILL, NULL);
    }
    return change_node(ctl, ctl->argv[0], CAIRN_NODE_DRAIN | forced(ctl),
                       ctl_flag(ctl, "no-wait") ? NULL : "holds nothing");
}

/* Writes the fingerprint of the command's key. Returns false unless a node could use its
 * certificate. */
static bool find_node_key(const struct ctl *ctl, char out[FINGERPRINT_TEXT_BYTES])
{
    FILE *file = ctl->tls.cert ? fopen(ctl->tls.cert, "re") : NULL;
    if (!file) {
        return false;
    }
    char text[CERTIFICATE_FILE_BYTES];
    struct fingerprints own;
    size_t size = fread(text, 1, sizeof text, file);
    fclose(file);
    struct x509_st *certificate = tls_certificate_read(span_of(text, size));
    bool is_found = certificate && tls_certificate_permits_server(certificate) &&
                    tls_certificate_fingerprints(certificate, &own);
    if (is_found) {
        fingerprint_format(&own.key, out);
    }
    tls_certificate_free(certificate);
    return is_found;
}

/* Whether that node is the only member with the command's key, so that its removal revokes the key.
 * If the cluster cannot say, cluster_poll notices the revocation later. */
static bool connects_as_node(struct ctl *ctl, const char *name)
{
    char key[FINGERPRINT_TEXT_BYTES], *list = NULL;
    bool is_used = false, is_shared = false, ignored = false;
    ctl_open(ctl); /* it must read the certificate first, which may come from a pipe */
    if (!find_node_key(ctl, key) || send_request(ctl, "", CAIRN_CERT_LIST, &list, &ignored)) {
        return false;
    }
    for (char *rest = list, *line; (line = strsep(&rest, "\n"));) {
        const char *state = strsep(&line, "\t");
        const char *fingerprint = strsep(&line, "\t");
        if (line && strcmp(state, "member") == 0 && strcmp(fingerprint, key) == 0) {
            is_used |= strcmp(line, name) == 0;
            is_shared |= strcmp(line, name) != 0;
        }
    }
    free(list);
    return is_used && !is_shared;
}

int ctl_node_remove(struct ctl *ctl)
{
    if (!ctl_flag(ctl, "no-wait") && connects_as_node(ctl, ctl->argv[0])) {
        return ctl_usage("cannot wait for the removal of %s with its own certificate, which the "
                         "removal revokes; stop the mounts that use %s, and then use another "
                         "node's or an administrator's certificate, or --no-wait",
                         ctl->argv[0], ctl->tls.cert);
    }
    return change_node(ctl, ctl->argv[0], CAIRN_NODE_REMOVE | forced(ctl),
                       ctl_flag(ctl, "no-wait") ? NULL : "has left the cluster");
}

int ctl_topology_pause(struct ctl *ctl)
{
    return change_node(ctl, "", ctl_flag(ctl, "undo") ? CAIRN_BALANCE_RESUME : CAIRN_BALANCE_PAUSE,
                       NULL);
}

/* Sends an admin request whose subject is the command's arguments, joined by `between`. */
static int change_with_arguments(struct ctl *ctl, unsigned what, const char *between, bool waits)
{
    struct buf words = { 0 };
    char *text = NULL;
    for (int i = 0; i < ctl->argc; i++) {
        buf_printf(&words, "%s%s", i ? between : "", ctl->argv[i]);
    }
    buf_append(&words, "", 1);
    int exit_code = ctl_change_cluster(ctl, (const char *)words.data,
                                       what | (ctl_is_json(ctl) ? CAIRN_CHANGE_JSON : 0), &text);
    buf_fini(&words);
    if (exit_code) {
        return exit_code;
    }
    if (ctl_is_json(ctl)) {
        json_t *plan = text ? json_loads(text, 0, NULL) : NULL;
        ctl_print_json(plan ? plan : json_pack("{s:s?}", "told", text), ctl->output == CTL_JSON);
    } else {
        printf("%s\n", text ? text : "");
    }
    free(text);
    fflush(stdout);
    return waits ? wait_for_moves(ctl, "", false) : 0;
}

int ctl_topology_plan(struct ctl *ctl)
{
    return change_with_arguments(ctl, CAIRN_TOPOLOGY_PLAN, ",", false);
}

int ctl_topology_apply(struct ctl *ctl)
{
    return change_with_arguments(ctl, CAIRN_TOPOLOGY_APPLY | forced(ctl), ",",
                                 ctl_flag(ctl, "wait"));
}

int ctl_partition_move(struct ctl *ctl)
{
    return change_with_arguments(ctl, CAIRN_PARTITION_MOVE, " ", ctl_flag(ctl, "wait"));
}
