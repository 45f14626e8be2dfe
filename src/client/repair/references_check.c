/* The check of all references; see references.h. It reads from one view, in this order:
 *
 *   the internal keys     which inodes, link counts and attribute lists exist
 *   all keys' metadata    counts each inode's links, and lists the broken keys and the large values
 *   the link counts       corrects them, after which clients may change hard links again
 *   the large values      lists their chunks
 *
 * Asking for the chunks, copying values and reading the rows of unique indexes use no snapshot.
 * The memory grows with the number of inodes, attribute lists, chunks, such rows and broken keys. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/client_private.h"
#include "client/core_private.h"
#include "client/files/names.h"
#include "client/files/side_records.h"
#include "client/index/duplicates.h"
#include "client/index/index_edit.h"
#include "client/index/indexes.h"
#include "client/repair/references_private.h"
#include "client/repair/references_view.h"
#include "client/users.h"

enum {
    COUNTS_AT_ONCE = 128,
    ATTEMPTS_MAX = 3,
    REPORT_TRIES = 20,
    REPORT_PAUSE_MS = 100,
    NAMED_MAX = 3, /* keys in REFERENCES_BROKEN_KEY */
};

/* A linked inode, or what is left of one. */
struct inode {
    uint64_t number; /* first, for compare_numbers */
    uint64_t links;
    uint32_t xattrs;
    bool exists, is_large;
    enum reference_fault fault; /* of its chunks */
};

struct attribute_list {
    uint64_t number; /* first, for compare_numbers */
    bool has_owner;
};

/* A key that is broken, or may be because its value is large. */
struct suspect {
    struct span key; /* in check->keys */
    uint64_t version;
    struct inode *inode; /* that it is or links to; may be NULL */
    bool has_chunks;     /* its own record is a reference */
    bool shares_list;    /* an earlier key has the same attribute list */
    bool is_shared;      /* another key has some of its chunks */
    bool is_noted;       /* some of its chunks are going to be freed */
    size_t sharer;       /* the index of the next suspect in a ring of those that share chunks */
    enum reference_fault fault;
};

struct check {
    struct cairn *cairn;
    struct references_view view;
    bool wants_named, is_last_attempt;
    struct buf inodes, lists; /* struct inode and struct attribute_list, by their numbers */
    struct buf suspects;      /* struct suspect */
    struct buf chunks;        /* struct listed_chunk, whose owner is the index of a suspect */
    struct arena keys;
    struct references_totals *totals;
};

static int compare_numbers(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
    return (a > b) - (a < b);
}

static void *find_number(const struct buf *items, size_t item_size, uint64_t number)
{
    return items->size > 0
               ? bsearch(&number, items->data, items->size / item_size, item_size, compare_numbers)
               : NULL;
}

static void add_suspect(struct check *check, struct span key, struct suspect suspect)
{
    uint8_t *copy = memcpy(arena_alloc(&check->keys, key.size), key.data, key.size);
    suspect.key = span_of(copy, key.size);
    suspect.sharer = check->suspects.size / sizeof suspect;
    buf_append(&check->suspects, &suspect, sizeof suspect);
}

/* --- The scans */

static bool take_target(void *ctx, struct span key, const struct cairn_meta *meta)
{
    struct check *check = ctx;
    struct internal_id id = internal_key_parse(key);
    if (id.kind == INTERNAL_XATTR_LIST) {
        struct attribute_list list = { .number = id.number };
        buf_append(&check->lists, &list, sizeof list);
    } else if (id.kind == INTERNAL_CONTENT &&
               !find_number(&check->inodes, sizeof(struct inode), id.number)) {
        struct inode inode = { .number = id.number }; /* an inode sorts before its count */
        if (name_read_number(key) != 0) {
            inode.exists = true;
            inode.is_large = meta->attributes.form == CAIRN_LARGE;
            inode.xattrs = side_records_number(meta);
        }
        buf_append(&check->inodes, &inode, sizeof inode);
    }
    return true;
}

static bool take_key(void *ctx, struct span key, const struct cairn_meta *meta)
{
    struct check *check = ctx;
    bool is_link = meta->attributes.form == CAIRN_NAME;
    uint64_t number = is_link ? name_number(meta) : name_read_number(key);
    struct inode *inode = number ? find_number(&check->inodes, sizeof *inode, number) : NULL;
    if (!inode && internal_key_is_inside(key)) {
        return true;
    }
    struct suspect suspect = { .version = meta->version,
                               .inode = inode,
                               .has_chunks = meta->attributes.form == CAIRN_LARGE };
    uint32_t xattrs = !is_link ? side_records_number(meta) : inode ? inode->xattrs : 0;
    struct attribute_list *list = xattrs ? find_number(&check->lists, sizeof *list, xattrs) : NULL;
    if (list && !is_link && references_are_suspect(check->cairn)) {
        suspect.shares_list = list->has_owner;
        list->has_owner = true;
    }
    if (is_link && inode) {
        inode->links++;
    }
    if (is_link && (!inode || !inode->exists)) {
        suspect.fault = FAULT_INODE;
    } else if (inode && !is_link) {
        suspect.fault = FAULT_NAMES; /* unless it turns out to have links */
    } else if (xattrs != 0 && !list) {
        suspect.fault = FAULT_XATTRS;
    }
    if (suspect.fault != FAULT_NONE || suspect.has_chunks || suspect.shares_list ||
        (inode && inode->is_large)) {
        add_suspect(check, key, suspect);
    }
    return true;
}

/* --- Link counts */

static int correct_count(struct check *check, const struct inode *inode, const char *key,
                         const struct cairn_result *stored)
{
    char text[24];
    struct cairn_result result;
    struct cairn_request write = {
        .verb = inode->links > 0 ? CAIRN_PUT : CAIRN_DELETE,
        .key = key,
        .key_size = strlen(key),
        .value = text,
        .value_size = inode->links > 0 ? snprintf(text, sizeof text, "%" PRIu64, inode->links) : 0,
        .condition = stored->status == 0 ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT, /* K2 */
        .version = stored->status == 0 ? stored->meta.version : 0,
    };
    int status = cairn_call(check->cairn, &write, &result);
    cairn_result_free(&result);
    check->totals->corrected += status == 0;
    if (status != 0 && err_is_answer(status)) {
        status = ERR_ABORTED;
        core_set_error(check->cairn->core, status, "a wrong link count changed during the check");
    }
    return status;
}

static int correct_some(struct check *check, const struct inode *inodes, size_t count)
{
    CHECK(count > 0 && count <= COUNTS_AT_ONCE);
    struct name_key keys[COUNTS_AT_ONCE];
    struct cairn_request gets[COUNTS_AT_ONCE];
    struct cairn_result stored[COUNTS_AT_ONCE];
    for (size_t i = 0; i < count; i++) {
        keys[i] = name_key_of(inodes[i].number, NAME_COUNT);
        gets[i] =
            references_make_get(CAIRN_GET, span_of_string(keys[i].text), check->view.snapshot);
    }
    int status = cairn_call_many(check->cairn, gets, count, stored);
    for (size_t i = 0; i < count; i++) {
        if (status == 0 && cairn_link_count(&stored[i]) != inodes[i].links) {
            status = correct_count(check, &inodes[i], keys[i].text, &stored[i]);
        }
        cairn_result_free(&stored[i]);
    }
    return status;
}

static int correct_counts(struct check *check)
{
    const struct inode *inodes = (void *)check->inodes.data;
    size_t count = check->inodes.size / sizeof *inodes;
    int status = 0;
    for (size_t at = 0; at < count && status == 0; at += COUNTS_AT_ONCE) {
        size_t left = count - at;
        status = correct_some(check, inodes + at, left < COUNTS_AT_ONCE ? left : COUNTS_AT_ONCE);
    }
    return status;
}

/* --- Large values */

static int compare_chunks(const void *left, const void *right)
{
    return memcmp(left, right, CHUNK_KEY_BYTES);
}

static enum reference_fault *chunk_fault_of(struct suspect *suspect)
{
    return suspect->inode ? &suspect->inode->fault : &suspect->fault;
}

/* A value that was replaced since the snapshot is no longer broken. */
static int blame_missing(struct check *check, struct suspect *suspect)
{
    if (*chunk_fault_of(suspect) == FAULT_CHUNKS) {
        return 0;
    }
    int status = references_confirm(check->cairn, suspect->key, suspect->version);
    if (status == 0) {
        *chunk_fault_of(suspect) = FAULT_CHUNKS;
    }
    return status == ERR_SNAPSHOT_LOST ? 0 : status;
}

static void join_sharers(struct suspect *suspects, size_t one, size_t other)
{
    size_t at = suspects[one].sharer;
    while (at != one && at != other) {
        at = suspects[at].sharer;
    }
    if (at != other) { /* two rings become one */
        size_t next = suspects[one].sharer;
        suspects[one].sharer = suspects[other].sharer;
        suspects[other].sharer = next;
    }
    suspects[one].is_shared = suspects[other].is_shared = true;
}

/* Any write since the snapshot leaves a note too. So is_noted stays only if the key has a noted
 * chunk now, and the suspect then gets the current version. */
static int confirm_noted(struct check *check, struct suspect *suspect)
{
    struct cairn_request get = references_make_get(CAIRN_GET_META, suspect->key, NULL);
    struct cairn_result result;
    struct buf current = { 0 };
    int status = cairn_call(check->cairn, &get, &result);
    suspect->version = result.meta.version;
    suspect->is_noted = false;
    cairn_result_free(&result);
    status =
        status ? status : references_list_chunks(check->cairn, suspect->key, NULL, 0, &current);
    for (size_t at = 0; at < current.size; at += sizeof(struct listed_chunk)) {
        const struct listed_chunk *found =
            bsearch(current.data + at, check->chunks.data, check->chunks.size / sizeof *found,
                    sizeof *found, compare_chunks);
        suspect->is_noted |= found && found->is_noted;
    }
    buf_fini(&current);
    return status == ERR_NOT_FOUND ? 0 : status;
}

/* Has the check repeated after a copy has failed. The last attempt names the key instead. */
static int fail_copy(const struct check *check, struct suspect *suspect, int status)
{
    if (status == CAIRN_CANCELLED || !check->is_last_attempt) {
        return status == CAIRN_CANCELLED ? status : ERR_ABORTED;
    }
    if (*chunk_fault_of(suspect) != FAULT_CHUNKS) {
        *chunk_fault_of(suspect) = FAULT_SHARED;
    }
    return 0;
}

/* Copies the readable values in the suspect's ring (K4), or else names them. */
static int copy_ring(struct check *check, struct suspect *suspects, size_t first)
{
    struct buf keys = { 0 };
    size_t at = first;
    do {
        struct versioned_key key = { suspects[at].key, suspects[at].version };
        if (*chunk_fault_of(&suspects[at]) != FAULT_CHUNKS) {
            buf_append(&keys, &key, sizeof key);
        }
        suspects[at].is_shared = suspects[at].is_noted = false;
        at = suspects[at].sharer;
    } while (at != first);
    size_t count = keys.size / sizeof(struct versioned_key);
    int status = count > 0 ? references_copy_values(check->cairn, (void *)keys.data, count) : 0;
    buf_fini(&keys);
    if (status == 0) {
        check->totals->copied += count;
        return 0;
    }
    int result;
    do {
        result = fail_copy(check, &suspects[at], status);
        at = suspects[at].sharer;
    } while (at != first);
    return result;
}

/* A note is removed after its chunks, so the notes are read first. */
static int check_chunks(struct check *check)
{
    struct suspect *suspects = (void *)check->suspects.data;
    size_t suspect_count = check->suspects.size / sizeof *suspects;
    int status = 0;
    for (size_t i = 0; i < suspect_count && status == 0; i++) {
        if (suspects[i].has_chunks) {
            status = references_list_chunks(check->cairn, suspects[i].key, check->view.snapshot, i,
                                            &check->chunks);
        }
    }
    struct listed_chunk *chunks = (void *)check->chunks.data;
    size_t count = check->chunks.size / sizeof *chunks;
    if (status != 0 || count == 0) {
        return status;
    }
    references_view_close(&check->view);
    qsort(chunks, count, sizeof *chunks, compare_chunks);
    status = references_find_noted(check->cairn, chunks, count);
    status = status ? status : references_find_missing(check->cairn, &check->chunks);
    for (size_t i = 0; i < count && status == 0; i++) {
        suspects[chunks[i].owner].is_noted |= chunks[i].is_noted;
        if (i > 0 && compare_chunks(&chunks[i], &chunks[i - 1]) == 0) {
            join_sharers(suspects, chunks[i].owner, chunks[i - 1].owner);
        }
        status = chunks[i].is_missing ? blame_missing(check, &suspects[chunks[i].owner]) : 0;
    }
    for (size_t i = 0; i < suspect_count && status == 0; i++) {
        if (suspects[i].is_noted && !suspects[i].is_shared) {
            status = confirm_noted(check, &suspects[i]);
        }
        if (status == 0 && (suspects[i].is_noted || suspects[i].is_shared)) {
            status = copy_ring(check, suspects, i);
        }
    }
    return status;
}

/* --- Attribute lists */

static int check_lists(struct check *check)
{
    struct suspect *suspects = (void *)check->suspects.data;
    for (size_t i = 0; i < check->suspects.size / sizeof *suspects; i++) {
        int status =
            suspects[i].shares_list ? references_copy_list(check->cairn, suspects[i].key) : 0;
        status = status ? fail_copy(check, &suspects[i], status) : 0;
        if (status != 0) {
            return status;
        }
    }
    return 0;
}

/* --- Unique indexes */

static void take_duplicates(void *check, const struct duplicate *set, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        add_suspect(check, buf_span(&set[i].key), (struct suspect){ .fault = FAULT_DUPLICATE });
    }
}

/* An index that has duplicates, or a row that cannot be read, is no longer known to be valid. */
static int check_index(struct check *check, const struct index_definition *index)
{
    struct duplicates_query query = { .index = index, .on_set = take_duplicates, .ctx = check };
    size_t before = check->suspects.size;
    int status = duplicates_find(check->cairn, &query);
    buf_fini(&query.first_undecided);
    if (status == ERR_SNAPSHOT_LOST || (status == 0 && check->suspects.size > before)) {
        return index->is_valid ? cairn_index_invalidate(check->cairn, index->id) : 0;
    }
    return status;
}

static int check_indexes(struct check *check)
{
    struct index_list *list;
    int status = indexes_read(check->cairn, &list);
    if (status != 0) {
        return status;
    }
    for (size_t i = 0; i < list->count && status == 0; i++) {
        status = list->items[i].is_unique ? check_index(check, &list->items[i]) : 0;
    }
    index_list_unref(list);
    return status;
}

/* --- The result */

/* The control group takes one change at a time, and is busy after a recovery. */
static int report(struct check *check, enum check_stage stage)
{
    const struct topology *topology = core_topology(check->cairn->core);
    uint64_t broken = check->totals->broken;
    if (topology->check_stage <= stage &&
        (stage != CHECK_DONE || topology->broken_keys == broken)) {
        return 0;
    }
    char subject[48];
    snprintf(subject, sizeof subject, "%d %" PRIu64, (int)stage, broken);
    int status = ERR_BUSY;
    for (int i = 0; i < REPORT_TRIES && status == ERR_BUSY; i++) {
        char *text = NULL;
        status = i > 0 ? client_turn_for(check->cairn, &(bool){ false }, REPORT_PAUSE_MS) : 0;
        enum cairn_node_change change =
            (enum cairn_node_change)CAIRN__V1__NODE_CHANGE__CHECK_REPORT;
        status = status ? status : cairn_change_node(check->cairn, subject, change, &text);
        free(text);
    }
    return status;
}

/* The faults of an inode show under its links, if it has any. */
static enum reference_fault fault_of(const struct suspect *suspect)
{
    const struct inode *inode = suspect->inode;
    if (suspect->fault == FAULT_NAMES) {
        return inode->links > 0               ? FAULT_NONE
               : inode->fault == FAULT_SHARED ? FAULT_SHARED /* it is not safe to delete */
                                              : FAULT_NAMES;
    }
    return inode && inode->fault != FAULT_NONE ? inode->fault : suspect->fault;
}

static int store_names(struct check *check, struct span names)
{
    struct cairn_request write = { .verb = names.size > 0 ? CAIRN_PUT : CAIRN_DELETE,
                                   .key = REFERENCES_BROKEN_KEY,
                                   .key_size = strlen(REFERENCES_BROKEN_KEY),
                                   .value = names.data,
                                   .value_size = names.size };
    struct cairn_result result;
    if (names.size > 0) {
        write.attributes =
            (struct cairn_attributes){ .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY };
    }
    int status = cairn_call(check->cairn, &write, &result);
    cairn_result_free(&result);
    return status == ERR_NOT_FOUND ? 0 : status;
}

static int compare_suspects(const void *left, const void *right)
{
    return span_compare(((const struct suspect *)left)->key, ((const struct suspect *)right)->key);
}

static int conclude(struct check *check, references_visitor visit, void *ctx)
{
    struct suspect *suspects = (void *)check->suspects.data;
    size_t count = check->suspects.size / sizeof *suspects;
    struct buf names = { 0 };
    if (count > 0) {
        qsort(suspects, count, sizeof *suspects, compare_suspects);
    }
    for (size_t i = 0; i < count; i++) {
        struct span key = suspects[i].key;
        enum reference_fault fault = fault_of(&suspects[i]);
        if (fault != FAULT_NONE && check->totals->broken++ < NAMED_MAX) {
            put_u16(buf_extend(&names, 2), (uint16_t)key.size);
            buf_append_span(&names, key);
        }
        if (fault != FAULT_NONE && visit) {
            visit(ctx, key, fault);
        }
    }
    int status = 0;
    if (references_are_suspect(check->cairn)) {
        status = store_names(check, buf_span(&names));
        status = status ? status : report(check, CHECK_DONE);
    }
    buf_fini(&names);
    return status;
}

/* --- The whole check */

/* Another user may not see all links, and would take a right count for a wrong one. A standby's
 * counts are those of its backup, and cannot be written. */
static int refuse_unfit(struct cairn *cairn)
{
    struct buf users = { 0 };
    uint64_t version;
    int status = users_read(cairn, false, &users, &version);
    buf_fini(&users);
    if (status == ERR_DENIED) {
        core_set_error(cairn->core, status, "only an administrator may check the cluster");
    } else if (status == 0 && standby_is_active(core_topology(cairn->core)->standby_role)) {
        status = ERR_READ_ONLY;
        core_set_error(cairn->core, status, "a standby can be checked only after its promotion");
    }
    return status;
}

static int examine(struct check *check)
{
    int status = references_view_open(&check->view, check->cairn, "check", check->wants_named);
    status = status ? status
                    : references_view_scan(&check->view, INTERNAL_PREFIX, "", take_target, check);
    status = status ? status : references_view_scan(&check->view, "", "", take_key, check);
    status = status ? status : correct_counts(check);
    status = status ? status : report(check, CHECK_KEYS); /* K3 */
    status = status ? status : check_chunks(check);
    status = status ? status : check_lists(check);
    return status ? status : check_indexes(check);
}

int references_check(struct cairn *cairn, references_visitor visit, void *ctx,
                     struct references_totals *out)
{
    *out = (struct references_totals){ 0 };
    int status = refuse_unfit(cairn);
    bool is_due = status == 0, wants_named = false;
    for (int i = 0; i < ATTEMPTS_MAX && is_due; i++) {
        struct check check = { .cairn = cairn,
                               .wants_named = wants_named,
                               .is_last_attempt = i + 1 == ATTEMPTS_MAX,
                               .totals = out };
        status = examine(&check);
        wants_named |= status == ERR_SNAPSHOT_LOST;
        is_due = status == ERR_ABORTED || status == ERR_SNAPSHOT_LOST;
        status = status ? status : conclude(&check, visit, ctx);
        references_view_close(&check.view);
        buf_fini(&check.inodes);
        buf_fini(&check.lists);
        buf_fini(&check.suspects);
        buf_fini(&check.chunks);
        arena_fini(&check.keys);
    }
    return status;
}
