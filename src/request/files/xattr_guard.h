/* Tells a client that its write would leave a list of extended attributes unreachable. The client
 * then reads the key, repeats the write without the guard, and removes the list
 * (client/files/side_records.h). A delete of any other key thus needs no read by the client.
 *
 * The primary checks just before it proposes the write. It cannot simply answer with an error,
 * because another copy of the request may be in the log already. So it proposes COMMAND_ABORT under
 * the write's session number, and all copies get the result of the entry that comes first.
 *
 * The check misses a list that is attached by an entry which is not applied yet. That list stays
 * behind. */
#ifndef REQUEST_XATTR_GUARD_H
#define REQUEST_XATTR_GUARD_H

#include "request/request_private.h"

/* As the version in a step's result with ERR_LINKED: the guard has refused the step. */
#define XATTR_GUARD_REFUSED (1ull << 33)

/* Returns the abort to propose in place of the command `packed`; the caller owns it. Returns NULL
 * if the command detaches no list, or if there is no memory. */
struct blob *xattr_guard_check(const struct request *request, struct replica *replica,
                               struct blob *packed);

#endif
