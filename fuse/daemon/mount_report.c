/* See mount_report.h. A file counts as unstored if its changes are overdue (file/backlog.h), if its
 * last commit has failed, or if the rescue directory cannot take it. The report also lists the
 * unfinished files that are still being written, so that a job queue waits for them. */
#include "mount_report.h"

#include "base/bytes.h"
#include "client/mounts/reporter.h"
#include "fuse/file/data.h"
#include "fuse/inode/meta.h"
#include "fuse/keeper/ledger.h"
#include "fuse/sys/host.h"
#include "fuse/sys/rescuer.h"

enum {
    RECOUNT_AHEAD_US = 500 * 1000,
    FAREWELL_MS = 250, /* on a slower link, it is on its way by then */
};

void mount_report_start(struct mount_report *report, struct mount *mount, const char *mountpoint)
{
    struct ledger_totals own = { 0 };
    struct ledger_totals *totals = mount->ledger != NULL ? ledger_totals(mount->ledger) : &own;
    uint64_t now_us = clock_now_us();
    totals->report_id = totals->report_id != 0 ? totals->report_id : host_random();
    totals->reported_us = totals->reported_us != 0 ? totals->reported_us : now_us;
    *report = (struct mount_report){ .mount = mount,
                                     .mountpoint = mountpoint,
                                     .reporter = reporter_open(mount->cairn, totals->report_id),
                                     .earlier_us = now_us - totals->reported_us,
                                     .recount_us = UINT64_MAX };
    mount_report_tick(report, now_us);
}

static struct reporter_facts facts_of(const struct mount_report *report, struct rescue_tally tally)
{
    struct reporter_facts facts = { .host = report->mount->runs.host,
                                    .mount_point = report->mountpoint,
                                    .rescue_directory = tally.directory,
                                    .unstored_files = tally.unsaved,
                                    .rescued_files = tally.saved,
                                    .fenced_holders = fence_count_lost(&report->mount->fence),
                                    .earlier_ms = report->earlier_us / 1000 };
    if (report->mount->ledger != NULL) {
        const struct ledger_totals *totals = ledger_totals(report->mount->ledger);
        facts.recoveries = (uint32_t)totals->recoveries;
        facts.is_stopped = totals->is_stopped;
        facts.lost_files = (uint32_t)totals->lost_files;
        facts.lost_s = facts.lost_files > 0 ? (clock_now_us() - totals->lost_us) / 1000000 : 0;
    }
    return facts;
}

static void send_report(struct mount_report *report, uint64_t now_us)
{
    struct reporter_facts facts = facts_of(report, rescue_tally());
    bool has_undated = facts.unstored_files > 0;
    uint64_t since_us = now_us;
    struct buf unfinished = { 0 };
    if (report->mount->ledger != NULL) {
        ledger_totals(report->mount->ledger)->unsaved_files = facts.unstored_files;
    }
    LIST_FOR(link, &report->mount->pool.all)
    {
        const struct data *data = container_of(link, struct data, link);
        if (data_is_dirty(data) && data_is_overdue(data)) {
            facts.unstored_files++;
            since_us = data->overdue_us < since_us ? data->overdue_us : since_us;
        } else if (data_is_dirty(data) && data->failures > 0) {
            facts.unstored_files++;
            has_undated = true;
        }
        if (meta_is_unfinished(&data->meta) && (data->writers > 0 || data_is_dirty(data))) {
            buf_append(&unfinished, &data->meta.id, sizeof data->meta.id);
        }
    }
    report->failing_us = !has_undated ? 0 : report->failing_us != 0 ? report->failing_us : now_us;
    since_us = has_undated && report->failing_us < since_us ? report->failing_us : since_us;
    facts.unstored_s = (uint32_t)((now_us - since_us) / 1000000);
    facts.unfinished = (const uint64_t *)(const void *)unfinished.data;
    facts.unfinished_count = unfinished.size / sizeof *facts.unfinished;
    reporter_send(report->reporter, &facts);
    buf_fini(&unfinished);
}

void mount_report_tick(struct mount_report *report, uint64_t now_us)
{
    if (report->reporter == NULL) {
        return;
    }
    if (now_us >= report->recount_us) {
        report->recount_us = UINT64_MAX;
        rescue_recount();
    }
    struct ledger *ledger = report->mount->ledger;
    bool is_stopped = ledger != NULL && ledger_totals(ledger)->is_stopped;
    if (now_us >= report->due_us || is_stopped != report->is_stopped) {
        report->is_stopped = is_stopped;
        report->due_us = now_us + (uint64_t)REPORTER_INTERVAL_MS * 1000;
        report->recount_us = report->due_us - RECOUNT_AHEAD_US;
        send_report(report, now_us);
    }
    mount_tick_at(report->mount, report->recount_us);
    mount_tick_at(report->mount, report->due_us);
}

/* Files that other mounts have saved must not make an orderly unmount look like a failed one. */
void mount_report_stop(struct mount_report *report)
{
    if (report->reporter != NULL) {
        struct rescue_tally tally = rescue_tally();
        tally.saved = tally.has_saved ? tally.saved : 0;
        struct reporter_facts facts = facts_of(report, tally);
        reporter_close(report->reporter, &facts, FAREWELL_MS);
        report->reporter = NULL;
    }
}
