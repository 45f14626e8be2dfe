/* See setup_config.h. */
#include "tools/setup/setup_config.h"

#include <ctype.h>
#include <string.h>

static const char blanks[] = " \t\r";

static const char *next_line(const char *line)
{
    line += strcspn(line, "\n");
    return line + (*line == '\n');
}

/* Returns the start of the value if the line sets that option, or NULL. */
static const char *value_in(const char *line, const char *name)
{
    line += strspn(line, blanks);
    for (; *name; name++, line++) {
        if ((*line == '_' ? '-' : tolower((unsigned char)*line)) != *name) {
            return NULL;
        }
    }
    line += strspn(line, blanks);
    return *line == '=' ? line + 1 + strspn(line + 1, blanks) : NULL;
}

/* Returns the end of the text if no line sets the option. */
static const char *find_line(const char *text, const char *name)
{
    while (*text && !value_in(text, name)) {
        text = next_line(text);
    }
    return text;
}

const char *setup_config_get(struct setup_files *files, const char *text, const char *name)
{
    const char *value = value_in(find_line(text, name), name);
    if (!value) {
        return "";
    }
    if (*value == '"' || *value == '\'') {
        size_t size = strcspn(value + 1, *value == '"' ? "\"\n" : "'\n");
        return setup_text(files, "%.*s", (int)size, value + 1);
    }
    size_t size = 0;
    for (size_t i = 0; value[i] && value[i] != '\n'; i++) {
        if (value[i] == '#' && (i == 0 || strchr(blanks, value[i - 1]))) {
            break;
        }
        size = strchr(blanks, value[i]) ? size : i + 1;
    }
    return setup_text(files, "%.*s", (int)size, value);
}

bool setup_config_has(struct setup_files *files, const char *text, const char *name,
                      const char *value)
{
    return strcmp(setup_config_get(files, text, name), value) == 0;
}

const char *setup_config_set(struct setup_files *files, const char *text, const char *name,
                             const char *value)
{
    const char *line = find_line(text, name);
    const char *quote = strpbrk(value, " \t#';") ? "\"" : "";
    const char *gap = line > text && line[-1] != '\n' ? "\n" : "";
    const char *new_line =
        value[0] ? setup_text(files, "%s%s = %s%s%s\n", gap, name, quote, value, quote) : "";
    return setup_text(files, "%.*s%s%s", (int)(line - text), text, new_line, next_line(line));
}

bool setup_config_can_hold(const char *value)
{
    for (; *value; value++) {
        if (iscntrl((unsigned char)*value) || strchr("\"\\$`", *value)) {
            return false;
        }
    }
    return true;
}
