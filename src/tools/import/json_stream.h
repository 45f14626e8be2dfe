/* Reads JSON one token at a time, so that a document of any size needs only the memory of its
 * longest string. Jansson cannot do that, and it refuses the 64-bit numbers of etcd and Consul.
 *
 * The caller walks the structure: json_stream_enter opens an object or array, json_stream_next
 * moves to its next item, and a take or skip function reads that item. The first error sticks:
 * afterwards every function returns false, and `err` has a text that names the line. */
#ifndef TOOLS_JSON_STREAM_H
#define TOOLS_JSON_STREAM_H

#include "tools/cli/ctl_input.h"

enum { JSON_STREAM_END = -1, JSON_STREAM_WORD_BYTES = 64 };

struct json_stream {
    struct input *input; /* borrowed */
    bool is_preview;     /* the text ends with what the input has buffered */
    bool is_at_first;    /* directly behind a "[" or "{" */
    uint64_t line;
    struct buf name; /* of the member that json_stream_next has moved to */
    struct err err;  /* code is 0 until something fails */
};

void json_stream_init(struct json_stream *stream, struct input *input);
void json_stream_fini(struct json_stream *stream);

/* Skips white space, and returns the next byte without consuming it, or JSON_STREAM_END. */
int json_stream_peek(struct json_stream *stream);
/* Consumes `opening`, which is '[' or '{'. */
bool json_stream_enter(struct json_stream *stream, char opening);
/* Moves to the next item of the array or object that `closing` ends. For an object it reads the
 * member's name. Returns false after consuming `closing`, or on an error. */
bool json_stream_next(struct json_stream *stream, char closing);
/* Compares the member's name, ignoring case as the JSON reader of Go does. */
bool json_stream_is_named(const struct json_stream *stream, const char *name);

/* Replaces the contents of `out` with a string, as UTF-8. */
bool json_stream_take_string(struct json_stream *stream, struct buf *out);
/* Reads a number, true, false or null as it is written, or the contents of a short string. */
bool json_stream_take_word(struct json_stream *stream, char out[JSON_STREAM_WORD_BYTES]);
/* Skips a value of any type. */
bool json_stream_skip(struct json_stream *stream);

/* Records an error at the current line, unless there is one already. Returns false. */
bool json_stream_fail(struct json_stream *stream, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

#endif
