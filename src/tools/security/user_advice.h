/* The notes of `cairn health` on users who may do more than was probably meant.
 *
 * They are advice and no troubles. Each such grant may be deliberate, and an upgrade must not make
 * the probes of a working cluster fail. */
#ifndef TOOLS_USER_ADVICE_H
#define TOOLS_USER_ADVICE_H

#include "tools/cli/ctl.h"

/* Appends the notes to `advice` (health/troubles.h). A caller who may not list the users gets only
 * those on its own grants. `cluster` is the status of a cluster that is not down. */
void user_advice_add(struct ctl *ctl, const json_t *cluster, json_t *advice);

#endif
