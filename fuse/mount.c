/* cairn-fuse: mounts a cluster's keys as files.
 *
 * One thread, one loop: it waits for the kernel's messages, for the client library and for signals.
 * The process that was started only mounts, and that loop runs in its child (keeper/README.md). With
 * `-o norecover`, one process does both.
 */
#define FUSE_USE_VERSION 314
#include <fuse_lowlevel.h>

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <syslog.h>
#include <unistd.h>

#include "base/point.h"
#include "base/version.h"
#include "client/file_access.h"
#include "fsformat/mount_source.h"
#include "fuse/dispatch/dispatcher.h"
#include "fuse/dispatch/kernel_features.h"
#include "fuse/file/unlinks.h"
#include "fuse/file/writeback.h"
#include "fuse/sys/host.h"
#include "fuse/sys/notifier.h"
#include "fuse/daemon/helper_options.h"
#include "fuse/sys/proc.h"
#include "fuse/sys/rescuer.h"
#include "fuse/sys/spill.h"
#include "fuse/names/name_cache.h"
#include "fuse/daemon/mount_background.h"
#include "fuse/daemon/mount_cluster.h"
#include "fuse/daemon/mount_early.h"
#include "fuse/daemon/mount_options.h"
#include "fuse/daemon/mount_probe.h"
#include "fuse/daemon/mount_report.h"
#include "fuse/daemon/mount_setup.h"
#include "fuse/notify/notify.h"
#include "fuse/ops/tick.h"
#include "fuse/past/past.h"
#include "fuse/keeper/keeper.h"
#include "fuse/keeper/requests.h"
#include "fuse/recovery/mount_recovery.h"
#include "fuse/sys/watchdog.h"
#include "fuse/sys/worker.h"

enum {
    EXIT_FAILED = 1,
    EXIT_USAGE = 2,
    EXIT_MOUNT_USAGE = 1, /* these two as mount(8) expects them of its helpers */
    EXIT_MOUNT_FAILED = 32,
    STOPPED_MS = 1000,      /* a wait that ends so late was not scheduled: SIGSTOP, or a suspend */
    MESSAGES_PER_PASS = 32, /* of the kernel, before the cluster is served */
};

struct daemon {
    struct mount_options options;
    struct mount mount;
    struct fuse_session *session; /* only mounts and unmounts */
    struct fuse_lowlevel_ops operations;
    struct dispatcher dispatcher;
    int signal_fd;
    int events_fd; /* epoll */
    int parent_fd; /* for mount_background_report; -1 in the foreground */
    struct mount_probe probe;
    struct mount_report report;
    bool is_probing;                         /* with `early`: no attempt has succeeded yet */
    struct mount_early *early;               /* NULL once the handlers get all requests */
    char cluster[FILE_ACCESS_CLUSTER_BYTES]; /* its id, once it has accepted the mount */
    bool is_ending;
    uint64_t end_us;  /* when it stops waiting for commits */
    bool is_refusing; /* that time has passed, and it waits only for the notifier */
    int poll_credit;  /* poll_for_events */
    unsigned polls_skipped;
    /* Absolute: at the end the process is in another folder, and must not unmount what a relative
     * path means from there. */
    char *mountpoint;
};

/* --- Starting */

static const char *endpoints_of(const struct mount_options *options)
{
    const char *environment = getenv("CAIRN_ENDPOINTS");
    if (options->endpoints[0] != 0) {
        return options->endpoints;
    }
    return environment != NULL && environment[0] != 0 ? environment : NULL;
}

/* Options, else the environment; without an authority it is plain text. */
static int use_tls(const struct mount_options *options, struct cairn *cairn, char *text)
{
    const char *ca = options->tls_ca[0] != 0 ? options->tls_ca : getenv("CAIRN_TLS_CA");
    struct cairn_tls tls = {
        .ca = ca,
        .cert = options->tls_cert[0] != 0 ? options->tls_cert : getenv("CAIRN_TLS_CERT"),
        .key = options->tls_key[0] != 0 ? options->tls_key : getenv("CAIRN_TLS_KEY"),
    };
    return ca != NULL && ca[0] != 0 ? cairn_use_tls(cairn, &tls, text) : 0;
}

/* The option, else the environment. */
static int identify(const struct mount_options *options, struct cairn *cairn, char *text)
{
    bool has_file = options->credentials[0] != 0;
    struct cairn_identity identity = {
        .token = has_file ? NULL : getenv("CAIRN_TOKEN"),
        .user = has_file ? NULL : getenv("CAIRN_USER"),
        .token_file = has_file ? options->credentials : getenv("CAIRN_TOKEN_FILE"),
    };
    identity.token = options->token[0] != 0 ? options->token : identity.token;
    if (identity.token != NULL && identity.token[0] != 0) {
        identity.token_file = NULL;
    }
    return cairn_identify(cairn, &identity, text);
}

/* The sooner of two; negative: never. */
static int sooner_ms(int a, int b)
{
    return a < 0 || (b >= 0 && b < a) ? b : a;
}

/* Makes one attempt, so that a mistyped address does not hang. With an explicit `-o hard`, it makes
 * as many as an outage takes. Returns the last status. */
static int await_cluster(struct mount_probe *probe)
{
    for (bool is_first = true;; is_first = false) {
        while (!mount_probe_step(probe)) {
            struct pollfd fd = { .fd = cairn_fd(probe->cairn), .events = POLLIN };
            poll(&fd, 1, sooner_ms(cairn_timeout_ms(probe->cairn), mount_probe_timeout_ms(probe)));
            cairn_step(probe->cairn);
        }
        int status = probe->status;
        if (!probe->options->waits_to_mount || status == 0 || !cairn_error(status)->is_retryable) {
            return status;
        }
        if (is_first) {
            fprintf(stderr, "cairn-fuse: waiting for the cluster (-o hard): %s\n", probe->error);
        }
    }
}

/* Returns a status, which `text` explains. It does not wait for the cluster. */
static int open_client(struct daemon *daemon, struct cairn **out, char *text)
{
    struct cairn_options options = {
        .endpoints = endpoints_of(&daemon->options),
        .program = "cairn-fuse",
        .timeout_ms = mount_setup_timeout_ms(&daemon->options),
    };
    int status = cairn_open(&options, out, text);
    if (status == 0 && ((status = use_tls(&daemon->options, *out, text)) != 0 ||
                        (status = identify(&daemon->options, *out, text)) != 0)) {
        cairn_close(*out);
    }
    if (status == 0) {
        cairn_label(*out, NULL); /* CAIRN_LABEL is that of whoever mounts, not of all writers */
        daemon->probe = (struct mount_probe){ .options = &daemon->options, .cairn = *out };
    }
    return status;
}

/* Without `-o nowait`, a mount that cannot be served is not made. Returns 0 or the exit code. */
static int connect_cluster(struct daemon *daemon, struct cairn **out)
{
    char text[256] = "";
    char why_ignored[MOUNT_OPTIONS_TEXT_MAX];
    struct err err;
    if (mount_cluster_complete(&daemon->options, why_ignored, &err) != 0 ||
        (daemon->options.recovers && mount_cluster_pin(&daemon->options, &err) != 0)) {
        fprintf(stderr, "cairn-fuse: %s (%s)\n", err.text, cairn_error(err.code)->name);
        return cairn_error(err.code)->exit_code;
    }
    const char *endpoints = endpoints_of(&daemon->options);
    const char *shown = endpoints != NULL ? endpoints : "127.0.0.1:7400";
    int status = open_client(daemon, out, text);
    if (status != 0) {
        fprintf(stderr, "cairn-fuse: %s (%s)\n", text, cairn_error(status)->name);
        return cairn_error(status)->exit_code;
    }
    status = daemon->options.mounts_at_once ? 0 : await_cluster(&daemon->probe);
    if (status != 0) {
        fprintf(stderr, "cairn-fuse: not mounted: %s: %s (%s)\n", shown, daemon->probe.error,
                cairn_error(status)->name);
        if (why_ignored[0] != 0) {
            fprintf(stderr, "cairn-fuse: %s\n", why_ignored);
        }
        cairn_close(*out);
        return cairn_error(status)->exit_code;
    }
    return 0;
}

static void append_escaped(char *to, size_t capacity, const char *text)
{
    size_t used = strlen(to);
    for (; *text != 0 && used + 3 < capacity; text++) {
        if (*text == ',' || *text == '\\') {
            to[used++] = '\\';
        }
        to[used++] = *text;
    }
    to[used] = 0;
}

static bool open_session(struct daemon *daemon)
{
    const struct mount_options *options = &daemon->options;
    char text[3 * MOUNT_OPTIONS_TEXT_MAX] = "default_permissions,noatime,subtype=";
    size_t capacity = sizeof text - MOUNT_OPTIONS_TEXT_MAX;
    append_escaped(text, capacity, options->subtype[0] != 0 ? options->subtype : "cairn");
    strcat(text, ",fsname=");
    append_escaped(text, capacity, mount_options_shown_source(options));
    strcat(text, options->kernel);
    char *argv[] = { "cairn-fuse", "-o", text, NULL };
    struct fuse_args arguments = FUSE_ARGS_INIT(3, argv);
    static const struct fuse_lowlevel_ops none;
    daemon->session = fuse_session_new(&arguments, &none, sizeof none, NULL);
    fuse_opt_free_args(&arguments);
    return daemon->session != NULL;
}

/* SIGTERM and SIGINT end the mount; they are read as messages. */
static int open_signals(const struct mount_options *options)
{
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGHUP);
    if (options->recovers) {
        sigaddset(&signals, SIGCONT); /* worker_is_orphan */
    }
    sigprocmask(SIG_BLOCK, &signals, NULL);
    signal(SIGPIPE, SIG_IGN);
    return signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC);
}

/* What the mount takes from the host, where the options leave it open. */
static void set_defaults(struct mount *mount, const struct mount_options *options)
{
    if (!options->has_uid) {
        mount->uid = getuid();
    }
    if (!options->has_gid) {
        mount->gid = getgid();
    }
    if (gethostname(mount->runs.host, sizeof mount->runs.host) != 0) {
        mount->runs.host[0] = 0;
    }
}

static bool find_mountpoint(struct daemon *daemon)
{
    const char *given = daemon->options.mountpoint;
    struct stat found;
    daemon->mountpoint = realpath(given, NULL);
    /* The kernel may still have a dead mount's attributes, but it caches no extended ones. */
    if (daemon->mountpoint == NULL || stat(daemon->mountpoint, &found) != 0 ||
        (getxattr(daemon->mountpoint, MOUNT_CLUSTER_XATTR, NULL, 0) < 0 && errno == ENOTCONN)) {
        const char *advice = errno == ENOTCONN ? " (stale mount: stop the programs that use it, "
                                                 "then umount it)"
                             : errno == ENOENT ? " (create the directory first)"
                                               : "";
        fprintf(stderr, "cairn-fuse: %s: %s%s\n", given, strerror(errno), advice);
        return false;
    }
    if (!S_ISDIR(found.st_mode)) {
        fprintf(stderr, "cairn-fuse: %s: not a directory\n", given);
        return false;
    }
    bool is_mounted = proc_is_cairn_mount(daemon->mountpoint);
    if (is_mounted && isatty(STDIN_FILENO) && isatty(STDERR_FILENO)) {
        fprintf(stderr,
                "cairn-fuse: not mounted: %s is already a Cairn mount (to replace it, stop the "
                "programs that use it, then umount it)\n",
                given);
        return false;
    }
    if (is_mounted) { /* scripts that mount twice keep working */
        fprintf(stderr,
                "cairn-fuse: warning: %s is already a Cairn mount. The new mount hides it, but "
                "running programs and containers keep using it (umount removes the new one)\n",
                given);
    }
    return true;
}

/* The option, else the environment, else the default. */
static bool open_rescue(const struct daemon *daemon)
{
    const char *directory =
        daemon->options.rescue[0] != 0 ? daemon->options.rescue : getenv("CAIRN_RESCUE_DIR");
    directory = directory != NULL ? directory : "";
    const char *error =
        rescue_open(directory, daemon->options.rescue_bytes_max, daemon->mountpoint);
    if (error != NULL) {
        fprintf(stderr, "cairn-fuse: not mounted: cannot use the rescue directory %s: %s\n",
                directory, error);
    }
    return error == NULL;
}

/* Returns 0 or the exit code. */
static int open_past(struct daemon *daemon)
{
    const char *point = daemon->options.at;
    past_init(&daemon->mount, (struct past_settings){ .endpoints = endpoints_of(&daemon->options),
                                                      .is_shared = daemon->options.is_shared,
                                                      .is_hidden = daemon->options.hides_past,
                                                      .owner = getuid() });
    int status = point[0] != 0 ? past_mount_at(&daemon->mount, point) : 0;
    if (status != 0) {
        const char *detail = cairn_last_error(daemon->mount.cairn);
        fprintf(stderr, "cairn-fuse: not mounted: at=%s: %s (%s)\n", point,
                detail[0] != 0 ? detail : cairn_error(status)->text, cairn_error(status)->name);
    }
    return status != 0 ? cairn_error(status)->exit_code : 0;
}

/* Returns 0 or the exit code. With `-o nowait`, only the log can report a watch that fails. */
static int check_notify(const struct daemon *daemon, struct cairn *cairn)
{
    const struct mount_options *options = &daemon->options;
    if (!options->notifies || options->mounts_at_once || daemon->probe.is_stale) {
        return 0;
    }
    int status = notify_check(cairn, &options->mapping, options->notify_directory);
    if (status != 0) {
        fprintf(stderr, "cairn-fuse: not mounted: notify: cannot watch /%s: %s (%s)\n",
                options->notify_directory, cairn_error(status)->text, cairn_error(status)->name);
        cairn_close(cairn);
    }
    return status != 0 ? cairn_error(status)->exit_code : 0;
}

/* `ledger` may be NULL. Returns 0 or the exit code. */
static int open_mount(struct daemon *daemon, struct cairn *cairn, struct ledger *ledger)
{
    mount_setup(&daemon->mount, cairn, &daemon->options);
    set_defaults(&daemon->mount, &daemon->options);
    if (daemon->options.notifies) {
        notify_init(&daemon->mount, daemon->options.notify_directory, ledger);
    }
    return open_past(daemon);
}

/* Each worker has connections of its own. Returns 0 or the exit code. */
static int open_keeper(struct daemon *daemon, struct cairn *cairn)
{
    file_access_cluster(cairn, daemon->cluster);
    cairn_close(cairn);
    int error = worker_prepare();
    if (error != 0) {
        fprintf(stderr, "cairn-fuse: not mounted: cannot prepare for a worker process: %s\n",
                strerror(error));
    }
    return error != 0 ? EXIT_FAILED : 0;
}

/* What the loop waits for. The kernel keeps this set, which costs less than passing it to each poll(2). */
enum source { SOURCE_KERNEL = 1, SOURCE_CLUSTER = 2, SOURCE_SIGNAL = 4, SOURCE_NOTIFIER = 8 };

static bool add_source(int events_fd, int fd, enum source source)
{
    struct epoll_event event = { .events = EPOLLIN, .data.u32 = source };
    return fd < 0 || epoll_ctl(events_fd, EPOLL_CTL_ADD, fd, &event) == 0;
}

/* Negative: it failed, and errno says why. */
static int open_events(const struct daemon *daemon)
{
    int fd = epoll_create1(EPOLL_CLOEXEC);
    bool is_open = fd >= 0 && add_source(fd, daemon->dispatcher.fd, SOURCE_KERNEL) &&
                   add_source(fd, cairn_fd(daemon->mount.cairn), SOURCE_CLUSTER) &&
                   add_source(fd, daemon->signal_fd, SOURCE_SIGNAL) &&
                   add_source(fd, notifier_fd(daemon->mount.notifier), SOURCE_NOTIFIER);
    return is_open ? fd : -1;
}

/* Follows open_mount and the handshake. Returns NULL, or why the mount cannot be served. */
static const char *start_handlers(struct daemon *daemon)
{
    struct mount *mount = &daemon->mount;
    daemon->operations = past_operations;
    notify_route(mount, &daemon->operations);
    mount->maps_direct = daemon->dispatcher.features & FEATURE_MAPS_DIRECT;
    mount->notifier = notifier_new(daemon->dispatcher.fd, daemon->mountpoint);
    if (mount->notifier == NULL ||
        (daemon->options.notifies && !notifier_start_events(mount->notifier))) {
        return "no thread can be started (check the limits on processes and open files)";
    }
    daemon->events_fd = open_events(daemon);
    return daemon->events_fd < 0 ? strerror(errno) : NULL;
}

/* Only our own, if the devices are known: an unmount by path takes what was mounted last. */
static void unmount(struct daemon *daemon)
{
    dev_t device = proc_mount_device(0, daemon->mountpoint, 0);
    if (device == 0 || daemon->mount.device == 0 || device == daemon->mount.device) {
        fuse_session_unmount(daemon->session);
        daemon->dispatcher.fd = -1;
    } else if (proc_has_mount(daemon->mountpoint, daemon->mount.device)) {
        syslog(LOG_WARNING,
               "not unmounted path=%s advice=\"another file system is mounted over it: "
               "umount twice\"",
               daemon->mountpoint);
    }
}

/* Prepares to serve the new mount. Returns NULL, or why it must be unmounted again. */
static const char *connect_kernel(struct daemon *daemon)
{
    int fd = fuse_session_fd(daemon->session);
    daemon->mount.device = proc_mount_device(0, daemon->mountpoint, 0);
    daemon->dispatcher = (struct dispatcher){ .fd = fd,
                                              .mount = &daemon->mount,
                                              .operations = &daemon->operations,
                                              .is_tracing = daemon->options.is_debug,
                                              .refuses_others = daemon->options.is_root_only,
                                              .owner = getuid() };
    const char *failure = dispatcher_start(&daemon->dispatcher);
    if (failure != NULL) {
        return failure;
    }
    watchdog_start(daemon->mount.device);
    fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
    return daemon->options.recovers ? NULL : start_handlers(daemon);
}

/* Returns 0 when the mount stands, else the exit code. */
static int start(struct daemon *daemon)
{
    struct cairn *cairn = NULL;
    if (!find_mountpoint(daemon) || !open_rescue(daemon)) {
        return EXIT_FAILED;
    }
    rescue_remind();
    int code = connect_cluster(daemon, &cairn);
    if (code != 0 || (code = check_notify(daemon, cairn)) != 0) {
        return code;
    }
    spill_open();
    code = daemon->options.recovers ? open_keeper(daemon, cairn) : open_mount(daemon, cairn, NULL);
    if (code != 0) {
        return code;
    }
    daemon->signal_fd = open_signals(&daemon->options);
    if (!open_session(daemon) || fuse_session_mount(daemon->session, daemon->mountpoint) != 0) {
        fprintf(stderr, "cairn-fuse: cannot mount on %s\n", daemon->mountpoint);
        return EXIT_FAILED;
    }
    const char *failure = connect_kernel(daemon);
    if (failure != NULL) {
        fprintf(stderr, "cairn-fuse: not mounted: %s\n", failure);
        unmount(daemon);
        return EXIT_FAILED;
    }
    return 0;
}

/* Runs once, when the mount stands and the probe has succeeded. */
static void use_cluster(struct daemon *daemon)
{
    file_access_cluster(daemon->mount.cairn, daemon->cluster);
    ledger_put(daemon->mount.ledger, LEDGER_CLUSTER, 0, daemon->cluster, sizeof daemon->cluster);
    mount_setup_cache(&daemon->mount, &daemon->options, CACHE_NAMES_MAX);
    if (daemon->probe.is_stale) {
        outage_begin(&daemon->mount, daemon->probe.outage_error);
    }
    outage_prepare(&daemon->mount);
    if (daemon->options.recovers) {
        recovery_use_cluster(&daemon->mount);
    }
    mount_report_start(&daemon->report, &daemon->mount, daemon->mountpoint);
}

static void begin_early(struct daemon *daemon, bool was_accepted)
{
    daemon->is_probing = true;
    daemon->probe.has_callers = was_accepted;
    daemon->early = mount_early_new(&daemon->dispatcher, &daemon->options, was_accepted);
}

/* With `-o nowait` or `notify`, and in a worker, the loop does the waiting that `start` has left
 * out. */
static void step_early(struct daemon *daemon)
{
    struct mount_probe *probe = &daemon->probe;
    if (daemon->is_probing && mount_probe_step(probe)) {
        daemon->is_probing = probe->status != 0;
        if (daemon->is_probing) {
            mount_early_note_failure(daemon->early, probe->status, probe->error);
        }
    }
    mount_early_tick(daemon->early);
    if (!daemon->is_probing && notify_start_status(&daemon->mount) != CAIRN_BUSY) {
        use_cluster(daemon);
        mount_early_finish(daemon->early);
        daemon->early = NULL;
    }
}

/* --- The loop */

/* Fails a request as the kernel will once the process is gone. Returns false for other messages. */
static bool refuse(struct daemon *daemon)
{
    const struct fuse_in_header *request = daemon->dispatcher.message;
    return request->opcode != FUSE_INTERRUPT && request->opcode != FUSE_FORGET &&
           request->opcode != FUSE_BATCH_FORGET &&
           dispatcher_reply(&daemon->dispatcher, request->unique, ENOTCONN, NULL, 0) == 0;
}

/* False when the kernel has let go of the mount. */
static bool serve_kernel(struct daemon *daemon)
{
    for (int i = 0; i < MESSAGES_PER_PASS; i++) {
        const struct fuse_in_header *request = daemon->dispatcher.message;
        int status = dispatcher_read(&daemon->dispatcher);
        if (status != 0) {
            return status == -EAGAIN;
        }
        if (daemon->early != NULL && mount_early_take(daemon->early, request)) {
            continue;
        }
        if (!daemon->is_refusing || !refuse(daemon)) {
            dispatcher_call(&daemon->dispatcher, request);
        }
        mount_tick(&daemon->mount);
    }
    return true;
}

static void serve_unannounced(struct daemon *daemon)
{
    while (daemon->options.recovers && recovery_has_requests(&daemon->mount) &&
           serve_kernel(daemon)) {
    }
}

static void begin_ending(struct daemon *daemon)
{
    if (!daemon->is_ending) {
        daemon->is_ending = true;
        if (daemon->options.recovers) {
            worker_note_ending();
        }
        notify_stop(&daemon->mount);
        daemon->end_us = clock_now_us() + (uint64_t)daemon->options.timeout_ms * 1000;
    }
}

/* Without its keeper, a worker leaves a dead mount. may_end says why it waits for the notifier. */
static _Noreturn void follow_keeper(struct daemon *daemon)
{
    while (notifier_is_working(daemon->mount.notifier)) {
        requests_fail_all(daemon->mount.ledger, daemon->dispatcher.fd);
        poll(NULL, 0, 1);
    }
    _exit(EXIT_FAILED);
}

static void take_signals(struct daemon *daemon)
{
    struct signalfd_siginfo info;
    while (read(daemon->signal_fd, &info, sizeof info) == (ssize_t)sizeof info) {
        if (info.ssi_signo == SIGCONT && worker_is_orphan()) {
            follow_keeper(daemon);
        }
        if (info.ssi_signo != SIGHUP && info.ssi_signo != SIGCONT) {
            begin_ending(daemon);
        }
    }
}

/* Root can abort the connection, if the path still leads to this mount. Otherwise the operations
 * that have begun end by their timeouts, and new ones fail at once. */
static void begin_refusing(struct daemon *daemon)
{
    dev_t device = proc_mount_device(0, daemon->mountpoint, 0);
    daemon->is_refusing = true;
    if (device != 0 && device == daemon->mount.device) {
        umount2(daemon->mountpoint, MNT_FORCE | MNT_DETACH | UMOUNT_NOFOLLOW);
    }
}

/* Waits until everything is stored, or the timeout has passed and no bulk data moves.
 * The loop never ends while a
 * notifier thread is in the kernel. That thread may wait, unkillably, for a lock whose holder waits
 * for a reply, and it keeps the connection open. The process could then never exit. */
static bool may_end(struct daemon *daemon)
{
    struct mount *mount = &daemon->mount;
    if (!daemon->is_ending) {
        return false;
    }
    bool is_sending = !daemon->is_refusing && file_access_idle_us(mount->cairn) <
                                                  (uint64_t)daemon->options.timeout_ms * 1000;
    if (clock_now_us() < daemon->end_us || (is_sending && mount_commit_all(mount))) {
        return !mount_commit_all(mount) && notifier_is_idle(mount->notifier);
    }
    if (!daemon->is_refusing && !notifier_is_idle(mount->notifier)) {
        begin_refusing(daemon);
    }
    return notifier_is_idle(mount->notifier);
}

/* Waits at most so long. The sources that have news; 0: none, or a signal came; negative: it failed, and errno says why. */
static int wait_for_events(int events_fd, int timeout_ms)
{
    struct epoll_event events[4];
    int sources = 0, count = epoll_wait(events_fd, events, 4, timeout_ms);
    for (int i = 0; i < count; i++) {
        sources |= (int)events[i].data.u32;
    }
    return count >= 0 || errno == EINTR ? sources : -1;
}

/* A program that works through files sends its next request microseconds after a reply, and waking a
 * sleeping core takes longer than serving that request. So the loop polls for a moment first. If most
 * polls find nothing, as with slow callers or on a host without an idle core, it only tries rarely.
 * Returns as wait_for_events does. */
static int poll_for_events(struct daemon *daemon, int events_fd)
{
    enum { POLL_US = 50, CREDIT_MAX = 12, MISS_COST = 3, RARELY = 32 };
    if (daemon->poll_credit == 0 && ++daemon->polls_skipped % RARELY != 0) {
        return 0;
    }
    uint64_t until_us = clock_now_us() + POLL_US;
    int sources;
    do {
        sources = wait_for_events(events_fd, 0);
    } while (sources == 0 && clock_now_us() < until_us);
    int credit = daemon->poll_credit + (sources != 0 ? 1 : -MISS_COST);
    daemon->poll_credit = credit < 0 ? 0 : credit > CREDIT_MAX ? CREDIT_MAX : credit;
    return sources;
}

/* Timeouts that follow are not the cluster's fault. */
static void note_stop(struct mount *mount, uint64_t waited_us, int timeout_ms)
{
    if (timeout_ms >= 0 && waited_us / 1000 > (uint64_t)timeout_ms + STOPPED_MS) {
        mount->resumed_us = clock_now_us();
        syslog(LOG_WARNING,
               "this process was stopped or stalled for_ms=%llu advice=\"operations may time out, "
               "and locks may be lost\"",
               (unsigned long long)waited_us / 1000);
    }
}

static int next_timeout_ms(const struct daemon *daemon)
{
    const struct mount *mount = &daemon->mount;
    int timeout_ms = sooner_ms(cairn_timeout_ms(mount->cairn), mount_timeout_ms(mount));
    timeout_ms = sooner_ms(timeout_ms, daemon->is_probing ? mount_probe_timeout_ms(&daemon->probe)
                                                          : notify_timeout_ms(mount));
    if (daemon->early != NULL) {
        timeout_ms = sooner_ms(timeout_ms, mount_early_timeout_ms(daemon->early));
    }
    return daemon->is_ending ? sooner_ms(timeout_ms, 100) : timeout_ms;
}

static void loop(struct daemon *daemon)
{
    struct cairn *cairn = daemon->mount.cairn;
    int events_fd = daemon->events_fd;
    uint64_t woke_us = clock_boot_us();
    bool has_replied = false; /* in the last pass, and no operation is left */
    while (!may_end(daemon)) {
        int timeout_ms = next_timeout_ms(daemon);
        int sources = has_replied && timeout_ms != 0 ? poll_for_events(daemon, events_fd) : 0;
        sources = sources != 0 ? sources : wait_for_events(events_fd, timeout_ms);
        if (sources < 0) {
            syslog(LOG_ERR, "waiting failed error=%s", strerror(errno));
            return;
        }
        uint64_t before_us = woke_us;
        woke_us = clock_boot_us();
        note_stop(&daemon->mount, woke_us - before_us, timeout_ms);
        bool had_requests = (sources & SOURCE_KERNEL) || daemon->mount.ops != NULL;
        if (sources & SOURCE_SIGNAL) {
            take_signals(daemon);
        }
        mount_keep_access(&daemon->mount);
        if ((sources & SOURCE_KERNEL) && !serve_kernel(daemon)) {
            epoll_ctl(events_fd, EPOLL_CTL_DEL, daemon->dispatcher.fd, NULL);
            notifier_note_unmount(daemon->mount.notifier);
            begin_ending(daemon);
        }
        if (sources & SOURCE_NOTIFIER) {
            notifier_step(daemon->mount.notifier);
            serve_unannounced(daemon);
        }
        if ((sources & SOURCE_CLUSTER) || cairn_timeout_ms(cairn) == 0) {
            cairn_step(cairn);
        }
        if (!daemon->is_probing) {
            notify_tick(&daemon->mount);
        }
        if (daemon->early != NULL) {
            step_early(daemon);
        }
        mount_tick(&daemon->mount);
        uint64_t now_us = clock_now_us();
        mount_tick_at(&daemon->mount, spill_cache_tick(now_us));
        mount_report_tick(&daemon->report, now_us);
        if (daemon->options.recovers) {
            recovery_tick(&daemon->mount, now_us);
        }
        has_replied = had_requests && daemon->mount.ops == NULL;
    }
}

/* --- The process */

/* Linux 5.14 added the inode to /proc/PID/fdinfo, by which sys/sharers.c finds the last close.
 * Debian's 6.1 is the oldest kernel that can expire a name without detaching it (sys/notifier.c). */
static void warn_of_old_kernel(bool is_background)
{
    static const char names[] = "getcwd can fail, and file systems mounted inside it can be "
                                "detached, when another host changes a directory";
    static const char files[] = "; a file that several processes write can appear half written";
    if (!host_kernel_is_before(6, 1)) {
        return;
    }
    char text[320];
    snprintf(text, sizeof text, "this mount needs Linux 6.1 or later. On this kernel, %s%s", names,
             host_kernel_is_before(5, 14) ? files : "");
    syslog(LOG_WARNING, "%s", text);
    if (is_background) {
        fprintf(stderr, "cairn-fuse: warning: %s\n", text);
    }
}

/* Otherwise a user who has mounted with sudo sees only "Permission denied". A script that runs this
 * program directly gets no note, because cron would mail it. */
static void warn_of_other_users(const struct daemon *daemon)
{
    if (!daemon->options.is_shared && (getenv(MOUNT_BY_COMMAND) != NULL || isatty(STDERR_FILENO))) {
        fprintf(stderr,
                "cairn-fuse: note: only %s can use this mount (to admit other users, mount with "
                "-o allow_other)\n",
                getuid() == 0 ? "root" : "you");
    }
}

/* The death of this process takes the files from all programs that use the mount, so the OOM killer
 * should choose it last. With -1000, not even a leak could end it. A negative score needs
 * CAP_SYS_RESOURCE, and one that is already set is the administrator's choice. */
static void lower_oom_score(void)
{
    int fd = open("/proc/self/oom_score_adj", O_RDWR | O_CLOEXEC);
    char first;
    if (fd < 0) {
        return;
    }
    if (read(fd, &first, 1) == 1 && first != '-' && write(fd, "-900", 4) < 0) {
        (void)!write(fd, "0", 1);
    }
    close(fd);
}

/* After the loop and the unmount. Returns the exit code. */
static int finish(struct daemon *daemon)
{
    notifier_note_unmount(daemon->mount.notifier); /* cache_end may still meet recalls */
    cache_end(daemon->mount.cache);
    bool is_stored = writeback_end(&daemon->mount);
    is_stored &= unlinks_end(&daemon->mount);
    is_stored &= rescue_close();
    mount_report_stop(&daemon->report);
    return is_stored ? 0 : EXIT_FAILED;
}

static void report_start(const struct daemon *daemon, int code)
{
    if (daemon->parent_fd >= 0) {
        mount_background_report(daemon->parent_fd, code);
    }
}

/* Nothing here may wait for the cluster, or touch the mount point. */
static void start_worker(struct daemon *daemon, struct ledger *ledger)
{
    struct mount *mount = &daemon->mount;
    const char *recorded = ledger_find(ledger, LEDGER_CLUSTER, 0);
    const char *cluster = recorded != NULL ? recorded : daemon->cluster;
    dev_t device = mount->device;
    struct cairn *cairn = NULL;
    char text[256] = "the client cannot be opened";
    if (open_client(daemon, &cairn, text) != 0 || open_mount(daemon, cairn, ledger) != 0) {
        worker_give_up(text);
    }
    if (cluster[0] != 0) {
        file_access_expect_cluster(cairn, cluster);
    }
    mount->device = device;
    const char *doubt = start_handlers(daemon);
    if (doubt == NULL) {
        doubt = recovery_start(mount, ledger, daemon->dispatcher.fd, daemon->mountpoint);
    }
    if (doubt != NULL) {
        worker_give_up(doubt);
    }
    daemon->dispatcher.filter_read = recovery_read;
    daemon->dispatcher.filter_reply = recovery_reply;
    report_start(daemon, 0);
    begin_early(daemon, recorded != NULL || !daemon->options.mounts_at_once);
    serve_unannounced(daemon);
    recovery_finish(mount);
    serve_unannounced(daemon);
    if (ledger_totals(ledger)->recoveries > 0) {
        rescue_remind();
    }
}

/* `-o recover`. It returns the exit code in the keeper, and never in a worker. */
static int keep(struct daemon *daemon)
{
    struct ledger *ledger = NULL;
    int fd = daemon->dispatcher.fd;
    enum keeper_result result = keeper_run(fd, &ledger);
    if (result == KEEPER_IS_WORKER) {
        start_worker(daemon, ledger);
        loop(daemon);
        close(fd);
        daemon->dispatcher.fd = -1;
        worker_finish();
        worker_exit(finish(daemon));
    }
    if (result == KEEPER_ENDED) {
        unmount(daemon);
        worker_await_exits(-1);
    } else {
        close(fd);
        recovery_log_losses(&daemon->mount, ledger);
    }
    return worker_exit_code();
}

static int serve(struct daemon *daemon)
{
    openlog("cairn-fuse", LOG_PID | (daemon->parent_fd >= 0 ? 0 : LOG_PERROR), LOG_DAEMON);
    lower_oom_score();
    int code = start(daemon);
    bool is_background = daemon->parent_fd >= 0;
    if (code != 0) {
        report_start(daemon, code);
        return code;
    }
    warn_of_old_kernel(is_background);
    warn_of_other_users(daemon);
    rescue_note_mounted(daemon->mount.device);
    if (is_background) {
        mount_background_detach();
    }
    if (daemon->options.recovers) {
        return keep(daemon); /* the first worker reports the start */
    }
    report_start(daemon, 0);
    if (daemon->options.mounts_at_once || daemon->options.notifies) {
        begin_early(daemon, !daemon->options.mounts_at_once);
    } else {
        use_cluster(daemon);
    }
    loop(daemon);
    unmount(daemon);
    return finish(daemon);
}

static int run_background(struct daemon *daemon)
{
    int code;
    daemon->parent_fd = mount_background_fork(&daemon->options, &code);
    return daemon->parent_fd >= 0 ? serve(daemon) : code;
}

static void warn_of_options(const struct mount_options *options)
{
    const char *at_warning = point_warning(options->at, cairn_local_zone);
    if (options->timeout_warning != NULL) {
        fprintf(stderr, "cairn-fuse: warning: timeout: %s\n", options->timeout_warning);
    }
    if (at_warning != NULL) {
        fprintf(stderr, "cairn-fuse: warning: at=%s: %s\n", options->at, at_warning);
    }
}

int main(int argc, char **argv)
{
    char error[MOUNT_OPTIONS_ERROR_MAX];
    struct daemon daemon = { .parent_fd = -1 };
    bool is_helper = argc > 0 && mount_options_is_helper(argv[0]);
    if (!mount_options_parse(argc, argv, &daemon.options, error)) {
        fprintf(stderr, "cairn-fuse: %s\n%s", error, is_helper ? "" : mount_options_usage);
        return is_helper ? EXIT_MOUNT_USAGE : EXIT_USAGE;
    }
    if (daemon.options.is_help) {
        fputs(mount_options_usage, stdout);
        return 0;
    }
    if (daemon.options.is_version) {
        printf("cairn-fuse %s (libfuse %s)\n", CAIRN_VERSION, fuse_pkgversion());
        return 0;
    }
    warn_of_options(&daemon.options);
    if (daemon.options.is_fake) {
        return 0;
    }
    if (is_helper) {
        prctl(PR_SET_NAME, "cairn-fuse");
        helper_options_recover(&daemon.options);
    }
    /* exit, so that what still hangs off the daemon counts as reachable: the kernel may hold
     * requests that nobody will answer. */
    int code = daemon.options.is_foreground ? serve(&daemon) : run_background(&daemon);
    exit(is_helper && code != 0 ? EXIT_MOUNT_FAILED : code);
}
