/* Checks that the library obeys or refuses the fences and conditions of writes. It prints "ok NAME"
 * or "not ok NAME" for each check. t/txn/733_write_conditions.t runs it.
 *
 *   write_conditions ENDPOINTS */
#include <stdio.h>
#include <stdlib.h>

#include "client/cairn.h"

enum { FENCE = 50, OUTDATED = 49, WRONG = 999999 };

#define PUT(...)                                                                                   \
    ((struct cairn_request){ .verb = CAIRN_PUT,                                                    \
                             .key = "k",                                                           \
                             .key_size = 1,                                                        \
                             .value = "v",                                                         \
                             .value_size = 1,                                                      \
                             __VA_ARGS__ })
#define PUT_IF(number) PUT(.condition = CAIRN_IF_VERSION, .version = (number))

static struct cairn *cairn;

static void is(int got, int expected, const char *name)
{
    printf("%s %s (status %d)\n", got == expected ? "ok" : "not ok", name, got);
    (void)fflush(stdout);
}

static void must(int status)
{
    if (status != 0) {
        (void)fprintf(stderr, "cannot prepare a check: %s\n", cairn_error(status)->name);
        exit(1);
    }
}

static struct cairn_result call(struct cairn_request request)
{
    struct cairn_result result = { 0 };
    result.status = cairn_call(cairn, &request, &result);
    return result;
}

/* Writes the key with the current fence, and returns its version. */
static uint64_t reset(void)
{
    struct cairn_result result = call(PUT(.fence = FENCE));
    must(result.status);
    return result.meta.version;
}

static int write_twice(struct cairn_request first, struct cairn_request second)
{
    struct cairn_txn *txn;
    must(cairn_txn_begin(cairn, &txn));
    must(cairn_txn_write(txn, &first));
    int status = cairn_txn_write(txn, &second);
    if (status != 0) {
        cairn_txn_abandon(txn);
        return status;
    }
    return cairn_txn_commit(txn, NULL);
}

static void check_fences(void)
{
    struct cairn_request leased = PUT(.consistency = CAIRN_LEASE, .fence = OUTDATED);
    struct cairn_transaction transaction = { .writes = &leased, .write_count = 1 };
    struct cairn_outcome outcome;
    reset();
    is(call(leased).status, CAIRN_FENCED, "a fence with CAIRN_LEASE");
    is(cairn_transact(cairn, &transaction, &outcome), CAIRN_FENCED, "the same in a transaction");
    cairn_outcome_free(&outcome);
    struct cairn_request stale = PUT(.consistency = CAIRN_STALE, .max_staleness_ms = 1);
    is(call(stale).status, 0, "a read's staleness is no fence");
    is(write_twice(stale, PUT()), 0, "nor does a later write take it for one");
    is(write_twice(PUT(.fence = OUTDATED), PUT()), CAIRN_FENCED, "the first write's fence");
    is(write_twice(PUT(), PUT(.fence = OUTDATED)), CAIRN_FENCED, "the second write's fence");
    is(write_twice(PUT(.fence = FENCE), PUT()), 0, "a current fence");
}

static void check_conditions(void)
{
    struct cairn_request delete = { .verb = CAIRN_DELETE, .key = "k", .key_size = 1 };
    struct cairn_request create = PUT(.condition = CAIRN_IF_ABSENT);
    is(write_twice(PUT_IF(WRONG), PUT()), CAIRN_CONDITION_FAILED, "the first write's version");
    is(write_twice(PUT(), PUT_IF(WRONG)), CAIRN_CONDITION_FAILED, "the second write's version");
    is(write_twice(PUT(), PUT_IF(reset())), 0, "a right version");
    is(write_twice(PUT_IF(reset()), PUT_IF(WRONG)), CAIRN_USAGE, "two versions");
    uint64_t version = reset();
    is(write_twice(PUT_IF(version), PUT_IF(version)), 0, "one version twice");
    is(write_twice(PUT_IF(reset()), PUT_IF(0)), 0, "the version of the buffered write");
    is(write_twice(PUT(), create), CAIRN_EXISTS, "a create after a put");
    is(write_twice(delete, create), 0, "a create after a delete");
    must(call(delete).status);
    is(write_twice(create, PUT(.condition = CAIRN_IF_PRESENT)), 0, "an update after a create");
}

static void check_values(void)
{
    struct cairn_result other = { .value = "x", .value_size = 1, .meta.version = reset() };
    struct cairn_request replace = PUT(.condition = CAIRN_IF_VALUE, .replaced = &other);
    is(write_twice(replace, PUT()), CAIRN_CONDITION_FAILED, "the first write's expected value");
    is(write_twice(PUT(), replace), CAIRN_CONDITION_FAILED, "the second write's expected value");
    is(call(PUT(.fence = FENCE)).status, 0, "its address has not become the key's fence");
    is(write_twice(replace, PUT(.fence = FENCE)), CAIRN_USAGE, "an expected value and a fence");
}

int main(int argc, char **argv)
{
    struct cairn_options options = { .endpoints = argv[argc - 1], .timeout_ms = 60000 };
    char error[256];
    must(cairn_open(&options, &cairn, error));
    check_fences();
    check_conditions();
    check_values();
    cairn_close(cairn);
    return 0;
}
