/* Tells a command that a person has typed from one in a script. Where an argument was valid in a
 * release but is probably a mistake, a person is corrected, and a script only gets a warning. */
#ifndef TOOLS_CTL_TYPED_H
#define TOOLS_CTL_TYPED_H

#include <stdbool.h>

/* False in a script, also if that script runs on a terminal. */
bool typed_at_prompt(void);

#endif
