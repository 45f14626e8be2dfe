/* Parses the configuration file, which has one `name = value` per line. `#` starts a comment at the
 * start of a line or after white space. A quoted value is taken literally. Each name may appear
 * once.
 *
 * The parser accepts what common editors write: it skips a byte order mark, and lines may end with
 * LF, CRLF or CR. UTF-16 is reported instead of converted, because the editor would save it that
 * way again. Names are case-insensitive, and a line may also be commented out with `;`.
 *
 * A text value that seems to include another format's syntax, such as a final `;`, gets a warning
 * but is not changed. An existing node may depend on the exact value, for example as the name of
 * its data directory.
 *
 * config_load (config.c) calls config_load_file before it reads any other source. Values are copied
 * into `config`. The first invalid line ends the parsing with an error that names the file and the
 * line; config_load then discards the options read so far. */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/limits.h"
#include "base/mem.h"
#include "daemon/config_private.h"

/* Removes white space from both ends, in place. */
static char *trim(char *text)
{
    char *end = text + strlen(text);

    while (end > text && isspace((unsigned char)end[-1])) {
        *--end = '\0';
    }
    while (isspace((unsigned char)*text)) {
        text++;
    }
    return text;
}

/* Truncates the line at its comment, if it has one. */
static void strip_comment(char *line)
{
    for (char *at = line; *at; at++) {
        if (*at == '#' && (at == line || isspace((unsigned char)at[-1]))) {
            *at = '\0';
            return;
        }
    }
}

/* Returns whether the text holds only white space and perhaps a comment. */
static bool is_rest_empty(const char *text)
{
    text += strspn(text, " \t\r\n\v\f");
    return *text == '\0' || *text == '#';
}

/* Word processors replace straight quotes with typographic ones. */
static const char *const quotes[][2] = {
    { "\"", "\"" },
    { "'", "'" },
    { "\xe2\x80\x9c", "\xe2\x80\x9d" }, /* “” */
    { "\xe2\x80\x9e", "\xe2\x80\x9c" }, /* „“ */
};

bool config_unquote(char **value)
{
    char *text = trim(*value);

    *value = text;
    for (size_t i = 0; i < sizeof quotes / sizeof quotes[0]; i++) {
        size_t open = strlen(quotes[i][0]), close = strlen(quotes[i][1]);
        if (strncmp(text, quotes[i][0], open) != 0) {
            continue;
        }
        for (char *end = text + open; (end = strstr(end, quotes[i][1])); end += close) {
            if (is_rest_empty(end + close)) {
                *end = '\0';
                *value = text + open;
                return true;
            }
        }
        return i != 0; /* a leading apostrophe need not be a quote */
    }
    return true;
}

char *config_quote(const char *value)
{
    /* The last two bytes begin a no-break space and the typographic quotes. */
    bool needs_quotes = strpbrk(value, "# \t\v\f\"'\xc2\xe2") != NULL;

    for (size_t i = 0; needs_quotes && i < sizeof quotes / sizeof quotes[0]; i++) {
        const char *close = quotes[i][1], *end = strstr(value, close);
        while (end && end[strlen(close) + strspn(end + strlen(close), " \t\v\f")] != '#') {
            end = strstr(end + 1, close);
        }
        if (!end) { /* only a quote before a '#' would end the value early */
            return mem_printf("%s%s%s", quotes[i][0], value, close);
        }
    }
    return mem_strdup(value);
}

static const char no_break_space[] = "\xc2\xa0"; /* common in text copied from a web page */

static void replace_no_break_spaces(char *text)
{
    while ((text = strstr(text, no_break_space))) {
        text[0] = text[1] = ' ';
    }
}

/* Describes a part of a text value that is probably unintended. Returns NULL if there is none. */
static const char *find_doubt(const char *value, bool is_quoted)
{
    size_t size = strlen(value);
    for (size_t at = 0, step = 0; at < size; at += step) {
        step = span_utf8_size(span_of(value + at, size - at));
        if (step == 0) {
            return "bytes that are not UTF-8; save the file as UTF-8";
        }
    }
    if (strstr(value, no_break_space)) {
        return "a no-break space (U+00A0); retype the line";
    }
    if (is_quoted || size == 0) {
        return NULL;
    }
    if (value[size - 1] == ';' || value[size - 1] == ',') {
        return "its final ';' or ','; a line needs no terminator";
    }
    if (strstr(value, " ;") || strstr(value, " //")) {
        return "what looks like a comment; comments start with '#'";
    }
    if (value[0] == '\'' || value[0] == '"' || strncmp(value, "\xe2\x80\x98", 3) == 0) {
        return "its opening quote; use \"straight quotes\" on both sides";
    }
    return NULL;
}

static int set_line(struct config *config, char *line, const char *where, struct err *err)
{
    char *equals = strchr(line, '=');

    if (is_rest_empty(line) || line[strspn(line, " \t")] == ';') {
        return 0;
    }
    if (!equals || memchr(line, '#', (size_t)(equals - line))) {
        return err_set(err, ERR_USAGE, "%smust be `name = value`%s", where,
                       line[strspn(line, " \t")] == '[' ? "; the file has no [sections]" : "");
    }
    *equals = '\0';
    replace_no_break_spaces(line);
    for (char *at = line; *at; at++) {
        *at = (char)tolower((unsigned char)*at);
    }
    char *name = trim(line), *plain = trim(equals + 1), *value = plain;
    if (!config_unquote(&value)) {
        return err_set(err, ERR_USAGE, "%s%.60s: the closing quote is missing, or text follows it",
                       where, name);
    }
    bool is_quoted = value != plain;
    if (!is_quoted) { /* only an unquoted value can still hold a comment */
        strip_comment(value);
        value = trim(value);
    }
    int index = config_find_name(name, where, err);
    if (index < 0) {
        return index;
    }
    if (config->sources[index] == CONFIG_FILE) {
        return err_set(err, ERR_USAGE, "%s%s: is set twice in the file", where, name);
    }
    const char *argument = config_rows[index].argument;
    bool is_path = argument && (strcmp(argument, "DIR") == 0 || strcmp(argument, "FILE") == 0);
    if (!is_path && !is_quoted) {
        replace_no_break_spaces(value);
        value = trim(value);
    }
    const char *doubt = config_rows[index].kind == KIND_TEXT ? find_doubt(value, is_quoted) : NULL;
    if (doubt) {
        config_warn(config, "%s%s: the value includes %s", where, name, doubt);
    }
    return config_set(config, index, value, CONFIG_FILE, where, err);
}

static int set_lines(struct config *config, const char *path, char *text, struct err *err)
{
    char where[128];
    unsigned number = 1;
    char *next;

    for (char *line = text; line; line = next, number++) {
        next = line + strcspn(line, "\r\n");
        if (*next == '\0') {
            next = NULL;
        } else {
            size_t size = next[0] == '\r' && next[1] == '\n' ? 2 : 1;
            *next = '\0';
            next += size;
        }
        snprintf(where, sizeof where, "%.100s:%u: ", path, number);
        int status = set_line(config, line, where, err);
        if (status) {
            return status;
        }
    }
    return 0;
}

/* Detects UTF-16 by its byte order mark, or by the zero byte in its first Latin letter. */
static bool is_utf16(const char *text, size_t size)
{
    return size >= 2 && (memcmp(text, "\xff\xfe", 2) == 0 || memcmp(text, "\xfe\xff", 2) == 0 ||
                         (text[0] == '\0') != (text[1] == '\0'));
}

int config_load_file(struct config *config, struct env *env, const char *path, struct err *err)
{
    struct env_file *file;
    size_t size;
    int status = env_file_open(env, path, ENV_FILE_READ, &file, err);

    /* No installation creates this file, and the service's log is where its user will look. */
    if (status == ERR_NOT_FOUND && strcmp(path, "/etc/cairn/cairnd.conf") == 0) {
        return err_set(err, status,
                       "this machine is not set up as a node, because %s does not exist; run "
                       "`sudo cairn init` to create a cluster, or `sudo cairn join` to enter one",
                       path);
    }
    if (status) {
        return err_prefix(err, "--config");
    }
    char *text = mem_alloc(LIMIT_CONFIG_BYTES + 1);
    status = env_file_read(env, file, 0, text, LIMIT_CONFIG_BYTES + 1, &size, err);
    if (status) {
        goto out;
    }
    if (is_utf16(text, size)) {
        status = err_set(err, ERR_USAGE, "--config %s: is UTF-16; save it as UTF-8", path);
    } else if (size > LIMIT_CONFIG_BYTES) {
        status =
            err_set(err, ERR_USAGE, "--config %s: larger than %u bytes", path, LIMIT_CONFIG_BYTES);
    } else if (memchr(text, '\0', size)) {
        status = err_set(err, ERR_USAGE, "--config %s: is not text (it contains a NUL byte)", path);
    } else {
        text[size] = '\0';
        bool has_mark = strncmp(text, "\xef\xbb\xbf", 3) == 0;
        status = set_lines(config, path, text + (has_mark ? 3 : 0), err);
    }
out:
    mem_free(text);
    env_file_close(env, file);
    return status;
}
