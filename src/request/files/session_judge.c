/* See session_judge.h. */
#include "request/files/session_judge.h"

#include "base/check.h"
#include "base/internal_key.h"

static bool is_on_session(const struct operation *operation, Cairn__V1__Operation__Kind kind)
{
    return operation->kind == kind && operation->space == CAIRN__V1__SPACE__KEYS &&
           !operation->is_control && internal_key_parse(operation->key).kind == INTERNAL_SESSION;
}

/* A heartbeat that is already proposed would win by its place in the log, but not one that waits
 * for its user's turn or for a lock. */
static bool has_heartbeat(const struct operation *deletion)
{
    LIST_FOR(link, &request_owner(deletion->request)->all)
    {
        const struct request *request = container_of(link, struct request, link);
        for (size_t i = 0; i < request->operation_count; i++) {
            const struct operation *other = &request->operations[i];
            if (other->state != OPERATION_DONE && other->kind == CAIRN__V1__OPERATION__KIND__PUT &&
                span_equal(other->key, deletion->key)) {
                return true;
            }
        }
    }
    return false;
}

/* Returns whether the record can never have this version again. */
static bool is_replaced(struct replica *replica, struct span key, uint64_t version)
{
    if (!replica_is_readable(replica) || version > replica_version(replica)) {
        return false;
    }
    struct record record;
    struct err err;
    int status = store_get(replica_store(replica), key, &record, &err);
    return status == ERR_NOT_FOUND || (status == 0 && record.version != version);
}

bool session_judge_refuses(struct operation *operation, struct replica *replica)
{
    if (!is_on_session(operation, CAIRN__V1__OPERATION__KIND__DELETE)) {
        return false;
    }
    struct command command;
    int status = command_unpack_blob(operation->command, &command, NULL);
    CHECK(status == 0);
    uint64_t version = command.condition_version;
    if (command.condition != CONDITION_VERSION || is_replaced(replica, operation->key, version)) {
        return false; /* the log gives the answer, also to a duplicate */
    }
    if (replica_has_served_since(replica, version) && !has_heartbeat(operation)) {
        return false;
    }
    operation->result = (struct store_result){
        .status = ERR_CONDITION_FAILED,
        .version = version,
        .time = hlc_from_us(replica_deadline_clock_us(replica)),
    };
    return true;
}

void session_judge_note_refused(const struct operation *operation, struct replica *replica)
{
    if (is_on_session(operation, CAIRN__V1__OPERATION__KIND__PUT)) {
        replica_reset_service(replica);
    }
}

void requests_count_service(struct requests *requests)
{
    const struct request_host *host = &requests->host;
    uint64_t now_us = env_now_us(host->env);
    for (uint32_t group = 1; group < host->groups->count; group++) {
        struct replica *replica = host->groups->replicas[group];
        if (replica && replica_is_primary(replica)) {
            replica_count_service(replica, now_us,
                                  requests->refusal == 0 && request_has_majority(host, group));
        }
    }
}
