/* cairn_check_listing of cairn.h: fetches the user's own grants from any node, and looks for a part
 * of a prefix that the user may write but not read. */
#include <stdio.h>

#include "client/client_private.h"
#include "client/core_private.h"
#include "cluster/rights.h"

enum { SHOWN_BYTES = 80 };

struct listing_check {
    struct core *core;
    cairn_done done;
    void *arg;
    size_t prefix_size;
    uint8_t prefix[LIMIT_KEY_BYTES];
};

static int refuse(struct core *core, const struct rights_user *user, struct span part)
{
    char shown[SHOWN_BYTES + 1] = "", text[2 * sizeof core->last_error];
    for (size_t i = 0; i < part.size && i < SHOWN_BYTES; i++) {
        shown[i] = (char)(part.data[i] < ' ' || part.data[i] == 0x7f ? '?' : part.data[i]);
    }
    snprintf(text, sizeof text,
             "keys may remain under \"%s\", which user %s may write but not list; delete them by "
             "name, or have --read granted",
             shown, user->name);
    core_set_error(core, ERR_DENIED, text);
    return ERR_DENIED;
}

static int judge(struct core *core, struct span packed_users, struct span prefix)
{
    struct rights *rights = NULL;
    struct err err;
    if (packed_users.size > 0 && rights_unpack(packed_users, 0, &rights, &err) != 0) {
        core_set_error(core, err.code, err.text);
        return err.code;
    }
    int status = 0;
    const struct rights_user *user = rights && rights->count > 0 ? rights->users : NULL;
    for (size_t i = 0; user && status == 0 && i < user->of[RIGHTS_WRITE].count; i++) {
        struct span grant = user->of[RIGHTS_WRITE].items[i].prefix;
        struct span both = span_has_prefix(grant, prefix) ? grant : prefix;
        if (span_has_prefix(both, grant) && !rights_allow(user, RIGHTS_READ, both)) {
            status = refuse(core, user, both);
        }
    }
    rights_free(rights);
    return status;
}

static void on_grants(void *arg, int status, const struct frame *frame)
{
    const struct listing_check *check = arg;
    if (frame) {
        status = judge(check->core, frame->payload, span_of(check->prefix, check->prefix_size));
    } else if (status == ERR_NOT_FOUND) {
        status = 0; /* the cluster has no users */
    }
    check->done(check->arg, &(struct cairn_result){ .status = status });
}

int cairn_submit_check_listing(struct cairn *cairn, const void *prefix, size_t prefix_size,
                               cairn_done done, void *arg, uint64_t *id)
{
    struct listing_check check = {
        .core = cairn->core, .done = done, .arg = arg, .prefix_size = prefix_size
    };
    if (prefix_size > sizeof check.prefix) {
        core_set_error(cairn->core, ERR_KEY_TOO_LONG, NULL);
        return ERR_KEY_TOO_LONG;
    }
    if (prefix_size > 0) {
        memcpy(check.prefix, prefix, prefix_size);
    }
    Cairn__V1__UsersRequest request = CAIRN__V1__USERS_REQUEST__INIT;
    uint8_t packed[8];
    request.is_self = true;
    CHECK(message_size(&request.base) <= sizeof packed);
    struct ask_control ask = { .verb = VERB_USERS,
                               .message = span_of(packed, message_pack(&request.base, packed)),
                               .done = on_grants,
                               .state = span_of(&check, sizeof check) };
    sockets_touch(cairn->sockets);
    return ask_control(cairn->core, &ask, sockets_now_us(), id);
}

int cairn_check_listing(struct cairn *cairn, const void *prefix, size_t prefix_size)
{
    struct cairn_result result = { 0 };
    struct client_waiting waiting = { .results = &result };
    uint64_t id;
    int status =
        cairn_submit_check_listing(cairn, prefix, prefix_size, client_done_one, &waiting, &id);
    status = status ? status : client_wait_for(cairn, &waiting.is_done, id);
    return status ? status : result.status;
}
