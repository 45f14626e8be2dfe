/* The catalog's record of backups. `cairn backup` reports each finished layer under a name, and the
 * coordinator keeps the last report of each name. The cluster never sees the backup itself.
 *
 * A backup that follows has promised a report in every interval, and is *silent* when that is
 * overdue. A single run promises nothing, so it only has an age.
 *
 * A failed attempt adds BACKUP_FAILED and its cause to the record. It does not count as the
 * promised report, so that an alert on silence also covers failures. A single run in the directory
 * of a continuous backup changes only what the record says about the files.
 *
 * A restore uses the same records: one with BACKUP_RESTORING while it runs, and afterwards one with
 * BACKUP_MISSING, which exists only while no backup has reported.
 *
 * A backup reports the commit time of its newest layer. The coordinator turns that into a date by
 * its distance from the log's present time, because commit times can be ahead of the date.
 *
 * A continuous backup begins each cycle with a *check*, which writes nothing: every primary says
 * whether a key has changed since the newest layer's snapshot. If none has, that layer has every
 * write that was acknowledged before the check began. The report then also has the time of the
 * check, which gives the record its date. The record's commit time stays that of the layer, by
 * which the backup recognizes its directory. */
#include "cluster/backup_report.h"
#include "request/history/verb_history_private.h"

enum {
    BACKUPS_MAX = 64,
    NAME_BYTES_MAX = 255,
    /* A large layer or a restart may delay a report by so many intervals, up to the maximum. */
    MARGIN_INTERVALS = 10,
    MARGIN_US_MAX = 5 * 60 * 1000 * 1000,
    CHECK_US = 2 * 1000 * 1000,
};

int backups_validate(const HistoryRequest *asked, struct err *err)
{
    if (asked->name[0] == '\0' || strlen(asked->name) > NAME_BYTES_MAX) {
        return err_set(err, ERR_USAGE, "the name of a backup must have 1 to %d bytes",
                       NAME_BYTES_MAX);
    }
    if (strlen(asked->cause) > BACKUP_CAUSE_BYTES_MAX) {
        return err_set(err, ERR_USAGE, "the cause of a failed backup can have at most %d bytes",
                       BACKUP_CAUSE_BYTES_MAX);
    }
    if (asked->action == HISTORY_ACTION(BACKUP_REPORT) && asked->time == 0) {
        return err_set(err, ERR_USAGE, "the report of a backup needs a commit time");
    }
    return 0;
}

static const BackupRecord *find(const HistoryCatalog *all, const char *name)
{
    for (size_t i = 0; i < all->n_backups; i++) {
        if (strcmp(all->backups[i]->name, name) == 0) {
            return all->backups[i];
        }
    }
    return NULL;
}

static bool is_backup(uint32_t troubles)
{
    return !(troubles & (BACKUP_MISSING | BACKUP_RESTORING));
}

/* Returns the record that makes room for a new one, or NULL if all backups follow. */
static const BackupRecord *find_oldest_single(const HistoryCatalog *all)
{
    for (size_t i = 0; i < all->n_backups; i++) {
        if (all->backups[i]->every_us == 0 && is_backup(all->backups[i]->troubles)) {
            return all->backups[i];
        }
    }
    return NULL;
}

int backups_judge(const struct catalog *catalog, const HistoryRequest *asked, struct err *err)
{
    char text[ACCESS_TEXT_BYTES];
    const HistoryCatalog *all = catalog->message;
    if (find(all, asked->name)) {
        return CATALOG_APPLIES;
    }
    if (asked->action == HISTORY_ACTION(BACKUP_FORGET)) {
        return err_set(err, ERR_NOT_FOUND, "the cluster knows no backup named \"%.100s\"",
                       access_escape_quoted(span_of_string(asked->name), text));
    }
    if (all->n_backups >= BACKUPS_MAX && !find_oldest_single(all)) {
        return err_set(err, ERR_LIMIT,
                       "a cluster can watch %d continuous backups; remove one with `cairn backups "
                       "forget`",
                       BACKUPS_MAX);
    }
    return CATALOG_APPLIES;
}

bool backups_is_over(const struct history_admin *admin, const BackupRecord *backup)
{
    return (backup->troubles & BACKUP_USERS_DUE) && admin->requests->access.is_on;
}

/* Whether a record or a report shows that a backup has been taken. */
static bool is_taken(uint32_t troubles, uint64_t time)
{
    return is_backup(troubles) && !(troubles & BACKUP_COPY) &&
           !((troubles & BACKUP_FAILED) && time == BACKUP_TIME_NONE);
}

/* Whether the next backup into any directory ends the record. A single run that has never succeeded
 * has probably had a mistyped directory. */
static bool is_provisional(const BackupRecord *backup)
{
    return (backup->troubles & BACKUP_MISSING) ||
           (backup->troubles == BACKUP_FAILED && backup->time == BACKUP_TIME_NONE &&
            backup->every_us == 0);
}

static BackupRecord record_of(const struct request_host *host, const HistoryRequest *asked)
{
    BackupRecord backup = CAIRN__V1__BACKUP_RECORD__INIT;
    backup.name = asked->name;
    backup.user = asked->user;
    backup.every_us = asked->every_us;
    backup.time = asked->time;
    backup.troubles = asked->troubles;
    backup.cause = asked->cause;
    backup.reported_us = history_date_us(host);
    backup.reported_time = request_time(host);
    backup.failed_us = asked->troubles & BACKUP_FAILED ? backup.reported_us : 0;
    /* The log's time can be ahead of the date, so only a difference of commit times counts. */
    uint64_t time = asked->unchanged_until > asked->time ? asked->unchanged_until : asked->time;
    uint64_t age_us = backup.reported_time > time ? hlc_to_us(backup.reported_time - time) : 0;
    bool is_dated = asked->time != BACKUP_TIME_NONE && backup.reported_us > age_us;
    backup.state_us = is_dated ? backup.reported_us - age_us : 0;
    return backup;
}

/* Carries over what a report does not replace. */
static void inherit(BackupRecord *backup, const BackupRecord *old)
{
    const uint32_t outcome = BACKUP_FAILED | BACKUP_UNMERGED;
    bool has_failed = backup->troubles & BACKUP_FAILED;
    bool is_damaged = backup->troubles & BACKUP_DAMAGED;
    bool is_guest = old->every_us != 0 && backup->every_us == 0;
    if (has_failed && !is_damaged) { /* it says nothing about the files */
        backup->time = old->time;
        backup->state_us = old->state_us;
        backup->troubles |= old->troubles;
    }
    if (is_guest || (is_damaged && !has_failed && (old->troubles & BACKUP_FAILED))) {
        backup->troubles = (backup->troubles & ~outcome) | (old->troubles & outcome);
        backup->cause = old->cause;
        backup->failed_us = old->failed_us;
    }
    if (is_guest || (has_failed && old->every_us != 0)) {
        backup->user = old->user;
        backup->every_us = old->every_us;
        backup->reported_us = old->reported_us;
        backup->reported_time = old->reported_time;
    }
}

bool backups_apply(struct history_admin *admin, const HistoryRequest *asked)
{
    struct catalog *catalog = &admin->catalog;
    HistoryCatalog *all = catalog->message;
    bool is_report = asked->action == HISTORY_ACTION(BACKUP_REPORT);
    for (size_t i = all->n_backups; is_report && i-- > 0;) {
        const BackupRecord *other = all->backups[i];
        if ((asked->troubles & BACKUP_MISSING) && is_taken(other->troubles, other->time)) {
            return true;
        }
        if ((is_provisional(other) && is_taken(asked->troubles, asked->time)) ||
            backups_is_over(admin, other)) {
            catalog_erase(catalog, (void *)&all->backups, &all->n_backups, other);
        }
    }
    const BackupRecord *old = find(all, asked->name);
    BackupRecord record = record_of(&admin->requests->host, asked);
    if (old && is_backup(asked->troubles)) {
        inherit(&record, old);
    }
    old = old || all->n_backups < BACKUPS_MAX ? old : find_oldest_single(all);
    if (old) {
        catalog_erase(catalog, (void *)&all->backups, &all->n_backups, old);
    }
    if (!is_report) {
        return true;
    }
    BackupRecord *backup = catalog_append(catalog, (void *)&all->backups, &all->n_backups,
                                          &cairn__v1__backup_record__descriptor);
    if (backup) {
        *backup = record;
    }
    return backup != NULL;
}

/* A partition that has not answered counts as changed. */
static void checked(struct broadcast *broadcast)
{
    struct history_request *history = container_of(broadcast, struct history_request, broadcast);
    HistoryReport report = CAIRN__V1__HISTORY_REPORT__INIT;
    if (broadcast->is_complete) {
        report.time = history->time;
        for (size_t i = 0; i < broadcast->answer_count; i++) {
            report.log_mark += broadcast->answers[i]->log_mark;
        }
    }
    history_answer(history->request, &report);
}

void backups_check(struct history_request *history)
{
    struct request *request = history->request;
    StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
    message.step = HISTORY_STEP(UNCHANGED);
    message.time = history->asked->time;
    history->time = request_time(request->host);
    history->broadcast.done = checked;
    broadcast_begin(&history->broadcast, request_owner(request),
                    &(struct broadcast_plan){ .message = &message, .timeout_us = CHECK_US });
}

bool backups_is_silent(const struct history_admin *admin, const BackupRecord *backup)
{
    uint64_t margin_us = MARGIN_INTERVALS * backup->every_us;
    margin_us = margin_us < MARGIN_US_MAX ? margin_us : MARGIN_US_MAX;
    return backup->every_us != 0 && history_has_passed(admin, 2 * backup->every_us + margin_us,
                                                       backup->reported_us, backup->reported_time);
}

/* A state that a wrong clock has dated in the future ages by the log's time. */
static uint64_t age_us_of(const struct request_host *host, const BackupRecord *backup)
{
    uint64_t date_us = history_date_us(host), time = request_time(host);
    if (backup->state_us <= date_us) {
        return date_us - backup->state_us;
    }
    return time > backup->time ? hlc_to_us(time - backup->time) : 0;
}

void backups_count(const struct history_admin *admin, struct counters *counters)
{
    const HistoryCatalog *all = admin->catalog.message;
    for (size_t i = 0; i < all->n_backups; i++) {
        const BackupRecord *backup = all->backups[i];
        uint64_t age_ms = age_us_of(&admin->requests->host, backup) / 1000 + 1;
        if (backup->time != BACKUP_TIME_NONE && !(backup->troubles & BACKUP_COPY) &&
            (counters->backup_age_ms == 0 || age_ms < counters->backup_age_ms)) {
            counters->backup_age_ms = age_ms;
        }
        counters->backups_silent += backups_is_silent(admin, backup);
        counters->backups_failed += (backup->troubles & BACKUP_FAILED) != 0;
        counters->backups_damaged += (backup->troubles & BACKUP_DAMAGED) != 0;
        counters->backups_unmerged += (backup->troubles & BACKUP_UNMERGED) != 0;
        counters->backup_missing += (backup->troubles & BACKUP_MISSING) != 0;
        counters->restores_unfinished +=
            (backup->troubles & BACKUP_RESTORING) && !backups_is_over(admin, backup);
    }
}
