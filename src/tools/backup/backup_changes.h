/* Finds what has changed between two named snapshots of all keys, at a cost that does not depend on
 * what has not: which keys, and which byte ranges of a value.
 *
 * A named snapshot makes every partition record each key's first change after it. So the journal
 * between the two times names every key that differs, including linked inodes, link counts and
 * lists of extended attributes. That holds only while the older snapshot exists: a history rule can
 * keep the journal readable without it, but may exclude keys. The caller must therefore check
 * afterwards that the snapshot is still there.
 *
 * A watch would be the wrong source, because it has limited memory and no transaction boundaries. A
 * history rule keeps every version, and a full node trims it. A snapshot is never trimmed.
 *
 * If a value has at least 64 KiB in both snapshots, both are read, and the layer may store a
 * *patch*: the byte ranges that differ. Two large values are compared by their tails and the
 * identity of their chunks, not by checksums. Others are compared in blocks of 4 KiB. A patch needs
 * the key's older records, so damage to those costs the key in this backup too, as it does for a
 * key that has not changed. */
#ifndef TOOLS_BACKUP_CHANGES_H
#define TOOLS_BACKUP_CHANGES_H

#include "tools/backup/backup_layer.h"

struct changed_keys {
    struct span *keys; /* sorted, without repeats; owned */
    size_t count, capacity;
    size_t bytes; /* the memory that they take */
};

/* Lists the keys that changed in the commit times (since, until]. `out` must be zeroed, and needs
 * changes_fini even after an error. Returns 0 or a status: CAIRN_NO_HISTORY if the journal is
 * incomplete, and CAIRN_LIMIT if the keys would take more than about 256 MiB. */
int changes_list(struct cairn *cairn, uint64_t since, uint64_t until, struct changed_keys *out);
void changes_fini(struct changed_keys *changes);

/* Compares two references (base/reference.h). Appends to `ranges` a struct layer_range for each
 * part of the new value that the old one may not have at the same offset, in ascending order. It
 * relies on the identity of chunks, and never on a checksum alone. Returns false if the values
 * share nothing. */
bool changes_find_ranges(struct span old_reference, struct span new_reference, struct buf *ranges);

/* The same for two inline values, which it compares in blocks of 4 KiB. Returns false if they share
 * less than half of the new one: a patch would save little, and depend on the older layers. */
bool changes_compare_values(struct span old, struct span new, struct buf *ranges);

/* Splits ascending ranges of a large value at its holes, and marks those parts. Returns whether
 * there are any. */
bool changes_mark_holes(struct span reference, struct buf *ranges);

#endif
