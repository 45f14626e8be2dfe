/* Extended attributes, for the commands that copy keys. A mount stores a file's
 * attributes in a separate record (src/fsformat/xattr_list.h). An exported row has them as "xattrs":
 * {"user.color": "red"}, with {"value_b64": "…"} for a value that is not UTF-8.
 *
 * The file refers to its record by an id in its flags. Export calls xattrs_read, and owns the JSON
 * that it returns. Import, mput and restore call xattrs_store or xattrs_store_list before they send
 * the file's put. The two writes are not atomic: if the put fails, a new record stays unreferenced,
 * and an existing one has already been replaced. */
#ifndef TOOLS_XATTRS_H
#define TOOLS_XATTRS_H

#include "base/bytes.h"
#include "fsformat/xattr_list.h"
#include "tools/cli/ctl.h"

/* Returns whether this is the key of such a record. */
bool xattrs_is_record(const void *key, size_t key_size);
/* Does the same, and also returns the record's id. */
bool xattrs_take_id(const void *key, size_t key_size, uint32_t *id);
/* Reads the attributes of the key with this metadata from the snapshot. *out is NULL if it has
 * none. Returns 0 or a status. */
int xattrs_read(struct ctl *ctl, const struct cairn_meta *meta,
                const struct cairn_snapshot *snapshot, json_t **out);
/* Stores the attributes for the put's key, replacing any that it had, and makes the put refer to
 * them. With `retries`, it waits for unavailable nodes as the loader does (retry.h). Returns 0, or
 * prints an error and returns the exit code. */
int xattrs_store(struct ctl *ctl, const json_t *xattrs, struct cairn_request *put, bool retries);
/* Does the same with an already packed list, and always retries. */
int xattrs_store_list(struct ctl *ctl, struct span list, struct cairn_request *put);
/* Removes all attributes from the record with this id. Returns 0 or a status. */
int xattrs_clear(struct ctl *ctl, uint32_t id);

#endif
