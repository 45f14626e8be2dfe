/* Blocking and event-driven requests about users: cairn_check and cairn_may_write of cairn.h, and
 * the functions of users.h, on_behalf.h, file_access.h and versions.h.
 *
 * `cairn user`, backup and restore call the blocking functions, and the mount calls cairn_may_write
 * and those of file_access.h. Requests go to any node (core_ask_any), which decides whether the
 * user may make them. The functions return the node's error, or ERR_PROTOCOL for a response that
 * cannot be unpacked. Results are appended to buffers that the caller owns. */
#include <stdio.h>
#include <stdlib.h>

#include "base/level.h"
#include "client/client_private.h"
#include "client/file_access.h"
#include "client/core_private.h"
#include "client/files/side_records.h"
#include "client/on_behalf.h"
#include "client/restorer.h"
#include "client/users.h"
#include "client/versions.h"
#include "cluster/removed_users.h"
#include "cluster/rights.h"
#include "proto/client.pb-c.h"
#include "proto/control.pb-c.h"
#include "wire/frame.h"

static void pack_users_request(const Cairn__V1__UsersRequest *request, struct buf *out)
{
    cairn__v1__users_request__pack(
        request, buf_extend(out, cairn__v1__users_request__get_packed_size(request)));
}

struct check {
    struct cairn *cairn;
    void (*done)(void *arg, int status);
    void *arg;
};

static void check_done(void *arg, int status, const struct frame *frame)
{
    struct check check = *(struct check *)arg;
    Cairn__Control__Users *self =
        frame ? cairn__control__users__unpack(NULL, frame->payload.size, frame->payload.data)
              : NULL;
    bool has_user = self && self->n_users == 1;
    snprintf(check.cairn->user, sizeof check.cairn->user, "%s",
             has_user ? self->users[0]->name : "");
    check.cairn->is_admin = has_user && self->users[0]->is_admin;
    if (self) {
        cairn__control__users__free_unpacked(self, NULL);
    }
    mem_free(arg);
    check.done(check.arg, status);
}

const char *cairn_user(const struct cairn *cairn, bool *is_admin)
{
    *is_admin = cairn->is_admin;
    return cairn->user;
}

int cairn_check(struct cairn *cairn, void (*done)(void *arg, int status), void *arg)
{
    Cairn__V1__UsersRequest request = CAIRN__V1__USERS_REQUEST__INIT;
    struct check *check = MEM_TRY_NEW(NULL, struct check);
    if (!check) {
        return ERR_NO_MEMORY;
    }
    *check = (struct check){ cairn, done, arg };
    request.is_self = true;
    struct buf packed = { 0 };
    pack_users_request(&request, &packed);
    sockets_touch(cairn->sockets);
    int status = core_ask_any(cairn->core, VERB_USERS, buf_span(&packed), check_done, check,
                              sockets_now_us(), NULL);
    buf_fini(&packed);
    if (status) {
        mem_free(check);
    }
    return status;
}

void on_behalf_of_certificate(struct cairn *cairn, struct issuance issuance)
{
    cairn->core->is_user_certified = true;
    cairn->core->user_issuance = issuance;
}

bool cairn_may_write(struct cairn *cairn, const void *key, size_t key_size)
{
    sockets_touch(cairn->sockets);
    return core_may_write(cairn->core, span_of(key, key_size), sockets_now_us());
}

void file_access_note_lock_place(struct cairn *cairn, const void *place, size_t place_size)
{
    core_note_lock_place(cairn->core, span_of(place, place_size), sockets_now_us());
}

void file_access_note_append(struct cairn *cairn, uint64_t request, size_t appended)
{
    core_note_append(cairn->core, request, appended);
}

void file_access_note_size(struct cairn *cairn, uint64_t request, uint64_t value_size)
{
    core_note_size(cairn->core, request, value_size);
}

uint64_t file_access_idle_us(const struct cairn *cairn)
{
    return core_bulk_idle_us(cairn->core, sockets_now_us());
}

void file_access_separate_links(struct cairn *cairn)
{
    core_separate_links(cairn->core);
}

void file_access_show_stamps(struct cairn *cairn)
{
    core_show_stamps(cairn->core);
}

bool file_access_has_stamps(const struct cairn *cairn)
{
    return core_has_stamps(cairn->core);
}

uint32_t file_access_new_stamp(struct cairn *cairn)
{
    return core_new_stamp(cairn->core);
}

void file_access_remove(struct cairn *cairn, const struct cairn_meta *file, const char *claim)
{
    uint32_t number = side_records_number(file);
    if (number != 0) {
        sockets_touch(cairn->sockets);
        side_records_remove(cairn->core, &number, 1, claim, NULL, NULL, sockets_now_us());
    }
}

bool file_access_is_standby(const struct cairn *cairn)
{
    const struct topology *topology = cairn->core->topology;
    return topology && standby_is_active(topology->standby_role) &&
           cairn->core->heard_epoch <= topology->epoch;
}

bool cairn_same_cluster(const struct cairn *a, const struct cairn *b)
{
    return a->core->has_cluster && b->core->has_cluster &&
           memcmp(a->core->cluster_id, b->core->cluster_id, sizeof a->core->cluster_id) == 0;
}

void file_access_cluster(const struct cairn *cairn, char out[FILE_ACCESS_CLUSTER_BYTES])
{
    const struct core *core = cairn->core;
    _Static_assert(FILE_ACCESS_CLUSTER_BYTES == 2 * sizeof core->cluster_id + 1, "it fits");
    out[0] = '\0';
    for (size_t i = 0; core->has_cluster && i < sizeof core->cluster_id; i++) {
        snprintf(out + 2 * i, 3, "%02x", core->cluster_id[i]);
    }
}

void file_access_expect_cluster(struct cairn *cairn, const char id[FILE_ACCESS_CLUSTER_BYTES])
{
    struct core *core = cairn->core;
    CHECK(!core->has_cluster && strlen(id) == 2 * sizeof core->cluster_id);
    for (size_t i = 0; i < sizeof core->cluster_id; i++) {
        char digits[] = { id[2 * i], id[2 * i + 1], '\0' };
        core->cluster_id[i] = (uint8_t)strtoul(digits, NULL, 16);
    }
    core->has_cluster = true;
}

void file_access_keep(struct cairn *cairn, const void *key, size_t key_size)
{
    core_cache_access(cairn->core, span_of(key, key_size), sockets_now_us());
}

struct waiting_users {
    bool is_done;
    int status;
    struct buf *list;
    uint64_t version;
};

static bool take_list(struct waiting_users *waiting, const struct frame *frame)
{
    Cairn__V1__GetResponse *response =
        cairn__v1__get_response__unpack(NULL, frame->message.size, frame->message.data);
    if (response) {
        waiting->version = response->meta ? response->meta->version : 0;
        buf_append_span(waiting->list, frame->payload);
        cairn__v1__get_response__free_unpacked(response, NULL);
    }
    return response != NULL;
}

static bool take_version(struct waiting_users *waiting, const struct frame *frame)
{
    Cairn__V1__PutResponse *response =
        cairn__v1__put_response__unpack(NULL, frame->message.size, frame->message.data);
    if (response) {
        waiting->version = response->version;
        cairn__v1__put_response__free_unpacked(response, NULL);
    }
    return response != NULL;
}

static void users_done(void *arg, int status, const struct frame *frame)
{
    struct waiting_users *waiting = arg;
    waiting->is_done = true;
    waiting->status = status;
    if (frame && !(waiting->list ? take_list : take_version)(waiting, frame)) {
        waiting->status = ERR_PROTOCOL;
    }
}

static int ask_users(struct cairn *cairn, const Cairn__V1__UsersRequest *request,
                     struct waiting_users *waiting)
{
    struct buf packed = { 0 };
    uint64_t id;
    pack_users_request(request, &packed);
    sockets_touch(cairn->sockets);
    int status = core_ask_any(cairn->core, VERB_USERS, buf_span(&packed), users_done, waiting,
                              sockets_now_us(), &id);
    buf_fini(&packed);
    status = status ? status : client_wait_for(cairn, &waiting->is_done, id);
    return status ? status : waiting->status;
}

int users_read(struct cairn *cairn, bool is_self, struct buf *list, uint64_t *version)
{
    Cairn__V1__UsersRequest request = CAIRN__V1__USERS_REQUEST__INIT;
    struct waiting_users waiting = { .list = list };
    request.is_self = is_self;
    int status = ask_users(cairn, &request, &waiting);
    *version = waiting.version;
    return status == ERR_NOT_FOUND ? 0 : status;
}

/* The caller frees *out with rights_free. */
static int unpack_rights(struct cairn *cairn, struct span packed, uint64_t version,
                         struct rights **out)
{
    struct err err;
    if (rights_unpack(packed, version, out, &err) != 0) {
        core_set_error(cairn->core, ERR_CORRUPT, "the list of users is malformed");
        return ERR_CORRUPT;
    }
    return 0;
}

int users_read_rights(struct cairn *cairn, struct rights **out)
{
    struct buf packed = { 0 };
    uint64_t version;
    int status = users_read(cairn, false, &packed, &version);
    status = status ? status : unpack_rights(cairn, buf_span(&packed), version, out);
    buf_fini(&packed);
    return status;
}

int users_exist(struct cairn *cairn, bool *out)
{
    struct rights *rights = NULL;
    int status = users_read_rights(cairn, &rights);
    *out = rights && rights->count > 0;
    rights_free(rights);
    return status;
}

int users_find_issuance(struct cairn *cairn, const char *name, struct issuance *out,
                        bool *is_missing)
{
    struct rights *rights;
    int status = users_read_rights(cairn, &rights);
    if (status) {
        return status;
    }
    *out = (struct issuance){ removed_users_last_us(rights, name), .is_exact = true };
    *is_missing = rights->count > 0 && !rights_find_name(rights, name);
    rights_free(rights);
    return 0;
}

int users_check_removal(struct cairn *cairn, bool has_tls, const char *name)
{
    const struct topology *topology;
    if (!has_tls || !removed_users_covers(name)) {
        return 0;
    }
    int status = restorer_peek_topology(cairn, &topology);
    if (status == 0 && topology->feature_level < LEVEL_0_8) {
        status = ERR_UNSUPPORTED;
        core_set_error(cairn->core, status,
                       "below feature level 19, a later user of a removed name would inherit its "
                       "certificates. Finish the upgrade to 0.8.0, or lock the user out with "
                       "`cairn user revoke` and `cairn user token --no-token`");
    }
    return status;
}

static int try_adding_removals(struct cairn *cairn, const struct rights *saved)
{
    struct rights *present = NULL;
    struct buf packed = { 0 };
    int status = users_read_rights(cairn, &present);
    if (status == 0 && removed_users_merge(present, saved, &packed)) {
        status = users_replace(cairn, buf_span(&packed), &present->version);
    }
    buf_fini(&packed);
    rights_free(present);
    return status;
}

int users_add_removals(struct cairn *cairn, struct span saved)
{
    enum { TRIES = 20 }; /* other administrators may change the list at the same time */
    struct rights *rights;
    int status = unpack_rights(cairn, saved, 0, &rights);
    if (status) {
        return status;
    }
    for (int i = 0; i < TRIES && removed_users_are_recorded(rights); i++) {
        status = try_adding_removals(cairn, rights);
        if (status != ERR_EXISTS && status != ERR_CONDITION_FAILED) {
            break;
        }
    }
    rights_free(rights);
    return status;
}

int users_replace(struct cairn *cairn, struct span list, uint64_t *version)
{
    Cairn__V1__UsersRequest request = CAIRN__V1__USERS_REQUEST__INIT;
    struct waiting_users waiting = { 0 };
    if (list.size > RIGHTS_BYTES_MAX) { /* from 1 MiB on, a node would close the connection */
        core_set_error(cairn->core, ERR_LIMIT,
                       "the list of users and their grants may take at most 512 KiB");
        return ERR_LIMIT;
    }
    request.is_change = true;
    request.users = (ProtobufCBinaryData){ list.size, (uint8_t *)(uintptr_t)list.data };
    request.version = *version;
    int status = ask_users(cairn, &request, &waiting);
    *version = status ? *version : waiting.version;
    return status;
}

struct raising {
    bool is_done;
    int status;
};

static void raise_done(void *arg, int status, const struct frame *frame)
{
    (void)frame; /* the response is empty */
    *(struct raising *)arg = (struct raising){ .is_done = true, .status = status };
}

int versions_raise(struct cairn *cairn, uint64_t above)
{
    Cairn__V1__RaiseRequest request = CAIRN__V1__RAISE_REQUEST__INIT;
    struct raising raising = { 0 };
    uint8_t packed[16];
    uint64_t id;
    request.above = above;
    sockets_touch(cairn->sockets);
    int status = core_ask_any(cairn->core, VERB_RAISE,
                              span_of(packed, cairn__v1__raise_request__pack(&request, packed)),
                              raise_done, &raising, sockets_now_us(), &id);
    status = status ? status : client_wait_for(cairn, &raising.is_done, id);
    return status ? status : raising.status;
}

struct listing {
    bool is_done;
    int status;
    struct fences_position *position;
    struct buf *page;
};

static void fences_done(void *arg, int status, const struct frame *frame)
{
    struct listing *listing = arg;
    Cairn__V1__FencesResponse *response =
        frame ? cairn__v1__fences_response__unpack(NULL, frame->message.size, frame->message.data)
              : NULL;
    listing->is_done = true;
    listing->status = frame && !response ? ERR_PROTOCOL : status;
    if (response) {
        *listing->position = (struct fences_position){ response->partition, response->cursor };
        buf_append_span(listing->page, frame->payload);
        cairn__v1__fences_response__free_unpacked(response, NULL);
    }
}

int fences_read_page(struct cairn *cairn, struct fences_position *position, struct buf *page)
{
    Cairn__V1__FencesRequest request = CAIRN__V1__FENCES_REQUEST__INIT;
    struct listing listing = { .position = position, .page = page };
    uint8_t packed[24];
    uint64_t id;
    request.partition = position->partition;
    request.cursor = position->cursor;
    sockets_touch(cairn->sockets);
    int status = core_ask_any(cairn->core, VERB_FENCES,
                              span_of(packed, cairn__v1__fences_request__pack(&request, packed)),
                              fences_done, &listing, sockets_now_us(), &id);
    status = status ? status : client_wait_for(cairn, &listing.is_done, id);
    return status ? status : listing.status;
}
