/* Builds the page of a scan that has a query (query/README.md). merged_page.c reads the records and
 * passes each to query_page_add, until the page is full.
 *
 * A page is full after a fixed amount of work, however few records matched. So a scan holds up the
 * node's other requests no longer than that. The page lives in the request's arena.
 *
 * A page may be empty, and says where the next one begins. It examines about 700 records of 200
 * bytes, but only 90 while the node is serving gets or writes. Those then wait less, and the query
 * takes longer.
 *
 * A page in key order opens a cursor for each of the node's partitions, which would dominate such a
 * short page. It is therefore longer on a node with many partitions. An *unordered* page reads one
 * partition after another. A node makes one only if it holds all the partitions asked for and the
 * user's rights leave one contiguous range; otherwise the client continues with merged pages. */
#ifndef REQUEST_QUERY_PAGE_H
#define REQUEST_QUERY_PAGE_H

#include "query/query_program.h"
#include "request/request_private.h"
#include "wire/scan_page.h"

/* Any page, with a query or without, ends once it has added this much to store_verified_bytes. */
enum { PAGE_VERIFIED_MAX = 16 << 20 };

struct query_page;

/* Begins a page that appends its entries to `payload`. `cursor_count` is the number of cursors that
 * are merged for it. Returns NULL if there is no memory. */
struct query_page *query_page_begin(struct request *request, const Cairn__V1__ScanRequest *asked,
                                    const struct query_program *program, size_t cursor_count,
                                    struct buf *payload);
bool query_page_is_full(const struct query_page *page);
/* Whether another entry would fit, however much work was done. */
bool query_page_has_room(const struct query_page *page);
/* See query_top_bound. */
struct span query_page_top_bound(const struct query_page *page);
/* Counts the work of a lookup in an index, and the records that it has read and dropped. If
 * a lookup has served, the page is not a short one. */
void query_page_note_lookup(struct query_page *page, size_t steps, size_t dropped, bool has_served);
/* Lets the page end only for lack of room. For entries whose number is bounded otherwise. */
void query_page_unbound_work(struct query_page *page);
/* Counts the work of opening one more cursor. */
void query_page_note_cursor(struct query_page *page);
/* Passes over a key that does not exist in the state that is read. */
void query_page_skip(struct query_page *page, struct span key);
/* Examines an entry that has its value. Its bytes must stay valid until query_page_end. Returns 0
 * or ERR_NO_MEMORY. */
int query_page_add(struct query_page *page, const struct scan_page_entry *entry, struct err *err);
/* Completes the payload and the response, and frees the page's memory. Call it even after an error.
 * `status` is negative for an error, 1 if the scan continues after the last entry examined, and
 * otherwise 0. Returns `status` or ERR_NO_MEMORY. */
int query_page_end(struct query_page *page, int status, Cairn__V1__ScanResponse *response,
                   struct err *err);

#endif
