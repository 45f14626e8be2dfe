/* The functions of cairn.h that administer history: wrappers of features/history_admin.c. */
#include <stdlib.h>

#include "client/client_private.h"

struct waiting_report {
    bool is_done;
    int status;
    struct cairn_history_report *report;
};

static void report_done(void *arg, int status, struct cairn_history_report *report)
{
    *(struct waiting_report *)arg = (struct waiting_report){ true, status, report };
}

int cairn_history_call(struct cairn *cairn, const struct cairn_history_request *request,
                       struct cairn_history_report **out)
{
    struct waiting_report waiting = { 0 };
    uint64_t id;
    int status =
        core_history_submit(cairn->core, request, report_done, &waiting, sockets_now_us(), &id);
    status = status ? status : client_wait_for(cairn, &waiting.is_done, id);
    *out = waiting.report;
    return status ? status : waiting.status;
}

int cairn_history_submit(struct cairn *cairn, const struct cairn_history_request *request,
                         cairn_history_done done, void *arg)
{
    sockets_touch(cairn->sockets);
    return core_history_submit(cairn->core, request, done, arg, sockets_now_us(), NULL);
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
