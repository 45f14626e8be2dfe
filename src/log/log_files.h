/* The log's chunk files: payloads that are in a file of their own instead of a segment. Outside the
 * log, only log_file_path is of use. log_files.c has the invariants. */
#ifndef LOG_LOG_FILES_H
#define LOG_LOG_FILES_H

#include "env/env.h"
#include "log/log_segment.h"

struct log;
struct log_group;
struct log_pending;

enum {
    LOG_PATH_BYTES = 512,
    LOG_WRITER_FILES = 4, /* at most so many files share a job, and its sync of the directory */
};

/* The entry whose payload a file holds. */
struct log_file_name {
    uint32_t group;
    uint64_t replica, index, term;
};

/* The state of a record in log->held. */
enum log_filing { LOG_FILING_NONE, LOG_FILING_WANTED, LOG_FILING_STARTED };

struct log_write {
    struct log_file_name name;
    struct blob *payload; /* referenced */
    uint32_t serial;      /* of the record */
    uint32_t crc;         /* set by the job, as is the status */
    int status;
};

/* The job of one thread. */
struct log_writer {
    struct env_job job;
    struct log *log;
    struct log_write writes[LOG_WRITER_FILES];
    size_t count; /* 0: idle */
    uint64_t begun_us;
    struct err err; /* of a write that ended with ERR_IO */
};

struct log_files {
    struct log_writer writers[ENV_FILE_THREADS];
    uint64_t live_bytes; /* in the files of durable entries */
    /* A dead file passes through these lists in order (F3). */
    struct list dead;      /* the log on disk may still name it */
    struct list doomed;    /* it does not, once the batch in flight is durable */
    struct list removable; /* it does not */
    struct list removing;  /* the job's; empty if there is no job */
    struct env_job remover;
};

void log_files_init(struct log *log);
void log_files_fini(struct log *log);
void log_file_path(char out[LOG_PATH_BYTES], const char *directory,
                   const struct log_file_name *name);

/* Queues a new entry's record: in log->held if it gets a file or follows a held one (F2), and
 * otherwise in log->pending. */
void log_files_queue(struct log *log, struct log_pending *record);
/* Starts the jobs that are due. */
void log_files_step(struct log *log);
/* Moves the records that need not wait any longer to log->pending. */
void log_files_release(struct log *log);
bool log_files_are_busy(const struct log *log);
/* Whether a held record replaces entries. */
bool log_files_hold_replacement(const struct log *log);
/* The age of the oldest write in flight, or 0. */
uint64_t log_files_age_us(const struct log *log);

/* The entry's file is dead. It is removed once the group is durable up to `until` again, and the
 * cuts and resets up to then are durable. */
void log_files_drop(struct log *log, const struct log_group *group, uint64_t index, uint64_t term,
                    uint64_t until);
/* Whether a dead file needs only another batch, which may be empty. */
bool log_files_await_batch(const struct log *log);
/* Call these when a batch was laid out, and when it is durable. */
void log_files_doom(struct log *log);
void log_files_settle(struct log *log);

/* Reads and verifies a payload; blocks. Returns the errors of whole_file_read. */
int log_file_read(const struct log *log, const struct log_file_name *name,
                  const struct log_place *place, uint8_t *out, struct err *err);
/* Removes the files that no entry names; blocks. For the end of recovery. */
int log_files_remove_orphans(struct log *log, struct err *err);

#endif
