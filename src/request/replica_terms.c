/* Reports the terms of this node's replicas to a client; see replica_terms.h. */
#include "request/replica_terms.h"

struct reported {
    Cairn__V1__ReplicaTerm message;
    uint64_t voters[LIMIT_REPLICAS];
};

static void describe(const struct replica *replica, struct reported *out)
{
    const struct raft *raft = replica_raft(replica);
    cairn__v1__replica_term__init(&out->message);
    out->message.group = replica_group(replica);
    out->message.term = raft->term;
    out->message.replica = raft->config.self;
    if (raft->role != RAFT_LEADER) {
        return;
    }
    const struct raft_members *members = raft_members_newest(raft);
    for (int i = 0; i < members->count; i++) {
        out->voters[i] = members->items[i].id;
    }
    out->message.voters = out->voters;
    out->message.n_voters = (size_t)members->count;
}

Cairn__V1__ReplicaTerms *replica_terms_report(struct request *request, uint64_t known_version)
{
    const struct groups *groups = request->host->groups;
    Cairn__V1__ReplicaTerms *terms = request_try_alloc(request, sizeof *terms);
    if (!terms) {
        return NULL;
    }
    cairn__v1__replica_terms__init(terms);
    terms->node_id = request->host->node_id;
    terms->version = *request->host->reads->changes;
    terms->is_known = terms->version == known_version;
    if (terms->is_known) {
        return terms;
    }
    struct reported *reported = request_try_alloc(request, groups->count * sizeof *reported);
    terms->replicas = request_try_alloc(request, groups->count * sizeof *terms->replicas);
    if (!reported || !terms->replicas) {
        return NULL;
    }
    for (size_t group = 1; group < groups->count; group++) {
        const struct replica *replica = groups->replicas[group];
        if (replica && replica_may_confirm(replica)) {
            describe(replica, reported);
            terms->replicas[terms->n_replicas++] = &reported++->message;
        }
    }
    return terms;
}
