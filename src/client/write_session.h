/* The handle's session, by which the nodes recognize a duplicate write (store/session.h). Its state
 * is core->session.
 *
 * A write has a number from its first sending to its end. It carries the lowest number that is
 * still unanswered, and the nodes forget the results below that. They keep at most
 * LIMIT_SESSION_RESULTS, so further writes wait when this *window* is full.
 *
 * A few writes that stay unanswered, as those to a lost partition do, must not stop all others. So
 * a session whose window is blocked in that way is *retired*: its writes are resent under their old
 * id, and new writes get a new id. Numbers keep growing across sessions. The window counts as
 * blocked when it has been full for half a second, although at least an eighth of it is answered.
 */
#ifndef CLIENT_WRITE_SESSION_H
#define CLIENT_WRITE_SESSION_H

#include "client/core_private.h"

/* The caller reserves one timer. */
void session_init(struct session *session, uint64_t id_high, uint64_t id_low);
/* Retires the session. New writes get an id with this low half. */
void session_retire(struct core *core, uint64_t id_low);
/* Gives the write a number. Returns false if the window is full; core->window is woken later. */
bool session_begin_write(struct core *core, struct operation *operation);
/* Takes the write's number back. With `is_doubtful`, its outcome may still be asked for. */
void session_end_write(struct core *core, const struct operation *operation, bool is_doubtful);
/* Returns the `lowest` to send with the write. */
uint64_t session_lowest(const struct core *core, const struct operation *operation);
/* Call it for a staged transaction that was just submitted, which must be of its pieces'
 * session. */
void session_join(struct core *core, uint64_t call_id, uint64_t id_low);

#endif
