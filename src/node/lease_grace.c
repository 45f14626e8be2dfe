/* The lease grace period after a restart; see lease_grace.h. */
#include "node/lease_grace.h"

#include "node/node_private.h"

/* How long the file outlives the last lease. Creating it again costs a sync. */
enum { KEEP_FILE_US = 30 * 1000 * 1000 };

static const char name[] = "vows";

static bool file_exists(struct node *node)
{
    struct buf content = { 0 };
    struct err err;
    int status = files_load(node->env, node->config.data, name, MAGIC_LEASE_GRACE, &content, &err);
    buf_fini(&content);
    return status != ERR_NOT_FOUND; /* a damaged file counts as present */
}

void lease_grace_begin(struct node *node, bool has_joined)
{
    struct lease_grace *lease_grace = &node->lease_grace;
    uint64_t now_us = env_now_us(node->env);
    lease_grace->is_written = file_exists(node);
    lease_grace->held_us = now_us;
    if (lease_grace->is_written || has_joined) {
        lease_grace_extend(node, CACHE_LEASE_US, "the node has just started");
    }
}

void lease_grace_extend(struct node *node, uint64_t pause_us, const char *text)
{
    uint64_t ends_us = env_now_us(node->env) + pause_us;
    if (ends_us > node->lease_grace.ends_us) {
        node->lease_grace.ends_us = ends_us;
        requests_admit(&node->requests, ERR_UNAVAILABLE, text);
    }
}

int lease_grace_write(void *ctx)
{
    struct node *node = ctx;
    struct err err;
    int status = 0;
    if (!node->lease_grace.is_written) {
        status = files_save(node->env, node->config.data, name, MAGIC_LEASE_GRACE, span_of(NULL, 0),
                            &err);
        node->lease_grace.is_written = status == 0;
    }
    return status;
}

static void remove_file(struct node *node)
{
    struct err err;
    char *path = mem_printf("%s/%s", node->config.data, name);
    if (env_file_remove(node->env, path, &err) ==
        0) { /* If a crash undoes the removal, the next start only takes longer. */
        node->lease_grace.is_written = false;
    }
    mem_free(path);
}

void lease_grace_stop(struct node *node)
{
    if (node->lease_grace.is_written && !lease_grace_is_active(&node->lease_grace) &&
        !cache_leases_has_holders(&node->cache_leases)) {
        remove_file(node);
    }
}

void lease_grace_tick(struct node *node)
{
    struct lease_grace *lease_grace = &node->lease_grace;
    uint64_t now_us = env_now_us(node->env);
    cache_leases_tick(&node->cache_leases);
    if (lease_grace_is_active(lease_grace) && now_us >= lease_grace->ends_us) {
        lease_grace->ends_us = 0;
        if (!node->is_stopping && !node->is_stopped) {
            requests_admit(&node->requests, 0, NULL);
        }
    }
    if (cache_leases_has_holders(&node->cache_leases)) {
        lease_grace->held_us = now_us;
    } else if (lease_grace->is_written && now_us - lease_grace->held_us >= KEEP_FILE_US) {
        lease_grace->held_us = now_us;
        remove_file(node);
    }
}
