/* Reads and edits the text of a cairnd.conf, and keeps its comments. It understands the lines that
 * people usually write. cairnd's own parser (daemon/config_file.c) judges the result. */
#ifndef TOOLS_SETUP_CONFIG_H
#define TOOLS_SETUP_CONFIG_H

#include "tools/setup/setup_files.h"

/* Returns an option's value, or "" if it is not set. */
const char *setup_config_get(struct setup_files *files, const char *text, const char *name);
bool setup_config_has(struct setup_files *files, const char *text, const char *name,
                      const char *value);
/* Returns the text with the option's line replaced, or added. An empty value removes the line. */
const char *setup_config_set(struct setup_files *files, const char *text, const char *name,
                             const char *value);
/* Whether a value can be written to a cairnd.conf and to a client file. */
bool setup_config_can_hold(const char *value);

#endif
