/* See quota_admin.h. A change replaces the setting on the condition that the node's copy was
 * current. If the meter or another client came first, the client gets ERR_BUSY and repeats it. */
#include "request/usage/quota_admin.h"

#include <inttypes.h>
#include <stdio.h>

#include "request/audit.h"
#include "request/usage/meter.h"

#define ACTION(name) CAIRN__V1__QUOTA_REQUEST__ACTION__##name

static const char *format_limit(bool is_set, uint64_t limit, char out[24])
{
    snprintf(out, 24, "%" PRIu64, limit);
    return !is_set ? "unchanged" : limit == QUOTA_NONE ? "none" : out;
}

static bool is_limit(uint64_t limit)
{
    return limit <= INT64_MAX || limit == QUOTA_NONE;
}

int quota_admin_admit(struct request *request, const Cairn__V1__UsageRequest *asked,
                      struct err *err)
{
    const Cairn__V1__QuotaRequest *change = asked->quota;
    struct span prefix = span_of(asked->prefix.data, asked->prefix.len);
    char bytes[24], keys[24];
    if (change->action == ACTION(LIST)) {
        return 0;
    }
    if (change->action != ACTION(SET) && change->action != ACTION(REMOVE)) {
        return err_set(err, ERR_UNSUPPORTED, "this node does not know that change of a quota");
    }
    if (!request_is_by_admin(request)) {
        return err_set(err, request_deny(request, "quota", prefix),
                       "only an administrator may change quotas");
    }
    int status = request_judge_writer(request);
    if (status != 0) {
        return err_set(err, status, "%s", request->refused ? request->refused : "");
    }
    if (change->action == ACTION(REMOVE)) {
        request_audit(request, "quota_remove", "prefix=%s", AUDIT_TEXT(prefix));
        return 0;
    }
    if (!is_limit(change->max_bytes) || !is_limit(change->max_keys)) {
        return err_set(err, ERR_USAGE, "a quota's limit must be less than 2^63");
    }
    if (internal_key_is_inside(prefix)) {
        return err_set(err, ERR_USAGE, "quotas do not apply to internal keys");
    }
    request_audit(request, "quota_set", "prefix=%s bytes=%s keys=%s", AUDIT_TEXT(prefix),
                  format_limit(change->sets_bytes, change->max_bytes, bytes),
                  format_limit(change->sets_keys, change->max_keys, keys));
    return 0;
}

/* --- On the primary */

static size_t count_quotas(const struct request *request)
{
    const struct quota_list *list = request_owner(request)->quotas;
    return list ? list->count : 0;
}

static void answer_list(struct request *request, const struct rights_user *user)
{
    struct buf packed = { 0 };
    bool has_memory = true;
    for (size_t i = 0; i < count_quotas(request) && has_memory; i++) {
        struct quota quota = meter_read(request_owner(request), i);
        quota.inodes.size = 0;
        if (quota_is_visible(&quota, user)) {
            has_memory = quota_pack(&quota, env_gate(request->host->env, MEM_ANSWER), &packed);
        }
    }
    if (has_memory) {
        struct conn_piece piece = { buf_span(&packed), NULL };
        request_answer(request, 0, 0, NULL, &piece, packed.size > 0);
    } else {
        request_fail(request, ERR_NO_MEMORY, NULL);
    }
    buf_fini(&packed);
}

/* The new list, while it is being built. */
struct edit {
    struct buf packed;
    struct mem_gate *gate;
    size_t count, prefix_bytes;
    bool is_starved;
};

static void append(struct edit *edit, const struct quota *quota)
{
    edit->is_starved = edit->is_starved || !quota_pack(quota, edit->gate, &edit->packed);
    edit->count++;
    edit->prefix_bytes += quota->prefix.size;
}

static void change_list(struct request *request, const Cairn__V1__UsageRequest *asked)
{
    const struct requests *requests = request_owner(request);
    const Cairn__V1__QuotaRequest *change = asked->quota;
    struct edit edit = { .gate = env_gate(request->host->env, MEM_REQUEST) };
    struct quota changed = { .prefix = span_of(asked->prefix.data, asked->prefix.len),
                             .max_bytes = QUOTA_NONE,
                             .max_keys = QUOTA_NONE };
    size_t i = 0, count = count_quotas(request);
    for (; i < count; i++) {
        struct quota quota = meter_read(requests, i);
        int order = span_compare(quota.prefix, changed.prefix);
        if (order > 0) {
            break;
        }
        if (order < 0) {
            append(&edit, &quota);
        } else {
            changed = quota;
        }
    }
    changed.max_bytes = change->sets_bytes ? change->max_bytes : changed.max_bytes;
    changed.max_keys = change->sets_keys ? change->max_keys : changed.max_keys;
    if (change->action == ACTION(SET)) {
        append(&edit, &changed);
    }
    for (; i < count; i++) {
        struct quota quota = meter_read(requests, i);
        append(&edit, &quota);
    }
    if (edit.is_starved) {
        request_fail(request, ERR_NO_MEMORY, NULL);
    } else if (change->action == ACTION(SET) && changed.max_bytes == QUOTA_NONE &&
               changed.max_keys == QUOTA_NONE) {
        request_fail(request, ERR_USAGE,
                     "a quota needs at least one limit; `cairn quota remove` lifts both");
    } else if (edit.count > LIMIT_QUOTAS || edit.prefix_bytes > LIMIT_QUOTA_PREFIX_BYTES) {
        request_fail(request, ERR_LIMIT,
                     "a cluster has at most 1000 quotas, whose prefixes may take 64 KiB together");
    } else {
        setting_replace(request, SETTING_QUOTAS, buf_span(&edit.packed),
                        requests->settings[SETTING_QUOTAS].version);
    }
    buf_fini(&edit.packed);
}

void quota_admin_serve(struct request *request, const Cairn__V1__UsageRequest *asked,
                       const struct rights_user *user, struct store_replica *control)
{
    struct record record;
    struct err err;
    int status = store_get(control, span_of_string(setting_key(SETTING_QUOTAS)), &record, &err);
    if (status != 0 && status != ERR_NOT_FOUND) {
        request_fail(request, status, err.text);
    } else if (status == 0 &&
               record.version > request_owner(request)->settings[SETTING_QUOTAS].version) {
        request_park(request); /* the node is about to take the list that it has applied */
    } else if (asked->quota->action == ACTION(LIST)) {
        answer_list(request, user);
    } else {
        change_list(request, asked);
    }
}
