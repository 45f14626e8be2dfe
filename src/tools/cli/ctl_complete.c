/* Shell completion; see ctl_complete.h.
 *
 * The placeholders in the table of commands decide what is offered: KEY and PREFIX stand for keys,
 * FILE for local files, a word in lower case for itself. So a new command needs no code here. */
#include "tools/cli/ctl_complete.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/internal_key.h"

enum { KEYS_MAX = 200 };

/* The values that an option's placeholder does not show. The first matching row counts. */
static const struct {
    const char *command; /* NULL: any */
    const char *option, *placeholder;
} option_values[] = {
    { NULL, "consistency", "linearizable|lease|stale" },
    { NULL, "ack", "majority|all" },
    { NULL, "output", "table|json|jsonl|raw" },
    { "mput", "format", "tsv|jsonl|json" },
    { "export", "format", "jsonl|csv" },
    { "import", "format", "jsonl|csv|consul|etcd" },
    { "bench", "distribution", "uniform|zipfian|sequential|latest" },
    { "restore", "at", "" }, /* a backup, not a snapshot */
    { "restore", "into", "PREFIX" },
};

struct completion {
    struct ctl *ctl;
    struct complete_cursor cursor;
    struct span lead; /* "--name=" if the word began so; cursor.word is then the rest */
    size_t count;
    bool takes_files;
};

/* `description` may be NULL. */
static void offer(struct completion *self, struct span word, const char *description)
{
    if (span_has_prefix(word, span_of_string(self->cursor.word))) {
        ctl_write(self->lead.data, self->lead.size);
        ctl_write(word.data, word.size);
        printf("%s%s\n", description ? "\t" : "", description ? description : "");
        self->count++;
    }
}

/* --- Commands and options */

/* Offers the first words of all commands, or the second words of a family. */
static void offer_commands(struct completion *self, const char *family)
{
    size_t skipped = family ? strlen(family) + 1 : 0;
    for (const struct ctl_command *row = ctl_commands; row->name; row++) {
        if (family &&
            (strncmp(row->name, family, skipped - 1) != 0 || row->name[skipped - 1] != ' ')) {
            continue;
        }
        const char *name = row->name + skipped;
        size_t size = strcspn(name, " ");
        offer(self, span_of(name, size), name[size] ? NULL : row->summary);
    }
}

static void offer_options(struct completion *self, const struct ctl_option *options, size_t count)
{
    for (size_t i = 0; i < count && options[i].name; i++) {
        char word[64];
        snprintf(word, sizeof word, "--%s", options[i].name);
        offer(self, span_of_string(word), options[i].help);
        if (options[i].letter) {
            offer(self, span_of((char[]){ '-', options[i].letter }, 2), options[i].help);
        }
    }
}

/* A command that parses its own options lists them in its details, on indented lines. */
static void offer_raw_options(struct completion *self, const char *details)
{
    for (const char *at = details; at && (at = strstr(at, "\n  -"));) {
        at += strlen("\n  ");
        offer(self, span_of(at, strcspn(at, " \n")), NULL);
    }
}

static const struct ctl_option *find_option(const struct ctl_option *options, size_t count,
                                            struct span name)
{
    for (size_t i = 0; i < count && options[i].name; i++) {
        if (options[i].argument && span_equal(name, span_of_string(options[i].name))) {
            return &options[i];
        }
    }
    return NULL;
}

/* Moves the cursor of "--name=value" to the value. */
static void enter_value(struct completion *self)
{
    const struct ctl_command *command = self->ctl->command;
    const char *word = self->cursor.word, *equals = strchr(word, '=');
    if (!equals || strncmp(word, "--", 2) != 0) {
        return;
    }
    struct span name = span_of(word + 2, (size_t)(equals - word) - 2);
    const struct ctl_option *own =
        command ? find_option(command->options, CTL_OPTIONS_MAX, name) : NULL;
    self->cursor.option = own ? own : find_option(ctl_globals, SIZE_MAX, name);
    if (self->cursor.option) {
        self->lead = span_of(word, (size_t)(equals - word) + 1);
        self->cursor.word = equals + 1;
    }
}

/* --- Names in the cluster */

/* Anybody may have chosen the key. It must not break the line, control the terminal, or become an
 * option of the command. Cairn's own keys are offered only to a user who asks for them. */
static bool is_offerable(const struct completion *self, struct span key)
{
    char shown[4 * CAIRN_KEY_BYTES_MAX + 8];
    ctl_escape(key.data, key.size, shown, sizeof shown);
    return span_equal(key, span_of_string(shown)) &&
           (shown[0] != '-' || self->cursor.is_literal || self->cursor.option) &&
           (!internal_key_is_inside(key) ||
            span_has_prefix(span_of_string(self->cursor.word), span_of_string(INTERNAL_PREFIX)));
}

/* Returns how many names it has read. */
static uint32_t offer_listing(struct completion *self, uint32_t limit, bool is_reverse)
{
    struct cairn_scan_options options = { .prefix = self->cursor.word,
                                          .prefix_size = strlen(self->cursor.word),
                                          .limit = limit,
                                          .page_entries = limit,
                                          .reverse = is_reverse,
                                          .keys_only = true };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    uint32_t count = 0;
    ctl_apply_scan_consistency(self->ctl, &options);
    if (cairn_scan_directory(ctl_open(self->ctl), &options, &scan) != 0) {
        return 0;
    }
    for (; cairn_scan_next(scan, &entry) == 1; count++) {
        struct span key = span_of(entry.key, entry.key_size);
        if (is_offerable(self, key)) {
            offer(self, key, NULL);
        }
    }
    cairn_scan_close(scan);
    return count;
}

/* A shell inserts what all candidates have in common. So a list that is cut also gets the last name,
 * or the shell would insert a beginning that only the first names share. */
static void offer_keys(struct completion *self)
{
    if (offer_listing(self, KEYS_MAX, false) == KEYS_MAX) {
        offer_listing(self, 1, true);
    }
}

static void offer_snapshots(struct completion *self)
{
    struct cairn_history_request list = { .verb = CAIRN_HISTORY_LIST };
    struct cairn_history_report *report;
    if (cairn_history_call(ctl_open(self->ctl), &list, &report) != 0) {
        return;
    }
    for (size_t i = 0; i < report->snapshot_count; i++) {
        offer(self, span_of_string(report->snapshots[i].name), NULL);
    }
    free(report);
}

/* --- Placeholders */

/* Offers what a placeholder such as "[KEY|PATH]" stands for. It ends at a space. */
static void offer_placeholder(struct completion *self, const char *placeholder)
{
    bool takes_keys = false;
    for (const char *at = placeholder; *at && *at != ' '; at += *at == '|') {
        char name[32] = "";
        sscanf(at + strspn(at, "["), "%31[A-Za-z]", name);
        if (strcmp(name, "KEY") == 0) {
            takes_keys = true;
        } else if (strcmp(name, "PREFIX") == 0 || strcmp(name, "PATH") == 0) {
            takes_keys = true;
            self->takes_files |= strspn(self->cursor.word, "./") > 0; /* a path on a mount */
        } else if (strcmp(name, "FILE") == 0 || strcmp(name, "DIR") == 0 ||
                   strcmp(name, "MOUNTPOINT") == 0 || strcmp(name, "CMD") == 0) {
            self->takes_files = true;
        } else if (strcmp(name, "WHEN") == 0) {
            offer_snapshots(self);
        } else if (islower((unsigned char)name[0])) {
            offer(self, span_of_string(name), NULL);
        }
        at += strcspn(at, "| ");
    }
    if (takes_keys) {
        offer_keys(self);
    }
}

static const char *placeholder_of_option(const struct ctl_command *command,
                                         const struct ctl_option *option)
{
    for (size_t i = 0; i < sizeof option_values / sizeof *option_values; i++) {
        const char *only = option_values[i].command;
        if (strcmp(option_values[i].option, option->name) == 0 &&
            (!only || (command && strcmp(only, command->name) == 0))) {
            return option_values[i].placeholder;
        }
    }
    return option->argument;
}

/* The last placeholder may repeat. The arguments of a command that parses its own cannot be counted,
 * so only its first and last placeholders are used. */
static const char *placeholder_of_argument(const struct ctl *ctl)
{
    const struct ctl_command *command = ctl->command;
    const char *at = command->arguments;
    int index = ctl->argc;
    if (command->is_raw) {
        index = ctl->argc == 1 && islower((unsigned char)*at) ? 0 : INT32_MAX;
    } else if (command->arguments_max >= 0 && index >= command->arguments_max) {
        return "";
    }
    for (; strchr(at, ' ') && (index > 0 || *at == '-'); at = strchr(at, ' ') + 1) {
        index -= *at != '-'; /* "--" is no argument */
    }
    return command->run == ctl_snapshot_remove ? "WHEN" : at;
}

int complete_print(struct ctl *ctl, struct complete_cursor cursor)
{
    const struct ctl_command *command = ctl->command;
    struct completion self = { .ctl = ctl, .cursor = cursor, .lead = span_of_string("") };
    bool is_option = !cursor.option && !cursor.is_literal && cursor.word[0] == '-';
    if (is_option) {
        enter_value(&self);
    }
    if (self.cursor.option) {
        offer_placeholder(&self, placeholder_of_option(command, self.cursor.option));
    } else if (is_option && command && command->is_raw) {
        offer_raw_options(&self, command->details);
    } else if (is_option) {
        offer_options(&self, command ? command->options : NULL, command ? CTL_OPTIONS_MAX : 0);
        offer_options(&self, ctl_globals, SIZE_MAX);
    } else if (!command) {
        offer_commands(&self, cursor.family);
    } else if (command->run == ctl_help && ctl->argc < 2) {
        offer_commands(&self, ctl->argv[0]);
    } else {
        offer_placeholder(&self, placeholder_of_argument(ctl));
    }
    return self.takes_files && self.count == 0 ? COMPLETE_FILES_EXIT : 0;
}
