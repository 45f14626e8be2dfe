/* Requests of the verb history: rules, named snapshots, points in the past and purges.
 *
 * The nodes do all the work (request/history/verb_history.c). A request is repeated until its deadline. All
 * its attempts carry one random token, by which the nodes recognize a change that has already been
 * made. The report is one allocation, which the callback frees. */
#include "client/history/history_admin.h"

#include <stdio.h>

#include "base/point.h"
#include "client/core_private.h"
#include "proto/history.pb-c.h"

enum {
    EXCLUSIONS_BYTES_MAX = 4096, /* more than nodes accept, so that they say what is wrong */
    MESSAGE_BYTES_MAX = LIMIT_KEY_BYTES + BACKUP_NAME_BYTES_MAX + CAIRN_CLAIM_BYTES_MAX +
                        2 * EXCLUSIONS_BYTES_MAX + 256,
};

struct history_call {
    struct core *core;
    cairn_history_done done;
    void *arg;
};

/* The rest of a report's allocation: first arrays, and then text. */
struct room {
    uint8_t *arrays, *text;
};

static void *take_array(struct room *room, size_t count, size_t size)
{
    void *array = room->arrays;
    room->arrays += count * size;
    return array;
}

static const void *place(struct room *room, const void *bytes, size_t size)
{
    uint8_t *copy = room->text;
    if (size > 0) {
        memcpy(copy, bytes, size);
    }
    copy[size] = '\0';
    room->text += size + 1;
    return copy;
}

static size_t count_exclusions(const Cairn__V1__HistoryRule *rule)
{
    size_t count = 0;
    for (size_t i = 0; i < rule->exclusions.len; i++) {
        count += rule->exclusions.data[i] == '\0';
    }
    return count;
}

static struct cairn_rule_details make_details(struct room *room, const Cairn__V1__HistoryRule *rule)
{
    size_t count = count_exclusions(rule);
    const char **exclusions = (const char **)take_array(room, count, sizeof *exclusions);
    struct cairn_key_usage *largest = take_array(room, rule->n_largest, sizeof *largest);
    const char *text = place(room, rule->exclusions.data, rule->exclusions.len);
    for (size_t i = 0; i < count; i++, text += strlen(text) + 1) {
        exclusions[i] = text;
    }
    for (size_t i = 0; i < rule->n_largest; i++) {
        const Cairn__V1__KeyUsage *usage = rule->largest[i];
        largest[i] = (struct cairn_key_usage){ .key = place(room, usage->key.data, usage->key.len),
                                               .key_size = usage->key.len,
                                               .bytes = usage->bytes,
                                               .changes = usage->changes };
    }
    return (struct cairn_rule_details){ .filter = { exclusions, count, rule->max_versions },
                                        .linked_bytes = rule->linked_bytes,
                                        .lifted_us = rule->lifted_us,
                                        .is_short = rule->is_short,
                                        .largest = largest,
                                        .largest_count = rule->n_largest,
                                        .is_largest_partial = rule->is_largest_partial };
}

/* The details follow the report, so that its public structs need not grow. */
const struct cairn_rule_details *cairn_rule_details(const struct cairn_history_report *report,
                                                    size_t index)
{
    CHECK(index < report->rule_count);
    return (const struct cairn_rule_details *)(report + 1) + index;
}

/* The extras follow the snapshots, for the same reason. */
const struct history_extras *history_extras_of(const struct cairn_history_report *report)
{
    return (const struct history_extras *)(report->snapshots + report->snapshot_count);
}

static size_t size_of_extras(const Cairn__V1__HistoryReport *from)
{
    return sizeof(struct history_extras) + from->n_snapshots * sizeof(struct snapshot_details) +
           from->n_schedules * sizeof(struct snapshot_schedule) +
           from->n_backups * sizeof(struct backup_record) + from->n_rules * sizeof(uint64_t);
}

static const char *place_text(struct room *room, const char *text)
{
    return place(room, text, strlen(text));
}

static void make_extras(struct room *room, const Cairn__V1__HistoryReport *from)
{
    struct history_extras *extras = take_array(room, 1, sizeof *extras);
    struct snapshot_details *details = take_array(room, from->n_snapshots, sizeof *details);
    struct snapshot_schedule *schedules = take_array(room, from->n_schedules, sizeof *schedules);
    struct backup_record *backups = take_array(room, from->n_backups, sizeof *backups);
    uint64_t *trimmed = take_array(room, from->n_rules, sizeof *trimmed);
    *extras = (struct history_extras){ details,         schedules, from->n_schedules, backups,
                                       from->n_backups, trimmed,   from->log_mark };
    for (size_t i = 0; i < from->n_rules; i++) {
        trimmed[i] = from->rules[i]->trimmed;
    }
    for (size_t i = 0; i < from->n_snapshots; i++) {
        const Cairn__V1__NamedSnapshot *snapshot = from->snapshots[i];
        details[i].expires_us = snapshot->life_us ? snapshot->life_from_us + snapshot->life_us : 0;
        details[i].schedule = place_text(room, snapshot->schedule);
    }
    for (size_t i = 0; i < from->n_schedules; i++) {
        const Cairn__V1__SnapshotSchedule *schedule = from->schedules[i];
        schedules[i] =
            (struct snapshot_schedule){ .prefix_size = schedule->prefix.len,
                                        .every_us = schedule->every_us,
                                        .keep_count = schedule->keep_count,
                                        .last_us = schedule->has_begun ? schedule->last_us : 0,
                                        .is_late = schedule->is_late };
        schedules[i].name = place_text(room, schedule->name);
        schedules[i].prefix = place(room, schedule->prefix.data, schedule->prefix.len);
    }
    for (size_t i = 0; i < from->n_backups; i++) {
        const Cairn__V1__BackupRecord *backup = from->backups[i];
        backups[i] = (struct backup_record){ .time = backup->time,
                                             .every_us = backup->every_us,
                                             .state_us = backup->state_us,
                                             .reported_us = backup->reported_us,
                                             .failed_us = backup->failed_us,
                                             .troubles = backup->troubles,
                                             .is_silent = backup->is_silent };
        backups[i].name = place_text(room, backup->name);
        backups[i].user = place_text(room, backup->user);
        backups[i].cause = place_text(room, backup->cause);
    }
}

/* `packed_size` bounds the total size of the message's strings. Returns NULL if out of memory. */
static struct cairn_history_report *
make_report(struct core *core, const Cairn__V1__HistoryReport *from, size_t packed_size)
{
    struct cairn_history_report *report;
    struct cairn_rule_details *details;
    struct cairn_history_rule *rules;
    struct cairn_named_snapshot *snapshots;
    size_t array_bytes = from->n_rules * (sizeof *details + sizeof *rules) +
                         from->n_snapshots * sizeof *snapshots + size_of_extras(from);
    size_t string_count =
        2 * (from->n_rules + from->n_schedules) + 3 * from->n_backups + 4 * from->n_snapshots;
    for (size_t i = 0; i < from->n_rules; i++) {
        array_bytes += count_exclusions(from->rules[i]) * sizeof(char *) +
                       from->rules[i]->n_largest * sizeof(struct cairn_key_usage);
        string_count += from->rules[i]->n_largest;
    }
    report = mem_try_alloc(core->gate, sizeof *report + array_bytes + packed_size + string_count);
    if (!report) {
        return NULL;
    }
    struct room room = { (uint8_t *)(report + 1), (uint8_t *)(report + 1) + array_bytes };
    details = take_array(&room, from->n_rules, sizeof *details);
    rules = take_array(&room, from->n_rules, sizeof *rules);
    snapshots = take_array(&room, from->n_snapshots, sizeof *snapshots);
    make_extras(&room, from);
    *report =
        (struct cairn_history_report){ rules,      from->n_rules, snapshots, from->n_snapshots,
                                       from->time, from->purged };
    for (size_t i = 0; i < from->n_rules; i++) {
        const Cairn__V1__HistoryRule *rule = from->rules[i];
        rules[i] = (struct cairn_history_rule){ .prefix_size = rule->prefix.len,
                                                .keep_us = rule->keep_us,
                                                .max_bytes = rule->max_bytes,
                                                .bytes = rule->bytes,
                                                .since = rule->since,
                                                .since_us = rule->since_us };
        rules[i].prefix = place(&room, rule->prefix.data, rule->prefix.len);
        details[i] = make_details(&room, rule);
    }
    for (size_t i = 0; i < from->n_snapshots; i++) {
        const Cairn__V1__NamedSnapshot *snapshot = from->snapshots[i];
        snapshots[i] = (struct cairn_named_snapshot){ .prefix_size = snapshot->prefix.len,
                                                      .time = snapshot->time,
                                                      .created_us = snapshot->created_us,
                                                      .bytes = snapshot->bytes,
                                                      .is_incomplete = snapshot->is_incomplete };
        snapshots[i].name = place(&room, snapshot->name, strlen(snapshot->name));
        snapshots[i].user = place(&room, snapshot->user, strlen(snapshot->user));
        snapshots[i].prefix = place(&room, snapshot->prefix.data, snapshot->prefix.len);
    }
    return report;
}

static int take_report(struct core *core, struct span packed, struct cairn_history_report **out)
{
    struct arena arena = { .gate = core->gate };
    ProtobufCAllocator allocator = message_allocator(&arena);
    const Cairn__V1__HistoryReport *message =
        message_unpack(&cairn__v1__history_report__descriptor, &allocator, packed);
    *out = message ? make_report(core, message, packed.size) : NULL;
    int status = *out ? 0 : message || arena.has_refused ? ERR_NO_MEMORY : ERR_PROTOCOL;
    arena_fini(&arena);
    return status;
}

static void history_answered(void *arg, int status, const struct frame *frame)
{
    const struct history_call *call = arg;
    struct cairn_history_report *report = NULL;
    if (status == 0) {
        status = take_report(call->core, frame->payload, &report);
        if (status != 0) {
            core_set_error(call->core, status, NULL);
        }
    }
    call->done(call->arg, status, report);
}

/* Checks only what packing needs. The nodes check the rest. */
static int check_request(struct core *core, const struct history_admin_request *whole)
{
    const struct cairn_history_request *request = &whole->base;
    bool is_backup = whole->action >= HISTORY_ADMIN_BACKUP_REPORT;
    int status = ERR_USAGE;
    const char *detail = NULL;
    if ((unsigned)request->verb > CAIRN_HISTORY_SNAPSHOT_REMOVE ||
        (request->prefix_size > 0 && !request->prefix)) {
        detail = "malformed history request";
    } else if (request->prefix_size > LIMIT_KEY_BYTES) {
        status = ERR_KEY_TOO_LONG;
    } else if (is_backup && strlen(request->name) > BACKUP_NAME_BYTES_MAX) {
        detail = "the name of a backup can have at most 255 bytes";
    } else if (!is_backup && request->name && strlen(request->name) > POINT_TEXT_BYTES_MAX) {
        detail = request->verb == CAIRN_HISTORY_RESOLVE ? point_forms_text : point_name_text;
    } else {
        return 0;
    }
    core_set_error(core, status, detail);
    return status;
}

/* *out then points into `room`. */
static int pack_exclusions(struct core *core, const struct cairn_rule_filter *filter,
                           uint8_t room[EXCLUSIONS_BYTES_MAX], ProtobufCBinaryData *out)
{
    out->data = room;
    for (size_t i = 0; i < filter->exclusion_count; i++) {
        size_t size = strlen(filter->exclusions[i]) + 1;
        if (size > EXCLUSIONS_BYTES_MAX - out->len) {
            core_set_error(core, ERR_USAGE, "the patterns to exclude are too long");
            return ERR_USAGE;
        }
        memcpy(room + out->len, filter->exclusions[i], size);
        out->len += size;
    }
    return 0;
}

#define ACTION(name) CAIRN__V1__HISTORY_REQUEST__ACTION__##name

/* A filtered rule and an expiring snapshot have actions of their own. */
static Cairn__V1__HistoryRequest__Action choose_action(const struct history_admin_request *whole,
                                                       const Cairn__V1__HistoryRequest *message)
{
    static const Cairn__V1__HistoryRequest__Action actions[] = {
        [HISTORY_ADMIN_VERB] = ACTION(SNAPSHOT_CREATE_EXPIRING),
        [HISTORY_ADMIN_SCHEDULE_SET] = ACTION(SCHEDULE_SET),
        [HISTORY_ADMIN_SCHEDULE_REMOVE] = ACTION(SCHEDULE_REMOVE),
        [HISTORY_ADMIN_BACKUP_REPORT] = ACTION(BACKUP_REPORT),
        [HISTORY_ADMIN_BACKUP_FORGET] = ACTION(BACKUP_FORGET),
        [HISTORY_ADMIN_BACKUP_CHECK] = ACTION(BACKUP_CHECK),
    };
    if (message->exclusions.len > 0 || message->max_versions > 0) {
        return ACTION(KEEP_FILTERED);
    }
    if (whole->action != HISTORY_ADMIN_VERB || whole->life_us != 0) {
        CHECK(whole->life_us == 0 || whole->base.verb == CAIRN_HISTORY_SNAPSHOT_CREATE);
        return actions[whole->action];
    }
    return (Cairn__V1__HistoryRequest__Action)whole->base.verb;
}

int core_history_submit(struct core *core, const struct cairn_history_request *request,
                        cairn_history_done done, void *arg, uint64_t now_us, uint64_t *id)
{
    return history_admin_submit(core, &(struct history_admin_request){ .base = *request }, done,
                                arg, now_us, id);
}

int history_admin_submit(struct core *core, const struct history_admin_request *whole,
                         cairn_history_done done, void *arg, uint64_t now_us, uint64_t *id)
{
    const struct cairn_history_request *request = &whole->base;
    Cairn__V1__HistoryRequest message = CAIRN__V1__HISTORY_REQUEST__INIT;
    Cairn__V1__HistoryRule if_rule = CAIRN__V1__HISTORY_RULE__INIT;
    uint8_t packed[MESSAGE_BYTES_MAX];
    uint8_t exclusions[EXCLUSIONS_BYTES_MAX], if_exclusions[EXCLUSIONS_BYTES_MAX];
    int status = check_request(core, whole);
    if (status == 0 && whole->filter && request->verb == CAIRN_HISTORY_KEEP) {
        message.has_filter = true;
        message.max_versions = whole->filter->max_versions;
        status = pack_exclusions(core, whole->filter, exclusions, &message.exclusions);
    }
    if (status == 0 && whole->if_rule) {
        message.if_rule = &if_rule;
        if_rule.keep_us = whole->if_rule->keep_us;
        if_rule.max_bytes = whole->if_rule->max_bytes;
        if_rule.max_versions = whole->if_rule->filter.max_versions;
        status = pack_exclusions(core, &whole->if_rule->filter, if_exclusions, &if_rule.exclusions);
    }
    if (status != 0) {
        return status;
    }
    message.action = choose_action(whole, &message);
    message.life_us = whole->life_us;
    message.every_us = whole->every_us;
    message.keep_count = whole->keep_count;
    message.time = whole->time;
    message.unchanged_until = whole->unchanged_until;
    message.troubles = whole->troubles;
    message.cause = (char *)(whole->cause ? whole->cause : "");
    message.is_unmeasured = whole->listing.is_unmeasured;
    message.largest_count = whole->listing.largest_count;
    message.search_ms = whole->listing.search_ms;
    message.prefix = (ProtobufCBinaryData){ request->prefix_size, (uint8_t *)request->prefix };
    message.name = (char *)(request->name ? request->name : "");
    message.keep_us = request->keep_us;
    message.max_bytes = request->max_bytes;
    message.is_forced = request->is_forced;
    message.token = core_random(core) | 1;
    message.claim = whole->claim ? (char *)whole->claim : core->claim;
    CHECK(message_size(&message.base) <= sizeof packed);
    struct history_call call = { core, done, arg };
    struct ask_control asked = {
        .verb = VERB_HISTORY,
        .message = span_of(packed, message_pack(&message.base, packed)),
        .is_change = message.action != ACTION(LIST) && message.action != ACTION(RESOLVE) &&
                     message.action != ACTION(BACKUP_CHECK),
        .timeout_ms = request->timeout_ms,
        .done = history_answered,
        .state = span_of(&call, sizeof call),
    };
    return ask_control(core, &asked, now_us, id);
}
