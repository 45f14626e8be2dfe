/* Feeds a query's page from an index instead of a scan (store/index/store_index.h).
 *
 * It chooses among the indexes that suit the query, asks the store for their candidates, and passes
 * the records to query_page_add in key order. So the page is one that a scan could have given,
 * except for records that cannot match. It lives in the request's arena.
 *
 * A page of a scan uses an index if the scan lies within its prefix, and reads the present or a
 * read snapshot. Waiting for prepared transactions, hiding expired keys and validating reads work
 * on key ranges, exactly as without an index. If a node forwards a part of a scan, each node uses
 * its own indexes. */
#ifndef REQUEST_INDEX_PAGE_H
#define REQUEST_INDEX_PAGE_H

#include "request/scan/query_page.h"

struct index_page;
struct store_snapshot;

/* Returns NULL if no index suits the query, or if there is no memory. `snapshot` is NULL unless the
 * scan reads one. A scan of the past cannot use an index. */
struct index_page *index_page_begin(struct request *request, const Cairn__V1__ScanRequest *asked,
                                    const struct query_program *program,
                                    struct store_snapshot *snapshot, struct query_page *query);
/* Whether one lookup should serve all partitions: the best path reduces, and is not filtered
 * (query/index_path.h). `page` may be NULL. */
bool index_page_merges(const struct index_page *page);
/* Examines the candidates of these replicas from the key `from` on. Returns 1 if the page ends
 * before the last of them, 0 if it does not, or an error. After ERR_NOT_FOUND nothing was examined,
 * and the caller must scan the replicas. */
int index_page_feed(struct index_page *page, struct store_replica *const *replicas, size_t count,
                    struct span from, struct err *err);
/* For an unordered page, if index_page_merges is true. Like index_page_feed, but never returns 1:
 * it examines all candidates of these replicas, or none. After ERR_NOT_FOUND, the caller must feed
 * the replicas one by one. */
int index_page_feed_all(struct index_page *page, struct store_replica *const *replicas,
                        size_t count, struct span from, struct err *err);
/* Completes the response. `page` may be NULL. */
void index_page_end(struct index_page *page, Cairn__V1__ScanResponse *response);

#endif
