/* Keeps the hard-linked files of a mirror up to date. A watch does not report a write to such a file
 * under the file's names, so `cairn sync` asks for their versions in turn.
 *
 * Both the watch and these reads store values in the mirror. The watch may deliver an older change
 * of a key after a read has stored a newer value. The newer change then follows, or the key is still
 * a link and is read again, so the mirror always ends with the current value. */
#ifndef TOOLS_MIRROR_LINKS_H
#define TOOLS_MIRROR_LINKS_H

#include "tools/transfer/mirror_feed.h"

struct mirror_links;

struct mirror_links *mirror_links_new(void);
void mirror_links_free(struct mirror_links *links);

/* Records whether the key of a change from the watch is now a hard link, and which version
 * the mirror has. */
void mirror_links_note(struct mirror_links *links, const struct cairn_change *change, bool is_link,
                       uint64_t version);

/* Checks up to 1,024 links, those that have waited longest, and stores the changed files in the
 * mirror. A link that cannot be read now is checked again in its next turn. Returns the number of
 * files that changed, or -1 after an error in the local directory. */
int mirror_links_check(struct mirror_links *links, struct mirror_feed *feed);

#endif
