/* Tests how the production env connects to a host name whose lookup is slow, or that has several
 * addresses. The test replaces getaddrinfo, and decides when it returns. */
#include "env/env_uv.h"

#include <dlfcn.h>
#include <netdb.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

enum { ATTEMPTS = 5 };

static sem_t started, released;
static atomic_int slow_count;
static char silent_port[NI_MAXSERV];

/* Every name is 127.0.0.1. A lookup of slow.test waits until the test releases it. two.test has
 * silent_port as its first address. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *req,
                struct addrinfo **pai)
{
    __typeof__(getaddrinfo) *real = (__typeof__(getaddrinfo) *)dlsym(RTLD_NEXT, "getaddrinfo");

    if (strcmp(name, "slow.test") == 0) {
        slow_count++;
        sem_post(&started);
        sem_wait(&released);
    }
    if (strcmp(name, "two.test") == 0) {
        int status = real("127.0.0.1", silent_port, req, pai);
        return status ? status : real("127.0.0.1", service, req, &(*pai)->ai_next);
    }
    return real("127.0.0.1", service, req, pai);
}

struct fixture {
    struct env *env;
    struct env_listener *listener;
    int opened_count;
    struct env_timer poll;
    struct env_conn *conn;
};

static void on_open(void *ctx, struct env_conn *conn)
{
    struct fixture *fixture = ctx;

    fixture->opened_count++;
    env_conn_close(fixture->env, conn);
}

static void on_close(void *ctx, struct env_conn *conn, int status)
{
    struct fixture *fixture = ctx;

    env_timer_stop(fixture->env, &fixture->poll);
    env_uv_stop(fixture->env);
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

/* Returns a listener that drops packets, because *filler fills its queue. */
static int listen_silently(int *filler)
{
    struct sockaddr_in address = { .sin_family = AF_INET, .sin_addr = { htonl(INADDR_LOOPBACK) } };
    socklen_t size = sizeof address;
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    *filler = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, size), 0);
    assert_int_equal(listen(fd, 0), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &size), 0);
    assert_int_equal(connect(*filler, (struct sockaddr *)&address, size), 0);
    snprintf(silent_port, sizeof silent_port, "%u", ntohs(address.sin_port));
    return fd;
}

static void give_up_if_silent(struct env_timer *timer)
{
    struct fixture *fixture = container_of(timer, struct fixture, poll);
    const char *colon = strrchr(env_conn_peer(fixture->env, fixture->conn), ':');

    if (colon && strcmp(colon + 1, silent_port) == 0) {
        env_conn_close(fixture->env, fixture->conn);
    } else {
        env_timer_start(fixture->env, timer, 1000);
    }
}

static void a_silent_address_costs_only_one_attempt(void **state)
{
    struct fixture *fixture = *state;
    int filler, silent = listen_silently(&filler);

    fixture->poll.fire = give_up_if_silent;
    for (int i = 0; i < ATTEMPTS; i++) {
        fixture->conn = dial(fixture, "two.test");
        env_timer_start(fixture->env, &fixture->poll, 1000);
        env_uv_run(fixture->env);
        assert_int_equal(fixture->opened_count, i);
    }

    /* Once the second address refuses, the first one is tried again. */
    close(accept(silent, NULL, NULL));
    dial(fixture, "two.test");
    env_listener_close(fixture->env, fixture->listener);
    env_uv_run(fixture->env);
    assert_int_equal(fixture->opened_count, ATTEMPTS);
    close(filler);
    close(silent);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_lookup_outlasts_the_attempts_that_give_up),
        TEST(a_slow_name_does_not_hold_up_another),
        TEST(a_silent_address_costs_only_one_attempt),
    };
    return cmocka_run_group_tests_name("env_lookup", tests, NULL, NULL);
}
