/* The differences between two commit times (cairn_diff_open).
 *
 * The log between the times, with gaps allowed, names every key that may differ. Those keys are
 * collected and sorted, so memory grows with their number. Then each batch of keys is read at both
 * times, in up to three rounds:
 *
 *   METADATA  for all keys; this decides if one side is absent or the sizes differ
 *   VALUES    for the others, unless both sides have the same version; a few MiB at a time
 *   LISTS     the extended attributes of the keys that are equal so far
 *
 * If `to` is now and only a named snapshot keeps history, nothing can be read at now's commit time.
 * The diff then starts again with a read snapshot in its place. That can happen in any round,
 * because a named snapshot that is being created keeps all times for a moment.
 *
 * Of large values, the diff compares the chunks' checksums, and reads only the last chunk and the
 * tail. A purged value counts as different. */
#include <stdlib.h>

#include "base/hash.h"
#include "base/internal_key.h"
#include "client/history/journal_merge.h"
#include "client/large/value_compare.h"
#include "client/cursor.h"

enum {
    BATCH_KEYS = 128,
    VALUE_BYTES = 4 << 20, /* of one side in a round of VALUES, unless one value is larger */
    KEYS_MAX = 1 << 24,
};

enum phase { PHASE_KEYS, PHASE_METADATA, PHASE_VALUES, PHASE_LISTS, PHASE_REPORT };

struct changed_key {
    struct changed_key *next; /* with the same hash */
    struct span key;
};

struct pair {
    struct span key;
    struct cairn_meta metas[2];
    enum cairn_log_kind kind; /* 0: no difference was found so far */
};

struct core_diff {
    struct cursor cursor;
    struct cairn_log_options options; /* the key or prefix is in key_bytes */
    struct cairn_snapshot sides[2];   /* from, to */
    bool is_to_now, has_reported;
    enum phase phase;
    struct core_log *log;
    bool is_journal_fetching;
    struct arena arena;
    struct hashtab by_hash;
    struct span *keys;
    size_t key_count, key_capacity, key_at;
    /* The batch. In each round, the pairs before `pair_at` have been asked for or reported. */
    struct pair pairs[BATCH_KEYS];
    size_t pair_count, pair_at;
    uint64_t request; /* in flight; 0: none */
    /* The results of the last request, two for each pair in `asked`. */
    struct pair *asked[BATCH_KEYS];
    struct cairn_result results[2 * BATCH_KEYS];
    size_t asked_count, asked_at;
    struct value_compare *compare;
    uint8_t key_bytes[LIMIT_KEY_BYTES];
};

static int advance(struct cursor *cursor);
static int restart_with_snapshot(struct core_diff *diff);

static const struct cursor_kind diff_kind = { .advance = advance };

int core_diff_open(struct core *core, const struct cairn_diff_options *options, uint64_t now_us,
                   struct core_diff **out)
{
    if (options->from == 0) {
        core_set_error(core, ERR_USAGE, "a diff needs the commit time at which it begins");
        return ERR_USAGE;
    }
    struct core_diff *diff = MEM_TRY_NEW(core->gate, struct core_diff);
    if (!diff) {
        core_set_error(core, ERR_NO_MEMORY, NULL);
        return ERR_NO_MEMORY;
    }
    bool is_backward = options->to != 0 && options->to < options->from;
    cursor_init(&diff->cursor, core, &diff_kind, now_us);
    diff->arena.gate = core->gate;
    diff->is_to_now = options->to == 0;
    diff->sides[0] = (struct cairn_snapshot){ .id = options->from, .is_past = true };
    diff->sides[1] = (struct cairn_snapshot){ .id = options->to, .is_past = true };
    diff->options = (struct cairn_log_options){ .prefix = options->prefix,
                                                .prefix_size = options->prefix_size,
                                                .key = options->key,
                                                .key_size = options->key_size,
                                                .since = is_backward ? options->to : options->from,
                                                .until = is_backward ? options->from : options->to,
                                                .allows_gaps = true,
                                                .timeout_ms = options->timeout_ms };
    int status = core_log_open(core, &diff->options, now_us, &diff->log);
    if (status != 0) {
        mem_free(diff);
        return status;
    }
    if (options->key_size + options->prefix_size > 0) { /* the log has checked them */
        memcpy(diff->key_bytes, options->key_size > 0 ? options->key : options->prefix,
               options->key_size + options->prefix_size);
    }
    diff->options.key = diff->options.prefix = diff->key_bytes;
    *out = diff;
    return 0;
}

static void drop_results(struct core_diff *diff)
{
    for (size_t i = 0; i < 2 * diff->asked_count; i++) {
        cairn_result_free(&diff->results[i]);
    }
    diff->asked_count = diff->asked_at = 0;
}

void core_diff_close(struct core_diff *diff)
{
    if (!diff) {
        return;
    }
    struct core *core = diff->cursor.core;
    if (diff->request != 0) {
        core_abandon(core, diff->request);
    }
    if (!diff->sides[1].is_past && diff->sides[1].id != 0) {
        core_snapshot_close(core, diff->sides[1].id, core->now_us);
    }
    cursor_fini(&diff->cursor);
    core_log_close(diff->log);
    value_compare_free(diff->compare);
    drop_results(diff);
    hashtab_fini(&diff->by_hash);
    arena_fini(&diff->arena);
    mem_free(diff->keys);
    mem_free(diff);
}

/* --- The keys */

static int add_key(struct core_diff *diff, struct span key)
{
    struct mem_gate *gate = diff->cursor.core->gate;
    uint64_t hash = hash_bytes(key.data, key.size);
    for (struct changed_key *at = hashtab_find(&diff->by_hash, hash); at; at = at->next) {
        if (span_equal(at->key, key)) {
            return 0;
        }
    }
    if (diff->key_count == KEYS_MAX) {
        core_set_error(diff->cursor.core, ERR_LIMIT,
                       "a diff covers at most 16 million changed keys; choose a longer prefix");
        return ERR_LIMIT;
    }
    size_t capacity =
        mem_try_grow(gate, &diff->keys, diff->key_capacity, diff->key_count + 1, sizeof key);
    diff->key_capacity = capacity ? capacity : diff->key_capacity;
    struct changed_key *changed = arena_try_alloc(&diff->arena, sizeof *changed + key.size);
    if (capacity == 0 || !changed || !hashtab_try_reserve(&diff->by_hash, gate)) {
        core_set_error(diff->cursor.core, ERR_NO_MEMORY, NULL);
        return ERR_NO_MEMORY;
    }
    changed->key = span_of(memcpy(changed + 1, key.data, key.size), key.size);
    changed->next = hashtab_put(&diff->by_hash, hash, changed);
    diff->keys[diff->key_count++] = changed->key;
    return 0;
}

static int compare_keys(const void *left, const void *right)
{
    return span_compare(*(const struct span *)left, *(const struct span *)right);
}

static void on_journal(void *arg, int status)
{
    struct core_diff *diff = arg;
    diff->is_journal_fetching = false;
    cursor_resume(&diff->cursor); /* core_log_try returns the error */
}

/* Returns 0 when all keys are known, ERR_BUSY, or an error. */
static int collect_keys(struct core_diff *diff)
{
    struct core *core = diff->cursor.core;
    if (diff->is_journal_fetching) {
        return ERR_BUSY;
    }
    int status = diff->log ? 0 : core_log_open(core, &diff->options, core->now_us, &diff->log);
    struct cairn_log_entry entry;
    while (status == 0 && (status = core_log_try(diff->log, &entry)) == 1) {
        bool is_unreadable = diff->sides[1].is_past && core_log_is_excluded_at_end(diff->log);
        if (is_unreadable && diff->is_to_now) {
            core_log_close(diff->log);
            diff->log = NULL;
            return restart_with_snapshot(diff);
        }
        status = is_unreadable ? 0 : add_key(diff, span_of(entry.key, entry.key_size));
    }
    if (status == ERR_BUSY) {
        status = cursor_fetch(core_log_cursor(diff->log), on_journal, diff, core->now_us);
        diff->is_journal_fetching = status == 0;
        return status ? status : ERR_BUSY;
    }
    if (status != 0) {
        return status;
    }
    if (diff->is_to_now && diff->sides[1].is_past) {
        diff->sides[1].id = core_log_until(diff->log);
    }
    core_log_close(diff->log);
    diff->log = NULL;
    if (diff->key_count > 0) {
        qsort(diff->keys, diff->key_count, sizeof *diff->keys, compare_keys);
    }
    return 0;
}

static void on_snapshot(void *arg, struct cairn_result *result)
{
    struct core_diff *diff = arg;
    diff->request = 0;
    diff->sides[1].id = result->status == 0 ? result->meta.version : 0;
    cursor_note_status(&diff->cursor, journal_final_status(result->status));
    cursor_resume(&diff->cursor);
}

/* The next log ends after the read snapshot, so it has every change that the snapshot has. */
static int restart_with_snapshot(struct core_diff *diff)
{
    diff->sides[1] = (struct cairn_snapshot){ 0 };
    diff->phase = PHASE_KEYS;
    diff->key_at = 0;
    drop_results(diff);
    int status = core_snapshot_open(diff->cursor.core, diff->options.timeout_ms, on_snapshot, diff,
                                    diff->cursor.core->now_us, &diff->request);
    return status ? status : ERR_BUSY;
}

/* --- Reading both sides */

static struct internal_id list_of(const struct cairn_meta *meta)
{
    struct attributes attributes = attributes_of_caller(&meta->attributes);
    return internal_xattrs_of(&attributes);
}

static bool is_asked_in_round(const struct core_diff *diff, const struct pair *pair)
{
    const struct cairn_meta *from = &pair->metas[0], *to = &pair->metas[1];
    switch (diff->phase) {
    case PHASE_METADATA:
        return true;
    case PHASE_VALUES: /* the ids tell apart the inodes of two hard links */
        return pair->kind == 0 && from->size > 0 &&
               (from->version != to->version || from->id != to->id);
    default:
        return pair->kind == 0 &&
               (list_of(from).kind != INTERNAL_NONE || list_of(to).kind != INTERNAL_NONE);
    }
}

static void on_results(void *arg, struct cairn_result *results, size_t count)
{
    struct core_diff *diff = arg;
    CHECK(count == 2 * diff->asked_count);
    diff->request = 0;
    for (size_t i = 0; i < count; i++) {
        diff->results[i] = results[i];
        results[i].value = NULL;
    }
    cursor_resume(&diff->cursor);
}

/* Asks for the next pairs of the round. Returns 0 if none is left, ERR_BUSY, or an error. */
static int ask_pairs(struct core_diff *diff)
{
    struct cairn_request gets[2 * BATCH_KEYS];
    char lists[2 * BATCH_KEYS][INTERNAL_KEY_BYTES];
    uint64_t bytes = 0;
    for (; diff->pair_at < diff->pair_count && bytes < VALUE_BYTES; diff->pair_at++) {
        struct pair *pair = &diff->pairs[diff->pair_at];
        if (!is_asked_in_round(diff, pair)) {
            continue;
        }
        for (size_t side = 0; side < 2; side++) {
            size_t at = 2 * diff->asked_count + side, read_side = side;
            struct span key = pair->key;
            if (diff->phase == PHASE_LISTS) {
                /* A side without a list repeats the other's get, and ignores the result. */
                read_side = list_of(&pair->metas[side]).kind != INTERNAL_NONE ? side : 1 - side;
                key = internal_key_format(list_of(&pair->metas[read_side]), lists[at]);
            }
            gets[at] = (struct cairn_request){
                .verb = diff->phase == PHASE_METADATA ? CAIRN_GET_META : CAIRN_GET,
                .key = key.data,
                .key_size = key.size,
                .attributes.form = diff->phase == PHASE_VALUES ? CAIRN_LARGE : 0,
                .consistency = CAIRN_SNAPSHOT,
                .snapshot = &diff->sides[read_side],
                .timeout_ms = diff->options.timeout_ms,
            };
        }
        bytes += diff->phase == PHASE_VALUES ? pair->metas[0].size : 0;
        diff->asked[diff->asked_count++] = pair;
    }
    if (diff->asked_count == 0) {
        return 0;
    }
    int status = core_submit_many(diff->cursor.core, gets, 2 * diff->asked_count, on_results, diff,
                                  diff->cursor.core->now_us, &diff->request);
    return status ? status : ERR_BUSY;
}

static void judge_metadata(struct pair *pair, const struct cairn_result results[2])
{
    bool was_there = results[0].status == 0, is_there = results[1].status == 0;
    pair->metas[0] = was_there ? results[0].meta : (struct cairn_meta){ 0 };
    pair->metas[1] = is_there ? results[1].meta : (struct cairn_meta){ 0 };
    if (was_there != is_there) {
        pair->kind = is_there ? CAIRN_LOG_CREATE : CAIRN_LOG_DELETE;
    } else if (pair->metas[0].size != pair->metas[1].size) {
        pair->kind = CAIRN_LOG_UPDATE;
    }
}

static void judge_lists(struct pair *pair, const struct cairn_result results[2])
{
    struct span lists[2] = { 0 };
    for (size_t side = 0; side < 2; side++) {
        if (results[side].status == 0 && list_of(&pair->metas[side]).kind != INTERNAL_NONE) {
            lists[side] = span_of(results[side].value, results[side].value_size);
        }
    }
    pair->kind = span_equal(lists[0], lists[1]) ? 0 : CAIRN_LOG_ATTRIBUTES;
}

static void judge_owner(struct pair *pair)
{
    const uint32_t compared = CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID;
    const struct cairn_attributes *from = &pair->metas[0].attributes;
    const struct cairn_attributes *to = &pair->metas[1].attributes;
    if (pair->kind == 0 &&
        ((from->mask & compared) != (to->mask & compared) || from->mode != to->mode ||
         from->uid != to->uid || from->gid != to->gid)) {
        pair->kind = CAIRN_LOG_ATTRIBUTES;
    }
}

/* Returns 0 when the results of the last request are used up, ERR_BUSY, or an error. */
static int judge_results(struct core_diff *diff)
{
    for (; diff->asked_at < diff->asked_count; diff->asked_at++) {
        struct pair *pair = diff->asked[diff->asked_at];
        const struct cairn_result *results = &diff->results[2 * diff->asked_at];
        if (diff->phase != PHASE_METADATA &&
            (results[0].status == ERR_PURGED || results[1].status == ERR_PURGED)) {
            /* It was written, and cannot be compared. */
            pair->kind = diff->phase == PHASE_VALUES ? CAIRN_LOG_UPDATE : CAIRN_LOG_ATTRIBUTES;
            continue;
        }
        for (size_t side = 0; side < 2; side++) {
            int status = results[side].status;
            if (status != 0 && (status != ERR_NOT_FOUND || diff->phase == PHASE_VALUES)) {
                return journal_final_status(status);
            }
        }
        if (diff->phase == PHASE_METADATA) {
            judge_metadata(pair, results);
        } else if (diff->phase == PHASE_LISTS) {
            judge_lists(pair, results);
        } else {
            int status =
                value_compare(diff->cursor.core, &results[0], &results[1], VALUE_BY_CHECKSUMS,
                              &diff->compare, cursor_resume, &diff->cursor);
            if (status < 0) {
                return status;
            }
            pair->kind = status == 1 ? CAIRN_LOG_UPDATE : 0;
        }
    }
    drop_results(diff);
    return 0;
}

/* --- The phases */

/* Returns false if no key is left. */
static bool begin_batch(struct core_diff *diff)
{
    diff->pair_count = diff->pair_at = 0;
    while (diff->pair_count < BATCH_KEYS && diff->key_at < diff->key_count) {
        diff->pairs[diff->pair_count++] = (struct pair){ .key = diff->keys[diff->key_at++] };
    }
    diff->phase = diff->pair_count > 0 ? PHASE_METADATA : PHASE_REPORT;
    return diff->pair_count > 0;
}

/* Returns 1 if pairs[pair_at] is the next difference, 0 at the end, ERR_BUSY, or an error. */
static int find_difference(struct core_diff *diff)
{
    while (diff->request == 0) {
        if (diff->phase == PHASE_REPORT) {
            while (diff->pair_at < diff->pair_count && diff->pairs[diff->pair_at].kind == 0) {
                diff->pair_at++;
            }
            if (diff->pair_at < diff->pair_count || !begin_batch(diff)) {
                return diff->pair_count > 0;
            }
        }
        int status = diff->phase == PHASE_KEYS ? collect_keys(diff) : judge_results(diff);
        if (status == 0 && diff->phase == PHASE_KEYS) {
            begin_batch(diff);
            continue;
        }
        status = status ? status : ask_pairs(diff);
        if (status != 0) {
            return status;
        }
        for (size_t i = 0; diff->phase == PHASE_VALUES && i < diff->pair_count; i++) {
            judge_owner(&diff->pairs[i]);
        }
        diff->phase = (enum phase)(diff->phase + 1);
        diff->pair_at = 0;
    }
    return ERR_BUSY;
}

static int advance(struct cursor *cursor)
{
    struct core_diff *diff = container_of(cursor, struct core_diff, cursor);
    int status = find_difference(diff);
    if (status == ERR_NO_HISTORY && diff->is_to_now && diff->sides[1].is_past &&
        diff->phase != PHASE_KEYS && !diff->has_reported) {
        status = restart_with_snapshot(diff);
    }
    return status;
}

int core_diff_try(struct core_diff *diff, struct cairn_diff_entry *entry)
{
    int status = cursor_advance(&diff->cursor);
    if (status == 1) {
        const struct pair *pair = &diff->pairs[diff->pair_at++];
        diff->has_reported = true;
        *entry = (struct cairn_diff_entry){ .kind = pair->kind,
                                            .key = pair->key.data,
                                            .key_size = pair->key.size,
                                            .from = pair->metas[0],
                                            .to = pair->metas[1] };
    }
    return status;
}

const struct cairn_snapshot *core_diff_end(const struct core_diff *diff)
{
    CHECK(diff->has_reported); /* until then, the diff may start again */
    return &diff->sides[1];
}

struct cursor *core_diff_cursor(struct core_diff *diff)
{
    return &diff->cursor;
}
