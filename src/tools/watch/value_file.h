/* The temporary file from which the command of `cairn watch --exec` reads a large value. A pipe would
 * need no space, but the command could not tell a failed read from the value's end.
 *
 * The last file is kept, so that another change of the same value fetches only the chunks that
 * differ. */
#ifndef TOOLS_VALUE_FILE_H
#define TOOLS_VALUE_FILE_H

#include "base/bytes.h"
#include "base/err.h"
#include "client/cairn.h"

/* Starts as { .fd = -1 }. */
struct value_file {
    int fd;
    struct buf reference; /* of the value in that file */
};

/* Blocking. Replaces the file by one with the change's value, whose reference is given. On failure,
 * sets *err and returns its code, which is CAIRN_SNAPSHOT_LOST if the value is gone. */
int value_file_fetch(struct value_file *file, struct cairn *cairn,
                     const struct cairn_change *change, struct span reference, struct err *err);
void value_file_fini(struct value_file *file);

#endif
