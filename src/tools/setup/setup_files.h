/* Changes to local files that can be taken back, so that a command which fails leaves none.
 *
 * A file is written under a temporary name, synced and renamed, and has its mode from the start.
 * The record of changes is only in memory; setup.h says what happens if the process is killed.
 *
 * Functions that return int return 0, or print an error and return the exit code. Texts that they
 * return live in the arena. */
#ifndef TOOLS_SETUP_FILES_H
#define TOOLS_SETUP_FILES_H

#include <sys/types.h>

#include "base/mem.h"

struct account {
    uid_t uid;
    gid_t gid;
};

struct setup_files {
    struct arena arena;
    struct account actor; /* whose permissions apply; see setup_files_act_as */
    struct file_change *newest;
};

void setup_files_init(struct setup_files *files);
void setup_files_fini(struct setup_files *files);
struct account setup_own_account(void);
/* Makes the following calls use another user's permissions. Root does so in a directory that the
 * user controls, where a symbolic link could lead anywhere. */
void setup_files_act_as(struct setup_files *files, struct account actor);

const char *setup_text(struct setup_files *files, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
const char *setup_path(struct setup_files *files, const char *directory, const char *name);
bool setup_exists(const char *path);
/* Whether the directory is absent, or has nothing but lost+found. */
bool setup_is_empty(const char *directory);
/* Sets *text to NULL if the file does not exist. */
int setup_read(struct setup_files *files, const char *path, const char **text);

/* Creates or replaces a file, unless it has that text already. `owner` NULL is the actor. */
int setup_write(struct setup_files *files, const char *path, const char *text, mode_t mode,
                const struct account *owner);
/* Creates the directory and its parents, as far as they are missing. */
int setup_make_directory(struct setup_files *files, const char *path, mode_t mode);
/* The same for a data directory. If it is empty now, an undo deletes all that it has then. */
int setup_make_data_directory(struct setup_files *files, const char *path, struct account owner);

/* Takes back all changes since the last setup_files_keep. Warns of what it cannot take back. */
void setup_files_undo(struct setup_files *files);
void setup_files_keep(struct setup_files *files);

#endif
