/* The cairn_keep_… functions of cairn.h (caching under leases): wrappers of features/cache.c.
 *
 * The mount is the main caller (fuse/names/cache.c). Each wrapper adds the current time, which the core
 * cannot read itself, and passes the result on unchanged. Those that may queue a request call
 * sockets_touch, so that the caller's event loop steps the handle. cairn_keep_open allocates the
 * struct cairn_keep, which borrows the handle; cairn_keep_close frees it. */
#include "client/client_private.h"
#include "client/features/cache.h"

struct cairn_keep {
    struct cairn *cairn;
    struct core_cache *keep;
};

int cairn_keep_open(struct cairn *cairn, const struct cairn_keep_events *events, void *arg,
                    struct cairn_keep **out)
{
    struct cairn_keep *keep = MEM_TRY_NEW(NULL, struct cairn_keep);
    int status = keep ? core_cache_open(cairn->core, events, arg, sockets_now_us(), &keep->keep)
                      : ERR_NO_MEMORY;
    if (status) {
        mem_free(keep);
        return status;
    }
    keep->cairn = cairn;
    *out = keep;
    return 0;
}

void cairn_keep_end(struct cairn_keep *keep)
{
    sockets_touch(keep->cairn->sockets);
    core_cache_end(keep->keep);
}

void cairn_keep_close(struct cairn_keep *keep)
{
    if (keep) {
        core_cache_close(keep->keep);
        mem_free(keep);
    }
}

uint64_t cairn_keep_begin(struct cairn_keep *keep, struct cairn_kept *kept, const void *folder,
                          size_t folder_size, const void *name, size_t name_size)
{
    sockets_touch(keep->cairn->sockets);
    return core_cache_begin(keep->keep, kept, span_of(folder, folder_size),
                            span_of(name, name_size), sockets_now_us());
}

bool cairn_keep_came(struct cairn_keep *keep, struct cairn_kept *kept, uint64_t turn,
                     bool depends_below)
{
    return core_cache_came(keep->keep, kept, turn, depends_below);
}

struct cairn_listing *cairn_keep_list(struct cairn_keep *keep, const void *folder,
                                      size_t folder_size)
{
    sockets_touch(keep->cairn->sockets);
    return core_cache_list(keep->keep, span_of(folder, folder_size), sockets_now_us());
}

bool cairn_keep_listed(struct cairn_listing *listing, struct cairn_kept *kept, const void *name,
                       size_t name_size, bool depends_below)
{
    return core_cache_listed(listing, kept, span_of(name, name_size), depends_below,
                             sockets_now_us());
}

void cairn_keep_list_end(struct cairn_listing *listing)
{
    core_cache_list_end(listing);
}

uint64_t cairn_keep_left_us(const struct cairn_keep *keep, const struct cairn_kept *kept)
{
    return core_cache_left_us(keep->keep, kept, sockets_now_us());
}

void cairn_keep_forget(struct cairn_keep *keep, struct cairn_kept *kept)
{
    core_cache_forget(keep->keep, kept);
}

void cairn_keep_dropped(struct cairn_keep *keep, uint64_t ticket)
{
    sockets_touch(keep->cairn->sockets);
    core_cache_dropped(keep->keep, ticket, sockets_now_us());
}
