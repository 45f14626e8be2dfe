/* Reads forwarding notes (store/files/store_notes.h). Such a read is a linearizable get in the space
 * NOTES, so verb_kv.c routes it and lets it wait for locks. Its value is made here; base/file_id.h
 * has the format. */
#include "base/file_id.h"
#include "request/files/tickets.h"
#include "request/verb_kv_private.h"
#include "store/files/store_notes.h"

int kv_follow_read(struct operation *operation, struct store_replica *store, struct err *err)
{
    struct store_note note;
    struct span key = operation->key;
    int status = store_notes_follow(store, key, operation->id, operation->ancestors, &note, err);
    if (status != 0) {
        return status;
    }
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

void kv_follow_hide(struct request *request, struct operation *operation)
{
    struct span key = followed_key(operation->record.value);
    const char *text;
    /* The users may have changed since the request arrived, so identify the user again. */
    if (request_is_judged(request) && (key.size == 0 || request_judge_asker(request, &text) != 0 ||
                                       !tickets_may_read(request, key))) {
        operation->has_record = false;
        operation->status = ERR_NOT_FOUND;
    }
}
