/* Two or three hosts rename, remove, make and write the same few files at once, in thousands of drawn interleavings: whatever the moment
 * at which each request of each host reaches the cluster, every result is one that some order of the operations gives, and so is what is
 * left. The mounts are the real ones; kernel, cluster and clock are this file's.
 *
 * In a second part some of them rename a folder and others make names in it: it has one new name then, with all that was made, and the
 * old one is gone.
 *
 * RACE=n repeats the try that a failure names, and prints what reached the cluster. RACES=n makes so many, SEED=n begins there. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "fake_cairn.h"
#include "fuse/file/description.h"
#include "fuse/file/pause.h"
#include "fuse/file/former.h"
#include "fuse/lock/object.h"
#include "fuse/op/op.h"
#include "fuse/op/own_change.h"
#include "fuse/ops/tick.h"
#include "fuse/past/past.h"
#include "fuse/sys/notifier.h"

enum {
    HOSTS_MAX = 3,
    FILES = 3,
    TEXT_MAX = 32,
    STEPS_MAX = 400000, /* of 50 us */
    STEP_NS = 50 * 1000,
};

enum call { RENAME, UNLINK, TOUCH, EXCLUSIVE, REPLACE, APPEND, CALLS };
enum folder_call { MOVE_FOLDER = CALLS, MAKE_FOLDER, MAKE_EMPTY, MAKE_FILE, FOLDER_CALLS_END };
static const char *const call_names[] = { "rename",    "unlink",  "touch",
                                          "exclusive", "replace", "append" };

/* Names and contents; "-": no such file. */
struct content {
    char files[FILES][TEXT_MAX];
};

struct fuse_req {
    struct host *host;
    struct fuse_ctx context;
    bool is_answered;
    int error;
    struct fuse_entry_param entry;
    struct fuse_file_info file;
    fuse_interrupt_func_t interrupt;
    void *interrupt_arg;
};

struct host {
    struct mount mount;
    struct fuse_req request;
    /* One program with one system call. */
    enum call call;
    int file, other;
    char text[16];
    int stage, tries;
    int error;
    bool is_done;
    fuse_ino_t node;
    struct fuse_file_info open;
};

static struct host hosts[HOSTS_MAX];
static int host_count;
static uint64_t time_ns;
static struct notifier *notifier; /* of all hosts; it sends nothing */
static const struct mapping everything;

/* --- The clock, for the mount and the cluster */

int clock_gettime(clockid_t clock, struct timespec *out)
{
    uint64_t now = time_ns + (clock == CLOCK_REALTIME ? 1700000000000000000 : 1000000000);
    *out = (struct timespec){ .tv_sec = (time_t)(now / 1000000000),
                              .tv_nsec = (long)(now % 1000000000) };
    return 0;
}

/* Nothing else tells one run from the next. */
pid_t getpid(void)
{
    return 1;
}

/* --- What fuse/dispatch/ does for the mount */

void *fuse_req_userdata(fuse_req_t request)
{
    return &request->host->mount;
}

const struct fuse_ctx *fuse_req_ctx(fuse_req_t request)
{
    return &request->context;
}

void fuse_req_interrupt_func(fuse_req_t request, fuse_interrupt_func_t func, void *arg)
{
    request->interrupt = func;
    request->interrupt_arg = arg;
}

int fuse_reply_err(fuse_req_t request, int error)
{
    request->is_answered = true;
    request->error = error;
    return 0;
}

int fuse_reply_entry(fuse_req_t request, const struct fuse_entry_param *entry)
{
    request->entry = *entry;
    return fuse_reply_err(request, 0);
}

int fuse_reply_create(fuse_req_t request, const struct fuse_entry_param *entry,
                      const struct fuse_file_info *file)
{
    request->entry = *entry;
    request->file = *file;
    return fuse_reply_err(request, 0);
}

int fuse_reply_open(fuse_req_t request, const struct fuse_file_info *file)
{
    request->file = *file;
    return fuse_reply_err(request, 0);
}

int fuse_reply_attr(fuse_req_t request, const struct stat *stat, double timeout)
{
    return fuse_reply_err(request, 0);
}

int fuse_reply_write(fuse_req_t request, size_t count)
{
    return fuse_reply_err(request, 0);
}

/* --- What the kernel does for a program: the next message, or the end */

static const char *name_of(int file)
{
    static const char *const names[FILES] = { "a", "b", "c" };
    return names[file];
}

static void end(struct host *host, int error)
{
    host->error = error;
    host->is_done = true;
}

static void look_up(struct host *host, int file)
{
    mount_operations.lookup(&host->request, INODE_ROOT, name_of(file));
}

static void move(struct host *host)
{
    switch (host->stage++) {
    case 0:
        look_up(host, host->file);
        return;
    case 1:
        if (host->request.error != 0) {
            end(host, host->request.error);
        } else {
            look_up(host, host->other);
        }
        return;
    case 2:
        mount_operations.rename(&host->request, INODE_ROOT, name_of(host->file), INODE_ROOT,
                                name_of(host->other), 0);
        return;
    default:
        end(host, host->request.error);
    }
}

static void delete (struct host *host)
{
    switch (host->stage++) {
    case 0:
        look_up(host, host->file);
        return;
    case 1:
        if (host->request.error != 0) {
            end(host, host->request.error);
        } else {
            mount_operations.unlink(&host->request, INODE_ROOT, name_of(host->file));
        }
        return;
    default:
        end(host, host->request.error);
    }
}

static void set_time(struct host *host)
{
    struct stat when = { .st_mtim = { .tv_sec = 1000000000 } };
    switch (host->stage++) {
    case 0:
        look_up(host, host->file);
        return;
    case 1:
        if (host->request.error != 0) {
            end(host, host->request.error);
        } else {
            mount_operations.setattr(&host->request, host->request.entry.ino, &when,
                                     FUSE_SET_ATTR_MTIME, NULL);
        }
        return;
    default:
        end(host, host->request.error);
    }
}

static void open_file(struct host *host)
{
    int more = host->call == APPEND ? O_APPEND : host->call == REPLACE ? O_TRUNC : O_EXCL;
    host->node = host->request.entry.ino;
    if (host->request.error == ENOENT) {
        host->open = (struct fuse_file_info){ .flags = O_WRONLY | O_CREAT | more };
        mount_operations.create(&host->request, INODE_ROOT, name_of(host->file), 0644, &host->open);
        host->stage = 4;
    } else if (host->request.error != 0 || host->call == EXCLUSIVE) {
        end(host, host->request.error != 0 ? host->request.error : EEXIST);
    } else {
        host->open = (struct fuse_file_info){ .flags = O_WRONLY | more };
        mount_operations.open(&host->request, host->node, &host->open);
    }
}

static void write_file(struct host *host)
{
    int error = host->request.error;
    switch (host->stage++) {
    case 0:
        look_up(host, host->file);
        return;
    case 1:
        open_file(host);
        return;
    case 2:
        if (error == ESTALE && host->tries++ == 0) {
            host->stage = 1; /* as the kernel does */
            look_up(host, host->file);
            return;
        }
        if (error != 0) {
            end(host, error);
            return;
        }
        host->open = host->request.file;
        mount_operations.write(&host->request, host->node, host->text, strlen(host->text), 0,
                               &host->open);
        host->stage = 5;
        return;
    case 4: /* created */
        if (error != 0) {
            end(host, error);
            return;
        }
        host->node = host->request.entry.ino;
        host->open = host->request.file;
        mount_operations.write(&host->request, host->node, host->text, strlen(host->text), 0,
                               &host->open);
        return;
    case 5:
        mount_operations.flush(&host->request, host->node, &host->open);
        return;
    case 6:
        host->error = error;
        mount_operations.release(&host->request, host->node, &host->open);
        return;
    default:
        end(host, host->error);
    }
}

static void move_folder(struct host *host)
{
    switch (host->stage++) {
    case 0:
        mount_operations.lookup(&host->request, INODE_ROOT, "d");
        return;
    case 1:
        if (host->request.error == 0) {
            mount_operations.rename(&host->request, INODE_ROOT, "d", INODE_ROOT, host->text, 0);
            return;
        } /* fall through */
    default:
        end(host, host->request.error);
    }
}

/* A folder, or a file with or without O_EXCL, in the folder "d". */
static void make_below(struct host *host)
{
    int error = host->request.error;
    switch (host->stage++) {
    case 0:
        mount_operations.lookup(&host->request, INODE_ROOT, "d");
        return;
    case 1:
        host->node = host->request.entry.ino;
        if (error != 0) {
            end(host, error);
        } else if ((int)host->call == MAKE_FOLDER) {
            host->stage = 5;
            mount_operations.mkdir(&host->request, host->node, host->text, 0755);
        } else {
            int more = (int)host->call == MAKE_EMPTY ? O_EXCL : 0;
            host->open = (struct fuse_file_info){ .flags = O_WRONLY | O_CREAT | more };
            mount_operations.create(&host->request, host->node, host->text, 0644, &host->open);
        }
        return;
    case 2:
        if (error != 0) {
            end(host, error);
            return;
        }
        host->node = host->request.entry.ino;
        host->open = host->request.file;
        mount_operations.flush(&host->request, host->node, &host->open);
        return;
    case 3:
        host->error = error;
        mount_operations.release(&host->request, host->node, &host->open);
        return;
    case 4:
        end(host, host->error);
        return;
    default:
        end(host, error);
    }
}

static void go_on(struct host *host)
{
    host->request.is_answered = false;
    if (host->call == RENAME) {
        move(host);
    } else if (host->call == UNLINK) {
        delete (host);
    } else if (host->call == TOUCH) {
        set_time(host);
    } else if ((int)host->call == MOVE_FOLDER) {
        move_folder(host);
    } else if ((int)host->call > MOVE_FOLDER) {
        make_below(host);
    } else {
        write_file(host);
    }
}

/* --- What a disk does */

static int do_on_disk(struct content *tree, const struct host *host)
{
    char *file = tree->files[host->file], *other = tree->files[host->other];
    bool is_there = strcmp(file, "-") != 0;
    switch (host->call) {
    case RENAME:
        if (is_there && file != other) {
            strcpy(other, file);
            strcpy(file, "-");
        }
        return is_there ? 0 : ENOENT;
    case UNLINK:
        strcpy(file, "-");
        return is_there ? 0 : ENOENT;
    case TOUCH:
        return is_there ? 0 : ENOENT;
    case EXCLUSIVE: /* refused at the close it was made all the same */
        if (!is_there) {
            strcpy(file, host->error == ESTALE ? "" : host->text);
        }
        return is_there ? EEXIST : host->error;
    case REPLACE:
        strcpy(file, host->text);
        return 0;
    default:
        if (!is_there) {
            *file = 0;
        }
        strcat(file, host->text);
        return 0;
    }
}

/* An appender or an exclusive creator opens the file and writes later. Between the two another one may rename it, which takes the writer along, or put another in its place. */
struct writer {
    bool is_open;
    int at; /* the file's name now; -1: it has none any more */
};

static void follow_rename(struct writer *writers, const struct host *host)
{
    for (int i = 0; i < host_count; i++) {
        if (writers[i].is_open && writers[i].at == host->other) {
            writers[i].at = -1;
        } else if (writers[i].is_open && writers[i].at == host->file) {
            writers[i].at = host->other;
        }
    }
}

static void open_on_disk(struct content *tree, struct writer *writer, const struct host *host)
{
    char *file = tree->files[host->file];
    if (strcmp(file, "-") == 0) {
        *file = 0;
    }
    *writer = (struct writer){ .is_open = true, .at = host->file };
}

/* The next step of one of them. False: a disk would have answered otherwise. */
static bool step_on_disk(struct content *tree, struct writer *writers, int number)
{
    const struct host *host = &hosts[number];
    struct writer *writer = &writers[number];
    if (host->error == ESTALE && host->call != EXCLUSIVE) {
        return true; /* a change that was refused did nothing */
    }
    if (writer->is_open) {
        if (writer->at >= 0 && host->call == EXCLUSIVE) {
            /* It covers another host's rewrite, but must never erase an append. */
            char *file = tree->files[writer->at];
            bool may_cover = *file == 0 || hosts[file[1] - '0'].call == REPLACE;
            strcpy(file, may_cover ? host->text : "lost");
        } else if (writer->at >= 0) {
            strcat(tree->files[writer->at], host->text);
        }
        return true;
    }
    bool is_there = strcmp(tree->files[host->file], "-") != 0;
    if (do_on_disk(tree, host) != host->error) {
        return false;
    }
    if (host->call == RENAME && is_there && host->file != host->other) {
        follow_rename(writers, host);
    }
    for (int i = 0; i < host_count && host->call == UNLINK; i++) {
        writers[i].at = writers[i].at == host->file ? -1 : writers[i].at;
    }
    return true;
}

/* memcmp sees what stands behind the texts' ends, too. */
static void clean(struct content *tree)
{
    for (int i = 0; i < FILES; i++) {
        size_t size = strlen(tree->files[i]);
        memset(tree->files[i] + size, 0, TEXT_MAX - size);
    }
}

/* Tries all orders of those that aren't in `done`. */
static bool is_explained(const struct content *before, const struct content *after, unsigned done,
                         const struct writer *writers)
{
    if (done == (1U << host_count) - 1) {
        return memcmp(before, after, sizeof *before) == 0;
    }
    for (int i = 0; i < host_count; i++) {
        struct content tree = *before;
        struct writer moved[HOSTS_MAX];
        if (done & 1U << i) {
            continue;
        }
        memcpy(moved, writers, sizeof moved);
        if (step_on_disk(&tree, moved, i)) {
            clean(&tree);
            if (is_explained(&tree, after, done | 1U << i, moved)) {
                return true;
            }
        }
        bool has_two_steps =
            hosts[i].call == APPEND ||
            (hosts[i].call == EXCLUSIVE && strcmp(before->files[hosts[i].file], "-") == 0);
        if (has_two_steps && hosts[i].error == 0 && !writers[i].is_open) {
            tree = *before;
            memcpy(moved, writers, sizeof moved);
            open_on_disk(&tree, &moved[i], &hosts[i]);
            clean(&tree);
            if (is_explained(&tree, after, done, moved)) {
                return true;
            }
        }
    }
    return false;
}

/* --- One try */

static struct content read_tree(struct cairn *cairn)
{
    struct content tree = { 0 };
    for (int i = 0; i < FILES; i++) {
        struct cairn_request get = { .verb = CAIRN_GET, .key = name_of(i), .key_size = 1 };
        struct cairn_result result;
        bool is_there = cairn_call(cairn, &get, &result) == 0;
        snprintf(tree.files[i], TEXT_MAX, "%.*s", is_there ? (int)result.value_size : 1,
                 is_there ? (const char *)result.value : "-");
        cairn_result_free(&result);
    }
    return tree;
}

static void trace(void *ctx, const struct cairn_request *request)
{
    static const char *const verbs[] = { "get", "get meta", "put", "delete", "setattr", "follow" };
    const struct host *host = ctx;
    print_message("  %7.2f ms  host %d  %s %.*s '%.*s' condition %d version %llu\n",
                  (double)time_ns / 1e6, (int)(host - hosts), verbs[request->verb],
                  (int)request->key_size, (const char *)request->key, (int)request->value_size,
                  (const char *)request->value, request->condition,
                  (unsigned long long)request->version);
}

static void start_host(struct host *host, struct cairn *cairn, int number, int files,
                       bool is_traced)
{
    *host = (struct host){ 0 };
    host->request.host = host;
    host->call = (enum call)(rand() % CALLS);
    host->file = rand() % files;
    host->other = (host->file + 1 + rand() % (files - 1)) % files;
    snprintf(host->text, sizeof host->text, "<%d>", number);
    mount_init(&host->mount, fake_cairn_share(cairn), &everything);
    host->mount.notifier = notifier;
    if (is_traced) {
        fake_cairn_hook(host->mount.cairn, trace, host);
    }
}

static void finish_notifications(void)
{
    while (!notifier_is_idle(notifier)) {
        notifier_step(notifier);
    }
}

/* Each host is as fast as it happens to be: a host's turn is a request that reaches the cluster. */
static bool run_hosts(void)
{
    int pace[HOSTS_MAX] = { 0 }, left = host_count, order = 0;
    for (int i = 0; i < host_count; i++) {
        pace[i] = 1 << rand() % 6;
        order += pace[i];
    }
    for (int i = 0; i < host_count; i++) {
        go_on(&hosts[i]);
    }
    for (int step = 0; step < STEPS_MAX && left > 0; step++) {
        int drawn = rand() % order, i = 0;
        while (i < host_count - 1 && (drawn -= pace[i]) >= 0) {
            i++;
        }
        time_ns += STEP_NS;
        cairn_step(hosts[i].mount.cairn);
        finish_notifications();
        mount_tick(&hosts[i].mount);
        while (!hosts[i].is_done && hosts[i].request.is_answered) {
            go_on(&hosts[i]);
            left -= hosts[i].is_done;
        }
    }
    return left == 0;
}

/* What is written behind the caller's back ends, too. */
static void stop_host(struct host *host)
{
    while (mount_commit_all(&host->mount)) {
        time_ns += STEP_NS;
        cairn_step(host->mount.cairn);
    }
    finish_notifications();
}

static bool try_once(unsigned seed, bool is_traced)
{
    struct cairn *cairn;
    srand(seed);
    time_ns = 0;
    cairn_open(&(struct cairn_options){ 0 }, &cairn, NULL);
    for (int i = 0; i < FILES; i++) {
        struct cairn_request put = {
            .verb = CAIRN_PUT, .key = name_of(i), .key_size = 1, .value = "old", .value_size = 3
        };
        struct cairn_result result;
        if (rand() % 3 > 0) {
            cairn_call(cairn, &put, &result);
        }
    }
    struct content before = read_tree(cairn);
    int files = 2 + rand() % (FILES - 1);
    host_count = 2 + rand() % (HOSTS_MAX - 1);
    for (int i = 0; i < host_count; i++) {
        start_host(&hosts[i], cairn, i, files, is_traced);
    }
    bool has_ended = run_hosts();
    for (int i = 0; i < host_count && has_ended; i++) {
        stop_host(&hosts[i]);
    }
    struct content after = read_tree(cairn);
    bool is_right =
        has_ended && is_explained(&before, &after, 0, (struct writer[HOSTS_MAX]){ { 0 } });
    if (!is_right || is_traced) {
        print_message("RACE=%u%s\n  before: a=%s b=%s c=%s\n", seed, has_ended ? "" : " has no end",
                      before.files[0], before.files[1], before.files[2]);
        for (int i = 0; i < host_count; i++) {
            const struct host *host = &hosts[i];
            print_message("  host %d: %s %s %s: %s\n", i, call_names[host->call],
                          name_of(host->file),
                          host->call == RENAME ? name_of(host->other) : host->text,
                          host->error != 0 ? strerror(host->error) : "ok");
        }
        print_message("  after: a=%s b=%s c=%s\n", after.files[0], after.files[1], after.files[2]);
    }
    for (int i = 0; i < host_count && has_ended; i++) {
        cairn_close(hosts[i].mount.cairn);
        knode_table_fini(&hosts[i].mount);
        inode_table_fini(&hosts[i].mount.inodes);
    }
    cairn_close(cairn);
    return is_right;
}

static void test_some_order_explains_all(void **state)
{
    const char *one = getenv("RACE"), *many = getenv("RACES"), *start = getenv("SEED");
    unsigned count = many != NULL ? (unsigned)atoi(many) : 20000, wrong = 0;
    if (one != NULL) {
        assert_true(try_once((unsigned)atoi(one), true));
        return;
    }
    unsigned first = start != NULL ? (unsigned)atoi(start) : 1;
    for (unsigned i = 0; i < count && wrong < 10; i++) {
        wrong += !try_once(first + i, false);
    }
    assert_int_equal(wrong, 0);
}

/* --- A folder that is renamed while names are made in it */

static void get_to_know(struct host *host)
{
    mount_operations.lookup(&host->request, INODE_ROOT, "d");
    while (!host->request.is_answered) {
        cairn_step(host->mount.cairn);
    }
}

static bool has_key(struct cairn *cairn, const char *folder, const char *name)
{
    char key[16];
    struct cairn_result result;
    struct cairn_request get = { .verb = CAIRN_GET_META, .key = key };
    get.key_size = (size_t)snprintf(key, sizeof key, "%s/%s", folder, name);
    bool is_there = cairn_call(cairn, &get, &result) == 0;
    if (!is_there && name[0] != 0) {
        get.key_size = (size_t)snprintf(key, sizeof key, "%s/%s/", folder, name);
        is_there = cairn_call(cairn, &get, &result) == 0;
    }
    return is_there;
}

static size_t count_below(struct cairn *cairn, const char *folder)
{
    char prefix[16];
    size_t count = 0;
    struct cairn_entry entry;
    struct cairn_scan *scan;
    struct cairn_scan_options options = { .prefix = prefix };
    options.prefix_size = (size_t)snprintf(prefix, sizeof prefix, "%s/", folder);
    assert_int_equal(cairn_scan_open(cairn, &options, &scan), 0);
    while (cairn_scan_next(scan, &entry) == 1) {
        count++;
    }
    cairn_scan_close(scan);
    return count;
}

/* NULL, or what is wrong with what came and what is left. */
static const char *judge_folder(struct cairn *cairn)
{
    const char *name = "d";
    size_t made = 2, winners = 0, movers = 0; /* its marker and a file */
    for (int i = 0; i < host_count; i++) {
        bool is_mover = (int)hosts[i].call == MOVE_FOLDER;
        movers += is_mover;
        winners += is_mover && hosts[i].error == 0;
        name = is_mover && hosts[i].error == 0 ? hosts[i].text : name;
    }
    if (winners != (movers > 0)) {
        return "not one winner";
    }
    for (int i = 0; i < host_count; i++) {
        if ((int)hosts[i].call != MOVE_FOLDER && hosts[i].error == 0) {
            made++;
            if (!has_key(cairn, name, hosts[i].text)) {
                return "a name that was made is missing";
            }
        }
    }
    return !has_key(cairn, name, "") || !has_key(cairn, name, "x")
               ? "what was in the folder is missing"
           : fake_cairn_keys(cairn) != made   ? "something is left over"
           : count_below(cairn, name) != made ? "something is elsewhere"
                                              : NULL;
}

static bool try_folder(unsigned seed, bool is_traced)
{
    static const char *const names[] = { "move folder", "mkdir", "exclusive", "create" };
    struct cairn *cairn;
    struct cairn_result result;
    srand(seed);
    time_ns = 0;
    cairn_open(&(struct cairn_options){ 0 }, &cairn, NULL);
    struct cairn_request marker = { .verb = CAIRN_PUT,
                                    .key = "d/x",
                                    .key_size = 2,
                                    .attributes = { .mask = CAIRN_ATTR_FLAGS,
                                                    .flags = CAIRN_FLAG_DIRECTORY } };
    struct cairn_request file = { .verb = CAIRN_PUT, .key = "d/x", .key_size = 3 };
    cairn_call(cairn, &marker, &result);
    cairn_call(cairn, &file, &result);
    host_count = 2 + rand() % (HOSTS_MAX - 1);
    for (int i = 0; i < host_count; i++) {
        start_host(&hosts[i], cairn, i, 2, is_traced);
        hosts[i].call = i == 0
                            ? (enum call)MOVE_FOLDER
                            : (enum call)(MOVE_FOLDER + rand() % (FOLDER_CALLS_END - MOVE_FOLDER));
        snprintf(hosts[i].text, sizeof hosts[i].text, "n%d", i);
        get_to_know(&hosts[i]);
    }
    time_ns += (uint64_t)(rand() % 2) * 200 * 1000 * 1000; /* what is known of it may be old */
    bool has_ended = run_hosts();
    for (int i = 0; i < host_count && has_ended; i++) {
        stop_host(&hosts[i]);
    }
    const char *wrong = has_ended ? judge_folder(cairn) : "no end";
    if (wrong != NULL || is_traced) {
        print_message("FOLDER_RACE=%u: %s\n", seed, wrong != NULL ? wrong : "right");
        for (int i = 0; i < host_count; i++) {
            print_message("  host %d: %s %s: %s\n", i, names[(int)hosts[i].call - MOVE_FOLDER],
                          hosts[i].text, hosts[i].error != 0 ? strerror(hosts[i].error) : "ok");
        }
    }
    for (int i = 0; i < host_count && has_ended; i++) {
        cairn_close(hosts[i].mount.cairn);
        knode_table_fini(&hosts[i].mount);
        inode_table_fini(&hosts[i].mount.inodes);
    }
    cairn_close(cairn);
    return wrong == NULL;
}

static void test_a_renamed_folder_stays_away(void **state)
{
    const char *one = getenv("FOLDER_RACE"), *many = getenv("RACES"), *start = getenv("SEED");
    unsigned count = many != NULL ? (unsigned)atoi(many) : 5000, wrong = 0;
    if (one != NULL) {
        assert_true(try_folder((unsigned)atoi(one), true));
        return;
    }
    unsigned first = start != NULL ? (unsigned)atoi(start) : 1;
    for (unsigned i = 0; i < count && wrong < 10; i++) {
        wrong += !try_folder(first + i, false);
    }
    assert_int_equal(wrong, 0);
}

/* --- Single interleavings on one host, whose file "a" has the value "old" */

static int await_result(struct fuse_req *request)
{
    for (int step = 0; step < STEPS_MAX && !request->is_answered; step++) {
        time_ns += STEP_NS;
        cairn_step(request->host->mount.cairn);
        finish_notifications();
        mount_tick(&request->host->mount);
    }
    assert_true(request->is_answered);
    request->is_answered = false;
    return request->error;
}

static void await_reply(struct fuse_req *request)
{
    assert_int_equal(await_result(request), 0);
}

static struct host *begin_single(void)
{
    struct host *host = &hosts[0];
    struct cairn *cairn;
    struct cairn_result result;
    struct cairn_request put = {
        .verb = CAIRN_PUT, .key = "a", .key_size = 1, .value = "old", .value_size = 3
    };
    assert_int_equal(cairn_open(&(struct cairn_options){ 0 }, &cairn, NULL), 0);
    assert_int_equal(cairn_call(cairn, &put, &result), 0);
    start_host(host, cairn, 0, 2, false);
    cairn_close(cairn);
    look_up(host, 0);
    await_reply(&host->request);
    host->node = host->request.entry.ino;
    return host;
}

static struct fuse_file_info open_single(struct host *host, int flags)
{
    mount_operations.open(&host->request, host->node, &(struct fuse_file_info){ .flags = flags });
    await_reply(&host->request);
    return host->request.file;
}

static void release_single(struct host *host, struct fuse_file_info *file)
{
    mount_operations.release(&host->request, host->node, file);
    await_reply(&host->request);
}

static void end_single(struct host *host)
{
    stop_host(host);
    free(host->mount.pool.damage.files);
    LIST_FOR_SAFE(loss, &host->mount.pool.writeback.losses)
    {
        free(loss); /* the link is its first member */
    }
    locks_free(host->mount.locks);
    cairn_close(host->mount.cairn);
    knode_table_fini(&host->mount);
    inode_table_fini(&host->mount.inodes);
}

static void start_chmod(struct host *host, mode_t mode)
{
    mount_operations.setattr(&host->request, host->node, &(struct stat){ .st_mode = mode },
                             FUSE_SET_ATTR_MODE, NULL);
}

/* Another host writes after the chmod, and a lookup brings that record before the chmod's reply. */
static void test_an_overtaken_chmod_leaves_the_bytes_outdated(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info file = open_single(host, O_RDWR);
    struct data *data = description_of(&file)->data;
    start_chmod(host, 0600);
    await_reply(&host->request);
    assert_true(data_is_ready(data));

    struct cairn_meta theirs = data->inode->meta;
    theirs.version += 100;
    start_chmod(host, 0640);
    assert_false(host->request.is_answered);
    inode_note(data->inode, &theirs);
    await_reply(&host->request);
    assert_int_not_equal(data->base_version, theirs.version);
    assert_false(data_is_ready(data));
    release_single(host, &file);
    end_single(host);
}

static uint64_t own_version;

static void note_own(struct mount *mount, const struct own_change *change)
{
    own_version = change->version;
}

/* The version before it may be another host's, whose event -o notify has yet to raise. */
static void test_a_chmod_claims_only_its_own_version(void **state)
{
    struct host *host = begin_single();
    struct cairn_request get = { .verb = CAIRN_GET_META, .key = "a", .key_size = 1 };
    struct cairn_result result;
    host->mount.note_own = note_own;
    start_chmod(host, 0600);
    await_reply(&host->request);
    assert_int_equal(cairn_call(host->mount.cairn, &get, &result), 0);
    assert_int_equal(own_version, result.meta.version);
    end_single(host);
}

static struct fuse_file_info open_and_append(struct host *host)
{
    struct fuse_file_info log = open_single(host, O_WRONLY | O_APPEND);
    mount_operations.write(&host->request, host->node, "+1", 2, 3, &log);
    await_reply(&host->request);
    return log;
}

static void lock_range(struct host *host, struct fuse_file_info *file)
{
    file->lock_owner = 7;
    mount_operations.setlk(&host->request, host->node, file, &(struct flock){ .l_type = F_WRLCK },
                           false);
    await_reply(&host->request);
}

enum store_call { BY_FSYNC, BY_CLOSE, BY_UNLOCKING_CLOSE, STORE_CALLS };

static void store_during_unlink(enum store_call call, bool unlink_fails)
{
    struct host *host = begin_single();
    struct fuse_req removal = { .host = host };
    struct fuse_file_info log = open_single(host, O_WRONLY | O_APPEND);
    if (call == BY_UNLOCKING_CLOSE) {
        lock_range(host, &log);
    }
    mount_operations.write(&host->request, host->node, "+1", 2, 3, &log);
    await_reply(&host->request);
    fake_cairn_fail(host->mount.cairn, 0, unlink_fails, CAIRN_UNAVAILABLE, false);
    mount_operations.unlink(&removal, INODE_ROOT, "a");
    if (call == BY_FSYNC) {
        mount_operations.fsync(&host->request, host->node, false, &log);
    } else {
        mount_operations.flush(&host->request, host->node, &log);
    }
    await_reply(&host->request);
    assert_int_equal(await_result(&removal), unlink_fails ? EIO : 0);
    assert_string_equal(read_tree(host->mount.cairn).files[0], unlink_fails ? "old+1" : "-");
    release_single(host, &log);
    end_single(host);
}

static void test_a_store_waits_for_a_removal(void **state)
{
    for (int call = 0; call < STORE_CALLS; call++) {
        store_during_unlink((enum store_call)call, true);
        store_during_unlink((enum store_call)call, false);
    }
}

static void test_appends_outlast_a_slow_failed_unlink(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info log = open_and_append(host);
    fake_cairn_fail(host->mount.cairn, 0, 1, CAIRN_UNAVAILABLE, false);
    mount_operations.unlink(&host->request, INODE_ROOT, "a");
    time_ns += (uint64_t)200 * 1000 * 1000; /* the time to store them passes */
    mount_tick(&host->mount);
    assert_int_equal(await_result(&host->request), EIO);
    time_ns += (uint64_t)100 * 1000 * 1000;
    mount_tick(&host->mount);
    cairn_step(host->mount.cairn);
    assert_string_equal(read_tree(host->mount.cairn).files[0], "old+1");
    release_single(host, &log);
    end_single(host);
}

/* The nodes have forgotten the put, and equal bytes may be another host's. */
static void test_an_unlocking_close_reports_appends_in_doubt(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info log = open_single(host, O_WRONLY | O_APPEND);
    lock_range(host, &log);
    mount_operations.write(&host->request, host->node, "+1", 2, 3, &log);
    await_reply(&host->request);
    fake_cairn_fail(host->mount.cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, true);
    time_ns += (uint64_t)100 * 1000 * 1000;
    mount_tick(&host->mount);
    cairn_step(host->mount.cairn);
    assert_true(description_of(&log)->data->is_in_doubt);
    mount_operations.flush(&host->request, host->node, &log);
    assert_int_equal(await_result(&host->request), ESTALE);
    assert_string_equal(read_tree(host->mount.cairn).files[0], "old+1");
    release_single(host, &log);
    end_single(host);
}

/* The client library gives this error if a chunk that the commit needs has been freed. */
static void test_a_store_that_misses_a_chunk_fails(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info log = open_and_append(host);
    fake_cairn_fail(host->mount.cairn, 0, 1, CAIRN_SNAPSHOT_LOST, false);
    mount_operations.fsync(&host->request, host->node, false, &log);
    assert_int_equal(await_result(&host->request), EIO);
    mount_operations.fsync(&host->request, host->node, false, &log);
    await_reply(&host->request);
    assert_string_equal(read_tree(host->mount.cairn).files[0], "old+1");
    release_single(host, &log);
    end_single(host);
}

static void test_every_refusal_of_a_store_is_reported(void **state)
{
    static const int codes[] = {
#define ERROR(name, number, retry, http, errno_, sqlstate, exit, text) -(number),
#include "tbl/errors.def"
#undef ERROR
    };
    for (size_t i = 0; i < sizeof codes / sizeof *codes; i++) {
        struct host *host = begin_single();
        struct fuse_file_info log = open_and_append(host);
        fake_cairn_fail(host->mount.cairn, 0, 1, codes[i], false);
        mount_operations.fsync(&host->request, host->node, false, &log);
        int error = await_result(&host->request);
        assert_int_not_equal(error, EAGAIN);
        assert_string_equal(read_tree(host->mount.cairn).files[0], error == 0 ? "old+1" : "old");
        release_single(host, &log);
        end_single(host);
    }
}

/* Refuses the host's puts of appended bytes, before their condition is checked. */
static void refuse_appends(void *ctx, const struct cairn_request *request)
{
    if (request->verb == CAIRN_PUT && request->value_size > 0 &&
        memchr(request->value, '+', request->value_size) != NULL) {
        fake_cairn_fail(ctx, 0, 1, CAIRN_QUOTA, false);
    }
}

static void test_a_log_without_room_can_be_renamed(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info log = open_and_append(host);
    fake_cairn_hook(host->mount.cairn, refuse_appends, host->mount.cairn);
    mount_operations.rename(&host->request, INODE_ROOT, "a", INODE_ROOT, "b", 0);
    await_reply(&host->request);
    assert_string_equal(read_tree(host->mount.cairn).files[1], "old");
    mount_operations.fsync(&host->request, host->node, false, &log);
    assert_int_equal(await_result(&host->request), EDQUOT);

    fake_cairn_hook(host->mount.cairn, NULL, NULL);
    mount_operations.fsync(&host->request, host->node, false, &log);
    await_reply(&host->request);
    assert_string_equal(read_tree(host->mount.cairn).files[0], "-");
    assert_string_equal(read_tree(host->mount.cairn).files[1], "old+1");
    release_single(host, &log);
    end_single(host);
}

/* The rename would publish the old contents. */
static void test_a_rewrite_without_room_is_not_renamed(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info file = open_single(host, O_WRONLY | O_TRUNC);
    mount_operations.write(&host->request, host->node, "+new", 4, 0, &file);
    await_reply(&host->request);
    fake_cairn_hook(host->mount.cairn, refuse_appends, host->mount.cairn);
    mount_operations.rename(&host->request, INODE_ROOT, "a", INODE_ROOT, "b", 0);
    assert_int_equal(await_result(&host->request), EDQUOT);
    assert_string_equal(read_tree(host->mount.cairn).files[1], "-");
    release_single(host, &file);
    end_single(host);
}

static void write_elsewhere(struct host *host, const char *text)
{
    struct cairn_request put = {
        .verb = CAIRN_PUT, .key = "a", .key_size = 1, .value = text, .value_size = strlen(text)
    };
    struct cairn_result result;
    assert_int_equal(cairn_call(host->mount.cairn, &put, &result), 0);
}

static void assert_bytes(struct fuse_file_info *file, const char *text)
{
    const struct buffer *buffer = &description_of(file)->data->buffer;
    assert_int_equal(buffer->size, strlen(text));
    assert_memory_equal(buffer->bytes, text, strlen(text));
}

static void test_a_log_without_room_shows_the_newest_version(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info log = open_and_append(host);
    fake_cairn_hook(host->mount.cairn, refuse_appends, host->mount.cairn);
    write_elsewhere(host, "new");
    struct fuse_file_info reader = open_single(host, O_RDONLY);
    assert_bytes(&reader, "new+1");
    release_single(host, &reader);

    write_elsewhere(host, "cut");
    lock_range(host, &log);
    assert_bytes(&log, "cut+1");
    mount_operations.flush(&host->request, host->node, &log);
    assert_int_equal(await_result(&host->request), EDQUOT);
    assert_string_equal(read_tree(host->mount.cairn).files[0], "cut");
    release_single(host, &log);
    end_single(host);
}

static void lock_during_unlink(bool unlink_fails)
{
    struct host *host = begin_single();
    struct fuse_req removal = { .host = host };
    struct fuse_file_info file = open_single(host, O_RDWR);
    lock_range(host, &file);
    write_elsewhere(host, "new");
    /* The removal of a locked file first reads two tables (lock/owners.c). */
    fake_cairn_fail(host->mount.cairn, 2, unlink_fails, CAIRN_UNAVAILABLE, false);
    mount_operations.unlink(&removal, INODE_ROOT, "a");
    time_ns += STEP_NS;
    cairn_step(host->mount.cairn);
    assert_true(description_of(&file)->data->naming == NAMING_UNLINKING);
    lock_range(host, &file); /* needs no request, so the unlink is still in flight */
    assert_int_equal(await_result(&removal), unlink_fails ? EIO : 0);
    if (unlink_fails) {
        assert_bytes(&file, "new");
    }
    release_single(host, &file);
    end_single(host);
}

static void test_a_lock_waits_for_a_removal(void **state)
{
    lock_during_unlink(true);
    lock_during_unlink(false);
}

static void refuse_file(void *ctx, const struct cairn_request *request)
{
    if (request->key_size == 1) {
        fake_cairn_fail(ctx, 0, 1, CAIRN_UNAVAILABLE, false);
    }
}

static size_t count_locks(struct host *host, struct fuse_file_info *file)
{
    return lock_object_count(lockers_object(description_of(file)->knode->inode));
}

/* The process has byte 0, and asks for a range while the file cannot be read or stored. */
static void lock_without_refresh(off_t start, bool has_appends)
{
    struct host *host = begin_single();
    struct fuse_file_info file = open_single(host, O_WRONLY | O_APPEND);
    struct flock range = { .l_type = F_WRLCK, .l_len = 1 };
    file.lock_owner = 7;
    mount_operations.setlk(&host->request, host->node, &file, &range, false);
    await_reply(&host->request);
    if (has_appends) {
        mount_operations.write(&host->request, host->node, "+1", 2, 3, &file);
        await_reply(&host->request);
    }
    fake_cairn_hook(host->mount.cairn, refuse_file, host->mount.cairn);
    range = (struct flock){ .l_type = F_WRLCK, .l_start = start, .l_len = 5 };
    mount_operations.setlk(&host->request, host->node, &file, &range, false);
    assert_int_equal(await_result(&host->request), EIO);
    assert_int_equal(count_locks(host, &file), 1);
    fake_cairn_hook(host->mount.cairn, NULL, NULL);
    release_single(host, &file);
    end_single(host);
}

static void test_a_lock_whose_refresh_fails_is_released(void **state)
{
    for (int has_appends = 0; has_appends < 2; has_appends++) {
        lock_without_refresh(10, has_appends);
        lock_without_refresh(0, has_appends); /* unless that would release byte 0 too */
    }
}

/* The host stands still, and a rival ends its session. */
static void stand_still(void)
{
    char key[INTERNAL_KEY_BYTES];
    struct cairn_result result;
    session_key(hosts[0].mount.locks->session.id, key);
    struct cairn_request removal = { .verb = CAIRN_DELETE, .key = key, .key_size = strlen(key) };
    time_ns += lock_times_usual.dead_us * 1000;
    assert_int_equal(cairn_call(hosts[0].mount.cairn, &removal, &result), 0);
}

static void await_heartbeat(struct host *host)
{
    mount_tick(&host->mount);
    cairn_step(host->mount.cairn);
}

static void refuse_file_late(void *ctx, const struct cairn_request *request)
{
    if (request->key_size == 1) {
        stand_still();
        refuse_file(ctx, request);
    }
}

static void start_byte_lock(struct host *host, struct fuse_file_info *file, short type, off_t byte)
{
    struct flock range = { .l_type = type, .l_start = byte, .l_len = 1 };
    file->lock_owner = 7;
    mount_operations.setlk(&host->request, host->node, file, &range, false);
}

/* The session ends during a request for a second lock, or during the refresh that follows it. */
static void test_a_further_lock_hides_no_lost_one(void **state)
{
    for (int is_in_refresh = 0; is_in_refresh < 2; is_in_refresh++) {
        struct host *host = begin_single();
        struct fuse_file_info file = open_single(host, O_RDWR);
        start_byte_lock(host, &file, F_WRLCK, 0);
        await_reply(&host->request);
        start_byte_lock(host, &file, F_WRLCK, 10);
        if (is_in_refresh) {
            fake_cairn_hook(host->mount.cairn, refuse_file_late, host->mount.cairn);
        } else {
            stand_still();
        }
        assert_int_equal(await_result(&host->request), EIO);
        fake_cairn_hook(host->mount.cairn, NULL, NULL);
        await_heartbeat(host);
        mount_operations.write(&host->request, host->node, "x", 1, 0, &file);
        assert_int_equal(await_result(&host->request), EIO);
        release_single(host, &file);
        end_single(host);
    }
}

static void test_a_grant_to_an_expired_session_is_asked_for_again(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info file = open_single(host, O_RDWR);
    start_byte_lock(host, &file, F_WRLCK, 0);
    await_reply(&host->request);
    start_byte_lock(host, &file, F_UNLCK, 0);
    await_reply(&host->request);
    start_byte_lock(host, &file, F_WRLCK, 0);
    stand_still();
    await_reply(&host->request);
    assert_int_equal(count_locks(host, &file), 1);
    release_single(host, &file);
    end_single(host);
}

static void start_lock(struct fuse_req *request, struct fuse_file_info file, uint64_t owner,
                       struct flock range)
{
    file.lock_owner = owner;
    mount_operations.setlk(request, request->host->node, &file, &range, false);
}

static int lock_as(struct host *host, struct fuse_file_info file, uint64_t owner, short type,
                   off_t byte)
{
    start_lock(&host->request, file, owner,
               (struct flock){ .l_type = type, .l_start = byte, .l_len = 1 });
    return await_result(&host->request);
}

/* Opens the file, and gives it the number that its first lock needs. */
static struct fuse_file_info open_for_locks(struct host *host, int flags)
{
    struct fuse_file_info file = open_single(host, flags);
    assert_int_equal(lock_as(host, file, 1, F_RDLCK, 0), 0);
    assert_int_equal(lock_as(host, file, 1, F_UNLCK, 0), 0);
    return file;
}

static void refuse_file_once(void *ctx, const struct cairn_request *request)
{
    if (request->key_size == 1) {
        refuse_file(ctx, request);
        fake_cairn_hook(ctx, NULL, NULL);
    }
}

static bool is_lock_prepared(const struct host *host)
{
    const struct lock_object *object =
        container_of(host->mount.locks->objects.next, struct lock_object, link);
    return object->current != NULL && object->current->state == REQUEST_PREPARING;
}

/* The second thread asks before the first one's grant, or during its refresh. */
static void test_a_failed_lock_leaves_that_of_another_thread(void **state)
{
    for (int is_in_refresh = 0; is_in_refresh < 2; is_in_refresh++) {
        struct host *host = begin_single();
        struct fuse_req first = { .host = host }, second = { .host = host };
        struct fuse_file_info file = open_for_locks(host, O_RDWR);
        fake_cairn_delay_ms(host->mount.cairn, 1);
        fake_cairn_hook(host->mount.cairn, refuse_file_once, host->mount.cairn);
        start_lock(&first, file, 7, (struct flock){ .l_type = F_WRLCK, .l_len = 10 });
        while (is_in_refresh && !is_lock_prepared(host)) {
            time_ns += STEP_NS;
            cairn_step(host->mount.cairn);
        }
        assert_false(first.is_answered);
        start_lock(&second, file, 7,
                   (struct flock){ .l_type = F_WRLCK, .l_start = 5, .l_len = 10 });
        assert_int_equal(await_result(&first), EIO);
        await_reply(&second);
        fake_cairn_delay_ms(host->mount.cairn, 0);
        assert_int_equal(lock_as(host, file, 8, F_WRLCK, 5), EAGAIN);
        release_single(host, &file);
        end_single(host);
    }
}

/* A child has inherited the first descriptor, so its RELEASE comes long after the parent's close. */
static void test_a_late_release_leaves_a_newer_lock(void **state)
{
    for (int has_flush = 0; has_flush < 2; has_flush++) {
        struct host *host = begin_single();
        struct fuse_file_info old = open_single(host, has_flush ? O_RDWR : O_RDONLY);
        assert_int_equal(lock_as(host, old, 7, F_RDLCK, 0), 0);
        if (has_flush) {
            old.lock_owner = 7;
            mount_operations.flush(&host->request, host->node, &old);
            await_reply(&host->request);
        }
        struct fuse_file_info new = open_single(host, O_RDWR), probe = open_single(host, O_RDWR);
        assert_int_equal(lock_as(host, new, 7, F_WRLCK, 0), 0);
        release_single(host, &old);
        assert_int_equal(lock_as(host, probe, 8, F_WRLCK, 0), EAGAIN);
        release_single(host, &new);
        assert_int_equal(lock_as(host, probe, 8, F_WRLCK, 0), 0);
        release_single(host, &probe);
        end_single(host);
    }
}

/* The RELEASE waits for a neighbour's commit, or it comes late by itself. */
static void test_a_release_leaves_a_lock_that_is_being_taken(void **state)
{
    for (int has_commit = 0; has_commit < 2; has_commit++) {
        struct host *host = begin_single();
        struct fuse_req request = { .host = host };
        struct fuse_file_info old = open_single(host, O_RDONLY), new = open_single(host, O_RDWR),
                              neighbour = open_single(host, O_RDWR);
        assert_int_equal(lock_as(host, old, 7, F_RDLCK, 0), 0);
        assert_int_equal(lock_as(host, neighbour, 8, F_WRLCK, 2), 0);
        fake_cairn_delay_ms(host->mount.cairn, 1);
        if (has_commit) {
            mount_operations.write(&host->request, host->node, "x", 1, 2, &neighbour);
            await_reply(&host->request);
            mount_operations.release(&host->request, host->node, &old);
        }
        start_lock(&request, new, 7, (struct flock){ .l_type = F_WRLCK, .l_start = 1, .l_len = 1 });
        if (!has_commit) {
            mount_operations.release(&host->request, host->node, &old);
        }
        await_reply(&host->request);
        await_reply(&request);
        fake_cairn_delay_ms(host->mount.cairn, 0);
        assert_int_equal(lock_as(host, neighbour, 8, F_WRLCK, 1), EAGAIN);
        assert_int_equal(lock_as(host, neighbour, 8, F_WRLCK, 0), 0);
        release_single(host, &new);
        assert_int_equal(lock_as(host, neighbour, 8, F_WRLCK, 1), 0);
        release_single(host, &neighbour);
        end_single(host);
    }
}

/* Two processes share the descriptor. The unlock begins while the mount has no lock on the file. */
static void test_a_needless_unlock_hides_no_lock(void **state)
{
    struct host *host = begin_single();
    struct fuse_req request = { .host = host };
    struct fuse_file_info shared = open_for_locks(host, O_WRONLY),
                          probe = open_single(host, O_RDWR);
    mount_operations.write(&host->request, host->node, "x", 1, 0, &shared);
    await_reply(&host->request);
    fake_cairn_delay_ms(host->mount.cairn, 1);
    start_lock(&request, shared, 7, (struct flock){ .l_type = F_WRLCK });
    assert_int_equal(lock_as(host, shared, 8, F_UNLCK, 0), 0);
    await_reply(&request);
    fake_cairn_delay_ms(host->mount.cairn, 0);
    release_single(host, &shared);
    assert_int_equal(lock_as(host, probe, 9, F_WRLCK, 0), 0);
    release_single(host, &probe);
    end_single(host);
}

static int write_result(struct host *host, struct fuse_file_info *file)
{
    mount_operations.write(&host->request, host->node, "x", 1, 0, file);
    return await_result(&host->request);
}

/* Each descriptor has unlocked byte 0, and all but the first are still behind another lock. */
static void test_only_holders_hear_of_lost_locks(void **state)
{
    enum { UNLOCKED, WITH_RANGE, WITH_FLOCK, SHARED, COUNT };
    struct host *host = begin_single();
    struct fuse_file_info files[COUNT];
    for (size_t i = 0; i < COUNT; i++) {
        files[i] = open_single(host, O_RDWR);
    }
    assert_int_equal(lock_as(host, files[WITH_RANGE], 1 + WITH_RANGE, F_RDLCK, 1), 0);
    assert_int_equal(lock_as(host, files[SHARED], 9, F_RDLCK, 1), 0);
    mount_operations.flock(&host->request, host->node, &files[WITH_FLOCK], LOCK_SH);
    await_reply(&host->request);
    for (size_t i = 0; i < COUNT; i++) {
        assert_int_equal(lock_as(host, files[i], 1 + i, F_WRLCK, 0), 0);
        assert_int_equal(lock_as(host, files[i], 1 + i, F_UNLCK, 0), 0);
    }
    stand_still();
    await_heartbeat(host);
    for (size_t i = COUNT; i-- > 0;) {
        assert_int_equal(write_result(host, &files[i]), i == UNLOCKED ? 0 : EIO);
        release_single(host, &files[i]);
    }
    end_single(host);
}

/* The kernel sends no FLUSH when they close their copies of a read-only descriptor. */
static void test_a_release_ends_the_locks_of_all_processes(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info shared = open_single(host, O_RDONLY), probe = open_single(host, O_RDWR);
    for (uint64_t owner = 1; owner <= 3; owner++) {
        assert_int_equal(lock_as(host, shared, owner, F_RDLCK, 0), 0);
    }
    release_single(host, &shared);
    assert_int_equal(lock_as(host, probe, 8, F_WRLCK, 0), 0);
    release_single(host, &probe);
    end_single(host);
}

/* The failed close has released the lock, and the next holder writes before the RELEASE. */
static void fail_a_locked_rewrite(int status, bool is_applied)
{
    struct host *host = begin_single();
    struct fuse_file_info file = open_single(host, O_WRONLY | O_TRUNC);
    lock_range(host, &file);
    mount_operations.write(&host->request, host->node, "mine", 4, 0, &file);
    await_reply(&host->request);
    fake_cairn_fail(host->mount.cairn, 0, 1, status, is_applied);
    mount_operations.flush(&host->request, host->node, &file);
    assert_int_equal(await_result(&host->request), EIO);
    struct cairn_request put = { .verb = CAIRN_PUT,
                                 .key = "a",
                                 .key_size = 1,
                                 .value = "next",
                                 .value_size = 4,
                                 .id = description_of(&file)->data->inode->id };
    struct cairn_result result;
    assert_int_equal(strcmp(read_tree(host->mount.cairn).files[0], "mine") == 0, is_applied);
    assert_int_equal(cairn_call(host->mount.cairn, &put, &result), 0);
    look_up(host, 0); /* a put would now be conditional on that version */
    await_reply(&host->request);
    release_single(host, &file);
    stop_host(host);
    assert_string_equal(read_tree(host->mount.cairn).files[0], "next");
    end_single(host);
}

static void test_a_lock_does_not_repeat_a_failed_rewrite(void **state)
{
    fail_a_locked_rewrite(CAIRN_UNKNOWN_OUTCOME, true);
    fail_a_locked_rewrite(CAIRN_TIMEOUT, false);
}

/* The kernel reports one signal only. It comes while the upgrade gives up its shared lock. */
static void test_an_early_signal_ends_an_upgrade(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info files[] = { open_single(host, O_RDWR), open_single(host, O_RDWR) };
    for (size_t i = 0; i < 2; i++) {
        mount_operations.flock(&host->request, host->node, &files[i], LOCK_SH);
        await_reply(&host->request);
    }
    mount_operations.flock(&host->request, host->node, &files[0], LOCK_EX);
    host->request.interrupt(&host->request, host->request.interrupt_arg);
    mount_tick(&host->mount);
    assert_int_equal(await_result(&host->request), EINTR);
    release_single(host, &files[0]);
    release_single(host, &files[1]);
    end_single(host);
}

/* The stat waits behind a rename's pause, and the only reader closes the file meanwhile. */
static void test_a_killed_stat_may_be_the_last_user_of_a_file(void **state)
{
    struct host *host = begin_single();
    struct fuse_req stat = { .host = host };
    struct fuse_file_info reader = open_single(host, O_RDONLY);
    struct inode *inode = description_of(&reader)->data->inode;
    struct file_pause pause = { .inode = inode, .is_holding = true };
    list_append(&host->mount.pool.pauses, &pause.link);
    mount_operations.getattr(&stat, host->node, NULL);
    struct op *waiting = host->mount.ops;
    mount_operations.release(&host->request, host->node, &reader);
    await_reply(&host->request);
    assert_int_equal(inode->data->references, 1);
    waiting->cancel(waiting);
    assert_int_equal(await_result(&stat), EINTR);
    list_remove(&pause.link);
    end_single(host);
}

static void test_an_unlink_removes_a_new_file_that_may_be_stored(void **state)
{
    for (int is_applied = 0; is_applied < 2; is_applied++) {
        struct host *host = begin_single();
        struct fuse_file_info file = { .flags = O_WRONLY | O_CREAT };
        mount_operations.create(&host->request, INODE_ROOT, "b", 0644, &file);
        await_reply(&host->request);
        host->node = host->request.entry.ino;
        file = host->request.file;
        mount_operations.write(&host->request, host->node, "new", 3, 0, &file);
        await_reply(&host->request);
        fake_cairn_fail(host->mount.cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, is_applied);
        mount_operations.fsync(&host->request, host->node, false, &file);
        assert_int_equal(await_result(&host->request), EIO);
        mount_operations.unlink(&host->request, INODE_ROOT, "b");
        await_reply(&host->request);
        assert_bytes(&file, "new");
        release_single(host, &file);
        stop_host(host);
        assert_string_equal(read_tree(host->mount.cairn).files[1], "-");
        end_single(host);
    }
}

static unsigned reads_until_refusal;

static void refuse_one_read(void *ctx, const struct cairn_request *request)
{
    if (request->key_size == 1 && reads_until_refusal-- == 0) {
        refuse_file(ctx, request);
    }
}

/* A read-only mount locks the file's key, and then reads the record again. Each read fails once. */
static void test_a_failed_lock_of_a_key_leaves_no_thread_deceived(void **state)
{
    for (unsigned reads = 0; reads < 6; reads++) {
        struct host *host = begin_single();
        struct fuse_req threads[] = { { .host = host }, { .host = host } };
        struct fuse_file_info file = open_single(host, O_RDONLY), probe = open_single(host, O_RDWR);
        host->mount.is_read_only = true;
        reads_until_refusal = reads;
        fake_cairn_hook(host->mount.cairn, refuse_one_read, host->mount.cairn);
        for (off_t i = 0; i < 2; i++) {
            start_lock(&threads[i], file, 7,
                       (struct flock){ .l_type = F_RDLCK, .l_start = 5 * i, .l_len = 10 });
        }
        int errors[] = { await_result(&threads[0]), await_result(&threads[1]) };
        fake_cairn_hook(host->mount.cairn, NULL, NULL);
        if (errors[0] == 0 || errors[1] == 0) {
            assert_int_equal(lock_as(host, probe, 8, F_WRLCK, 5), EAGAIN);
        }
        release_single(host, &file);
        start_lock(&host->request, probe, 8, (struct flock){ .l_type = F_WRLCK });
        await_reply(&host->request);
        release_single(host, &probe);
        end_single(host);
    }
}

static void test_a_lost_file_counts_once(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info file = { .flags = O_WRONLY | O_CREAT };
    host->mount.pool.writeback.is_on = true;
    mount_operations.mkdir(&host->request, INODE_ROOT, "d", 0755);
    await_reply(&host->request);
    fuse_ino_t directory = host->request.entry.ino;
    mount_operations.create(&host->request, directory, "f", 0644, &file);
    await_reply(&host->request);
    host->node = host->request.entry.ino;
    file = host->request.file;
    mount_operations.write(&host->request, host->node, "+1", 2, 0, &file);
    await_reply(&host->request);

    fake_cairn_hook(host->mount.cairn, refuse_appends, host->mount.cairn);
    mount_operations.flush(&host->request, host->node, &file);
    await_reply(&host->request);
    release_single(host, &file);
    start_chmod(host, 0600);
    await_reply(&host->request);
    assert_int_equal(host->mount.pool.backlog.deferred_count, 2);
    mount_operations.fsyncdir(&host->request, INODE_ROOT, false, NULL);
    assert_int_equal(await_result(&host->request), EDQUOT);
    assert_int_equal(host->mount.pool.writeback.loss_count, 1);

    mount_operations.unlink(&host->request, directory, "f"); /* its bytes are still kept */
    await_reply(&host->request);
    mount_operations.rmdir(&host->request, INODE_ROOT, "d");
    await_reply(&host->request);
    mount_operations.fsyncdir(&host->request, INODE_ROOT, false, NULL);
    await_result(&host->request);
    assert_int_equal(host->mount.pool.writeback.loss_count, 0);
    end_single(host);
}

/* --- The backlog */

static void pass_seconds(struct host *host, unsigned seconds)
{
    for (unsigned i = 0; i < 100 * seconds; i++) {
        time_ns += (uint64_t)10 * 1000 * 1000;
        cairn_step(host->mount.cairn);
        finish_notifications();
        mount_tick(&host->mount);
    }
}

static int refusal; /* of the puts that contain '+'; 0: none */

static void refuse_marked(void *ctx, const struct cairn_request *request)
{
    if (refusal != 0 && request->verb == CAIRN_PUT && request->value_size > 0 &&
        memchr(request->value, '+', request->value_size) != NULL) {
        fake_cairn_fail(ctx, 0, 1, refusal, false);
    }
}

static struct host *begin_refusing(int status)
{
    struct host *host = begin_single();
    refusal = status;
    fake_cairn_hook(host->mount.cairn, refuse_marked, host->mount.cairn);
    return host;
}

/* Returns the result of the close. */
static int write_and_close(struct host *host, struct fuse_file_info file, const char *text)
{
    mount_operations.write(&host->request, host->node, text, strlen(text), 0, &file);
    await_reply(&host->request);
    mount_operations.flush(&host->request, host->node, &file);
    int error = await_result(&host->request);
    release_single(host, &file);
    return error;
}

static int rewrite(struct host *host, const char *text)
{
    return write_and_close(host, open_single(host, O_WRONLY | O_TRUNC), text);
}

static void assert_file(struct host *host, int file, const char *text)
{
    assert_string_equal(read_tree(host->mount.cairn).files[file], text);
}

static void test_a_failed_close_is_stored_later(void **state)
{
    static const int refusals[] = { CAIRN_UNAVAILABLE, CAIRN_QUOTA, CAIRN_STORE_FULL };
    for (size_t i = 0; i < sizeof refusals / sizeof *refusals; i++) {
        struct host *host = begin_refusing(refusals[i]);
        struct fake_cairn_counts counts;
        assert_int_not_equal(rewrite(host, "+new"), 0);
        pass_seconds(host, 1200);
        fake_cairn_counts(host->mount.cairn, &counts);
        assert_in_range(counts.puts, 0, 400); /* it backs off */
        assert_file(host, 0, "old");
        struct fuse_file_info reader = open_single(host, O_RDONLY);
        assert_bytes(&reader, "+new");
        release_single(host, &reader);
        refusal = 0;
        pass_seconds(host, 5);
        assert_file(host, 0, "+new");
        assert_int_equal(host->mount.pool.backlog.entry_count, 0);
        end_single(host);
    }
}

static void test_a_late_store_yields_to_other_hosts(void **state)
{
    enum { REWRITTEN, REMOVED, REPLACED, CASES };
    for (int change = 0; change < CASES; change++) {
        struct host *host = begin_refusing(CAIRN_UNAVAILABLE);
        struct cairn_request request = { .verb = CAIRN_DELETE, .key = "a", .key_size = 1 };
        struct cairn_result result;
        assert_int_equal(rewrite(host, "first"), 0); /* gives the file an id */
        uint64_t id = knode_find(&host->mount, host->node)->inode->id;
        assert_int_equal(rewrite(host, "+new"), EIO);
        if (change != REMOVED) {
            request.verb = CAIRN_PUT;
            request.value = "theirs";
            request.value_size = 6;
            request.id = change == REWRITTEN ? id : id + 1;
        }
        assert_int_equal(cairn_call(host->mount.cairn, &request, &result), 0);
        look_up(host, 0); /* the mount learns of that version */
        await_result(&host->request);
        refusal = 0;
        pass_seconds(host, 5);
        assert_file(host, 0, change == REMOVED ? "-" : "theirs");
        assert_int_equal(host->mount.pool.backlog.entry_count, 0);
        assert_int_equal(host->mount.pool.damage.count, 1); /* it was saved */
        end_single(host);
    }
}

static void test_a_later_local_change_cancels_a_late_store(void **state)
{
    enum { REMOVAL, STORED_REWRITE, KEPT_REWRITE, CASES };
    static const char *const results[] = { "-", "second", "+second" };
    for (int change = 0; change < CASES; change++) {
        struct host *host = begin_refusing(CAIRN_QUOTA);
        assert_int_equal(rewrite(host, "+first"), EDQUOT);
        if (change == REMOVAL) {
            mount_operations.unlink(&host->request, INODE_ROOT, "a");
            await_reply(&host->request);
        } else {
            assert_int_equal(rewrite(host, results[change]), change == KEPT_REWRITE ? EDQUOT : 0);
        }
        pass_seconds(host, 1);
        assert_int_equal(host->mount.pool.backlog.entry_count, change == KEPT_REWRITE);
        refusal = 0;
        pass_seconds(host, 5);
        assert_file(host, 0, results[change]);
        assert_int_equal(host->mount.pool.damage.count, 0);
        end_single(host);
    }
}

static void test_calls_time_out_while_a_put_goes_on(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info log = open_and_append(host);
    struct fake_cairn_counts counts;
    uint64_t began_ns = time_ns;
    fake_cairn_delay_ms(host->mount.cairn, 100 * 1000);
    mount_operations.flush(&host->request, host->node, &log);
    fake_cairn_delay_ms(host->mount.cairn, 0);
    assert_int_equal(await_result(&host->request), EIO);
    assert_in_range((time_ns - began_ns) / 1000000, 5000, 5200);
    release_single(host, &log);

    mount_operations.open(&host->request, host->node, &(struct fuse_file_info){ 0 });
    assert_int_equal(await_result(&host->request), EIO);
    mount_operations.rename(&host->request, INODE_ROOT, "a", INODE_ROOT, "b", 0);
    assert_int_equal(await_result(&host->request), EIO);
    mount_operations.unlink(&host->request, INODE_ROOT, "a");
    assert_int_equal(await_result(&host->request), EIO);

    pass_seconds(host, 100);
    assert_file(host, 0, "old+1");
    fake_cairn_counts(host->mount.cairn, &counts);
    assert_int_equal(counts.puts, 1);
    end_single(host);
}

static struct fuse_file_info create_single(struct host *host, fuse_ino_t parent, const char *name)
{
    mount_operations.create(&host->request, parent, name, 0644,
                            &(struct fuse_file_info){ .flags = O_WRONLY | O_CREAT | O_EXCL });
    await_reply(&host->request);
    host->node = host->request.entry.ino;
    return host->request.file;
}

static void test_a_directory_is_not_renamed_without_its_closed_files(void **state)
{
    struct host *host = begin_refusing(CAIRN_QUOTA);
    struct cairn_request get = { .verb = CAIRN_GET_META, .key = "e/f", .key_size = 3 };
    struct cairn_result result;
    mount_operations.mkdir(&host->request, INODE_ROOT, "d", 0755);
    await_reply(&host->request);
    struct fuse_file_info file = create_single(host, host->request.entry.ino, "f");
    assert_int_equal(write_and_close(host, file, "+new"), EDQUOT);
    mount_operations.rename(&host->request, INODE_ROOT, "d", INODE_ROOT, "e", 0);
    assert_int_equal(await_result(&host->request), EDQUOT);
    refusal = 0;
    mount_operations.rename(&host->request, INODE_ROOT, "d", INODE_ROOT, "e", 0);
    await_reply(&host->request);
    assert_int_equal(cairn_call(host->mount.cairn, &get, &result), 0);
    assert_int_equal(result.meta.size, 4);
    end_single(host);
}

static void note_done(void *arg, int error)
{
    *(bool *)arg = true;
}

static void test_an_unlock_outlasts_an_outage_but_not_a_quota(void **state)
{
    struct host *host = begin_refusing(CAIRN_UNAVAILABLE);
    bool is_done = false;
    assert_int_equal(rewrite(host, "+new"), EIO);
    data_await_closed(&host->mount, note_done, &is_done);
    pass_seconds(host, 60);
    assert_false(is_done);
    refusal = CAIRN_QUOTA;
    pass_seconds(host, 5);
    assert_true(is_done);
    refusal = 0;
    pass_seconds(host, 5);
    assert_file(host, 0, "old");
    assert_int_equal(host->mount.pool.damage.count, 1);
    end_single(host);
}

static void test_a_file_that_has_lost_bytes_gets_no_new_name(void **state)
{
    struct host *host = begin_refusing(CAIRN_DENIED);
    assert_int_equal(write_and_close(host, create_single(host, INODE_ROOT, "b"), "+new"), EACCES);
    pass_seconds(host, 1);
    assert_int_equal(host->mount.pool.backlog.entry_count, 0);
    mount_operations.rename(&host->request, INODE_ROOT, "b", INODE_ROOT, "a", 0);
    assert_int_equal(await_result(&host->request), EIO);
    assert_file(host, 0, "old");
    mount_operations.rename(&host->request, INODE_ROOT, "b", INODE_ROOT, "c", 0);
    assert_int_equal(await_result(&host->request), EIO);
    mount_operations.link(&host->request, host->node, INODE_ROOT, "c");
    assert_int_equal(await_result(&host->request), EIO);
    assert_int_equal(rewrite(host, "again"), 0);
    mount_operations.rename(&host->request, INODE_ROOT, "b", INODE_ROOT, "a", 0);
    await_reply(&host->request);
    assert_file(host, 0, "again");
    end_single(host);
}

/* An unlock saves the refused bytes of a file that is still open, but they are kept too. */
static void test_a_file_that_is_stored_after_all_can_be_renamed(void **state)
{
    struct host *host = begin_refusing(CAIRN_QUOTA);
    struct fuse_file_info log = open_single(host, O_WRONLY | O_APPEND);
    bool is_done = false;
    assert_int_equal(write_and_close(host, open_single(host, O_WRONLY | O_APPEND), "+1"), EDQUOT);
    data_await_closed(&host->mount, note_done, &is_done);
    pass_seconds(host, 5);
    assert_true(is_done);
    refusal = 0;
    pass_seconds(host, 5);
    release_single(host, &log);
    mount_operations.rename(&host->request, INODE_ROOT, "a", INODE_ROOT, "b", 0);
    await_reply(&host->request);
    assert_file(host, 1, "old+1");
    end_single(host);
}

static void test_a_directory_that_lacks_a_file_is_not_renamed(void **state)
{
    for (int is_removed = 0; is_removed < 2; is_removed++) {
        struct host *host = begin_refusing(CAIRN_DENIED);
        mount_operations.mkdir(&host->request, INODE_ROOT, "d", 0755);
        await_reply(&host->request);
        fuse_ino_t directory = host->request.entry.ino;
        assert_int_equal(write_and_close(host, create_single(host, directory, "f"), "+"), EACCES);
        pass_seconds(host, 1);
        mount_operations.fsyncdir(&host->request, directory, false, NULL);
        await_reply(&host->request);
        mount_operations.rename(&host->request, INODE_ROOT, "d", INODE_ROOT, "e", 0);
        assert_int_equal(await_result(&host->request), EIO);
        if (is_removed) {
            mount_operations.unlink(&host->request, directory, "f");
            await_reply(&host->request);
        } else {
            assert_int_equal(rewrite(host, "again"), 0);
        }
        assert_int_equal(host->mount.pool.damage.count + host->mount.pool.writeback.loss_count, 0);
        mount_operations.rename(&host->request, INODE_ROOT, "d", INODE_ROOT, "e", 0);
        await_reply(&host->request);
        end_single(host);
    }
}

static void test_a_full_backlog_stops_writes(void **state)
{
    struct host *host = begin_single();
    struct fuse_file_info file = open_single(host, O_WRONLY | O_TRUNC);
    fuse_ino_t node = host->node;
    uint32_t timeout_ms = host->mount.timeout_ms;
    host->mount.timeout_ms = 1000; /* the write fails before the truncation is due */
    refusal = CAIRN_UNAVAILABLE;
    fake_cairn_hook(host->mount.cairn, refuse_marked, host->mount.cairn);
    assert_int_equal(write_and_close(host, create_single(host, INODE_ROOT, "b"), "+new"), EIO);
    /* As if the file were long. */
    struct data *closed = knode_find(&host->mount, host->node)->inode->data;
    closed->backlog_bytes = host->mount.pool.backlog.bytes = 256 << 20;
    host->node = node;

    mount_operations.write(&host->request, node, "x", 1, 0, &file);
    assert_int_equal(await_result(&host->request), EIO);
    mount_operations.fsync(&host->request, node, false, &file); /* the replacement lacks a byte */
    assert_int_equal(await_result(&host->request), EIO);
    host->mount.timeout_ms = timeout_ms;
    mount_operations.write(&host->request, node, "x", 1, 0, &file);
    pass_seconds(host, 1);
    assert_false(host->request.is_answered);
    refusal = 0;
    await_reply(&host->request);
    release_single(host, &file);
    stop_host(host);
    assert_file(host, 0, "x");
    assert_file(host, 1, "+new");
    end_single(host);
}

static void test_a_busy_file_is_stored_after_five_seconds(void **state)
{
    for (int is_rewrite = 0; is_rewrite < 2; is_rewrite++) {
        struct host *host = begin_single();
        struct fuse_file_info file = open_single(host, is_rewrite ? O_WRONLY | O_TRUNC : O_RDWR);
        for (int second = 0; second < 6; second++) {
            if (second < 5) {
                assert_file(host, 0, "old");
            }
            mount_operations.write(&host->request, host->node, "x", 1, 0, &file);
            await_reply(&host->request);
            pass_seconds(host, 1);
        }
        assert_file(host, 0, is_rewrite ? "x" : "xld");
        release_single(host, &file);
        end_single(host);
    }
}

/* A process stays in directories that another host has removed. If the one above them is then moved
 * into other such directories, the path grows beyond what any key allows. */
static void test_the_past_of_an_overlong_path_is_refused(void **state)
{
    struct host *host = begin_single();
    struct inode_table *inodes = &host->mount.inodes;
    struct inode *top = NULL;
    fuse_ino_t deepest = 0;
    char name[201] = "";
    past_init(&host->mount, (struct past_settings){ 0 });
    for (int i = 0; i < 11; i++) {
        memset(name, 'b' + i, sizeof name - 1);
        mount_operations.mkdir(&host->request, INODE_ROOT, name, 0755);
        await_reply(&host->request);
        struct inode *directory = inode_child(inodes, inodes->root, name);
        if (top != NULL) {
            inode_move(inodes, top, directory, top->name);
        } else {
            deepest = host->request.entry.ino;
        }
        top = directory;
    }
    past_operations.lookup(&host->request, deepest, MAPPING_SNAPSHOTS);
    assert_int_equal(await_result(&host->request), ENAMETOOLONG);
    free(host->mount.past);
    end_single(host);
}

/* --- Former holders */

static void test_a_lost_lock_costs_later_writers_nothing(void **state)
{
    for (int is_closed = 0; is_closed < 2; is_closed++) {
        struct host *host = begin_single();
        struct fuse_file_info former = open_single(host, O_RDWR);
        assert_int_equal(lock_as(host, former, 1, F_RDLCK, 0), 0);
        stand_still();
        await_heartbeat(host);
        assert_true(description_lock_is_lost(description_of(&former)));
        struct fuse_file_info log = open_single(host, O_WRONLY | O_APPEND);
        assert_int_equal(write_result(host, &log), 0);
        if (is_closed) {
            release_single(host, &former);
        }
        write_elsewhere(host, "old+");
        mount_operations.flush(&host->request, host->node, &log);
        await_reply(&host->request);
        assert_file(host, 0, "old+x");
        release_single(host, &log);
        if (!is_closed) {
            release_single(host, &former);
        }
        end_single(host);
    }
}

/* This process stands for `cairn lock` and its command, which appends and fails to close. */
static struct tenure *append_as_command(struct host *host, uint64_t held_us)
{
    pid_t pid = (pid_t)syscall(SYS_getpid), usual = host->request.context.pid;
    struct tenure *tenure = tenure_begin_command(&host->mount, pid, 0);
    struct fuse_file_info file = open_single(host, O_WRONLY | O_APPEND);
    assert_non_null(tenure);
    tenure_renew(tenure, (struct tenure_limit){ .boot_us = clock_boot_us() + held_us });
    host->request.context.pid = pid;
    mount_operations.write(&host->request, host->node, "+1", 2, 3, &file);
    await_reply(&host->request);
    host->request.context.pid = usual;
    mount_operations.flush(&host->request, host->node, &file);
    assert_int_equal(await_result(&host->request), EIO);
    release_single(host, &file);
    return tenure;
}

static void test_a_command_awaits_its_appends_to_an_open_log(void **state)
{
    struct host *host = begin_refusing(CAIRN_UNAVAILABLE);
    struct fuse_file_info log = open_single(host, O_WRONLY | O_APPEND);
    struct tenure *tenure = append_as_command(host, (uint64_t)60 * 1000 * 1000);
    assert_true(former_has_unstored(&host->mount, tenure));
    refusal = 0;
    pass_seconds(host, 5);
    assert_false(former_has_unstored(&host->mount, tenure));
    assert_file(host, 0, "old+1");
    tenure_end(tenure);
    release_single(host, &log);
    end_single(host);
}

/* Its closed files wait for a renewal, and all unlocks of the mount wait for those. */
static void test_a_stopped_cairn_lock_loses_its_tenure(void **state)
{
    struct host *host = begin_refusing(CAIRN_UNAVAILABLE);
    struct tenure *tenure = append_as_command(host, (uint64_t)1000 * 1000);
    bool is_done = false;
    pass_seconds(host, 30);
    assert_false(tenure_is_lost(tenure)); /* in an outage, its reports cannot arrive */
    data_await_closed(&host->mount, note_done, &is_done);
    fence_confirm(&host->mount, clock_boot_us() + lock_times_usual.trusted_us, 0);
    pass_seconds(host, 7);
    assert_true(tenure_is_lost(tenure));
    assert_true(is_done);
    assert_file(host, 0, "old");
    tenure_end(tenure);
    pass_seconds(host, 1);
    end_single(host);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_some_order_explains_all),
        cmocka_unit_test(test_a_renamed_folder_stays_away),
        cmocka_unit_test(test_an_overtaken_chmod_leaves_the_bytes_outdated),
        cmocka_unit_test(test_a_chmod_claims_only_its_own_version),
        cmocka_unit_test(test_a_store_waits_for_a_removal),
        cmocka_unit_test(test_appends_outlast_a_slow_failed_unlink),
        cmocka_unit_test(test_an_unlocking_close_reports_appends_in_doubt),
        cmocka_unit_test(test_a_store_that_misses_a_chunk_fails),
        cmocka_unit_test(test_every_refusal_of_a_store_is_reported),
        cmocka_unit_test(test_a_log_without_room_can_be_renamed),
        cmocka_unit_test(test_a_rewrite_without_room_is_not_renamed),
        cmocka_unit_test(test_a_log_without_room_shows_the_newest_version),
        cmocka_unit_test(test_a_lock_waits_for_a_removal),
        cmocka_unit_test(test_a_lock_whose_refresh_fails_is_released),
        cmocka_unit_test(test_a_further_lock_hides_no_lost_one),
        cmocka_unit_test(test_a_grant_to_an_expired_session_is_asked_for_again),
        cmocka_unit_test(test_a_failed_lock_leaves_that_of_another_thread),
        cmocka_unit_test(test_a_late_release_leaves_a_newer_lock),
        cmocka_unit_test(test_a_release_leaves_a_lock_that_is_being_taken),
        cmocka_unit_test(test_a_needless_unlock_hides_no_lock),
        cmocka_unit_test(test_only_holders_hear_of_lost_locks),
        cmocka_unit_test(test_a_release_ends_the_locks_of_all_processes),
        cmocka_unit_test(test_a_lock_does_not_repeat_a_failed_rewrite),
        cmocka_unit_test(test_an_early_signal_ends_an_upgrade),
        cmocka_unit_test(test_a_killed_stat_may_be_the_last_user_of_a_file),
        cmocka_unit_test(test_an_unlink_removes_a_new_file_that_may_be_stored),
        cmocka_unit_test(test_a_failed_lock_of_a_key_leaves_no_thread_deceived),
        cmocka_unit_test(test_a_lost_file_counts_once),
        cmocka_unit_test(test_a_failed_close_is_stored_later),
        cmocka_unit_test(test_a_late_store_yields_to_other_hosts),
        cmocka_unit_test(test_a_later_local_change_cancels_a_late_store),
        cmocka_unit_test(test_calls_time_out_while_a_put_goes_on),
        cmocka_unit_test(test_a_directory_is_not_renamed_without_its_closed_files),
        cmocka_unit_test(test_an_unlock_outlasts_an_outage_but_not_a_quota),
        cmocka_unit_test(test_a_file_that_has_lost_bytes_gets_no_new_name),
        cmocka_unit_test(test_a_directory_that_lacks_a_file_is_not_renamed),
        cmocka_unit_test(test_a_full_backlog_stops_writes),
        cmocka_unit_test(test_a_file_that_is_stored_after_all_can_be_renamed),
        cmocka_unit_test(test_a_lost_lock_costs_later_writers_nothing),
        cmocka_unit_test(test_a_command_awaits_its_appends_to_an_open_log),
        cmocka_unit_test(test_a_stopped_cairn_lock_loses_its_tenure),
        cmocka_unit_test(test_a_busy_file_is_stored_after_five_seconds),
        cmocka_unit_test(test_the_past_of_an_overlong_path_is_refused),
    };
    notifier = notifier_new(-1, NULL);
    notifier_note_unmount(notifier);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
