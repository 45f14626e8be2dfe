/* The history functions of the in-memory client library (fake_cairn.c). The fake has no history, so
 * the functions that take a log or a diff are never called. */
#include <stdlib.h>

#include "client/cairn.h"
#include "client/file_access.h"
#include "client/history/rule_edit.h"
#include "client/undo/undo_digest.h"

void cairn_snapshot_close(struct cairn_snapshot *snapshot)
{
    cairn_snapshot_detach(snapshot);
}

int cairn_history_call(struct cairn *cairn, const struct cairn_history_request *request,
                       struct cairn_history_report **out)
{
    return CAIRN_UNSUPPORTED;
}

int cairn_history_submit(struct cairn *cairn, const struct cairn_history_request *request,
                         cairn_history_done done, void *arg)
{
    return CAIRN_UNSUPPORTED;
}

int cairn_rule_edit_submit(struct cairn *cairn, struct cairn_rule_edit *edit,
                           cairn_history_done done, void *arg)
{
    return CAIRN_UNSUPPORTED;
}

void cairn_rule_edit_fini(struct cairn_rule_edit *edit)
{
}

int cairn_snapshot_at(struct cairn *cairn, uint64_t time, struct cairn_snapshot **out)
{
    return CAIRN_UNSUPPORTED;
}

int cairn_log_open(struct cairn *cairn, const struct cairn_log_options *options,
                   struct cairn_log **out)
{
    return CAIRN_UNSUPPORTED;
}

int cairn_log_try(struct cairn_log *log, struct cairn_log_entry *entry)
{
    abort();
}

int cairn_log_fetch(struct cairn_log *log, void (*done)(void *arg, int status), void *arg)
{
    abort();
}

uint64_t cairn_log_since(const struct cairn_log *log)
{
    abort();
}

const char *cairn_log_label(const struct cairn_log *log)
{
    abort();
}

const char *cairn_log_host(const struct cairn_log *log)
{
    abort();
}

void cairn_log_close(struct cairn_log *log)
{
    abort();
}

void cairn_commit_format(struct cairn_commit commit, char out[CAIRN_COMMIT_ID_BYTES])
{
    abort();
}

bool cairn_commit_parse(const char *text, struct cairn_commit *out)
{
    return false;
}

bool cairn_point_is_valid(const char *text)
{
    return false;
}

const char *cairn_local_zone(int64_t time_s, int32_t *east_s)
{
    *east_s = 0;
    return "UTC";
}

void cairn_use_zone(struct cairn *cairn, cairn_zone zone)
{
}

const char *cairn_log_kind_name(enum cairn_log_kind kind)
{
    abort();
}

int cairn_diff_open(struct cairn *cairn, const struct cairn_diff_options *options,
                    struct cairn_diff **out)
{
    return CAIRN_UNSUPPORTED;
}

int cairn_diff_try(struct cairn_diff *diff, struct cairn_diff_entry *entry)
{
    abort();
}

int cairn_diff_fetch(struct cairn_diff *diff, void (*done)(void *arg, int status), void *arg)
{
    abort();
}

void cairn_diff_close(struct cairn_diff *diff)
{
    abort();
}

int undo_submit_with_digest(struct cairn *cairn, const struct cairn_undo_options *options,
                            struct undo_digest *digest, cairn_undo_done done, void *arg)
{
    return CAIRN_UNSUPPORTED;
}

int cairn_claim(struct cairn *cairn, const char *claim)
{
    return 0;
}

bool file_access_is_standby(const struct cairn *cairn)
{
    return false;
}

void file_access_expect_cluster(struct cairn *cairn, const char id[FILE_ACCESS_CLUSTER_BYTES])
{
    abort(); /* the fake has no id */
}

void file_access_cluster(const struct cairn *cairn, char out[FILE_ACCESS_CLUSTER_BYTES])
{
    out[0] = '\0';
}
