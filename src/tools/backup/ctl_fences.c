/* See ctl_fences.h.
 *
 * A fence is raised by a fenced write that changes nothing else. For an absent key this is a delete
 * on the condition that the key is absent. For an existing key it sets the modification time to its
 * current value, on the condition that the key is unchanged. Both can be repeated safely.
 * CAIRN_FENCED means that the key already has a greater fence. */
#include "tools/backup/ctl_fences.h"

#include "base/mem.h"
#include "client/files/names.h"
#include "client/versions.h"
#include "tools/backup/backup_io.h"
#include "tools/watch/ctl_follow.h"

enum { BATCH_KEYS = 1024, RETRY_US = 60 * 1000 * 1000, PAUSE_US = 200 * 1000 };

int fences_list_cluster(struct ctl *ctl, struct fences *fences)
{
    struct fences_position position = { 0 };
    struct buf page = { 0 };
    int status = 0;
    do {
        buf_clear(&page);
        status = fences_read_page(ctl_open(ctl), &position, &page);
        if (status == 0 && !fences_add_packed(fences, buf_span(&page), true)) {
            status = ERR_PROTOCOL;
        }
    } while (status == 0 && position.partition != 0);
    buf_fini(&page);
    fences_sort(fences);
    return status;
}

/* Gives each hard link the fence of its inode. */
static int add_links(struct ctl *ctl, const struct fences *inodes, struct fences *fences)
{
    struct cairn_scan_options options = { .meta_only = true, .references = true };
    struct cairn_scan *scan = NULL;
    struct cairn_entry entry;
    if (ctl->snapshot) {
        options.consistency = CAIRN_SNAPSHOT;
        options.snapshot = ctl->snapshot;
    }
    int status = cairn_scan_open(ctl_open(ctl), &options, &scan);
    if (status != 0) {
        return status;
    }
    while ((status = cairn_scan_next(scan, &entry)) == 1) {
        if (entry.meta.attributes.form != CAIRN_NAME) {
            continue;
        }
        struct name_key inode = name_key_of(name_number(&entry.meta), "");
        const struct fence *found = fences_find(inodes, span_of_string(inode.text));
        if (found) {
            fences_add(fences, (struct fence){ .key = span_of(entry.key, entry.key_size),
                                               .number = found->number,
                                               .is_in_cluster = true,
                                               .is_linked = true });
        }
    }
    cairn_scan_close(scan);
    return status;
}

int fences_read_cluster(struct ctl *ctl, struct fences *fences)
{
    struct fences listed = { 0 };
    bool has_inodes = false;
    int status = fences_list_cluster(ctl, &listed);
    for (size_t i = 0; i < listed.count; i++) {
        if (name_read_number(listed.items[i].key) != 0) {
            has_inodes = true;
        } else {
            fences_add(fences, listed.items[i]);
        }
    }
    if (status == 0 && has_inodes) {
        status = add_links(ctl, &listed, fences);
    }
    fences_fini(&listed);
    fences_sort(fences);
    return status;
}

/* The writes that are sent together. */
struct raising {
    enum fences_scope scope;
    size_t count;
    struct fence *fences[BATCH_KEYS];
    struct cairn_request requests[BATCH_KEYS];
    struct cairn_result results[BATCH_KEYS];
};

static struct cairn_request make_request(enum cairn_verb verb, const struct fence *fence)
{
    return (
        struct cairn_request){ .verb = verb, .key = fence->key.data, .key_size = fence->key.size };
}

/* `found` is the key's metadata, or NULL if the key is absent. */
static struct cairn_request make_write(const struct fence *fence, const struct cairn_meta *found)
{
    struct cairn_request write = make_request(found ? CAIRN_SETATTR : CAIRN_DELETE, fence);
    write.fence = fence->number;
    write.condition = found ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT;
    if (found) {
        bool has_mtime = found->attributes.mask & CAIRN_ATTR_MTIME;
        write.version = found->version;
        write.attributes.mask = CAIRN_ATTR_MTIME;
        write.attributes.mtime_us = has_mtime ? found->attributes.mtime_us : found->time_us;
    }
    return write;
}

static bool may_repeat(int status)
{
    return cairn_error(status)->is_retryable || status == CAIRN_UNKNOWN_OUTCOME;
}

/* Sends the batch once, and keeps the next request of each unfinished key. Returns the worst
 * status. */
static int send_once(struct ctl *ctl, struct raising *raising)
{
    size_t left = 0;
    int worst = 0;
    (void)cairn_call_many(ctl_open(ctl), raising->requests, raising->count, raising->results);
    for (size_t i = 0; i < raising->count; i++) {
        struct fence *fence = raising->fences[i];
        struct cairn_request next = raising->requests[i];
        const struct cairn_meta meta = raising->results[i].meta;
        int status = raising->results[i].status;
        cairn_result_free(&raising->results[i]);
        fence->is_in_cluster =
            next.verb != CAIRN_GET_META && (status == 0 || status == CAIRN_FENCED);
        if (fence->is_in_cluster ||
            (status == CAIRN_EXISTS && raising->scope == FENCES_ABSENT_KEYS)) {
            continue;
        }
        if (status == 0 || status == CAIRN_NOT_FOUND) {
            next = make_write(fence, status == 0 ? &meta : NULL);
        } else if (status == CAIRN_EXISTS || status == CAIRN_CONDITION_FAILED) {
            next = make_request(CAIRN_GET_META, fence);
        } else if (worst == 0 || !may_repeat(status)) {
            worst = status;
        }
        raising->fences[left] = fence;
        raising->requests[left++] = next;
    }
    raising->count = left;
    return worst;
}

static int send_all(struct ctl *ctl, struct raising *raising)
{
    uint64_t until = backup_io_monotonic_us() + RETRY_US;
    while (raising->count > 0) {
        if (follow_is_over()) {
            return ctl_fail(CAIRN_CANCELLED, "interrupted");
        }
        int status = send_once(ctl, raising);
        if (status != 0 && (!may_repeat(status) || backup_io_monotonic_us() > until)) {
            return ctl_fail_last(ctl, status);
        }
        if (status != 0) {
            backup_io_sleep_us(PAUSE_US);
        }
    }
    return 0;
}

int fences_raise(struct ctl *ctl, struct fences *fences, enum fences_scope scope)
{
    struct raising *raising = MEM_NEW(struct raising);
    int exit_code = 0;
    raising->scope = scope;
    for (size_t i = 0; i < fences->count && exit_code == 0; i++) {
        struct fence *fence = &fences->items[i];
        if (!fence->is_in_cluster) {
            raising->fences[raising->count] = fence;
            raising->requests[raising->count++] = make_write(fence, NULL);
        }
        if (raising->count == BATCH_KEYS || i + 1 == fences->count) {
            exit_code = send_all(ctl, raising);
        }
    }
    mem_free(raising);
    return exit_code;
}
