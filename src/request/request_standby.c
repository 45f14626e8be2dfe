/* The requests that a standby cluster refuses (cluster/standby.h).
 *
 * As with permissions, the node that receives a client's request decides, and requests between
 * nodes are not checked again, except those for a read snapshot or for history. The *restorer* is a
 * client that says so in its hello. It must be an administrator.
 *
 *   role       the restorer        other clients
 *   loading    reads and writes    wait: ERR_BUSY, on which clients of every release retry
 *   readable   reads and writes    read
 *   others     reads               read and write
 *
 * request.c calls request_refuse_loading for each request, and the verbs call request_judge_writer
 * for each write. node/node_standby.c calls requests_refuse_readers when loading begins.
 *
 * The restorer can write only while the cluster is a standby, so a forgotten restorer cannot
 * overwrite a promoted cluster. */
#include "request/request_private.h"

static const char loading_text[] =
    "this standby is loading a large backup layer, and cannot be read until it has all of it";

/* Verbs that reveal no data. A write of one key passes too, so that it gets its own error. */
static bool is_served_while_loading(uint16_t verb)
{
    switch (verb) {
    case VERB_TOPOLOGY:
    case VERB_STATUS:
    case VERB_NODE:
    case VERB_COMPACT:
    case VERB_MOUNTS:
    case VERB_USERS:
    case VERB_INDEXES:
    case VERB_PROMISE:
    case VERB_HOLD:
    case VERB_CHUNK_HOLD:
    case VERB_PUT:
    case VERB_DELETE:
    case VERB_SETATTR:
        return true;
    default:
        return false;
    }
}

static bool is_of_client(const struct request *request)
{
    return request->origin && !request->origin->is_node;
}

/* A node that forwards a request for a snapshot may not have heard of the load. Even if it has, it
 * cannot withdraw the request, and a named snapshot would then be finished during the load. */
static bool must_wait(const struct request *request)
{
    if (request->origin && request->origin->is_node) {
        return request->verb == VERB_SNAPSHOT || request->verb == VERB_HISTORY;
    }
    return is_of_client(request) && !request->origin->is_restorer &&
           !is_served_while_loading(request->verb);
}

/* A node can receive the first writes of a load before the topology that announces it. The frames
 * that carry those writes have the newer epoch. */
static bool may_have_missed_role(const struct request_host *host)
{
    for (size_t i = 0; i < host->links->count; i++) {
        const struct peer_link *link = host->links->items[i];
        if (link->peer.conn && link->epoch > host->groups->topology->epoch) {
            return true;
        }
    }
    return false;
}

int request_refuse_loading(const struct request *request, const char **text)
{
    const struct request_host *host = request->host;
    if (!must_wait(request) ||
        (host->groups->topology->standby_role != STANDBY_LOADING && !may_have_missed_role(host))) {
        return 0;
    }
    *text = loading_text;
    return ERR_BUSY;
}

void requests_refuse_readers(struct requests *requests)
{
    Cairn__V1__ErrorInfo info = CAIRN__V1__ERROR_INFO__INIT;
    info.text = (char *)(uintptr_t)loading_text;
    LIST_FOR_SAFE(at, &requests->all)
    {
        struct request *request = container_of(at, struct request, link);
        if (must_wait(request) && !request_answer_and_stay(request, ERR_BUSY, &info.base)) {
            request->origin->abandon(request->origin);
        }
    }
}

int request_refuse_writer(struct request *request)
{
    bool is_standby = standby_is_active(request->host->groups->topology->standby_role);
    if (!is_of_client(request)) {
        return 0;
    }
    if (request->origin->is_restorer && is_standby && request_is_by_admin(request)) {
        return 0;
    }
    if (request->origin->is_restorer) {
        request->refused = is_standby ? "only an administrator may restore into a standby"
                                      : "the cluster is not a standby";
        return ERR_DENIED;
    }
    request->refused = err_info(ERR_READ_ONLY)->text;
    return ERR_READ_ONLY;
}
