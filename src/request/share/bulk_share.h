/* Lets bulk reads give way to other clients, including those of the same user.
 *
 * A connection *streams* once it has received BULK_STREAM_BYTES in large values, or as many full
 * pages of a scan, without a pause. The node is *busy* for a short while after a small request of
 * another client. A client is a process, which sends its small requests over a second connection.
 * Requests from before the stream do not count.
 * Only a stream on a busy node gives way:
 *
 *   B1  Its pages are small, so that no other request waits long for one.
 *   B2  All streams together get a fixed share of the loop's time. They queue for it in order.
 *   B3  No request queues for more than a quarter of a second, or a quarter of its timeout. So many
 *       streams exceed the share instead of failing.
 *
 * The first pages of a scan never wait, so short listings and queries do not notice a backup. */
#ifndef REQUEST_BULK_SHARE_H
#define REQUEST_BULK_SHARE_H

#include "base/list.h"
#include "env/env.h"

struct request;
struct request_origin;

enum {
    BULK_STREAM_BYTES = 4 << 20,
    BULK_VALUE_BYTES = 256 << 10, /* smaller answers begin no stream */
    BULK_PAGE_PARTS = 8,          /* B1: a small page is this part of a full one */
};

/* The part of a request_origin that belongs to this module. */
struct bulk_origin {
    uint64_t process;  /* set by the owner of a connection; 0: it shares none with others */
    uint64_t bytes;    /* received without a pause */
    uint64_t since_us; /* when that began */
    uint64_t until_us; /* when a pause would end that */
};

struct bulk {
    struct env *env;
    uint64_t last;              /* the client of the last small request */
    uint64_t last_us, other_us; /* when that came, and the last of any other client */
    uint64_t paid_us;           /* when the share will have paid for the work so far */
    struct list queue;          /* by request->turn_link */
    const struct request *serving;
    struct env_timer timer;
};

void bulk_init(struct bulk *bulk, struct env *env);
void bulk_fini(struct bulk *bulk);

/* The result is only compared. */
static inline uint64_t bulk_client_of(const struct bulk_origin *origin)
{
    return origin->process != 0 ? origin->process : (uintptr_t)origin;
}

/* Call for each small request that reads or writes data. */
static inline void bulk_note_request(struct bulk *bulk, const struct bulk_origin *origin,
                                     uint64_t now_us)
{
    if (now_us < origin->until_us && origin->bytes >= BULK_STREAM_BYTES) {
        return;
    }
    if (bulk_client_of(origin) != bulk->last) {
        bulk->last = bulk_client_of(origin);
        bulk->other_us = bulk->last_us;
    }
    bulk->last_us = now_us;
}

/* Making one page or large answer. Zeroed is none. */
struct bulk_work {
    struct bulk *bulk;
    uint64_t began_us;
    bool is_stream, gives_way;
};

/* Returns false if the request was queued. Its verb's look_again is then called in its turn. */
bool bulk_begin(struct request *request, struct bulk_work *work);
/* The request may have been freed by now. */
void bulk_end(const struct bulk_work *work);

/* Call one of these before the answer. A page that is not full ends the stream. */
void bulk_note_values(const struct request *request, size_t bytes);
void bulk_note_page(const struct request *request, bool is_full);

#endif
