/* See references_view.h. */
#include "client/repair/references_view.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/client_private.h"
#include "client/history/schedules.h"

#define NAMED_SNAPSHOT_LIFE_US (24ull * 3600 * 1000 * 1000) /* in case the caller is killed */

int references_view_open(struct references_view *view, struct cairn *cairn, const char *purpose,
                         bool wants_named)
{
    *view = (struct references_view){ .cairn = cairn };
    if (!wants_named) {
        return cairn_snapshot_open(cairn, 0, &view->snapshot);
    }
    struct cairn_history_report *report = NULL;
    snprintf(view->name, sizeof view->name, "%s-%" PRIx64, purpose, sockets_now_us());
    int status = snapshot_create_expiring(cairn, view->name, span_of(NULL, 0),
                                          NAMED_SNAPSHOT_LIFE_US, &report);
    if (status != 0) {
        view->name[0] = '\0';
        return status;
    }
    status = cairn_snapshot_at(cairn, report->time, &view->snapshot);
    free(report);
    return status;
}

void references_view_close(struct references_view *view)
{
    struct cairn_history_request removal = { .verb = CAIRN_HISTORY_SNAPSHOT_REMOVE,
                                             .name = view->name };
    struct cairn_history_report *report = NULL;
    cairn_snapshot_close(view->snapshot);
    view->snapshot = NULL;
    if (view->name[0] && cairn_history_call(view->cairn, &removal, &report) == 0) {
        free(report);
    }
    view->name[0] = '\0';
}

int references_view_scan(const struct references_view *view, const char *prefix, const char *from,
                         references_taker take, void *ctx)
{
    struct cairn_scan_options options = { .prefix = prefix,
                                          .prefix_size = strlen(prefix),
                                          .from = from,
                                          .from_size = strlen(from),
                                          .meta_only = true,
                                          .references = true,
                                          .consistency = CAIRN_SNAPSHOT,
                                          .snapshot = view->snapshot };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = cairn_scan_open(view->cairn, &options, &scan);
    if (status != 0) {
        return status;
    }
    do {
        status = cairn_scan_next(scan, &entry);
    } while (status == 1 && take(ctx, span_of(entry.key, entry.key_size), &entry.meta));
    cairn_scan_close(scan);
    return status == 1 ? 0 : status;
}
