/* Streams values of any size for put, get and append: from a file or standard input, and to
 * standard output. Only a few MiB are in memory at a time.
 *
 * ctl_kv.c calls ctl_put_file and ctl_write_content, and main calls ctl_append through the command
 * table. Each prints its own errors and returns the exit code. A put or append replaces the value
 * in one step at the end, so an interrupted upload leaves the old value. A get that fails may
 * already have printed a part of the value. The caller closes a file from ctl_open_input with
 * ctl_close_input. */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/files/record_stamp.h"
#include "client/large/content_expect.h"
#include "tools/cli/ctl.h"
#include "tools/cli/ctl_warnings.h"

enum { PIECE_BYTES = 256 << 10, APPEND_TRIES = 1000 };

/* --- Input */

FILE *ctl_open_input(const struct ctl *ctl, int *exit_code)
{
    const char *path = ctl_option(ctl, "file");
    FILE *file = !path || strcmp(path, "-") == 0 ? stdin : fopen(path, "rb");
    *exit_code = file ? 0 : ctl_fail(-4, "cannot open %s: %s", path, strerror(errno));
    return file;
}

void ctl_close_input(FILE *file)
{
    if (file && file != stdin) {
        fclose(file);
    }
}

/* Returns `file` if it is seekable, or else a temporary copy of it. Prints an error and returns
 * NULL on failure. */
static FILE *make_seekable(FILE *file)
{
    char piece[1 << 16];
    size_t got;
    if (fseek(file, 0, SEEK_CUR) == 0) {
        return file;
    }
    FILE *copy = tmpfile();
    while (copy && (got = fread(piece, 1, sizeof piece, file)) > 0) {
        if (fwrite(piece, 1, got, copy) != got) {
            break;
        }
    }
    if (!copy || ferror(copy) || ferror(file) || fflush(copy) || fseek(copy, 0, SEEK_SET)) {
        ctl_fail(-4, "cannot copy the input to a temporary file: %s", strerror(errno));
        ctl_close_input(copy);
        return NULL;
    }
    return copy;
}

/* Writes the rest of the file into the value at *offset, and advances *offset. Returns 0, or prints
 * an error and returns an exit code. */
static int write_file(struct ctl *ctl, struct cairn_content *content, uint64_t *offset, FILE *file)
{
    const char *key = ctl->argv[0];
    char *piece = malloc(PIECE_BYTES);
    size_t got;
    int status = piece ? 0 : CAIRN_NO_MEMORY;
    while (status == 0 && (got = fread(piece, 1, PIECE_BYTES, file)) > 0) {
        status = cairn_content_write(content, *offset, piece, got);
        *offset += got;
    }
    free(piece);
    if (status) {
        return ctl_fail_key(ctl, status, key, strlen(key));
    }
    return ferror(file) ? ctl_fail(-4, "cannot read the value: %s", strerror(errno)) : 0;
}

static void close_content(struct ctl *ctl, struct cairn_content *content)
{
    cairn_content_close(content);
    cairn_step(ctl_open(ctl)); /* lets the library release an unfinished upload */
}

/* --- put */

/* Sets the value's size in advance if the input is a regular file, so that a file that is too large
 * is refused before it is read. */
static int announce_size(struct cairn_content *content, FILE *file)
{
    struct stat found;
    long at = ftell(file);
    bool is_known =
        at >= 0 && fstat(fileno(file), &found) == 0 && S_ISREG(found.st_mode) && found.st_size > at;
    return is_known ? cairn_content_resize(content, (uint64_t)(found.st_size - at)) : 0;
}

int ctl_put_file(struct ctl *ctl, struct cairn_request *request, FILE *file,
                 struct cairn_result *result)
{
    struct cairn_content *content;
    int status = cairn_content_open(ctl_open(ctl), request->key, request->key_size, NULL, &content);
    if (status) {
        return ctl_fail_key(ctl, status, request->key, request->key_size);
    }
    status = announce_size(content, file);
    uint64_t size = 0;
    int exit_code = status ? ctl_fail_key(ctl, status, request->key, request->key_size)
                           : write_file(ctl, content, &size, file);
    if (exit_code == 0) {
        /* the file may have shrunk while it was read */
        status = cairn_content_resize(content, size);
        status = status ? status : cairn_content_store(content, request, result);
        exit_code = status ? ctl_fail_key(ctl, status, request->key, request->key_size) : 0;
    }
    close_content(ctl, content);
    return exit_code;
}

/* --- append */

static int read_present(struct ctl *ctl, struct cairn_request *put, struct cairn_result *present)
{
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = put->key,
                                 .key_size = put->key_size,
                                 .attributes = { .form = CAIRN_LARGE } };
    int status = cairn_call(ctl_open(ctl), &get, present);
    put->condition = status == 0 ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT;
    put->version = status == 0 ? present->meta.version : 0;
    put->attributes = ctl_end_of(status == 0 ? &present->meta : NULL);
    if (status == 0) {
        record_stamp_append(put, put->key, put->key_size, &present->meta);
    }
    return status == CAIRN_NOT_FOUND ? 0 : status;
}

/* Checks that a key of this type may grow to `size` bytes. Only files and symlinks can be appended
 * to, and a mount cannot show a symlink whose target exceeds PATH_MAX. Returns 0, or prints an
 * error and returns an exit code. */
static int check_type(const struct cairn_request *put, const char *type, uint64_t size)
{
    char key[100];
    bool is_link = strcmp(type, "symlink") == 0;
    if (strcmp(type, "file") == 0 || (is_link && size < PATH_MAX)) {
        return 0;
    }
    ctl_escape(put->key, put->key_size, key, sizeof key);
    return is_link ? ctl_fail(CAIRN_FAILED,
                              "cannot append to %s: it is a symlink, and its "
                              "target may have at most %d bytes",
                              key, PATH_MAX - 1)
                   : ctl_fail(CAIRN_FAILED, "%s is a %s: nothing can be appended to it", key, type);
}

/* Makes one attempt to append. If another client changed the key first, sets *has_conflict and
 * returns 0, and the caller retries. On any other failure, prints an error and returns an exit
 * code. */
static int append_once(struct ctl *ctl, struct cairn_request *put, FILE *file, bool *has_conflict,
                       struct cairn_result *result)
{
    struct cairn_result present = { 0 };
    struct cairn_content *content = NULL;
    int status = read_present(ctl, put, &present);
    const char *type = cairn_type(&present.meta);
    status =
        status ? status
               : cairn_content_open(ctl_open(ctl), put->key, put->key_size,
                                    put->condition == CAIRN_IF_VERSION ? &present : NULL, &content);
    cairn_result_free(&present);
    if (status) {
        return ctl_fail_key(ctl, status, put->key, put->key_size);
    }
    uint64_t end = cairn_content_size(content);
    int exit_code = check_type(put, type, end);
    exit_code = exit_code ? exit_code : write_file(ctl, content, &end, file);
    exit_code = exit_code ? exit_code : check_type(put, type, end);
    if (exit_code == 0) {
        status = cairn_content_store(content, put, result);
        *has_conflict =
            status == CAIRN_CONDITION_FAILED || status == CAIRN_EXISTS || status == CAIRN_ABORTED;
        exit_code =
            status && !*has_conflict ? ctl_fail_key(ctl, status, put->key, put->key_size) : 0;
    }
    close_content(ctl, content);
    return exit_code;
}

int ctl_append(struct ctl *ctl)
{
    int exit_code;
    bool has_value = ctl->argc == 2 && (ctl->literal_from == 1 || strcmp(ctl->argv[1], "-") != 0);
    if (has_value && ctl_option(ctl, "file")) {
        return ctl_usage("pass the value as an argument or with --file, not both");
    }
    FILE *given = has_value ? tmpfile() : ctl_open_input(ctl, &exit_code);
    if (!given) {
        return has_value
                   ? ctl_fail(-4, "cannot write the value to a temporary file: %s", strerror(errno))
                   : exit_code;
    }
    if (has_value && (fputs(ctl->argv[1], given) < 0 || fseek(given, 0, SEEK_SET) != 0)) {
        return ctl_fail(-4, "cannot write the value to a temporary file: %s", strerror(errno));
    }
    FILE *file = make_seekable(given);
    if (!file) {
        return 1;
    }
    long begin = ftell(file);
    struct cairn_request put = { .verb = CAIRN_PUT,
                                 .key = ctl->argv[0],
                                 .key_size = strlen(ctl->argv[0]) };
    struct cairn_result result = { 0 };
    bool has_conflict = true;
    exit_code = 0;
    ctl_apply_consistency(ctl, &put);
    for (int i = 0; i < APPEND_TRIES && has_conflict && exit_code == 0; i++) {
        has_conflict = false;
        if (fseek(file, begin, SEEK_SET) != 0) {
            exit_code = ctl_fail(-4, "cannot read the value again: %s", strerror(errno));
            break;
        }
        exit_code = append_once(ctl, &put, file, &has_conflict, &result);
    }
    if (has_conflict) {
        exit_code = ctl_fail_key(ctl, CAIRN_ABORTED, put.key, put.key_size);
    } else if (exit_code == 0) {
        ctl_print_version(ctl, &put, result.meta.version);
    }
    cairn_result_free(&result);
    if (file != given) {
        ctl_close_input(file);
    }
    ctl_close_input(given);
    return exit_code;
}

/* --- get */

/* Parses a byte range as in HTTP: "A-B" (inclusive), "A-", or "-N" for the last N bytes. The result
 * is [*from, *to), limited to `size`. Returns 0 or an exit code. */
static int parse_range(const char *text, uint64_t size, uint64_t *from, uint64_t *to)
{
    const char *dash = strchr(text, '-');
    char first[32] = "";
    uint64_t number = 0;
    if (!dash || (size_t)(dash - text) >= sizeof first || (dash == text && !dash[1])) {
        return ctl_usage("--range: '%.40s' is not A-B, A- or -N", text);
    }
    if (strchr(text, ',')) {
        return ctl_usage("--range: '%.40s' has several ranges; only one is supported", text);
    }
    memcpy(first, text, (size_t)(dash - text));
    if ((first[0] && !ctl_parse_u64("--range", first, from)) ||
        (dash[1] && !ctl_parse_u64("--range", dash + 1, &number))) {
        return CTL_USAGE_EXIT;
    }
    if (!first[0]) {
        *from = number < size ? size - number : 0;
        *to = size;
        return 0;
    }
    *to = dash[1] && number < size ? number + 1 : size;
    *from = *from < size ? *from : size;
    return dash[1] && number + 1 < *from ? ctl_usage("--range: '%.40s' ends before it begins", text)
                                         : 0;
}

int ctl_write_content(struct ctl *ctl, struct cairn_request *request, char *last)
{
    struct cairn_content *content;
    struct cairn_result result;
    request->attributes.form = CAIRN_LARGE;
    int status = cairn_call(ctl_open(ctl), request, &result);
    warnings_check_staleness(result.staleness_ms);
    status = status ? status : cairn_content_open(ctl_open(ctl), NULL, 0, &result, &content);
    if (status) {
        return ctl_fail_key(ctl, status, request->key, request->key_size);
    }
    cairn_result_free(&result);
    uint64_t from = 0, to = cairn_content_size(content);
    const char *range = ctl_option(ctl, "range");
    int exit_code = range ? parse_range(range, to, &from, &to) : 0;
    char *piece = malloc(PIECE_BYTES);
    int64_t got = piece ? 1 : CAIRN_NO_MEMORY;
    content_expect(content, from, to);
    while (exit_code == 0 && from < to && got > 0) {
        size_t most = to - from < PIECE_BYTES ? (size_t)(to - from) : PIECE_BYTES;
        got = cairn_content_read(content, from, piece, most);
        if (got > 0) {
            ctl_write(piece, (size_t)got);
            *last = piece[got - 1];
            from += (uint64_t)got;
            got = ferror(stdout) ? 0 : got; /* ctl_finish_output reports the error */
        }
    }
    free(piece);
    cairn_content_close(content);
    return exit_code || got >= 0 ? exit_code
                                 : ctl_fail_key(ctl, (int)got, request->key, request->key_size);
}
