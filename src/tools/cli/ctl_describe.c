/* Prints what other programs read: `cairn help -o json`, from which the manual page and the command
 * reference are generated, and the scripts of `cairn completion` (see ctl_complete.h).
 *
 * ctl.c calls ctl_describe_json for the first, and the table's row calls ctl_completion for the
 * second. Neither needs a cluster. They return the exit code, which is a usage error for an unknown
 * command or shell. Programs rely on the names of the JSON members, so those must not change. */
#include <stdio.h>
#include <string.h>

#include "tools/cli/ctl.h"

/* The texts of completion.bash, .zsh and .fish, embedded by mk/tools.mk. */
static const char bash_script[] = {
#include "embedded/completion.bash.h"
};
static const char zsh_script[] = {
#include "embedded/completion.zsh.h"
};
static const char fish_script[] = {
#include "embedded/completion.fish.h"
};

/* --- JSON */

static json_t *describe_options(const struct ctl_option *options, size_t count)
{
    json_t *list = json_array();
    for (size_t i = 0; i < count && options[i].name; i++) {
        char letter[2] = { options[i].letter, '\0' };
        json_array_append_new(list,
                              json_pack("{s:s, s:s?, s:s?, s:s}", "name", options[i].name, "letter",
                                        options[i].letter ? letter : NULL, "argument",
                                        options[i].argument, "help", options[i].help));
    }
    return list;
}

/* "available" is always true. It stays because scripts may read any member. */
static json_t *describe_command(const struct ctl_command *row)
{
    json_t *examples = json_array();
    for (size_t i = 0; i < CTL_EXAMPLES_MAX && row->examples[i]; i++) {
        json_array_append_new(examples, json_string(row->examples[i]));
    }
    return json_pack("{s:s, s:s, s:s, s:s, s:s?, s:b, s:o, s:o}", "name", row->name, "group",
                     row->group, "arguments", row->arguments, "summary", row->summary, "details",
                     row->details, "available", true, "options",
                     describe_options(row->options, CTL_OPTIONS_MAX), "examples", examples);
}

int ctl_describe_json(const char *name)
{
    json_t *commands = json_array();
    size_t size = name ? strlen(name) : 0;
    for (const struct ctl_command *row = ctl_commands; row->name; row++) {
        bool is_asked = strncmp(row->name, name ? name : "", size) == 0 &&
                        (size == 0 || row->name[size] == '\0' || row->name[size] == ' ');
        if (!is_asked) {
            continue;
        }
        json_array_append_new(commands, describe_command(row));
    }
    if (json_array_size(commands) == 0) {
        json_decref(commands);
        return ctl_unknown_command(name);
    }
    ctl_print_json(json_pack("{s:o, s:o}", "commands", commands, "options",
                             describe_options(ctl_globals, SIZE_MAX)),
                   true);
    return 0;
}

/* --- Completion scripts */

int ctl_completion(struct ctl *ctl)
{
    const char *shell = ctl->argv[0];
    if (strcmp(shell, "bash") == 0) {
        ctl_write(bash_script, sizeof bash_script);
    } else if (strcmp(shell, "zsh") == 0) {
        ctl_write(zsh_script, sizeof zsh_script);
    } else if (strcmp(shell, "fish") == 0) {
        ctl_write(fish_script, sizeof fish_script);
    } else {
        return ctl_usage("no completion script for \"%s\"; use bash, zsh or fish", shell);
    }
    return 0;
}
