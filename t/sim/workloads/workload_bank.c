/* The bank workload: transfers between accounts in any partitions. Every consistent read of all
 * accounts must find the same sum, including the final one. A balance never falls below zero,
 * because a transfer is conditional on the versions that it read. */
#include <stdio.h>

#include "base/mem.h"
#include "sim/workloads/workload_module.h"

enum { ACCOUNTS_MAX = 8, NAME_BYTES = 32, BALANCE = 100 };

struct bank_part {
    uint32_t count;
    bool is_open;  /* the accounts exist */
    bool is_final; /* the final read was sent */
};

struct bank_session {
    uint32_t from, to;
    char names[ACCOUNTS_MAX][NAME_BYTES];
    bool must_repeat;
    uint64_t sum; /* of the current scan */
};

static const char none[] = "bank/none";

static struct cairn_request name_account(struct session *session, uint32_t account)
{
    struct bank_session *own = session->own;
    snprintf(own->names[account], NAME_BYTES, "bank/%u", account);
    return (struct cairn_request){ .verb = CAIRN_GET,
                                   .key = own->names[account],
                                   .key_size = strlen(own->names[account]) };
}

/* Parses a balance. Fails the run and returns false if the result is not one. */
static bool take_balance(struct session *session, const struct cairn_request *request,
                         const struct cairn_result *result, uint64_t *out)
{
    struct value value;
    if (result->status != 0 || !value_read(span_of(request->key, request->key_size),
                                           span_of(result->value, result->value_size), &value)) {
        part_fail(session->part, "%.*s: holds no balance: %s", (int)request->key_size,
                  (const char *)request->key, err_info(result->status)->name);
        return false;
    }
    *out = value.number;
    return true;
}

static void add_put(struct session *session, struct cairn_request *put, struct buf *bytes,
                    uint32_t account, uint64_t balance)
{
    struct value value = { .writer = session->writer, .number = balance };
    *put = name_account(session, account);
    value_make(bytes, span_of(put->key, put->key_size), &value, 0);
    put->verb = CAIRN_PUT;
    put->value = bytes->data;
    put->value_size = bytes->size;
}

static void hear_nothing(struct session *session, const struct cairn_outcome *outcome)
{
}

/* --- Creating all accounts in one transaction */

static void hear_opened(struct session *session, const struct cairn_outcome *outcome)
{
    struct bank_part *part = session->part->own;
    part->is_open = part->is_open || outcome->status == 0 || outcome->status == CAIRN_EXISTS;
}

static void open_accounts(struct session *session)
{
    const struct bank_part *part = session->part->own;
    struct cairn_request puts[ACCOUNTS_MAX];
    struct buf values[ACCOUNTS_MAX] = { 0 };
    for (uint32_t i = 0; i < part->count; i++) {
        add_put(session, &puts[i], &values[i], i, BALANCE);
        puts[i].condition = CAIRN_IF_ABSENT;
    }
    struct cairn_transaction transaction = { .writes = puts, .write_count = part->count };
    session_transact(session, &transaction, hear_opened);
    for (uint32_t i = 0; i < part->count; i++) {
        buf_fini(&values[i]);
    }
}

/* --- Transfers */

static void hear_balances(struct session *session, const struct cairn_result *results, size_t count)
{
    struct bank_session *own = session->own;
    struct cairn_request requests[2] = { name_account(session, own->from),
                                         name_account(session, own->to) };
    struct cairn_request puts[2];
    struct buf values[2] = { 0 };
    uint64_t from, to;
    if (session_outcome(CAIRN_GET, results[0].status) == LINEAR_NOTHING ||
        session_outcome(CAIRN_GET, results[1].status) == LINEAR_NOTHING ||
        !take_balance(session, &requests[0], &results[0], &from) ||
        !take_balance(session, &requests[1], &results[1], &to) || from == 0) {
        return;
    }
    uint64_t amount = random_between(&session->part->random, 1, from);
    add_put(session, &puts[0], &values[0], own->from, from - amount);
    add_put(session, &puts[1], &values[1], own->to, to + amount);
    for (int i = 0; i < 2; i++) {
        puts[i].condition = CAIRN_IF_VERSION;
        puts[i].version = results[i].meta.version;
    }
    struct cairn_transaction transaction = { .writes = puts, .write_count = 2 };
    session_transact(session, &transaction, hear_nothing);
    buf_fini(&values[0]);
    buf_fini(&values[1]);
}

/* --- Summing by a transaction */

static void hear_all(struct session *session, const struct cairn_outcome *outcome)
{
    const struct bank_part *part = session->part->own;
    struct bank_session *own = session->own;
    uint64_t sum = 0, balance;
    own->must_repeat = outcome->status != CAIRN_NOT_FOUND;
    if (own->must_repeat) {
        return;
    }
    for (uint32_t i = 0; i < part->count; i++) {
        struct cairn_request request = name_account(session, i);
        if (!take_balance(session, &request, &outcome->reads[i], &balance)) {
            return;
        }
        sum += balance;
    }
    if (sum != (uint64_t)part->count * BALANCE) {
        part_fail(session->part, "%u accounts hold %lu, and there were %u", part->count, sum,
                  part->count * BALANCE);
    }
}

static void ask_all(struct session *session)
{
    const struct bank_part *part = session->part->own;
    struct cairn_check check = { .key = none,
                                 .key_size = sizeof none - 1,
                                 .condition = CAIRN_IF_PRESENT };
    struct cairn_request reads[ACCOUNTS_MAX];
    for (uint32_t i = 0; i < part->count; i++) {
        reads[i] = name_account(session, i);
    }
    struct cairn_transaction transaction = {
        .checks = &check, .check_count = 1, .reads = reads, .read_count = part->count
    };
    session_transact(session, &transaction, hear_all);
}

/* --- Summing by a scan of a read snapshot */

static void on_account(struct session *session, const struct cairn_entry *entry)
{
    struct bank_session *own = session->own;
    struct cairn_request request = { .key = entry->key, .key_size = entry->key_size };
    struct cairn_result result = { .value = entry->value, .value_size = entry->value_size };
    uint64_t balance;
    if (take_balance(session, &request, &result, &balance)) {
        own->sum += balance;
    }
}

static void on_scanned(struct session *session, int status)
{
    const struct bank_part *part = session->part->own;
    const struct bank_session *own = session->own;
    session_close_snapshot(session);
    if (status == 0 && own->sum != (uint64_t)part->count * BALANCE) {
        part_fail(session->part, "%u accounts of a snapshot hold %lu, and there were %u",
                  part->count, own->sum, part->count * BALANCE);
    }
}

static void hear_snapshot(struct session *session, int status)
{
    struct bank_session *own = session->own;
    struct cairn_scan_options options = { .prefix = "bank/",
                                          .prefix_size = 5,
                                          .page_entries = 2,
                                          .consistency = CAIRN_SNAPSHOT,
                                          .snapshot = &session->snapshot };
    own->sum = 0;
    if (status == 0) {
        session_scan(session, &options, on_account, on_scanned);
    }
}

static void bank_ask(struct session *session)
{
    struct bank_part *part = session->part->own;
    struct bank_session *own = session->own;
    if (!part->is_open) {
        open_accounts(session);
    } else if (random_percent(&session->part->random, 20)) {
        ask_all(session);
    } else if (random_percent(&session->part->random, 25)) {
        session_open_snapshot(session, hear_snapshot);
    } else {
        own->from = (uint32_t)random_below(&session->part->random, part->count);
        own->to =
            (own->from + 1 + (uint32_t)random_below(&session->part->random, part->count - 1)) %
            part->count;
        struct cairn_request requests[2] = { name_account(session, own->from),
                                             name_account(session, own->to) };
        session_call(session, requests, 2, hear_balances);
    }
}

static bool bank_ask_final(struct session *session)
{
    struct bank_part *part = session->part->own;
    const struct bank_session *own = session->own;
    if (!part->is_open || (part->is_final && !own->must_repeat)) {
        return false;
    }
    part->is_final = true;
    ask_all(session);
    return true;
}

static void bank_begin(struct part *part)
{
    struct bank_part *own = part->own;
    own->count = (uint32_t)random_between(&part->random, 2, ACCOUNTS_MAX);
}

static void bank_end(struct part *part)
{
}

const struct workload_module workload_bank = { .name = "bank",
                                               .part_bytes = sizeof(struct bank_part),
                                               .session_bytes = sizeof(struct bank_session),
                                               .pace = 8,
                                               .begin = bank_begin,
                                               .ask = bank_ask,
                                               .ask_final = bank_ask_final,
                                               .judge = bank_end,
                                               .fini = bank_end };
