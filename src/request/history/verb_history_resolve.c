/* Turns a point in the past (base/point.h) into a commit time, on the coordinator.
 *
 * A date is a commit time only while the log's time follows the clocks. After a clock has jumped
 * forward, the log's time stays ahead until the date has caught up with it (base/hlc.h). The writes
 * of such a period have later times than their dates, so a read at one of these dates would miss
 * them. Every node watches for this *skew*, and the coordinator records it in the catalog. Dates
 * within a skew are searched in the journals (verb_history_dates.c), or else refused.
 *
 * A skew lasts for up to eight times the length of the jump.
 *
 * In a *dispute*, no majority of the clocks agrees, and the coordinator's own may be wrong. It can
 * then neither count back from the present nor be sure to see a skew. Until the dispute ends, it
 * refuses ages, and the dates since the log's time was last in step. The next coordinator must know
 * that date too, so it is recorded as an empty skew, which is later extended or removed.
 *
 * Points resolve as follows:
 *
 *   point               commit time
 *   a name              from the catalog; size and completeness are measured only for a listing
 *   now                 the latest entry that a confirmed primary has applied, but at most 2 s ago
 *   a date or an age    the end of that microsecond; a date up to 1 s ahead waits until it has come
 *   a transaction id    its time, or with ~ one less */
#include <stdio.h>

#include "base/date.h"
#include "base/point.h"
#include "request/history/verb_history_private.h"

enum {
    /* A skew begins above this and ends below HLC_DATED_US, so that it does not flap. */
    SKEW_US = 2 * HLC_DATED_US,
    SKEW_SPARE_US = 60 * 1000 * 1000, /* added to its expected end, to update the catalog seldom */
    SPREAD_US = 250 * 1000,           /* a jump of the log's time reaches every node within this */
    /* A client's clock may be ahead by this much. Its request waits until the date has come. */
    FUTURE_US = 1000 * 1000,
    BROADCAST_US = 2 * 1000 * 1000,
};

uint64_t history_date_us(const struct request_host *host)
{
    return hlc_wall(host->hlc, env_wall_us(host->env));
}

/* --- Skew */

/* The latest that the date can have been at this monotonic time. */
static uint64_t latest_date_us(const struct history_admin *admin, uint64_t at_us)
{
    return at_us + (uint64_t)admin->clock.latest_us;
}

/* By how much the log's time is certainly ahead of the date. */
static uint64_t skew_us(const struct history_admin *admin)
{
    const struct request_host *host = &admin->requests->host;
    uint64_t log_us = hlc_to_us(request_time(host));
    uint64_t date_us = latest_date_us(admin, env_now_us(host->env));
    return admin->clock.latest_us != 0 && log_us > date_us ? log_us - date_us : 0;
}

static bool is_disputed(const struct request_host *host, const struct history_view *view)
{
    int64_t own_us = (int64_t)(history_date_us(host) - env_now_us(host->env));
    return view->is_split && view->earliest_us != 0 &&
           (own_us > view->earliest_us + SKEW_US || own_us < view->latest_us - SKEW_US);
}

void history_watch_clock(struct history_admin *admin, const struct history_view *view)
{
    int64_t latest_us = view->latest_us;
    bool is_agreed = !view->is_split && latest_us - view->earliest_us < SKEW_US;
    struct history_clock *clock = &admin->clock;
    uint64_t now_us = env_now_us(admin->requests->host.env);
    if (clock->latest_us == 0) {
        clock->in_step_us = now_us;
    } else if (latest_us > clock->latest_us + SKEW_US) {
        clock->jumped_us = clock->in_step_us;
        clock->before_jump_us = clock->latest_us;
    } else if (clock->jumped_us != 0 && latest_us < clock->before_jump_us + SKEW_US) {
        /* The date has jumped back, so the log's time has been ahead since it jumped forward. */
        clock->in_step_us = clock->jumped_us;
        clock->jumped_us = 0;
    }
    clock->latest_us = latest_us;
    clock->earliest_us = view->earliest_us;
    clock->is_disputed = is_disputed(&admin->requests->host, view);
    if (is_agreed && skew_us(admin) < HLC_DATED_US) {
        bool is_alone = admin->requests->host.groups->topology->node_count == 1;
        clock->in_step_us = is_alone ? now_us : now_us - SPREAD_US;
    }
    dates_watch(&admin->dates, is_agreed ? latest_date_us(admin, now_us) : 0,
                hlc_to_us(request_time(&admin->requests->host)));
}

/* Returns the date at which the recorded dispute began, or UINT64_MAX if there is none. */
static uint64_t recorded_dispute_us(const HistoryCatalog *all)
{
    size_t count = all->n_skews_us;
    bool is_empty = count >= 2 && all->skews_us[count - 2] == all->skews_us[count - 1];
    return is_empty ? all->skews_us[count - 1] : UINT64_MAX;
}

bool history_note_skew(struct history_admin *admin)
{
    Cairn__V1__HistoryCatalog *all = admin->catalog.message;
    uint64_t date_us = latest_date_us(admin, env_now_us(admin->requests->host.env));
    uint64_t ahead_us = skew_us(admin), end_us = date_us + ahead_us * HLC_SLOWER;
    uint64_t *until_us = all->n_skews_us > 0 ? &all->skews_us[all->n_skews_us - 1] : NULL;
    const struct history_clock *clock = &admin->clock;
    uint64_t doubt_us = (uint64_t)(clock->latest_us - clock->earliest_us);
    bool has_dispute = until_us && recorded_dispute_us(all) != UINT64_MAX;
    if (clock->latest_us == 0 || (has_dispute && doubt_us >= SKEW_US)) {
        return true;
    }
    if (has_dispute) {
        *until_us = end_us + SKEW_SPARE_US;
        all->n_skews_us -= ahead_us < HLC_DATED_US ? 2 : 0; /* the later date was right */
        admin->catalog.is_edited = true;
        return true;
    }
    if (clock->is_disputed && doubt_us >= SKEW_US && all->n_rules + all->n_snapshots > 0) {
        uint64_t since_us = clock->in_step_us + (uint64_t)clock->earliest_us;
        bool is_covered = until_us && *until_us > date_us - doubt_us + SKEW_US;
        return is_covered || catalog_add_skew(&admin->catalog, since_us, since_us);
    }
    if (until_us && *until_us > date_us + SKEW_US) { /* a recorded period lasts */
        if (ahead_us < HLC_DATED_US || end_us > *until_us) {
            *until_us = ahead_us < HLC_DATED_US ? date_us : end_us + SKEW_SPARE_US;
            admin->catalog.is_edited = true;
        }
        return true;
    }
    if (ahead_us < SKEW_US || all->n_rules + all->n_snapshots == 0) {
        return true;
    }
    return catalog_add_skew(&admin->catalog, latest_date_us(admin, admin->clock.in_step_us),
                            end_us + SKEW_SPARE_US);
}

static bool is_in_skew(const struct history_admin *admin, uint64_t date_us)
{
    const Cairn__V1__HistoryCatalog *all = admin->catalog.message;
    for (size_t i = 0; i + 1 < all->n_skews_us; i += 2) {
        if (date_us >= all->skews_us[i] && date_us < all->skews_us[i + 1]) {
            return true;
        }
    }
    /* One that is not recorded yet. */
    return skew_us(admin) >= SKEW_US && date_us >= latest_date_us(admin, admin->clock.in_step_us);
}

/* --- Points */

static void answer_time(struct request *request, uint64_t time)
{
    HistoryReport report = CAIRN__V1__HISTORY_REPORT__INIT;
    report.time = time;
    history_answer(request, &report);
}

/* The time of the latest applied entry is enough for "now". Unlike a clock's reading, it is below
 * the times of later writes even if the clocks differ. It is raised on an idle cluster, where
 * trimming by age could soon pass it. */
static void now_confirmed(struct broadcast *broadcast)
{
    struct history_request *history = container_of(broadcast, struct history_request, broadcast);
    uint64_t recent = hlc_from_us(history_date_us(history->request->host) - SKEW_US);
    history->missing = broadcast->missing;
    if (broadcast->is_complete) {
        answer_time(history->request, broadcast->time > recent ? broadcast->time : recent);
    } else {
        request_park(history->request);
    }
}

static void resolve_now(struct history_request *history)
{
    StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
    message.step = HISTORY_STEP(CONFIRM);
    history->broadcast.done = now_confirmed;
    broadcast_begin(&history->broadcast, request_owner(history->request),
                    &(struct broadcast_plan){ .message = &message, .timeout_us = BROADCAST_US });
}

static void resolve_name(struct history_request *history)
{
    struct request *request = history->request;
    const NamedSnapshot *snapshot =
        catalog_find_snapshot(&history_of(request)->catalog, history->asked->name);
    struct err err;
    if (snapshot && snapshot->time != 0 &&
        history_may_see(history, span_of_field(snapshot->prefix))) {
        history_answer_snapshot(request, snapshot);
        return;
    }
    err_set(&err, ERR_NOT_FOUND, "there is no snapshot named %s", history->asked->name);
    request_fail(request, err.code, err.text);
}

static void fail_future(struct request *request)
{
    char now[DATE_TEXT_BYTES];
    struct err err;
    err_set(&err, ERR_USAGE,
            "%s is in the future: it is %s now, and a date without an offset is in UTC",
            request->history->asked->name, date_format(history_date_us(request->host), now));
    request_fail(request, err.code, err.text);
}

static void fail_skewed(struct request *request)
{
    request_fail(request, ERR_NO_HISTORY,
                 "a wrong clock has left the commit time of that date unknown; use an earlier "
                 "date, a named snapshot, or a transaction id from `cairn log`");
}

static bool is_in_dispute(const struct history_admin *admin, struct point point)
{
    const struct history_clock *clock = &admin->clock;
    if (point.kind != POINT_DATE) {
        return point.kind == POINT_AGO && clock->is_disputed;
    }
    return point.value >= recorded_dispute_us(admin->catalog.message) ||
           (clock->is_disputed && point.value >= clock->in_step_us + (uint64_t)clock->earliest_us);
}

static void date_searched(struct broadcast *broadcast)
{
    struct history_request *history = container_of(broadcast, struct history_request, broadcast);
    history->missing = broadcast->missing;
    if (broadcast->time == UINT64_MAX) {
        fail_skewed(history->request);
    } else if (broadcast->is_complete) {
        answer_time(history->request, broadcast->time);
    } else {
        request_park(history->request);
    }
}

static void search_date(struct request *request, uint64_t date_us)
{
    StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
    struct broadcast_plan plan = { .message = &message, .timeout_us = BROADCAST_US };
    enum dates_verdict verdict = dates_plan(history_of(request), date_us, &message);
    if (verdict == DATES_REFUSE) {
        fail_skewed(request);
    } else if (verdict == DATES_WAIT) {
        request_park(request);
    } else {
        request->history->broadcast.done = date_searched;
        broadcast_begin(&request->history->broadcast, request_owner(request), &plan);
    }
}

static void resolve_date(struct request *request, uint64_t date_us)
{
    uint64_t now_us = history_date_us(request->host);
    if (date_us > now_us + FUTURE_US) {
        fail_future(request);
    } else if (is_in_skew(history_of(request), date_us)) {
        search_date(request, date_us);
    } else if (date_us >= now_us) {
        request_park(request);
    } else {
        answer_time(request, hlc_from_us(date_us + 1) - 1); /* the end of that microsecond */
    }
}

void history_resolve(struct history_request *history)
{
    struct request *request = history->request;
    history->date_us = history->date_us ? history->date_us : history_date_us(request->host);
    uint64_t now_us = history->date_us;
    struct point point = { POINT_NOW, 0 };
    point_parse(history->asked->name, &point); /* verb_history.c has checked it */
    if (point.kind == POINT_NOW || (point.kind == POINT_AGO && point.value == 0)) {
        resolve_now(history);
    } else if (point.kind == POINT_NAME) {
        resolve_name(history);
    } else if (is_in_dispute(history_of(request), point)) {
        request_fail(request, ERR_NO_HISTORY,
                     "the nodes' clocks differ, so that date or age is ambiguous; set the clocks, "
                     "or use a named snapshot or a transaction id from `cairn log`");
    } else if (point.kind == POINT_DATE) {
        resolve_date(request, point.value);
    } else if (point.kind == POINT_AGO) {
        resolve_date(request, point.value < now_us ? now_us - point.value : 0);
    } else if (hlc_to_us(point.value) > hlc_to_us(request_time(request->host)) + SKEW_US) {
        fail_future(request);
    } else {
        answer_time(request, point.value);
    }
}
