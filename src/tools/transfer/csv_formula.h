/* Detects CSV cells that a spreadsheet would run as a formula, and escapes them reversibly.
 *
 * The escape is the usual one: a leading apostrophe. A cell that already has apostrophes before a
 * formula gets one more, so that removing one always restores the original.
 *
 * table.c calls csv_needs_escape for `cairn export`, and adds the apostrophe itself. On import it
 * calls csv_unescape, but only for rows that are marked as escaped. The functions accept any bytes,
 * allocate nothing and cannot fail. */
#ifndef TOOLS_CSV_FORMULA_H
#define TOOLS_CSV_FORMULA_H

#include "base/bytes.h"

/* Whether the cell starts with = + - or @, perhaps after white space, and is not a plain number. */
bool csv_is_formula(struct span cell);
/* Returns whether the cell needs a leading apostrophe. */
bool csv_needs_escape(struct span cell);
/* Removes the escape. The result points into `cell`. */
struct span csv_unescape(struct span cell);

#endif
