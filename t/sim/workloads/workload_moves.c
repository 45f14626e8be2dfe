/* The rename workload. A value is written under one key and then moved to another by a transaction,
 * as the mount does. For a large value, the transaction passes the reference instead of the bytes.
 * Each key has one writer, which knows what the key must hold.
 *
 *   V1  A key holds the complete value that was last written or moved to it.
 *   V2  The source of a move is gone.
 *
 * After an unknown outcome the session switches to new keys, because the old ones may still
 * change. */
#include <stdio.h>

#include "base/mem.h"
#include "sim/workloads/workload_module.h"

enum { NAME_BYTES = 60, PLACES = 2 };

struct moves_session {
    uint32_t generation;      /* part of the keys' names */
    uint64_t numbers[PLACES]; /* of the value that a key holds; 0: none */
    uint64_t last;
    char names[PLACES][NAME_BYTES];
    uint32_t place; /* the key of the call in flight */
    uint32_t next_final;
};

static const struct span summed = { (const uint8_t *)"moves",
                                    5 }; /* replaces the key in checksums, since values move */

static void begin_keys(struct session *session)
{
    struct moves_session *own = session->own;
    own->generation++;
    for (int i = 0; i < PLACES; i++) {
        own->numbers[i] = 0;
        snprintf(own->names[i], NAME_BYTES, "moves/%u/%u/%d", session->writer, own->generation, i);
    }
}

static struct cairn_request make_request(struct session *session, enum cairn_verb verb,
                                         uint32_t place)
{
    struct moves_session *own = session->own;
    own->place = place;
    return (struct cairn_request){ .verb = verb,
                                   .key = own->names[place],
                                   .key_size = strlen(own->names[place]) };
}

/* --- Writing */

static void hear_write(struct session *session, const struct cairn_result *result, size_t count)
{
    struct moves_session *own = session->own;
    enum linear_outcome outcome = session_outcome(session->verbs[0], result->status);
    if (outcome == LINEAR_OK) {
        own->numbers[own->place] = session->verbs[0] == CAIRN_PUT ? own->last : 0;
    } else if (outcome != LINEAR_NOTHING) {
        begin_keys(session);
    }
}

static void ask_put(struct session *session, uint32_t place)
{
    struct moves_session *own = session->own;
    struct random *random = &session->part->random;
    struct cairn_request request = make_request(session, CAIRN_PUT, place);
    struct value value = { .writer = session->writer, .number = ++own->last };
    struct buf bytes = { 0 };
    value_make(&bytes, summed, &value, random_below(random, 3000));
    request.value = bytes.data;
    request.value_size = bytes.size;
    session_call(session, &request, 1, hear_write);
    buf_fini(&bytes);
}

/* --- Reading */

static void hear_read(struct session *session, const struct cairn_result *result, size_t count)
{
    struct moves_session *own = session->own;
    uint64_t expected = own->numbers[own->place];
    struct value value = { 0 };
    if (result->status != 0 && result->status != CAIRN_NOT_FOUND) {
        return;
    }
    if (result->status == 0 &&
        (!value_read(summed, span_of(result->value, result->value_size), &value) ||
         value.writer != session->writer)) {
        part_fail(session->part, "%s: %zu bytes that nobody wrote", own->names[own->place],
                  result->value_size);
    } else if (value.number != expected) {
        part_fail(session->part, "%s: holds value %lu instead of %lu", own->names[own->place],
                  value.number, expected);
    }
}

static void ask_read(struct session *session, uint32_t place)
{
    struct cairn_request request = make_request(session, CAIRN_GET, place);
    session_call(session, &request, 1, hear_read);
}

/* --- Moving */

static void hear_move(struct session *session, const struct cairn_outcome *outcome)
{
    struct moves_session *own = session->own;
    if (outcome->status == 0) {
        own->numbers[1 - own->place] = own->numbers[own->place];
        own->numbers[own->place] = 0;
    } else if (session_outcome(CAIRN_PUT, outcome->status) != LINEAR_NOTHING) {
        begin_keys(session);
    }
}

static void hear_source(struct session *session, const struct cairn_result *result, size_t count)
{
    struct moves_session *own = session->own;
    if (result->status != 0) {
        return;
    }
    struct cairn_request writes[2];
    uint32_t from = own->place;
    writes[0] = make_request(session, CAIRN_PUT, 1 - from);
    writes[1] = make_request(session, CAIRN_DELETE, from);
    writes[0].value = writes[1].value = result->value;
    writes[0].value_size = writes[1].value_size = result->value_size;
    writes[0].attributes.form = writes[1].attributes.form = result->meta.attributes.form;
    writes[1].condition = CAIRN_IF_VERSION;
    writes[1].version = result->meta.version;
    if (result->meta.attributes.form == 0) {
        writes[1].value = NULL;
        writes[1].value_size = 0;
    }
    session_transact(session, &(struct cairn_transaction){ .writes = writes, .write_count = 2 },
                     hear_move);
}

static void ask_move(struct session *session, uint32_t place)
{
    struct cairn_request request = make_request(session, CAIRN_GET, place);
    request.attributes.form = CAIRN_LARGE;
    session_call(session, &request, 1, hear_source);
}

/* --- The module */

static void moves_ask(struct session *session)
{
    struct moves_session *own = session->own;
    struct random *random = &session->part->random;
    uint32_t place = (uint32_t)random_below(random, PLACES);
    uint32_t draw = (uint32_t)random_below(random, 100);
    if (own->generation == 0) {
        begin_keys(session);
    }
    if (draw < 35 && own->numbers[place] != 0) {
        ask_move(session, place);
    } else if (draw < 65) {
        ask_put(session, place);
    } else if (draw < 75) {
        struct cairn_request request = make_request(session, CAIRN_DELETE, place);
        session_call(session, &request, 1, hear_write);
    } else {
        ask_read(session, place);
    }
}

static bool moves_ask_final(struct session *session)
{
    struct moves_session *own = session->own;
    if (own->generation == 0 || own->next_final == PLACES) {
        return false;
    }
    ask_read(session, own->next_final++);
    return true;
}

static void moves_begin(struct part *part)
{
}

static void moves_judge(struct part *part)
{
}

static void moves_fini(struct part *part)
{
}

const struct workload_module workload_moves = { .name = "moves",
                                                .part_bytes = 1,
                                                .session_bytes = sizeof(struct moves_session),
                                                .pace = 2,
                                                .begin = moves_begin,
                                                .ask = moves_ask,
                                                .ask_final = moves_ask_final,
                                                .judge = moves_judge,
                                                .fini = moves_fini };
