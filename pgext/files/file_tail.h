/* file_tail.h: tells whether invalid text at the very end of a file may be the start of valid text,
 * whose writer has not written the rest yet. file_rows.c has the rule that uses the answers. */
#ifndef PGEXT_FLAT_CUT_H
#define PGEXT_FLAT_CUT_H

#include "pgext/cairn_fdw.h"
#include "pgext/files/file_text.h"

/* Returns true if the line is valid text, except for an incomplete last character. */
extern bool flat_cut_in_character(const struct flat_text *text, const struct flat_line *line);
/* Returns true if the line begins a JSON object and does not close it. */
extern bool flat_cut_in_object(const struct flat_line *line);
/* Returns false if no further text can make this a value of the column. */
extern bool flat_cut_in_value(const struct flat_options *options, const struct column *column,
                              const char *text, int size);

#endif
