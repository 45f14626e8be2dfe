/* See mount_list.h. A survey frees itself when its last request has ended. */
#include "client/mounts/mount_list.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/ask.h"
#include "client/client_private.h"
#include "client/status.h"
#include "wire/mount_record.h"

struct reply {
    struct survey *survey;
    int status;
    Cairn__V1__MountList *list; /* if the status is 0 */
};

struct survey {
    struct core *core;
    struct mount_list_query query;
    struct buf message;
    cairn_status_done done; /* NULL once abandoned */
    void *arg;
    struct topology *topology;
    size_t missing;
    bool is_cut;
    struct reply replies[LIMIT_NODES];
};

/* --- Merging */

static int compare_mounts(const MountRecord *a, const MountRecord *b)
{
    return a->id != b->id ? (a->id > b->id) - (a->id < b->id) : strcmp(a->user, b->user);
}

/* By mount, and then the newest record first. Delays only make a report seem younger. */
static int compare_versions(const void *left, const void *right)
{
    const MountRecord *a = left, *b = right;
    int order = compare_mounts(a, b);
    order = order ? order : mount_record_is_newer(b, a) - mount_record_is_newer(a, b);
    return order ? order : (a->age_ms < b->age_ms) - (a->age_ms > b->age_ms);
}

static bool needs_attention(const MountRecord *record)
{
    return record->unstored_files || record->rescued_files || record->lost_files ||
           record->is_stopped || record->fenced_holders || mount_record_is_silent(record);
}

static int compare_shown(const void *left, const void *right)
{
    const MountRecord *a = left, *b = right;
    int order = needs_attention(b) - needs_attention(a);
    order = order ? order : strcmp(a->host, b->host);
    order = order ? order : strcmp(a->mount_point, b->mount_point);
    return order ? order : compare_mounts(a, b);
}

/* Returns the records to show, in an array to free. They borrow the replies' texts. */
static MountRecord *merge(const struct survey *survey, size_t *count)
{
    size_t total = 0;
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        total += survey->replies[i].list ? survey->replies[i].list->n_records : 0;
    }
    MountRecord *records = mem_zalloc((total + 1) * sizeof *records), *next = records;
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        const Cairn__V1__MountList *list = survey->replies[i].list;
        for (size_t j = 0; list && j < list->n_records; j++) {
            *next++ = *list->records[j];
        }
    }
    qsort(records, total, sizeof *records, compare_versions);
    *count = 0;
    for (size_t i = 0; i < total;) {
        MountRecord newest = records[i];
        while (i < total && compare_mounts(&newest, &records[i]) == 0) {
            i++;
        }
        if (!newest.is_dropped) {
            records[(*count)++] = newest;
        }
    }
    qsort(records, *count, sizeof *records, compare_shown);
    return records;
}

/* --- JSON */

static void write_text(struct buf *out, const char *name, const char *text)
{
    buf_printf(out, ",\"%s\":", name);
    status_json_string(out, text);
}

static void write_mount(struct buf *out, const MountRecord *record)
{
    const char *running = mount_record_is_silent(record) ? "silent" : "mounted";
    buf_printf(out, "{\"id\":\"%016" PRIx64 "\"", record->id);
    write_text(out, "user", record->user);
    write_text(out, "host", record->host);
    write_text(out, "mount_point", record->mount_point);
    write_text(out, "state", record->has_ended ? "unmounted" : running);
    buf_printf(out, ",\"report_age_ms\":%" PRIu32, record->age_ms);
    buf_printf(out, ",\"unstored_files\":%" PRIu32, record->unstored_files);
    buf_printf(out, ",\"unstored_age_ms\":%" PRIu64, (uint64_t)record->unstored_s * 1000);
    buf_printf(out, ",\"rescued_files\":%" PRIu32, record->rescued_files);
    write_text(out, "rescue_directory", record->rescue_directory);
    buf_printf(out, ",\"recoveries\":%" PRIu32, record->recoveries);
    buf_printf(out, ",\"lost_files\":%" PRIu32, record->lost_files);
    buf_printf(out, ",\"lost_age_ms\":%" PRIu64, (uint64_t)record->lost_s * 1000);
    buf_printf(out, ",\"stopped\":%s", record->is_stopped ? "true" : "false");
    buf_printf(out, ",\"fenced_holders\":%" PRIu32, record->fenced_holders);
    buf_printf(out, "}");
}

static const char *explain(int status)
{
    return cairn_error(status)->is_retryable ? "it does not answer" : cairn_error(status)->text;
}

static char *write_json(const struct survey *survey)
{
    struct buf out = { 0 };
    size_t count, failed = 0;
    MountRecord *records = merge(survey, &count);
    buf_printf(&out, "{\"mounts\":[");
    for (size_t i = 0; i < count; i++) {
        buf_printf(&out, "%s", i ? "," : "");
        write_mount(&out, &records[i]);
    }
    mem_free(records);
    buf_printf(&out, "],\"unanswered\":[");
    for (size_t i = 0; i < survey->topology->node_count; i++) {
        int status = survey->replies[i].status;
        if (status != 0) {
            buf_printf(&out, "%s{\"code\":%d", failed++ ? "," : "", status);
            write_text(&out, "node", survey->topology->nodes[i].name);
            write_text(&out, "reason", explain(status));
            buf_printf(&out, "}");
        }
    }
    buf_printf(&out, "],\"answered\":%zu,\"truncated\":%s}", survey->topology->node_count - failed,
               survey->is_cut ? "true" : "false");
    buf_append(&out, "", 1);
    return (char *)out.data;
}

/* --- Asking */

static void finish(struct survey *survey, int status)
{
    if (survey->done) {
        survey->done(survey->arg, status, status == 0 ? write_json(survey) : NULL);
    }
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        cairn__v1__mount_list__free_unpacked(survey->replies[i].list, NULL);
    }
    topology_unref(survey->topology);
    buf_fini(&survey->message);
    mem_free(survey);
}

static void node_replied(void *arg, int status, const struct frame *frame)
{
    struct reply *reply = arg;
    Cairn__V1__MountsResponse *response =
        frame ? cairn__v1__mounts_response__unpack(NULL, frame->message.size, frame->message.data)
              : NULL;
    if (response) {
        reply->survey->is_cut |= response->is_cut;
        reply->list = cairn__v1__mount_list__unpack(NULL, frame->payload.size, frame->payload.data);
        cairn__v1__mounts_response__free_unpacked(response, NULL);
    }
    reply->status = frame && !reply->list ? ERR_PROTOCOL : status;
    if (--reply->survey->missing == 0) {
        finish(reply->survey, 0);
    }
}

static void topology_arrived(void *arg, int status, const struct frame *frame)
{
    struct survey *survey = arg;
    const struct mount_list_query *query = &survey->query;
    if (status != 0 || !survey->done || !core_topology(survey->core)) {
        finish(survey, status ? status : ERR_UNAVAILABLE);
        return;
    }
    survey->topology = topology_ref((struct topology *)(uintptr_t)core_topology(survey->core));
    for (size_t i = 0; i < survey->topology->node_count; i++) {
        const char *name = survey->topology->nodes[i].name;
        struct reply *reply = &survey->replies[i];
        *reply = (struct reply){ .survey = survey, .status = ERR_UNAVAILABLE };
        if (!query->is_down || !query->is_down(query->ctx, name)) {
            reply->status =
                ask_node_within(survey->core, name, VERB_MOUNTS, buf_span(&survey->message),
                                query->timeout_ms, node_replied, reply, sockets_now_us());
        }
        survey->missing += reply->status == 0;
    }
    if (survey->missing == 0) {
        finish(survey, 0);
    }
}

static int begin(struct cairn *cairn, const struct mount_list_query *query, cairn_status_done done,
                 void *arg, struct survey **out)
{
    struct survey *survey = MEM_NEW(struct survey);
    *survey = (struct survey){ .core = cairn->core, .query = *query, .done = done, .arg = arg };
    sockets_touch(cairn->sockets);
    int status = core_want_topology(cairn->core, topology_arrived, survey, query->timeout_ms,
                                    sockets_now_us(), NULL);
    if (status != 0) {
        mem_free(survey);
        return status;
    }
    Cairn__V1__MountsRequest request = CAIRN__V1__MOUNTS_REQUEST__INIT;
    request.forget = (uint64_t *)(uintptr_t)query->forget;
    request.n_forget = query->forget_count;
    size_t size = cairn__v1__mounts_request__get_packed_size(&request);
    if (size > 0) {
        cairn__v1__mounts_request__pack(&request, buf_extend(&survey->message, size));
    }
    *out = survey;
    return 0;
}

int mount_list_fetch(struct cairn *cairn, const struct mount_list_query *query,
                     cairn_status_done done, void *arg)
{
    struct survey *survey;
    return begin(cairn, query, done, arg, &survey);
}

static void listed(void *arg, int status, char *text)
{
    struct client_waiting *waiting = arg;
    waiting->is_done = true;
    waiting->status = status;
    waiting->text = text;
}

int mount_list_json(struct cairn *cairn, const struct mount_list_query *query, char **out)
{
    struct client_waiting waiting = { 0 };
    struct survey *survey;
    int status = begin(cairn, query, listed, &waiting, &survey);
    while (status == 0 && !waiting.is_done) {
        status = client_turn(cairn, &waiting.is_done);
        if (status != 0 && !waiting.is_done) {
            survey->done = NULL;
        }
    }
    *out = waiting.text;
    return waiting.is_done ? waiting.status : status;
}
