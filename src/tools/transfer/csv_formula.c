/* See csv_formula.h. */
#include "tools/transfer/csv_formula.h"

static bool starts_with_any(struct span text, const char *bytes)
{
    return text.size > 0 && text.data[0] != '\0' && strchr(bytes, text.data[0]);
}

static struct span skip_one(struct span text)
{
    return span_of(text.data + 1, text.size - 1);
}

static struct span skip_all(struct span text, const char *bytes)
{
    while (starts_with_any(text, bytes)) {
        text = skip_one(text);
    }
    return text;
}

bool csv_is_formula(struct span cell)
{
    cell = skip_all(cell, " \t\r\n");
    if (starts_with_any(cell, "+-")) {
        return skip_all(skip_one(cell), "0123456789.,").size > 0;
    }
    return starts_with_any(cell, "=@");
}

bool csv_needs_escape(struct span cell)
{
    return csv_is_formula(skip_all(cell, "'"));
}

struct span csv_unescape(struct span cell)
{
    return starts_with_any(cell, "'") && csv_needs_escape(cell) ? skip_one(cell) : cell;
}
