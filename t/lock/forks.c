/* Usage: forks ENDPOINTS. Checks a handle that is used on both sides of a fork, and prints TAP.
 * t/lock/175_fork.t runs it. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "client/cairn.h"

enum { WRITES = 200 };

static struct cairn *cairn;

static void ok(bool is_right, const char *name)
{
    printf("%s - %s\n", is_right ? "ok" : "not ok", name);
    fflush(stdout);
}

/* The child ends here, and the parent waits for that. */
static void join(pid_t child)
{
    int status;
    if (child == 0) {
        _exit(0);
    }
    CHECK(child > 0 && waitpid(child, &status, 0) == child && status == 0);
}

static int try_lock(const char *name, struct cairn_lock **out)
{
    struct cairn_lock_options options = {
        .key = name, .key_size = strlen(name), .is_try = true, .ttl_ms = 600 * 1000
    };
    return cairn_lock(cairn, &options, out);
}

static struct cairn_request creation_of(const char *key)
{
    return (struct cairn_request){ .verb = CAIRN_PUT,
                                   .key = key,
                                   .key_size = strlen(key),
                                   .value = "x",
                                   .value_size = 1,
                                   .condition = CAIRN_IF_ABSENT };
}

static void create(const char *key)
{
    struct cairn_request request = creation_of(key);
    struct cairn_result result;
    CHECK(cairn_call(cairn, &request, &result) == 0);
    cairn_result_free(&result);
}

static size_t size_of(const char *key)
{
    struct cairn_request request = { .verb = CAIRN_GET, .key = key, .key_size = strlen(key) };
    struct cairn_result result;
    size_t size = cairn_call(cairn, &request, &result) == 0 ? result.value_size : 0;
    cairn_result_free(&result);
    return size;
}

static void check_new_lock(void)
{
    struct cairn_lock *lock;
    pid_t child = fork();
    if (child == 0) {
        ok(try_lock("new", &lock) == 0, "a child acquires a lock");
    }
    join(child);
    ok(try_lock("new", &lock) == CAIRN_EXISTS, "its parent does not get it too");
}

static void check_held_lock(void)
{
    struct cairn_lock *held, *again;
    CHECK(try_lock("held", &held) == 0);
    pid_t child = fork();
    if (child == 0) {
        ok(cairn_lock_left_ms(held) == 0, "a child does not hold its parent's lock");
        (void)cairn_unlock(held);
        ok(try_lock("held", &again) == CAIRN_EXISTS, "and can neither release nor acquire it");
        cairn_close(cairn);
    }
    join(child);
    ok(cairn_lock_left_ms(held) > 0 && size_of("held") > 0, "the parent keeps it");
    ok(cairn_unlock(held) == 0 && size_of("held") == 0, "until it releases it");
}

static void check_writes(void)
{
    pid_t child = fork(), second = fork();
    char key[32];
    size_t found = 0;
    for (int i = (child == 0) + 2 * (second == 0); i < WRITES; i += 4) {
        snprintf(key, sizeof key, "key%d", i);
        create(key);
    }
    join(second);
    join(child);
    for (int i = 0; i < WRITES; i++) {
        snprintf(key, sizeof key, "key%d", i);
        found += size_of(key);
    }
    ok(found == WRITES, "the writes of four processes are all applied");
}

static void drop_entry(void *arg, struct cairn_kept *kept)
{
}

static bool is_dropped(void *arg, uint64_t ticket)
{
    return true;
}

static void cache_absence(struct cairn_keep *keep)
{
    while (cairn_keep_acquire(keep, "d/", 2, CAIRN_KEEP_DIRECTORY, NULL, NULL) != CAIRN_KEEP_HELD ||
           !cairn_keep_complete(keep, "d/", 2, cairn_keep_turn(keep)) ||
           !cairn_keep_is_absent(keep, "d/a", 3)) {
        cairn_run(cairn, 10000);
    }
}

static void check_cache(void)
{
    struct cairn_keep_events events = { drop_entry, is_dropped };
    struct cairn_keep *keep;
    CHECK(cairn_keep_open(cairn, &events, NULL, &keep) == 0);
    cache_absence(keep);
    pid_t child = fork();
    if (child == 0) {
        ok(!cairn_keep_is_absent(keep, "d/a", 3), "a child does not rely on its parent's lease");
        cache_absence(keep); /* it gets its own */
    }
    join(child);
    cairn_keep_close(keep);
}

static void created(void *status, struct cairn_result *result)
{
    *(int *)status = result->status;
}

static void check_daemon(void)
{
    struct cairn_request request = creation_of("daemon");
    struct cairn_lock *lock;
    int fd = cairn_fd(cairn), status = 1;
    CHECK(cairn_submit(cairn, &request, created, &status, NULL) == 0);
    cairn_step(cairn);
    if (fork() != 0) {
        _exit(0);
    }
    while (status == 1) {
        cairn_run(cairn, 100000);
    }
    ok(status == 0 && size_of("daemon") == 1, "a daemon finishes its parent's write, once");
    ok(cairn_fd(cairn) == fd, "with the same descriptor");
    ok(try_lock("own", &lock) == 0 && cairn_unlock(lock) == 0, "and takes locks");
}

int main(int argc, char **argv)
{
    CHECK(argc == 2);
    struct cairn_options options = { .endpoints = argv[1], .timeout_ms = 30 * 1000 };
    CHECK(cairn_open(&options, &cairn, NULL) == 0);
    create("connected");
    check_new_lock();
    check_held_lock();
    check_writes();
    check_cache();
    check_daemon();
    cairn_close(cairn);
    return 0;
}
