/* What the fuzz targets share. mk/fuzz.mk says how they are built. */
#ifndef T_FUZZ_HARNESS_H
#define T_FUZZ_HARNESS_H

#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A target sets it to whether its input was valid. replay.c prints it, so that a test notices a
 * sample which no longer gets through its parser. */
extern bool harness_is_accepted;

/* Returns whether `code` is no error. An error must have a message, which is then cleared. */
bool harness_is_ok(int code, struct err *err);

/* Returns the process's temporary directory. It is removed at a normal exit. */
const char *harness_directory(void);
/* Creates or replaces a file in that directory. The path is valid until the next call. */
const char *harness_write(const char *name, struct span content);
void harness_remove_files(void);

#endif
