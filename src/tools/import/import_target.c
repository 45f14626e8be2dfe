/* See import_target.h. */
#include "tools/import/import_target.h"

#include <inttypes.h>

#include "base/internal_key.h"
#include "base/quota.h"
#include "base/units.h"
#include "base/value_limits.h"
#include "client/capacity.h"
#include "tools/watch/ctl_follow.h"

enum { ROOM_TIMEOUT_MS = 10 * 1000, STEP_US = 100 * 1000 };

/* --- Opening */

/* A first request makes the nodes report their limit, and the user's grants. */
static int connect_cluster(struct target *target)
{
    struct ctl *ctl = target->ctl;
    if (!target->is_check) {
        return index_check_begin(&target->indexes, ctl);
    }
    struct span key = target->prefix.size > 0 ? target->prefix : span_of_string("import");
    struct cairn_request get = { .verb = CAIRN_GET_META, .key = key.data, .key_size = key.size };
    struct cairn_result result = { 0 };
    int status = cairn_call(ctl_open(ctl), &get, &result);
    cairn_result_free(&result);
    if (status == CAIRN_CONNECT && !ctl->has_endpoints) {
        ctl_warn("no cluster is configured, so the check assumes an empty one with default limits");
        target->is_offline = true;
        return 0;
    }
    if (!err_is_answer(status) && status != CAIRN_DENIED) {
        return ctl_fail_last(ctl, status);
    }
    (void)cairn_may_write(ctl_open(ctl), key.data, key.size); /* asks for the grants */
    return 0;
}

static void room_fetched(void *arg, const struct client_capacity *capacity)
{
    struct target *target = arg;
    target->is_fetching_room = false;
    if (capacity) {
        target->free_bytes = capacity->free_bytes;
        buf_append_span(&target->quotas, capacity->quotas);
    } else {
        ctl_warn("the nodes did not report their free space, so it is not checked");
    }
}

/* The grants that connect_cluster has asked for arrive meanwhile. */
static void fetch_room(struct target *target)
{
    struct cairn *cairn = ctl_open(target->ctl);
    target->is_fetching_room = true;
    if (client_capacity_fetch(cairn, ROOM_TIMEOUT_MS, room_fetched, target) != 0) {
        room_fetched(target, NULL);
    }
    while (target->is_fetching_room) {
        cairn_run(cairn, STEP_US);
    }
}

int target_open(struct target *target, struct ctl *ctl, struct span prefix)
{
    *target = (struct target){ .ctl = ctl, .prefix = prefix, .is_check = ctl_flag(ctl, "check") };
    target->free_bytes = UINT64_MAX;
    load_begin(&target->load, ctl);
    target->load.over = LOAD_AS_TYPE;
    int exit_code = misfits_init(&target->misfits, ctl, &target->progress);
    if (exit_code == 0 && prefix.size > CAIRN_KEY_BYTES_MAX) {
        exit_code =
            ctl_usage("--prefix is longer than a key can be: %d bytes", CAIRN_KEY_BYTES_MAX);
    }
    exit_code = exit_code ? exit_code : connect_cluster(target);
    if (exit_code != 0) {
        return exit_code;
    }
    if (target->is_check && !target->is_offline) {
        fetch_room(target);
    }
    uint64_t limit = cairn_value_bytes_max(ctl_open(ctl));
    target->value_bytes_max = target->is_offline ? VALUE_LARGEST_BYTES
                              : limit > 0        ? limit
                                                 : CAIRN_VALUE_BYTES_MAX; /* not reported yet */
    follow_until_signal();
    return 0;
}

/* --- Keys */

bool target_fits(struct target *target, struct span name, struct span key, uint64_t value_size)
{
    struct misfits *misfits = &target->misfits;
    char limit[UNITS_TEXT_BYTES];
    if (key.size > CAIRN_KEY_BYTES_MAX) {
        misfits_add(misfits, MISFIT_LONG_PATH, name, "its key has %zu bytes; the limit is %d",
                    key.size, CAIRN_KEY_BYTES_MAX);
    } else if (key.size == 0) {
        misfits_add(misfits, MISFIT_RESERVED, name, "its key would be empty");
    } else if (span_has_prefix(key, span_of_string(INTERNAL_PREFIX))) {
        misfits_add(misfits, MISFIT_RESERVED, name,
                    "keys that begin with " INTERNAL_PREFIX " are reserved");
    } else if (value_size > target->value_bytes_max) {
        misfits_add(misfits, MISFIT_TOO_LARGE, name, "it has %" PRIu64 " bytes; the limit is %s",
                    value_size, units_format_bytes(target->value_bytes_max, limit));
    } else if (target->is_check && !target->is_offline &&
               !cairn_may_write(ctl_open(target->ctl), key.data, key.size)) {
        misfits_add(misfits, MISFIT_DENIED, name, "your user may not write its key");
    } else {
        return true;
    }
    return false;
}

void target_admit(struct target *target, struct span key, uint64_t value_size)
{
    target->keys++;
    target->bytes += value_size;
    if (!target->is_check) {
        index_check_note_key(&target->indexes, key);
    }
}

int target_poll_signal(struct target *target)
{
    if (!follow_is_over()) {
        return 0;
    }
    progress_end(&target->progress);
    return ctl_fail(CAIRN_CANCELLED, "interrupted");
}

/* --- Closing */

static uint64_t less(uint64_t from, uint64_t amount)
{
    return from > amount ? from - amount : 0;
}

static void check_quota(struct target *target, const struct quota *quota)
{
    uint64_t bytes = less(target->bytes, target->present_bytes);
    uint64_t keys = less(target->keys, target->present_keys);
    uint64_t bytes_left = less(quota->max_bytes, quota->used_bytes);
    uint64_t keys_left = less(quota->max_keys, quota->used_keys);
    char needed[UNITS_TEXT_BYTES], left[UNITS_TEXT_BYTES];
    if (bytes > bytes_left) {
        misfits_add(&target->misfits, MISFIT_SPACE, quota->prefix,
                    "the import adds %s, but the quota of this prefix leaves %s",
                    units_format_bytes(bytes, needed), units_format_bytes(bytes_left, left));
    }
    if (keys > keys_left) {
        misfits_add(&target->misfits, MISFIT_SPACE, quota->prefix,
                    "the import adds %" PRIu64
                    " keys, but the quota of this prefix leaves %" PRIu64,
                    keys, keys_left);
    }
}

static void check_space(struct target *target)
{
    uint64_t bytes = less(target->bytes, target->hole_bytes + target->present_bytes);
    char needed[UNITS_TEXT_BYTES], left[UNITS_TEXT_BYTES];
    if (bytes > target->free_bytes) {
        misfits_add(&target->misfits, MISFIT_SPACE, target->prefix,
                    "the import adds %s, but the cluster has %s free",
                    units_format_bytes(bytes, needed),
                    units_format_bytes(target->free_bytes, left));
    }
    struct reader list = reader_of(buf_span(&target->quotas));
    for (struct quota quota; quota_next(&list, &quota);) {
        if (span_has_prefix(target->prefix, quota.prefix)) {
            check_quota(target, &quota);
        }
    }
}

static int finish_check(struct target *target, int exit_code)
{
    if (exit_code == 0) {
        check_space(target);
    }
    misfits_print_totals(&target->misfits, target->keys, target->bytes, exit_code == 0);
    return exit_code ? exit_code : misfits_judge(&target->misfits);
}

void target_print_incomplete(const struct target *target)
{
    (void)fprintf(stderr, "cairn: %s\n",
                  target->keys == 0
                      ? "nothing was stored"
                      : "the import is incomplete; it is safe to repeat the whole command");
}

static int finish_import(struct target *target, int exit_code)
{
    exit_code = exit_code ? exit_code : load_flush(&target->load);
    if (exit_code != 0) {
        target_print_incomplete(target);
    } else {
        int logs = import_databases_check(&target->databases, target->ctl);
        exit_code = misfits_judge(&target->misfits);
        exit_code = logs ? logs : exit_code;
    }
    int duplicates = index_check_end(&target->indexes);
    return ctl_print_count(target->ctl, "stored", target->load.stored,
                           exit_code ? exit_code : duplicates);
}

int target_close(struct target *target, int exit_code)
{
    progress_end(&target->progress);
    exit_code = (target->is_check ? finish_check : finish_import)(target, exit_code);
    load_fini(&target->load);
    import_databases_fini(&target->databases);
    buf_fini(&target->quotas);
    return exit_code;
}
