/* Proposes the removal of expired keys. A key is removed by a log entry, like any other change, and
 * each primary proposes these entries for its own partitions. store/store.h describes which
 * requests wait for the removal.
 *
 * node/node.c calls requests_expire when the store has keys that are due. Nothing waits for a
 * proposal and no failure is reported: keys that are still due are proposed again later. Each
 * proposal frees itself in its callback. */
#include "request/request_private.h"

static void expired(struct replica_write *write, int status, const struct store_result *result)
{
    /* The result does not matter: keys that are still due are proposed again. */
    (void)status;
    (void)result;
    mem_free(write);
}

static void propose(struct requests *requests, struct replica *replica, struct span keys)
{
    const struct request_host *host = &requests->host;
    struct command command = {
        .type = COMMAND_EXPIRE,
        .feature_level = (uint16_t)host->groups->topology->feature_level,
        .value = keys,
    };
    struct replica_write *write = mem_try_zalloc(env_gate(host->env, MEM_REQUEST), sizeof *write);
    struct blob *packed =
        write ? command_try_pack(&command, env_gate(host->env, MEM_REQUEST)) : NULL;
    if (!packed) {
        mem_free(write);
        return;
    }
    write->payload = packed;
    write->done = expired;
    replica_write(replica, write);
}

void requests_expire(struct requests *requests, uint64_t now_us)
{
    const struct groups *groups = requests->host.groups;
    struct buf keys = { 0 };
    for (uint32_t i = 1; i < groups->count; i++) {
        struct replica *replica = groups->replicas[i];
        if (replica && replica_is_primary(replica) && request_has_majority(&requests->host, i) &&
            store_take_due(replica_store(replica), now_us, &keys)) {
            propose(requests, replica, buf_span(&keys));
            buf_clear(&keys);
        }
    }
    buf_fini(&keys);
}
