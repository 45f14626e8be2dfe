/* Tests how the production env connects to a host name whose lookup is slow. The test replaces
 * getaddrinfo, and decides when it returns. */
#include "env/env_uv.h"

#include <dlfcn.h>
#include <netdb.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { ATTEMPTS = 5 };

static sem_t started, released;
static atomic_int slow_count;

/* Every name is 127.0.0.1. A lookup of slow.test waits until the test releases it. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *req,
                struct addrinfo **pai)
{
    __typeof__(getaddrinfo) *real = (__typeof__(getaddrinfo) *)dlsym(RTLD_NEXT, "getaddrinfo");

    if (strcmp(name, "slow.test") == 0) {
        slow_count++;
        sem_post(&started);
        sem_wait(&released);
    }
    return real("127.0.0.1", service, req, pai);
}

struct fixture {
    struct env *env;
    struct env_listener *listener;
    int opened_count;
};

static void on_open(void *ctx, struct env_conn *conn)
{
    struct fixture *fixture = ctx;

    fixture->opened_count++;
    env_conn_close(fixture->env, conn);
}

static void on_close(void *ctx, struct env_conn *conn, int status)
{
    env_uv_stop(((struct fixture *)ctx)->env);
}

static void on_accept(void *ctx, struct env_conn *conn)
{
    /* not attached: the env closes it */
}

static int setup(void **state)
{
    static struct fixture fixture;

    fixture = (struct fixture){ 0 };
    slow_count = 0;
    *state = &fixture;
    return sem_init(&started, 0, 0) || sem_init(&released, 0, 0) ||
           env_uv_new(&fixture.env, NULL) ||
           env_listen(fixture.env, "127.0.0.1:0", on_accept, NULL, &fixture.listener, NULL);
}

static void release_all(void)
{
    for (int i = 0; i < 2 * ATTEMPTS; i++) {
        sem_post(&released);
    }
}

static int teardown(void **state)
{
    struct fixture *fixture = *state;

    release_all();
    env_uv_free(fixture->env);
    return sem_destroy(&started) || sem_destroy(&released);
}

static struct env_conn *dial(struct fixture *fixture, const char *host)
{
    static const struct env_conn_events events = { on_open, NULL, NULL, on_close };
    struct env_conn *conn;
    char address[80];

    snprintf(address, sizeof address, "%s%s", host,
             strrchr(env_uv_listener_address(fixture->listener), ':'));
    assert_int_equal(env_connect(fixture->env, address, &events, fixture, &conn, NULL), 0);
    return conn;
}

/* As a node does when a peer has not greeted it in time. */
static void dial_and_give_up(struct fixture *fixture)
{
    for (int i = 0; i < ATTEMPTS; i++) {
        struct env_conn *conn = dial(fixture, "slow.test");
        if (i == 0) {
            sem_wait(&started);
        }
        env_conn_close(fixture->env, conn);
        env_uv_run(fixture->env);
    }
}

static void a_lookup_outlasts_the_attempts_that_give_up(void **state)
{
    struct fixture *fixture = *state;

    dial_and_give_up(fixture);
    dial(fixture, "slow.test");
    release_all();
    env_uv_run(fixture->env);
    assert_int_equal(fixture->opened_count, 1);
    assert_int_equal(slow_count, 1);

    /* The result is not cached, because the host may move. */
    dial(fixture, "slow.test");
    env_uv_run(fixture->env);
    assert_int_equal(fixture->opened_count, 2);
    assert_int_equal(slow_count, 2);
}

/* libuv runs two lookups at a time. The slow one is still running when the env is freed. */
static void a_slow_name_does_not_hold_up_another(void **state)
{
    struct fixture *fixture = *state;

    dial_and_give_up(fixture);
    assert_int_equal(slow_count, 1);
    dial(fixture, "fast.test");
    env_uv_run(fixture->env);
    assert_int_equal(fixture->opened_count, 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_lookup_outlasts_the_attempts_that_give_up),
        TEST(a_slow_name_does_not_hold_up_another),
    };
    return cmocka_run_group_tests_name("env_lookup", tests, NULL, NULL);
}
