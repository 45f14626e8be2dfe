/* The primary's verdict on the session of a mount (docs/internals/safety.md#write-guards).
 *
 * A mount that holds locks rewrites its session record (base/internal_key.h) every two seconds. A
 * rival ends the session by deleting the record on the condition of its version. The primary
 * refuses that delete until it has served for 12 seconds since it applied that version
 * (replica/service_clock.h), and while a heartbeat is waiting on this node. So an outage of the
 * cluster costs no mount its locks. An unconditional delete, as the owner sends it, is not judged.
 *
 * The refusal is ERR_CONDITION_FAILED with the version that the rival has named, and means "still
 * alive". It needs no log entry, and has the primary's time in DeleteResponse.time. Another version
 * means that the mount has sent a heartbeat since, and version 0 that the session had already
 * ended. The rival needs no permission on the key. A delete inside a transaction is not judged. */
#ifndef REQUEST_SESSION_JUDGE_H
#define REQUEST_SESSION_JUDGE_H

#include "request/request_private.h"

/* Call it before a write is proposed. If it returns true, operation->result is the refusal. */
bool session_judge_refuses(struct operation *operation, struct replica *replica);
/* Call it if the replica has not admitted a write, for example because its disk is full. If that
 * was a heartbeat, the silence of the sessions proves nothing. */
void session_judge_note_refused(const struct operation *operation, struct replica *replica);

#endif
