/* Tests which clients must get a recall before a replica may acknowledge an entry, and how long it
 * waits for them (cache_leases.c, lease_gate.c). The test creates the entries and sets the clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/mem.h"
#include "replica/cache_leases.h"
#include "store/txn/command_txn.h"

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

static void change(struct fixture *fixture, struct holder *holder, uint8_t kind, const char *path)
{
    struct cache_lease_item item = { kind, span_of_string(path) };
    assert_int_equal(holder_change(&fixture->cache_leases, holder, item, false), 0);
}

static struct holder *renew(struct fixture *fixture, uint64_t id)
{
    struct holder *holder = cache_leases_find(&fixture->cache_leases, id);
    int status = cache_leases_renew(&fixture->cache_leases, id, holder ? holder->incarnation : 0, 0,
                                    &holder);
    assert_int_equal(status, 0);
    return holder;
}

static struct holder *hold(struct fixture *fixture, uint64_t id, const char *directory)
{
    struct holder *holder = renew(fixture, id);
    change(fixture, holder, CACHE_LEASE_DIRECTORY, directory);
    return holder;
}

static void append(struct fixture *fixture, uint64_t index, struct command command)
{
    command.feature_level = LEVEL_KNOWN;
    struct blob *payload = command_pack(&command);
    lease_gate_recall(&fixture->gate, &fixture->cache_leases, index, payload);
    blob_unref(payload);
}

static void put(struct fixture *fixture, uint64_t index, const char *key)
{
    append(fixture, index, (struct command){ .type = COMMAND_PUT, .key = span_of_string(key) });
}

/* Appends a transaction's command of the session {1, 2}, with number 3. */
static void transact(struct fixture *fixture, uint64_t index, const uint8_t *from,
                     const uint8_t *to)
{
    append(fixture, index,
           (struct command){ .type = COMMAND_TXN,
                             .session = { 1, 2 },
                             .number = 3,
                             .lowest = 3,
                             .attributes = { .mask = ATTRIBUTE_MTIME },
                             .value = span_of(from, (size_t)(to - from)) });
}

/* Returns the holder's unsent recalls: "+" or "-" and a key, with ">" if below it, or "*" and a
 * prefix. */
static const char *told(struct fixture *fixture, struct holder *holder)
{
    static char text[4096];
    struct buf items = { 0 };
    struct cache_lease_item item;
    size_t size = 0;
    assert_true(holder_take_recalls(&fixture->cache_leases, holder, &items));
    text[0] = '\0';
    for (struct span rest = buf_span(&items); cache_lease_next_item(&rest, &item);) {
        const char *kind = item.kind & CACHE_LEASE_PREFIX ? "*"
                           : item.kind & CACHE_LEASE_ADDS ? "+"
                                                          : "-";
        size += (size_t)snprintf(text + size, sizeof text - size, "%s%s%.*s%s", size ? " " : "",
                                 kind, (int)item.path.size, item.path.data,
                                 item.kind & CACHE_LEASE_BELOW ? ">" : "");
    }
    buf_fini(&items);
    return text;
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
    assert_string_equal(told(&fixture, one), "+a/b +a/c");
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
    assert_true(renew(&fixture, 1)->is_ending); /* too slow, so it is not renewed */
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
    assert_int_equal(holder->leases.count, 0);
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
    assert_int_equal(holder_settled(&fixture.cache_leases, holder, false), 0);
    fixture.raft.commit = 7;
    assert_int_equal(holder_settled(&fixture.cache_leases, holder, false), 1);
    lease_gate_truncate(&fixture.gate, 8);
    assert_int_equal(holder_settled(&fixture.cache_leases, holder, false), 3);
    assert_int_equal(fixture.cache_leases.recall_count, 0);
    end(&fixture);
}

static void what_lies_deeper_touches_a_name_below(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    struct holder *holder = hold(&fixture, 1, "a/");
    put(&fixture, 1, "a/b/c/d");
    put(&fixture, 2, "a/b/e"); /* the same recall stands for both */
    put(&fixture, 3, "a/b/");  /* the directory's own record */
    assert_string_equal(told(&fixture, holder), "+a/b/> +a/b/");
    change(&fixture, holder, CACHE_LEASE_SUPPRESS_ADDS, "a/b/");
    put(&fixture, 4, "a/b/e");
    put(&fixture, 5, "a/b/e");
    append(&fixture, 6, (struct command){ .type = COMMAND_DELETE, .key = span_of_string("a/b/e") });
    put(&fixture, 7, "a/b");
    assert_string_equal(told(&fixture, holder), "-a/b/> +a/b");
    struct holder *late = hold(&fixture, 2, "a/"); /* it has not suppressed the name */
    put(&fixture, 8, "a/b/e");
    assert_string_equal(told(&fixture, late), "+a/b/>");
    change(&fixture, holder, CACHE_LEASE_TREE, ""); /* a tree lease ignores suppressions */
    put(&fixture, 9, "a/b/f/g");
    assert_string_equal(told(&fixture, holder), "+a/b/f/g");
    change(&fixture, holder, CACHE_LEASE_TREE | CACHE_LEASE_RETURN, "");
    change(&fixture, holder, CACHE_LEASE_DIRECTORY | CACHE_LEASE_RETURN, "a/");
    put(&fixture, 10, "a/b");
    assert_string_equal(told(&fixture, holder), "");
    end(&fixture);
}

static void a_partial_lease_hides_unreadable_keys(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    struct holder *holder = renew(&fixture, 1);
    struct cache_lease_item lease = { CACHE_LEASE_DIRECTORY, span_of_string("a/") };
    cache_lease_append_item(&holder->readable,
                            (struct cache_lease_item){ 0, span_of_string("a/b/") });
    cache_lease_append_item(&holder->readable,
                            (struct cache_lease_item){ 0, span_of_string("a/b0") });
    assert_int_equal(holder_change(&fixture.cache_leases, holder, lease, true), 0);
    put(&fixture, 1, "a/secret");
    put(&fixture, 2, "a/c/d");
    assert_int_equal(first(&fixture), UINT64_MAX);
    put(&fixture, 3, "a/b/d");
    assert_string_equal(told(&fixture, holder), "+a/b/>");
    end(&fixture);
}

static void many_recalls_become_a_prefix(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    struct holder *holder = hold(&fixture, 1, "a/");
    for (uint64_t i = 1; i <= 1000; i++) {
        char key[16];
        snprintf(key, sizeof key, "a/%lu", i);
        put(&fixture, i, key);
    }
    assert_int_equal(fixture.cache_leases.recall_count, CACHE_LEASES_EXACT_MAX);
    assert_string_equal(strrchr(told(&fixture, holder), ' '), " *a/");
    holder_dropped(&fixture.cache_leases, holder, holder->last);
    fixture.raft.commit = 999;
    assert_int_equal(holder_settled(&fixture.cache_leases, holder, false), holder->last - 1);
    end(&fixture);
}

static void stage(struct fixture *fixture, uint64_t index, uint32_t piece, const char *directory)
{
    uint8_t value[2048], *at = value + TXN_PIECE_HEAD_BYTES;
    txn_id_pack(&(struct txn_id){ { 1, 2 }, 7 }, value);
    put_u32(value + TXN_ID_BYTES, piece);
    for (int i = 0; i < 20; i++) {
        char key[32];
        snprintf(key, sizeof key, "%s%d/k", directory, i);
        at = batch_item_pack(at,
                             &(struct batch_item){ .kind = BATCH_PUT, .key = span_of_string(key) });
    }
    append(fixture, index,
           (struct command){ .type = COMMAND_STAGE,
                             .attributes = { .mask = ATTRIBUTE_MTIME },
                             .value = span_of(value, (size_t)(at - value)) });
}

static void a_staged_transaction_recalls_its_directories(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    struct holder *inside = hold(&fixture, 1, "a/x/3/"), *outside = hold(&fixture, 2, "c/");
    uint8_t value[64], *at = txn_part_begin(value, TXN_STAGED + TXN_PREPARE, 1);
    put_u32(at, 1);
    put_u64(at + 4, 7);
    put_u32(at + 12, 2);
    stage(&fixture, 1, 0, "a/x/");
    transact(&fixture, 2, value, at + 16); /* a piece is unknown */
    assert_string_equal(told(&fixture, outside), "*");
    assert_string_equal(told(&fixture, inside), "*");
    stage(&fixture, 3, 1, "b/y/");
    transact(&fixture, 4, value, at + 16);
    assert_string_equal(told(&fixture, outside), "");
    assert_string_equal(told(&fixture, inside), "*a/x/");
    end(&fixture);
}

static void a_staged_rename_recalls_each_tree_once(void **state)
{
    struct fixture fixture;
    begin(&fixture);
    struct holder *holder = hold(&fixture, 1, "");
    uint8_t value[64], *at = txn_part_begin(value, TXN_STAGED + TXN_PREPARE, 1);
    put_u32(at, 1);
    put_u64(at + 4, 7);
    put_u32(at + 12, 2);
    stage(&fixture, 1, 0, "new/");
    stage(&fixture, 2, 1, "old/");
    transact(&fixture, 3, value, at + 16);
    assert_string_equal(told(&fixture, holder), "*new/ *old/");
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
    transact(&fixture, 1, value, at);
    assert_string_equal(told(&fixture, holder), "+a/y -a/z");
    holder->session = (struct session_id){ 1, 2 };
    holder->exempt_from = 3;
    transact(&fixture, 2, value, at);
    assert_string_equal(told(&fixture, holder), "");
    holder->exempt_from = 4;
    transact(&fixture, 3, value, at);
    assert_string_equal(told(&fixture, holder), "+a/y -a/z");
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
    uint64_t incarnation = holder->incarnation;
    assert_int_equal(cache_leases_renew(&fixture.cache_leases, 1, incarnation, 0, &holder), 0);
    assert_int_equal(holder->incarnation, incarnation);
    assert_int_equal(cache_leases_renew(&fixture.cache_leases, 1, incarnation, 5, &holder), 0);
    assert_true(holder->is_ending);
    put(&fixture, 1, "a/b"); /* it may still be using its cache */
    assert_int_equal(first(&fixture), 1);
    assert_int_equal(cache_leases_renew(&fixture.cache_leases, 1, 0, 5, &holder), 0);
    assert_int_not_equal(holder->incarnation, incarnation);
    assert_false(holder->is_ending);
    assert_int_equal(first(&fixture), UINT64_MAX);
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
        cmocka_unit_test(a_partial_lease_hides_unreadable_keys),
        cmocka_unit_test(many_recalls_become_a_prefix),
        cmocka_unit_test(a_staged_transaction_recalls_its_directories),
        cmocka_unit_test(a_staged_rename_recalls_each_tree_once),
        cmocka_unit_test(a_transaction_asks_for_all_that_it_writes),
        cmocka_unit_test(without_memory_an_entry_waits_until_all_is_over),
        cmocka_unit_test(who_has_other_rights_begins_anew),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
