/* The query parameters that say which state a read or a listing sees. See rest.h.
 *
 * `at` names a point in the past, and only the cluster can convert that to a commit time. Meanwhile
 * the exchange has the handler `resolving`, so that its own handler hears of no disconnect before it
 * has any state. */
#include <stdlib.h>

#include "base/err.h"
#include "door/api/api.h"
#include "door/door_private.h"
#include "door/http/http_text.h"
#include "door/rest/rest.h"

static const struct exchange_handler resolving = { 0 };

static void resolved(void *arg, int status, struct cairn_history_report *report)
{
    struct exchange *exchange = arg;
    struct cairn *cairn = exchange->principal->cairn;
    char detail[API_DETAIL_BYTES];

    exchange->handler = exchange->state;
    exchange->state = NULL;
    if (status == 0) {
        exchange->past_time = report->time;
        status = cairn_snapshot_at(cairn, report->time, &exchange->past);
    }
    free(report);
    if (status || !exchange->carrier) {
        exchange_fail(exchange, status ? api_point_error(status) : ERR_CANCELLED,
                      api_history_detail(cairn, status, detail));
    } else {
        exchange->handler->run(exchange);
    }
}

static void resolve(struct exchange *exchange)
{
    struct buf point = { 0 };

    if (!rest_parameter(exchange, "at", &point)) {
        buf_fini(&point);
        return;
    }
    bool is_text = point.size > 0 && !memchr(point.data, 0, point.size);
    buf_append(&point, "", 1);
    if (is_text) {
        struct cairn_history_request request = { .verb = CAIRN_HISTORY_RESOLVE,
                                                 .name = (const char *)point.data };
        exchange->state = (void *)exchange->handler;
        exchange->handler = &resolving;
        door_wake(exchange->door);
        int status = cairn_history_submit(exchange->principal->cairn, &request, resolved, exchange);
        if (status) {
            resolved(exchange, status, NULL);
        }
    } else {
        exchange_refuse(exchange, 400,
                        "at must be a snapshot's name, a date, an age or a transaction's id");
    }
    buf_fini(&point);
}

bool rest_reading_of(struct exchange *exchange, struct rest_reading *out)
{
    struct span consistency = http_text_parameter(exchange->query, "consistency");
    struct span most = http_text_parameter(exchange->query, "max_staleness_ms");

    *out = (struct rest_reading){ 0 };
    if (http_text_parameter(exchange->query, "at").data) {
        if (consistency.data || most.data) {
            exchange_refuse(exchange, 400,
                            "at cannot be combined with consistency or max_staleness_ms");
            return false;
        }
        if (!exchange->past) {
            resolve(exchange);
            return false;
        }
        *out = (struct rest_reading){ .consistency = CAIRN_SNAPSHOT, .snapshot = exchange->past };
        return true;
    }
    if (http_text_equal(consistency, "lease")) {
        out->consistency = CAIRN_LEASE;
    } else if (http_text_equal(consistency, "stale")) {
        out->consistency = CAIRN_STALE;
    } else if (consistency.data && !http_text_equal(consistency, "linearizable")) {
        exchange_refuse(exchange, 400, "consistency must be linearizable, lease or stale");
        return false;
    }
    if (most.data &&
        (out->consistency != CAIRN_STALE || !http_text_number(most, &out->max_staleness_ms))) {
        exchange_refuse(exchange, 400,
                        "max_staleness_ms must be a number and requires "
                        "consistency=stale");
        return false;
    }
    return true;
}

void rest_add_staleness(struct exchange *exchange, const struct rest_reading *reading,
                        uint64_t staleness_ms)
{
    if (reading->consistency == CAIRN_SNAPSHOT) {
        char point[CAIRN_COMMIT_ID_BYTES];
        cairn_commit_format((struct cairn_commit){ .time = exchange->past_time }, point);
        exchange_head(exchange, "cairn-at", "%s", point);
    }
    if (reading->consistency != CAIRN_STALE) {
        return;
    }
    if (staleness_ms == CAIRN_STALENESS_UNKNOWN) {
        exchange_head(exchange, "cairn-staleness-ms", "unknown");
    } else {
        exchange_head(exchange, "cairn-staleness-ms", "%llu", (unsigned long long)staleness_ms);
    }
}
