/* date_style.h: the order and the time zone in which a table's dates and times are read.
 *
 * PostgreSQL's input functions take the order of 03/04/2026 and the zone of a local time from the
 * session, so two readers of one value can get different rows. The options date_order and time_zone
 * replace those settings. Without them, such a value is a *doubt*, of which the statement warns. */
#ifndef PGEXT_DATE_STYLE_H
#define PGEXT_DATE_STYLE_H

#include "postgres.h"

#include "nodes/parsenodes.h"
#include "pgtime.h"

/* All zeros stand for the session's settings. */
struct date_style {
    bool has_order;
    int order;   /* DATEORDER_…, if has_order */
    pg_tz *zone; /* NULL for the session's */
};

/* The values of one row that were read with a setting of the session, or NULL. */
struct date_doubts {
    const char *date, *time;
};

/* Returns false if the option is neither date_order nor time_zone. Raises an error for an invalid
 * value. */
extern bool date_style_parse(DefElem *option, struct date_style *style);

static inline bool date_style_is_set(const struct date_style *style)
{
    return style->has_order || style->zone != NULL;
}

/* Exchanges the style with the session's settings. Call it again to restore them, also after an
 * error. */
extern void date_style_swap(struct date_style *style);
/* Returns true for the types whose doubts date_style_check finds. */
extern bool date_style_applies(Oid type);
/* Records the text in `doubts` if its meaning depends on a setting that the style lacks. */
extern void date_style_check(const struct date_style *style, Oid type, const char *text,
                             struct date_doubts *doubts);
/* Whether the type's input function ignores a part of the text: a timestamp's zone, or a date's time
 * of day other than midnight. It may raise the error that the input function would raise. */
extern bool date_is_cut(Oid type, const char *text);
/* Parses three numbers with slashes, points or hyphens between them. Returns the text after them,
 * or NULL. */
extern const char *date_read(const char *text, int parts[3], int digits[3]);

#endif
