/* fuse/sys/ for the daemon that is running: clocks, the log, /proc and the notifier's threads. */
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "fuse/sys/caller.h"
#include "fuse/sys/sharers.h"
#include "fuse/sys/host.h"
#include "fuse/sys/notifier.h"
#include "fuse/sys/process.h"
#include "fuse/sys/system.h"
#include "fuse/sys/spill.h"
#include "fuse/sys/worker.h"

/* syslog.h and base/logger.h both define these. */
#undef LOG_INFO
#undef LOG_DEBUG
#include "sim/mount/machine.h"

static struct env *current_env(void)
{
    return &machine_current()->caller.env->env;
}

/* --- host.h */

uint64_t clock_now_us(void)
{
    return env_now_us(current_env());
}

uint64_t clock_boot_us(void)
{
    return env_now_us(current_env());
}

uint64_t clock_host_us(void)
{
    return env_wall_us(current_env());
}

uint64_t host_random(void)
{
    return env_random_u64(current_env());
}

void host_log(int priority, const char *format, ...)
{
    const struct machine *machine = machine_current();
    char line[400];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    LOG_INFO(machine->logger, "%s logs: %s", machine->name, line);
}

void host_log_once(int priority, const char *literal)
{
    host_log(priority, "%s", literal);
}

size_t host_describe(char *text, size_t capacity)
{
    snprintf(text, capacity, "%s 1\n", machine_current()->name);
    return strlen(text);
}

/* --- worker.h. machine.c stands in for the keeper. */

void worker_barrier(void)
{
    machine_may_crash(machine_current());
}

/* --- spill.h. A simulated host has no disk. */

void *spill_map(size_t size)
{
    return NULL;
}

void spill_unmap(void *bytes, size_t size)
{
    CHECK(!"nothing was mapped");
}

void spill_cache_enable(uint64_t bytes_max, spill_evict evict, void *arg)
{
}

void *spill_cache_put(const void *bytes, size_t size)
{
    return NULL;
}

void spill_cache_drop(void *copy, size_t size)
{
    CHECK(!"nothing was cached");
}

/* --- process.h. Pids are not used again, so a pid serves as a watch. */

static const struct vfs_process *find_leader(pid_t thread)
{
    return vfs_find_leader(machine_current()->vfs, thread);
}

bool process_inspect(pid_t thread, struct process *out)
{
    const struct vfs_process *leader = find_leader(thread);
    *out = (struct process){ .pid = thread == VFS_INIT_PID ? VFS_INIT_PID : 0 };
    if (leader) {
        out->pid = leader->pid;
        out->parent = leader->parent != 0 ? leader->parent : VFS_INIT_PID;
    }
    out->own_pid = out->pid;
    return out->pid > 0;
}

size_t process_list_children(pid_t pid, pid_t *children, size_t capacity)
{
    CHECK(!"no simulated program is cairn lock");
    return 0;
}

void process_describe(pid_t pid, char text[PROCESS_TEXT_BYTES])
{
    snprintf(text, PROCESS_TEXT_BYTES, "program=%d", (int)pid);
}

int process_watch(pid_t pid)
{
    return process_is_alive(pid) ? pid : -1;
}

bool process_is_alive(int watch)
{
    return watch == VFS_INIT_PID || find_leader(watch);
}

void process_unwatch(int watch)
{
}

/* --- system.h */

enum system_state system_state(void)
{
    return machine_current()->is_shutting_down ? SYSTEM_STOPPING : SYSTEM_RUNNING;
}

bool system_is_owner(uid_t user)
{
    return user == 0;
}

/* --- caller.h and sharers.h */

bool caller_is_dying(pid_t thread)
{
    const struct vfs_process *process = vfs_find_process(machine_current()->vfs, thread);
    return process && process->is_dying;
}

bool caller_is_exiting(pid_t thread)
{
    const struct vfs_process *process = vfs_find_process(machine_current()->vfs, thread);
    return process && process->is_exiting;
}

bool caller_is_umount(pid_t thread)
{
    return false;
}

bool caller_has_group(pid_t thread, gid_t group)
{
    return false;
}

enum caller_gave caller_gave(pid_t thread)
{
    const struct vfs_process *process = vfs_find_process(machine_current()->vfs, thread);
    if (thread % 4 == 1) {
        return CALLER_IS_HIDDEN; /* as for a 32-bit program or io_uring */
    }
    if (!process || !process->call || !process->has_path) {
        return CALLER_GAVE_DESCRIPTOR;
    }
    return strcmp(process->call, "stat") == 0         ? CALLER_GAVE_NAME
           : strncmp(process->call, "rename", 6) == 0 ? CALLER_RENAMES
           : strcmp(process->call, "exchange") == 0   ? CALLER_RENAMES
                                                      : CALLER_DOES_OTHER;
}

enum caller_reads caller_reads(pid_t thread)
{
    return CALLER_READS_IN_CALL; /* the model has no pages of mappings */
}

bool caller_only_looks(pid_t thread)
{
    const struct vfs_process *process = vfs_find_process(machine_current()->vfs, thread);
    const char *call = process && process->call ? process->call : "";
    return strcmp(call, "stat") == 0 || strcmp(call, "readlink") == 0 ||
           strcmp(call, "chdir") == 0 || (strcmp(call, "open") == 0 && !process->is_exclusive);
}

pid_t sharers_process_of(pid_t thread)
{
    const struct vfs_process *leader = find_leader(thread);
    return leader ? leader->pid : thread;
}

bool sharers_is_thread_of(pid_t process, pid_t thread)
{
    const struct vfs_process *leader = find_leader(thread);
    return leader && leader->pid == process;
}

bool sharers_are_visible(pid_t thread)
{
    return true;
}

static int flags_of(const struct held_file *file)
{
    int access = file->is_read_only ? O_RDONLY : file->can_read ? O_RDWR : O_WRONLY;
    return access | (file->is_append ? O_APPEND : 0);
}

/* A leader's slots are its descriptors from 3 on. */
enum { OUTPUT_FD = 1, FIRST_FD = 3 };

int sharers_find_writable(pid_t thread, int last_fd, dev_t device,
                          const struct shown_numbers *shown)
{
    const struct vfs_process *leader = find_leader(thread);
    if (leader && OUTPUT_FD <= last_fd && vfs_file_is_writable(leader->output, shown)) {
        return OUTPUT_FD;
    }
    for (int slot = 0; leader && slot < VFS_FILES_MAX && FIRST_FD + slot <= last_fd; slot++) {
        if (leader->descriptors[slot] > 0 && vfs_file_is_writable(leader->files[slot], shown)) {
            return FIRST_FD + slot;
        }
    }
    return -1;
}

bool sharers_has_open(pid_t process, dev_t device, const struct shown_numbers *shown)
{
    const struct vfs_process *leader = find_leader(process);
    return leader && vfs_has_open(leader, shown);
}

size_t sharers_find_all(dev_t device, const struct shown_numbers *shown, pid_t *pids,
                        size_t capacity)
{
    const struct vfs *vfs = machine_current()->vfs;
    size_t count = 0;
    for (const struct vfs_process *at = NULL; (at = vfs_next_leader(vfs, at)) != NULL;) {
        if (count < capacity && vfs_has_open(at, shown)) {
            pids[count++] = at->pid;
        }
    }
    return count;
}

void sharers_list(pid_t thread, const struct held_file *file, void (*each)(void *arg, int fd),
                  void *arg)
{
    const struct vfs_process *process = find_leader(thread);
    for (int slot = 0; process && slot < VFS_FILES_MAX; slot++) {
        if (vfs_file_matches(process->files[slot], &file->shown, flags_of(file))) {
            each(arg, FIRST_FD + slot);
        }
    }
}

/* --- notifier.h */

/* Each kind of visit has a thread, and the further ones are for VISIT_REFRESH. */
enum { PAGE_THREADS = 2, VISITORS = VISIT_KINDS + 3 };

struct notice {
    struct list link;
    const struct inode *file; /* whose pages it changes; or NULL */
    uint64_t number;
    char name[8 * VFS_NAME_BYTES]; /* or a path to visit */
    pid_t sharer;                  /* not 0: visit its descriptor `fd` */
    int slot;
    struct notifier_visit visit;
    int error;
    uint64_t start, end; /* of the pages to drop; both 0: all */
    uint64_t grows_to;
    uint8_t last;
    notifier_done done;
    void *arg;
};

struct notifier_thread {
    struct vfs_process process; /* only the visitor makes system calls */
    struct notifier *notifier;
    struct list notices, idle;
};

struct notifier {
    struct machine *machine;
    struct vfs *vfs; /* after the daemon's end, the threads finish their work on its kernel */
    struct notifier_thread pages[PAGE_THREADS], names, visits[VISITORS];
    struct list finished;
    uint32_t crashes; /* of the machine, before this worker */
};

enum {
    VISITOR_PID = 9999,
    THREAD_WAKE_US = 40,
    THREAD_PREEMPTED_US = 5000,
    THREAD_PREEMPTED_EVERY = 10
};

static int make_visit(struct vfs_process *process, const struct notice *notice)
{
    if (notice->visit.kind == VISIT_STAT) {
        return notice->sharer != 0 ? vfs_stat_descriptor(process, notice->sharer, notice->slot)
                                   : vfs_stat(process, notice->name, &(struct stat){ 0 });
    }
    return notice->sharer != 0
               ? vfs_visit_descriptor(process, notice->sharer, notice->slot, &notice->visit)
               : vfs_visit(process, notice->name, &notice->visit);
}

static void notifier_work(struct fiber *fiber)
{
    struct notifier_thread *thread = container_of(fiber, struct notifier_thread, process.fiber);
    struct machine *machine = thread->notifier->machine;
    const struct env_sim *env = machine->caller.env;
    for (;;) {
        while (list_is_empty(&thread->notices)) {
            fiber_wait_in(fiber, &thread->idle);
        }
        bool is_preempted = random_one_in(&machine->random, THREAD_PREEMPTED_EVERY);
        fiber_sleep(fiber, random_delay(&machine->random,
                                        is_preempted ? THREAD_PREEMPTED_US : THREAD_WAKE_US));
        while (env->paused_until_us > env->schedule->now_us) {
            fiber_sleep(fiber, env->paused_until_us - env->schedule->now_us);
        }
        if (thread->notifier->crashes != machine->crashes) {
            return;
        }
        struct notice *notice = container_of(thread->notices.next, struct notice, link);
        if (thread->process.pid != 0) {
            notice->error = -make_visit(&thread->process, notice);
        } else if (notice->grows_to > 0) {
            if (machine->store_delay_us > 0) {
                fiber_sleep(fiber, machine->store_delay_us);
            }
            vfs_notify_store(thread->notifier->vfs, fiber, notice->number,
                             (off_t)notice->grows_to - 1, &notice->last, 1);
            if (machine->store_delay_us > 0) {
                fiber_sleep(fiber, machine->store_delay_us);
            }
            vfs_notify_pages(thread->notifier->vfs, fiber, notice->number);
        } else if (notice->end > 0) {
            vfs_notify_range(thread->notifier->vfs, fiber, notice->number, notice->start,
                             notice->end);
        } else if (notice->file) {
            vfs_notify_pages(thread->notifier->vfs, fiber, notice->number);
        } else {
            vfs_notify_expire(thread->notifier->vfs, fiber, notice->number, notice->name);
        }
        list_remove(&notice->link);
        list_append(&thread->notifier->finished, &notice->link);
        machine_wake(machine);
    }
}

static void thread_start(struct notifier_thread *thread, struct notifier *notifier)
{
    thread->notifier = notifier;
    list_init(&thread->notices);
    list_init(&thread->idle);
    fiber_start(&thread->process.fiber, notifier->machine->caller.env->schedule, notifier_work);
}

static void ignore_result(struct vfs_process *process, int result)
{
}

static void visitor_start(struct notifier *notifier, int index)
{
    struct notifier_thread *thread = &notifier->visits[index];
    thread->process.pid = VISITOR_PID - (pid_t)notifier->crashes * VISITORS - index;
    thread->process.returned = ignore_result;
    vfs_attach(&thread->process, notifier->vfs);
    thread_start(thread, notifier);
}

struct notifier *notifier_new(int fd, const char *mountpoint)
{
    struct notifier *notifier = MEM_NEW(struct notifier);
    notifier->machine = machine_current();
    notifier->vfs = notifier->machine->vfs;
    notifier->crashes = notifier->machine->crashes;
    list_init(&notifier->finished);
    for (int i = 0; i < PAGE_THREADS; i++) {
        thread_start(&notifier->pages[i], notifier);
    }
    thread_start(&notifier->names, notifier);
    visitor_start(notifier, VISIT_STAT);
    return notifier;
}

void notifier_step(struct notifier *notifier)
{
    struct list *link;
    while ((link = list_take_first(&notifier->finished)) != NULL) {
        struct notice *notice = container_of(link, struct notice, link);
        if (notice->done) {
            notice->done(notice->arg, notice->error);
        }
        mem_free(notice);
    }
}

int notifier_drop_attributes(struct notifier *notifier, uint64_t number)
{
    return vfs_notify_attributes(notifier->vfs, number);
}

static void thread_give(struct notifier_thread *thread, const struct notice *notice)
{
    struct notice *copy = mem_dup(notice, sizeof *notice);
    list_append(&thread->notices, &copy->link);
    fiber_wake_all(&thread->idle);
}

/* The thread that has the file's other notices; else an idle one, if there is any. */
static struct notifier_thread *thread_for_pages(struct notifier *notifier, const struct inode *file)
{
    struct notifier_thread *chosen = notifier->pages;
    for (struct notifier_thread *at = notifier->pages; at < notifier->pages + PAGE_THREADS; at++) {
        LIST_FOR(link, &at->notices)
        {
            if (container_of(link, struct notice, link)->file == file) {
                return at;
            }
        }
        chosen = list_is_empty(&chosen->notices) ? chosen : at;
    }
    return chosen;
}

void notifier_drop_pages(struct notifier *notifier, const struct inode *file, uint64_t number,
                         notifier_done done, void *arg)
{
    struct notice notice = { .file = file, .number = number, .done = done, .arg = arg };
    thread_give(thread_for_pages(notifier, file), &notice);
}

void notifier_drop_range(struct notifier *notifier, const struct inode *file, uint64_t number,
                         uint64_t start, uint64_t end, notifier_done done, void *arg)
{
    struct notice notice = {
        .file = file, .number = number, .start = start, .end = end, .done = done, .arg = arg
    };
    thread_give(thread_for_pages(notifier, file), &notice);
}

void notifier_grow(struct notifier *notifier, const struct inode *file, uint64_t number,
                   uint64_t size, uint8_t last, notifier_done done, void *arg)
{
    struct notice notice = {
        .file = file, .number = number, .grows_to = size, .last = last, .done = done, .arg = arg
    };
    thread_give(thread_for_pages(notifier, file), &notice);
}

static bool is_busy(const struct notifier_thread *thread)
{
    return thread->notifier != NULL && !list_is_empty(&thread->notices);
}

void notifier_visit(struct notifier *notifier, const struct notifier_visit *visit,
                    notifier_done done, void *arg)
{
    struct notice notice = { .visit = *visit, .done = done, .arg = arg };
    if (visit->path != NULL) {
        snprintf(notice.name, sizeof notice.name, "/%s", visit->path);
    } else {
        notice.sharer = visit->thread;
        notice.slot = visit->fd - FIRST_FD;
    }
    int index = (int)visit->kind;
    for (int spare = VISIT_KINDS;
         visit->kind == VISIT_REFRESH && spare < VISITORS && is_busy(&notifier->visits[index]);
         spare++) {
        index = spare;
    }
    if (notifier->visits[index].notifier == NULL) {
        visitor_start(notifier, index);
    }
    thread_give(&notifier->visits[index], &notice);
}

void *notifier_visit_of(const struct notifier *notifier, pid_t thread)
{
    for (int i = 0; thread > 0 && i < VISITORS; i++) {
        if (thread == notifier->visits[i].process.pid) {
            return container_of(notifier->visits[i].notices.next, struct notice, link)->arg;
        }
    }
    return NULL;
}

void notifier_expire_name(struct notifier *notifier, uint64_t parent, const char *name, size_t size,
                          notifier_done done, void *arg)
{
    struct notice notice = { .number = parent, .done = done, .arg = arg };
    CHECK(size > 0 && size < sizeof notice.name);
    memcpy(notice.name, name, size);
    thread_give(&notifier->names, &notice);
}
