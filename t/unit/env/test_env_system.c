/* Tests the production env by observing its system calls: which directories it syncs, how often it
 * tries direct writes on a device that refuses them, where it listens, and that it reserves
 * descriptors for files. */
#include "env/env_uv.h"

#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/mem.h"

static char synced[2000]; /* paths, one per line */
static bool refuses_direct;
static int direct_count;

/* Overrides libc's fsync, to record the path. */
int fsync(int fd)
{
    char link[40], path[200] = "";

    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    assert_true(readlink(link, path, sizeof path - 1) > 0);
    strcat(synced, path);
    strcat(synced, "\n");
    return (int)syscall(SYS_fsync, fd);
}

ssize_t pwrite(int fd, const void *data, size_t size, off_t offset)
{
    if (fcntl(fd, F_GETFL) & O_DIRECT) {
        direct_count++;
        if (refuses_direct) {
            errno = EINVAL;
            return -1;
        }
    }
    return syscall(SYS_pwrite64, fd, data, size, offset);
}

struct fixture {
    struct env *env;
    char dir[64];
};

static int setup(void **state)
{
    struct fixture *fixture = MEM_NEW(struct fixture);
    struct err err;

    assert_int_equal(env_uv_new(&fixture->env, &err), 0);
    strcpy(fixture->dir, "/tmp/test_env_system.XXXXXX");
    assert_non_null(mkdtemp(fixture->dir));
    synced[0] = '\0';
    refuses_direct = false;
    direct_count = 0;
    *state = fixture;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *fixture = *state;
    char command[128];

    env_uv_free(fixture->env);
    snprintf(command, sizeof command, "rm -rf %s", fixture->dir);
    assert_int_equal(system(command), 0);
    mem_free(fixture);
    return 0;
}

/* A new directory survives a power cut only if its parent was synced. */
static void who_holds_a_new_folder_is_synced(void **state)
{
    struct fixture *fixture = *state;
    struct err err;
    char path[200], expected[400];

    snprintf(path, sizeof path, "%s/a//b/", fixture->dir);
    assert_int_equal(env_dir_make(fixture->env, path, &err), 0);
    snprintf(expected, sizeof expected, "%s\n%s/a\n", fixture->dir, fixture->dir);
    assert_string_equal(synced, expected);
    assert_int_equal(env_dir_make(fixture->env, path, &err), 0);
    assert_string_equal(synced, expected); /* no further sync */

    assert_int_equal(chdir(fixture->dir), 0);
    synced[0] = '\0';
    assert_int_equal(env_dir_make(fixture->env, "c", &err), 0);
    snprintf(expected, sizeof expected, "%s\n", fixture->dir);
    assert_string_equal(synced, expected);
    assert_int_equal(chdir("/"), 0);
}

static void a_refused_direct_write_is_not_tried_again(void **state)
{
    struct fixture *fixture = *state;
    struct env_file *file;
    struct err err;
    char path[200];
    uint8_t *memory = mem_zalloc(2 * ENV_FILE_DIRECT_ALIGN), *aligned = env_direct_align(memory);

    snprintf(path, sizeof path, "%s/file", fixture->dir);
    int status = env_file_open(fixture->env, path,
                               ENV_FILE_WRITE | ENV_FILE_CREATE | ENV_FILE_DIRECT, &file, &err);
    assert_int_equal(status, 0);
    refuses_direct = true;
    for (unsigned i = 0; i < 3; i++) {
        aligned[0] = (uint8_t)i;
        assert_int_equal(
            env_file_write(fixture->env, file, i * 4096, aligned, ENV_FILE_DIRECT_ALIGN, &err), 0);
    }
    for (unsigned i = 0; i < 3; i++) {
        uint8_t byte;
        size_t got;
        assert_int_equal(env_file_read(fixture->env, file, i * 4096, &byte, 1, &got, &err), 0);
        assert_int_equal(byte, i);
    }
    env_file_close(fixture->env, file);
    mem_free(memory);
    assert_in_range(direct_count, 0, 1); /* 0: a file system without direct writes */
}

struct visit {
    struct env *env;
    int opened, closed, accepted;
};

static void visit_open(void *ctx, struct env_conn *conn)
{
    ((struct visit *)ctx)->opened++;
}

static void visit_data(void *ctx, struct env_conn *conn, struct span data)
{
}

static void visit_close(void *ctx, struct env_conn *conn, int status)
{
    struct visit *visit = ctx;

    visit->closed++;
    env_uv_stop(visit->env);
}

static const struct env_conn_events visit_events = { visit_open, visit_data, NULL, visit_close };

static void visit_accept(void *ctx, struct env_conn *conn)
{
    ((struct visit *)ctx)->accepted++; /* not attached: the env closes it */
}

/* A client can connect to the name over IPv4 and IPv6, if the machine has both. */
static void a_name_is_listened_on_at_all_addresses(void **state)
{
    static const char *const hosts[] = { "127.0.0.1", "[::1]", "localhost" };
    struct fixture *fixture = *state;
    struct visit visit = { .env = fixture->env };
    struct env_listener *listener, *probe;
    struct env_conn *conn;
    struct err err;
    char address[80];

    bool has_v6 = env_listen(fixture->env, "[::1]:0", visit_accept, &visit, &probe, &err) == 0;
    if (has_v6) {
        env_listener_close(fixture->env, probe);
    }
    int status = env_listen(fixture->env, "localhost:0", visit_accept, &visit, &listener, &err);
    assert_int_equal(status, 0);
    int expected = 0;
    for (size_t i = 0; i < 3; i++) {
        /* /etc/hosts decides whether localhost is also ::1. */
        bool must_open = i != 1 || (has_v6 && env_uv_listener_address(listener)[0] == '[');
        snprintf(address, sizeof address, "%s%s", hosts[i],
                 strrchr(env_uv_listener_address(listener), ':'));
        if (must_open) {
            status = env_connect(fixture->env, address, &visit_events, &visit, &conn, &err);
            assert_int_equal(status, 0);
            env_uv_run(fixture->env);
            assert_int_equal(visit.accepted, ++expected);
        }
    }
    env_listener_close(fixture->env, listener);
}

/* Many clients cannot use up the descriptors that the node needs for its own files. */
static void descriptors_are_kept_for_files(void **state)
{
    enum { FEW = 64, CROWD = 80 };
    struct fixture *fixture = *state;
    struct visit visit = { .env = fixture->env };
    struct env_listener *listener;
    struct env_conn *conn;
    struct env_descriptors descriptors;
    struct err err;
    struct rlimit limit, few;
    int taken[CROWD], count = 0;

    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    few = (struct rlimit){ FEW, limit.rlim_max };
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &few), 0);
    assert_int_equal(env_listen(fixture->env, "127.0.0.1:0", visit_accept, &visit, &listener, &err),
                     0);
    while (count < CROWD && (taken[count] = dup(0)) >= 0 && taken[count] < FEW - 10) {
        count++;
    }
    assert_true(taken[count] ==
                FEW - 10); /* the client's and then the server's socket come next */
    int status = env_connect(fixture->env, env_uv_listener_address(listener), &visit_events, &visit,
                             &conn, &err);
    assert_int_equal(status, 0);
    env_uv_run(fixture->env);
    assert_int_equal(visit.accepted, 0);
    assert_int_equal(visit.closed, 1);
    env_descriptors(fixture->env, &descriptors);
    assert_int_equal(descriptors.refused, 1);
    assert_int_equal(env_uv_refused(fixture->env), 1);
    assert_int_equal(descriptors.max, FEW);
    assert_in_range(descriptors.used, FEW - 12, FEW);
    for (int i = 0; i <= count; i++) {
        close(taken[i]);
    }
    status = env_connect(fixture->env, env_uv_listener_address(listener), &visit_events, &visit,
                         &conn, &err);
    assert_int_equal(status, 0);
    env_uv_run(fixture->env);
    assert_int_equal(visit.accepted, 1);
    env_listener_close(fixture->env, listener);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(who_holds_a_new_folder_is_synced),
        TEST(a_refused_direct_write_is_not_tried_again),
        TEST(a_name_is_listened_on_at_all_addresses),
        TEST(descriptors_are_kept_for_files),
    };
    return cmocka_run_group_tests_name("env_system", tests, NULL, NULL);
}
