/* Imports one file of a directory tree, of any type but a directory: its contents, attributes and
 * hard links.
 *
 * A key always holds a whole file. A file that changes while it is read is reported, and not
 * stored. */
#ifndef TOOLS_TREE_FILE_H
#define TOOLS_TREE_FILE_H

#include "base/hashtab.h"
#include "tools/import/import_target.h"
#include "tools/import/source_attributes.h"

/* What lasts from one file to the next. Set `target`, and zero the rest. */
struct tree_files {
    struct target *target;
    /* For each device, a table of the inodes that have links which the walk has not met yet. */
    struct hashtab devices;
    uint64_t link_number; /* the last one given out */
    uint64_t read_bytes;  /* for the progress line */
    struct buf value, xattrs;
};

/* `name` is the file's name in `parent_fd`. `file` has its path and the result of lstat. Returns 0,
 * also after a misfit, or prints an error and returns the exit code. */
int tree_file_import(struct tree_files *files, int parent_fd, const char *name,
                     struct source_file *file, struct span key);
void tree_files_fini(struct tree_files *files);

#endif
