/* Coroutines on virtual time, so that simulated programs and system calls can be blocking code.
 * A fiber runs only inside its own event of the schedule, until it waits. */
#ifndef SIM_MOUNT_FIBER_H
#define SIM_MOUNT_FIBER_H

#include <ucontext.h>

#include "base/list.h"
#include "sim/env/schedule.h"

struct fiber {
    struct schedule *schedule;
    struct schedule_event resume;
    struct list in_queue; /* while in fiber_wait_in */
    void (*main)(struct fiber *fiber);
    ucontext_t own, scheduler;
    void *stack;
    bool is_done;
};

/* Runs `main` soon. The fiber must be zeroed or done. */
void fiber_start(struct fiber *fiber, struct schedule *schedule, void (*main)(struct fiber *fiber));

/* The fiber that is running. */
struct fiber *fiber_current(void);

/* Called by the fiber itself. fiber_wake ends a sleep early. */
void fiber_wait(struct fiber *fiber);
void fiber_sleep(struct fiber *fiber, uint64_t for_us);
void fiber_wait_in(struct fiber *fiber, struct list *queue);

void fiber_wake(struct fiber *fiber, uint64_t delay_us);
void fiber_wake_all(struct list *queue);

#endif
