#include "op_request.h"

#include "fuse/op/clock.h"
#include "name_cache.h"

static void cancel_request(struct op *op)
{
    cairn_cancel(op->mount->cairn, op->request_id);
}

static void op_answered(void *arg, struct cairn_result *result)
{
    struct op *op = arg;
    op_end_wait(op);
    if (result->status == 0) {
        op_note_answer(op->mount);
        mount_note_time(op->mount, op->is_dated ? result->meta.time_us : 0);
    }
    op->answer(op, result);
}

void op_request(struct op *op, const struct cairn_request *request, op_answer answer)
{
    op_request_for(op, NULL, request, answer);
}

void op_request_for(struct op *op, void *state, const struct cairn_request *request,
                    op_answer answer)
{
    struct cairn_request copy = *request;
    struct claim claim;
    if (request->verb == CAIRN_PUT || request->verb == CAIRN_DELETE ||
        request->verb == CAIRN_SETATTR) {
        copy.claim = claim_make(&claim, op->mount, op->uid, op_label(op));
    }
    copy.timeout_ms = op_left_ms(op);
    op_wait(op, NULL, OP_UNTIL_KILLED, cancel_request, state);
    op->answer = answer;
    op->is_dated = request->verb == CAIRN_PUT && !(request->attributes.mask & CAIRN_ATTR_MTIME);
    write_guard_use(op->mount->cairn, &op->guard);
    int status = cache_submit(op->mount->cache, &copy, op_answered, op, &op->request_id);
    write_guard_use(op->mount->cairn, NULL);
    if (status != 0) {
        op_answered(op, &(struct cairn_result){ .status = status });
    }
}

static void op_transacted(void *arg, struct cairn_outcome *outcome)
{
    struct op *op = arg;
    op_end_wait(op);
    if (outcome->status == 0) {
        op_note_answer(op->mount);
    }
    op->outcome(op, outcome);
}

void op_transact(struct op *op, const struct cairn_transaction *transaction, op_outcome outcome)
{
    struct cairn_transaction copy = *transaction;
    struct claim claim;
    copy.claim = claim_make(&claim, op->mount, op->uid, op_label(op));
    copy.timeout_ms = op_left_ms(op);
    op_wait(op, NULL, OP_UNTIL_KILLED, NULL, NULL);
    op->outcome = outcome;
    write_guard_use(op->mount->cairn, &op->guard);
    int status = cache_submit_transaction(op->mount->cache, &copy, op_transacted, op);
    write_guard_use(op->mount->cairn, NULL);
    if (status != 0) {
        op_transacted(op, &(struct cairn_outcome){ .status = status });
    }
}

static void cancel_seek(struct op *op)
{
    dir_cancel(op->awaited);
}

void op_seek(struct op *op, struct dir *dir, uint64_t offset, op_step step)
{
    op_wait(op, step, op->has_limit ? OP_UNTIL_DEADLINE : OP_UNTIL_KILLED, cancel_seek, dir);
    dir_seek(dir, offset, op_wake, op);
}
