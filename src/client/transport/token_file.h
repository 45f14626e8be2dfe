/* Tokens from files. */
#ifndef CLIENT_TOKEN_FILE_H
#define CLIENT_TOKEN_FILE_H

#include "base/bytes.h"
#include "base/err.h"

/* The first line of the file that is not blank, trimmed and NUL-terminated. ERR_USAGE with the file in the text: it can't be read, or others can read it, too. */
int token_file_read(const char *path, struct buf *out, struct err *err);
/* ERR_USAGE: it can't be one. */
int token_judge(const char *token, struct err *err);

#endif
