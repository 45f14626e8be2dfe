/* Declarations shared by the config*.c files. Other code uses config.h.
 *
 * config_load (config.c) reads the file, the environment and the command line, in that order, and
 * then calls config_check. Each source stores its values through config_set, so all three are
 * validated alike. The first error ends the loading. */
#ifndef DAEMON_CONFIG_PRIVATE_H
#define DAEMON_CONFIG_PRIVATE_H

#include "daemon/config.h"

enum config_kind { KIND_TEXT, KIND_FLAG, KIND_NUMBER, KIND_BYTES, KIND_MS, KIND_LEVEL };
enum config_when { WHEN_START, WHEN_LIVE };

struct config_row {
    const char *name;
    enum config_kind kind;
    enum config_when when;
    const char *default_text;
    uint64_t min, max;
    size_t offset; /* of the field in struct config */
    const char *argument, *help;
};

/* --- config.c */

extern const struct config_row config_rows[CONFIG_PARAMS];

/* Validates `text` and stores it in the option's field. The text is copied. `where` is the prefix
 * of an error message, such as "--" or "FILE:3: ". */
int config_set(struct config *config, int index, const char *text, enum config_source source,
               const char *where, struct err *err);

/* --- config_names.c */

/* Options that exist only on the command line, in the order of enum config_action after CONFIG_RUN.
 * The last one, "config", takes a file name. */
enum { CONFIG_COMMANDS = 4 };
extern const char *const config_commands[CONFIG_COMMANDS];

/* Returns the option's index, or fails with ERR_USAGE and the most similar name. */
int config_find_name(const char *name, const char *where, struct err *err);
enum { CONFIG_VARIABLE_BYTES = 80 };
/* Converts "election-timeout-ms" to "CAIRN_ELECTION_TIMEOUT_MS". */
void config_name_variable(const char *name, char out[CONFIG_VARIABLE_BYTES]);

/* Given "CAIRN_X=value", writes the variable that was probably meant to `out` and returns it.
 * Returns NULL if X is a valid option or resembles none. */
const char *config_guess_variable(const char *variable, char out[CONFIG_VARIABLE_BYTES]);

/* --- config_file.c, config_environment.c: one source each */

int config_load_file(struct config *config, struct env *env, const char *path, struct err *err);
int config_load_environment(struct config *config, char *const *environment, struct err *err);
/* Returns the value of a variable, or NULL if it is not set. */
const char *config_find_variable(char *const *environment, const char *name);

/* Strips white space and one pair of quotes from a value, in place. A comment may follow the
 * closing quote. Returns false if a double quote is not closed. */
bool config_unquote(char **value);
/* Returns the value as a file must spell it. The caller frees the result. */
char *config_quote(const char *value);

/* --- config_check.c */

/* Checks the rules that involve several options, and fills in defaults that depend on others. */
int config_check(struct config *config, struct err *err);
/* Whether the host of "HOST:PORT" is a loopback address. */
bool config_is_loopback(const char *address);

#endif
