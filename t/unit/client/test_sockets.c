/* Tests the client's sockets against listeners on loopback. This program replaces getaddrinfo and
 * syscall, to simulate host names with several addresses, a slow name server, and kernels
 * without epoll_pwait2. */
#include "client/cairn.h"

#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "../timing.h"
#include "client/trouble.h"

enum { PATIENCE_MS = 60 * 1000 }; /* only a hang takes this long */

/* --- Replacements for libc functions */

static struct {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    const char *addresses[4]; /* the answer for every name; empty: unknown host */
    bool is_slow;             /* queries block while this is set */
    int asked, signals_open;
} names = { .lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER };

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **out)
{
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
    *(void **)&real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (hints->ai_flags & AI_NUMERICHOST) {
        return real(name, service, hints, out);
    }
    sigset_t blocked;
    pthread_sigmask(SIG_SETMASK, NULL, &blocked);
    pthread_mutex_lock(&names.lock);
    names.asked++;
    names.signals_open += !sigismember(&blocked, SIGTERM) || !sigismember(&blocked, SIGCHLD);
    while (names.is_slow) {
        pthread_cond_wait(&names.changed, &names.lock);
    }
    struct addrinfo numeric = *hints, **end = out;
    numeric.ai_flags = AI_NUMERICHOST;
    *out = NULL;
    for (int i = 0; i < 4 && names.addresses[i]; i++) {
        assert_int_equal(real(names.addresses[i], NULL, &numeric, end), 0);
        end = &(*end)->ai_next;
    }
    pthread_mutex_unlock(&names.lock);
    return *out ? 0 : EAI_NONAME;
}

static void set_names(bool is_slow, const char *first, const char *second)
{
    pthread_mutex_lock(&names.lock);
    names.is_slow = is_slow;
    names.addresses[0] = first;
    names.addresses[1] = second;
    pthread_cond_broadcast(&names.changed);
    pthread_mutex_unlock(&names.lock);
}

static int fine_waits, fine_wait_errno;

/* The client makes only one call this way. */
long syscall(long sysno, ...)
{
    assert_int_equal(sysno, SYS_epoll_pwait2);
    va_list arguments;
    va_start(arguments, sysno);
    int fd = va_arg(arguments, int);
    struct epoll_event *events = va_arg(arguments, struct epoll_event *);
    int count = va_arg(arguments, int);
    const struct timespec *timeout = va_arg(arguments, const struct timespec *);
    const sigset_t *mask = va_arg(arguments, const sigset_t *);
    va_end(arguments);
    fine_waits++;
    if (fine_wait_errno) {
        errno = fine_wait_errno;
        return -1;
    }
    struct pollfd one = { fd, POLLIN, 0 };
    ppoll(&one, 1, timeout, mask);
    return epoll_wait(fd, events, count, 0);
}

/* --- Listeners */

/* Returns a socket bound to *port, or to a free port if that is 0. It listens unless `backlog` is
 * negative. */
static int bind_to(const char *address, int *port, int backlog)
{
    struct sockaddr_in four = { .sin_family = AF_INET, .sin_port = htons((uint16_t)*port) };
    socklen_t size = sizeof four;
    assert_int_equal(inet_pton(AF_INET, address, &four.sin_addr), 1);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&four, size), 0);
    assert_true(backlog < 0 || listen(fd, backlog) == 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&four, &size), 0);
    *port = ntohs(four.sin_port);
    return fd;
}

static struct cairn *open_client(const char *host, int port, uint32_t timeout_ms)
{
    char endpoint[64], why[256];
    snprintf(endpoint, sizeof endpoint, "%s:%d", host, port);
    struct cairn_options options = { .endpoints = endpoint, .timeout_ms = timeout_ms };
    struct cairn *cairn;
    assert_int_equal(cairn_open(&options, &cairn, why), 0);
    return cairn;
}

static uint64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static void done(void *arg, struct cairn_result *result)
{
    *(int *)arg = result->status;
}

static const struct cairn_request get = { .verb = CAIRN_GET, .key = "a", .key_size = 1 };
static const struct cairn_request patient_get = {
    .verb = CAIRN_GET, .key = "a", .key_size = 1, .timeout_ms = PATIENCE_MS
};

/* Runs the client until it connects to the listener. Returns false after PATIENCE_MS. */
static bool is_reached(struct cairn *cairn, int listener)
{
    struct pollfd one = { listener, POLLIN, 0 };
    uint64_t end = now_ms() + PATIENCE_MS;
    while (now_ms() < end) {
        cairn_run(cairn, 5000);
        if (poll(&one, 1, 0) == 1) {
            close(accept(listener, NULL, NULL));
            return true;
        }
    }
    return false;
}

/* --- Tests */

static void the_addresses_of_a_name_are_tried_in_turn(void **state)
{
    int port = 0, status = 1;
    int listener = bind_to("127.0.0.1", &port, 8);
    int deaf = bind_to("127.0.0.2", &port, -1);
    set_names(false, "127.0.0.2", "127.0.0.1");
    struct cairn *cairn = open_client("two.test", port, PATIENCE_MS);
    assert_int_equal(cairn_submit(cairn, &get, done, &status, NULL), 0);
    assert_true(is_reached(cairn, listener));
    cairn_close(cairn);
    assert_int_equal(status, CAIRN_CANCELLED);
    close(deaf);
    close(listener);
}

static void an_address_that_says_nothing_makes_room_for_the_next(void **state)
{
    int port = 0, status = 1, fillers[3];
    int listener = bind_to("127.0.0.1", &port, 8);
    int full = bind_to("127.0.0.2", &port, 0);
    struct sockaddr_in to = { .sin_family = AF_INET, .sin_port = htons((uint16_t)port) };
    inet_pton(AF_INET, "127.0.0.2", &to.sin_addr);
    for (int i = 0; i < 3; i++) { /* fill the backlog, so that further connects hang */
        fillers[i] = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
        (void)!connect(fillers[i], (struct sockaddr *)&to, sizeof to);
    }
    set_names(false, "127.0.0.2", "127.0.0.1");
    struct cairn *cairn = open_client("two.test", port, PATIENCE_MS);
    uint64_t begin = now_ms();
    assert_int_equal(cairn_submit(cairn, &get, done, &status, NULL), 0);
    assert_true(is_reached(cairn, listener));
    assert_true(now_ms() - begin >= 100);
    assert_timing(now_ms() - begin <= 950); /* within the first attempt */
    cairn_close(cairn);
    for (int i = 0; i < 3; i++) {
        close(fillers[i]);
    }
    close(full);
    close(listener);
}

static void a_slow_name_server_outlasts_no_timeout(void **state)
{
    int port = 0, status = 1;
    int listener = bind_to("127.0.0.1", &port, 8);
    set_names(true, "127.0.0.1", NULL);
    int asked = names.asked;
    struct cairn *cairn = open_client("slow.test", port, 300);
    struct cairn_result result;
    uint64_t begin = now_ms();
    assert_int_equal(cairn_call(cairn, &get, &result), CAIRN_CONNECT);
    assert_true(now_ms() - begin >= 200);
    assert_timing(now_ms() - begin <= 900);
    assert_non_null(strstr(cairn_last_error(cairn), "slow.test"));
    assert_non_null(strstr(cairn_last_error(cairn), "looked up"));
    begin = now_ms();
    assert_int_equal(cairn_submit(cairn, &patient_get, done, &status, NULL), 0);
    cairn_step(cairn);
    assert_timing(now_ms() - begin < 200); /* no call blocks */
    set_names(false, "127.0.0.1", NULL);
    assert_true(is_reached(cairn, listener));
    assert_int_equal(names.asked, asked + 1); /* all shared one query */
    assert_int_equal(names.signals_open, 0);
    cairn_close(cairn);
    close(listener);
}

static void closing_waits_for_no_name_server(void **state)
{
    int port = 0, status = 1;
    int bound = bind_to("127.0.0.1", &port, -1);
    set_names(true, "127.0.0.1", NULL);
    struct cairn *cairn = open_client("slow.test", port, PATIENCE_MS);
    assert_int_equal(cairn_submit(cairn, &get, done, &status, NULL), 0);
    cairn_run(cairn, 1000);
    uint64_t begin = now_ms();
    cairn_close(cairn);
    assert_timing(now_ms() - begin < 200);
    set_names(false, "127.0.0.1", NULL); /* the answer arrives after the handle is closed */
    close(bound);
}

static void an_unknown_name_is_called_that(void **state)
{
    set_names(false, NULL, NULL);
    struct cairn *cairn = open_client("typo.test", 7400, 200);
    struct cairn_result result;
    int status = 1;
    /* The thread that looks the name up may need longer than the timeout. */
    assert_int_equal(cairn_submit(cairn, &patient_get, done, &status, NULL), 0);
    while (status == 1 && !strstr(client_trouble(cairn), "no such host")) {
        cairn_run(cairn, 5000);
    }
    assert_int_equal(cairn_call(cairn, &get, &result), CAIRN_CONNECT);
    assert_non_null(strstr(cairn_last_error(cairn), "typo.test:7400: no such host"));
    cairn_close(cairn);
}

static void without_the_finer_wait_nothing_spins(void **state)
{
    static const int errors[] = { ENOSYS, EPERM };
    for (int i = 0; i < 2; i++) {
        int port = 0, status = 1, turns = 0;
        int listener = bind_to("127.0.0.1", &port, 8); /* never responds */
        struct cairn *cairn = open_client("127.0.0.1", port, PATIENCE_MS);
        fine_wait_errno = errors[i];
        fine_waits = 0;
        assert_int_equal(cairn_submit(cairn, &get, done, &status, NULL), 0);
        uint64_t end = now_ms() + 200;
        do {
            cairn_run(cairn, 10500);
            turns++;
        } while (now_ms() < end);
        assert_int_equal(fine_waits, 1);
        assert_in_range(turns, 1, 60);
        assert_timing(turns >= 2);
        fine_wait_errno = 0;
        cairn_close(cairn);
        close(listener);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_addresses_of_a_name_are_tried_in_turn),
        cmocka_unit_test(an_address_that_says_nothing_makes_room_for_the_next),
        cmocka_unit_test(a_slow_name_server_outlasts_no_timeout),
        cmocka_unit_test(closing_waits_for_no_name_server),
        cmocka_unit_test(an_unknown_name_is_called_that),
        cmocka_unit_test(without_the_finer_wait_nothing_spins),
    };
    return cmocka_run_group_tests_name("sockets", tests, NULL, NULL);
}
