/* See write_outcome.h. */
#include "client/write_outcome.h"

#include "base/batch.h"
#include "base/hlc.h"
#include "client/cache/cache.h"
#include "client/write_session.h"

/* The times of store/session.h, less a margin. */
enum {
    ACCEPTED_US = (5 * 60 - 1) * 1000 * 1000,
    REMEMBERED_US = 2 * ACCEPTED_US,
    /* A guard's deadline is at most 8 s ahead, and the nodes' times may differ by 4 s. */
    GUARDED_US = 12 * 1000 * 1000,
};

/* What an inquiry needs to know of a write. */
struct write_name {
    uint64_t session_low, number, client_time;
    uint32_t group; /* that decides it */
};

struct doubt {
    struct list link; /* in core->doubts */
    struct core *core;
    struct timer timer; /* for the next inquiry */
    struct write_name write;
    uint64_t serial;
    uint64_t until_us; /* then it needs no answer, which a lost partition would never give */
};

static uint64_t age_us(const struct core *core, const struct operation *operation)
{
    CHECK(operation->client_time <= core->time);
    return hlc_to_us(core->time - operation->client_time);
}

/* Returns whether the nodes would still have the result, as of their last answer. */
static bool is_remembered(const struct core *core, const struct operation *operation)
{
    return age_us(core, operation) < REMEMBERED_US;
}

bool write_is_aging(const struct core *core, const struct operation *operation)
{
    return operation->client_time != 0 && !write_is_open(operation) &&
           age_us(core, operation) > CORE_TIME_AGE_US;
}

bool write_renew(struct core *core, struct operation *operation)
{
    CHECK(!write_is_open(operation));
    if (operation->verb == CORE_TXN) {
        /* Some partition may have prepared it, so txn.c restarts it under another number. */
        operation_finish(core, operation, ERR_ABORTED);
        return false;
    }
    operation->client_time = 0;
    return true;
}

enum write_verdict write_ask_guard(struct operation *operation)
{
    struct write_guard *guard = operation->call->guard;
    operation->not_after_us = 0;
    if (!guard || !operation->is_write || operation->inquiry.is_stored) {
        return WRITE_GO;
    }
    uint64_t deadline_us = 0;
    enum write_verdict verdict = guard->ask(guard, &deadline_us);
    operation->not_after_us = deadline_us;
    return verdict;
}

void write_guard_task(struct core *core, struct guarded_task *task, struct write_guard *guard,
                      void (*give_up)(struct guarded_task *task))
{
    if (guard) {
        *task = (struct guarded_task){ .guard = guard, .give_up = give_up };
        list_append(&core->guarded_tasks, &task->link);
    }
}

bool write_guard_gives_up(struct write_guard *guard)
{
    uint64_t deadline_us = 0;
    return guard && guard->ask(guard, &deadline_us) == WRITE_GIVE_UP;
}

int write_review_guards(struct core *core)
{
    core->wants_review = false;
    struct list unasked, *link; /* a callback may end any of them */
    list_init(&unasked);
    while ((link = list_take_first(&core->guarded_tasks))) {
        list_append(&unasked, link);
    }
    int calls = 0;
    while ((link = list_take_first(&unasked))) {
        struct guarded_task *task = container_of(link, struct guarded_task, link);
        list_append(&core->guarded_tasks, link);
        if (write_guard_gives_up(task->guard)) {
            task->give_up(task);
            calls++;
        }
    }
    call_review_guards(core);
    return calls;
}

/* The write's number can never be applied. If its guard allows, it goes on under a new one. */
static void start_over(struct core *core, struct operation *operation)
{
    operation->may_have_happened = false;
    if (!write_renew(core, operation)) {
        return;
    }
    if (core->keep) {
        core_cache_end_write(core->keep, operation, ERR_ABORTED);
    }
    session_end_write(core, operation, false);
    operation->number = operation->held_at = 0;
    operation_retry(core, operation, ERR_TIMEOUT, true);
}

static void on_inquired(void *arg, struct cairn_result *result)
{
    struct operation *operation = arg;
    struct core *core = operation->inquiry.core;
    int status = result->status;
    operation->inquiry.id = 0;
    if (status == ERR_ABORTED) {
        start_over(core, operation);
    } else if (err_is_answer(status)) {
        operation->inquiry.is_stored = true; /* a duplicate fetches the whole result */
        operation_retry(core, operation, ERR_TIMEOUT, true);
    } else if (exchange_is_retryable(status) && is_remembered(core, operation)) {
        operation_retry(core, operation, status, false);
    } else {
        operation_finish(core, operation, ERR_UNKNOWN_OUTCOME);
    }
}

static struct write_name name_of(const struct core *core, const struct operation *operation)
{
    uint32_t group = operation->verb == CORE_TXN && !operation->is_staged
                         ? write_home_group(core, operation->value)
                         : core->topology->partitions[operation_partition(core, operation)].group;
    return (struct write_name){ operation->session_low, operation->number, operation->client_time,
                                group };
}

static int inquire(struct core *core, struct write_name write, uint64_t until_us, cairn_done done,
                   void *arg, uint64_t *id)
{
    Cairn__V1__Session session = CAIRN__V1__SESSION__INIT;
    session.id_high = core->session.id_high;
    session.id_low = write.session_low;
    session.number = write.number;
    /* With a later time than the write's, the nodes answer for as long as they remember. */
    uint64_t latest = write.client_time + hlc_from_us(ACCEPTED_US);
    session.client_time = core->time < latest ? core->time : latest;
    struct core_question question = { .key = span_of_string("outcome"), /* the group routes it */
                                      .group = write.group,
                                      .timeout_ms = core_left_ms(core->now_us, until_us) };
    return write_ask_outcome(core, &session, write.group, question, done, arg, id);
}

void write_inquire(struct core *core, struct operation *operation)
{
    CHECK(write_is_open(operation) && operation->inquiry.id == 0);
    list_remove(&operation->node);
    operation->state = OPERATION_GUARDED;
    operation->may_have_happened = true;
    operation->refusal = 0;
    while (operation->flight_count > 0) {
        operation_unhook(operation, operation->flights[0].flight);
    }
    timer_set(core, &operation->timer, operation_answer_due_us(operation));
    operation->inquiry.core = core;
    if (operation->inquiry.is_stored || !is_remembered(core, operation) ||
        inquire(core, name_of(core, operation), operation_answer_due_us(operation), on_inquired,
                operation, &operation->inquiry.id) != 0) {
        operation_finish(core, operation, ERR_UNKNOWN_OUTCOME);
    }
}

void write_abandon_inquiry(struct operation *operation)
{
    uint64_t id = operation->inquiry.id;
    if (id != 0) {
        operation->inquiry.id = 0;
        core_abandon(operation->inquiry.core, id);
    }
}

/* --- Doubts */

static void end_doubt(struct doubt *doubt)
{
    struct core *core = doubt->core;
    session_end_write(core, &(struct operation){ .number = doubt->write.number }, false);
    timer_clear(core, &doubt->timer);
    timers_release(core, 1);
    list_remove(&doubt->link);
    mem_free(doubt);
}

static void on_doubt_answered(void *arg, struct cairn_result *result)
{
    struct doubt *doubt = arg;
    if (result->status == ERR_ABORTED || err_is_answer(result->status)) {
        end_doubt(doubt);
    } else {
        timer_set(doubt->core, &doubt->timer, doubt->core->now_us + CORE_RETRY_MAX_US);
    }
}

static void ask_doubt(struct core *core, struct timer *timer)
{
    struct doubt *doubt = container_of(timer, struct doubt, timer);
    if (core->now_us >= doubt->until_us) {
        end_doubt(doubt);
    } else if (inquire(core, doubt->write, doubt->until_us, on_doubt_answered, doubt, NULL) != 0) {
        timer_set(core, timer, core->now_us + CORE_RETRY_MAX_US);
    }
}

bool write_begin_doubt(struct core *core, const struct operation *operation)
{
    uint64_t until_us = core->now_us + GUARDED_US;
    struct doubt *doubt = MEM_TRY_NEW(core->gate, struct doubt);
    if (!doubt || !timers_reserve(core, 1)) {
        mem_free(doubt);
        core->doubt_until_us = until_us;
        return false;
    }
    *doubt = (struct doubt){ .core = core,
                             .timer.fire = ask_doubt,
                             .write = name_of(core, operation),
                             .serial = ++core->doubt_count,
                             .until_us = until_us };
    list_append(&core->doubts, &doubt->link);
    timer_set(core, &doubt->timer, core->now_us);
    return true;
}

bool write_doubts_have_ended(const struct core *core, uint64_t count)
{
    return core->doubt_until_us <= core->now_us &&
           (list_is_empty(&core->doubts) ||
            container_of(core->doubts.next, struct doubt, link)->serial > count);
}

void write_doubts_fini(struct core *core)
{
    LIST_FOR_SAFE(link, &core->doubts)
    {
        end_doubt(container_of(link, struct doubt, link));
    }
}

uint32_t write_home_group(const struct core *core, struct span batch)
{
    size_t home = SIZE_MAX;
    struct batch_item item;
    while (batch_next(&batch, &item)) {
        /* a range condition involves all partitions */
        size_t partition = batch_names_group(&item) ? 1 : topology_locate(core->topology, item.key);
        home = partition < home ? partition : home;
    }
    CHECK(home != SIZE_MAX);
    return core->topology->partitions[home].group;
}

int write_ask_outcome(struct core *core, Cairn__V1__Session *session, uint32_t group,
                      struct core_question question, cairn_done done, void *arg, uint64_t *id)
{
    Cairn__V1__OutcomeRequest message = CAIRN__V1__OUTCOME_REQUEST__INIT;
    message.session = session;
    message.group = group;
    uint8_t packed[128];
    size_t size = message_size(&message.base);
    CHECK(size <= sizeof packed);
    message_pack(&message.base, packed);
    question.verb = CORE_OUTCOME;
    question.value = span_of(packed, size);
    return call_submit_question(core, &question, done, arg, id);
}
