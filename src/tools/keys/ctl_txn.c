/* `cairn txn`, `cas` and `incr`: atomic changes that involve several keys or depend on a key's
 * current value.
 *
 * The text form of a transaction has one statement per line. Fields are separated by tabs, or by
 * spaces if the line has no tab, and the last field takes the rest of the line. Keys and values are
 * escaped as scan prints them. Indentation and trailing spaces are ignored, except that a value
 * keeps its trailing spaces, and so does a key that follows a tab.
 *
 *   if KEY absent | present | version N | value VALUE
 *   put KEY VALUE
 *   delete KEY
 *   ttl KEY DURATION
 *   else KEY                 printed if a condition fails
 *
 * main calls ctl_txn, ctl_cas and ctl_incr through the command table, and each returns the exit
 * code. The whole input is parsed before anything is sent, so an invalid line writes nothing. A
 * failed condition of `txn` exits with 4. If a response is lost, the command asks the cluster for
 * the outcome instead of repeating the transaction. `incr` reads the value, writes on condition of
 * its version, and starts again after a conflict. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/cli/ctl_batch.h"
#include "tools/cli/ctl_input.h"
#include "tools/cli/printed_command.h"

/* A transaction that is being parsed. It owns copies of the keys and values. */
struct gathered {
    struct cairn_check *checks;
    struct cairn_request *writes, *reads;
    size_t check_count, write_count, read_count;
};

static void *copy(const void *data, size_t size)
{
    void *made = malloc(size + 1);
    if (!made) {
        exit(ctl_fail(-3, "out of memory"));
    }
    return memcpy(made, data, size);
}

/* Appends a zeroed item to the array that `array` points to, and returns the item. */
static void *add_item(void *array, size_t *count, size_t item_bytes)
{
    void **items = array;
    if ((*count & (*count - 1)) == 0) { /* the array is full at 0, 1, 2, 4, … items */
        *items = realloc(*items, (*count ? *count * 2 : 1) * item_bytes);
        if (!*items) {
            exit(ctl_fail(-3, "out of memory"));
        }
    }
    return memset((char *)*items + (*count)++ * item_bytes, 0, item_bytes);
}

static struct cairn_request *add_request(struct cairn_request **requests, size_t *count,
                                         enum cairn_verb verb, const void *key, size_t key_size)
{
    struct cairn_request *request = add_item(requests, count, sizeof *request);
    request->verb = verb;
    request->key = copy(key, key_size);
    request->key_size = key_size;
    return request;
}

static void free_requests(struct cairn_request *requests, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        free((void *)(uintptr_t)requests[i].key);
        free((void *)(uintptr_t)requests[i].value);
    }
    free(requests);
}

static void gathered_fini(struct gathered *gathered)
{
    for (size_t i = 0; i < gathered->check_count; i++) {
        free((void *)(uintptr_t)gathered->checks[i].key);
        free((void *)(uintptr_t)gathered->checks[i].value);
    }
    free(gathered->checks);
    free_requests(gathered->writes, gathered->write_count);
    free_requests(gathered->reads, gathered->read_count);
}

/* --- Lines */

enum { FIELDS_MAX = 4 };

struct line {
    char *fields[FIELDS_MAX];
    size_t sizes[FIELDS_MAX];
    int count;
};

/* Splits the line into at most `most` fields and unescapes them in place. Returns false if an
 * escape is invalid. */
static bool split_fields(char *text, size_t size, int most, struct line *out)
{
    char between = memchr(text, '\t', size) ? '\t' : ' ';
    char *at = text, *end = text + size;
    *out = (struct line){ .count = 0 };
    while (out->count < most) {
        char *stop = out->count == most - 1 ? NULL : memchr(at, between, (size_t)(end - at));
        long field = ctl_unescape(at, (size_t)((stop ? stop : end) - at));
        if (field < 0) {
            return false;
        }
        out->fields[out->count] = at;
        out->sizes[out->count++] = (size_t)field;
        if (!stop) {
            return true;
        }
        at = stop + 1;
    }
    return true;
}

static bool is_word(const struct line *line, int field, const char *word)
{
    return field < line->count && line->sizes[field] == strlen(word) &&
           memcmp(line->fields[field], word, line->sizes[field]) == 0;
}

/* Fills in the check from an `if` line. Returns false if the condition is malformed. */
static bool set_condition(struct cairn_check *check, const struct line *line)
{
    bool has_operand = line->count == 4;
    if (is_word(line, 2, "absent") && !has_operand) {
        check->condition = CAIRN_IF_ABSENT;
    } else if (is_word(line, 2, "present") && !has_operand) {
        check->condition = CAIRN_IF_PRESENT;
    } else if (is_word(line, 2, "version") && has_operand && line->sizes[3] < 21) {
        char digits[24] = "", *end;
        memcpy(digits, line->fields[3], line->sizes[3]);
        check->condition = CAIRN_IF_VERSION;
        check->version = strtoull(digits, &end, 10);
        return digits[0] >= '0' && digits[0] <= '9' && *end == '\0';
    } else if (is_word(line, 2, "value") && has_operand) {
        check->condition = CAIRN_IF_VALUE;
        check->value = copy(line->fields[3], line->sizes[3]);
        check->value_size = line->sizes[3];
    } else {
        return false;
    }
    return true;
}

/* Results of add_line. With LINE_REPORTED, an error has already been printed. */
enum { LINE_GOOD, LINE_UNKNOWN, LINE_ESCAPE, LINE_REPORTED };

/* Sets the TTL on an earlier put of the key, or else adds a write that sets it on the existing key.
 * Prints an error and returns false if the duration is invalid. */
static bool add_ttl(struct gathered *gathered, const void *key, size_t key_size, const char *ttl)
{
    struct cairn_request *write = NULL;
    for (size_t i = 0; i < gathered->write_count && !write; i++) {
        struct cairn_request *other = &gathered->writes[i];
        bool is_it = other->key_size == key_size && memcmp(other->key, key, key_size) == 0;
        write = is_it && other->verb == CAIRN_PUT ? other : NULL;
    }
    if (!write) {
        write =
            add_request(&gathered->writes, &gathered->write_count, CAIRN_SETATTR, key, key_size);
    }
    return ctl_apply_ttl("ttl", ttl, write) == 0;
}

static int add_line(struct gathered *gathered, char *text, size_t size)
{
    struct line line;
    size_t word = strcspn(text, "\t ");
    word = word < size ? word : size;
    int most = word == 2 && memcmp(text, "if", 2) == 0       ? 4
               : word == 3 && memcmp(text, "put", 3) == 0    ? 3
               : word == 3 && memcmp(text, "ttl", 3) == 0    ? 3
               : word == 6 && memcmp(text, "delete", 6) == 0 ? 2
               : word == 4 && memcmp(text, "else", 4) == 0   ? 2
                                                             : 0;
    if (most == 0) {
        return LINE_UNKNOWN;
    }
    if (!split_fields(text, size, most, &line)) {
        return LINE_ESCAPE;
    }
    if (line.count < 2) {
        return LINE_UNKNOWN;
    }
    const void *key = line.fields[1];
    size_t key_size = line.sizes[1];
    if (most == 4) {
        struct cairn_check *check =
            add_item(&gathered->checks, &gathered->check_count, sizeof *check);
        check->key = copy(key, key_size);
        check->key_size = key_size;
        return set_condition(check, &line) ? LINE_GOOD : LINE_UNKNOWN;
    }
    if (text[0] == 'e') {
        add_request(&gathered->reads, &gathered->read_count, CAIRN_GET, key, key_size);
        return LINE_GOOD;
    }
    if (text[0] == 't') {
        char ttl[32] = "";
        if (line.count != 3 || line.sizes[2] >= sizeof ttl) {
            return LINE_UNKNOWN;
        }
        memcpy(ttl, line.fields[2], line.sizes[2]);
        return add_ttl(gathered, key, key_size, ttl) ? LINE_GOOD : LINE_REPORTED;
    }
    struct cairn_request *write = add_request(&gathered->writes, &gathered->write_count,
                                              most == 3 ? CAIRN_PUT : CAIRN_DELETE, key, key_size);
    if (most == 3 && line.count == 3) {
        write->value = copy(line.fields[2], line.sizes[2]);
        write->value_size = line.sizes[2];
    }
    return most == 2 || line.count == 3 ? LINE_GOOD : LINE_UNKNOWN;
}

/* Returns the start of the value in a `put` or `if KEY value` line, or NULL if the line has no
 * value. */
static const char *find_value(const char *line, size_t size)
{
    const char *end = line + size;
    char between = memchr(line, '\t', size) ? '\t' : ' ';
    const char *key = memchr(line, between, size);
    const char *third = key ? memchr(key + 1, between, (size_t)(end - key - 1)) : NULL;
    if (third && strncmp(line, "put", 3) == 0) {
        return third + 1;
    }
    bool is_compared = third && strncmp(line, "if", 2) == 0 &&
                       strncmp(third + 1, "value", 5) == 0 && third[6] == between;
    return is_compared ? third + 7 : NULL;
}

/* Removes the surrounding white space that is not part of the line's data, and terminates the line
 * with a NUL. */
static char *trim_line(char *line, size_t *size, uint64_t number)
{
    line[*size] = '\0'; /* overwrites the line terminator */
    size_t indentation = strspn(line, " \t");
    line += indentation;
    *size -= indentation;
    const char *value = find_value(line, *size);
    if (value) {
        if (*value && line[*size - 1] == ' ' && !memchr(line, '\t', *size)) {
            fprintf(stderr,
                    "cairn: warning: line %" PRIu64
                    " ends with a space, which is part of its value\n",
                    number);
        }
        return line;
    }
    bool is_key_exact = strncmp(line, "delete\t", 7) == 0 || strncmp(line, "else\t", 5) == 0;
    while (*size > 0 && (line[*size - 1] == '\t' || (line[*size - 1] == ' ' && !is_key_exact))) {
        line[--*size] = '\0';
    }
    return line;
}

static int gather_lines(struct gathered *gathered, struct input *input)
{
    struct err err;
    char *line;
    size_t size;
    int got;
    while ((got = input_line(input, &line, &size, &err)) == 1) {
        line = trim_line(line, &size, input->line);
        if (size == 0 || line[0] == '#') {
            continue;
        }
        if (input_check_text(input, span_of(line, size), input->line, &err) != 0) {
            return ctl_usage("%s", err.text);
        }
        int wrong = add_line(gathered, line, size);
        if (wrong == LINE_ESCAPE) {
            return ctl_refuse_escape(input->line);
        }
        if (wrong == LINE_REPORTED) {
            return CTL_USAGE_EXIT;
        }
        if (wrong) {
            return ctl_usage("line %" PRIu64 " is not a valid statement; expected one of: if KEY "
                             "absent|present|version N|value VALUE; put KEY VALUE; delete KEY; "
                             "ttl KEY DURATION; else KEY",
                             input->line);
        }
    }
    return got < 0 ? ctl_usage("%s", err.text) : 0;
}

/* --- JSON */

/* An object must have exactly two members: the key, and its condition or action. A put may also
 * have "ttl". A misspelt or contradictory member must not be ignored, because it may be the
 * condition that the user relies on. */
enum { JSON_MEMBERS = 2 };

static bool add_if(struct gathered *gathered, const json_t *object)
{
    size_t size = 0;
    char *key =
        json_object_size(object) == JSON_MEMBERS ? ctl_json_take(object, "key", &size) : NULL;
    if (!key) {
        return false;
    }
    struct cairn_check *check = add_item(&gathered->checks, &gathered->check_count, sizeof *check);
    check->key = key;
    check->key_size = size;
    const json_t *version = json_object_get(object, "version");
    if (json_is_integer(version)) {
        check->condition = CAIRN_IF_VERSION;
        check->version = (uint64_t)json_integer_value(version);
    } else if (json_is_true(json_object_get(object, "absent"))) {
        check->condition = CAIRN_IF_ABSENT;
    } else if (json_is_true(json_object_get(object, "present"))) {
        check->condition = CAIRN_IF_PRESENT;
    } else {
        check->condition = CAIRN_IF_VALUE;
        check->value = ctl_json_take(object, "value", &check->value_size);
        return check->value != NULL;
    }
    return true;
}

static bool add_then(struct gathered *gathered, const json_t *object)
{
    size_t size = 0, value_size = 0;
    const json_t *ttl = json_object_get(object, "ttl");
    char *key = json_object_size(object) == JSON_MEMBERS + (ttl != NULL)
                    ? ctl_json_take(object, "key", &size)
                    : NULL;
    bool is_delete = json_is_true(json_object_get(object, "delete"));
    char *value = is_delete ? NULL : ctl_json_take(object, "value", &value_size);
    if (key && (is_delete || value)) {
        struct cairn_request *write = add_request(&gathered->writes, &gathered->write_count,
                                                  is_delete ? CAIRN_DELETE : CAIRN_PUT, key, size);
        write->value = value;
        write->value_size = value_size;
        value = NULL;
        bool is_good = !ttl || (!is_delete && json_is_string(ttl) &&
                                ctl_apply_ttl("ttl", json_string_value(ttl), write) == 0);
        size = is_good ? size : SIZE_MAX;
    } else {
        size = SIZE_MAX;
    }
    free(key);
    free(value);
    return size != SIZE_MAX;
}

static bool add_else(struct gathered *gathered, const json_t *item)
{
    size_t size = 0;
    char *key = json_is_string(item) ? copy(json_string_value(item), json_string_length(item))
                                     : ctl_json_take(item, "key", &size);
    size = json_is_string(item) ? json_string_length(item) : size;
    if (key) {
        add_request(&gathered->reads, &gathered->read_count, CAIRN_GET, key, size);
    }
    free(key);
    return key != NULL;
}

static int gather_array(struct gathered *gathered, const json_t *document, const char *name,
                        bool (*add)(struct gathered *gathered, const json_t *item))
{
    const json_t *array = json_object_get(document, name);
    if (array && !json_is_array(array)) {
        return ctl_usage("\"%s\" must be a JSON array", name);
    }
    for (size_t i = 0; i < json_array_size(array); i++) {
        if (!add(gathered, json_array_get(array, i))) {
            return ctl_usage("element %zu of \"%s\" is not valid; `cairn help txn` shows the "
                             "format",
                             i + 1, name);
        }
    }
    return 0;
}

static int gather_json(struct gathered *gathered, struct input *input)
{
    struct err err;
    json_t *document = input_json_document(input, &err);
    if (!document) {
        return ctl_usage("%s", err.text);
    }
    int exit_code = json_is_object(document) ? 0 : ctl_usage("the input is not a JSON object");
    const char *name;
    json_t *member;
    json_object_foreach(document, name, member)
    {
        if (strcmp(name, "if") != 0 && strcmp(name, "then") != 0 && strcmp(name, "else") != 0) {
            exit_code =
                ctl_usage("unknown member \"%s\"; expected \"if\", \"then\" or \"else\"", name);
        }
    }
    exit_code = exit_code ? exit_code : gather_array(gathered, document, "if", add_if);
    exit_code = exit_code ? exit_code : gather_array(gathered, document, "then", add_then);
    exit_code = exit_code ? exit_code : gather_array(gathered, document, "else", add_else);
    json_decref(document);
    return exit_code;
}

/* --- Running the transaction */

static bool is_refusal(int status)
{
    return status == CAIRN_NOT_FOUND || status == CAIRN_EXISTS || status == CAIRN_CONDITION_FAILED;
}

/* Whether a result of cairn_txn_outcome says what became of the transaction. Any other result is a
 * failure of the question itself. */
static bool is_decided(int status)
{
    return status == 0 || status == CAIRN_ABORTED || status == CAIRN_FENCED || is_refusal(status);
}

int ctl_transact(struct ctl *ctl, const struct cairn_transaction *transaction,
                 struct cairn_outcome *outcome)
{
    int status = cairn_transact(ctl_open(ctl), transaction, outcome);
    if (status == CAIRN_UNKNOWN_OUTCOME && outcome->id[0]) {
        int answer = cairn_txn_outcome(ctl_open(ctl), outcome->id);
        outcome->status = status = is_decided(answer) ? answer : status;
    }
    return status;
}

static void print_outcome_json(const struct ctl *ctl, const struct gathered *gathered,
                               const struct cairn_outcome *outcome)
{
    json_t *object = json_object(), *reads = json_array();
    json_object_set_new(object, "committed", json_boolean(outcome->status == 0));
    if (outcome->version) {
        json_object_set_new(object, "version", json_integer((json_int_t)outcome->version));
    }
    for (size_t i = 0; outcome->reads && i < gathered->read_count; i++) {
        json_t *read = json_object();
        ctl_json_bytes(read, "key", gathered->reads[i].key, gathered->reads[i].key_size);
        if (outcome->reads[i].status == 0) {
            ctl_json_bytes(read, "value", outcome->reads[i].value, outcome->reads[i].value_size);
            ctl_json_meta(read, &outcome->reads[i].meta);
        }
        json_array_append_new(reads, read);
    }
    if (outcome->reads) {
        json_object_set(object, "else", reads);
    }
    json_decref(reads);
    ctl_print_json(object, ctl->output == CTL_JSON);
}

static void print_reads(const struct gathered *gathered, const struct cairn_outcome *outcome)
{
    for (size_t i = 0; outcome->reads && i < gathered->read_count; i++) {
        if (outcome->reads[i].status == 0) {
            ctl_print_escaped(gathered->reads[i].key, gathered->reads[i].key_size);
            putchar('\t');
            ctl_print_escaped(outcome->reads[i].value, outcome->reads[i].value_size);
            putchar('\n');
        }
    }
}

/* Prints an error that names the key whose condition failed. */
static int fail_condition(struct ctl *ctl, const struct cairn_transaction *transaction,
                          const struct cairn_outcome *outcome)
{
    size_t at = outcome->failed;
    bool is_check = at < transaction->check_count;
    const struct cairn_check *check = is_check ? &transaction->checks[at] : NULL;
    char text[100];
    if (check && check->condition == CAIRN_IF_VALUE && outcome->status == CAIRN_CONDITION_FAILED) {
        return ctl_fail(outcome->status, "the key has a different value: %s",
                        ctl_escape(check->key, check->key_size, text, sizeof text));
    }
    const struct cairn_request *write =
        is_check || at - transaction->check_count >= transaction->write_count
            ? NULL
            : &transaction->writes[at - transaction->check_count];
    return check   ? ctl_fail_key(ctl, outcome->status, check->key, check->key_size)
           : write ? ctl_fail_key(ctl, outcome->status, write->key, write->key_size)
                   : ctl_fail(outcome->status, "%s", cairn_error(outcome->status)->text);
}

static int run(struct ctl *ctl, const struct gathered *gathered)
{
    struct cairn_transaction transaction = { .checks = gathered->checks,
                                             .check_count = gathered->check_count,
                                             .writes = gathered->writes,
                                             .write_count = gathered->write_count,
                                             .reads = gathered->reads,
                                             .read_count = gathered->read_count };
    struct cairn_outcome outcome;
    for (size_t i = 0; i < gathered->write_count; i++) {
        if (ctl_apply_fence(ctl, &gathered->writes[i]) != 0) {
            return CTL_USAGE_EXIT;
        }
    }
    int status = ctl_transact(ctl, &transaction, &outcome), exit_code = 0;
    if (ctl->output == CTL_JSON || ctl->output == CTL_JSONL) {
        print_outcome_json(ctl, gathered, &outcome);
    } else {
        print_reads(gathered, &outcome);
    }
    if (is_refusal(status) || status == CAIRN_FENCED) {
        fail_condition(ctl, &transaction, &outcome);
        exit_code = 4;
    } else if (status) {
        exit_code = ctl_fail_last(ctl, status);
        if (status == CAIRN_UNKNOWN_OUTCOME && outcome.id[0]) {
            fprintf(stderr, "cairn: to learn whether it was committed, run `%s --outcome %s`\n",
                    printed_command(ctl, "txn").text, outcome.id);
        }
    }
    cairn_outcome_free(&outcome);
    return exit_code;
}

static int print_outcome(struct ctl *ctl, const char *id)
{
    int status = cairn_txn_outcome(ctl_open(ctl), id);
    if (is_decided(status)) {
        puts(status == 0 ? "committed" : "aborted");
        return status == 0 ? 0 : 4;
    }
    if (cairn_error(status)->is_retryable) { /* its text would say that nothing was applied */
        return ctl_fail(status, "cannot ask for the outcome now, so it is still unknown; run "
                                "`cairn health`, then repeat this command");
    }
    return ctl_fail_last(ctl, status);
}

int ctl_txn(struct ctl *ctl)
{
    const char *id = ctl_option(ctl, "outcome");
    struct gathered gathered = { 0 };
    struct input input = { .file = stdin,
                           .encoding = ctl_option(ctl, "encoding"),
                           .allows_binary = true };
    struct err err;
    if (id) {
        return print_outcome(ctl, id);
    }
    if (ctl->argc == 1 && strcmp(ctl->argv[0], "-") != 0) {
        input.file = fopen(ctl->argv[0], "r");
        if (!input.file) {
            return ctl_fail(-4, "cannot open %s: %s", ctl->argv[0], strerror(errno));
        }
    }
    int exit_code = input_open(&input, &err) ? ctl_usage("%s", err.text) : 0;
    if (exit_code == 0) {
        exit_code = input_begins_with(&input, '{') ? gather_json(&gathered, &input)
                                                   : gather_lines(&gathered, &input);
    }
    if (exit_code == 0 && ferror(input.file)) {
        exit_code = ctl_fail(-4, "cannot read the transaction: %s", strerror(errno));
    }
    if (exit_code == 0 && gathered.check_count + gathered.write_count == 0) {
        exit_code = ctl_usage("the transaction has neither conditions nor writes");
    }
    exit_code = exit_code ? exit_code : batch_check_once(gathered.writes, gathered.write_count);
    exit_code = exit_code ? exit_code : run(ctl, &gathered);
    if (input.file != stdin) {
        fclose(input.file);
    }
    input_fini(&input);
    gathered_fini(&gathered);
    return exit_code;
}

/* --- One key */

static void print_version(const struct ctl *ctl, const char *key, uint64_t version)
{
    if (ctl->output == CTL_JSON || ctl->output == CTL_JSONL) {
        json_t *object = json_object();
        ctl_json_bytes(object, "key", key, strlen(key));
        json_object_set_new(object, "version", json_integer((json_int_t)version));
        ctl_print_json(object, ctl->output == CTL_JSON);
    } else {
        printf("%" PRIu64 "\n", version);
    }
}

int ctl_cas(struct ctl *ctl)
{
    const char *key = ctl->argv[0], *expected = ctl->argv[1], *value = ctl->argv[2];
    struct cairn_check check = { .key = key,
                                 .key_size = strlen(key),
                                 .condition = CAIRN_IF_VALUE,
                                 .value = expected,
                                 .value_size = strlen(expected) };
    struct cairn_request write = { .verb = CAIRN_PUT,
                                   .key = key,
                                   .key_size = strlen(key),
                                   .value = value,
                                   .value_size = strlen(value) };
    struct cairn_transaction transaction = {
        .checks = &check, .check_count = 1, .writes = &write, .write_count = 1
    };
    struct cairn_outcome outcome;
    int status = ctl_transact(ctl, &transaction, &outcome), exit_code = 0;
    if (status == 0) {
        print_version(ctl, key, outcome.version);
    } else if (status == CAIRN_CONDITION_FAILED) {
        exit_code = ctl_fail(status, "%s: the key has a different value", key);
    } else {
        exit_code = ctl_fail_key(ctl, status, key, strlen(key));
    }
    cairn_outcome_free(&outcome);
    return exit_code;
}

/* A key's value as a decimal integer. If the value ends with a newline, incr preserves it. */
struct counter {
    int64_t number;
    bool has_newline;
    uint64_t version; /* 0 if the key does not exist */
    struct cairn_attributes end;
};

struct cairn_attributes ctl_end_of(const struct cairn_meta *meta)
{
    struct cairn_attributes end = { 0 };
    if (meta && meta->attributes.mask & CAIRN_ATTR_EXPIRES) {
        end.mask = CAIRN_ATTR_EXPIRES;
        end.expires_at_us = meta->attributes.expires_at_us;
    }
    return end;
}

static int read_counter(struct ctl *ctl, const char *key, struct counter *out)
{
    struct cairn_request get = { .verb = CAIRN_GET, .key = key, .key_size = strlen(key) };
    struct cairn_result result;
    int status = cairn_call(ctl_open(ctl), &get, &result), exit_code = 0;
    *out = (struct counter){ 0 };
    if (status == 0) {
        char text[32] = "", *end = text;
        size_t size = result.value_size < sizeof text ? result.value_size : 0;
        memcpy(text, result.value, size);
        errno = 0;
        out->number = strtoll(text, &end, 10);
        out->has_newline = *end == '\n';
        out->version = result.meta.version;
        out->end = ctl_end_of(&result.meta);
        bool is_number = size > 0 && end > text && errno == 0 && strchr("-0123456789", text[0]) &&
                         (size_t)(end - text) + out->has_newline == size;
        exit_code = is_number ? 0
                              : ctl_fail(CAIRN_USAGE,
                                         "cannot increment %s: its value is not "
                                         "a 64-bit integer",
                                         key);
    } else if (status != CAIRN_NOT_FOUND) {
        exit_code = ctl_fail_key(ctl, status, key, strlen(key));
    }
    cairn_result_free(&result);
    return exit_code;
}

int ctl_incr(struct ctl *ctl)
{
    const char *key = ctl->argv[0];
    char *end = NULL;
    errno = 0;
    int64_t by = ctl->argc == 2 ? strtoll(ctl->argv[1], &end, 10) : 1;
    if (end && (errno || *end || end == ctl->argv[1])) {
        return ctl_usage("\"%s\" is not a 64-bit integer", ctl->argv[1]);
    }
    for (;;) {
        struct counter counter;
        struct cairn_outcome outcome;
        char text[32];
        int exit_code = read_counter(ctl, key, &counter);
        if (exit_code) {
            return exit_code;
        }
        if (__builtin_add_overflow(counter.number, by, &counter.number)) {
            return ctl_fail(CAIRN_LIMIT, "cannot increment %s: the result would overflow 64 bits",
                            key);
        }
        int size = snprintf(text, sizeof text, "%" PRId64 "%s", counter.number,
                            counter.has_newline ? "\n" : "");
        struct cairn_request write = { .verb = CAIRN_PUT,
                                       .key = key,
                                       .key_size = strlen(key),
                                       .value = text,
                                       .value_size = (size_t)size,
                                       .condition =
                                           counter.version ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
                                       .version = counter.version,
                                       .attributes = counter.end };
        struct cairn_transaction transaction = { .writes = &write, .write_count = 1 };
        int status = ctl_transact(ctl, &transaction, &outcome);
        cairn_outcome_free(&outcome);
        if (status == 0) {
            printf("%" PRId64 "\n", counter.number);
            return 0;
        }
        if (!is_refusal(status) && status != CAIRN_ABORTED) {
            return ctl_fail_key(ctl, status, key, strlen(key));
        }
    } /* another client changed the key first, so retry */
}
