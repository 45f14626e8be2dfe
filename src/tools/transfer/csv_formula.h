/* CSV cells that a spreadsheet would run as a formula, and a reversible escape for them.
 *
 * The escape is the usual one: an apostrophe in front. A cell that already has apostrophes in front
 * of a formula gets one more, so that removing one always gives back the original. */
#ifndef TOOLS_CSV_FORMULA_H
#define TOOLS_CSV_FORMULA_H

#include "base/bytes.h"

/* Whether the cell starts with = + - or @, perhaps after white space, and is not a plain number. */
bool csv_is_formula(struct span cell);
/* Whether the escaped form of the cell has an apostrophe in front. */
bool csv_needs_escape(struct span cell);
/* The original of a cell in escaped form. It is a part of `cell`. */
struct span csv_unescape(struct span cell);

#endif
