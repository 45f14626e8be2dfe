/* Locks between hosts (cairn.h): a key whose value lists the holders, and which ends unless they keep it alive.
 *
 *   LOOK ──free──▶ put, if nobody else was faster ──▶ HELD ──every third of its time──▶ look, put again
 *    ▲  └─others have it─▶ waits for a change of the key, a second at most
 *    └──────────────────────┘
 *
 * Each holder is a line of the value, so that people can read it:
 *
 *   exclusive|shared ID BEAT TTL_MS OWNER
 *
 * Who holds it alone is gone when the key has ended. Of several that share it, some may go while the others keep the key alive: then their BEAT stands
 * still, and who waits for longer than their time, by his own clock, counts them no more. A holder counts its time from before it asked, others from
 * after they saw the answer's effect, so two never hold it at once, unless clocks run at different rates (a tenth is kept in reserve).
 *
 * The version that the key got with a holder is the holder's fence: versions only grow, also where the key was gone meanwhile. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/features/lock.h"

#include "client/core_private.h"

enum {
    TTL_DEFAULT_MS = 10 * 1000,
    TTL_MIN_MS = 1000,
    POLL_US =
        1000 * 1000, /* while others have it: a change that was missed, a holder that is gone */
    RETRY_US = 200 * 1000,
    RELEASE_MS = 5000,
    ID_BYTES = 52,
    OWNER_BYTES = 200,
};

/* A line of the value. */
struct holder {
    bool is_shared;
    char id[ID_BYTES];
    uint64_t beat, ttl_ms;
    struct span line; /* with its line feed */
};

/* Another holder, since its beat was seen to change. */
struct seen {
    char id[ID_BYTES];
    uint64_t beat, since_us;
};

enum lock_state { LOCK_WAITING, LOCK_HELD, LOCK_OVER, LOCK_RELEASING };

struct core_lock {
    struct list node; /* in core->locks */
    struct core *core;
    enum lock_state state;
    enum lock_state asked_as; /* the state as the put under way was sent */
    bool is_writing;          /* there is one */
    struct buf key;
    char id[ID_BYTES], owner[OWNER_BYTES + 1];
    bool is_shared, is_try, may_be_there; /* a put was sent: the own line may stand there */
    uint64_t ttl_us, deadline_us;         /* 0: no limit */
    uint64_t beat, fence;
    uint64_t version;  /* that the last look found; 0: there is no key */
    uint64_t asked_us; /* when the put under way was sent */
    uint64_t until_us; /* HELD: certainly held */
    uint64_t request;  /* under way; 0: none */
    struct timer timer;
    struct core_watch *watch; /* while others have it */
    struct seen *seen;
    size_t seen_count, seen_capacity;
    cairn_lock_told callback;
    void *arg;
};

static void read_key(struct core_lock *lock);

/* --- Ending */

static void stop_watching(struct core_lock *lock)
{
    if (lock->watch) {
        core_watch_close(lock->watch);
        lock->watch = NULL;
    }
}

static void stop(struct core_lock *lock)
{
    stop_watching(lock);
    timer_clear(lock->core, &lock->timer);
    if (lock->request) {
        core_abandon(lock->core, lock->request);
        lock->request = 0;
    }
}

static void lock_free(struct core_lock *lock)
{
    stop(lock);
    list_remove(&lock->node);
    timers_release(lock->core, 1);
    buf_fini(&lock->key);
    mem_free(lock->seen);
    mem_free(lock);
}

/* Last of all: the callback may end the lock. */
static void notify(struct core_lock *lock, int status)
{
    if (lock->callback) {
        lock->callback(lock->arg, status);
    }
}

static void end_with(struct core_lock *lock, int status)
{
    stop(lock);
    if (lock->state == LOCK_RELEASING) {
        cairn_lock_told callback = lock->callback;
        void *arg = lock->arg;
        lock_free(lock);
        if (callback) {
            callback(arg, status);
        }
        return;
    }
    lock->state = LOCK_OVER;
    notify(lock, status);
}

/* The cluster can't be asked now, or didn't say what became of it. */
static void try_later(struct core_lock *lock, int status)
{
    const struct core *core = lock->core;
    bool is_final = err_info(status)->retry != ERR_RETRY_SAFE && status != ERR_UNKNOWN_OUTCOME;
    if ((lock->state != LOCK_HELD && is_final) ||
        (lock->deadline_us != 0 && core->now_us >= lock->deadline_us)) {
        end_with(lock, status);
        return;
    }
    timer_set(lock->core, &lock->timer, core->now_us + RETRY_US);
}

/* --- The value */

/* Takes the first line. False: it is none of ours, or nothing is left. */
static bool next_holder(struct span *rest, struct holder *out)
{
    char text[ID_BYTES + OWNER_BYTES + 80], kind[10];
    const uint8_t *end = rest->size > 0 ? memchr(rest->data, '\n', rest->size) : NULL;
    size_t size = end ? (size_t)(end - rest->data) : 0;
    if (size == 0 || size >= sizeof text) {
        return false;
    }
    memcpy(text, rest->data, size);
    text[size] = '\0';
    *out = (struct holder){ .line = span_of(rest->data, size + 1) };
    if (sscanf(text, "%9s %51s %" SCNu64 " %" SCNu64, kind, out->id, &out->beat, &out->ttl_ms) !=
            4 ||
        (strcmp(kind, "shared") != 0 && strcmp(kind, "exclusive") != 0)) {
        return false;
    }
    out->is_shared = kind[0] == 's';
    *rest = span_of(rest->data + size + 1, rest->size - size - 1);
    return true;
}

bool lock_is_value(const void *value, size_t size)
{
    struct span rest = span_of(value, size);
    struct holder holder;
    while (next_holder(&rest, &holder)) {
    }
    return size > 0 && rest.size == 0;
}

/* Whether it is gone: its beat has stood still for longer than its time. */
static bool is_gone(struct core_lock *lock, const struct holder *holder)
{
    uint64_t now_us = lock->core->now_us;
    for (size_t i = 0; i < lock->seen_count; i++) {
        struct seen *seen = &lock->seen[i];
        if (strcmp(seen->id, holder->id) == 0) {
            seen->since_us = seen->beat == holder->beat ? seen->since_us : now_us;
            seen->beat = holder->beat;
            return now_us - seen->since_us > holder->ttl_ms * 1000;
        }
    }
    size_t capacity = mem_try_grow(lock->core->gate, &lock->seen, lock->seen_capacity,
                                   lock->seen_count + 1, sizeof *lock->seen);
    if (capacity != 0) { /* else it is looked at anew each time, and waited for */
        lock->seen_capacity = capacity;
        struct seen *seen = &lock->seen[lock->seen_count++];
        *seen = (struct seen){ .beat = holder->beat, .since_us = now_us };
        memcpy(seen->id, holder->id, sizeof seen->id);
    }
    return false;
}

/* What the key says, and what it would say with this holder, or without. */
struct reading {
    bool is_own, is_taken; /* the own line stands there; others keep this one out */
    struct buf others;     /* their lines */
    uint64_t ttl_ms;       /* the longest of them */
};

static bool read_value(struct core_lock *lock, struct span value, struct reading *out)
{
    struct holder holder;
    *out = (struct reading){ 0 };
    while (next_holder(&value, &holder)) {
        if (strcmp(holder.id, lock->id) == 0) {
            out->is_own = true;
            continue;
        }
        bool waits = lock->state == LOCK_WAITING;
        if (waits && is_gone(lock, &holder)) {
            continue;
        }
        out->is_taken = out->is_taken || !lock->is_shared || !holder.is_shared;
        out->ttl_ms = holder.ttl_ms > out->ttl_ms ? holder.ttl_ms : out->ttl_ms;
        buf_append_span(&out->others, holder.line);
    }
    return value.size == 0;
}

/* --- Writing */

/* What the put that was answered has made certain. */
static uint64_t certain_until_us(const struct core_lock *lock)
{
    return lock->asked_us + lock->ttl_us - lock->ttl_us / 10;
}

static void written(void *arg, struct cairn_result *result)
{
    struct core_lock *lock = arg;
    int status = result->status;
    lock->request = 0;
    lock->is_writing = false;
    if (lock->state != lock->asked_as) {
        read_key(lock); /* it was ended meanwhile: what it wrote is to go */
    } else if (status == ERR_EXISTS || status == ERR_CONDITION_FAILED || status == ERR_NOT_FOUND) {
        read_key(lock); /* somebody was faster */
    } else if (status != 0) {
        try_later(lock, status);
    } else if (lock->state == LOCK_RELEASING) {
        end_with(lock, 0);
    } else if (lock->state == LOCK_WAITING && lock->core->now_us >= certain_until_us(lock)) {
        read_key(lock); /* the process stood still since it asked: others may have it by now */
    } else {
        bool is_new = lock->state == LOCK_WAITING;
        lock->until_us = certain_until_us(lock);
        timer_set(lock->core, &lock->timer, lock->asked_us + lock->ttl_us / 3);
        stop_watching(lock);
        if (is_new) {
            lock->state = LOCK_HELD;
            lock->deadline_us = 0;
            lock->fence = result->meta.version;
            notify(lock, 0);
        }
    }
}

static void submit(struct core_lock *lock, struct cairn_request *request, cairn_done done)
{
    struct core *core = lock->core;
    request->key = lock->key.data;
    request->key_size = lock->key.size;
    int status = core_submit(core, request, done, lock, core->now_us, &lock->request);
    if (status != 0) {
        lock->request = 0;
        lock->is_writing = false;
        try_later(lock, status);
    }
}

/* The key becomes what it was, with or without this holder, if it has not changed since. */
static void write_value(struct core_lock *lock, struct reading *reading)
{
    bool is_held = lock->state != LOCK_RELEASING;
    uint64_t own_ms = lock->ttl_us / 1000;
    uint64_t ttl_ms = is_held && own_ms > reading->ttl_ms ? own_ms : reading->ttl_ms;
    if (is_held) {
        buf_printf(&reading->others, "%s %s %" PRIu64 " %" PRIu64 " %s\n",
                   lock->is_shared ? "shared" : "exclusive", lock->id, ++lock->beat, own_ms,
                   lock->owner);
    }
    struct cairn_request request = {
        .verb = reading->others.size > 0 ? CAIRN_PUT : CAIRN_DELETE,
        .value = reading->others.data,
        .value_size = reading->others.size,
        .condition = lock->version ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
        .version = lock->version,
    };
    if (request.verb == CAIRN_PUT) {
        request.attributes.mask = CAIRN_ATTR_TTL;
        request.attributes.expires_at_us = ttl_ms * 1000;
    }
    lock->asked_us = lock->core->now_us;
    lock->asked_as = lock->state;
    lock->may_be_there = lock->is_writing = true;
    submit(lock, &request, written);
}

/* --- Looking */

static void changed(void *arg, int status)
{
    struct core_lock *lock = arg;
    struct cairn_change change;
    bool is_news = status != 0;
    while (status == 0 && (status = core_watch_try(lock->watch, &change)) == 1) {
        is_news = true;
        status = 0;
    }
    if (status != ERR_BUSY ||
        core_watch_fetch(lock->watch, changed, lock, lock->core->now_us) != 0) {
        stop_watching(lock); /* the next look that finds it taken begins another */
    }
    if (is_news && lock->request == 0) {
        read_key(lock);
    }
}

/* Others have it. */
static void wait(struct core_lock *lock)
{
    struct core *core = lock->core;
    if (lock->is_try) {
        end_with(lock, ERR_EXISTS);
        return;
    }
    if (lock->deadline_us != 0 && core->now_us >= lock->deadline_us) {
        end_with(lock, ERR_TIMEOUT);
        return;
    }
    if (!lock->watch) {
        struct cairn_watch_options options = { .key = lock->key.data,
                                               .key_size = lock->key.size,
                                               .meta_only = true };
        if (core_watch_open(core, &options, core->now_us, &lock->watch) != 0) {
            lock->watch = NULL;
        } else if (core_watch_fetch(lock->watch, changed, lock, core->now_us) != 0) {
            stop_watching(lock);
        }
    }
    uint64_t due_us = core->now_us + POLL_US;
    due_us = lock->deadline_us && lock->deadline_us < due_us ? lock->deadline_us : due_us;
    timer_set(core, &lock->timer, due_us);
}

static void on_read(void *arg, struct cairn_result *result)
{
    struct core_lock *lock = arg;
    struct reading reading = { 0 };
    lock->request = 0;
    if (result->status != 0 && result->status != ERR_NOT_FOUND) {
        try_later(lock, result->status);
        return;
    }
    lock->version = result->status == 0 ? result->meta.version : 0;
    bool is_lock = read_value(lock, span_of(result->value, result->value_size), &reading);
    if (!is_lock) {
        end_with(lock, lock->state == LOCK_HELD        ? ERR_LOCK_LOST
                       : lock->state == LOCK_RELEASING ? 0
                                                       : ERR_USAGE);
    } else if (lock->state == LOCK_HELD && !reading.is_own) {
        end_with(lock, ERR_LOCK_LOST);
    } else if (lock->state == LOCK_RELEASING && !reading.is_own) {
        end_with(lock, 0);
    } else if (lock->state == LOCK_WAITING && reading.is_taken) {
        wait(lock);
    } else {
        write_value(lock, &reading);
    }
    buf_fini(&reading.others);
}

static void read_key(struct core_lock *lock)
{
    struct cairn_request request = { .verb = CAIRN_GET };
    if (lock->state == LOCK_HELD) {
        /* The timer says when it is lost, whatever becomes of this. */
        timer_set(lock->core, &lock->timer, lock->until_us);
    }
    submit(lock, &request, on_read);
}

static void fired(struct core *core, struct timer *timer)
{
    struct core_lock *lock = container_of(timer, struct core_lock, timer);
    if (lock->state == LOCK_HELD && core->now_us >= lock->until_us) {
        end_with(lock, ERR_LOCK_LOST);
    } else if (lock->state == LOCK_RELEASING && !lock->may_be_there) {
        end_with(lock, 0);
    } else if (lock->request == 0) {
        read_key(lock);
    }
}

/* --- From outside */

int core_lock_begin(struct core *core, const struct cairn_lock_options *options,
                    cairn_lock_told callback, void *arg, uint64_t now_us, struct core_lock **out)
{
    const char *owner = options->owner ? options->owner : "";
    uint32_t ttl_ms = options->ttl_ms ? options->ttl_ms : TTL_DEFAULT_MS;
    if (options->key_size == 0 || options->key_size > LIMIT_KEY_BYTES) {
        return options->key_size == 0 ? ERR_KEY_EMPTY : ERR_KEY_TOO_LONG;
    }
    if (ttl_ms < TTL_MIN_MS || strlen(owner) > OWNER_BYTES || strchr(owner, '\n')) {
        return ERR_USAGE;
    }
    struct core_lock *lock = mem_try_zalloc(core->gate, sizeof *lock);
    if (!lock || !timers_reserve(core, 1)) {
        mem_free(lock);
        return ERR_NO_MEMORY;
    }
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    lock->core = core;
    buf_append(&lock->key, options->key, options->key_size);
    snprintf(lock->id, sizeof lock->id, "%016" PRIx64 "%016" PRIx64, core_random(core),
             core_random(core));
    memcpy(lock->owner, owner, strlen(owner));
    lock->is_shared = options->is_shared;
    lock->is_try = options->is_try;
    lock->ttl_us = (uint64_t)ttl_ms * 1000;
    lock->deadline_us =
        options->timeout_ms ? core->now_us + (uint64_t)options->timeout_ms * 1000 : 0;
    lock->timer.fire = fired;
    lock->callback = callback;
    lock->arg = arg;
    list_append(&core->locks, &lock->node);
    timer_set(core, &lock->timer, core->now_us); /* so that nothing is told within this call */
    *out = lock;
    return 0;
}

void core_lock_end(struct core_lock *lock, cairn_lock_told done, void *arg, uint64_t now_us)
{
    struct core *core = lock->core;
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    if (!lock->is_writing) { /* else what becomes of that is waited for */
        stop(lock);
    }
    stop_watching(lock);
    lock->callback = done;
    lock->arg = arg;
    lock->state = LOCK_RELEASING;
    lock->deadline_us = core->now_us + RELEASE_MS * 1000ull;
    timer_set(core, &lock->timer, core->now_us);
}

void locks_drop(struct core *core)
{
    while (!list_is_empty(&core->locks)) {
        struct core_lock *lock = container_of(core->locks.next, struct core_lock, node);
        CHECK(lock->state == LOCK_RELEASING);
        end_with(lock, ERR_CANCELLED);
    }
}

void core_lock_unhook(struct core_lock *lock)
{
    lock->callback = NULL;
}

uint64_t core_lock_fence(const struct core_lock *lock)
{
    return lock->fence;
}

uint32_t core_lock_left_ms(const struct core_lock *lock, uint64_t now_us)
{
    bool is_held = lock->state == LOCK_HELD && lock->until_us > now_us;
    return is_held ? (uint32_t)((lock->until_us - now_us) / 1000) : 0;
}
