/* Keeps former holders of exclusive locks from changing files.
 *
 * A lock usually protects other files than the locked one, and programs never look at their lock
 * again. So the mount judges each change, to any file, by the process that makes it. A *tenure* has
 * the processes that hold one lock: those that opened or locked the descriptor, or `cairn lock`
 * itself. It also covers their descendants.
 *
 *            the limit passes                fence_lose, tenure_lose
 *   valid ◀────────────────────▶ suspended ──────────────────────────▶ lost ──▶ (freed)
 *            fence_confirm,                                                tenure_end, and a sweep
 *            tenure_renew
 *
 * Changes under a valid tenure carry its limit, after which the primary refuses them. Under a
 * suspended one they wait, and under a lost one they are refused. file/former.c then saves what
 * is unstored.
 *
 * Invariants:
 * I1. No change of a holder is sent or acknowledged after its tenure's limit.
 * I2. A lost tenure stays lost. It is freed only after a sweep, so that nothing that its holders
 *     have left unstored is judged without it.
 * I3. In doubt, a process counts as a holder. One that /proc does not show holds every file lock.
 *     A valid session's limit is put on all changes, because its holders are not all known before
 *     it is suspended (find_heirs, adopt_orphans).
 */
#include "fence.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "fuse/keeper/ledger.h"
#include "fuse/sys/process.h"
#include "op.h"

enum {
    HOLDERS_MAX = 32,
    COMMANDS_MAX = 256, /* each takes a file descriptor */
    COMMANDS_PER_USER_MAX = 64,
    OVERDUE_LOOKS_MAX = 5,
    GROUPS_MAX = 4,
    STRANGERS = 256,
    SEARCH_EVERY_US = 1000 * 1000,
    SWEEP_EVERY_US = 50 * 1000,
};

enum tenure_state { TENURE_HELD, TENURE_LOST, TENURE_LOST_AND_ENDED };

/* The process group of an opener or a locker. Its strays (ancestry.h) may be their descendants. */
struct holder_group {
    pid_t id;    /* 0: unused */
    pid_t elder; /* the stray from which the holder itself descends, as in its ancestry; or 0 */
};

struct tenure {
    struct list link;
    struct mount *mount;
    enum tenure_state state;
    size_t count;
    pid_t holders[HOLDERS_MAX];
    bool is_logged;
    /* Of a file lock. */
    struct shown_numbers shown;
    struct holder_group groups[GROUPS_MAX];
    uint64_t searched_us;
    pid_t *strangers; /* a cache of STRANGERS processes that have not inherited the file; or NULL */
    bool is_closed;
    /* Of `cairn lock`. */
    bool is_command;
    int watch;
    uid_t uid;
    struct tenure_limit limit;
    unsigned overdue_looks; /* in a row, a second apart */
    bool has_written, may_have_sent;
    /* With a ledger. */
    uint64_t key;    /* 0: it has no record */
    uint64_t handle; /* of a file lock's description */
    bool is_shared;  /* it is in no list */
    bool has_crashed;
    bool was_refused;      /* a call after the crash; it then lasts until its holders exit */
    bool was_refused_read; /* an open for reading */
};

#define TENURE(link_) container_of(link_, struct tenure, link)

void fence_init(struct fence *fence, fence_opener_test is_opener)
{
    fence->is_opener = is_opener;
    list_init(&fence->held);
    list_init(&fence->others);
}

/* Everything that waits asks again. */
static void review(struct mount *mount)
{
    op_queue_wake(&mount->fence.waiters);
    write_guard_review(mount->cairn);
}

static void record(const struct tenure *tenure)
{
    if (tenure->key != 0) {
        ledger_put(tenure->mount->ledger, LEDGER_TENURE, tenure->key, tenure, sizeof *tenure);
    }
}

static void tenure_free(struct tenure *tenure)
{
    ledger_drop(tenure->mount->ledger, LEDGER_TENURE, tenure->key);
    if (tenure->is_command) {
        process_unwatch(tenure->watch);
    }
    list_remove(&tenure->link);
    free(tenure->strangers);
    free(tenure);
}

static void ask_for_sweep(struct mount *mount)
{
    mount->fence.needs_sweep = true;
    mount_tick_at(mount, 0);
}

void tenure_end(struct tenure *tenure)
{
    if (tenure == NULL) {
        return;
    }
    struct mount *mount = tenure->mount;
    if (tenure->is_shared) {
        tenure_free(tenure);
    } else if (tenure->state == TENURE_HELD) {
        tenure_free(tenure);
        review(mount);
    } else {
        tenure->state = TENURE_LOST_AND_ENDED; /* I2 */
        ask_for_sweep(mount);
    }
}

void tenure_lose(struct tenure *tenure)
{
    struct mount *mount = tenure->mount;
    if (tenure->state == TENURE_HELD) {
        tenure->state = TENURE_LOST;
        list_remove(&tenure->link);
        list_append(&mount->fence.others, &tenure->link);
        ask_for_sweep(mount);
        review(mount);
    }
}

bool tenure_is_lost(const struct tenure *tenure)
{
    return tenure->state != TENURE_HELD;
}

static bool has_holder(const struct tenure *tenure, pid_t pid)
{
    for (size_t i = 0; i < tenure->count; i++) {
        if (tenure->holders[i] == pid) {
            return true;
        }
    }
    return false;
}

static bool has_stray(const struct tenure *tenure, pid_t stray)
{
    pid_t id = ancestry_group_of(&tenure->mount->fence.ancestries, stray);
    for (size_t i = 0; i < GROUPS_MAX && tenure->groups[i].id != 0; i++) {
        if (tenure->groups[i].elder != stray && (id == tenure->groups[i].id || id == 0)) { /* I3 */
            return true;
        }
    }
    return false;
}

bool tenure_covers(const struct tenure *tenure, const pid_t *pids, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (pids[i] == ANCESTRY_UNKNOWN ? !tenure->is_command
            : pids[i] < 0               ? has_stray(tenure, pids[i])
                                        : has_holder(tenure, pids[i])) {
            return true;
        }
    }
    return false;
}

/* --- File locks */

static void forget_exited(struct tenure *tenure)
{
    for (size_t i = tenure->count; i-- > 0;) {
        if (!process_exists(tenure->holders[i])) {
            tenure->holders[i] = tenure->holders[--tenure->count];
            record(tenure);
        }
    }
}

/* If the list is full, the last entry is replaced. Lockers usually descend from the opener. */
static void add_holder(struct tenure *tenure, pid_t pid)
{
    if (pid != ANCESTRY_UNKNOWN && !has_holder(tenure, pid)) {
        tenure->count -= tenure->count == HOLDERS_MAX;
        tenure->holders[tenure->count++] = pid;
        record(tenure);
    }
}

/* If the list is full, the last entry is replaced. */
static void add_group(struct tenure *tenure, const struct ancestry *ancestry)
{
    struct holder_group *group = tenure->groups;
    while (group < &tenure->groups[GROUPS_MAX - 1] && group->id != 0 &&
           group->id != ancestry->group) {
        group++;
    }
    if (ancestry->group == 0 || group->id == ancestry->group) {
        return;
    }
    *group = (struct holder_group){ .id = ancestry->group };
    for (size_t i = 0; i < ancestry->count && group->elder == 0; i++) {
        group->elder = ancestry->pids[i] < 0 ? ancestry->pids[i] : 0;
    }
    record(tenure);
}

struct tenure *tenure_begin(struct mount *mount, pid_t opener, const struct shown_numbers *shown)
{
    struct tenure *tenure = mem_zalloc(sizeof *tenure);
    tenure->mount = mount;
    tenure->shown = *shown;
    list_append(&mount->fence.held, &tenure->link);
    tenure_add(tenure, opener);
    return tenure;
}

struct tenure *tenure_begin_shared(struct mount *mount, pid_t opener,
                                   const struct shown_numbers *shown)
{
    struct tenure *tenure = tenure_begin(mount, opener, shown);
    tenure->is_shared = true;
    list_remove(&tenure->link);
    return tenure;
}

void tenure_bind(struct tenure *tenure, uint64_t handle)
{
    tenure->key = tenure->key != 0 ? tenure->key : ledger_draw_key(tenure->mount->ledger);
    tenure->handle = handle;
    record(tenure);
}

void tenure_add(struct tenure *tenure, pid_t locker)
{
    CHECK(!tenure->is_command && tenure->state != TENURE_LOST_AND_ENDED);
    const struct ancestry *ancestry = ancestry_of(&tenure->mount->fence.ancestries, locker);
    add_holder(tenure, ancestry->pids[0]);
    add_group(tenure, ancestry);
}

void tenure_note_close(struct tenure *tenure)
{
    if (tenure != NULL) {
        tenure->is_closed = true;
        record(tenure);
    }
}

/* A daemon inherits its lock from processes that exit. /proc cannot tell its descriptor from others
 * of the same file, so then every process that has the file open counts as a holder. */
static void find_heirs(struct tenure *tenure)
{
    uint64_t now_us = clock_now_us();
    if (tenure->is_command || tenure->is_closed ||
        (tenure->searched_us != 0 && now_us < tenure->searched_us + SEARCH_EVERY_US)) {
        return;
    }
    tenure->searched_us = now_us;
    for (size_t i = 0; i < tenure->count; i++) {
        if (process_exists(tenure->holders[i])) {
            return;
        }
    }
    pid_t heirs[HOLDERS_MAX];
    size_t count = sharers_find_all(tenure->mount->device, &tenure->shown, heirs, HOLDERS_MAX);
    for (size_t i = 0; i < count; i++) {
        add_holder(tenure, heirs[i]);
    }
}

/* Whether the process has the locked file open, although none of its ancestors has opened it. */
static bool is_orphan(const struct tenure *tenure, pid_t pid)
{
    struct mount *mount = tenure->mount;
    if (!sharers_has_open(pid, mount->device, &tenure->shown)) {
        return false;
    }
    struct ancestry_cache cache = { 0 }; /* the caller's ids may be borrowed from the mount's */
    const struct ancestry *ancestry = ancestry_of(&cache, pid);
    for (size_t i = 0; i < ancestry->count; i++) {
        if (ancestry->pids[i] > 0 &&
            mount->fence.is_opener(mount, &tenure->shown, ancestry->pids[i])) {
            return false;
        }
    }
    return true;
}

/* A holder's descendant leaves its family when a process between them exits. If it has left the
 * holder's process group too (ancestry.h), it is recognized by the descriptor that it has inherited. Only processes that make changes are examined, because a
 * search of the whole host would have to be repeated for as long as a holder lives. */
static void adopt_orphans(struct tenure *tenure, const pid_t *pids, size_t count)
{
    if (tenure->is_command || tenure->is_closed || tenure_covers(tenure, pids, count)) {
        return;
    }
    if (tenure->strangers == NULL) {
        tenure->strangers = mem_zalloc(STRANGERS * sizeof *tenure->strangers);
    }
    for (size_t i = 0; i < count; i++) {
        pid_t *stranger = &tenure->strangers[(unsigned)pids[i] % STRANGERS];
        if (*stranger != pids[i] && pids[i] > 0 && is_orphan(tenure, pids[i])) {
            add_holder(tenure, pids[i]);
        } else {
            *stranger = pids[i];
        }
    }
}

/* As tenure_covers, with the processes that have inherited the lock. It may read /proc. */
static bool covers_with_heirs(struct tenure *tenure, const pid_t *pids, size_t count)
{
    find_heirs(tenure);
    adopt_orphans(tenure, pids, count);
    return tenure_covers(tenure, pids, count);
}

void fence_confirm(struct mount *mount, uint64_t until_boot_us, uint64_t until_nodes_us)
{
    mount->fence.limit = (struct tenure_limit){ until_boot_us, until_nodes_us };
    review(mount);
}

void fence_lose(struct mount *mount)
{
    while (!list_is_empty(&mount->fence.held)) {
        tenure_lose(TENURE(mount->fence.held.next));
    }
    mount->fence.limit = (struct tenure_limit){ 0 };
}

/* --- `cairn lock` */

struct tenure *tenure_find_command(struct mount *mount, pid_t pid)
{
    LIST_FOR(link, &mount->fence.others)
    {
        struct tenure *tenure = TENURE(link);
        if (tenure->is_command && tenure->state != TENURE_LOST_AND_ENDED &&
            tenure->holders[0] == pid && process_is_alive(tenure->watch)) {
            return tenure;
        }
    }
    return NULL;
}

struct tenure *tenure_begin_command(struct mount *mount, pid_t pid, uid_t uid)
{
    unsigned all = 0, own = 0;
    LIST_FOR(link, &mount->fence.others)
    {
        all += TENURE(link)->is_command;
        own += TENURE(link)->is_command && TENURE(link)->uid == uid;
    }
    int watch = all < COMMANDS_MAX && own < COMMANDS_PER_USER_MAX ? process_watch(pid) : -1;
    if (watch < 0) {
        return NULL;
    }
    struct tenure *tenure = mem_alloc(sizeof *tenure);
    *tenure = (struct tenure){ .mount = mount,
                               .count = 1,
                               .holders = { pid },
                               .is_command = true,
                               .watch = watch,
                               .uid = uid };
    list_append(&mount->fence.others, &tenure->link);
    tenure_bind(tenure, 0);
    mount_tick_at(mount, 0);
    return tenure;
}

void tenure_lose_command(struct tenure *tenure)
{
    CHECK(tenure->is_command);
    tenure_lose(tenure);
    pid_t children[HOLDERS_MAX];
    size_t count = process_list_children(tenure->holders[0], children, HOLDERS_MAX);
    for (size_t i = 0; i < count; i++) {
        struct tenure *own = tenure_find_command(tenure->mount, children[i]);
        own = own != NULL ? own : tenure_begin_command(tenure->mount, children[i], tenure->uid);
        if (own != NULL) {
            own->has_crashed |= tenure->has_crashed;
            tenure_lose(own);
        }
    }
}

void tenure_renew(struct tenure *tenure, struct tenure_limit limit)
{
    CHECK(tenure->is_command);
    tenure->limit = limit;
    review(tenure->mount);
}

bool tenure_has_written(const struct tenure *tenure)
{
    return tenure->has_written;
}

bool tenure_may_have_sent(const struct tenure *tenure)
{
    return tenure->may_have_sent;
}

/* --- Changes */

static void note_use(struct tenure *tenure)
{
    if (!tenure->has_written) {
        tenure->has_written = true;
        tenure->may_have_sent = tenure->state == TENURE_HELD; /* I2 */
        record(tenure);
    }
}

static void lower_deadline(uint64_t *deadline_us, struct tenure_limit limit)
{
    if (limit.nodes_us != 0 && (*deadline_us == 0 || limit.nodes_us < *deadline_us)) {
        *deadline_us = limit.nodes_us;
    }
}

enum write_verdict fence_judge(struct mount *mount, const pid_t *pids, size_t count,
                               uint64_t *deadline_us)
{
    struct fence *fence = &mount->fence;
    enum write_verdict verdict = WRITE_GO;
    uint64_t now_us = clock_boot_us();
    *deadline_us = 0;
    LIST_FOR(link, &fence->others)
    {
        struct tenure *tenure = TENURE(link);
        if (!covers_with_heirs(tenure, pids, count)) {
            continue;
        }
        note_use(tenure);
        if (tenure->state != TENURE_HELD) {
            return WRITE_REFUSE;
        }
        verdict = now_us < tenure->limit.boot_us ? verdict : WRITE_WAIT; /* I1 */
        lower_deadline(deadline_us, tenure->limit);
    }
    if (!list_is_empty(&fence->held) && now_us < fence->limit.boot_us) {
        lower_deadline(deadline_us, fence->limit); /* I3 */
        LIST_FOR(link, &fence->held) /* an orphan may exit before its lock is suspended */
        {
            adopt_orphans(TENURE(link), pids, count);
        }
        return verdict;
    }
    LIST_FOR(link, &fence->held)
    {
        if (covers_with_heirs(TENURE(link), pids, count)) {
            return WRITE_WAIT; /* I1 */
        }
    }
    return verdict;
}

enum write_verdict fence_judge_thread(struct mount *mount, pid_t thread, uint64_t *deadline_us)
{
    if (fence_is_open(&mount->fence)) {
        *deadline_us = 0;
        return WRITE_GO;
    }
    const struct ancestry *ancestry = ancestry_of(&mount->fence.ancestries, thread);
    return fence_judge(mount, ancestry->pids, ancestry->count, deadline_us);
}

uint32_t fence_count_lost(const struct fence *fence)
{
    uint32_t count = 0;
    LIST_FOR(link, &fence->others)
    {
        count += TENURE(link)->state == TENURE_LOST;
    }
    return count;
}

/* --- Time */

/* Once for each lost tenure that outlasts a look, so that an operator finds its holders. */
static void log_holder(struct tenure *tenure)
{
    if (tenure->state != TENURE_LOST || tenure->is_logged) {
        return;
    }
    tenure->is_logged = true;
    for (size_t i = 0; i < tenure->count; i++) {
        if (process_exists(tenure->holders[i])) {
            char who[PROCESS_TEXT_BYTES];
            process_describe(tenure->holders[i], who);
            host_log(LOG_ERR, "a program has lost a lock pid=%ld %s advice=\"restart it\"",
                     (long)tenure->holders[i], who);
            return;
        }
    }
}

/* A `cairn lock` that was killed still has its lock until the limit.
 *
 * One that is stopped reports nothing, and its closed files would hold up all the mount's unlocks
 * (file/holder.c, H1). Its lock counts as lost if no report comes although the mount's session shows
 * that the cluster answers. Looks are counted, because the mount itself may have stood still. */
static void watch_command(struct tenure *tenure)
{
    uint64_t now_us = clock_boot_us();
    bool is_overdue = now_us >= tenure->limit.boot_us;
    bool could_report = now_us < tenure->mount->fence.limit.boot_us;
    tenure->overdue_looks = is_overdue && could_report ? tenure->overdue_looks + 1 : 0;
    if ((is_overdue || tenure->state == TENURE_LOST) && !process_is_alive(tenure->watch)) {
        tenure_lose(tenure);
        tenure_end(tenure);
    } else if (tenure->overdue_looks > OVERDUE_LOOKS_MAX) {
        tenure_lose(tenure);
    }
}

/* The script of a refused holder can outlast its descriptor, as in `exec 9>&-; rm input`. */
static void watch_refused(struct tenure *tenure)
{
    if (tenure->was_refused && tenure->is_closed && tenure->state == TENURE_LOST) {
        forget_exited(tenure);
        if (tenure->count == 0) {
            tenure_end(tenure);
        }
    }
}

void fence_tick(struct mount *mount, uint64_t now_us, bool (*sweep)(struct mount *mount))
{
    struct fence *fence = &mount->fence;
    if (now_us >= fence->watched_us + SEARCH_EVERY_US) {
        fence->watched_us = now_us;
        LIST_FOR_SAFE(link, &fence->others)
        {
            log_holder(TENURE(link));
            (TENURE(link)->is_command ? watch_command : watch_refused)(TENURE(link));
        }
    }
    if (fence->needs_sweep) {
        fence->needs_sweep = false;
        bool is_unfinished = sweep(mount);
        LIST_FOR_SAFE(link, &fence->others)
        {
            struct tenure *tenure = TENURE(link);
            if (fence->needs_sweep) {
                break; /* a tenure was lost or has ended during the sweep (I2) */
            }
            if (tenure->state == TENURE_LOST_AND_ENDED) {
                tenure_free(tenure);
            } else if (tenure->state == TENURE_LOST && !tenure->is_command) {
                forget_exited(tenure); /* their ids may be used again */
            }
        }
        fence->needs_sweep |= is_unfinished;
    }
    if (fence->needs_sweep) {
        mount_tick_at(mount, now_us + SWEEP_EVERY_US);
    } else if (!list_is_empty(&fence->others)) {
        mount_tick_at(mount, fence->watched_us + SEARCH_EVERY_US);
    }
}

/* --- After a crash
 *
 * The dead worker's session is left to expire. Deleting it would free its locks while its last writes
 * can still arrive. */

static void restore(void *arg, uint64_t key, const void *body)
{
    struct mount *mount = arg;
    const struct tenure *dead = body;
    int watch = dead->is_command ? process_watch(dead->holders[0]) : -1;
    bool is_open =
        !dead->is_closed && ledger_find(mount->ledger, LEDGER_HANDLE, dead->handle) != NULL;
    if (watch < 0 && !is_open && (dead->is_command || !dead->was_refused)) {
        ledger_drop(mount->ledger, LEDGER_TENURE, key);
        return;
    }
    struct tenure *tenure = mem_dup(dead, sizeof *dead);
    tenure->link = (struct list){ 0 };
    tenure->mount = mount;
    tenure->strangers = NULL;
    tenure->searched_us = 0;
    tenure->watch = watch;
    tenure->state = TENURE_LOST;
    tenure->is_shared = false;
    tenure->has_crashed = true;
    tenure->is_closed = !is_open && !dead->is_command;
    list_append(&mount->fence.others, &tenure->link);
    ask_for_sweep(mount);
}

void fence_restore(struct mount *mount)
{
    ledger_visit(mount->ledger, LEDGER_TENURE, restore, mount);
}

static bool is_crashed_handle(const struct tenure *tenure, uint64_t handle)
{
    return tenure->has_crashed && tenure->handle == handle && !tenure->is_closed;
}

static struct tenure *find_crashed(const struct mount *mount, uint64_t handle)
{
    LIST_FOR(link, &mount->fence.others)
    {
        if (is_crashed_handle(TENURE(link), handle)) {
            return TENURE(link);
        }
    }
    return NULL;
}

bool fence_has_handle(const struct mount *mount, uint64_t handle)
{
    return find_crashed(mount, handle) != NULL;
}

void fence_refuse_lock(struct mount *mount, uint64_t handle, pid_t opener, pid_t locker,
                       const struct shown_numbers *shown)
{
    struct tenure *tenure = find_crashed(mount, handle);
    if (tenure != NULL) {
        tenure_add(tenure, locker);
        return;
    }
    tenure = tenure_begin(mount, opener, shown);
    tenure->has_crashed = true;
    tenure_add(tenure, locker);
    tenure_lose(tenure);
    tenure_bind(tenure, handle);
}

void fence_release_handle(struct mount *mount, uint64_t handle)
{
    LIST_FOR_SAFE(link, &mount->fence.others)
    {
        struct tenure *tenure = TENURE(link);
        if (is_crashed_handle(tenure, handle)) {
            tenure_note_close(tenure);
            if (tenure->was_refused) {
                watch_refused(tenure);
            } else {
                tenure_end(tenure);
            }
        }
    }
}

static bool covers_thread(struct tenure *tenure, pid_t thread)
{
    const struct ancestry *ancestry = ancestry_of(&tenure->mount->fence.ancestries, thread);
    return covers_with_heirs(tenure, ancestry->pids, ancestry->count);
}

enum fence_refusal fence_refuse_crashed(struct mount *mount, pid_t thread, bool is_read)
{
    enum fence_refusal refusal = FENCE_ADMITS;
    LIST_FOR(link, &mount->fence.others)
    {
        struct tenure *tenure = TENURE(link);
        if (!tenure->has_crashed || tenure->state != TENURE_LOST || tenure->is_closed ||
            !covers_thread(tenure, thread)) {
            continue;
        }
        if (refusal != FENCE_REFUSES_FIRST_READ) {
            refusal =
                is_read && !tenure->was_refused_read ? FENCE_REFUSES_FIRST_READ : FENCE_REFUSES;
        }
        tenure->was_refused = true;
        tenure->was_refused_read |= is_read;
        record(tenure);
    }
    return refusal;
}

/* tenure_lose moves a tenure to the list's end, so these two loops can meet it twice. */
void fence_note_refusal(struct mount *mount, pid_t thread)
{
    LIST_FOR_SAFE(link, &mount->fence.others)
    {
        struct tenure *tenure = TENURE(link);
        if (tenure->is_command && tenure->state != TENURE_LOST_AND_ENDED &&
            covers_thread(tenure, thread)) {
            tenure_lose(tenure);
            note_use(tenure);
        }
    }
}

void fence_lose_writing_commands(struct mount *mount)
{
    LIST_FOR_SAFE(link, &mount->fence.others)
    {
        if (TENURE(link)->is_command && TENURE(link)->has_written) {
            tenure_lose(TENURE(link));
        }
    }
}
