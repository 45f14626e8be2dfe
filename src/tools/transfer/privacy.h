/* Decides whom a copy must keep out, so that it is as private as its original on a mount.
 *
 * The result is a set of *closed bits*, which the caller clears in the copy's mode. It holds all
 * three permission bits of the group, of the others, of both or of neither. Owners are not
 * compared, because a copy belongs to the user who makes it. */
#ifndef TOOLS_PRIVACY_H
#define TOOLS_PRIVACY_H

#include <sys/stat.h>

#include "base/bytes.h"
#include "client/cairn.h"

enum { PRIVACY_ALL_CLOSED = S_IRWXG | S_IRWXO };

/* Returns the closed bits of the classes that cannot enter a directory with this mode. */
mode_t privacy_of_entering(mode_t mode);
/* Returns the closed bits of the classes that cannot read the file, or cannot enter and list the
 * directory. A key without a mode is open. */
mode_t privacy_of_key(const struct cairn_attributes *attributes);
/* Clears the closed bits in the key's mode. A key without a mode gets one, and is then open only to
 * its owner. */
void privacy_close(struct cairn_attributes *attributes, mode_t closed);
/* Returns whether the key is a directory's marker, and has a mode. */
bool privacy_is_directory_mode(struct span key, const struct cairn_attributes *attributes);

/* Blocking. Reads the markers of the directories above a prefix, without the prefix's own, and sets
 * *closed to the bits of the classes that cannot pass them all. A marker that the user may not read
 * counts as open. Returns 0 or a status. `timeout_ms` is as in struct cairn_request. `snapshot` is
 * NULL for the present. In the past, a marker without history counts as open too.
 *
 * *denied_size starts at 0, and is the size of the longest such marker. A later call does not ask
 * for those again, because the nodes record each refusal. */
int privacy_read_above(struct cairn *cairn, struct cairn_snapshot *snapshot, struct span prefix,
                       uint32_t timeout_ms, size_t *denied_size, mode_t *closed);

mode_t privacy_umask(void);

#endif
