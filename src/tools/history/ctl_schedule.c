/* `cairn snapshot schedule`, `schedules` and `unschedule`. The cluster takes the snapshots
 * (request/history/verb_history_schedule.c). Thinning is several schedules for one prefix, with
 * growing intervals. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/mem.h"
#include "client/history/schedules.h"
#include "tools/history/ctl_past.h"
#include "tools/history/ctl_path.h"

enum { TIER_COUNT = 3, KEEP_COUNT_MAX = 1000 };

static const struct {
    const char *name, *option;
    uint64_t hours;
} tiers[TIER_COUNT] = {
    { "hourly", "--hourly", 1 },
    { "daily", "--daily", 24 },
    { "weekly", "--weekly", 168 },
};

/* The schedules that the options ask for. */
struct plan {
    struct snapshot_schedule schedules[TIER_COUNT + 1];
    char *names[TIER_COUNT + 1]; /* owned */
    size_t count;
};

static json_t *schedule_json(const struct snapshot_schedule *schedule)
{
    json_t *object = json_pack("{s:s}", "name", schedule->name);
    ctl_json_bytes(object, "prefix", schedule->prefix, schedule->prefix_size);
    json_object_set_new(object, "every_ms", json_integer((json_int_t)(schedule->every_us / 1000)));
    json_object_set_new(object, "keep", json_integer(schedule->keep_count));
    return object;
}

/* Takes ownership of `name`. Returns 0 or an exit code. */
static int plan_add(struct ctl *ctl, struct plan *plan, char *name, uint64_t every_us,
                    const char *option)
{
    const char *prefix = ctl->argc > 0 ? ctl->argv[0] : "";
    uint64_t count = 0;
    bool is_number = ctl_parse_u64(option, ctl_option(ctl, option + 2), &count);
    plan->names[plan->count] = name;
    plan->schedules[plan->count++] = (struct snapshot_schedule){ .name = name,
                                                                 .prefix = prefix,
                                                                 .prefix_size = strlen(prefix),
                                                                 .every_us = every_us,
                                                                 .keep_count = (uint32_t)count };
    if (is_number && (count == 0 || count > KEEP_COUNT_MAX)) {
        return ctl_usage("%s must be 1 to %d; `cairn snapshot unschedule` removes a schedule",
                         option, KEEP_COUNT_MAX);
    }
    return is_number ? 0 : CTL_USAGE_EXIT;
}

static int plan_read(struct ctl *ctl, struct plan *plan)
{
    const char *name = ctl_option(ctl, "name"), *every = ctl_option(ctl, "every");
    int exit_code = 0;
    uint64_t every_us;
    if (every ? !name || !ctl_option(ctl, "keep") : ctl_option(ctl, "keep") != NULL) {
        return ctl_usage("--every needs --keep and --name, and --keep needs --every: for example "
                         "--name often --every 15min --keep 8");
    }
    if (every) {
        exit_code = past_parse_period("--every", every, &every_us)
                        ? plan_add(ctl, plan, mem_printf("%s", name), every_us, "--keep")
                        : CTL_USAGE_EXIT;
    }
    for (size_t i = 0; exit_code == 0 && i < TIER_COUNT; i++) {
        if (ctl_option(ctl, tiers[i].name)) {
            char *whole = mem_printf("%s%s%s", name ? name : "", name ? "-" : "", tiers[i].name);
            exit_code =
                plan_add(ctl, plan, whole, tiers[i].hours * 3600 * 1000 * 1000, tiers[i].option);
        }
    }
    if (exit_code == 0 && plan->count == 0) {
        return ctl_usage(
            "say how many snapshots to keep, such as --hourly 24 --daily 7 --weekly 4; "
            "`cairn snapshot schedules` lists the schedules");
    }
    return exit_code;
}

/* The general text of these two errors is about keys, so only the node's reason is shown. */
static int fail_change(struct ctl *ctl, int status)
{
    const char *text = cairn_last_error(ctl_open(ctl)), *plain = cairn_error(status)->text;
    size_t size = strlen(plain);
    bool has_reason = strncmp(text, plain, size) == 0 && strncmp(text + size, ": ", 2) == 0;
    return has_reason && (status == CAIRN_CONDITION_FAILED || status == CAIRN_NOT_FOUND)
               ? ctl_fail(status, "%s", text + size + 2)
               : ctl_fail_last(ctl, status);
}

int ctl_snapshot_schedule(struct ctl *ctl)
{
    struct plan plan = { 0 };
    uint64_t printed = 0;
    int exit_code = plan_read(ctl, &plan);
    exit_code = exit_code ? exit_code : path_check_protected(ctl);
    for (size_t i = 0; exit_code == 0 && i < plan.count; i++) {
        const struct snapshot_schedule *schedule = &plan.schedules[i];
        char prefix[PAST_KEY_TEXT_BYTES], every[PAST_DURATION_BYTES];
        int status = schedule_set(ctl_open(ctl), schedule, ctl_flag(ctl, "force"));
        if (status != 0) {
            exit_code = fail_change(ctl, status);
        } else if (ctl_is_json(ctl)) {
            past_json_add(ctl, schedule_json(schedule), &printed);
        } else {
            printf("%s: taking a snapshot of %s every %s, and keeping %" PRIu32 "\n",
                   schedule->name, past_prefix(schedule->prefix, schedule->prefix_size, prefix),
                   past_duration(schedule->every_us, every), schedule->keep_count);
        }
    }
    if (printed > 0) {
        past_json_end(ctl, printed);
    }
    for (size_t i = 0; i < plan.count; i++) {
        mem_free(plan.names[i]);
    }
    return exit_code;
}

static void print_schedules(const struct history_extras *extras)
{
    int width = 4;
    for (size_t i = 0; i < extras->schedule_count; i++) {
        int size = (int)strlen(extras->schedules[i].name);
        width = size > width ? size : width;
    }
    printf("%-*s %8s %5s  %-20s  %s\n", width, "NAME", "EVERY", "KEEP", "LAST", "PREFIX");
    for (size_t i = 0; i < extras->schedule_count; i++) {
        const struct snapshot_schedule *schedule = &extras->schedules[i];
        char prefix[PAST_KEY_TEXT_BYTES], every[PAST_DURATION_BYTES], date[PAST_DATE_BYTES];
        printf("%-*s %8s %5" PRIu32 "  %-20s  %s%s\n", width, schedule->name,
               past_duration(schedule->every_us, every), schedule->keep_count,
               schedule->last_us ? past_date(schedule->last_us, date) : "-",
               past_prefix(schedule->prefix, schedule->prefix_size, prefix),
               schedule->is_late ? "  (late: its next snapshot is overdue)" : "");
    }
}

int ctl_snapshot_schedules(struct ctl *ctl)
{
    struct cairn_rules_options options = { .is_unmeasured = true };
    struct cairn_history_report *report;
    int status = cairn_history_rules(ctl_open(ctl), &options, &report);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    const struct history_extras *extras = history_extras_of(report);
    if (ctl_is_json(ctl)) {
        uint64_t count = 0;
        for (size_t i = 0; i < extras->schedule_count; i++) {
            const struct snapshot_schedule *schedule = &extras->schedules[i];
            json_t *object = schedule_json(schedule);
            json_object_set_new(object, "last_at",
                                schedule->last_us ? past_json_date(schedule->last_us)
                                                  : json_null());
            json_object_set_new(object, "late", json_boolean(schedule->is_late));
            past_json_add(ctl, object, &count);
        }
        past_json_end(ctl, count);
    } else if (extras->schedule_count > 0) {
        print_schedules(extras);
    } else {
        puts("no schedules; add some with `cairn snapshot schedule --hourly 24 --daily 7`");
    }
    free(report);
    return 0;
}

int ctl_snapshot_unschedule(struct ctl *ctl)
{
    bool with_snapshots = ctl_flag(ctl, "snapshots");
    uint64_t printed = 0;
    int exit_code = 0;
    for (int i = 0; exit_code == 0 && i < ctl->argc; i++) {
        const char *name = ctl->argv[i];
        int status = schedule_delete(ctl_open(ctl), name, with_snapshots);
        if (status != 0) {
            exit_code = fail_change(ctl, status);
        } else if (ctl_is_json(ctl)) {
            past_json_add(ctl, json_pack("{s:s}", "removed", name), &printed);
        } else {
            printf("removed the schedule %s%s\n", name,
                   with_snapshots ? " and its snapshots" : "; its snapshots stay");
        }
    }
    if (printed > 0) {
        past_json_end(ctl, printed);
    }
    return exit_code;
}
