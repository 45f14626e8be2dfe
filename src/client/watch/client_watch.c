/* The watch functions of cairn.h: a cursor (client_cursor.h) over watcher.c.
 *
 * No value can end a watch. A change is returned without its value if that is above the watch's
 * limit, its chunks are gone or damaged, or there is no memory for it. A watch also outlives
 * outages, so it repeats a failed read of a linked inode or of chunks. */
#include "client/watch/client_watch.h"

#include "base/name.h"
#include "base/reference.h"
#include "client/client_cursor.h"

struct cairn_watch {
    struct client_cursor base;
    struct core_watch *watch;
    struct cairn_change change; /* the change whose value is being fetched */
    bool is_pending;            /* `change` was taken from the core but not returned yet */
    int status;                 /* the error that kept `change` from being returned */
    bool meta_only;
    size_t value_bytes_max;
    enum cairn_verb inode_verb; /* of the last read of a linked inode */
    struct span reference; /* of the last change's value, if that is stored in chunks */
};

static int watch_open(struct client_cursor *base, const void *options, uint64_t now_us)
{
    struct cairn_watch *watch = container_of(base, struct cairn_watch, base);
    int status = core_watch_open(base->cairn->core, options, now_us, &watch->watch);
    base->inner = status == 0 ? core_watch_cursor(watch->watch) : NULL;
    watch->meta_only = ((const struct cairn_watch_options *)options)->meta_only;
    watch->value_bytes_max = CAIRN_CHANGE_VALUE_BYTES_MAX;
    return status;
}

static void watch_close(struct client_cursor *base)
{
    core_watch_close(container_of(base, struct cairn_watch, base)->watch);
}

static int ask_for_inode(struct cairn_watch *watch, enum cairn_verb verb)
{
    struct cairn_request get = { .verb = verb,
                                 .key = watch->change.key,
                                 .key_size = watch->change.key_size,
                                 .attributes.form = verb == CAIRN_GET ? CAIRN_LARGE : 0 };
    client_cursor_end_inode(&watch->base);
    watch->inode_verb = verb;
    return client_cursor_begin_inode(&watch->base, &get);
}

/* Returns the next change. A hard link is reported with the current state of its inode. */
static int next_change(struct cairn_watch *watch, struct cairn_change *change)
{
    struct inode_read *inode = &watch->base.inode;
    if (inode->state == INODE_READING) {
        return ERR_BUSY;
    }
    if (inode->state != INODE_READ) {
        client_cursor_end_inode(&watch->base);
        int status = core_watch_try(watch->watch, change);
        if (status != 1 || change->meta.attributes.form != CAIRN_NAME ||
            core_separates_links(watch->base.cairn->core)) {
            return status;
        }
        watch->change = *change;
        watch->is_pending = true;
        /* A get returns a reference instead of a large value, but any other value whole. */
        bool takes_any = !watch->meta_only && watch->value_bytes_max >= LIMIT_VALUE_BYTES;
        return ask_for_inode(watch, takes_any ? CAIRN_GET : CAIRN_GET_META);
    }
    const struct cairn_result *result = &inode->result;
    if (cairn_error(result->status)->is_retryable) { /* a watch outlives outages */
        return ask_for_inode(watch, watch->inode_verb);
    }
    if (result->status == 0 && watch->inode_verb == CAIRN_GET_META && !watch->meta_only &&
        result->meta.size <= watch->value_bytes_max) {
        return ask_for_inode(watch, CAIRN_GET);
    }
    inode->state = INODE_RETURNED;
    *change = watch->change;
    change->meta.version &= ~NAME_VERSION;
    if (result->status == 0) { /* otherwise the file is gone, and its deletion follows */
        change->meta.version = result->meta.version;
        change->meta.attributes = result->meta.attributes;
        change->meta.size = result->meta.size;
        if (change->kind == CAIRN_CHANGE_PRESENT) { /* no change, so it has the file's time */
            change->meta.time_us = result->meta.time_us;
        }
    }
    change->value = result->value;
    change->value_size = result->value_size;
    return 1;
}

static int begin_value(struct cairn_watch *watch)
{
    return client_cursor_begin_value(&watch->base,
                                     span_of(watch->change.key, watch->change.key_size),
                                     watch->reference, reference_size(watch->reference));
}

/* Returns the next change, with its whole value or without any. */
static int next_with_value(struct cairn_watch *watch, struct cairn_change *change)
{
    struct value_read *large = &watch->base.large;
    int status;
    if (large->content) {
        status = client_cursor_read_value(&watch->base);
        if (status < 0 && status != ERR_BUSY && status != ERR_SNAPSHOT_LOST &&
            cairn_error(status)->is_retryable) { /* a watch outlives outages */
            client_cursor_end_value(&watch->base);
            status = begin_value(watch);
        }
    } else {
        client_cursor_end_value(&watch->base);
        watch->reference = span_of(NULL, 0);
        status = next_change(watch, change);
        if (status != 1 || !change->value || change->meta.attributes.form != CAIRN_LARGE) {
            return status;
        }
        watch->reference = span_of(change->value, change->value_size);
        watch->change = *change;
        watch->is_pending = true;
        status = change->meta.size <= watch->value_bytes_max ? begin_value(watch) : ERR_LIMIT;
    }
    if (status == ERR_BUSY) {
        return status;
    }
    *change = watch->change;
    change->value = status == 1 ? large->value : NULL;
    change->value_size = status == 1 ? large->size : 0;
    return 1;
}

static int watch_try(struct client_cursor *base, void *change)
{
    struct cairn_watch *watch = container_of(base, struct cairn_watch, base);
    if (watch->status != 0) {
        return watch->status;
    }
    int status = next_with_value(watch, change);
    if (status == 1) {
        watch->is_pending = false;
    } else if (status != ERR_BUSY && watch->is_pending) {
        watch->status = status; /* going on would skip the change */
    }
    return status;
}

static const struct client_cursor_kind watch_kind = {
    .size = sizeof(struct cairn_watch),
    .open = watch_open,
    .try_next = watch_try,
    .close = watch_close,
    .survives_interrupt = true,
    .bounds_values = true,
};

int cairn_watch_open(struct cairn *cairn, const struct cairn_watch_options *options,
                     struct cairn_watch **out)
{
    int status;
    struct cairn_watch *watch = client_cursor_open(cairn, &watch_kind, options, &status);
    if (status == 0) {
        *out = watch;
    }
    return status;
}

int cairn_watch_try(struct cairn_watch *watch, struct cairn_change *change)
{
    return client_cursor_try(&watch->base, change);
}

int cairn_watch_fetch(struct cairn_watch *watch, void (*done)(void *arg, int status), void *arg)
{
    return client_cursor_fetch(&watch->base, done, arg);
}

int cairn_watch_next(struct cairn_watch *watch, struct cairn_change *change, int timeout_ms)
{
    return client_cursor_next(&watch->base, change, timeout_ms);
}

void cairn_watch_close(struct cairn_watch *watch)
{
    client_cursor_close(&watch->base);
}

const void *cairn_watch_reference(const struct cairn_watch *watch, size_t *size)
{
    *size = watch->reference.size;
    return watch->reference.data;
}

void client_watch_limit_values(struct cairn_watch *watch, size_t bytes_max)
{
    watch->value_bytes_max = bytes_max;
}

void client_watch_limit_pages(struct cairn_watch *watch, size_t bytes)
{
    core_watch_limit_pages(watch->watch, bytes);
}

size_t client_watch_partitions(const struct cairn_watch *watch)
{
    return core_watch_partitions(watch->watch);
}

void client_watch_begin_at(struct cairn_watch *watch, uint64_t version)
{
    core_watch_begin_at(watch->watch, version);
}

const char *client_watch_last_token(const struct cairn_watch *watch)
{
    return core_watch_last_token(watch->watch);
}

uint64_t client_watch_batch(const struct cairn_watch *watch)
{
    return core_watch_batch(watch->watch);
}

bool client_watch_is_at_link(const struct cairn_watch *watch)
{
    return watch->base.inode.state == INODE_RETURNED;
}

const char *cairn_watch_token(struct cairn_watch *watch)
{
    /* The core's position is already past a pending change. */
    return watch->is_pending ? core_watch_last_token(watch->watch) : core_watch_token(watch->watch);
}

int cairn_watch_has_reached(struct cairn_watch *watch, const char *token)
{
    int has = core_watch_has_reached(watch->watch, token);
    return has == 1 && watch->is_pending ? 0 : has;
}

uint64_t cairn_watch_silence_ms(const struct cairn_watch *watch)
{
    return core_watch_silence_ms(watch->watch, sockets_now_us());
}
