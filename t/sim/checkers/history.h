/* Checks that a history of transactions on append-only lists is strictly serializable, as Elle does
 * (Kingsbury and Alvaro, 2020). Each operation appends its own number, so any read of a list
 * reveals the order of its writers. The history is valid if these edges from A to B form no cycle:
 *
 *   ww    A precedes B in a list
 *   wr    B read A's element
 *   rw    A read the list without B's element
 *   time  A returned before B was called */
#ifndef SIM_HISTORY_H
#define SIM_HISTORY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { HISTORY_KEYS = 16, HISTORY_LIST_MAX = 80 };

enum history_state {
    HISTORY_OPEN,    /* no response, or an unknown outcome */
    HISTORY_DONE,
    HISTORY_NOTHING, /* certainly not applied */
};

struct history_operation {
    uint64_t asked, answered; /* positions in real-time order; answered 0: open */
    enum history_state state;
    uint32_t key_count;
    struct {
        uint32_t list;
        uint32_t seen; /* elements read; UINT32_MAX: not read */
        bool is_write;
    } keys[HISTORY_KEYS];
};

struct history_list {
    uint64_t elements[HISTORY_LIST_MAX];
    uint32_t count;
};

/* Initialize with zeroes. */
struct history {
    struct history_operation *operations;
    uint64_t count, capacity;
    struct history_list *lists;
    uint32_t list_count;
};

void history_fini(struct history *history);
/* Adds a copy of the operation and returns its number. The caller updates its state later. */
uint64_t history_add(struct history *history, const struct history_operation *operation);
uint32_t history_add_list(struct history *history);
/* Records a read of a list. Returns false if it contradicts an earlier read, and sets *at to the
 * first element that differs. */
bool history_see(struct history *history, uint32_t list, const uint64_t *elements, uint32_t count, uint32_t *at);
/* Checks the history. The final state of every list must have been read. Returns false on a
 * violation, and describes it in `text`. */
bool history_judge(const struct history *history, char *text, size_t size);

#endif
