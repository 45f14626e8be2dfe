/* Many puts into a cluster, for the commands that fill it: gathered, sent together, and repeated while nodes are away. At any moment a key holds what it held or
 * what it is to hold, whatever stood there. */
#ifndef TOOLS_CTL_LOAD_H
#define TOOLS_CTL_LOAD_H

#include "base/bytes.h"
#include "tools/cli/ctl_batch.h"

struct load {
    struct ctl *ctl;
    struct batch batch;
    struct batch contents; /* of files with several names in it */
    bool has_names;        /* the batch */
    uint64_t numbers;      /* what those of contents are changed by, so that each run makes its own */
    uint64_t stored;       /* that the cluster has taken */
    /* The owner's to set: what stands under a key may be something else than what comes. */
    enum {
        LOAD_INTO_NOTHING, /* nothing is there */
        LOAD_AS_TYPE,      /* links become files, and names of files with several files of their own */
        LOAD_AS_WAS,       /* the same; nor does a mode or owner stay that what comes lacks */
    } over;
};

void load_begin(struct load *load, struct ctl *ctl);
/* Copies key and value. 0, or the exit code after a message. */
int load_put(struct load *load, const struct cairn_request *put);
/* The key becomes one of several names of a file.
 *
 *   number   the same for all of them, and of no other file
 *   mode     as stat(2) has it; only the type counts
 *   content  the put that makes the file, whose key is of no interest; NULL: a name before has brought it */
int load_name(struct load *load, struct span key, uint64_t number, uint32_t mode, const struct cairn_request *content);
/* Sends what is left. */
int load_flush(struct load *load);
void load_fini(struct load *load);

#endif
