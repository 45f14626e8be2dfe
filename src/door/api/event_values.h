/* The values that the gateway's watches send, as far as they are too large for a watch's own pages.
 * Each is read once and shared by all watches that send it, and together they have a fixed budget.
 *
 *   queued → loading → loaded → idle → freed
 *      └────────┴──→ failed: the event is sent without its value
 *
 * A watch takes a *hold* on the value of its next event, and releases it once the event is written.
 * A value is queued while the budget has no room for it, which slows its watches down. An idle
 * value stays for a moment, for watches that are slightly behind.
 *
 * Clients that do not read would hold the whole budget for minutes. So if another value needs the
 * room, one that no watch has sent for 3 seconds is *evicted*. Its watches load it again when their
 * clients read on. Very many or very slow clients can still fill the budget, so a value fails if it
 * has been queued or loading for 10 seconds. After such a wait for room, values that do not fit fail
 * at once, until there is room again.
 *
 * A value is loaded by a watch of its key, which also gets a value that has just been replaced. That
 * watch runs as the user of one hold. The other users may see the value too, because their own
 * watches have reported its key and version. */
#ifndef DOOR_EVENT_VALUES_H
#define DOOR_EVENT_VALUES_H

#include "base/bytes.h"
#include "client/cairn.h"
#include "env/env.h"

struct door;
struct event_value;
struct event_values;

struct event_hold {
    struct list link;          /* in the value's holds */
    struct event_value *value; /* NULL: nothing is held, or the value has failed */
    struct cairn *cairn;       /* the user's handle, which must outlive the hold */
    struct env_task settled;   /* the owner sets `run`; the value is loaded, or has failed */
    bool is_evicted;           /* the owner must take the value again before it peeks */
};

struct event_values *event_values_new(struct door *door);
/* All holds must have been released. */
void event_values_free(struct event_values *values);
/* Call it once a second. */
void event_values_tick(struct event_values *values);

/* Holds the value of a change that lacks it. `is_current` says that the change shows the key's state
 * at that moment and not a write: it is CAIRN_CHANGE_PRESENT, or the key is a hard link. */
void event_hold_take(struct event_hold *hold, struct event_values *values, struct cairn *cairn,
                     const struct cairn_change *change, bool is_current);
bool event_hold_is_waiting(const struct event_hold *hold);
/* Once the hold no longer waits: returns the value, whose `data` is NULL if it has failed. Sets
 * *is_text to whether it is UTF-8. The bytes are borrowed until the event loop runs again. */
struct span event_hold_peek(const struct event_hold *hold, bool *is_text);
/* Does nothing if nothing is held. */
void event_hold_release(struct event_hold *hold);

#endif
