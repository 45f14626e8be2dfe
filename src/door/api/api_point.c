/* What the operations of history share: points in the past, transaction ids and error messages.
 * See api.h. */
#include <stdlib.h>

#include "door/api/api.h"

const char *api_history_detail(const struct cairn *cairn, int code, char out[API_DETAIL_BYTES])
{
    const char *text = cairn_last_error(cairn);
    const char *colon = strstr(text, ": ");
    bool is_about_catalog =
        code == ERR_NOT_FOUND || code == ERR_EXISTS || code == ERR_CONDITION_FAILED;

    /* The standard texts of these codes speak of keys, but this is about a snapshot or a rule. */
    if (colon && is_about_catalog) {
        text = colon + 2;
    }
    /* Another request on the handle may have failed since, for another reason. */
    if (code == ERR_SHARE) {
        text = strstr(text, ": user ");
        text = text && strstr(text, " per user; ") ? text + 2 : "";
    }
    if (code == ERR_QUOTA) { /* the two texts of request/usage/quota_guard.c */
        const char *start = strstr(text, ": the quota of \"");
        start = start ? start : strstr(text, ": replaced large values under \"");
        text = start ? start + 2 : "";
    }
    size_t size = strnlen(text, API_DETAIL_BYTES - 1);

    /* Other messages may name the addresses of nodes. */
    if (size == 0 || (!is_about_catalog && code != ERR_USAGE && code != ERR_NO_HISTORY &&
                      code != ERR_PURGED && code != ERR_LIMIT && code != ERR_UNSUPPORTED &&
                      code != ERR_SHARE && code != ERR_QUOTA)) {
        return NULL;
    }
    for (size_t i = 0; i < size; i++) { /* it may quote a key that is not UTF-8 */
        out[i] = (char)(text[i] >= ' ' && text[i] <= '~' ? text[i] : '?');
    }
    out[size] = '\0';
    return out;
}

/* Ends the call with `code`, and with the library's message for `status`. */
static void fail_as(struct api_call *call, int status, int code)
{
    char detail[API_DETAIL_BYTES];

    if (api_history_detail(call->cairn, status, detail)) {
        api_refuse(call, code, "%s", detail);
    } else {
        api_fail(call, code);
    }
}

void api_fail_history(struct api_call *call, int code)
{
    fail_as(call, code, code);
}

static void resolved(void *arg, int status, struct cairn_history_report *report)
{
    struct api_call *call = arg;

    if (status) {
        fail_as(call, status, api_point_error(status));
        return;
    }
    *call->resolved_time = report->time;
    free(report);
    if (!api_stops(call, 0)) {
        call->on_resolved(call);
    }
}

void api_resolve(struct api_call *call, const char *point, uint64_t *time,
                 void (*then)(struct api_call *call))
{
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_RESOLVE,
                                             .name = point,
                                             .timeout_ms = call->timeout_ms };

    if (!point[0]) {
        then(call);
        return;
    }
    call->resolved_time = time;
    call->on_resolved = then;
    int status = cairn_history_submit(call->cairn, &request, resolved, call);
    if (status) {
        api_fail_history(call, status);
    } else {
        api_submitted(call, 0);
    }
}

bool api_take_commit(struct api_call *call, const char *text, struct cairn_commit *out)
{
    if (cairn_commit_parse(text, out) && out->time != 0) {
        return true;
    }
    api_refuse(call, ERR_USAGE, "transaction must be an id such as 6629c1a04e7d3000-17");
    return false;
}

char *api_commit_text(struct api_call *call, struct cairn_commit commit)
{
    char *text = api_alloc(call, CAIRN_COMMIT_ID_BYTES, 1);

    cairn_commit_format(commit, text);
    return text;
}

ProtobufCBinaryData api_copy(struct api_call *call, struct span bytes)
{
    ProtobufCBinaryData copy = { bytes.size, api_alloc(call, bytes.size + 1, 1) };

    if (bytes.size > 0) {
        memcpy(copy.data, bytes.data, bytes.size);
    }
    return copy;
}
