/* The verb mounts: takes a mount's report, lists the reports, and forgets some. Any user may
 * report, also on a standby. An administrator sees and forgets all mounts, and any other user only
 * its own.
 *
 * Every second, a node that has records sends a page of them to one other node, and after the last
 * page it turns to the next node. This gossip is not answered, because the next round repeats it.
 * It fills the table of a restarted node, and corrects that of a node that was paused or cut off.
 * It also covers mounts that reach only some nodes.
 *
 * A report lists the unfinished files that the mount still writes, and any user may ask for how
 * long no report has listed a file id (cairn_check_writer). The answer reveals nothing to a user who
 * cannot read the file's id. A false report can only make others wait. Silence counts only while
 * this node runs and reaches a majority, because otherwise it may have missed the reports. */
#include "request/mounts/verb_mounts.h"

#include <inttypes.h>

#include "request/audit.h"
#include "request/mounts/mount_table.h"
#include "request/request_private.h"

enum {
    TEND_US = 1000 * 1000,
    PAUSED_US = 5 * TEND_US, /* without a call of mounts_tend */
    GOSSIP_RECORDS = 256,    /* usually 30 KiB, and at most 810 KiB */
    GOSSIP_QUEUED_BYTES_MAX = 1 << 20,
};

struct mounts {
    struct mount_table table;
    struct mount_counts counts;
    uint64_t tended_us;
    uint64_t listened_us; /* for how long it has run and reached a majority, until tended_us */
    uint64_t turn; /* selects the node that gets the gossip */
    size_t sent;   /* the records that it has got in this turn */
};

struct mounts *mounts_new(void)
{
    return MEM_NEW(struct mounts);
}

void mounts_free(struct mounts *mounts)
{
    if (mounts) {
        mount_table_fini(&mounts->table);
        mem_free(mounts);
    }
}

/* --- Pages of records */

struct page {
    struct mem_gate *gate;
    size_t skipped, left; /* the records that are still to be skipped, and then to be added */
    struct buf packed;    /* a MountList */
};

/* Packed lists can be concatenated, so each record is packed as a list of one. */
static bool add_record(void *arg, MountRecord *record)
{
    struct page *page = arg;
    if (page->skipped > 0) {
        page->skipped--;
        return true;
    }
    Cairn__V1__MountList list = CAIRN__V1__MOUNT_LIST__INIT;
    list.records = &record;
    list.n_records = 1;
    size_t size = message_size(&list.base);
    if (page->left == 0 || page->packed.size + size > LIMIT_VALUE_BYTES ||
        !buf_try_reserve(&page->packed, page->gate, size)) {
        return false;
    }
    message_pack(&list.base, buf_extend(&page->packed, size));
    page->left--;
    return true;
}

/* --- Gossip and gauges */

static struct peer_link *find_listener(struct mounts *mounts, const struct request_host *host)
{
    const struct peer_links *links = host->links;
    for (size_t i = 0; i < links->count; i++) {
        struct peer_link *link = links->items[(host->boot_id + mounts->turn) % links->count];
        if (peer_link_works(link) && conn_out_bytes(link->conn) < GOSSIP_QUEUED_BYTES_MAX) {
            return link;
        }
        mounts->turn++;
        mounts->sent = 0;
    }
    return NULL;
}

static void send_gossip(struct mounts *mounts, const struct request_host *host, uint64_t now_us)
{
    struct peer_link *link = find_listener(mounts, host);
    if (!link) {
        return;
    }
    struct page page = { .gate = env_gate(host->env, MEM_REQUEST),
                         .skipped = mounts->sent,
                         .left = GOSSIP_RECORDS };
    bool is_last = mount_table_visit(&mounts->table, NULL, now_us, add_record, &page);
    mounts->turn += is_last;
    mounts->sent = is_last ? 0 : mounts->sent + GOSSIP_RECORDS - page.left;
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_MOUNTS,
                           .hops = 1,
                           .epoch = host->groups->topology->epoch,
                           .time = host->hlc->time,
                           .message = buf_span(&page.packed) };
    conn_send(link->conn, &frame, NULL);
    buf_fini(&page.packed);
}

void mounts_tend(struct requests *requests, uint64_t now_us)
{
    struct mounts *mounts = requests->mounts;
    if (!mounts || !requests->host.groups->topology || now_us - mounts->tended_us < TEND_US) {
        return;
    }
    uint64_t passed_us = now_us - mounts->tended_us;
    bool has_listened = passed_us < PAUSED_US && request_has_majority(&requests->host, 0);
    mounts->listened_us = has_listened ? mounts->listened_us + passed_us : 0;
    mounts->tended_us = now_us;
    if (mounts->table.owners) {
        mounts->counts = mount_table_tend(&mounts->table, now_us);
        send_gossip(mounts, &requests->host, now_us);
    }
}

/* To a node that is cut off, all mounts seem silent. It must not raise an alert. */
void mounts_count(const struct requests *requests, struct counters *out)
{
    const struct mounts *mounts = requests->mounts;
    bool is_known = mounts && (!mounts->table.owners || request_has_majority(&requests->host, 0));
    out->mounts_with_unstored_files = is_known ? mounts->counts.unstored : COUNTER_UNKNOWN;
    out->mounts_with_rescued_files = is_known ? mounts->counts.rescued : COUNTER_UNKNOWN;
    out->mounts_silent = is_known ? mounts->counts.silent : COUNTER_UNKNOWN;
    out->mounts_stopped = is_known ? mounts->counts.stopped : COUNTER_UNKNOWN;
    out->mounts_with_fenced_holders = is_known ? mounts->counts.fencing : COUNTER_UNKNOWN;
}

/* --- Requests */

static struct mount_table *table_of(const struct request *request)
{
    return &request_owner(request)->mounts->table;
}

static const char *user_of(const struct request *request)
{
    return request_is_judged(request) ? request->origin->principal->user->name : "";
}

static int merge(const struct request *request, const MountRecord *record)
{
    return mount_table_merge(table_of(request), record, request->started_us,
                             env_gate(request->host->env, MEM_REQUEST));
}

static void take_gossip(struct request *request, const Cairn__V1__MountsRequest *asked)
{
    for (size_t i = 0; i < asked->n_gossip; i++) {
        merge(request, asked->gossip[i]); /* what finds no room comes again */
    }
    request_leave_origin(request);
    request_answer(request, 0, 0, NULL, NULL, 0);
}

static void take_report(struct request *request, MountRecord record)
{
    record.user = (char *)(uintptr_t)user_of(request);
    record.age_ms = 0;
    record.is_dropped = record.has_ended && !record.unstored_files && !record.rescued_files;
    if (record.user[0]) { /* the mount may be older than the cluster's first user */
        mount_table_forget(table_of(request), "", record.id);
    }
    int status = merge(request, &record);
    if (status == 0) {
        request_answer(request, 0, 0, NULL, NULL, 0);
    } else {
        request_fail(request, status, status == ERR_LIMIT ? "this user has too many mounts" : NULL);
    }
}

static void forget_and_list(struct request *request, const Cairn__V1__MountsRequest *asked)
{
    const char *user = request_is_by_admin(request) ? NULL : user_of(request);
    for (size_t i = 0; i < asked->n_forget; i++) {
        if (mount_table_forget(table_of(request), user, asked->forget[i])) {
            request_audit(request, "mount_forget", "mount=%016" PRIx64, asked->forget[i]);
        }
    }
    struct page page = { .gate = env_gate(request->host->env, MEM_ANSWER), .left = SIZE_MAX };
    Cairn__V1__MountsResponse response = CAIRN__V1__MOUNTS_RESPONSE__INIT;
    response.is_cut =
        !mount_table_visit(table_of(request), user, request->started_us, add_record, &page);
    struct conn_piece piece = { buf_span(&page.packed), NULL };
    if (request_room(request) < page.packed.size) {
        request_fail(request, ERR_BUSY, NULL); /* the client is not reading its answers */
    } else {
        request_answer(request, 0, 0, &response.base, &piece, piece.bytes.size > 0);
    }
    buf_fini(&page.packed);
}

struct writer_search {
    uint64_t file_id, silence_ms;
};

static bool search_record(void *arg, MountRecord *record)
{
    struct writer_search *search = arg;
    bool is_listed = record->has_more_unfinished;
    for (size_t i = 0; i < record->n_unfinished; i++) {
        is_listed |= record->unfinished[i] == search->file_id;
    }
    if (is_listed && record->age_ms < search->silence_ms) {
        search->silence_ms = record->age_ms;
    }
    return true;
}

static void answer_writer(struct request *request, uint64_t file_id)
{
    struct mounts *mounts = request_owner(request)->mounts;
    bool was_paused = request->started_us >= mounts->tended_us + PAUSED_US;
    struct writer_search search = { .file_id = file_id,
                                    .silence_ms = was_paused ? 0 : mounts->listened_us / 1000 };
    mount_table_visit(&mounts->table, NULL, request->started_us, search_record, &search);
    Cairn__V1__MountsResponse response = CAIRN__V1__MOUNTS_RESPONSE__INIT;
    response.silence_ms = search.silence_ms;
    request_answer(request, 0, 0, &response.base, NULL, 0);
}

static void mounts_start(struct request *request, const struct frame *frame)
{
    const Cairn__V1__MountsRequest *asked =
        message_unpack(&cairn__v1__mounts_request__descriptor, &request->allocator, frame->message);
    if (!asked) {
        request_fail_unpack(request);
    } else if (request->origin->is_node) {
        take_gossip(request, asked);
    } else if (asked->n_gossip > 0 || asked->n_forget > MOUNT_FORGET_MAX) {
        request_fail(request, ERR_BAD_REQUEST, NULL);
    } else if (asked->report) {
        take_report(request, *asked->report);
    } else if (asked->writer_of != 0) {
        answer_writer(request, asked->writer_of);
    } else {
        forget_and_list(request, asked);
    }
}

const struct request_verb verb_mounts = { .start = mounts_start };
