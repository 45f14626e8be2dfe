/* The verb users: reads or replaces the list of users and their grants. The list is one key of the
 * control group. It is replaced as a whole, on the condition that it still has the version that the
 * client read, so two administrators cannot undo each other's changes. node/node_settings.c
 * brings it into effect on all nodes.
 *
 * The control group is Raft group 0, which holds the cluster's own settings. request.c calls
 * users_start for the calls in client/users.h. It validates the request and hands it to the
 * key-value verb (settings.h), which answers and frees it. Any user may read its own entry,
 * and a backup user the list; everything else needs an administrator. A malformed list, or one that
 * has users but no administrator, is refused with ERR_BAD_REQUEST. */
#include "base/check.h"
#include "base/level.h"
#include "request/verb_kv_private.h"
#include "proto/control.pb-c.h"

static Cairn__Control__User *find_message(const struct rights *rights, const char *name)
{
    const Cairn__Control__Users *all = rights ? rights->message : NULL;
    for (size_t i = 0; all && i < all->n_users; i++) {
        if (strcmp(all->users[i]->name, name) == 0) {
            return all->users[i];
        }
    }
    return NULL;
}

/* Answers with a list that contains only the requesting user, or an empty one if the cluster has no
 * users. */
static void answer_self(struct request *request)
{
    Cairn__Control__Users users = CAIRN__CONTROL__USERS__INIT;
    Cairn__Control__User user = CAIRN__CONTROL__USER__INIT, *item = &user;
    ProtobufCBinaryData all_keys = { 0 };
    if (request_is_judged(request)) {
        const struct rights_user *found = request->origin->principal->user;
        const Cairn__Control__User *from =
            find_message(request_owner(request)->access.rights, found->name);
        if (from) {
            user = *from;
            user.token_hash = (ProtobufCBinaryData){ 0 };
        }
        user.name = (char *)(uintptr_t)found->name;
        user.is_admin = found->is_admin;
        if (user.is_backup) { /* released clients know only the grants */
            user.reads = &all_keys;
            user.n_reads = 1;
        }
        users.users = &item;
        users.n_users = 1;
    }
    size_t size = cairn__control__users__get_packed_size(&users);
    uint8_t *packed = request_try_alloc(request, size + 1);
    if (!packed) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    cairn__control__users__pack(&users, packed);
    Cairn__V1__GetResponse response = CAIRN__V1__GET_RESPONSE__INIT;
    struct conn_piece piece = { span_of(packed, size), NULL };
    request_answer(request, 0, 0, &response.base, &piece, 1);
}

/* Validates a list that is to replace this version, and notes its changes for the audit trail.
 * Returns 0 or an error. */
static int judge_list(struct request *request, struct span packed, uint64_t version,
                      struct err *err)
{
    uint32_t level = request->host->groups->topology->feature_level;
    struct rights *rights;
    int status = rights_unpack(packed, 0, &rights, err);
    if (status != 0) {
        return status;
    }
    if (!rights_have_admin(rights)) {
        status = err_set(err, ERR_BAD_REQUEST, "at least one user must be an administrator");
    }
    for (size_t i = 0; status == 0 && level < LEVEL_0_3 && i < rights->count; i++) {
        if (rights->users[i].is_backup) {
            status = err_set(err, ERR_UNSUPPORTED, "backup users need Cairn 0.3.0 on all nodes");
        }
    }
    if (status == 0) {
        audit_users(request, rights, version);
    }
    rights_free(rights);
    return status;
}

/* --- The secret that signs tickets
 *
 * The node appends it to each list that it stores, as the field ticket_secret of control.proto, and
 * cuts it off each list that it returns. So clients and backups never contain it. */

enum { SECRET_FIELD_BYTES_MAX = RIGHTS_SECRET_BYTES + 8 };

/* Packs the field into `out` and returns it. */
static struct span pack_secret(const uint8_t *secret, uint8_t out[SECRET_FIELD_BYTES_MAX])
{
    Cairn__Control__Users users = CAIRN__CONTROL__USERS__INIT;
    users.ticket_secret =
        (ProtobufCBinaryData){ RIGHTS_SECRET_BYTES, (uint8_t *)(uintptr_t)secret };
    CHECK(cairn__control__users__get_packed_size(&users) <= SECRET_FIELD_BYTES_MAX);
    return span_of(out, cairn__control__users__pack(&users, out));
}

struct span users_without_secret(struct span packed)
{
    /* Most lists end with the field. Only parsing can rule out bytes that merely resemble it. */
    Cairn__Control__Users *users = cairn__control__users__unpack(NULL, packed.size, packed.data);
    if (users && users->ticket_secret.len == RIGHTS_SECRET_BYTES) {
        uint8_t room[SECRET_FIELD_BYTES_MAX];
        struct span field = pack_secret(users->ticket_secret.data, room);
        if (span_equal(field, span_of(packed.data + packed.size - field.size, field.size))) {
            packed.size -= field.size;
        }
    }
    if (users) {
        cairn__control__users__free_unpacked(users, NULL);
    }
    return packed;
}

/* Replaces *packed by a copy in the request's memory that ends with the cluster's secret, or with a
 * new secret if there is none yet. Returns false if out of memory. */
static bool add_secret(struct request *request, struct span *packed)
{
    const struct rights *rights = request_owner(request)->access.rights;
    if (packed->size == 0 || request->host->groups->topology->feature_level < LEVEL_0_2) {
        return true;
    }
    uint8_t *bytes = request_try_alloc(request, packed->size + SECRET_FIELD_BYTES_MAX);
    if (!bytes) {
        return false;
    }
    uint8_t secret[RIGHTS_SECRET_BYTES];
    if (rights && rights->ticket_secret) {
        memcpy(secret, rights->ticket_secret, sizeof secret);
    } else {
        env_random(request->host->env, secret, sizeof secret);
    }
    memcpy(bytes, packed->data, packed->size);
    *packed = span_of(bytes, packed->size + pack_secret(secret, bytes + packed->size).size);
    return true;
}

/* --- Requests */

static const char only_admin_text[] = "only an administrator may see or change users";

/* Replaces the list if it still has this version. Version 0 requires that no list exists. */
static void replace_users(struct request *request, struct span users, uint64_t version)
{
    struct err err;
    if (!add_secret(request, &users)) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    if (judge_list(request, users, version, &err)) {
        request_fail(request, err.code, err.text);
        return;
    }
    setting_replace(request, SETTING_USERS, users, version);
}

void requests_add_ticket_secret(struct requests *requests)
{
    enum { TIMEOUT_MS = 1000 };
    const struct rights *rights = requests->access.rights;
    const struct replica *control = groups_find(requests->host.groups, 0);
    if (!rights || rights->count == 0 || rights->ticket_secret || !control ||
        !replica_is_primary(control) ||
        requests->host.groups->topology->feature_level < LEVEL_0_2) {
        return;
    }
    struct request *request = request_begin_own(requests, &verb_kv, TIMEOUT_MS);
    if (!request) {
        return;
    }
    size_t size = cairn__control__users__get_packed_size(rights->message);
    uint8_t *packed = request_try_alloc(request, size);
    if (!packed) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    cairn__control__users__pack(rights->message, packed);
    replace_users(request, span_of(packed, size), rights->version);
}

/* The client may have read a list that has not reached this node yet. The audit trail compares the
 * new list with that one, so the change waits briefly for it. */
static void change_users(struct request *request)
{
    enum { PATIENCE_US = 500 * 1000 };
    const Cairn__V1__UsersRequest *message = request->users_change;
    const struct rights *known = request_owner(request)->access.rights;
    uint64_t now_us = env_now_us(request->host->env);
    const char *text = NULL;
    int status = request->origin ? request_judge_asker(request, &text) : ERR_CANCELLED;
    if (status != 0) {
        request_fail(request, status, text);
    } else if (!request_is_by_admin(request)) {
        request_fail(request, ERR_DENIED, only_admin_text);
    } else if ((known ? known->version : 0) < message->version &&
               now_us - request->started_us < PATIENCE_US &&
               now_us + PATIENCE_US < request->deadline_us) {
        request_park(request);
    } else {
        replace_users(request, span_of(message->users.data, message->users.len), message->version);
    }
}

static void users_start(struct request *request, const struct frame *frame)
{
    Cairn__V1__UsersRequest *message =
        message_unpack(&cairn__v1__users_request__descriptor, &request->allocator, frame->message);
    if (!message) {
        request_fail_unpack(request);
        return;
    }
    if (message->is_self) {
        answer_self(request);
        return;
    }
    if (request->host->groups->topology->feature_level < LEVEL_USERS) {
        request_fail(request, ERR_UNSUPPORTED,
                     "users require a newer version of Cairn; upgrade all nodes");
        return;
    }
    if (message->is_change) {
        request->users_change = message;
        change_users(request);
        return;
    }
    if (!request_may_back_up(request)) {
        request_fail(request, ERR_DENIED, only_admin_text);
        return;
    }
    setting_read(request, SETTING_USERS);
}

static void users_expire(struct request *request)
{
    request_fail(request, ERR_UNAVAILABLE, "this node has not received the latest users yet");
}

const struct request_verb verb_users = {
    .start = users_start,
    .look_again = change_users,
    .expire = users_expire,
};
