/* The functions of cairn.h and schedules.h that administer history: wrappers of history_admin.c.
 *
 * They also translate points (base/point.h), which needs the host's clock and zone. A name with a
 * fallback, such as "yesterday", takes a second request if no snapshot has it. */
#include <stdlib.h>
#include <string.h>

#include "base/point.h"
#include "client/client_private.h"
#include "client/core_private.h"
#include "client/history/history_admin.h"
#include "client/transport/wall_clock.h"

void cairn_use_zone(struct cairn *cairn, cairn_zone zone)
{
    cairn->zone = zone;
}

/* The core refuses a point that is too long. */
static bool has_point(const struct cairn_history_request *request)
{
    return request->verb == CAIRN_HISTORY_RESOLVE && request->name &&
           strlen(request->name) <= POINT_TEXT_BYTES_MAX;
}

/* Returns the request to make if this one finds no snapshot. Its name is NULL if there is none. */
static struct cairn_history_request fallback_of(const struct cairn_history_request *request)
{
    return (struct cairn_history_request){
        .verb = CAIRN_HISTORY_RESOLVE,
        .name = has_point(request) ? point_fallback(request->name) : NULL,
        .timeout_ms = request->timeout_ms,
    };
}

static int submit(struct cairn *cairn, struct cairn_history_request request,
                  cairn_history_done done, void *arg, uint64_t *id)
{
    char point[POINT_TEXT_BYTES_MAX + 1];
    if (has_point(&request)) {
        const char *problem =
            point_translate(request.name, cairn->zone, wall_clock_now_us(), point);
        if (problem) {
            struct err err;
            err_set(&err, ERR_USAGE, "\"%s\": %s", request.name, problem);
            core_set_error(cairn->core, err.code, err.text);
            return err.code;
        }
        request.name = point;
    }
    return core_history_submit(cairn->core, &request, done, arg, sockets_now_us(), id);
}

void history_waiting_done(void *arg, int status, struct cairn_history_report *report)
{
    *(struct history_waiting *)arg = (struct history_waiting){ true, status, report };
}

static int call(struct cairn *cairn, const struct cairn_history_request *request,
                struct cairn_history_report **out)
{
    struct history_waiting waiting = { 0 };
    uint64_t id = 0;
    int status = submit(cairn, *request, history_waiting_done, &waiting, &id);
    status = status ? status : client_wait_for(cairn, &waiting.is_done, id);
    *out = waiting.report;
    return status ? status : waiting.status;
}

int cairn_history_call(struct cairn *cairn, const struct cairn_history_request *request,
                       struct cairn_history_report **out)
{
    struct cairn_history_request fallback = fallback_of(request);
    int status = call(cairn, request, out);
    return status == ERR_NOT_FOUND && fallback.name ? call(cairn, &fallback, out) : status;
}

static int call_admin(struct cairn *cairn, const struct history_admin_request *request,
                      struct cairn_history_report **out)
{
    struct history_waiting waiting = { 0 };
    uint64_t id = 0;
    int status = history_admin_submit(cairn->core, request, history_waiting_done, &waiting,
                                      sockets_now_us(), &id);
    status = status ? status : client_wait_for(cairn, &waiting.is_done, id);
    *out = waiting.report;
    return status ? status : waiting.status;
}

int cairn_history_keep(struct cairn *cairn, const struct cairn_history_request *request,
                       const struct cairn_rule_filter *filter, struct cairn_history_report **out)
{
    struct history_admin_request keep = { .base = *request, .filter = filter };
    keep.base.verb = CAIRN_HISTORY_KEEP;
    return call_admin(cairn, &keep, out);
}

int cairn_history_rules(struct cairn *cairn, const struct cairn_rules_options *options,
                        struct cairn_history_report **out)
{
    struct history_admin_request list = {
        .base = { .verb = CAIRN_HISTORY_LIST, .timeout_ms = options->timeout_ms },
        .listing = *options,
    };
    return call_admin(cairn, &list, out);
}

int snapshot_create_expiring(struct cairn *cairn, const char *name, struct span prefix,
                             uint64_t life_us, struct cairn_history_report **out)
{
    struct history_admin_request create = { .base = { .verb = CAIRN_HISTORY_SNAPSHOT_CREATE,
                                                      .prefix = prefix.data,
                                                      .prefix_size = prefix.size,
                                                      .name = name },
                                            .life_us = life_us };
    return call_admin(cairn, &create, out);
}

static int change(struct cairn *cairn, const struct history_admin_request *request)
{
    struct cairn_history_report *report;
    int status = call_admin(cairn, request, &report);
    free(report);
    return status;
}

int schedule_set(struct cairn *cairn, const struct snapshot_schedule *schedule, bool is_forced)
{
    struct history_admin_request set = { .base = { .prefix = schedule->prefix,
                                                   .prefix_size = schedule->prefix_size,
                                                   .name = schedule->name,
                                                   .is_forced = is_forced },
                                         .action = HISTORY_ADMIN_SCHEDULE_SET,
                                         .every_us = schedule->every_us,
                                         .keep_count = schedule->keep_count };
    return change(cairn, &set);
}

int schedule_delete(struct cairn *cairn, const char *name, bool with_snapshots)
{
    struct history_admin_request removal = { .base = { .name = name, .is_forced = with_snapshots },
                                             .action = HISTORY_ADMIN_SCHEDULE_REMOVE };
    return change(cairn, &removal);
}

int backup_record_report(struct cairn *cairn, const char *name, uint64_t time, uint64_t every_us,
                         uint32_t troubles)
{
    const struct backup_record record = {
        .name = name, .time = time, .every_us = every_us, .troubles = troubles
    };
    return backup_record_send(cairn, &record, 0);
}

int backup_record_send(struct cairn *cairn, const struct backup_record *record, uint32_t timeout_ms)
{
    struct history_admin_request report = {
        .base = { .name = record->name, .timeout_ms = timeout_ms },
        .action = HISTORY_ADMIN_BACKUP_REPORT,
        .every_us = record->every_us,
        .troubles = record->troubles,
        .time = record->time,
        .unchanged_until = record->unchanged_until,
        .cause = record->cause,
    };
    return change(cairn, &report);
}

int backup_check_unchanged(struct cairn *cairn, uint64_t time, struct backup_check *out)
{
    struct history_admin_request check = { .base.name = "",
                                           .action = HISTORY_ADMIN_BACKUP_CHECK,
                                           .time = time };
    struct cairn_history_report *report;
    int status = call_admin(cairn, &check, &report);
    *out = (struct backup_check){ 0 };
    if (status == 0) {
        *out = (struct backup_check){ report->time, history_extras_of(report)->log_mark };
    }
    free(report);
    return status;
}

int backup_record_forget(struct cairn *cairn, const char *name)
{
    struct history_admin_request removal = { .base = { .name = name },
                                             .action = HISTORY_ADMIN_BACKUP_FORGET };
    return change(cairn, &removal);
}

/* An event-driven request for a name that has a fallback. */
struct first_attempt {
    struct cairn *cairn;
    struct cairn_history_request fallback;
    cairn_history_done done;
    void *arg;
};

static void first_attempt_done(void *arg, int status, struct cairn_history_report *report)
{
    struct first_attempt attempt = *(struct first_attempt *)arg;
    mem_free(arg);
    if (status == ERR_NOT_FOUND) {
        sockets_touch(attempt.cairn->sockets);
        status = submit(attempt.cairn, attempt.fallback, attempt.done, attempt.arg, NULL);
        if (status == 0) {
            return;
        }
    }
    attempt.done(attempt.arg, status, report);
}

int cairn_history_submit(struct cairn *cairn, const struct cairn_history_request *request,
                         cairn_history_done done, void *arg)
{
    struct cairn_history_request fallback = fallback_of(request);
    sockets_touch(cairn->sockets);
    if (!fallback.name) {
        return submit(cairn, *request, done, arg, NULL);
    }
    struct first_attempt *attempt = MEM_TRY_NEW(NULL, struct first_attempt);
    if (!attempt) {
        return ERR_NO_MEMORY;
    }
    *attempt = (struct first_attempt){ cairn, fallback, done, arg };
    int status = submit(cairn, *request, first_attempt_done, attempt, NULL);
    if (status != 0) {
        mem_free(attempt);
    }
    return status;
}

int cairn_snapshot_open_at(struct cairn *cairn, const char *point, struct cairn_snapshot **out)
{
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_RESOLVE, .name = point };
    struct cairn_history_report *report;
    int status = cairn_history_call(cairn, &request, &report);
    status = status ? status : cairn_snapshot_at(cairn, report->time, out);
    free(report);
    return status;
}
