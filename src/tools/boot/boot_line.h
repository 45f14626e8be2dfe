/* Turns a `cairn mount --boot` command into a line of fstab, and back.
 *
 * At boot there are no variables, global options or working directory. So each setting that the
 * command gets from those goes into the line, or is refused. Every user can read the line, so it
 * names the files that hold secrets, and has none itself. */
#ifndef TOOLS_BOOT_LINE_H
#define TOOLS_BOOT_LINE_H

#include "tools/boot/fstab.h"
#include "tools/cli/ctl.h"

/* Takes a line with a resolved directory, and the source and the options as typed, and completes
 * it. `ctl` then connects as the mount will. Returns 0, or prints an error and returns the exit
 * code. */
int boot_line_complete(struct setup_files *files, struct ctl *ctl, struct fstab_line *line);

/* Returns the command that mounts the same with the line's own options, or NULL if none does. */
const char *boot_line_command(struct setup_files *files, const struct fstab_line *line);

/* Returns the options without those that only repeat a default, as the lines of 0.7.0 do. */
const char *boot_line_without_defaults(struct setup_files *files, const char *options);

/* Returns the value of the last option of that name, which is "" for a flag, or NULL. */
const char *boot_line_option(struct setup_files *files, const char *options, const char *name);

#endif
