/* The reserve: room on the disk that is kept for the day when there is none, and who may still write then.
 *
 * A file of allocated blocks, `reserve` in the data folder. When the log can't make a segment or the store can't flush
 * for want of room, the file is removed: deletes, votes, cuts and flushes go on in the blocks that it held, ordinary
 * writes are refused with ERR_DISK_FULL. When there is room again the file is made anew, and then writes are admitted again.
 *
 * Before that day comes, ordinary writes are refused as soon as what was admitted could not be flushed any more: so a disk that
 * this node alone fills doesn't cost the reserve. */
#ifndef REPLICA_DISK_RESERVE_H
#define REPLICA_DISK_RESERVE_H

#include "base/logger.h"
#include "env/env.h"

struct disk_reserve;

/* A node counts as full if it would refuse a write of this size. */
enum { ORDINARY_WRITE_BYTES = 64 << 10 };

struct disk_reserve_config {
    struct env *env;
    struct logger *logger;
    const char *directory;  /* the node's data folder */
    uint64_t bytes;         /* wanted; a small disk gets a quarter of it; 0: no reserve */
    uint64_t segment_bytes; /* what the log grows by: kept free beside the reserve */
};

/* Before log and store are opened: gives the reserve back at once if they could not be opened without it. Blocks. Never
 * fails: a disk that tells nothing is taken to have room. */
struct disk_reserve *disk_reserve_open(const struct disk_reserve_config *config);
/* Frees it; the file stays. A job under way ends by itself. */
void disk_reserve_close(struct disk_reserve *reserve);

/* From the node's tick. unflushed: bytes in memory that are still to be flushed; store_used: bytes in use in the store's file (what
 * the file has beyond is room too); is_short: log or store were refused room. */
void disk_reserve_tick(struct disk_reserve *reserve, uint64_t unflushed, uint64_t store_used, bool is_short);
/* A flush ended: the disk is looked at again soon. */
void disk_reserve_flushed(struct disk_reserve *reserve);
/* May an ordinary write of so many bytes be admitted? 0 or ERR_DISK_FULL. What is admitted counts until the disk was looked at. */
int disk_reserve_admit(struct disk_reserve *reserve, uint64_t bytes);
/* Counts bytes of a new replica like an admitted write. */
void disk_reserve_count(struct disk_reserve *reserve, uint64_t bytes);
/* Notes that a write was refused for disk space. That counts for a minute, or until room is freed. */
void disk_reserve_note_refusal(struct disk_reserve *reserve);
bool disk_reserve_has_refused(const struct disk_reserve *reserve);
/* Whether it would be refused; counts nothing. */
bool disk_reserve_refuses(const struct disk_reserve *reserve, uint64_t bytes);
/* The same for a write that cannot use `stranded` of the free bytes inside the store's file. */
bool disk_reserve_refuses_stranded(const struct disk_reserve *reserve, uint64_t bytes, uint64_t stranded);
/* A flush would help: room is short, and what is in memory is a good part of what the disk could still take. */
bool disk_reserve_wants_flush(const struct disk_reserve *reserve);
/* Free bytes on the disk, as last seen; UINT64_MAX where nobody knows a limit. */
uint64_t disk_reserve_room(const struct disk_reserve *reserve);
/* The same with the store's reusable pages. This is the room that writes and moves are judged by. */
uint64_t disk_reserve_usable(const struct disk_reserve *reserve);
/* The part of that room which new replicas may take (I4). */
uint64_t disk_reserve_spare(const struct disk_reserve *reserve);
/* The same without `stranded` of the free bytes inside the store's file. */
uint64_t disk_reserve_spare_stranded(const struct disk_reserve *reserve, uint64_t stranded);
/* Whether ordinary writes would go on if the log took another segment. */
bool disk_reserve_lets_log_grow(const struct disk_reserve *reserve);
/* The reserve was given back and is not made again yet. */
bool disk_reserve_is_spent(const struct disk_reserve *reserve);
/* Spent, or the room beside it is less than the reserve and two log segments: what only grows the files can wait. */
bool disk_reserve_is_tight(const struct disk_reserve *reserve);

#endif
