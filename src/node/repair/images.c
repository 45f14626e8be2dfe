/* Images between nodes: see images.h.
 *
 * Sending. images_want opens an image of the store as of its last flush and offers it. The index
 * that the follower needs may lie above that (a store to be healed whose log begins later): then a
 * flush is asked for, and the follower's next call finds a newer one. A question is answered by a
 * read job, when the bucket has tokens. An image is closed when the core has it no longer on offer,
 * when the transfer makes no progress, or when space is short: it pins pages of LMDB, and of the log
 * what follows it. Its age is never a reason, because the next transfer would take as long. One of a
 * move keeps to the pace of those, too (replica/move_pace.h). An *urgent* image, without which its
 * group has no majority, is not throttled. While it waits for a place, neither are the others.
 * The receiver has further places for urgent images, because other senders may be throttled.
 * A repeated transfer is not throttled either, because writes could outrun it for ever.
 *
 * Receiving: a state per group.
 *
 *   ─offer─▶ IDLE ─ask─▶ ASKED ─answer─▶ WRITING ─durable─▶ ASKED … ─complete─▶ INSTALLING ─swapped─▶ (gone)
 *             ▲            │ lost, late     │ no room
 *             └────────────┴────────────────┘ images_offered goes on from IDLE
 *
 * Another id with the same index and term is the same image, whoever offers it: the stage goes on.
 * Anything else begins anew. An image that is not offered for long is given up.
 *
 * On a full disk (the reserve is spent) neither goes on: the room that is left is for deletes, votes
 * and flushes (src/replica/disk_reserve.h). An open image pins pages, so that LMDB's file grows with each flush; a
 * stage takes room until it is swapped in. The exceptions: a sender whose group has no majority
 * without the follower, for then nothing is written anyway; and a stage that is complete, whose swap
 * lets the log be cut. A sender stops as soon as it refuses writes, and the receiver of a new replica
 * before that (replica/replica_room.c).
 *
 * Users' writes go before an image where it pins so much of LMDB's map or of the disk that flushes come to an end of it
 * (measure_pinned): the oldest is given up, the scrub too, and begun anew later, for a while one at a time: together they share the
 * rate, so each takes longer and the oldest keeps more. Likewise what is being received, where it takes room
 * that they need, or finds none itself (store_crowd): the newest is given up, so that the others can become whole. None
 * is begun for a while then. One that is complete only goes where a flush waits for its room.
 *
 * Thread: the loop; the reads in jobs, which outlive the node if they must. */
#include "node/repair/images.h"

#include "base/check.h"
#include "node/node_private.h"
#include "store/store_image.h"
#include "wire/message.h"
#include "proto/peer.pb-c.h"

enum {
    /* A follower that asks nothing for so long has lost interest or waits for its turn. */
    IDLE_US = 20 * 1000 * 1000,
    /* Where all places are taken, one that nobody used for so long is given to another: the two
     * sides choose by themselves, and each could wait for what the other has no place for. */
    STALE_US = 1000 * 1000,
    /* The same for one that the follower has asked for: it has a place there, and between two questions, or behind the last one, a
     * piece is written and swapped in, behind those of other groups and a flush. Withdrawn meanwhile, it comes too late: the log is
     * not kept behind it any more. So does the next one, as long as others want its place. */
    BEGUN_US = 5 * 1000 * 1000,
    /* A transfer has stalled if the follower still asks for a piece this long after it was sent. */
    STALL_US = 60 * 1000 * 1000,
    /* A long transfer is costly to repeat. It may therefore pause for this part of the time that it
     * has run, up to STALL_US, even if that exceeds the limits above. */
    PAUSE_PART = 10,
    /* A move is throttled for this long at most, because the store and the log grow meanwhile. */
    PACED_US_MAX = 5 * 60 * 1000 * 1000,
    /* No move is throttled for this long after a snapshot was abandoned for the pages it pinned. */
    UNPACED_US = 15 * 60 * 1000 * 1000,
    /* A question is repeated if its answer is this late. The sender's throttle may hold an answer
     * back for longer, so the repetition has the same request id, and either answer is accepted. */
    ANSWER_US = 15 * 1000 * 1000,
    /* The bucket holds what may be read in such a time: the largest burst. */
    BURST_US = 100 * 1000,
    /* A swap that could not be made for want of space, or a sender that is damaged, is tried again
       after. */
    RETRY_US = 5 * 1000 * 1000,
    /* An urgent image that has found no place counts as waiting for this long. */
    QUEUED_US = 1000 * 1000,
    /* Followers ask for a damaged replica's snapshot with every heartbeat. */
    WARN_GAP_US = 10 * 1000 * 1000,
    SPACE_WARN_GAP_US = 60 * 1000 * 1000,
    /* Between giving up one that is received for want of room, and the next: so long its removal may take. */
    CROWDED_US = 1000 * 1000,
    /* Then none is begun for so long: all that arrived of it was for nothing. */
    NO_ROOM_US = 30 * 1000 * 1000,
    /* A new replica waits this long for room, which a flush or a look at the disk may bring. */
    SHORT_US = 3 * 1000 * 1000,
    /* After one that is sent was given up for the pages that it kept, they are sent one by one for so long. */
    ALONE_US = 30 * 1000 * 1000,
};

/* An image that is open here for a follower. */
struct sending {
    struct env_job job;
    struct images *images; /* NULL: the node is gone, the job ends it */
    struct list link;
    uint32_t group;
    uint64_t to, node_id; /* replica, and the node that holds it */
    uint64_t id;
    struct store_image *image;
    uint64_t opened_us;
    uint64_t active_us; /* when a question last arrived, was answered, or was lost with its link */
    uint64_t sent_us; /* when the piece at `position` was first sent; 0: not yet */
    uint64_t bytes;   /* sent so far */
    bool has_sent_last;
    bool is_reading, is_over;
    bool is_throttled; /* the piece that is read takes tokens */
    bool is_paced;     /* the piece that is read counts for the pace of moves */
    bool has_question; /* it waits for tokens or a read in flight */
    uint64_t request_id;
    struct buf position;
    uint32_t chunk_bytes;
    struct buf chunk;
    int status;
    struct err err;
};

struct receiving {
    struct images *images;
    struct list link;
    uint32_t group;
    enum { IDLE, ASKED, WRITING, INSTALLING } state;
    struct raft_image image;
    uint64_t node_id; /* that offers it */
    uint64_t request_id;
    uint64_t begun_us, asked_us, offered_us;
    uint64_t not_before_us;
    uint64_t bytes;
    struct store_stage *stage;
};

struct images {
    struct node *node;
    struct list sendings, receivings;
    size_t receiving_count;
    int64_t tokens; /* bytes that may be read now; below zero: owed */
    uint64_t filled_us;
    uint64_t space_warning_us; /* no warning about space before this time */
    uint64_t
        given_up_us; /* when one that was sent was given up for the pages that it kept; 0: never */
    uint64_t yielded_us; /* when one that was received was given up for want of room; 0: never */
    uint64_t had_room_us; /* when no new replica's transfer last waited for room */
    uint64_t learners_from_us; /* no transfer of a new replica begins before this time */
    uint64_t urgent_until_us; /* an urgent image waits for a place */
    uint64_t warn_at_us; /* when a snapshot that cannot be opened may be logged again */
};

struct images *images_new(struct node *node)
{
    struct images *images = MEM_NEW(struct images);
    images->node = node;
    images->filled_us = env_now_us(node->env);
    list_init(&images->sendings);
    list_init(&images->receivings);
    return images;
}

static struct mem_gate *image_gate(const struct images *images)
{
    return env_gate(images->node->env, MEM_IMAGE);
}

/* --- Sending */

static void sending_free(struct sending *sending)
{
    CHECK(!sending->is_reading);
    list_remove(&sending->link);
    store_image_close(sending->image);
    buf_fini(&sending->position);
    buf_fini(&sending->chunk);
    mem_free(sending);
}

/* Closes it, now or when its read ends. */
static void sending_end(struct sending *sending)
{
    if (sending->is_reading) {
        sending->is_over = true;
    } else {
        sending_free(sending);
    }
}

static struct sending *find_sending(struct images *images, uint32_t group, uint64_t to)
{
    LIST_FOR(at, &images->sendings)
    {
        struct sending *sending = container_of(at, struct sending, link);
        if (sending->group == group && sending->to == to && !sending->is_over) {
            return sending;
        }
    }
    return NULL;
}

/* Counts and logs a transfer that ends before the follower has installed the snapshot. */
static void note_abandoned(const struct sending *sending, const char *why)
{
    struct node *node = sending->images->node;
    LOG_WARN(node->logger, "part=%u image=%lu bytes=%lu replica snapshot abandoned: %s",
             sending->group, sending->id, sending->bytes, why);
    node->counters.images_given_up++;
}

/* Takes the offer back. An offer of which nothing was sent is routine, and is not reported. */
static void sending_withdraw(struct sending *sending, const char *why)
{
    if (sending->bytes > 0) {
        note_abandoned(sending, why);
    }
    replica_image_withdraw(node_find_replica(sending->images->node, sending->group), sending->to);
    sending_end(sending);
}

/* Closes a snapshot that Raft no longer offers, which is also how a successful transfer ends. */
static void sending_finish(struct sending *sending)
{
    if (sending->bytes > 0 && !sending->has_sent_last) {
        const struct raft *raft =
            replica_raft(node_find_replica(sending->images->node, sending->group));
        const char *why = "the receiver is unreachable, or no longer needs it";
        if (raft->role != RAFT_LEADER) {
            why = "this node is no longer the primary";
        } else if (raft->log_start > store_image_index(sending->image) + 1) {
            why = "the log has no room for the writes since it began (raise --log-bytes or "
                  "--image-bytes-per-second)";
        }
        note_abandoned(sending, why);
    }
    sending_end(sending);
}

/* Whether the follower has asked nothing for `least_us`, and for longer than PAUSE_PART allows.
 * The time for which it waits for this node's throttle or disk does not count. */
static bool is_silent(const struct sending *sending, uint64_t now_us, uint64_t least_us)
{
    if (sending->has_question || sending->is_reading) {
        return false;
    }
    uint64_t silent_us = now_us - sending->active_us;
    uint64_t earned_us = (sending->active_us - sending->opened_us) / PAUSE_PART;
    return silent_us > least_us && (silent_us > earned_us || silent_us > STALL_US);
}

/* Whether nobody seems to want the image, so that its place may go to another. */
static bool is_unused(const struct sending *sending, uint64_t now_us)
{
    bool is_begun = sending->active_us != sending->opened_us;
    return is_silent(sending, now_us, is_begun ? BEGUN_US : STALE_US);
}

/* Withdraws one image that nobody asks for. */
static void sending_make_room(struct images *images)
{
    uint64_t now_us = env_now_us(images->node->env);
    LIST_FOR(at, &images->sendings)
    {
        struct sending *sending = container_of(at, struct sending, link);
        if (is_unused(sending, now_us)) {
            sending_withdraw(sending, "the receiver makes no progress, and others are waiting");
            return;
        }
    }
}

static bool is_full(const struct images *images)
{
    return disk_reserve_is_spent(images->node->reserve);
}

/* Whether the store has no room for another stage, as far as known. */
static bool is_crowded(const struct images *images, uint64_t now_us)
{
    return store_crowd(images->node->store) != STORE_CROWD_NONE ||
           (images->yielded_us != 0 && now_us - images->yielded_us < NO_ROOM_US);
}

/* Whether no more than one image may be open here for now, and one is. */
static bool is_taken(const struct images *images)
{
    uint64_t now_us = env_now_us(images->node->env);
    return images->given_up_us != 0 && now_us - images->given_up_us < ALONE_US &&
           !list_is_empty(&images->sendings);
}

static bool is_urgent(const struct replica *replica)
{
    return !raft_needs_no_image(replica_raft(replica));
}

/* Whether an image of the group may be open here. */
static bool may_send(const struct images *images, const struct replica *replica)
{
    const struct disk_reserve *reserve = images->node->reserve;
    /* A disk that is not tight refuses writes only until the next flush. */
    bool has_room = !disk_reserve_is_tight(reserve) || !disk_reserve_refuses(reserve, 0);
    return store_pinned(images->node->store) != STORE_PINNED_ALL &&
           (has_room || is_urgent(replica));
}

/* Like store_pinned, but the disk may have less room than the map. The store's file never shrinks
 * by itself, so readers may pin only half of what is free on the disk and inside the file. */
static enum store_pinned measure_pinned(const struct node *node)
{
    enum store_pinned pinned = store_pinned(node->store);
    uint64_t bytes = store_counters(node->store)->pinned_bytes;
    uint64_t room = disk_reserve_room(node->reserve);
    if (pinned != STORE_PINNED_LITTLE || bytes <= room / 2) {
        return pinned;
    }
    uint64_t file = store_file_bytes(node->store), used = store_used_bytes(node->store);
    uint64_t inside = file > used ? file - used : 0; /* includes the pinned pages */
    return bytes > (room + inside) / 2 ? STORE_PINNED_MUCH : STORE_PINNED_LITTLE;
}

static void sending_give_up(struct sending *sending)
{
    struct node *node = sending->images->node;
    note_abandoned(sending, "it pins store pages that writes need (free disk space, or raise "
                            "--map-bytes or --image-bytes-per-second)");
    sending->images->given_up_us = env_now_us(node->env);
    replica_image_withdraw(node_find_replica(node, sending->group), sending->to);
    sending_end(sending);
}

/* Ends who keeps pages that flushes need: the oldest, or all. One that is being read ends with that. */
static void give_way(struct images *images)
{
    struct node *node = images->node;
    enum store_pinned pinned = measure_pinned(node);
    LIST_FOR_SAFE(at, &images->sendings)
    {
        struct sending *sending = container_of(at, struct sending, link);
        if (pinned == STORE_PINNED_LITTLE || scrub_give_way(node->scrub, sending->opened_us)) {
            return; /* the scrub was older */
        }
        if (!sending->is_over) {
            sending_give_up(sending);
        }
        if (pinned == STORE_PINNED_MUCH) {
            return; /* if one is not enough, the next flush says so */
        }
    }
    if (pinned != STORE_PINNED_LITTLE) {
        scrub_give_way(node->scrub, UINT64_MAX);
    }
}

/* Without this line, a new or repaired replica would wait for no visible reason. */
static void warn_of_space(struct images *images)
{
    struct node *node = images->node;
    uint64_t now_us = env_now_us(node->env);
    if (now_us >= images->space_warning_us) {
        images->space_warning_us = now_us + SPACE_WARN_GAP_US;
        LOG_WARN(node->logger, "event=replica_snapshots_held other nodes wait for copies of "
                               "partitions, but this node has too little space to send them: free "
                               "space on its disk, or raise --map-bytes");
    }
}

void images_want(struct images *images, struct replica *replica, const struct raft_image_want *want)
{
    struct node *node = images->node;
    struct sending *old = find_sending(images, replica_group(replica), want->to);
    if (old) { /* the core has it no longer on offer */
        sending_finish(old);
        return;
    }
    if (is_urgent(replica)) {
        images->urgent_until_us = env_now_us(node->env) + QUEUED_US;
    }
    if (!may_send(images, replica)) {
        warn_of_space(images);
        return; /* it is asked again */
    }
    if (replica_holds_move_to(replica, want->to) || is_taken(images) ||
        salvage_awaits_drops(node)) {
        return; /* it is asked again */
    }
    struct store_image *image;
    struct err err;
    int status = store_image_open(replica_store(replica), &image, &err);
    bool is_too_old = status == 0 && store_image_index(image) < want->floor;
    if (status == ERR_NOT_FOUND || is_too_old) {
        node->flush_is_wanted = true;
    } else if (status == ERR_BUSY) {
        sending_make_room(images);
    }
    if (status != 0 || is_too_old) {
        uint64_t now_us = env_now_us(node->env);
        if (status != 0 && status != ERR_BUSY && status != ERR_NOT_FOUND &&
            now_us >= images->warn_at_us) {
            images->warn_at_us = now_us + WARN_GAP_US;
            LOG_WARN(node->logger, "part=%u cannot open a replica snapshot: %s",
                     replica_group(replica), err.text);
        }
        store_image_close(status == 0 ? image : NULL);
        return; /* it is asked again */
    }
    struct sending *sending = MEM_TRY_NEW(image_gate(images), struct sending);
    if (!sending) {
        store_image_close(image);
        return; /* it is asked again */
    }
    *sending = (struct sending){ .images = images,
                                 .group = replica_group(replica),
                                 .to = want->to,
                                 .node_id = replica_node_of(replica, want->to),
                                 .id = node->links.next_question++,
                                 .image = image,
                                 .chunk_bytes = node->config.image_chunk_bytes,
                                 .opened_us = env_now_us(node->env) };
    sending->active_us = sending->opened_us;
    list_append(&images->sendings, &sending->link);
    if (replica_image_offer(replica, want->to, store_image_index(image), sending->id) != 0) {
        sending_free(sending);
        return;
    }
    node->counters.images_offered++;
    LOG_DEBUG(node->logger, "part=%u image=%lu index=%lu offered to replica %lu", sending->group,
              sending->id, store_image_index(image), want->to);
}

static void answer(struct node *node, uint64_t node_id, uint64_t request_id, int status,
                   struct span chunk)
{
    struct peer_link *link = peer_links_find(&node->links, node_id);
    if (!link || !link->peer.conn) {
        return; /* it asks again */
    }
    struct frame frame = { .type = FRAME_RESPONSE,
                           .verb = VERB_IMAGE,
                           .status = status,
                           .request_id = request_id,
                           .epoch = node->groups.topology->epoch,
                           .time = node_time(node),
                           .payload = chunk };
    struct conn_piece piece = { chunk, NULL };
    conn_try_send_pieces(link->conn, &frame, &piece, 1); /* it asks again */
}

static void read_work(struct env_job *job)
{
    struct sending *sending = container_of(job, struct sending, job);
    buf_clear(&sending->chunk);
    sending->status = store_image_read(sending->image, buf_span(&sending->position),
                                       sending->chunk_bytes, &sending->chunk, &sending->err);
}

static void read_done(struct env_job *job)
{
    struct sending *sending = container_of(job, struct sending, job);
    struct images *images = sending->images;
    sending->is_reading = false;
    if (!images) {
        sending_free(sending);
        return;
    }
    struct node *node = images->node;
    sending->active_us = env_now_us(node->env);
    images->tokens -= sending->is_throttled ? (int64_t)sending->chunk.size : 0;
    if (sending->is_paced) {
        move_pace_spend(&node->move_pace, (int64_t)sending->chunk.size - sending->chunk_bytes);
    }
    node->counters.image_bytes_sent += sending->chunk.size;
    if (sending->status != 0) {
        LOG_WARN(node->logger, "part=%u image=%lu cannot be read: %s", sending->group, sending->id,
                 sending->err.text);
    } else {
        sending->bytes += sending->chunk.size;
        sending->has_sent_last = store_image_chunk_is_last(buf_span(&sending->chunk));
        sending->sent_us = sending->sent_us ? sending->sent_us : env_now_us(node->env);
    }
    answer(node, sending->node_id, sending->request_id, sending->status,
           sending->status == 0 ? buf_span(&sending->chunk) : (struct span){ 0 });
    bool may_go_on = sending->status == 0 || sending->status == ERR_BAD_REQUEST ||
                     sending->status == ERR_NO_MEMORY;
    if (sending->is_over || !may_go_on) {
        sending_free(sending);
    }
}

/* Where images were given up lately for the pages that they keep, a slow one would never arrive. */
static bool is_paced(const struct sending *sending)
{
    const struct images *images = sending->images;
    uint64_t now_us = env_now_us(images->node->env);
    return now_us - sending->opened_us < PACED_US_MAX &&
           (images->given_up_us == 0 || now_us - images->given_up_us > UNPACED_US) &&
           replica_is_moving_to(node_find_replica(images->node, sending->group), sending->to);
}

static void read_if_due(struct sending *sending)
{
    struct node *node = sending->images->node;
    if (!sending->has_question || sending->is_reading) {
        return;
    }
    const struct replica *replica = node_find_replica(node, sending->group);
    sending->is_throttled = env_now_us(node->env) >= sending->images->urgent_until_us &&
                            !is_urgent(replica) && !replica_image_is_repeated(replica, sending->to);
    if (sending->is_throttled && sending->images->tokens <= 0) {
        return;
    }
    sending->is_paced = sending->is_throttled && is_paced(sending);
    if (sending->is_paced) {
        if (!move_pace_admits(&node->move_pace, MOVE_IMAGE)) {
            return;
        }
        move_pace_spend(&node->move_pace, sending->chunk_bytes);
    }
    replica_image_is_read(node_find_replica(node, sending->group), sending->to);
    sending->has_question = false;
    sending->is_reading = true;
    sending->job.work = read_work;
    sending->job.done = read_done;
    env_job_start(node->env, ENV_JOB_WALK, &sending->job);
}

/* Notes the position that the follower asks for, and returns whether it is stuck there: it cannot
 * write the piece, or the piece never arrives. Waiting for this node's throttle is no stall. */
static bool is_stuck_at(struct sending *sending, struct span position)
{
    if (sending->is_reading) {
        return false;
    }
    if (!span_equal(position, buf_span(&sending->position))) {
        sending->sent_us = 0;
    }
    return sending->sent_us != 0 && !sending->has_question &&
           env_now_us(sending->images->node->env) - sending->sent_us > STALL_US;
}

void images_question(struct images *images, struct peer_link *link, const struct frame *frame)
{
    struct node *node = images->node;
    struct arena arena = { .gate = image_gate(images) };
    ProtobufCAllocator allocator = message_allocator(&arena);
    const Cairn__V1__ImageRequest *asked =
        message_unpack(&cairn__v1__image_request__descriptor, &allocator, frame->message);
    int status = arena.has_refused                                     ? ERR_NO_MEMORY
                 : asked && asked->position.len <= LIMIT_KEY_BYTES * 2 ? ERR_NOT_FOUND
                                                                       : ERR_BAD_REQUEST;
    LIST_FOR(at, &images->sendings)
    {
        struct sending *sending = container_of(at, struct sending, link);
        if (status == ERR_NOT_FOUND && sending->id == asked->id && sending->group == asked->group &&
            sending->node_id == link->node_id && !sending->is_over) {
            if (asked->is_refused) {
                LOG_WARN(node->logger,
                         "part=%u image=%lu refused by replica %lu: checking this node's replica "
                         "for damage (scrub)",
                         sending->group, sending->id, sending->to);
                scrub_hurry(node->scrub, sending->group);
                replica_image_withdraw(node_find_replica(node, sending->group), sending->to);
                sending_end(sending);
                break;
            }
            if (is_stuck_at(sending, span_of(asked->position.data, asked->position.len))) {
                sending_withdraw(sending, "the receiver keeps asking for the same piece (see its "
                                          "log, and check the network)");
                break;
            }
            if (sending->is_reading && sending->request_id == frame->request_id) {
                status = 0; /* a repetition, whose answer is being read */
                break;
            }
            /* One piece at a time: while one is read, the asker has given that one up. */
            status = sending->is_reading ? ERR_BUSY : 0;
            if (status == 0 &&
                !buf_try_reserve(&sending->position, image_gate(images), asked->position.len)) {
                status = ERR_NO_MEMORY;
            }
            if (status == 0) {
                buf_clear(&sending->position);
                buf_append(&sending->position, asked->position.data, asked->position.len);
                sending->request_id = frame->request_id;
                sending->has_question = true;
                sending->active_us = env_now_us(node->env);
                read_if_due(sending);
            }
            break;
        }
    }
    if (status != 0) {
        answer(node, link->node_id, frame->request_id, status, (struct span){ 0 });
    }
    arena_fini(&arena);
}

static void fill_bucket(struct images *images, uint64_t now_us)
{
    uint64_t rate = images->node->config.image_bytes_per_second;
    uint64_t passed_us = now_us - images->filled_us;
    passed_us = passed_us < 1000 * 1000 ? passed_us : 1000 * 1000;
    int64_t full = (int64_t)(rate * BURST_US / 1000000) + 1;
    images->tokens += (int64_t)(rate * passed_us / 1000000);
    images->tokens = images->tokens < full ? images->tokens : full;
    images->filled_us = now_us;
}

static void tick_sending(struct sending *sending, uint64_t now_us)
{
    struct node *node = sending->images->node;
    struct replica *replica = node_find_replica(node, sending->group);
    if (sending->is_over) {
        return;
    }
    if (!replica_image_is_offered(replica, sending->to, sending->id)) {
        sending_finish(sending);
    } else if (is_silent(sending, now_us, IDLE_US)) {
        sending_withdraw(sending, "the transfer makes no progress");
    } else if (!may_send(sending->images, replica)) {
        sending_withdraw(sending, "this node's disk is nearly full (free disk space)");
    } else {
        read_if_due(sending);
    }
}

/* --- Receiving */

static struct receiving *find_receiving(struct images *images, uint32_t group)
{
    LIST_FOR(at, &images->receivings)
    {
        struct receiving *receiving = container_of(at, struct receiving, link);
        if (receiving->group == group) {
            return receiving;
        }
    }
    return NULL;
}

static void receiving_free(struct receiving *receiving)
{
    store_stage_abort(receiving->stage);
    list_remove(&receiving->link);
    receiving->images->receiving_count--;
    mem_free(receiving);
}

/* Not now: goes on with an offer that comes later. */
static void receiving_rest(struct receiving *receiving, uint64_t wait_us)
{
    receiving->state = IDLE;
    receiving->not_before_us = env_now_us(receiving->images->node->env) + wait_us;
}

/* To the node that offers the image; false: there is no link, or no memory. */
static bool send_question(struct receiving *receiving, Cairn__V1__ImageRequest *message)
{
    struct node *node = receiving->images->node;
    struct peer_link *link = peer_links_find(&node->links, receiving->node_id);
    if (!link || !link->peer.conn) {
        return false;
    }
    message->group = receiving->group;
    message->id = receiving->image.id;
    struct buf packed = { 0 };
    size_t size = cairn__v1__image_request__get_packed_size(message);
    if (!buf_try_reserve(&packed, image_gate(receiving->images), size)) {
        return false;
    }
    cairn__v1__image_request__pack(message, buf_extend(&packed, size));
    if (receiving->state != ASKED) { /* else it is a repetition */
        receiving->request_id = node->links.next_question++;
    }
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_IMAGE,
                           .request_id = receiving->request_id,
                           .epoch = node->groups.topology->epoch,
                           .time = node->hlc.time,
                           .message = buf_span(&packed) };
    conn_send(link->conn, &frame, NULL);
    buf_fini(&packed);
    return true;
}

static void on_installed(void *ctx, int status, const struct err *err)
{
    struct receiving *receiving = ctx;
    struct node *node = receiving->images->node;
    struct replica *replica = node_find_replica(node, receiving->group);
    const struct raft_image *image = &receiving->image;
    if (status == 0) {
        receiving->stage = NULL;
        node->counters.images_received++;
        LOG_DEBUG(node->logger, "part=%u image=%lu index=%lu bytes=%lu ms=%lu installed",
                  receiving->group, image->id, image->index, receiving->bytes,
                  (env_now_us(node->env) - receiving->begun_us) / 1000);
        if (node->config.observe_image) {
            node->config.observe_image(node->config.ctx, receiving->group, image->index,
                                       image->term);
        }
        replica_image_installed(replica, image->index, image->term);
        receiving_free(receiving);
        return;
    }
    LOG_WARN(node->logger, "part=%u image=%lu cannot be installed: %s", receiving->group, image->id,
             err->text);
    replica_image_failed(replica);
    receiving_rest(receiving, RETRY_US);
    if (status == ERR_CORRUPT) { /* the stage is gone */
        Cairn__V1__ImageRequest message = CAIRN__V1__IMAGE_REQUEST__INIT;
        message.is_refused = true;
        send_question(receiving, &message);
        receiving->stage = NULL;
        node->counters.images_refused++;
    }
}

static void install(struct receiving *receiving)
{
    struct replica *replica = node_find_replica(receiving->images->node, receiving->group);
    if (replica_image_begin(replica, receiving->image.index, receiving->image.term)) {
        receiving->state = INSTALLING;
        store_stage_install(receiving->stage, on_installed, receiving);
    } else {
        receiving_rest(receiving, 0); /* not yet, or nobody offers it again */
    }
}

/* Asks for what is missing. */
static void ask(struct receiving *receiving)
{
    struct span position = store_stage_position(receiving->stage);
    Cairn__V1__ImageRequest message = CAIRN__V1__IMAGE_REQUEST__INIT;
    message.position = (ProtobufCBinaryData){ position.size, (uint8_t *)position.data };
    receiving->asked_us = env_now_us(receiving->images->node->env);
    receiving->state = send_question(receiving, &message) ? ASKED : IDLE;
}

static bool is_complete(const struct receiving *receiving)
{
    return receiving->stage && store_stage_is_complete(receiving->stage);
}

static bool lacks_room(const struct receiving *receiving)
{
    return replica_lacks_room(node_find_replica(receiving->images->node, receiving->group));
}

static void go_on(struct receiving *receiving)
{
    if (is_complete(receiving)) {
        install(receiving);
    } else if (is_full(receiving->images) || lacks_room(receiving)) {
        receiving_rest(receiving, 0); /* images_tick ends it */
    } else {
        ask(receiving);
    }
}

static void on_written(void *ctx, int status, const struct err *err)
{
    struct receiving *receiving = ctx;
    if (status == 0) {
        go_on(receiving);
        return;
    }
    LOG_WARN(receiving->images->node->logger,
             "part=%u image=%lu cannot write a part of the replica snapshot: %s", receiving->group,
             receiving->image.id, err->text);
    receiving_rest(receiving, RETRY_US);
}

/* Counts and logs that a part of a snapshot was received in vain. The sender logs the cause, unless
 * it has crashed. */
static void note_discarded(const struct receiving *receiving, const char *why)
{
    struct node *node = receiving->images->node;
    if (receiving->stage && receiving->bytes > 0 && !is_complete(receiving)) {
        LOG_WARN(node->logger,
                 "part=%u image=%lu bytes=%lu incoming replica snapshot abandoned: %s",
                 receiving->group, receiving->image.id, receiving->bytes, why);
        node->counters.images_given_up++;
    }
}

/* Takes the offer into an idle state: the stage goes on if it is the same image, whoever offers it.
 */
static bool adopt(struct receiving *receiving, struct replica *replica,
                  const struct raft_image *image)
{
    bool is_same = receiving->image.index == image->index && receiving->image.term == image->term;
    if (receiving->stage && !is_same) {
        note_discarded(receiving, "the primary offers another one, so the transfer restarts");
        store_stage_abort(receiving->stage);
        receiving->stage = NULL;
    }
    receiving->image = *image;
    receiving->node_id = replica_node_of(replica, image->from);
    if (receiving->stage) {
        return true;
    }
    struct err err;
    receiving->bytes = 0;
    receiving->begun_us = env_now_us(receiving->images->node->env);
    int status = store_stage_open(replica_store(replica), image->index, image->term,
                                  &receiving->stage, &err);
    if (status != 0) {
        receiving->stage = NULL;
    }
    return status == 0;
}

/* Gives up one image that isn't offered any more. */
static void receiving_make_room(struct images *images, uint64_t now_us)
{
    LIST_FOR(at, &images->receivings)
    {
        struct receiving *receiving = container_of(at, struct receiving, link);
        if (receiving->state == IDLE && now_us - receiving->offered_us > STALE_US) {
            note_discarded(receiving, "it is no longer offered");
            receiving_free(receiving);
            return;
        }
    }
}

static void receiving_give_up(struct receiving *receiving, uint64_t now_us)
{
    struct images *images = receiving->images;
    struct node *node = images->node;
    LOG_WARN(node->logger,
             "part=%u image=%lu replica snapshot abandoned at %lu bytes: the store has no room for "
             "it (delete keys, or raise --map-bytes)",
             receiving->group, receiving->image.id, receiving->bytes);
    node->counters.images_without_room++;
    images->yielded_us = now_us;
    if (receiving->state == INSTALLING) {
        replica_image_failed(node_find_replica(node, receiving->group));
    }
    receiving_free(receiving);
}

/* Gives up what takes room that flushes or users' writes need: all where a flush waits for it, which no swap can overtake (so none
 * of those that are complete is in its swap); else the newest that is not complete, and then looks what the others do with its room. */
static void receiving_give_way(struct images *images, uint64_t now_us)
{
    enum store_crowd crowd = store_crowd(images->node->store);
    struct receiving *newest = NULL;
    LIST_FOR_SAFE(at, &images->receivings)
    {
        struct receiving *receiving = container_of(at, struct receiving, link);
        if (crowd == STORE_CROWD_ALL && receiving->stage) {
            receiving_give_up(receiving, now_us);
        } else if (receiving->stage && !is_complete(receiving)) {
            newest = receiving;
        }
    }
    bool is_soon = images->yielded_us != 0 && now_us - images->yielded_us < CROWDED_US;
    if (newest && !is_soon && crowd == STORE_CROWD_SOME) {
        receiving_give_up(newest, now_us);
    }
}

/* Discards the newest unfinished copy of a new replica if room stays short. Older ones may then
 * fit, and users get the room back if none does. */
static void learners_give_way(struct images *images, uint64_t now_us)
{
    struct receiving *newest = NULL;
    LIST_FOR(at, &images->receivings)
    {
        struct receiving *receiving = container_of(at, struct receiving, link);
        if (receiving->state == IDLE && !is_complete(receiving) && lacks_room(receiving)) {
            newest = receiving;
        }
    }
    if (newest && now_us - images->had_room_us < SHORT_US) {
        return;
    }
    images->had_room_us = now_us;
    if (newest) {
        note_discarded(newest, "this node has no room for a new replica (see `cairn health`)");
        receiving_free(newest);
        images->learners_from_us = now_us + NO_ROOM_US;
    }
}

bool images_await_room(const struct images *images, const struct replica *replica)
{
    uint64_t now_us = env_now_us(images->node->env);
    bool is_resting = now_us < images->learners_from_us || is_crowded(images, now_us);
    return replica_lacks_room(replica) || (is_resting && replica_is_learner(replica));
}

/* Whether the other members of the group that this node reaches are no majority. */
static bool is_needed_for_majority(const struct node *node, const struct replica *replica)
{
    const struct topology_partition *members = replica_topology(replica);
    int others = 0;
    for (int i = 0; i < members->replica_count; i++) {
        const struct peer_link *link = peer_links_find(&node->links, members->replicas[i].node_id);
        others += link && peer_link_works(link);
    }
    return members->replica_count > 0 && others <= members->replica_count / 2;
}

void images_offered(struct images *images, struct replica *replica, const struct raft_image *image)
{
    struct node *node = images->node;
    uint64_t now_us = env_now_us(node->env);
    struct receiving *receiving = find_receiving(images, replica_group(replica));
    if (!receiving && (is_full(images) || is_crowded(images, now_us))) {
        return; /* the offer comes again */
    }
    if (!receiving && images_await_room(images, replica)) {
        return; /* the offer comes again */
    }
    if (!receiving) {
        size_t places =
            is_needed_for_majority(node, replica) ? LIMIT_STORE_STAGES : LIMIT_IMAGES_RECEIVED;
        if (images->receiving_count >= places) {
            receiving_make_room(images, now_us);
        }
        if (images->receiving_count >= places) {
            return; /* the offer comes again */
        }
        receiving = MEM_TRY_NEW(image_gate(images), struct receiving);
        if (!receiving) {
            return; /* the offer comes again */
        }
        receiving->images = images;
        receiving->group = replica_group(replica);
        list_append(&images->receivings, &receiving->link);
        images->receiving_count++;
    }
    receiving->offered_us = now_us;
    bool is_other = receiving->image.id != image->id || receiving->image.from != image->from;
    if (receiving->state == ASKED && is_other) {
        receiving->state = IDLE;
    } else if (receiving->state == ASKED && now_us - receiving->asked_us > ANSWER_US) {
        go_on(receiving);
        return;
    }
    if (receiving->state != IDLE || now_us < receiving->not_before_us) {
        return;
    }
    if (adopt(receiving, replica, image)) {
        go_on(receiving);
    }
}

void images_answer(struct images *images, struct peer_link *link, const struct frame *frame)
{
    LIST_FOR(at, &images->receivings)
    {
        struct receiving *receiving = container_of(at, struct receiving, link);
        if (receiving->state != ASKED || receiving->request_id != frame->request_id ||
            receiving->node_id != link->node_id) {
            continue;
        }
        if (frame->status != 0 || frame->payload.size == 0) {
            /* ERR_BUSY lasts for one read, and a pause of RETRY_US could cost the place there. */
            bool is_brief = frame->status == ERR_NOT_FOUND || frame->status == ERR_BUSY;
            receiving_rest(receiving, is_brief ? 0 : RETRY_US);
            return;
        }
        struct blob *chunk = blob_try_new(image_gate(images), frame->payload.size);
        if (!chunk) {
            receiving_rest(receiving, RETRY_US); /* then it asks for this piece again */
            return;
        }
        memcpy(chunk->data, frame->payload.data, frame->payload.size);
        receiving->bytes += chunk->size;
        images->node->counters.image_bytes_received += chunk->size;
        if (replica_is_learner(node_find_replica(images->node, receiving->group))) {
            disk_reserve_count(images->node->reserve, chunk->size);
        }
        receiving->state = WRITING;
        store_stage_write(receiving->stage, chunk, on_written, receiving);
        blob_unref(chunk);
        return;
    }
}

void images_link_lost(struct images *images, struct peer_link *link)
{
    LIST_FOR(at, &images->receivings)
    {
        struct receiving *receiving = container_of(at, struct receiving, link);
        if (receiving->state == ASKED && receiving->node_id == link->node_id) {
            receiving->state = IDLE;
        }
    }
    LIST_FOR(at, &images->sendings)
    {
        struct sending *sending = container_of(at, struct sending, link);
        if (sending->node_id == link->node_id && sending->has_question) {
            sending->has_question = false;
            sending->active_us = env_now_us(images->node->env);
        }
    }
}

void images_drop(struct images *images, uint32_t group)
{
    LIST_FOR_SAFE(at, &images->sendings)
    {
        struct sending *sending = container_of(at, struct sending, link);
        if (sending->group == group && !sending->is_over) {
            sending_end(sending);
        }
    }
    struct receiving *receiving = find_receiving(images, group);
    if (receiving) {
        receiving_free(receiving);
    }
}

/* --- */

void images_tick(struct images *images)
{
    uint64_t now_us = env_now_us(images->node->env);
    fill_bucket(images, now_us);
    give_way(images);
    receiving_give_way(images, now_us);
    learners_give_way(images, now_us);
    LIST_FOR_SAFE(at, &images->sendings)
    {
        tick_sending(container_of(at, struct sending, link), now_us);
    }
    LIST_FOR_SAFE(at, &images->receivings)
    {
        struct receiving *receiving = container_of(at, struct receiving, link);
        if (receiving->state == ASKED && now_us - receiving->asked_us > ANSWER_US &&
            now_us - receiving->offered_us > BEGUN_US) {
            receiving->state = IDLE; /* while it is offered, images_offered repeats the question */
        }
        /* It was caught up otherwise, or the primary is gone; or the stage takes room from others. */
        bool has_no_room = is_full(images) && !is_complete(receiving);
        if (receiving->state == IDLE && (has_no_room || now_us - receiving->offered_us > IDLE_US)) {
            note_discarded(receiving, has_no_room ? "this node's disk is full (free disk space)"
                                                  : "it is no longer offered");
            receiving_free(receiving);
        }
    }
}

void images_free(struct images *images)
{
    if (!images) {
        return;
    }
    LIST_FOR_SAFE(at, &images->sendings)
    {
        struct sending *sending = container_of(at, struct sending, link);
        if (sending->is_reading) {
            list_remove(&sending->link);
            sending->images = NULL; /* read_done frees it */
        } else {
            sending_free(sending);
        }
    }
    while (!list_is_empty(&images->receivings)) {
        receiving_free(container_of(images->receivings.next, struct receiving, link));
    }
    mem_free(images);
}
