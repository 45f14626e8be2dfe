/* The table of commands for programs: `cairn help -o json`, from which the manual is made (mk/man), and `cairn completion bash`. */
#include <stdio.h>
#include <string.h>

#include "tools/cli/ctl.h"

/* completion.bash, as bytes. */
static const char bash_script[] = {
#include "embedded/completion.bash.h"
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

/* "available" is always true. It remains for programs written for earlier releases. */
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

/* --- bash */

/* Names, those that take a value with a '='. What isn't available yet isn't offered. */
static void print_names(const struct ctl_option *options, size_t count)
{
    for (size_t i = 0; i < count && options[i].name; i++) {
        const char *end = options[i].argument ? "=" : "";
        printf(" --%s%s", options[i].name, end);
        if (options[i].letter) {
            printf(" -%c%s", options[i].letter, end);
        }
    }
}

int ctl_completion(struct ctl *ctl)
{
    if (strcmp(ctl->argv[0], "bash") != 0) {
        return ctl_usage("completion: there is one for bash, none for \"%s\"", ctl->argv[0]);
    }
    printf("# Completion of cairn for bash, made by `cairn completion bash`. To try it:\n"
           "#     source <(cairn completion bash)\n"
           "# A line for each command: its name, arguments and options.\n"
           "_cairn_table='");
    for (const struct ctl_command *row = ctl_commands; row->name; row++) {
        printf("%s;%s;", row->name, row->arguments);
        print_names(row->options, CTL_OPTIONS_MAX);
        printf("\n");
    }
    printf("'\n_cairn_globals='");
    print_names(ctl_globals, SIZE_MAX);
    printf("'\n\n");
    ctl_write(bash_script, sizeof bash_script);
    return 0;
}
