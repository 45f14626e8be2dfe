/* Tests which clients must get a recall before a replica may acknowledge an entry, and how long it
 * waits for them (cache_leases.c). The test creates the entries and sets the clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"
#include "replica/cache_leases.h"
#include "store/command_txn.h"

struct fixture {
    struct env env;
    uint64_t now_us, random;
    struct mem_gates gates;
    struct raft raft;
    struct lease_gate gate;
    struct cache_leases cache_leases;
    int opened;
};

static uint64_t now_us(struct env *env)
{
    return ((struct fixture *)env)->now_us;
}

static void draw(struct env *env, void *out, size_t size)
{
    memset(out, (int)++((struct fixture *)env)->random, size);
}

static void opened(void *ctx, struct lease_gate *gate)
{
    struct fixture *fixture = ctx;
    assert_ptr_equal(gate, &fixture->gate);
    fixture->opened++;
}

static void begin(struct fixture *fixture)
{
    static const struct env_ops ops = { .now_us = now_us, .random = draw };
    *fixture = (struct fixture){ .env = { .ops = &ops }, .now_us = 1000000 };
    fixture->env.gates = &fixture->gates;
    cache_leases_init(&fixture->cache_leases, &fixture->env, opened, fixture);
    lease_gate_init(&fixture->gate, &fixture->raft);
}

static void end(struct fixture *fixture)
{
    lease_gate_fini(&fixture->gate, &fixture->cache_leases);
    cache_leases_fini(&fixture->cache_leases);
}

static struct holder *hold(struct fixture *fixture, uint64_t id, const char *folder)
{
    struct holder *holder = cache_leases_find(&fixture->cache_leases, id);
    int status =
        cache_leases_renew(&fixture->cache_leases, id, holder ? holder->reign : 0, 0, &holder);
    assert_int_equal(status, 0);
    assert_int_equal(holder_hold(&fixture->cache_leases, holder, span_of_string(folder)), 0);
    return holder;
}

static void append(struct fixture *fixture, uint64_t index, const struct command *command)
{
    struct blob *payload = command_pack(command);
    lease_gate_recall(&fixture->gate, &fixture->cache_leases, index, blob_span(payload));
    blob_unref(payload);
}

static void put(struct fixture *fixture, uint64_t index, const char *key)
{
    append(fixture, index,
           &(struct command){
               .type = COMMAND_PUT, .feature_level = LEVEL_KNOWN, .key = span_of_string(key) });
}

/* Returns the next name that is recalled from this holder, or 1 if there is none. */
static uint64_t told(struct holder *holder)
{
    uint8_t names[8];
    return holder_take_recalls(holder, names, 1) == 1 ? get_u64(names) : 1;
}

static uint64_t first(struct fixture *fixture)
{
    return lease_gate_first(&fixture->gate);
}

static void an_entry_waits_for_those_who_hold_its_folder(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    put(&fixture, 1, "a/b"); /* no leases exist yet */
    struct holder *one = hold(&fixture, 1, "a/"), *two = hold(&fixture, 2, "a/");
    struct holder *other = hold(&fixture, 3, "b/");
    put(&fixture, 2, "c/d");
    assert_int_equal(first(&fixture), UINT64_MAX);
    put(&fixture, 3, "a/b");
    put(&fixture, 4, "a/c");
    assert_int_equal(first(&fixture), 3);
    assert_false(holder_has_news(other));
    assert_int_equal(told(one), cache_lease_name_hash(span_of_string("a/b")));
    assert_int_equal(told(one), cache_lease_name_hash(span_of_string("a/c")));
    assert_int_equal(told(one), 1);
    holder_dropped(&fixture.cache_leases, one, 2);
    assert_int_equal(first(&fixture), 3); /* the second holder has not dropped it */
    holder_dropped(&fixture.cache_leases, two, 1);
    assert_int_equal(first(&fixture), 4);
    holder_dropped(&fixture.cache_leases, two, 2);
    assert_int_equal(first(&fixture), UINT64_MAX);
    assert_true(fixture.opened > 0);
    end(&fixture);
}

static void nobody_is_waited_for_when_his_time_is_over(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    struct holder *holder = hold(&fixture, 1, "");
    put(&fixture, 5, "k");
    fixture.now_us += CACHE_LEASE_US - 1;
    cache_leases_tick(&fixture.cache_leases);
    assert_int_equal(first(&fixture), 5);
    assert_int_equal(cache_leases_renew(&fixture.cache_leases, 1, holder->reign, 0, &holder),
                     ERR_BUSY);
    fixture.now_us += 1;
    cache_leases_tick(&fixture.cache_leases);
    assert_int_equal(first(&fixture), UINT64_MAX);
    assert_int_equal(fixture.cache_leases.lapsed, 1);
    put(&fixture, 6, "k"); /* the next write does not wait for that holder */
    assert_int_equal(first(&fixture), UINT64_MAX);
    assert_int_equal(cache_leases_renew(&fixture.cache_leases, 1, 0, 0, &holder),
                     ERR_BUSY); /* no new lease for a while */
    fixture.now_us += CACHE_LEASE_PAUSE_US;
    assert_int_equal(cache_leases_renew(&fixture.cache_leases, 1, 0, 0, &holder), 0);
    assert_int_equal(holder->directories.count, 0);
    end(&fixture);
}

static void what_was_dropped_is_settled_when_it_is_committed_or_replaced(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    struct holder *holder = hold(&fixture, 1, "");
    put(&fixture, 7, "k");
    put(&fixture, 8, "l");
    put(&fixture, 9, "m");
    holder_dropped(&fixture.cache_leases, holder, 3);
    assert_int_equal(holder_settled(&fixture.cache_leases, holder), 0);
    fixture.raft.commit = 7;
    assert_int_equal(holder_settled(&fixture.cache_leases, holder), 1);
    lease_gate_cut(&fixture.gate, 8);
    assert_int_equal(holder_settled(&fixture.cache_leases, holder), 3);
    assert_int_equal(fixture.cache_leases.recall_count, 0);
    end(&fixture);
}

static void what_lies_deeper_touches_a_name_below(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    struct holder *holder = hold(&fixture, 1, "a/");
    uint64_t name = cache_lease_name_hash(span_of_string("a/b"));
    put(&fixture, 1, "a/b/c/d");
    assert_int_equal(told(holder), name | CACHE_LEASE_BELOW);
    put(&fixture, 2, "a/b/"); /* the directory's own record */
    assert_int_equal(told(holder), name);
    holder_mute(&fixture.cache_leases, holder, name);
    put(&fixture, 3, "a/b/e");
    assert_int_equal(told(holder), 1);
    put(&fixture, 4, "a/b");
    assert_int_equal(told(holder), name);
    holder_leave(&fixture.cache_leases, holder, span_of_string("a/"));
    put(&fixture, 5, "a/b");
    assert_int_equal(told(holder), 1);
    end(&fixture);
}

static void a_transaction_asks_for_all_that_it_writes(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    struct holder *holder = hold(&fixture, 1, "a/");
    uint8_t value[512], *at = txn_part_begin(value, TXN_ALONE, 0);
    const struct batch_item items[] = {
        { .kind = BATCH_CHECK, .condition = BATCH_IF_ABSENT, .key = span_of_string("a/x") },
        { .kind = BATCH_PUT, .key = span_of_string("a/y"), .value = span_of_string("1") },
        { .kind = BATCH_DELETE, .key = span_of_string("a/z") },
    };
    for (size_t i = 0; i < 3; i++) {
        at = batch_item_pack(at, &items[i]);
    }
    struct command command = { .type = COMMAND_TXN,
                               .feature_level = LEVEL_KNOWN,
                               .session = { 1, 2 },
                               .number = 3,
                               .lowest = 3,
                               .attributes = { .mask = ATTRIBUTE_MTIME },
                               .value = span_of(value, (size_t)(at - value)) };
    append(&fixture, 1, &command);
    uint8_t names[4 * 8];
    assert_int_equal(holder_take_recalls(holder, names, 4), 2);
    assert_int_equal(get_u64(names), cache_lease_name_hash(span_of_string("a/y")));
    assert_int_equal(get_u64(names + 8), cache_lease_name_hash(span_of_string("a/z")));
    /* A staged transaction's entry does not name its keys, so everything is recalled. */
    uint8_t staged[64], *end_of = txn_part_begin(staged, TXN_STAGED + TXN_PREPARE, 1);
    put_u32(end_of, 1);
    put_u64(end_of + 4, 7);
    put_u32(end_of + 12, 1);
    command.value = span_of(staged, (size_t)(end_of + 16 - staged));
    append(&fixture, 2, &command);
    assert_int_equal(told(holder), CACHE_LEASE_ALL);
    end(&fixture);
}

static void without_memory_an_entry_waits_until_all_is_over(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    struct holder *holder = hold(&fixture, 1, "");
    fixture.gates.of[MEM_LOG].refuse_in = 1;
    fixture.gates.of[MEM_LOG].refuse_more = 10;
    put(&fixture, 3, "k");
    assert_int_equal(first(&fixture), 3);
    holder_dropped(&fixture.cache_leases, holder, UINT64_MAX); /* beyond any recall that was sent */
    assert_int_equal(first(&fixture), 3);
    fixture.now_us += CACHE_LEASE_US;
    cache_leases_tick(&fixture.cache_leases);
    assert_int_equal(first(&fixture), UINT64_MAX);
    end(&fixture);
}

static void who_has_other_rights_begins_anew(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    struct holder *holder = hold(&fixture, 1, "a/");
    uint64_t reign = holder->reign;
    assert_int_equal(cache_leases_renew(&fixture.cache_leases, 1, reign, 0, &holder), 0);
    assert_int_equal(holder->reign, reign);
    assert_int_equal(cache_leases_renew(&fixture.cache_leases, 1, reign, 5, &holder), 0);
    assert_int_not_equal(holder->reign, reign);
    assert_int_equal(holder->directories.count, 0);
    assert_int_equal(fixture.cache_leases.directories.count, 0);
    end(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_entry_waits_for_those_who_hold_its_folder),
        cmocka_unit_test(nobody_is_waited_for_when_his_time_is_over),
        cmocka_unit_test(what_was_dropped_is_settled_when_it_is_committed_or_replaced),
        cmocka_unit_test(what_lies_deeper_touches_a_name_below),
        cmocka_unit_test(a_transaction_asks_for_all_that_it_writes),
        cmocka_unit_test(without_memory_an_entry_waits_until_all_is_over),
        cmocka_unit_test(who_has_other_rights_begins_anew),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
