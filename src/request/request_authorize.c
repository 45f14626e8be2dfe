/* Authorization: checks ("judges") whether a client's user may read, write or list a key. These
 * functions check only in a cluster that has users. See access.h.
 *
 * The verbs call the request_refuse_… functions through the request_judge_… wrappers of
 * request_private.h, which skip requests that need no check. request.c first identifies the user
 * with request_refuse_asker. Each function returns 0 or an error with which the caller fails the
 * request; a denial is also counted and logged. The text of a denial and the bounds from
 * request_narrow are stored in the request's memory. */
#include "base/quota.h"
#include "request/request_private.h"
#include "request/files/tickets.h"

static void log_denial(struct request *request, const char *what, struct span key, int status)
{
    struct requests *requests = request_owner(request);
    struct access_refusal refusal = { what, key, status };
    requests->host.counters->requests_denied++;
    access_log_refusal(&requests->access, requests->host.env, requests->host.logger,
                       request->origin->principal, &refusal);
}

int request_refuse_asker(struct request *request, const char **text)
{
    struct principal *principal = request->origin->principal;
    int status = principal ? access_identify(&request_owner(request)->access, principal, text)
                           : ERR_UNAUTHENTICATED;
    if (status == 0) {
        *text = NULL;
    } else if (principal && status != ERR_UNAVAILABLE) {
        log_denial(request, "ask", span_of(NULL, 0), status);
    }
    return status;
}

/* The error names the key, because a transaction or a range has several. */
int request_deny(struct request *request, const char *what, struct span key)
{
    char text[ACCESS_TEXT_BYTES];
    size_t size = strlen(access_escape(key, text)) + 1;
    char *copy = request_try_alloc(request, size);
    request->refused = copy ? memcpy(copy, text, size) : NULL;
    log_denial(request, what, key, ERR_DENIED);
    return ERR_DENIED;
}

/* Here and below, the user was identified when the request arrived, in this turn. */
int request_refuse_read(struct request *request, struct span key)
{
    const struct rights_user *user = request->origin->principal->user;
    return tickets_may_read(request, key) ||
                   generation_is_used_by(request_owner(request), user, key)
               ? 0
               : request_deny(request, "read", key);
}

int request_refuse_write(struct request *request, const struct batch_item *write)
{
    if (!rights_allow(request->origin->principal->user, RIGHTS_WRITE, write->key) &&
        !tickets_allow_write(request, write)) {
        return request_deny(request, "write", quota_charged_key(write->key));
    }
    if (!tickets_allow_references(request, write)) {
        return request_deny(request, "link", write->key);
    }
    tickets_note_write(request, write);
    if (request->account) {
        request->account->load.counts.writes++;
    }
    return 0;
}

bool request_take_author(const struct request *request, const Cairn__V1__Session *session,
                         struct author *out)
{
    if (request_is_judged(request)) {
        out->user = span_of_string(request->origin->principal->user->name);
    } else if (session && session->user[0] && request->origin && request->origin->is_node) {
        out->user = span_of_string(session->user);
    }
    if (session && session->claim[0]) {
        out->claim = span_of_string(session->claim);
    }
    return out->user.size <= AUTHOR_USER_BYTES_MAX && author_text_is_valid(out->claim);
}

/* Copies bytes of the list of users into the request, which may outlive that list. Returns false if
 * out of memory. */
static bool copy_to_request(struct request *request, struct span *bytes)
{
    uint8_t *copy = bytes->size > 0 ? request_try_alloc(request, bytes->size) : NULL;
    if (copy) {
        memcpy(copy, bytes->data, bytes->size);
        bytes->data = copy;
    }
    return copy || bytes->size == 0;
}

int request_narrow(struct request *request, bool is_reverse, struct span *from, struct span *to,
                   struct span *next)
{
    struct span asked = *from;
    *next = span_of(NULL, 0);
    if (!request_is_judged(request)) {
        return 0;
    }
    if (!rights_narrow(request->origin->principal->user, is_reverse, from, to, next)) {
        return request_deny(request, "list", asked);
    }
    return copy_to_request(request, from) && copy_to_request(request, to) &&
                   copy_to_request(request, next)
               ? 0
               : ERR_NO_MEMORY;
}
