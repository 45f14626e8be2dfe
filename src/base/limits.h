/* The general bounds, and what happens at each. Features and modules define further ones, and tbl/shares.def has those that users share. */
#ifndef BASE_LIMITS_H
#define BASE_LIMITS_H

#include <stdint.h>

enum {
    /* Keys: LMDB's default limit. Longer: ERR_KEY_TOO_LONG. */
    LIMIT_KEY_BYTES = 511,
    /* What travels and is logged as one piece. Larger values are cut into chunks (base/reference.h), by clients that can. */
    LIMIT_VALUE_BYTES = 8 << 20,
    /* Chunks that one upload of a large value may bring. More: ERR_VALUE_TOO_LARGE. */
    LIMIT_UPLOAD_CHUNKS = 1 << 20,
    /* One frame: a value, its key and message, or a full page of a scan. Larger: ERR_FRAME_TOO_LARGE, connection closed. */
    LIMIT_FRAME_BYTES = LIMIT_VALUE_BYTES + (1 << 20),
    /* The protobuf part of a frame. */
    LIMIT_MESSAGE_BYTES = 1 << 20,
    /* Operations in one multi-get or multi-put frame; the client library splits larger ones. Larger: ERR_LIMIT. */
    LIMIT_MULTI_OPERATIONS = 1024,
    /* Soft end of a scan page; one entry may exceed it. */
    LIMIT_SCAN_PAGE_BYTES = 1 << 20,
    LIMIT_SCAN_PAGE_ENTRIES = 4096,
    /* Keys that a scan which only counts them looks at before it answers: two or three milliseconds of the loop. */
    LIMIT_SCAN_COUNTED = 1 << 15,
    /* The integers whose keys a scan may have the nodes look up. If none exists, one page does all
     * of these lookups. */
    LIMIT_SCAN_NUMBERS = 8192,
    /* The work after which the page of a scan with a query ends, in bytes scanned: about 700 records
     * of 200 bytes, or 90 while the node serves other requests, which wait that long. */
    LIMIT_QUERY_PAGE_WORK = 256 << 10,
    LIMIT_QUERY_SHORT_PAGE_WORK = 32 << 10,
    /* A query's program, which is sent and validated with every page. Beyond any of these it is
     * refused; SQL then evaluates that part itself. */
    LIMIT_QUERY_BYTES = 64 << 10,
    LIMIT_QUERY_FIELDS = 64,
    LIMIT_QUERY_STEPS = 256,
    LIMIT_QUERY_CONSTANTS = 1024,
    LIMIT_QUERY_COLUMNS = 16, /* of each: groups, aggregates and the order */
    LIMIT_QUERY_TOP = 4096,
    LIMIT_QUERY_PATH_BYTES = 255,
    LIMIT_QUERY_PATH_NAMES = 8,
    /* The text of a filter, and its nested parentheses. More: ERR_USAGE. */
    LIMIT_QUERY_WHERE_BYTES = 16 << 10,
    LIMIT_QUERY_WHERE_DEPTH = 32,
    /* Arrays and objects within each other in a record. A deeper record is undecided: SQL reads it
     * itself, and a scan with a filter fails with ERR_LIMIT. */
    LIMIT_QUERY_JSON_DEPTH = 256,
    /* A text in a group's key, or a minimum or maximum. A record with a longer one is sent. */
    LIMIT_QUERY_TEXT_BYTES = 256,
    /* Requests unanswered on one client connection, without watches and those that wait for their turn; more: reading pauses. */
    LIMIT_CONN_REQUESTS = 4096,
    /* Values and unpacked messages of the requests unanswered on one client connection; more: reading pauses. */
    LIMIT_CONN_REQUEST_BYTES = 64 << 20,
    /* Bytes waiting to be sent on one connection. From a quarter on clients are not read; a value or page beyond it is not sent, but
     * ERR_BUSY (its request was read before); Raft messages are dropped (Raft repeats). */
    LIMIT_CONN_OUT_BYTES = 64 << 20,
    /* How often a request may be forwarded from node to node. More: ERR_NOT_PRIMARY. */
    LIMIT_HOPS = 2,
    /* Nodes of a cluster, replicas of a group, partitions. */
    LIMIT_NODES = 64,
    LIMIT_REPLICAS = 9,
    /* Whom a replica deals with in its group: the members, and on their way to be such as many as fit; the others wait. */
    LIMIT_RAFT_PEERS = LIMIT_REPLICAS + 1,
    /* A cluster with fewer partitions has the totals of so many (limit_scaled). */
    LIMIT_PARTITIONS_BASE = 16,
    LIMIT_PARTITIONS_MAX = 4096,
    /* The name of a node or of a cluster: it stands in every line of a log and in tables. Longer: refused at the start. */
    LIMIT_NAME_BYTES = 63,
    /* Settings that greetings distribute (request/settings.h). */
    LIMIT_SETTINGS = 4,
    /* Quotas in a cluster, and their prefixes together. Their list travels in greetings, and so
     * stays below 256 KiB. More: ERR_LIMIT. */
    LIMIT_QUOTAS = 1000,
    LIMIT_QUOTA_PREFIX_BYTES = 64 << 10,
    /* Indexes in a cluster, how many of them only administrators may create, and those of one other
     * user. Each one adds work to the writes under its prefix. More: ERR_LIMIT. */
    LIMIT_INDEXES = 1024,
    LIMIT_INDEXES_RESERVED = 32,
    LIMIT_INDEXES_PER_USER = 512,
    LIMIT_INDEX_FIELDS = 4,
    /* The keys that one lookup in an index collects. Beyond that, the node scans instead. */
    LIMIT_INDEX_CANDIDATES = 8192,
    /* Their packed list, which travels in greetings. The same part of it is reserved. */
    LIMIT_INDEX_LIST_BYTES = 256 << 10,
    /* A session's remembered results per group. A client may have that many writes unanswered. More: ERR_BUSY. */
    LIMIT_SESSION_RESULTS = 1024,
    /* Sessions per group (limit_scaled). More: ERR_BUSY until the oldest is ten minutes old. */
    LIMIT_SESSIONS = 65536,
    /* Raft: bytes and messages in flight to one follower of one group, and bytes of one append message. */
    LIMIT_RAFT_INFLIGHT_BYTES = 16 << 20,
    LIMIT_RAFT_INFLIGHT_MESSAGES = 64,
    LIMIT_RAFT_APPEND_BYTES = 256 << 10,
    LIMIT_RAFT_APPEND_ENTRIES = 4096,
    /* Messages of one group that wait until the term and vote they promise are durable. More: dropped (Raft repeats). */
    LIMIT_RAFT_HELD_MESSAGES = 32,
    /* What a transaction writes in one entry: the largest value, with its key and what stands around both. More: ERR_LIMIT; the client
     * library sends it in pieces. */
    LIMIT_PART_BYTES = LIMIT_VALUE_BYTES + (2 << 10),
    /* One log entry: a value, or a transaction's part, with its command's head. */
    LIMIT_ENTRY_BYTES = LIMIT_VALUE_BYTES + (4 << 10),
    /* Images that a node receives at a time: each has a stage in the store and a piece in memory. More wait. */
    LIMIT_IMAGES_RECEIVED = 4,
    /* The log: segment size, soft size of a batch (one entry may exceed it). */
    LIMIT_LOG_SEGMENT_BYTES = 32 << 20,
    LIMIT_LOG_BATCH_BYTES = 1 << 20,
    /* The log, in percent of its budget (--log-bytes, at least ten segments), see src/replica/log_budget.c. At the first ordinary writes are
     * slowed and a replica takes only trifles of other primaries' entries; at the second ordinary writes get ERR_BUSY, at the third
     * deletes too. The first lies so high that a log which is flushed in time never meets it, and one flush's writes apart from the last. */
    LIMIT_LOG_SLOW_PERCENT = 200,
    LIMIT_LOG_REFUSE_PERCENT = 250,
    LIMIT_LOG_HARD_PERCENT = 300,
    /* A trifle: payload of an append that a replica takes though its log waits for a flush, one each heartbeat. No-ops, deletes. */
    LIMIT_RAFT_TRIFLE_BYTES = 4 << 10,
    /* Images that are read at the same time: each pins old pages of LMDB. More: ERR_BUSY. */
    LIMIT_STORE_IMAGES = 4,
    /* Images that are received at the same time: each is one more LMDB database, and a chunk in memory. More: ERR_BUSY. */
    LIMIT_STORE_STAGES = 8,
    /* How long a node holds its part of a read snapshot. */
    LIMIT_SNAPSHOT_MS = 10 * 60 * 1000,
    /* One validation of tentative reads: its keys, its ranges, and the recent changes that a node
     * compares with them. Beyond any of these it fails, and the client takes a read snapshot. */
    LIMIT_VALIDATE_KEYS = 1024,
    LIMIT_VALIDATE_RANGES = 32,
    LIMIT_VALIDATE_CHANGES = 8192,
    /* Damaged stores that are kept beside the one in use. More: the node refuses to start, the disk needs a look. */
    LIMIT_STORE_ASIDE = 3,
    /* A configuration file. Larger: refused. */
    LIMIT_CONFIG_BYTES = 64 << 10,
    /* Nodes in one process (--in-process). */
    LIMIT_PROCESS_NODES = 9,
    /* HTTP. A request's target and header together: a key in percent-encoding has 1.5 KiB, browsers send 4 KiB of cookies a site. More: 431. */
    LIMIT_HTTP_HEADER_BYTES = 32 << 10,
    LIMIT_HTTP_FIELDS = 128,
    /* A body in JSON, whose value is base64. More: 413. Other bodies: a value, LIMIT_VALUE_BYTES. */
    LIMIT_HTTP_JSON_BYTES = LIMIT_VALUE_BYTES / 3 * 4 + (64 << 10),
    /* Requests that are being worked on over one connection of HTTP/2. More wait. */
    LIMIT_HTTP_STREAMS = 256,
    /* Bodies and answers that the door holds, over all connections. More: 503 for requests with a body and for gets. */
    LIMIT_HTTP_HELD_BYTES = 512 << 20,
    /* The changes that all watches buffer, and again the larger values that they share. */
    LIMIT_HTTP_EVENT_BYTES = 256 << 20,
};

/* Returns what one partition may have of a `limit` per partition, in a cluster of so many
 * `partitions` (a power of two). Fewer than LIMIT_PARTITIONS_BASE divide the total of that many, so
 * whatever fits a cluster of 16 partitions also fits a smaller one.
 *
 * Use it for each limit on something that is spread over the partitions, such as keys or sessions,
 * and on the background work that must keep up with it. Do not use it for something that every
 * partition has in full, such as a transaction's ranges, or for a limit of a node or a link. */
static inline uint64_t limit_scaled(uint64_t limit, uint64_t partitions)
{
    return partitions < LIMIT_PARTITIONS_BASE ? limit * (LIMIT_PARTITIONS_BASE / partitions)
                                              : limit;
}

_Static_assert(LIMIT_ENTRY_BYTES * 2 < LIMIT_LOG_SEGMENT_BYTES, "a batch of one entry fits a segment");
_Static_assert(LIMIT_FRAME_BYTES > LIMIT_ENTRY_BYTES, "an entry fits a frame");

#endif
