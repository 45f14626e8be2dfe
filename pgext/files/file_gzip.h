/* file_gzip.h: decompresses a gzip file while it is read.
 *
 * file_text.c calls file_gzip_start when a file's first bytes show gzip, and then file_gzip_read in
 * place of file_source_read. */
#ifndef PGEXT_FILE_GZIP_H
#define PGEXT_FILE_GZIP_H

#include "pgext/cairn_fdw.h"
#include "pgext/files/file_source.h"

struct file_gzip;

/* All of its memory, also zlib's, belongs to `context`. It needs no closing. */
extern struct file_gzip *file_gzip_new(struct file_source *source, MemoryContext context);
/* Starts on the source's open file. `head` is the first block, which has been read already. */
extern void file_gzip_start(struct file_gzip *gzip, const char *head, int size);
/* Returns less than `size` only at the end of the data. If the file is cut off or damaged there,
 * sets *failure to a constant text that says so. */
extern int file_gzip_read(struct file_gzip *gzip, char *out, int size, const char **failure);

#endif
