/* The handlers of the kernel's requests, by the file that defines them. */
#ifndef FUSE_HANDLERS_H
#define FUSE_HANDLERS_H

#include "fuse/names/op_request.h"

/* lookup.c */
void ops_lookup(fuse_req_t request, fuse_ino_t parent, const char *text);
void ops_forget(fuse_req_t request, fuse_ino_t number, uint64_t lookups);
void ops_forget_multi(fuse_req_t request, size_t count, struct fuse_forget_data *forgets);

/* attr.c */
void ops_getattr(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_setattr(fuse_req_t request, fuse_ino_t number, struct stat *stat, int to_set,
                 struct fuse_file_info *file);
/* The visitor's SETATTR changes nothing, and only gets the size (revisit.c). */
void ops_setattr_of_visitor(fuse_req_t request, fuse_ino_t number);

/* resize.c: a SETATTR with a size */
void truncate_file(fuse_req_t request, struct knode *knode, uint64_t size,
                   const struct cairn_attributes *set, const struct fuse_file_info *file);

/* readlink.c */
void ops_readlink(fuse_req_t request, fuse_ino_t number);

/* xattr.c */
void ops_getxattr(fuse_req_t request, fuse_ino_t number, const char *name, size_t size);
void ops_listxattr(fuse_req_t request, fuse_ino_t number, size_t size);
void ops_setxattr(fuse_req_t request, fuse_ino_t number, const char *name, const char *value,
                  size_t size, int flags);
void ops_removexattr(fuse_req_t request, fuse_ino_t number, const char *name);

/* readdir.c */
/* Names at the top that who copies all files doesn't mean. */
bool mount_hides(const struct mount *mount, const struct inode *directory, const char *name);
void ops_opendir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_releasedir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_fsyncdir(fuse_req_t request, fuse_ino_t number, int only_data,
                  struct fuse_file_info *file);
void ops_readdir(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
                 struct fuse_file_info *file);
void ops_readdirplus(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
                     struct fuse_file_info *file);

/* statfs.c */
void ops_statfs(fuse_req_t request, fuse_ino_t number);

/* ioctl.c */
void ops_ioctl(fuse_req_t request, fuse_ino_t number, unsigned command, void *argument,
               struct fuse_file_info *file, unsigned flags, const void *in, size_t in_size,
               size_t out_size);
/* Answers a GETXATTR that is a report or a question of `cairn lock`. Returns false for any other. */
bool ioctl_take_xattr(fuse_req_t request, const char *name, size_t size);
/* The same for the queries of unmount_query.h. */
bool unmount_take_xattr(fuse_req_t request, const char *name, size_t size);

/* make.c */
void ops_mkdir(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode);
void ops_symlink(fuse_req_t request, const char *target, fuse_ino_t parent, const char *name);
/* MKNOD of anything but a regular file. */
void make_special(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode, dev_t device);

/* hard_link.c */
void ops_link(fuse_req_t request, fuse_ino_t number, fuse_ino_t parent, const char *name);

/* open.c */
void ops_open(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);

/* create.c */
void ops_create(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
                struct fuse_file_info *file);
void ops_mknod(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode, dev_t device);

/* io.c */
void ops_read(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
              struct fuse_file_info *file);
void ops_write(fuse_req_t request, fuse_ino_t number, const char *bytes, size_t size, off_t offset,
               struct fuse_file_info *file);
void ops_fallocate(fuse_req_t request, fuse_ino_t number, int mode, off_t offset, off_t length,
                   struct fuse_file_info *file);

/* close.c */
void ops_flush(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_fsync(fuse_req_t request, fuse_ino_t number, int only_data, struct fuse_file_info *file);
void ops_release(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);

/* file_lock.c */
void ops_setlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock, int waits);
void ops_getlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock);
void ops_flock(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file, int verb);

/* remove.c */
void ops_unlink(fuse_req_t request, fuse_ino_t parent, const char *name);
void ops_rmdir(fuse_req_t request, fuse_ino_t parent, const char *name);

/* rename.c */
void ops_rename(fuse_req_t request, fuse_ino_t parent, const char *name, fuse_ino_t new_parent,
                const char *new_name, unsigned flags);

#endif
