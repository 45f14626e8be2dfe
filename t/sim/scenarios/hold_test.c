/* Shows that an open content outlives the removal of its value (request/large/chunk_holds.h), and
 * that its chunks are freed afterwards. The script's writer stores and deletes, and its rival
 * reads. */
#include "sim/scenarios/hold_test.h"

#include "client/core_private.h"
#include "client/large/content.h"
#include "sim/scenarios/script.h"
#include "store/txn/txn_table.h"

enum {
    KEEP_S = 90, /* long enough for the default period, and for a shorter grace on a full disk */
    PERIOD_S = 10,
    CHUNK = 256,
    VALUE_BYTES = 8 * CHUNK,
    GROUP = 1, /* of all keys */
};

struct value {
    struct script *script;
    struct script_key key;
    struct script_call call;
    struct core_content *content; /* the reader's */
};

static void run_s(struct script *script, uint64_t seconds)
{
    caller_rouse(&script->writer);
    caller_rouse(&script->rival);
    script_run(script, seconds * SCRIPT_SECOND_US);
}

static void on_result(void *arg, struct cairn_result *result)
{
    struct value *value = arg;
    CHECK(result->status == 0);
    value->call.is_done = true;
    if (result->value_size > 0) {
        int status =
            core_content_open(value->script->rival.core, span_of(NULL, 0),
                              span_of(result->value, result->value_size), true, &value->content);
        CHECK(status == 0);
    }
}

static void await(struct value *value, struct caller *caller, int status)
{
    CHECK(status == 0);
    caller_rouse(caller);
    CHECK(script_await(value->script, &value->call, SCRIPT_MINUTE_US));
    value->call.is_done = false;
}

/* Returns a new value that the reader has opened, but not read. */
static struct value open_new(struct script *script)
{
    struct value value = { .script = script, .key = script_new_key(script, GROUP) };
    struct span key = span_of_string(value.key.text);
    struct cairn_request request = { .verb = CAIRN_PUT, .key = key.data, .key_size = key.size };
    uint8_t bytes[VALUE_BYTES];
    struct core_content *written;
    memset(bytes, 'x', sizeof bytes);
    run_s(script, 1);
    int status =
        core_content_open(script->writer.core, key, span_of(bytes, sizeof bytes), false, &written);
    await(&value, &script->writer,
          status ? status : core_content_store(written, &request, on_result, &value));
    core_content_close(written);
    request.verb = CAIRN_GET;
    request.attributes.form = CAIRN_LARGE;
    await(&value, &script->rival,
          core_submit(script->rival.core, &request, on_result, &value,
                      caller_now_us(&script->rival), NULL));
    return value;
}

static struct value remove_value(struct value value)
{
    struct cairn_request request = { .verb = CAIRN_DELETE };
    CHECK(script_do(value.script, &value.script->writer, request, value.key.text).status == 0);
    return value;
}

/* Returns 0 if the whole value can be read, or the error. */
static int read_and_close(struct value *value)
{
    int64_t got = 1;
    for (size_t at = 0; at < VALUE_BYTES && (got > 0 || got == ERR_BUSY);) {
        uint8_t bytes[CHUNK];
        caller_rouse(&value->script->rival);
        script_run(value->script, SCRIPT_SECOND_US / 10);
        got = core_content_read(value->content, at, bytes, sizeof bytes);
        at += got > 0 ? (size_t)got : 0;
    }
    core_content_close(value->content);
    return got > 0 ? 0 : (int)got;
}

static size_t count_notes(struct script *script)
{
    struct replica *primary = script_replica(script, script_primary(script, GROUP), GROUP);
    size_t count = 0;
    LIST_FOR(link, &store_replica_txns(replica_store(primary))->notes)
    {
        count++;
    }
    return count;
}

static void cut(struct script *script, uint32_t a, uint32_t b)
{
    network_block(&script->cluster.network, a, b, true);
    network_block(&script->cluster.network, b, a, true);
}

static void test_restart(struct script *script)
{
    struct value held = remove_value(open_new(script));
    core_content_close(remove_value(open_new(script)).content);
    run_s(script, KEEP_S - PERIOD_S);
    script_ok(script, count_notes(script) == 2, "every value stays for --keep-replaced");
    script_stop_nodes(script);
    script_start_nodes(script);
    run_s(script, KEEP_S + PERIOD_S);
    script_ok(script, count_notes(script) == 1,
              "then only an open one stays, also after a restart");
    script_stop_node(script, script_primary(script, GROUP));
    run_s(script, 2ull * PERIOD_S);
    script_start_nodes(script);
    script_ok(script, read_and_close(&held) == 0, "the next primary keeps it too");
    run_s(script, KEEP_S + PERIOD_S);
}

static void test_relay(struct script *script)
{
    struct value held = remove_value(open_new(script));
    cut(script, script->rival.env->machine, script_primary(script, GROUP));
    run_s(script, KEEP_S + 2 * PERIOD_S);
    script_ok(script, read_and_close(&held) == 0, "a hold is relayed to a primary out of reach");
    run_s(script, 2 * PERIOD_S + 2);
    script_ok(script, count_notes(script) == 0, "and so is its release");
    network_unblock_all(&script->cluster.network);
}

/* The node becomes the primary again before it hears from the reader. */
static void test_return(struct script *script)
{
    struct value held = remove_value(open_new(script));
    uint32_t node = script_primary(script, GROUP);
    run_s(script, PERIOD_S);
    for (uint32_t other = 0; other < SCRIPT_NODES + 2; other++) {
        cut(script, node, other);
    }
    run_s(script, KEEP_S + 2 * PERIOD_S);
    network_unblock_all(&script->cluster.network);
    script_block(script, &script->rival, true, true);
    run_s(script, 2ull * PERIOD_S);
    bool is_primary = script_primary(script, GROUP) == node;
    script_block(script, &script->rival, false, false);
    run_s(script, 2ull * PERIOD_S);
    script_ok(script, read_and_close(&held) == 0 && is_primary,
              "a node that was cut off waits for renewals");
}

static void test_silence(struct script *script)
{
    struct value held = remove_value(open_new(script));
    run_s(script, 3ull * PERIOD_S);
    script_block(script, &script->rival, true, true);
    run_s(script, KEEP_S - 2 * PERIOD_S);
    script_ok(script, count_notes(script) == 1, "a silent client's hold lasts for --keep-replaced");
    run_s(script, 3 * PERIOD_S + 2);
    script_block(script, &script->rival, false, false);
    script_ok(script, read_and_close(&held) == ERR_SNAPSHOT_LOST, "and then expires");
}

static void test_full_follower(struct script *script)
{
    struct disk *disk =
        script->cluster.nodes[(script_primary(script, GROUP) + 1) % SCRIPT_NODES].disk;
    struct value held = remove_value(open_new(script));
    core_content_close(remove_value(open_new(script)).content);
    disk_set_capacity(disk, disk_used(disk) + (4 << 20));
    run_s(script, 2ull * PERIOD_S);
    script_ok(script, count_notes(script) == 2, "a full disk leaves readers the time to hold");
    run_s(script, 2ull * PERIOD_S);
    script_ok(script, count_notes(script) == 1, "a full follower makes the primary free early");
    script_ok(script, read_and_close(&held) == 0, "except what is open");
    disk_set_capacity(disk, 1ull << 40);
}

void hold_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct script *script = script_begin("hold", ok, ctx);
    script->writer.core->whole_bytes = script->writer.core->chunk_bytes = CHUNK;
    script->cluster.keep_replaced_ms = KEEP_S * 1000;
    script_stop_nodes(script);
    script_start_nodes(script);
    run_s(script, PERIOD_S);
    test_restart(script);
    test_relay(script);
    test_return(script);
    test_silence(script);
    test_full_follower(script);
    script_end(script);
}
