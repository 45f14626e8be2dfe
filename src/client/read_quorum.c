/* Counts the majorities of reads that the client confirms; read_quorum.h has the argument.
 *
 * The newest report of each node is cached in a *slot*. For each primary in a report, `agreeing`
 * is the set of slots whose reports have one of its voters in its term. That is recomputed only
 * when a report changes. A round then costs one population count per group. */
#include "client/read_quorum.h"

enum { PAUSE_MIN_US = 10 * 1000, PAUSE_MAX_US = 2000 * 1000 };

_Static_assert(LIMIT_NODES <= 64, "a set of slots is one word");

struct replica_term {
    uint32_t group;
    uint32_t voter_count; /* 0 for a follower */
    uint64_t term, replica;
    const uint64_t *voters;
    uint64_t agreeing;
};

struct report {
    uint64_t node_id, version;
    size_t count;
    struct replica_term replicas[]; /* by ascending group; the voters follow them */
};

struct read_quorum {
    struct report *reports[LIMIT_NODES];
    size_t count;
    bool has_changed; /* `agreeing` is out of date */
};

bool quorum_is_usable(const struct core *core)
{
    return core->now_us >= core->quorum_again_us;
}

/* Returns the node's slot, or the number of slots if it has none. */
static size_t find_slot(const struct read_quorum *quorum, uint64_t node_id)
{
    size_t slot = 0;
    while (slot < quorum->count && quorum->reports[slot]->node_id != node_id) {
        slot++;
    }
    return slot;
}

uint64_t quorum_known_version(const struct core *core, uint64_t node_id)
{
    const struct read_quorum *quorum = core->quorum;
    size_t slot = quorum ? find_slot(quorum, node_id) : 0;
    return quorum && slot < quorum->count ? quorum->reports[slot]->version : 0;
}

/* Returns NULL if the message is malformed or there is no memory. */
static struct report *report_new(struct core *core, const Cairn__V1__ReplicaTerms *terms)
{
    size_t voter_count = 0;
    for (size_t i = 0; i < terms->n_replicas; i++) {
        const Cairn__V1__ReplicaTerm *replica = terms->replicas[i];
        if (replica->n_voters > LIMIT_REPLICAS ||
            (i > 0 && replica->group <= terms->replicas[i - 1]->group)) {
            return NULL;
        }
        voter_count += replica->n_voters;
    }
    struct report *report =
        mem_try_alloc(core->gate, sizeof *report + terms->n_replicas * sizeof *report->replicas +
                                      voter_count * sizeof(uint64_t));
    if (!report) {
        return NULL;
    }
    *report = (struct report){ terms->node_id, terms->version, terms->n_replicas };
    uint64_t *voters = (uint64_t *)(report->replicas + report->count);
    for (size_t i = 0; i < report->count; i++) {
        const Cairn__V1__ReplicaTerm *replica = terms->replicas[i];
        report->replicas[i] = (struct replica_term){ .group = replica->group,
                                                     .voter_count = (uint32_t)replica->n_voters,
                                                     .term = replica->term,
                                                     .replica = replica->replica,
                                                     .voters = voters };
        for (size_t j = 0; j < replica->n_voters; j++) {
            *voters++ = replica->voters[j];
        }
    }
    return report;
}

static void drop_reports(struct read_quorum *quorum)
{
    while (quorum->count > 0) {
        mem_free(quorum->reports[--quorum->count]);
    }
}

static void store_report(struct core *core, const Cairn__V1__ReplicaTerms *terms)
{
    core->quorum = core->quorum ? core->quorum : MEM_TRY_NEW(core->gate, struct read_quorum);
    struct read_quorum *quorum = core->quorum;
    struct report *report = quorum ? report_new(core, terms) : NULL;
    if (!report) {
        return;
    }
    size_t slot = find_slot(quorum, report->node_id);
    if (slot == LIMIT_NODES) { /* some of the cached nodes have left the cluster */
        drop_reports(quorum);
        slot = 0;
    }
    if (slot < quorum->count) {
        mem_free(quorum->reports[slot]);
    } else {
        quorum->count++;
    }
    quorum->reports[slot] = report;
    quorum->has_changed = true;
}

struct quorum_answer quorum_add(struct core *core, struct quorum_round *round,
                                const Cairn__V1__ReplicaTerms *terms)
{
    struct quorum_answer answer = { terms->node_id, terms->version };
    if (!terms->is_known && quorum_known_version(core, answer.node_id) != answer.version) {
        store_report(core, terms);
    }
    CHECK(round->count < LIMIT_NODES);
    round->answers[round->count++] = answer;
    return answer;
}

static const struct replica_term *find_replica(const struct report *report, uint32_t group)
{
    size_t low = 0, high = report->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (report->replicas[middle].group < group) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < report->count && report->replicas[low].group == group ? &report->replicas[low]
                                                                       : NULL;
}

static uint64_t find_agreeing(const struct read_quorum *quorum, const struct replica_term *primary)
{
    uint64_t slots = 0;
    uint32_t seen = 0; /* by position in `voters`, so that none counts twice */
    for (size_t slot = 0; slot < quorum->count; slot++) {
        const struct replica_term *other = find_replica(quorum->reports[slot], primary->group);
        if (!other || other->term != primary->term) {
            continue;
        }
        for (uint32_t i = 0; i < primary->voter_count; i++) {
            if (primary->voters[i] == other->replica && !(seen >> i & 1)) { /* Q3 */
                seen |= 1u << i;
                slots |= (uint64_t)1 << slot;
            }
        }
    }
    return slots;
}

static bool is_majority(const struct replica_term *primary, uint64_t slots)
{
    return (uint32_t)__builtin_popcountll(primary->agreeing & slots) > primary->voter_count / 2;
}

static void refresh_agreeing(struct read_quorum *quorum)
{
    for (size_t slot = 0; slot < quorum->count; slot++) {
        struct report *report = quorum->reports[slot];
        for (size_t i = 0; i < report->count; i++) {
            struct replica_term *replica = &report->replicas[i];
            replica->agreeing = replica->voter_count > 0 ? find_agreeing(quorum, replica) : 0;
        }
    }
    quorum->has_changed = false;
}

/* Returns the slot of the report that the answer names, or LIMIT_NODES if it is not cached (Q5). */
static size_t find_answered(const struct read_quorum *quorum, struct quorum_answer answer)
{
    size_t slot = quorum ? find_slot(quorum, answer.node_id) : 0;
    return quorum && slot < quorum->count && quorum->reports[slot]->version == answer.version
               ? slot
               : LIMIT_NODES;
}

void quorum_count(struct core *core, struct quorum_round *round)
{
    if (core->quorum && core->quorum->has_changed) {
        refresh_agreeing(core->quorum);
    }
    round->counted = 0;
    for (size_t i = 0; i < round->count; i++) {
        size_t slot = find_answered(core->quorum, round->answers[i]);
        round->counted |= slot < LIMIT_NODES ? (uint64_t)1 << slot : 0;
    }
}

bool quorum_confirm(const struct core *core, const struct quorum_round *round,
                    struct quorum_answer answer, struct group_set *groups)
{
    struct group_set confirmed = { 0 };
    size_t slot = find_answered(core->quorum, answer);
    if (slot < LIMIT_NODES) {
        const struct report *report = core->quorum->reports[slot];
        CHECK(!core->quorum->has_changed);
        for (size_t i = 0; i < report->count; i++) {
            const struct replica_term *replica = &report->replicas[i];
            if (replica->voter_count > 0 && is_majority(replica, round->counted)) {
                group_set_add(&confirmed, replica->group);
            }
        }
    }
    uint64_t missing = 0;
    for (size_t i = 0; i < GROUP_SET_WORDS; i++) {
        missing |= groups->words[i] & ~confirmed.words[i];
        groups->words[i] &= confirmed.words[i];
    }
    return missing == 0;
}

void quorum_update_routes(struct core *core, const struct quorum_round *round)
{
    for (size_t slot = 0; core->quorum && slot < core->quorum->count; slot++) {
        const struct report *report = core->quorum->reports[slot];
        for (size_t i = 0; round->counted >> slot & 1 && i < report->count; i++) {
            const struct replica_term *replica = &report->replicas[i];
            if (replica->voter_count > 0 && is_majority(replica, round->counted)) {
                route_learn_primary(core, replica->group, report->node_id);
            }
        }
    }
}

void quorum_end(struct core *core, bool is_confirmed)
{
    if (is_confirmed) {
        core->quorum_pause_us = 0;
    } else if (core->now_us >= core->quorum_again_us) { /* else a concurrent round has failed too */
        uint64_t pause_us = core->quorum_pause_us ? core->quorum_pause_us * 2 : PAUSE_MIN_US;
        core->quorum_pause_us = pause_us < PAUSE_MAX_US ? pause_us : PAUSE_MAX_US;
        core->quorum_again_us = core->now_us + core->quorum_pause_us;
    }
}

void quorum_fini(struct core *core)
{
    if (core->quorum) {
        drop_reports(core->quorum);
        mem_free(core->quorum);
        core->quorum = NULL;
    }
}
