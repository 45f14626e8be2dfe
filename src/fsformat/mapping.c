/* Keys as paths and back.
 *
 * 1. A key is split at '/'; n slashes make n + 1 components. Nothing is normalised.
 * 2. A component is shown as it is, except: NUL is "%00"; a whole component "." is "%2E", ".." is
 * "%2E%2E", an empty one "%E", and the dot of ".cairn-snap" and ".cairn-history" is "%2E".
 * Text that reads like one of these, or like "%V" as a whole, or like
 * "%+" at the end, with any number of "25" behind its '%', gets one more "25" there. Every other '%'
 * stands for itself: "100%25.html" is a name like others.
 * 3. A component of more than 255 shown bytes is cut into pieces: each is the longest beginning of
 * what is left whose shown form has at most 253 bytes. Rule 2 holds for each piece by itself; every
 * piece but the last gets "%+" appended and is a directory.
 * 4. A key with keys below it is a directory, and its value the file "%V" in there.
 *
 * Invariants:
 *   I1  decoding is a left inverse of encoding: one "25" is taken away where encoding put one.
 *   I2  a path is accepted only if encoding what it decodes to gives that very path; so the mapping
 *       is one to one.
 *
 * A path that ends in a piece has no key yet, so I2 can't be asked directly. It is asked whether
 * some continuation gives these very pieces. NULs do if anything does: no other byte makes a shown
 * form longer.
 */
#include "mapping.h"

#include <errno.h>
#include <string.h>

enum {
    PIECE_MAX = 253,
    FILL = 4, /* NULs that make any piece overflow, and its component need more than one */
    KEY_MAX = CAIRN_KEY_BYTES_MAX,
    /* A component with a continuation of piece_may_go_on behind it. */
    RAW_MAX = KEY_MAX + FILL,
    SHOWN_MAX = 3 * RAW_MAX + 3 * (RAW_MAX / 80),
};

/* A growing text in fixed memory; what doesn't fit is cut and remembered. */
struct writer {
    char *text;
    size_t size, capacity;
    bool is_full;
};

static void writer_put(struct writer *writer, const void *data, size_t size)
{
    if (writer->capacity - writer->size < size) {
        writer->is_full = true;
        return;
    }
    memcpy(writer->text + writer->size, data, size);
    writer->size += size;
}

static bool is_dots(const char *text, size_t size)
{
    return (size == 1 && text[0] == '.') || (size == 2 && text[0] == '.' && text[1] == '.');
}

/* Whether the text is a reserved name without its dot. */
static bool is_reserved_stem(const char *text, size_t size)
{
    static const char snapshots[] = MAPPING_SNAPSHOTS, history[] = MAPPING_HISTORY;
    return (size == sizeof snapshots - 2 && memcmp(text, snapshots + 1, size) == 0) ||
           (size == sizeof history - 2 && memcmp(text, history + 1, size) == 0);
}

bool mapping_is_reserved(const char *name, size_t size)
{
    return size > 0 && name[0] == '.' && is_reserved_stem(name + 1, size - 1);
}

/* The size of "%" and any number of "25" at the beginning; 0 without '%'. */
static size_t escape_size(const char *text, size_t size)
{
    size_t at = size > 0 && text[0] == '%' ? 1 : 0;
    while (at > 0 && size - at >= 2 && text[at] == '2' && text[at + 1] == '5') {
        at += 2;
    }
    return at;
}

/* Does the text behind such a beginning, the component's end, make it read as one of the names that
 * stand for something else as a whole? */
static bool is_special_end(const char *text, size_t size)
{
    return (size == 1 && (text[0] == 'E' || text[0] == 'V')) ||
           (size >= 2 && memcmp(text, "2E", 2) == 0 &&
            (size == 2 || is_reserved_stem(text + 2, size - 2))) ||
           (size == 5 && memcmp(text, "2E%2E", 5) == 0);
}

/* True when the '%' at `at` begins something that reads as an escape, in shown text as in a key's
 * own. *escape is the size of "%2525…" there. */
static bool reads_as_escape(const char *text, size_t size, size_t at, size_t *escape)
{
    const char *begin = text + at;
    *escape = escape_size(begin, size - at);
    if (*escape == 0) {
        return false;
    }
    const char *rest = begin + *escape;
    size_t rest_size = size - at - *escape;
    return (rest_size >= 2 && memcmp(rest, "00", 2) == 0) || (rest_size == 1 && rest[0] == '+') ||
           (at == 0 && is_special_end(rest, rest_size));
}

/* Writes what rule 2 makes of a component or piece; returns the size, also when it doesn't fit. */
static size_t put_text(struct writer *writer, const uint8_t *raw, size_t size)
{
    static const char dots[] = "%2E%2E";
    const char *text = (const char *)raw;
    size_t shown = 0, escape;
    if (size == 0 || is_dots(text, size)) {
        writer_put(writer, size == 0 ? "%E" : dots, size == 0 ? 2 : 3 * size);
        return size == 0 ? 2 : 3 * size;
    }
    if (mapping_is_reserved(text, size)) {
        writer_put(writer, dots, 3);
        writer_put(writer, text + 1, size - 1);
        return size + 2;
    }
    for (size_t i = 0; i < size; i++) {
        const char *token = text[i] == 0 ? "%00" : "%25";
        bool is_token = text[i] == 0 || reads_as_escape(text, size, i, &escape);
        writer_put(writer, is_token ? token : text + i, is_token ? 3 : 1);
        shown += is_token ? 3 : 1;
    }
    return shown;
}

static size_t shown_size(const uint8_t *raw, size_t size)
{
    struct writer nowhere = { .capacity = 0 };
    return put_text(&nowhere, raw, size);
}

/* The longest beginning that fits into a piece. A shorter one may be shown longer (it may end in
 * what reads as an escape), so the longest is tried first. */
static size_t piece_size(const uint8_t *raw, size_t size)
{
    size_t piece = size < PIECE_MAX ? size : PIECE_MAX;
    while (shown_size(raw, piece) > PIECE_MAX) {
        piece--;
    }
    return piece;
}

/* Writes a component's shown form, with its pieces joined by '/'. */
static void put_component(struct writer *writer, const uint8_t *raw, size_t size)
{
    if (shown_size(raw, size) <= MAPPING_NAME_MAX) {
        put_text(writer, raw, size);
        return;
    }
    while (size > 0) {
        size_t piece = piece_size(raw, size);
        put_text(writer, raw, piece);
        raw += piece;
        size -= piece;
        if (size > 0) {
            writer_put(writer, "%+/", 3);
        }
    }
}

bool mapping_key_to_path(const struct mapping *mapping, const void *key, size_t key_size,
                         bool has_below, struct mapping_path *out)
{
    if (key_size == 0 || key_size > KEY_MAX || key_size < mapping->prefix_size ||
        memcmp(key, mapping->prefix, mapping->prefix_size) != 0) {
        return false;
    }
    struct writer writer = { .text = out->text, .capacity = sizeof out->text };
    const uint8_t *at = (const uint8_t *)key + mapping->prefix_size;
    const uint8_t *end = (const uint8_t *)key + key_size;
    for (;;) {
        const uint8_t *slash = memchr(at, '/', (size_t)(end - at));
        put_component(&writer, at, (size_t)((slash != NULL ? slash : end) - at));
        if (slash == NULL) {
            break;
        }
        writer_put(&writer, "/", 1);
        at = slash + 1;
    }
    if (has_below) {
        writer_put(&writer, "/%V", 3);
    }
    out->size = writer.size;
    return !writer.is_full;
}

/* Decodes shown text (a name, without the "%+" of a piece) behind raw; returns the new size, capped
 * at RAW_MAX. */
static size_t decode(const char *text, size_t size, uint8_t *raw, size_t raw_size)
{
    size_t escape;
    if (size == 2 && memcmp(text, "%E", 2) == 0) {
        return raw_size;
    }
    if (size == 3 && memcmp(text, "%2E", 3) == 0) {
        size = 1, text = ".";
    } else if (size == 6 && memcmp(text, "%2E%2E", 6) == 0) {
        size = 2, text = "..";
    } else if (size > 3 && memcmp(text, "%2E", 3) == 0 && is_reserved_stem(text + 3, size - 3)) {
        size -= 2;
        text = size == strlen(MAPPING_SNAPSHOTS) ? MAPPING_SNAPSHOTS : MAPPING_HISTORY;
    }
    for (size_t i = 0; i < size && raw_size < RAW_MAX; i++) {
        uint8_t byte = (uint8_t)text[i];
        if (reads_as_escape(text, size, i, &escape)) {
            byte = escape > 1 ? '%' : 0;
            i += 2;
        }
        raw[raw_size++] = byte;
    }
    return raw_size;
}

/* I2 for one component: shown is its text in the path, pieces included. may_go_on: shown is only
 * the first pieces. */
static bool is_canonical(const uint8_t *raw, size_t raw_size, const char *shown, size_t size,
                         bool may_go_on)
{
    char text[SHOWN_MAX];
    struct writer writer = { .text = text, .capacity = sizeof text };
    put_component(&writer, raw, raw_size);
    if (writer.is_full || writer.size < size || memcmp(text, shown, size) != 0) {
        return false;
    }
    return may_go_on ? writer.size > size && text[size] == '/' : writer.size == size;
}

/* True when some component begins with these pieces; shown ends in "%+/" or "%+". */
static bool piece_may_go_on(const uint8_t *raw, size_t raw_size, const char *shown, size_t size)
{
    uint8_t longer[RAW_MAX + FILL];
    memcpy(longer, raw, raw_size);
    memset(longer + raw_size, 0, FILL);
    return is_canonical(longer, raw_size + FILL, shown, size, true);
}

static bool ends_in_piece(const char *name, size_t size)
{
    return size > 2 && memcmp(name + size - 2, "%+", 2) == 0;
}

bool mapping_is_piece(const char *name)
{
    return ends_in_piece(name, strlen(name));
}

static int name_check(const char *name, size_t size)
{
    if (size > MAPPING_NAME_MAX) {
        return -ENAMETOOLONG;
    }
    return size == 0 || is_dots(name, size) || memchr(name, 0, size) != NULL ? -ENOENT : 0;
}

/* The state of reading a path: out->key holds what is complete, raw the component that is being
 * read. */
struct path_reader {
    struct mapping_target *out;
    const char *component; /* where it began in the path */
    uint8_t raw[RAW_MAX];
    size_t raw_size;
};

static int read_piece(struct path_reader *reader, const char *name, size_t size)
{
    reader->raw_size = decode(name, size - 2, reader->raw, reader->raw_size);
    /* A last piece has one byte at least. */
    return reader->out->key_size + reader->raw_size + 1 > KEY_MAX ? -ENAMETOOLONG : 0;
}

static int read_component_end(struct path_reader *reader, const char *name, size_t size)
{
    struct mapping_target *out = reader->out;
    reader->raw_size = decode(name, size, reader->raw, reader->raw_size);
    if (!is_canonical(reader->raw, reader->raw_size, reader->component,
                      (size_t)(name + size - reader->component), false)) {
        return -ENOENT;
    }
    if (out->key_size + reader->raw_size > KEY_MAX) {
        return -ENAMETOOLONG;
    }
    memcpy(out->key + out->key_size, reader->raw, reader->raw_size);
    out->key_size += reader->raw_size;
    reader->raw_size = 0;
    return 0;
}

static int read_name(struct path_reader *reader, const char *name, size_t size, bool is_last)
{
    struct mapping_target *out = reader->out;
    bool is_inside = out->kind == MAPPING_PIECE;
    int status = name_check(name, size);
    if (status != 0) {
        return status;
    }
    if (is_last && out->kind == MAPPING_PLAIN && size == 2 && memcmp(name, "%V", 2) == 0) {
        out->kind = MAPPING_VALUE;
        return 0;
    }
    if (!is_inside) {
        reader->component = name;
        if (out->kind == MAPPING_PLAIN) {
            if (out->key_size == KEY_MAX) {
                return -ENAMETOOLONG;
            }
            out->key[out->key_size++] = '/';
        }
    }
    if (ends_in_piece(name, size)) {
        out->kind = MAPPING_PIECE;
        return read_piece(reader, name, size);
    }
    out->kind = MAPPING_PLAIN;
    return read_component_end(reader, name, size);
}

/* The path of a file with several names: "//" and 16 digits. No name leads there (fuse/ops/hard_link.c). */
static bool is_content_path(const char *path, size_t path_size)
{
    static const char digits[] = "0123456789abcdef";
    bool is_one = path_size == 2 + strlen(digits) && path[0] == '/' && path[1] == '/';
    for (size_t i = 2; is_one && i < path_size; i++) {
        is_one = memchr(digits, path[i], strlen(digits)) != NULL;
    }
    return is_one;
}

static void read_content_path(const char *path, size_t path_size, struct mapping_target *out)
{
    size_t folder_size = strlen(CAIRN_NAMES_FOLDER);
    out->kind = MAPPING_PLAIN;
    out->key_size = folder_size + path_size - 2;
    memcpy(out->key, CAIRN_NAMES_FOLDER, folder_size);
    memcpy(out->key + folder_size, path + 2, path_size - 2);
}

int mapping_path_to_key(const struct mapping *mapping, const char *path, size_t path_size,
                        struct mapping_target *out)
{
    struct path_reader reader = { .out = out };
    const char *at = path, *end = path + path_size;
    if (is_content_path(path, path_size)) {
        read_content_path(path, path_size, out);
        return 0;
    }
    out->kind = MAPPING_ROOT;
    out->key_size = mapping->prefix_size;
    memcpy(out->key, mapping->prefix, mapping->prefix_size);
    if (path_size >= MAPPING_PATH_MAX) {
        return -ENAMETOOLONG;
    }
    while (at <= end && path_size > 0) {
        const char *slash = memchr(at, '/', (size_t)(end - at));
        const char *name_end = slash != NULL ? slash : end;
        int status = read_name(&reader, at, (size_t)(name_end - at), slash == NULL);
        if (status != 0) {
            return status;
        }
        at = name_end + 1;
    }
    if (out->kind == MAPPING_PIECE) {
        if (!piece_may_go_on(reader.raw, reader.raw_size, reader.component,
                             (size_t)(end - reader.component))) {
            return -ENOENT;
        }
        memcpy(out->key + out->key_size, reader.raw, reader.raw_size);
        out->key_size += reader.raw_size;
    }
    return out->kind == MAPPING_VALUE && out->key_size == 0 ? -ENOENT : 0;
}

int mapping_join(const char *directory, size_t directory_size, const char *name,
                 struct mapping_path *out)
{
    size_t name_size = strlen(name);
    int status = name_check(name, name_size);
    if (status != 0) {
        return status;
    }
    struct writer writer = { .text = out->text, .capacity = sizeof out->text - 1 };
    writer_put(&writer, directory, directory_size);
    if (directory_size > 0) {
        writer_put(&writer, "/", 1);
    }
    writer_put(&writer, name, name_size);
    out->size = writer.size;
    return writer.is_full ? -ENAMETOOLONG : 0;
}

size_t mapping_parent_size(const char *path, size_t path_size)
{
    const char *slash = memrchr(path, '/', path_size);
    return slash != NULL ? (size_t)(slash - path) : 0;
}

size_t mapping_directory_prefix(struct mapping_target *target)
{
    if (target->kind == MAPPING_PLAIN) {
        target->key[target->key_size] = '/';
        return target->key_size + 1;
    }
    return target->key_size;
}

bool mapping_entry_of(const struct mapping *mapping, const char *directory, size_t directory_size,
                      const void *key, size_t key_size, struct mapping_entry *out)
{
    struct mapping_path path;
    struct mapping_target target;
    if (!mapping_key_to_path(mapping, key, key_size, false, &path)) {
        return false;
    }
    size_t start = directory_size;
    if (directory_size > 0) {
        if (path.size <= directory_size || memcmp(path.text, directory, directory_size) != 0 ||
            path.text[directory_size] != '/') {
            return false;
        }
        start++;
    }
    const char *name = path.text + start;
    const char *slash = memchr(name, '/', path.size - start);
    out->name_size = slash != NULL ? (size_t)(slash - name) : path.size - start;
    out->is_directory = slash != NULL;
    out->is_piece = slash != NULL && ends_in_piece(name, out->name_size);
    memcpy(out->name, name, out->name_size);
    out->name[out->name_size] = 0;
    out->covered = key_size;
    if (slash != NULL) {
        if (mapping_path_to_key(mapping, path.text, start + out->name_size, &target) != 0) {
            return false;
        }
        out->covered = target.key_size;
    }
    return true;
}
