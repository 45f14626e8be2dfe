/* Quoting for the commands that `cairn` prints. Every key, path or other free text in such a command
 * goes through shell_word, because users paste the command, and other users choose the names. */
#ifndef TOOLS_SHELL_WORD_H
#define TOOLS_SHELL_WORD_H

enum { SHELL_WORD_INPUT_BYTES_MAX = 4096 }; /* no key or path is longer */

struct shell_word {
    char text[4 * SHELL_WORD_INPUT_BYTES_MAX + 32];
};

/* Returns the text as one word for a POSIX shell, in UTF-8 and without control characters. A text
 * beyond the limit gives the word TOO-LONG, because a shortened prefix would name more keys. */
struct shell_word shell_word(const char *text);

#endif
