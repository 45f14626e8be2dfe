/* Parses the text that names a point in the past; see "POINTS" in client/cairn.h. The coordinator
 * of history turns the result into a commit time (request/history_resolve.c). */
#ifndef BASE_POINT_H
#define BASE_POINT_H

#include <stdbool.h>
#include <stdint.h>

enum { POINT_NAME_BYTES_MAX = 64, POINT_TEXT_BYTES_MAX = 127 };

enum point_kind {
    POINT_NOW,
    POINT_NAME,   /* the text is the name of a snapshot */
    POINT_DATE,   /* `value` is in microseconds since 1970; earlier dates give 0 */
    POINT_AGO,    /* `value` is a duration in microseconds */
    POINT_COMMIT, /* `value` is a commit time */
};

struct point {
    enum point_kind kind;
    uint64_t value;
};

/* Returns false if the text has none of the forms. */
bool point_parse(const char *text, struct point *out);

/* Whether a snapshot may have this name, that is, whether it parses as POINT_NAME. */
bool point_is_name(const char *text);

/* Describe the valid forms, for error messages. */
extern const char point_forms_text[], point_name_text[];

#endif
