/* The methods of the service History that manage rules and named snapshots, and purge keys. See
 * api.h. Each is one call of the client library, whose report becomes the response. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/history/rule_edit.h"
#include "door/api/api.h"
#include "door/door_private.h"

typedef void answer_fn(struct api_call *call, const struct cairn_history_report *report);

struct asking {
    struct api_call *call;
    answer_fn *answer;
};

static void asked(void *arg, int status, struct cairn_history_report *report)
{
    struct asking *asking = arg;

    if (status) {
        api_fail_history(asking->call, status);
    } else {
        asking->answer(asking->call, report);
    }
    free(report);
}

/* The nodes see only the gateway's address, so the claim tells their audit trail the client's. It is
 * left out for snapshots, which would store it. */
static void claim_client(struct api_call *call)
{
    const struct exchange *exchange = call->exchange;
    char claim[CAIRN_CLAIM_BYTES_MAX + 1] = "";

    if (exchange->carrier) {
        snprintf(claim, sizeof claim, "http:%s", env_conn_peer(exchange->door->env, exchange->raw));
    }
    cairn_claim(call->cairn, claim);
}

static void end_submit(struct api_call *call, int status)
{
    cairn_claim(call->cairn, NULL);
    if (status) {
        api_fail_history(call, status);
    } else {
        api_submitted(call, 0);
    }
}

static void ask(struct api_call *call, enum cairn_history_verb verb,
                struct cairn_history_request request, answer_fn *answer)
{
    struct asking *asking = api_alloc(call, 1, sizeof *asking);

    *asking = (struct asking){ call, answer };
    request.verb = verb;
    request.timeout_ms = call->timeout_ms;
    if (verb == CAIRN_HISTORY_STOP || verb == CAIRN_HISTORY_PURGE) {
        claim_client(call);
    }
    end_submit(call, cairn_history_submit(call->cairn, &request, asked, asking));
}

static struct cairn_history_request request_for(ProtobufCBinaryData prefix)
{
    return (struct cairn_history_request){ .prefix = prefix.data, .prefix_size = prefix.len };
}

static void answer_nothing(struct api_call *call, const struct cairn_history_report *report)
{
    Cairn__V1__Released response = CAIRN__V1__RELEASED__INIT;

    api_answer(call, &response.base);
}

/* --- Named snapshots */

/* The messages borrow from the report. */
static Cairn__V1__SnapshotInfo **snapshots_of(struct api_call *call,
                                              const struct cairn_history_report *report)
{
    Cairn__V1__SnapshotInfo **all =
        api_alloc(call, report->snapshot_count, sizeof(Cairn__V1__SnapshotInfo *));

    for (size_t i = 0; i < report->snapshot_count; i++) {
        const struct cairn_named_snapshot *from = &report->snapshots[i];
        Cairn__V1__SnapshotInfo *to = all[i] = api_alloc(call, 1, sizeof *to);
        cairn__v1__snapshot_info__init(to);
        to->name = (char *)from->name;
        to->prefix = (ProtobufCBinaryData){ from->prefix_size, (uint8_t *)from->prefix };
        to->user = (char *)from->user;
        to->created_at_us = from->created_us;
        to->bytes = from->bytes;
        to->incomplete = from->is_incomplete;
    }
    return all;
}

static void answer_snapshots(struct api_call *call, const struct cairn_history_report *report)
{
    Cairn__V1__ListSnapshotsResponse response = CAIRN__V1__LIST_SNAPSHOTS_RESPONSE__INIT;

    response.n_snapshots = report->snapshot_count;
    response.snapshots = snapshots_of(call, report);
    api_answer(call, &response.base);
}

static void list_snapshots_run(struct api_call *call)
{
    ask(call, CAIRN_HISTORY_LIST, (struct cairn_history_request){ 0 }, answer_snapshots);
}

static void answer_snapshot(struct api_call *call, const struct cairn_history_report *report)
{
    CHECK(report->snapshot_count == 1);
    api_answer(call, &snapshots_of(call, report)[0]->base);
}

static void create_snapshot_run(struct api_call *call)
{
    const Cairn__V1__CreateSnapshotRequest *request = call->request;
    struct cairn_history_request create = request_for(request->prefix);

    create.name = request->name;
    ask(call, CAIRN_HISTORY_SNAPSHOT_CREATE, create, answer_snapshot);
}

static void remove_snapshot_run(struct api_call *call)
{
    const Cairn__V1__RemoveSnapshotRequest *request = call->request;

    ask(call, CAIRN_HISTORY_SNAPSHOT_REMOVE,
        (struct cairn_history_request){ .name = request->name }, answer_nothing);
}

/* --- Rules */

/* The messages borrow from the report. */
static Cairn__V1__RuleInfo **rules_of(struct api_call *call,
                                      const struct cairn_history_report *report)
{
    Cairn__V1__RuleInfo **all = api_alloc(call, report->rule_count, sizeof(Cairn__V1__RuleInfo *));

    for (size_t i = 0; i < report->rule_count; i++) {
        const struct cairn_history_rule *from = &report->rules[i];
        Cairn__V1__RuleInfo *to = all[i] = api_alloc(call, 1, sizeof *to);
        cairn__v1__rule_info__init(to);
        to->prefix = (ProtobufCBinaryData){ from->prefix_size, (uint8_t *)from->prefix };
        to->keep_ms = from->keep_us / 1000;
        to->max_bytes = from->max_bytes;
        to->bytes = from->bytes;
        to->since_us = from->since_us;
    }
    return all;
}

static void answer_rules(struct api_call *call, const struct cairn_history_report *report)
{
    Cairn__V1__ListRulesResponse response = CAIRN__V1__LIST_RULES_RESPONSE__INIT;

    response.n_rules = report->rule_count;
    response.rules = rules_of(call, report);
    api_answer(call, &response.base);
}

static void list_rules_run(struct api_call *call)
{
    ask(call, CAIRN_HISTORY_LIST, (struct cairn_history_request){ 0 }, answer_rules);
}

static void answer_rule(struct api_call *call, const struct cairn_history_report *report)
{
    CHECK(report->rule_count == 1);
    api_answer(call, &rules_of(call, report)[0]->base);
}

static const char prefix_missing[] = "prefix is missing; an empty one means all keys";

struct editing {
    struct asking asking;
    struct cairn_rule_edit edit;
};

static void edited(void *arg, int status, struct cairn_history_report *report)
{
    struct editing *editing = arg;

    cairn_rule_edit_fini(&editing->edit);
    asked(&editing->asking, status, report);
}

static void edit_rule(struct api_call *call, const Cairn__V1__KeepHistoryRequest *request)
{
    struct editing *editing = api_alloc(call, 1, sizeof *editing);

    editing->asking = (struct asking){ call, answer_rule };
    editing->edit = (struct cairn_rule_edit){
        .prefix = request->prefix.data,
        .prefix_size = request->prefix.len,
        .given = { .keep_us = request->keep_ms * 1000, .max_bytes = request->max_bytes },
        .has_max_bytes = request->optional_max_bytes_case != 0,
        .is_forced = request->force,
        .timeout_ms = call->timeout_ms,
    };
    claim_client(call);
    end_submit(call, cairn_rule_edit_submit(call->cairn, &editing->edit, edited, editing));
}

static void keep_run(struct api_call *call)
{
    const Cairn__V1__KeepHistoryRequest *request = call->request;

    if (!request->required_prefix_case) {
        api_refuse(call, ERR_USAGE, prefix_missing);
    } else if (request->keep_ms == 0 || request->keep_ms > UINT64_MAX / 1000) {
        api_refuse(call, ERR_USAGE, "keep_ms must be a positive number of milliseconds");
    } else {
        edit_rule(call, request);
    }
}

static void stop_run(struct api_call *call)
{
    const Cairn__V1__StopHistoryRequest *request = call->request;

    if (request->required_prefix_case) {
        ask(call, CAIRN_HISTORY_STOP, request_for(request->prefix), answer_nothing);
    } else {
        api_refuse(call, ERR_USAGE, prefix_missing);
    }
}

/* --- Purge */

static void answer_purge(struct api_call *call, const struct cairn_history_report *report)
{
    Cairn__V1__PurgeKeyResponse response = CAIRN__V1__PURGE_KEY_RESPONSE__INIT;

    response.purged = report->purged;
    response.n_snapshots = report->snapshot_count;
    response.snapshots = snapshots_of(call, report);
    api_answer(call, &response.base);
}

static void purge_run(struct api_call *call)
{
    const Cairn__V1__PurgeKeyRequest *request = call->request;

    if (api_check_key(call, request->key)) {
        ask(call, CAIRN_HISTORY_PURGE, request_for(request->key), answer_purge);
    }
}

static const char for_administrators[] = "the user must be an administrator";

const struct api_operation api_list_snapshots = { &cairn__v1__list_snapshots_request__descriptor,
                                                  list_snapshots_run, NULL };
const struct api_operation api_create_snapshot = {
    &cairn__v1__create_snapshot_request__descriptor, create_snapshot_run,
    "the user must be allowed to write all keys with this prefix"
};
const struct api_operation api_remove_snapshot = {
    &cairn__v1__remove_snapshot_request__descriptor, remove_snapshot_run,
    "the user must be the snapshot's creator or an administrator"
};
const struct api_operation api_list_rules = { &cairn__v1__list_rules_request__descriptor,
                                              list_rules_run, NULL };
const struct api_operation api_keep = { &cairn__v1__keep_history_request__descriptor, keep_run,
                                        for_administrators };
const struct api_operation api_stop = { &cairn__v1__stop_history_request__descriptor, stop_run,
                                        for_administrators };
const struct api_operation api_purge = { &cairn__v1__purge_key_request__descriptor, purge_run,
                                         for_administrators };
