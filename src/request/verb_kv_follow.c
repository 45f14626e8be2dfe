/* Reads forwarding notes (store/files/store_notes.h). Such a read is a linearizable get in the space
 * NOTES, so verb_kv.c routes it and lets it wait for locks. Its value is made here; base/file_id.h
 * has the format. */
#include "base/batch_note.h"
#include "base/file_id.h"
#include "request/files/tickets.h"
#include "request/snapshot/snapshot.h"
#include "request/verb_kv_private.h"
#include "store/files/store_notes.h"

static int answer(struct operation *operation, struct store_note note, struct err *err)
{
    struct span key = operation->key;
    size_t rest_size = key.size - note.from_size;
    size_t size = FOLLOWED_HEAD_BYTES + note.to.size + rest_size + note.ancestors.size;
    uint8_t *value = request_try_alloc(operation->request, size);
    if (!value) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a forwarding note");
    }
    put_u64(value, note.id);
    put_u16(value + 8, (uint16_t)note.from_size);
    put_u16(value + 10, (uint16_t)note.ancestors.size);
    uint8_t *at = mempcpy(value + FOLLOWED_HEAD_BYTES, note.to.data, note.to.size);
    at = mempcpy(at, key.data + note.from_size, rest_size);
    memcpy(at, note.ancestors.data, note.ancestors.size);
    operation->record = (struct record){ .value = span_of(value, size) };
    return 0;
}

static int answer_key_note(struct operation *operation, struct store_departure departure,
                           struct err *err)
{
    uint8_t time[ANCESTOR_BYTES];
    put_u64(time, departure.time);
    bool is_known = departure.to.size > 0;
    struct store_note note = { .id = is_known ? BATCH_KEY_NOTE_ID : BATCH_RANGE_NOTE_ID,
                               .from_size = operation->key.size,
                               .to = is_known ? departure.to : operation->key,
                               .ancestors = span_of(time, sizeof time) };
    return answer(operation, note, err);
}

/* client/txn/key_notes.h describes the two questions. */
static int read_key_note(struct operation *operation, struct store_replica *store, struct err *err)
{
    struct store_departure departure = { 0 };
    int status;
    if (kv_is_snapshot_read(operation)) {
        struct store_snapshot *snapshot =
            snapshot_local(operation->request, operation->max_staleness_ms);
        status = snapshot
                     ? store_snapshot_time(snapshot, store, operation->key, &departure.time, err)
                     : ERR_SNAPSHOT_LOST;
    } else {
        status = store_notes_find_departure(
            store, operation->key, ancestors_get(operation->ancestors, 0), &departure, err);
    }
    return status != 0 ? status : answer_key_note(operation, departure, err);
}

/* A rename back removes the note. So the answer that there is none says whether the file is at the
 * key, in place of a staleness. Two separate reads could each miss the file. */
static int answer_without_note(struct operation *operation, struct store_replica *store,
                               struct err *err)
{
    struct record record;
    int status = store_get_head(store, operation->key, &record, err);
    if (status != 0) {
        return status;
    }
    uint64_t id = record.attributes.id;
    id = id != 0 ? id : file_id_derive(operation->key, record.version);
    operation->staleness_ms = id == operation->id;
    return ERR_NOT_FOUND;
}

int kv_follow_read(struct operation *operation, struct store_replica *store, struct err *err)
{
    if (operation->id == BATCH_KEY_NOTE_ID) {
        return read_key_note(operation, store, err);
    }
    struct store_note note;
    int status =
        store_notes_follow(store, operation->key, operation->id, operation->ancestors, &note, err);
    if (status == ERR_NOT_FOUND && operation->id != 0) {
        return answer_without_note(operation, store, err);
    }
    return status != 0 ? status : answer(operation, note, err);
}

void kv_follow_hide(struct request *request, struct operation *operation)
{
    struct span key = followed_key(operation->record.value);
    const char *text;
    /* The users may have changed since the request arrived, so identify the user again. */
    if (request_is_judged(request) && (key.size == 0 || request_judge_asker(request, &text) != 0 ||
                                       !tickets_may_read(request, key))) {
        operation->has_record = false;
        /* A missing key note would prove that the row has not moved. */
        operation->status = operation->id == BATCH_KEY_NOTE_ID ? ERR_DENIED : ERR_NOT_FOUND;
    }
}
