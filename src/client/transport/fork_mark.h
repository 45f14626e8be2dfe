/* Tells a forked child from the process that has set the mark, without a system call and without
 * global state. The mark is a page that the kernel clears in a child. Where it cannot do that, the
 * pid is compared instead. */
#ifndef CLIENT_FORK_MARK_H
#define CLIENT_FORK_MARK_H

#include <stdbool.h>
#include <sys/types.h>

struct fork_mark {
    bool *page; /* true in the process that has set the mark; NULL if there is no such page */
    pid_t pid;  /* of that process */
};

void fork_mark_init(struct fork_mark *mark);
void fork_mark_fini(struct fork_mark *mark);
/* Returns true once in each process that has inherited the mark. */
bool fork_mark_take(struct fork_mark *mark);

#endif
