/* The one reader of text input for `import`, `mput` and `txn`: by lines, or as bytes for a parser.
 *
 * It removes a byte order mark and converts the text to UTF-8. The encoding comes from the byte
 * order mark or from --encoding, and is never guessed. A byte sequence that is invalid in that
 * encoding becomes the byte 0xff, which is invalid in UTF-8 too, so that the error can name its
 * line. Without either, the bytes pass unchanged. */
#ifndef TOOLS_CTL_INPUT_H
#define TOOLS_CTL_INPUT_H

#include <iconv.h>
#include <jansson.h>
#include <stdio.h>

#include "base/bytes.h"
#include "base/err.h"

struct input {
    /* Set by the caller before input_open; all other fields are zero. */
    FILE *file;
    const char *encoding;  /* as iconv(3) names it; NULL: none was given */
    size_t line_bytes_max; /* 0: 64 MiB */
    bool allows_binary;    /* without an encoding, a line that is not UTF-8 only gets a warning */

    char *bytes;                 /* the text; there is room for a NUL behind it */
    size_t capacity, at, filled; /* bytes[at, filled) is still unread */
    uint64_t line;               /* the number of the last line, from 1 */

    bool is_converting;
    iconv_t converter;
    struct buf raw;    /* read from the file, and not yet converted */
    bool has_cr_lines; /* the text has no LF, so CR ends its lines */
    bool has_warned;   /* of a line that is not UTF-8 */
};

/* Reads the beginning. 0, or ERR_USAGE: the encoding is unknown, or the file is not text (it is
 * compressed, or a workbook). Call input_fini in either case. */
int input_open(struct input *input, struct err *err);
/* Does not close the file. Harmless on a zeroed input. */
void input_fini(struct input *input);

/* The next line that is not blank, without its LF, CRLF or CR. It is borrowed until the next call,
 * and may be changed. 1; 0 after the last line; ERR_USAGE: the line is too long. */
int input_line(struct input *input, char **line, size_t *size, struct err *err);
/* Checks that text which starts on that line is UTF-8. 0, or ERR_USAGE with the line and a fix. */
int input_check_text(struct input *input, struct span text, uint64_t line, struct err *err);
/* Parses a line from input_line as a JSON object, which the caller owns. NULL: see *err. */
json_t *input_json_line(struct input *input, struct span line, struct err *err);
/* Parses all that is left as one JSON document, which the caller owns. NULL: see *err. */
json_t *input_json_document(struct input *input, struct err *err);

/* Appends more text behind bytes[filled], and may move the unread part. False: the file has ended. */
bool input_more(struct input *input);
/* Whether the first character that is not white space is this one. */
bool input_begins_with(const struct input *input, char wanted);

#endif
