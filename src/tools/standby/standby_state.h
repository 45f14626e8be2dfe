/* The restorer's view of a standby cluster: its mark and its role (cluster/standby.h).
 *
 * The mark is authoritative, and the role follows it. So after a crash, standby_read_checked
 * and standby_announce are all that is needed. The functions block. They return 0, or an
 * error with its text in standby->err, and are safe to repeat.
 *
 * `cairnd recover` can lose any key, chunks and the mark included. It gives a readable standby the
 * role *loading*. The mark also records the last recovery that it accounts for, so the restorer
 * notices one that has left the role unchanged, as those before 0.4.0 did.
 *
 * If that number differs from the topology's, or the mark is gone, the restorer writes a mark that
 * is loading, with a turn above both the old mark's and the topology's. The next layer is then
 * compared with all keys, and a chunk that cannot be read counts as a difference. A standby that
 * has lost its mark no longer knows its source. It takes the directory's only series, and needs
 * `--promote --at` if there are several. */
#ifndef TOOLS_STANDBY_STATE_H
#define TOOLS_STANDBY_STATE_H

#include "base/err.h"
#include "client/restorer.h"
#include "tools/cli/ctl.h"
#include "tools/restore/ctl_restore_users.h"

struct standby {
    struct ctl *ctl;
    struct cairn *cairn;
    const char *directory;
    uint64_t keys_max;    /* a layer with more changed keys is loaded in parts */
    uint32_t lag_limit_s; /* for the mark; 0 leaves it unchanged */
    bool is_hurried;      /* reaching the newest backup matters more than staying readable */
    uint64_t chosen_id;   /* if not 0, only this layer may be applied */
    uint64_t recovery;    /* the cluster's last one (cluster/standby.h); 0: none */
    struct standby_mark mark;
    uint64_t mark_version;   /* 0: there is no mark */
    uint64_t announced_turn; /* all nodes that answer are known to have this turn's role */
    uint64_t changes;        /* counts from a random number; identifies this process's writes */
    bool has_leftovers;      /* uploads may remain that nobody will move */
    bool has_checked_users;  /* they were compared with those of some layer */
    struct restore_users users;
    struct err damage;       /* the layer that keeps the standby from being newer; code 0: none */
    struct err err;
};

/* Opens the handle, and reads the options. Returns 0 or an exit code. */
int standby_init(struct standby *standby, struct ctl *ctl);
/* Unless `status` is 0, copies the handle's last error to standby->err. Returns `status`. */
int standby_note(struct standby *standby, int status);
/* Whether another attempt may succeed without a user's action on the command or the cluster. */
bool standby_may_retry(int status);

/* Reads the mark. Its absence is no error. */
int standby_read(struct standby *standby);
/* Reads the mark too. If `cairnd recover` has run since it was written, or has lost it, this writes
 * one that says "loading", so that the next layer is compared with all keys. */
int standby_read_checked(struct standby *standby);
/* Asks for a role (or for none, with NULL), and waits until all nodes that answer know the
 * result. */
int standby_change_role(struct standby *standby, const struct restorer_role *wanted,
                        struct restorer_role *out);
/* Gives the cluster the role that the mark calls for. */
int standby_announce(struct standby *standby);

/* For a cluster without a mark. Returns ERR_EXISTS if it has keys, and ERR_ABORTED if another
 * process has just made it a standby. */
int standby_check_empty(struct standby *standby);
/* Makes such a cluster a standby of the cluster with this id. Returns ERR_EXISTS if the id is its
 * own. */
int standby_create(struct standby *standby, const uint8_t source_id[16]);
/* Makes all later versions greater than `above` and than the time in µs (see ctl_restore.c), and
 * sets *out to the greater of the two. */
int standby_raise(struct standby *standby, uint64_t above, uint64_t *out);

/* These call the functions of ctl_restore_users.h, and keep standby->cairn current. `saved` is a
 * layer's list of users. */
int standby_resume_users(struct standby *standby);
int standby_prepare_users(struct standby *standby, struct span saved);
int standby_follow_users(struct standby *standby, struct span saved);

/* Returns a copy of the mark for the caller to edit and write. */
struct standby_mark standby_next_mark(struct standby *standby);
/* Returns the put that replaces the mark by `next`, if it is unchanged. It borrows from `room`. */
struct cairn_request standby_make_put(const struct standby *standby,
                                      const struct standby_mark *next,
                                      uint8_t room[STANDBY_MARK_BYTES]);
/* Replaces only the mark. Returns ERR_ABORTED if another process has changed it. */
int standby_write(struct standby *standby, const struct standby_mark *next);
/* Call this with the status of a write that has replaced the mark by `next`. It updates the view,
 * or returns an error as standby_write does. */
int standby_conclude(struct standby *standby, const struct standby_mark *next, int status);

#endif
