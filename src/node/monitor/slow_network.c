/* Compares the round trips between the nodes; see slow_network.h. */
#include "node/monitor/slow_network.h"

enum {
    /* A link must exceed the median by both a factor and a margin. The margin keeps racks and
     * nearby zones from counting as far. Between the two limits a link is doubtful, so that one
     * close to a limit does not move primaries back and forth. */
    FAR_FACTOR = 5,
    FAR_MARGIN_US = 25 * 1000,
    NEAR_FACTOR = 3,
    NEAR_MARGIN_US = 15 * 1000,
    OPINION_US = 2 * 1000 * 1000, /* an older opinion does not count */
    WITNESSES_LEAST = 2,
};

static enum distance_opinion judge_link(const struct distance *distance, uint64_t median_us)
{
    uint64_t us = distance_us(distance);
    if (!distance_is_settled(distance) || median_us == 0) {
        return DISTANCE_UNKNOWN;
    }
    if (us > median_us * FAR_FACTOR && us > median_us + FAR_MARGIN_US) {
        return DISTANCE_FAR;
    }
    bool is_near = us <= median_us * NEAR_FACTOR || us <= median_us + NEAR_MARGIN_US;
    return is_near ? DISTANCE_NEAR : DISTANCE_DOUBTFUL;
}

static void form_opinions(struct peer_links *links, uint64_t now_us)
{
    uint64_t distances_us[LIMIT_NODES] = { 0 };
    for (size_t i = 0; i < links->count; i++) {
        struct distance *distance = &links->items[i]->peer.distance;
        distance_age(distance, now_us);
        distances_us[i] = distance_us(distance);
    }
    links->distance_us = (uint32_t)slow_disk_median(0, distances_us, links->count);
    for (size_t i = 0; i < links->count; i++) {
        struct distance *distance = &links->items[i]->peer.distance;
        distance->opinion = judge_link(distance, links->distance_us);
    }
}

bool slow_network_look(struct slow_disk_verdict *verdict, struct peer_links *links, uint64_t now_us)
{
    size_t votes[DISTANCE_FAR + 1] = { 0 };
    form_opinions(links, now_us);
    for (size_t i = 0; i < links->count; i++) {
        const struct distance *distance = &links->items[i]->peer.distance;
        votes[distance->its_opinion] += now_us - distance->stamp_us < OPINION_US;
    }
    size_t far = votes[DISTANCE_FAR];
    size_t doubtful = votes[DISTANCE_DOUBTFUL];
    size_t near = votes[DISTANCE_NEAR];
    return slow_disk_judge(verdict, now_us, far >= WITNESSES_LEAST && far > doubtful + near,
                           near > 0 && near >= far + doubtful);
}

void slow_network_tick(struct slow_disk_verdict *verdict, struct peer_links *links)
{
    if (slow_network_look(verdict, links, env_now_us(links->env))) {
        LOG_WARN(links->logger, "event=network_%s round_trip_us=%u %s",
                 verdict->is_slow ? "slow" : "well", links->distance_us,
                 verdict->is_slow ? "this node's primaries move to other nodes; check its network"
                                  : "primaries may return");
    }
}
