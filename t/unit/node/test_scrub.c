/* Shows that the scrub of a replica is completed however long it takes. The store is real, and the
 * replica is a fake with the functions that scrub.c calls. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/node_private.h"

#include "../store/store_fixture.h"

struct replica {
    struct store_replica *store;
};

uint32_t replica_group(const struct replica *replica)
{
    return 1;
}

bool salvage_awaits_drops(struct node *node)
{
    return false;
}

struct store_replica *replica_store(struct replica *replica)
{
    return replica->store;
}

void replica_mark(struct replica *replica)
{
}

/* The replica takes several steps to read, and each step takes 20 minutes. */
static void a_slow_scrub_is_completed(void **state)
{
    static const uint64_t step_us = 20ULL * 60 * 1000 * 1000;
    static char text[100000];
    struct fixture fixture;
    char key[16];
    fixture_init(&fixture);
    fixture_open(&fixture);
    memset(text, 'x', sizeof text - 1);
    for (int i = 0; i < 600; i++) { /* a single partition reads 16 MiB in a step */
        snprintf(key, sizeof key, "key-%d", i);
        fixture_put(&fixture, key, text);
    }
    fixture_flush(&fixture);

    struct replica replica = { fixture.replica }, *replicas[] = { NULL, &replica };
    struct node *node = MEM_NEW(struct node);
    node->env = &fixture.env.env;
    node->logger = &fixture.logger;
    node->store = fixture.store;
    node->groups.replicas = replicas;
    node->groups.count = 2;
    node->config.scrub_interval_ms = 24ULL * 3600 * 1000;
    struct scrub *scrub = scrub_new(node);
    int steps = 0;
    for (; steps < 20 && node->counters.scrubs == 0; steps++) {
        scrub_tick(scrub);
        fake_env_settle(&fixture.env);
        fake_env_pass(&fixture.env, step_us);
    }
    assert_int_equal(node->counters.scrubs, 1);
    assert_true(steps > 3);
    scrub_free(scrub);
    mem_free(node);
    fixture_fini(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(a_slow_scrub_is_completed) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
