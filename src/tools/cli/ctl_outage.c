/* See ctl_outage.h. */
#include "tools/cli/ctl_outage.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "health/cluster_view.h"

/* The request has had all of --timeout already, and nodes that hang would take it once more. */
enum { ASK_MS = 1000 };

struct answer {
    bool has_come;
    json_t *cluster; /* NULL: nobody has told */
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

static void describe(const json_t *cluster, size_t lost, char text[OUTAGE_TEXT_BYTES])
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
    snprintf(text, OUTAGE_TEXT_BYTES, "no majority for %zu partition%s: no answer from %.*s", lost,
             lost == 1 ? "" : "s", (int)names.size, names.size ? (const char *)names.data : "");
    buf_fini(&names);
}

bool outage_find(struct ctl *ctl, int status, char text[OUTAGE_TEXT_BYTES])
{
    size_t lost = 0;
    json_t *cluster = cairn_error(status)->is_retryable ? ask(ctl) : NULL;
    if (cluster) {
        cluster_settle(cluster);
        cluster_count_orphans(cluster, &lost);
    }
    if (lost > 0) {
        describe(cluster, lost, text);
    }
    json_decref(cluster);
    return lost > 0;
}

int outage_fail(struct ctl *ctl, int status)
{
    char text[OUTAGE_TEXT_BYTES];
    return outage_find(ctl, status, text) ? ctl_fail(CAIRN_UNAVAILABLE, "%s", text)
                                          : ctl_fail_last(ctl, status);
}
