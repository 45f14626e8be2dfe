/* Tells a store in another LMDB's file format from a damaged one. */
#ifndef STORE_FORMAT_H
#define STORE_FORMAT_H

#include "base/err.h"
#include "env/env.h"

/* Checks the store in `directory` before it is opened, and writes nothing. Blocks.
 *
 * Returns ERR_FORMAT if another version of LMDB wrote the file, and ERR_CORRUPT if LMDB rejects its
 * head for any other reason. A missing store passes. */
int store_format_check(struct env *env, const char *directory, struct err *err);

#endif
