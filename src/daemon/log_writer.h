/* Writes cairnd's log to standard error from a thread of its own, so that a full pipe, a stopped
 * terminal or a stalled disk never blocks a thread that serves.
 *
 * Lines wait in a bounded queue. A line that does not fit, or that standard error refuses, is
 * dropped and counted. Once the log drains, a line with `event=log_lines_dropped` marks the gap.
 *
 * There is one writer for the process. All functions may be called from any thread. */
#ifndef DAEMON_LOG_WRITER_H
#define DAEMON_LOG_WRITER_H

#include "base/bytes.h"
#include "base/logger.h"

enum {
    /* Holds the state dump (SIGUSR1) of a node with the most partitions. */
    LOG_WRITER_QUEUE_BYTES = 2 << 20,
    /* The end of the queue is reserved for warnings and errors. */
    LOG_WRITER_RESERVE_BYTES = 256 << 10,
    /* Room beyond the queue that only audit events may use. */
    LOG_WRITER_AUDIT_BYTES = 1 << 20,
};

/* Starts the thread, and makes a crash wait briefly for the queued lines. Call it once. */
void log_writer_start(void);
/* Queues one line with the current time before it. This is a sink for struct logger; ctx is not
 * used. */
void log_writer_line(void *ctx, enum logger_level level, const char *line);
/* Queues complete lines as they are, at level info: all of them or none. */
void log_writer_text(struct span text);
/* Returns the number of lines dropped since the start. */
uint64_t log_writer_dropped(void);
/* Waits until the queue is empty, but at most timeout_ms. It is async-signal-safe. */
void log_writer_flush(unsigned timeout_ms);
/* For panic_prepare (base/panic.h): flushes, and aborts the process a few seconds later in case the
 * panic report blocks. */
void log_writer_prepare_panic(void);

#endif
