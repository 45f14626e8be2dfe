/* Files with several names. */
#ifndef FUSE_HARD_LINKS_H
#define FUSE_HARD_LINKS_H

#include "fuse/op/op.h"

/* The node is such a one. */
bool inode_is_content(const struct inode *inode);

/* Asks for the record at such a path; how many names it has is in op->names by then (0: it isn't there). wants_value: and for the value. */
void op_ask_content(struct op *op, const char *path, bool wants_value, op_answer answer);
/* op->source has found a name. Before `after` its path and record become the content's; or it is resolved anew, if that has changed meanwhile. */
void op_follow_name(struct op *op, op_step after);

/* The node of the content, if the kernel knows one. */
struct inode *name_inode(struct mount *mount, const struct cairn_meta *name);

/* A transaction gives the name to another file, or to none: then its old content has one name less, or goes. */
enum { NAME_RELEASE_WRITES = 2 };
struct name_release {
    char content[CAIRN_CONTENT_KEY_BYTES], names[CAIRN_CONTENT_KEY_BYTES], count[16];
};
/* The writes for that, after op_ask_content; returns how many there are. What they need is in `release`. */
size_t name_release(const struct op *op, const struct cairn_meta *name, struct name_release *release, struct cairn_request *writes);
/* They were made; the content's record was op->stored. */
void name_released(struct op *op, const struct cairn_meta *name);

/* Goes on with an unlink whose name is one of these. */
void unlink_name(struct op *op, const struct cairn_meta *name);

void ops_link(fuse_req_t request, fuse_ino_t number, fuse_ino_t parent, const char *name);

#endif
