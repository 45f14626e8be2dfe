/* A batch collects requests so that they can be sent together. It is used by the commands that work
 * on many keys, such as mput, mget and del.
 *
 * After batch_init, a command calls batch_add until batch_is_full, then batch_send and batch_clear.
 * batch_fini frees the batch. The results stay in the batch until it is cleared. batch_send is not
 * atomic: when one request fails, others may have been applied. If memory runs out, the functions
 * print an error and exit the process. */
#ifndef TOOLS_CTL_BATCH_H
#define TOOLS_CTL_BATCH_H

#include "tools/cli/ctl.h"

/* The batch owns copies of the keys and values. */
struct batch {
    struct cairn_request *requests;
    struct cairn_result *results;
    size_t count, bytes;
    size_t capacity;
    bool is_whole; /* sent as one transaction, so it is never full */
};

void batch_init(struct batch *batch);
void batch_clear(struct batch *batch);
void batch_fini(struct batch *batch);
bool batch_is_full(const struct batch *batch);
void batch_add(struct batch *batch, enum cairn_verb verb, const void *key, size_t key_size,
               const void *value, size_t value_size);
/* Sends the requests. Adds the number that succeeded to *done; a delete counts only if the key
 * existed. Returns 0, or prints the first failure and returns its exit code. */
int batch_send(struct ctl *ctl, struct batch *batch, uint64_t *done);
/* Among the first `count` requests, moves those to the front whose key occurs again, and returns
 * their number. Finish them first, because retries can reorder requests that are sent together. */
size_t batch_move_replaced_first(struct batch *batch, size_t count);
/* Like batch_send, but a repeated key ends with its last value. It reorders the batch. */
int batch_send_puts(struct ctl *ctl, struct batch *batch, uint64_t *done);
/* Checks that no key is written twice, which a transaction forbids. Returns 0, or prints an error
 * that names the key and returns an exit code. */
int batch_check_once(const struct cairn_request *writes, size_t count);
/* Like batch_send, but applies all requests or none, in one transaction. */
int batch_send_whole(struct ctl *ctl, const struct batch *batch, uint64_t *done);
/* Deletes the keys that begin with `prefix`. If `digits` is not 0, deletes only keys that consist
 * of the prefix and exactly that many digits. Adds the number deleted to *count. Returns an exit
 * code. */
int batch_delete_prefix(struct ctl *ctl, const char *prefix, size_t digits, uint64_t *count);
/* Returns a copy with one spare byte at the end. The caller frees it. */
void *batch_copy(const void *data, size_t size);

#endif
