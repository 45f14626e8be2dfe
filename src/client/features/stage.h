/* A transaction's items on their way before it: more than a frame holds, or than the caller wants to keep in memory.
 *
 *   stage_new → { stage_add | stage_status }* → stage_end → stage_name → a question CORE_TXN that names it → stage_free
 *
 * Items are sorted by partition as they come, and leave in pieces (the verb stage); the nodes keep them, without locks, until the
 * transaction uses them, or for a minute. So the caller's memory holds some MiB, whatever comes. */
#ifndef CLIENT_STAGE_H
#define CLIENT_STAGE_H

#include "base/batch.h"
#include "client/core.h"

struct stage;

/* `moved` is called from core_step whenever there may be news: as its last act, so it may free the stage. ERR_NO_MEMORY. */
int stage_new(struct core *core, void (*moved)(void *arg), void *arg, struct stage **out);
/* Forgets what is on its way. NULL allowed. */
void stage_free(struct stage *stage);

/* 0: items may be added; CORE_LOAD_WAITS: not now, `moved` says when to look again; else why it has failed for good. */
int stage_status(const struct stage *stage);
/* Copies the item. Only after stage_status was 0. No key may be written twice. 1: a piece wants to be sent by core_step; 0; ERR_LIMIT, ERR_NO_MEMORY. */
int stage_add(struct stage *stage, const struct batch_item *item);
/* Sends what is left. 0: the nodes have everything; CORE_LOAD_WAITS: `moved` says when to call this again; ERR_ABORTED: it took so long that they may have
 * forgotten the first pieces; else why it has failed. */
int stage_end(struct stage *stage);

/* Appends what a CORE_TXN that uses it has as its value. False: there is no memory. */
bool stage_name(const struct stage *stage, struct buf *out);
/* The group that will decide. Something was added. */
uint32_t stage_home(const struct stage *stage);
/* What was added as which number, counted from 0, from what the answer tells of a failed item: group and place in it. */
size_t stage_item(const struct stage *stage, uint64_t reported);

#endif
