/* Tests when a primary answers a read of the past (request/history/past_read.h), which author it gives a
 * write, and that positions in the journal are sealed. No rule exists here, so a read that has
 * stopped waiting is answered with ERR_NO_HISTORY. */
#include "primary_fixture.h"

#include "proto/peer.pb-c.h"
#include "request/history/journal_position.h"
#include "store/txn/command_txn.h"

enum { SESSION = 9, MESSAGE_BYTES = 64, READERS = 5 };

static void pass(struct primary *primary, uint64_t us)
{
    for (uint64_t passed_us = 0; passed_us < us; passed_us += TICK_US) {
        world_pass(&primary->world, TICK_US);
        requests_sweep(&primary->requests, false);
        world_end_turn(&primary->world);
    }
}

/* The fixture's log has times of the present, but the wall clock of its requests starts at 0. */
static void open_primary(struct primary *primary)
{
    primary_init(primary);
    hlc_hear(&primary->world.hlc, store_replica_time(replica_store(primary->world.replica)),
             primary->world.fake->now_us);
    pass(primary, TICK_US);
}

static void send_message(struct primary *primary, struct call *call, uint16_t verb,
                         const ProtobufCMessage *message, struct span payload)
{
    uint8_t packed[MESSAGE_BYTES];
    primary_call(primary, call, verb, span_of(packed, message_pack(message, packed)), payload);
}

static void scan_at(struct primary *primary, struct call *call, const char *from, uint64_t time)
{
    uint32_t group = GROUP;
    Cairn__V1__ScanRequest scan = CAIRN__V1__SCAN_REQUEST__INIT;
    scan.from = (ProtobufCBinaryData){ strlen(from), (uint8_t *)(uintptr_t)from };
    scan.consistency = CAIRN__V1__CONSISTENCY__PAST;
    scan.max_staleness_ms = time;
    scan.groups = &group;
    scan.n_groups = 1;
    send_message(primary, call, VERB_SCAN, &scan.base, span_of(NULL, 0));
}

static void apply_step(struct primary *primary, uint8_t type, uint64_t number, struct span value)
{
    struct call call;
    Cairn__V1__StepRequest step = CAIRN__V1__STEP_REQUEST__INIT;
    step.group = GROUP;
    struct blob *command = command_pack(&(struct command){ .type = type,
                                                           .feature_level = LEVEL_KNOWN,
                                                           .session = { number ? SESSION : 0, 0 },
                                                           .number = number,
                                                           .attributes.mask = ATTRIBUTE_MTIME,
                                                           .value = value });
    send_message(primary, &call, VERB_STEP, &step.base, blob_span(command));
    blob_unref(command);
    pass(primary, TICK_US);
    assert_int_equal(call.status, 0);
}

static uint64_t applied_time(struct primary *primary)
{
    return store_replica_time(replica_store(primary->world.replica));
}

static void one_fence_serves_all_readers(void **state)
{
    struct primary primary;
    struct call calls[READERS];
    open_primary(&primary);
    uint64_t time = request_time(&primary.requests.host);
    uint64_t applied = replica_applied(primary.world.replica);
    assert_true(applied_time(&primary) < time);
    for (int i = 0; i < READERS; i++) {
        scan_at(&primary, &calls[i], "", time);
    }
    pass(&primary, 5 * TICK_US);
    for (int i = 0; i < READERS; i++) {
        assert_int_equal(calls[i].status, ERR_NO_HISTORY);
    }
    assert_true(applied_time(&primary) >= time);
    assert_int_equal(replica_applied(primary.world.replica), applied + 1);
    primary_fini(&primary);
}

static void the_future_is_refused_and_moves_no_clock(void **state)
{
    struct primary primary;
    struct call call;
    open_primary(&primary);
    uint64_t time = request_time(&primary.requests.host) + hlc_from_us(60ull * SECOND_US);
    uint64_t applied = replica_applied(primary.world.replica);
    scan_at(&primary, &call, "", time);
    pass(&primary, SECOND_US / 2);
    assert_int_equal(call.status, ERR_USAGE);
    assert_int_equal(replica_applied(primary.world.replica), applied);
    assert_true(request_time(&primary.requests.host) < time);
    primary_fini(&primary);
}

static void a_read_waits_only_for_earlier_prepares_of_its_keys(void **state)
{
    struct primary primary;
    struct call before, after, elsewhere;
    open_primary(&primary);
    struct buf part = { 0 };
    struct batch_item put = { .kind = BATCH_PUT, .key = span_of_string("a") };
    put_u32(txn_part_begin(buf_extend(&part, TXN_PART_HEAD_BYTES + 4), TXN_PREPARE, 1),
            UNLED_GROUP);
    batch_item_pack(buf_extend(&part, batch_item_size(&put)), &put);
    apply_step(&primary, COMMAND_TXN, 1, buf_span(&part));
    buf_fini(&part);
    uint64_t prepared = applied_time(&primary);

    scan_at(&primary, &before, "", prepared);
    scan_at(&primary, &after, "", prepared + 1);
    scan_at(&primary, &elsewhere, "b", prepared + 1);
    pass(&primary, 5 * TICK_US);
    assert_int_equal(before.status, ERR_NO_HISTORY);
    assert_int_equal(elsewhere.status, ERR_NO_HISTORY);
    assert_int_equal(after.status, UNANSWERED);

    uint8_t settled[TXN_SETTLED_BYTES + TXN_COMMIT_BYTES_MAX];
    txn_settled_pack(&(struct txn_id){ { SESSION, 0 }, 1 }, TXN_COMMITTED, settled);
    size_t size = txn_commit_pack(&(struct command){ .type = COMMAND_TXN, .time = prepared + 1 },
                                  settled + TXN_SETTLED_BYTES);
    apply_step(&primary, COMMAND_SETTLE, 0, span_of(settled, TXN_SETTLED_BYTES + size));
    pass(&primary, TICK_US);
    assert_int_equal(after.status, ERR_NO_HISTORY);
    struct record record;
    assert_int_equal(store_get(replica_store(primary.world.replica), put.key, &record, NULL), 0);
    assert_int_equal(record.time, prepared + 1);
    primary_fini(&primary);
}

static void only_a_node_may_name_the_user(void **state)
{
    struct primary primary;
    open_primary(&primary);
    struct principal principal = { .user = &(struct rights_user){ .name = "ann" } };
    struct request_origin origin = { .principal = &principal };
    struct request request = { .host = &primary.requests.host, .origin = &origin };
    Cairn__V1__Session session = CAIRN__V1__SESSION__INIT;
    session.user = "root";
    struct author author = { 0 };
    assert_true(request_take_author(&request, &session, &author) && author_is_empty(&author));
    primary.requests.access.is_on = true;
    assert_true(request_take_author(&request, &session, &author));
    assert_true(span_equal(author.user, span_of_string("ann")));
    origin.is_node = true;
    assert_true(request_take_author(&request, &session, &author));
    assert_true(span_equal(author.user, span_of_string("root")));
    session.claim = "uid:\033[2J";
    assert_false(request_take_author(&request, &session, &author));
    primary_fini(&primary);
}

static void a_sealed_position_hides_its_key(void **state)
{
    uint8_t secret[RIGHTS_SECRET_BYTES] = { 1 }, sealed[JOURNAL_POSITION_SEALED_BYTES];
    struct span position = span_of_string("secret/key"), opened;
    journal_position_seal(secret, position, sealed);
    assert_null(memmem(sealed, sizeof sealed, "secret", strlen("secret")));
    assert_true(journal_position_open(secret, sealed, &opened) && span_equal(opened, position));
    journal_position_seal(secret, position, sealed);
    sealed[sizeof sealed - 1] ^= 1;
    assert_false(journal_position_open(secret, sealed, &opened));
    journal_position_seal(secret, position, sealed);
    secret[0]++;
    assert_false(journal_position_open(secret, sealed, &opened));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_fence_serves_all_readers),
        cmocka_unit_test(the_future_is_refused_and_moves_no_clock),
        cmocka_unit_test(a_read_waits_only_for_earlier_prepares_of_its_keys),
        cmocka_unit_test(only_a_node_may_name_the_user),
        cmocka_unit_test(a_sealed_position_hides_its_key),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
