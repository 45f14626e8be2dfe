/* See xattr_guard.h. */
#include "request/files/xattr_guard.h"

#include "base/batch.h"
#include "base/check.h"
#include "base/internal_key.h"

/* An unreadable record is reported when the write is applied. */
static bool detaches_list(void *store, const struct batch_item *item)
{
    struct record record;
    struct err err;
    if (!batch_may_detach_xattrs(item) || store_get(store, item->key, &record, &err) != 0) {
        return false;
    }
    struct internal_id list = internal_xattrs_of(&record.attributes);
    bool is_kept =
        item->kind == BATCH_PUT && internal_id_equal(list, internal_xattrs_of(&item->attributes));
    return list.kind != INTERNAL_NONE && !is_kept;
}

static bool is_refused(struct store_replica *store, const struct command *command)
{
    if (command->type == COMMAND_TXN) {
        return store_txn_find_item(store, command, detaches_list, store);
    }
    struct batch_item item = { .kind = BATCH_DELETE,
                               .condition = command->condition,
                               .key = command->key };
    return command->type == COMMAND_DELETE && detaches_list(store, &item);
}

struct blob *xattr_guard_check(const struct request *request, struct replica *replica,
                               struct blob *packed)
{
    struct command command;
    struct err err;
    int status = command_unpack_blob(packed, &command, &err);
    CHECK(status == 0);
    if (command.number == 0 || !is_refused(replica_store(replica), &command)) {
        return NULL;
    }
    struct command refusal = { .type = COMMAND_ABORT,
                               .feature_level = command.feature_level,
                               .session = command.session,
                               .number = command.number,
                               .lowest = command.lowest,
                               .client_time = command.client_time };
    return command_try_pack(&refusal, env_gate(request->host->env, MEM_REQUEST));
}
