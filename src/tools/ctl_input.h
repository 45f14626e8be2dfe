/* A text that a command reads, from stdin or a file: line by line, or as bytes for a parser.
 *
 * What editors, spreadsheets and Windows add to a text is no part of it: a byte order mark in front, a carriage return at a line's end. */
#ifndef TOOLS_CTL_INPUT_H
#define TOOLS_CTL_INPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

enum input_encoding { INPUT_AS_IT_IS, INPUT_UTF16_LITTLE, INPUT_UTF16_BIG };

/* Zeroed but for the file at the beginning; free(3) bytes at the end. */
struct input {
    FILE *file;
    char *bytes;
    size_t capacity, at, filled; /* [at, filled) is still to be used */
    uint64_t line;               /* number of the last one */
    size_t line_bytes_max;       /* 0: 64 MiB */
    /* For readers that check their text: UTF-16 with a byte order mark is given as UTF-8, and what is no character in it as the byte 0xff. */
    bool takes_utf16;
    enum input_encoding encoding;
};

/* Skips a byte order mark. 0 or an exit code. */
int input_begin(struct input *input);
/* What to say of a line whose bytes are no UTF-8, behind "line 3 ". Static. */
const char *input_why_no_text(const struct input *input);
/* False: nothing more comes. */
bool input_more(struct input *input);
/* The next line without its end; 1, 0 behind the last, or -1 when it is longer than may be. */
int input_line(struct input *input, char **line, size_t *size);
/* For json_load_callback: arg is the input. */
size_t input_read(void *buffer, size_t size, void *arg);
/* Does the text begin so, white space aside? After input_begin. */
bool input_begins_with(const struct input *input, char wanted);

#endif
