/* Finds the commit time of a date within a skew (verb_history_resolve.c), by the dates that the
 * changes have recorded.
 *
 * A journal as a whole is not sorted by those dates, because some come from the wrong clock. But
 * while the clocks agree and none jumps, the log's time gains 7 s in 8 (base/hlc.h). Such a *steady
 * period* is a line that gives each date its approximate commit time. The primaries bisect their
 * journals within WINDOW_US of that, for the last change that is not dated later.
 *
 * Every node follows the present period, and the coordinator records it in the catalog. If
 * several nodes stop at once, its last minute may be forgotten.
 *
 * A date is refused unless its window lies in one period, and no other line has that date. Clocks
 * that are wrong together look steady too, so two kinds of period do not count:
 *
 *   S1  Those between two periods of one line. The clocks were changed, and then changed back.
 *   S2  Those of a skew that ends early, because the date overtakes the log's time. The clocks may
 *       have been behind. A long outage or a greater jump ahead looks the same. */
#include "base/hlc.h"
#include "request/history/past_read.h"
#include "request/history/verb_history_private.h"

enum {
    STRAY_US = 500 * 1000, /* a period ends when the log's time is this far from its line */
    WINDOW_US = HLC_DATED_US + 2 * STRAY_US, /* clocks differ, and so do the nodes' lines */
    RECORD_US = 60 * 1000 * 1000,
    PERIODS_MAX = 256, /* beyond it, the oldest is forgotten */
};

static uint64_t distance(uint64_t a, uint64_t b)
{
    return a > b ? a - b : b - a;
}

static uint64_t log_us_at(const SteadyPeriod *period, uint64_t date_us)
{
    int64_t passed_us = (int64_t)(date_us - period->date_us);
    return period->from_us + (uint64_t)(passed_us - passed_us / HLC_SLOWER);
}

static bool share_line(const SteadyPeriod *a, const SteadyPeriod *b)
{
    return distance(log_us_at(a, b->date_us), b->from_us) <= STRAY_US;
}

static bool has_window(const SteadyPeriod *period)
{
    return period->until_us - period->from_us >= 2 * (uint64_t)WINDOW_US;
}

/* S2 */
static bool is_overtaken(const struct history_dates *dates, const SteadyPeriod *period)
{
    return dates->in_step_us != 0 &&
           log_us_at(period, dates->in_step_us) > dates->in_step_us + WINDOW_US;
}

/* --- Periods */

void dates_watch(struct history_dates *dates, uint64_t date_us, uint64_t log_us)
{
    SteadyPeriod *present = &dates->present;
    bool is_ahead = date_us != 0 && log_us >= date_us + HLC_DATED_US;
    dates->in_step_us = is_ahead ? 0 : date_us;
    if (date_us != 0 && present->date_us != 0 &&
        distance(log_us_at(present, date_us), log_us) <= STRAY_US) {
        present->until_us = log_us;
        return;
    }
    if (has_window(present)) {
        dates->previous = *present;
    }
    if (is_overtaken(dates, &dates->previous)) {
        dates->previous = (SteadyPeriod){ 0 };
    }
    *present =
        (SteadyPeriod){ .date_us = is_ahead ? date_us : 0, .from_us = log_us, .until_us = log_us };
}

/* Adds the period to the catalog, unless that lacks at most `spare_us` of it. */
static bool record(struct catalog *catalog, const SteadyPeriod *period, uint64_t spare_us)
{
    HistoryCatalog *all = catalog->message;
    if (!has_window(period)) {
        return true;
    }
    for (size_t i = 0; i < all->n_periods; i++) {
        SteadyPeriod *known = all->periods[i];
        /* A node that has restarted knows only the rest of the period. */
        bool is_continued = !known->is_over || period->from_us <= known->until_us;
        if (share_line(known, period) && is_continued && known->from_us <= period->until_us) {
            if (period->until_us > known->until_us + spare_us) {
                known->until_us = period->until_us;
                catalog->is_edited = true;
            }
            return true;
        }
    }
    if (all->n_periods >= PERIODS_MAX) {
        catalog_erase(catalog, (void *)&all->periods, &all->n_periods, all->periods[0]);
    }
    SteadyPeriod *added = catalog_append(catalog, (void *)&all->periods, &all->n_periods,
                                         &cairn__v1__steady_period__descriptor);
    if (added) {
        added->date_us = period->date_us;
        added->from_us = period->from_us;
        added->until_us = period->until_us;
    }
    return added != NULL;
}

bool dates_edit(struct history_admin *admin)
{
    struct history_dates *dates = &admin->dates;
    struct catalog *catalog = &admin->catalog;
    HistoryCatalog *all = catalog->message;
    /* A new coordinator may be the last node that knows the period's recent part. */
    uint64_t spare_us = dates->term == admin->term ? RECORD_US : 0;
    dates->term = admin->term;
    if (all->n_rules > 0 &&
        !(record(catalog, &dates->previous, 0) && record(catalog, &dates->present, spare_us))) {
        return false;
    }
    for (size_t i = 0; i < all->n_periods; i++) {
        SteadyPeriod *known = all->periods[i];
        if (!known->is_over && (!dates->present.date_us || !share_line(known, &dates->present))) {
            known->is_over = catalog->is_edited = true;
        }
    }
    while (all->n_periods > 0 && is_overtaken(dates, all->periods[all->n_periods - 1])) {
        all->n_periods--;
        catalog->is_edited = true;
    }
    return true;
}

/* Returns the recorded periods, then the present one if there is one, and then NULL. */
static const SteadyPeriod *period_at(const struct history_admin *admin, size_t index)
{
    const HistoryCatalog *all = admin->catalog.message;
    if (index < all->n_periods) {
        return all->periods[index];
    }
    return index == all->n_periods && admin->dates.present.date_us ? &admin->dates.present : NULL;
}

/* S1 */
static bool is_detour(const struct history_admin *admin, size_t index)
{
    const SteadyPeriod *later;
    for (size_t i = index + 1; (later = period_at(admin, i)); i++) {
        for (size_t j = 0; j < index && !share_line(period_at(admin, index), later); j++) {
            if (share_line(period_at(admin, j), later)) {
                return true;
            }
        }
    }
    return false;
}

enum dates_verdict dates_plan(const struct history_admin *admin, uint64_t date_us, StepRequest *out)
{
    enum dates_verdict verdict = DATES_REFUSE;
    const SteadyPeriod *period, *found = NULL;
    for (size_t i = 0; (period = period_at(admin, i)); i++) {
        uint64_t log_us = log_us_at(period, date_us);
        bool is_growing = period == &admin->dates.present;
        if (!period_at(admin, i + 1) && is_overtaken(&admin->dates, period)) {
            return DATES_REFUSE; /* until dates_edit has applied S2 */
        }
        if (log_us < period->from_us || (log_us > period->until_us && !is_growing) ||
            is_detour(admin, i)) {
            continue;
        }
        if (found && !share_line(found, period)) {
            return DATES_REFUSE;
        }
        found = period;
        bool has_passed = log_us + WINDOW_US <= period->until_us;
        if (log_us >= period->from_us + WINDOW_US && (has_passed || is_growing)) {
            verdict = has_passed ? DATES_SEARCH : DATES_WAIT;
            out->time = hlc_from_us(log_us - WINDOW_US);
            out->until = hlc_from_us(log_us + WINDOW_US);
        }
    }
    out->step = HISTORY_STEP(DATE);
    out->date_us = date_us;
    return verdict;
}

/* --- A primary's part */

static bool take_origin(void *ctx, const struct history_change *change)
{
    *(struct history_origin *)ctx = change->origin;
    return false;
}

static int bisect(struct store_replica *store, const StepRequest *asked, uint64_t *time)
{
    SteadyPeriod line = { .date_us = asked->date_us,
                          .from_us = hlc_to_us(asked->time) + WINDOW_US };
    for (uint64_t until = asked->until; *time < until;) {
        uint64_t middle = *time + (until - *time) / 2;
        struct journal_query query = { .since = middle, .until = until, .examine_max = 1 };
        struct history_origin next = { 0 };
        struct span last;
        struct err err;
        int status = store_journal_walk(store, &query, take_origin, &next, &last, &err);
        if (status < 0) {
            return status;
        }
        uint64_t stray_us = distance(log_us_at(&line, next.wall_us), hlc_to_us(next.time));
        if (status == 1 && stray_us > WINDOW_US) {
            *time = UINT64_MAX; /* a wrong clock that the coordinator has not seen */
        } else if (status == 1 && next.wall_us <= asked->date_us) {
            *time = next.time;
        } else {
            until = middle;
        }
    }
    return 0;
}

bool dates_search(struct request *request, const StepRequest *asked, struct replica *replica,
                  StepResponse *out)
{
    if (!past_is_final(replica, asked->until, span_of(NULL, 0), span_of(NULL, 0))) {
        past_advance(request, replica, asked->until);
        return false;
    }
    uint64_t time = out->time > asked->time ? out->time : asked->time;
    request_fetch_begin(request);
    int status = bisect(replica_store(replica), asked, &time);
    if (request_fetch_end(request) || status != 0) {
        return false;
    }
    out->time = time;
    return true;
}
