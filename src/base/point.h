/* Parses the text that names a point in the past; see "POINTS" in client/cairn.h.
 *
 * There are two steps. The client translates what the user wrote into the forms that nodes read
 * (point_translate), because only it knows the user's time zone.
 * The coordinator of history parses those (point_parse) and turns them into a commit
 * time (request/history/verb_history_resolve.c). */
#ifndef BASE_POINT_H
#define BASE_POINT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/zone.h"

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

/* Returns false if the text has none of the forms that nodes read. */
bool point_parse(const char *text, struct point *out);

/* Writes the text to send to a node and returns NULL, or returns a static reason why the text names
 * no single instant (see zone_resolve). Text that needs no translation, or that is no point at all,
 * is copied. `local` is NULL if the user's zone is unknown. */
const char *point_translate(const char *text, zone_rules local, int64_t now_us,
                            char out[POINT_TEXT_BYTES_MAX + 1]);

/* Returns the point that a name stands for if no snapshot has it, or NULL. */
const char *point_fallback(const char *text);

/* Whether the text has one of the forms that users may write. */
bool point_is_valid(const char *text);

/* Returns a static warning if a point probably does not mean what its author thinks, or NULL. */
const char *point_warning(const char *text, zone_rules local);

/* Whether a snapshot may have this name, that is, whether it parses as POINT_NAME. */
bool point_is_name(const char *text);

/* Describe the valid forms, for error messages. */
extern const char point_forms_text[], point_name_text[];

#endif
