/* The handlers of the kernel's requests, by the file that defines them. */
#ifndef FUSE_HANDLERS_H
#define FUSE_HANDLERS_H

#include "fuse/op/op.h"

/* ops_attr.c */
void ops_getattr(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_setattr(fuse_req_t request, fuse_ino_t number, struct stat *stat, int to_set,
                 struct fuse_file_info *file);

/* ops_xattr.c */
/* What the record of a file says as its flags when it gets another name than this key. */
uint32_t xattr_moved_flags(const struct cairn_meta *meta, const void *key, size_t key_size);
/* The file with this record is gone. */
void xattr_drop(struct mount *mount, const struct cairn_meta *meta);
/* The same, but who has it open as `data` (NULL: nobody) goes on to read them. */
void xattr_drop_at_close(struct mount *mount, const struct cairn_meta *meta, struct data *data);
void ops_getxattr(fuse_req_t request, fuse_ino_t number, const char *name, size_t size);
void ops_listxattr(fuse_req_t request, fuse_ino_t number, size_t size);
void ops_setxattr(fuse_req_t request, fuse_ino_t number, const char *name, const char *value,
                  size_t size, int flags);
void ops_removexattr(fuse_req_t request, fuse_ino_t number, const char *name);

/* ops_dir.c */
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

/* ops_special.c */
void ops_symlink(fuse_req_t request, const char *target, fuse_ino_t parent, const char *name);
void ops_readlink(fuse_req_t request, fuse_ino_t number);
/* mknod of what is no regular file. */
void special_make(struct op *op, fuse_ino_t parent, const char *name, dev_t device);

/* ops_file.c */
void ops_open(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_create(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
                struct fuse_file_info *file);
void ops_mknod(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode, dev_t device);
void ops_read(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
              struct fuse_file_info *file);
void ops_write(fuse_req_t request, fuse_ino_t number, const char *bytes, size_t size, off_t offset,
               struct fuse_file_info *file);
void ops_flush(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_fsync(fuse_req_t request, fuse_ino_t number, int only_data, struct fuse_file_info *file);
void ops_release(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);

/* ops_allocate.c */
void ops_fallocate(fuse_req_t request, fuse_ino_t number, int mode, off_t offset, off_t length,
                   struct fuse_file_info *file);

/* ops_lock.c */
void ops_setlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock, int waits);
void ops_getlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock);
void ops_flock(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file, int verb);
/* What was written under a lock that is lost isn't to be stored. */
void mount_note_lost_locks(struct mount *mount);

/* ops_name.c */
void ops_unlink(fuse_req_t request, fuse_ino_t parent, const char *name);
void ops_mkdir(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode);
void ops_rmdir(fuse_req_t request, fuse_ino_t parent, const char *name);

/* ops_rename.c */
void ops_rename(fuse_req_t request, fuse_ino_t parent, const char *name, fuse_ino_t new_parent,
                const char *new_name, unsigned flags);

#endif
