/* Looks up options by name, suggests corrections for misspelled names, and derives the names of
 * environment variables.
 *
 * The parsers of the command line, the file and the environment share config_find_name, so they
 * report a bad name in the same words. A similar name is only suggested, never used in place of the
 * given one. Nothing here allocates memory: returned strings are static or in the caller's
 * buffer. */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/nearest.h"
#include "daemon/config_private.h"

const char *const config_commands[CONFIG_COMMANDS] = { "check-config", "help", "version",
                                                       "config" };

/* Returns the most similar option name, or NULL if none is similar. */
static const char *name_nearest(const char *name)
{
    struct nearest nearest = nearest_to(name);

    for (size_t i = 0; i < CONFIG_PARAMS; i++) {
        nearest_weigh(&nearest, config_rows[i].name);
    }
    for (size_t i = 0; i < CONFIG_COMMANDS; i++) {
        nearest_weigh(&nearest, config_commands[i]);
    }
    return nearest.name;
}

int config_find_name(const char *name, const char *where, struct err *err)
{
    for (int i = 0; i < CONFIG_PARAMS; i++) {
        if (strcmp(config_rows[i].name, name) == 0) {
            return i;
        }
    }
    for (size_t i = 0; i < CONFIG_COMMANDS; i++) {
        if (strcmp(config_commands[i], name) == 0) {
            return err_set(err, ERR_USAGE, "%s%s: allowed only on the command line, as --%s", where,
                           name, name);
        }
    }
    const char *nearest = name_nearest(name);
    if (nearest) {
        return err_set(err, ERR_USAGE, "%s%.60s: no such option; did you mean %s?", where, name,
                       nearest);
    }
    return err_set(err, ERR_USAGE, "%s%.60s: no such option; see cairnd --help", where, name);
}

void config_name_variable(const char *name, char out[CONFIG_VARIABLE_BYTES])
{
    size_t at = (size_t)snprintf(out, CONFIG_VARIABLE_BYTES, "CAIRN_");

    for (; *name && at < CONFIG_VARIABLE_BYTES - 1; name++) {
        out[at++] = *name == '-' ? '_' : (char)toupper((unsigned char)*name);
    }
    out[at] = '\0';
}

/* Recognizes variables that are not meant for the daemon: those that other Cairn programs read, and
 * those that a container manager sets for a service named `cairn` (CAIRN_PORT=tcp://…,
 * CAIRN_SERVICE_HOST, CAIRN_PORT_7400_TCP_ADDR). */
static bool variable_is_foreign(const char *name, size_t size, const char *value)
{
    static const char endpoints[] = "ENDPOINTS";

    if (size == sizeof endpoints - 1 && memcmp(name, endpoints, size) == 0) {
        return true;
    }
    return strncmp(name, "SERVICE_", 8) == 0 ||
           (strncmp(name, "PORT_", 5) == 0 && isdigit((unsigned char)name[5])) ||
           strncmp(value, "tcp://", 6) == 0 || strncmp(value, "udp://", 6) == 0;
}

const char *config_guess_variable(const char *variable, char out[CONFIG_VARIABLE_BYTES])
{
    const char *name = strncmp(variable, "CAIRN_", 6) == 0 ? variable + 6 : NULL;
    size_t size = name ? strcspn(name, "=") : 0;
    char option[CONFIG_VARIABLE_BYTES];

    if (size == 0 || size >= sizeof option || name[size] != '=' || name[size + 1] == '\0' ||
        variable_is_foreign(name, size, name + size + 1)) {
        return NULL;
    }
    for (size_t i = 0; i < size; i++) {
        option[i] = name[i] == '_' ? '-' : (char)tolower((unsigned char)name[i]);
    }
    option[size] = '\0';
    const char *nearest = name_nearest(option);
    if (!nearest) {
        return NULL;
    }
    config_name_variable(nearest, out);
    return strncmp(out, variable, size + 6) == 0 && out[size + 6] == '\0' ? NULL : out;
}
