/* See ctl_memory.h. */
#include "tools/cli/ctl_memory.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/mem.h"
#include "base/panic.h"
#include "tools/cli/ctl.h"

static _Thread_local struct reporter {
    void (*report)(void *arg);
    void *arg;
} reporter;

void ctl_memory_init(void)
{
    json_set_alloc_funcs(mem_alloc, mem_free);
}

void ctl_memory_set_report(void (*report)(void *arg), void *arg)
{
    reporter = (struct reporter){ report, arg };
}

void ctl_memory_print_error(uint64_t line)
{
    ctl_fail(CAIRN_NO_MEMORY,
             "line %" PRIu64 ": out of memory: a record needs several times its size; raise the "
             "memory limit, or store a large value with `cairn put --file`",
             line);
}

void panic_out_of_memory(void)
{
    struct reporter taken = reporter;
    ctl_memory_set_report(NULL, NULL); /* the report may run out of memory too */
    if (taken.report) {
        taken.report(taken.arg);
    } else {
        ctl_fail(CAIRN_NO_MEMORY, "out of memory");
    }
    exit(cairn_error(CAIRN_NO_MEMORY)->exit_code);
}
