/* Tests how "patient" prepares (request/verb_txn.c) wait for locks. None is starved, a staged one
 * waits like any other, and a repeated one does not wait for its own locks. Each character of
 * `keys` is one key. */
#include "primary_fixture.h"

#include "proto/peer.pb-c.h"
#include "store/txn_table.h"

enum { SESSION = 9, STAGED_NUMBER = 1000, MESSAGE_BYTES = 32 };

/* Advances time, and polls the parked requests as the node's tick does. */
static void pass(struct primary *primary, uint64_t us)
{
    for (uint64_t passed_us = 0; passed_us < us; passed_us += TICK_US) {
        world_pass(&primary->world, TICK_US);
        requests_sweep(&primary->requests, false);
        world_end_turn(&primary->world);
    }
}

/* Frees `value`. */
static void send_step(struct primary *primary, struct call *call, uint8_t type, uint64_t number,
                      struct buf *value)
{
    Cairn__V1__StepRequest message = CAIRN__V1__STEP_REQUEST__INIT;
    message.group = GROUP;
    message.is_patient = true;
    uint8_t packed[MESSAGE_BYTES];
    message_pack(&message.base, packed);
    struct blob *command = command_pack(&(struct command){ .type = type,
                                                           .feature_level = LEVEL_KNOWN,
                                                           .session = { number ? SESSION : 0, 0 },
                                                           .number = number,
                                                           .lowest = number ? 1 : 0,
                                                           .attributes.mask = ATTRIBUTE_MTIME,
                                                           .value = buf_span(value) });
    primary_call(primary, call, VERB_STEP, span_of(packed, message_size(&message.base)),
                 blob_span(command));
    blob_unref(command);
    buf_fini(value);
    pass(primary, TICK_US);
}

static void add_puts(struct buf *value, const char *keys)
{
    for (; *keys; keys++) {
        struct batch_item item = { .kind = BATCH_PUT, .key = span_of(keys, 1) };
        batch_item_pack(buf_extend(value, batch_item_size(&item)), &item);
    }
}

static void begin_prepare(struct buf *value, int flags)
{
    uint8_t *head = buf_extend(value, TXN_PART_HEAD_BYTES + sizeof(uint32_t));
    put_u32(txn_part_begin(head, (enum txn_stage)(TXN_PREPARE | flags), 1), UNLED_GROUP);
}

static void prepare(struct primary *primary, struct call *call, uint64_t number, const char *keys)
{
    struct buf value = { 0 };
    begin_prepare(&value, 0);
    add_puts(&value, keys);
    send_step(primary, call, COMMAND_TXN, number, &value);
}

/* Stages one piece for each key, and prepares them. */
static void prepare_staged(struct primary *primary, struct call *call, uint64_t number,
                           const char *keys)
{
    struct buf value = { 0 };
    uint32_t pieces = 0;
    for (; keys[pieces]; pieces++) {
        txn_id_pack(&(struct txn_id){ { SESSION, 0 }, STAGED_NUMBER },
                    buf_extend(&value, TXN_ID_BYTES));
        put_u32(buf_extend(&value, sizeof pieces), pieces);
        add_puts(&value, (char[]){ keys[pieces], 0 });
        send_step(primary, call, COMMAND_STAGE, 0, &value);
        assert_int_equal(call->status, 0);
    }
    begin_prepare(&value, TXN_STAGED);
    put_u64(buf_extend(&value, sizeof(uint64_t)), STAGED_NUMBER);
    put_u32(buf_extend(&value, sizeof pieces), pieces);
    send_step(primary, call, COMMAND_TXN, number, &value);
}

static void release(struct primary *primary, uint64_t number)
{
    struct buf value = { 0 };
    struct call call;
    txn_settled_pack(&(struct txn_id){ { SESSION, 0 }, number }, TXN_ABORTED,
                     buf_extend(&value, TXN_SETTLED_BYTES));
    send_step(primary, &call, COMMAND_SETTLE, 0, &value);
    assert_int_equal(call.status, 0);
    pass(primary, TICK_US);
}

static bool is_prepared(struct primary *primary, uint64_t number)
{
    struct txn_table *table = store_replica_txns(replica_store(primary->world.replica));
    return txn_table_find(table, &(struct txn_id){ { SESSION, 0 }, number }) != NULL;
}

static void an_overdue_step_is_not_overtaken(void **state)
{
    struct primary primary;
    struct call holder, both, early, late;
    primary_init(&primary);
    prepare(&primary, &holder, 1, "a");
    prepare(&primary, &both, 2, "ab");
    prepare(&primary, &early, 3, "b");
    assert_true(is_prepared(&primary, 1) && is_prepared(&primary, 3));

    /* Key a becomes free while b is locked. If a later transaction could take a, the waiter could
     * starve. */
    pass(&primary, SECOND_US / 2);
    release(&primary, 1);
    prepare(&primary, &late, 4, "a");
    assert_int_equal(both.status, UNANSWERED);
    assert_int_equal(late.status, UNANSWERED);
    release(&primary, 3);
    assert_true(is_prepared(&primary, 2));
    release(&primary, 2);
    assert_true(is_prepared(&primary, 4));
    primary_fini(&primary);
}

static void a_staged_part_waits_for_its_keys_only(void **state)
{
    struct primary primary;
    struct call holder, stranger, staged;
    primary_init(&primary);
    prepare(&primary, &holder, 1, "b");
    prepare(&primary, &stranger, 2, "z");
    prepare_staged(&primary, &staged, 3, "ab");
    assert_int_equal(staged.status, UNANSWERED);
    release(&primary, 1);
    assert_true(is_prepared(&primary, 3));
    primary_fini(&primary);
}

static void a_repeated_step_does_not_wait_for_its_own_locks(void **state)
{
    struct primary primary;
    struct call first, repeated;
    primary_init(&primary);
    prepare(&primary, &first, 1, "a");
    prepare(&primary, &repeated, 1, "a");
    assert_int_equal(repeated.status, 0);
    assert_true(is_prepared(&primary, 1));
    primary_fini(&primary);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_overdue_step_is_not_overtaken),
        cmocka_unit_test(a_staged_part_waits_for_its_keys_only),
        cmocka_unit_test(a_repeated_step_does_not_wait_for_its_own_locks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
