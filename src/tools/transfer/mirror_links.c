/* The hard links of a mirror: a table by key, and a queue in the order of their next checks. */
#include "tools/transfer/mirror_links.h"

#include <string.h>

#include "base/hash.h"
#include "base/hashchain.h"
#include "base/list.h"
#include "base/mem.h"

enum {
    CHECK_MAX = 1024,
    CHECK_TIMEOUT_MS = 1000, /* short, because changes from the watch wait meanwhile */
};

struct mirrored_link {
    struct hashchain_node by_key;
    struct list in_turn;
    uint64_t version; /* of the value in the mirror */
    size_t key_size;
    char key[];
};

struct mirror_links {
    struct hashchain by_key;
    struct list in_turn;
};

struct mirror_links *mirror_links_new(void)
{
    struct mirror_links *links = MEM_NEW(struct mirror_links);
    list_init(&links->in_turn);
    return links;
}

static void free_link(struct hashchain_node *node)
{
    mem_free(container_of(node, struct mirrored_link, by_key));
}

void mirror_links_free(struct mirror_links *links)
{
    hashchain_fini(&links->by_key, free_link);
    mem_free(links);
}

static struct mirrored_link *find_link(const struct mirror_links *links, struct span key)
{
    HASHCHAIN_FOR(node, &links->by_key, hash_bytes(key.data, key.size))
    {
        struct mirrored_link *link = container_of(node, struct mirrored_link, by_key);
        if (span_equal(span_of(link->key, link->key_size), key)) {
            return link;
        }
    }
    return NULL;
}

void mirror_links_note(struct mirror_links *links, const struct cairn_change *change, bool is_link,
                       uint64_t version)
{
    struct mirrored_link *link = find_link(links, span_of(change->key, change->key_size));
    if (!is_link) {
        if (link) {
            hashchain_remove(&links->by_key, &link->by_key);
            list_remove(&link->in_turn);
            mem_free(link);
        }
        return;
    }
    if (!link) {
        link = mem_zalloc(sizeof *link + change->key_size);
        link->key_size = change->key_size;
        memcpy(link->key, change->key, change->key_size);
        hashchain_add(&links->by_key, NULL, &link->by_key, hash_bytes(link->key, link->key_size));
        list_append(&links->in_turn, &link->in_turn);
    }
    link->version = version;
}

/* Returns as mirror_put does. */
static int copy_file(struct mirrored_link *link, struct mirror_feed *feed)
{
    uint64_t version;
    int changed = mirror_feed_read(feed, span_of(link->key, link->key_size), &version);
    if (feed->status != 0) { /* the link is read again in its next turn */
        feed->status = 0;
        return 0;
    }
    link->version = version;
    return changed;
}

int mirror_links_check(struct mirror_links *links, struct mirror_feed *feed)
{
    size_t count = links->by_key.count < CHECK_MAX ? links->by_key.count : CHECK_MAX;
    if (count == 0) {
        return 0;
    }
    struct mirrored_link *checked[CHECK_MAX];
    struct cairn_request *requests = mem_zalloc(count * sizeof *requests);
    struct cairn_result *results = mem_zalloc(count * sizeof *results);
    for (size_t i = 0; i < count; i++) {
        checked[i] = container_of(list_take_first(&links->in_turn), struct mirrored_link, in_turn);
        list_append(&links->in_turn, &checked[i]->in_turn);
        requests[i] = (struct cairn_request){ .verb = CAIRN_GET_META,
                                              .key = checked[i]->key,
                                              .key_size = checked[i]->key_size,
                                              .timeout_ms = CHECK_TIMEOUT_MS };
    }
    cairn_call_many(feed->cairn, requests, count, results);
    int total = 0;
    for (size_t i = 0; i < count; i++) {
        if (total >= 0 && results[i].status == 0 &&
            results[i].meta.version != checked[i]->version) {
            int changed = copy_file(checked[i], feed);
            total = changed < 0 ? -1 : total + changed;
        }
        cairn_result_free(&results[i]);
    }
    mem_free(requests);
    mem_free(results);
    return total;
}
