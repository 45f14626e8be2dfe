/* See user_change.h. */
#include "tools/security/user_change.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client/transport/sockets.h"
#include "client/users.h"
#include "cluster/rights.h"
#include "health/cluster_view.h"

enum { PAUSE_US = 50 * 1000 };

static int check_user(struct cairn *cairn, const char *name, struct err *err)
{
    struct buf packed = { 0 };
    struct rights *self = NULL;
    uint64_t version;
    int status = users_read(cairn, true, &packed, &version);
    if (status == 0) {
        status = rights_unpack(buf_span(&packed), version, &self, err);
    } else {
        (void)err_set(err, status, "%s", cairn_last_error(cairn));
    }
    if (status == 0 && (name ? !rights_find_name(self, name) : self->count > 0)) {
        status = err_set(err, ERR_ABORTED, "the cluster's users have changed meanwhile");
    }
    rights_free(self);
    buf_fini(&packed);
    return status;
}

int user_change_use_token(struct ctl *ctl, const char *token, const char *name, struct err *err)
{
    struct ctl probe = *ctl;
    struct cairn *cairn;
    struct cairn_options options = { .endpoints = ctl->endpoints,
                                     .program = "cairn",
                                     .timeout_ms = ctl->timeout_ms };
    probe.identity = (struct cairn_identity){ .token = token };
    int status = ctl_open_handle(&probe, &options, &cairn, err->text);
    if (status != 0) {
        return err->code = status;
    }
    status = check_user(cairn, name, err);
    cairn_close(cairn);
    if (status != 0) {
        return status;
    }
    char *copy = strdup(token);
    if (!copy) {
        return err_set(err, ERR_NO_MEMORY, "out of memory");
    }
    if (ctl->cairn) {
        cairn_close(ctl->cairn);
        ctl->cairn = NULL;
    }
    cairn_cluster_free(&(struct cairn_cluster){ .identity = ctl->identity });
    ctl->identity = (struct cairn_identity){ .token = copy };
    return 0;
}

/* An unreachable node counts as up to date, because it gets the list when it returns. */
static int check_nodes(const json_t *cluster, uint64_t version, struct err *err)
{
    const json_t *member;
    size_t i;
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        const char *name = cluster_text(member, "name");
        const json_t *node = cluster_node(cluster, name);
        if (node && (uint64_t)cluster_number(json_object_get(node, "counters"), "users_version") <
                        version) {
            return err_set(err, ERR_TIMEOUT, "node %s has not applied the change of users yet",
                           name);
        }
    }
    return 0;
}

int user_change_await(struct ctl *ctl, uint64_t version, uint32_t patience_ms, struct err *err)
{
    uint64_t until_us = sockets_now_us() + (uint64_t)patience_ms * 1000;
    for (;;) {
        char *text;
        int status = cairn_status_json(ctl_open(ctl), NULL, &text);
        if (status != 0) {
            return err_set(err, status, "%s", cairn_last_error(ctl_open(ctl)));
        }
        json_t *cluster = json_loads(text, 0, NULL);
        free(text);
        status = check_nodes(cluster, version, err);
        json_decref(cluster);
        if (status == 0 || sockets_now_us() >= until_us) {
            return status;
        }
        usleep(PAUSE_US);
    }
}
