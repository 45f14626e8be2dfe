/* See reporter.h. A node has at most one report in flight, so nothing piles up in an outage. */
#include "client/mounts/reporter.h"

#include <stdio.h>

#include "base/level.h"
#include "client/client_private.h"
#include "client/core_private.h"
#include "wire/mount_record.h"

_Static_assert(3 * REPORTER_INTERVAL_MS < MOUNT_SILENT_MS, "a lost report must not mean silence");

struct delivery {
    struct question question;
    struct reporter *reporter;
};

struct reporter {
    struct cairn *cairn;
    uint64_t id, sequence, opened_us;
    struct buf message; /* the newest report */
    bool is_delivered;
    struct delivery deliveries[LIMIT_NODES]; /* by the node's index in the topology */
};

static void send_report(struct core *core, struct question *question, uint64_t request_id)
{
    const struct reporter *reporter = container_of(question, struct delivery, question)->reporter;
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_MOUNTS,
                           .request_id = request_id,
                           .message = buf_span(&reporter->message) };
    link_send_packed(core, question->link, &frame);
}

static int answered(struct core *core, struct question *question, const struct frame *frame)
{
    struct reporter *reporter = container_of(question, struct delivery, question)->reporter;
    reporter->is_delivered |= frame && frame->status == 0;
    return 0;
}

struct reporter *reporter_open(struct cairn *cairn, uint64_t id)
{
    struct reporter *reporter = MEM_NEW(struct reporter);
    reporter->cairn = cairn;
    reporter->id = id ? id : 1;
    reporter->opened_us = sockets_now_us();
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        reporter->deliveries[i] =
            (struct delivery){ { .send = send_report, .answered = answered }, reporter };
    }
    return reporter;
}

static char *cut(const char *text, char out[MOUNT_TEXT_BYTES_MAX + 1])
{
    snprintf(out, MOUNT_TEXT_BYTES_MAX + 1, "%s", text);
    return out;
}

static void pack(struct reporter *reporter, const struct reporter_facts *facts, bool has_ended)
{
    char texts[3][MOUNT_TEXT_BYTES_MAX + 1];
    MountRecord record = CAIRN__V1__MOUNT_RECORD__INIT;
    Cairn__V1__MountsRequest request = CAIRN__V1__MOUNTS_REQUEST__INIT;
    record.id = reporter->id;
    record.sequence = ((uint64_t)facts->recoveries << 32) + ++reporter->sequence;
    record.host = cut(facts->host, texts[0]);
    record.mount_point = cut(facts->mount_point, texts[1]);
    record.rescue_directory = cut(facts->rescue_directory, texts[2]);
    record.uptime_ms = facts->earlier_ms + (sockets_now_us() - reporter->opened_us) / 1000;
    record.unstored_files = facts->unstored_files;
    record.unstored_s = facts->unstored_s;
    record.rescued_files = facts->rescued_files;
    record.recoveries = facts->recoveries;
    record.lost_files = facts->lost_files;
    record.lost_s = facts->lost_s;
    record.is_stopped = facts->is_stopped && !has_ended;
    record.has_more_unfinished = facts->unfinished_count > MOUNT_UNFINISHED_MAX;
    record.n_unfinished = record.has_more_unfinished ? 0 : facts->unfinished_count;
    record.unfinished = (uint64_t *)(uintptr_t)facts->unfinished;
    const struct core *core = reporter->cairn->core;
    if (!has_ended && core->topology && core->topology->feature_level >= LEVEL_0_8) {
        record.fenced_holders = facts->fenced_holders;
    }
    record.has_ended = has_ended;
    request.report = &record;
    size_t size = cairn__v1__mounts_request__get_packed_size(&request);
    reporter->message.size = 0;
    cairn__v1__mounts_request__pack(&request, buf_extend(&reporter->message, size));
    reporter->is_delivered = false;
}

static void ask_nodes(struct reporter *reporter)
{
    struct core *core = reporter->cairn->core;
    sockets_touch(reporter->cairn->sockets);
    core_set_now(core, sockets_now_us());
    if (!core->topology) {
        core->topology_wanted = true;
        return;
    }
    CHECK(core->topology->node_count <= LIMIT_NODES);
    for (size_t i = 0; i < core->topology->node_count; i++) {
        struct question *question = &reporter->deliveries[i].question;
        struct link *link = core->node_links[i];
        if (!question->link && link && link_is_usable(link)) {
            question_ask(core, question, link);
        }
    }
}

void reporter_send(struct reporter *reporter, const struct reporter_facts *facts)
{
    pack(reporter, facts, false);
    ask_nodes(reporter);
}

static void withdraw_all(struct reporter *reporter)
{
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        question_withdraw(&reporter->deliveries[i].question);
    }
}

static bool is_awaited(const struct reporter *reporter)
{
    for (size_t i = 0; i < LIMIT_NODES && !reporter->is_delivered; i++) {
        if (reporter->deliveries[i].question.link) {
            return true;
        }
    }
    return false;
}

void reporter_close(struct reporter *reporter, const struct reporter_facts *facts, uint32_t wait_ms)
{
    uint64_t now_us = sockets_now_us(), end_us = now_us + (uint64_t)wait_ms * 1000;
    withdraw_all(reporter);
    pack(reporter, facts, true);
    ask_nodes(reporter);
    for (; is_awaited(reporter) && now_us < end_us; now_us = sockets_now_us()) {
        link_flush_all(reporter->cairn->core);
        sockets_poll(reporter->cairn->sockets, (int64_t)(end_us - now_us));
    }
    withdraw_all(reporter);
    buf_fini(&reporter->message);
    mem_free(reporter);
}
