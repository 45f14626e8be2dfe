/* Compares value conditions with large values. See txn_values.h.
 *
 * The first round reads the metadata of all keys with a value condition. The second reads the
 * references of the large values that have the expected size, and those are compared one by one.
 * The nodes decide all other conditions. */
#include "client/txn/txn_values.h"

#include "base/batch.h"
#include "base/reference.h"
#include "client/core_private.h"
#include "client/large/value_compare.h"

struct comparison {
    size_t index; /* of the item in the batch */
    struct span key, expected;
    uint64_t version; /* the item's, which may be 0; after the first round, the record's */
    struct cairn_result stored; /* from the second round */
};

struct txn_values {
    struct core *core;
    struct span batch;
    /* Sorted by index. Each round drops some, and those that remain at the end are resolved. */
    struct comparison *comparisons;
    size_t count;
    size_t compared; /* how many were found equal so far */
    struct value_compare *compare;
    struct buf out;
    uint64_t request, deadline_us;
    struct timer timer; /* the reads of chunks have longer timeouts */
    txn_values_done *done;
    void *arg;
};

static bool is_value_condition(const struct batch_item *item)
{
    struct reference reference;
    return item->condition == BATCH_IF_VALUE &&
           (item->kind == BATCH_CHECK || !reference_unpack(item->expected, &reference));
}

static void finish(struct txn_values *values, int status, size_t failed)
{
    timer_clear(values->core, &values->timer);
    bool is_late = status != ERR_CONDITION_FAILED && values->core->now_us >= values->deadline_us;
    values->done(values->arg, is_late ? ERR_TIMEOUT : status, failed);
}

/* Packs the batch with the remaining comparisons resolved. Returns 0 or ERR_NO_MEMORY. */
static int resolve(struct txn_values *values)
{
    struct batch_item item;
    size_t index = 0, at = 0;
    for (struct span rest = values->batch; batch_next(&rest, &item); index++) {
        if (at < values->count && values->comparisons[at].index == index) {
            item.condition = BATCH_IF_VERSION;
            item.version = values->comparisons[at++].version;
            item.expected = span_of(NULL, 0);
        }
        if (!batch_try_append(&values->out, values->core->gate, &item)) {
            return ERR_NO_MEMORY;
        }
    }
    CHECK(at == values->count);
    return 0;
}

/* Reads the key of each comparison. Returns 0 or an error. */
static int read_keys(struct txn_values *values, enum cairn_verb verb, cairn_done_many done)
{
    struct core *core = values->core;
    struct cairn_request *reads = mem_try_zalloc(core->gate, values->count * sizeof *reads);
    if (!reads) {
        return ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < values->count; i++) {
        /* With CAIRN_NAME, the version is the key's own even if it has just become a hard link. */
        reads[i] = (struct cairn_request){
            .verb = verb,
            .key = values->comparisons[i].key.data,
            .key_size = values->comparisons[i].key.size,
            .attributes.form = CAIRN_NAME,
            .timeout_ms = core_left_ms(core->now_us, values->deadline_us),
        };
    }
    int status =
        core_submit_many(core, reads, values->count, done, values, core->now_us, &values->request);
    mem_free(reads);
    return status;
}

/* Returns the first error among the results other than ERR_NOT_FOUND, or 0. */
static int first_error(const struct cairn_result *results, size_t count)
{
    int status = 0;
    for (size_t i = 0; i < count && status == 0; i++) {
        status = results[i].status == ERR_NOT_FOUND ? 0 : results[i].status;
    }
    return status;
}

static void compare_next(void *arg)
{
    struct txn_values *values = arg;
    for (; values->compared < values->count; values->compared++) {
        const struct comparison *comparison = &values->comparisons[values->compared];
        struct cairn_result expected = { .value = comparison->expected.data,
                                         .value_size = comparison->expected.size };
        int differs = value_compare(values->core, &comparison->stored, &expected, VALUE_BY_BYTES,
                                    &values->compare, compare_next, values);
        if (differs == ERR_BUSY) {
            return;
        }
        if (differs > 0) {
            finish(values, ERR_CONDITION_FAILED, comparison->index);
            return;
        }
        if (differs < 0) {
            finish(values, differs, 0);
            return;
        }
    }
    finish(values, resolve(values), 0);
}

static void on_values(void *arg, struct cairn_result *results, size_t count)
{
    struct txn_values *values = arg;
    int status = first_error(results, count);
    values->request = 0;
    values->count = 0;
    if (status != 0 || values->core->now_us >= values->deadline_us) {
        finish(values, status ? status : ERR_TIMEOUT, 0);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        struct comparison comparison = values->comparisons[i];
        if (results[i].status == 0 && results[i].meta.version == comparison.version) {
            comparison.stored = results[i];
            results[i].value = NULL;
            values->comparisons[values->count++] = comparison;
        }
    }
    compare_next(values);
}

static void on_sizes(void *arg, struct cairn_result *results, size_t count)
{
    struct txn_values *values = arg;
    int status = first_error(results, count);
    values->request = 0;
    values->count = 0;
    for (size_t i = 0; i < count && status == 0; i++) {
        struct comparison comparison = values->comparisons[i];
        const struct cairn_meta *meta = &results[i].meta;
        if (results[i].status == 0 && meta->attributes.form == CAIRN_LARGE &&
            meta->size == comparison.expected.size &&
            (comparison.version == 0 || comparison.version == meta->version)) {
            comparison.version = meta->version;
            values->comparisons[values->count++] = comparison;
        }
    }
    if (status != 0 || values->count == 0 || values->core->now_us >= values->deadline_us) {
        finish(values, status ? status : resolve(values), 0);
        return;
    }
    status = read_keys(values, CAIRN_GET, on_values);
    if (status != 0) {
        finish(values, status, 0);
    }
}

static void on_late(void *arg, struct cairn_result *results, size_t count)
{
    struct txn_values *values = arg;
    values->request = 0;
    finish(values, ERR_TIMEOUT, 0);
}

/* A timer must not run callbacks, so an empty round of reads reports the timeout. */
static void on_deadline(struct core *core, struct timer *timer)
{
    struct txn_values *values = container_of(timer, struct txn_values, timer);
    if (!values->compare) {
        core_cancel(core, values->request);
    } else if (core_submit_many(core, NULL, 0, on_late, values, core->now_us, &values->request) ==
               0) {
        value_compare_free(values->compare);
        values->compare = NULL;
    }
}

/* Returns the number of value conditions in the batch, and stores them unless `out` is NULL. */
static size_t list_conditions(struct span batch, struct comparison *out)
{
    struct batch_item item;
    size_t count = 0;
    for (size_t index = 0; batch_next(&batch, &item); index++) {
        if (!is_value_condition(&item)) {
            continue;
        }
        if (out) {
            out[count] = (struct comparison){
                .index = index, .key = item.key, .expected = item.expected, .version = item.version
            };
        }
        count++;
    }
    return count;
}

int txn_values_compare(struct core *core, struct span batch, uint64_t deadline_us,
                       txn_values_done *done, void *arg, struct txn_values **out)
{
    size_t count = list_conditions(batch, NULL);
    CHECK(count > 0);
    struct txn_values *values = MEM_TRY_NEW(core->gate, struct txn_values);
    if (!values || !timers_reserve(core, 1)) {
        mem_free(values);
        return ERR_NO_MEMORY;
    }
    *values = (struct txn_values){
        .core = core,
        .batch = batch,
        .comparisons = mem_try_alloc(core->gate, count * sizeof *values->comparisons),
        .count = count,
        .deadline_us = deadline_us,
        .timer.fire = on_deadline,
        .done = done,
        .arg = arg,
    };
    int status = ERR_NO_MEMORY;
    if (values->comparisons) {
        list_conditions(batch, values->comparisons);
        status = read_keys(values, CAIRN_GET_META, on_sizes);
    }
    if (status != 0) {
        txn_values_free(values);
        return status;
    }
    timer_set(core, &values->timer, deadline_us);
    *out = values;
    return 0;
}

void txn_values_free(struct txn_values *values)
{
    if (!values) {
        return;
    }
    if (values->request) {
        core_abandon(values->core, values->request);
    }
    timer_clear(values->core, &values->timer);
    timers_release(values->core, 1);
    value_compare_free(values->compare);
    for (size_t i = 0; values->comparisons && i < values->count; i++) {
        cairn_result_free(&values->comparisons[i].stored);
    }
    buf_fini(&values->out);
    mem_free(values->comparisons);
    mem_free(values);
}

struct span txn_values_batch(const struct txn_values *values)
{
    return buf_span(&values->out);
}

bool txn_values_is_resolved(const struct txn_values *values, size_t index)
{
    for (size_t i = 0; i < values->count; i++) {
        if (values->comparisons[i].index == index) {
            return true;
        }
    }
    return false;
}

bool txn_values_has_condition(struct span batch, size_t index)
{
    struct batch_item item;
    for (size_t at = 0; batch_next(&batch, &item); at++) {
        if (at == index) {
            return is_value_condition(&item);
        }
    }
    return false;
}
