/* Parses and prints sizes, durations and flags. See units.h. A number is read as an integer and up
 * to nine decimal places, so 1.5G is exact and the locale has no effect. */
#include "base/units.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

struct unit {
    const char *name;
    uint64_t factor;
};

const char units_bytes_examples[] = "such as 4096, 64MiB or 1.5G";
const char units_ms_examples[] = "such as 500ms, 5s or 2m";

/* A decimal number: its integer part, and its fraction in billionths. */
struct quantity {
    uint64_t whole, billionths;
    bool has_fraction;
};

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static const char *skip_blanks(const char *text)
{
    return text + strspn(text, " \t\r\n");
}

/* Returns the text after the number, or NULL if there is no number or it overflows. */
static const char *read_quantity(const char *text, struct quantity *out)
{
    const char *at = skip_blanks(text);
    bool has_digits = is_digit(*at);
    *out = (struct quantity){ 0 };
    for (; is_digit(*at); at++) {
        if (__builtin_mul_overflow(out->whole, 10, &out->whole) ||
            __builtin_add_overflow(out->whole, (uint64_t)(*at - '0'), &out->whole)) {
            return NULL;
        }
    }
    if (*at == '.' && is_digit(at[1])) {
        out->has_fraction = has_digits = true;
        uint64_t place = 100000000;
        for (at++; is_digit(*at); at++, place /= 10) {
            out->billionths += place * (uint64_t)(*at - '0');
        }
    }
    return has_digits ? skip_blanks(at) : NULL;
}

static bool quantity_times(const struct quantity *quantity, uint64_t factor, uint64_t *out)
{
    uint64_t whole;
    if ((quantity->has_fraction && factor == 1) ||
        __builtin_mul_overflow(quantity->whole, factor, &whole)) {
        return false;
    }
    __uint128_t fraction = (__uint128_t)quantity->billionths * factor / 1000000000;
    return !__builtin_add_overflow(whole, (uint64_t)fraction, out);
}

/* Reads a number and its unit, and advances *at past them and any blanks. Returns the unit, or NULL
 * if the text is malformed or the value overflows. */
static const struct unit *take_term(const char **at, const struct unit *units, size_t count,
                                    uint64_t *out)
{
    struct quantity quantity;
    const char *name = read_quantity(*at, &quantity);
    if (!name) {
        return NULL;
    }
    size_t size = strcspn(name, "0123456789. \t\r\n");
    for (size_t i = 0; i < count; i++) {
        if (strlen(units[i].name) == size && strncasecmp(units[i].name, name, size) == 0) {
            *at = skip_blanks(name + size);
            return quantity_times(&quantity, units[i].factor, out) ? &units[i] : NULL;
        }
    }
    return NULL;
}

static bool parse_quantity(const char *text, const struct unit *units, size_t count, uint64_t *out)
{
    uint64_t value;
    if (!take_term(&text, units, count, &value) || *text != '\0') {
        return false;
    }
    *out = value;
    return true;
}

bool units_parse_number(const char *text, uint64_t *out)
{
    static const struct unit none[] = { { "", 1 } };
    return parse_quantity(text, none, 1, out);
}

bool units_parse_bytes(const char *text, uint64_t *out)
{
    static const struct unit units[] = {
        { "", 1 },
        { "B", 1 },
        { "K", 1 << 10 },
        { "KB", 1 << 10 },
        { "KiB", 1 << 10 },
        { "M", 1 << 20 },
        { "MB", 1 << 20 },
        { "MiB", 1 << 20 },
        { "G", 1 << 30 },
        { "GB", 1 << 30 },
        { "GiB", 1 << 30 },
        { "T", 1ull << 40 },
        { "TB", 1ull << 40 },
        { "TiB", 1ull << 40 },
    };
    return parse_quantity(text, units, COUNT(units), out);
}

bool units_parse_ms(const char *text, uint64_t plain_ms, uint64_t *out)
{
    enum { SECOND = 1000, MINUTE = 60 * SECOND, HOUR = 60 * MINUTE, DAY = 24 * HOUR };
    enum { WEEK = 7 * DAY };
    const struct unit units[] = {
        { "", plain_ms },      { "ms", 1 },        { "msec", 1 },        { "s", SECOND },
        { "sec", SECOND },     { "secs", SECOND }, { "second", SECOND }, { "seconds", SECOND },
        { "m", MINUTE },       { "min", MINUTE },  { "mins", MINUTE },   { "minute", MINUTE },
        { "minutes", MINUTE }, { "h", HOUR },      { "hour", HOUR },     { "hours", HOUR },
        { "d", DAY },          { "day", DAY },     { "days", DAY },
        { "w", WEEK },         { "week", WEEK },   { "weeks", WEEK },
    };
    if (parse_quantity(text, units, COUNT(units), out)) {
        return true;
    }
    /* In a sum, every number needs a unit, and the units must decrease. That refuses "1h30", and
     * "1M2d", in which M can only have been meant as a month. */
    uint64_t sum = 0, previous = UINT64_MAX;
    do {
        uint64_t term;
        const struct unit *unit = take_term(&text, units + 1, COUNT(units) - 1, &term);
        if (!unit || unit->factor >= previous || __builtin_add_overflow(sum, term, &sum)) {
            return false;
        }
        previous = unit->factor;
    } while (*text != '\0');
    *out = sum;
    return true;
}

const char *units_ms_warning(const char *text, uint64_t plain_ms)
{
    enum { PLAIN_LARGE = 1000, HALF_HOUR_S = 1800 };
    struct quantity quantity;
    const char *unit = read_quantity(text, &quantity);
    if (unit && unit[0] == 'M' && *skip_blanks(unit + 1) == '\0') {
        return "M means minutes, not months; write min for minutes, or 30d for a month";
    }
    if (!unit || unit[0] != '\0') {
        return NULL;
    }
    /* 3600 and 86400 are round numbers only as seconds. */
    bool looks_like_seconds = quantity.whole < PLAIN_LARGE ||
                              (quantity.whole % HALF_HOUR_S == 0 && quantity.whole % 1000 != 0);
    if (plain_ms == 1 && quantity.whole > 0 && looks_like_seconds) {
        return "a number without a unit is in milliseconds here; add ms or s";
    }
    if (plain_ms == 1000 && quantity.whole >= PLAIN_LARGE) {
        return "a number without a unit is in seconds here; add s or ms";
    }
    return NULL;
}

bool units_parse_flag(const char *text, bool *out)
{
    static const char *const words[][2] = {
        { "no", "yes" }, { "false", "true" }, { "off", "on" }, { "0", "1" }, { "n", "y" }
    };
    text = skip_blanks(text);
    size_t size = strcspn(text, " \t\r\n");
    if (*skip_blanks(text + size)) {
        return false;
    }
    for (size_t i = 0; i < 2 * COUNT(words); i++) {
        const char *word = words[i / 2][i % 2];
        if (strlen(word) == size && strncasecmp(word, text, size) == 0) {
            *out = i % 2;
            return true;
        }
    }
    return false;
}

const char *units_format_bytes(uint64_t bytes, char out[UNITS_TEXT_BYTES])
{
    static const char *const names[] = { "B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB" };
    double value = (double)bytes;
    size_t unit = 0;
    for (; value >= 1024 && unit + 1 < COUNT(names); unit++) {
        value /= 1024;
    }
    uint64_t tenths = (uint64_t)(value * 10);
    if (unit > 0 && tenths < 1000 && tenths % 10) {
        snprintf(out, UNITS_TEXT_BYTES, "%u.%u %s", (unsigned)(tenths / 10),
                 (unsigned)(tenths % 10), names[unit]);
    } else {
        snprintf(out, UNITS_TEXT_BYTES, "%u %s", (unsigned)value, names[unit]);
    }
    return out;
}
