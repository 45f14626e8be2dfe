/* See open_database.h. */
#include "tools/transfer/open_database.h"

#include <time.h>

#include "base/internal_key.h"
#include "client/file_access.h"
#include "fsformat/xattr_list.h"

enum { PATIENCE_MS = 60 * 1000 }; /* as long as the loader retries */

static int get(struct ctl *ctl, enum cairn_verb verb, struct span key, struct cairn_result *out)
{
    struct cairn_request request = {
        .verb = verb,
        .key = key.data,
        .key_size = key.size,
        .attributes.form = verb == CAIRN_GET ? CAIRN_LARGE : 0,
        .timeout_ms = ctl->timeout_ms > PATIENCE_MS ? ctl->timeout_ms : PATIENCE_MS,
    };
    *out = (struct cairn_result){ 0 };
    int status = out->status = cairn_call(ctl_open(ctl), &request, out);
    return status == 0 || status == CAIRN_NOT_FOUND || status == CAIRN_DENIED
               ? 0
               : ctl_fail_key(ctl, status, key.data, key.size);
}

int database_look_up(struct ctl *ctl, struct span key, struct cairn_meta *out)
{
    struct cairn_result result;
    int exit_code = get(ctl, CAIRN_GET_META, key, &result);
    *out = result.status == 0 ? result.meta : (struct cairn_meta){ 0 };
    cairn_result_free(&result);
    return exit_code;
}

struct span database_file_key(struct span name, enum sqlite_file file,
                              uint8_t room[CAIRN_KEY_BYTES_MAX])
{
    struct span suffix = sqlite_suffix(file);
    if (name.size + suffix.size > CAIRN_KEY_BYTES_MAX) {
        return span_of(room, 0);
    }
    memcpy(room, name.data, name.size);
    memcpy(room + name.size, suffix.data, suffix.size);
    return span_of(room, name.size + suffix.size);
}

int database_look_up_file(struct ctl *ctl, struct span name, enum sqlite_file file,
                          struct cairn_meta *out)
{
    uint8_t room[CAIRN_KEY_BYTES_MAX];
    struct span key = database_file_key(name, file, room);
    *out = (struct cairn_meta){ 0 };
    return key.size > 0 ? database_look_up(ctl, key, out) : 0;
}

int database_find_open(struct ctl *ctl, uint32_t number, bool *is_open)
{
    char list[XATTR_KEY_BYTES], key[INTERNAL_KEY_BYTES];
    struct cairn_result table;
    *is_open = false;
    if (number == 0) {
        return 0;
    }
    xattr_key(number, list);
    file_access_note_lock_place(ctl_open(ctl), list, strlen(list));
    int exit_code = get(ctl, CAIRN_GET, internal_key_of_place(span_of_string(list), key), &table);
    struct span lines = span_of(table.value, table.status == 0 ? table.value_size : 0);
    struct internal_id id = { INTERNAL_SESSION, 0 };
    while (exit_code == 0 && !*is_open && (id.number = sqlite_take_session(&lines)) != 0) {
        struct cairn_meta session;
        exit_code = database_look_up(ctl, internal_key_format(id, key), &session);
        *is_open = session.version != 0 &&
                   sqlite_is_session_alive(&session, (uint64_t)time(NULL) * 1000 * 1000);
    }
    cairn_result_free(&table);
    return exit_code;
}

/* The locks are read first, so that a program which leaves meanwhile has stored its changes. */
int database_read_state(struct ctl *ctl, struct span name, struct database_state *out)
{
    struct cairn_meta locked;
    *out = (struct database_state){ 0 };
    int exit_code = database_look_up(ctl, name, &locked);
    exit_code = exit_code ? exit_code : database_find_open(ctl, xattr_id(&locked), &out->is_open);
    for (enum sqlite_file file = 0; file < SQLITE_SHM && exit_code == 0; file++) {
        exit_code = database_look_up_file(ctl, name, file, &out->files[file]);
    }
    return exit_code;
}

int database_find_header(struct ctl *ctl, struct span key, enum sqlite_file file, bool *has_header)
{
    struct cairn_result value;
    struct cairn_content *content;
    uint8_t head[SQLITE_HEAD_BYTES];
    int exit_code = get(ctl, CAIRN_GET, key, &value);
    *has_header = value.status == 0;
    if (value.status == 0 && cairn_content_open(ctl_open(ctl), NULL, 0, &value, &content) == 0) {
        int64_t size = cairn_content_read(content, 0, head, sizeof head);
        *has_header = size < 0 || sqlite_has_header(file, span_of(head, (size_t)size));
        cairn_content_close(content);
    }
    cairn_result_free(&value);
    return exit_code;
}
