/* The cairn_keep_… functions of cairn.h (caching under leases): wrappers of cache/cache.c.
 *
 * Each wrapper adds the current time, which the core cannot read itself. Those that may queue a
 * request or arm a timer call sockets_touch, so that the caller's event loop steps the handle. */
#include "client/cache/cache.h"
#include "client/client_private.h"
#include "client/file_access.h"

struct cairn_keep {
    struct cairn *cairn;
    struct core_cache *cache;
};

struct cairn_listing {
    struct cairn_keep *keep;
    uint64_t turn;
};

static uint64_t touch(const struct cairn_keep *keep)
{
    sockets_touch(keep->cairn->sockets);
    return sockets_now_us();
}

/* The time for a call that only reads. A forked child must not rely on its parent's leases. */
static uint64_t now_us(const struct cairn_keep *keep)
{
    sockets_notice_fork(keep->cairn->sockets);
    return sockets_now_us();
}

int cairn_keep_open_with(struct cairn *cairn, const struct cairn_keep_options *options,
                         struct cairn_keep **out)
{
    struct cairn_keep *keep = MEM_TRY_NEW(NULL, struct cairn_keep);
    int status = keep ? core_cache_open(cairn->core, options, &keep->cache) : ERR_NO_MEMORY;
    if (status) {
        mem_free(keep);
        return status;
    }
    keep->cairn = cairn;
    *out = keep;
    return 0;
}

void file_access_keep_names(struct cairn_keep *keep,
                            void (*outdated)(void *arg, struct cairn_kept *kept, bool is_own))
{
    core_cache_keep_names(keep->cache, outdated);
}

void file_access_report_names(struct cairn_keep *keep,
                              void (*changed)(void *arg, const void *name, size_t size))
{
    core_cache_report_names(keep->cache, changed);
}

void cairn_keep_end(struct cairn_keep *keep)
{
    core_cache_end(keep->cache, touch(keep));
}

void cairn_keep_close(struct cairn_keep *keep)
{
    if (keep) {
        core_cache_close(keep->cache);
        mem_free(keep);
    }
}

int cairn_keep_acquire(struct cairn_keep *keep, const void *folder, size_t folder_size,
                       enum cairn_keep_scope scope, void (*done)(void *arg), void *arg)
{
    return core_cache_acquire(keep->cache, span_of(folder, folder_size), scope, done, arg,
                              touch(keep));
}

int file_access_acquire_name(struct cairn_keep *keep, const void *name, size_t name_size,
                             bool is_directory, void (*done)(void *arg), void *arg)
{
    return core_cache_acquire_name(keep->cache, span_of(name, name_size), is_directory, done, arg,
                                   touch(keep));
}

bool file_access_acquire_key(struct cairn_keep *keep, const void *key, size_t key_size)
{
    return core_cache_acquire_key(keep->cache, span_of(key, key_size), touch(keep));
}

void file_access_acquire_ahead(struct cairn_keep *keep, const void *directory, size_t size)
{
    core_cache_acquire_ahead(keep->cache, span_of(directory, size), touch(keep));
}

void file_access_note_hits(struct cairn_keep *keep, const void *name, size_t name_size,
                           uint32_t count)
{
    core_cache_note_hits(keep->cache, span_of(name, name_size), count, now_us(keep));
}

uint64_t cairn_keep_turn(struct cairn_keep *keep)
{
    return core_cache_turn(keep->cache);
}

bool cairn_keep_fill(struct cairn_keep *keep, struct cairn_kept *kept, const void *name,
                     size_t name_size, uint64_t turn, unsigned flags)
{
    return flags < 2 * CAIRN_KEEP_MARKER &&
           core_cache_fill(keep->cache, kept, span_of(name, name_size), turn, flags, touch(keep));
}

bool cairn_keep_complete(struct cairn_keep *keep, const void *folder, size_t folder_size,
                         uint64_t turn)
{
    return core_cache_complete(keep->cache, span_of(folder, folder_size), turn, now_us(keep));
}

bool cairn_keep_is_absent(struct cairn_keep *keep, const void *name, size_t name_size)
{
    return core_cache_is_absent(keep->cache, span_of(name, name_size), now_us(keep));
}

struct cairn_kept *cairn_keep_find(struct cairn_keep *keep, const void *name, size_t name_size)
{
    return core_cache_find(keep->cache, span_of(name, name_size));
}

bool cairn_keep_names(struct cairn_keep *keep, const void *folder, size_t folder_size,
                      cairn_keep_visit visit, void *arg)
{
    return core_cache_names(keep->cache, span_of(folder, folder_size), visit, arg,
                            now_us(keep));
}

uint64_t cairn_keep_left_us(const struct cairn_keep *keep, const struct cairn_kept *kept)
{
    return core_cache_left_us(keep->cache, kept, now_us(keep));
}

void cairn_keep_forget(struct cairn_keep *keep, struct cairn_kept *kept)
{
    core_cache_forget(keep->cache, kept);
}

void cairn_keep_dropped(struct cairn_keep *keep, uint64_t ticket)
{
    core_cache_dropped(keep->cache, ticket, touch(keep));
}

void cairn_keep_stats(const struct cairn_keep *keep, struct cairn_keep_stats *out)
{
    core_cache_stats(keep->cache, out, now_us(keep));
}

/* --- The shorter form of the calls. A name's directory follows from the name. */

static unsigned flags_of(bool depends_below)
{
    return depends_below ? CAIRN_KEEP_NONE_BELOW | CAIRN_KEEP_SOME_BELOW : 0;
}

int cairn_keep_open(struct cairn *cairn, const struct cairn_keep_events *events, void *arg,
                    struct cairn_keep **out)
{
    struct cairn_keep_options options = { *events, arg, NULL, UINT32_MAX };
    return cairn_keep_open_with(cairn, &options, out);
}

uint64_t cairn_keep_begin(struct cairn_keep *keep, struct cairn_kept *kept, const void *folder,
                          size_t folder_size, const void *name, size_t name_size)
{
    return core_cache_begin(keep->cache, kept, span_of(name, name_size), touch(keep));
}

bool cairn_keep_came(struct cairn_keep *keep, struct cairn_kept *kept, uint64_t turn,
                     bool depends_below)
{
    return core_cache_came(keep->cache, kept, turn, flags_of(depends_below), touch(keep));
}

struct cairn_listing *cairn_keep_list(struct cairn_keep *keep, const void *folder,
                                      size_t folder_size)
{
    int status = cairn_keep_acquire(keep, folder, folder_size, CAIRN_KEEP_DIRECTORY, NULL, NULL);
    struct cairn_listing *listing =
        status == CAIRN_KEEP_HELD ? MEM_TRY_NEW(NULL, struct cairn_listing) : NULL;
    if (listing) {
        *listing = (struct cairn_listing){ keep, cairn_keep_turn(keep) };
    }
    return listing;
}

bool cairn_keep_listed(struct cairn_listing *listing, struct cairn_kept *kept, const void *name,
                       size_t name_size, bool depends_below)
{
    return cairn_keep_fill(listing->keep, kept, name, name_size, listing->turn,
                           flags_of(depends_below));
}

void cairn_keep_list_end(struct cairn_listing *listing)
{
    mem_free(listing);
}
