/* See sweep.h.
 *
 * A pass reads from one view (references_view.h), whose named snapshot is sweep-NUMBER. It ends at
 * once if there are no lists. A pass has one scan or one request in flight. It examines at most
 * 2,097,152 lists, which take 32 MiB, and as much again if all are unreachable. A cluster with more
 * lists is swept in several windows, each for up to three days. */
#include "client/repair/sweep.h"

#include <stdlib.h>

#include "base/level.h"
#include "base/lock_line.h"
#include "client/client_private.h"
#include "client/files/side_records.h"
#include "client/history/schedules.h"
#include "client/repair/references_private.h"
#include "client/repair/references_view.h"
#include "client/users.h"
#include "cluster/backup_report.h"
#include "cluster/restricted_users.h"

struct listed {
    uint64_t version;
    uint32_t number;
    uint8_t sightings; /* S2; 0 if a record refers to it */
};

struct pass {
    struct sweep *sweep;
    struct cairn *cairn;
    bool has_tickets;   /* S5 */
    uint64_t recovered; /* S7: later writes have greater versions; 0 without a recovery */
    struct buf lists;   /* struct listed: the window */
    uint32_t next;      /* the first number after the window; 0 if there is none */
};

static struct cairn_request make_write(enum cairn_verb verb, struct span key)
{
    struct cairn_request write = { .verb = verb, .key = key.data, .key_size = key.size };
    if (verb == CAIRN_PUT) {
        write.attributes.mask = CAIRN_ATTR_FLAGS;
        write.attributes.flags = CAIRN_FLAG_DIRECTORY;
    }
    return write;
}

static int find_key(struct cairn *cairn, struct span key, bool *exists)
{
    struct cairn_request get = references_make_get(CAIRN_GET_META, key, NULL);
    struct cairn_result result;
    int status = cairn_call(cairn, &get, &result);
    cairn_result_free(&result);
    *exists = status == 0;
    return status == ERR_NOT_FOUND ? 0 : status;
}

/* --- Finding the unreachable lists */

static int compare_listed(const void *left, const void *right)
{
    uint32_t a = ((const struct listed *)left)->number, b = ((const struct listed *)right)->number;
    return (a > b) - (a < b);
}

static struct listed *find_listed(const struct buf *lists, uint32_t number)
{
    struct listed wanted = { .number = number };
    return lists->size > 0 ? bsearch(&wanted, lists->data, lists->size / sizeof wanted,
                                     sizeof wanted, compare_listed)
                           : NULL;
}

static bool take_list(void *ctx, struct span key, const struct cairn_meta *meta)
{
    struct pass *pass = ctx;
    struct internal_id id = internal_key_parse(key);
    bool is_kept = meta->size == 0 ? pass->has_tickets : meta->version <= pass->recovered;
    if (id.kind != INTERNAL_XATTR_LIST || is_kept) {
        return true;
    }
    if (pass->lists.size / sizeof(struct listed) == pass->sweep->lists_max) {
        pass->next = (uint32_t)id.number;
        return false;
    }
    struct listed list = { meta->version, (uint32_t)id.number, 1 };
    const struct listed *before = find_listed(&pass->sweep->suspects, list.number);
    if (before && before->version == list.version) { /* S2 */
        list.sightings = before->sightings + (before->sightings < SWEEP_SIGHTINGS);
    }
    buf_append(&pass->lists, &list, sizeof list);
    return true;
}

static bool take_referrer(void *ctx, struct span key, const struct cairn_meta *meta)
{
    const struct pass *pass = ctx;
    uint32_t number = side_records_number(meta);
    struct listed *list = number != 0 ? find_listed(&pass->lists, number) : NULL;
    if (list) {
        list->sightings = 0;
    }
    return true;
}

static int read_window(struct pass *pass, bool wants_named)
{
    char first[INTERNAL_KEY_BYTES];
    struct references_view view;
    internal_key_format((struct internal_id){ INTERNAL_XATTR_LIST, pass->sweep->first }, first);
    buf_clear(&pass->lists);
    pass->next = 0;
    int status = references_view_open(&view, pass->cairn, "sweep", wants_named); /* S1 */
    status = status ? status : references_view_scan(&view, INTERNAL_XATTRS, first, take_list, pass);
    if (status == 0 && pass->lists.size > 0) {
        status = references_view_scan(&view, "", "", take_referrer, pass);
    }
    references_view_close(&view);
    return status;
}

/* --- Freeing */

/* A session that has ended never returns. A line that cannot be read counts as a lock. */
static int find_holder(struct cairn *cairn, struct span table, bool *is_locked)
{
    int status = 0;
    *is_locked = false;
    while (status == 0 && !*is_locked && table.size > 0) {
        char room[INTERNAL_KEY_BYTES];
        struct lock_line line;
        *is_locked = !lock_line_take(&table, &line);
        if (!*is_locked) {
            struct internal_id session = { INTERNAL_SESSION, line.session };
            status = find_key(cairn, internal_key_format(session, room), is_locked);
        }
    }
    return status;
}

/* Frees the list and its lock table together. Returns ERR_CONDITION_FAILED if it is locked, or if
 * either has changed. */
static int free_list(const struct pass *pass, const struct listed *list)
{
    char list_room[INTERNAL_KEY_BYTES], table_room[INTERNAL_KEY_BYTES];
    struct internal_id id = { INTERNAL_XATTR_LIST, list->number };
    struct span key = internal_key_format(id, list_room);
    struct span table_key = internal_key_of_place(key, table_room);
    struct cairn_request get = references_make_get(CAIRN_GET, table_key, NULL);
    struct cairn_result table;
    bool is_locked = false;
    int status = cairn_call(pass->cairn, &get, &table);
    bool has_table = status == 0;
    if (has_table) { /* S4 */
        status = find_holder(pass->cairn, span_of(table.value, table.value_size), &is_locked);
    }
    struct cairn_request writes[] = { make_write(pass->has_tickets ? CAIRN_PUT : CAIRN_DELETE, key),
                                      make_write(CAIRN_DELETE, table_key) };
    writes[0].condition = writes[1].condition = CAIRN_IF_VERSION; /* S3 */
    writes[0].version = list->version;
    writes[1].version = table.meta.version;
    cairn_result_free(&table);
    if (is_locked || !err_is_answer(status)) {
        return is_locked ? ERR_CONDITION_FAILED : status;
    }
    struct cairn_check has_none = { .key = table_key.data,
                                    .key_size = table_key.size,
                                    .condition = CAIRN_IF_ABSENT };
    struct cairn_transaction transaction = { .checks = &has_none,
                                             .check_count = !has_table,
                                             .writes = writes,
                                             .write_count = 1 + has_table };
    struct cairn_outcome outcome;
    status = cairn_transact(pass->cairn, &transaction, &outcome);
    cairn_outcome_free(&outcome);
    return status != 0 && err_is_answer(status) ? ERR_CONDITION_FAILED : status;
}

/* Frees the lists that are due, and makes the other unreachable ones the suspects. After an error it
 * only does the latter. */
static int judge_window(struct pass *pass, struct sweep_totals *totals)
{
    const struct listed *lists = (void *)pass->lists.data;
    struct buf *suspects = &pass->sweep->suspects;
    int status = 0;
    buf_fini(suspects);
    for (size_t i = 0; i < pass->lists.size / sizeof *lists; i++) {
        bool is_due = status == 0 && lists[i].sightings == SWEEP_SIGHTINGS;
        int result = is_due ? free_list(pass, &lists[i]) : ERR_CONDITION_FAILED;
        status = result == ERR_CONDITION_FAILED ? status : result;
        totals->freed += result == 0;
        if (result != 0 && lists[i].sightings > 0) {
            buf_append(suspects, &lists[i], sizeof *lists);
            totals->waiting++;
            totals->is_finished &= lists[i].sightings == SWEEP_SIGHTINGS;
        }
    }
    return status;
}

/* --- A pass */

/* S6. This comes before the snapshot, which may lack the files of a restore that ends later. */
static int find_hold(struct cairn *cairn, bool *is_held)
{
    struct cairn_rules_options options = { .is_unmeasured = true };
    struct cairn_history_report *report = NULL;
    int status = find_key(cairn, span_of_string(SWEEP_HOLD_KEY), is_held);
    status = status ? status : cairn_history_rules(cairn, &options, &report);
    if (status != 0) {
        return status;
    }
    const struct history_extras *extras = history_extras_of(report);
    for (size_t i = 0; i < extras->backup_count; i++) {
        *is_held |= (extras->backups[i].troubles & BACKUP_RESTORING) != 0;
    }
    free(report);
    return 0;
}

/* A user who may not see all keys would find lists unreachable, and is denied the users. */
static int prepare(struct pass *pass)
{
    struct rights *rights = NULL;
    int status = users_read_rights(pass->cairn, &rights);
    if (status != 0) {
        return status;
    }
    /* A node of 0.7.0 keeps its secret for a new restricted user. */
    const struct topology *topology = core_topology(pass->cairn->core);
    pass->has_tickets = topology->feature_level >= LEVEL_0_8 ? restricted_users_exist(rights)
                                                             : rights->version != 0;
    pass->recovered = topology->versions_above;
    rights_free(rights);
    return 0;
}

/* A window stays until its first suspects have had their turn. */
static void move_window(struct sweep *sweep, uint32_t next, struct sweep_totals *totals)
{
    totals->is_finished &= sweep->first == 0 && next == 0;
    if (++sweep->passes == SWEEP_SIGHTINGS || totals->waiting == 0) {
        sweep->first = next;
        sweep->passes = 0;
    }
}

int sweep_pass(struct sweep *sweep, struct cairn *cairn, struct sweep_totals *out)
{
    struct pass pass = { .sweep = sweep, .cairn = cairn };
    *out = (struct sweep_totals){ 0 };
    int status = prepare(&pass);
    status = status ? status : find_hold(cairn, &out->is_held);
    if (status != 0 || out->is_held) {
        sweep_fini(sweep);
        return status;
    }
    status = read_window(&pass, false);
    status = status == ERR_SNAPSHOT_LOST ? read_window(&pass, true) : status;
    if (status == 0) {
        out->is_finished = true;
        status = judge_window(&pass, out);
        out->is_finished &= status == 0;
        move_window(sweep, pass.next, out);
    }
    buf_fini(&pass.lists);
    return status;
}

void sweep_fini(struct sweep *sweep)
{
    buf_fini(&sweep->suspects);
    sweep->passes = 0;
}

int sweep_hold(struct cairn *cairn, uint64_t life_us)
{
    struct cairn_scan_options options = { .prefix = INTERNAL_XATTRS,
                                          .prefix_size = strlen(INTERNAL_XATTRS),
                                          .keys_only = true,
                                          .limit = 1 };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = cairn_scan_open(cairn, &options, &scan);
    if (status == 0) {
        status = cairn_scan_next(scan, &entry);
        cairn_scan_close(scan);
    }
    if (status != 1) {
        return status;
    }
    struct cairn_request put = make_write(CAIRN_PUT, span_of_string(SWEEP_HOLD_KEY));
    struct cairn_result result;
    put.attributes.mask |= CAIRN_ATTR_TTL;
    put.attributes.expires_at_us = life_us;
    status = cairn_call(cairn, &put, &result);
    cairn_result_free(&result);
    return status;
}
