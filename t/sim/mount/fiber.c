/* See fiber.h. */
#include "sim/mount/fiber.h"

#include "base/check.h"
#include "base/mem.h"

enum { STACK_BYTES = 256 << 10 };

/* makecontext passes no pointers. */
static struct fiber *resumed;

static void fiber_enter(void)
{
    struct fiber *fiber = resumed;
    fiber->main(fiber);
    fiber->is_done = true;
}

static void fiber_resume(struct schedule_event *event)
{
    struct fiber *fiber = container_of(event, struct fiber, resume);
    CHECK(!fiber->is_done);
    resumed = fiber;
    CHECK(swapcontext(&fiber->scheduler, &fiber->own) == 0);
}

void fiber_start(struct fiber *fiber, struct schedule *schedule, void (*main)(struct fiber *fiber))
{
    CHECK(!fiber->stack || fiber->is_done);
    fiber->schedule = schedule;
    fiber->main = main;
    fiber->is_done = false;
    fiber->resume.run = fiber_resume;
    fiber->stack = fiber->stack ? fiber->stack : mem_alloc(STACK_BYTES);
    CHECK(getcontext(&fiber->own) == 0);
    fiber->own.uc_stack = (stack_t){ .ss_sp = fiber->stack, .ss_size = STACK_BYTES };
    fiber->own.uc_link = &fiber->scheduler;
    makecontext(&fiber->own, fiber_enter, 0);
    fiber_wake(fiber, 0);
}

struct fiber *fiber_current(void)
{
    return resumed;
}

void fiber_wait(struct fiber *fiber)
{
    CHECK(fiber == resumed);
    CHECK(swapcontext(&fiber->own, &fiber->scheduler) == 0);
}

void fiber_sleep(struct fiber *fiber, uint64_t for_us)
{
    fiber_wake(fiber, for_us);
    fiber_wait(fiber);
}

void fiber_wait_in(struct fiber *fiber, struct list *queue)
{
    list_append(queue, &fiber->in_queue);
    fiber_wait(fiber);
}

void fiber_wake(struct fiber *fiber, uint64_t delay_us)
{
    if (!fiber->is_done) {
        schedule_add(fiber->schedule, &fiber->resume, fiber->schedule->now_us + delay_us);
    }
}

void fiber_wake_all(struct list *queue)
{
    struct list *link;
    while ((link = list_take_first(queue)) != NULL) {
        fiber_wake(container_of(link, struct fiber, in_queue), 1);
    }
}
