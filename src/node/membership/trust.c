/* Decides which certificates belong to nodes; see trust.h. */
#include "node/membership/trust.h"

#include "base/check.h"
#include "base/level_stored.h"
#include "node/node_private.h"
#include "wire/tls.h"
#include "wire/tls_certificate.h"
#include "wire/tls_env.h"
#include "wire/tls_trust.h"

enum {
    REPORTS_MAX = LIMIT_NODES + 16, /* the members, and nodes that ask to join */
    NOTICE_US = 10 * 1000 * 1000,   /* minimum time between logged refusals */
};

struct report {
    uint64_t node_id, heard_us;
    struct fingerprints certificate;
};

struct trust {
    struct node *node;
    char *join_names;        /* --tls-join-names; NULL: any name */
    uint64_t epoch;          /* of the topology last given to the TLS layer; 0: an update is due */
    struct fingerprints own; /* as reported to the other nodes */
    struct report reports[REPORTS_MAX];
    uint64_t noticed_us;
};

struct trust *trust_new(struct node *node)
{
    struct trust *trust = MEM_NEW(struct trust);

    trust->node = node;
    if (node->config.tls) {
        trust->own = *tls_fingerprints(tls_env_current(node->config.tls));
        trust->join_names = node->config.join_names ? mem_strdup(node->config.join_names) : NULL;
        tls_env_let_revoked_servers_connect(node->config.tls);
    }
    node->config.join_names = NULL; /* the caller owns the string */
    return trust;
}

void trust_free(struct trust *trust)
{
    if (trust) {
        mem_free(trust->join_names);
        mem_free(trust);
    }
}

void node_set_join_names(struct node *node, const char *patterns)
{
    mem_free(node->trust->join_names);
    node->trust->join_names = patterns ? mem_strdup(patterns) : NULL;
}

/* --- What the TLS layer needs */

/* A member that has moved is trusted at its new address even before the topology records it. */
static void add_member(const struct node *node, const struct topology_node *member,
                       struct tls_trust *out)
{
    const struct peer_link *link = peer_links_find(&node->links, member->id);
    const char *current = member->id == node->id        ? node_address(node)
                          : link && link->is_introduced ? link->advertised
                                                        : NULL;

    tls_trust_add_address(out, member->address);
    if (current && strcmp(current, member->address) != 0) {
        tls_trust_add_address(out, current);
    }
    if (fingerprints_are_known(&member->certificate)) {
        tls_trust_add_member_key(out, &member->certificate.key);
    } else if (node->genesis->feature_level < LEVEL_0_2) {
        /* The topologies of 0.1.0 have no keys, and a member's key is recorded only when it
         * connects. A cluster that was formed later needs no such exception. */
        tls_trust_add_keyless_address(out, member->address);
    }
}

void trust_follow_topology(struct trust *trust)
{
    struct node *node = trust->node;
    const struct topology *topology = node->groups.topology;
    struct tls_trust next = { 0 };

    if (!node->config.tls || !topology || topology->epoch == trust->epoch) {
        return;
    }
    trust->epoch = topology->epoch;
    for (size_t i = 0; i < topology->node_count; i++) {
        add_member(node, &topology->nodes[i], &next);
    }
    for (size_t i = 0; i < topology->revoked_count; i++) {
        const struct topology_revocation *entry = &topology->revoked[i];
        tls_trust_add_revoked(&next, &entry->fingerprint);
        if (entry->removed_us != 0) {
            tls_trust_add_removed(&next, entry->name, entry->removed_us);
        }
    }
    if (tls_env_set_trust(node->config.tls, &next) && node->config.on_trust) {
        node->config.on_trust(node->config.ctx, &next);
    }
    tls_trust_fini(&next);
}

void trust_tick(struct trust *trust)
{
    struct node *node = trust->node;

    if (!node->config.tls) {
        return;
    }
    trust_follow_topology(trust);
    const struct fingerprints *own = tls_fingerprints(tls_env_current(node->config.tls));
    if (memcmp(own, &trust->own, sizeof *own) != 0) {
        trust->own = *own;
        node_greet_again(node);
    }
}

/* --- What nodes report */

static bool is_member(const struct node *node, uint64_t node_id)
{
    return node->groups.topology && topology_find_node(node->groups.topology, node_id);
}

/* Returns the slot of this node id, or else the oldest slot that does not belong to a member. */
static struct report *find_slot(struct trust *trust, uint64_t node_id)
{
    struct report *oldest = NULL;

    for (size_t i = 0; i < REPORTS_MAX; i++) {
        struct report *report = &trust->reports[i];
        if (report->node_id == node_id) {
            return report;
        }
        if ((!oldest || report->heard_us < oldest->heard_us) &&
            !is_member(trust->node, report->node_id)) {
            oldest = report;
        }
    }
    CHECK(oldest); /* there are more slots than members */
    return oldest;
}

void trust_note_greeting(struct trust *trust, const Cairn__V1__Hello *hello)
{
    struct node *node = trust->node;

    if (!node->config.tls) {
        return;
    }
    if (hello->certificate.len == sizeof(struct fingerprints)) {
        struct report *report = find_slot(trust, hello->node_id);
        *report = (struct report){ .node_id = hello->node_id, .heard_us = env_now_us(node->env) };
        memcpy(&report->certificate, hello->certificate.data, sizeof report->certificate);
    }
    trust->epoch = 0; /* the node's address may have changed */
}

const struct fingerprints *trust_reported(const struct trust *trust, uint64_t node_id)
{
    if (!trust->node->config.tls) {
        return NULL;
    }
    if (node_id == trust->node->id) {
        return &trust->own;
    }
    for (size_t i = 0; i < REPORTS_MAX; i++) {
        if (trust->reports[i].node_id == node_id) {
            return &trust->reports[i].certificate;
        }
    }
    return NULL;
}

bool node_revokes(const struct node *node, struct span fingerprints)
{
    struct fingerprints certificate;

    if (!node->groups.topology || fingerprints.size != sizeof certificate) {
        return false;
    }
    memcpy(&certificate, fingerprints.data, sizeof certificate);
    return topology_revokes(node->groups.topology, &certificate);
}

/* --- Admitting greetings */

/* A node without a cluster knows the members only from --bootstrap or --join. */
static bool is_for_listed_node(const struct node *node, struct x509_st *certificate)
{
    for (size_t i = 0; !node->groups.topology && i < node->links.count; i++) {
        const struct peer_link *link = node->links.items[i];
        if (tls_certificate_is_for(certificate, link->address) ||
            (link->listed && tls_certificate_is_for(certificate, link->listed))) {
            return true;
        }
    }
    return false;
}

static int check_newcomer(const struct trust *trust, struct x509_st *certificate,
                          const Cairn__V1__Hello *hello, struct err *err)
{
    char hosts[TLS_NAMES_BYTES];

    if (!tls_certificate_is_for(certificate, hello->address)) {
        bool is_wildcard = !hello->address[0]; /* see node_address */
        tls_certificate_list_hosts(certificate, hosts);
        return err_set(err, ERR_DENIED,
                       "%.40s advertises %.60s, but its certificate is for %.80s: %s", hello->name,
                       is_wildcard ? "0.0.0.0 or [::]" : hello->address, hosts,
                       is_wildcard ? "set advertise (--advertise) to that host and its port"
                                   : "correct --advertise or the certificate");
    }
    if (trust->join_names && !tls_certificate_matches(certificate, trust->join_names)) {
        return err_set(err, ERR_DENIED,
                       "the certificate of %.64s may not join or move: none of its names matches "
                       "--tls-join-names of %s",
                       hello->name, trust->node->config.name);
    }
    return 0;
}

int trust_admit(struct trust *trust, const struct conn *conn, const Cairn__V1__Hello *hello,
                struct err *err)
{
    struct node *node = trust->node;
    struct env_identity identity;

    if (!node->config.tls) {
        return 0;
    }
    if (!conn_identity(conn, &identity) || !identity.is_server) {
        return err_set(err, ERR_DENIED,
                       "%.64s has a client's certificate: a node needs one that names its host and "
                       "permits server authentication",
                       hello->name);
    }
    if (identity.is_revoked) {
        return err_set(err, ERR_DENIED,
                       "the certificate of %.64s is revoked, as a removed node's is: issue one "
                       "with a new key, or run `cairn cert revoke --undo FILE`",
                       hello->name);
    }
    bool asks_to_join = hello->joins && !is_member(node, hello->node_id);
    if (!asks_to_join && (identity.is_node || is_for_listed_node(node, identity.certificate))) {
        return 0;
    }
    return check_newcomer(trust, identity.certificate, hello, err);
}

/* Sends a refusal that reveals as little as possible about the cluster. A removed node, which knows
 * the cluster's id, gets the topology, learns from it that it was removed, and exits. A node that
 * was lost in a recovery knows an earlier id, and learns of that from the genesis. */
static void send_refusal(struct node *node, struct conn *conn, const Cairn__V1__Hello *hello,
                         uint64_t request_id, struct err *refusal)
{
    Cairn__V1__Hello answer = CAIRN__V1__HELLO__INIT;
    struct buf packed = { 0 };

    answer.protocol_min = PROTOCOL_MIN;
    answer.protocol_max = PROTOCOL_MAX;
    answer.node_id = node->id;
    answer.name = (char *)node->config.name;
    answer.level = node_known_level(node);
    answer.refusal = refusal->text;
    if (node->log && !is_member(node, hello->node_id) && hello->cluster_id.len == 16 &&
        memcmp(hello->cluster_id.data, node->genesis->cluster_id.data, 16) == 0) {
        answer.topology =
            (ProtobufCBinaryData){ node->groups.packed.size, node->groups.packed.data };
    }
    if (node->genesis && hello->cluster_id.len == 16 &&
        salvage_replaces(node->genesis, hello->cluster_id.data)) {
        answer.address = (char *)node_address(node);
        answer.cluster_id = node->genesis->cluster_id;
        answer.genesis =
            (ProtobufCBinaryData){ node->genesis_packed.size, node->genesis_packed.data };
    }
    size_t size = cairn__v1__hello__get_packed_size(&answer);
    if (buf_try_reserve(&packed, env_gate(node->env, MEM_CONN), size)) {
        cairn__v1__hello__pack(&answer, buf_extend(&packed, size));
        struct frame frame = { .type = FRAME_HELLO_OK,
                               .status = refusal->code,
                               .request_id = request_id,
                               .message = buf_span(&packed) };
        conn_send(conn, &frame, NULL);
    }
    buf_fini(&packed);
}

bool node_admit_peer(struct node *node, struct conn *conn, const Cairn__V1__Hello *hello,
                     uint64_t request_id)
{
    struct trust *trust = node->trust;
    struct err err;

    if (trust_admit(trust, conn, hello, &err) == 0) {
        return true;
    }
    uint64_t now_us = env_now_us(node->env);
    if (trust->noticed_us == 0 || now_us - trust->noticed_us >= NOTICE_US) {
        trust->noticed_us = now_us;
        LOG_WARN(node->logger, "refused a node's greeting from %s: %s (%s)", conn_peer(conn),
                 err.text, err_info(err.code)->name);
    }
    node_count_refused(node);
    send_refusal(node, conn, hello, request_id, &err);
    return false;
}
