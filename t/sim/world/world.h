/* The world of one run: a cluster, its clients, and what befalls them, all drawn from one seed. */
#ifndef SIM_WORLD_H
#define SIM_WORLD_H

#include <stdbool.h>
#include <stdint.h>

#include "sim/workloads/workload.h"

/* What can befall a cluster. */
enum world_fault {
    FAULT_CRASH,         /* one process dies; the page cache stays */
    FAULT_POWER,         /* one machine loses power */
    FAULT_CRASH_ALL,
    FAULT_POWER_ALL,
    FAULT_ABSENCE,       /* a process is gone for so long that logs are cut behind its back */
    FAULT_RESTART,       /* a node is stopped in order and started again */
    FAULT_PAUSE,         /* a process stands still (SIGSTOP) */
    FAULT_ISOLATE,       /* one machine is cut off from all, or from the other nodes */
    FAULT_SPLIT,         /* two halves */
    FAULT_ONE_WAY,       /* one direction between two nodes is clogged */
    FAULT_BREAK,         /* a connection breaks */
    FAULT_SLOW_DISK,
    FAULT_SLOW_FLUSH,    /* of one node, now and then of all; the logs are as quick as ever */
    FAULT_DISK_FULL,
    FAULT_WRITE_FAILS,
    FAULT_SYNC_FAILS,
    FAULT_CLOCK_JUMP,    /* a wall clock, by up to hours, either way */
    FAULT_CLOCK_STOP,    /* a wall clock stands still for seconds */
    FAULT_CLOCK_DRIFT,   /* both clocks of a node, by up to a tenth */
    FAULT_FLIP_LOG,      /* a bit of a log record, at rest; this and the next two strike one node of a run only */
    FAULT_FLIP_RECORD,   /* a bit of a stored record, while the node is down */
    FAULT_MISDIRECTED,   /* a sector of the log is written elsewhere */
    FAULT_NO_MEMORY,     /* the n-th allocation of a kind from now fails on a node, and maybe some behind it */
    FAULT_FRAME_LOST,    /* a frame with Raft messages between two nodes; TCP would not */
    FAULT_FRAME_DOUBLED,
    FAULT_FRAME_SWAPPED, /* a later one overtakes it */
    FAULT_FRAME_DELAYED, /* many later ones do */
    FAULT_REIGNS,        /* for some seconds, whoever leads some group is cut off soon after it began to (Raft, figure 8) */
    FAULT_SWAP,          /* a process dies between an image's swap into its store and what must follow */
    FAULT_OLD_IMAGE,     /* a node is killed and comes back with its disk as it was some time ago */
    FAULT_HANG,          /* one machine's links and disk hang, the disk for a little longer */
    FAULT_LULL,          /* one machine is cut off, then most clients rest until logs are cut behind its back */
    FAULT_COUNT
};
const char *world_fault_name(enum world_fault fault);

/* What a run is made for: where several things must coincide, a run in which only they happen shows what a thousand mixed ones do not. */
enum world_bias {
    BIAS_NONE,
    BIAS_REIGNS,  /* leaders fall at the wrong moments, and nothing else happens */
    BIAS_LEADERS, /* leaders are cut off, one way or both, paused, restarted; clients in a hurry read from them, by lease too */
    BIAS_IMAGES,  /* short logs, long absences, slow images, crashes at the swap */
    BIAS_SCANS,   /* scans in many pages while leadership moves */
    BIAS_DISKS,   /* disks are put back after changes of leadership that others are to remember */
    BIAS_CUTOFF, /* leaders are cut off while their disks hang, or before clients rest; clients in a hurry fill their logs */
    BIAS_LOGS,   /* short logs, many writes, slow flushes */
    BIAS_TXNS,   /* transactions only, while those who coordinate and lead die */
    BIAS_SNAPSHOTS, /* the same with most reads from snapshots, while some ways between nodes are slow */
    BIAS_WATCHES, /* by option only: what changed is forgotten soon, by rings and by images, while leaders fall */
    BIAS_EXPIRY, /* by option, and in some runs beside others: keys that end, while leaders fall and one clock is hours off, or nodes start again */
    BIAS_CHUNKS, /* by option, and in some runs beside others: puts go as large values, of small chunks */
    BIAS_KEPT, /* by option, and in some runs beside others: what clients keep, while leaders fall, nodes start again and clocks drift */
    BIAS_LOST, /* by option only: client caches, while two of five nodes are out of reach */
    BIAS_LOOKS,    /* by option only: nothing but looks at folders, with the faults of any run */
    BIAS_RESTARTS, /* by option only: all nodes restart soon after a flush, and watches must go on */
    BIAS_MEMBERS, /* by option only: a node always comes and goes, while others are absent, replaced or upgraded */
    BIAS_HANDOVERS, /* by option only: one node keeps restarting, and crashes as primaries return to it */
    BIAS_LEAPS, /* by option only: coordinators crash after a commit, as all clocks leap ahead */
    BIAS_PINS,  /* by option only: primaries resign while they are pinned for a read snapshot */
    BIAS_REJOINS, /* by option only: one node misses the guest's removal, and is down until it joins again */
    BIAS_RANGES, /* by option, and in some runs beside others: range conditions, with the faults of any run */
    BIAS_HISTORY, /* by option, and in some runs beside others: history, with the faults of any run */
    BIAS_DISTANCE, /* in some runs: slow and distant nodes, transactions and validated reads */
    BIAS_COMPACT, /* by option, and in some runs beside others: nodes compact, with the faults of any run */
    BIAS_ROW_LOCKS, /* by option only: nothing but row locks, with the faults of any run */
    BIAS_INDEXES,   /* by option only: nothing but indexes, with the faults of any run */
    BIAS_SHARES, /* by option, and in some runs beside others: clients wait for their turn */
    BIAS_CONGESTION, /* by option only: TTLs, locks and caches, on links whose queues grow */
    BIAS_HEALTH,     /* by option only: the diagnosis is compared with what clients can do */
    BIAS_LOCKS,  /* the mount's simulator only: programs that lock files (mount/locks/site.h) */
    BIAS_PATCHES, /* by option only: patches, with the faults of any run */
    BIAS_WAL,     /* the mount's simulator only: SQLite's calls in WAL mode (mount/wal.c) */
    BIAS_CLOSES,  /* by option only: connections to live nodes are closed and refused */
    BIAS_FILES,   /* by option, and in some runs with large values: chunks get files of their own */
    BIAS_REPLICAS, /* by option only: the number of replicas is raised during the faults */
    BIAS_ROOM,     /* by option only: moves and repairs on small disks, under writes */
    BIAS_GREY,     /* by option only: a link stays cut, or a disk hangs */
    BIAS_WORKERS,  /* the mount's simulator only: the workers of -o recover crash */
    BIAS_PAGES,    /* by option only: small queries beside writers, with slow links and any faults */
    BIAS_COUNT,
    BIAS_DRAWN = BIAS_COUNT /* as option: each run draws its own */
};
const char *world_bias_name(enum world_bias bias);

enum grey_story { GREY_CUT, GREY_HUNG, GREY_IDLE, GREY_FLUSH, GREY_DEAD, GREY_STORIES };

struct world;

/* What sets one simulator program apart. Each links its own definition of `world_program`. */
struct world_program {
    const char *target; /* of make, to replay a seed */
    /* NULL for the cluster's simulator. Otherwise the run has no older builds, guest or watchers,
     * `bend` adjusts what was drawn, and `live` replaces the workloads and the course of the run. */
    void (*bend)(struct world *world);
    void (*live)(struct world *world);
    int (*self_test)(const char *part); /* NULL: all parts; prints TAP, returns the exit code */
};
extern const struct world_program world_program;

/* Fresh seeds begin here, and most of them have cold reads. Lower ones keep their traces. */
enum { WORLD_COLD_SEED = 2000000000 };

/* Whether the mount's simulator mounts without options, or with -o soft,norecover. */
enum world_mounts { MOUNTS_DRAWN, MOUNTS_HARD, MOUNTS_SOFT };

struct world_options {
    uint64_t seed;
    uint64_t like;      /* the seed that decides what the run is like; 0: its own */
    bool trace;         /* tell what happens, on stderr */
    bool gather;        /* the primaries are gathered and spread in every run */
    bool cold;          /* reads miss the page cache in every run */
    bool damage;        /* disks may rot in every run: FAULT_FLIP_LOG and so on */
    enum world_bias bias; /* BIAS_DRAWN: drawn */
    enum world_mounts mounts;
    bool break_sync;    /* the disks lie: nothing is durable after a sync; must be found */
    uint32_t fault_seconds; /* virtual; 0: drawn */
    uint32_t least_seconds; /* virtual: the run is no shorter; the calm load lasts until then */
    uint32_t few_partitions; /* 0: drawn */
    const char *skip;       /* rules that go unchecked, as "a,b"; or NULL */
    const char *scratch; /* a folder of its own, on tmpfs */
};

/* Plain data: it travels from a child process through a pipe. */
struct world_report {
    uint64_t hash, steps, virtual_us;
    uint64_t violations, undecided;
    char violation[512];
    uint64_t faults[FAULT_COUNT];
    uint64_t starved[MEM_KINDS]; /* allocations, by kind */
    uint32_t cells[FAULT_COUNT][WORKLOAD_COUNT]; /* how often the fault struck while an operation of the workload was in flight */
    uint64_t calls, ok, refused, unknown, nothing;
    uint64_t elections, committed, images, boots, jobs_cut, sectors_lost, sectors_torn, blocks_spoiled, names_lost;
    uint64_t recovery_us; /* from healing until the last node was up and every partition took writes */
    uint64_t writable_us; /* of that, from the moment when all nodes were up and had found primaries */
    uint64_t log_percent_max; /* of its budget that any log took */
    uint64_t flushes_hung; /* until the log was full, so that primaries were to be handed over */
    uint64_t compactions, compactions_cut; /* that replaced a file; whose process ended first */
    uint64_t fetches;                      /* of cold data */
    uint64_t validated, invalidated, exact; /* tentative snapshots */
    uint64_t instant; /* those whose only page showed one instant */
    uint64_t gatherings, spreadings; /* changes of the setting that were proposed */
    uint64_t queries, indexed_queries, united_queries; /* compared with scans */
    uint64_t pages, indexed_pages;                     /* checked for strict serializability */
    uint64_t waits;                  /* requests that waited for their turn */
    uint64_t slow_networks;          /* nodes that counted as slow when the links changed again */
    uint64_t congestions, queued_max_us; /* bottlenecks, and the longest wait at one */
    uint64_t diagnoses[3];               /* that were checked, by enum health */
    uint64_t greys[GREY_STORIES];        /* runs of world_grey.c */
    uint64_t losses;                     /* that health called survivable, and that were tried */
    uint64_t rooms[3], disks_enlarged;   /* see world_room.c; runs by story */
    uint64_t closes, hurried; /* links to live nodes; elections after a closed link */
    uint64_t raises, raises_refused, raises_survived; /* see world_replicas.c */
    uint64_t chunk_files, chunk_links; /* that were created, and linked */
    uint64_t uploads, chunks; /* of large values: that were begun; that are there in the end */
    uint64_t history[CHECKED_KINDS];
    uint64_t reached[32]; /* see recovery/reached.def */
    uint32_t nodes;
};

void world_run(const struct world_options *options, struct world_report *report);

#endif
