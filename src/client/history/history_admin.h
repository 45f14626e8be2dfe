/* The requests of the verb history that struct cairn_history_request cannot express. That struct
 * is part of the released interface, and cannot grow. */
#ifndef CLIENT_HISTORY_ADMIN_H
#define CLIENT_HISTORY_ADMIN_H

#include "client/core.h"

struct history_admin_request {
    struct cairn_history_request base;
    const struct cairn_rule_filter *filter; /* KEEP; NULL: the rule's filter stays */
    struct cairn_rules_options listing;     /* LIST; its timeout is ignored */
};

/* Like core_history_submit. */
int history_admin_submit(struct core *core, const struct history_admin_request *request,
                         cairn_history_done done, void *arg, uint64_t now_us, uint64_t *id);

#endif
