/* Reads options from environment variables. An empty variable counts as unset, because that is how
 * scripts and systemd units remove one.
 *
 * config_load (config.c) calls config_load_environment after the file and before the command line,
 * so a variable overrides only the file. Values are copied into `config`. The first invalid value
 * ends the loading with an error that names the variable. */
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "daemon/config_private.h"

const char *config_find_variable(char *const *environment, const char *name)
{
    size_t size = strlen(name);

    for (; environment && *environment; environment++) {
        if (strncmp(*environment, name, size) == 0 && (*environment)[size] == '=') {
            return *environment + size + 1;
        }
    }
    return NULL;
}

/* Environment files of containers and systemd units can leave quotes and carriage returns in the
 * value, so these are stripped. */
static int set_variable(struct config *config, int index, const char *name, const char *text,
                        struct err *err)
{
    char where[CONFIG_VARIABLE_BYTES + 20];
    char *copy = mem_strdup(text), *value = copy;

    snprintf(where, sizeof where, "environment %s: ", name);
    if (!config_unquote(&value)) {
        value = copy; /* an unmatched quote is part of the value */
    }
    int status = config_set(config, index, value, CONFIG_ENVIRONMENT, where, err);
    mem_free(copy);
    return status;
}

/* Warns about misspelled variables, which would otherwise be ignored silently. This is not an
 * error, because other programs may use similar names. */
static void warn_of_misspelt(struct config *config, char *const *environment)
{
    char meant[CONFIG_VARIABLE_BYTES];

    for (; environment && *environment; environment++) {
        if (config_guess_variable(*environment, meant)) {
            config_warn(config, "environment %.*s: no such option; did you mean %s?",
                        (int)strcspn(*environment, "="), *environment, meant);
        }
    }
}

int config_load_environment(struct config *config, char *const *environment, struct err *err)
{
    char name[CONFIG_VARIABLE_BYTES];
    const char *text;

    for (int i = 0; i < CONFIG_PARAMS; i++) {
        config_name_variable(config_rows[i].name, name);
        text = config_find_variable(environment, name);
        int status = text && *text ? set_variable(config, i, name, text, err) : 0;
        if (status) {
            return status;
        }
    }
    warn_of_misspelt(config, environment);
    return 0;
}
