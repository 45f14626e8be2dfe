/* Snapshots that come and go with time: the coordinator takes those of schedules, and removes those
 * that a schedule no longer keeps or that have expired. All state is in the catalog.
 *
 * A schedule divides the dates into *slots* of its interval, which begin at multiples of it since a
 * Monday at 00:00 UTC. When a slot after that of its last snapshot has begun, the schedule adds a
 * pending snapshot, which verb_history_admin.c finishes like any other. Its name has the date at
 * which it is taken, so a late snapshot does not claim the state of its slot's beginning.
 *
 * Invariants
 *
 * S1 The edit that finishes a snapshot also records its date in the schedule, and a schedule has at
 *    most one pending snapshot. So no slot gets two, whoever the coordinator is. Slots that have
 *    passed are not made up for.
 * S2 Slots pass by T1 of verb_history_trim.c, and lifetimes also by T2. So one wrong clock neither
 *    hastens a schedule nor ends a lifetime early. A jump of all clocks costs a schedule one extra
 *    snapshot; T2 would instead delay the first snapshot after a single node's downtime.
 * S3 A schedule's snapshots are removed by count, never by age, and only finished ones count. So an
 *    old one goes only when a new one has come.
 * S4 A pending snapshot makes every partition keep all changes. So it is given up after PENDING_US,
 *    and the next one begins only when all partitions have the catalog's generation.
 * S5 The room for all snapshots of the schedules is reserved, so other snapshots cannot stop them.
 *
 * The coordinator looks at the schedules four times per second. The edit of S1 also removes the
 * oldest snapshot, so a new coordinator neither repeats nor skips a step. Thinning is nothing but
 * several schedules for one prefix. By S4, a name is at most 30 seconds older than its snapshot. A
 * date that lies in the future, because the clocks were set back, ages by the log's time. */
#include <stdio.h>

#include "base/check.h"
#include "base/date.h"
#include "base/point.h"
#include "request/history/verb_history_private.h"

enum {
    SECOND_US = 1000 * 1000,
    MINUTE_US = 60 * SECOND_US,
    SCHEDULES_MAX = 64,
    KEEP_COUNT_MAX = 1000,
    SUFFIX_BYTES_MAX = sizeof "-20261227T050000Z" - 1,
    NAME_BYTES_MAX = POINT_NAME_BYTES_MAX - SUFFIX_BYTES_MAX,
    /* A snapshot is late after one interval, but within these bounds. */
    LATE_US_MIN = 10 * SECOND_US,
    LATE_US_MAX = MINUTE_US,
    PENDING_US = 30 * SECOND_US,
};

/* No user can have this name, so only an administrator can remove the snapshots. */
static const char schedule_user[] = "(schedule)";

static SnapshotSchedule *schedule_find(const struct catalog *catalog, const char *name)
{
    for (size_t i = 0; i < catalog->message->n_schedules; i++) {
        if (strcmp(catalog->message->schedules[i]->name, name) == 0) {
            return catalog->message->schedules[i];
        }
    }
    return NULL;
}

static bool is_of(const NamedSnapshot *snapshot, const char *schedule_name)
{
    return strcmp(snapshot->schedule, schedule_name) == 0;
}

static size_t count_snapshots(const HistoryCatalog *all, const char *schedule_name)
{
    size_t count = 0;
    for (size_t i = 0; i < all->n_snapshots; i++) {
        count += is_of(all->snapshots[i], schedule_name);
    }
    return count;
}

/* How many more snapshots a schedule can come to have, with its pending one. */
static size_t count_lacking(const HistoryCatalog *all, const char *name, size_t keep_count)
{
    size_t count = count_snapshots(all, name);
    return count <= keep_count ? keep_count + 1 - count : 0;
}

size_t schedule_count_reserved(const struct catalog *catalog)
{
    const HistoryCatalog *all = catalog->message;
    size_t count = 0;
    for (size_t i = 0; i < all->n_schedules; i++) {
        count += count_lacking(all, all->schedules[i]->name, all->schedules[i]->keep_count);
    }
    return count;
}

/* --- Names */

/* Writes "hourly-20261227T0500Z". It has seconds if the interval is not whole minutes. */
static void format_name(const SnapshotSchedule *schedule, uint64_t date_us,
                        char out[POINT_NAME_BYTES_MAX + 1])
{
    char date[DATE_TEXT_BYTES]; /* 2026-12-27T05:00:00Z */
    date_format(date_us, date);
    snprintf(out, POINT_NAME_BYTES_MAX + 1, "%.*s-%.4s%.2s%.5s%.2s%.*sZ", NAME_BYTES_MAX,
             schedule->name, date, date + 5, date + 8, date + 14,
             schedule->every_us % MINUTE_US != 0 ? 2 : 0, date + 17);
}

/* Whether the text has the form of the dates in such names. */
static bool is_date(const char *text)
{
    static const char digits[] = "0123456789";
    if (strspn(text, digits) != 8 || text[8] != 'T') {
        return false;
    }
    size_t count = strspn(text + 9, digits);
    return (count == 4 || count == 6) && strcmp(text + 9 + count, "Z") == 0;
}

const SnapshotSchedule *schedule_find_namer(const struct catalog *catalog, const char *name)
{
    char stem[POINT_NAME_BYTES_MAX + 1];
    const char *dash = strrchr(name, '-');
    if (!dash || !is_date(dash + 1)) {
        return NULL;
    }
    snprintf(stem, sizeof stem, "%.*s", (int)(dash - name), name);
    return schedule_find(catalog, stem);
}

/* --- Requests */

int schedule_validate(const HistoryRequest *asked, struct err *err)
{
    char text[ACCESS_TEXT_BYTES];
    if (!point_is_name(asked->name) || strlen(asked->name) > NAME_BYTES_MAX) {
        return err_set(err, ERR_USAGE,
                       "\"%.70s\" cannot name a schedule: use a letter followed by up to %d "
                       "letters, digits, dots, underscores or dashes",
                       access_escape_quoted(span_of_string(asked->name), text), NAME_BYTES_MAX - 1);
    }
    if (asked->action == HISTORY_ACTION(SCHEDULE_REMOVE)) {
        return 0;
    }
    if (asked->every_us == 0 || asked->every_us % SECOND_US != 0) {
        return err_set(err, ERR_USAGE, "a schedule's interval must be whole seconds, at least 1");
    }
    if (asked->keep_count == 0 || asked->keep_count > KEEP_COUNT_MAX) {
        return err_set(err, ERR_USAGE, "a schedule can keep 1 to %d snapshots", KEEP_COUNT_MAX);
    }
    return 0;
}

static int judge_room(const struct catalog *catalog, const SnapshotSchedule *old,
                      const HistoryRequest *asked, struct err *err)
{
    const HistoryCatalog *all = catalog->message;
    size_t needed = all->n_snapshots + schedule_count_reserved(catalog) +
                    count_lacking(all, asked->name, asked->keep_count) -
                    (old ? count_lacking(all, old->name, old->keep_count) : 0);
    if (!old && all->n_schedules >= SCHEDULES_MAX) {
        return err_set(err, ERR_LIMIT, "a cluster can have %d schedules; remove one first",
                       SCHEDULES_MAX);
    }
    if (needed > catalog_capacity(catalog)) { /* S5 */
        return err_set(err, ERR_LIMIT,
                       "the cluster would need %zu named snapshots, and can have %zu; keep fewer, "
                       "or remove some",
                       needed, catalog_capacity(catalog));
    }
    return CATALOG_APPLIES;
}

/* A removed schedule can have left snapshots, which a new one of that name takes over. */
static bool discards_snapshots(const HistoryCatalog *all, const HistoryRequest *asked)
{
    size_t count = 0;
    for (size_t i = 0; i < all->n_snapshots; i++) {
        const NamedSnapshot *snapshot = all->snapshots[i];
        if (snapshot->time != 0 && is_of(snapshot, asked->name) &&
            (++count > asked->keep_count ||
             !span_equal(span_of_field(snapshot->prefix), span_of_field(asked->prefix)))) {
            return true;
        }
    }
    return false;
}

int schedule_judge(const struct catalog *catalog, const HistoryRequest *asked, struct err *err)
{
    char text[ACCESS_TEXT_BYTES];
    const SnapshotSchedule *old = schedule_find(catalog, asked->name);
    if (asked->action == HISTORY_ACTION(SCHEDULE_REMOVE)) {
        return old || (asked->is_forced && count_snapshots(catalog->message, asked->name) > 0)
                   ? CATALOG_APPLIES
                   : err_set(err, ERR_NOT_FOUND, "there is no schedule named %s", asked->name);
    }
    if (!asked->is_forced && old &&
        !span_equal(span_of_field(old->prefix), span_of_field(asked->prefix))) {
        return err_set(err, ERR_CONDITION_FAILED,
                       "the schedule %s exists for the prefix \"%.60s\"; choose another --name, or "
                       "replace it with --force",
                       asked->name, access_escape_quoted(span_of_field(old->prefix), text));
    }
    bool reaches_less = old ? asked->keep_count < old->keep_count || asked->every_us < old->every_us
                            : discards_snapshots(catalog->message, asked);
    if (!asked->is_forced && reaches_less) {
        return err_set(err, ERR_CONDITION_FAILED,
                       "these settings would discard older snapshots of the schedule %s; add "
                       "--force to do that",
                       asked->name);
    }
    return judge_room(catalog, old, asked, err);
}

/* Removes the schedule's finished snapshots except the newest `keep_count` (S3). */
static void thin(struct catalog *catalog, const char *schedule_name, size_t keep_count)
{
    size_t count = 0;
    for (size_t i = catalog->message->n_snapshots; i > 0; i--) {
        const NamedSnapshot *snapshot = catalog->message->snapshots[i - 1];
        if (is_of(snapshot, schedule_name) && snapshot->time != 0 && ++count > keep_count) {
            catalog_remove_snapshot(catalog, snapshot);
        }
    }
}

static NamedSnapshot *find_pending(const HistoryCatalog *all, const SnapshotSchedule *schedule)
{
    for (size_t i = all->n_snapshots; i > 0; i--) {
        if (all->snapshots[i - 1]->time == 0 && is_of(all->snapshots[i - 1], schedule->name)) {
            return all->snapshots[i - 1];
        }
    }
    return NULL;
}

bool schedule_apply(struct history_admin *admin, const HistoryRequest *asked)
{
    struct catalog *catalog = &admin->catalog;
    HistoryCatalog *all = catalog->message;
    SnapshotSchedule *schedule = schedule_find(catalog, asked->name);
    bool is_removed = asked->action == HISTORY_ACTION(SCHEDULE_REMOVE);
    if (schedule && (is_removed ||
                     !span_equal(span_of_field(schedule->prefix), span_of_field(asked->prefix)))) {
        const NamedSnapshot *pending = find_pending(all, schedule);
        if (pending) {
            catalog_remove_snapshot(catalog, pending);
        }
        catalog_erase(catalog, (void *)&all->schedules, &all->n_schedules, schedule);
        schedule = NULL;
    }
    if (is_removed && asked->is_forced) {
        thin(catalog, asked->name, 0);
    }
    if (is_removed) {
        return true;
    }
    if (!schedule) {
        schedule = catalog_append(catalog, (void *)&all->schedules, &all->n_schedules,
                                  &cairn__v1__snapshot_schedule__descriptor);
        if (!schedule) {
            return false;
        }
        schedule->name = asked->name;
        schedule->prefix = asked->prefix;
        schedule->last_us = history_latest_us(admin);
        schedule->last_time = request_time(&admin->requests->host);
    }
    schedule->every_us = asked->every_us;
    schedule->keep_count = asked->keep_count;
    catalog->is_edited = true;
    thin(catalog, schedule->name, schedule->keep_count);
    return true;
}

/* --- Time */

/* Whether the schedule's next snapshot has been due for `margin_us`. */
static bool is_due(const struct history_admin *admin, const SnapshotSchedule *schedule,
                   uint64_t margin_us)
{
    static const uint64_t since_monday_us = 3ULL * 24 * 60 * MINUTE_US; /* of 1 January 1970 */
    if (!schedule->has_begun) {
        return margin_us == 0 ||
               history_has_elapsed(admin, margin_us, schedule->last_us, schedule->last_time);
    }
    uint64_t slot_us =
        schedule->last_us - (schedule->last_us + since_monday_us) % schedule->every_us;
    return history_has_elapsed(admin, schedule->every_us + margin_us, slot_us,
                               schedule->last_time); /* S2 */
}

bool schedule_is_late(const struct history_admin *admin, const SnapshotSchedule *schedule)
{
    uint64_t margin_us = schedule->every_us < LATE_US_MIN ? LATE_US_MIN : schedule->every_us;
    return is_due(admin, schedule, margin_us < LATE_US_MAX ? margin_us : LATE_US_MAX);
}

void schedule_note_finished(struct history_admin *admin, NamedSnapshot *snapshot)
{
    SnapshotSchedule *schedule = schedule_find(&admin->catalog, snapshot->schedule);
    if (schedule) {
        schedule->has_begun = true;
        schedule->last_us = snapshot->life_from_us; /* S1 */
        schedule->last_time = snapshot->time;
    } else if (snapshot->life_us != 0) {
        snapshot->life_from_us = history_latest_us(admin); /* S2 */
    }
}

bool schedule_awaits(const struct history_admin *admin, const NamedSnapshot *pending)
{
    uint64_t date_us = history_earliest_us(admin);
    return schedule_find(&admin->catalog, pending->schedule) &&
           date_us < pending->life_from_us + PENDING_US && /* S4 */
           date_us + PENDING_US > pending->life_from_us;
}

/* Adds the schedule's pending snapshot. Returns false if out of memory. */
static bool begin(struct history_admin *admin, const SnapshotSchedule *schedule, uint64_t date_us)
{
    struct catalog *catalog = &admin->catalog;
    HistoryRequest asked = CAIRN__V1__HISTORY_REQUEST__INIT;
    char name[POINT_NAME_BYTES_MAX + 1];
    format_name(schedule, date_us, name);
    if (catalog_find_snapshot(catalog, name) ||
        catalog->message->n_snapshots >= catalog_capacity(catalog)) {
        return true; /* the name changes with the date, and S5 leaves room */
    }
    asked.name = arena_try_alloc(&catalog->arena, sizeof name);
    asked.user = (char *)(uintptr_t)schedule_user;
    asked.prefix = schedule->prefix;
    NamedSnapshot *snapshot = asked.name ? catalog_add_pending(catalog, &asked) : NULL;
    if (!snapshot) {
        return false;
    }
    memcpy(snapshot->name, name, sizeof name);
    snapshot->schedule = schedule->name;
    snapshot->life_from_us = date_us;
    return true;
}

static bool has_expired(const struct history_admin *admin, const NamedSnapshot *snapshot)
{
    return snapshot->life_us != 0 && snapshot->time != 0 &&
           history_has_passed(admin, snapshot->life_us, snapshot->life_from_us, snapshot->time);
}

bool schedule_edit(struct history_admin *admin, bool is_pushed)
{
    uint64_t date_us = history_earliest_us(admin);
    struct catalog *catalog = &admin->catalog;
    const HistoryCatalog *all = catalog->message;
    for (size_t i = all->n_snapshots; i > 0; i--) {
        if (has_expired(admin, all->snapshots[i - 1])) {
            catalog_remove_snapshot(catalog, all->snapshots[i - 1]);
        }
    }
    for (size_t i = 0; i < all->n_schedules; i++) {
        const SnapshotSchedule *schedule = all->schedules[i];
        if (catalog->is_edited) { /* a snapshot may have been finished */
            thin(catalog, schedule->name, schedule->keep_count);
        }
        bool may_begin = is_pushed && date_us != 0; /* S4 */
        if (may_begin && is_due(admin, schedule, 0) && !find_pending(all, schedule) &&
            !begin(admin, schedule, date_us)) {
            return false;
        }
    }
    return true;
}
