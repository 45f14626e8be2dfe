/* The verb users: reads or replaces the list of users and their grants. The list is one key of the
 * control group. It is replaced as a whole, on the condition that it still has the version that the
 * client read, so two administrators cannot undo each other's changes. node/node_settings.c
 * brings it into effect on all nodes.
 *
 * The control group is Raft group 0, which holds the cluster's own settings. request.c calls
 * users_start for the calls in client/users.h. It validates the request and hands it to the
 * key-value verb (settings.h), which answers and frees it. Any user may read its own entry,
 * and a backup user the list; everything else needs an administrator. A malformed list, or one that
 * has users but no administrator, is refused with ERR_BAD_REQUEST.
 *
 * The node adds the record of removed users (cluster/removed_users.h) and the secret that signs
 * tickets to the list that it stores. */
#include "base/check.h"
#include "base/level.h"
#include "cluster/removed_users.h"
#include "cluster/restricted_users.h"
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
        if (user.is_backup) { /* its right to read all keys is shown as a grant */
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

/* Validates a list that is to replace the node's. Returns 0 or an error. */
static int judge_list(const struct request *request, const struct rights *rights, struct err *err)
{
    uint32_t level = request->host->groups->topology->feature_level;
    if (!rights_have_admin(rights)) {
        return err_set(err, ERR_BAD_REQUEST, "at least one user must be an administrator");
    }
    /* A node of 0.7.0 may have stored the record of a restored list, without knowing it. */
    const struct rights *known = request_owner(request)->access.rights;
    if (level < LEVEL_0_8 && removed_users_are_recorded(rights) &&
        !(known && removed_users_are_recorded(known))) {
        return err_set(err, ERR_UNSUPPORTED,
                       "the list of users records removed users, which needs feature level %d "
                       "(Cairn 0.8.0 on all nodes)",
                       LEVEL_0_8);
    }
    return 0;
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

/* Appends the secret for the list `next`. It is new if there is none yet, and for the first
 * restricted user: the numbers in earlier tickets may have been freed (T3 in files/tickets.c). */
static void add_secret(struct request *request, const struct rights *next, struct buf *packed)
{
    const struct rights *rights = request_owner(request)->access.rights;
    bool must_revoke = restricted_users_exist(next) && !restricted_users_exist(rights);
    uint8_t secret[RIGHTS_SECRET_BYTES], room[SECRET_FIELD_BYTES_MAX];
    if (rights && rights->ticket_secret && !must_revoke) {
        memcpy(secret, rights->ticket_secret, sizeof secret);
    } else {
        env_random(request->host->env, secret, sizeof secret);
    }
    buf_append_span(packed, pack_secret(secret, room));
}

/* --- Requests */

static const char only_admin_text[] = "only an administrator may see or change users";

/* Sets *out to the list as it is to be stored, in the request's memory. */
static int complete_list(struct request *request, const struct rights *rights, struct span sent,
                         struct span *out, struct err *err)
{
    uint32_t level = request->host->groups->topology->feature_level;
    struct buf packed = { 0 };
    if (level >= LEVEL_0_8) {
        removed_users_pack(request_owner(request)->access.rights, rights,
                           env_wall_us(request->host->env), &packed);
    } else {
        buf_append_span(&packed, sent);
    }
    if (rights->count > 0) {
        add_secret(request, rights, &packed);
    }
    int status = 0;
    uint8_t *bytes = request_try_alloc(request, packed.size + 1);
    if (packed.size > RIGHTS_BYTES_MAX) {
        status = err_set(err, ERR_BAD_REQUEST, "the list of users is too long");
    } else if (!bytes) {
        status = err_set(err, ERR_NO_MEMORY, "out of memory");
    } else {
        *out =
            span_of(packed.size > 0 ? memcpy(bytes, packed.data, packed.size) : bytes, packed.size);
    }
    buf_fini(&packed);
    return status;
}

/* Replaces the list that this node knows, if that is still the stored one. */
static void replace_users(struct request *request, struct span sent)
{
    const struct rights *known = request_owner(request)->access.rights;
    struct rights *rights = NULL;
    struct span users = { 0 };
    struct err err;
    if (rights_unpack(sent, 0, &rights, &err) || judge_list(request, rights, &err) ||
        complete_list(request, rights, sent, &users, &err)) {
        rights_free(rights);
        request_fail(request, err.code, err.text);
        return;
    }
    audit_users(request, rights);
    rights_free(rights);
    setting_replace(request, SETTING_USERS, users, known ? known->version : 0);
}

void requests_add_ticket_secret(struct requests *requests)
{
    enum { TIMEOUT_MS = 1000 };
    const struct rights *rights = requests->access.rights;
    const struct replica *control = groups_find(requests->host.groups, 0);
    if (!rights || rights->count == 0 || rights->ticket_secret || !control ||
        !replica_is_primary(control)) {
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
    replace_users(request, span_of(packed, size));
}

static void users_expire(struct request *request)
{
    request_fail(request, ERR_UNAVAILABLE, "this node has not received the latest users yet");
}

/* Only the list that the client has read shows which users it removes. That list may not have
 * reached this node yet, so the change waits briefly for it. Version 0 means that no list exists. */
static void change_users(struct request *request)
{
    enum { PATIENCE_US = 500 * 1000 };
    const Cairn__V1__UsersRequest *message = request->users_change;
    const struct rights *known = request_owner(request)->access.rights;
    uint64_t known_version = known ? known->version : 0;
    uint64_t now_us = env_now_us(request->host->env);
    const char *text = NULL;
    int status = request->origin ? request_judge_asker(request, &text) : ERR_CANCELLED;
    if (status != 0) {
        request_fail(request, status, text);
    } else if (!request_is_by_admin(request)) {
        request_fail(request, ERR_DENIED, only_admin_text);
    } else if (known_version == message->version) {
        replace_users(request, span_of(message->users.data, message->users.len));
    } else if (known_version > message->version) {
        request_fail(request, message->version == 0 ? ERR_EXISTS : ERR_CONDITION_FAILED, NULL);
    } else if (now_us - request->started_us < PATIENCE_US &&
               now_us + PATIENCE_US < request->deadline_us) {
        request_park(request);
    } else {
        users_expire(request);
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

const struct request_verb verb_users = {
    .start = users_start,
    .look_again = change_users,
    .expire = users_expire,
};
