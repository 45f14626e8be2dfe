/* `cairn compact`: has the nodes compact their stores, one after another, and waits for each. The
 * nodes do the work, so interrupting the command does not stop the node that is at it. A node that
 * fails does not keep the others from their turn; the exit code is that of the first failure. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/units.h"
#include "client/compact_call.h"
#include "tools/cli/ctl_progress.h"
#include "tools/cluster/ctl_cluster.h"
#include "tools/dev/dev_process.h"

enum {
    POLL_US = 50 * 1000,
    REPLACED_PERCENT = 10, /* name replaced values from this share of the file on */
    SILENT_MS = 2000,      /* then it says what the node is doing */
    LINE_MS = 10000,       /* between such lines, if stderr is no terminal */
};

static bool is_unreachable(int status)
{
    return status == ERR_UNAVAILABLE || status == ERR_CONNECT || status == ERR_TIMEOUT;
}

/* Retries until --timeout while the node cannot be reached. */
static int ask(struct ctl *ctl, const char *name, enum compaction_action action,
               struct compaction_report *out)
{
    long long end_ms = process_now_ms() + ctl->timeout_ms;
    int status;
    while ((status = compaction_ask(ctl_open(ctl), name, action, out)) != 0 &&
           is_unreachable(status) && process_now_ms() < end_ms) {
        usleep(POLL_US);
    }
    return status;
}

static void show_progress(const char *name, const struct compaction_report *report,
                          struct progress *progress, long long *line_ms)
{
    char copied[UNITS_TEXT_BYTES], used[UNITS_TEXT_BYTES];
    if (isatty(STDERR_FILENO) && strcmp(report->text, "copying") == 0) {
        progress->total = report->used_bytes;
        progress_update(progress, report->copied_bytes);
    } else if (process_now_ms() >= *line_ms) {
        *line_ms = process_now_ms() + LINE_MS;
        progress_end(progress);
        fprintf(stderr, "%s: %s (%s of %s copied)\n", name, report->text,
                units_format_bytes(report->copied_bytes, copied),
                units_format_bytes(report->used_bytes, used));
    }
}

/* The library's message begins with a standard text, which speaks of primaries and of writes. */
static const char *link_trouble(struct ctl *ctl, int status)
{
    const char *text = cairn_last_error(ctl_open(ctl)), *standard = cairn_error(status)->text;
    size_t size = strlen(standard);
    return strncmp(text, standard, size) != 0 ? text
           : text[size] == ':'                ? text + size + 2
                                              : "no answer within --timeout";
}

/* `has_begun`: the node has accepted the request, and the command was waiting for the end. */
static int fail_request(struct ctl *ctl, const char *name, int status, bool has_begun)
{
    bool cancels = ctl_flag(ctl, "cancel");
    const char *action = has_begun ? "follow the compaction of"
                         : cancels ? "cancel the compaction of"
                                   : "compact";
    if (!is_unreachable(status)) {
        return ctl_fail(status, "cannot %s %s: %s", action, name, cairn_last_error(ctl_open(ctl)));
    }
    return ctl_fail(status, "cannot %s %s: the node does not answer (%s); %s", action, name,
                    link_trouble(ctl, status),
                    has_begun || cancels
                        ? "if it has stopped, so has its compaction, and no data is lost; "
                          "otherwise check the network and run the command again"
                        : "start it or check the network, and run the command again");
}

/* Waits until the compaction in *report has ended. Returns an exit code. */
static int wait_for_end(struct ctl *ctl, const char *name, struct compaction_report *report)
{
    uint64_t boot_id = report->boot_id, ended = report->ended;
    long long line_ms = process_now_ms() + SILENT_MS;
    struct progress progress;
    int status = 0;
    progress_begin(&progress, name, NULL, 0);
    while (status == 0 && report->boot_id == boot_id && report->ended == ended) {
        show_progress(name, report, &progress, &line_ms);
        usleep(POLL_US);
        status = ask(ctl, name, COMPACTION_REPORT, report);
    }
    progress_end(&progress);
    if (status != 0) {
        return fail_request(ctl, name, status, true);
    }
    if (report->boot_id != boot_id) {
        return ctl_fail(CAIRN_FAILED,
                        "%s was restarted while it compacted; no data is lost, run the command "
                        "again",
                        name);
    }
    return 0;
}

static void print_result(const char *name, const struct compaction_report *report)
{
    char before[UNITS_TEXT_BYTES], after[UNITS_TEXT_BYTES];
    printf("%s: %s -> %s\n", name, units_format_bytes(report->before_bytes, before),
           units_format_bytes(report->file_bytes, after));
    fflush(stdout);
    if (report->replaced_bytes > report->file_bytes / 100 * REPLACED_PERCENT) {
        fprintf(stderr,
                "%s: replaced and deleted large values still hold up to %s; compact again after "
                "--keep-replaced (11m by default)\n",
                name, units_format_bytes(report->replaced_bytes, after));
    }
}

static int compact(struct ctl *ctl, const char *name, json_t *results)
{
    struct compaction_report report;
    int status = ask(ctl, name, COMPACTION_START, &report);
    int exit_code =
        status ? fail_request(ctl, name, status, false) : wait_for_end(ctl, name, &report);
    if (exit_code == 0 && report.status != 0) {
        exit_code = ctl_fail(report.status, "cannot compact %s: %s; its store is unchanged", name,
                             report.text);
    }
    if (exit_code == 0 && ctl_is_json(ctl)) {
        json_array_append_new(results,
                              json_pack("{s:s, s:I, s:I, s:I}", "node", name, "before_bytes",
                                        (json_int_t)report.before_bytes, "file_bytes",
                                        (json_int_t)report.file_bytes, "replaced_bytes",
                                        (json_int_t)report.replaced_bytes));
    } else if (exit_code == 0) {
        print_result(name, &report);
    }
    return exit_code;
}

static int cancel(struct ctl *ctl, const char *name)
{
    struct compaction_report report;
    int status = ask(ctl, name, COMPACTION_CANCEL, &report);
    if (status != 0) {
        return fail_request(ctl, name, status, false);
    }
    return report.is_active ? wait_for_end(ctl, name, &report) : 0;
}

static bool is_member(const json_t *members, const char *name)
{
    for (size_t i = 0; i < json_array_size(members); i++) {
        if (strcmp(cluster_text(json_array_get(members, i), "name"), name) == 0) {
            return true;
        }
    }
    return false;
}

int ctl_compact(struct ctl *ctl)
{
    json_t *cluster;
    int exit_code = cluster_load(ctl, &cluster);
    if (exit_code) {
        return exit_code;
    }
    const json_t *members = json_object_get(cluster, "members");
    for (int i = 0; exit_code == 0 && i < ctl->argc; i++) {
        if (!is_member(members, ctl->argv[i])) {
            exit_code = ctl_fail(CAIRN_USAGE,
                                 "the cluster has no node named '%s' (`cairn status` lists the "
                                 "nodes)",
                                 ctl->argv[i]);
        }
    }
    size_t count = exit_code ? 0 : ctl->argc > 0 ? (size_t)ctl->argc : json_array_size(members);
    json_t *results = json_array();
    for (size_t i = 0; i < count; i++) {
        const char *name =
            ctl->argc > 0 ? ctl->argv[i] : cluster_text(json_array_get(members, i), "name");
        int code = ctl_flag(ctl, "cancel") ? cancel(ctl, name) : compact(ctl, name, results);
        exit_code = exit_code ? exit_code : code;
    }
    if (count > 0 && ctl_is_json(ctl)) {
        ctl_print_json(json_incref(results), ctl->output == CTL_JSON);
    }
    json_decref(results);
    json_decref(cluster);
    return exit_code;
}
