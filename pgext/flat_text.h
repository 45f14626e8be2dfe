/* flat_text.h: turns a file's bytes into UTF-8, and cuts that into lines.
 *
 * The text is not validated here. Input that cannot be decoded becomes a byte that is invalid in
 * UTF-8, so that the caller finds it in the line that contains it. */
#ifndef PGEXT_FLAT_TEXT_H
#define PGEXT_FLAT_TEXT_H

#include "cairn_fdw.h"
#include "flat_option.h"
#include "flat_source.h"

/* The longest line or CSV record, in UTF-8. It bounds the memory that an unclosed quote takes. */
enum { LINE_MEBIBYTES_MAX = 16 };

struct flat_text {
    struct flat_source *source;
    /* data[at] to data[end - 1] is the text that has not been consumed. data[end] is a line feed,
     * which stops loops that look for one. */
    char *data;
    int at, end, capacity;
    bool is_complete; /* the file ends at `end` */
    uint64 offset;    /* of data[0] in the file's text */
    uint64 line;      /* the number of the line at `at`, from 1 */
    bool ends_at_cr;  /* a lone CR ends a line, as LF and CRLF always do */
    int encoding;
    Oid conversion; /* from `encoding`, if PostgreSQL converts it */
    char *raw;      /* bytes that are not decoded yet */
    int raw_size;
};

/* A line, or a CSV record of several lines. It is valid until the next one is read. */
struct flat_line {
    const char *text; /* without the line end; NULL if it was too long to keep */
    int size;
    uint64 number;
    bool has_end;
    const char *problem; /* why it cannot be parsed, or NULL */
};

/* Allocates the buffers in the current memory context. */
extern void flat_text_init(struct flat_text *text, struct flat_source *source);
/* Starts on the source's open file. Returns NULL, or the reason why the file is not text. */
extern const char *flat_text_open(struct flat_text *text, const struct flat_options *options);
/* Reads more text, which may move `data`. It at least doubles what is unconsumed, so a parser can
 * start its record again at linear cost. Returns false if that has reached the limit of a line. */
extern bool flat_text_fill(struct flat_text *text);
/* Consumes the next line. Returns false at the end of the file. */
extern bool flat_text_line(struct flat_text *text, struct flat_line *line);
/* Puts back the line or record that was read last. Its text must not be NULL. */
extern void flat_text_unread(struct flat_text *text, const struct flat_line *line);
/* Returns true if the line has only characters from the set. */
extern bool flat_line_has_only(const struct flat_line *line, const char *set);

#endif
