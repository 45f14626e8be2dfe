/* Writes values as large values; see session_content.h. Half of the puts edit the existing value:
 *
 *   get the reference → read the value → write what differs → store
 *
 * If another client changes the key meanwhile, or the cluster abandons the upload, nothing is
 * stored. The put then starts again, until its deadline.
 *
 * In a third of the runs, an edit first reads a *sample*: a random range, in small steps and through
 * a content of its own. That fetches slices, which must agree with the whole chunks.
 *
 * In half of the runs, one value at a time *lingers* in an open content, so that its hold is renewed
 * and relayed through the faults. Its chunks must be freed in the end, like all others. */
#include "sim/workloads/session_content.h"

#include "base/check.h"
#include "base/mem.h"
#include "client/large/content.h"

enum {
    EDIT_PERCENT = 50,
    SAMPLE_STEPS = 4,
    SAMPLE_STEP_BYTES = 40, /* at most */
    LINGER_US = 2 * WORKLOAD_KEEP_REPLACED_MS * 1000,
};

struct content_put {
    struct list link;
    struct session *session;
    struct core_content *content; /* NULL if not open */
    struct cairn_request request; /* its key and value are in the buffers below */
    struct buf key, value, old;
    uint64_t until_us;
    size_t at;
    bool is_reading, is_edit;
    struct core_content *sampled; /* NULL unless the sample is being read */
    uint8_t sample[SAMPLE_STEPS * SAMPLE_STEP_BYTES];
    size_t sample_at, sample_size, sample_step;
    cairn_done done;
};

bool content_may_put(const struct session *session)
{
    /* The other workloads read values by scans, which would return the reference. */
    const uint32_t kinds = 1u << WORKLOAD_REGISTER | 1u << WORKLOAD_RECREATE |
                           1u << WORKLOAD_COUNTER | 1u << WORKLOAD_APPEND | 1u << WORKLOAD_EXPIRY |
                           1u << WORKLOAD_MOVES | 1u << WORKLOAD_HISTORY | 1u << WORKLOAD_INDEXES;
    return session->part->workload->config.chunk_bytes > 0 && kinds >> session->part->kind & 1;
}

static void free_put(struct content_put *put)
{
    list_remove(&put->link);
    buf_fini(&put->key);
    buf_fini(&put->value);
    buf_fini(&put->old);
    mem_free(put);
}

static void end(struct content_put *put, struct cairn_result *result)
{
    struct session *session = put->session;
    cairn_done done = put->done;
    core_content_close(put->content);
    free_put(put);
    done(session, result);
}

static void fail(struct content_put *put, int status)
{
    struct cairn_result result = { .status = status };
    end(put, &result);
}

static void go_on(void *arg);

static void open_content(struct content_put *put, const struct cairn_result *from)
{
    bool is_reference = from && from->meta.attributes.form == CAIRN_LARGE;
    core_content_close(put->content);
    put->content = NULL;
    put->at = put->sample_size = 0;
    put->is_edit = put->is_reading = from != NULL;
    buf_clear(&put->old);
    int status = core_content_open(put->session->caller->core, buf_span(&put->key),
                                   from ? span_of(from->value, from->value_size) : span_of(NULL, 0),
                                   is_reference, &put->content);
    CHECK(status == 0);
}

static void stored(void *arg, struct cairn_result *result)
{
    struct content_put *put = arg;
    struct session *session = put->session;
    if (!session->caller->core) {
        return;
    }
    if (result->status == ERR_ABORTED && caller_now_us(session->caller) < put->until_us) {
        open_content(put, NULL);
        go_on(put);
        return;
    }
    end(put, result);
}

/* Reads more of the old value. Returns 1 when it is complete, or an error. */
static int read_old(struct content_put *put)
{
    uint8_t piece[4096];
    int64_t got;
    while ((got = core_content_read(put->content, put->old.size, piece, sizeof piece)) > 0) {
        buf_append(&put->old, piece, (size_t)got);
    }
    if (got == 0 && put->sample_size > 0) {
        CHECK(put->sample_at + put->sample_size <= put->old.size);
        CHECK(memcmp(put->old.data + put->sample_at, put->sample, put->sample_size) == 0);
    }
    return got == 0 ? 1 : (int)got;
}

/* Writes the bytes that differ. Returns 1 when all are written, or an error. */
static int write_new(struct content_put *put)
{
    const uint8_t *new = put->value.data, *old = put->old.data;
    size_t size = put->value.size, both = put->old.size < size ? put->old.size : size;
    int status =
        core_content_size(put->content) > size ? core_content_resize(put->content, size) : 0;
    while (status == 0 && put->at < size) {
        while (put->at < both && new[put->at] == old[put->at]) {
            put->at++;
        }
        size_t end = put->at;
        while (end < size && (end >= both || new[end] != old[end])) {
            end++;
        }
        if (end > put->at) {
            int64_t taken = core_content_write(put->content, put->at, new + put->at, end - put->at);
            status = taken < 0 ? (int)taken : 0;
            put->at += taken > 0 ? (size_t)taken : 0;
        }
    }
    return status ? status : 1;
}

static void go_on(void *arg)
{
    struct content_put *put = arg;
    if (!put->session->caller->core) {
        return;
    }
    int status = put->is_reading ? read_old(put) : 1;
    if (status < 0 && status != ERR_BUSY) { /* replaced long ago, or unreachable */
        open_content(put, NULL);
        status = 1;
    }
    if (status == 1) {
        put->is_reading = false;
        status = write_new(put);
    }
    if (status == ERR_BUSY) {
        core_content_fetch(put->content, go_on, put);
        return;
    }
    struct cairn_request request = put->request;
    status = status == 1 ? core_content_store(put->content, &request, stored, put) : status;
    if (status == ERR_ABORTED && caller_now_us(put->session->caller) < put->until_us) {
        open_content(put, NULL);
        go_on(put);
    } else if (status != 0) {
        fail(put, status);
    }
}

static void read_sample(void *arg)
{
    struct content_put *put = arg;
    if (!put->session->caller->core) {
        return;
    }
    int64_t got = 1;
    while (got > 0 && put->sample_size <= (SAMPLE_STEPS - 1) * put->sample_step) {
        got = core_content_read(put->sampled, put->sample_at + put->sample_size,
                                put->sample + put->sample_size, put->sample_step);
        put->sample_size += got > 0 ? (size_t)got : 0;
    }
    if (got == ERR_BUSY) {
        core_content_fetch(put->sampled, read_sample, put);
        return;
    }
    core_content_close(put->sampled);
    put->sampled = NULL;
    go_on(put);
}

static void begin_sample(struct content_put *put, struct span reference)
{
    struct random *random = &put->session->part->workload->chunked;
    int status = core_content_open(put->session->caller->core, span_of(NULL, 0), reference, true,
                                   &put->sampled);
    CHECK(status == 0);
    put->sample_at = random_below(random, core_content_size(put->sampled) + 1);
    put->sample_step = random_between(random, 1, SAMPLE_STEP_BYTES);
    read_sample(put);
}

void content_stop_lingering(struct workload *workload)
{
    core_content_close(workload->lingering);
    workload->lingering = NULL;
}

static void linger(struct session *session, struct span reference)
{
    struct workload *workload = session->part->workload;
    if (workload->config.chunk_bytes % 2 != 0 || workload->is_ending ||
        workload->schedule->now_us < workload->lingers_until_us) {
        return;
    }
    content_stop_lingering(workload);
    int status = core_content_open(session->caller->core, span_of(NULL, 0), reference, true,
                                   &workload->lingering);
    CHECK(status == 0);
    workload->lingers_until_us = workload->schedule->now_us + LINGER_US;
}

static void looked(void *arg, struct cairn_result *result)
{
    struct content_put *put = arg;
    if (!put->session->caller->core) {
        return;
    }
    open_content(put, result->status == 0 ? result : NULL);
    if (result->status == 0 && result->meta.attributes.form == CAIRN_LARGE) {
        linger(put->session, span_of(result->value, result->value_size));
    }
    if (result->status == 0 && result->meta.attributes.form == CAIRN_LARGE &&
        put->session->part->workload->config.chunk_bytes % 3 == 0) {
        begin_sample(put, span_of(result->value, result->value_size));
    } else {
        go_on(put);
    }
}

void content_put(struct session *session, const struct cairn_request *request, cairn_done done)
{
    struct workload *workload = session->part->workload;
    struct content_put *put = MEM_NEW(struct content_put);
    uint64_t now_us = caller_now_us(session->caller);
    put->session = session;
    put->done = done;
    put->until_us = now_us + (uint64_t)workload->config.timeout_ms * 1000;
    buf_append(&put->key, request->key, request->key_size);
    buf_append(&put->value, request->value, request->value_size);
    put->request = *request;
    put->request.key = put->key.data;
    put->request.value = NULL;
    put->request.value_size = 0;
    list_append(&workload->puts, &put->link);
    if (!random_percent(&workload->chunked, EDIT_PERCENT)) {
        open_content(put, NULL);
        go_on(put);
        return;
    }
    struct cairn_request look = { .verb = CAIRN_GET,
                                  .key = put->key.data,
                                  .key_size = put->key.size,
                                  .attributes = { .form = CAIRN_LARGE } };
    int status = core_submit(session->caller->core, &look, looked, put, now_us, NULL);
    CHECK(status == 0);
}

void content_puts_close(struct workload *workload)
{
    content_stop_lingering(workload);
    LIST_FOR(link, &workload->puts)
    {
        struct content_put *put = container_of(link, struct content_put, link);
        core_content_close(put->content);
        core_content_close(put->sampled);
        put->content = put->sampled = NULL;
    }
}

void content_puts_free(struct workload *workload)
{
    while (!list_is_empty(&workload->puts)) {
        free_put(container_of(workload->puts.next, struct content_put, link));
    }
}
