/* Shows that a Raft core gives and counts only the votes and acknowledgements that it may. In a
 * cluster, each of these cases needs several rare events at once. So each case runs a single core,
 * and the script plays its disk and all other replicas.
 *
 * Each case also shows that the core does act once the obstacle is gone. Otherwise a malformed
 * message, which the core ignores, would pass. */
#include "sim/scenarios/majority_test.h"

#include "base/check.h"
#include "base/mem.h"
#include "raft/raft.h"

enum {
    SELF = 5, /* the core's replica id */
    TERM = 3, /* at the start */
    LOG_TERM = 2,
    LAST_INDEX = 6, /* all entries have LOG_TERM, and none is known to be committed */
    TIMEOUT_MS = 100,
};

/* The ids are the digits of `ids`, in order. */
static struct raft_members members_of(const char *ids, uint64_t index)
{
    struct raft_members members = { .index = index };
    for (; *ids; ids++) {
        members.items[members.count++].id = (uint64_t)(*ids - '0');
    }
    return members;
}

static uint32_t entries_in_memory(void *ctx, uint64_t first, uint32_t count_max, uint32_t bytes_max,
                                  uint32_t *bytes)
{
    *bytes = count_max;
    return count_max;
}

static void start(struct raft *raft, const char *ids, bool is_suspect)
{
    struct raft_members members = members_of(ids, 0);
    struct raft_config config = { .self = SELF,
                                  .replica_count = members.count,
                                  .election_timeout_ms = TIMEOUT_MS,
                                  .heartbeat_ms = TIMEOUT_MS / 5,
                                  .inflight_bytes_max = 4096,
                                  .inflight_messages_max = 4,
                                  .append_bytes_max = 1024,
                                  .append_entries_max = 16,
                                  .entries_in_memory = entries_in_memory };
    for (int i = 0; i < members.count; i++) {
        config.replicas[i] = members.items[i].id;
    }
    raft_init(raft, &config,
              &(struct raft_start){ .term = TERM,
                                    .log_start = 1,
                                    .last_index = LAST_INDEX,
                                    .runs = &(struct raft_run){ 1, LOG_TERM },
                                    .run_count = 1,
                                    .is_suspect = is_suspect },
              1);
}

/* Makes all that the core has written durable, which releases its messages. */
static void end_turn(struct raft *raft)
{
    bool has_state = raft->out.persist_state, has_entries = raft->out.append;
    raft_effects_clear_log(raft);
    if (has_state) {
        raft_state_durable(raft, raft->term, raft->vote);
    }
    if (has_entries) {
        raft_entries_durable(raft, raft->last_index, raft->term);
    }
    raft_flush(raft);
}

/* Delivers a message. Returns whether the core sends a granted reply of the type `reply`. */
static bool deliver(struct raft *raft, struct raft_message message, enum raft_message_type reply)
{
    raft_effects_clear(raft);
    message.to = SELF;
    raft_step(raft, &message, NULL);
    end_turn(raft);
    bool is_granted = false;
    for (size_t i = 0; i < raft->out.message_count; i++) {
        is_granted |= raft->out.messages[i].type == reply && raft->out.messages[i].granted;
    }
    return is_granted;
}

/* Delivers a positive reply for the term after TERM, in which the core campaigns or leads. */
static void grant(struct raft *raft, enum raft_message_type type, uint64_t from, uint64_t index)
{
    struct raft_message reply = {
        .type = (uint8_t)type, .granted = true, .from = from, .term = TERM + 1, .index = index
    };
    deliver(raft, reply, type);
}

/* Whether a new core of three grants the request. */
static bool grants(struct raft *raft, bool is_suspect, struct raft_message request,
                   enum raft_message_type reply)
{
    start(raft, "125", is_suspect);
    bool is_granted = deliver(raft, request, reply);
    raft_fini(raft);
    return is_granted;
}

static bool suspect_confirms_no_read(struct raft *raft)
{
    struct raft_message read = { .type = RAFT_READ, .from = 1, .term = TERM, .sequence = 1 };
    return grants(raft, false, read, RAFT_READ_REPLY) && !grants(raft, true, read, RAFT_READ_REPLY);
}

/* A candidate that was told to take over skips the pre-vote, which a suspect replica refuses. */
static bool suspect_gives_no_vote(struct raft *raft)
{
    struct raft_message vote = { .type = RAFT_VOTE,
                                 .transfer = true,
                                 .from = 1,
                                 .term = TERM + 1,
                                 .index = LAST_INDEX,
                                 .log_term = LOG_TERM };
    return grants(raft, false, vote, RAFT_VOTE_REPLY) && !grants(raft, true, vote, RAFT_VOTE_REPLY);
}

/* A granted reply to the offer of a replica snapshot says that the log holds its last entry. */
static bool higher_term_is_no_match(struct raft *raft)
{
    struct raft_message same = { .type = RAFT_IMAGE,
                                 .from = 1,
                                 .term = TERM,
                                 .index = LAST_INDEX,
                                 .log_term = LOG_TERM,
                                 .commit = LAST_INDEX,
                                 .sequence = 1 };
    struct raft_message older = same;
    older.log_term--;
    return grants(raft, false, same, RAFT_IMAGE_REPLY) &&
           !grants(raft, false, older, RAFT_IMAGE_REPLY);
}

/* Starts a core that becomes a candidate, with pre-votes from replica 1 upward. */
static void campaign(struct raft *raft, const char *ids)
{
    start(raft, ids, false);
    raft_tick(raft, 3 * (uint64_t)TIMEOUT_MS);
    for (uint64_t id = 1; id < SELF && raft->role == RAFT_PRE_CANDIDATE; id++) {
        grant(raft, RAFT_PRE_VOTE_REPLY, id, 0);
    }
    CHECK(raft->role == RAFT_CANDIDATE);
}

/* A replica snapshot that finishes during a campaign removes a member that has voted. */
static bool removed_vote_does_not_count(struct raft *raft)
{
    campaign(raft, "12345");
    grant(raft, RAFT_VOTE_REPLY, 1, 0);
    struct raft_members members = members_of("2345", LAST_INDEX);
    raft_image_installed(raft, LAST_INDEX, LOG_TERM, &members);
    grant(raft, RAFT_VOTE_REPLY, 3, 0);
    bool has_waited = raft->role == RAFT_CANDIDATE; /* with two votes of four */
    grant(raft, RAFT_VOTE_REPLY, 4, 0);
    bool has_won = raft->role == RAFT_LEADER;
    raft_fini(raft);
    return has_waited && has_won;
}

/* Replica 4 becomes a member, and takes the position of learner 3, which has acknowledged an entry
 * that is not committed. */
static bool new_member_inherits_nothing(struct raft *raft)
{
    uint64_t index, members_index;
    campaign(raft, "125");
    grant(raft, RAFT_VOTE_REPLY, 1, 0);
    grant(raft, RAFT_APPEND_REPLY, 1, raft->noop_index);
    raft_learn(raft, &(uint64_t){ 3 }, 1);
    int status = raft_propose(raft, &(uint32_t){ 1 }, 1, &index);
    CHECK(status == 0);
    end_turn(raft);
    grant(raft, RAFT_APPEND_REPLY, 3, index);
    CHECK(raft->progress[3].id == 3 && raft->progress[3].match == index);
    struct raft_members members = members_of("1254", 0);
    status = raft_change_members(raft, &members, &members_index);
    CHECK(status == 0);
    end_turn(raft);
    grant(raft, RAFT_APPEND_REPLY, 1, index);
    bool has_waited = raft->commit < index; /* it is on two members of four */
    grant(raft, RAFT_APPEND_REPLY, 2, index);
    bool is_committed = raft->commit == index;
    raft_fini(raft);
    return has_waited && is_committed;
}

void majority_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct raft *raft = MEM_NEW(struct raft);
    ok(ctx, suspect_confirms_no_read(raft), "majority: a suspect replica confirms no read");
    ok(ctx, suspect_gives_no_vote(raft), "majority: a suspect replica gives no vote in a transfer");
    ok(ctx, higher_term_is_no_match(raft),
       "majority: an entry of a higher term does not match a replica snapshot");
    ok(ctx, removed_vote_does_not_count(raft),
       "majority: the vote of a removed member does not count");
    ok(ctx, new_member_inherits_nothing(raft), "majority: a new member has acknowledged nothing");
    mem_free(raft);
}
