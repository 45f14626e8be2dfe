/* See lock_change.h. The lines that the user may not touch must be the same before and after. */
#include "request/files/lock_change.h"

#include <stdlib.h>

enum {
    LINES_MAX = 10000, /* LOCK_TABLE_MAX of the mount */
    LINE_FIELDS = 7,
    FIELD_FIRST = 2,
    FIELD_LAST = 3,
    FIELD_PID = 4,
    FIELD_SESSION = 5,
};

struct line {
    struct span text;
    uint64_t session;
    bool needs_write; /* an fcntl(2) write lock */
};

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

/* "flock|fcntl read|write FIRST LAST PID SESSION OWNER", with the last two in hexadecimal. */
static bool take_line(struct span *table, struct line *line)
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
    line->needs_write = is_write && !is_flock;
    return (is_flock || span_equal(fields[0], span_of_string("fcntl"))) &&
           (is_write || span_equal(fields[1], span_of_string("read"))) &&
           numbers[FIELD_FIRST] <= numbers[FIELD_LAST] && numbers[FIELD_PID] <= INT32_MAX;
}

static bool has_ended(const struct lock_change *change, uint64_t session)
{
    for (size_t i = 0; i < change->ended_count; i++) {
        if (change->ended[i] == session) {
            return true;
        }
    }
    return false;
}

static int compare_spans(const void *left, const void *right)
{
    return span_compare(*(const struct span *)left, *(const struct span *)right);
}

/* Stores the lines that the user may not touch, sorted. Returns their number, or -1. */
static long find_fixed(const struct lock_change *change, bool is_after, struct span *out)
{
    struct span table = is_after ? change->after : change->before;
    struct line line;
    long count = 0;
    for (size_t i = 0; table.size > 0; i++) {
        if (i == LINES_MAX || !take_line(&table, &line)) {
            return -1;
        }
        bool is_free = change->owns(change->owner, line.session)
                           ? !is_after || !line.needs_write
                           : !is_after && has_ended(change, line.session);
        if (!is_free) {
            out[count++] = line.text;
        }
    }
    qsort(out, (size_t)count, sizeof *out, compare_spans);
    return count;
}

bool lock_change_is_allowed(const struct lock_change *change, struct mem_gate *gate)
{
    struct span *before = mem_try_alloc(gate, sizeof *before * 2 * LINES_MAX);
    if (!before) {
        return false;
    }
    struct span *after = before + LINES_MAX;
    long count = find_fixed(change, false, before);
    bool is_allowed = count >= 0 && find_fixed(change, true, after) == count;
    for (long i = 0; is_allowed && i < count; i++) {
        is_allowed = span_equal(before[i], after[i]);
    }
    mem_free(before);
    return is_allowed;
}
