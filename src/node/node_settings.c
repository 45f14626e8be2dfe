/* Distributes the settings to every node; see node_settings.h.
 *
 * The file of a saved setting has the name of its key. It holds the cluster's id (16 bytes), the
 * key's version (8 bytes) and the value. */
#include "node/node_settings.h"

#include <inttypes.h>

#include "node/node_private.h"
#include "query/generation_list.h"
#include "query/index_definition.h"
#include "request/usage/quota_list.h"

enum { CLUSTER_ID_BYTES = 16, GREETING_VALUES_BYTES = 900 << 10 };

_Static_assert((int)SETTING_KINDS <= (int)LIMIT_SETTINGS, "a link has room for each setting");

static int take_indexes(struct node *node, struct span packed, uint64_t version, struct err *err)
{
    struct index_list *list;
    int status = index_list_unpack(packed, &list, err);
    if (status != 0) {
        return status;
    }
    LOG_INFO(node->logger, "event=indexes count=%zu version=%" PRIu64, list->count, version);
    index_list_unref(node->requests.indexes);
    node->requests.indexes = list;
    if (node->store) {
        store_indexes_define(node->store, list);
    }
    return 0;
}

static int take_quotas(struct node *node, struct span packed, uint64_t version, struct err *err)
{
    struct quota_list *list;
    int status = quota_list_unpack(packed, &list, err);
    if (status != 0) {
        return status;
    }
    struct counters *counters = &node->counters;
    size_t count = list ? list->count : 0, exceeded = list ? list->exceeded_count : 0;
    size_t replaced = list ? list->replaced_exceeded_count : 0;
    if (count != counters->quotas || exceeded != counters->quotas_exceeded ||
        replaced != counters->quotas_replaced_exceeded) {
        LOG_INFO(node->logger,
                 "event=quotas count=%zu exceeded=%zu replaced_exceeded=%zu version=%" PRIu64,
                 count, exceeded, replaced, version);
    }
    counters->quotas = count;
    counters->quotas_exceeded = exceeded;
    counters->quotas_replaced_exceeded = replaced;
    counters->quotas_nearly_full = list ? list->nearly_full_count : 0;
    mem_free(node->requests.quotas);
    node->requests.quotas = list;
    return 0;
}

/* The list is used in its packed form. */
static int take_generations(struct node *node, struct span packed, uint64_t version,
                            struct err *err)
{
    struct span rest = generation_list_of(packed).entries;
    struct generation_entry entry;
    size_t count = 0;
    while (generation_next(&rest, &entry)) {
        count++;
    }
    if (count == 0 || rest.size > 0) {
        return err_set(err, ERR_BAD_REQUEST, "the list of generations is malformed");
    }
    LOG_INFO(node->logger, "event=generations count=%zu version=%" PRIu64, count, version);
    return 0;
}

static const struct {
    bool is_saved;
    /* Brings a value into effect. `packed` is valid only during the call. The node's store may not
     * be open yet. */
    int (*take)(struct node *node, struct span packed, uint64_t version, struct err *err);
} kinds[SETTING_KINDS] = {
    [SETTING_USERS] = { true, node_take_users },
    [SETTING_INDEXES] = { true, take_indexes },
    [SETTING_QUOTAS] = { true, take_quotas },
    [SETTING_GENERATIONS] = { true, take_generations },
};

static void take(struct node *node, enum setting_kind kind, struct span packed, uint64_t version)
{
    struct setting *setting = &node->requests.settings[kind];
    struct err err;
    if (version <= setting->version) {
        return;
    }
    if (kinds[kind].take(node, packed, version, &err) != 0) {
        LOG_ERROR(node->logger, "event=%s_refused %s", setting_key(kind), err.text);
        return;
    }
    setting->version = version;
    buf_clear(&setting->packed);
    buf_append_span(&setting->packed, packed);
}

/* --- The data directory */

static void load(struct node *node, enum setting_kind kind)
{
    struct buf content = { 0 };
    struct err err;
    int status =
        files_load(node->env, node->config.data, setting_key(kind), MAGIC_SETTING, &content, &err);
    struct reader reader = reader_of(buf_span(&content));
    struct span cluster_id = reader_span(&reader, CLUSTER_ID_BYTES);
    uint64_t version = reader_u64(&reader);
    /* A recovered cluster has a new id, and may have lost the value. */
    if (status == 0 && !reader.bad &&
        memcmp(cluster_id.data, node->genesis->cluster_id.data, CLUSTER_ID_BYTES) == 0) {
        take(node, kind, reader_span(&reader, reader.left), version);
        node->settings.saved_versions[kind] = node->requests.settings[kind].version;
    } else if (status != 0 && status != ERR_NOT_FOUND) {
        LOG_WARN(node->logger, "event=setting_unread %s; the node gets it from the cluster again",
                 err.text);
    }
    buf_fini(&content);
}

void node_load_settings(struct node *node)
{
    for (enum setting_kind kind = 0; kind < SETTING_KINDS; kind++) {
        if (kinds[kind].is_saved && node->requests.settings[kind].version == 0) {
            load(node, kind);
        }
    }
}

/* Blocks, as S2 requires. After a failure, node_check_settings tries again. */
static void save(struct node *node, enum setting_kind kind)
{
    const struct setting *setting = &node->requests.settings[kind];
    if (!kinds[kind].is_saved || !node->genesis ||
        setting->version <= node->settings.saved_versions[kind]) {
        return;
    }
    struct buf content = { 0 };
    struct err err;
    buf_append(&content, node->genesis->cluster_id.data, CLUSTER_ID_BYTES);
    put_u64(buf_extend(&content, 8), setting->version);
    buf_append_span(&content, buf_span(&setting->packed));
    if (files_save(node->env, node->config.data, setting_key(kind), MAGIC_SETTING,
                   buf_span(&content), &err) == 0) {
        node->settings.saved_versions[kind] = setting->version;
    } else {
        LOG_WARN(node->logger, "event=setting_unsaved %s", err.text);
    }
    buf_fini(&content);
}

/* --- The control group */

/* A recovered node has no saved list of users, and its store may have an outdated one. It admits no
 * client until it has applied its log, or a peer has sent the list. */
static bool must_await_users(const struct node *node, const struct replica *control)
{
    return node->genesis->data_id.len > 0 && node->groups.topology->has_users &&
           node->requests.settings[SETTING_USERS].version == 0 &&
           replica_applied(control) < replica_raft(control)->last_index;
}

void node_check_settings(struct node *node)
{
    struct replica *control = groups_find(&node->groups, 0);
    for (enum setting_kind kind = 0; kind < SETTING_KINDS; kind++) {
        struct record record;
        struct err err;
        if (control && !replica_is_damaged(control) &&
            !(kind == SETTING_USERS && must_await_users(node, control)) &&
            store_get(replica_store(control), span_of_string(setting_key(kind)), &record, &err) ==
                0) {
            take(node, kind, record.value, record.version);
        }
        save(node, kind);
    }
    node_follow_users(node);
    node_spread_settings(node);
}

/* --- Greetings */

static bool lacks(const struct node *node, const struct peer_link *link, enum setting_kind kind)
{
    return link->setting_versions[kind] < node->requests.settings[kind].version;
}

void node_spread_settings(struct node *node)
{
    for (size_t i = 0; i < node->links.count; i++) {
        struct peer_link *link = node->links.items[i];
        for (enum setting_kind kind = 0; kind < SETTING_KINDS && link->peer.conn; kind++) {
            if (lacks(node, link, kind) &&
                link->sent_settings[kind] < node->requests.settings[kind].version) {
                peer_link_greet(link);
            }
        }
    }
}

/* All settings together can exceed a greeting. The quotas then wait for the next one, because no
 * guarantee depends on when they arrive. */
static bool has_room(const struct node *node, const struct peer_link *link, enum setting_kind kind)
{
    size_t bytes = 0;
    for (enum setting_kind other = 0; kind == SETTING_QUOTAS && other < SETTING_KINDS; other++) {
        bytes += lacks(node, link, other) ? node->requests.settings[other].packed.size : 0;
    }
    return bytes <= GREETING_VALUES_BYTES;
}

void node_tell_settings(const struct node *node, struct peer_link *link,
                        struct settings_greeting *room, Cairn__V1__Hello *hello)
{
    hello->settings = room->pointers;
    for (enum setting_kind kind = 0; kind < SETTING_KINDS; kind++) {
        const struct setting *setting = &node->requests.settings[kind];
        Cairn__V1__Setting *item = &room->items[kind];
        cairn__v1__setting__init(item);
        item->kind = kind;
        item->version = setting->version;
        if (link && lacks(node, link, kind) && has_room(node, link, kind)) {
            link->sent_settings[kind] = setting->version;
            item->has_value = true;
            item->value = (ProtobufCBinaryData){ setting->packed.size, setting->packed.data };
        }
        if (kind == SETTING_USERS) { /* the users have fields of their own */
            hello->users_version = item->version;
            hello->tells_users = item->has_value;
            hello->users = item->value;
        } else if (item->version > 0) {
            room->pointers[hello->n_settings++] = item;
        }
    }
}

static void hear(struct node *node, struct peer_link *link, const Cairn__V1__Setting *item)
{
    if (item->kind >= SETTING_KINDS) { /* of a later release */
        return;
    }
    link->setting_versions[item->kind] = item->version;
    if (item->has_value) {
        take(node, item->kind, span_of(item->value.data, item->value.len), item->version);
        save(node, item->kind);
    }
}

void node_hear_settings(struct node *node, struct peer_link *link, const Cairn__V1__Hello *hello)
{
    Cairn__V1__Setting users = CAIRN__V1__SETTING__INIT;
    users.kind = SETTING_USERS;
    users.version = hello->users_version;
    users.has_value = hello->tells_users;
    users.value = hello->users;
    hear(node, link, &users);
    for (size_t i = 0; i < hello->n_settings; i++) {
        hear(node, link, hello->settings[i]);
    }
}
