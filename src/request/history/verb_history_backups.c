/* The catalog's record of backups. `cairn backup` reports each finished layer under a name, and the
 * coordinator keeps the last report of each name. The cluster never sees the backup itself.
 *
 * A backup that follows has promised a report in every interval, and is *silent* when that is
 * overdue. A single run promises nothing, so it only has an age. */
#include "request/history/verb_history_private.h"

enum {
    BACKUPS_MAX = 64,
    NAME_BYTES_MAX = 255,
    /* A large layer or a restart may delay a report by so many intervals, up to the maximum. */
    MARGIN_INTERVALS = 10,
    MARGIN_US_MAX = 5 * 60 * 1000 * 1000,
};

int backups_validate(const HistoryRequest *asked, struct err *err)
{
    if (asked->name[0] == '\0' || strlen(asked->name) > NAME_BYTES_MAX) {
        return err_set(err, ERR_USAGE, "the name of a backup must have 1 to %d bytes",
                       NAME_BYTES_MAX);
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

/* Returns the record that makes room for a new one, or NULL if all backups follow. */
static const BackupRecord *find_oldest_single(const HistoryCatalog *all)
{
    for (size_t i = 0; i < all->n_backups; i++) {
        if (all->backups[i]->every_us == 0) {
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

bool backups_apply(struct history_admin *admin, const HistoryRequest *asked)
{
    struct catalog *catalog = &admin->catalog;
    HistoryCatalog *all = catalog->message;
    const BackupRecord *old = find(all, asked->name);
    old = old || all->n_backups < BACKUPS_MAX ? old : find_oldest_single(all);
    if (old) {
        catalog_erase(catalog, (void *)&all->backups, &all->n_backups, old);
    }
    if (asked->action == HISTORY_ACTION(BACKUP_FORGET)) {
        return true;
    }
    BackupRecord *backup = catalog_append(catalog, (void *)&all->backups, &all->n_backups,
                                          &cairn__v1__backup_record__descriptor);
    if (!backup) {
        return false;
    }
    backup->name = asked->name;
    backup->user = asked->user;
    backup->every_us = asked->every_us;
    backup->time = asked->time;
    backup->reported_us = history_date_us(&admin->requests->host);
    backup->reported_time = request_time(&admin->requests->host);
    /* The log's time can be ahead of the date, so only a difference of commit times counts. */
    uint64_t age_us =
        backup->reported_time > asked->time ? hlc_to_us(backup->reported_time - asked->time) : 0;
    backup->state_us = backup->reported_us > age_us ? backup->reported_us - age_us : 0;
    return true;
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

uint64_t backups_age_ms(const struct history_admin *admin)
{
    const HistoryCatalog *all = admin->catalog.message;
    uint64_t least_ms = 0;
    for (size_t i = 0; i < all->n_backups; i++) {
        uint64_t age_ms = age_us_of(&admin->requests->host, all->backups[i]) / 1000 + 1;
        least_ms = i == 0 || age_ms < least_ms ? age_ms : least_ms;
    }
    return least_ms;
}
