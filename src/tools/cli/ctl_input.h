/* Reads the text input of `import`, `mput` and `txn`, either by lines or as bytes for a parser.
 *
 * The reader removes a byte order mark and converts the text to UTF-8. The encoding comes from the
 * byte order mark or from --encoding, and is never guessed. With neither, the bytes pass unchanged.
 * A byte sequence that is invalid in the encoding becomes the byte 0xff. That byte is also invalid
 * in UTF-8, so a later check finds it and can name its line.
 *
 * The caller owns the struct and the file. It calls input_open, then input_line or
 * input_json_document, and input_fini at the end; the CSV parser reads `bytes` directly and calls
 * input_more. Invalid input is ERR_USAGE with a text for the user. A read error looks like the end
 * of the input, so the caller must check ferror afterwards. */
#ifndef TOOLS_CTL_INPUT_H
#define TOOLS_CTL_INPUT_H

#include <iconv.h>
#include <jansson.h>
#include <stdio.h>

#include "base/bytes.h"
#include "base/err.h"

enum { INPUT_INVALID_BYTE = 0xff };

struct input {
    /* Set by the caller before input_open; all other fields are zero. */
    FILE *file;
    const char *encoding;  /* an iconv(3) name, or NULL if none was given */
    size_t line_bytes_max; /* 0 means 64 MiB */
    bool allows_binary;    /* without an encoding, a line that is not UTF-8 only gets a warning */

    char *bytes;                 /* the converted text, with room for a final NUL */
    size_t capacity, at, filled; /* bytes[at, filled) is still unread */
    uint64_t line;               /* the line being read, or else the last one; from 1 */

    bool is_converting;
    iconv_t converter;
    struct buf raw;    /* read from the file, and not yet converted */
    bool has_cr_lines; /* the text has no LF, so CR ends its lines */
    bool has_warned;   /* the warning about invalid UTF-8 was printed */
};

/* Reads the start of the file and determines its encoding. Returns 0, or ERR_USAGE if the encoding
 * is unknown or the file is not text (a compressed file or a workbook). Call input_fini in either
 * case. */
int input_open(struct input *input, struct err *err);
/* Frees the buffers, but does not close the file. It is safe to call on a zeroed input. */
void input_fini(struct input *input);

/* Reads the next line that is not blank, without its LF, CRLF or CR. The line is valid until the
 * next call, and the caller may modify it. Returns 1, 0 after the last line, or ERR_USAGE if the
 * line is too long. */
int input_line(struct input *input, char **line, size_t *size, struct err *err);
/* Skips the lines before number `line`, which need not fit in memory. Returns 0, or an error as
 * input_line does. */
int input_skip_to(struct input *input, uint64_t line, struct err *err);
/* Checks that `text`, which starts on line number `line`, is UTF-8. Returns 0, or ERR_USAGE with a
 * message that names the line and a fix. */
int input_check_text(struct input *input, struct span text, uint64_t line, struct err *err);
/* Parses a line from input_line as a JSON object, which the caller owns. Returns NULL and sets *err
 * on failure. */
json_t *input_json_line(struct input *input, struct span line, struct err *err);
/* Parses the rest of the input as one JSON document, which the caller owns. Returns NULL and sets
 * *err on failure. */
json_t *input_json_document(struct input *input, struct err *err);

/* Appends more text at bytes[filled], and may move the unread part. Returns false at the end of the
 * file. */
bool input_more(struct input *input);
/* Whether the first character other than white space is `wanted`. */
bool input_begins_with(const struct input *input, char wanted);

#endif
