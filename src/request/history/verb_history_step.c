/* The verb history_step: a node's part in a broadcast (verb_history_broadcast.c). The node performs
 * the step in each partition whose primary it has, and answers with the groups in which it
 * succeeded. It retries nothing; the sender repeats the broadcast.
 *
 * A node has one pause at a time. It ends with RESUME, with CANCEL, or by its timer. A RESUME for a
 * pause that has ended covers no group, and neither does a primary whose term has changed. */
#include <stdlib.h>

#include "base/check.h"
#include "base/name.h"
#include "request/history/past_read.h"
#include "request/history/verb_history_private.h"
#include "store/txn/txn_table.h"

enum {
    PURGE_WALK_ENTRIES = 1024,
};

/* The step in one partition. It waits for either its read or its write. */
struct step_part {
    struct step_work *work;
    struct replica *replica; /* NULL unless it is waiting */
    bool is_writing;
    uint64_t term; /* RESUME: the term in which the primary paused */
    struct replica_read read;
    struct replica_write write;
};

/* A snapshot of the payload, in the order of the store's snapshots. */
struct sorted_snapshot {
    struct history_snapshot snapshot;
    size_t position; /* in the payload */
};

struct step_work {
    struct request *request;
    const StepRequest *asked;
    const HistoryCatalog *catalog; /* the payload; PUSH and MEASURE only */
    struct sorted_snapshot *snapshots;
    struct step_part *parts; /* by group */
    size_t part_count, open_count;
    uint32_t searched; /* DATE: the last group that is done */
    StepResponse response;
};

/* wire/message.h cannot pack arrays of 64-bit numbers. */
static void answer(struct request *request)
{
    const ProtobufCMessage *response = &request->history_step->response.base;
    uint8_t *packed = request_try_alloc(request, protobuf_c_message_get_packed_size(response) + 1);
    if (!packed) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    size_t size = protobuf_c_message_pack(response, packed);
    request_answer_packed(request, 0, 0, span_of(packed, size), NULL, 0);
}

static void cover(struct step_work *work, uint32_t group)
{
    CHECK(work->response.n_groups < work->part_count);
    work->response.groups[work->response.n_groups++] = group;
}

/* May free the work. */
static void close_part(struct step_work *work)
{
    if (--work->open_count == 0) {
        answer(work->request);
    }
}

/* Returns the group's replica if it is a primary that can commit. */
static struct replica *find_primary(const struct request_host *host, uint32_t group)
{
    struct replica *replica = groups_find(host->groups, group);
    return replica && replica_is_primary(replica) && request_has_majority(host, group) ? replica
                                                                                       : NULL;
}

struct blob *history_make_command(const struct request_host *host, const struct history_step *step)
{
    uint8_t room[HISTORY_STEP_BYTES_MAX];
    struct command command = { .type = COMMAND_HISTORY,
                               .feature_level = (uint16_t)host->groups->topology->feature_level,
                               .value = history_step_pack(step, room) };
    return command_try_pack(&command, env_gate(host->env, MEM_REQUEST));
}

static void on_written(struct replica_write *write, int status, const struct store_result *result);
static void on_read(struct replica_read *read, int status);

/* Takes over `command`. If it is NULL, the partition stays uncovered. */
static void write_part(struct step_work *work, struct replica *replica, struct blob *command)
{
    struct step_part *part = &work->parts[replica_group(replica)];
    if (command) {
        part->work = work;
        part->replica = replica;
        part->is_writing = true;
        part->write = (struct replica_write){ .payload = command, .done = on_written };
        work->open_count++;
        replica_write(replica, &part->write);
    }
}

static void read_part(struct step_work *work, struct replica *replica)
{
    struct step_part *part = &work->parts[replica_group(replica)];
    *part = (struct step_part){ .work = work, .replica = replica, .read.done = on_read };
    work->open_count++;
    replica_read(replica, &part->read);
}

/* --- PUSH */

static int compare_snapshots(const struct history_snapshot *a, const struct history_snapshot *b)
{
    int order = span_compare(a->prefix, b->prefix);
    return order != 0 ? order : (a->id > b->id) - (a->id < b->id);
}

static int compare_sorted(const void *a, const void *b)
{
    return compare_snapshots(&((const struct sorted_snapshot *)a)->snapshot,
                             &((const struct sorted_snapshot *)b)->snapshot);
}

static bool take_catalog(struct step_work *work, struct span payload)
{
    struct request *request = work->request;
    work->catalog =
        message_unpack(&cairn__v1__history_catalog__descriptor, &request->allocator, payload);
    size_t count = work->catalog ? work->catalog->n_snapshots : 0;
    work->snapshots = request_try_alloc(request, (count + 1) * sizeof *work->snapshots);
    if (!work->catalog || !work->snapshots) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        const NamedSnapshot *from = work->catalog->snapshots[i];
        work->snapshots[i] =
            (struct sorted_snapshot){ { span_of_field(from->prefix), from->id, from->time }, i };
    }
    qsort(work->snapshots, count, sizeof *work->snapshots, compare_sorted);
    return true;
}

/* Lists the snapshots in which the catalog differs from the store. Returns false if the whole list
 * is shorter. */
static bool list_differences(const struct step_work *work, const struct store_replica *store,
                             struct history_policy *policy)
{
    size_t count = work->catalog->n_snapshots, wanted_at = 0, found_at = 0;
    for (;;) {
        const struct history_snapshot_state *found = store_history_snapshot(store, found_at);
        const struct history_snapshot *wanted =
            wanted_at < count ? &work->snapshots[wanted_at].snapshot : NULL;
        if (!found && !wanted) {
            return true;
        }
        int order = !found ? -1 : !wanted ? 1 : compare_snapshots(wanted, &found->snapshot);
        wanted_at += order <= 0;
        found_at += order >= 0;
        if (order == 0 && wanted->time == found->snapshot.time) {
            continue;
        }
        if (policy->snapshot_count == count) {
            return false;
        }
        policy->snapshots[policy->snapshot_count++] =
            order <= 0 ? *wanted
                       : (struct history_snapshot){ found->snapshot.prefix, found->snapshot.id,
                                                    HISTORY_SNAPSHOT_REMOVED };
    }
}

/* Packs the entry that takes this store to the catalog's policy. */
static bool pack_policy(const struct step_work *work, const struct store_replica *store,
                        struct buf *out)
{
    const HistoryCatalog *catalog = work->catalog;
    struct mem_gate *gate = env_gate(work->request->host->env, MEM_REQUEST);
    struct history_policy policy = {
        .generation = catalog->generation,
        .base = store_history_generation(store),
        .rules = mem_try_alloc(gate, (catalog->n_rules + 1) * sizeof *policy.rules),
        .rule_count = catalog->n_rules,
    };
    policy.snapshots = mem_try_alloc(gate, (catalog->n_snapshots + 1) * sizeof *policy.snapshots);
    bool is_packed = policy.rules && policy.snapshots;
    for (size_t i = 0; is_packed && i < catalog->n_rules; i++) {
        const HistoryRule *rule = catalog->rules[i];
        policy.rules[i] = (struct history_rule){ .prefix = span_of_field(rule->prefix),
                                                 .keep_us = rule->keep_us,
                                                 .max_bytes = rule->max_bytes,
                                                 .exclusions = span_of_field(rule->exclusions),
                                                 .max_versions = rule->max_versions };
    }
    if (is_packed && (policy.base == 0 || !list_differences(work, store, &policy))) {
        policy.base = 0;
        for (policy.snapshot_count = 0; policy.snapshot_count < catalog->n_snapshots;
             policy.snapshot_count++) {
            policy.snapshots[policy.snapshot_count] =
                work->snapshots[policy.snapshot_count].snapshot;
        }
    }
    is_packed = is_packed && history_policy_pack(&policy, gate, out);
    mem_free(policy.rules);
    mem_free(policy.snapshots);
    return is_packed;
}

/* Stores with the same generation have the same policy, so they share one comparison. */
static void push(struct step_work *work)
{
    const struct request_host *host = work->request->host;
    struct buf value = { 0 };
    uint64_t base = 0;
    for (uint32_t group = 1; group < work->part_count; group++) {
        struct replica *replica = find_primary(host, group);
        if (!replica) {
            continue;
        }
        uint64_t generation = store_history_generation(replica_store(replica));
        if (generation >= work->catalog->generation) {
            cover(work, group); /* it is applied, so it is committed */
            continue;
        }
        if (value.size == 0 || generation != base) {
            buf_clear(&value);
            base = generation;
            if (!pack_policy(work, replica_store(replica), &value)) {
                break;
            }
        }
        struct command command = { .type = COMMAND_HISTORY,
                                   .feature_level = (uint16_t)host->groups->topology->feature_level,
                                   .value = buf_span(&value) };
        write_part(work, replica, command_try_pack(&command, env_gate(host->env, MEM_REQUEST)));
    }
    buf_fini(&value);
}

/* --- MEASURE */

/* Every rule also keeps all linked inodes and extended attributes. They may belong to any key, so
 * counting them would let writes elsewhere use up the rule's limit and trim its own versions. */
uint64_t history_rule_bytes(const struct history_rule_state *rule)
{
    bool is_their_rule = span_has_prefix(span_of_string(INTERNAL_PREFIX), rule->rule.prefix);
    return is_their_rule ? rule->bytes : rule->bytes - rule->shared_bytes;
}

static bool make_usage(struct step_work *work)
{
    StepResponse *out = &work->response;
    size_t rule_count = work->catalog->n_rules, snapshot_count = work->catalog->n_snapshots;
    uint64_t *numbers = request_try_alloc(work->request, (6 * rule_count + 2 * snapshot_count + 1) *
                                                             sizeof *numbers);
    if (!numbers) {
        return false;
    }
    out->n_rule_bytes = out->n_rule_since = out->n_rule_oldest = rule_count;
    out->n_hold_bytes = out->n_hold_losses = snapshot_count;
    out->rule_bytes = numbers;
    out->rule_since = out->rule_bytes + rule_count;
    out->rule_oldest = out->rule_since + rule_count;
    out->n_rule_linked = out->n_rule_shorts = out->n_rule_trimmed = rule_count;
    out->rule_linked = out->rule_oldest + rule_count;
    out->rule_shorts = out->rule_linked + rule_count;
    out->rule_trimmed = out->rule_shorts + rule_count;
    out->hold_bytes = out->rule_trimmed + rule_count;
    out->hold_losses = out->hold_bytes + snapshot_count;
    memset(out->rule_oldest, 0xff, rule_count * sizeof *numbers);
    return true;
}

static void measure_rules(struct step_work *work, struct store_replica *store)
{
    StepResponse *out = &work->response;
    const struct history_rule_state *found;
    size_t at = 0;
    for (size_t i = 0; i < work->catalog->n_rules; i++) {
        struct span prefix = span_of_field(work->catalog->rules[i]->prefix);
        while ((found = store_history_rule(store, at)) &&
               span_compare(found->rule.prefix, prefix) < 0) {
            at++;
        }
        bool is_found = found && span_equal(found->rule.prefix, prefix);
        uint64_t since = is_found ? found->since : request_time(work->request->host);
        uint64_t oldest, wall_us;
        struct err err;
        out->rule_since[i] = since > out->rule_since[i] ? since : out->rule_since[i];
        out->rule_bytes[i] += is_found ? history_rule_bytes(found) : 0;
        out->rule_linked[i] += is_found ? found->bytes - history_rule_bytes(found) : 0;
        out->rule_shorts[i] += is_found && history_rule_is_short(work->request->host, found);
        uint64_t trimmed = is_found ? store_history_trimmed(store, at) : 0;
        out->rule_trimmed[i] = trimmed > out->rule_trimmed[i] ? trimmed : out->rule_trimmed[i];
        if (is_found && found->bytes > 0 && found->rule.max_bytes > 0 &&
            store_history_oldest(store, at, &oldest, &wall_us, &err) == 0 &&
            oldest < out->rule_oldest[i]) {
            out->rule_oldest[i] = oldest;
        }
    }
}

static void measure_snapshots(struct step_work *work, const struct store_replica *store)
{
    /* Every partition had the snapshot before it got its time. A newer policy may have removed
     * it. */
    bool must_have = store_history_generation(store) <= work->catalog->generation;
    const struct history_snapshot_state *found;
    size_t at = 0;
    for (size_t i = 0; i < work->catalog->n_snapshots; i++) {
        const struct sorted_snapshot *wanted = &work->snapshots[i];
        while ((found = store_history_snapshot(store, at)) &&
               compare_snapshots(&found->snapshot, &wanted->snapshot) < 0) {
            at++;
        }
        bool is_found = found && found->snapshot.id == wanted->snapshot.id;
        work->response.hold_bytes[wanted->position] += is_found ? found->bytes : 0;
        work->response.hold_losses[wanted->position] +=
            is_found ? found->snapshot.time != 0 && !found->is_complete : must_have;
    }
}

void history_add_usage(HistoryCatalog *catalog, const struct broadcast *broadcast)
{
    for (size_t i = 0; i < broadcast->answer_count; i++) {
        const StepResponse *from = broadcast->answers[i];
        size_t rule_count = catalog->n_rules, snapshot_count = catalog->n_snapshots;
        if (from->n_rule_bytes != rule_count || from->n_rule_since != rule_count ||
            from->n_rule_oldest != rule_count || from->n_hold_bytes != snapshot_count ||
            from->n_hold_losses != snapshot_count) {
            continue;
        }
        for (size_t j = 0; j < rule_count; j++) {
            HistoryRule *rule = catalog->rules[j];
            rule->bytes += from->rule_bytes[j];
            rule->linked_bytes += j < from->n_rule_linked ? from->rule_linked[j] : 0;
            rule->is_short |= j < from->n_rule_shorts && from->rule_shorts[j] > 0;
            rule->since = from->rule_since[j] > rule->since ? from->rule_since[j] : rule->since;
            if (j < from->n_rule_trimmed && from->rule_trimmed[j] > rule->trimmed) {
                rule->trimmed = from->rule_trimmed[j];
            }
            if (rule->oldest == 0 || from->rule_oldest[j] < rule->oldest) {
                rule->oldest = from->rule_oldest[j];
            }
        }
        for (size_t j = 0; j < snapshot_count; j++) {
            catalog->snapshots[j]->bytes += from->hold_bytes[j];
            catalog->snapshots[j]->is_incomplete |= from->hold_losses[j] > 0;
        }
    }
}

/* --- TRIM */

static void trim(struct step_work *work, struct replica *replica)
{
    struct store_replica *store = replica_store(replica);
    const struct history_rule_state *found;
    struct history_step step = { .action = HISTORY_TRIM,
                                 .time = work->asked->time,
                                 .bytes = span_of_field(work->asked->key),
                                 .generation = work->asked->id };
    size_t at = 0;
    uint64_t oldest, wall_us;
    struct err err;
    while ((found = store_history_rule(store, at)) && !span_equal(found->rule.prefix, step.bytes)) {
        at++;
    }
    /* Under another generation, the limit that the sender enforces may have been raised. */
    if (!found || store_history_generation(store) != work->asked->id ||
        store_history_oldest(store, at, &oldest, &wall_us, &err) != 0 || oldest > step.time) {
        cover(work, replica_group(replica));
        return;
    }
    step.number = history_rule_bytes(found) / TRIM_PARTS * work->asked->parts + 1;
    write_part(work, replica, history_make_command(work->request->host, &step));
}

/* --- PURGE */

/* Collects the numbers of the internal records to which a key has referred. */
struct target_walk {
    struct buf inodes, lists;
    struct mem_gate *gate;
    bool is_starved;
};

static bool note_target(struct target_walk *walk, const struct attributes *attributes)
{
    struct internal_id id = internal_content_of(attributes);
    struct buf *all = id.kind != INTERNAL_NONE ? &walk->inodes : &walk->lists;
    id = id.kind != INTERNAL_NONE ? id : internal_xattrs_of(attributes);
    if (id.kind == INTERNAL_NONE ||
        (all->size > 0 && get_u64(all->data + all->size - sizeof id.number) == id.number)) {
        return true;
    }
    walk->is_starved |= !buf_try_reserve(all, walk->gate, sizeof id.number);
    if (!walk->is_starved) {
        buf_append(all, &id.number, sizeof id.number);
    }
    return !walk->is_starved;
}

static bool visit_change(void *ctx, const struct history_change *change)
{
    return change->old_version == 0 || note_target(ctx, &change->old_attributes);
}

/* Moves the numbers into the request's memory. Returns false if there is none. */
static bool take_numbers(struct step_work *work, struct buf *numbers, uint64_t **out, size_t *count)
{
    *out = request_try_alloc(work->request, numbers->size + 1);
    *count = *out ? numbers->size / sizeof **out : 0;
    if (*count > 0) {
        memcpy(*out, numbers->data, numbers->size);
    }
    buf_fini(numbers);
    return *out != NULL;
}

/* Lists the linked inodes and attribute lists of the versions that this entry has passed, and of
 * the present one. */
static bool list_targets(struct step_work *work, struct store_replica *store, uint64_t until)
{
    StepResponse *out = &work->response;
    struct target_walk walk = { .gate = env_gate(work->request->host->env, MEM_REQUEST) };
    struct journal_query query = { .key = span_of_field(work->asked->key),
                                   .since = work->asked->time,
                                   .until = until,
                                   .examine_max = PURGE_WALK_ENTRIES };
    struct record record;
    struct span last;
    struct err err;
    int status = store_get(store, query.key, &record, &err);
    if (status == 0) {
        note_target(&walk, &record.attributes);
    }
    status = status == 0 || status == ERR_NOT_FOUND ? 1 : status;
    while (status == 1 && !walk.is_starved) {
        status = store_journal_walk(store, &query, visit_change, &walk, &last, &err);
        query.after = status == 1 ? last : query.after;
    }
    bool has_inodes = take_numbers(work, &walk.inodes, &out->inodes, &out->n_inodes);
    bool has_lists = take_numbers(work, &walk.lists, &out->xattr_lists, &out->n_xattr_lists);
    return status == 0 && !walk.is_starved && has_inodes && has_lists;
}

static bool list_holders(struct step_work *work, struct store_replica *store)
{
    StepResponse *out = &work->response;
    const struct history_snapshot_state *found;
    struct err err;
    out->holds = request_try_alloc(work->request, HISTORY_SNAPSHOTS_MAX * sizeof *out->holds);
    for (size_t i = 0; out->holds && (found = store_history_snapshot(store, i)); i++) {
        int has_value = store_history_snapshot_has_value(store, i, span_of_field(work->asked->key),
                                                         span_of_field(work->asked->scopes), &err);
        if (has_value < 0) {
            return false;
        }
        if (has_value) {
            out->holds[out->n_holds++] = found->snapshot.id;
        }
    }
    return out->holds != NULL;
}

static bool report_purge(struct step_work *work, struct store_replica *store,
                         const struct store_result *result)
{
    work->response.purged = result->version;
    work->response.time = result->time;
    if (work->asked->scopes.len > 0) { /* under another generation, the entry was ignored */
        return store_history_generation(store) == work->asked->id &&
               (result->time != 0 || work->asked->spares_rules || list_holders(work, store));
    }
    return list_targets(work, store, result->time ? result->time : UINT64_MAX) &&
           (result->time != 0 || list_holders(work, store));
}

/* A transaction that has replaced the value may be acknowledged but not settled here yet, so a
 * locked key is left for the next broadcast. */
static void purge(struct step_work *work, struct replica *replica)
{
    struct history_step step = { .action = HISTORY_PURGE,
                                 .time = UINT64_MAX,
                                 .number = work->asked->time,
                                 .bytes = span_of_field(work->asked->key) };
    struct history_release release = { .key = step.bytes,
                                       .scopes = span_of_field(work->asked->scopes),
                                       .spares_rules = work->asked->spares_rules };
    uint8_t room[HISTORY_STEP_BYTES_MAX];
    if (!release.spares_rules &&
        store_is_locked(replica_store(replica), step.bytes, false, UINT64_MAX)) {
        return;
    }
    if (release.scopes.size > 0) {
        if (release.key.size >= INTERNAL_KEY_BYTES ||
            release.scopes.size > HISTORY_SCOPES_BYTES_MAX) {
            return;
        }
        step.action = HISTORY_RELEASE;
        step.time = work->asked->until;
        step.generation = work->asked->id;
        step.bytes = history_release_pack(&release, room);
    }
    write_part(work, replica, history_make_command(work->request->host, &step));
}

/* --- UNCHANGED */

/* A transaction may be acknowledged while its part here is only prepared. */
static void check_unchanged(struct step_work *work, struct replica *replica)
{
    struct store_replica *store = replica_store(replica);
    if (store_history_is_unchanged(store, work->asked->time) &&
        list_is_empty(&store_replica_txns(store)->prepared)) {
        work->response.log_mark += store_replica_time(store);
        cover(work, replica_group(replica));
    }
}

/* --- The pause */

static void end_pause(struct history_admin *admin)
{
    const struct request_host *host = &admin->requests->host;
    struct history_pause *pause = &admin->pause;
    env_timer_stop(host->env, &pause->timer);
    for (size_t i = 0; i < pause->count; i++) {
        struct replica *replica = groups_find(host->groups, pause->groups[i].group);
        if (replica) {
            replica_resume(replica, 0);
        }
    }
    if (pause->id != 0) {
        uint64_t took_us = env_now_us(host->env) - pause->began_us;
        host->counters->history_pauses++;
        host->counters->history_pause_us += took_us;
    }
    mem_free(pause->groups);
    pause->groups = NULL;
    pause->id = pause->count = 0;
}

static void pause_timed_out(struct env_timer *timer)
{
    end_pause(container_of(timer, struct history_admin, pause.timer));
}

void history_pause_init(struct history_admin *admin)
{
    admin->pause.timer.fire = pause_timed_out;
}

void history_pause_fini(struct history_admin *admin)
{
    admin->pause.count = 0; /* the replicas are about to close, and must not be woken */
    end_pause(admin);
}

static void begin_pause(struct step_work *work)
{
    const struct request_host *host = work->request->host;
    struct history_pause *pause = &history_of(work->request)->pause;
    if (pause->id != 0) {
        return;
    }
    pause->groups =
        mem_try_alloc(env_gate(host->env, MEM_REQUEST), work->part_count * sizeof *pause->groups);
    if (!pause->groups) {
        return;
    }
    for (uint32_t group = 1; group < work->part_count; group++) {
        struct replica *replica = find_primary(host, group);
        if (replica && replica_pause(replica)) {
            pause->groups[pause->count++] =
                (struct paused_group){ group, replica_raft(replica)->term };
            cover(work, group);
        }
    }
    work->response.time = request_time(host);
    if (pause->count == 0) {
        end_pause(history_of(work->request));
        return;
    }
    pause->id = work->asked->id;
    pause->began_us = env_now_us(host->env);
    env_timer_start(host->env, &pause->timer,
                    work->asked->pause_us < REQUEST_PAUSE_US_MAX ? work->asked->pause_us
                                                                 : REQUEST_PAUSE_US_MAX);
}

/* The entry makes every later primary's times greater than the barrier's. */
static void resume(struct step_work *work)
{
    const struct request_host *host = work->request->host;
    const struct history_pause *pause = &history_of(work->request)->pause;
    struct command command = { .type = COMMAND_FENCE,
                               .feature_level = (uint16_t)host->groups->topology->feature_level };
    for (size_t i = 0; i < pause->count; i++) {
        struct replica *replica = groups_find(host->groups, pause->groups[i].group);
        if (replica && replica_resume(replica, work->asked->time)) {
            work->parts[pause->groups[i].group].term = pause->groups[i].term;
            write_part(work, replica, command_try_pack(&command, env_gate(host->env, MEM_REQUEST)));
        }
    }
}

/* --- Completions */

static void on_written(struct replica_write *write, int status, const struct store_result *result)
{
    struct step_part *part = container_of(write, struct step_part, write);
    struct step_work *work = part->work;
    struct replica *replica = part->replica;
    bool is_done = status == 0 && result->status == 0;
    part->replica = NULL;
    if (is_done && work->asked->step == HISTORY_STEP(PUSH)) {
        is_done = result->version >= work->catalog->generation;
    } else if (is_done && work->asked->step == HISTORY_STEP(RESUME)) {
        is_done = write->term == part->term;
    } else if (is_done && work->asked->step == HISTORY_STEP(PURGE)) {
        is_done = report_purge(work, replica_store(replica), result);
    } else if (is_done) {
        work->request->host->counters->history_trimmed_bytes += result->version;
    }
    if (is_done) {
        cover(work, replica_group(replica));
    }
    close_part(work);
}

static void on_read(struct replica_read *read, int status)
{
    struct step_part *part = container_of(read, struct step_part, read);
    struct step_work *work = part->work;
    struct replica *replica = part->replica;
    part->replica = NULL;
    if (status == 0 && work->asked->step == HISTORY_STEP(PURGE)) {
        purge(work, replica);
    } else if (status == 0 && work->asked->step == HISTORY_STEP(UNCHANGED)) {
        check_unchanged(work, replica);
    } else if (status == 0 && work->asked->group != 0) {
        if (history_survey(work->request, work->asked, replica, &work->response)) {
            cover(work, replica_group(replica));
        } else if (store_is_awaited(&work->request->fetching)) {
            return; /* until survey_again */
        }
    } else if (status == 0) {
        uint64_t time = store_replica_time(replica_store(replica));
        work->response.time = time > work->response.time ? time : work->response.time;
        if (work->catalog) {
            measure_rules(work, replica_store(replica));
            measure_snapshots(work, replica_store(replica));
        }
        cover(work, replica_group(replica));
    }
    close_part(work);
}

/* --- The verb */

/* Begins the steps that treat each primary on its own. */
static void visit_primaries(struct step_work *work)
{
    const struct request_host *host = work->request->host;
    const struct topology *topology = host->groups->topology;
    uint32_t only_group = work->asked->group;
    if (work->asked->step == HISTORY_STEP(PURGE)) {
        size_t partition = topology_locate(topology, span_of_field(work->asked->key));
        only_group = topology->partitions[partition].group;
    }
    for (uint32_t group = 1; group < work->part_count; group++) {
        struct replica *replica =
            only_group == 0 || group == only_group ? find_primary(host, group) : NULL;
        if (replica && work->asked->step == HISTORY_STEP(TRIM)) {
            trim(work, replica);
        } else if (replica) {
            read_part(work, replica);
        }
    }
}

/* The first page of a search makes all idle primaries catch up with its time, so that the later
 * pages need not wait one after another. */
static void advance_primaries(struct step_work *work)
{
    const struct request_host *host = work->request->host;
    if (work->asked->place.len > 0 ||
        work->asked->group != host->groups->topology->partitions[1].group) {
        return;
    }
    for (uint32_t group = 1; group < work->part_count; group++) {
        struct replica *replica = find_primary(host, group);
        if (replica) {
            past_advance(work->request, replica, work->asked->until);
        }
    }
}

/* It reads only final states, so the primaries need no confirmation. */
static void search_primaries(struct step_work *work)
{
    for (; work->searched + 1 < work->part_count; work->searched++) {
        struct replica *replica = find_primary(work->request->host, work->searched + 1);
        if (replica && replica_is_readable(replica) &&
            dates_search(work->request, work->asked, replica, &work->response)) {
            cover(work, replica_group(replica));
        } else if (store_is_awaited(&work->request->fetching)) {
            work->open_count++; /* until survey_again */
            return;
        }
    }
}

static void perform(struct step_work *work, struct span payload)
{
    struct history_admin *admin = history_of(work->request);
    bool is_own_pause = admin->pause.id == work->asked->id;
    switch (work->asked->step) {
    case HISTORY_STEP(PUSH):
        if (take_catalog(work, payload)) {
            push(work);
        }
        break;
    case HISTORY_STEP(MEASURE):
        if (take_catalog(work, payload) && make_usage(work)) {
            visit_primaries(work);
        }
        break;
    case HISTORY_STEP(REFERENCES):
        advance_primaries(work);
        visit_primaries(work);
        break;
    case HISTORY_STEP(KEYS):
    case HISTORY_STEP(LINKED):
    case HISTORY_STEP(CONFIRM):
    case HISTORY_STEP(UNCHANGED):
    case HISTORY_STEP(PURGE):
    case HISTORY_STEP(TRIM):
        visit_primaries(work);
        break;
    case HISTORY_STEP(DATE):
        search_primaries(work);
        break;
    case HISTORY_STEP(PAUSE):
        begin_pause(work);
        break;
    case HISTORY_STEP(RESUME):
    case HISTORY_STEP(CANCEL):
        if (is_own_pause && work->asked->step == HISTORY_STEP(RESUME)) {
            resume(work);
        }
        if (is_own_pause) {
            end_pause(admin);
        }
        break;
    case HISTORY_STEP(GROWN):
        if (find_primary(work->request->host, 0)) {
            admin->sizer.is_due = true;
            admin->collector.is_due |= work->asked->has_churn;
            cover(work, 0);
        }
        break;
    default:
        break;
    }
}

static void step_start(struct request *request, const struct frame *frame)
{
    if (!request->origin->is_node) {
        request_fail(request, ERR_UNKNOWN_VERB, "only cluster nodes may send this request");
        return;
    }
    size_t count = request->host->groups->count;
    const StepRequest *asked = message_unpack(&cairn__v1__history_step_request__descriptor,
                                              &request->allocator, frame->message);
    struct step_work *work = request_try_alloc(request, sizeof *work);
    struct step_part *parts = request_try_alloc(request, count * sizeof *parts);
    uint32_t *groups = request_try_alloc(request, count * sizeof *groups);
    if (!asked || !work || !parts || !groups || asked->key.len > LIMIT_KEY_BYTES) {
        request_fail_unpack(request);
        return;
    }
    *work = (struct step_work){ .request = request,
                                .asked = asked,
                                .parts = parts,
                                .part_count = count,
                                .open_count = 1,
                                .response = CAIRN__V1__HISTORY_STEP_RESPONSE__INIT };
    work->response.groups = groups;
    work->response.node_id = request->host->node_id;
    request->history_step = work;
    perform(work, frame->payload);
    close_part(work);
}

static void survey_again(struct request *request)
{
    perform(request->history_step, span_of(NULL, 0));
    close_part(request->history_step);
}

static void step_drop(struct request *request)
{
    struct step_work *work = request->history_step;
    for (size_t i = 0; work && i < work->part_count; i++) {
        struct step_part *part = &work->parts[i];
        if (part->replica && part->is_writing) {
            replica_write_forget(part->replica, &part->write);
        } else if (part->replica) {
            replica_read_forget(part->replica, &part->read);
        }
    }
    request->history_step = NULL;
}

const struct request_verb verb_history_step = {
    .start = step_start,
    .look_again = survey_again,
    .expire = answer,
    .drop = step_drop,
};
