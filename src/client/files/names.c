/* Hard links in the client. base/name.h describes the records. Identifiers call a hard link a
 * "name" and the linked inode a "content".
 *
 * When the key of a request turns out to be a hard link, the client *follows* it:
 *
 *   read     read the link ──▶ read the inode ──▶ check that the link is unchanged
 *   write    refused with ERR_LINKED ──▶ read the link ──▶ repeat the write on the inode
 *   delete   refused with ERR_LINKED ──▶ read the link ──▶ read the link count ──▶ in one
 *            transaction, delete the link and either lower the count or delete the inode
 *
 * The delete of a file with a list of extended attributes is refused in the same way. The client
 * reads the key, deletes it if it is still that file, and removes the list (side_records.h).
 *
 * A link may be replaced or deleted at any time. An operation that notices this restarts. So a read
 * returns a value that the key had at some time during the call. A write that reaches an inode
 * after the link was removed is ordered before that removal.
 *
 * *Linking* creates the new link and raises the count in one transaction. A file that has no hard
 * links yet is converted in that transaction: its value moves to a new inode, and its own record
 * becomes a link. The inode's key is chosen to lie in the same partition, so the file's versions
 * keep increasing. Linking does not copy the chunks of a large value. An inode whose link count
 * falls back to one remains a linked inode.
 *
 * Invariants
 * N1  The link count of an inode equals the number of links that refer to it. Every transaction
 *     that creates or removes a link updates the count, with the writes of cairn_link_writes.
 * N2  No inode exists without a link.
 * N3  Every version that passes through a link, in a result or in a condition, is converted by the
 *     handle's offset (base/name.h). With an offset, it matches only the inode that it came from.
 *
 * call.c and transport/exchange.c start following with names_follow. The operation owns that state,
 * and names_abandon frees it. A write that would give the inode an expiry or turn it into a link
 * fails with ERR_LINKED. client.c starts linking with core_link, which copies its arguments and
 * frees its state after the callback. Linking retries after conflicts, and fails with ERR_ABORTED
 * when time runs out. */
#include <stdio.h>
#include <stdlib.h>

#include "client/core_private.h"
#include "client/file_access.h"
#include "client/files/names.h"
#include "client/files/record_move.h"
#include "client/files/side_records.h"
#include "client/write_session.h"
#include "client/write_outcome.h"

enum {
    ATTEMPTS_MAX = 1000, /* the deadline usually comes first */
    NAME_COUNT_BYTES = 24,
    NAMES_MAX = 65000,   /* links per inode, as in ext4 */
    CHECKS_MAX = 4,
    NUMBERS_TRIED = 1 << 16, /* to find an inode key in the file's partition */
};

struct name_key name_key_of(uint64_t number, const char *suffix)
{
    struct name_key key;
    snprintf(key.text, sizeof key.text, CAIRN_NAMES_FOLDER "%016llx%s", (unsigned long long)number,
             suffix);
    return key;
}

uint64_t name_number(const struct cairn_meta *name)
{
    return (uint64_t)name->attributes.uid << 32 | name->attributes.gid;
}

void cairn_content_key(const struct cairn_meta *name, char *key)
{
    memcpy(key, name_key_of(name_number(name), "").text, CAIRN_CONTENT_KEY_BYTES);
}

void cairn_names_key(const struct cairn_meta *name, char *key)
{
    memcpy(key, name_key_of(name_number(name), NAME_COUNT).text, CAIRN_CONTENT_KEY_BYTES);
}

uint64_t name_link_offset(const struct core *core, uint64_t number)
{
    return core->separates_links ? name_offset(number) : 0;
}

uint64_t cairn_link_count(const struct cairn_result *result)
{
    char text[NAME_COUNT_BYTES] = "";
    if (result->status != 0 || result->value_size >= sizeof text) {
        return 0;
    }
    memcpy(text, result->value, result->value_size);
    return strtoull(text, NULL, 10);
}

void cairn_link_writes(const struct cairn_meta *name, uint64_t count, uint64_t count_version,
                       struct cairn_link_writes *out)
{
    cairn_names_key(name, out->keys[0]);
    cairn_content_key(name, out->keys[1]);
    int size = snprintf(out->text, sizeof out->text, "%llu", (unsigned long long)count);
    out->writes[0] =
        (struct cairn_request){ .verb = count > 0 ? CAIRN_PUT : CAIRN_DELETE,
                                .key = out->keys[0],
                                .key_size = strlen(out->keys[0]),
                                .value = out->text,
                                .value_size = count > 0 ? (size_t)size : 0,
                                .condition = count_version ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
                                .version = count_version };
    out->writes[1] = (struct cairn_request){ .verb = CAIRN_DELETE,
                                             .key = out->keys[1],
                                             .key_size = strlen(out->keys[1]) };
    out->write_count = count > 0 ? 1 : 2;
}

/* --- Following */

struct following {
    struct core *core;
    struct operation *operation;
    uint64_t request;     /* id of the request in flight, or 0 */
    struct core_txn *txn; /* the transaction in flight, or NULL */
    uint64_t deadline_us;
    uint32_t attempts;
    struct cairn_meta name;
    struct cairn_result found; /* the result from the inode, while the link is reread */
    uint64_t left;             /* links that remain after this delete */
    struct side_records *removal; /* in progress after a delete, whose result is `found` */
};

static void read_link(struct following *following, cairn_done done);

void names_abandon(struct operation *operation)
{
    struct following *following = operation->following;
    if (!following) {
        return;
    }
    operation->following = NULL;
    if (following->request) {
        core_abandon(following->core, following->request);
    }
    if (following->txn) {
        char id[CAIRN_TXN_ID_BYTES];
        core_txn_abandon(following->core, following->txn, id);
    }
    side_records_detach(following->removal);
    cairn_result_free(&following->found);
    mem_free(following);
}

/* Finishes the operation with this result, and takes over its value. */
static void adopt(struct following *following, struct cairn_result *result)
{
    struct operation *operation = following->operation;
    struct cairn_result *own = &operation->call->results[operation - operation->call->operations];
    *own = *result;
    result->value = NULL;
    operation_finish(following->core, operation, own->status);
}

static void finish(struct following *following, int status)
{
    adopt(following, &(struct cairn_result){ .status = status });
}

static uint32_t left_ms(const struct following *following)
{
    return core_left_ms(following->core->now_us, following->deadline_us);
}

static uint64_t offset_of(const struct following *following)
{
    return name_link_offset(following->core, name_number(&following->name));
}

/* Submits the caller's operation for `key`, with `condition`. */
static void submit(struct following *following, struct span key, enum cairn_condition condition,
                   cairn_done done)
{
    const struct operation *operation = following->operation;
    const struct cairn_snapshot snapshot = operation_snapshot(operation);
    struct cairn_request request = { .verb = (enum cairn_verb)operation->verb,
                                     .key = key.data,
                                     .key_size = key.size,
                                     .value = operation->value.data,
                                     .value_size = operation->value.size,
                                     .condition = condition,
                                     .version = operation->version,
                                     .attributes = operation->attributes,
                                     .consistency = (enum cairn_consistency)operation->consistency,
                                     .timeout_ms = left_ms(following),
                                     .ack = (enum cairn_ack)operation->ack,
                                     .id = operation->id,
                                     .ctime_us = operation->ctime_us,
                                     .claim = operation_claim(operation) };
    if (span_equal(key, operation->key)) {
        request.ancestors = (const uint64_t *)(const void *)operation->ancestors.data;
        request.ancestor_count = operation->ancestors.size / ANCESTOR_BYTES;
    } else {
        request.version = name_version_at_inode(offset_of(following), operation->version);
    }
    request.attributes.form = operation->is_write ? 0 : request.attributes.form;
    if (operation_reads_snapshot(operation)) {
        request.consistency = CAIRN_SNAPSHOT;
        request.snapshot = &snapshot;
    } else if (operation->is_write) {
        request.fence = operation->fence;
    } else {
        request.max_staleness_ms = operation->max_staleness_ms;
    }
    struct core *core = following->core;
    int status =
        operation->is_reference && operation->is_write
            ? call_submit_put(core, &request, true, done, following, &following->request)
            : core_submit(core, &request, done, following, core->now_us, &following->request);
    if (status != 0) {
        following->request = 0;
        finish(following, status);
    } else {
        core_guard(core, following->request, operation->call->guard);
    }
}

/* Returns whether the operation's condition requires more of the inode than that it exists. */
static bool has_inode_condition(const struct operation *operation)
{
    return operation->condition == CAIRN_IF_VERSION || operation->condition == CAIRN_IF_ID ||
           operation->condition == FILE_ACCESS_PATCH;
}

static void on_answered(void *arg, struct cairn_result *result)
{
    struct following *following = arg;
    following->request = 0;
    adopt(following, result);
}

/* The key is no longer a link to the same inode. Submits the original operation again, which
 * follows a new link on its own. */
static void restart(struct following *following)
{
    const struct operation *operation = following->operation;
    cairn_result_free(&following->found);
    submit(following, operation->key, (enum cairn_condition)operation->condition, on_answered);
}

/* Returns whether the link is unchanged. */
static bool is_same(const struct following *following, const struct cairn_result *result)
{
    return result->status == 0 && result->meta.version == following->name.version;
}

static bool is_over(struct following *following)
{
    return ++following->attempts > ATTEMPTS_MAX ||
           following->core->now_us >= following->deadline_us;
}

/* --- Reads */

static void on_link_reread(void *arg, struct cairn_result *result)
{
    struct following *following = arg;
    following->request = 0;
    if (is_same(following, result)) {
        adopt(following, &following->found);
    } else if (result->status != 0 && result->status != ERR_NOT_FOUND) {
        finish(following, result->status);
    } else {
        restart(following);
    }
}

static void on_read(void *arg, struct cairn_result *result)
{
    struct following *following = arg;
    uint8_t consistency = following->operation->consistency;
    following->request = 0;
    if (result->status == 0) {
        /* The caller cannot derive the id, because it does not know the inode's key. */
        struct name_key key = name_key_of(name_number(&following->name), "");
        result->meta.id = meta_file_id(span_of_string(key.text), &result->meta);
    }
    result->meta.version = name_version_at_link(offset_of(following), result->meta.version);
    bool is_answer = result->status == 0 || result->status == ERR_NOT_FOUND;
    if (!is_answer || consistency == CAIRN_STALE || operation_reads_snapshot(following->operation)) {
        adopt(following, result);
        return;
    }
    following->found = *result;
    result->value = NULL;
    read_link(following, on_link_reread);
}

/* --- Writes */

static void on_link_reread_after_write(void *arg, struct cairn_result *result)
{
    struct following *following = arg;
    following->request = 0;
    if (result->status != 0 && result->status != ERR_NOT_FOUND) {
        finish(following, result->status);
    } else if (is_same(following, result) || is_over(following)) {
        /* the link is there, but its inode was deleted directly */
        adopt(following, &following->found);
    } else {
        restart(following);
    }
}

static void on_written(void *arg, struct cairn_result *result)
{
    struct following *following = arg;
    following->request = 0;
    result->meta.version = name_version_at_link(offset_of(following), result->meta.version);
    bool is_gone = result->status == ERR_NOT_FOUND ||
                   (result->status == ERR_CONDITION_FAILED && result->meta.version == 0);
    if (is_gone) {
        following->found = *result;
        result->value = NULL;
        read_link(following, on_link_reread_after_write);
    } else {
        adopt(following, result);
    }
}

static void write_content(struct following *following)
{
    struct operation *operation = following->operation;
    struct name_key key = name_key_of(name_number(&following->name), "");
    uint32_t ends = CAIRN_ATTR_EXPIRES | CAIRN_ATTR_TTL;
    bool is_to_end = (operation->attributes.mask & ends) && operation->attributes.expires_at_us &&
                     operation->attributes.expires_at_us != CAIRN_END_KEPT;
    struct attributes given = attributes_of_caller(&operation->attributes);
    if (is_to_end || attributes_are_name(&given)) {
        /* An inode must not expire or become a link, because its links would dangle. */
        finish(following, ERR_LINKED);
        return;
    }
    submit(following, span_of_string(key.text),
           has_inode_condition(operation) ? (enum cairn_condition)operation->condition
                                          : CAIRN_IF_PRESENT,
           on_written);
}

/* --- Deletes */

static void on_named(void *arg, struct cairn_result *result);

/* A failed condition reports the current version, which the outcome of a transaction lacks. */
static void on_refusal_read(void *arg, struct cairn_result *result)
{
    struct following *following = arg;
    following->request = 0;
    adopt(following,
          &(struct cairn_result){ .status = ERR_CONDITION_FAILED,
                                  .meta.version = result->status == 0 ? result->meta.version : 0 });
}

static void refuse_delete(struct following *following)
{
    struct core *core = following->core;
    struct cairn_request ask = { .verb = CAIRN_GET_META,
                                 .key = following->operation->key.data,
                                 .key_size = following->operation->key.size,
                                 .timeout_ms = left_ms(following) };
    if (core_submit(core, &ask, on_refusal_read, following, core->now_us, &following->request)) {
        following->request = 0;
        finish(following, ERR_CONDITION_FAILED);
    }
}

static void on_deleted(void *arg, struct cairn_outcome *outcome)
{
    struct following *following = arg;
    bool has_condition = has_inode_condition(following->operation);
    int status = outcome->status;
    following->txn = NULL;
    if (status == 0) {
        adopt(following, &(struct cairn_result){ .existed = true, .meta.size = following->left });
    } else if ((status == ERR_CONDITION_FAILED || status == ERR_NOT_FOUND ||
                status == ERR_LINKED) &&
               !(has_condition && outcome->failed == 0) && !is_over(following)) {
        read_link(following, on_named);
    } else if (status == ERR_CONDITION_FAILED && has_condition && outcome->failed == 0) {
        refuse_delete(following);
    } else {
        finish(following, status == ERR_NOT_FOUND ? ERR_CONDITION_FAILED : status);
    }
}

static void on_counted(void *arg, struct cairn_result *result)
{
    struct following *following = arg;
    const struct operation *operation = following->operation;
    struct core *core = following->core;
    struct name_key content = name_key_of(name_number(&following->name), "");
    following->request = 0;
    if (result->status != 0 && result->status != ERR_NOT_FOUND) {
        finish(following, result->status);
        return;
    }
    uint64_t names = cairn_link_count(result);
    bool has_condition = has_inode_condition(operation);
    struct cairn_check check = { .key = content.text,
                                 .key_size = strlen(content.text),
                                 .condition = (enum cairn_condition)operation->condition,
                                 .version = name_version_at_inode(offset_of(following),
                                                                  operation->version),
                                 .id = operation->id };
    struct cairn_request writes[3] = { { .verb = CAIRN_DELETE,
                                         .key = operation->key.data,
                                         .key_size = operation->key.size,
                                         .condition = CAIRN_IF_VERSION,
                                         .version = following->name.version } };
    struct cairn_link_writes count;
    following->left = names > 0 ? names - 1 : 0;
    cairn_link_writes(&following->name, following->left,
                      result->status == 0 ? result->meta.version : 0, &count);
    memcpy(&writes[1], count.writes, sizeof count.writes);
    CHECK((following->left == 0) == (count.write_count == 2)); /* N2 */
    struct cairn_transaction transaction = { .checks = &check,
                                             .check_count = has_condition,
                                             .writes = writes,
                                             .write_count = 1 + count.write_count,
                                             .claim = operation_claim(operation),
                                             .timeout_ms = left_ms(following) };
    int status =
        core_transact(core, &transaction, on_deleted, following, core->now_us, &following->txn);
    if (status != 0) {
        following->txn = NULL;
        finish(following, status);
    } else {
        core_txn_guard(following->txn, operation->call->guard);
    }
}

static void delete_name(struct following *following)
{
    struct name_key key = name_key_of(name_number(&following->name), NAME_COUNT);
    struct cairn_request ask = { .verb = CAIRN_GET,
                                 .key = key.text,
                                 .key_size = strlen(key.text),
                                 .timeout_ms = left_ms(following) };
    struct core *core = following->core;
    if (following->operation->fence !=
        0) { /* fences are recorded on the inode, but a delete writes the link */
        finish(following, ERR_LINKED);
        return;
    }
    int status = core_submit(core, &ask, on_counted, following, core->now_us, &following->request);
    if (status != 0) {
        following->request = 0;
        finish(following, status);
    }
}

/* --- Deletes of files with side records. following->name is the file's own record. */

/* Repeats the caller's delete, so that an attribute list does not stop it. A nonzero `id` replaces
 * the caller's condition. */
static void delete_unguarded(struct following *following, uint64_t id, cairn_done done)
{
    const struct operation *operation = following->operation;
    struct core *core = following->core;
    struct cairn_request request = {
        .verb = CAIRN_DELETE,
        .key = operation->key.data,
        .key_size = operation->key.size,
        .condition = id ? CAIRN_IF_ID : (enum cairn_condition)operation->condition,
        .version = operation->version,
        .id = id ? id : operation->id,
        .fence = operation->fence,
        .ack = (enum cairn_ack)operation->ack,
        .timeout_ms = left_ms(following),
        .claim = operation_claim(operation),
    };
    int status = core_submit(core, &request, done, following, core->now_us, &following->request);
    if (status != 0) {
        finish(following, status);
    } else {
        call_skip_guard(core, following->request);
        core_guard(core, following->request, operation->call->guard);
    }
}

static void on_side_records_removed(void *arg)
{
    struct following *following = arg;
    following->removal = NULL;
    adopt(following, &following->found);
}

static void on_file_deleted(void *arg, struct cairn_result *result)
{
    struct following *following = arg;
    uint32_t number = side_records_number(&following->name);
    following->request = 0;
    if (result->status == ERR_CONDITION_FAILED && !has_inode_condition(following->operation)) {
        restart(following); /* the file has left the key */
        return;
    }
    /* The size is not 0 if the file has just got another hard link, which keeps the list. */
    if (result->status == 0 && result->meta.size == 0) {
        following->found = *result;
        following->removal =
            side_records_remove(following->core, &number, 1, operation_claim(following->operation),
                                on_side_records_removed, following, following->core->now_us);
    }
    if (!following->removal) {
        adopt(following, result);
    }
}

static void delete_file(struct following *following, const struct cairn_meta *file)
{
    const struct operation *operation = following->operation;
    uint64_t id = meta_file_id(operation->key, file);
    following->name = *file;
    if (!has_inode_condition(operation)) {
        delete_unguarded(following, id, on_file_deleted);
        return;
    }
    bool is_meant = operation->condition == CAIRN_IF_ID ? operation->id == id
                                                        : operation->version == file->version;
    delete_unguarded(following, 0, is_meant ? on_file_deleted : on_answered);
}

/* --- Reading the link */

static void read_link(struct following *following, cairn_done done)
{
    const struct operation *operation = following->operation;
    struct core *core = following->core;
    struct cairn_request ask = { .verb = CAIRN_GET_META,
                                 .key = operation->key.data,
                                 .key_size = operation->key.size,
                                 .attributes.form = CAIRN_NAME,
                                 .timeout_ms = left_ms(following) };
    int status = core_submit(core, &ask, done, following, core->now_us, &following->request);
    if (status != 0) {
        following->request = 0;
        finish(following, status);
    }
}

static void on_named(void *arg, struct cairn_result *result)
{
    struct following *following = arg;
    following->request = 0;
    bool is_guarded = operation_guards_xattrs(following->core, following->operation) &&
                      following->operation->condition != CAIRN_IF_ABSENT;
    bool is_file = result->status == 0 && result->meta.attributes.form != CAIRN_NAME;
    if (is_guarded && result->status == ERR_DENIED) {
        delete_unguarded(following, 0, on_answered); /* the user may only write the key */
    } else if (result->status != 0 && result->status != ERR_NOT_FOUND) {
        finish(following, result->status);
    } else if (is_guarded && is_file && side_records_number(&result->meta) != 0) {
        delete_file(following, &result->meta);
    } else if (result->status != 0 || is_file) {
        restart(following);
    } else {
        following->name = result->meta;
        if (following->operation->verb == CAIRN_DELETE) {
            delete_name(following);
        } else {
            write_content(following);
        }
    }
}

bool names_follow(struct core *core, struct operation *operation)
{
    struct following *following = MEM_TRY_NEW(core->gate, struct following);
    struct cairn_result *result =
        &operation->call->results[operation - operation->call->operations];
    if (!following) {
        return false;
    }
    following->core = core;
    following->operation = operation;
    following->name = result->meta;
    following->deadline_us = core->now_us + operation->timeout_us;
    cairn_result_free(result);
    operation->following = following;
    list_remove(&operation->node); /* another attempt may have been queued */
    operation->state = OPERATION_SENT;
    timer_clear(core, &operation->timer);
    while (operation->flight_count) {
        operation_unhook(operation, operation->flights[0].flight);
    }
    /* The refused writes of a large batch would fill the session's window, and leave no number for
     * the writes that replace them. A cache tracks the write by its number until it ends. */
    if (operation->number != 0 && !core->keep) {
        session_end_write(core, operation, false);
        operation->number = 0;
    }
    if (operation->is_write) {
        read_link(following, on_named);
    } else {
        struct name_key key = name_key_of(name_number(&following->name), "");
        submit(following, span_of_string(key.text), CAIRN_ALWAYS, on_read);
    }
    return true;
}

/* --- Linking */

struct linking {
    struct core *core;
    struct guarded_task guarded;
    uint64_t request; /* of its last read */
    cairn_done done;
    void *arg;
    struct buf bytes; /* storage for `key`, `name` and the keys of the checks */
    struct span key, name;
    struct cairn_check checks[CHECKS_MAX];
    size_t check_count;
    uint64_t deadline_us;
    uint32_t attempts;
    uint64_t number;        /* the inode's number if `key` is an inode's key, else 0 */
    struct cairn_meta made; /* the new link */
    uint64_t count;         /* the link count including the new link */
    struct core_txn *txn;
    char claim[AUTHOR_TEXT_BYTES_MAX + 1];
};

static void link_again(struct linking *linking);

static void link_finish(struct linking *linking, int status)
{
    struct cairn_result result = { .status = status, .meta = linking->made };
    result.meta.size = linking->count;
    linking->done(linking->arg, &result);
    list_remove(&linking->guarded.link);
    buf_fini(&linking->bytes);
    mem_free(linking);
}

static uint32_t link_left_ms(const struct linking *linking)
{
    return core_left_ms(linking->core->now_us, linking->deadline_us);
}

/* Handles the outcome of the transaction. Retries if another client changed the file or its link
 * count first. Fails if a condition of the caller failed or the new name exists. */
static void on_linked(void *arg, struct cairn_outcome *outcome)
{
    struct linking *linking = arg;
    int status = outcome->status;
    linking->txn = NULL;
    bool is_refused = status == ERR_EXISTS || status == ERR_NOT_FOUND ||
                      status == ERR_CONDITION_FAILED || status == ERR_LINKED;
    /* The caller's checks are the first items, followed by the new link. ERR_LINKED means that the
     * file has become a link meanwhile, not that one of those failed. */
    bool is_callers = is_refused && status != ERR_LINKED && outcome->failed <= linking->check_count;
    if (is_refused && !is_callers && ++linking->attempts < ATTEMPTS_MAX &&
        linking->core->now_us < linking->deadline_us) {
        link_again(linking);
        return;
    }
    if (status == 0 && outcome->version != 0) {
        linking->made.version = outcome->version;
    }
    link_finish(linking, is_refused && !is_callers ? ERR_ABORTED : status);
}

static struct cairn_request put_name(struct span key, uint64_t number, uint32_t type, uint64_t id)
{
    return (struct cairn_request){
        .verb = CAIRN_PUT,
        .key = key.data,
        .key_size = key.size,
        .condition = CAIRN_IF_ABSENT,
        .attributes = { .mask =
                            CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID | CAIRN_ATTR_FLAGS,
                        .mode = NAME_MODE | type,
                        .uid = (uint32_t)(number >> 32),
                        .gid = (uint32_t)number },
        .id = id,
    };
}

static void link_transact(struct linking *linking, const struct cairn_request *writes, size_t count,
                          const struct cairn_move *move)
{
    struct cairn_transaction transaction = { .checks = linking->checks,
                                             .check_count = linking->check_count,
                                             .writes = writes,
                                             .write_count = count,
                                             .timeout_ms = link_left_ms(linking),
                                             .moves = move,
                                             .move_count = move != NULL,
                                             .claim = linking->claim };
    struct core *core = linking->core;
    CHECK(linking->count >= 2 && writes[count - 1].condition != CAIRN_ALWAYS); /* N1 */
    linking->made.id = writes[0].id;
    linking->made.attributes = writes[0].attributes;
    linking->made.attributes.form = CAIRN_NAME;
    int status = core_transact(core, &transaction, on_linked, linking, core->now_us, &linking->txn);
    if (status != 0) {
        link_finish(linking, status);
    } else {
        core_txn_guard(linking->txn, linking->guarded.guard);
    }
}

/* Adds a link to an existing inode, now that its link count has been read. */
static void on_link_counted(void *arg, struct cairn_result *result)
{
    struct linking *linking = arg;
    uint64_t number = name_number(&linking->made);
    uint64_t count = cairn_link_count(result);
    if (result->status == 0 && count >= NAMES_MAX) {
        core_set_error(linking->core, ERR_LIMIT, "a file has at most 65000 hard links");
        link_finish(linking, ERR_LIMIT);
        return;
    }
    if (result->status != 0 || count == 0) { /* the last link has just been deleted */
        link_finish(linking, result->status ? result->status : ERR_CORRUPT);
        return;
    }
    struct cairn_link_writes raise;
    linking->count = count + 1;
    cairn_link_writes(&linking->made, linking->count, result->meta.version, &raise);
    struct cairn_request writes[] = {
        put_name(linking->name, number, linking->made.attributes.mode & ~(uint32_t)NAME_MODE_MASK,
                 linking->made.id),
        raise.writes[0],
    };
    link_transact(linking, writes, 2, NULL);
}

static void link_content(struct linking *linking, const struct cairn_meta *name)
{
    struct name_key key = name_key_of(name_number(name), NAME_COUNT);
    struct cairn_request ask = { .verb = CAIRN_GET,
                                 .key = key.text,
                                 .key_size = strlen(key.text),
                                 .timeout_ms = link_left_ms(linking) };
    linking->made = *name;
    int status = core_submit(linking->core, &ask, on_link_counted, linking, linking->core->now_us,
                             &linking->request);
    if (status != 0) {
        link_finish(linking, status);
    }
}

uint64_t name_choose_number(struct core *core, struct span key)
{
    uint64_t number = 0;
    size_t partition = core->topology ? topology_locate(core->topology, key) : 0;
    for (int i = 0; i < NUMBERS_TRIED; i++) {
        number = core_random(core);
        struct name_key content = name_key_of(number, "");
        if (!core->topology ||
            topology_locate(core->topology, span_of_string(content.text)) == partition) {
            break;
        }
    }
    return number;
}

/* Makes the first hard link of a file: moves its value to a new inode and writes both links. */
static void link_file(struct linking *linking, const struct cairn_result *file)
{
    uint64_t number = name_choose_number(linking->core, linking->key);
    struct name_key content = name_key_of(number, "");
    const struct cairn_attributes *attributes = &file->meta.attributes;
    uint32_t mode = attributes->mask & CAIRN_ATTR_MODE ? attributes->mode : 0;
    uint32_t type = (mode & NAME_MODE_MASK) >> NAME_TYPE_SHIFT;
    struct cairn_entry record = { .key = linking->key.data,
                                  .key_size = linking->key.size,
                                  .value = file->value,
                                  .value_size = file->value_size,
                                  .meta = file->meta };
    struct cairn_request inode = record_move_put(&record, content.text, strlen(content.text));
    struct cairn_request name = put_name(linking->name, number, type, inode.id);
    struct cairn_request old_name = put_name(linking->key, number, type, inode.id);
    record_move_replace(&old_name, file);
    struct cairn_link_writes count;
    cairn_link_writes(&(struct cairn_meta){ .attributes = name.attributes }, 2, 0, &count);
    struct cairn_request writes[] = { name, inode, old_name, count.writes[0] };
    struct cairn_move note = record_move_note(&record, inode.key, inode.key_size);
    bool has_note =
        inode.id != 0 && record_move_has_note(&record, inode.key, inode.key_size, false);
    linking->count = 2;
    link_transact(linking, writes, sizeof writes / sizeof writes[0], has_note ? &note : NULL);
}

static void on_found(void *arg, struct cairn_result *result)
{
    struct linking *linking = arg;
    const struct cairn_attributes *attributes = &result->meta.attributes;
    bool is_directory =
        (attributes->mask & CAIRN_ATTR_FLAGS) && (attributes->flags & CAIRN_FLAG_DIRECTORY);
    bool ends = (attributes->mask & CAIRN_ATTR_EXPIRES) && attributes->expires_at_us;
    if (result->status != 0) {
        link_finish(linking, result->status);
    } else if (linking->number != 0) {
        uint32_t mode = attributes->mask & CAIRN_ATTR_MODE ? attributes->mode : 0;
        struct cairn_request name = put_name(linking->name, linking->number,
                                             (mode & NAME_MODE_MASK) >> NAME_TYPE_SHIFT, 0);
        link_content(linking,
                     &(struct cairn_meta){ .attributes = name.attributes, .id = result->meta.id });
    } else if (attributes->form == CAIRN_NAME) {
        link_content(linking, &result->meta);
    } else if (is_directory || ends) {
        link_finish(linking, is_directory ? ERR_USAGE : ERR_LINKED);
    } else if (span_equal(linking->key, linking->name)) {
        link_finish(linking, ERR_EXISTS);
    } else {
        link_file(linking, result);
    }
}

static void link_again(struct linking *linking)
{
    struct cairn_request ask = { .verb = linking->number ? CAIRN_GET_META : CAIRN_GET,
                                 .key = linking->key.data,
                                 .key_size = linking->key.size,
                                 .attributes = { .mask = RECORD_STAMP_STATED, .form = CAIRN_NAME },
                                 .timeout_ms = link_left_ms(linking) };
    int status = core_submit(linking->core, &ask, on_found, linking, linking->core->now_us,
                             &linking->request);
    if (status != 0) {
        link_finish(linking, status);
    }
}

uint64_t name_read_number(struct span key)
{
    unsigned long long number = 0;
    char text[CAIRN_CONTENT_KEY_BYTES] = "";
    if (key.size < sizeof text) {
        memcpy(text, key.data, key.size);
        sscanf(text, CAIRN_NAMES_FOLDER "%16llx", &number);
    }
    return span_equal(span_of_string(name_key_of(number, "").text), key) ? number : 0;
}

/* Copies a key or a value into the bytes that were reserved. */
static struct span copy_bytes(struct linking *linking, const void *bytes, size_t size)
{
    uint8_t *at = buf_extend(&linking->bytes, size);
    memcpy(at, bytes, size);
    return span_of(at, size);
}

static void link_give_up(struct guarded_task *task)
{
    struct linking *linking = container_of(task, struct linking, guarded);
    if (!linking->txn) { /* else that gives up, and ends it */
        core_abandon(linking->core, linking->request);
        link_finish(linking, ERR_TIMEOUT);
    }
}

int core_link(struct core *core, const struct cairn_linking *from, struct write_guard *guard,
              cairn_done done, void *arg, uint64_t now_us)
{
    size_t size = from->key_size + from->name_size;
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    if (from->key_size == 0 || from->name_size == 0) {
        return ERR_KEY_EMPTY;
    }
    if (from->key_size > LIMIT_KEY_BYTES || from->name_size > LIMIT_KEY_BYTES) {
        return ERR_KEY_TOO_LONG;
    }
    if (from->check_count > CHECKS_MAX || !core_check_claim(core, from->claim)) {
        return ERR_USAGE;
    }
    for (size_t i = 0; i < from->check_count; i++) {
        const struct cairn_check *check = &from->checks[i];
        size += check->key_size + (check->condition == CAIRN_IF_VALUE ? check->value_size : 0);
    }
    struct linking *linking = MEM_TRY_NEW(core->gate, struct linking);
    if (!linking || !buf_try_reserve(&linking->bytes, core->gate, size)) {
        mem_free(linking);
        return ERR_NO_MEMORY;
    }
    uint32_t timeout_ms = from->timeout_ms ? from->timeout_ms : core->timeout_ms;
    linking->core = core;
    core_copy_claim(core, from->claim, linking->claim);
    write_guard_task(core, &linking->guarded, guard, link_give_up);
    linking->done = done;
    linking->arg = arg;
    linking->deadline_us = core->now_us + core_timeout_us(timeout_ms);
    linking->key = copy_bytes(linking, from->key, from->key_size);
    linking->name = copy_bytes(linking, from->name, from->name_size);
    linking->number = name_read_number(linking->key);
    linking->check_count = from->check_count;
    for (size_t i = 0; i < from->check_count; i++) {
        struct cairn_check *check = &linking->checks[i];
        *check = from->checks[i];
        check->key = copy_bytes(linking, check->key, check->key_size).data;
        if (check->condition == CAIRN_IF_VALUE && check->value_size > 0) {
            check->value = copy_bytes(linking, check->value, check->value_size).data;
        }
    }
    link_again(linking);
    return 0;
}
