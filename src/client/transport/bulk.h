/* What link.c tells and asks bulk.c. The calls for the rest of the core are in core_private.h. */
#ifndef CLIENT_BULK_H
#define CLIENT_BULK_H

#include "client/core_private.h"

enum {
    /* A bulk link that owes no answer for this long is closed. */
    BULK_IDLE_US = 15 * 1000 * 1000,
    /* On a congested network, a link has this many times as long to connect or to answer. */
    BULK_PATIENCE_FACTOR = 4,
};

/* Bytes have arrived, and are about to be parsed. */
void bulk_note_received(struct core *core, struct link *link);
/* Notes the progress of a READY link that owes answers. Call it every CORE_PULSE_US. */
void bulk_measure(struct core *core, struct link *link);
/* A flight of a link that carries bulk data was answered with success. */
void bulk_note_answer(struct core *core, const struct flight *flight);
/* Returns whether an ordinary link should be closed, because a large answer is holding it up. If
 * so, its reads have been marked, and go over the bulk link when they are repeated. */
bool bulk_divert(struct core *core, struct link *link);
/* A link has failed to connect. `is_full`: the node admits no more connections of this user. */
void bulk_note_failure(struct core *core, struct link *link, bool is_full);
/* A bulk link is being closed because it is idle. */
void bulk_note_idle(struct core *core);

/* link.c: returns a new bulk link for this ordinary one, or NULL if out of memory. */
struct link *link_add_bulk(struct core *core, struct link *ordinary);
/* link.c: asks a READY link for a sign of life. */
void link_ask_pulse(struct core *core, struct link *link);

#endif
