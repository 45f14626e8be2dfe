/* Reads and converts text input; see ctl_input.h. */
#include "tools/cli/ctl_input.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"

enum {
    LINE_BYTES_MAX = 64 << 20, /* enough for an 8 MiB value with every byte escaped */
    READ_BYTES = 64 << 10,
    /* Duplicate members are rejected because the last one would silently win. */
    JSON_FLAGS = JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES,
};

/* --- Reading and converting */

static bool read_raw(struct input *input)
{
    size_t got = fread(buf_reserve(&input->raw, READ_BYTES), 1, READ_BYTES, input->file);
    buf_commit(&input->raw, got);
    return got > 0;
}

/* Converts as many complete characters from input->raw as fit into `out`. Returns the number of
 * bytes written. */
static size_t convert(struct input *input, bool is_last, char *out, size_t room)
{
    char *from = (char *)input->raw.data, *to = out;
    size_t left = input->raw.size;
    while (left > 0 && iconv(input->converter, &from, &left, &to, &room) == (size_t)-1) {
        if (errno == E2BIG || room == 0 || (errno == EINVAL && !is_last)) {
            break;
        }
        /* Mark the invalid byte and skip it. The line will be refused, so the rest of it need not
         * be converted correctly. */
        *to++ = (char)INPUT_INVALID_BYTE;
        room--;
        from++;
        left--;
    }
    if (is_last && left == 0) { /* some converters buffer a letter in case an accent follows */
        (void)iconv(input->converter, NULL, NULL, &to, &room);
    }
    buf_consume(&input->raw, input->raw.size - left);
    return (size_t)(to - out);
}

/* Reads up to `room` bytes of converted text. Returns 0 at the end of the input. */
static size_t read_text(struct input *input, char *out, size_t room)
{
    size_t got = 0;
    if (input->is_converting) {
        for (bool is_last = false; got == 0 && !is_last;) {
            is_last = input->raw.size < READ_BYTES && !read_raw(input);
            got = convert(input, is_last, out, room);
        }
        return got;
    }
    if (input->raw.size == 0) {
        return fread(out, 1, room, input->file);
    }
    got = input->raw.size < room ? input->raw.size : room;
    memcpy(out, input->raw.data, got);
    buf_consume(&input->raw, got);
    return got;
}

bool input_more(struct input *input)
{
    if (input->at > 0) {
        memmove(input->bytes, input->bytes + input->at, input->filled - input->at);
        input->filled -= input->at;
        input->at = 0;
    }
    if (input->capacity - input->filled < READ_BYTES) {
        input->capacity = input->capacity * 2 + READ_BYTES;
        input->bytes = mem_realloc(input->bytes, input->capacity + 1);
    }
    size_t got = read_text(input, input->bytes + input->filled, input->capacity - input->filled);
    input->filled += got;
    return got > 0;
}

/* --- Opening */

/* Returns the length of the longest prefix that is valid UTF-8. */
static size_t count_utf8(struct span text)
{
    size_t at = 0, size = 1;
    for (; at < text.size && size > 0; at += size) {
        size = text.data[at] < 0x80 ? 1 : span_utf8_size(span_of(text.data + at, text.size - at));
    }
    return at;
}

/* Recognizes common binary formats by their first bytes. Returns an error message, or NULL if the
 * file may be text. */
static const char *find_other_kind(struct span begin)
{
    static const char packed[] =
        "the file is compressed; unpack it first, or pipe it in from a program such as zcat";
    static const char archive[] = "the file is a tar archive; unpack it, and import the directory";
    static const char consul[] = "the file is a snapshot of Consul; use `consul kv export` instead";
    static const char etcd[] = "the file is a database or snapshot of etcd; export its keys with "
                               "`etcdctl get --prefix '' -w json` instead";
    static const char workbook[] = "the file is a workbook or an archive; save the sheet as CSV";
    static const struct {
        size_t offset;
        const char *magic, *text;
    } kinds[] = {
        { 0, "\x1f\x8b", packed },           /* gzip */
        { 0, "\x28\xb5\x2f\xfd", packed },   /* zstd */
        { 0, "\3757zXZ", packed },           /* xz */
        { 0, "PK\3\4", workbook },           /* zip: xlsx, ods */
        { 0, "\xd0\xcf\x11\xe0", workbook }, /* xls */
        { 16, "\xed\xda\x0c\xed", etcd },    /* bbolt */
    };
    enum { TAR_MAGIC_AT = 257, TAR_NAME_BYTES = 100 };
    if (begin.size > TAR_MAGIC_AT + 5 && memcmp(begin.data + TAR_MAGIC_AT, "ustar", 5) == 0 &&
        memchr(begin.data, 0, TAR_NAME_BYTES)) {
        return memcmp(begin.data, "meta.json", sizeof "meta.json") == 0 ? consul : archive;
    }
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        size_t offset = kinds[i].offset;
        if (begin.size > offset &&
            span_has_prefix(span_of(begin.data + offset, begin.size - offset),
                            span_of_string(kinds[i].magic))) {
            return kinds[i].text;
        }
    }
    return NULL;
}

/* Removes a byte order mark and sets the encoding from it, overriding --encoding. Returns false if
 * there is no mark. */
static bool take_mark(struct input *input)
{
    static const struct {
        const char *bytes;
        size_t size;
        const char *encoding;
    } marks[] = {
        { "\xef\xbb\xbf", 3, NULL },       { "\xff\xfe\0\0", 4, "UTF-32LE" },
        { "\0\0\xfe\xff", 4, "UTF-32BE" }, { "\xff\xfe", 2, "UTF-16LE" },
        { "\xfe\xff", 2, "UTF-16BE" },
    };
    for (size_t i = 0; i < sizeof marks / sizeof *marks; i++) {
        if (span_has_prefix(buf_span(&input->raw), span_of(marks[i].bytes, marks[i].size))) {
            buf_consume(&input->raw, marks[i].size);
            input->encoding = marks[i].encoding;
            return true;
        }
    }
    return false;
}

/* In UTF-16 and UTF-32, every second byte of Latin text is zero. */
static bool looks_wide(struct span begin)
{
    const uint8_t *at = begin.data;
    return begin.size >= 4 && ((at[0] == 0 && at[2] == 0) || (at[1] == 0 && at[3] == 0));
}

/* Warns if --encoding is probably wrong. Text in another encoding is rarely valid UTF-8 by
 * chance. */
static void warn_if_utf8(const struct input *input)
{
    struct span begin = buf_span(&input->raw);
    size_t valid = count_utf8(begin), ascii = 0;
    while (ascii < valid && begin.data[ascii] < 0x80) {
        ascii++;
    }
    bool is_cut = begin.size == READ_BYTES && valid + 4 > begin.size;
    if (ascii < valid && (valid == begin.size || is_cut) &&
        strncasecmp(input->encoding, "utf", 3) != 0) {
        (void)fprintf(stderr,
                      "cairn: warning: the input looks like UTF-8, but is read as %s; if that is "
                      "wrong, leave out --encoding\n",
                      input->encoding);
    }
}

static int open_converter(struct input *input, struct err *err)
{
    /* An empty name would mean the locale's encoding, and a suffix such as //IGNORE drops bytes. */
    if (input->encoding[0] != '\0' && !strchr(input->encoding, '/')) {
        input->converter = iconv_open("UTF-8", input->encoding);
        input->is_converting = (intptr_t)input->converter != -1;
    }
    if (!input->is_converting) {
        return err_set(err, ERR_USAGE,
                       "unknown encoding \"%.40s\"; --encoding takes the names that `iconv -l` "
                       "lists, such as windows-1252",
                       input->encoding);
    }
    return 0;
}

int input_open(struct input *input, struct err *err)
{
    read_raw(input);
    const char *other = find_other_kind(buf_span(&input->raw));
    if (other) {
        return err_set(err, ERR_USAGE, "%s", other);
    }
    bool has_mark = take_mark(input);
    if (!has_mark && !input->encoding && looks_wide(buf_span(&input->raw))) {
        return err_set(err, ERR_USAGE,
                       "the input looks like UTF-16 or UTF-32 without a byte order mark; name its "
                       "encoding (such as --encoding utf-16le), or save it as UTF-8");
    }
    if (input->encoding) {
        int code = open_converter(input, err);
        if (code != 0) {
            return code;
        }
        warn_if_utf8(input);
    }
    input_more(input);
    return 0;
}

void input_fini(struct input *input)
{
    if (input->is_converting) {
        iconv_close(input->converter);
    }
    mem_free(input->bytes);
    buf_fini(&input->raw);
    *input = (struct input){ 0 };
}

bool input_begins_with(const struct input *input, char wanted)
{
    size_t at = input->at;
    while (at < input->filled && strchr(" \t\r\n", input->bytes[at]) && input->bytes[at]) {
        at++;
    }
    return at < input->filled && input->bytes[at] == wanted;
}

/* --- Lines */

/* Returns the distance to the next `wanted` byte, reading more input as needed. If there is none,
 * returns the number of bytes left, or a number greater than `most` if it stopped searching. */
static size_t find_byte(struct input *input, char wanted, size_t most)
{
    size_t seen = 0;
    do {
        const char *begin = input->bytes + input->at;
        size_t size = input->filled - input->at;
        const char *found = memchr(begin + seen, wanted, size - seen);
        if (found) {
            return (size_t)(found - begin);
        }
        seen = size;
    } while (seen <= most && input_more(input));
    return seen;
}

/* Like input_line, but also returns blank lines. */
static int next_line(struct input *input, char **line, size_t *size, struct err *err)
{
    size_t most = input->line_bytes_max ? input->line_bytes_max : LINE_BYTES_MAX;
    input->line++;
    *size = find_byte(input, input->has_cr_lines ? '\r' : '\n', most);
    if (input->line == 1 && input->at + *size == input->filled) {
        input->has_cr_lines = true;
        *size = find_byte(input, '\r', most);
    }
    if (input->at == input->filled) {
        input->line--; /* there was no further line */
        return 0;
    }
    if (*size > most) {
        char limit[UNITS_TEXT_BYTES];
        return err_set(err, ERR_USAGE, "line %" PRIu64 " is longer than the limit of %s",
                       input->line, units_format_bytes(most, limit));
    }
    *line = input->bytes + input->at;
    input->at += *size + (input->at + *size < input->filled);
    while (*size > 0 && (*line)[*size - 1] == '\r') { /* CRLF, even if it was converted twice */
        --*size;
    }
    return 1;
}

/* Drops text until the buffer has a CR or LF. It leaves one byte, so that the line still exists. */
static void drop_line_start(struct input *input)
{
    do {
        const char *begin = input->bytes + input->at;
        size_t size = input->filled - input->at;
        if (input->has_cr_lines || memchr(begin, '\n', size) || memchr(begin, '\r', size)) {
            return;
        }
        input->at = input->filled - (size > 0);
    } while (input_more(input));
}

int input_skip_to(struct input *input, uint64_t line, struct err *err)
{
    int got = 1;
    while (got == 1 && input->line + 1 < line) {
        char *rest;
        size_t size;
        drop_line_start(input);
        got = next_line(input, &rest, &size, err);
    }
    return got < 0 ? got : 0;
}

/* Whether the line has only spaces, or is white space that begins with a tab (a spreadsheet's empty
 * row). Spaces before a tab are not blank, because they can be a key. */
static bool is_blank(const char *line, size_t size)
{
    size_t at = 0;
    while (at < size && line[at] == '\t') {
        at++;
    }
    while (at < size && (line[at] == ' ' || (line[at] == '\t' && line[0] == '\t'))) {
        at++;
    }
    return at == size;
}

int input_line(struct input *input, char **line, size_t *size, struct err *err)
{
    int got = 0;
    do {
        got = next_line(input, line, size, err);
    } while (got == 1 && is_blank(*line, *size));
    return got;
}

static int refuse_text(const struct input *input, uint64_t line, struct err *err)
{
    if (input->encoding) {
        return err_set(err, ERR_USAGE,
                       "line %" PRIu64 " is not valid %.40s; the file is damaged, cut off, or in "
                       "another encoding",
                       line, input->encoding);
    }
    return err_set(err, ERR_USAGE,
                   "line %" PRIu64 " is not UTF-8; name the file's encoding, such as --encoding "
                   "windows-1252 (Latin-1, Western Windows), or save it as UTF-8",
                   line);
}

int input_check_text(struct input *input, struct span text, uint64_t line, struct err *err)
{
    size_t valid = count_utf8(text);
    if (valid == text.size) {
        return 0;
    }
    for (size_t i = 0; i < valid; i++) {
        line += text.data[i] == '\n';
    }
    if (!input->allows_binary || input->encoding) {
        return refuse_text(input, line, err);
    }
    if (!input->has_warned) {
        input->has_warned = true;
        (void)fprintf(stderr,
                      "cairn: warning: line %" PRIu64 " is not UTF-8, and its bytes are used "
                      "unchanged; if it is text, name its encoding, such as --encoding "
                      "windows-1252\n",
                      line);
    }
    return 0;
}

/* --- JSON */

static json_t *refuse_json(const struct input *input, const json_error_t *error, uint64_t line,
                           const char *what, struct err *err)
{
    if (json_error_code(error) == json_error_invalid_utf8) {
        refuse_text(input, line, err);
    } else if (json_error_code(error) == json_error_numeric_overflow) {
        err_set(err, ERR_USAGE,
                "line %" PRIu64 ": %.100s; if this comes from Consul or etcd, use `cairn import` "
                "with --format consul or --format etcd",
                line, error->text);
    } else {
        err_set(err, ERR_USAGE, "%s: line %" PRIu64 ": %.150s", what, line, error->text);
    }
    return NULL;
}

json_t *input_json_line(struct input *input, struct span line, struct err *err)
{
    json_error_t error;
    json_t *object = json_loadb((const char *)line.data, line.size, JSON_FLAGS, &error);
    if (!object) {
        return refuse_json(input, &error, input->line, "expected one JSON object on each line",
                           err);
    }
    if (!json_is_object(object)) {
        json_decref(object);
        err_set(err, ERR_USAGE, "line %" PRIu64 " is a JSON array, not an object", input->line);
        return NULL;
    }
    return object;
}

static size_t read_for_json(void *buffer, size_t size, void *arg)
{
    struct input *input = arg;
    if (input->at == input->filled && !input_more(input)) {
        return 0;
    }
    size_t left = input->filled - input->at;
    size = size < left ? size : left;
    memcpy(buffer, input->bytes + input->at, size);
    input->at += size;
    return size;
}

json_t *input_json_document(struct input *input, struct err *err)
{
    json_error_t error;
    json_t *document = json_load_callback(read_for_json, input, JSON_FLAGS, &error);
    return document
               ? document
               : refuse_json(input, &error, (uint64_t)error.line, "the input is not JSON", err);
}
