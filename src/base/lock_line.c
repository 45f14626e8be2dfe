/* See lock_line.h. */
#include "base/lock_line.h"

enum { FIELD_FIRST = 2, FIELD_LAST, FIELD_PID, FIELD_SESSION, FIELD_OWNER, LINE_FIELDS };

static bool parse_number(struct span text, uint64_t base, uint64_t *out)
{
    *out = 0;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t letter = text.data[i];
        uint64_t digit = letter >= '0' && letter <= '9'   ? (uint64_t)(letter - '0')
                         : letter >= 'a' && letter <= 'f' ? (uint64_t)(letter - 'a' + 10)
                                                          : base;
        if (digit >= base || *out > (UINT64_MAX - digit) / base) {
            return false;
        }
        *out = *out * base + digit;
    }
    return text.size > 0 && text.size <= (base == 10 ? 20 : 16);
}

/* Takes the text before the next separator, and the separator, from the beginning of *rest. */
static bool take_until(struct span *rest, char separator, struct span *out)
{
    const uint8_t *end = rest->size > 0 ? memchr(rest->data, separator, rest->size) : NULL;
    if (!end) {
        return false;
    }
    *out = span_of(rest->data, (size_t)(end - rest->data));
    *rest = span_of(end + 1, rest->size - out->size - 1);
    return true;
}

bool lock_line_take(struct span *table, struct lock_line *line)
{
    struct span fields[LINE_FIELDS];
    uint64_t numbers[LINE_FIELDS];
    if (!take_until(table, '\n', &line->text)) {
        return false;
    }
    struct span rest = line->text;
    for (size_t i = 0; i < LINE_FIELDS; i++) {
        fields[i] = rest;
        if ((i + 1 < LINE_FIELDS && !take_until(&rest, ' ', &fields[i])) ||
            (i >= FIELD_FIRST &&
             !parse_number(fields[i], i < FIELD_SESSION ? 10 : 16, &numbers[i]))) {
            return false;
        }
    }
    bool is_flock = span_equal(fields[0], span_of_string("flock"));
    bool is_write = span_equal(fields[1], span_of_string("write"));
    line->session = numbers[FIELD_SESSION];
    line->owner = numbers[FIELD_OWNER];
    line->first = numbers[FIELD_FIRST];
    line->last = numbers[FIELD_LAST];
    line->pid = (int32_t)numbers[FIELD_PID];
    line->is_flock = is_flock;
    line->is_write = is_write;
    line->needs_write = is_write && !is_flock;
    return (is_flock || span_equal(fields[0], span_of_string("fcntl"))) &&
           (is_write || span_equal(fields[1], span_of_string("read"))) &&
           numbers[FIELD_FIRST] <= numbers[FIELD_LAST] && numbers[FIELD_PID] <= INT32_MAX;
}
