/* Prints plain `cairn`, `cairn --help`, `cairn help` and `cairn help COMMAND` from the table in
 * ctl_table.c, wrapped to fit a terminal of 80 columns.
 *
 * ctl.c calls ctl_print_everyday, ctl_print_summary, ctl_print_overview and ctl_print_help for
 * these. They write to stdout, allocate nothing and need no cluster. They assume that the rows of a
 * group are adjacent, and that each summary begins with a lowercase ASCII letter. */
#include <stdio.h>
#include <string.h>

#include "tools/cli/ctl.h"
#include "tools/history/ctl_path.h"

enum { LINE_COLUMNS = 80, OPTION_COLUMNS = 28, GROUP_COLUMNS = 30 };

/* Counts the characters in `size` bytes of UTF-8. */
static int count_columns(const char *text, size_t size)
{
    int columns = 0;
    for (size_t i = 0; i < size; i++) {
        columns += (text[i] & 0xc0) != 0x80;
    }
    return columns;
}

/* Prints the first line of `text`, wrapped at spaces. The cursor must be at column `indent`, where
 * continuation lines also start. */
static void print_wrapped(const char *text, int indent)
{
    int column = indent;
    while (*text && *text != '\n') {
        size_t size = strcspn(text, " \n");
        int width = count_columns(text, size);
        if (column > indent && column + 1 + width > LINE_COLUMNS) {
            printf("\n%*s", indent, "");
            column = indent;
        } else if (column > indent) {
            putchar(' ');
            column++;
        }
        printf("%.*s", (int)size, text);
        column += width;
        text += size + strspn(text + size, " ");
    }
    putchar('\n');
}

/* Wraps each line of `text`, except for lines that begin with a space. */
static void print_paragraphs(const char *text)
{
    while (*text) {
        size_t size = strcspn(text, "\n");
        if (*text == ' ') {
            printf("%.*s\n", (int)size, text);
        } else {
            print_wrapped(text, 0);
        }
        text += size + (text[size] == '\n');
    }
}

static void print_options(const struct ctl_option *options, size_t count)
{
    for (size_t i = 0; i < count && options[i].name; i++) {
        char head[64];
        char letter[8] = "";
        if (options[i].letter) {
            snprintf(letter, sizeof letter, "-%c, ", options[i].letter);
        }
        snprintf(head, sizeof head, "  %s--%s %s", letter, options[i].name,
                 options[i].argument ? options[i].argument : "");
        printf("%s%*s", head, OPTION_COLUMNS - count_columns(head, strlen(head)), "");
        print_wrapped(options[i].help, OPTION_COLUMNS);
    }
}

bool ctl_has_placeholder(const struct ctl_command *command, int index, const char *placeholder)
{
    const char *word = command->arguments;
    for (; index > 0 && *word; index--) {
        word += strcspn(word, " ");
        word += strspn(word, " ");
    }
    return memmem(word, strcspn(word, " "), placeholder, strlen(placeholder)) != NULL;
}

void ctl_print_help(const struct ctl_command *command)
{
    bool has_options = command->options[0].name;
    printf("usage: cairn [GLOBAL OPTIONS] %s%s%s%s\n", command->name,
           has_options ? " [OPTIONS]" : "", command->arguments[0] ? " " : "", command->arguments);
    printf("\n%c%s.\n", command->summary[0] - 'a' + 'A', command->summary + 1);
    if (command->details) {
        putchar('\n');
        print_paragraphs(command->details);
    }
    if (path_is_accepted(command)) {
        putchar('\n');
        print_paragraphs("Instead of a key or prefix, you can give a path on a Cairn mount, even a "
                         "deleted one: /mnt/cairn/src, ./src, ../src or a single dot. An argument "
                         "stays a key if such a key exists, or if it follows --.");
        if (!path_is_taken_in_scripts(command)) {
            print_paragraphs("In a script, it is a path only with --path.");
        }
    } else if (path_needs_confirmation(command)) {
        putchar('\n');
        print_paragraphs("PREFIX may also be a directory on a Cairn mount, such as ./src. On a "
                         "terminal, the command then shows the directory's prefix and asks first. "
                         "A script must pass --path.");
    }
    if (has_options) {
        printf("\nOptions:\n");
        print_options(command->options, CTL_OPTIONS_MAX);
    }
    printf("\nExamples:\n");
    for (size_t i = 0; i < CTL_EXAMPLES_MAX && command->examples[i]; i++) {
        printf("  %s\n", command->examples[i]);
    }
    printf("\n`cairn help` lists the global options and the exit codes.\n");
}

void ctl_print_everyday(void)
{
    static const struct {
        const char *title, *names[6];
    } groups[] = {
        { "Set up", { "dev", "init", "invite", "join" } },
        { "Use", { "put", "get", "ls", "del", "mount" } },
        { "Check and recover", { "health", "protect", "undo" } },
    };
    printf("usage: cairn COMMAND [OPTIONS] [ARGUMENTS]\n");
    for (size_t i = 0; i < sizeof groups / sizeof *groups; i++) {
        printf("\n%s:\n", groups[i].title);
        for (const char *const *name = groups[i].names; *name; name++) {
            printf("  %-7s  %s\n", *name, ctl_find_command(*name)->summary);
        }
    }
    printf("\nTo try Cairn on this machine, run `cairn dev up`.\n"
           "`cairn help` lists all commands, and `cairn help COMMAND` explains one.\n");
}

static void print_introduction(void)
{
    printf("usage: cairn [GLOBAL OPTIONS] COMMAND [OPTIONS] [ARGUMENTS]\n\n"
           "The command-line client of Cairn, a replicated key-value store.\n\n"
           "Examples:\n"
           "  cairn dev up                        start a local cluster of three nodes\n"
           "  cairn put config/color blue         store a value\n"
           "  cairn get config/color              read it\n"
           "  cairn watch config/                 follow changes under a prefix\n"
           "  cairn --endpoints db1:7400 health   check another cluster\n\n"
           "In a directory of a mount:\n"
           "  cairn history keep . --for 30d      keep its history from now on\n"
           "  cairn log -p ./notes.txt            find who changed a line\n"
           "  cairn log ./src                     see who deleted src, and how to undo that\n"
           "  cairn undo ./src --to 10m           restore src as it was ten minutes ago\n"
           "  cairn run -- ./script.sh            run it, and print the command to undo it\n");
}

/* Prints the group that begins at `row`, with the first word of each command, and each word once.
 * Returns the row after the group. */
static const struct ctl_command *print_group_briefly(const struct ctl_command *row)
{
    const char *group = row->group;
    char words[4 * LINE_COLUMNS] = " ";
    for (; row->name && row->group == group; row++) {
        char word[LINE_COLUMNS];
        snprintf(word, sizeof word, " %.*s ", (int)strcspn(row->name, " "), row->name);
        if (!strstr(words, word)) {
            size_t used = strlen(words);
            snprintf(words + used, sizeof words - used, "%s", word + 1);
        }
    }
    printf("  %-*s", GROUP_COLUMNS - 2, group);
    print_wrapped(words + 1, GROUP_COLUMNS);
    return row;
}

void ctl_print_summary(void)
{
    print_introduction();
    printf("\nCommands:\n");
    for (const struct ctl_command *row = ctl_commands; row->name;) {
        row = print_group_briefly(row);
    }
    printf("\nCommon global options:\n"
           "  --endpoints HOST:PORT,…     nodes to contact first (or set CAIRN_ENDPOINTS)\n"
           "  --timeout DURATION          give up after this long without progress\n"
           "  -o, --output FORMAT         table, json, jsonl or raw\n\n"
           "More help:\n"
           "  cairn help COMMAND          a command's subcommands, options and examples\n"
           "  cairn help                  all commands, global options and exit codes\n\n"
           "The manual begins at docs/README.md, in the source or in\n"
           "/usr/share/doc/cairn-client.\n");
}

void ctl_print_overview(void)
{
    print_introduction();
    const char *group = NULL;
    for (const struct ctl_command *row = ctl_commands; row->name; row++) {
        if (row->group != group) {
            group = row->group;
            printf("\n%s:\n", group);
        }
        printf("  %-15s  %s\n", row->name, row->summary);
    }
    printf("\nGlobal options:\n");
    print_options(ctl_globals, SIZE_MAX);
    printf("\nA DURATION is a number with a unit: 500ms, 5s, 2m, 12h or 7d. A plain number\n"
           "means seconds. Put -- before arguments that begin with a dash.\n\n"
           "WHEN is a point in the past: a snapshot's name, a date (2026-03-01T12:00:00Z),\n"
           "an age (10m, 2h, 30d) or a transaction id. ID~ means just before it.\n\n"
           "Exit codes:\n"
           "  0  success           4  condition failed\n"
           "  1  other failure     5  cluster unavailable; nothing was applied\n"
           "  2  invalid usage     6  outcome unknown; the write may have been applied\n"
           "  3  not found         7  history or a watch does not reach back that far\n\n"
           "Run `cairn help COMMAND` for a command's options and examples.\n");
}
