/* Tickets: how the rights on a file's name extend to the file's internal records.
 *
 * The linked inode ("content") of a file with hard links, its extended attributes and its locks are
 * stored under numbers (base/internal_key.h), usually in another partition than the name. A node
 * that answers a read of a record which refers to such a number adds a ticket: the number and the
 * user's rights on that record, signed with a secret that all nodes share (it is part of the list
 * of users). The client sends the ticket with each request for the internal record
 * (client/files/ticket_cache.c), and any node can verify it without reading anything. A lock
 * table has no ticket of its own: the client names the lock place, and the user has the same rights
 * on the table as on that key. A transaction may also check the table of each attribute list for
 * which it has a ticket.
 *
 * Like an open file descriptor, a ticket outlives a rename or a removal of the name. The signature
 * covers the user's name and grants, so any change of the grants revokes it.
 *
 * Without tickets, a node would have to read the name again for every request. That would double
 * the reads, and would fail for an open file that was renamed or deleted.
 *
 * Invariants, for users without a grant on the internal keys:
 *   T1  A ticket has no more rights than the user had on a record that referred to the number, or
 *       it was issued to the user who created the internal record.
 *   T2  A write that stores a reference needs read and write rights on its target, or creates the
 *       target in the same transaction. So a user can neither forge a reference nor gain write
 *       rights by linking a file. A transaction without tickets may still move a reference to an
 *       attribute list: it then applies only if the key that it deletes has that reference, and
 *       the user may read and write that key.
 *   T3  A ticket never fits a later file. The number of an attribute list has only 30 bits, so it
 *       stays reserved: in a cluster with users, anybody's delete leaves an empty record. The sweep
 *       frees that only if nothing refers to it, and no user is restricted
 *       (cluster/restricted_users.h). The next restricted user brings a new secret, which revokes
 *       all earlier tickets. Contents and sessions have 64 bits.
 *   T4  A session is written only by its creator. Another user can delete it only at a version that
 *       a node has seen to be older than SESSION_STALE_US, or by a delete that the primary judges
 *       (session_judge.h).
 *   T5  A user who may only read a file changes only its own locks (request/files/lock_change.h).
 *   T6  A record of the past yields only a past ticket, for the time at which it was read. A get of
 *       the past accepts only the past ticket for its time. So neither an old name nor a new one
 *       shows what the internal record held while it belonged to others.
 *   T7  A user who may only read a file can give it a new, empty attribute list, because the file's
 *       locks follow that number. The user gets no ticket for creating it, and can neither replace
 *       a number nor change anything else.
 *
 * A past ticket also opens the record's log up to the next commit time. It allows no write, no
 * reference and no read of the present. Two things are not hidden. Every user can learn whether
 * some internal record in a partition changed in a period, but not which. A ticket also opens the
 * earlier log of its number, with authors and sizes but no values.
 *
 * While a user is restricted, the records of T3 stay. If a number were drawn again, an old ticket
 * would open the new file's list and its lock table. It would also allow a reference, which yields
 * fresh tickets. The simple ways to prevent that fail:
 *
 *   - The ticket could name its file, and the list its owner. But a lock table lies in another
 *     partition than its list, is absent while nothing is locked, and has a key that mounts
 *     derive from the number alone. Its primary cannot tell whose table it is. Restores and imports
 *     also give a file a new id.
 *   - Tickets could expire, and the sweep could free a number some time after its last reference.
 *     But a user can renew a ticket by storing a reference, reading it and deleting it between two
 *     passes, which changes nothing that the sweep sees. And a mount could not renew the ticket of
 *     an open file that was deleted, so it could no longer unlock that file.
 *   - A write that stores a reference could also write the list, so that the sweep notices it. But
 *     that adds a partition to each rename of a locked file, and released mounts do not send it.
 *   - Numbers could have 64 bits. But stored files have the number in their flags, and all mounts
 *     must lock a file in the same place. So the change needs a new stored format, and has to wait
 *     until the nodes admit only mounts that read it.
 *
 * A user with a write grant on the lists can delete one in a transaction, as the sweep does. A
 * standby deletes what its source has deleted.
 *
 * Every user with a write grant may use the temporary key of an upload. The 128 random bits in its
 * name protect it from other users, as they protect chunks. */
#include "request/files/tickets.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/level.h"
#include "base/lock_line.h"
#include "base/name.h"
#include "base/quota.h"
#include "request/files/lock_change.h"
#include "wire/secret.h"

enum {
    TICKET_ALL = TICKET_READ | TICKET_WRITE,
    PROOF_MOVED = 4, /* never in a ticket: the request may refer to the record, and no more */
    /* A mount that cannot renew its session gives up its locks after 8 s. Other mounts wait 12 s
     * before they remove the session (fuse/lock/rivals.c). */
    SESSION_STALE_US = 10 * 1000 * 1000,
    SESSION_VALUE_BYTES_MAX = 512,
    LOCK_BATCH_ITEMS_MAX = 128,
};

struct proof {
    struct internal_id id;
    unsigned rights;
    uint64_t time; /* of a past ticket; otherwise 0 */
};

/* The rights that a request has proved with its tickets. It lives in the request's arena. */
struct shown {
    struct span tickets, lock_place;
    struct span batch; /* valid only while the request's permissions are being checked */
    uint64_t changes;  /* of struct access when the tickets were verified */
    size_t count;
    struct proof proofs[]; /* sorted by id and time; each pair occurs once */
};

static const struct rights_user *user_of(const struct request *request)
{
    return request->origin->principal->user;
}

/* Returns the secret that signs tickets, or NULL until the cluster has one. */
static const uint8_t *secret_of(const struct request *request)
{
    const struct rights *rights = request_owner(request)->access.rights;
    return rights ? rights->ticket_secret : NULL;
}

static unsigned granted(const struct request *request, struct span key)
{
    return (rights_allow(user_of(request), RIGHTS_READ, key) ? TICKET_READ : 0) |
           (rights_allow(user_of(request), RIGHTS_WRITE, key) ? TICKET_WRITE : 0);
}

/* --- Signatures */

/* `version` is 0 except in a ticket for another user's stale session; a past ticket has its time in
 * that place. The input has a fixed size and the hash is truncated, so a signature cannot be
 * extended to a longer input. */
static ProtobufCBinaryData sign(const struct request *request, struct proof proof, uint64_t version,
                                uint8_t ticket[TICKET_BYTES])
{
    const struct rights_user *user = user_of(request);
    uint8_t input[RIGHTS_SECRET_BYTES + TICKET_SIGNATURE_AT + 16 + LIMIT_NAME_BYTES] = { 0 };
    uint8_t *at = input + RIGHTS_SECRET_BYTES, hash[SECRET_HASH_BYTES];
    ticket[0] = (uint8_t)proof.id.kind;
    put_u64(ticket + 1, proof.id.number);
    ticket[TICKET_RIGHTS_AT] = (uint8_t)proof.rights;
    memcpy(input, secret_of(request), RIGHTS_SECRET_BYTES);
    memcpy(at, ticket, TICKET_SIGNATURE_AT);
    at += TICKET_SIGNATURE_AT;
    /* A mount keeps its session when the user's grants change. */
    put_u64(at, proof.id.kind == INTERNAL_SESSION ? 0 : user->grants_mark);
    put_u64(at + 8, proof.rights == TICKET_PAST ? proof.time : version);
    memcpy(at + 16, user->name, strnlen(user->name, LIMIT_NAME_BYTES));
    secret_hash(span_of(input, sizeof input), hash);
    memcpy(ticket + TICKET_SIGNATURE_AT, hash, TICKET_BYTES - TICKET_SIGNATURE_AT);
    if (proof.rights == TICKET_PAST) {
        put_u64(ticket + TICKET_SIGNATURE_AT, proof.time);
    }
    return (ProtobufCBinaryData){ TICKET_BYTES, ticket };
}

/* The time that the comparison takes does not depend on where the signatures differ. */
static bool is_valid(const struct request *request, const uint8_t *ticket, struct proof proof,
                     uint64_t version)
{
    uint8_t expected[TICKET_BYTES], difference = 0;
    sign(request, proof, version, expected);
    for (size_t i = 0; i < TICKET_BYTES; i++) {
        difference |= expected[i] ^ ticket[i];
    }
    return difference == 0;
}

/* --- Verifying the tickets of a request */

static int compare_proofs(const void *left, const void *right)
{
    const struct proof *a = left, *b = right;
    int order = (int)a->id.kind - (int)b->id.kind;
    order = order ? order : (a->id.number > b->id.number) - (a->id.number < b->id.number);
    return order ? order : (a->time > b->time) - (a->time < b->time);
}

/* The internal record that a write creates, or INTERNAL_NONE. The write fails if the number is in
 * use. Creating a link count is ignored, because it proves nothing about the linked inode. */
static struct internal_id created_by(const struct request *request, const struct batch_item *write)
{
    static const struct internal_id none;
    char key[INTERNAL_KEY_BYTES];
    if (write->kind != BATCH_PUT || write->condition != BATCH_IF_ABSENT) {
        return none;
    }
    struct internal_id id = internal_key_parse(write->key);
    bool is_writer = user_of(request)->of[RIGHTS_WRITE].count > 0;
    bool is_lock_place = id.kind == INTERNAL_XATTR_LIST && write->value.size == 0;
    bool may_create =
        id.kind == INTERNAL_SESSION || is_lock_place ||
        (is_writer && (id.kind == INTERNAL_CONTENT || id.kind == INTERNAL_XATTR_LIST));
    return may_create && span_equal(write->key, internal_key_format(id, key)) ? id : none;
}

/* Counts the files' records that a transaction creates or moves a reference to (T2), and stores
 * them unless `out` is NULL. */
static size_t find_implied(const struct request *request, struct span batch, struct proof *out)
{
    struct batch_item item;
    size_t count = 0;
    while (batch_next(&batch, &item)) {
        struct proof proof = { created_by(request, &item), TICKET_ALL, 0 };
        if (item.kind == BATCH_DELETE && item.attributes.mask != 0 &&
            granted(request, item.key) == TICKET_ALL) {
            proof = (struct proof){ internal_xattrs_of(&item.attributes), PROOF_MOVED, 0 };
        }
        if (proof.id.kind == INTERNAL_CONTENT || proof.id.kind == INTERNAL_XATTR_LIST) {
            if (out) {
                out[count] = proof;
            }
            count++;
        }
    }
    return count;
}

static void sort_proofs(struct shown *shown)
{
    size_t kept = 0;
    qsort(shown->proofs, shown->count, sizeof *shown->proofs, compare_proofs);
    for (size_t i = 0; i < shown->count; i++) {
        if (kept > 0 && compare_proofs(&shown->proofs[kept - 1], &shown->proofs[i]) == 0) {
            shown->proofs[kept - 1].rights |= shown->proofs[i].rights;
        } else {
            shown->proofs[kept++] = shown->proofs[i];
        }
    }
    shown->count = kept;
}

/* A user who may read an attribute list may read its lock table. */
static struct proof table_proof(struct proof list)
{
    char place[INTERNAL_KEY_BYTES], table[INTERNAL_KEY_BYTES];
    struct span key = internal_key_of_place(internal_key_format(list.id, place), table);
    return (struct proof){ internal_key_parse(key), list.rights & TICKET_READ, 0 };
}

/* T3. Any user can create an empty list. If its ticket let a reader of all keys write, that user
 * would have to count as restricted. */
static unsigned withheld_rights(const struct request *request, struct internal_id id)
{
    bool is_writer = user_of(request)->of[RIGHTS_WRITE].count > 0;
    return id.kind == INTERNAL_XATTR_LIST && !is_writer ? TICKET_WRITE : 0;
}

int tickets_take(struct request *request, ProtobufCBinaryData tickets,
                 ProtobufCBinaryData lock_place, struct span batch)
{
    if (request_is_by_admin(request) || !secret_of(request)) {
        return 0;
    }
    if (tickets.len % TICKET_BYTES != 0 || tickets.len / TICKET_BYTES > TICKETS_MAX ||
        lock_place.len > LIMIT_KEY_BYTES) {
        return ERR_BAD_REQUEST;
    }
    bool checks_tables = request->verb == VERB_STAGE || (lock_place.len > 0 && batch.size > 0);
    size_t most =
        tickets.len / TICKET_BYTES * (checks_tables ? 2 : 1) + find_implied(request, batch, NULL);
    if (most == 0 && lock_place.len == 0) {
        return 0;
    }
    struct shown *shown = request_try_alloc(request, sizeof *shown + most * sizeof *shown->proofs);
    if (!shown) {
        return ERR_NO_MEMORY;
    }
    shown->tickets = span_of(tickets.data, tickets.len);
    shown->lock_place = span_of(lock_place.data, lock_place.len);
    shown->batch = batch;
    shown->changes = request_owner(request)->access.changes;
    shown->count = find_implied(request, batch, shown->proofs);
    for (size_t at = 0; at < tickets.len; at += TICKET_BYTES) {
        const uint8_t *ticket = tickets.data + at;
        struct proof proof = { ticket_id(ticket), ticket[TICKET_RIGHTS_AT], ticket_time(ticket) };
        if (is_valid(request, ticket, proof, 0)) {
            proof.rights &= ~withheld_rights(request, proof.id);
            shown->proofs[shown->count++] = proof;
            if (checks_tables && proof.id.kind == INTERNAL_XATTR_LIST && proof.time == 0) {
                shown->proofs[shown->count++] = table_proof(proof);
            }
        }
    }
    sort_proofs(shown);
    request->shown = shown;
    return 0;
}

/* Returns NULL if the request has no tickets, or the users have changed since their check. */
static const struct shown *shown_by(const struct request *request)
{
    const struct shown *shown = request->shown;
    return shown && shown->changes == request_owner(request)->access.changes ? shown : NULL;
}

static unsigned proved_at(const struct request *request, struct internal_id id, uint64_t time)
{
    const struct shown *shown = shown_by(request);
    const struct proof wanted = { .id = id, .time = time };
    const struct proof *proof =
        shown ? bsearch(&wanted, shown->proofs, shown->count, sizeof wanted, compare_proofs) : NULL;
    return proof ? proof->rights : 0;
}

static unsigned proved(const struct request *request, struct internal_id id)
{
    return proved_at(request, id, 0);
}

/* --- Checking permissions */

/* The rights on a record that can be a lock place, or can refer to other records. */
static unsigned file_rights(const struct request *request, struct span key)
{
    struct internal_id id = internal_key_parse(key);
    bool is_of_file = id.kind == INTERNAL_CONTENT || id.kind == INTERNAL_XATTR_LIST;
    return granted(request, key) | (is_of_file ? proved(request, id) & TICKET_ALL : 0);
}

static unsigned table_rights(const struct request *request, struct span key)
{
    char table[INTERNAL_KEY_BYTES];
    struct span place = request->shown ? request->shown->lock_place : span_of(NULL, 0);
    if (place.size == 0 || !span_equal(key, internal_key_of_place(place, table))) {
        return 0;
    }
    return span_has_prefix(place, span_of_string(INTERNAL_LOCAL_PLACE))
               ? TICKET_ALL
               : file_rights(request, place);
}

/* Any writer may use the temporary key of an upload. Like a chunk, it is protected by its random
 * name. It yields no tickets, and the move to its final key needs the right to write there. */
static bool may_upload(const struct request *request, struct span key)
{
    return span_has_prefix(key, span_of_string(INTERNAL_UPLOAD)) &&
           user_of(request)->of[RIGHTS_WRITE].count > 0;
}

static unsigned rights_on(const struct request *request, struct span key)
{
    struct internal_id id = internal_key_parse(key);
    switch (id.kind) {
    case INTERNAL_LOCK_TABLE:
        return granted(request, key) | table_rights(request, key) | proved(request, id);
    case INTERNAL_SESSION: /* its number is known only to those who can read one of its locks */
        return granted(request, key) | TICKET_READ | proved(request, id);
    default:
        return file_rights(request, key);
    }
}

bool tickets_may_read(const struct request *request, struct span key)
{
    return rights_allow(user_of(request), RIGHTS_READ, key) ||
           (rights_on(request, key) & TICKET_READ) || may_upload(request, key);
}

bool tickets_may_read_past(const struct request *request, struct span key, uint64_t time)
{
    return rights_allow(user_of(request), RIGHTS_READ, key) ||
           (proved_at(request, internal_key_parse(key), time) & TICKET_PAST);
}

uint64_t tickets_journal_end(const struct request *request, struct span key)
{
    if (tickets_may_read(request, key)) {
        return UINT64_MAX;
    }
    const struct shown *shown = shown_by(request);
    struct internal_id id = internal_key_parse(key);
    for (size_t i = shown ? shown->count : 0; i > 0; i--) {
        const struct proof *proof = &shown->proofs[i - 1];
        if (proof->rights == TICKET_PAST && internal_id_equal(proof->id, id)) {
            return proof->time + 1; /* the commit that ended the reference is the name's own */
        }
    }
    return 0;
}

/* T4. */
static bool deletes_stale_session(const struct request *request, const struct batch_item *write)
{
    struct proof proof = { internal_key_parse(write->key), TICKET_READ, 0 };
    if (write->kind != BATCH_DELETE || write->condition != BATCH_IF_VERSION) {
        return false;
    }
    if (request->verb == VERB_DELETE) {
        return true;
    }
    return request->shown && request->shown->tickets.size == TICKET_BYTES &&
           is_valid(request, request->shown->tickets.data, proof, write->version);
}

static bool owns_session(const void *request, uint64_t session)
{
    return proved(request, (struct internal_id){ INTERNAL_SESSION, session }) & TICKET_WRITE;
}

/* T5. The transaction has to check the table's old value, and the absence of each other session
 * whose locks it removes. */
static bool changes_own_locks(const struct request *request, const struct batch_item *write)
{
    uint64_t ended[LOCK_BATCH_ITEMS_MAX];
    struct lock_change change = {
        .after = write->value, .ended = ended, .owns = owns_session, .owner = request
    };
    struct span batch = request->shown ? request->shown->batch : span_of(NULL, 0);
    struct batch_item item;
    bool knows_before = false;
    for (size_t i = 0; i < LOCK_BATCH_ITEMS_MAX && batch_next(&batch, &item); i++) {
        struct internal_id id = internal_key_parse(item.key);
        bool is_absent = item.kind == BATCH_CHECK && item.condition == BATCH_IF_ABSENT;
        bool is_equal = item.kind == BATCH_CHECK && item.condition == BATCH_IF_VALUE;
        if ((is_absent || is_equal) && span_equal(item.key, write->key)) {
            change.before = is_equal ? item.expected : span_of(NULL, 0);
            knows_before = true;
        } else if (is_absent && id.kind == INTERNAL_SESSION) {
            ended[change.ended_count++] = id.number;
        }
    }
    return knows_before && batch.size == 0 && write->kind != BATCH_SETATTR &&
           lock_change_is_allowed(&change, env_gate(request->host->env, MEM_REQUEST));
}

/* Lists, sessions and lock tables are directory markers with no expiry and no other attribute. */
static bool is_plain_marker(const struct batch_item *write)
{
    const struct attributes *attributes = &write->attributes;
    return write->fence == 0 && attributes->form == FORM_INLINE &&
           (attributes->mask == 0 ||
            (attributes->mask == ATTRIBUTE_FLAGS && attributes->flags == RECORD_DIRECTORY));
}

/* T5. A waiter may set the mtime of a lock table, to ask for a line (fuse/lock/waiters.c). */
static bool is_knock(const struct batch_item *write)
{
    return write->kind == BATCH_SETATTR && write->fence == 0 &&
           write->attributes.mask == ATTRIBUTE_MTIME;
}

/* T7. The transaction's only writes are the put of the empty list, and then this one. */
static bool numbers_readable_file(const struct request *request, const struct batch_item *write)
{
    if (write->condition != BATCH_IF_UNNUMBERED || !shown_by(request) || write->fence != 0 ||
        write->attributes.mask != ATTRIBUTE_FLAGS) {
        return false;
    }
    struct span batch = request->shown->batch;
    struct batch_item item;
    size_t count = 0;
    bool has_list = false;
    while (batch_next(&batch, &item)) {
        if (item.kind != BATCH_CHECK && count++ == 0) {
            struct internal_id list = created_by(request, &item);
            has_list = list.kind == INTERNAL_XATTR_LIST && item.value.size == 0 &&
                       list.number == write->attributes.flags &&
                       internal_id_equal(list, internal_xattrs_of(&write->attributes));
        }
    }
    return count == 2 && has_list && (file_rights(request, write->key) & TICKET_READ);
}

/* A user must not charge chunks to another's quota. The name may have been cut within a grant. */
static bool may_charge(const struct rights_user *user, struct span temporary_key)
{
    struct span charged = quota_charged_key(temporary_key);
    for (size_t i = 0; charged.size == QUOTA_CHARGED_BYTES_MAX && i < user->of[RIGHTS_WRITE].count;
         i++) {
        if (span_has_prefix(user->of[RIGHTS_WRITE].items[i].prefix, charged)) {
            return true;
        }
    }
    return charged.size == temporary_key.size || rights_allow(user, RIGHTS_WRITE, charged);
}

bool tickets_allow_write(const struct request *request, const struct batch_item *write)
{
    enum internal_kind kind = internal_key_parse(write->key).kind;
    if (may_upload(request, write->key)) { /* a quota's refusal would reveal the final key's size */
        struct span final = quota_announced_key(write);
        return (final.size == 0 || rights_allow(user_of(request), RIGHTS_WRITE, final)) &&
               (write->kind == BATCH_DELETE || may_charge(user_of(request), write->key));
    }
    if (kind <= INTERNAL_CONTENT && numbers_readable_file(request, write)) {
        return true;
    }
    if (kind == INTERNAL_LOCK_TABLE && secret_of(request) && is_knock(write)) {
        return rights_on(request, write->key) & TICKET_READ;
    }
    if (kind == INTERNAL_NONE || !secret_of(request) ||
        (kind != INTERNAL_CONTENT && !is_plain_marker(write))) {
        return false;
    }
    unsigned rights = rights_on(request, write->key);
    bool may_write = rights & TICKET_WRITE;
    bool creates = created_by(request, write).kind != INTERNAL_NONE;
    switch (kind) {
    case INTERNAL_XATTR_LIST:
        return (may_write || creates) && write->kind != BATCH_DELETE; /* T3 */
    case INTERNAL_SESSION:
        return internal_key_parse(write->key).number != LOCK_WAITER_SESSION &&
               write->value.size <= SESSION_VALUE_BYTES_MAX &&
               (may_write || creates || deletes_stale_session(request, write));
    case INTERNAL_LOCK_TABLE:
        return may_write || ((rights & TICKET_READ) && changes_own_locks(request, write));
    default:
        return may_write || creates;
    }
}

static bool may_refer_to(const struct request *request, struct internal_id id)
{
    char key[INTERNAL_KEY_BYTES];
    return id.kind == INTERNAL_NONE || (proved(request, id) & PROOF_MOVED) ||
           file_rights(request, internal_key_format(id, key)) == TICKET_ALL;
}

/* A rename is a put that is followed by a conditional delete. This makes the delete depend on the
 * put's reference, where the user has not proved the right to it. Returns the size of the new
 * batch, and stores it unless `out` is NULL. A malformed rest is copied, to be refused later. */
static size_t guard_renames(const struct request *request, struct span batch, uint8_t *out)
{
    struct batch_item item, before = { 0 };
    size_t size = 0;
    for (struct span rest = batch; batch_next(&rest, &item); batch = rest) {
        if (out && !batch_item_is_whole(&item)) {
            break; /* packing would replace the wrong checksum */
        }
        if (before.kind == BATCH_PUT && item.kind == BATCH_DELETE &&
            item.condition != BATCH_ALWAYS &&
            !may_refer_to(request, internal_xattrs_of(&before.attributes))) {
            item.attributes =
                (struct attributes){ .mask = ATTRIBUTE_FLAGS, .flags = before.attributes.flags };
        }
        if (out) {
            batch_item_pack(out + size, &item);
        }
        size += batch_item_size(&item);
        before = item;
    }
    if (out && batch.size > 0) {
        memcpy(out + size, batch.data, batch.size);
    }
    return size + batch.size;
}

int tickets_take_renames(struct request *request, struct span *batch)
{
    static const ProtobufCBinaryData none;
    if (request_is_by_admin(request) || !secret_of(request)) {
        return 0;
    }
    size_t size = guard_renames(request, *batch, NULL);
    if (size == batch->size) {
        return 0;
    }
    uint8_t *guarded = request_try_alloc(request, size);
    if (!guarded) {
        return ERR_NO_MEMORY;
    }
    *batch = span_of(guarded, guard_renames(request, *batch, guarded));
    return tickets_take(request, none, none, *batch);
}

/* T2. A write keeps the attributes that it does not name, so it could complete a reference with
 * parts that are already stored. Therefore it must name the mode and the whole number together. */
bool tickets_allow_references(const struct request *request, const struct batch_item *write)
{
    const struct attributes *attributes = &write->attributes;
    const uint32_t number = ATTRIBUTE_UID | ATTRIBUTE_GID;
    if (attributes->mask == 0) {
        return true;
    }
    bool is_partial = attributes_are_name(attributes)
                          ? (attributes->mask & number) != number
                          : batch_addresses_link(write) && (attributes->mask & number) &&
                                !(attributes->mask & ATTRIBUTE_MODE);
    if (is_partial && granted(request, span_of_string(INTERNAL_LINKS)) != TICKET_ALL) {
        return false;
    }
    return may_refer_to(request, internal_content_of(attributes)) &&
           may_refer_to(request, internal_xattrs_of(attributes));
}

bool tickets_keep_record(const struct request *request, struct span key)
{
    return request_is_judged(request) && internal_key_parse(key).kind == INTERNAL_XATTR_LIST &&
           !request_is_on_standby(request);
}

/* --- Issuing */

/* The users may have changed since the request arrived, so this identifies the user again. */
static bool needs_tickets(struct request *request)
{
    const char *text;
    return request_is_judged(request) && secret_of(request) &&
           request_judge_asker(request, &text) == 0 &&
           granted(request, span_of_string("")) != TICKET_ALL;
}

ProtobufCBinaryData tickets_issue(struct request *request, struct span key,
                                  const struct record *record, uint64_t past_time,
                                  uint8_t room[TICKET_BYTES])
{
    static const ProtobufCBinaryData none;
    struct proof proof = { .id = internal_key_parse(key) };
    if (proof.id.kind == INTERNAL_SESSION && past_time == 0) {
        bool is_stale =
            hlc_to_us(record->time) + SESSION_STALE_US <= hlc_to_us(request_time(request->host));
        proof.rights = TICKET_READ;
        return is_stale && needs_tickets(request) ? sign(request, proof, record->version, room)
                                                  : none;
    }
    proof.id = internal_content_of(&record->attributes);
    if (proof.id.kind == INTERNAL_NONE) {
        proof.id = internal_xattrs_of(&record->attributes);
    }
    if (proof.id.kind == INTERNAL_NONE || !needs_tickets(request)) {
        return none;
    }
    proof.time = past_time;
    if (past_time == 0) {
        proof.rights = file_rights(request, key); /* T1 */
    } else if (tickets_may_read_past(request, key, past_time)) {
        proof.rights = TICKET_PAST; /* T6 */
    }
    CHECK((proof.rights & (past_time == 0 ? TICKET_PAST : TICKET_ALL)) == 0); /* T6 */
    return proof.rights != 0 ? sign(request, proof, 0, room) : none;
}

void tickets_note_write(struct request *request, const struct batch_item *write)
{
    struct internal_id id = created_by(request, write);
    /* In a transaction, a new linked inode gets a hard link, and reading that link yields the
     * ticket. */
    bool is_alone = !request->shown || request->shown->batch.size == 0;
    if (id.kind != INTERNAL_NONE && (id.kind != INTERNAL_CONTENT || is_alone)) {
        request->created = id;
    }
    if (write->condition == BATCH_IF_UNNUMBERED && file_rights(request, write->key) != TICKET_ALL) {
        request->created.kind = INTERNAL_NONE; /* T7 */
    }
}

ProtobufCBinaryData tickets_issue_created(struct request *request, uint8_t room[TICKET_BYTES])
{
    return request->created.kind != INTERNAL_NONE && needs_tickets(request)
               ? sign(request, (struct proof){ request->created, TICKET_ALL, 0 }, 0, room)
               : (ProtobufCBinaryData){ 0 };
}
