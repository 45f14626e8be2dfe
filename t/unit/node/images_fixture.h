/* Two nodes for the tests of images.c: each has a real store with some groups, on the store's fake env, so that disks work when the test
 * says so. Partitions, reserve, scrub and the connection are fakes with the functions that images.c calls; the test sets what they answer
 * and looks at what they were told. What is sent lies in the connection until deliver(). */
#ifndef T_UNIT_NODE_IMAGES_FIXTURE_H
#define T_UNIT_NODE_IMAGES_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/limits.h"
#include "node/node_private.h"
#include "proto/peer.pb-c.h"
#include "wire/message.h"

#include "../store/store_fixture.h"

enum { GROUPS = 6, FROM_NODE = 1, TO_NODE = 2, REPLICA = 100, TERM = 5, HEARTBEAT_US = 100 * 1000, SECOND_US = 1000 * 1000 };

/* --- Fakes */

struct replica {
    uint32_t group;
    struct store_replica *store;
    struct raft raft; /* only `role` and `log_start` are read */
    bool is_urgent; /* the group has no majority without an image */
    /* The primary's: */
    int offer_status; /* what the core answers to an offer */
    uint64_t offered_to, offered_id, offered_index; /* offered_id 0: none */
    unsigned withdrawn;
    bool is_moving, is_repeated;
    /* The follower's: */
    bool is_learner, lacks_room;
    bool may_not_install, is_installing;
    uint64_t installed_index, installed_term;
    unsigned failed;
};

struct disk_reserve {
    bool is_tight, is_spent, refuses;
    uint64_t room, counted;
};

struct scrub {
    uint32_t hurried; /* group */
};

struct conn {
    struct mail {
        struct frame frame;
        struct buf message, payload;
    } mails[32];
    size_t count;
};

struct side {
    struct fixture store;
    struct node node;
    struct topology topology;
    struct disk_reserve reserve;
    struct scrub scrub;
    struct peer_link link; /* to the other side */
    struct conn conn;
    struct replica partitions[GROUPS + 1];
    struct replica *by_group[GROUPS + 1];
    struct mem_gates gates;
    struct images *images;
    unsigned observed;
    char warning[400]; /* the last one since side_keep_warnings */
};

uint32_t replica_group(const struct replica *replica)
{
    return replica->group;
}

struct store_replica *replica_store(struct replica *replica)
{
    return replica->store;
}

const struct raft *replica_raft(const struct replica *replica)
{
    return &replica->raft;
}

bool raft_needs_no_image(const struct raft *raft)
{
    return !container_of(raft, struct replica, raft)->is_urgent;
}

/* The receiver has only one link, so the sender stands for a third member that it reaches. */
const struct topology_partition *replica_topology(const struct replica *replica)
{
    static struct topology_partition members = { .replica_count = 3 };
    members.replicas[0].node_id = FROM_NODE;
    members.replicas[1].node_id = TO_NODE;
    members.replicas[2].node_id = replica->is_urgent ? TO_NODE + 1 : FROM_NODE;
    return &members;
}

bool peer_link_works(const struct peer_link *link)
{
    return true;
}

uint64_t replica_node_of(const struct replica *replica, uint64_t member)
{
    return member - REPLICA;
}

bool replica_is_moving_to(const struct replica *replica, uint64_t id)
{
    return replica->is_moving;
}

bool replica_holds_move_to(const struct replica *replica, uint64_t id)
{
    return false;
}

void replica_image_is_read(struct replica *replica, uint64_t to)
{
}

int replica_image_offer(struct replica *replica, uint64_t to, uint64_t index, uint64_t id)
{
    assert_int_equal(replica->offered_id, 0);
    if (replica->offer_status == 0) {
        replica->offered_to = to;
        replica->offered_id = id;
        replica->offered_index = index;
    }
    return replica->offer_status;
}

void replica_image_withdraw(struct replica *replica, uint64_t to)
{
    assert_int_equal(to, replica->offered_to);
    replica->offered_id = 0;
    replica->withdrawn++;
}

bool replica_image_is_offered(const struct replica *replica, uint64_t to, uint64_t id)
{
    return replica->offered_id == id && replica->offered_to == to;
}

bool replica_image_begin(struct replica *replica, uint64_t index, uint64_t term)
{
    assert_false(replica->is_installing);
    replica->is_installing = !replica->may_not_install;
    return replica->is_installing;
}

void replica_image_installed(struct replica *replica, uint64_t index, uint64_t term)
{
    assert_true(replica->is_installing);
    replica->is_installing = false;
    replica->installed_index = index;
    replica->installed_term = term;
}

void replica_image_failed(struct replica *replica)
{
    assert_true(replica->is_installing);
    replica->is_installing = false;
    replica->failed++;
}

bool replica_image_is_repeated(const struct replica *replica, uint64_t to)
{
    return replica->is_repeated;
}

bool replica_is_learner(const struct replica *replica)
{
    return replica->is_learner;
}

bool replica_lacks_room(const struct replica *replica)
{
    return replica->lacks_room;
}

void disk_reserve_count(struct disk_reserve *reserve, uint64_t bytes)
{
    reserve->counted += bytes;
}

bool disk_reserve_refuses(const struct disk_reserve *reserve, uint64_t bytes)
{
    return reserve->refuses;
}

bool disk_reserve_is_tight(const struct disk_reserve *reserve)
{
    return reserve->is_tight;
}

bool disk_reserve_is_spent(const struct disk_reserve *reserve)
{
    return reserve->is_spent;
}

uint64_t disk_reserve_room(const struct disk_reserve *reserve)
{
    return reserve->room;
}

bool salvage_awaits_drops(struct node *node)
{
    return false;
}

bool scrub_give_way(struct scrub *scrub, uint64_t before_us)
{
    return false;
}

void scrub_hurry(struct scrub *scrub, uint32_t group)
{
    scrub->hurried = group;
}

struct peer_link *peer_links_find(const struct peer_links *links, uint64_t node_id)
{
    return links->items[0]->node_id == node_id ? links->items[0] : NULL;
}

uint64_t node_time(const struct node *node)
{
    return 1;
}

static inline void post(struct conn *conn, const struct frame *frame, struct span payload)
{
    assert_true(conn->count < sizeof conn->mails / sizeof conn->mails[0]);
    struct mail *mail = &conn->mails[conn->count++];
    *mail = (struct mail){ .frame = *frame };
    buf_append_span(&mail->message, frame->message);
    buf_append_span(&mail->payload, payload);
    mail->frame.message = buf_span(&mail->message);
    mail->frame.payload = buf_span(&mail->payload);
}

void conn_send(struct conn *conn, const struct frame *frame, struct blob *payload_blob)
{
    assert_null(payload_blob);
    post(conn, frame, frame->payload);
}

bool conn_try_send_pieces(struct conn *conn, const struct frame *frame, const struct conn_piece *pieces, size_t count)
{
    assert_int_equal(count, 1);
    post(conn, frame, pieces[0].bytes);
    return true;
}

/* --- A node */

static inline void on_observe_image(void *ctx, uint32_t group, uint64_t index, uint64_t term)
{
    ((struct side *)ctx)->observed++;
}

static inline void side_open_store(struct side *side, uint64_t map_bytes)
{
    struct fixture *store = &side->store;
    struct err err;
    store->config.map_bytes = map_bytes;
    assert_int_equal(store_open(&store->config, &store->store, &err), 0);
    side->node.store = store->store;
    for (uint32_t group = 1; group <= GROUPS; group++) {
        struct replica *replica = &side->partitions[group];
        assert_int_equal(store_replica_open(store->store, group, 0xabc, 0, 0, 0, &replica->store, &err), 0);
    }
}

static inline void side_init(struct side *side, uint64_t other_node, uint64_t map_bytes)
{
    *side = (struct side){ .reserve.room = UINT64_MAX };
    fixture_init(&side->store);
    side->store.logger.level = LOGGER_ERROR;
    side->store.env.env.gates = &side->gates;
    for (uint32_t group = 1; group <= GROUPS; group++) {
        side->partitions[group].group = group;
        side->by_group[group] = &side->partitions[group];
    }
    side->node = (struct node){ .env = &side->store.env.env,
                                .logger = &side->store.logger,
                                .config = { .image_bytes_per_second = 64 << 20,
                                            .image_chunk_bytes = 512 << 10,
                                            .observe_image = on_observe_image,
                                            .ctx = side },
                                .groups = { .topology = &side->topology, .replicas = side->by_group, .count = GROUPS + 1 },
                                .reserve = &side->reserve,
                                .scrub = &side->scrub,
                                .links = { .count = 1, .items = { &side->link }, .next_question = 1 } };
    side->link = (struct peer_link){ .links = &side->node.links, .node_id = other_node, .conn = &side->conn, .peer.conn = &side->conn };
    side_open_store(side, map_bytes);
    side->images = images_new(&side->node);
}

/* All that its disk has to do is done. */
static inline void side_work(struct side *side)
{
    fake_env_settle(&side->store.env);
    fake_env_turn(&side->store.env);
    store_turn_end(side->store.store);
    fake_env_settle(&side->store.env);
}

static inline void side_forget_mails(struct side *side)
{
    for (size_t i = 0; i < side->conn.count; i++) {
        buf_fini(&side->conn.mails[i].message);
        buf_fini(&side->conn.mails[i].payload);
    }
    side->conn.count = 0;
}

static inline void side_fini(struct side *side)
{
    images_free(side->images);
    side_forget_mails(side);
    fixture_fini(&side->store);
}

/* Time passes with its ticks, for less than a heartbeat at a time. */
static inline void side_pass(struct side *side, uint64_t us)
{
    uint64_t end_us = side->store.env.now_us + us;
    while (side->store.env.now_us < end_us) {
        uint64_t left_us = end_us - side->store.env.now_us;
        fake_env_pass(&side->store.env, left_us < HEARTBEAT_US ? left_us : HEARTBEAT_US);
        images_tick(side->images);
    }
}

static inline void side_keep_line(void *ctx, enum logger_level level, const char *line)
{
    struct side *side = ctx;
    snprintf(side->warning, sizeof side->warning, "%s", line);
}

/* Asserts how many transfers were abandoned, and what the last warning says. */
static inline void side_assert_abandoned(const struct side *side, uint64_t count, const char *why)
{
    assert_int_equal(side->node.counters.images_given_up, count);
    assert_non_null(strstr(side->warning, "replica snapshot abandoned"));
    assert_non_null(strstr(side->warning, why));
}

static inline void side_keep_warnings(struct side *side)
{
    side->store.logger =
        (struct logger){ .level = LOGGER_WARN, .write = side_keep_line, .ctx = side };
}

static inline void side_put(struct side *side, uint32_t group, const char *key, const char *value)
{
    side->store.replica = side->partitions[group].store;
    fixture_put(&side->store, key, value);
}

static inline void side_want_from(struct side *side, uint32_t group, uint64_t floor)
{
    struct raft_image_want want = { .to = REPLICA + TO_NODE, .floor = floor };
    images_want(side->images, &side->partitions[group], &want);
}

/* The follower's replica of the group needs an image: said with a heartbeat. */
static inline void side_want(struct side *side, uint32_t group)
{
    side_want_from(side, group, 1);
}

static inline bool side_is_offering(const struct side *side, uint32_t group)
{
    return side->partitions[group].offered_id != 0;
}

/* What the image offer of the other side is to this one. */
static inline void side_hear_offer(struct side *side, const struct replica *offering)
{
    struct raft_image image = { REPLICA + FROM_NODE, offering->offered_id, offering->offered_index, TERM };
    images_offered(side->images, &side->partitions[offering->group], &image);
}

/* --- What was sent */

/* The question, borrowed from the arena. */
static inline const Cairn__V1__ImageRequest *mail_question(const struct mail *mail, struct arena *arena)
{
    ProtobufCAllocator allocator = message_allocator(arena);
    assert_int_equal(mail->frame.type, FRAME_REQUEST);
    assert_int_equal(mail->frame.verb, VERB_IMAGE);
    const Cairn__V1__ImageRequest *asked = message_unpack(&cairn__v1__image_request__descriptor, &allocator, mail->frame.message);
    assert_non_null(asked);
    return asked;
}

/* The only mail that lies there. */
static inline const struct mail *only_mail(const struct side *side)
{
    assert_int_equal(side->conn.count, 1);
    return &side->conn.mails[0];
}

/* A question as the follower puts it, not by way of any connection. */
static inline void side_hear_question(struct side *side, const Cairn__V1__ImageRequest *asked, uint64_t request_id)
{
    uint8_t packed[1200];
    assert_true(cairn__v1__image_request__get_packed_size(asked) <= sizeof packed);
    size_t size = cairn__v1__image_request__pack(asked, packed);
    struct frame frame = { .type = FRAME_REQUEST, .verb = VERB_IMAGE, .request_id = request_id, .message = span_of(packed, size) };
    images_question(side->images, &side->link, &frame);
}

#endif
