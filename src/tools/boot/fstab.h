/* Finds, adds and removes the lines of one mount point in /etc/fstab.
 *
 * Each change reads the file again, keeps all other bytes, and replaces the file by a rename. If
 * /etc/fstab is a symbolic link, its target is replaced.
 *
 * Functions that return int return 0, or print an error and return the exit code. Texts live in the
 * arena of `files`. */
#ifndef TOOLS_FSTAB_H
#define TOOLS_FSTAB_H

#include <stdbool.h>

#include "tools/setup/setup_files.h"

#define FSTAB_PATH "/etc/fstab"

struct fstab_line {
    const char *source, *directory, *type, *options; /* without escapes; "" if absent */
    const char *text;                                /* as in the file, without the line feed */
    struct fstab_line *next;                         /* a further line for the same directory */
};

/* Waits until no other cairn command works on the file. The lock ends with the process. */
int fstab_lock(void);
/* Sets *out to the lines for `directory`, which comes from boot_directory_resolve, or to NULL. Sets
 * *dependent to a line that binds a part of that directory or mounts below it, or to NULL. */
int fstab_find(struct setup_files *files, const char *directory, struct fstab_line **out,
               const char **dependent);
/* Sets line->text from the four fields. */
void fstab_format(struct setup_files *files, struct fstab_line *line);
bool fstab_is_cairn(const struct fstab_line *line);

/* setup_files_undo does not take these back, because it would also discard others' edits. */
int fstab_add(const struct fstab_line *line);
int fstab_remove(const struct fstab_line *lines);

#endif
