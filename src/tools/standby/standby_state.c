/* See standby_state.h. */
#include "tools/standby/standby_state.h"

#include <stdlib.h>

#include "client/versions.h"
#include "tools/backup/backup_io.h"
#include "tools/backup/backup_layer.h"

enum {
    KEYS_MAX = 100000, /* with standby_part.h's limit on bytes, they fit in one transaction */
    LAG_LIMIT_S = 300,
    AWAIT_TRIES = 600,
    AWAIT_PAUSE_US = 50 * 1000,
};

static const char overtaken_text[] = "another `cairn restore` has changed the standby meanwhile";

int standby_init(struct standby *standby, struct ctl *ctl)
{
    const char *keys = ctl_option(ctl, "max-keys"), *lag = ctl_option(ctl, "max-lag");
    uint64_t lag_ms = 0;
    *standby = (struct standby){ .ctl = ctl, .directory = ctl->argv[0], .keys_max = KEYS_MAX };
    if ((keys && !ctl_parse_u64("--max-keys", keys, &standby->keys_max)) ||
        (lag && !ctl_parse_life_ms("--max-lag", lag, &lag_ms))) {
        return CTL_USAGE_EXIT;
    }
    if (standby->keys_max == 0 || standby->keys_max > KEYS_MAX) {
        return ctl_usage("--max-keys must be between 1 and %d", KEYS_MAX);
    }
    if (lag && lag_ms < 1000) {
        return ctl_usage("--max-lag must be at least 1s");
    }
    standby->lag_limit_s = (uint32_t)(lag_ms / 1000);
    standby->has_leftovers = true;
    standby->users.ctl = ctl;
    if (layer_new_id(&standby->changes, &standby->err) != 0) {
        return ctl_fail(standby->err.code, "%s", standby->err.text);
    }
    standby->cairn = ctl_open(ctl);
    restorer_identify(standby->cairn);
    return 0;
}

int standby_note(struct standby *standby, int status)
{
    if (status == 0) {
        return 0;
    }
    const char *text = cairn_last_error(standby->cairn), *plain = cairn_error(status)->text;
    return err_set(&standby->err, status, "%s",
                   strncmp(text, plain, strlen(plain)) == 0 ? text : plain);
}

bool standby_may_retry(int status)
{
    return cairn_error(status)->is_retryable || status == ERR_UNKNOWN_OUTCOME ||
           status == ERR_SNAPSHOT_LOST;
}

/* --- The mark */

int standby_read(struct standby *standby)
{
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = STANDBY_MARK_KEY,
                                 .key_size = strlen(STANDBY_MARK_KEY) };
    struct cairn_result result;
    int status = cairn_call(standby->cairn, &get, &result);
    bool is_sound = status != 0 ||
                    standby_mark_unpack(span_of(result.value, result.value_size), &standby->mark);
    standby->mark_version = status == 0 ? result.meta.version : 0;
    cairn_result_free(&result);
    if (!is_sound) {
        return err_set(&standby->err, ERR_EXISTS, "the key %s was not written by this program",
                       STANDBY_MARK_KEY);
    }
    return standby_note(standby, status == ERR_NOT_FOUND ? 0 : status);
}

struct cairn_request standby_make_put(const struct standby *standby,
                                      const struct standby_mark *next,
                                      uint8_t room[STANDBY_MARK_BYTES])
{
    standby_mark_pack(next, room);
    return (struct cairn_request){
        .verb = CAIRN_PUT,
        .key = STANDBY_MARK_KEY,
        .key_size = strlen(STANDBY_MARK_KEY),
        .value = room,
        .value_size = STANDBY_MARK_BYTES,
        .condition = standby->mark_version ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
        .version = standby->mark_version,
        .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY },
    };
}

static int note_overtaken(struct standby *standby)
{
    return err_set(&standby->err, ERR_ABORTED, "%s", overtaken_text);
}

/* A transaction does not report versions, so the mark is read again. The random `change` tells
 * whether it is still this process's. */
int standby_conclude(struct standby *standby, const struct standby_mark *next, int status)
{
    uint64_t change = next->change;
    if (status != 0) {
        return err_is_answer(status) ? note_overtaken(standby) : standby_note(standby, status);
    }
    status = standby_read(standby);
    return status != 0 || (standby->mark_version != 0 && standby->mark.change == change)
               ? status
               : note_overtaken(standby);
}

int standby_write(struct standby *standby, const struct standby_mark *next)
{
    uint8_t room[STANDBY_MARK_BYTES];
    struct cairn_request put = standby_make_put(standby, next, room);
    struct cairn_result result;
    int status = cairn_call(standby->cairn, &put, &result);
    cairn_result_free(&result);
    return standby_conclude(standby, next, status);
}

/* --- The role */

/* Sets *is_known to whether every node that answers has a topology of at least this epoch. */
static int ask_epochs(struct standby *standby, uint64_t epoch, bool *is_known)
{
    char *text = NULL;
    int status = standby_note(standby, cairn_status_json(standby->cairn, NULL, &text));
    json_t *cluster = status == 0 ? json_loads(text, 0, NULL) : NULL;
    const json_t *nodes = json_object_get(cluster, "nodes");
    *is_known = nodes != NULL;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *has = json_object_get(json_array_get(nodes, i), "epoch");
        *is_known &= !has || (uint64_t)json_integer_value(has) >= epoch;
    }
    json_decref(cluster);
    free(text);
    return status;
}

int standby_change_role(struct standby *standby, const struct restorer_role *wanted,
                        struct restorer_role *out)
{
    bool is_known = false;
    int status = standby_note(standby, restorer_change_role(standby->cairn, wanted, out));
    for (int tries = 0; status == 0 && !is_known; tries++) {
        if (tries == AWAIT_TRIES) {
            return err_set(&standby->err, ERR_TIMEOUT,
                           "a node runs but does not hear the others; see `cairn health`");
        }
        backup_io_sleep_us(tries > 0 ? AWAIT_PAUSE_US : 0);
        status = ask_epochs(standby, out->epoch, &is_known);
    }
    return status;
}

int standby_announce(struct standby *standby)
{
    bool is_closed = standby->mark.is_loading && !standby->mark.is_promoting;
    struct restorer_role wanted = { .role = is_closed ? STANDBY_LOADING : STANDBY_READABLE,
                                    .turn = standby->mark.turn };
    struct restorer_role got;
    if (standby->announced_turn == wanted.turn) {
        return 0;
    }
    int status = standby_change_role(standby, &wanted, &got);
    if (status == 0 && !standby_is_active(got.role)) {
        return err_set(&standby->err, ERR_EXISTS, "the cluster has the key %s, but is no standby",
                       STANDBY_MARK_KEY);
    }
    if (status == 0 && got.turn != wanted.turn) {
        return note_overtaken(standby);
    }
    standby->announced_turn = status == 0 ? wanted.turn : 0;
    return status;
}

/* --- A recovered standby */

/* Any partition may have lost its last writes, so the mark and the role may each be the newer. */
int standby_read_checked(struct standby *standby)
{
    const struct topology *topology;
    struct restorer_role found;
    int status = standby_read(standby);
    status =
        status ? status : standby_note(standby, restorer_peek_topology(standby->cairn, &topology));
    if (status != 0) {
        return status;
    }
    standby->recovery = topology->versions_above;
    if (standby->recovery == (standby->mark_version ? standby->mark.recovery : 0)) {
        return 0;
    }
    status = standby_change_role(standby, NULL, &found);
    if (status != 0 || !standby_is_active(found.role)) {
        return status;
    }
    struct standby_mark next = standby_next_mark(standby);
    next.recovery = standby->recovery;
    next.turn = (next.turn > found.turn ? next.turn : found.turn) + 1;
    next.target_id = STANDBY_ANY_TARGET;
    next.is_loading = true;
    next.is_promoting = false;
    status = standby_write(standby, &next);
    if (status == 0) {
        ctl_warn("`cairnd recover` has run on this standby, so it may lack keys; it cannot be read "
                 "until all keys are compared with a backup");
    }
    return status;
}

/* --- A new standby */

/* Sets *has_keys. The lock tables that a mount may have left do not count. */
static int find_keys(struct standby *standby, bool *has_keys)
{
    struct cairn_scan_options options = { .keys_only = true, .references = true };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = cairn_scan_open(standby->cairn, &options, &scan);
    if (status == 0) {
        do {
            status = cairn_scan_next(scan, &entry);
        } while (status == 1 && span_has_prefix(span_of(entry.key, entry.key_size),
                                                span_of_string(INTERNAL_LOCKS)));
        cairn_scan_close(scan);
    }
    *has_keys = status == 1;
    return standby_note(standby, status < 0 ? status : 0);
}

static int refuse_promoted(struct standby *standby)
{
    return err_set(&standby->err, ERR_EXISTS,
                   "this cluster was promoted, and cannot be a standby again; use a new one");
}

int standby_check_empty(struct standby *standby)
{
    bool has_keys;
    int status = find_keys(standby, &has_keys);
    if (status != 0 || !has_keys) {
        return status;
    }
    /* A restorer writes the mark before any other key. */
    status = standby_read(standby);
    if (status != 0 || standby->mark_version != 0) {
        return status ? status : note_overtaken(standby);
    }
    /* This undoes standby_create's first step, and changes no other role. */
    struct restorer_role none = { .role = STANDBY_NONE }, got = none;
    status = standby_change_role(standby, &none, &got);
    if (standby_may_retry(status)) {
        return status;
    }
    return got.role != STANDBY_NONE
               ? refuse_promoted(standby)
               : err_set(&standby->err, ERR_EXISTS,
                         "the cluster has other data; a standby must begin as an empty cluster");
}

/* A source without keys passes standby_check_empty. */
static int check_not_source(struct standby *standby, const uint8_t source_id[16])
{
    char *text = NULL, id[2 * 16 + 1];
    for (size_t i = 0; i < 16; i++) {
        snprintf(id + 2 * i, 3, "%02x", source_id[i]);
    }
    int status = standby_note(standby, cairn_status_json(standby->cairn, NULL, &text));
    json_t *cluster = status == 0 ? json_loads(text, 0, NULL) : NULL;
    const char *found = json_string_value(json_object_get(cluster, "cluster_id"));
    if (found && strcmp(found, id) == 0) {
        status = err_set(&standby->err, ERR_EXISTS,
                         "a cluster cannot be its own standby, and %s holds backups of this one; "
                         "pass the standby's nodes in --endpoints",
                         standby->directory);
    }
    json_decref(cluster);
    free(text);
    return status;
}

int standby_create(struct standby *standby, const uint8_t source_id[16])
{
    struct restorer_role wanted = { .role = STANDBY_LOADING, .turn = STANDBY_FIRST_TURN }, got;
    int status = check_not_source(standby, source_id);
    if (status != 0) {
        return status;
    }
    status = standby_change_role(standby, &wanted, &got);
    if (status == 0 && got.role == STANDBY_PROMOTED) {
        return refuse_promoted(standby);
    }
    if (status == 0 && got.turn != STANDBY_FIRST_TURN) {
        return note_overtaken(standby);
    }
    /* A client may have written since the caller's check. */
    status = status ? status : standby_check_empty(standby);
    if (status != 0) {
        return status;
    }
    struct standby_mark first = standby_next_mark(standby);
    first.is_loading = true;
    first.turn = STANDBY_FIRST_TURN;
    first.recovery = standby->recovery;
    memcpy(first.source_id, source_id, sizeof first.source_id);
    return standby_write(standby, &first);
}

struct standby_mark standby_next_mark(struct standby *standby)
{
    struct standby_mark next =
        standby->mark_version ? standby->mark : (struct standby_mark){ .lag_limit_s = LAG_LIMIT_S };
    next.change = ++standby->changes;
    next.lag_limit_s = standby->lag_limit_s ? standby->lag_limit_s : next.lag_limit_s;
    return next;
}

int standby_raise(struct standby *standby, uint64_t above, uint64_t *out)
{
    uint64_t now_us = backup_io_wall_us();
    *out = (above > now_us ? above : now_us) + 1;
    return standby_note(standby, versions_raise(standby->cairn, *out));
}

/* --- Users */

static int take_new_handle(struct standby *standby, int status)
{
    if (standby->users.has_new_handle) {
        standby->users.has_new_handle = false;
        standby->cairn = ctl_open(standby->ctl);
        restorer_identify(standby->cairn);
    }
    return status;
}

int standby_resume_users(struct standby *standby)
{
    return take_new_handle(standby, restore_users_resume(&standby->users, &standby->err));
}

int standby_prepare_users(struct standby *standby, struct span saved)
{
    int status =
        take_new_handle(standby, restore_users_prepare(&standby->users, saved, &standby->err));
    restore_users_note_clients(&standby->users);
    return status;
}

int standby_follow_users(struct standby *standby, struct span saved)
{
    int status = standby_prepare_users(standby, saved);
    status = status ? status : restore_users_follow(&standby->users, saved, &standby->err);
    standby->has_checked_users |= status == 0;
    return status;
}
