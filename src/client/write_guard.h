/* Write guards let a caller hold back, refuse or date its writes after it has submitted them. The
 * mount uses them so that a former holder of a lock cannot write. Not part of the public interface;
 * docs/internals/safety.md#write-guards has the protocol and what it assumes of clocks.
 *
 * The library asks a write's guard before every send and resend. For a transaction that is the
 * request that commits it, and for a large value the put that publishes it. Reads, chunks and
 * staged pieces are sent without asking. A write that waits for its guard still ends at its
 * timeout.
 *
 * The guard answers go, wait, refuse, or give up, which ends the call as its timeout would. With go
 * it can give a deadline. The request carries the deadline in Session.not_after_us, and a forwarded
 * step of a transaction in StepRequest.not_after_us.
 *
 * A guarded write that times out or is cancelled while an attempt may still be applied leaves a
 * *doubt*. The library inquires about it in the background, and the mount releases no lock
 * meanwhile. Without an answer, as from a lost partition, the doubt ends after 12 seconds, when the
 * write's deadline has passed. */
#ifndef CLIENT_WRITE_GUARD_H
#define CLIENT_WRITE_GUARD_H

#include "client/cairn.h"

/* The status of a write that its guard refused, and that was not and will never be applied. If an
 * earlier attempt may have been applied, the library first asks the nodes. The write then ends with
 * its real result, with this status, or with CAIRN_UNKNOWN_OUTCOME. */
enum { WRITE_GUARD_REFUSED = -65 };

enum write_verdict {
    WRITE_GO,
    WRITE_WAIT, /* until write_guard_review */
    WRITE_REFUSE,
    /* The call ends as if its timeout had passed. After write_guard_review it does so at any stage,
     * except for a content whose chunks are still being sent. */
    WRITE_GIVE_UP,
};

/* Embedded by the caller. It must live until the callbacks of all its writes have been called. */
struct write_guard {
    /* Called from cairn_step, any number of times. It must not call the library.
     *
     * With WRITE_GO it may set *deadline_us, which is 0 (none) on entry, to a time of the nodes, as
     * in cairn_meta.time_us. The primary refuses the write after that time, and the guard is asked
     * again. */
    enum write_verdict (*ask)(struct write_guard *guard, uint64_t *deadline_us);
};

/* Gives this guard (NULL: none) to the writes that are submitted from now on, until the next call.
 * cairn_submit, cairn_submit_many, cairn_submit_link, cairn_submit_transaction and
 * cairn_content_submit take it. The library's own writes do not. */
void write_guard_use(struct cairn *cairn, struct write_guard *guard);

/* Makes the next step ask all guards again. Call it when an answer may have changed. */
void write_guard_review(struct cairn *cairn);

/* Returns how many guarded writes have ended in doubt so far: by a timeout or a cancellation, while
 * an attempt might still be applied. */
uint64_t write_guard_doubts(const struct cairn *cairn);
/* Returns whether none of the first `count` of them can be applied any more. The library asks the
 * nodes to bar each one. No callback reports the end. */
bool write_guard_is_settled(const struct cairn *cairn, uint64_t count);

#endif
