/* The client's cache of tickets. A ticket is a node's signed permission to access one of a file's
 * internal records (base/internal_key.h; request/files/tickets.c explains the mechanism). Callers of the
 * library never see a ticket.
 *
 * For each internal record that it has seen, the handle remembers the key that referred to it (its
 * *source*) and the ticket, if one came. Gets and lookups return tickets; scans reveal only
 * sources. Each request is sent with the tickets of the internal records that it touches or refers
 * to. If a ticket is missing, or a node denies the request because the user's grants have changed,
 * the handle reads the source again and then sends the request.
 *
 * The source of a linked inode is an ordinary key. The source of an attribute list may also be a
 * linked inode, and that of a lock table (its lock place) may be either of them. So a chain of
 * sources always ends.
 *
 * A read of the past needs a past ticket for exactly its time, so each time has an entry of its
 * own. If its source does not yield the ticket, the record's present and latest sources may. The
 * log of a record is sent with the present ticket and the latest past one.
 *
 * The least recently used entries are evicted: beyond ENTRIES_KEPT if they have not been used for
 * ENTRY_IDLE_US, and beyond ENTRIES_MAX in any case. A mount keeps those of its open files in use
 * (file_access.h). If there is no memory for an entry, the node denies the request. */
#include "client/files/ticket_cache.h"

#include "base/batch.h"
#include "base/hash.h"
#include "base/hashtab.h"
#include "wire/attributes_message.h"

enum {
    ENTRIES_KEPT = 1 << 16,
    ENTRIES_MAX = 1 << 20,
    ENTRY_IDLE_US = 600 * 1000 * 1000,
};

/* The entry at this time has no source and no ticket, and only names the latest past entry. */
static const uint64_t time_of_index = UINT64_MAX;

struct entry {
    struct list node; /* in tickets->by_use */
    struct internal_id id;
    uint64_t time;   /* the commit time as of which the source referred to it; 0: the present */
    uint64_t latest; /* at time_of_index */
    uint64_t used_us;
    uint64_t visit; /* number of the last visit that reached this entry */
    uint8_t *source;
    size_t source_size; /* 0 if this handle created the record, or it is a session */
    bool has_ticket;
    bool is_doubted; /* a request with it was denied, so even a weaker ticket replaces it */
    uint8_t ticket[TICKET_BYTES];
};

struct tickets {
    struct hashtab by_id, by_source; /* by hashes; a collision replaces the older entry */
    struct list by_use;              /* the least recently used first */
    uint64_t visits;
    bool are_needed;            /* the nodes issue tickets to this user, as far as is known */
    struct internal_id session; /* the last one that this handle has created */
    struct buf out;
};

/* --- The table */

static uint64_t hash_id(struct internal_id id, uint64_t time)
{
    return id.number ^ (uint64_t)id.kind << 60 ^ (time != 0 ? hash_u64(time) : 0);
}

static struct span source_of(const struct entry *entry)
{
    return span_of(entry->source, entry->source_size);
}

static struct entry *find_at(const struct tickets *tickets, struct internal_id id, uint64_t time)
{
    struct entry *entry = tickets && id.kind != INTERNAL_NONE
                              ? hashtab_find(&tickets->by_id, hash_id(id, time))
                              : NULL;
    return entry && internal_id_equal(entry->id, id) && entry->time == time ? entry : NULL;
}

static struct entry *find(const struct tickets *tickets, struct internal_id id)
{
    return find_at(tickets, id, 0);
}

static struct entry *find_latest(const struct tickets *tickets, struct internal_id id)
{
    const struct entry *index = find_at(tickets, id, time_of_index);
    return index ? find_at(tickets, id, index->latest) : NULL;
}

static void clear_source(struct tickets *tickets, struct entry *entry)
{
    uint64_t hash = entry->source ? hash_bytes(entry->source, entry->source_size) : 0;
    if (entry->source && hashtab_find(&tickets->by_source, hash) == entry) {
        hashtab_take(&tickets->by_source, hash);
    }
    mem_free(entry->source);
    entry->source = NULL;
    entry->source_size = 0;
}

static void forget(struct tickets *tickets, struct entry *entry)
{
    clear_source(tickets, entry);
    hashtab_take(&tickets->by_id, hash_id(entry->id, entry->time));
    list_remove(&entry->node);
    mem_free(entry);
}

static void use(struct core *core, struct entry *entry)
{
    entry->used_us = core->now_us;
    list_remove(&entry->node);
    list_append(&core->tickets->by_use, &entry->node);
}

static void make_room(struct tickets *tickets, uint64_t hash, uint64_t now_us)
{
    struct entry *colliding = hashtab_find(&tickets->by_id, hash);
    if (colliding) {
        forget(tickets, colliding);
    }
    while (tickets->by_id.count >= ENTRIES_KEPT) {
        struct entry *oldest = container_of(tickets->by_use.next, struct entry, node);
        if (tickets->by_id.count < ENTRIES_MAX && now_us < oldest->used_us + ENTRY_IDLE_US) {
            return;
        }
        forget(tickets, oldest);
    }
}

/* NULL if there is no memory. */
static struct entry *find_or_add(struct core *core, struct internal_id id, uint64_t time)
{
    if (!core->tickets) {
        core->tickets = MEM_TRY_NEW(core->gate, struct tickets);
        if (!core->tickets) {
            return NULL;
        }
        list_init(&core->tickets->by_use);
        core->tickets->are_needed = core->token || core->user;
    }
    struct tickets *tickets = core->tickets;
    struct entry *entry = find_at(tickets, id, time);
    if (!entry) {
        make_room(tickets, hash_id(id, time), core->now_us);
        entry = hashtab_try_reserve(&tickets->by_id, core->gate)
                    ? MEM_TRY_NEW(core->gate, struct entry)
                    : NULL;
        if (!entry) {
            return NULL;
        }
        entry->id = id;
        entry->time = time;
        hashtab_put(&tickets->by_id, hash_id(id, time), entry);
    }
    use(core, entry);
    return entry;
}

void tickets_fini(struct core *core)
{
    struct tickets *tickets = core->tickets;
    if (!tickets) {
        return;
    }
    struct list *node;
    while ((node = list_take_first(&tickets->by_use))) {
        struct entry *entry = container_of(node, struct entry, node);
        mem_free(entry->source);
        mem_free(entry);
    }
    hashtab_fini(&tickets->by_id);
    hashtab_fini(&tickets->by_source);
    buf_fini(&tickets->out);
    mem_free(tickets);
    core->tickets = NULL;
}

/* --- Learning */

/* A source must be of a lower kind, which rules out cycles. */
void tickets_note_source(struct core *core, struct internal_id id, struct span source,
                         uint64_t time)
{
    if (id.kind <= internal_key_parse(source).kind || time == time_of_index) {
        return;
    }
    struct entry *index = time != 0 ? find_or_add(core, id, time_of_index) : NULL;
    if (index && time > index->latest) {
        index->latest = time;
    }
    struct entry *entry = find_or_add(core, id, time);
    if (!entry || span_equal(source_of(entry), source)) {
        return;
    }
    struct tickets *tickets = core->tickets;
    clear_source(tickets, entry);
    entry->source = mem_try_alloc(core->gate, source.size);
    if (!entry->source) {
        return;
    }
    memcpy(entry->source, source.data, source.size);
    entry->source_size = source.size;
    if (id.kind == INTERNAL_XATTR_LIST && time == 0 &&
        hashtab_try_reserve(&tickets->by_source, core->gate)) {
        hashtab_put(&tickets->by_source, hash_bytes(source.data, source.size), entry);
    }
}

/* Returns whether the attributes refer to an internal record. */
static bool note_references(struct core *core, struct span key, const struct attributes *attributes,
                            uint64_t time)
{
    struct internal_id id = internal_content_of(attributes);
    id = id.kind != INTERNAL_NONE ? id : internal_xattrs_of(attributes);
    if (id.kind != INTERNAL_NONE) {
        tickets_note_source(core, id, key, time);
    }
    return id.kind != INTERNAL_NONE;
}

/* Stores a ticket. A file's hard links can have different grants, so the stronger ticket is
 * kept. */
static void note_ticket(struct core *core, ProtobufCBinaryData ticket)
{
    struct entry *entry = ticket.len == TICKET_BYTES
                              ? find_or_add(core, ticket_id(ticket.data), ticket_time(ticket.data))
                              : NULL;
    if (!entry) {
        return;
    }
    core->tickets->are_needed = true;
    if (!entry->has_ticket || entry->is_doubted ||
        ticket.data[TICKET_RIGHTS_AT] >= entry->ticket[TICKET_RIGHTS_AT]) {
        memcpy(entry->ticket, ticket.data, TICKET_BYTES);
        entry->has_ticket = true;
        entry->is_doubted = false;
    }
}

void tickets_note_record(struct core *core, struct span key,
                         const struct cairn_attributes *attributes, uint64_t time)
{
    if (attributes->mask != 0) {
        struct attributes own = attributes_of_caller(attributes);
        note_references(core, key, &own, time);
    }
}

void tickets_note_meta(struct core *core, struct span key, const Cairn__V1__Meta *meta,
                       uint64_t time)
{
    struct attributes attributes = { 0 };
    attributes_message_unpack(meta->attributes, &attributes);
    if (note_references(core, key, &attributes, time) && core->tickets) {
        core->tickets->are_needed = false; /* unless a ticket came */
    }
    note_ticket(core, meta->ticket);
}

void tickets_note_stored(struct core *core, const struct operation *operation)
{
    struct span batch = operation->value;
    struct batch_item item;
    if (operation->verb != CORE_TXN) {
        tickets_note_record(core, operation->key, &operation->attributes, 0);
        return;
    }
    while (!operation->is_staged && batch_next(&batch, &item)) {
        note_references(core, item.key, &item.attributes, 0);
    }
}

void tickets_note_created(struct core *core, ProtobufCBinaryData ticket)
{
    note_ticket(core, ticket);
    if (core->tickets && ticket.len == TICKET_BYTES && ticket.data[0] == INTERNAL_SESSION) {
        core->tickets->session = ticket_id(ticket.data);
    }
}

void core_note_lock_place(struct core *core, struct span place, uint64_t now_us)
{
    char table[INTERNAL_KEY_BYTES];
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    tickets_note_source(core, internal_key_parse(internal_key_of_place(place, table)), place, 0);
}

void core_cache_access(struct core *core, struct span key, uint64_t now_us)
{
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    for (struct entry *entry; (entry = find(core->tickets, internal_key_parse(key)));) {
        use(core, entry);
        key = source_of(entry);
    }
}

bool tickets_may_write(const struct core *core, const struct rights_user *user, struct span key)
{
    for (const struct entry *entry; (entry = find(core->tickets, internal_key_parse(key)));) {
        if (entry->source_size == 0) {
            return entry->has_ticket && (entry->ticket[TICKET_RIGHTS_AT] & TICKET_WRITE);
        }
        key = source_of(entry);
    }
    return rights_allow(user, RIGHTS_WRITE, key) ||
           span_has_prefix(key, span_of_string(INTERNAL_LOCAL_PLACE));
}

bool tickets_have_write(const struct core *core, struct span key)
{
    const struct entry *entry = find(core->tickets, internal_key_parse(key));
    return entry && entry->has_ticket && (entry->ticket[TICKET_RIGHTS_AT] & TICKET_WRITE);
}

int tickets_list_records(const struct core *core, int (*take)(void *arg, struct internal_id id),
                         void *arg)
{
    if (!core->tickets) {
        return 0;
    }
    LIST_FOR(node, &core->tickets->by_use)
    {
        struct internal_id id = container_of(node, struct entry, node)->id;
        bool is_of_file = id.kind == INTERNAL_CONTENT || id.kind == INTERNAL_XATTR_LIST;
        int status = is_of_file ? take(arg, id) : 0;
        if (status != 0) {
            return status;
        }
    }
    return 0;
}

/* --- The entries that an operation needs */

struct visit {
    struct core *core;
    void (*meet)(struct visit *visit, struct entry *entry); /* called once for each entry */
    bool meets_replaced; /* also visit the attribute lists of deleted or replaced files */
    bool was_denied;
    bool is_starved;
    struct span lock_place;
    /* Of a fetch: the operation that needs the tickets, and where its sources are read. */
    const struct operation *operation;
    struct cairn_snapshot snapshot;
};

static void visit_entry(struct visit *visit, struct entry *entry)
{
    if (entry && entry->visit != visit->core->tickets->visits) {
        entry->visit = visit->core->tickets->visits;
        use(visit->core, entry);
        visit->meet(visit, entry);
    }
}

static void visit_key(struct visit *visit, struct span key, const struct attributes *attributes,
                      bool is_write)
{
    struct tickets *tickets = visit->core->tickets;
    struct entry *entry = find(tickets, internal_key_parse(key));
    if (entry && entry->id.kind == INTERNAL_LOCK_TABLE) {
        use(visit->core, entry);
        visit->lock_place = source_of(entry);
        visit_entry(visit, find(tickets, tickets->session));
        entry = find(tickets, internal_key_parse(visit->lock_place));
    }
    visit_entry(visit, entry);
    if (is_write) {
        visit_entry(visit, find(tickets, internal_content_of(attributes)));
        visit_entry(visit, find(tickets, internal_xattrs_of(attributes)));
    }
    if (is_write && visit->meets_replaced) {
        visit_entry(visit, hashtab_find(&tickets->by_source, hash_bytes(key.data, key.size)));
    }
}

/* A fetch also visits the other sources, which it reads at the time of the get. */
static void visit_past_get(struct visit *visit, struct internal_id id, uint64_t time)
{
    struct tickets *tickets = visit->core->tickets;
    struct entry *entry = find_at(tickets, id, time);
    visit_entry(visit, entry);
    if (visit->operation && (!entry || visit->was_denied)) {
        visit_entry(visit, find(tickets, id));
        visit_entry(visit, find_latest(tickets, id));
    }
}

static void visit_operation(struct visit *visit, const struct operation *operation)
{
    struct span batch = operation->value;
    struct batch_item item;
    if (operation->verb == CORE_LOG) {
        struct internal_id id = internal_key_parse(operation->key);
        visit_entry(visit, find(visit->core->tickets, id));
        visit_entry(visit, find_latest(visit->core->tickets, id));
        return;
    }
    if (operation_past_time(operation) != 0) {
        visit_past_get(visit, internal_key_parse(operation->key), operation_past_time(operation));
        return;
    }
    if (operation->verb <= CAIRN_SETATTR && operation->space != CAIRN__V1__SPACE__CHUNKS) {
        struct attributes attributes = attributes_of_caller(&operation->attributes);
        visit_key(visit, operation->key, &attributes, operation->is_write);
        return;
    }
    if (operation->verb == CORE_STAGE) {
        size_t head = 4 + (size_t)get_u32(batch.data);
        batch = span_of(batch.data + head, batch.size - head);
    } else if (operation->verb != CORE_TXN || operation->is_staged) {
        return;
    }
    while (batch_next(&batch, &item)) {
        visit_key(visit, item.key, &item.attributes, batch_writes(&item));
    }
}

static void begin_visit(struct tickets *tickets)
{
    tickets->visits++;
    buf_clear(&tickets->out);
}

static void append(struct visit *visit, const void *bytes, size_t size)
{
    struct buf *out = &visit->core->tickets->out;
    if (buf_try_reserve(out, visit->core->gate, size)) {
        buf_append(out, bytes, size);
    } else {
        visit->is_starved = true;
    }
}

/* --- Sending */

static void add_ticket(struct visit *visit, struct entry *entry)
{
    if (entry->has_ticket && visit->core->tickets->out.size / TICKET_BYTES < TICKETS_MAX) {
        append(visit, entry->ticket, TICKET_BYTES);
    }
}

struct tickets_shown tickets_show(struct core *core, struct link *link,
                                  const struct operation *const *operations, size_t count)
{
    struct visit visit = { .core = core, .meet = add_ticket };
    if (!core->tickets) {
        return (struct tickets_shown){ 0 };
    }
    begin_visit(core->tickets);
    for (size_t i = 0; i < count; i++) {
        visit_operation(&visit, operations[i]);
    }
    link->is_starved = link->is_starved || visit.is_starved;
    return (struct tickets_shown){
        .tickets = { core->tickets->out.size, core->tickets->out.data },
        .lock_place = { visit.lock_place.size, (uint8_t *)(uintptr_t)visit.lock_place.data },
    };
}

ProtobufCBinaryData tickets_show_reads(struct core *core, const ProtobufCBinaryData *keys,
                                       size_t count)
{
    struct operation get = { .verb = CAIRN_GET };
    struct visit visit = { .core = core, .meet = add_ticket };
    if (!core->tickets) {
        return (ProtobufCBinaryData){ 0 };
    }
    begin_visit(core->tickets);
    for (size_t i = 0; i < count; i++) {
        get.key = span_of(keys[i].data, keys[i].len);
        visit_operation(&visit, &get);
    }
    return (ProtobufCBinaryData){ core->tickets->out.size, core->tickets->out.data };
}

bool tickets_need_one_frame(struct span batch)
{
    struct batch_item item;
    while (batch_next(&batch, &item)) {
        if (item.kind == BATCH_PUT && item.condition == BATCH_IF_ABSENT &&
            internal_key_parse(item.key).kind == INTERNAL_CONTENT) {
            return true;
        }
    }
    return false;
}

/* --- Fetching */

/* A source is read as of the same time as the operation. A log has no such time, and reads each
 * source as of the time of its entry. */
static void add_read(struct visit *visit, struct entry *entry)
{
    const struct operation *operation = visit->operation;
    bool is_log = operation->verb == CORE_LOG;
    bool is_own = is_log || entry->time == operation_past_time(operation);
    if (entry->source_size == 0 || (is_own && entry->has_ticket && !visit->was_denied)) {
        return;
    }
    struct cairn_request read = { .verb = CAIRN_GET_META,
                                  .key = entry->source,
                                  .key_size = entry->source_size,
                                  .attributes.form = CAIRN_NAME,
                                  .consistency = (enum cairn_consistency)operation->consistency,
                                  .timeout_ms = core_left_ms(0, operation->timeout_us) };
    if (is_log && entry->time != 0) {
        visit->snapshot = (struct cairn_snapshot){ .id = entry->time, .is_past = true };
    }
    if (is_log ? entry->time != 0 : operation_reads_snapshot(operation)) {
        read.consistency = CAIRN_SNAPSHOT;
        read.snapshot = &visit->snapshot;
    }
    entry->is_doubted = is_own ? visit->was_denied : entry->is_doubted;
    append(visit, &read, sizeof read);
}

/* The answers have already stored their tickets. The node decides whether those suffice. */
static void fetched(void *arg, struct cairn_result *results, size_t count)
{
    struct operation *operation = arg;
    struct core *core = operation->fetch.core;
    operation->fetch.id = 0;
    for (size_t i = 0; i < count; i++) {
        int status = results[i].status;
        if (!err_is_answer(status) && status != ERR_DENIED && status != ERR_NO_HISTORY) {
            operation_finish(core, operation,
                             operation->may_have_happened ? ERR_UNKNOWN_OUTCOME : status);
            return;
        }
    }
    operation->state = OPERATION_READY;
    list_append(&core->ready, &operation->node);
}

bool tickets_fetch(struct core *core, struct operation *operation, bool was_denied)
{
    struct tickets *tickets = core->tickets;
    bool *has_tried = was_denied ? &operation->fetch.has_renewed : &operation->fetch.has_begun;
    if (!tickets || *has_tried || operation->flight_count > 0 ||
        !(was_denied || tickets->are_needed)) {
        return false;
    }
    struct visit visit = { .core = core,
                           .meet = add_read,
                           .meets_replaced = !was_denied,
                           .was_denied = was_denied,
                           .snapshot = operation_snapshot(operation),
                           .operation = operation };
    *has_tried = true;
    begin_visit(tickets);
    visit_operation(&visit, operation);
    struct cairn_request *reads = (struct cairn_request *)(void *)tickets->out.data;
    size_t count = tickets->out.size / sizeof *reads;
    if (count == 0 || core_submit_many(core, reads, count, fetched, operation, core->now_us,
                                       &operation->fetch.id) != 0) {
        return false;
    }
    operation->fetch.core = core;
    operation->state = OPERATION_SENT;
    list_remove(&operation->node);
    timer_clear(core, &operation->timer); /* the reads have their own timeouts */
    return true;
}

void tickets_abandon(struct core *core, struct operation *operation)
{
    uint64_t id = operation->fetch.id;
    operation->fetch.id = 0;
    if (id != 0) {
        core_abandon(core, id);
    }
}
