/* The functions of cairn.h for the log of changes and for differences. They wrap
 * history/journal_read.c and history/journal_diff.c, and add the waiting. */
#include "client/client_private.h"

struct cairn_log {
    struct cairn *cairn;
    struct core_log *log;
};

struct cairn_diff {
    struct cairn *cairn;
    struct core_diff *diff;
};

static void note_fetched(void *arg, int status)
{
    *(bool *)arg = true;
}

/* Returns 0, or the error with which the wait hook gave up. */
static int wait_until(struct cairn *cairn, const bool *is_done)
{
    int status = 0;
    while (status == 0 && !*is_done) {
        status = client_turn(cairn, is_done);
    }
    return status;
}

/* --- The log */

int cairn_log_open(struct cairn *cairn, const struct cairn_log_options *options,
                   struct cairn_log **out)
{
    struct cairn_log *log = MEM_TRY_NEW(NULL, struct cairn_log);
    int status =
        log ? core_log_open(cairn->core, options, sockets_now_us(), &log->log) : ERR_NO_MEMORY;
    if (status != 0) {
        mem_free(log);
        return status;
    }
    log->cairn = cairn;
    *out = log;
    return 0;
}

int cairn_log_try(struct cairn_log *log, struct cairn_log_entry *entry)
{
    sockets_touch(log->cairn->sockets); /* it may submit requests */
    core_set_now(log->cairn->core, sockets_now_us());
    return core_log_try(log->log, entry);
}

int cairn_log_fetch(struct cairn_log *log, void (*done)(void *arg, int status), void *arg)
{
    sockets_touch(log->cairn->sockets);
    return core_log_fetch(log->log, done, arg, sockets_now_us());
}

int cairn_log_next(struct cairn_log *log, struct cairn_log_entry *entry)
{
    int status;
    while ((status = cairn_log_try(log, entry)) == ERR_BUSY) {
        bool is_done = false;
        status = cairn_log_fetch(log, note_fetched, &is_done);
        if (status != 0) {
            break;
        }
        status = wait_until(log->cairn, &is_done);
        if (status != 0) {
            core_log_fail(log->log, status);
            break;
        }
    }
    return status;
}

uint64_t cairn_log_since(const struct cairn_log *log)
{
    return core_log_since(log->log);
}

void cairn_log_close(struct cairn_log *log)
{
    if (log) {
        core_log_close(log->log);
        mem_free(log);
    }
}

/* --- Differences */

int cairn_diff_open(struct cairn *cairn, const struct cairn_diff_options *options,
                    struct cairn_diff **out)
{
    struct cairn_diff *diff = MEM_TRY_NEW(NULL, struct cairn_diff);
    int status =
        diff ? core_diff_open(cairn->core, options, sockets_now_us(), &diff->diff) : ERR_NO_MEMORY;
    if (status != 0) {
        mem_free(diff);
        return status;
    }
    diff->cairn = cairn;
    *out = diff;
    return 0;
}

int cairn_diff_try(struct cairn_diff *diff, struct cairn_diff_entry *entry)
{
    sockets_touch(diff->cairn->sockets); /* it may submit requests */
    core_set_now(diff->cairn->core, sockets_now_us());
    return core_diff_try(diff->diff, entry);
}

int cairn_diff_fetch(struct cairn_diff *diff, void (*done)(void *arg, int status), void *arg)
{
    sockets_touch(diff->cairn->sockets);
    return core_diff_fetch(diff->diff, done, arg, sockets_now_us());
}

int cairn_diff_next(struct cairn_diff *diff, struct cairn_diff_entry *entry)
{
    int status;
    while ((status = cairn_diff_try(diff, entry)) == ERR_BUSY) {
        bool is_done = false;
        status = cairn_diff_fetch(diff, note_fetched, &is_done);
        if (status != 0) {
            break;
        }
        status = wait_until(diff->cairn, &is_done);
        if (status != 0) {
            core_diff_fail(diff->diff, status);
            break;
        }
    }
    return status;
}

void cairn_diff_close(struct cairn_diff *diff)
{
    if (diff) {
        sockets_touch(diff->cairn->sockets); /* it may release a read snapshot */
        core_diff_close(diff->diff);
        mem_free(diff);
    }
}
