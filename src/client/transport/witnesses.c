/* Checks a handle's first topology with its other endpoints, the *witnesses*.
 *
 * The endpoint that answers first, the *source*, decides which cluster the handle uses. Two things
 * can be wrong with it that only another node knows:
 *
 *   - It belongs to another cluster than the other endpoints, for example because it has lost its
 *     disk and formed a new one. So each endpoint that is not a member's address is greeted.
 *   - Its certificate is revoked. So with TLS, endpoints are greeted until one has answered.
 *
 * A witness's hello names the source's certificate, and carries no token, because the witness may
 * be the revoked node. An endpoint that fails or is late says nothing, so a handle still needs to
 * reach only one node.
 *
 * route.c calls witnesses_begin with the first topology, then witnesses_poll in each step, and
 * witnesses_end. link.c reports the answers.
 *
 * With TLS, two witnesses are greeted at a time. The handle waits for a witness for 300 ms and four
 * round trips. If the source is revoked, it begins again at another endpoint; if two nodes report
 * each other's revocation, it uses neither. If a witness is in another cluster, requests fail with
 * ERR_CLUSTER_MISMATCH. */
#include <stdio.h>

#include "client/core_private.h"

enum {
    AT_ONCE = 2,              /* so that one dead node causes no wait */
    BAN_US = 5 * 1000 * 1000, /* time to get the revocations from another endpoint */
};

void witnesses_begin(struct core *core, struct topology *topology)
{
    struct offer *offer = &core->offer;
    CHECK(!offer->topology && !core->topology);
    /* Connecting, the TLS handshake and the hello take three round trips. */
    *offer = (struct offer){ .topology = topology,
                             .source = offer->source,
                             .certificate = offer->source->certificate,
                             .patience_us = CORE_HEDGE_US + 4 * offer->source->round_trip_us };
}

struct topology *witnesses_end(struct core *core)
{
    struct topology *topology = core->offer.topology;
    LIST_FOR(at, &core->links)
    {
        container_of(at, struct link, node)->witness = WITNESS_NONE;
    }
    buf_fini(&core->offer.answer);
    core->offer = (struct offer){ 0 };
    return topology;
}

void witnesses_hear(struct core *core, struct link *link, const Cairn__V1__Hello *hello)
{
    struct offer *offer = &core->offer;
    link->witness = WITNESS_HEARD;
    if (memcmp(link->cluster_id, offer->topology->cluster_id, sizeof link->cluster_id) == 0) {
        offer->is_revoked |= hello->certificate.len > 0;
        offer->is_confirmed |= !topology_revokes(offer->topology, &link->certificate);
    }
}

static bool is_member(const struct topology *topology, const struct link *link)
{
    for (size_t i = 0; i < topology->node_count; i++) {
        if (strcmp(topology->nodes[i].address, link->address) == 0) {
            return true;
        }
    }
    return false;
}

/* If two nodes report each other's revocation, one lies, and neither is used. */
static void ban_revoked(struct core *core)
{
    LIST_FOR(at, &core->links)
    {
        struct link *link = container_of(at, struct link, node);
        if (link == core->offer.source ||
            topology_revokes(core->offer.topology, &link->certificate)) {
            if (link->state != LINK_BACKOFF) {
                link_fail(core, link, LINK_REVOKED_TEXT);
            }
            timer_set(core, &link->timer, core->now_us + BAN_US);
        }
    }
}

int witnesses_poll(struct core *core)
{
    const struct offer *offer = &core->offer;
    bool needs_confirmation = fingerprints_are_known(&offer->certificate) && !offer->is_confirmed;
    size_t awaited = 0;
    if (offer->is_revoked) {
        ban_revoked(core);
        return ERR_TLS;
    }
    LIST_FOR(at, &core->links)
    {
        struct link *link = container_of(at, struct link, node);
        if (!link->is_seed || link == offer->source) {
            continue;
        }
        bool is_outside = !is_member(offer->topology, link);
        if (link->witness == WITNESS_NONE &&
            (is_outside || (needs_confirmation && awaited < AT_ONCE))) {
            link->witness = WITNESS_ASKED;
            link_connect(core, link);
        }
        if (is_outside && link_is_in_other_cluster(link, offer->topology)) {
            snprintf(core->trouble, sizeof core->trouble,
                     "the endpoints %.64s and %.64s are in different clusters; remove the wrong "
                     "one, or stop it if it has lost its data",
                     offer->source->address, link->address);
            return ERR_CLUSTER_MISMATCH;
        }
        awaited += (link->state == LINK_CONNECTING || link->state == LINK_HELLO) &&
                   link->witness == WITNESS_ASKED && (is_outside || needs_confirmation) &&
                   core->now_us < link->opened_us + offer->patience_us;
    }
    return awaited > 0 ? ERR_BUSY : 0;
}
