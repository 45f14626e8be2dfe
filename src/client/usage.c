/* See usage.h. Each *lane* reads the pages of one partition after another.
 *
 * There are eight lanes. The client keeps a row for each name that the nodes send, and for each
 * directory in which such names fork. It prints the directories in between from those rows, so its
 * memory does not grow with the depth. */
#include "client/usage.h"

#include "client/client_private.h"
#include "client/core_private.h"
#include "proto/usage.pb-c.h"

enum { LANES = 8 };

struct lane {
    struct reading *reading;
    uint64_t request; /* 0: idle */
    uint32_t partition;
};

struct reading {
    struct core *core;
    const struct usage_options *options;
    struct lane lanes[LANES];
    uint32_t next_partition, partition_count, busy_count;
    int status;
    bool is_done;
};

static void on_page(void *arg, int status, const struct frame *frame);

/* Asks for the page after `last`, or for the first page of the next partition if that is NULL. */
static int ask_page(struct lane *lane, const Cairn__V1__UsageResponse *last)
{
    struct reading *reading = lane->reading;
    const struct usage_options *options = reading->options;
    Cairn__V1__UsageRequest request = CAIRN__V1__USAGE_REQUEST__INIT;
    struct buf packed = { 0 };
    if (last) {
        request.phase = last->phase;
        request.from = last->from;
        request.after = last->after;
    } else if (reading->next_partition < reading->partition_count) {
        lane->partition = reading->next_partition++;
    } else {
        return 0;
    }
    request.prefix =
        (ProtobufCBinaryData){ options->prefix.size, (uint8_t *)(uintptr_t)options->prefix.data };
    request.depth = options->depth;
    request.lists_keys = options->lists_keys;
    request.wants_all = true;
    request.partition = lane->partition;
    message_pack(&request.base, buf_extend(&packed, message_size(&request.base)));
    struct ask_control asked = { .verb = VERB_USAGE,
                                 .message = buf_span(&packed),
                                 .done = on_page,
                                 .state = span_of((const void *)&lane, sizeof(struct lane *)) };
    int status = ask_control(reading->core, &asked, reading->core->now_us, &lane->request);
    reading->busy_count += status == 0;
    buf_fini(&packed);
    return status;
}

static int take_page(struct lane *lane, const struct frame *frame)
{
    const struct usage_options *options = lane->reading->options;
    struct reader page = reader_of(frame->payload);
    struct usage_row row;
    while (usage_page_next(&page, &row)) {
        options->visit(options->arg, &row);
    }
    Cairn__V1__UsageResponse *response =
        cairn__v1__usage_response__unpack(NULL, frame->message.size, frame->message.data);
    if (!response) {
        return ERR_PROTOCOL;
    }
    bool has_more = response->phase != CAIRN__V1__USAGE_REQUEST__PHASE__DONE;
    int status = page.bad ? ERR_PROTOCOL : ask_page(lane, has_more ? response : NULL);
    cairn__v1__usage_response__free_unpacked(response, NULL);
    return status;
}

static void on_page(void *arg, int status, const struct frame *frame)
{
    struct lane *lane = *(struct lane **)arg;
    struct reading *reading = lane->reading;
    lane->request = 0;
    reading->busy_count--;
    if (reading->status == 0) {
        reading->status = status ? status : take_page(lane, frame);
    }
    reading->is_done = reading->status != 0 || reading->busy_count == 0;
}

int usage_read(struct cairn *cairn, const struct usage_options *options)
{
    struct reading reading = { .core = cairn->core, .options = options, .next_partition = 1 };
    int status = client_wait_for_topology(cairn, 0);
    if (status != 0) {
        return status;
    }
    reading.partition_count = (uint32_t)core_topology(cairn->core)->partition_count;
    sockets_touch(cairn->sockets);
    for (size_t i = 0; i < LANES && status == 0; i++) {
        reading.lanes[i].reading = &reading;
        status = ask_page(&reading.lanes[i], NULL);
    }
    while (status == 0 && !reading.is_done) {
        status = client_turn(cairn, &reading.is_done);
    }
    for (size_t i = 0; i < LANES; i++) {
        if (reading.lanes[i].request != 0) {
            core_abandon(cairn->core, reading.lanes[i].request);
        }
    }
    return status ? status : reading.status;
}
