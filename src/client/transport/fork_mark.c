/* See fork_mark.h. */
#include "client/transport/fork_mark.h"

#include <sys/mman.h>
#include <unistd.h>

void fork_mark_init(struct fork_mark *mark)
{
    bool *page =
        mmap(NULL, sizeof *page, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    *mark = (struct fork_mark){ .page = page != MAP_FAILED ? page : NULL, .pid = getpid() };
    if (mark->page && madvise(page, sizeof *page, MADV_WIPEONFORK) == 0) {
        *page = true;
    } else {
        fork_mark_fini(mark);
    }
}

void fork_mark_fini(struct fork_mark *mark)
{
    if (mark->page) {
        munmap(mark->page, sizeof *mark->page);
        mark->page = NULL;
    }
}

bool fork_mark_take(struct fork_mark *mark)
{
    if (mark->page ? *mark->page : mark->pid == getpid()) {
        return false;
    }
    mark->pid = getpid();
    if (mark->page) {
        *mark->page = true;
    }
    return true;
}
