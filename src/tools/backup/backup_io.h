/* All file and clock calls of backup, merge, restore and standby.
 *
 * Each function does what the system call of that name does, and fails with -1 and errno unless
 * stated otherwise. They exist so that a test can fail or crash each call in turn. Any thread may
 * call them. */
#ifndef TOOLS_BACKUP_IO_H
#define TOOLS_BACKUP_IO_H

#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

#include "base/err.h"

#define BACKUP_SERVICE_USER "cairn-backup"

/* --- Files. New files and directories are private to the user. Root gives a new file to the
 * directory's owner, whose backup service could not read it otherwise. */

int backup_io_open(const char *path, int flags);
int backup_io_close(int fd);
ssize_t backup_io_pread(int fd, void *out, size_t size, uint64_t offset);
ssize_t backup_io_write(int fd, const void *bytes, size_t size);
/* Also drops the file's cached pages, so that a later read gets the stored bytes. */
int backup_io_fsync(int fd);
/* Makes the file at least `size` bytes long, and allocates them. */
int backup_io_fallocate(int fd, uint64_t size);
int backup_io_fstat(int fd, struct stat *out);
int backup_io_flock(int fd, int operation);

/* --- Names */

int backup_io_stat(const char *path, struct stat *out);
int backup_io_rename(const char *from, const char *to);
int backup_io_unlink(const char *path);
/* In a directory of the backup service's user, root gives the new one to that user. */
int backup_io_mkdir(const char *path);
/* Returns the space that the user can still fill, or 0 if it is unknown. */
uint64_t backup_io_free_bytes(const char *directory);
/* Returns all names in the directory, followed by NULL, or returns NULL and sets errno. */
char **backup_io_list(const char *directory);
void backup_io_list_free(char **names);
/* These make the names in a directory durable: in the given one, or in the one that contains
 * `path`. They return 0 or ERR_IO. */
int backup_io_sync_directory(const char *directory, struct err *err);
int backup_io_sync_parent(const char *path, struct err *err);

/* --- Time */

/* Since 1970. It may jump. */
uint64_t backup_io_wall_us(void);
uint64_t backup_io_monotonic_us(void);
/* A signal ends it early. */
void backup_io_sleep_us(uint64_t us);

#endif
