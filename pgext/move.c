/* move.c: a row whose key was changed takes along what no column shows, as a file does that is renamed: type, mode, owner, time, extended attributes.
 *
 * In the buffer such a change is a delete and a put, and the put knows its origin. The commit asks what stands at the origins, all at once, and
 * completes the writes. Not the scan that read the rows: it is given what a name means, and can't tell that the key is one.
 *
 *   a plain record      its attributes go with the put
 *   a large value       what names its bytes moves instead of them, which a transaction has no room for
 *   one of many names   the name's own record moves; the file and the number of its names stay
 *
 * I1: what is taken along is of the version that the statement read: the origin's write has that condition, or for a name a check of its content.
 * I2: a put keeps attributes of the record that it replaces. So where a row arrives at a stored key, or is made at one that another has left, type and
 *     extended attributes are set anew: else two files would share them. */
#include "commit.h"

#include "utils/memutils.h"

enum {
    LOOKUP_KEYS = 1024,
    FILE_MODE =
        0644, /* what a mount shows of a record without a mode, unless it is told otherwise */
};

/* Of a key that a row leaves, or arrives at. */
struct move {
    struct cairn_meta stored;           /* the key's own record; version 0: there is none */
    struct cairn_attributes attributes; /* for its put, but for the end */
    const char *reference; /* NULL, or what is sent in place of the value: for a name nothing */
    size_t reference_size;
    bool is_left_by_name, is_left_by_large;
};

static bool is_arrival(const struct write_key *key)
{
    return key->newest != NULL && write_is_moved(key->newest);
}

static bool is_name(const struct write_key *key)
{
    return key->move->stored.attributes.form == CAIRN_NAME;
}

static void pg_attribute_noreturn() refuse(const struct write_key *key, const char *why)
{
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("key %s cannot be changed together with the transaction's other writes",
                           key_quote(key->bytes, key->size)),
                    errdetail("%s", why),
                    errhint("Change the key in a transaction of its own, by an UPDATE that sets "
                            "nothing else.")));
}

/* --- What is stored */

static void involve(struct write_key *key)
{
    if (key->move == NULL) {
        key->move = MemoryContextAllocZero(TopTransactionContext, sizeof *key->move);
    }
}

static struct cairn_request own_record(enum cairn_verb verb, const struct write_key *key)
{
    return (struct cairn_request){
        .verb = verb, .key = key->bytes, .key_size = key->size, .attributes.form = CAIRN_NAME
    };
}

static void look_up(struct connection *connection)
{
    struct cairn_request *requests = palloc(sizeof *requests * LOOKUP_KEYS);
    struct cairn_result *results = palloc(sizeof *results * LOOKUP_KEYS);
    struct move **moves = palloc(sizeof(struct move *) * LOOKUP_KEYS);
    struct write_key *key = write_buffer_first(connection->buffer);

    while (key != NULL) {
        size_t count = 0;

        for (; key != NULL && count < LOOKUP_KEYS; key = key->next[0]) {
            if (key->move != NULL && write_oldest(key)->condition != CAIRN_IF_ABSENT) {
                moves[count] = key->move;
                requests[count++] = own_record(CAIRN_GET_META, key);
            }
        }
        if (count > 0) {
            connection_call_many(connection, requests, count, results, false);
        }
        for (size_t i = 0; i < count; i++) {
            moves[i]->stored = results[i].status == 0 ? results[i].meta : (struct cairn_meta){ 0 };
            cairn_result_free(&results[i]);
        }
    }
    pfree(requests);
    pfree(results);
    pfree(moves);
}

/* What names the bytes of a large value. The version that comes with it is the one that counts. */
static void fetch_reference(struct connection *connection, struct write_key *origin)
{
    struct cairn_request request = own_record(CAIRN_GET, origin);
    struct cairn_result result;
    struct move *move = origin->move;
    char *copy;

    if (connection_call(connection, &request, &result) != 0) {
        move->stored = (struct cairn_meta){ 0 };
        return;
    }
    copy =
        MemoryContextAllocExtended(TopTransactionContext, result.value_size + 1, MCXT_ALLOC_NO_OOM);
    if (copy != NULL) {
        move->reference = memcpy(copy, result.value, result.value_size);
        move->reference_size = result.value_size;
        move->stored = result.meta;
    }
    cairn_result_free(&result);
    if (copy == NULL) {
        ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
    }
}

/* --- What is written */

static void take_name(struct connection *connection, struct write_key *key)
{
    struct write_key *origin = key->newest->origin;
    char content[CAIRN_CONTENT_KEY_BYTES];

    if (!key->newest->is_intact || key->newest->expires_at_us != 0) {
        refuse(origin, "It is one of several names of a file, whose value or end changes, too.");
    }
    cairn_content_key(&origin->move->stored, content);
    write_buffer_lock(connection, content, (int)strlen(content), write_oldest(origin)->version,
                      false); /* I1 */
    origin->move->is_left_by_name = true;
    key->move->reference = "";
}

static void take_large(struct connection *connection, struct write_key *key)
{
    struct write_key *origin = key->newest->origin;

    if (origin->newest->kind == WRITE_PUT) {
        refuse(origin, "Its value is large, and another row takes its place.");
    }
    if (load_is_large(connection->buffer)) {
        refuse(origin, "Its value is large, and so is the transaction.");
    }
    origin->move->is_left_by_large = true;
    key->move->reference = origin->move->reference;
    key->move->reference_size = origin->move->reference_size;
    key->move->attributes.form = CAIRN_LARGE;
}

static void take_attributes(struct write_key *key)
{
    const struct cairn_meta *from = &key->newest->origin->move->stored;
    struct cairn_attributes *to = &key->move->attributes;

    *to = from->attributes;
    to->form = 0;
    to->mask &= CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID | CAIRN_ATTR_FLAGS;
    if (key->newest->is_intact) {
        to->mask |= CAIRN_ATTR_MTIME;
        to->mtime_us = from->attributes.mask & CAIRN_ATTR_MTIME ? to->mtime_us : from->time_us;
    }
}

static void arrive(struct connection *connection, struct write_key *key, struct commit *commit)
{
    struct write_key *origin = key->newest->origin;
    uint64 read = write_oldest(origin)->version;

    if (write_is_carried(key->newest) && !is_name(origin)) {
        fetch_reference(connection, origin);
    }
    take_attributes(key);
    if (is_name(origin)) {
        take_name(connection, key);
    } else if (origin->move->stored.version != read) {
        commit->conflict =
            describe_conflict(origin->bytes, origin->size, read, origin->move->stored.version);
    } else if (write_is_carried(key->newest)) {
        take_large(connection, key);
    }
}

/* I2. An owner can't be taken back: the place's stays where the row has none. */
static void cover_stored(struct write_key *key)
{
    struct cairn_attributes *to = &key->move->attributes;
    uint32_t left = key->move->stored.attributes.mask & ~to->mask;

    if (is_name(key)) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("key %s cannot be given to another row in this transaction",
                               key_quote(key->bytes, key->size)),
                        errdetail("It is one of several names of a file."),
                        errhint("Delete its row, or change its key, and commit that first.")));
    }
    to->mode = left & CAIRN_ATTR_MODE ? FILE_MODE : to->mode;
    to->flags = left & CAIRN_ATTR_FLAGS ? 0 : to->flags;
    to->mask |= left & (CAIRN_ATTR_MODE | CAIRN_ATTR_FLAGS);
}

void move_prepare(struct connection *connection, void *arg)
{
    struct commit *commit = arg;
    struct write_key *first;

    if (connection->buffer == NULL || !write_buffer_has_moves(connection->buffer)) {
        return;
    }
    first = write_buffer_first(connection->buffer);
    for (struct write_key *key = first; key != NULL; key = key->next[0]) {
        if (is_arrival(key)) {
            involve(key);
            involve(key->newest->origin);
        }
    }
    look_up(connection);
    for (struct write_key *key = first; key != NULL && commit->conflict == NULL;
         key = key->next[0]) {
        if (is_arrival(key)) {
            arrive(connection, key, commit);
        }
        if (key->move != NULL && key->newest->kind == WRITE_PUT) {
            cover_stored(key);
        }
    }
}

void move_complete(const struct write_key *key, struct cairn_request *request)
{
    const struct move *move = key->move;
    struct cairn_attributes end = request->attributes;

    if (request->verb == CAIRN_PUT) {
        request->attributes = move->attributes;
        request->attributes.mask |= end.mask;
        request->attributes.expires_at_us = end.expires_at_us;
    }
    if (move->reference != NULL) {
        request->value = move->reference;
        request->value_size = move->reference_size;
    }
    if (move->is_left_by_large) {
        request->attributes.form = CAIRN_LARGE;
    }
    if (move->is_left_by_name) {
        request->version = move->stored.version; /* which means the name, not the file */
    }
}

bool move_is_left_by_large(const struct write_key *key)
{
    return key->move != NULL && key->move->is_left_by_large;
}

void move_refuse_piecemeal(const struct connection *connection)
{
    for (struct write_key *key = write_buffer_first(connection->buffer); key != NULL;
         key = key->next[0]) {
        if (key->move != NULL && (key->move->is_left_by_large || key->move->is_left_by_name)) {
            refuse(key, "Its value is large or has several names, and the transaction is too large "
                        "to be applied in one step.");
        }
    }
}
