/* Relates keys to internal records over time; see journal_links.h. The search has six phases:
 *
 *   CHANGED   Lists the internal records that changed in the period, anywhere. Usually there are
 *             none, and the search ends. The log of one key skips this phase.
 *   REFERRERS Reads the metadata of the range at the end of the period, or else in the present.
 *   NOW       If it was the present, finds a commit time after it, from which TRACE starts.
 *   TRACE     Walks the range's journal backwards. Each change ends the present reference of its
 *             key, and begins the one that the replaced record had.
 *   INODES    Reads the linked inodes, whose attribute lists belong to their links.
 *   PROBE     Runs only if the user may not list internal records. CHANGED then names only the
 *             partitions that have changes. This phase uses tickets to read the journals of the
 *             records that the other phases have found in those partitions.
 *
 * Memory grows with the changed or probed internal records and the keys that refer to them, and
 * with the range's hard links if an attribute list may have changed.
 *
 * The log of a commit reports internal records under their own keys. There the search is needed
 * only if the user may not list them. It probes all records that the handle knows.
 *
 * PROBE costs a get and a request for each file with hard links or extended attributes. */
#include "client/history/journal_links.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "client/files/ticket_cache.h"
#include "wire/attributes_message.h"

enum {
    RECORDS_MAX = 1 << 22,
    STREAMS_MAX = 1 << 16, /* each holds a page */
    INODE_BATCH = 128,
    PROBE_BATCH = 1024,
};

enum phase {
    PHASE_CHANGED,
    PHASE_REFERRERS,
    PHASE_NOW,
    PHASE_TRACE,
    PHASE_INODES,
    PHASE_PROBE,
    PHASE_DONE
};

struct journal_links {
    struct core *core;
    struct journal_merge_options options;
    Cairn__V1__JournalRequest__Scope scope;
    struct span key;
    enum phase phase;
    int status;
    struct arena arena;
    struct hashtab by_id;
    struct hashtab open; /* by key hash: referrers whose start is not known yet */
    struct journal_record *records;
    struct hashtab hidden; /* by hash: the groups with changes of records that were not named */
    bool has_list_changes;
    /* History does not cover the end of the period, so the present stands in for it. */
    bool reads_present;
    uint64_t walked_until; /* the journal is walked back from this time */
    /* What the phase waits for. */
    struct journal_merge *merge;
    struct core_scan *scan;
    bool is_scan_fetching;
    uint64_t request;
    struct journal_record *next_inode, *batch[INODE_BATCH], *next_probe;
};

static bool is_of_key(const struct journal_links *links)
{
    return links->scope == CAIRN__V1__JOURNAL_REQUEST__SCOPE__KEY;
}

struct journal_links *journal_links_new(struct core *core,
                                        const struct journal_merge_options *options,
                                        Cairn__V1__JournalRequest__Scope scope, struct span key)
{
    struct journal_links *links = MEM_TRY_NEW(core->gate, struct journal_links);
    if (links) {
        links->core = core;
        links->arena.gate = core->gate;
        links->options = *options;
        links->options.request.has_by = links->options.request.folds = false;
        links->options.request.newest_first = true;
        links->options.limit = 0;
        links->scope = scope;
        links->key = key;
        links->phase = is_of_key(links) ? PHASE_REFERRERS : PHASE_CHANGED;
        links->reads_present = options->request.is_commit;
        links->walked_until = options->request.until;
    }
    return links;
}

static void end_phase(struct journal_links *links)
{
    journal_merge_free(links->merge);
    links->merge = NULL;
    if (links->scan) {
        core_scan_close(links->scan);
        links->scan = NULL;
    }
    if (links->request != 0) {
        core_abandon(links->core, links->request);
        links->request = 0;
    }
}

void journal_links_free(struct journal_links *links)
{
    if (links) {
        end_phase(links);
        hashtab_fini(&links->by_id);
        hashtab_fini(&links->open);
        hashtab_fini(&links->hidden);
        arena_fini(&links->arena);
        mem_free(links);
    }
}

/* --- Records and referrers */

static int starve(struct journal_links *links)
{
    core_set_error(links->core, ERR_NO_MEMORY, NULL);
    return ERR_NO_MEMORY;
}

static int refuse_size(struct core *core)
{
    core_set_error(core, ERR_LIMIT,
                   "too many hard links or extended attributes have changed; choose a shorter "
                   "period or a longer prefix");
    return ERR_LIMIT;
}

static uint64_t hash_id(struct internal_id id)
{
    return hash_u64(id.number) ^ id.kind;
}

static int find_or_add(struct journal_links *links, struct internal_id id,
                       struct journal_record **out)
{
    *out = hashtab_find(&links->by_id, hash_id(id));
    if (*out) {
        return 0;
    }
    if (links->by_id.count >= RECORDS_MAX) {
        return refuse_size(links->core);
    }
    *out = arena_try_alloc(&links->arena, sizeof **out);
    if (!*out || !hashtab_try_reserve(&links->by_id, links->core->gate)) {
        return starve(links);
    }
    **out = (struct journal_record){ .next = links->records, .id = id };
    if (is_of_key(links)) { /* it may have changed at any time */
        (*out)->first_change = 1;
        (*out)->last_change = links->options.request.until;
    }
    links->records = *out;
    hashtab_put(&links->by_id, hash_id(id), *out);
    return 0;
}

static struct span format_count(struct internal_id id, char out[INTERNAL_KEY_BYTES])
{
    size_t size = internal_key_format(id, out).size;
    snprintf(out + size, INTERNAL_KEY_BYTES - size, ".names");
    return span_of_string(out);
}

static bool is_in_hidden_group(const struct journal_links *links, struct span key)
{
    const struct topology *topology = links->core->topology;
    return links->hidden.count > 0 &&
           hashtab_find(&links->hidden,
                        hash_u64(topology->partitions[topology_locate(topology, key)].group));
}

static bool needs_probe(const struct journal_links *links, struct internal_id id)
{
    char room[INTERNAL_KEY_BYTES];
    return links->hidden.count > 0 && is_in_hidden_group(links, internal_key_format(id, room));
}

static bool needs_count_probe(const struct journal_links *links, struct internal_id id)
{
    char room[INTERNAL_KEY_BYTES];
    return links->options.request.is_commit && id.kind == INTERNAL_CONTENT &&
           is_in_hidden_group(links, format_count(id, room));
}

static bool matters(const struct journal_links *links, struct internal_id id)
{
    return id.kind != INTERNAL_NONE &&
           (is_of_key(links) || (id.kind == INTERNAL_CONTENT && links->has_list_changes) ||
            hashtab_find(&links->by_id, hash_id(id)) || needs_probe(links, id));
}

/* Notes that until `end` the key had a record with these attributes. */
static int open_referrer(struct journal_links *links, struct span key,
                         const struct attributes *attributes, uint64_t end)
{
    struct internal_id id = internal_content_of(attributes);
    id = id.kind != INTERNAL_NONE ? id : internal_xattrs_of(attributes);
    if (!matters(links, id) || internal_key_is_inside(key)) {
        return 0;
    }
    struct journal_record *record;
    int status = find_or_add(links, id, &record);
    if (status != 0) {
        return status;
    }
    struct journal_referrer *referrer = arena_try_alloc(&links->arena, sizeof *referrer + key.size);
    if (!referrer || !hashtab_try_reserve(&links->open, links->core->gate)) {
        return starve(links);
    }
    *referrer = (struct journal_referrer){
        .next = record->referrers,
        .key = span_of(memcpy(referrer + 1, key.data, key.size), key.size),
        .end = end,
    };
    record->referrers = referrer;
    hashtab_put(&links->open, hash_bytes(key.data, key.size), referrer);
    return 0;
}

/* --- The phases. Each returns 0 when it is complete, ERR_BUSY, or an error. */

static void wake(struct journal_links *links, int status)
{
    links->status = links->status ? links->status : journal_final_status(status);
    links->options.moved(links->options.arg);
}

typedef int take_fn(struct journal_links *links, const Cairn__V1__JournalEntry *entry);

static int drain(struct journal_links *links, take_fn *take)
{
    const Cairn__V1__JournalEntry *entry;
    const void *tag;
    int status;
    while ((status = journal_merge_try(links->merge, &entry, &tag)) == 1) {
        status = take(links, entry);
        if (status != 0) {
            break;
        }
    }
    return status;
}

static int walk(struct journal_links *links, Cairn__V1__JournalRequest__Scope scope, take_fn *take)
{
    if (!links->merge) {
        struct journal_merge_options options = links->options;
        options.request.until = links->walked_until;
        links->merge = journal_merge_new(links->core, &options);
        if (!links->merge || journal_merge_add(links->merge, scope, links->key, NULL, false) != 0) {
            return starve(links);
        }
    }
    return drain(links, take);
}

static int take_hidden(struct journal_links *links, uint32_t group)
{
    if (!hashtab_try_reserve(&links->hidden, links->core->gate)) {
        return starve(links);
    }
    hashtab_put(&links->hidden, hash_u64(group), links);
    links->has_list_changes = true;
    return 0;
}

static int take_changed(struct journal_links *links, const Cairn__V1__JournalEntry *entry)
{
    char room[INTERNAL_KEY_BYTES];
    struct span key = span_of(entry->key.data, entry->key.len);
    if (span_equal(key, span_of_string(INTERNAL_PREFIX))) {
        return take_hidden(links, entry->home);
    }
    struct internal_id id = internal_key_parse(key);
    if (id.kind != INTERNAL_CONTENT && id.kind != INTERNAL_XATTR_LIST) {
        return 0;
    }
    bool is_count = !span_equal(key, internal_key_format(id, room));
    if (is_count && !links->options.request.is_commit) {
        return 0;
    }
    struct journal_record *record;
    int status = find_or_add(links, id, &record);
    if (status == 0 && is_count) {
        record->has_count_change = true;
    } else if (status == 0) { /* the newest comes first */
        record->last_change = record->last_change ? record->last_change : entry->time;
        record->first_change = entry->time;
        links->has_list_changes = links->has_list_changes || id.kind == INTERNAL_XATTR_LIST;
    }
    return status;
}

static struct cairn_snapshot snapshot_at(uint64_t time)
{
    return (struct cairn_snapshot){ .id = time, .is_past = true };
}

/* Returns 0 for the present. */
static uint64_t time_of_referrers(const struct journal_links *links)
{
    return links->reads_present ? 0 : links->options.request.until;
}

static void on_scanned(void *arg, int status)
{
    struct journal_links *links = arg;
    links->is_scan_fetching = false;
    wake(links, 0); /* core_scan_try returns the error */
}

static int scan_referrers(struct journal_links *links)
{
    struct core *core = links->core;
    struct cairn_snapshot snapshot = snapshot_at(links->options.request.until);
    struct cairn_scan_options options = {
        .prefix = links->key.data,
        .prefix_size = links->key.size,
        .meta_only = true,
        .consistency = links->reads_present ? CAIRN_LINEARIZABLE : CAIRN_SNAPSHOT,
        .snapshot = links->reads_present ? NULL : &snapshot,
        .timeout_ms = links->options.timeout_ms,
    };
    int status = links->scan ? 0 : core_scan_open(core, &options, core->now_us, &links->scan);
    struct cairn_entry entry;
    while (status == 0 && (status = core_scan_try(links->scan, &entry)) == 1) {
        struct attributes attributes = attributes_of_caller(&entry.meta.attributes);
        status = open_referrer(links, span_of(entry.key, entry.key_size), &attributes, UINT64_MAX);
        if (status != 0) {
            return status;
        }
    }
    if (status == ERR_BUSY) {
        status = cursor_fetch(core_scan_cursor(links->scan), on_scanned, links, core->now_us);
        links->is_scan_fetching = status == 0;
        return status ? status : ERR_BUSY;
    }
    return status;
}

static void on_referrer(void *arg, struct cairn_result *result)
{
    struct journal_links *links = arg;
    int status = result->status;
    links->request = 0;
    if (status == ERR_NO_HISTORY && !links->reads_present) {
        links->reads_present = true;
        wake(links, 0);
        return;
    }
    if (status == 0) {
        struct attributes attributes = attributes_of_caller(&result->meta.attributes);
        status = open_referrer(links, links->key, &attributes, UINT64_MAX);
    }
    links->phase = PHASE_NOW;
    wake(links, status == ERR_NOT_FOUND ? 0 : status);
}

/* A get of a record's own metadata. `snapshot` is at time 0 for the present. */
static struct cairn_request read_meta(const struct journal_links *links, struct span key,
                                      const struct cairn_snapshot *snapshot)
{
    return (struct cairn_request){
        .verb = CAIRN_GET_META,
        .key = key.data,
        .key_size = key.size,
        .attributes.form = CAIRN_NAME,
        .consistency = snapshot->id != 0 ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE,
        .snapshot = snapshot->id != 0 ? snapshot : NULL,
        .timeout_ms = links->options.timeout_ms,
    };
}

static int find_referrers(struct journal_links *links)
{
    if (is_of_key(links)) {
        struct cairn_snapshot snapshot = snapshot_at(time_of_referrers(links));
        struct cairn_request get = read_meta(links, links->key, &snapshot);
        int status = core_submit(links->core, &get, on_referrer, links, links->core->now_us,
                                 &links->request);
        return status ? status : ERR_BUSY;
    }
    int status = scan_referrers(links);
    if (status == ERR_NO_HISTORY && !links->reads_present && links->options.request.allows_gaps) {
        end_phase(links);
        links->reads_present = true;
        status = scan_referrers(links);
    }
    return status;
}

static void on_now(void *arg, int status, struct cairn_history_report *report)
{
    struct journal_links *links = arg;
    links->request = 0;
    if (status == 0 && report->time > links->walked_until) {
        links->walked_until = report->time;
    }
    free(report);
    links->phase = PHASE_TRACE;
    wake(links, status);
}

/* A reference that ended after the period is missing from the present, but is in the journal. */
static int find_now(struct journal_links *links)
{
    if (!links->reads_present || links->options.request.is_commit) {
        return 0;
    }
    struct core *core = links->core;
    struct cairn_history_request now = { .verb = CAIRN_HISTORY_RESOLVE,
                                         .name = "now",
                                         .timeout_ms = links->options.timeout_ms };
    int status = core_history_submit(core, &now, on_now, links, core->now_us, &links->request);
    return status ? status : ERR_BUSY;
}

static int take_traced(struct journal_links *links, const Cairn__V1__JournalEntry *entry)
{
    struct span key = span_of(entry->key.data, entry->key.len);
    struct journal_referrer *later = hashtab_take(&links->open, hash_bytes(key.data, key.size));
    if (later) {
        later->start = entry->time;
    }
    struct attributes old = { 0 };
    attributes_message_unpack(entry->old_attributes, &old);
    return open_referrer(links, key, &old, entry->time);
}

static int share_referrers(struct journal_links *links, const struct journal_record *inode,
                           struct internal_id id)
{
    struct journal_record *list;
    int status = find_or_add(links, id, &list);
    for (const struct journal_referrer *at = inode->referrers; at && status == 0; at = at->next) {
        struct journal_referrer *copy = arena_try_alloc(&links->arena, sizeof *copy);
        if (!copy) {
            return starve(links);
        }
        *copy = *at;
        copy->next = list->referrers;
        list->referrers = copy;
    }
    return status;
}

static void on_inodes(void *arg, struct cairn_result *results, size_t count)
{
    struct journal_links *links = arg;
    int status = 0;
    links->request = 0;
    for (size_t i = 0; i < count && status == 0; i++) {
        struct attributes attributes = attributes_of_caller(&results[i].meta.attributes);
        struct internal_id id = internal_xattrs_of(&attributes);
        status = results[i].status;
        if (status == 0 && matters(links, id)) {
            status = share_referrers(links, links->batch[i], id);
        } else if (status == ERR_NOT_FOUND || status == ERR_NO_HISTORY || status == ERR_DENIED) {
            status = 0; /* with gaps, the link may not have existed at the time that was read */
        }
    }
    wake(links, status);
}

/* Returns a time at which the inode had a link and can be read, or 0 for the present. An inode
 * keeps its attribute list, so the latest such time will do. */
static uint64_t time_of_inode(const struct journal_links *links, const struct journal_record *inode)
{
    const Cairn__V1__JournalRequest *period = &links->options.request;
    uint64_t end = 0;
    for (const struct journal_referrer *at = inode->referrers; at; at = at->next) {
        end = at->end > end ? at->end : end;
    }
    return end == UINT64_MAX                           ? time_of_referrers(links)
           : period->allows_gaps && period->since != 0 ? period->since
                                                       : end - 1;
}

static int read_inodes(struct journal_links *links)
{
    struct cairn_request gets[INODE_BATCH];
    struct cairn_snapshot snapshots[INODE_BATCH];
    char keys[INODE_BATCH][INTERNAL_KEY_BYTES];
    size_t count = 0;
    for (; links->next_inode && count < INODE_BATCH; links->next_inode = links->next_inode->next) {
        struct journal_record *record = links->next_inode;
        if (record->id.kind == INTERNAL_CONTENT && record->referrers) {
            snapshots[count] = snapshot_at(time_of_inode(links, record));
            gets[count] =
                read_meta(links, internal_key_format(record->id, keys[count]), &snapshots[count]);
            links->batch[count++] = record;
        }
    }
    if (count == 0) {
        return 0;
    }
    int status = core_submit_many(links->core, gets, count, on_inodes, links, links->core->now_us,
                                  &links->request);
    return status ? status : ERR_BUSY;
}

static int take_known(void *arg, struct internal_id id)
{
    struct journal_links *links = arg;
    struct journal_record *record;
    return needs_probe(links, id) || needs_count_probe(links, id) ? find_or_add(links, id, &record)
                                                                  : 0;
}

static int begin_probes(struct journal_links *links)
{
    if (links->hidden.count == 0) {
        return 0;
    }
    int status =
        links->options.request.is_commit ? tickets_list_records(links->core, take_known, links) : 0;
    links->next_probe = links->records;
    return status;
}

/* A name that was read in the present may be gone by now, and then yields no ticket. */
static int add_probe(struct journal_links *links, struct span key)
{
    return journal_merge_add(links->merge, CAIRN__V1__JOURNAL_REQUEST__SCOPE__KEY, key, NULL,
                             links->reads_present);
}

static int open_probes(struct journal_links *links)
{
    links->merge = journal_merge_new(links->core, &links->options);
    int status = links->merge ? 0 : ERR_NO_MEMORY;
    for (size_t i = 0; status == 0 && links->next_probe && i < PROBE_BATCH; i++) {
        char room[INTERNAL_KEY_BYTES];
        struct internal_id id = links->next_probe->id;
        links->next_probe = links->next_probe->next;
        status = needs_probe(links, id) ? add_probe(links, internal_key_format(id, room)) : 0;
        if (status == 0 && needs_count_probe(links, id)) {
            status = add_probe(links, format_count(id, room));
        }
    }
    return status ? starve(links) : 0;
}

static int probe(struct journal_links *links)
{
    while (links->merge || links->next_probe) {
        int status = links->merge ? 0 : open_probes(links);
        status = status ? status : drain(links, take_changed);
        if (status != 0) {
            return status;
        }
        end_phase(links);
    }
    return 0;
}

static int run_phase(struct journal_links *links)
{
    int status;
    switch (links->phase) {
    case PHASE_CHANGED:
        return walk(links, CAIRN__V1__JOURNAL_REQUEST__SCOPE__INTERNAL, take_changed);
    case PHASE_REFERRERS:
        return find_referrers(links);
    case PHASE_NOW:
        return find_now(links);
    case PHASE_TRACE:
        status = walk(links, links->scope, take_traced);
        links->next_inode = is_of_key(links) || links->has_list_changes ? links->records : NULL;
        return status;
    case PHASE_INODES:
        status = read_inodes(links);
        return status ? status : begin_probes(links);
    default:
        return probe(links);
    }
}

int journal_links_try(struct journal_links *links)
{
    while (links->status == 0 && links->phase != PHASE_DONE) {
        int status = links->request != 0 || links->is_scan_fetching ? ERR_BUSY : run_phase(links);
        if (status == ERR_BUSY) {
            return status;
        }
        end_phase(links);
        links->status = status;
        links->phase = links->phase == PHASE_CHANGED && !links->records && links->hidden.count == 0
                           ? PHASE_DONE
                           : (enum phase)(links->phase + 1);
    }
    return links->status;
}

/* --- The result */

static bool was_changed_while_referred(const struct journal_record *record)
{
    for (const struct journal_referrer *at = record->referrers; at; at = at->next) {
        if (at->start < record->last_change && record->first_change < at->end) {
            return true;
        }
    }
    return false;
}

int journal_links_add_streams(const struct journal_links *links, struct journal_merge *merge)
{
    const Cairn__V1__JournalRequest__Scope scope = CAIRN__V1__JOURNAL_REQUEST__SCOPE__KEY;
    bool is_commit = links->options.request.is_commit;
    size_t count = 0;
    int status = 0;
    for (const struct journal_record *at = links->records; at && status == 0; at = at->next) {
        char room[INTERNAL_KEY_BYTES];
        struct span key = internal_key_format(at->id, room);
        if (is_commit ? at->last_change != 0 : was_changed_while_referred(at)) {
            status = ++count > STREAMS_MAX
                         ? refuse_size(links->core)
                         : journal_merge_add(merge, scope, key, is_commit ? NULL : at, is_commit);
        }
        if (status == 0 && at->has_count_change) {
            status = journal_merge_add(merge, scope, format_count(at->id, room), NULL, true);
        }
    }
    return status;
}
