/* Shows that a write without a deadline is applied exactly once through outages of minutes and
 * hours, and that its outcome is unknown only if an attempt was lost more than ten minutes ago.
 *
 * Each case sends a put and a rename across two partitions. Both fail if they are applied twice. */
#include "sim/scenarios/endless_test.h"

#include "base/check.h"
#include "sim/scenarios/script.h"

#define SECOND_US SCRIPT_SECOND_US
#define MINUTE_US SCRIPT_MINUTE_US

/* What has become of the first attempt when the nodes stop. */
enum fate { UNSENT, LOST, APPLIED };
static const char *const fate_names[] = { "not sent yet", "lost on its way", "applied unanswered" };

struct pair {
    struct script_key created, from, to;
    struct script_call put, rename;
};

static void make_pair(struct script *script, struct pair *pair)
{
    script_connect(script, &script->writer);
    pair->created = script_new_key(script, 0);
    pair->from = script_new_key(script, 3);
    pair->to = script_new_key(script, 7);
    script_do(script, &script->writer, (struct cairn_request){ .verb = CAIRN_PUT },
              pair->from.text);
}

static void submit_pair(struct script *script, struct pair *pair)
{
    script_create(&script->writer, pair->created.text, NULL, &pair->put);
    script_rename(&script->writer, pair->from.text, pair->to.text, NULL, &pair->rename);
}

static bool is_applied(struct script *script, const struct pair *pair)
{
    return script_version(script, pair->created.text) != 0 &&
           script_version(script, pair->from.text) == 0 &&
           script_version(script, pair->to.text) != 0;
}

/* Starts the nodes. Returns whether both writes end with `status` soon after their partitions
 * answer reads. */
static bool do_both_end(struct script *script, struct pair *pair, int status)
{
    bool is_early = pair->put.is_done || pair->rename.is_done;
    script_start_nodes(script);
    (void)script_version(script, pair->created.text);
    (void)script_version(script, pair->from.text);
    (void)script_version(script, pair->to.text);
    script_run(script, 3 * SECOND_US / 2);
    bool is_prompt = pair->put.is_done && pair->rename.is_done;
    bool is_done = script_await(script, &pair->put, MINUTE_US) &&
                   script_await(script, &pair->rename, MINUTE_US);
    CHECK(is_done);
    script_run(script, 10 * SECOND_US); /* the preferred primaries return */
    return !is_early && is_prompt && pair->put.status == status && pair->rename.status == status;
}

static void test_outage(struct script *script, enum fate fate, uint32_t minutes, int status)
{
    struct pair pair;
    make_pair(script, &pair);
    if (fate == UNSENT) {
        script_stop_nodes(script);
        script_run(script, SECOND_US);
    }
    script_block(script, &script->writer, fate == LOST, fate == APPLIED);
    submit_pair(script, &pair);
    script_run(script, SECOND_US / 5);
    uint64_t version = fate == APPLIED ? script_version(script, pair.created.text) : 0;
    bool has_arisen = fate != APPLIED || is_applied(script, &pair);
    script_stop_nodes(script);
    caller_break_links(&script->writer);
    script_block(script, &script->writer, false, false);
    script_run(script, minutes * MINUTE_US);
    bool has_ended = do_both_end(script, &pair, status);
    uint64_t found = script_version(script, pair.created.text);
    bool is_right = status == 0 ? is_applied(script, &pair) && pair.put.meta.version == found
                                : found == version;
    script_ok(script, has_arisen && has_ended && is_right && (version == 0 || found == version),
              "%s, then %u minutes without nodes: %s", fate_names[fate], minutes,
              status == 0 ? "success, once" : "unknown, and not repeated");
}

/* Refused attempts do not count toward the ten minutes, although a later one is lost. */
static void test_minority(struct script *script)
{
    struct pair pair;
    make_pair(script, &pair);
    script_stop_node(script, 1);
    script_stop_node(script, 2);
    script_run(script, 5 * SECOND_US);
    submit_pair(script, &pair);
    script_run(script, 11 * MINUTE_US);
    script_block(script, &script->writer, true, false);
    script_run(script, SECOND_US);
    script_stop_nodes(script);
    caller_break_links(&script->writer);
    script_block(script, &script->writer, false, false);
    script_ok(script, do_both_end(script, &pair, 0) && is_applied(script, &pair),
              "refused by a minority for 11 minutes, then lost: success");
}

/* The nodes discard the pieces when they return. */
static void test_staged(struct script *script)
{
    struct script_key from = script_new_key(script, 3), to = script_new_key(script, 7);
    struct script_call rename;
    script_do(script, &script->writer, (struct cairn_request){ .verb = CAIRN_PUT }, from.text);
    size_t frame_bytes = caller_swap_frame_bytes(&script->writer, 1);
    script_block(script, &script->writer, false, true);
    script_rename(&script->writer, from.text, to.text, NULL, &rename);
    script_run(script, SECOND_US / 10);
    script_block(script, &script->writer, true, false); /* it hears that they are staged */
    script_run(script, SECOND_US / 10);
    caller_break_links(&script->writer);
    script_block(script, &script->writer, true, true);
    script_run(script, 2 * MINUTE_US);
    bool has_arisen = !rename.is_done && script_version(script, to.text) == 0;
    script_block(script, &script->writer, false, false);
    bool is_done = script_await(script, &rename, 10 * SECOND_US);
    script_ok(script,
              has_arisen && is_done && rename.status == 0 && script_version(script, to.text) != 0,
              "a large transaction whose pieces have expired is staged again");
    CHECK(is_done);
    caller_swap_frame_bytes(&script->writer, frame_bytes);
}

static void test_cancel(struct script *script)
{
    struct script_key key = script_new_key(script, 0);
    struct script_call put;
    script_stop_nodes(script);
    script_run(script, SECOND_US);
    script_create(&script->writer, key.text, NULL, &put);
    script_run(script, MINUTE_US);
    core_cancel(script->writer.core, put.id);
    caller_rouse(&script->writer);
    script_start_nodes(script);
    script_run(script, 20 * SECOND_US);
    script_ok(script, put.status == ERR_CANCELLED && script_version(script, key.text) == 0,
              "a cancelled write is not sent when the nodes return");
}

void endless_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct script *script = script_begin("endless", ok, ctx);
    for (enum fate fate = UNSENT; fate <= APPLIED; fate++) {
        test_outage(script, fate, 2, 0);
        test_outage(script, fate, 9, 0);
        test_outage(script, fate, 180, fate == UNSENT ? 0 : ERR_UNKNOWN_OUTCOME);
    }
    test_minority(script);
    test_staged(script);
    test_cancel(script);
    script_end(script);
}
