/* Extended attributes of files, for commands that carry keys elsewhere or remove them. A mount keeps them in a record of their own (fuse/xattr_list.h); rows
 * of text have them as "xattrs": {"user.color": "red"}, and bytes that are no text as {"value_b64": "…"}. */
#ifndef TOOLS_XATTRS_H
#define TOOLS_XATTRS_H

#include "base/bytes.h"
#include "fuse/xattr_list.h"
#include "tools/cli/ctl.h"

/* Whether this is the key of such a record. */
bool xattrs_is_record(const void *key, size_t key_size);
/* The same, and which one it is. */
bool xattrs_take_id(const void *key, size_t key_size, uint32_t *id);
/* Those of the key with this meta, as of the snapshot; *out is NULL if it has none. 0 or a status. */
int xattrs_read(struct ctl *ctl, const struct cairn_meta *meta,
                const struct cairn_snapshot *snapshot, json_t **out);
/* Stores them for the key of this put, which then names them. What the key has had is replaced. 0, or an exit code after a message. */
int xattrs_store(struct ctl *ctl, const json_t *xattrs, struct cairn_request *put);
/* The same with the bytes of such a record. */
int xattrs_store_list(struct ctl *ctl, struct span list, struct cairn_request *put);
/* Deletes the records of keys that were deleted. What can't be deleted now is never found again, and does no harm. */
void xattrs_drop(struct ctl *ctl, const uint32_t *ids, size_t count);

#endif
