/* See side_records.h. Each of several workers takes one file at a time through these steps:
 *
 *   delete the list ──▶ read the lock table ──▶ read each session in it ──▶ delete the table
 *
 * A session that looks dead is ended first, as a rival would end it. Its age alone proves nothing
 * after an outage, and a living mount that misses one of its lines gives up all its locks.
 *
 * Most files have no lock table. In a cluster that has users, the node empties a list instead of
 * deleting it (T3 in request/files/tickets.c). */
#include "client/files/side_records.h"

#include "base/hlc.h"
#include "base/internal_key.h"
#include "base/lock_line.h"
#include "client/core_private.h"

enum { WORKERS_MAX = 128 };

struct worker {
    struct side_records *removal;
    char list_key[INTERNAL_KEY_BYTES], table_key[INTERNAL_KEY_BYTES];
    struct cairn_result table;
    struct span unchecked; /* the remaining lines of the table */
    uint64_t session;      /* the one that was read last */
};

struct side_records {
    struct core *core;
    void (*done)(void *arg);
    void *arg;
    char claim[AUTHOR_TEXT_BYTES_MAX + 1];
    uint32_t *numbers;
    size_t left; /* how many numbers no worker has taken yet */
    size_t busy; /* workers with a request in flight */
    struct worker workers[];
};

static bool begin_file(struct worker *worker);
static void check_sessions(struct worker *worker);

uint32_t side_records_number(const struct cairn_meta *meta)
{
    struct attributes attributes = attributes_of_caller(&meta->attributes);
    return (uint32_t)internal_xattrs_of(&attributes).number;
}

static int submit(struct worker *worker, const char *key, struct cairn_request request,
                  cairn_done done)
{
    struct core *core = worker->removal->core;
    request.key = key;
    request.key_size = strlen(key);
    request.claim = worker->removal->claim;
    return core_submit(core, &request, done, worker, core->now_us, NULL);
}

/* An outage ends the whole removal, so that the caller does not wait one timeout for each file. */
static void end_file(struct worker *worker, int status)
{
    struct side_records *removal = worker->removal;
    CHECK(removal->busy > 0);
    cairn_result_free(&worker->table);
    if (!err_is_answer(status) && status != ERR_DENIED) {
        removal->left = 0;
    }
    if (begin_file(worker) || --removal->busy > 0) {
        return;
    }
    void (*done)(void *arg) = removal->done;
    void *arg = removal->arg;
    mem_free(removal);
    if (done) {
        done(arg);
    }
}

static void continue_file(struct worker *worker, const char *key, struct cairn_request request,
                          cairn_done done)
{
    int status = submit(worker, key, request, done);
    if (status != 0) {
        end_file(worker, status);
    }
}

static void on_table_deleted(void *worker, struct cairn_result *result)
{
    end_file(worker, result->status);
}

/* A session has an mtime only while the cluster's time is far ahead of the date (base/hlc.h). Its
 * age is then unknown. */
static bool looks_dead(const struct core *core, const struct cairn_result *session)
{
    return session->status == 0 && !(session->meta.attributes.mask & CAIRN_ATTR_MTIME) &&
           session->meta.time_us + LOCK_SESSION_DEAD_US <= hlc_to_us(core->time);
}

static void ask_session(struct worker *worker, struct cairn_request request, cairn_done done)
{
    char key[INTERNAL_KEY_BYTES];
    internal_key_format((struct internal_id){ INTERNAL_SESSION, worker->session }, key);
    continue_file(worker, key, request, done);
}

static void on_session_deleted(void *worker, struct cairn_result *result)
{
    if (result->status == 0) {
        check_sessions(worker);
    } else {
        end_file(worker, result->status); /* R2 */
    }
}

static void on_session_read(void *arg, struct cairn_result *result)
{
    struct worker *worker = arg;
    struct cairn_request deletion = { .verb = CAIRN_DELETE,
                                      .condition = CAIRN_IF_VERSION,
                                      .version = result->meta.version };
    if (result->status == ERR_NOT_FOUND) {
        check_sessions(worker);
    } else if (looks_dead(worker->removal->core, result)) {
        ask_session(worker, deletion, on_session_deleted);
    } else {
        end_file(worker, result->status); /* R2 */
    }
}

static void check_sessions(struct worker *worker)
{
    while (worker->unchecked.size > 0) {
        struct lock_line line;
        if (!lock_line_take(&worker->unchecked, &line)) {
            end_file(worker, 0);
            return;
        }
        if (line.session != worker->session) {
            worker->session = line.session;
            ask_session(worker, (struct cairn_request){ .verb = CAIRN_GET_META }, on_session_read);
            return;
        }
    }
    struct cairn_request request = { .verb = CAIRN_DELETE,
                                     .condition = CAIRN_IF_VERSION,
                                     .version = worker->table.meta.version };
    continue_file(worker, worker->table_key, request, on_table_deleted);
}

static void on_table_read(void *arg, struct cairn_result *result)
{
    struct worker *worker = arg;
    if (result->status != 0) {
        end_file(worker, result->status);
        return;
    }
    worker->table = *result;
    worker->unchecked = span_of(result->value, result->value_size);
    worker->session = 0;
    result->value = NULL;
    check_sessions(worker);
}

static void on_list_deleted(void *arg, struct cairn_result *result)
{
    struct worker *worker = arg;
    struct core *core = worker->removal->core;
    struct span place = span_of_string(worker->list_key);
    if (result->status != 0) {
        end_file(worker, result->status);
        return;
    }
    core_note_lock_place(core, place, core->now_us);
    internal_key_of_place(place, worker->table_key);
    continue_file(worker, worker->table_key, (struct cairn_request){ .verb = CAIRN_GET },
                  on_table_read);
}

/* Returns false if no file is left, or if there is no memory. */
static bool begin_file(struct worker *worker)
{
    struct side_records *removal = worker->removal;
    if (removal->left == 0) {
        return false;
    }
    struct internal_id list = { INTERNAL_XATTR_LIST, removal->numbers[--removal->left] };
    CHECK(list.number != 0);
    internal_key_format(list, worker->list_key);
    return submit(worker, worker->list_key, (struct cairn_request){ .verb = CAIRN_DELETE },
                  on_list_deleted) == 0;
}

struct side_records *side_records_remove(struct core *core, const uint32_t *numbers, size_t count,
                                         const char *claim, void (*done)(void *arg), void *arg,
                                         uint64_t now_us)
{
    size_t worker_count = count < WORKERS_MAX ? count : WORKERS_MAX;
    size_t head_size = sizeof(struct side_records) + worker_count * sizeof(struct worker);
    struct side_records *removal =
        count > 0 ? mem_try_zalloc(core->gate, head_size + count * sizeof *numbers) : NULL;
    if (!removal) {
        return NULL;
    }
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    removal->core = core;
    removal->done = done;
    removal->arg = arg;
    removal->numbers = memcpy((uint8_t *)removal + head_size, numbers, count * sizeof *numbers);
    removal->left = count;
    core_copy_claim(core, claim, removal->claim);
    for (size_t i = 0; i < worker_count; i++) {
        removal->workers[i].removal = removal;
        removal->busy += begin_file(&removal->workers[i]);
    }
    if (removal->busy == 0) {
        mem_free(removal);
        return NULL;
    }
    return removal;
}

void side_records_detach(struct side_records *removal)
{
    if (removal) {
        removal->done = NULL;
    }
}
