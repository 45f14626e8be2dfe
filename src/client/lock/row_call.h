/* The event-driven form of cairn.h, "Row locks". */
#ifndef CLIENT_ROW_CALL_H
#define CLIENT_ROW_CALL_H

#include "client/core.h"

struct row_result {
    bool is_done;
    int status;
    struct cairn_row_answer answer;
};

/* The core must have a topology. `done` may be NULL. It is called from a later core_step, and may
 * free the call. */
int row_call_start(struct core *core, const struct cairn_row_request *request,
                   void (*done)(void *arg), void *arg, uint64_t now_us,
                   struct cairn_row_call **out);
const struct row_result *row_call_result(const struct cairn_row_call *call);
/* Returns false while it is connecting; call it again then. The next core_step sends the request. */
bool row_call_vouch(struct core *core, uint64_t owner);
/* The next core_step sends these. If `is_last`, no owner has locks through this core any more. */
void row_call_release(struct core *core, uint64_t owner, uint32_t first, uint32_t last,
                      bool is_last);
void row_call_withdraw(struct core *core, uint64_t owner);

#endif
