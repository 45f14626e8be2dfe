/* The verb log: one page of one partition's journal. The client merges the partitions
 * (client/history/journal_merge.c).
 *
 *   NEW → READING → READABLE → answer   the primary is here; it waits as past_read.h says
 *   NEW → FORWARDED → answer            another node has the primary
 *
 * journal_page.c reads the page. The node that the client asked then removes what the user may not see,
 * adds tickets, and hides the position at which the next page starts (journal_position.h). It uses the
 * grants that the user has at that moment.
 *
 * The node removes the entries that the user may not list, and the other key of a rename if the
 * user may not read it. Administrators get the position unencrypted. */
#include "request/history/journal_page.h"
#include "request/history/journal_position.h"
#include "request/history/past_read.h"
#include "request/files/tickets.h"
#include "request/history/verb_history_private.h"
#include "wire/attributes_message.h"

enum journal_state { JOURNAL_NEW, JOURNAL_READING, JOURNAL_READABLE, JOURNAL_FORWARDED };

struct journal_reading {
    struct request *request;
    Cairn__V1__JournalRequest *asked;
    struct journal_keys keys;
    uint64_t shown_until; /* for one key: the user may not see later changes */
    enum journal_state state;
    struct replica *replica; /* while LOG_READING */
    struct replica_read read;
};

static void journal_dispatch(struct request *request);

/* --- Rights */

static const uint8_t *secret_of(const struct request *request)
{
    const struct rights *rights = request_owner(request)->access.rights;
    return rights ? rights->ticket_secret : NULL;
}

static bool is_internal_scope(const Cairn__V1__JournalRequest *asked)
{
    return asked->scope == CAIRN__V1__JOURNAL_REQUEST__SCOPE__INTERNAL;
}

/* Returns 0, or ERR_DENIED if the user may see none of the keys. */
static int judge_keys(struct request *request)
{
    struct journal_reading *journal = request->journal;
    if (journal->keys.key.size > 0) {
        journal->shown_until = request_is_judged(request)
                                   ? tickets_journal_end(request, journal->keys.key)
                                   : UINT64_MAX;
        return journal->shown_until != 0 ? 0 : request_deny(request, "read", journal->keys.key);
    }
    return !request_is_judged(request) || is_internal_scope(journal->asked) ||
                   rights_list_some(request->origin->principal->user, journal->keys.from)
               ? 0
               : request_deny(request, "list", journal->keys.from);
}

static bool may_list(const struct request *request, ProtobufCBinaryData key)
{
    return !request_is_judged(request) ||
           rights_list(request->origin->principal->user, span_of(key.data, key.len));
}

static bool is_shown(const struct request *request, const Cairn__V1__JournalEntry *entry)
{
    const Cairn__V1__JournalRequest *asked = request->journal->asked;
    if (is_internal_scope(asked)) {
        return !asked->is_commit || !may_list(request, entry->key) ||
               (request->origin && request->origin->is_node);
    }
    return request->journal->keys.key.size > 0 ? entry->time <= request->journal->shown_until
                                               : may_list(request, entry->key);
}

/* Returns false if out of memory. */
static bool adapt_entry(struct request *request, Cairn__V1__JournalEntry *entry)
{
    ProtobufCBinaryData *key =
        entry->excluded_key.len > 0 ? &entry->excluded_key : &entry->other_key;
    struct span other = span_of(key->data, key->len);
    if (other.size > 0 && !tickets_may_read(request, other)) {
        entry->hides_other_key = !internal_key_is_inside(other);
        key->len = 0;
    }
    if (!entry->old_attributes) {
        return true;
    }
    struct record old = { 0 };
    uint8_t *room = request_try_alloc(request, TICKET_BYTES);
    if (room) {
        attributes_message_unpack(entry->old_attributes, &old.attributes);
        entry->ticket = tickets_issue(request, span_of(entry->key.data, entry->key.len), &old,
                                      entry->time - 1, room);
    }
    return room != NULL;
}

/* If the user may not list internal records, the page says only that one has changed in this
 * partition. The client then asks about those for which it has tickets (journal_links.c). */
static void hide_internal(const struct request *request, Cairn__V1__JournalResponse *page)
{
    const Cairn__V1__JournalRequest *asked = request->journal->asked;
    if (!is_internal_scope(asked) || page->n_entries == 0 ||
        may_list(request, page->entries[0]->key)) {
        return;
    }
    Cairn__V1__JournalEntry *entry = page->entries[0];
    cairn__v1__journal_entry__init(entry);
    entry->key =
        (ProtobufCBinaryData){ strlen(INTERNAL_PREFIX), (uint8_t *)(uintptr_t)INTERNAL_PREFIX };
    entry->time = asked->until;
    entry->home = asked->group;
    page->n_entries = 1;
    page->resume.len = 0;
}

static void hide_rules(const struct request *request, Cairn__V1__JournalResponse *page)
{
    size_t kept = 0;
    for (size_t i = 0; i < page->n_lapsed; i++) {
        struct span prefix = span_of(page->lapsed[i]->prefix.data, page->lapsed[i]->prefix.len);
        if (rights_list_some(request->origin->principal->user, prefix)) {
            page->lapsed[kept++] = page->lapsed[i];
        }
    }
    page->n_lapsed = kept;
}

static int seal_resume(struct request *request, Cairn__V1__JournalResponse *page)
{
    if (page->resume.len == 0 || request_is_by_admin(request)) {
        return 0;
    }
    if (!secret_of(request) || page->resume.len > HISTORY_POSITION_BYTES_MAX) {
        return ERR_UNAVAILABLE; /* see requests_add_ticket_secret */
    }
    uint8_t *sealed = request_try_alloc(request, JOURNAL_POSITION_SEALED_BYTES);
    if (!sealed) {
        return ERR_NO_MEMORY;
    }
    journal_position_seal(secret_of(request), span_of(page->resume.data, page->resume.len), sealed);
    page->resume = (ProtobufCBinaryData){ JOURNAL_POSITION_SEALED_BYTES, sealed };
    return 0;
}

static void answer(struct request *request, Cairn__V1__JournalResponse *page)
{
    const char *text = NULL;
    int status = request_judge_asker(request, &text);
    status = status ? status : judge_keys(request);
    size_t kept = 0;
    for (size_t i = 0; i < page->n_entries && status == 0; i++) {
        Cairn__V1__JournalEntry *entry = page->entries[i];
        if (is_shown(request, entry)) {
            page->entries[kept++] = entry;
            status = !request_is_judged(request) || adapt_entry(request, entry) ? 0 : ERR_NO_MEMORY;
        }
    }
    page->n_entries = kept;
    if (status == 0 && request_is_judged(request)) {
        hide_internal(request, page);
        hide_rules(request, page);
    }
    status = status ? status : seal_resume(request, page);
    if (status == 0 && request_room(request) < LIMIT_MESSAGE_BYTES) {
        status = ERR_BUSY; /* the client does not read */
    }
    if (status != 0) {
        request_fail(request, status, text);
        return;
    }
    Cairn__V1__Hint hint;
    request_make_hint(request, request->journal->asked->group, &hint);
    Cairn__V1__JournalResponse response = *page;
    response.hint = &hint;
    request_answer(request, 0, 0, &response.base, NULL, 0);
}

/* --- At the primary */

static void start_again(struct request *request)
{
    request->journal->state = JOURNAL_NEW;
    request_park(request);
}

static void read_when_final(struct request *request)
{
    const struct journal_reading *journal = request->journal;
    const struct journal_keys *keys = &journal->keys;
    uint64_t until = journal->asked->until;
    struct replica *replica = groups_find(request->host->groups, journal->asked->group);
    if (!replica || !replica_is_primary(replica) || !replica_is_readable(replica)) {
        start_again(request);
        return;
    }
    if (keys->key.size > 0 ? !past_is_key_final(replica, until, keys->key)
                           : !past_is_final(replica, until, keys->from, keys->to)) {
        if (past_advance(request, replica, until) == 0) {
            request_park(request);
        } else {
            request_fail(request, ERR_USAGE, past_future_text);
        }
        return;
    }
    struct pacing_work work;
    if (!outflow_may_send_page(request) || !pacing_may_scan(request, &work)) {
        return;
    }
    Cairn__V1__JournalResponse page = CAIRN__V1__JOURNAL_RESPONSE__INIT;
    struct err err;
    struct arena_mark mark = request_fetch_begin_page(request, &(struct store_forecast){ 0 });
    int status = journal_page_read(request, journal->asked, replica_store(replica), &page, &err);
    pacing_end_scan(&work);
    if (request_fetch_end_page(request, &mark, status)) {
        return;
    }
    if (status == 0) {
        if (journal->asked->since != 0 && !is_internal_scope(journal->asked)) {
            history_spare(request_owner(request), replica_store(replica),
                          span_of_field(journal->asked->key), journal->asked->since);
        }
        answer(request, &page);
    } else if (store_replica_is_damaged(replica_store(replica)) &&
               replica_topology(replica)->replica_count > 1) {
        start_again(request); /* another replica takes over */
    } else {
        request_fail(request, status, err.text);
    }
}

static void on_confirmed(struct replica_read *read, int status)
{
    struct journal_reading *journal = container_of(read, struct journal_reading, read);
    journal->state = JOURNAL_READABLE;
    if (status == 0) {
        read_when_final(journal->request);
    } else if (status == ERR_NOT_PRIMARY) {
        start_again(journal->request);
    } else {
        request_fail(journal->request, status, NULL);
    }
}

/* --- Routing */

static void journal_dispatch(struct request *request)
{
    struct journal_reading *journal = request->journal;
    uint32_t group = journal->asked->group;
    struct replica *replica = groups_find(request->host->groups, group);
    if (journal->state == JOURNAL_READABLE) {
        read_when_final(request);
    } else if (journal->state == JOURNAL_NEW && replica && replica_is_primary(replica)) {
        journal->state = JOURNAL_READING;
        journal->replica = replica;
        journal->read = (struct replica_read){ .done = on_confirmed };
        replica_read(replica, &journal->read);
    } else if (journal->state == JOURNAL_NEW) {
        int status;
        struct peer_link *link = request_link_to(request, group, &status);
        if (status != 0) {
            request_fail_elsewhere(request, status, group);
        } else if (link && request_forward(request, link, group, VERB_LOG, &journal->asked->base,
                                           NULL, 0)) {
            journal->state = JOURNAL_FORWARDED;
        } else {
            request_park(request);
        }
    }
}

static void journal_lost(struct forward *forward)
{
    start_again(forward->request);
}

static void journal_answered(struct forward *forward, const struct frame *frame)
{
    struct request *request = forward->request;
    if (request_is_elsewhere(frame->status)) {
        start_again(request);
        return;
    }
    if (frame->status != 0) {
        const Cairn__V1__ErrorInfo *info =
            message_unpack(&cairn__v1__error_info__descriptor, &request->allocator, frame->message);
        request_fail(request, frame->status, info ? info->text : NULL);
        return;
    }
    Cairn__V1__JournalResponse *page = message_unpack(&cairn__v1__journal_response__descriptor,
                                                      &request->allocator, frame->message);
    if (!page) {
        request_fail(request, request->arena.has_refused ? ERR_NO_MEMORY : ERR_PROTOCOL, NULL);
        return;
    }
    if (page->hint) {
        groups_note_leader(request->host->groups, page->hint->group, page->hint->node_id);
    }
    answer(request, page);
}

/* --- Arrival and end */

/* Replaces a sealed position by the plain one. Returns false if it is malformed. */
static bool open_position(const struct request *request, ProtobufCBinaryData *after)
{
    struct span position;
    if (after->len != JOURNAL_POSITION_SEALED_BYTES) {
        return after->len <= HISTORY_POSITION_BYTES_MAX;
    }
    if (!secret_of(request) || !journal_position_open(secret_of(request), after->data, &position)) {
        return false;
    }
    *after = (ProtobufCBinaryData){ position.size, (uint8_t *)(uintptr_t)position.data };
    return true;
}

static int take_request(struct request *request, Cairn__V1__JournalRequest *asked,
                        struct span tickets)
{
    const struct topology *topology = request->host->groups->topology;
    bool is_key = asked->scope == CAIRN__V1__JOURNAL_REQUEST__SCOPE__KEY;
    if (asked->scope > CAIRN__V1__JOURNAL_REQUEST__SCOPE__INTERNAL || asked->until == 0 ||
        asked->since > asked->until || asked->key.len > LIMIT_KEY_BYTES ||
        (is_key && asked->key.len == 0) || (asked->is_commit && asked->since + 1 != asked->until) ||
        !open_position(request, &asked->after)) {
        return ERR_BAD_REQUEST;
    }
    if (asked->group == 0 || !topology_find_group(topology, asked->group)) {
        return ERR_WRONG_PARTITION;
    }
    struct journal_reading *journal = request_try_alloc(request, sizeof *journal + tickets.size);
    if (!journal) {
        return ERR_NO_MEMORY;
    }
    journal->request = request;
    journal->asked = asked;
    journal_keys_init(&journal->keys, asked);
    request->journal = journal;
    int status = 0;
    if (tickets.size > 0) {
        ProtobufCBinaryData kept = { tickets.size,
                                     memcpy(journal + 1, tickets.data, tickets.size) };
        status = tickets_take(request, kept, (ProtobufCBinaryData){ 0 }, span_of(NULL, 0));
    }
    return status ? status : judge_keys(request);
}

static void journal_start(struct request *request, const struct frame *frame)
{
    request_set_kind(request, MEM_SCAN);
    Cairn__V1__JournalRequest *asked = message_unpack(&cairn__v1__journal_request__descriptor,
                                                      &request->allocator, frame->message);
    if (!asked) {
        request_fail_unpack(request);
        return;
    }
    int status = take_request(request, asked, frame->payload);
    if (status != 0) {
        request_fail(request, status,
                     status == ERR_BAD_REQUEST ? "malformed request for the log of changes" : NULL);
        return;
    }
    journal_dispatch(request);
}

static void journal_expire(struct request *request)
{
    const struct journal_reading *journal = request->journal;
    request_fail(request, ERR_UNAVAILABLE,
                 journal->state == JOURNAL_READABLE
                     ? past_waiting_text
                     : request_tell_reach(request, journal->asked->group));
}

static bool journal_is_stranded(const struct request *request)
{
    return request_is_stranded(request, request->journal->asked->group);
}

static void journal_drop(struct request *request)
{
    if (request->journal && request->journal->state == JOURNAL_READING) {
        replica_read_forget(request->journal->replica, &request->journal->read);
    }
    request->journal = NULL;
}

const struct request_verb verb_journal = {
    .start = journal_start,
    .look_again = journal_dispatch,
    .answered = journal_answered,
    .lost = journal_lost,
    .expire = journal_expire,
    .is_stranded = journal_is_stranded,
    .drop = journal_drop,
};
