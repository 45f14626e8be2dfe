/* Reads one page of a partition's journal for the verb log (verb_journal.c). It applies every filter of
 * the request except the user's rights. */
#ifndef REQUEST_JOURNAL_PAGE_H
#define REQUEST_JOURNAL_PAGE_H

#include "proto/log.pb-c.h"
#include "request/request_private.h"

/* The keys that a request is about: `key` if it is not empty, else [from, to). */
struct journal_keys {
    struct span key, from, to;
    uint8_t room[LIMIT_KEY_BYTES];
};

/* The request's key must be within LIMIT_KEY_BYTES. *out borrows from it. */
void journal_keys_init(struct journal_keys *out, const Cairn__V1__JournalRequest *asked);

/* Fills *page with copies in the request's memory. `asked->after` and page->resume are positions of
 * the store. Returns 0, ERR_NO_HISTORY, ERR_NO_MEMORY or an error of the store. */
int journal_page_read(struct request *request, const Cairn__V1__JournalRequest *asked,
                      struct store_replica *store, Cairn__V1__JournalResponse *page,
                      struct err *err);

#endif
