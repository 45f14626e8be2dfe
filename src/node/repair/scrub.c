/* The background scrub: see scrub.h.
 *
 *   waiting ─time─▶ open ─step, step, …─▶ closed ─▶ waiting for the next partition's time
 *
 * One step reads SCRUB_STEP_BYTES in a job; the next begins SCRUB_PAUSE_US later, so that a scrub
 * takes a small part of the disk whatever the size of the store. It pins LMDB's pages like an
 * image, and is likewise given up only if writes need the space (scrub_give_way). With few
 * partitions the steps are larger, so that it pins pages no longer than with 16. */
#include "node/repair/scrub.h"

#include "base/check.h"
#include "node/node_private.h"
#include "store/compact/store_compact.h"

enum {
    SCRUB_STEP_BYTES = 1 << 20,
    SCRUB_PAUSE_US = 50 * 1000,
};

struct scrub {
    struct node *node;
    struct store_scrub *open; /* NULL: waits for next_us */
    bool is_stepping;
    uint32_t group;   /* open, or looked at last */
    uint32_t hurried; /* to be looked at next; UINT32_MAX: none */
    uint64_t next_us; /* when the next replica's turn comes */
    uint64_t opened_us, step_us;
    size_t step_bytes;
    uint64_t sweep_us; /* when all chunk files are next searched for orphans */
};

struct scrub *scrub_new(struct node *node)
{
    struct scrub *scrub = MEM_NEW(struct scrub);
    scrub->node = node;
    scrub->hurried = UINT32_MAX;
    scrub->next_us = env_now_us(node->env);
    return scrub;
}

void scrub_free(struct scrub *scrub)
{
    if (scrub) {
        store_scrub_close(scrub->open);
        mem_free(scrub);
    }
}

void scrub_hurry(struct scrub *scrub, uint32_t group)
{
    if (!scrub->open || scrub->group != group) {
        scrub->hurried = group;
    }
}

static uint64_t pause_between_us(const struct node *node)
{
    uint64_t count = 0;
    for (size_t i = 0; i < node->groups.count; i++) {
        count += node->groups.replicas[i] != NULL;
    }
    return node->config.scrub_interval_ms * 1000 / (count ? count : 1);
}

static void close_it(struct scrub *scrub)
{
    store_scrub_close(scrub->open);
    scrub->open = NULL;
}

void scrub_drop(struct scrub *scrub, uint32_t group)
{
    if (scrub->open && scrub->group == group) {
        scrub->is_stepping = false; /* a step under way is not told */
        close_it(scrub);
    }
}

bool scrub_give_way(struct scrub *scrub, uint64_t before_us)
{
    if (!scrub->open || scrub->opened_us >= before_us) {
        return false;
    }
    LOG_WARN(scrub->node->logger, "part=%u scrub abandoned: it pins store pages that writes need",
             scrub->group);
    scrub->node->counters.images_given_up++;
    scrub->is_stepping = false; /* a step under way is not told */
    close_it(scrub);
    return true;
}

static void on_step(void *ctx, int status, const struct err *err)
{
    struct scrub *scrub = ctx;
    struct node *node = scrub->node;
    uint64_t now_us = env_now_us(node->env);
    scrub->is_stepping = false;
    if (status != 0) {
        LOG_WARN(node->logger, "part=%u scrub failed: %s", scrub->group, err->text);
        node->counters.scrub_failures++;
        close_it(scrub);
    } else if (store_scrub_is_complete(scrub->open)) {
        LOG_DEBUG(node->logger, "part=%u scrub index=%lu found no damage", scrub->group,
                  store_scrub_index(scrub->open));
        node->counters.scrubs++;
        close_it(scrub);
    } else {
        scrub->step_us = now_us + SCRUB_PAUSE_US;
    }
}

/* The next replica here, in order of group numbers. */
static struct replica *next_replica(struct scrub *scrub)
{
    struct node *node = scrub->node;
    if (scrub->hurried != UINT32_MAX) {
        struct replica *hurried = node_find_replica(node, scrub->hurried);
        scrub->hurried = UINT32_MAX;
        if (hurried) {
            return hurried;
        }
    }
    for (size_t i = 1; i <= node->groups.count; i++) {
        struct replica *replica = node->groups.replicas[(scrub->group + i) % node->groups.count];
        if (replica) {
            return replica;
        }
    }
    return NULL;
}

static void begin(struct scrub *scrub)
{
    struct node *node = scrub->node;
    struct replica *replica = next_replica(scrub);
    uint64_t now_us = env_now_us(node->env);
    scrub->next_us = now_us + pause_between_us(node);
    if (!replica) {
        return;
    }
    struct err err;
    replica_mark(replica);
    scrub->group = replica_group(replica);
    scrub->opened_us = scrub->step_us = now_us;
    scrub->step_bytes =
        limit_scaled(SCRUB_STEP_BYTES, store_partition_count(replica_store(replica)));
    if (store_scrub_open(replica_store(replica), &scrub->open, &err) != 0) {
        scrub->open = NULL; /* empty, or damaged already: then it is being repaired */
    }
}

void scrub_tick(struct scrub *scrub)
{
    uint64_t now_us = env_now_us(scrub->node->env);
    if (store_compaction_phase(scrub->node->store) == STORE_COMPACTION_HOLDING) {
        if (scrub->open && scrub->hurried == UINT32_MAX) { /* it begins again in the new file */
            scrub->hurried = scrub->group;
        }
        scrub_drop(scrub, scrub->group);
        return;
    }
    if (now_us >= scrub->sweep_us) {
        scrub->sweep_us = now_us + scrub->node->config.scrub_interval_ms * 1000;
        store_sweep_chunk_files(scrub->node->store);
    }
    if (!scrub->open && (now_us >= scrub->next_us || scrub->hurried != UINT32_MAX) &&
        !salvage_awaits_drops(scrub->node)) {
        begin(scrub);
    }
    if (scrub->open && !scrub->is_stepping && now_us >= scrub->step_us) {
        scrub->is_stepping = true;
        store_scrub_step(scrub->open, scrub->step_bytes, on_step, scrub);
    }
}
