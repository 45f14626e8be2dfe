/* The verb history: a client's request about rules, named snapshots, schedules, backups, points in
 * the past or a purge. verb_history_private.h lists the files that serve it.
 *
 * The node that receives the request validates it, checks the user's rights, and forwards it to the
 * coordinator with the user's name. The coordinator first confirms that it is still the primary of
 * the control group, so that its catalog is current. Every request is safe to repeat, so one that
 * meets any obstacle is parked and routed again.
 *
 * The coordinator purges a key one entry at a time. Each answer names the linked inodes and lists
 * of extended attributes to which the key's versions referred, and those are purged next. If a
 * snapshot keeps a value of one, a release follows in which rules keep nothing. A purge's first
 * entry also drops the key's replaced values from the ring that serves watches, on every replica,
 * and also where no rule covers the key. */
#include <inttypes.h>
#include <stdio.h>

#include "base/hash.h"
#include "base/point.h"
#include "cluster/backup_report.h"
#include "request/audit.h"
#include "request/history/verb_history_private.h"

enum {
    /* A node that knows no coordinator for this long may be cut off, so the client tries another. */
    UNROUTED_US = 500 * 1000,
    BROADCAST_US = 2 * 1000 * 1000,
    /* How many linked inodes one purge follows. A key refers to a new one each time it is made a
     * hard link to another file. */
    PURGE_INODES_MAX = 4096,
};

static const uint64_t keep_us_max = 100ULL * 366 * 24 * 3600 * 1000 * 1000;

/* --- Answers */

void history_answer(struct request *request, const HistoryReport *report)
{
    size_t size = message_size(&report->base);
    uint8_t *packed = request_try_alloc(request, size + 1);
    if (!packed) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    message_pack(&report->base, packed);
    struct conn_piece piece = { span_of(packed, size), NULL };
    request_answer(request, 0, 0, NULL, &piece, size > 0);
}

void history_answer_snapshot(struct request *request, const NamedSnapshot *snapshot)
{
    HistoryReport report = CAIRN__V1__HISTORY_REPORT__INIT;
    NamedSnapshot copy = *snapshot, *item = &copy;
    copy.token = 0;
    report.snapshots = &item;
    report.n_snapshots = 1;
    report.time = snapshot->time;
    history_answer(request, &report);
}

/* Returns NULL for an administrator, and for a user who has been removed. */
static const struct rights_user *find_user(const struct history_request *history)
{
    const struct rights *rights = request_owner(history->request)->access.rights;
    return rights && !history->asked->is_admin ? rights_find_name(rights, history->asked->user)
                                               : NULL;
}

bool history_may_see(const struct history_request *history, struct span prefix)
{
    const struct rights_user *user = find_user(history);
    return history->asked->is_admin ||
           (user && (rights_list_some(user, prefix) || rights_allow(user, RIGHTS_WRITE, prefix)));
}

/* --- LIST, and the report of KEEP */

void history_answer_listed(struct history_request *history)
{
    HistoryReport report = CAIRN__V1__HISTORY_REPORT__INIT;
    report.rules = history->listed->rules;
    report.n_rules = history->listed->n_rules;
    report.snapshots = history->listed->snapshots;
    report.n_snapshots = history->listed->n_snapshots;
    report.schedules = history->listed->schedules;
    report.n_schedules = history->listed->n_schedules;
    report.backups = history->listed->backups;
    report.n_backups = history->listed->n_backups;
    history_answer(history->request, &report);
}

/* Answers even if some partition has not reported, because a user needs the names most when the
 * cluster is in trouble. The sizes are then too low, and how far back a rule reaches is unknown. */
static void measured(struct broadcast *broadcast)
{
    struct history_request *history = container_of(broadcast, struct history_request, broadcast);
    HistoryCatalog *listed = history->listed;
    uint64_t date_us = history_date_us(history->request->host);
    history_add_usage(listed, broadcast);
    for (size_t i = 0; i < listed->n_rules; i++) {
        HistoryRule *rule = listed->rules[i];
        rule->since = broadcast->is_complete ? rule->since : 0;
        rule->since_us = hlc_to_us(rule->since) < date_us ? hlc_to_us(rule->since) : date_us;
    }
    if (history->asked->largest_count > 0 && listed->n_rules > 0 && broadcast->is_complete) {
        history_find_largest(history);
    } else {
        history_answer_listed(history);
    }
}

/* Leaves in `listed` only what the request asks for and its user may see. */
static void select_listed(const struct history_request *history, HistoryCatalog *listed)
{
    bool is_list = history->asked->action == HISTORY_ACTION(LIST);
    size_t rule_count = 0, snapshot_count = 0;
    for (size_t i = 0; i < listed->n_rules; i++) {
        struct span prefix = span_of_field(listed->rules[i]->prefix);
        if (is_list ? history_may_see(history, prefix)
                    : span_equal(prefix, span_of_field(history->asked->prefix))) {
            listed->rules[rule_count++] = listed->rules[i];
        }
    }
    for (size_t i = 0; is_list && i < listed->n_snapshots; i++) {
        NamedSnapshot *snapshot = listed->snapshots[i];
        if (snapshot->time != 0 && history_may_see(history, span_of_field(snapshot->prefix))) {
            snapshot->token = 0;
            listed->snapshots[snapshot_count++] = snapshot;
        }
    }
    listed->n_rules = rule_count;
    listed->n_snapshots = snapshot_count;
}

/* The same for the schedules and the backups, whose state it adds. */
static void select_watched(const struct history_request *history, HistoryCatalog *listed)
{
    const struct history_admin *admin = history_of(history->request);
    const struct rights_user *user = find_user(history);
    bool is_list = history->asked->action == HISTORY_ACTION(LIST);
    size_t count = 0;
    for (size_t i = 0; is_list && i < listed->n_schedules; i++) {
        SnapshotSchedule *schedule = listed->schedules[i];
        if (history_may_see(history, span_of_field(schedule->prefix))) {
            schedule->is_late = schedule_is_late(admin, schedule);
            listed->schedules[count++] = schedule;
        }
    }
    listed->n_schedules = count;
    if (!is_list || !(history->asked->is_admin || (user && user->is_backup))) {
        listed->n_backups = 0;
    }
    count = 0;
    for (size_t i = 0; i < listed->n_backups; i++) {
        BackupRecord *backup = listed->backups[i];
        if (!backups_is_over(admin, backup)) {
            backup->is_silent = backups_is_silent(admin, backup);
            listed->backups[count++] = backup;
        }
    }
    listed->n_backups = count;
}

void history_list(struct history_request *history)
{
    struct request *request = history->request;
    HistoryCatalog *listed = catalog_copy(&history_of(request)->catalog, &request->arena);
    if (!listed) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    select_listed(history, listed);
    select_watched(history, listed);
    if (history->asked->action == HISTORY_ACTION(KEEP) && listed->n_rules == 0) {
        request_fail(request, ERR_NOT_FOUND,
                     "the rule was created, and another request has removed it since");
        return;
    }
    history->listed = listed;
    if (listed->n_rules + listed->n_snapshots == 0 || history->asked->is_unmeasured) {
        history_answer_listed(history);
        return;
    }
    uint64_t now_us = env_now_us(request->host->env);
    uint64_t half_us = request->deadline_us > now_us ? (request->deadline_us - now_us) / 2 : 0;
    StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
    message.step = HISTORY_STEP(MEASURE);
    struct broadcast_plan plan = { .message = &message,
                                   .catalog = listed,
                                   .timeout_us = half_us < BROADCAST_US ? half_us : BROADCAST_US };
    history->broadcast.done = measured;
    broadcast_begin(&history->broadcast, request_owner(request), &plan);
}

/* --- PURGE
 *
 * Each step purges some versions of one key in its partition, and says where to continue. It also
 * names the linked inodes and attribute lists to which those versions referred, which are purged
 * afterwards. Every snapshot keeps those, so if one still has a value, a release
 * (verb_history_links.c) follows. It leaves the value only to the snapshots whose names refer to
 * it. */

struct purging {
    struct buf inodes, lists; /* their numbers, 8 bytes each */
    size_t done;              /* keys that are finished: the requested one, inodes, then lists */
    uint64_t resume;
    uint64_t purged;
    struct buf snapshots; /* ids of the snapshots that still have a value, 8 bytes each */
    struct history_request *history;
    /* The packed targets of which snapshots have kept a value, and the ids of those snapshots. */
    struct buf held, holders;
    size_t released; /* bytes of `held` */
    struct link_release release;
};

static bool has_number(const struct buf *set, uint64_t number)
{
    for (size_t at = 0; at < set->size; at += sizeof number) {
        if (get_u64(set->data + at) == number) {
            return true;
        }
    }
    return false;
}

static bool add_numbers(struct buf *set, struct mem_gate *gate, const uint64_t *numbers,
                        size_t count)
{
    if (count > 0 && !buf_try_reserve(set, gate, count * sizeof *numbers)) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        if (!has_number(set, numbers[i])) {
            put_u64(buf_extend(set, sizeof *numbers), numbers[i]);
        }
    }
    return true;
}

/* A file that is replaced often has had many lists. Purging one twice does no harm. */
static bool add_lists(struct buf *lists, struct mem_gate *gate, const StepResponse *answer)
{
    size_t size = answer->n_xattr_lists * sizeof *answer->xattr_lists;
    if (size > 0 && !buf_try_reserve(lists, gate, size)) {
        return false;
    }
    for (size_t i = 0; i < answer->n_xattr_lists; i++) {
        put_u64(buf_extend(lists, sizeof(uint64_t)), answer->xattr_lists[i]);
    }
    return true;
}

static void answer_purge(struct history_request *history)
{
    struct request *request = history->request;
    struct catalog *catalog = &history_of(request)->catalog;
    struct replica *control = groups_find(request->host->groups, 0);
    HistoryCatalog *all = control && catalog_load(catalog, request->host, control) == 0
                              ? catalog_copy(catalog, &request->arena)
                              : NULL;
    if (!all) {
        request_park(request);
        return;
    }
    HistoryReport report = CAIRN__V1__HISTORY_REPORT__INIT;
    report.purged = history->purging->purged;
    report.snapshots = all->snapshots;
    for (size_t i = 0; i < all->n_snapshots; i++) {
        if (has_number(&history->purging->snapshots, all->snapshots[i]->id)) {
            all->snapshots[i]->token = 0;
            report.snapshots[report.n_snapshots++] = all->snapshots[i];
        }
    }
    char key[ACCESS_TEXT_BYTES];
    LOG_INFO(request->host->logger, "event=history_purged key=%s user=%s versions=%llu",
             access_escape(span_of_field(history->asked->prefix), key), history->asked->user,
             (unsigned long long)report.purged);
    history_answer(request, &report);
}

static size_t count_targets(const struct purging *purging)
{
    return (purging->inodes.size + purging->lists.size) / sizeof(uint64_t);
}

/* Only the requested key names inodes, so their positions are fixed before the first is purged. */
static struct internal_id target_at(const struct purging *purging, size_t index)
{
    size_t at = index * sizeof(uint64_t), lists_at = purging->inodes.size;
    return at < lists_at
               ? (struct internal_id){ INTERNAL_CONTENT, get_u64(purging->inodes.data + at) }
               : (struct internal_id){ INTERNAL_XATTR_LIST,
                                       get_u64(purging->lists.data + at - lists_at) };
}

static void release_held(struct history_request *history);

static bool add_ids(struct buf *set, struct mem_gate *gate, const struct buf *ids)
{
    return add_numbers(set, gate, (const uint64_t *)(const void *)ids->data,
                       ids->size / sizeof(uint64_t));
}

/* If the release has failed, the answer names every snapshot that may have a value. */
static void released(struct link_release *release, bool is_complete)
{
    struct purging *purging = container_of(release, struct purging, release);
    struct request *request = purging->history->request;
    purging->purged += release->purged;
    if (!add_ids(&purging->snapshots, env_gate(request->host->env, MEM_REQUEST),
                 is_complete ? &release->holds : &purging->holders)) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    purging->released =
        is_complete ? purging->released + release->targets.size : purging->held.size;
    release_held(purging->history);
}

static void release_held(struct history_request *history)
{
    struct request *request = history->request;
    struct purging *purging = history->purging;
    struct link_release *release = &purging->release;
    size_t size = purging->held.size - purging->released;
    size_t size_max = (size_t)LINK_TARGETS_MAX * LINK_TARGET_BYTES;
    uint64_t now_us = env_now_us(request->host->env);
    uint64_t left_us = request->deadline_us > now_us ? request->deadline_us - now_us : 0;
    link_release_fini(release);
    if (size == 0) {
        answer_purge(history);
        return;
    }
    size = size < size_max ? size : size_max;
    release->is_purge = true;
    release->done = released;
    if (buf_try_reserve(&release->targets, env_gate(request->host->env, MEM_REQUEST), size)) {
        buf_append(&release->targets, purging->held.data + purging->released, size);
    }
    if (release->targets.size == 0 ||
        !link_release_begin(release, history_of(request), now_us + left_us / 4 * 3)) {
        released(release, false);
    }
}

/* Notes the snapshots that have a value of the key that was just purged. */
static bool add_holders(struct purging *purging, struct mem_gate *gate, const StepResponse *answer)
{
    if (purging->done == 0 || answer->n_holds == 0) {
        return add_numbers(&purging->snapshots, gate, answer->holds, answer->n_holds);
    }
    if (!add_numbers(&purging->holders, gate, answer->holds, answer->n_holds) ||
        !buf_try_reserve(&purging->held, gate, LINK_TARGET_BYTES)) {
        return false;
    }
    link_target_pack(target_at(purging, purging->done - 1),
                     buf_extend(&purging->held, LINK_TARGET_BYTES));
    return true;
}

static void purged(struct broadcast *broadcast);

static void purge(struct history_request *history)
{
    struct request *request = history->request;
    const struct topology *topology = request->host->groups->topology;
    const struct purging *purging = history->purging;
    char room[INTERNAL_KEY_BYTES];
    struct span key = span_of_field(history->asked->prefix);
    if (purging->done > count_targets(purging)) {
        release_held(history);
        return;
    }
    if (purging->done > 0) {
        key = internal_key_format(target_at(purging, purging->done - 1), room);
    }
    StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
    message.step = HISTORY_STEP(PURGE);
    message.key = field_of_span(key);
    message.time = purging->resume;
    struct broadcast_plan plan = {
        .message = &message,
        .timeout_us = BROADCAST_US,
        .only_group = topology->partitions[topology_locate(topology, key)].group,
    };
    history->broadcast.done = purged;
    broadcast_begin(&history->broadcast, request_owner(request), &plan);
}

static void purged(struct broadcast *broadcast)
{
    struct history_request *history = container_of(broadcast, struct history_request, broadcast);
    struct purging *purging = history->purging;
    struct mem_gate *gate = env_gate(history->request->host->env, MEM_REQUEST);
    const StepResponse *answer =
        broadcast->is_complete && broadcast->answer_count > 0 ? broadcast->answers[0] : NULL;
    history->missing = broadcast->missing;
    purging->purged += answer ? answer->purged : 0;
    if (!answer || !add_numbers(&purging->inodes, gate, answer->inodes, answer->n_inodes) ||
        !add_lists(&purging->lists, gate, answer) || !add_holders(purging, gate, answer)) {
        request_park(history->request);
        return;
    }
    if (purging->inodes.size / sizeof(uint64_t) > PURGE_INODES_MAX) {
        request_fail(history->request, ERR_LIMIT,
                     "the key has been a hard link to too many files; remove its history rule");
        return;
    }
    purging->resume = answer->time;
    purging->done += purging->resume == 0;
    purge(history);
}

/* --- Routing */

static void serve(struct history_request *history)
{
    switch (history->asked->action) {
    case HISTORY_ACTION(LIST):
        history_list(history);
        break;
    case HISTORY_ACTION(RESOLVE):
        history_resolve(history);
        break;
    case HISTORY_ACTION(PURGE):
        purge(history);
        break;
    case HISTORY_ACTION(BACKUP_CHECK):
        backups_check(history);
        break;
    default:
        history_change(history);
        break;
    }
}

static void confirmed(struct replica_read *read, int status)
{
    struct history_request *history = container_of(read, struct history_request, read);
    struct request *request = history->request;
    struct replica *control = history->control;
    history->control = NULL;
    if (status == 0 && catalog_load(&history_of(request)->catalog, request->host, control) == 0) {
        serve(history);
    } else {
        request_park(request);
    }
}

static void history_expire(struct request *request)
{
    const struct history_request *history = request->history;
    bool is_waiting = list_is_linked(&history->link) && history->missing == 0;
    request_fail(request, ERR_UNAVAILABLE,
                 is_waiting ? "the partitions did not answer in time"
                            : request_tell_reach(request, history->missing));
}

static void route(struct request *request)
{
    struct history_request *history = request->history;
    struct replica *control = groups_find(request->host->groups, 0);
    uint64_t now_us = env_now_us(request->host->env);
    if (!request->origin) {
        request_fail(request, ERR_CANCELLED, NULL);
        return;
    }
    if (control && replica_is_primary(control)) {
        history->unrouted_us = 0;
        history->control = control;
        history->read = (struct replica_read){ .done = confirmed };
        replica_read(control, &history->read);
        return;
    }
    int status;
    struct peer_link *link = request_link_to(request, 0, &status);
    history->missing = 0;
    history->unrouted_us = history->unrouted_us ? history->unrouted_us : now_us;
    if (status != 0) {
        request_fail_elsewhere(request, status, 0);
    } else if (now_us - history->unrouted_us > UNROUTED_US) {
        history_expire(request);
    } else if (!link ||
               !request_forward(request, link, 0, VERB_HISTORY, &history->asked->base, NULL, 0)) {
        request_park(request);
    }
}

static void history_answered(struct forward *forward, const struct frame *frame)
{
    struct conn_piece piece = { frame->payload, NULL };
    if (request_is_elsewhere(frame->status) && frame->status != ERR_UNAVAILABLE) {
        request_park(forward->request);
    } else {
        request_answer_packed(forward->request, frame->status, 0, frame->message, &piece,
                              frame->payload.size > 0);
    }
}

static void history_lost(struct forward *forward)
{
    request_park(forward->request);
}

/* --- Arrival */

/* Checks a rule's filter, and turns KEEP_FILTERED into a KEEP. */
static int validate_filter(HistoryRequest *asked, struct err *err)
{
    char text[ACCESS_TEXT_BYTES];
    struct span bad;
    asked->action =
        asked->action == HISTORY_ACTION(KEEP_FILTERED) ? HISTORY_ACTION(KEEP) : asked->action;
    if (asked->exclusions.len == 0 && asked->max_versions == 0) {
        return 0;
    }
    if (asked->max_versions > HISTORY_VERSIONS_MAX) {
        return err_set(err, ERR_USAGE, "the limit on versions can be at most %d",
                       HISTORY_VERSIONS_MAX);
    }
    const char *problem = history_patterns_check(span_of_field(asked->exclusions), &bad);
    return problem ? err_set(err, ERR_USAGE, "cannot exclude \"%.70s\": %s",
                             access_escape_quoted(bad, text), problem)
                   : 0;
}

/* Checks lifetimes, schedules and records of backups, and turns SNAPSHOT_CREATE_EXPIRING into a
 * SNAPSHOT_CREATE. */
static int validate_periodic(HistoryRequest *asked, struct err *err)
{
    if (asked->life_us > keep_us_max || asked->every_us > keep_us_max) {
        return err_set(err, ERR_USAGE, "a lifetime or an interval can be at most 100 years");
    }
    switch (asked->action) {
    case HISTORY_ACTION(SNAPSHOT_CREATE_EXPIRING):
        asked->action = HISTORY_ACTION(SNAPSHOT_CREATE);
        return 0;
    case HISTORY_ACTION(SCHEDULE_SET):
    case HISTORY_ACTION(SCHEDULE_REMOVE):
        return schedule_validate(asked, err);
    case HISTORY_ACTION(BACKUP_REPORT):
    case HISTORY_ACTION(BACKUP_FORGET):
        return backups_validate(asked, err);
    default:
        return 0;
    }
}

static int validate(const HistoryRequest *asked, struct err *err)
{
    char text[ACCESS_TEXT_BYTES];
    struct point point;
    bool has_name = asked->action == HISTORY_ACTION(SNAPSHOT_CREATE) ||
                    asked->action == HISTORY_ACTION(SNAPSHOT_REMOVE);
    access_escape_quoted(span_of_string(asked->name), text);
    if (!protobuf_c_enum_descriptor_get_value(&cairn__v1__history_request__action__descriptor,
                                              (int)asked->action) ||
        asked->token == 0) {
        return err_set(err, ERR_BAD_REQUEST, "malformed history request");
    }
    if (!author_claim_is_valid(span_of_string(asked->claim))) {
        return err_set(err, ERR_USAGE, AUTHOR_CLAIM_TEXT);
    }
    if (asked->prefix.len > LIMIT_KEY_BYTES) {
        return err_set(err, ERR_KEY_TOO_LONG, "the limit is %d bytes", LIMIT_KEY_BYTES);
    }
    if (asked->action == HISTORY_ACTION(PURGE) && asked->prefix.len == 0) {
        return err_set(err, ERR_KEY_EMPTY, "name the key whose old values are to be purged");
    }
    if (asked->action == HISTORY_ACTION(KEEP) &&
        (asked->keep_us == 0 || asked->keep_us > keep_us_max)) {
        return err_set(err, ERR_USAGE, "the retention time must be above 0 and at most 100 years");
    }
    if (has_name && !point_is_name(asked->name)) {
        return err_set(err, ERR_USAGE, "\"%.70s\" cannot name a snapshot: %s", text,
                       point_name_text);
    }
    if (asked->action == HISTORY_ACTION(RESOLVE) && !point_parse(asked->name, &point)) {
        return err_set(err, ERR_USAGE, "\"%.70s\" is not a point in the past: %s", text,
                       point_forms_text);
    }
    return 0;
}

/* Checks a client's rights, and puts its user into the request. */
static int authorize(struct request *request, HistoryRequest *asked, struct err *err)
{
    const struct rights_user *user =
        request_is_judged(request) ? request->origin->principal->user : NULL;
    const char *name = user ? user->name : "";
    struct span prefix = span_of_field(asked->prefix);
    char text[ACCESS_TEXT_BYTES];
    asked->is_admin = !user || user->is_admin;
    asked->user = request_try_alloc(request, strlen(name) + 1);
    if (!asked->user) {
        return err_set(err, ERR_NO_MEMORY, "the node is short of memory");
    }
    memcpy(asked->user, name, strlen(name) + 1);
    if (!user || user->is_admin || asked->action == HISTORY_ACTION(LIST) ||
        asked->action == HISTORY_ACTION(RESOLVE) ||
        asked->action == HISTORY_ACTION(SNAPSHOT_REMOVE)) {
        return 0;
    }
    if (asked->action == HISTORY_ACTION(BACKUP_REPORT) ||
        asked->action == HISTORY_ACTION(BACKUP_CHECK)) {
        /* Only an administrator could end the record of a restore. */
        return user->is_backup && !(asked->troubles & BACKUP_RESTORING)
                   ? 0
                   : err_set(err, request_deny(request, "administer", prefix),
                             "only an administrator or a backup user may report a backup");
    }
    if (asked->action != HISTORY_ACTION(SNAPSHOT_CREATE)) {
        return err_set(err, request_deny(request, "administer", prefix),
                       "only an administrator may %s",
                       asked->action == HISTORY_ACTION(BACKUP_FORGET) ? "forget a backup"
                       : asked->action >= HISTORY_ACTION(SCHEDULE_SET)
                           ? "change snapshot schedules"
                           : "change history rules or purge history");
    }
    if (user->is_backup && !rights_allow(user, RIGHTS_WRITE, prefix)) {
        return asked->life_us != 0
                   ? 0
                   : err_set(err, request_deny(request, "snapshot", prefix),
                             "the backup user %s may create only snapshots that expire (--for)",
                             name);
    }
    if (!rights_allow(user, RIGHTS_WRITE, prefix)) {
        return err_set(err, request_deny(request, "snapshot", prefix),
                       "user %s may not write all keys with the prefix \"%.100s\", which a "
                       "snapshot of them requires",
                       name, access_escape_quoted(prefix, text));
    }
    return 0;
}

/* On a standby, a rule or a schedule would also record the states in the middle of a layer. */
static int judge_standby(struct request *request, const HistoryRequest *asked, struct err *err)
{
    bool is_recording =
        asked->action == HISTORY_ACTION(KEEP) || asked->action == HISTORY_ACTION(SCHEDULE_SET);
    int status = is_recording ? request_judge_writer(request) : 0;
    return status ? err_set(err, status, "%s", request->refused) : 0;
}

/* A continuous backup creates and removes a snapshot for each layer. Only the first on each
 * connection is logged. */
static void audit_snapshot(struct request *request, const HistoryRequest *asked, const char *claim,
                           const char *name)
{
    struct request_client *client = request->origin->client;
    struct span text = span_of_string(asked->name);
    bool is_of_backup = client && text.size > BACKUP_SNAPSHOT_ID_AT &&
                        span_has_prefix(text, span_of_string(BACKUP_SNAPSHOT_PREFIX));
    uint64_t backup = is_of_backup ? hash_bytes(text.data, BACKUP_SNAPSHOT_ID_AT) | 1 : 0;
    if (is_of_backup && backup == client->audited_backup) {
        return;
    }
    if (asked->action == HISTORY_ACTION(SNAPSHOT_REMOVE)) {
        request_audit(request, "snapshot_remove", "claim=%s name=%s", claim, name);
    } else if (is_of_backup) {
        request_audit(request, "backup", "claim=%s snapshot=%s", claim, name);
        request_audit_mark(request, &client->audited_backup, backup);
    }
}

/* The claim comes first, because a long line is cut at its end. */
static void audit(struct request *request, const HistoryRequest *asked)
{
    enum { S = 1000 * 1000 };
    const char *claim = AUDIT_TEXT(span_of_string(asked->claim));
    const char *name = AUDIT_TEXT(span_of_string(asked->name));
    const char *prefix = AUDIT_TEXT(span_of_field(asked->prefix));
    const char *force = asked->is_forced ? "yes" : "no";
    switch (asked->action) {
    case HISTORY_ACTION(KEEP):
        request_audit(request, "history_keep",
                      "claim=%s force=%s keep_s=%" PRIu64 " max_bytes=%" PRIu64
                      " max_versions=%u prefix=%s exclusions=%s",
                      claim, force, asked->keep_us / S, asked->max_bytes, asked->max_versions,
                      prefix, AUDIT_TEXT(span_of_field(asked->exclusions)));
        break;
    case HISTORY_ACTION(STOP):
        request_audit(request, "history_stop", "claim=%s prefix=%s", claim, prefix);
        break;
    case HISTORY_ACTION(PURGE):
        request_audit(request, "history_purge", "claim=%s key=%s", claim, prefix);
        break;
    case HISTORY_ACTION(SCHEDULE_SET):
        request_audit(request, "schedule_set",
                      "claim=%s force=%s every_s=%" PRIu64 " keep=%u name=%s prefix=%s", claim,
                      force, asked->every_us / S, asked->keep_count, name, prefix);
        break;
    case HISTORY_ACTION(SCHEDULE_REMOVE):
        request_audit(request, "schedule_remove", "claim=%s force=%s name=%s", claim, force, name);
        break;
    case HISTORY_ACTION(SNAPSHOT_CREATE):
    case HISTORY_ACTION(SNAPSHOT_REMOVE):
        audit_snapshot(request, asked, claim, name);
        break;
    case HISTORY_ACTION(BACKUP_REPORT):
        if (asked->every_us == 0 && asked->troubles == 0) {
            request_audit(request, "backup_done", "claim=%s name=%s", claim, name);
        }
        break;
    case HISTORY_ACTION(BACKUP_FORGET):
        request_audit(request, "backup_forget", "claim=%s force=%s name=%s", claim, force, name);
        break;
    default:
        break;
    }
}

static void history_start(struct request *request, const struct frame *frame)
{
    struct err err;
    HistoryRequest *asked = message_unpack(&cairn__v1__history_request__descriptor,
                                           &request->allocator, frame->message);
    struct history_request *history = request_try_alloc(request, sizeof *history);
    struct purging *purging = request_try_alloc(request, sizeof *purging);
    if (!asked || !history || !purging) {
        request_fail_unpack(request);
        return;
    }
    if (validate_filter(asked, &err) != 0 || validate_periodic(asked, &err) != 0 ||
        validate(asked, &err) != 0 || judge_standby(request, asked, &err) != 0 ||
        (!request->origin->is_node && authorize(request, asked, &err) != 0)) {
        request_fail(request, err.code, err.text);
        return;
    }
    audit(request, asked);
    *history = (struct history_request){ .request = request, .asked = asked, .purging = purging };
    purging->history = history;
    request->history = history;
    route(request);
}

static void history_drop(struct request *request)
{
    struct history_request *history = request->history;
    if (!history) {
        return;
    }
    if (history->control) {
        replica_read_forget(history->control, &history->read);
    }
    list_remove(&history->link);
    broadcast_stop(&history->broadcast);
    pager_stop(&history->pager);
    buf_fini(&history->purging->inodes);
    buf_fini(&history->purging->lists);
    buf_fini(&history->purging->snapshots);
    buf_fini(&history->purging->held);
    buf_fini(&history->purging->holders);
    link_release_fini(&history->purging->release);
    request->history = NULL;
}

const struct request_verb verb_history = {
    .start = history_start,
    .look_again = route,
    .answered = history_answered,
    .lost = history_lost,
    .expire = history_expire,
    .drop = history_drop,
};
