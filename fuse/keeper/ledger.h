/* The ledger: records in memory that outlives a worker. ledger.c has the invariants.
 *
 * A record has a kind, a key and a body, whose layout belongs to the module that writes it. Only the
 * event loop uses the ledger. */
#ifndef FUSE_LEDGER_H
#define FUSE_LEDGER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "fuse/sys/process.h"

enum ledger_kind {
    LEDGER_FREE,
    LEDGER_REQUEST,  /* keeper/requests.c */
    LEDGER_INODE,    /* inode/inode_record.c */
    LEDGER_KNODE,    /* inode/knode_record.c */
    LEDGER_TENURE,   /* op/fence.c */
    LEDGER_RUN,      /* op/runs.c */
    LEDGER_DAMAGE,   /* file/damage.c */
    LEDGER_LOSS,     /* file/writeback.c */
    LEDGER_UNSTORED, /* file/unstored.c */
    LEDGER_UNLINK,   /* file/unstored.c */
    LEDGER_HANDLE,   /* recovery/handles.c */
    LEDGER_LISTING,  /* recovery/listings.c */
    LEDGER_LOST,     /* recovery/stop.c */
    LEDGER_CLUSTER,  /* mount.c */
    LEDGER_TOKEN,    /* notify/notify_token.c */
    LEDGER_KINDS
};

enum {
    LEDGER_BODY_BYTES_MAX = 2000,
    LEDGER_INBOX_BYTES = 424,
    LEDGER_WORKER_SHIFT = 48, /* a worker's numbers have its own number above this bit */
    LEDGER_EVENT_CHILDREN = 16,
};

/* What concerns the whole mount. Each member stands alone, and is changed in place. */
struct ledger_totals {
    uint64_t recoveries;    /* and so the number of the present worker */
    uint64_t started_us;    /* wall clock */
    uint64_t dropped_count; /* as in struct data_pool */
    uint64_t lost_files;    /* whose changes crashes have taken */
    uint64_t lost_us;       /* monotonic: when that number last grew */
    uint64_t unsaved_files; /* that waited for the rescue directory at the last report */
    uint64_t report_id;     /* 0 before the first report */
    uint64_t reported_us;   /* monotonic: when that was sent */
    /* The child that raises inotify events, for each of the last workers; 0: it has none. The child
     * writes its own pid before its first call, so that no crash can come between the two. */
    _Atomic pid_t event_children[LEDGER_EVENT_CHILDREN];
    /* recovery/stop.c */
    uint64_t stops;
    uint64_t accepted_crashes; /* `recoveries` at the last acceptance */
    bool is_stopped;
    char first_hit[PROCESS_TEXT_BYTES]; /* the program that has caused the last stop */
};

struct ledger;

/* `memory` is zeroed, or as a dead worker has left it. It is touched only as the ledger grows. */
struct ledger *ledger_open(void *memory, size_t size);
void ledger_close(struct ledger *ledger);
/* Why records may be missing from that memory, or NULL. */
const char *ledger_flaw(const struct ledger *ledger);
size_t ledger_used_bytes(const struct ledger *ledger);
struct ledger_totals *ledger_totals(struct ledger *ledger);
/* The start of this worker's range of node ids and handles. */
uint64_t ledger_first_number(const struct ledger *ledger);
/* This worker's member of event_children. NULL without a ledger. */
_Atomic pid_t *ledger_event_child(struct ledger *ledger);
/* A key that no worker has drawn before. Without a ledger, it is 0. */
uint64_t ledger_draw_key(struct ledger *ledger);

/* Adds or replaces a record. Both do nothing if `ledger` is NULL. */
void ledger_put(struct ledger *ledger, enum ledger_kind kind, uint64_t key, const void *body,
                size_t size);
void ledger_drop(struct ledger *ledger, enum ledger_kind kind, uint64_t key);
/* The body, which is valid until the record is replaced or dropped; or NULL. Only that of a request
 * may be changed in place. */
void *ledger_find(const struct ledger *ledger, enum ledger_kind kind, uint64_t key);
size_t ledger_count(const struct ledger *ledger, enum ledger_kind kind);

/* Visits the records that exist now, in the order of their writing. The visitor may put and drop. */
typedef void (*ledger_visitor)(void *arg, uint64_t key, const void *body);
void ledger_visit(struct ledger *ledger, enum ledger_kind kind, ledger_visitor visit, void *arg);

/* The inbox is a request without a key, for the kernel to fill. A new one is zeroed. */
void *ledger_inbox(struct ledger *ledger);
/* Gives the inbox a key other than 0, so that the next one is new. */
void ledger_keep_inbox(struct ledger *ledger, uint64_t key);

#endif
