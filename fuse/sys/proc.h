/* Reading /proc. */
#ifndef FUSE_PROC_H
#define FUSE_PROC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* Reads /proc/THREAD/NAME as a string, truncated to fit. Returns `text`, which is "" on failure. */
const char *proc_read(pid_t thread, const char *name, char *text, size_t capacity);
/* The same for a file in an open directory. */
const char *proc_read_at(int directory, const char *name, char *text, size_t capacity);
/* The number after the first `label` in the text; 0 if there is none. */
unsigned long long proc_number(const char *text, const char *label, int base);

/* The device of the last mount at this absolute path, or else of the mount with this id, as the
 * process sees it (0: this process). Returns 0 if there is none. It never touches the file system,
 * which may be this mount. */
dev_t proc_mount_device(pid_t process, const char *path, unsigned long long id);
/* Whether the last mount at this absolute path has the type fuse.cairn. */
bool proc_is_cairn_mount(const char *path);
/* Whether the device is mounted at this absolute path, even if a later mount hides it. */
bool proc_has_mount(const char *path, dev_t device);

#endif
