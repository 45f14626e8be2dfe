/* See quota_guard.h. Packed weights are one byte for is_doomed, and then for each quota that is
 * changed its index (4 bytes), keys (8) and bytes (8). */
#include "request/usage/quota_guard.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/patch.h"
#include "base/units.h"
#include "cluster/rights.h"
#include "request/usage/quota_list.h"
#include "request/usage/quota_replaced.h"
#include "store/history/store_history.h"
#include "store/txn/txn_table.h"

enum { PACKED_WEIGHT_BYTES = 20, TEXT_BYTES = ACCESS_TEXT_BYTES + 200 };

const char quota_guard_wait[] = "replaced large values under a quota are being freed";

/* --- The quotas of a key */

bool quota_guard_is_space_short(const struct requests *requests)
{
    const struct store *store = requests->host.store;
    int status = store_admit(store, store_counters(store)->quota_bytes / QUOTA_SPARE_PARTS);
    return requests->is_disk_short || status == ERR_STORE_FULL || status == ERR_DISK_FULL;
}

/* Q3 */
static unsigned state_of(const struct requests *requests, const struct quota_item *item)
{
    return quota_is_overcharged(&item->quota) && quota_guard_is_space_short(requests)
               ? item->state | QUOTA_CHARGE_EXCEEDED | QUOTA_BYTES_EXCEEDED
               : item->state;
}

/* Returns the first quota of the key that has one of these bits in its state, or NULL. */
static const struct quota_item *find_in_state(const struct requests *requests, struct span key,
                                              unsigned bits)
{
    const struct quota_item *item = NULL;
    do {
        item = quota_list_next(requests->quotas, key, item);
    } while (item && !(state_of(requests, item) & bits));
    return item;
}

/* --- Weighing one write */

static bool is_doomed(const struct batch_item *write, const struct record *old)
{
    uint64_t version = write->version & ~NAME_VERSION;
    if (!old) {
        return write->condition != BATCH_ALWAYS && write->condition != BATCH_IF_ABSENT;
    }
    if (attributes_are_name(&old->attributes) && !batch_addresses_link(write)) {
        return true; /* the client repeats it on the linked inode */
    }
    bool names_version = write->condition == BATCH_IF_VERSION ||
                         (write->condition == BATCH_IF_VALUE && version != 0);
    return write->condition == BATCH_IF_ABSENT || (names_version && version != old->version);
}

/* Weighs a put or a delete for a quota in this state. `size` is that of the new value, or of what is
 * appended. Returns false if the write will fail. An unreadable record is reported when the write is
 * applied. */
static bool weigh(struct store_replica *store, const struct batch_item *write, uint64_t size,
                  bool is_append, unsigned state, struct quota_weight *out)
{
    struct record old;
    struct err err;
    int status = store_get(store, write->key, &old, &err);
    if ((status != 0 && status != ERR_NOT_FOUND) || is_doomed(write, status == 0 ? &old : NULL)) {
        return false;
    }
    out->keys = quota_key_is_inode(write->key) ? 0 : (write->kind == BATCH_PUT) - (status == 0);
    bool is_kept = /* Q4 */
        (state & QUOTA_CHARGE_EXCEEDED) && store_history_keeps(store, write->key);
    out->bytes = (int64_t)(size - (status == 0 && !is_append && !is_kept ? record_size(&old) : 0));
    return true;
}

static uint64_t size_of(const struct batch_item *write)
{
    return record_size(&(struct record){ .attributes = write->attributes, .value = write->value });
}

static bool is_marker(const struct batch_item *write)
{
    return write->kind == BATCH_PUT && write->value.size == 0 &&
           (write->attributes.mask & ATTRIBUTE_FLAGS) &&
           (write->attributes.flags & RECORD_DIRECTORY);
}

/* An empty key counts against the limit on bytes too, so that a mount refuses a new file when it is
 * created, and so that such keys cannot fill the store. */
static bool is_refused(unsigned state, struct quota_weight weight)
{
    return ((state & QUOTA_KEYS_EXCEEDED) && weight.keys > 0) ||
           ((state & QUOTA_BYTES_EXCEEDED) &&
            (weight.bytes > 0 || (weight.bytes == 0 && weight.keys > 0)));
}

static const char *describe_charge(const struct quota *quota, char *text, size_t size)
{
    char prefix[ACCESS_TEXT_BYTES], limit[UNITS_TEXT_BYTES];
    snprintf(text, size,
             "a node is nearly full, and \"%.70s\" takes more than its quota of %s with history, "
             "indexes and attributes; see `cairn du -w`, and remove snapshots, indexes or data",
             access_escape_quoted(quota->prefix, prefix),
             units_format_bytes(quota->max_bytes, limit));
    return text;
}

/* Counts a refusal, and returns its text. */
static const char *refuse(struct request *request, const struct quota_item *item)
{
    const struct quota *quota = &item->quota;
    char *text = request_try_alloc(request, TEXT_BYTES);
    char prefix[ACCESS_TEXT_BYTES], limit[32];
    request->host->counters->quota_refusals++;
    if (!text) {
        return "see `cairn quota list`";
    }
    if (state_of(request_owner(request), item) & QUOTA_CHARGE_EXCEEDED) {
        return describe_charge(quota, text, TEXT_BYTES);
    }
    if ((item->state & QUOTA_EXCEEDED) == QUOTA_KEYS_EXCEEDED) {
        snprintf(limit, sizeof limit, "%" PRIu64 " keys", quota->max_keys);
    } else {
        units_format_bytes(quota->max_bytes, limit);
    }
    snprintf(text, TEXT_BYTES, "the quota of \"%s\" is %s; delete data, or have the quota raised",
             access_escape_quoted(quota->prefix, prefix), limit);
    return text;
}

/* The same for a quota with too many replaced values. */
static const char *refuse_upload(struct request *request, const struct quota_item *item,
                                 const char *kinds)
{
    char *text = request_try_alloc(request, TEXT_BYTES);
    char prefix[ACCESS_TEXT_BYTES], limit[32];
    request->host->counters->quota_refusals++;
    if (!text) {
        return "see `cairn quota list`";
    }
    units_format_bytes(item->quota.max_bytes, limit);
    snprintf(text, TEXT_BYTES,
             "%s large values under \"%s\" take more than three times its quota of %s; try "
             "again later, or have the quota raised",
             kinds, access_escape_quoted(item->quota.prefix, prefix), limit);
    return text;
}

/* --- One key */

/* A value that alone is larger than a quota is refused at once, without waiting for the meter. */
static const char *judge_put(struct request *request, struct store_replica *store,
                             const struct batch_item *write, uint64_t size, bool is_append)
{
    const struct quota_list *list = request_owner(request)->quotas;
    for (const struct quota_item *item = NULL; (item = quota_list_next(list, write->key, item));) {
        bool is_too_large = size > item->quota.max_bytes;
        unsigned state = state_of(request_owner(request), item);
        struct quota_weight weight;
        if ((is_too_large || (state & QUOTA_EXCEEDED)) &&
            weigh(store, write, size, is_append, state, &weight) &&
            (is_refused(state, weight) || (is_too_large && weight.bytes > 0))) {
            return refuse(request, item);
        }
    }
    return NULL;
}

/* Judges a large value by the replaced values that could not be freed early. It is never refused for
 * those unless it adds size. */
static const char *judge_large(struct request *request, struct store_replica *store,
                               const struct batch_item *write, uint64_t size)
{
    const struct quota_list *list = request_owner(request)->quotas;
    const char *refusal = judge_put(request, store, write, size, false);
    const struct quota_item *item = NULL;
    while (!refusal && (item = quota_list_next(list, write->key, item))) {
        struct quota_weight weight;
        if ((item->state & QUOTA_REPLACED_EXCEEDED) &&
            weigh(store, write, size, false, 0, &weight) && weight.bytes > 0) {
            refusal = refuse_upload(request, item, "replaced and unfinished");
        }
    }
    return refusal;
}

/* Judges an upload before its first chunk. One that has begun may finish, because aborting it would
 * only add to the replaced values. */
static const char *judge_new_upload(struct request *request, struct store_replica *store,
                                    const struct batch_item *write, uint64_t size)
{
    struct requests *requests = request_owner(request);
    struct span key = quota_charged_key(write->key);
    const char *refusal = judge_large(request, store, write, size);
    const struct quota_item *item = NULL;
    if (!refusal && quota_list_next(requests->quotas, key, NULL) &&
        quota_replaced_update(requests)) {
        requests_free_large(requests); /* a writer can replace a lot between two sweeps */
    }
    while (!refusal && (item = quota_list_next(requests->quotas, key, item))) {
        if (quota_has_too_many_replaced(item->here.unfinished_bytes, item->quota.max_bytes)) {
            refusal = refuse_upload(request, item, "unfinished");
        } else if (item->here.freeing_bytes > quota_replaced_allowance(item->quota.max_bytes)) {
            refusal = quota_guard_wait;
        }
    }
    return refusal;
}

/* Q5. Returns the first such quota of the user, or NULL. */
static const struct quota_item *find_of_writer(const struct requests *requests, struct span name)
{
    char text[AUTHOR_USER_BYTES_MAX + 1];
    if (name.size == 0 || !requests->access.rights) {
        return NULL;
    }
    snprintf(text, sizeof text, "%.*s", (int)name.size, (const char *)name.data);
    const struct rights_user *user = rights_find_name(requests->access.rights, text);
    const struct quota_item *item = NULL;
    for (size_t i = 0; user && !item && i < user->of[RIGHTS_WRITE].count; i++) {
        item =
            find_in_state(requests, user->of[RIGHTS_WRITE].items[i].prefix, QUOTA_CHARGE_EXCEEDED);
    }
    return item;
}

static bool is_side_record(struct span key)
{
    return quota_key_is_inode(key) || span_has_prefix(key, span_of_string(INTERNAL_XATTRS));
}

/* Q5. An attribute list may always shrink, so that attributes can be removed. */
static const char *judge_side_record(struct request *request, struct store_replica *store,
                                     const struct batch_item *write, struct span user,
                                     bool is_append)
{
    const struct quota_item *item = find_of_writer(request_owner(request), user);
    struct quota_weight change, weight;
    bool adds = item && weigh(store, write, size_of(write), is_append, 0, &change) &&
                (change.bytes >= 0 || quota_key_is_inode(write->key)) &&
                weigh(store, write, size_of(write), is_append, QUOTA_CHARGE_EXCEEDED, &weight) &&
                weight.bytes > 0;
    return adds ? refuse(request, item) : NULL;
}

bool quota_guard_is_exceeded(const struct requests *requests, struct span key)
{
    const struct quota_item *item = quota_list_next(requests->quotas, key, NULL);
    while (item && !(state_of(requests, item) & QUOTA_EXCEEDED)) {
        item = quota_list_next(requests->quotas, key, item);
    }
    return item != NULL;
}

/* Unpacking verifies the checksum. This spares that for writes that no quota can refuse. */
static bool may_refuse(const struct quota_list *list, struct span key, const struct blob *packed)
{
    uint8_t type = packed->data[0];
    return (type == COMMAND_PUT || type == COMMAND_UPLOAD) &&
           (quota_list_next(list, key, NULL) ||
            (list->overcharged_count > 0 && is_side_record(key)) ||
            span_has_prefix(key, span_of_string(INTERNAL_UPLOAD)));
}

const char *quota_guard_key(struct request *request, struct store_replica *store, struct span key,
                            const struct blob *packed)
{
    struct command command;
    struct err err;
    if (!may_refuse(request_owner(request)->quotas, key, packed) ||
        request_is_on_standby(request)) {
        return NULL;
    }
    int status = command_unpack_blob(packed, &command, &err);
    CHECK(status == 0);
    bool is_append = command.condition == CONDITION_APPEND;
    struct batch_item write = { .kind = BATCH_PUT,
                                .condition = is_append ? BATCH_IF_VERSION : command.condition,
                                .version = command.condition_version,
                                .attributes = command.attributes,
                                .key = command.key,
                                .value = command.value };
    if (command.condition == CONDITION_PATCH) {
        write.condition = BATCH_IF_VERSION;
        return judge_put(request, store, &write, patch_new_size(command.value), false);
    }
    if (command.type == COMMAND_UPLOAD) {
        bool gives_up = get_u32(command.value.data + UPLOAD_BYTES - 4) == 0;
        uint64_t size = get_u64(command.value.data + REFERENCE_UPLOAD_BYTES + 4);
        bool is_new = get_u32(command.value.data + REFERENCE_UPLOAD_BYTES) == 0;
        return gives_up ? NULL
               : is_new ? judge_new_upload(request, store, &write, size)
                        : judge_put(request, store, &write, size, false);
    }
    const char *refusal = is_side_record(key) ? judge_side_record(request, store, &write,
                                                                  command.author.user, is_append)
                                              : NULL;
    if (refusal) {
        return refusal;
    }
    struct batch_item final = { .kind = BATCH_PUT, .key = quota_announced_key(&write) };
    if (final.key.size > 0) { /* the client has put both keys into one partition */
        return judge_large(request, store, &final, get_u64(command.value.data));
    }
    bool is_free = is_marker(&write) && !(write.attributes.mask & ATTRIBUTE_MODE); /* Q2 */
    return is_free ? NULL : judge_put(request, store, &write, size_of(&write), is_append);
}

/* --- Snapshots and indexes */

int quota_guard_prefix(const struct requests *requests, struct span prefix, struct err *err)
{
    const struct quota_item *item =
        requests->quotas ? find_in_state(requests, prefix, QUOTA_CHARGE_EXCEEDED) : NULL;
    char text[sizeof err->text];
    return item ? err_set(err, ERR_QUOTA, "%s", describe_charge(&item->quota, text, sizeof text))
                : 0;
}

bool quota_guard_refuses_build(void *ctx, struct span prefix)
{
    const struct requests *requests = ctx;
    return requests->quotas && find_in_state(requests, prefix, QUOTA_CHARGE_EXCEEDED);
}

/* --- Transactions */

bool quota_guard_concerns(const struct request *request, struct span items)
{
    const struct requests *requests = request_owner(request);
    struct batch_item item;
    bool concerns = items.size == 0;
    bool is_any_exceeded =
        requests->quotas->exceeded_count > 0 ||
        (requests->quotas->overcharged_count > 0 && quota_guard_is_space_short(requests));
    if (!is_any_exceeded || request_is_on_standby(request)) {
        return false;
    }
    while (!concerns && batch_next(&items, &item)) {
        concerns = item.kind == BATCH_PUT && find_in_state(requests, item.key, QUOTA_EXCEEDED);
    }
    return concerns;
}

static uint64_t list_version(const struct request *request)
{
    return request_owner(request)->settings[SETTING_QUOTAS].version;
}

struct quota_weights *quota_weights_new(struct request *request)
{
    const struct quota_list *list = request_owner(request)->quotas;
    size_t count = list ? list->count : 0;
    struct quota_weights *weights =
        request_try_alloc(request, sizeof *weights + count * sizeof *weights->items);
    if (weights) {
        weights->version = list_version(request);
        weights->count = count;
    }
    return weights;
}

struct weighing {
    const struct requests *requests;
    const struct quota_list *list;
    struct store_replica *store;
    struct quota_weights *weights;
};

/* The coordinator may be short of space while this node is not. */
static bool is_weighed(const struct weighing *weighing, const struct batch_item *item)
{
    const struct quota_item *at = NULL;
    do {
        at = quota_list_next(weighing->list, item->key, at);
    } while (at && !(at->state & QUOTA_EXCEEDED) && !quota_is_overcharged(&at->quota));
    return at && (item->kind == BATCH_PUT || item->kind == BATCH_DELETE);
}

static bool is_locked(void *ctx, const struct batch_item *item)
{
    const struct weighing *weighing = ctx;
    return is_weighed(weighing, item) &&
           store_is_locked(weighing->store, item->key, false, UINT64_MAX);
}

/* The sums wrap around if a client names absurd sizes. */
static void add_weight(struct quota_weight *sum, uint64_t keys, uint64_t bytes)
{
    sum->keys = (int64_t)((uint64_t)sum->keys + keys);
    sum->bytes = (int64_t)((uint64_t)sum->bytes + bytes);
}

/* Returns true, which ends the walk, if the item is doomed. */
static bool add_item(void *ctx, const struct batch_item *item)
{
    const struct weighing *weighing = ctx;
    struct quota_weight weight;
    if (!is_weighed(weighing, item)) {
        return false;
    }
    for (const struct quota_item *at = NULL;
         (at = quota_list_next(weighing->list, item->key, at));) {
        if (!weigh(weighing->store, item, size_of(item), false, state_of(weighing->requests, at),
                   &weight)) {
            return true;
        }
        weight.keys = is_marker(item) ? 0 : weight.keys; /* Q2 */
        add_weight(&weighing->weights->items[at - weighing->list->items], (uint64_t)weight.keys,
                   (uint64_t)weight.bytes);
    }
    return false;
}

/* They are gone if the transaction has ended or is too late. Its sum would be wrong without them. */
static bool lacks_pieces(struct store_replica *store, const struct command *command)
{
    struct txn_part part;
    if (!txn_part_unpack(command->value, &part) || !part.is_staged || part.pieces == 0) {
        return false;
    }
    const struct txn_staged *staged = txn_table_find_staged(
        store_replica_txns(store), &(struct txn_id){ command->session, part.staged });
    return !staged || staged->pieces < part.pieces;
}

int quota_weights_add_part(struct request *request, struct quota_weights *weights,
                           struct store_replica *store, const struct command *part)
{
    struct weighing weighing = { request_owner(request), request_owner(request)->quotas, store,
                                 weights };
    if (weights->version != list_version(request) || !weighing.list) {
        return ERR_BUSY;
    }
    CHECK(weights->count == weighing.list->count);
    if (store_has_txns(store) && store_txn_find_item(store, part, is_locked, &weighing)) {
        return ERR_LOCKED;
    }
    weights->is_doomed |=
        lacks_pieces(store, part) || store_txn_find_item(store, part, add_item, &weighing);
    return 0;
}

ProtobufCBinaryData quota_weights_pack(struct request *request, const struct quota_weights *weights)
{
    uint8_t *packed = request_try_alloc(request, 1 + weights->count * PACKED_WEIGHT_BYTES);
    size_t size = 1;
    if (!packed) {
        return (ProtobufCBinaryData){ 0 };
    }
    packed[0] = weights->is_doomed;
    for (size_t i = 0; i < weights->count; i++) {
        if (weights->items[i].keys != 0 || weights->items[i].bytes != 0) {
            put_u32(packed + size, (uint32_t)i);
            put_u64(packed + size + 4, (uint64_t)weights->items[i].keys);
            put_u64(packed + size + 12, (uint64_t)weights->items[i].bytes);
            size += PACKED_WEIGHT_BYTES;
        }
    }
    return (ProtobufCBinaryData){ size, packed };
}

void quota_weights_add_packed(struct quota_weights *weights, struct span packed)
{
    struct reader reader = reader_of(packed);
    weights->is_doomed |= reader_u8(&reader) != 0;
    while (!reader.bad && reader.left >= PACKED_WEIGHT_BYTES) {
        uint32_t index = reader_u32(&reader);
        uint64_t keys = reader_u64(&reader), bytes = reader_u64(&reader);
        if (index < weights->count) {
            add_weight(&weights->items[index], keys, bytes);
        }
    }
}

int quota_weights_judge(struct request *request, const struct quota_weights *weights,
                        const char **text)
{
    const struct quota_list *list = request_owner(request)->quotas;
    if (weights->version != list_version(request)) {
        return ERR_BUSY;
    }
    for (size_t i = 0; i < weights->count && !weights->is_doomed; i++) {
        if (is_refused(state_of(request_owner(request), &list->items[i]), weights->items[i])) {
            *text = refuse(request, &list->items[i]);
            return ERR_QUOTA;
        }
    }
    return 0;
}
