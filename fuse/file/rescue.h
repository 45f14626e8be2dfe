/* Saves the bytes of an open file whose changes can never be stored (fuse/sys/rescuer.h). */
#ifndef FUSE_FILE_RESCUE_H
#define FUSE_FILE_RESCUE_H

struct data;

/* Saves the file as it is now: a small file whole, and of a file in chunks at least what was written
 * since its last store. It neither waits nor changes the data, so the caller may drop the changes at
 * once. The outcome is logged with `reason`, which is one word such as "conflict". Does nothing if
 * the bytes were never loaded. */
void rescue_data(struct data *data, const char *reason);

#endif
