/* Writes a session's values as large values, in chunks of a few hundred bytes. The workloads'
 * checkers then detect a reader that sees part of a value, or a mixture of two. */
#ifndef SIM_SESSION_CONTENT_H
#define SIM_SESSION_CONTENT_H

#include "sim/workloads/workload_module.h"

struct content_put;

/* Returns whether this run and this session's workload use large values. */
bool content_may_put(const struct session *session);
/* Like core_submit with a PUT. Half of the calls edit the existing value and keep its unchanged
 * chunks. */
void content_put(struct session *session, const struct cairn_request *request, cairn_done done);
/* Call the first before the clients are killed, and the second afterwards. */
void content_puts_close(struct workload *workload);
void content_puts_free(struct workload *workload);
/* Closes the content that only holds chunks, if there is one. */
void content_stop_lingering(struct workload *workload);

#endif
