/* A folder that holds keys as files, under the names that a mount shows (fuse/mapping.h). Files appear whole, by rename, so that readers and inotify see
 * old or new. What others put there stays: what is the mirror's own stands in a journal beside the files, whose name no key can have.
 *
 * No name leads out of the folder: no component is ever followed as a link. */
#ifndef TOOLS_MIRROR_H
#define TOOLS_MIRROR_H

#include "client/cairn.h"

struct mirror;

/* Makes the folder if it is missing. prefix: of all keys, without which they are shown; "" or ending in '/'. takes_over: files of others that are in the
 * way are replaced. NULL: it can't be used, with a text in error_text (256 bytes). */
struct mirror *mirror_open(const char *directory, const char *prefix, bool takes_over, char *error_text);
void mirror_close(struct mirror *mirror);

/* All return 1: something has changed, 0: all was so already (or must stay: said on stderr), -1: it failed, said on stderr. */
int mirror_put(struct mirror *mirror, const struct cairn_change *change);
int mirror_delete(struct mirror *mirror, const void *key, size_t key_size);
/* All keys that there are come by mirror_put between these two; what is left over of others is removed. */
void mirror_begin(struct mirror *mirror);
int mirror_end(struct mirror *mirror);

#endif
