/* See restorer.h. The functions on loads are in txn/client_txn.c. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/client_private.h"
#include "client/core_private.h"
#include "client/restorer.h"

void restorer_identify(struct cairn *cairn)
{
    cairn->core->is_restorer = true;
}

int restorer_change_role(struct cairn *cairn, const struct restorer_role *wanted,
                         struct restorer_role *out)
{
    char subject[48] = "", *text = NULL;
    if (wanted) {
        snprintf(subject, sizeof subject, "%d %" PRIu64, (int)wanted->role, wanted->turn);
    }
    int status = cairn_change_node(
        cairn, subject, (enum cairn_node_change)CAIRN__V1__NODE_CHANGE__STANDBY_ROLE, &text);
    if (status == 0 && !text) {
        status = ERR_PROTOCOL;
    }
    if (status == 0) {
        char *at = text;
        out->role = strtoul(at, &at, 10);
        out->turn = strtoull(at, &at, 10);
        out->epoch = strtoull(at, &at, 10);
    }
    free(text);
    return status;
}
