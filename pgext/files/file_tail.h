/* file_tail.h: tells whether invalid text at the very end of a file may be the start of valid text,
 * whose writer has not written the rest yet. file_rows.c has the rule that uses the answers. */
#ifndef PGEXT_FILE_TAIL_H
#define PGEXT_FILE_TAIL_H

#include "pgext/cairn_fdw.h"
#include "pgext/files/file_text.h"

/* Returns true if the line is valid text, except for an incomplete last character. */
extern bool file_tail_is_in_character(const struct file_text *text, const struct file_line *line);
/* Returns true if the line begins a JSON object and does not close it. */
extern bool file_tail_is_in_object(const struct file_line *line);
/* Returns false if no further text can make this a value of the column. */
extern bool file_tail_is_in_value(const struct file_options *options, const struct column *column,
                                  const char *text, int size);

#endif
