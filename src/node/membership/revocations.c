/* The list of revoked certificates; see revocations.h. A revocation never expires, because other
 * certificates may have been issued for the same key. */
#include "node/membership/revocations.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/node_private.h"

enum { USERS_TEXT_BYTES = 72 }; /* of the list of members in a message */

/* Returns a member's certificate. The member's own report overrides the topology only while the
 * member is connected, or if the topology has none. */
static struct fingerprints certificate_of(const struct node *node,
                                          const struct topology_node *member)
{
    const struct fingerprints *reported = trust_reported(node->trust, member->id);
    bool is_newer =
        node_is_connected(node, member->id) || !fingerprints_are_known(&member->certificate);

    return reported && is_newer ? *reported : member->certificate;
}

/* Writes the names of the members that use this certificate or key ("n1, n2"), cut to fit. Returns
 * their number. */
static size_t name_users(const struct node *node, const struct topology *topology,
                         const struct fingerprint *key, char out[USERS_TEXT_BYTES])
{
    size_t count = 0;

    out[0] = '\0';
    for (size_t i = 0; i < topology->node_count; i++) {
        struct fingerprints used = certificate_of(node, &topology->nodes[i]);
        if (fingerprints_match(&used, key)) {
            size_t size = strlen(out);
            snprintf(out + size, USERS_TEXT_BYTES - size, "%s%s", count++ ? ", " : "",
                     topology->nodes[i].name);
        }
    }
    return count;
}

/* --- The list */

/* Gives `changed` a list that may be modified. */
static void own_list(struct node *node, struct topology *changed)
{
    CHECK(changed->revoked || changed->revoked_count == 0);
    if (!changed->revoked || changed->revoked != node->next_revoked) {
        if (!node->next_revoked) {
            node->next_revoked = mem_zalloc(TOPOLOGY_REVOKED_MAX * sizeof *node->next_revoked);
        }
        for (size_t i = 0; i < changed->revoked_count; i++) {
            node->next_revoked[i] = changed->revoked[i];
        }
        changed->revoked = node->next_revoked;
    }
}

/* Returns a revocation of that key. Characters of the name other than printable ASCII become '?'. */
static struct topology_revocation entry_of(const struct fingerprint *key, struct span name)
{
    struct topology_revocation entry = { .fingerprint = *key };

    for (size_t i = 0; i < name.size && i < sizeof entry.name - 1; i++) {
        entry.name[i] = (char)(name.data[i] >= ' ' && name.data[i] <= '~' ? name.data[i] : '?');
    }
    return entry;
}

/* Adds a revocation to a list that may be modified, or returns false if it is full. That of a
 * removed node replaces an ordinary one of the same key, because it covers more. */
static bool add_to_owned(struct topology *changed, const struct topology_revocation *entry)
{
    size_t at = 0;

    while (at < changed->revoked_count &&
           !fingerprint_equal(&changed->revoked[at].fingerprint, &entry->fingerprint)) {
        at++;
    }
    bool is_new = at == changed->revoked_count;
    if (at == TOPOLOGY_REVOKED_MAX) {
        return false;
    }
    if (is_new || (entry->is_removal && !changed->revoked[at].is_removal)) {
        changed->revoked[at] = *entry;
        changed->revoked_count += is_new;
    }
    return true;
}

static bool add(struct node *node, struct topology *changed,
                const struct topology_revocation *entry)
{
    own_list(node, changed);
    return add_to_owned(changed, entry);
}

/* --- Members */

static void revoke_removed(struct node *node, struct topology *changed,
                           const struct topology_node *removed)
{
    struct fingerprints used = certificate_of(node, removed);
    struct topology_revocation entry =
        entry_of(&used.key, span_of_string(topology_first_name(removed)));
    char users[USERS_TEXT_BYTES];

    entry.is_removal = true;
    entry.removed_us = removed->leaving_us;
    if (fingerprints_are_known(&used) && name_users(node, changed, &used.key, users) == 0 &&
        !add(node, changed, &entry)) {
        LOG_ERROR(node->logger,
                  "the certificate of the removed node %s stays valid: the list of revocations is "
                  "full (%d entries)",
                  removed->name, TOPOLOGY_REVOKED_MAX);
    }
}

uint64_t revocations_removal_us(const struct node *node, const char *name)
{
    const struct topology *topology = node->groups.topology;

    if (!node->config.tls || topology->feature_level < LEVEL_0_8) {
        return 0;
    }
    uint64_t now_us = env_wall_us(node->env), last_us = topology_last_removal_us(topology, name);
    return now_us > last_us ? now_us : last_us + 1;
}

/* Gives a time to the removals from below LEVEL_0_8. Returns whether there were any. */
static bool date_removals(struct node *node, struct topology *changed)
{
    bool is_changed = false;

    for (size_t i = 0; i < changed->revoked_count; i++) {
        const struct topology_revocation *entry = &changed->revoked[i];
        uint64_t removed_us = entry->is_removal && entry->removed_us == 0
                                  ? revocations_removal_us(node, entry->name)
                                  : 0;
        if (removed_us != 0) {
            own_list(node, changed);
            changed->revoked[i].removed_us = removed_us;
            is_changed = true;
        }
    }
    return is_changed;
}

bool revocations_update(struct node *node, struct topology *changed)
{
    const struct topology *now = node->groups.topology;
    bool is_changed = false;

    if (!node->config.tls) {
        return false;
    }
    for (size_t i = 0; i < changed->node_count; i++) {
        struct fingerprints used = certificate_of(node, &changed->nodes[i]);
        is_changed |= memcmp(&used, &changed->nodes[i].certificate, sizeof used) != 0;
        changed->nodes[i].certificate = used;
    }
    for (size_t i = 0; i < now->node_count; i++) {
        if (!topology_find_node(changed, now->nodes[i].id)) {
            revoke_removed(node, changed, &now->nodes[i]);
        }
    }
    is_changed |= date_removals(node, changed);
    return is_changed || changed->revoked_count != now->revoked_count;
}

/* --- A recovery */

/* A member whose certificate the topology lacks may share the key, and must not be cut off. */
static bool may_use(const struct topology *topology, const struct fingerprint *key)
{
    for (size_t i = 0; i < topology->node_count; i++) {
        const struct fingerprints *used = &topology->nodes[i].certificate;
        if (!fingerprints_are_known(used) || fingerprints_match(used, key)) {
            return true;
        }
    }
    return false;
}

void revocations_recover(const struct topology *old, struct topology *recovered, uint64_t now_us)
{
    for (size_t i = 0; i < old->revoked_count; i++) {
        recovered->revoked[i] = old->revoked[i];
    }
    recovered->revoked_count = old->revoked_count;
    for (size_t i = 0; old->feature_level >= LEVEL_0_8 && i < old->node_count; i++) {
        const struct topology_node *lost = &old->nodes[i];
        if (topology_find_node(recovered, lost->id) ||
            !fingerprints_are_known(&lost->certificate) ||
            may_use(recovered, &lost->certificate.key)) {
            continue;
        }
        const char *name = topology_first_name(lost);
        uint64_t last_us = topology_last_removal_us(old, name);
        struct topology_revocation entry = entry_of(&lost->certificate.key, span_of_string(name));
        entry.is_removal = true;
        entry.removed_us = now_us > last_us ? now_us : last_us + 1;
        (void)add_to_owned(recovered, &entry); /* a full list must not stop a recovery */
    }
}

/* --- Requests */

/* Parses "KEY CERTIFICATE NAME" (NodeChange in client.proto). Returns NAME, or NULL if the text is
 * malformed. */
static const char *parse_subject(const char *text, struct fingerprints *out)
{
    char key[FINGERPRINT_TEXT_BYTES], certificate[FINGERPRINT_TEXT_BYTES];
    int used = 0;
    bool is_parsed = sscanf(text, "%64s %64s %n", key, certificate, &used) == 2 &&
                     fingerprint_parse(key, &out->key) &&
                     fingerprint_parse(certificate, &out->certificate);

    return is_parsed && fingerprints_are_known(out) ? text + used : NULL;
}

/* A restore sends the entry of a removed node with a tab and its time after NAME. */
static struct topology_revocation requested_entry(const struct topology *topology,
                                                  const struct fingerprint *key, const char *name)
{
    const char *tab = strchr(name, '\t');
    struct topology_revocation entry = entry_of(key, span_of(name, strcspn(name, "\t")));
    uint64_t removed_us = tab ? strtoull(tab + 1, NULL, 10) : 0;

    entry.is_removal = removed_us != 0;
    entry.removed_us = topology->feature_level >= LEVEL_0_8 ? removed_us : 0;
    return entry;
}

/* Whether an undo remains possible once `key` is revoked too. The control group must be able to
 * commit it. Even a single node needs a valid key for that, because clients would refuse it. */
static bool keeps_majority(const struct node *node, const struct topology *topology,
                           const struct fingerprint *key)
{
    const struct topology_partition *control = &topology->partitions[0];
    int left = 0;

    for (int i = 0; i < control->replica_count; i++) {
        const struct topology_node *member =
            topology_find_node(topology, control->replicas[i].node_id);
        CHECK(member);
        struct fingerprints used = certificate_of(node, member);
        left += !fingerprints_match(&used, key) && !topology_revokes(topology, &used);
    }
    return left > control->replica_count / 2;
}

static int revoke_key(struct node *node, struct topology *changed, const struct fingerprint *key,
                      const char *name, bool is_forced, struct buf *text, struct err *err)
{
    char digits[FINGERPRINT_TEXT_BYTES], users[USERS_TEXT_BYTES];
    size_t user_count = name_users(node, changed, key, users);

    if (user_count > 0 && !keeps_majority(node, changed, key)) {
        return err_set(err, ERR_FAILED,
                       "revoking the certificate of %s would leave the cluster without a "
                       "majority, so even --force is refused: replace the certificate first",
                       users);
    }
    if (user_count > 0 && !is_forced) {
        return err_set(err, ERR_FAILED,
                       "this certificate is in use by %s, which would be cut off: replace it or "
                       "remove the node first (--force revokes it anyway)",
                       users);
    }
    struct topology_revocation entry = requested_entry(changed, key, name);
    if (!add(node, changed, &entry)) {
        return err_set(err, ERR_FAILED,
                       "the list of revocations is full (%d entries): undo those of expired "
                       "certificates with `cairn cert revoke --undo`",
                       TOPOLOGY_REVOKED_MAX);
    }
    buf_printf(text, "revoked %s", fingerprint_format(key, digits));
    if (user_count > 0) {
        buf_printf(text, "; cut off until the certificate is replaced: %s", users);
    }
    return 0;
}

/* Returns NULL if no node of that name was removed. Otherwise the caller cannot tell whether the
 * removal covers the certificate, because a request does not say when that was issued. */
static const char *describe_removal(const struct topology *topology, const char *name)
{
    return topology_last_removal_us(topology, name) == 0
               ? NULL
               : "; but a node of that name was removed, and its certificates from before that "
                 "removal stay invalid (issue a new one with `cairn invite`)";
}

static int undo(struct node *node, struct topology *changed, const struct fingerprints *subject,
                const char *name, struct buf *text, struct err *err)
{
    char digits[FINGERPRINT_TEXT_BYTES];
    size_t kept = 0;

    own_list(node, changed);
    for (size_t i = 0; i < changed->revoked_count; i++) {
        if (!fingerprints_match(subject, &changed->revoked[i].fingerprint)) {
            changed->revoked[kept++] = changed->revoked[i];
        }
    }
    const char *removal = describe_removal(changed, name);
    fingerprint_format(&subject->key, digits);
    if (kept == changed->revoked_count) {
        return err_set(err, ERR_USAGE, "%s is not revoked%s", digits,
                       removal ? removal : "; `cairn cert list` lists the revocations");
    }
    changed->revoked_count = kept;
    buf_printf(text, "%s is no longer revoked%s", digits, removal ? removal : "");
    return 0;
}

static void list(const struct node *node, const struct topology *topology, struct buf *text)
{
    char digits[FINGERPRINT_TEXT_BYTES];

    for (size_t i = 0; i < topology->node_count; i++) {
        struct fingerprints used = certificate_of(node, &topology->nodes[i]);
        if (fingerprints_are_known(&used)) {
            buf_printf(text, "member\t%s\t%s\n", fingerprint_format(&used.key, digits),
                       topology->nodes[i].name);
        }
    }
    for (size_t i = 0; i < topology->revoked_count; i++) {
        const struct topology_revocation *entry = &topology->revoked[i];
        buf_printf(text, "%s\t%s\t%s\n", entry->is_removal ? "removed" : "revoked",
                   fingerprint_format(&entry->fingerprint, digits), entry->name);
    }
}

int revocations_serve(struct node *node, const Cairn__V1__NodeRequest *request,
                      struct topology *changed, struct buf *text, struct err *err)
{
    struct fingerprints subject;

    if (!node->config.tls) {
        return err_set(err, ERR_USAGE, "this cluster does not use TLS, so it has no certificates");
    }
    if (request->change == CAIRN__V1__NODE_CHANGE__CERT_LIST) {
        list(node, changed, text);
        return 0;
    }
    const char *name = parse_subject(request->node, &subject);
    if (!name) {
        return err_set(err, ERR_USAGE, "'%.80s' is not a SHA-256 fingerprint", request->node);
    }
    return request->change == CAIRN__V1__NODE_CHANGE__CERT_REVOKE
               ? revoke_key(node, changed, &subject.key, name, request->is_forced, text, err)
               : undo(node, changed, &subject, name, text, err);
}
