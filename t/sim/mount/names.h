/* The state of the workload `names`, shared by its programs (names.c, names_files.c) and its
 * history (names_history.c). */
#ifndef SIM_MOUNT_NAMES_H
#define SIM_MOUNT_NAMES_H

#include "sim/mount/order.h"
#include "sim/mount/run.h"

enum {
    NAMES_EMPTY = 1, /* the value of an empty file, and of a subdirectory */
    NAMES_FIRST_VALUE = 2,
    NAMES_VALUES_MAX = 3000,
    NAMES_FIXED = 2, /* directories that stay where they are */
    NAMES_MOVING_MAX = 3,
    NAMES_FIRST_GID = 1000, /* directory i has the group NAMES_FIRST_GID + i */
    NAMES_UNKNOWN_MAX = 6,  /* per group; more would make the search too expensive */
};

enum group_kind {
    GROUP_SPOOL,    /* s0 to s2: complete files that are renamed into place, moved and removed */
    GROUP_FLAG,     /* f0: an empty file, created with O_EXCL */
    GROUP_SUBDIR,   /* m0: mkdir and rmdir */
    GROUP_SYMLINK,  /* l0: a symbolic link that is renamed into place, and removed */
    GROUP_REWRITE,  /* w0: a file that always exists, and is overwritten or truncated */
    GROUP_IMPLICIT, /* i0: a directory that exists while a plain client keeps the key i0/x */
    GROUP_KINDS,
    GROUP_TOP = GROUP_KINDS, /* /top/d0 to d3: the names of the directories that move */
};

/* Names that are checked together. */
struct group {
    struct directory *directory; /* NULL for GROUP_TOP */
    enum group_kind kind;
    uint8_t name_count; /* 0: the directory has no such group */
    struct order_op *ops;
    size_t op_count, op_capacity;
    uint32_t unknown_count;
    uint32_t changing; /* changes in progress or with an unknown outcome */
    uint64_t changed_us;
    uint32_t moving; /* the same for renames within the group */
    uint64_t moved_us;
    uint64_t truncated_us[RUN_MACHINES_MAX]; /* when a host's last truncate(2) ended */
    uint32_t truncating[RUN_MACHINES_MAX];   /* in progress or with an unknown outcome */
    uint64_t rewritten_us[RUN_MACHINES_MAX]; /* when a host's last `>` ends or ended */
};

struct directory {
    uint16_t number;
    bool has_clients; /* plain clients write here; else files are linked and edited in place */
    struct group groups[GROUP_KINDS];
};

struct names {
    struct run *run;
    struct directory directories[NAMES_FIXED + NAMES_MOVING_MAX];
    uint32_t moving_count;
    struct group top;
    struct group *contested; /* the only group that actors use; or NULL */
    bool is_nested;          /* a moving directory's files are in its subdirectory `in` */
    bool polls;              /* a process that is woken by a change asks for one name repeatedly */
    uint32_t fixed_percent, top_percent, edit_percent, link_percent;
    uint32_t kind_weights[GROUP_KINDS];
    uint16_t next_value;
    /* The host that may still be trying to store the value after a failed close, or NULL. */
    const struct machine *unstored_on[NAMES_VALUES_MAX + RUN_ACTORS_MAX];
    bool is_plain[NAMES_VALUES_MAX + RUN_ACTORS_MAX]; /* the value came from a plain put */
    uint32_t base_bytes;
};

/* One step of an actor: a name, and the way to it. */
struct visit {
    struct names *names;
    struct actor *actor;
    enum group_kind kind;
    uint8_t name;
    char base[RUN_PATH_BYTES];   /* the directory, with a slash; empty for the working directory */
    int top_name;                /* the name in /top that `base` goes through, or -1 */
    struct directory *directory; /* NULL until a walk through /top has reached one */
    uint64_t began_us;
    bool is_change, is_move;
};

/* --- names_history.c */

/* The path of a name of the visit's group, in a buffer of RUN_PATH_BYTES. */
const char *visit_path(const struct visit *visit, uint8_t name, char *out);
void visit_begin(struct visit *visit, bool is_change);
/* After a system call on a path: notes which directory the kernel reached. False if it reached
 * none; the result has then been judged. */
bool visit_arrive(struct visit *visit, int result);
/* Records that the visit did this, or may have done it if the result is an outage. */
void visit_record(struct visit *visit, int result, enum order_kind kind, uint8_t name,
                  uint8_t other, uint16_t value);
/* A visit that read: the name held `value` if the result is a success. */
void visit_record_read(struct visit *visit, int result, uint16_t value);
/* Whether the value is a plain put's, which has no file id, and a rename may have moved it since. */
bool visit_may_lose_track(const struct visit *visit, uint16_t value, uint64_t since_us);
/* Judges an error that says nothing about the names, such as ESTALE. */
void visit_refused(struct visit *visit, int result, const char *what);
void visit_end(struct visit *visit, int result);
struct group *visit_group(const struct visit *visit);
void names_judge(void *state, struct run *run);

/* --- names_files.c: file contents, and the programs that open files */

size_t names_size_of(const struct names *names, uint16_t value);
/* 0, after failing the run, if no file ever had these attributes or contents. */
uint16_t names_value_of_attr(struct visit *visit, const struct stat *attr);
uint16_t names_value_of_bytes(struct visit *visit, const uint8_t *bytes, int size);
/* Makes the contents of a new value, and returns the value. */
uint16_t names_make(struct names *names, uint8_t *out);

void visit_read(struct visit *visit);
/* Reads the file, keeps it open for a moment, and asks whether it still has a name. */
void visit_hold(struct visit *visit);
void visit_readlink(struct visit *visit);
void visit_edit(struct visit *visit);
void visit_replace(struct visit *visit);
void visit_overwrite(struct visit *visit);
/* Whether the visit overlaps a `>` of the same host. As on a disk, it may then see any part
 * of that change, or get mixed with it. */
bool visit_meets_rewrite(const struct visit *visit);

#endif
