/* Keeps the chunks of a handle's open contents from being freed; see content_hold.c. */
#ifndef CLIENT_CONTENT_HOLD_H
#define CLIENT_CONTENT_HOLD_H

#include <stdbool.h>
#include <stdint.h>

struct core;
struct core_content;

/* The core must have reserved one timer for the holds. */
void content_holds_init(struct core *core);
void content_holds_fini(struct core *core);

/* Holds whichever published chunks the content has, until content_release. Both may be repeated. */
void content_hold(struct core_content *content);
void content_release(struct core_content *content);

/* Returns whether a blocking call should step the core until content_holds_are_renewed, although it
 * needs nothing from the nodes. It says so at most once in a period. */
bool content_holds_take_turn(struct core *core, uint64_t now_us);
bool content_holds_are_renewed(const struct core *core, uint64_t now_us);

#endif
