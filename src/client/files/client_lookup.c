/* cairn_look of cairn.h (path lookups): wrappers of files/path_lookup.c.
 *
 * The mount calls it to resolve a name in one round trip (fuse/names/resolve.c), and falls back to a get
 * and a scan if it fails. A struct cairn_looking is the core's struct core_lookup under its public
 * name. The core frees it after the callback, or after cairn_look_cancel. */
#include "client/client_private.h"

int cairn_look(struct cairn *cairn, const void *key, size_t key_size, cairn_looked done, void *arg,
               struct cairn_looking **out)
{
    sockets_touch(cairn->sockets);
    return core_lookup(cairn->core, span_of(key, key_size), done, arg, sockets_now_us(),
                       (struct core_lookup **)out);
}

void cairn_look_cancel(struct cairn *cairn, struct cairn_looking *looking)
{
    sockets_touch(cairn->sockets);
    core_lookup_forget((struct core_lookup *)looking);
}
