/* The positions from which a later worker resumes the watches (notify_feed.c).
 *
 * A token grows with the number of partitions, so it takes several records. There are two sets of
 * them, and a head names the one that is complete. */
#include "notify_private.h"

#include <string.h>

#include "base/mem.h"
#include "fuse/keeper/ledger.h"

struct token_head {
    uint64_t set, size;
};

/* Set 0 is the head. */
static uint64_t key_of(const struct notify *notify, const struct feed *feed, uint64_t set,
                       size_t offset)
{
    return (uint64_t)offset << 3 | set << 1 | (feed == &notify->links);
}

static size_t piece_size(const struct token_head *head, size_t offset)
{
    return head->size - offset < LEDGER_BODY_BYTES_MAX ? head->size - offset
                                                       : LEDGER_BODY_BYTES_MAX;
}

void token_save(const struct notify *notify, const struct feed *feed)
{
    struct ledger *ledger = notify->ledger;
    const char *token = ledger != NULL ? cairn_watch_token(feed->watch) : "";
    if (token[0] == 0) {
        return;
    }
    const struct token_head *old = ledger_find(ledger, LEDGER_TOKEN, key_of(notify, feed, 0, 0));
    struct token_head head = { old != NULL && old->set == 1 ? 2 : 1, strlen(token) + 1 };
    for (size_t at = 0; at < head.size; at += LEDGER_BODY_BYTES_MAX) {
        ledger_put(ledger, LEDGER_TOKEN, key_of(notify, feed, head.set, at), token + at,
                   piece_size(&head, at));
    }
    ledger_put(ledger, LEDGER_TOKEN, key_of(notify, feed, 0, 0), &head, sizeof head);
}

char *token_load(const struct notify *notify, const struct feed *feed)
{
    const struct ledger *ledger = notify->ledger;
    const struct token_head *head = ledger_find(ledger, LEDGER_TOKEN, key_of(notify, feed, 0, 0));
    char *token = head != NULL ? mem_alloc(head->size) : NULL;
    for (size_t at = 0; token != NULL && at < head->size; at += LEDGER_BODY_BYTES_MAX) {
        const void *piece = ledger_find(ledger, LEDGER_TOKEN, key_of(notify, feed, head->set, at));
        CHECK(piece != NULL);
        memcpy(token + at, piece, piece_size(head, at));
    }
    return token;
}
