/* The verb raise: makes all future versions greater than a given number, in every partition except
 * the control group. A restore begins with it, so that a version obtained before the restore never
 * matches afterwards.
 *
 * Each partition gets one command. A command can only raise versions, so repeating it is harmless,
 * and a partial failure needs no rollback.
 *
 * The client is versions_raise (client/versions.h), and only administrators may ask. raise_start,
 * which request.c calls, sends the commands as steps (verb_txn_private.h) that are freed with the
 * request. The answer is a success only if every partition has applied its command. Otherwise it is
 * ERR_UNAVAILABLE, and the client may repeat the request. */
#include "proto/client.pb-c.h"
#include "request/audit.h"
#include "request/txn/verb_txn_private.h"

/* Versions must fit SQL's signed 64-bit integers, with room for the log indexes that are added to
 * this number. */
static const uint64_t above_max = 1ull << 62;

static void raised(struct request *request)
{
    const struct txn *txn = request->txn;
    for (uint32_t i = 0; i < txn->step_count; i++) {
        if (!txn->steps[i].is_applied) {
            /* Some partitions may have been raised. That is harmless, so report a plain failure. */
            request_fail(request, ERR_UNAVAILABLE,
                         request_tell_reach(request, txn->steps[i].group));
            return;
        }
    }
    Cairn__V1__RaiseResponse response = CAIRN__V1__RAISE_RESPONSE__INIT;
    request_answer(request, 0, 0, &response.base, NULL, 0);
}

static struct blob *make_command(const struct request *request, uint64_t above)
{
    uint8_t value[COMMAND_RAISE_BYTES];
    put_u64(value, above);
    struct command command = {
        .type = COMMAND_RAISE,
        .feature_level = (uint16_t)request->host->groups->topology->feature_level,
        .value = span_of(value, sizeof value),
    };
    return command_try_pack(&command, env_gate(request->host->env, MEM_REQUEST));
}

static int judge(struct request *request, uint64_t above, const char **text)
{
    *text = NULL;
    if (request_is_judged(request) && !request->origin->principal->user->is_admin) {
        *text = "only an administrator may raise key versions, as a restore does";
        return ERR_DENIED;
    }
    return above > above_max ? ERR_LIMIT : request_judge_writer(request);
}

static void raise_start(struct request *request, const struct frame *frame)
{
    Cairn__V1__RaiseRequest *message =
        message_unpack(&cairn__v1__raise_request__descriptor, &request->allocator, frame->message);
    const struct topology *topology = request->host->groups->topology;
    const char *text;
    int status = message ? judge(request, message->above, &text) : 0;
    if (status != 0) {
        request_fail(request, status, text);
        return;
    }
    if (!message || !txn_make(request, (uint32_t)topology->partition_count - 1)) {
        request_fail_unpack(request);
        return;
    }
    if (!request->origin->is_restorer) { /* a standby raises versions for its layers */
        request_audit(request, "restore", "versions_above=%llu",
                      (unsigned long long)message->above);
    }
    struct txn *txn = request->txn;
    txn->is_staged = true; /* limits the number of concurrent steps */
    txn->next = txn->expired = raised;
    for (uint32_t i = 0; i < txn->step_count; i++) {
        txn->steps[i].group = topology->partitions[i + 1].group;
        txn_step_begin(request, &txn->steps[i], make_command(request, message->above));
    }
    txn_go_on(request);
}

const struct request_verb verb_raise = {
    .start = raise_start,
    .look_again = txn_go_on,
    .answered = txn_answered,
    .lost = txn_lost,
    .expire = txn_expire,
    .drop = txn_drop,
};
