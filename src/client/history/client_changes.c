/* The functions of cairn.h for the log of changes and for differences. They are cursors
 * (client_cursor.h) over journal_read.c and journal_diff.c. */
#include "client/client_cursor.h"
#include "client/history/diff_end.h"
#include "client/history/journal_merge.h"
#include "client/history/raw_log.h"

/* --- The log */

struct cairn_log {
    struct client_cursor base;
    struct core_log *log;
};

static int journal_open(struct client_cursor *base, const void *options, uint64_t now_us)
{
    struct cairn_log *log = container_of(base, struct cairn_log, base);
    int status = core_log_open(base->cairn->core, options, now_us, &log->log);
    base->inner = status == 0 ? core_log_cursor(log->log) : NULL;
    return status;
}

static int raw_journal_open(struct client_cursor *base, const void *options, uint64_t now_us)
{
    struct cairn_log *log = container_of(base, struct cairn_log, base);
    int status = core_log_open_raw(base->cairn->core, options, now_us, &log->log);
    base->inner = status == 0 ? core_log_cursor(log->log) : NULL;
    return status;
}

static void journal_close(struct client_cursor *base)
{
    core_log_close(container_of(base, struct cairn_log, base)->log);
}

static int journal_try(struct client_cursor *base, void *entry)
{
    core_set_now(base->cairn->core, sockets_now_us()); /* for the timeouts of new requests */
    return core_log_try(container_of(base, struct cairn_log, base)->log, entry);
}

static const struct client_cursor_kind journal_kind = {
    .size = sizeof(struct cairn_log),
    .open = journal_open,
    .try_next = journal_try,
    .close = journal_close,
};

static const struct client_cursor_kind raw_journal_kind = {
    .size = sizeof(struct cairn_log),
    .open = raw_journal_open,
    .try_next = journal_try,
    .close = journal_close,
};

static int open_log(struct cairn *cairn, const struct client_cursor_kind *kind,
                    const struct cairn_log_options *options, struct cairn_log **out)
{
    int status;
    struct cairn_log *log = client_cursor_open(cairn, kind, options, &status);
    if (status == 0) {
        *out = log;
    }
    return status;
}

int cairn_log_open(struct cairn *cairn, const struct cairn_log_options *options,
                   struct cairn_log **out)
{
    return open_log(cairn, &journal_kind, options, out);
}

int raw_log_open(struct cairn *cairn, const struct cairn_log_options *options,
                 struct cairn_log **out)
{
    return open_log(cairn, &raw_journal_kind, options, out);
}

int cairn_log_try(struct cairn_log *log, struct cairn_log_entry *entry)
{
    return client_cursor_try(&log->base, entry);
}

int cairn_log_fetch(struct cairn_log *log, void (*done)(void *arg, int status), void *arg)
{
    return client_cursor_fetch(&log->base, done, arg);
}

int cairn_log_next(struct cairn_log *log, struct cairn_log_entry *entry)
{
    return client_cursor_next(&log->base, entry, -1);
}

void cairn_log_close(struct cairn_log *log)
{
    if (log) {
        client_cursor_close(&log->base);
    }
}

uint64_t cairn_log_since(const struct cairn_log *log)
{
    return core_log_since(log->log);
}

const char *cairn_log_label(const struct cairn_log *log)
{
    return core_log_label(log->log);
}

const char *cairn_log_host(const struct cairn_log *log)
{
    return core_log_host(log->log);
}

/* --- Differences */

struct cairn_diff {
    struct client_cursor base;
    struct core_diff *diff;
};

static int diff_open(struct client_cursor *base, const void *options, uint64_t now_us)
{
    struct cairn_diff *diff = container_of(base, struct cairn_diff, base);
    int status = core_diff_open(base->cairn->core, options, now_us, &diff->diff);
    base->inner = status == 0 ? core_diff_cursor(diff->diff) : NULL;
    return status;
}

static void diff_close(struct client_cursor *base)
{
    core_diff_close(container_of(base, struct cairn_diff, base)->diff);
}

static int diff_try(struct client_cursor *base, void *entry)
{
    core_set_now(base->cairn->core, sockets_now_us()); /* for the timeouts of new requests */
    return core_diff_try(container_of(base, struct cairn_diff, base)->diff, entry);
}

static const struct client_cursor_kind diff_kind = {
    .size = sizeof(struct cairn_diff),
    .open = diff_open,
    .try_next = diff_try,
    .close = diff_close,
};

int cairn_diff_open(struct cairn *cairn, const struct cairn_diff_options *options,
                    struct cairn_diff **out)
{
    int status;
    struct cairn_diff *diff = client_cursor_open(cairn, &diff_kind, options, &status);
    if (status == 0) {
        *out = diff;
    }
    return status;
}

int cairn_diff_try(struct cairn_diff *diff, struct cairn_diff_entry *entry)
{
    return client_cursor_try(&diff->base, entry);
}

int cairn_diff_fetch(struct cairn_diff *diff, void (*done)(void *arg, int status), void *arg)
{
    return client_cursor_fetch(&diff->base, done, arg);
}

int cairn_diff_next(struct cairn_diff *diff, struct cairn_diff_entry *entry)
{
    return client_cursor_next(&diff->base, entry, -1);
}

const struct cairn_snapshot *cairn_diff_end(const struct cairn_diff *diff)
{
    return core_diff_end(diff->diff);
}

void cairn_diff_close(struct cairn_diff *diff)
{
    if (diff) {
        client_cursor_close(&diff->base);
    }
}
