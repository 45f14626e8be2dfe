/* Tests when a node's read snapshots count as in use. A leaving node waits for their readers
 * (node/membership/join.c), but at most ten seconds for a reader that has gone silent. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/peer.pb-c.h"
#include "request/request_private.h"
#include "request/snapshot/snapshot.h"

enum { GROUP = 1, NODE = 7, HOLDER = 8, SECOND_US = 1000 * 1000 };

static uint64_t now_us;

static uint64_t fake_now_us(struct env *env)
{
    return now_us;
}

static void fake_timer_stop(struct env *env, struct env_timer *timer)
{
}

static const struct env_ops ops = { .now_us = fake_now_us,
                                    .wall_us = fake_now_us,
                                    .timer_stop = fake_timer_stop };

struct fixture {
    struct env env;
    struct logger logger;
    struct groups groups;
    struct peer_links links;
    struct counters counters;
    struct latencies latencies;
    struct hlc hlc;
    struct requests requests;
    struct request_origin origin;
    int status;
};

static void on_answer(struct request_origin *origin, const struct frame *frame,
                      const struct conn_piece *pieces, size_t count)
{
    container_of(origin, struct fixture, origin)->status = frame->status;
}

static size_t on_room(struct request_origin *origin)
{
    return LIMIT_FRAME_BYTES;
}

static void on_abandon(struct request_origin *origin)
{
    fail();
}

static void say(struct fixture *fixture, uint32_t step, uint64_t id)
{
    uint32_t groups[] = { GROUP };
    uint8_t nodes[8], packed[128];
    put_u64(nodes, HOLDER);
    Cairn__V1__PinRequest message = CAIRN__V1__PIN_REQUEST__INIT;
    message.step = step;
    message.id = id;
    if (step == CAIRN__V1__PIN_REQUEST__STEP__KEEP) {
        message.readers = 1;
        message.groups = groups;
        message.n_groups = 1;
        message.nodes = (ProtobufCBinaryData){ sizeof nodes, nodes };
    }
    assert_true(message_size(&message.base) <= sizeof packed);
    message_pack(&message.base, packed);
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_PIN,
                           .request_id = 1,
                           .deadline_ms = 1000,
                           .message = span_of(packed, message_size(&message.base)) };
    fixture->status = -1;
    request_start(&fixture->requests, &fixture->origin, &frame);
    assert_int_equal(fixture->status, 0);
}

static bool is_read(const struct fixture *fixture, bool lately)
{
    return snapshots_are_read(fixture->requests.snapshots, lately, now_us);
}

static void silence_ends_it(void **state)
{
    struct fixture fixture = { .env.ops = &ops, .groups.count = GROUP + 1 };
    uint64_t first = 5ull << (SNAPSHOT_NODE_BITS + SNAPSHOT_READER_BITS) | NODE;
    (void)state;
    now_us = 100 * SECOND_US;
    struct request_host host = { .env = &fixture.env,
                                 .logger = &fixture.logger,
                                 .groups = &fixture.groups,
                                 .links = &fixture.links,
                                 .counters = &fixture.counters,
                                 .latencies = &fixture.latencies,
                                 .hlc = &fixture.hlc,
                                 .node_id = NODE };
    requests_init(&fixture.requests, &host);
    requests_admit(&fixture.requests, 0, NULL);
    request_origin_init(&fixture.origin, on_answer, on_room, on_abandon);
    fixture.origin.is_node = true;
    assert_false(is_read(&fixture, true)); /* no snapshot was taken yet */

    say(&fixture, CAIRN__V1__PIN_REQUEST__STEP__KEEP, first);
    assert_true(is_read(&fixture, false));
    now_us += 6 * SECOND_US;
    struct request asker = { .host = &fixture.requests.host, .started_us = now_us };
    assert_int_equal(snapshot_holder(&asker, first, GROUP), HOLDER);
    now_us += 6 * SECOND_US;
    assert_true(is_read(&fixture, false));
    now_us += 5 * SECOND_US;
    assert_false(is_read(&fixture, true));

    say(&fixture, CAIRN__V1__PIN_REQUEST__STEP__KEEP, 2 * first);
    say(&fixture, CAIRN__V1__PIN_REQUEST__STEP__DROP, 2 * first);
    assert_false(is_read(&fixture, false)); /* it was released */
    assert_true(is_read(&fixture, true));
    requests_fini(&fixture.requests);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(silence_ends_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
