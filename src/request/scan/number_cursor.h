/* Reads the numbered keys of a scan (query/key_numbers.h) in order, from all of its partitions on
 * this node at once. It forms each key, and looks it up if its partition was added.
 *
 * The cursor lives in the request's arena, and is valid until the end of the turn. */
#ifndef REQUEST_NUMBER_CURSOR_H
#define REQUEST_NUMBER_CURSOR_H

#include "query/key_numbers.h"
#include "request/request_private.h"

struct number_cursor;
struct store_snapshot;

/* `snapshot` is NULL unless the scan reads one. Returns NULL if there is no memory. */
struct number_cursor *number_cursor_new(struct request *request,
                                        const Cairn__V1__ScanRequest *asked,
                                        const struct key_numbers *numbers,
                                        struct store_snapshot *snapshot);
void number_cursor_add(struct number_cursor *cursor, uint32_t group, struct store_replica *replica);
/* Like store_cursor_next. One call may pass over all of the keys, if none exists. */
int number_cursor_next(struct number_cursor *cursor, struct span *key, struct record *record,
                       struct err *err);

#endif
