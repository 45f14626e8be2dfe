/* The sources of `cairn import` other than tables. Each function runs the whole command, prints its
 * errors and its result, and returns the exit code. */
#ifndef TOOLS_IMPORT_SOURCES_H
#define TOOLS_IMPORT_SOURCES_H

#include "tools/cli/ctl.h"
#include "tools/import/kv_export.h"
#include "tools/transfer/table.h"

/* Imports the export that reader->input has opened. `size` is that of the file, or 0. */
int import_export(struct ctl *ctl, struct table_reader *reader, enum kv_format format,
                  uint64_t size);
int import_tree(struct ctl *ctl, const char *path);

#endif
