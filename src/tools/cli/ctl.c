/* `cairn`: reads the command line, finds the endpoints, runs the command.
 *
 * Options may stand anywhere before `--`; global ones and the command's are told apart by name.
 * Everything that the program has lives in struct ctl of main: no globals. */
#include "tools/cli/ctl.h"

#include "base/err.h"
#include "base/internal_key.h"
#include "base/units.h"
#include "base/version.h"
#include "client/file_access.h"
#include "tools/cli/ctl_memory.h"
#include "tools/history/ctl_past.h"
#include "tools/history/ctl_path.h"
#include "tools/cli/ctl_complete.h"
#include "tools/cli/ctl_warnings.h"
#include "tools/cli/printed_command.h"

#include <fcntl.h>
#include <limits.h>
#include <pwd.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { GLOBALS_MAX = 16 };

/* --- Errors */

/* Leaves the line open. */
static void print_message(const char *label, int code, const char *format, va_list args)
{
    char start[512];
    va_list copy;
    va_copy(copy, args);
    vsnprintf(start, sizeof start, format, copy);
    va_end(copy);
    fflush(stdout);
    fprintf(stderr, "cairn: %s", label);
    vfprintf(stderr, format, args);
    ctl_advise_credentials(code, start);
}

static int print_error(int code, const char *format, va_list args)
{
    print_message("", code, format, args);
    fprintf(stderr, " (%s)\n", cairn_error(code)->name);
    return cairn_error(code)->exit_code;
}

int ctl_fail(int code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int exit_code = print_error(code, format, args);
    va_end(args);
    return exit_code;
}

int ctl_fail_last(struct ctl *ctl, int code)
{
    const char *text = cairn_last_error(ctl->cairn);
    const char *plain = cairn_error(code)->text;
    if (code == ERR_UNKNOWN_VERB) {
        return ctl_fail(code, "a node runs a version of Cairn that is too old for this command; "
                              "upgrade all nodes first");
    }
    bool is_about_it = strncmp(text, plain, strlen(plain)) == 0;
    if (code == ERR_DISK_FULL || code == ERR_STORE_FULL) {
        return ctl_fail(code, "%s; `cairn health` names the full nodes and what to do",
                        is_about_it ? text : plain);
    }
    if (code == CAIRN_NO_HISTORY) {
        ctl->lacks_history = true;
    }
    if (code == CAIRN_NO_HISTORY && !(is_about_it && strstr(text, "cairn history list"))) {
        return ctl_fail(code,
                        "%s; `cairn history list` and `cairn snapshot list` show what is kept",
                        is_about_it ? text : plain);
    }
    return ctl_fail(code, "%s", is_about_it ? text : plain);
}

int ctl_fail_key(struct ctl *ctl, int code, const void *key, size_t key_size)
{
    bool is_about_key = code == CAIRN_NOT_FOUND || code == CAIRN_EXISTS ||
                        code == CAIRN_CONDITION_FAILED || code == CAIRN_DENIED ||
                        code == CAIRN_FENCED || code == CAIRN_PURGED;
    if (!is_about_key) {
        return ctl_fail_last(ctl, code);
    }
    char text[100];
    return ctl_fail(code, "%s: %s", cairn_error(code)->text,
                    ctl_escape(key, key_size, text, sizeof text));
}

int ctl_fail_scan(struct ctl *ctl, int code, const char *prefix)
{
    /* The library skips the linked inodes by splitting a scan in two. If both parts are denied,
     * the error names the key at which the second part starts, which the user never typed. */
    static const char second_part[] = INTERNAL_PREFIX "links0";
    if (code != CAIRN_DENIED || !strstr(cairn_last_error(ctl->cairn), second_part)) {
        return ctl_fail_last(ctl, code);
    }
    const char *subject = prefix[0] ? prefix : "all keys";
    return ctl_fail_key(ctl, code, subject, strlen(subject));
}

int ctl_usage(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    print_error(CAIRN_USAGE, format, args);
    va_end(args);
    return CTL_USAGE_EXIT;
}

void ctl_warn(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    print_message("warning: ", 0, format, args);
    fputc('\n', stderr);
    va_end(args);
}

/* --- Values of options */

bool ctl_parse_u64(const char *what, const char *text, uint64_t *out)
{
    bool is_good = units_parse_number(text, out);
    if (!is_good) {
        ctl_usage("%s: \"%s\" is not a number", what, text);
    }
    return is_good;
}

bool ctl_parse_bytes(const char *what, const char *text, uint64_t *out)
{
    bool is_good = units_parse_bytes(text, out);
    if (!is_good) {
        ctl_usage("%s: \"%s\" is not a size %s", what, text, units_bytes_examples);
    }
    return is_good;
}

/* Whether it would be a duration if only its number were smaller. */
static bool is_too_long(const char *text)
{
    char unit[32];
    uint64_t ms;
    snprintf(unit, sizeof unit, "1%s", text + strspn(text, " 0123456789."));
    return strpbrk(text, "0123456789") && *text != '-' && units_parse_ms(unit, 1000, &ms);
}

/* A plain number is seconds. That surprises only in a timeout, which is often in milliseconds. */
static bool parse_duration_ms(const char *what, const char *text, uint64_t most_days,
                              bool is_timeout, uint64_t *out)
{
    uint64_t ms;
    bool is_good = units_parse_ms(text, 1000, &ms), is_long = !is_good && is_too_long(text);
    if (is_long || (is_good && ms > most_days * 24 * 60 * 60 * 1000)) {
        ctl_usage("%s: \"%s\" is too long: the maximum is %llud", what, text,
                  (unsigned long long)most_days);
        return false;
    }
    if (!is_good) {
        ctl_usage("%s: \"%s\" is not a duration %s", what, text, units_ms_examples);
        return false;
    }
    const char *warning = units_ms_warning(text, is_timeout ? 1000 : 0);
    if (warning) {
        ctl_warn("%s %s: %s", what, text, warning);
    }
    *out = ms;
    return true;
}

bool ctl_parse_duration_ms(const char *what, const char *text, uint64_t *out)
{
    return parse_duration_ms(what, text, 11, true, out);
}

bool ctl_parse_life_ms(const char *what, const char *text, uint64_t *out)
{
    return parse_duration_ms(what, text, 12000, false, out); /* base/attributes.h has 34 years */
}

const char *ctl_option(const struct ctl *ctl, const char *name)
{
    for (size_t i = 0; i < CTL_OPTIONS_MAX && ctl->command->options[i].name; i++) {
        if (strcmp(ctl->command->options[i].name, name) == 0) {
            return ctl->values[i];
        }
    }
    abort(); /* a misspelt name in a command of ours */
}

bool ctl_flag(const struct ctl *ctl, const char *name)
{
    return ctl_option(ctl, name) != NULL;
}

const char *ctl_next_value(const struct ctl *ctl, const char *name, size_t *at)
{
    while (*at < ctl->given_count) {
        const struct ctl_given *given = &ctl->given[(*at)++];
        if (strcmp(ctl->command->options[given->option].name, name) == 0) {
            return given->value;
        }
    }
    return NULL;
}

void ctl_apply_consistency(const struct ctl *ctl, struct cairn_request *request)
{
    if (request->verb == CAIRN_GET || request->verb == CAIRN_GET_META) {
        request->consistency = ctl->snapshot ? CAIRN_SNAPSHOT : ctl->consistency;
        request->max_staleness_ms = ctl->max_staleness_ms;
        request->snapshot = ctl->snapshot ? ctl->snapshot : request->snapshot;
    } else {
        request->ack = ctl->ack;
    }
}

void ctl_apply_scan_consistency(const struct ctl *ctl, struct cairn_scan_options *options)
{
    options->consistency = ctl->snapshot ? CAIRN_SNAPSHOT : ctl->consistency;
    options->max_staleness_ms = ctl->max_staleness_ms;
    options->snapshot = ctl->snapshot ? ctl->snapshot : options->snapshot;
}

int ctl_open_snapshot(struct ctl *ctl)
{
    if (ctl_option(ctl, "at") || !ctl_flag(ctl, "snapshot")) {
        return past_open(ctl);
    }
    if (ctl->consistency != CAIRN_LINEARIZABLE) {
        return ctl_usage("--snapshot cannot be combined with --consistency lease or stale");
    }
    int status = cairn_snapshot_open(ctl_open(ctl), 0, &ctl->snapshot);
    return status ? ctl_fail_last(ctl, status) : 0;
}

int ctl_open_handle(const struct ctl *ctl, const struct cairn_options *options, struct cairn **out,
                    char *error_text)
{
    if (ctl->client_file_error) {
        snprintf(error_text, sizeof((struct err *)NULL)->text, "%s", ctl->client_file_error);
        return CAIRN_USAGE;
    }
    struct cairn_cluster cluster = { options->endpoints, ctl->tls, ctl->identity };
    struct err err;
    int status = cairn_open_cluster(&cluster, options, out, error_text);
    if (status == 0 && (status = printed_command_check(ctl, *out, &err)) != 0) {
        snprintf(error_text, sizeof err.text, "%s", err.text);
        cairn_close(*out);
        *out = NULL;
    }
    if (status == 0) {
        file_access_show_stamps(*out);
    }
    return status;
}

/* Makes history record the login name with this command's writes. */
static void claim_login(struct cairn *cairn)
{
    const char *name = getenv("LOGNAME");
    if (!name || !name[0]) {
        const struct passwd *account = getpwuid(geteuid());
        name = account ? account->pw_name : NULL;
    }
    if (name) {
        char claim[CAIRN_CLAIM_BYTES_MAX + 1];
        snprintf(claim, sizeof claim, "login:%s", name);
        (void)cairn_claim(cairn, claim); /* a name that is not valid is not claimed */
    }
}

struct cairn *ctl_open(struct ctl *ctl)
{
    if (!ctl->cairn) {
        char text[256];
        struct cairn_options options = { .endpoints = ctl->endpoints,
                                         .program = "cairn",
                                         .timeout_ms = ctl->timeout_ms };
        int status = ctl_open_handle(ctl, &options, &ctl->cairn, text);
        if (status) {
            exit(ctl_fail(status, "%s", text));
        }
        claim_login(ctl->cairn);
    }
    return ctl->cairn;
}

/* --- The command line */

struct parse {
    char **in;
    int left;
    const char *globals[GLOBALS_MAX];
    bool is_ended;                  /* behind -- */
    char rest[CTL_OPTIONS_MAX + 2]; /* of a bundle such as -lR */
    struct complete_cursor *cursor; /* for completion: records what the last word leaves open */
};

static int find_option(const struct ctl_option *options, size_t count, const char *name,
                       size_t size, char letter)
{
    for (size_t i = 0; options && i < count && options[i].name; i++) {
        bool is_name =
            name && strlen(options[i].name) == size && strncmp(options[i].name, name, size) == 0;
        if (is_name || (letter && options[i].letter == letter)) {
            return (int)i;
        }
    }
    return -1;
}

/* Whether the option chooses the keys or changes that a command works on. Its second value must not
 * replace the first, because the command would then succeed without having covered both. */
static bool is_selection(const struct ctl_command *command, const struct ctl_option *option)
{
    return strcmp(option->name, "where") == 0 || strcmp(option->name, "by") == 0 ||
           (strcmp(option->name, "key") == 0 && strcmp(option->argument, "KEY") == 0) ||
           (strcmp(option->name, "prefix") == 0 && command->run == ctl_del);
}

/* Reads the option at the front. 0 or an exit code. */
static int parse_option(struct parse *parse, struct ctl *ctl)
{
    const char *word = *parse->in++;
    parse->left--;
    bool is_long = word[1] == '-';
    const char *name = is_long ? word + 2 : NULL;
    size_t size = is_long ? strcspn(name, "=") : 0;
    const char *value =
        is_long ? (name[size] ? name + size + 1 : NULL) : (word[2] ? word + 2 : NULL);
    char letter = is_long ? 0 : word[1];

    const struct ctl_option *own = ctl->command ? ctl->command->options : NULL;
    int index = find_option(own, CTL_OPTIONS_MAX, name, size, letter);
    const struct ctl_option *option = index >= 0 ? &own[index] : NULL;
    const char **slot = index >= 0 ? &ctl->values[index] : NULL;
    if (!option && (index = find_option(ctl_globals, GLOBALS_MAX, name, size, letter)) >= 0) {
        option = &ctl_globals[index];
        slot = &parse->globals[index];
    }
    if (!option && !ctl->command && (strcmp(word, "--version") == 0 || strcmp(word, "-V") == 0)) {
        ctl->command = ctl_find_command("version");
        return 0;
    }
    if (!option) {
        return ctl_usage("unknown option %s; `cairn help%s%s` lists the options; put -- before "
                         "an argument that begins with a dash",
                         word, ctl->command ? " " : "", ctl->command ? ctl->command->name : "");
    }
    if (!option->argument) {
        if (is_long && value) {
            return ctl_usage("--%s takes no value", option->name);
        }
        *slot = "";
        if (value) { /* -lR: the rest of the bundle */
            if (strlen(value) > CTL_OPTIONS_MAX) {
                return ctl_usage("unknown option %s", word);
            }
            memmove(parse->rest + 1, value, strlen(value) + 1);
            parse->rest[0] = '-';
            *--parse->in = parse->rest;
            parse->left++;
        }
        return 0;
    }
    if (!value) {
        if (!parse->left && parse->cursor) {
            parse->cursor->option = option;
            return 0;
        }
        if (!parse->left) {
            return ctl_usage("--%s needs a value: %s", option->name, option->argument);
        }
        value = *parse->in++;
        parse->left--;
    }
    if (*slot && strcmp(*slot, value) != 0 && is_selection(ctl->command, option)) {
        return ctl_usage("--%s can be given only once; %s", option->name,
                         strcmp(option->name, "where") == 0 ? "combine the filters with AND or OR"
                                                            : "run one command for each value");
    }
    *slot = value;
    if (slot == &ctl->values[index]) {
        ctl->given[ctl->given_count++] = (struct ctl_given){ .option = index, .value = value };
    }
    return 0;
}

/* Reads the command's one or two words. */
static int parse_command(struct parse *parse, struct ctl *ctl)
{
    const char *word = *parse->in;
    char pair[64] = "";
    const struct ctl_command *found = ctl_find_command(word);
    int words = 1;
    if (!found && parse->left > 1) {
        snprintf(pair, sizeof pair, "%s %s", word, parse->in[1]);
        found = ctl_find_command(pair);
        words = 2;
    }
    if (!found && words == 2 &&
        (strcmp(parse->in[1], "--help") == 0 || strcmp(parse->in[1], "-h") == 0)) {
        parse->in[1] = parse->in[0]; /* `cairn quota --help` means `cairn help quota` */
        found = ctl_find_command("help");
        words = 1;
    }
    if (!found && words == 1 && parse->cursor) {
        parse->cursor->family = word;
        parse->left = 0;
        return 0;
    }
    if (!found) {
        return ctl_unknown_command(ctl_synonym(pair) ? pair : word);
    }
    ctl->command = found;
    if (found->is_raw) {
        ctl->argv = parse->in + (words - 1);
        ctl->argc = parse->left - (words - 1);
        parse->left = 0;
    } else {
        parse->in += words;
        parse->left -= words;
    }
    return 0;
}

static int parse_all(struct parse *parse, struct ctl *ctl, char **arguments)
{
    while (parse->left) {
        const char *word = *parse->in;
        int exit_code = 0;
        if (!parse->is_ended && strcmp(word, "--") == 0) {
            parse->is_ended = true;
            ctl->literal_from = ctl->argc;
            parse->in++;
            parse->left--;
        } else if (!parse->is_ended && word[0] == '-' && word[1]) {
            exit_code = parse_option(parse, ctl);
        } else if (!ctl->command) {
            exit_code = parse_command(parse, ctl);
        } else {
            arguments[ctl->argc++] = *parse->in++;
            parse->left--;
        }
        if (exit_code) {
            return exit_code;
        }
    }
    return 0;
}

static const char *global(const struct parse *parse, const char *name)
{
    return parse->globals[find_option(ctl_globals, GLOBALS_MAX, name, strlen(name), 0)];
}

static int apply_output(struct ctl *ctl, const char *text)
{
    static const char *const names[] = {
        [CTL_TABLE] = "table", [CTL_JSON] = "json", [CTL_JSONL] = "jsonl", [CTL_RAW] = "raw"
    };
    for (int i = CTL_TABLE; text && i <= CTL_RAW; i++) {
        if (strcmp(text, names[i]) == 0) {
            ctl->output = (enum ctl_output)i;
            return 0;
        }
    }
    return text ? ctl_usage("--output: \"%s\" is not valid; use table, json, jsonl or raw", text)
                : 0;
}

static int apply_consistency(struct ctl *ctl, const char *text, const char *bound)
{
    static const char *const names[] = {
        [CAIRN_LINEARIZABLE] = "linearizable", [CAIRN_LEASE] = "lease", [CAIRN_STALE] = "stale"
    };
    int found = text ? -1 : CAIRN_LINEARIZABLE;
    for (int i = CAIRN_LINEARIZABLE; text && i <= CAIRN_STALE; i++) {
        found = strcmp(text, names[i]) == 0 ? i : found;
    }
    if (found < 0) {
        return ctl_usage("--consistency: \"%s\" is not valid; use linearizable, lease or stale",
                         text);
    }
    ctl->consistency = (enum cairn_consistency)found;
    if (bound && found != CAIRN_STALE) {
        return ctl_usage("--max-staleness requires --consistency stale");
    }
    if (bound && !ctl_parse_duration_ms("--max-staleness", bound, &ctl->max_staleness_ms)) {
        return CTL_USAGE_EXIT;
    }
    if (bound && ctl->max_staleness_ms == 0) {
        return ctl_usage(
            "--max-staleness must be at least 1ms; for reads that are never stale, use "
            "--consistency lease");
    }
    return 0;
}

static int apply_ack(struct ctl *ctl, const char *text)
{
    bool is_all = text && strcmp(text, "all") == 0;
    if (text && !is_all && strcmp(text, "majority") != 0) {
        return ctl_usage("--ack: \"%s\" is not valid; use majority or all", text);
    }
    ctl->ack = is_all ? CAIRN_ACK_ALL : CAIRN_ACK_MAJORITY;
    return 0;
}

static int apply_cluster(struct ctl *ctl, const char *id)
{
    if (id && !printed_command_is_id(id)) {
        return ctl_usage("--cluster: \"%s\" is not the first 8 or more digits of a cluster's id; "
                         "`cairn status` shows the id",
                         id);
    }
    if (id && ctl->command && ctl->command->is_raw) { /* it opens no handle that could be checked */
        return ctl_usage("--cluster does not apply to `cairn %s`", ctl->command->name);
    }
    ctl->cluster_id = id;
    return 0;
}

static int apply_globals(struct ctl *ctl, const struct parse *parse)
{
    const char *timeout = global(parse, "timeout");
    uint64_t timeout_ms = 5000;
    if (timeout && !ctl_parse_duration_ms("--timeout", timeout, &timeout_ms)) {
        return CTL_USAGE_EXIT;
    }
    if (timeout_ms == 0) {
        return ctl_usage("--timeout must be at least 1ms");
    }
    ctl->timeout_ms = (uint32_t)timeout_ms;
    int exit_code =
        apply_consistency(ctl, global(parse, "consistency"), global(parse, "max-staleness"));
    exit_code = exit_code ? exit_code : apply_ack(ctl, global(parse, "ack"));
    exit_code = exit_code ? exit_code : apply_cluster(ctl, global(parse, "cluster"));
    if (exit_code) {
        return exit_code;
    }
    return apply_output(ctl, global(parse, "output"));
}

static int check_count(const struct ctl *ctl)
{
    const struct ctl_command *command = ctl->command;
    if (ctl->argc < command->arguments_min) {
        return ctl_usage("%s needs more arguments; usage: cairn %s %s", command->name,
                         command->name, command->arguments);
    }
    if (command->arguments_max >= 0 && ctl->argc > command->arguments_max) {
        return ctl_usage("too many arguments for %s; usage: cairn %s %s", command->name,
                         command->name, command->arguments);
    }
    return 0;
}

int ctl_help(struct ctl *ctl)
{
    bool is_json = ctl->output == CTL_JSON || ctl->output == CTL_JSONL;
    if (ctl->argc == 0) {
        if (is_json) {
            return ctl_describe_json(NULL);
        }
        ctl_print_overview();
        return 0;
    }
    char name[128];
    snprintf(name, sizeof name, "%s%s%s", ctl->argv[0], ctl->argc > 1 ? " " : "",
             ctl->argc > 1 ? ctl->argv[1] : "");
    if (is_json) {
        return ctl_describe_json(name);
    }
    const struct ctl_command *command = ctl_find_command(name);
    if (command) {
        ctl_print_help(command);
        return 0;
    }
    bool is_family = false;
    size_t size = strlen(name);
    for (const struct ctl_command *row = ctl_commands; row->name; row++) { /* `cairn help node` */
        if (strncmp(row->name, name, size) == 0 && row->name[size] == ' ') {
            printf("%s", is_family ? "\n" : "");
            ctl_print_help(row);
            is_family = true;
        }
    }
    return is_family ? 0 : ctl_unknown_command(name);
}

int ctl_version(struct ctl *ctl)
{
    if (ctl->output == CTL_JSON || ctl->output == CTL_JSONL) {
        ctl_print_json(json_pack("{s:s}", "version", CAIRN_VERSION), false);
    } else {
        printf("cairn %s\n", CAIRN_VERSION);
    }
    return 0;
}

static void find_cluster(struct ctl *ctl, const struct parse *parse)
{
    const char *options[SETTING_COUNT];
    for (size_t i = 0; i < SETTING_COUNT; i++) {
        options[i] = ctl_setting_options[i] ? global(parse, ctl_setting_options[i]) : NULL;
    }
    if (!options[SETTING_ENDPOINTS] && !getenv("CAIRN_ENDPOINTS")) {
        ctl_warn_of_variables();
    }
    ctl_find_cluster(ctl, options);
}

/* `cairn __complete WORD…`: parses all words but the last, and prints the candidates for that. */
static int complete(struct parse parse, struct ctl *ctl, char **arguments)
{
    struct complete_cursor cursor = { .word = parse.in[parse.left - 1] };
    parse.in++;
    parse.left -= 2;
    parse.cursor = &cursor;
    int exit_code = parse_all(&parse, ctl, arguments);
    exit_code = exit_code ? exit_code : apply_globals(ctl, &parse);
    if (exit_code) {
        return exit_code;
    }
    if (!global(&parse, "timeout")) {
        ctl->timeout_ms = COMPLETE_TIMEOUT_MS;
    }
    cursor.is_literal = parse.is_ended;
    find_cluster(ctl, &parse);
    return complete_print(ctl, cursor);
}

static int run(struct ctl *ctl, const struct parse *parse)
{
    bool wants_help = global(parse, "help");
    if (!ctl->command && wants_help) {
        ctl_print_summary();
        return 0;
    }
    if (!ctl->command && isatty(STDOUT_FILENO)) {
        ctl_print_everyday();
        return CTL_USAGE_EXIT;
    }
    if (!ctl->command) {
        ctl_print_overview();
        return CTL_USAGE_EXIT;
    }
    if (wants_help) {
        ctl_print_help(ctl->command);
        return 0;
    }
    int exit_code = apply_globals(ctl, parse);
    if (exit_code) {
        return exit_code;
    }
    exit_code = check_count(ctl);
    if (exit_code) {
        return exit_code;
    }
    find_cluster(ctl, parse);
    exit_code = path_translate(ctl, global(parse, "path") != NULL);
    if (exit_code) {
        return exit_code;
    }
    warnings_check_arguments(ctl);
    exit_code = ctl->command->run(ctl);
    if (ctl->lacks_history) {
        past_explain(ctl);
    }
    return exit_code;
}

/* A file that took the number of a closed standard stream would receive that stream's text. The
 * placeholder is open in the wrong direction, so using the stream still fails. */
static void occupy_closed_streams(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) < 0) {
            (void)open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY);
        }
    }
}

int main(int argc, char **argv)
{
    occupy_closed_streams();
    ctl_memory_init();
    struct ctl ctl = { .literal_from = INT_MAX };
    struct parse parse = { .in = argv + 1, .left = argc - 1 };
    char **arguments = calloc((size_t)argc + 1, sizeof *arguments);
    ctl.given = calloc((size_t)argc + 1, sizeof *ctl.given);
    if (!arguments || !ctl.given) {
        return ctl_fail(-3, "out of memory");
    }
    signal(SIGPIPE, SIG_DFL); /* `cairn ls | head` ends quietly */
    ctl.argv = arguments;
    bool is_completion = argc > 2 && strcmp(argv[1], COMPLETE_COMMAND) == 0;
    int exit_code =
        is_completion ? complete(parse, &ctl, arguments) : parse_all(&parse, &ctl, arguments);
    if (exit_code == 0 && !is_completion) {
        exit_code = run(&ctl, &parse);
    }
    if (ctl.cairn) {
        cairn_snapshot_close(ctl.snapshot);
        cairn_close(ctl.cairn);
    }
    ctl_free_cluster(&ctl);
    path_free(&ctl);
    free(arguments);
    free(ctl.given);
    return ctl_finish_output(exit_code);
}
