/* The `cairn run` processes that have registered with this mount (fsformat/run_ioctl.h), and the
 * label of a caller. */
#ifndef FUSE_RUNS_H
#define FUSE_RUNS_H

#include "claim.h"

/* Each run takes a file descriptor. */
enum { RUNS_MAX = 256, RUNS_PER_USER_MAX = 64 };

/* Zeroed, it has no runs and no label. */
struct runs {
    struct run *first;
    struct ledger *ledger; /* or NULL */
    struct label others; /* of callers outside any run: -o label= */
    char host[AUTHOR_HOST_BYTES_MAX + 1];
    uint64_t swept_us; /* when ended runs were removed last; monotonic */
};

/* Registers the process of the calling thread, which says that its id is `own_pid`. Returns 0, ESRCH
 * or EUSERS. */
int runs_register(struct runs *runs, pid_t thread, uid_t uid, pid_t own_pid,
                  const struct label *label);
/* The label of the nearest run among the thread's process and its ancestors, or else `others`. The
 * thread must be waiting for a reply. It reads /proc only while there are runs. */
const struct label *runs_label(struct runs *runs, pid_t thread);

/* A crash has failed a call of this thread, or has stopped the mount. The thread's run, or every
 * run, may then lack changes, also after the losses are accepted. */
void runs_note_loss(struct runs *runs, pid_t thread);
void runs_note_stop(struct runs *runs);
bool runs_have_loss(struct runs *runs, pid_t thread);

/* Takes over the ledger's runs, and records all later ones there. */
void runs_restore(struct runs *runs, struct ledger *ledger);
/* Forgets the runs that have ended. */
void runs_sweep(struct runs *runs);

#endif
