/* See event_values.h. */
#include "door/api/event_values.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/hashtab.h"
#include "base/limits.h"
#include "client/watch/client_watch.h"
#include "door/door_private.h"
#include "env/memory_fit.h"

enum { WAIT_TICKS = 10, IDLE_TICKS = 2, UNSENT_TICKS = 3 };

_Static_assert(LIMIT_HTTP_EVENT_BYTES / MEMORY_SHRINK_MAX >= CAIRN_CHANGE_VALUE_BYTES_MAX,
               "every value fits the smallest budget");

enum state { QUEUED, LOADING, LOADED, IDLE, STATES };

struct event_value {
    struct list link; /* in values->by_state */
    struct event_values *values;
    enum state state;
    uint64_t since_tick; /* when it got this state; in LOADED, when it was last sent */
    uint64_t hash, version;
    size_t size;
    bool is_current, is_text;
    struct list holds;          /* empty only in IDLE */
    struct cairn_watch *loader; /* in LOADING; it uses the handle of the first hold */
    uint8_t *bytes;             /* from LOADED on */
    size_t key_size;
    uint8_t key[];
};

struct event_values {
    struct door *door;
    struct hashtab by_hash; /* of key and version; a value whose hash is taken is not shared */
    struct list by_state[STATES]; /* oldest first */
    size_t bytes, bytes_max;      /* of the values that are not queued */
    size_t idle_bytes;
    uint64_t ticks;
    bool is_stalled; /* a value has waited for room in vain, and there is still none */
    struct env_task admit;
};

static void admit_queued(struct env_task *task);

struct event_values *event_values_new(struct door *door)
{
    struct event_values *values = MEM_NEW(struct event_values);

    values->door = door;
    values->bytes_max = memory_fit(door->env, LIMIT_HTTP_EVENT_BYTES);
    values->admit.run = admit_queued;
    for (int state = 0; state < STATES; state++) {
        list_init(&values->by_state[state]);
    }
    return values;
}

/* --- States */

static void leave_state(struct event_value *value)
{
    list_remove(&value->link);
    value->values->bytes -= value->state == QUEUED ? 0 : value->size;
    value->values->idle_bytes -= value->state == IDLE ? value->size : 0;
}

static void enter_state(struct event_value *value, enum state state)
{
    struct event_values *values = value->values;

    leave_state(value);
    value->state = state;
    value->since_tick = values->ticks;
    list_append(&values->by_state[state], &value->link);
    values->bytes += state == QUEUED ? 0 : value->size;
    values->idle_bytes += state == IDLE ? value->size : 0;
    CHECK(values->idle_bytes <= values->bytes && values->bytes <= values->bytes_max);
}

static void stop_loader(struct event_value *value)
{
    if (value->loader) {
        cairn_watch_close(value->loader);
        value->loader = NULL;
    }
}

/* Frees the value in any state. It fails for the holds that are left. */
static void drop(struct event_value *value)
{
    struct event_values *values = value->values;
    struct list *link;

    while ((link = list_take_first(&value->holds))) {
        struct event_hold *hold = container_of(link, struct event_hold, link);
        hold->value = NULL;
        hold->is_evicted = value->state == LOADED;
        env_defer(values->door->env, &hold->settled);
    }
    if (value->state == LOADING) {
        env_defer(values->door->env, &values->admit);
    }
    if (hashtab_find(&values->by_hash, value->hash) == value) {
        hashtab_take(&values->by_hash, value->hash);
    }
    stop_loader(value);
    leave_state(value);
    mem_free(value->bytes);
    mem_free(value);
}

static struct event_value *oldest(const struct event_values *values, enum state state)
{
    const struct list *list = &values->by_state[state];

    return list_is_empty(list) ? NULL : container_of(list->next, struct event_value, link);
}

void event_values_free(struct event_values *values)
{
    while (oldest(values, IDLE)) {
        drop(oldest(values, IDLE));
    }
    CHECK(values->bytes == 0 && !oldest(values, QUEUED));
    list_remove(&values->admit.link);
    hashtab_fini(&values->by_hash);
    mem_free(values);
}

/* --- Loading */

static void take_change(struct event_value *value, const struct cairn_change *change)
{
    bool is_it = change->value && change->meta.version == value->version &&
                 change->value_size == value->size;

    value->bytes = is_it ? mem_try_alloc(NULL, value->size) : NULL;
    if (!value->bytes) {
        drop(value);
        return;
    }
    memcpy(value->bytes, change->value, value->size);
    value->is_text = span_is_utf8(span_of(value->bytes, value->size));
    stop_loader(value);
    enter_state(value, LOADED);
    LIST_FOR(at, &value->holds)
    {
        env_defer(value->values->door->env, &container_of(at, struct event_hold, link)->settled);
    }
}

static void load(void *arg, int status)
{
    struct event_value *value = arg;
    struct cairn_change change;

    door_wake(value->values->door);
    status = status ? status : cairn_watch_try(value->loader, &change);
    if (status == 1 && change.kind == CAIRN_CHANGE_READY && !value->is_current) {
        status = cairn_watch_try(value->loader, &change);
    }
    if (status == 1) {
        take_change(value, &change);
    } else if (status != CAIRN_BUSY || cairn_watch_fetch(value->loader, load, value) != 0) {
        drop(value);
    }
}

static void start_loader(struct event_value *value)
{
    const struct event_hold *first = container_of(value->holds.next, struct event_hold, link);
    struct cairn_watch_options options = { .key = value->key,
                                           .key_size = value->key_size,
                                           .initial = value->is_current };

    CHECK(value->state == LOADING && !list_is_empty(&value->holds));
    stop_loader(value);
    if (cairn_watch_open(first->cairn, &options, &value->loader) != 0) {
        drop(value);
        return;
    }
    if (!value->is_current) {
        client_watch_begin_at(value->loader, value->version);
    }
    load(value, 0);
}

/* --- The budget */

static bool has_room(const struct event_values *values, size_t size)
{
    return values->bytes - values->idle_bytes + size <= values->bytes_max;
}

/* Evicts values that nobody reads, until there is room. Returns whether there is. */
static bool make_room(struct event_values *values, size_t size)
{
    while (!has_room(values, size)) {
        struct event_value *unsent = oldest(values, LOADED);
        if (!unsent || values->ticks - unsent->since_tick <= UNSENT_TICKS) {
            return false;
        }
        drop(unsent);
    }
    return true;
}

static void admit(struct event_value *value)
{
    struct event_values *values = value->values;

    if (make_room(values, value->size)) {
        while (values->bytes + value->size > values->bytes_max) {
            drop(oldest(values, IDLE));
        }
        enter_state(value, LOADING);
        start_loader(value);
    } else if (values->is_stalled) {
        drop(value);
    }
}

static void admit_queued(struct env_task *task)
{
    struct event_values *values = container_of(task, struct event_values, admit);

    values->is_stalled = values->is_stalled && !make_room(values, CAIRN_CHANGE_VALUE_BYTES_MAX);
    LIST_FOR_SAFE(at, &values->by_state[QUEUED])
    {
        admit(container_of(at, struct event_value, link));
    }
}

/* Returns whether it has dropped any. */
static bool drop_older(struct event_values *values, enum state state, uint64_t ticks)
{
    bool has_dropped = false;

    while (oldest(values, state) && values->ticks - oldest(values, state)->since_tick > ticks) {
        drop(oldest(values, state));
        has_dropped = true;
    }
    return has_dropped;
}

void event_values_tick(struct event_values *values)
{
    values->ticks++;
    drop_older(values, IDLE, IDLE_TICKS);
    drop_older(values, LOADING, WAIT_TICKS);
    admit_queued(&values->admit);
    if (drop_older(values, QUEUED, WAIT_TICKS)) {
        values->is_stalled = true;
        admit_queued(&values->admit);
    }
}

/* --- Holds */

static struct event_value *find_or_add(struct event_values *values,
                                       const struct cairn_change *change)
{
    struct span key = span_of(change->key, change->key_size);
    uint64_t hash = hash_u64(hash_bytes(key.data, key.size) + change->meta.version);
    struct event_value *found = hashtab_find(&values->by_hash, hash);

    if (found && found->version == change->meta.version &&
        span_equal(key, span_of(found->key, found->key_size))) {
        return found;
    }
    struct event_value *value = mem_alloc(sizeof *value + key.size);
    *value = (struct event_value){ .values = values,
                                   .hash = hash,
                                   .version = change->meta.version,
                                   .size = change->meta.size,
                                   .key_size = key.size };
    memcpy(value->key, key.data, key.size);
    list_init(&value->holds);
    if (!found) {
        hashtab_put(&values->by_hash, hash, value);
    }
    return value;
}

void event_hold_take(struct event_hold *hold, struct event_values *values, struct cairn *cairn,
                     const struct cairn_change *change, bool is_current)
{
    CHECK(!hold->value && change->meta.size > 0);
    CHECK(change->meta.size <= CAIRN_CHANGE_VALUE_BYTES_MAX);
    struct event_value *value = find_or_add(values, change);

    hold->value = value;
    hold->cairn = cairn;
    hold->is_evicted = false;
    list_append(&value->holds, &hold->link);
    if (value->state == IDLE) {
        enter_state(value, LOADED);
    } else if (!list_is_linked(&value->link)) {
        value->is_current = is_current;
        enter_state(value, QUEUED);
        admit(value);
    }
}

bool event_hold_is_waiting(const struct event_hold *hold)
{
    return hold->value && hold->value->state != LOADED;
}

struct span event_hold_peek(const struct event_hold *hold, bool *is_text)
{
    CHECK(!event_hold_is_waiting(hold) && !hold->is_evicted);
    if (hold->value) {
        enter_state(hold->value, LOADED);
    }
    *is_text = hold->value && hold->value->is_text;
    return hold->value ? span_of(hold->value->bytes, hold->value->size) : span_of(NULL, 0);
}

void event_hold_release(struct event_hold *hold)
{
    struct event_value *value = hold->value;

    list_remove(&hold->settled.link);
    if (!value) {
        return;
    }
    bool was_first = value->holds.next == &hold->link;
    hold->value = NULL;
    list_remove(&hold->link);
    if (!list_is_empty(&value->holds)) {
        if (was_first && value->state == LOADING) {
            start_loader(value);
        }
    } else if (value->state == LOADED) {
        enter_state(value, IDLE);
        env_defer(value->values->door->env, &value->values->admit);
    } else {
        drop(value);
    }
}
