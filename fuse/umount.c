/* umount.fuse.cairn: waits for a mount's pending changes, and then unmounts it.
 *
 * The kernel does not tell a FUSE daemon of an unmount until it is over, but umount(8) runs a program
 * of this name instead of unmounting. The program asks the daemon (ops/unmount_query.h), and leaves
 * the unmount itself, with its permission checks, to `umount -i` or fusermount3.
 *
 * A child asks, because a daemon that is stopped would block the caller without limit. All waits
 * together stay well below the 90 seconds that systemd allows.
 *
 * This is not a link to cairn-fuse: after a downgrade, the link would remain, and mount. */
#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <inttypes.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "fuse/ops/unmount_query.h"
#include "host/mountinfo.h"

enum {
    POLL_MS = 10,
    ANSWER_S = 10,          /* for one query */
    STALLED_MS = 10 * 1000, /* without progress */
    NO_ROOM_MS = 3 * 1000,  /* longer than the rescuer's pause between attempts */
    /* These count from the start. */
    TIDY_MS = 1000,
    STORE_MS = 30 * 1000,
    SAVE_MS = 55 * 1000,
    CHILD_MS = 60 * 1000,
};

enum { EXIT_FAILED = 1, EXIT_NOT_UNMOUNTED = 32 };

struct options {
    char *target;
    char *namespace; /* a path; or NULL */
    char flags[16];  /* for umount(8) */
    bool uses_fusermount;
};

static uint64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* --- The mount table */

/* An unmount propagates to the same name in the peers of the parent mount. */
static bool may_go_along(const struct mountinfo_entry *own, const struct mountinfo_entry *other)
{
    return other->parent_id != own->parent_id && strcmp(other->root, own->root) == 0 &&
           strcmp(basename(other->mountpoint), basename(own->mountpoint)) == 0;
}

/* False if the target is no FUSE mount, or if a bind mount will keep its daemon running. */
static bool may_end_daemon(const char *target)
{
    struct statx found;
    if (statx(AT_FDCWD, target, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, 0, &found) != 0 ||
        (found.stx_attributes_mask & ~found.stx_attributes & STATX_ATTR_MOUNT_ROOT)) {
        return false;
    }
    struct mountinfo table;
    const struct mountinfo_entry *own = NULL;
    mountinfo_init(&table);
    for (size_t i = 0; i < table.count; i++) {
        own = table.entries[i].id == found.stx_mnt_id ? &table.entries[i] : own;
    }
    bool may_end = own == NULL || strncmp(own->type, "fuse", strlen("fuse")) == 0;
    for (size_t i = 0; own != NULL && may_end && i < table.count; i++) {
        const struct mountinfo_entry *other = &table.entries[i];
        may_end = other->id == own->id || other->device != own->device || may_go_along(own, other);
    }
    mountinfo_fini(&table);
    return may_end;
}

/* --- The child. Functions that return false have got no answer. */

struct settling {
    const char *target;
    uint64_t began_ms;
    struct unmount_status status;
};

static bool ask(struct settling *self, const char *query, uint64_t serial)
{
    struct unmount_status *status = &self->status;
    char name[64];
    snprintf(name, sizeof name, "%s%" PRIu64, query, serial);
    alarm(ANSWER_S);
    ssize_t size = getxattr(self->target, name, status, sizeof *status);
    /* The daemon may be another user's, and the text goes to root's terminal. */
    status->rescue_directory[sizeof status->rescue_directory - 1] = 0;
    for (char *at = status->rescue_directory; *at != 0; at++) {
        *at = (char)((unsigned char)*at < ' ' ? '?' : *at);
    }
    return size == sizeof *status;
}

static bool ask_again(struct settling *self)
{
    poll(NULL, 0, POLL_MS);
    return ask(self, UNMOUNT_STORE_XATTR, self->status.serial);
}

static bool await_stores(struct settling *self)
{
    const struct unmount_status *status = &self->status;
    uint64_t progress_ms = now_ms();
    for (;;) {
        uint64_t pending = status->pending;
        uint64_t limit_ms = pending > 0                          ? STORE_MS
                            : status->flags & UNMOUNT_IS_TIDYING ? TIDY_MS
                                                                 : 0;
        if (now_ms() >= self->began_ms + limit_ms || now_ms() >= progress_ms + STALLED_MS) {
            return true;
        }
        if (!ask_again(self)) {
            return false;
        }
        if (status->pending < pending || (status->flags & UNMOUNT_IS_SENDING)) {
            progress_ms = now_ms();
        }
    }
}

static bool is_saved(const struct unmount_status *status)
{
    return !(status->flags & (UNMOUNT_IS_SAVING | UNMOUNT_CANNOT_SAVE));
}

static bool await_copies(struct settling *self)
{
    uint64_t progress_ms = now_ms();
    while (!is_saved(&self->status) && now_ms() < self->began_ms + SAVE_MS &&
           now_ms() < progress_ms + NO_ROOM_MS) {
        if (!ask_again(self)) {
            return false;
        }
        progress_ms = self->status.flags & UNMOUNT_IS_SAVING ? now_ms() : progress_ms;
    }
    return true;
}

/* A second round takes the files that were closed during the first. Whoever closes still more is
 * using the mount, and must not keep this program waiting. */
static bool store_or_copy(struct settling *self)
{
    if (!await_stores(self)) {
        return false;
    }
    if (self->status.pending == 0 && !(ask(self, UNMOUNT_STORE_XATTR, 0) && await_stores(self))) {
        return false;
    }
    if (self->status.pending > 0 && !ask(self, UNMOUNT_COPY_XATTR, 0)) {
        return false;
    }
    return await_copies(self);
}

static int report_silence(const char *target)
{
    fprintf(stderr,
            "umount: %s: cairn-fuse does not answer, so changes may be unstored (see journalctl -t "
            "cairn-fuse)\n",
            target);
    return EXIT_FAILED;
}

static int report(const char *target, const struct unmount_status *status, uint64_t dropped)
{
    uint64_t count = status->pending + dropped;
    if (!is_saved(status)) {
        fprintf(stderr,
                "umount: %s: not unmounted: changes are neither stored nor saved in %s (%s, or use "
                "umount -l, which can lose them)\n",
                target, status->rescue_directory,
                status->flags & UNMOUNT_IS_SAVING ? "try again" : "make room there");
        return EXIT_NOT_UNMOUNTED;
    }
    if (count > 0) {
        fprintf(stderr,
                "umount: %s: %" PRIu64
                " %s not stored; any contents are saved in %s (see journalctl -t cairn-fuse)\n",
                target, count, count == 1 ? "change was" : "changes were",
                status->rescue_directory);
        return EXIT_FAILED;
    }
    if (status->flags & UNMOUNT_HAS_FAILURE) {
        fprintf(
            stderr,
            "umount: %s: a deferred close or unlink has failed (see journalctl -t cairn-fuse)\n",
            target);
        return EXIT_FAILED;
    }
    return 0;
}

/* A mount that is dead or another user's refuses the first query, and is simply unmounted. */
static int settle(const struct options *options)
{
    struct settling self = { .target = options->target, .began_ms = now_ms() };
    if (options->namespace != NULL &&
        setns(open(options->namespace, O_RDONLY | O_CLOEXEC), CLONE_NEWNS) != 0) {
        return 0; /* umount(8) reports that */
    }
    if (!may_end_daemon(self.target) || !ask(&self, UNMOUNT_STORE_XATTR, 0)) {
        return 0;
    }
    uint64_t dropped = self.status.dropped;
    return store_or_copy(&self) ? report(self.target, &self.status, self.status.dropped - dropped)
                                : report_silence(self.target);
}

/* --- The parent */

static int unmount(const struct options *options)
{
    if (options->uses_fusermount) {
        execlp("fusermount3", "fusermount3", "-u", "--", options->target, NULL);
    } else if (options->namespace != NULL) {
        execl("/bin/umount", "umount", options->flags, "-N", options->namespace, "--",
              options->target, NULL);
    } else {
        execl("/bin/umount", "umount", options->flags, "--", options->target, NULL);
    }
    fprintf(stderr, "umount: cannot run %s: %s\n",
            options->uses_fusermount ? "fusermount3" : "/bin/umount", strerror(errno));
    return options->uses_fusermount ? EXIT_FAILED : EXIT_NOT_UNMOUNTED;
}

/* Runs a step in a child. Returns its exit code, or -1 if it was killed or takes too long. */
static int run(int (*step)(const struct options *), const struct options *options)
{
    uint64_t began_ms = now_ms();
    pid_t child = fork();
    if (child < 0) {
        perror("umount: fork");
        return EXIT_NOT_UNMOUNTED;
    }
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        _exit(step(options));
    }
    int status;
    while (waitpid(child, &status, WNOHANG) != child) {
        if (now_ms() >= began_ms + CHILD_MS) {
            kill(child, SIGKILL);
            return -1;
        }
        poll(NULL, 0, POLL_MS);
    }
    return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

/* umount(8) has resolved the path. With -c, which only root may pass, it does not inspect the mount
 * again. The leading "-" keeps options after the target working under POSIXLY_CORRECT. */
static bool parse(int argc, char **argv, struct options *out)
{
    static const struct option long_options[] = { { "fusermount", no_argument, NULL, 'F' }, { 0 } };
    *out = (struct options){ .flags = "-i" };
    for (int letter; (letter = getopt_long(argc, argv, "-cflnrvt:N:", long_options, NULL)) != -1;) {
        if (letter == '?' || (letter == 1 && out->target != NULL)) {
            return false;
        }
        out->target = letter == 1 ? optarg : out->target;
        out->namespace = letter == 'N' ? optarg : out->namespace;
        out->uses_fusermount |= letter == 'F';
        if (strchr("flnrv", letter) != NULL && strchr(out->flags, letter) == NULL) {
            out->flags[strlen(out->flags)] = (char)letter;
        }
    }
    if (getuid() == 0) {
        out->flags[strlen(out->flags)] = 'c';
    }
    if (out->target == NULL && optind < argc) {
        out->target = argv[optind++];
    }
    return out->target != NULL && optind == argc;
}

int main(int argc, char **argv)
{
    struct options options;
    if (!parse(argc, argv, &options)) {
        fputs("usage: umount.fuse.cairn MOUNTPOINT [-flnrv] [-N NAMESPACE] [--fusermount]\n",
              stderr);
        return EXIT_FAILED;
    }
    signal(SIGCHLD, SIG_DFL);
    int code = strpbrk(options.flags, "lf") != NULL ? 0 : run(settle, &options);
    if (code == 0) {
        return unmount(&options);
    }
    code = code < 0 ? report_silence(options.target) : code;
    bool is_unmounted = code == EXIT_FAILED && run(unmount, &options) == 0;
    return is_unmounted || options.uses_fusermount ? EXIT_FAILED : EXIT_NOT_UNMOUNTED;
}
