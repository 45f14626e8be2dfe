/* Requests of the verb history: rules, named snapshots, points in the past and purges.
 *
 * The nodes do all the work (request/history/verb_history.c). A request is repeated until its deadline. All
 * its attempts carry one random token, by which the nodes recognize a change that has already been
 * made. The report is one allocation, which the callback frees. */
#include <stdio.h>

#include "base/point.h"
#include "client/core_private.h"
#include "proto/history.pb-c.h"

enum { MESSAGE_BYTES_MAX = LIMIT_KEY_BYTES + POINT_TEXT_BYTES_MAX + CAIRN_CLAIM_BYTES_MAX + 64 };

struct history_call {
    struct core *core;
    cairn_history_done done;
    void *arg;
};

static const void *place(uint8_t **at, const void *bytes, size_t size)
{
    uint8_t *copy = *at;
    if (size > 0) {
        memcpy(copy, bytes, size);
    }
    copy[size] = '\0';
    *at += size + 1;
    return copy;
}

/* `packed_size` bounds the total size of the message's strings. Returns NULL if out of memory. */
static struct cairn_history_report *
make_report(struct core *core, const Cairn__V1__HistoryReport *from, size_t packed_size)
{
    struct cairn_history_report *report;
    struct cairn_history_rule *rules;
    struct cairn_named_snapshot *snapshots;
    report =
        mem_try_alloc(core->gate, sizeof *report + from->n_rules * (sizeof *rules + 1) +
                                      from->n_snapshots * (sizeof *snapshots + 3) + packed_size);
    if (!report) {
        return NULL;
    }
    rules = (struct cairn_history_rule *)(report + 1);
    snapshots = (struct cairn_named_snapshot *)(rules + from->n_rules);
    uint8_t *at = (uint8_t *)(snapshots + from->n_snapshots);
    *report =
        (struct cairn_history_report){ rules,      from->n_rules, snapshots, from->n_snapshots,
                                       from->time, from->purged };
    for (size_t i = 0; i < from->n_rules; i++) {
        const Cairn__V1__HistoryRule *rule = from->rules[i];
        rules[i] = (struct cairn_history_rule){ .prefix_size = rule->prefix.len,
                                                .keep_us = rule->keep_us,
                                                .max_bytes = rule->max_bytes,
                                                .bytes = rule->bytes,
                                                .since = rule->since,
                                                .since_us = rule->since_us };
        rules[i].prefix = place(&at, rule->prefix.data, rule->prefix.len);
    }
    for (size_t i = 0; i < from->n_snapshots; i++) {
        const Cairn__V1__NamedSnapshot *snapshot = from->snapshots[i];
        snapshots[i] = (struct cairn_named_snapshot){ .prefix_size = snapshot->prefix.len,
                                                      .time = snapshot->time,
                                                      .created_us = snapshot->created_us,
                                                      .bytes = snapshot->bytes,
                                                      .is_incomplete = snapshot->is_incomplete };
        snapshots[i].name = place(&at, snapshot->name, strlen(snapshot->name));
        snapshots[i].user = place(&at, snapshot->user, strlen(snapshot->user));
        snapshots[i].prefix = place(&at, snapshot->prefix.data, snapshot->prefix.len);
    }
    return report;
}

static int take_report(struct core *core, struct span packed, struct cairn_history_report **out)
{
    struct arena arena = { .gate = core->gate };
    ProtobufCAllocator allocator = message_allocator(&arena);
    const Cairn__V1__HistoryReport *message =
        message_unpack(&cairn__v1__history_report__descriptor, &allocator, packed);
    *out = message ? make_report(core, message, packed.size) : NULL;
    int status = *out ? 0 : message || arena.has_refused ? ERR_NO_MEMORY : ERR_PROTOCOL;
    arena_fini(&arena);
    return status;
}

static void history_answered(void *arg, int status, const struct frame *frame)
{
    const struct history_call *call = arg;
    struct cairn_history_report *report = NULL;
    if (status == 0) {
        status = take_report(call->core, frame->payload, &report);
        if (status != 0) {
            core_set_error(call->core, status, NULL);
        }
    } else if (status == ERR_UNKNOWN_VERB) {
        status = ERR_UNSUPPORTED;
        core_set_error(call->core, status, "history needs Cairn 0.2.0 on all nodes");
    }
    call->done(call->arg, status, report);
}

/* Checks only what packing needs. The nodes check the rest. */
static int check_request(struct core *core, const struct cairn_history_request *request)
{
    int status = ERR_USAGE;
    const char *detail = NULL;
    if ((unsigned)request->verb > CAIRN_HISTORY_SNAPSHOT_REMOVE ||
        (request->prefix_size > 0 && !request->prefix)) {
        detail = "malformed history request";
    } else if (request->prefix_size > LIMIT_KEY_BYTES) {
        status = ERR_KEY_TOO_LONG;
    } else if (request->name && strlen(request->name) > POINT_TEXT_BYTES_MAX) {
        detail = request->verb == CAIRN_HISTORY_RESOLVE ? point_forms_text : point_name_text;
    } else {
        return 0;
    }
    core_set_error(core, status, detail);
    return status;
}

int core_history_submit(struct core *core, const struct cairn_history_request *request,
                        cairn_history_done done, void *arg, uint64_t now_us, uint64_t *id)
{
    int status = check_request(core, request);
    if (status != 0) {
        return status;
    }
    Cairn__V1__HistoryRequest message = CAIRN__V1__HISTORY_REQUEST__INIT;
    uint8_t packed[MESSAGE_BYTES_MAX];
    message.action = (Cairn__V1__HistoryRequest__Action)request->verb;
    message.prefix = (ProtobufCBinaryData){ request->prefix_size, (uint8_t *)request->prefix };
    message.name = (char *)(request->name ? request->name : "");
    message.keep_us = request->keep_us;
    message.max_bytes = request->max_bytes;
    message.is_forced = request->is_forced;
    message.token = core_random(core) | 1;
    message.claim = core->claim;
    CHECK(message_size(&message.base) <= sizeof packed);
    struct history_call call = { core, done, arg };
    struct ask_control asked = {
        .verb = VERB_HISTORY,
        .message = span_of(packed, message_pack(&message.base, packed)),
        .is_change = request->verb != CAIRN_HISTORY_LIST && request->verb != CAIRN_HISTORY_RESOLVE,
        .timeout_ms = request->timeout_ms,
        .done = history_answered,
        .state = span_of(&call, sizeof call),
    };
    return ask_control(core, &asked, now_us, id);
}
