/* Parsing and formatting of HTTP syntax. See http_text.h. */
#include "door/http/http_text.h"

#include <stdio.h>
#include <time.h>

struct span http_text_trim(struct span text)
{
    while (text.size && (text.data[0] == ' ' || text.data[0] == '\t')) {
        text = span_of(text.data + 1, text.size - 1);
    }
    while (text.size && (text.data[text.size - 1] == ' ' || text.data[text.size - 1] == '\t')) {
        text.size--;
    }
    return text;
}

static uint8_t small_letter(uint8_t letter)
{
    return letter >= 'A' && letter <= 'Z' ? (uint8_t)(letter + 'a' - 'A') : letter;
}

bool http_text_equal(struct span text, const char *other)
{
    for (size_t i = 0; i < text.size; i++, other++) {
        if (!*other || small_letter(text.data[i]) != small_letter((uint8_t)*other)) {
            return false;
        }
    }
    return !*other;
}

const char *http_text_reason(int status)
{
    static const struct {
        int status;
        const char *text;
    } reasons[] = {
        { 200, "OK" },
        { 201, "Created" },
        { 204, "No Content" },
        { 206, "Partial Content" },
        { 304, "Not Modified" },
        { 400, "Bad Request" },
        { 401, "Unauthorized" },
        { 403, "Forbidden" },
        { 404, "Not Found" },
        { 405, "Method Not Allowed" },
        { 408, "Request Timeout" },
        { 412, "Precondition Failed" },
        { 413, "Content Too Large" },
        { 414, "URI Too Long" },
        { 415, "Unsupported Media Type" },
        { 416, "Range Not Satisfiable" },
        { 429, "Too Many Requests" },
        { 431, "Request Header Fields Too Large" },
        { 500, "Internal Server Error" },
        { 501, "Not Implemented" },
        { 503, "Service Unavailable" },
        { 504, "Gateway Timeout" },
        { 505, "HTTP Version Not Supported" },
        { 507, "Insufficient Storage" },
    };

    for (size_t i = 0; i < sizeof reasons / sizeof reasons[0]; i++) {
        if (reasons[i].status == status) {
            return reasons[i].text;
        }
    }
    return "Error";
}

void http_text_date(uint64_t seconds, char out[HTTP_DATE_BYTES])
{
    static const char days[][4] = { "Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat" };
    static const char months[][4] = { "Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                      "Jul", "Aug", "Sep", "Oct", "Nov", "Dec" };
    time_t time = (time_t)seconds;
    struct tm tm = { 0 };

    if (!gmtime_r(&time, &tm) || tm.tm_year > 9999 - 1900) {
        time = 0;
        gmtime_r(&time, &tm);
    }
    snprintf(out, HTTP_DATE_BYTES, "%s, %02u %s %04u %02u:%02u:%02u GMT", days[tm.tm_wday % 7],
             (unsigned)tm.tm_mday % 100, months[tm.tm_mon % 12],
             (unsigned)(tm.tm_year + 1900) % 10000, (unsigned)tm.tm_hour % 100,
             (unsigned)tm.tm_min % 100, (unsigned)tm.tm_sec % 100);
}

bool http_text_parse_date(struct span text, int64_t *seconds)
{
    /* cairnd runs in the C locale, whose day and month names are those of HTTP. */
    static const char *const formats[] = { "%a, %d %b %Y %H:%M:%S GMT", "%a, %d-%b-%y %H:%M:%S GMT",
                                           "%a %b %d %H:%M:%S %Y" };
    char copy[48] = "";

    if (text.size == 0 || text.size >= sizeof copy) {
        return false;
    }
    memcpy(copy, text.data, text.size);
    for (size_t i = 0; i < sizeof formats / sizeof formats[0]; i++) {
        struct tm tm = { 0 };
        if (strptime(copy, formats[i], &tm) == copy + text.size) {
            *seconds = timegm(&tm);
            return true;
        }
    }
    return false;
}

/* --- Percent-encoding */

int http_text_hex_digit(uint8_t letter)
{
    letter = small_letter(letter);
    return letter >= '0' && letter <= '9'   ? letter - '0'
           : letter >= 'a' && letter <= 'f' ? letter - 'a' + 10
                                            : -1;
}

static bool decode(struct span text, uint8_t plus, struct buf *out)
{
    uint8_t *to = buf_reserve(out, text.size);
    size_t size = 0;

    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.data[i] == '+' ? plus : text.data[i];
        if (byte == '%') {
            int high = i + 2 < text.size ? http_text_hex_digit(text.data[i + 1]) : -1;
            int low = i + 2 < text.size ? http_text_hex_digit(text.data[i + 2]) : -1;
            if (high < 0 || low < 0) {
                return false;
            }
            byte = (uint8_t)(high << 4 | low);
            i += 2;
        }
        to[size++] = byte;
    }
    buf_commit(out, size);
    return true;
}

bool http_text_decode(struct span text, struct buf *out)
{
    return decode(text, '+', out);
}

bool http_text_decode_query(struct span text, struct buf *out)
{
    return decode(text, ' ', out);
}

static bool is_plain(uint8_t byte)
{
    return (byte >= '0' && byte <= '9') ||
           (small_letter(byte) >= 'a' && small_letter(byte) <= 'z') ||
           (byte && strchr("-._~/", byte));
}

void http_text_encode(struct span bytes, struct buf *out)
{
    static const char digits[] = "0123456789ABCDEF";

    for (size_t i = 0; i < bytes.size; i++) {
        uint8_t byte = bytes.data[i];
        if (is_plain(byte)) {
            buf_append(out, &byte, 1);
        } else {
            char code[3] = { '%', digits[byte >> 4], digits[byte & 15] };
            buf_append(out, code, sizeof code);
        }
    }
}

bool http_text_next_parameter(struct span *query, struct span *name, struct span *value)
{
    if (!query->size) {
        return false;
    }
    const uint8_t *end = memchr(query->data, '&', query->size);
    size_t size = end ? (size_t)(end - query->data) : query->size, used = size + (end != NULL);
    const uint8_t *equals = memchr(query->data, '=', size);
    *name = span_of(query->data, equals ? (size_t)(equals - query->data) : size);
    *value = equals ? span_of(equals + 1, size - name->size - 1) : (struct span){ 0 };
    *query = span_of(query->data + used, query->size - used);
    return true;
}

struct span http_text_parameter(struct span query, const char *name)
{
    struct span found, value;

    while (http_text_next_parameter(&query, &found, &value)) {
        if (span_equal(found, span_of_string(name))) {
            return value.data ? value : span_of(found.data + found.size, 0);
        }
    }
    return (struct span){ 0 };
}

bool http_text_flag(struct span query, const char *name)
{
    static const char *const negatives[] = { "0", "false", "no", "off" };
    struct span value = http_text_parameter(query, name);

    for (size_t i = 0; value.data && i < sizeof negatives / sizeof negatives[0]; i++) {
        if (http_text_equal(value, negatives[i])) {
            return false;
        }
    }
    return value.data != NULL;
}

void http_text_copy_ascii(char *to, size_t room, const char *text)
{
    size_t size = strnlen(text, room - 1);

    for (size_t i = 0; i < size; i++) {
        to[i] = (char)(text[i] >= ' ' && text[i] <= '~' ? text[i] : '?');
    }
    to[size] = '\0';
}

bool http_text_number(struct span text, uint64_t *out)
{
    uint64_t number = 0;

    for (size_t i = 0; i < text.size; i++) {
        uint8_t digit = text.data[i] - '0';
        if (digit > 9 || number > (UINT64_MAX - digit) / 10) {
            return false;
        }
        number = number * 10 + digit;
    }
    *out = number;
    return text.size > 0;
}

/* --- Entity tags and ranges */

/* Parses the first tag of *list and advances *list past it. Returns false if it is malformed.
 * *version is 0 if the tag is not a Cairn version. */
static bool next_tag(struct span *list, bool *is_weak, uint64_t *version)
{
    struct span text = *list;

    *is_weak = text.size > 2 && memcmp(text.data, "W/", 2) == 0;
    if (*is_weak) {
        text = span_of(text.data + 2, text.size - 2);
    }
    const uint8_t *end = text.size > 1 ? memchr(text.data + 1, '"', text.size - 1) : NULL;
    if (!end || text.data[0] != '"') {
        return false;
    }
    if (!http_text_number(span_of(text.data + 1, (size_t)(end - text.data) - 1), version)) {
        *version = 0;
    }
    size_t used = (size_t)(end - text.data) + 1;
    text = http_text_trim(span_of(text.data + used, text.size - used));
    if (text.size) {
        if (text.data[0] != ',') {
            return false;
        }
        text = http_text_trim(span_of(text.data + 1, text.size - 1));
    }
    *list = text;
    return true;
}

bool http_text_tags(struct span list, struct http_tags *out)
{
    *out = (struct http_tags){ 0 };
    list = http_text_trim(list);
    if (http_text_equal(list, "*")) {
        out->is_any = true;
        return true;
    }
    while (list.size) {
        bool is_weak;
        uint64_t version;
        if (!next_tag(&list, &is_weak, &version)) {
            return false;
        }
        out->count++;
        out->has_weak |= is_weak;
        out->version = out->version || is_weak ? out->version : version;
    }
    return out->count > 0;
}

bool http_text_tags_have(struct span list, uint64_t wanted, enum http_comparison comparison)
{
    list = http_text_trim(list);
    if (http_text_equal(list, "*")) {
        return true;
    }
    while (list.size) {
        bool is_weak;
        uint64_t version;
        if (!next_tag(&list, &is_weak, &version)) {
            return false;
        }
        if (version == wanted && (!is_weak || comparison == HTTP_WEAK)) {
            return true;
        }
    }
    return false;
}

int http_text_range(struct span value, uint64_t whole, uint64_t *from, uint64_t *size)
{
    static const char unit[] = "bytes=";
    uint64_t first = 0, last = 0;

    if (value.size < sizeof unit || memcmp(value.data, unit, sizeof unit - 1) != 0) {
        return 0;
    }
    value = http_text_trim(span_of(value.data + sizeof unit - 1, value.size - (sizeof unit - 1)));
    const uint8_t *dash = memchr(value.data, '-', value.size);
    if (!dash) {
        return 0;
    }
    size_t before_dash = (size_t)(dash - value.data);
    struct span begin = http_text_trim(span_of(value.data, before_dash));
    struct span end = http_text_trim(span_of(dash + 1, value.size - before_dash - 1));
    bool has_first = http_text_number(begin, &first), has_last = http_text_number(end, &last);
    if ((!has_first && begin.size) || (!has_last && end.size) || (!has_first && !has_last) ||
        (has_first && has_last && last < first)) {
        return 0; /* malformed, or several ranges: RFC 9110 allows sending everything */
    }
    if (!has_first) { /* a suffix range: the final `last` bytes */
        first = last < whole ? whole - last : 0;
        last = last ? whole - 1 : 0;
        if (!whole || last < first) {
            return 416;
        }
    } else if (first >= whole) {
        return 416;
    } else if (!has_last || last >= whole) {
        last = whole - 1;
    }
    *from = first;
    *size = last - first + 1;
    return 206;
}
