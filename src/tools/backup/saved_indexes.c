/* See saved_indexes.h. The member "definition", or "definition_b64", is the packed form of
 * query/index_definition.h. */
#include "tools/backup/saved_indexes.h"

#include "client/index/indexes.h"
#include "query/index_name.h"
#include "tools/history/missing_index.h"

static int append_index(const struct index_definition *index, json_t *saved)
{
    struct buf label = { 0 }, packed = { 0 };
    int status = index_definition_pack(index, &packed);
    buf_printf(&label, "%s on ", index->name);
    buf_append_span(&label, index->prefix.size > 0 ? index->prefix : span_of_string("all keys"));
    if (status == 0) {
        char text[4 * (LIMIT_KEY_BYTES + LIMIT_NAME_BYTES) + 8];
        json_t *object =
            json_pack("{s:s}", "label", ctl_escape(label.data, label.size, text, sizeof text));
        ctl_json_bytes(object, "definition", packed.data, packed.size);
        json_array_append_new(saved, object);
    }
    buf_fini(&label);
    buf_fini(&packed);
    return status;
}

/* Returns the bytes from which *out borrows, to be freed; or NULL if the object is malformed. */
static char *unpack_index(const json_t *object, struct index_definition *out)
{
    size_t size = 0;
    char *packed = ctl_json_take(object, "definition", &size);
    struct reader reader = reader_of(span_of(packed, size));
    if (packed && index_definition_unpack(&reader, out, NULL) != 0) {
        mem_free(packed);
        return NULL;
    }
    return packed;
}

int saved_indexes_list(struct cairn *cairn, json_t *saved)
{
    struct index_list *list = NULL;
    int status = indexes_read(cairn, &list);
    for (size_t i = 0; status == 0 && i < list->count; i++) {
        const struct index_definition *index = &list->items[i];
        status = index_name_is_uncommitted(index->name) ? 0 : append_index(index, saved);
    }
    index_list_unref(list);
    return status;
}

int saved_indexes_create(struct cairn *cairn, const json_t *saved)
{
    struct index_definition index;
    char *packed = unpack_index(saved, &index);
    int status = packed ? indexes_create(cairn, &index, NULL) : ERR_FORMAT;
    mem_free(packed);
    return status == ERR_EXISTS ? 0 : status;
}

json_t *saved_indexes_move(const json_t *saved, struct span from, struct span to)
{
    json_t *moved = json_array();
    for (size_t i = 0; i < json_array_size(saved); i++) {
        struct index_definition index;
        struct buf prefix = { 0 };
        char *packed = unpack_index(json_array_get(saved, i), &index);
        if (packed && span_has_prefix(index.prefix, from)) {
            buf_append_span(&prefix, to);
            buf_append(&prefix, index.prefix.data + from.size, index.prefix.size - from.size);
            index.prefix = buf_span(&prefix);
            (void)append_index(&index, moved); /* the fields have been packed before */
        } else if (!packed) {
            json_array_append(moved, json_array_get(saved, i)); /* its restore reports that */
        }
        buf_fini(&prefix);
        mem_free(packed);
    }
    return moved;
}

void saved_indexes_name_missing(struct cairn *cairn, struct span settings, struct span prefix)
{
    json_t *all = json_loadb((const char *)settings.data, settings.size, JSON_ALLOW_NUL, NULL);
    const json_t *saved = json_object_get(all, SAVED_INDEXES_MEMBER);
    struct index_list *list = NULL;
    if (json_array_size(saved) > 0 && indexes_read(cairn, &list) != 0) {
        ctl_warn("cannot compare the indexes with the backup's: %s", cairn_last_error(cairn));
    }
    for (size_t i = 0; list && i < json_array_size(saved); i++) {
        struct index_definition index;
        char *packed = unpack_index(json_array_get(saved, i), &index);
        if (packed) {
            missing_index_warn(list, &index, prefix, "--settings restores it");
        }
        mem_free(packed);
    }
    index_list_unref(list);
    json_decref(all);
}

int saved_indexes_mirror(struct cairn *cairn, const json_t *saved)
{
    bool is_wanted[LIMIT_INDEXES] = { false }, is_missing[LIMIT_INDEXES] = { false };
    size_t count = json_array_size(saved) < LIMIT_INDEXES ? json_array_size(saved) : LIMIT_INDEXES;
    struct index_list *list = NULL;
    int status = indexes_read(cairn, &list);
    for (size_t i = 0; status == 0 && i < count; i++) {
        struct index_definition index;
        char *packed = unpack_index(json_array_get(saved, i), &index);
        const struct index_definition *found =
            packed ? index_list_find_name(list, index.prefix, index.name) : NULL;
        if (found && index_definition_is_alike(found, &index)) {
            is_wanted[found - list->items] = true;
            status =
                index.is_valid && !found->is_valid ? cairn_index_validate(cairn, found->id) : 0;
        } else {
            is_missing[i] = packed != NULL;
        }
        mem_free(packed);
    }
    for (size_t i = 0; status == 0 && i < list->count; i++) {
        status = is_wanted[i] ? 0 : cairn_index_remove(cairn, list->items[i].id);
    }
    for (size_t i = 0; status == 0 && i < count; i++) {
        status = is_missing[i] ? saved_indexes_create(cairn, json_array_get(saved, i)) : 0;
    }
    index_list_unref(list);
    return status;
}
