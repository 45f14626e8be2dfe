/* See retry.h. */
#include "tools/transfer/retry.h"

#include <unistd.h>

#include "client/cairn.h"
#include "tools/watch/ctl_follow.h"

enum {
    RETRY_S = 60,
    ATTEMPTS_MIN = 3, /* one attempt at a large value can outlast RETRY_S */
    /* This process's own lack of memory fails at once, and waiting does not help. If a node lacks
     * memory, each attempt lasts the library's timeout, so RETRY_S usually ends first. */
    NO_MEMORY_ATTEMPTS_MAX = 15,
    PAUSE_US = 200 * 1000,
};

bool retry_may_help(int status)
{
    return cairn_error(status)->is_retryable || status == CAIRN_UNKNOWN_OUTCOME;
}

bool retry_after(struct retry *retry, int status)
{
    time_t now = time(NULL);
    if (retry->failures++ == 0) {
        retry->since = now;
    }
    if (!retry_may_help(status) || follow_is_over() ||
        (status == CAIRN_NO_MEMORY && retry->failures >= NO_MEMORY_ATTEMPTS_MAX) ||
        (retry->failures >= ATTEMPTS_MIN && now > retry->since + RETRY_S)) {
        return false;
    }
    usleep(PAUSE_US);
    return true;
}
