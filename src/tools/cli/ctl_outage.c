/* Diagnoses an outage after a request has failed; see ctl_outage.h. */
#include "tools/cli/ctl_outage.h"

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "client/trouble.h"
#include "health/cluster_view.h"

/* How long to wait for each node's status. This is short because the failed request has already
 * used up --timeout, and a hung node would use it up again. */
enum { ASK_MS = 1000 };

struct answer {
    bool has_come;
    json_t *cluster; /* NULL if the status could not be fetched */
};

static void ask_done(void *arg, int status, char *text)
{
    struct answer *answer = arg;
    answer->has_come = true;
    answer->cluster = status == 0 ? json_loads(text, 0, NULL) : NULL;
    free(text);
}

static json_t *ask(struct ctl *ctl)
{
    struct answer answer = { 0 };
    if (cairn_status_fetch(ctl_open(ctl), ASK_MS, ask_done, &answer) != 0) {
        return NULL;
    }
    while (!answer.has_come) {
        cairn_run(ctl_open(ctl), (uint64_t)ASK_MS * 1000);
    }
    return answer.cluster;
}

/* Counts the nodes that answered, and those that rejected the client's credentials. */
static size_t count_answers(const json_t *cluster, size_t *rejections)
{
    size_t i, answers = 0;
    json_t *node;
    *rejections = 0;
    json_array_foreach(json_object_get(cluster, "nodes"), i, node)
    {
        const char *error = cluster_text(node, "error");
        answers += !json_object_get(node, "error");
        *rejections += strcmp(error, cairn_error(CAIRN_UNAUTHENTICATED)->name) == 0 ||
                       strcmp(error, cairn_error(CAIRN_DENIED)->name) == 0;
    }
    return answers;
}

bool outage_is_refusal(struct ctl *ctl, const json_t *cluster)
{
    size_t rejections;
    return count_answers(cluster, &rejections) == 0 &&
           (rejections > 0 ||
            strstr(client_trouble(ctl_open(ctl)), "refuses this side's certificate") != NULL);
}

static void describe_lost_majority(const json_t *cluster, size_t lost, char text[OUTAGE_TEXT_BYTES])
{
    struct buf names = { 0 };
    size_t i;
    json_t *member;
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        const char *name = cluster_text(member, "name");
        if (!cluster_node(cluster, name)) {
            buf_printf(&names, "%s%s", names.size ? ", " : "", name);
        }
    }
    char groups[40] = "the control group";
    if (lost > 0) {
        snprintf(groups, sizeof groups, "%zu partition%s", lost, lost == 1 ? "" : "s");
    }
    snprintf(text, OUTAGE_TEXT_BYTES, "no majority for %s: no answer from %.*s", groups,
             (int)names.size, names.size ? (const char *)names.data : "");
    buf_fini(&names);
}

/* A node that refuses this client may well be running, so its silence proves nothing about the
 * majority. A refused TLS handshake looks like a dead node, except in the connection's error. */
static void describe(struct ctl *ctl, const json_t *cluster, size_t lost,
                     char text[OUTAGE_TEXT_BYTES])
{
    size_t rejections, answers = count_answers(cluster, &rejections);
    const char *cause = client_trouble(ctl_open(ctl));
    if (rejections > 0) {
        snprintf(text, OUTAGE_TEXT_BYTES,
                 "%zu node%s rejected this client's credentials; check its token or certificate",
                 rejections, rejections == 1 ? "" : "s");
    } else if (answers == 0) {
        snprintf(text, OUTAGE_TEXT_BYTES, "all nodes are unreachable or refuse this client%s%s",
                 cause[0] ? "; last error: " : "", cause);
    } else {
        describe_lost_majority(cluster, lost, text);
    }
}

bool outage_find(struct ctl *ctl, int status, char text[OUTAGE_TEXT_BYTES])
{
    size_t lost = 0;
    json_t *cluster = cairn_error(status)->is_retryable ? ask(ctl) : NULL;
    if (!cluster) {
        return false;
    }
    cluster_settle(cluster);
    cluster_count_orphans(cluster, &lost);
    const json_t *control = json_array_get(json_object_get(cluster, "partitions"), 0);
    bool is_found = lost > 0 || cluster_is_lost(cluster, control);
    if (is_found) {
        describe(ctl, cluster, lost, text);
    }
    json_decref(cluster);
    return is_found;
}

int outage_fail(struct ctl *ctl, int status)
{
    char text[OUTAGE_TEXT_BYTES];
    return outage_find(ctl, status, text) ? ctl_fail(CAIRN_UNAVAILABLE, "%s", text)
                                          : ctl_fail_last(ctl, status);
}
