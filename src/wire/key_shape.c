/* Tests whether a key has a given shape. key_shape.h defines the shapes. */
#include "wire/key_shape.h"

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

static bool is_hex(uint8_t c)
{
    return is_digit(c) || (c >= 'a' && c <= 'f');
}

static bool is_integer(struct span part, size_t digits_max)
{
    size_t sign = part.size > 0 && part.data[0] == '-';
    size_t digits = part.size - sign;
    if (digits == 0 || digits > digits_max || (part.data[sign] == '0' && part.size > 1)) {
        return false;
    }
    for (size_t i = sign; i < part.size; i++) {
        if (!is_digit(part.data[i])) {
            return false;
        }
    }
    return true;
}

static bool is_utf8(struct span text, bool may_have_controls)
{
    while (text.size > 0) {
        size_t size = span_utf8_size(text);
        uint8_t c = text.data[0];
        bool is_control = c < 0x20 || c == 0x7f || c == '%';
        if (size == 0 || (may_have_controls ? c == 0 : is_control)) {
            return false;
        }
        text = span_of(text.data + size, text.size - size);
    }
    return true;
}

static bool is_text(struct span part)
{
    bool is_dots = (part.size == 1 && part.data[0] == '.') ||
                   (part.size == 2 && part.data[0] == '.' && part.data[1] == '.');
    return part.size > 0 && !is_dots && is_utf8(part, false);
}

static bool is_hex_bytes(struct span part)
{
    bool is_one = part.size > 0 && part.size % 2 == 0;
    for (size_t i = 0; is_one && i < part.size; i++) {
        is_one = is_hex(part.data[i]);
    }
    return is_one;
}

/* Whether the part matches `form`, in which '0' stands for a decimal digit, 'x' for a hexadecimal
 * digit, and any other character for itself. */
static bool has_form(struct span part, const char *form)
{
    if (part.size != strlen(form)) {
        return false;
    }
    for (size_t i = 0; i < part.size; i++) {
        uint8_t c = part.data[i];
        if (form[i] == '0' ? !is_digit(c) : form[i] == 'x' ? !is_hex(c) : c != (uint8_t)form[i]) {
            return false;
        }
    }
    return true;
}

static int two_digits(const uint8_t *at)
{
    return (at[0] - '0') * 10 + at[1] - '0';
}

/* Whether YYYY-MM-DD, whose digits were already checked, is certainly a valid date. For simplicity
 * it rejects 29 February and the 31st; the client checks those keys. */
static bool is_day(const uint8_t *at)
{
    int month = two_digits(at + 5), day = two_digits(at + 8);
    bool has_year = memcmp(at, "0000", 4) != 0;
    return has_year && month >= 1 && month <= 12 && day >= 1 && day <= (month == 2 ? 28 : 30);
}

static bool is_time(struct span part)
{
    return has_form(part, "0000-00-00T00:00:00.000000Z") && is_day(part.data) &&
           two_digits(part.data + 11) < 24 && two_digits(part.data + 14) < 60 &&
           two_digits(part.data + 17) < 60;
}

static bool part_has_shape(struct span part, char letter)
{
    switch (letter) {
    case 's':
        return is_integer(part, 4);
    case 'i':
        return is_integer(part, 9);
    case 'l':
        return is_integer(part, 18);
    case 't':
        return is_text(part);
    case 'b':
        return part.size == 1 && (part.data[0] == 't' || part.data[0] == 'f');
    case 'h':
        return is_hex_bytes(part);
    case 'g':
        return has_form(part, "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx");
    case 'd':
        return has_form(part, "0000-00-00") && is_day(part.data);
    case 'z':
        return is_time(part);
    default:
        return false;
    }
}

bool key_shape_is_valid(const char *shape)
{
    size_t size = strlen(shape);
    bool is_whole = size == 1 && (shape[0] == 'U' || shape[0] == 'A');
    return is_whole || (size > 0 && size <= KEY_SHAPE_MAX && strspn(shape, "siltbhgdz") == size);
}

bool key_has_shape(struct span key, const char *shape)
{
    if (shape[0] == 'A' || shape[0] == 'U') {
        return key.size > 0 && (shape[0] == 'A' || is_utf8(key, true));
    }
    for (; *shape; shape++) {
        const uint8_t *slash = key.size > 0 ? memchr(key.data, '/', key.size) : NULL;
        size_t size = slash ? (size_t)(slash - key.data) : key.size;
        bool is_last = shape[1] == '\0';
        if ((slash != NULL) == is_last || !part_has_shape(span_of(key.data, size), *shape)) {
            return false;
        }
        if (slash) {
            key = span_of(slash + 1, key.size - size - 1);
        }
    }
    return true;
}
