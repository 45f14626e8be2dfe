/* A word has the first of these forms that can express its text:
 *
 *   app/a.txt              no character is special
 *   'it'\''s here'         all characters are printable
 *   "$(printf 'a\011b')"   the text does not end with a newline, which $(…) would remove
 *   $'a\012'               any text
 *
 * Dash 0.5.12 lacks the last form, and reads it as a dollar sign and a quoted string. That is the
 * wrong word, but still one word, because an apostrophe is written as \047. */
#include "tools/cli/shell_word.h"

#include <stdio.h>
#include <string.h>

#include "base/bytes.h"

static const char plain[] =
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:@%+,=-";

static bool is_printable(struct span text)
{
    while (text.size > 0) {
        size_t size = span_utf8_size(text);
        if (size == 0 || text.data[0] < ' ' || text.data[0] == 0x7f ||
            (text.data[0] == 0xc2 && text.data[1] < 0xa0)) { /* U+0080 to U+009F */
            return false;
        }
        text = span_of(text.data + size, text.size - size);
    }
    return true;
}

/* A backslash stands outside the quotes too, because fish takes it for an escape within them. */
static void write_quoted(char *out, const char *text)
{
    *out++ = '\'';
    for (; *text; text++) {
        if (*text == '\'' || *text == '\\') {
            out = stpcpy(out, *text == '\'' ? "'\\''" : "'\\\\'");
        } else {
            *out++ = *text;
        }
    }
    stpcpy(out, "'");
}

/* printf(1) would take % for a conversion, and a leading dash for an option. */
static void write_octal(char *out, const char *opening, const char *text, const char *closing)
{
    out = stpcpy(out, opening);
    for (const char *at = text; *at; at++) {
        if (strchr(plain, *at) && *at != '%' && (*at != '-' || at != text)) {
            *out++ = *at;
        } else {
            out += snprintf(out, sizeof "\\000", "\\%03o", (unsigned char)*at);
        }
    }
    stpcpy(out, closing);
}

struct shell_word shell_word(const char *text)
{
    struct shell_word word = { "TOO-LONG" };
    size_t size = strlen(text);
    if (size > SHELL_WORD_INPUT_BYTES_MAX) {
        return word;
    }
    if (size > 0 && strspn(text, plain) == size && text[0] != '=') { /* zsh expands =NAME */
        memcpy(word.text, text, size + 1);
    } else if (size == 0 || is_printable(span_of(text, size))) {
        write_quoted(word.text, text);
    } else if (text[size - 1] != '\n') {
        write_octal(word.text, "\"$(printf '", text, "')\"");
    } else {
        write_octal(word.text, "$'", text, "'");
    }
    return word;
}
