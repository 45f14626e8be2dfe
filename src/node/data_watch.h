/* Notices that the node's data directory is lost: it was removed, renamed, replaced or unmounted
 * while the node runs, or one of its essential files was.
 *
 * The node keeps its files open, so it could go on writing to them, but no restart would find what
 * it wrote. It therefore stops being a durable copy, and keeps serving reads so that a backup can
 * still be taken. It resumes if the same files return.
 *
 *   intact ──a file is missing──▶ draining ──500 ms──▶ suspended
 *      ▲                             │                     │
 *      └─────── all files are back ──┴─────────────────────┘
 *
 * draining   The node refuses new writes (replica_host.is_data_lost), and reports itself unfit to
 *            lead. Transactions and elections in progress can finish.
 * suspended  The log makes nothing durable (log_suspend), so the node acknowledges no entry and
 *            gives no vote. It hands its primaries over where the other replicas are a majority.
 *
 * The pause matters when several nodes lose their directories at once. Each must hear of the others
 * before it hands over, because an election that nobody can vote in would end the reads too. */
#ifndef NODE_DATA_WATCH_H
#define NODE_DATA_WATCH_H

struct node;
struct data_watch;

/* Records which files the open log and store use. Blocks. */
struct data_watch *data_watch_new(struct node *node);
/* NULL is allowed. A check in progress frees the watch when it ends. */
void data_watch_free(struct data_watch *watch);
/* Starts a check four times a second, in a job. */
void data_watch_tick(struct data_watch *watch);

#endif
