/* See watch_outage.h. */
#include "door/watch_outage.h"

enum {
    SILENCE_MS = 5000, /* longer than an election, so a failover ends no watch */
    /* A slow reader also causes silence, because the library polls a node again only after that
     * node's last changes were consumed. Once the reader has caught up, every node replies within
     * this many ticks. */
    SILENT_TICKS = 3,
};

const char watch_outage_text[] =
    "this node has received no updates for some of the watched keys for over 5 seconds, probably "
    "because it cannot reach a majority; resume from the last token, at another node if possible";

bool watch_outage_tick(struct watch_outage *outage, const struct cairn_watch *watch,
                       bool is_fetching)
{
    if (!outage->is_ready || cairn_watch_silence_ms(watch) <= SILENCE_MS) {
        outage->silent_ticks = 0;
    } else if (is_fetching) {
        outage->silent_ticks++;
    }
    return outage->silent_ticks >= SILENT_TICKS;
}
