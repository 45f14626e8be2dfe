/* The candidates for shell completion, for all shells.
 *
 * A shell's script (completion.bash, .zsh and .fish) removes the quotes from the words up to the
 * cursor, and runs `cairn __complete WORD…`. The last word is the one to complete, and may be empty.
 * The command prints a line for each candidate: the whole word, unquoted, and optionally a tab and
 * a description. The script quotes the word, and adds no space after a slash. If the command exits
 * with COMPLETE_FILES_EXIT, the script offers local files instead. It discards standard error. */
#ifndef TOOLS_CTL_COMPLETE_H
#define TOOLS_CTL_COMPLETE_H

#include "tools/cli/ctl.h"

#define COMPLETE_COMMAND "__complete"
enum {
    COMPLETE_FILES_EXIT = 100,
    COMPLETE_TIMEOUT_MS = 1000, /* unless the line has --timeout */
};

/* Where the cursor is. The command and its earlier arguments are in struct ctl. */
struct complete_cursor {
    const char *word;                /* as far as it is typed */
    const char *family;              /* the first of a command's two words, or NULL */
    const struct ctl_option *option; /* whose value the word is, or NULL */
    bool is_literal;                 /* the word follows -- */
};

/* Prints the candidates, and returns the exit code. Keys and snapshots come from the cluster; if it
 * does not answer in time, there are none. */
int complete_print(struct ctl *ctl, struct complete_cursor cursor);

#endif
