/* See txn_xattrs.h. */
#include "client/txn/txn_xattrs.h"

#include "base/internal_key.h"
#include "client/core_private.h"
#include "client/files/side_records.h"

enum { ROUND_KEYS = 4096 };

struct txn_xattrs {
    struct core *core;
    struct span rest;        /* the items from the current round on */
    struct hashtab attached; /* the set of lists to which a write refers, by number */
    struct buf checks, numbers;
    uint64_t request;
    uint32_t timeout_ms;
    void (*done)(void *arg, int status);
    void *arg;
};

static int read_round(struct txn_xattrs *search);

static uint64_t attached_by(const struct batch_item *item)
{
    return internal_xattrs_of(&item->attributes).number;
}

bool txn_xattrs_needs(const struct batch_item *item)
{
    return batch_may_detach_xattrs(item) || attached_by(item) != 0;
}

static bool next_detaching(struct span *rest, struct batch_item *item)
{
    while (batch_next(rest, item)) {
        if (batch_may_detach_xattrs(item)) {
            return true;
        }
    }
    return false;
}

static int note_record(struct txn_xattrs *search, const struct batch_item *write,
                       const struct cairn_meta *meta)
{
    struct mem_gate *gate = search->core->gate;
    uint32_t number = side_records_number(meta);
    if (number == 0 || hashtab_find(&search->attached, number)) {
        return 0;
    }
    /* A condition on the version would never hold for a file that is written all the time. */
    struct batch_item check = { .kind = BATCH_CHECK,
                                .condition = BATCH_IF_ID,
                                .version = meta_file_id(write->key, meta),
                                .key = write->key };
    bool is_implied = write->condition == BATCH_IF_VERSION && write->version == meta->version;
    if (!buf_try_reserve(&search->numbers, gate, sizeof number) ||
        (!is_implied && !batch_try_append(&search->checks, gate, &check))) {
        return ERR_NO_MEMORY;
    }
    buf_append(&search->numbers, &number, sizeof number);
    return 0;
}

static void on_round(void *arg, struct cairn_result *results, size_t count)
{
    struct txn_xattrs *search = arg;
    int status = 0;
    search->request = 0;
    for (size_t i = 0; i < count && status == 0; i++) {
        struct batch_item write;
        bool has_write = next_detaching(&search->rest, &write);
        CHECK(has_write);
        if (results[i].status == 0) {
            status = note_record(search, &write, &results[i].meta);
        } else if (results[i].status != ERR_NOT_FOUND && results[i].status != ERR_DENIED) {
            status = results[i].status;
        }
    }
    if (status != 0 || count < ROUND_KEYS || (status = read_round(search)) != 0) {
        search->done(search->arg, status);
    }
}

static int read_round(struct txn_xattrs *search)
{
    struct core *core = search->core;
    struct cairn_request *reads = mem_try_alloc(core->gate, ROUND_KEYS * sizeof *reads);
    if (!reads) {
        return ERR_NO_MEMORY;
    }
    struct batch_item item;
    size_t count = 0;
    for (struct span rest = search->rest; count < ROUND_KEYS && next_detaching(&rest, &item);) {
        reads[count++] = (struct cairn_request){ .verb = CAIRN_GET_META,
                                                 .key = item.key.data,
                                                 .key_size = item.key.size,
                                                 .attributes.form = CAIRN_NAME,
                                                 .timeout_ms = search->timeout_ms };
    }
    int status =
        core_submit_many(core, reads, count, on_round, search, core->now_us, &search->request);
    mem_free(reads);
    return status;
}

static int list_attached(struct txn_xattrs *search)
{
    struct batch_item item;
    for (struct span rest = search->rest; batch_next(&rest, &item);) {
        if (attached_by(&item) == 0) {
            continue;
        }
        if (!hashtab_try_reserve(&search->attached, search->core->gate)) {
            return ERR_NO_MEMORY;
        }
        hashtab_put(&search->attached, attached_by(&item), search);
    }
    return 0;
}

int txn_xattrs_find(struct core *core, struct span batch, uint32_t timeout_ms,
                    void (*done)(void *arg, int status), void *arg, struct txn_xattrs **out)
{
    struct txn_xattrs *search = MEM_TRY_NEW(core->gate, struct txn_xattrs);
    if (!search) {
        return ERR_NO_MEMORY;
    }
    *search = (struct txn_xattrs){
        .core = core, .rest = batch, .timeout_ms = timeout_ms, .done = done, .arg = arg
    };
    int status = list_attached(search);
    status = status ? status : read_round(search);
    if (status != 0) {
        txn_xattrs_free(search);
        return status;
    }
    *out = search;
    return 0;
}

struct span txn_xattrs_checks(const struct txn_xattrs *search)
{
    return buf_span(&search->checks);
}

const uint32_t *txn_xattrs_numbers(const struct txn_xattrs *search, size_t *count)
{
    *count = search->numbers.size / sizeof(uint32_t);
    return (const uint32_t *)(const void *)search->numbers.data;
}

void txn_xattrs_free(struct txn_xattrs *search)
{
    if (!search) {
        return;
    }
    if (search->request) {
        core_abandon(search->core, search->request);
    }
    hashtab_fini(&search->attached);
    buf_fini(&search->checks);
    buf_fini(&search->numbers);
    mem_free(search);
}
