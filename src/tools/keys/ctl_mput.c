/* `cairn mput`: stores many keys from standard input, given as lines of KEY<TAB>VALUE or as JSON.
 *
 * Blank lines are skipped. A blank line in the middle of a table causes a warning, because it may
 * be the end of a value whose newline was not escaped.
 *
 * main calls ctl_mput through the command table and exits with its result. The records are copied
 * into a batch (ctl_batch.h), which is sent whenever it is full. The first invalid record or failed
 * write ends the command, and earlier batches stay stored. With --atomic, all records are held in
 * memory and sent as one transaction. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/cli/ctl_batch.h"
#include "tools/cli/ctl_input.h"
#include "tools/transfer/table.h"
#include "tools/transfer/xattrs.h"

/* --- Records */

struct mput {
    struct ctl *ctl;
    struct batch batch;
    uint64_t stored;
    json_t *unknown_fields; /* unknown fields that have already caused a warning */
    bool has_warned;        /* see table_find_foreign */
};

/* Adds a JSON object to the batch, parsing its attributes as `cairn import` does. `what` and
 * `number` give its position for errors, such as "line 3". Returns 0 or an exit code. */
static int add_object(struct mput *mput, const json_t *object, const char *what, uint64_t number)
{
    const char *foreign = table_find_foreign(object, &mput->has_warned);
    if (foreign) {
        return ctl_usage("%s %llu: %s", what, (unsigned long long)number, foreign);
    }
    size_t key_size = 0, value_size = 0;
    char *key = json_is_object(object) ? ctl_json_take(object, "key", &key_size) : NULL;
    char *value = key ? ctl_json_take(object, "value", &value_size) : NULL;
    int exit_code = 0;
    if (value) {
        json_t *xattrs;
        batch_add(&mput->batch, CAIRN_PUT, key, key_size, value, value_size);
        struct cairn_request *put = &mput->batch.requests[mput->batch.count - 1];
        struct err wrong;
        int code = table_take_attributes(object, &put->attributes, &xattrs, &wrong);
        table_warn_unknown(object, number, &mput->unknown_fields);
        exit_code = code ? ctl_usage("%s %llu: %s", what, (unsigned long long)number, wrong.text)
                    : xattrs ? xattrs_store(mput->ctl, xattrs, put, false)
                             : 0;
    } else {
        exit_code = ctl_usage("%s %llu is not an object with key and value", what,
                              (unsigned long long)number);
    }
    free(key);
    free(value);
    return exit_code;
}

static int add_json_line(struct mput *mput, struct input *input, struct span line)
{
    struct err err;
    json_t *object = input_json_line(input, line, &err);
    int exit_code =
        object ? add_object(mput, object, "line", input->line) : ctl_usage("%s", err.text);
    json_decref(object);
    return exit_code;
}

static bool add_tsv_line(struct batch *batch, char *line, size_t size)
{
    char *tab = memchr(line, '\t', size);
    if (!tab) {
        return false;
    }
    long key_size = ctl_unescape(line, (size_t)(tab - line));
    long value_size = ctl_unescape(tab + 1, size - (size_t)(tab + 1 - line));
    if (key_size < 0 || value_size < 0) {
        return false;
    }
    batch_add(batch, CAIRN_PUT, line, (size_t)key_size, tab + 1, (size_t)value_size);
    return true;
}

/* --- Storing */

/* Checks the request that was added last, and sends the batch if it is full. `what` and `number`
 * are as for add_object. Returns 0 or an exit code. */
static int mput_added(struct mput *mput, const char *what, uint64_t number)
{
    const struct cairn_request *request = &mput->batch.requests[mput->batch.count - 1];
    bool is_too_large = request->value_size > CAIRN_VALUE_BYTES_MAX && !mput->batch.is_whole;
    int code = request->key_size == 0                    ? CAIRN_KEY_EMPTY
               : request->key_size > CAIRN_KEY_BYTES_MAX ? CAIRN_KEY_TOO_LONG
               : is_too_large                            ? CAIRN_VALUE_TOO_LARGE
                                                         : 0;
    if (code) {
        return ctl_fail(
            code, "%s %llu: %s%s", what, (unsigned long long)number, cairn_error(code)->text,
            code == CAIRN_VALUE_TOO_LARGE ? ": 8 MiB in mput; use put or import for larger values"
                                          : "");
    }
    int exit_code = 0;
    if (batch_is_full(&mput->batch)) {
        exit_code = batch_send_puts(mput->ctl, &mput->batch, &mput->stored);
        batch_clear(&mput->batch);
    }
    return exit_code;
}

static int refuse_line(const struct input *input, const char *line, size_t size)
{
    const char *hint = "";
    if (memchr(line, '\t', size)) {
        return ctl_refuse_escape(input->line);
    }
    if (*line == '{' || *line == '[') {
        hint = "; JSON needs --format jsonl";
    } else if (memchr(line, ',', size) || memchr(line, ';', size)) {
        hint = "; `cairn import` reads CSV";
    }
    return ctl_usage("line %llu has no tab, so it is not KEY<TAB>VALUE%s",
                     (unsigned long long)input->line, hint);
}

static bool is_quoted(const char *text, size_t size)
{
    return size >= 2 && text[0] == '"' && text[size - 1] == '"';
}

/* Returns a warning if a spreadsheet or an editor seems to have altered this line, or else NULL.
 * The line is stored unchanged either way, because keys and values may be arbitrary bytes. */
static const char *find_warning(struct span line, bool is_first, bool follows_blank)
{
    static const char head[] = "key\tvalue";
    const char *text = (const char *)line.data, *tab = memchr(text, '\t', line.size);
    if (!tab) {
        return NULL;
    }
    size_t key_size = (size_t)(tab - text), value_size = line.size - key_size - 1;
    if (is_first && line.size == strlen(head) && strncasecmp(text, head, line.size) == 0) {
        return "looks like a header, but is stored as a key; `cairn import` reads headers";
    }
    if (is_quoted(text, key_size) ||
        (is_quoted(tab + 1, value_size) && memmem(tab + 2, value_size - 2, "\"\"", 2))) {
        return "is quoted like CSV, but the quotes are stored too; `cairn import` removes them";
    }
    if (memchr(tab + 1, '\t', value_size)) {
        return "has more than two columns; everything after the first tab is stored as the value";
    }
    if (key_size > 0 && (text[0] == ' ' || text[key_size - 1] == ' ')) {
        return "has a space at the start or end of its key, which is stored as part of the key";
    }
    if (follows_blank && !is_first) {
        return "follows a blank line, which was skipped; write a line feed in a value as \\n";
    }
    return NULL;
}

static int mput_lines(struct mput *mput, struct input *input, bool is_json)
{
    struct err err;
    char *line;
    size_t size;
    uint64_t previous = 0; /* the number of the last line that was not blank */
    bool has_warned = is_json;
    int exit_code = 0, got = 0;
    while (exit_code == 0 && (got = input_line(input, &line, &size, &err)) == 1) {
        struct span text = span_of(line, size);
        const char *warning =
            has_warned ? NULL : find_warning(text, previous == 0, input->line > previous + 1);
        if (warning) {
            fprintf(stderr, "cairn: warning: line %llu %s\n", (unsigned long long)input->line,
                    warning);
            has_warned = true;
        }
        previous = input->line;
        if (is_json) {
            exit_code = add_json_line(mput, input, text);
        } else if (input_check_text(input, text, input->line, &err) != 0) {
            exit_code = ctl_usage("%s", err.text);
        } else if (!add_tsv_line(&mput->batch, line, size)) {
            exit_code = refuse_line(input, line, size);
        }
        exit_code = exit_code ? exit_code : mput_added(mput, "line", input->line);
    }
    return got < 0 ? ctl_usage("%s", err.text) : exit_code;
}

/* Reads one JSON document: an array of objects, as `scan -o json` prints it, or a single object. */
static int mput_document(struct mput *mput, struct input *input)
{
    struct err err;
    json_t *document = input_json_document(input, &err);
    if (!document) {
        return ctl_usage("%s", err.text);
    }
    size_t count = json_is_array(document) ? json_array_size(document) : 1;
    int exit_code = 0;
    for (size_t i = 0; i < count && exit_code == 0; i++) {
        const json_t *object = json_is_array(document) ? json_array_get(document, i) : document;
        exit_code = add_object(mput, object, "element", i + 1);
        exit_code = exit_code ? exit_code : mput_added(mput, "element", i + 1);
    }
    json_decref(document);
    return exit_code;
}

int ctl_mput(struct ctl *ctl)
{
    const char *format = ctl_option(ctl, "format");
    bool is_lines = format && strcmp(format, "jsonl") == 0;
    bool is_json = is_lines || (format && strcmp(format, "json") == 0);
    if (format && !is_json && strcmp(format, "tsv") != 0) {
        return ctl_usage("--format: \"%s\" is not valid; use tsv, jsonl or json", format);
    }
    struct mput mput = { .ctl = ctl };
    struct input input = { .file = stdin,
                           .encoding = ctl_option(ctl, "encoding"),
                           .allows_binary = true };
    struct err err;
    batch_init(&mput.batch);
    mput.batch.is_whole = ctl_flag(ctl, "atomic");
    int exit_code = input_open(&input, &err) ? ctl_usage("%s", err.text) : 0;
    if (exit_code == 0) {
        exit_code = is_json && (!is_lines || input_begins_with(&input, '['))
                        ? mput_document(&mput, &input)
                        : mput_lines(&mput, &input, is_json);
    }
    if (exit_code == 0 && ferror(stdin)) {
        exit_code = ctl_fail(-4, "cannot read standard input: %s", strerror(errno));
    }
    if (exit_code == 0) {
        exit_code = mput.batch.is_whole ? batch_send_whole(ctl, &mput.batch, &mput.stored)
                                        : batch_send_puts(ctl, &mput.batch, &mput.stored);
    }
    input_fini(&input);
    json_decref(mput.unknown_fields);
    batch_fini(&mput.batch);
    return ctl_print_count(ctl, "stored", mput.stored, exit_code);
}
