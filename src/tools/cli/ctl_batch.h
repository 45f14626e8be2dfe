/* Requests that gather until they are sent together, for the commands on many keys. */
#ifndef TOOLS_CTL_BATCH_H
#define TOOLS_CTL_BATCH_H

#include "tools/cli/ctl.h"

/* Keys and values are copies. */
struct batch {
    struct cairn_request *requests;
    struct cairn_result *results;
    size_t count, bytes;
    size_t capacity;
    bool is_whole; /* never full: all is sent in one transaction */
};

void batch_init(struct batch *batch);
void batch_clear(struct batch *batch);
void batch_fini(struct batch *batch);
bool batch_is_full(const struct batch *batch);
void batch_add(struct batch *batch, enum cairn_verb verb, const void *key, size_t key_size,
               const void *value, size_t value_size);
/* Sends them. 0, or an exit code after a message about the first that failed. *done counts statuses
 * 0 (deletes: that existed). */
int batch_send(struct ctl *ctl, struct batch *batch, uint64_t *done);
/* Whether these can be the writes of one transaction: else an exit code, after a message that names the key which comes twice. */
int batch_check_once(const struct cairn_request *writes, size_t count);
/* The same in one transaction: all or nothing. */
int batch_send_whole(struct ctl *ctl, const struct batch *batch, uint64_t *done);
/* Deletes the keys that begin so; digits: only those that end there but for a number of so many, 0: all. Adds to *count.
 * Returns an exit code. */
int batch_delete_prefix(struct ctl *ctl, const char *prefix, size_t digits, uint64_t *count);
/* To be freed; there is a byte of room behind. */
void *batch_copy(const void *data, size_t size);

#endif
