/* Renaming files without transactions, for clusters in which not all nodes know them: one winner for each name, although one request
 * changes one key.
 *
 * A file moves in four steps:
 *   claim    the source's record is marked as being moved (meta_claim), if it is still what was read
 *   put      the destination gets the value and the attributes
 *   keep     the source's folder must not vanish with it (parent.c)
 *   delete   the source goes, if it is still what was claimed
 * Who finds a claimed source waits until it is gone (ENOENT), or free again, or until nothing has
 * happened to it for CLAIM_US: then its mover died, and the claim is taken over. So of several
 * movers only one ever writes its destination. Should the last step find the source gone all the
 * same (another program deleted the key, or we stood still for longer than a claim lasts), a
 * destination that had not been there is taken back, if it is still ours. A source that was written to
 * meanwhile is moved once more.
 *
 * A destination that is claimed is on its way to somewhere else, perhaps to where our source is. Of movers
 * that wait for each other in a circle one at least has a source behind its destination in the order of
 * keys. That one gives its claim up, waits until the destination is free, and begins again. So every
 * rename succeeds, as on a disk, and nobody writes over what another is moving.
 *
 * A crash leaves the source, claimed, and perhaps the destination too; never neither. Other mounts
 * don't remove, write or date a claimed file until its mover is done; readers see no difference. Once the source is claimed the operation goes on to its end, also when
 * its caller is killed.
 */
#include "ops_rename.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    LOOK_FIRST_US = 1000, /* at a claimed source: then ever more seldom */
    LOOK_MAX_US = 50 * 1000,
};

/* --- Ends */

static void released(struct op *op, struct cairn_result *result)
{
    rename_fail(op, op->error);
}

/* Others may move the source. */
static void set_free(struct op *op, op_answer answer)
{
    struct cairn_request set = {
        .verb = CAIRN_SETATTR,
        .key = op->source.target.key,
        .key_size = op->source.target.key_size,
        .condition = CAIRN_IF_VERSION,
        .version = op->version,
        .attributes = { .mask = CAIRN_ATTR_MTIME, .mtime_us = op->mtime_us },
    };
    op_request(op, &set, answer);
}

/* Fails with an error that has nothing to do with the source. */
static void release(struct op *op, int error)
{
    op->error = error;
    set_free(op, released);
}

static void taken_back(struct op *op, struct cairn_result *result)
{
    bool is_settled = result->status == 0 || result->status == CAIRN_CONDITION_FAILED;
    if (!is_settled) {
        host_log(LOG_WARNING, "rename failed and left a copy path=%.*s error=%s",
               (int)op->target.path.size, op->target.path.text, cairn_error(result->status)->name);
    }
    rename_fail(op, op->error);
}

void rename_take_back(struct op *op, const void *key, size_t key_size, int error)
{
    op->error = error;
    struct cairn_request go = {
        .verb = CAIRN_DELETE,
        .key = key,
        .key_size = key_size,
        .condition = CAIRN_IF_VERSION,
        .version = op->put_version,
    };
    op_request(op, &go, taken_back);
}

/* The source is gone, and not by us. Where the destination was there before, and nobody else can have
 * moved the source yet, it was deleted: that counts as coming after the move. */
static void lost(struct op *op)
{
    bool has_put = op->put_version != 0;
    if (has_put && op->was_absent) {
        rename_take_back(op, op->target.target.key, op->target.target.key_size, ENOENT);
    } else if (has_put && clock_now_us() < op->claimed_us + CLAIM_US) {
        rename_finish(op, false);
    } else {
        rename_fail(op, ENOENT);
    }
}

/* --- Files */

static void read_source(struct op *op, int error);

static void deleted(struct op *op, struct cairn_result *result)
{
    if (result->status == 0) {
        rename_finish(op, false);
    } else if (result->status == CAIRN_CONDITION_FAILED && result->meta.version != 0) {
        read_source(op, 0); /* written to meanwhile */
    } else if (result->status == CAIRN_CONDITION_FAILED || result->status == CAIRN_NOT_FOUND) {
        lost(op);
    } else {
        op_fail(op, data_errno(result->status));
    }
}

static void delete_source(struct op *op, int error)
{
    if (error != 0) {
        release(op, error);
        return;
    }
    op_delete_source(op, CAIRN_IF_VERSION, op->version, deleted);
}

static void put_target(struct op *op);
static void look_at_target(struct op *op, int error);

static bool is_source_first(const struct op *op)
{
    const struct mapping_target *source = &op->source.target, *target = &op->target.target;
    size_t size = source->key_size < target->key_size ? source->key_size : target->key_size;
    int order = memcmp(source->key, target->key, size);
    return order < 0 || (order == 0 && source->key_size < target->key_size);
}

static void claim_given_up(struct op *op, struct cairn_result *result)
{
    op->has_claim = false;
    op_sleep(op, LOOK_FIRST_US, look_at_target);
}

/* The destination is being moved away itself. */
static void wait_for_target(struct op *op)
{
    if (op->has_claim && !is_source_first(op)) {
        set_free(op, claim_given_up);
    } else {
        op_sleep(op, LOOK_FIRST_US, look_at_target);
    }
}

/* Whoever holds a claim himself must come to an end before that is taken for a dead mover's. */
static void target_seen(struct op *op, struct cairn_result *result)
{
    uint64_t patience = op->has_claim ? CLAIM_US / 2 : CLAIM_US;
    bool is_there = result->status == 0;
    if (!is_there && result->status != CAIRN_NOT_FOUND) {
        release(op, data_errno(result->status));
        return;
    }
    op->target.has_value = is_there;
    op->target_version = is_there ? result->meta.version : 0;
    if (is_there && meta_is_claimed(&result->meta) && clock_now_us() < op->claimed_us + patience) {
        wait_for_target(op);
    } else if (op->has_claim) {
        put_target(op);
    } else {
        read_source(op, 0);
    }
}

static void look_at_target(struct op *op, int error)
{
    struct cairn_request ask = {
        .verb = CAIRN_GET_META,
        .key = op->target.target.key,
        .key_size = op->target.target.key_size,
    };
    if (error != 0) {
        release(op, error);
        return;
    }
    op_request(op, &ask, target_seen);
}

static void put_done(struct op *op, struct cairn_result *result)
{
    bool is_changed = result->status == CAIRN_EXISTS || result->status == CAIRN_CONDITION_FAILED;
    if (is_changed && !(op->flags & RENAME_NOREPLACE)) {
        look_at_target(op, 0);
        return;
    }
    if (result->status != 0) {
        release(op, is_changed ? EEXIST : data_errno(result->status));
        return;
    }
    op->was_absent |= !op->target.has_value;
    op->put_version = op->target_version = result->meta.version;
    op->target.has_value = true;
    op->target.value_meta.version = result->meta.version;
    op->target.value_meta.time_us = result->meta.time_us;
    /* From here on the destination is what the source was, whatever happens; a second attempt
     * overwrites it. */
    op->flags &= ~(unsigned)RENAME_NOREPLACE;
    op->made_local = false;
    op_keep_parent(op, delete_source);
}

/* The destination's record is to say what the source's says. What it can't take back (the
 * destination has a mode, the source none) is set to what the source is shown with. */
static struct cairn_attributes target_attributes(const struct op *op)
{
    struct cairn_attributes attributes = op->source.value_meta.attributes;
    uint32_t all = CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID;
    struct cairn_attributes defaults = {
        .mask = op->target.has_value ? all & ~attributes.mask : 0,
        .mode = op->mount->file_mode,
        .uid = op->mount->uid,
        .gid = op->mount->gid,
    };
    data_merge_attributes(&attributes, &defaults);
    attributes.mask |= CAIRN_ATTR_FLAGS | CAIRN_ATTR_MTIME;
    attributes.flags = 0;
    attributes.mtime_us = op->mtime_us;
    return attributes;
}

/* Where many write one destination, the condition on its version may fail until our claim is old. */
static void put_target(struct op *op)
{
    bool is_any = clock_now_us() > op->claimed_us + CLAIM_US / 2;
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .key = op->target.target.key,
        .key_size = op->target.target.key_size,
        .value = op->bytes,
        .value_size = op->size,
        .condition = !op->target.has_value ? CAIRN_IF_ABSENT
                     : is_any              ? CAIRN_ALWAYS
                                           : CAIRN_IF_VERSION,
        .version = op->target.has_value && !is_any ? op->target_version : 0,
        .attributes = target_attributes(op),
    };
    op->target.value_meta = (struct cairn_meta){ .size = op->size, .attributes = put.attributes };
    op_request(op, &put, put_done);
}

static void claimed(struct op *op, struct cairn_result *result)
{
    if (result->status == CAIRN_CONDITION_FAILED && result->meta.version != 0) {
        read_source(op, 0);
        return;
    }
    if (result->status == CAIRN_CONDITION_FAILED || result->status == CAIRN_NOT_FOUND) {
        lost(op);
        return;
    }
    if (result->status != 0) {
        rename_fail(op, data_errno(result->status));
        return;
    }
    op->version = result->meta.version;
    op->must_finish = op->has_claim = true;
    if (op->target_is_claimed) {
        op->target_is_claimed = false;
        look_at_target(op, 0);
    } else {
        put_target(op);
    }
}

static unsigned draw_claimant(void)
{
    return 1 + (unsigned)(host_random() % CLAIMANTS);
}

static void claim(struct op *op)
{
    op->claimant = op->claimant != 0 ? op->claimant : draw_claimant();
    struct cairn_request set = {
        .verb = CAIRN_SETATTR,
        .key = op->source.target.key,
        .key_size = op->source.target.key_size,
        .condition = CAIRN_IF_VERSION,
        .version = op->version,
        .attributes = { .mask = CAIRN_ATTR_MTIME,
                        .mtime_us = meta_claim(op->mtime_us, op->claimant) },
    };
    op->claimed_us = clock_now_us();
    op_request(op, &set, claimed);
}

/* True while another mover may be at work on what was read. */
static bool is_others(struct op *op, const struct cairn_meta *meta)
{
    uint64_t now_us = clock_now_us();
    if (!meta_is_claimed(meta) || (op->has_claim && meta_is_claimed_by(meta, op->claimant))) {
        return false;
    }
    op->has_claim = false;
    if (op->seen_version != meta->version) {
        op->seen_version = meta->version;
        op->seen_us = now_us;
        op->look_after_us = LOOK_FIRST_US;
    }
    return now_us < op->seen_us + CLAIM_US;
}

static void source_read(struct op *op, struct cairn_result *result)
{
    if (result->status == CAIRN_NOT_FOUND) {
        lost(op);
        return;
    }
    if (result->status != 0) {
        rename_fail(op, data_errno(result->status));
        return;
    }
    if (is_others(op, &result->meta)) {
        uint64_t after_us = op->look_after_us;
        op->look_after_us = after_us * 2 < LOOK_MAX_US ? after_us * 2 : LOOK_MAX_US;
        op_sleep(op, after_us, read_source);
        return;
    }
    if (++op->attempts > RENAME_ATTEMPTS_MAX && clock_now_us() > op->ends_us) {
        rename_fail(op, EBUSY);
        return;
    }
    free(op->bytes);
    op->size = result->value_size;
    op->bytes = cairn_result_take_value(result);
    op->source.value_meta = result->meta;
    op->mtime_us = meta_mtime_us(&result->meta);
    op->version = result->meta.version;
    claim(op);
}

static void read_source(struct op *op, int error)
{
    struct cairn_request get = {
        .verb = CAIRN_GET,
        .key = op->source.target.key,
        .key_size = op->source.target.key_size,
    };
    if (error != 0) {
        rename_fail(op, error);
        return;
    }
    op_request(op, &get, source_read);
}

void rename_file_by_claims(struct op *op)
{
    op->target_version = op->target.has_value ? op->target.value_meta.version : 0;
    op->target_is_claimed = op->target.has_value && meta_is_claimed(&op->target.value_meta);
    read_source(op, 0);
}
