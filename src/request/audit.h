/* The audit trail: one log event for each administrative change (docs/guides/access.md#the-audit-trail).
 *
 *   event=audit action=user_add user=root from=10.0.0.7:41022 result=ok name=ann admin=no
 *
 * A verb calls request_audit once it has checked the client's rights, and before it makes or
 * forwards the change. The event is logged when the request ends, because only then is its result
 * known. Only the node that has the client's connection logs it, so a forwarded request gives one
 * event, with the client's own address. */
#ifndef REQUEST_AUDIT_H
#define REQUEST_AUDIT_H

#include "base/bytes.h"

struct request;

/* Adds an event to the request. `action` is a constant such as "quota_set". The format gives the
 * details as NAME=VALUE pairs. Pass all text that a client chose through AUDIT_TEXT, and never pass
 * a token or a value. It does nothing for a request from another node, and cannot fail.
 *
 *   request_audit(request, "quota_set", "prefix=%s bytes=%" PRIu64, AUDIT_TEXT(prefix), bytes); */
void request_audit(struct request *request, const char *action, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* After request_audit: sets *mark to `value` when that event is logged, so that the verb can leave
 * out repetitions. `mark` must be part of the client's connection. */
void request_audit_mark(struct request *request, uint64_t *mark, uint64_t value);

/* Returns the bytes in double quotes, with \xNN for all that is not printable ASCII, and for quotes
 * and backslashes. Text that does not fit is cut, and "..." follows the closing quote. The result
 * of the macro lives until the end of the enclosing block. */
enum { AUDIT_TEXT_BYTES = 520 };
const char *audit_quote(struct span bytes, char out[AUDIT_TEXT_BYTES]);
#define AUDIT_TEXT(bytes) audit_quote(bytes, (char[AUDIT_TEXT_BYTES]){ 0 })

/* For request.c: logs the request's events, unless `status` proves that it changed nothing. */
void audit_finish(struct request *request, int status);

#endif
