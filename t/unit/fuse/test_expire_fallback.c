/* A name is invalidated if the kernel cannot expire it, and only then. This file replaces the two
 * functions of libfuse. It does not include libfuse's header, whose declarations vary by version. */
#include <errno.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <cmocka.h>

#include "fuse/sys/notifier.h"

int fuse_lowlevel_notify_expire_entry(struct fuse_session *session, uint64_t parent,
                                      const char *name, size_t size);
int fuse_lowlevel_notify_inval_entry(struct fuse_session *session, uint64_t parent,
                                     const char *name, size_t size);

static int expire_status;
static char invalidated[32];

int fuse_lowlevel_notify_expire_entry(struct fuse_session *session, uint64_t parent,
                                      const char *name, size_t size)
{
    return expire_status;
}

int fuse_lowlevel_notify_inval_entry(struct fuse_session *session, uint64_t parent,
                                     const char *name, size_t size)
{
    snprintf(invalidated, sizeof invalidated, "%d/%.*s", (int)parent, (int)size, name);
    return 0;
}

static void set_done(void *is_done, int error)
{
    *(bool *)is_done = true;
}

/* Returns what was invalidated when libfuse answers the request to expire with `status`. */
static const char *invalidated_after(struct notifier *notifier, int status)
{
    struct pollfd readable = { .fd = notifier_fd(notifier), .events = POLLIN };
    bool is_done = false;

    expire_status = status;
    invalidated[0] = '\0';
    notifier_expire_name(notifier, 7, "name", 4, set_done, &is_done);
    assert_int_equal(poll(&readable, 1, 60000), 1);
    notifier_step(notifier);
    assert_true(is_done);
    return invalidated;
}

static void only_enosys_invalidates(void **state)
{
    struct notifier *notifier = notifier_new(NULL, NULL);

    assert_non_null(notifier);
    assert_string_equal(invalidated_after(notifier, 0), "");
    assert_string_equal(invalidated_after(notifier, -ENOENT), "");
    assert_string_equal(invalidated_after(notifier, -ENOSYS), "7/name");
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(only_enosys_invalidates) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
