/* The handle's side of write guards. call.c asks them. */
#include "client/write_guard.h"

#include "client/client_private.h"

_Static_assert((int)WRITE_GUARD_REFUSED == (int)ERR_GUARDED, "it is in the table of errors");

void write_guard_use(struct cairn *cairn, struct write_guard *guard)
{
    cairn->guard = guard;
}

void write_guard_review(struct cairn *cairn)
{
    sockets_touch(cairn->sockets);
    core_review_guards(cairn->core);
}
