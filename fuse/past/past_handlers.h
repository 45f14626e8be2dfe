/* The handlers of requests about the past, by the file that defines them. */
#ifndef FUSE_PAST_HANDLERS_H
#define FUSE_PAST_HANDLERS_H

#include "past_op.h"

/* past_lookup.c. `parent` may be a directory of the present if the name is reserved. */
void past_lookup(fuse_req_t request, fuse_ino_t parent, const char *name);
void past_getattr(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
/* Creates a named snapshot; `parent` is a `.cairn-snap`. */
void past_mkdir(fuse_req_t request, fuse_ino_t parent, const char *name);
void past_rmdir(fuse_req_t request, fuse_ino_t parent, const char *name);

/* past_readdir.c */
void past_opendir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void past_releasedir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void past_readdir(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
                  struct fuse_file_info *file, bool is_plus);

/* past_file.c */
void past_open(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void past_read(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
               struct fuse_file_info *file);
void past_release(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void past_readlink(fuse_req_t request, fuse_ino_t number);
/* `name` is NULL for LISTXATTR. */
void past_xattr(fuse_req_t request, fuse_ino_t number, const char *name, size_t size);

#endif
