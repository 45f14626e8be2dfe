/* Undo: writes old records as new versions, in one transaction. The nodes have no code for it, so
 * permissions, history and cache leases apply as to any other write. An undo gathers facts, lets
 * the planner decide (undo_plan/undo_plan.h), and commits. These are its stages:
 *
 *   GATHERING    opens a read snapshot, from which the *current* state of all records comes
 *     undo_journal.c       the log: which records changed, and who changed them afterwards
 *     undo_remnant.c       refuses a transaction of which only internal records are left
 *     undo_receipt.c       if an undo is undone, the keys without history that it wrote
 *     undo_read.c          the old and current metadata of the records
 *     undo_compare.c       whether their values are equal
 *     undo_internal.c      to whom the inodes and attribute lists belong
 *     undo_directories.c   which directories were renamed; undo_implicit.c, if they have no marker
 *   JUDGING      chooses each record's write, and finds its own conflict
 *     undo_databases.c     which of the written files belong to an SQLite database
 *   RESOLVING    applies on_conflict, and repeats until that causes no further conflict
 *     undo_decide.c        which of the removed directories still have keys
 *     undo_obstacle.c      which names would be both a file and a directory
 *   PREPARING    completes the plan; a dry run ends after this stage
 *     undo_report.c        stops if the caller has seen other writes in a dry run
 *     undo_locks.c         refuses to give a locked file another number
 *   COMMITTING   first lets the caller review the plan, if it has asked to (undo_review.h)
 *     undo_copy.c          copies old large values to temporary keys
 *     undo_commit.c        streams the writes into a load, and commits it
 *   CLEANING     discards the unused copies, also after a failure
 *
 * If a condition of the transaction fails, the undo starts again at the first stage. Once it has
 * done so for long enough, it becomes *impatient*: a record that has changed during two attempts is
 * then *busy*, and counts as a conflict.
 *
 * The undo starts again at most 24 times, and becomes impatient after two seconds or 16 attempts. A
 * new plan sees the write that has failed the condition: with `by` or `commit` it is a conflict,
 * and otherwise it is undone too, and stays in the history. A key that is created and deleted again
 * during the undo meets the condition that it is absent, so it is restored without a conflict. No
 * value is overwritten in that case. The exception of U1 does not apply to a key that is outside,
 * is a hard link, or has extended attributes.
 *
 * Invariants
 * U1  Every write is conditional on the record's version in the read snapshot, except that of a
 *     busy key if conflicts are overwritten.
 * U2  The log is read after the snapshot was taken, so it has every change that the snapshot has.
 *     A later transaction is thus either left whole, or makes a condition fail.
 * U3  The records of a group (the keys of a rename, a file and its changed internal records) are
 *     written together or not at all.
 * U4  A record that is already as it was is not written, so an undo can be repeated.
 * U5  Nothing old goes into an internal record whose number may have been reused (undo_reuse.c).
 * U6  An outside key is deleted or overwritten only if its value is restored inside, or if the
 *     undone transaction has a receipt for creating it and it is unchanged.
 * U7  A file that came from outside, and cannot return there, is a conflict.
 *
 * At most one request, log, scan or load is awaited at a time. Its callback calls undo_resume.
 *
 * The read snapshot is necessary. If the current records were read one by one, a transfer that
 * commits in between could be undone at one key and kept at the other. */
#include <stdio.h>
#include <stdlib.h>

#include "client/history/history_admin.h"
#include "client/undo/undo_private.h"
#include "cluster/rights.h"

enum { PATIENT_ATTEMPTS = 16, PATIENT_US = 2 * 1000 * 1000 };
enum { STAGE_STEPS_MAX = 13 };

static void on_snapshot(void *arg, struct cairn_result *result)
{
    struct undo *undo = arg;
    undo->request = 0;
    undo->error = result->status;
    undo->snapshot = result->status == 0 ? result->meta.version : 0;
    undo->attempt_times[undo->attempts] = undo->core->time;
    undo_resume(undo);
}

static int open_snapshot(struct undo *undo)
{
    if (undo->snapshot != 0) {
        return 0;
    }
    int status = core_snapshot_open(undo->core, undo->options.timeout_ms, on_snapshot, undo,
                                    undo->core->now_us, &undo->request);
    return status ? status : UNDO_WAITS;
}

static int close_snapshot(struct undo *undo)
{
    if (undo->snapshot != 0) {
        core_snapshot_close(undo->core, undo->snapshot, undo->core->now_us);
    }
    undo->snapshot = 0;
    return 0;
}

/* For undo_review.h. The undo has no snapshot open here, and U1 covers a pause of any length. */
static int pause_once(struct undo *undo)
{
    if (!undo->is_paused) {
        return 0;
    }
    *undo->is_paused = true;
    undo->is_paused = NULL;
    return UNDO_WAITS;
}

/* The steps of each stage, in order. NULL ends a list. */
static int (*const steps[][STAGE_STEPS_MAX + 1])(struct undo *undo) = {
    [UNDO_GATHERING] = { open_snapshot, undo_read_journal, undo_refuse_remnant, undo_read_receipts,
                         undo_read_records, undo_trace_inodes, undo_trace_directories, undo_compare,
                         undo_find_new_links, undo_trace_implicit, undo_trust_restored_lists,
                         undo_trust_own_creations, undo_check_snapshot },
    [UNDO_JUDGING] = { undo_judge_plan, undo_check_databases },
    [UNDO_RESOLVING] = { undo_resolve_conflicts, undo_find_exclusions, undo_keep_markers,
                         undo_find_obstacles },
    [UNDO_PREPARING] = { close_snapshot, undo_complete_plan, undo_check_digest,
                         undo_guard_directories, undo_measure, undo_check_locks,
                         undo_check_grants },
    [UNDO_COMMITTING] = { pause_once, undo_copy_values, undo_commit },
    [UNDO_CLEANING] = { undo_drop_copies },
};

/* Returns the stage that follows a completed one. */
static enum undo_stage next_stage(const struct undo *undo)
{
    switch (undo->stage) {
    case UNDO_GATHERING:
        return UNDO_JUDGING;
    case UNDO_JUDGING:
        return UNDO_RESOLVING;
    case UNDO_RESOLVING:
        return undo->plan.has_new_conflicts ? UNDO_RESOLVING : UNDO_PREPARING;
    case UNDO_PREPARING:
        return undo->options.is_dry_run ? UNDO_CLEANING : UNDO_COMMITTING;
    default:
        return UNDO_CLEANING;
    }
}

static void begin_step(struct undo *undo)
{
    undo->phase = 0;
    undo->at = 0;
    undo->batch_count = undo->batch_at = 0;
}

static void begin_stage(struct undo *undo, enum undo_stage stage)
{
    undo->stage = stage;
    undo->step = 0;
    begin_step(undo);
}

/* Runs the stage's remaining steps, and returns as a step does. */
static int run_stage(struct undo *undo)
{
    for (; steps[undo->stage][undo->step]; undo->step++) {
        int status = undo->error ? undo->error : steps[undo->stage][undo->step](undo);
        if (status != 0) {
            return status;
        }
        begin_step(undo);
    }
    return 0;
}

/* Ends whatever the current step has in flight or open. */
static void stop_step(struct undo *undo)
{
    if (undo->request != 0) {
        core_abandon(undo->core, undo->request);
    }
    if (undo->log) {
        core_log_close(undo->log);
    }
    if (undo->scan) {
        core_scan_close(undo->scan);
    }
    if (undo->txn) {
        char id[CAIRN_TXN_ID_BYTES];
        core_txn_abandon(undo->core, undo->txn, id);
    }
    undo->request = 0;
    undo->log = NULL;
    undo->scan = NULL;
    undo->txn = NULL;
    undo->error = 0;
    value_compare_free(undo->compare);
    undo->compare = NULL;
    core_content_close(undo->content);
    undo->content = NULL;
    undo_free_results(undo);
    close_snapshot(undo);
}

static void undo_free(struct undo *undo)
{
    undo_plan_fini(&undo->plan);
    for (struct undo_copy *copy = undo->copies; copy; copy = copy->next) {
        upload_free(copy->upload);
    }
    hashtab_fini(&undo->copies_by_source);
    arena_fini(&undo->arena);
    free(undo->rules);
    rights_free(undo->user);
    mem_free(undo->commits);
    mem_free(undo->earlier);
    mem_free(undo);
}

static void finish(struct undo *undo, int status)
{
    bool has_report = undo->is_planned || undo->commit_count > 0;
    struct cairn_undo_report *report = has_report ? undo_report(undo) : NULL;
    if (has_report && !report) {
        /* The caller must not conclude that nothing was written. */
        status = undo->commit_count > 0 ? ERR_UNKNOWN_OUTCOME : ERR_NO_MEMORY;
        core_set_error(undo->core, status, "no memory for the report");
    }
    cairn_undo_done done = undo->done;
    void *arg = undo->arg;
    list_remove(&undo->node);
    undo_free(undo);
    done(arg, status, report);
}

const char *undo_key_text(struct span key, char text[KEY_TEXT_BYTES])
{
    size_t size = key.size < KEY_TEXT_BYTES ? key.size : KEY_TEXT_BYTES - 1;
    for (size_t i = 0; i < size; i++) {
        text[i] = (char)(key.data[i] >= ' ' && key.data[i] < 0x7f ? key.data[i] : '?');
    }
    text[size] = '\0';
    return text;
}

static int give_up(struct undo *undo)
{
    char key[KEY_TEXT_BYTES] = "", text[2 * KEY_TEXT_BYTES];
    for (size_t i = 0; i < undo->plan.count && !key[0]; i++) {
        const struct undo_record *record = undo->plan.records[i];
        if (record->others.changed_attempt != 0 && record->plan->write != UNDO_NOTHING) {
            undo_key_text(record->key, key);
        }
    }
    snprintf(text, sizeof text, "other clients keep changing the keys to undo%s%s",
             key[0] ? ", such as " : "", key);
    core_set_error(undo->core, ERR_ABORTED, text);
    return ERR_ABORTED;
}

static void begin_attempt(struct undo *undo)
{
    undo->plan = (struct undo_plan){ .arena.gate = undo->core->gate,
                                     .options = &undo->options,
                                     .is_retry = undo->attempts > 0 };
    undo->scratch = (struct undo_scratch){ 0 };
    undo->is_planned = false;
    begin_stage(undo, UNDO_GATHERING);
}

static int plan_again(struct undo *undo)
{
    if (++undo->attempts >= UNDO_ATTEMPTS_MAX) {
        return give_up(undo);
    }
    undo->is_impatient =
        undo->attempts >= PATIENT_ATTEMPTS || undo->core->now_us >= undo->began_us + PATIENT_US;
    int status = undo_keep_committed(undo);
    if (status == 0) {
        undo_plan_fini(&undo->plan);
        begin_attempt(undo);
    }
    return status;
}

static void begin_cleanup(struct undo *undo, int status)
{
    const char *plain = err_info(status ? status : ERR_INTERNAL)->text;
    if (status != 0 && strncmp(undo->core->last_error, plain, strlen(plain)) != 0) {
        core_set_error(undo->core, status, NULL);
    }
    undo->ending = status;
    memcpy(undo->ending_text, undo->core->last_error, sizeof undo->ending_text);
    begin_stage(undo, UNDO_CLEANING);
}

void undo_resume(void *arg)
{
    struct undo *undo = arg;
    for (;;) {
        int status = run_stage(undo);
        if (status == UNDO_WAITS) {
            return;
        }
        if (undo->stage == UNDO_CLEANING) {
            stop_step(undo);
            memcpy(undo->core->last_error, undo->ending_text, sizeof undo->ending_text);
            finish(undo, undo->ending);
            return;
        }
        if (status == 0 && next_stage(undo) != UNDO_CLEANING) {
            begin_stage(undo, next_stage(undo));
            continue;
        }
        bool is_stale = status == UNDO_STALE || (status == ERR_SNAPSHOT_LOST && undo->snapshot);
        stop_step(undo);
        status = is_stale ? plan_again(undo) : status;
        if (!is_stale || status != 0) {
            begin_cleanup(undo, status);
        }
    }
}

void undo_fetched(void *undo, int status)
{
    (void)status;
    undo_resume(undo);
}

int undo_open_scan(struct undo *undo, struct span prefix, uint64_t time,
                   struct cairn_scan_options options)
{
    if (undo->scan) {
        return 0;
    }
    struct cairn_snapshot snapshot = { .id = time ? time : undo->snapshot, .is_past = time != 0 };
    options.prefix = prefix.data;
    options.prefix_size = prefix.size;
    options.references = true;
    options.consistency = CAIRN_SNAPSHOT;
    options.snapshot = &snapshot;
    options.timeout_ms = undo->options.timeout_ms;
    return core_scan_open(undo->core, &options, undo->core->now_us, &undo->scan);
}

int undo_fetch_scan(struct undo *undo)
{
    int status = cursor_fetch(core_scan_cursor(undo->scan), undo_fetched, undo, undo->core->now_us);
    return status ? status : UNDO_WAITS;
}

/* --- Helpers of the steps */

int undo_refuse_size(struct undo *undo)
{
    core_set_error(undo->core, ERR_LIMIT,
                   "an undo handles at most 2,097,152 keys; undo narrower prefixes");
    return ERR_LIMIT;
}

int undo_add(struct undo *undo, struct span key, struct undo_record **out)
{
    int status = undo_plan_add(&undo->plan, key, out);
    return status == ERR_LIMIT ? undo_refuse_size(undo) : status;
}

static void on_answers(void *arg, struct cairn_result *results, size_t count)
{
    struct undo *undo = arg;
    undo->request = 0;
    undo->result_count = count;
    memcpy(undo->results, results, count * sizeof *results);
    memset(results, 0, count * sizeof *results); /* the undo owns the values now */
    undo_resume(undo);
}

int undo_ask(struct undo *undo, const struct cairn_request *requests, size_t count)
{
    CHECK(undo->request == 0 && count > 0 && count <= 2 * UNDO_BATCH_RECORDS);
    undo_free_results(undo);
    int status = core_submit_many(undo->core, requests, count, on_answers, undo, undo->core->now_us,
                                  &undo->request);
    return status ? status : UNDO_WAITS;
}

void undo_free_results(struct undo *undo)
{
    for (size_t i = 0; i < undo->result_count; i++) {
        cairn_result_free(&undo->results[i]);
    }
    undo->result_count = 0;
}

static void on_rules(void *arg, int status, struct cairn_history_report *report)
{
    struct undo *undo = arg;
    undo->request = 0;
    undo->error = status;
    undo->rules = status == 0 ? report : NULL;
    undo_resume(undo);
}

int undo_fetch_rules(struct undo *undo)
{
    if (undo->rules) {
        return 0;
    }
    struct history_admin_request list = {
        .base = { .verb = CAIRN_HISTORY_LIST, .timeout_ms = undo->options.timeout_ms },
        .listing.is_unmeasured = true,
    };
    int status =
        history_admin_submit(undo->core, &list, on_rules, undo, undo->core->now_us, &undo->request);
    return status ? status : UNDO_WAITS;
}

static void on_user(void *arg, int status, const struct frame *frame)
{
    struct undo *undo = arg;
    struct err ignored;
    undo->request = 0;
    undo->error = status ? status : rights_unpack(frame->payload, 0, &undo->user, &ignored);
    undo_resume(undo);
}

int undo_fetch_user(struct undo *undo)
{
    if (undo->user) {
        return 0;
    }
    Cairn__V1__UsersRequest request = CAIRN__V1__USERS_REQUEST__INIT;
    uint8_t packed[8];
    request.is_self = true;
    struct span message = span_of(packed, cairn__v1__users_request__pack(&request, packed));
    int status = core_ask_any(undo->core, VERB_USERS, message, on_user, undo, undo->core->now_us,
                              &undo->request);
    return status ? status : UNDO_WAITS;
}

struct cairn_request undo_get(const struct undo *undo, enum cairn_verb verb, struct span key,
                              uint64_t time, struct cairn_snapshot *snapshot)
{
    *snapshot = (struct cairn_snapshot){ .id = time ? time : undo->snapshot, .is_past = time != 0 };
    /* Once the read snapshot is closed, the caller compares the version instead. */
    return (struct cairn_request){
        .verb = verb,
        .key = key.data,
        .key_size = key.size,
        .attributes.form = CAIRN_NAME,
        .consistency = snapshot->id ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE,
        .snapshot = snapshot->id ? snapshot : NULL,
        .timeout_ms = undo->options.timeout_ms,
    };
}

int undo_fail(struct undo *undo, int status, struct span key)
{
    if (status != ERR_DENIED && status != ERR_PURGED && status != ERR_NO_HISTORY) {
        return status; /* not about the key; the request has set the error */
    }
    char text[KEY_TEXT_BYTES];
    core_set_error(undo->core, status, undo_key_text(key, text));
    return status;
}

void undo_advance(struct undo *undo, uint64_t bytes)
{
    undo->done_bytes += bytes;
    if (undo->options.progress) {
        uint64_t done = undo->done_bytes < undo->total_bytes ? undo->done_bytes : undo->total_bytes;
        undo->options.progress(undo->options.progress_arg, done, undo->total_bytes);
    }
}

/* --- Starting and cancelling */

static const char *find_mistake(const struct cairn_undo_options *options)
{
    bool has_keys = options->prefix_size > 0 || options->key_size > 0;
    if ((options->commit.time != 0) == (options->to != 0)) {
        return "an undo needs either a transaction or a point to go back to";
    }
    if (options->commit.time != 0 && (has_keys || options->by)) {
        return "the undo of a transaction takes no key, prefix or author";
    }
    if (options->prefix_size > 0 && options->key_size > 0) {
        return "an undo takes a key or a prefix, not both";
    }
    if (options->by && !options->by[0]) {
        return "the author to undo is empty";
    }
    return (unsigned)options->on_conflict > CAIRN_CONFLICT_OVERWRITE ? "unknown on_conflict" : NULL;
}

/* The handle's claim is taken now, because it may change before the commit. */
static bool copy_options(struct undo *undo, const struct cairn_undo_options *from)
{
    struct cairn_undo_options *to = &undo->options;
    const char *claim = from->claim ? from->claim : undo->core->claim;
    *to = *from;
    to->prefix = undo_dup(&undo->arena, span_of(from->prefix, from->prefix_size));
    to->key = undo_dup(&undo->arena, span_of(from->key, from->key_size));
    to->by = from->by ? undo_dup(&undo->arena, span_of_string(from->by)) : NULL;
    to->claim = undo_dup(&undo->arena, span_of_string(claim));
    return !undo->arena.has_refused;
}

int core_undo(struct core *core, const struct cairn_undo_options *options, cairn_undo_done done,
              void *arg, uint64_t now_us, struct undo **out)
{
    const char *mistake = find_mistake(options);
    if (mistake || options->prefix_size > LIMIT_KEY_BYTES || options->key_size > LIMIT_KEY_BYTES) {
        int status = mistake ? ERR_USAGE : ERR_KEY_TOO_LONG;
        core_set_error(core, status, mistake);
        return status;
    }
    if (!core_check_claim(core, options->claim)) {
        return ERR_USAGE;
    }
    struct undo *undo = MEM_TRY_NEW(core->gate, struct undo);
    if (!undo) {
        core_set_error(core, ERR_NO_MEMORY, NULL);
        return ERR_NO_MEMORY;
    }
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    undo->core = core;
    undo->began_us = core->now_us;
    undo->done = done;
    undo->arg = arg;
    undo->arena.gate = core->gate;
    begin_attempt(undo);
    int status = copy_options(undo, options) ? open_snapshot(undo) : ERR_NO_MEMORY;
    if (status != UNDO_WAITS) {
        core_set_error(core, status, NULL);
        undo_free(undo);
        return status;
    }
    list_append(&core->undos, &undo->node);
    if (out) {
        *out = undo;
    }
    return 0;
}

void core_undo_cancel(struct undo *undo, int status)
{
    stop_step(undo);
    core_set_error(undo->core, status, NULL);
    finish(undo, status);
}

void undos_cancel_all(struct core *core)
{
    while (!list_is_empty(&core->undos)) {
        core_undo_cancel(container_of(core->undos.next, struct undo, node), ERR_CANCELLED);
    }
}
