/* Lists, creates and removes indexes: indexes.h, and the cairn_index_ functions of cairn.h.
 *
 * Each change first reads the list, and then names its version (request/index/verb_indexes.c). That
 * makes the request safe to repeat, which ask_control does until the handle's timeout. */
#include "client/index/indexes.h"

#include <stdio.h>

#include "client/client_private.h"
#include "client/core_private.h"
#include "client/index/index_extra.h"
#include "proto/client.pb-c.h"
#include "wire/frame.h"

typedef Cairn__V1__IndexesRequest IndexesRequest;

_Static_assert((int)CAIRN_FIELD_ANY == (int)QUERY_TYPE_ANY &&
                   (int)CAIRN_INDEX_FIELDS_MAX == (int)LIMIT_INDEX_FIELDS,
               "cairn.h and query/ number alike");

enum { PREFIXES_MAX = 64 }; /* in a listing; a client with more reads all indexes */

/* --- Requests */

struct waiting {
    bool is_done;
    int status;
    struct index_list **list; /* NULL for a change */
};

static void on_answer(void *arg, int status, const struct frame *frame)
{
    struct waiting *waiting = *(struct waiting **)arg;
    waiting->is_done = true;
    waiting->status = status;
    if (status == 0 && waiting->list) {
        status = index_list_unpack(frame->payload, waiting->list, NULL);
        waiting->status = status == ERR_BAD_REQUEST ? ERR_PROTOCOL : status;
    }
}

static int ask(struct cairn *cairn, const IndexesRequest *request, struct index_list **list)
{
    struct waiting waiting = { .list = list }, *pointer = &waiting;
    struct buf packed = { 0 };
    size_t size = cairn__v1__indexes_request__get_packed_size(request);
    uint64_t id;
    if (!buf_try_reserve(&packed, NULL, size + 1)) {
        return ERR_NO_MEMORY;
    }
    cairn__v1__indexes_request__pack(request, buf_extend(&packed, size));
    struct ask_control asked = { .verb = VERB_INDEXES,
                                 .message = buf_span(&packed),
                                 .is_change = !list,
                                 .done = on_answer,
                                 .state = span_of(&pointer, sizeof(void *)) };
    sockets_touch(cairn->sockets);
    int status = ask_control(cairn->core, &asked, sockets_now_us(), &id);
    buf_fini(&packed);
    status = status ? status : client_wait_for(cairn, &waiting.is_done, id);
    return status ? status : waiting.status;
}

/* verb_indexes.c explains `list_version`. */
static int read_list(struct cairn *cairn, const struct cairn_index_listing *listing,
                     struct index_list **out)
{
    IndexesRequest request = CAIRN__V1__INDEXES_REQUEST__INIT;
    ProtobufCBinaryData prefixes[PREFIXES_MAX];
    request.list_version = listing->is_stale ? listing->known + 1 : 0;
    request.reads_absent = true;
    request.prefixes = prefixes;
    request.n_prefixes = listing->prefix_count <= PREFIXES_MAX ? listing->prefix_count : 0;
    for (size_t i = 0; i < request.n_prefixes; i++) {
        prefixes[i] = (ProtobufCBinaryData){ strlen(listing->prefixes[i]),
                                             (uint8_t *)(uintptr_t)listing->prefixes[i] };
    }
    int status = ask(cairn, &request, out);
    return status == ERR_NOT_FOUND ? index_list_unpack(span_of(NULL, 0), out, NULL) : status;
}

int indexes_read(struct cairn *cairn, struct index_list **out)
{
    return read_list(cairn, &(struct cairn_index_listing){ 0 }, out);
}

/* Reads what a change needs: the list's version, and the indexes of this prefix. */
static int read_part(struct cairn *cairn, struct span prefix, struct index_list **out)
{
    char text[LIMIT_KEY_BYTES + 1];
    snprintf(text, sizeof text, "%.*s", (int)prefix.size,
             prefix.size > 0 ? (const char *)prefix.data : "");
    return read_list(
        cairn,
        &(struct cairn_index_listing){ .prefixes = &(const char *){ text }, .prefix_count = 1 },
        out);
}

int indexes_change(struct cairn *cairn, IndexesRequest *request)
{
    struct index_list *list;
    int status = read_part(cairn, span_of_string("\xff"), &list); /* a rare one */
    if (status != 0) {
        return status;
    }
    request->list_version = list->version;
    index_list_unref(list);
    return ask(cairn, request, NULL);
}

static int find_id(struct cairn *cairn, const struct index_definition *index, uint64_t *id)
{
    struct index_list *list;
    int status = read_part(cairn, index->prefix, &list);
    if (status != 0) {
        return status;
    }
    const struct index_definition *found = index_list_find_name(list, index->prefix, index->name);
    if (found && index_definition_is_alike(found, index)) {
        *id = found->id;
    } else {
        status = ERR_ABORTED;
        core_set_error(cairn->core, status, "another client has removed the new index");
    }
    index_list_unref(list);
    return status;
}

int indexes_create(struct cairn *cairn, const struct index_definition *index, uint64_t *id)
{
    IndexesRequest request = CAIRN__V1__INDEXES_REQUEST__INIT;
    struct index_definition unpacked;
    struct buf packed = { 0 };
    struct err err;
    int status = index_definition_pack(index, &packed);
    struct reader reader = reader_of(buf_span(&packed));
    if (status == 0 && index_definition_unpack(&reader, &unpacked, &err) != 0) {
        status = err.code == ERR_BAD_REQUEST ? ERR_USAGE : err.code;
        core_set_error(cairn->core, status, err.text);
    } else if (status != 0) {
        core_set_error(cairn->core, status, NULL);
    }
    request.action = CAIRN__V1__INDEXES_REQUEST__ACTION__CREATE;
    request.definition = (ProtobufCBinaryData){ packed.size, packed.data };
    status = status ? status : indexes_change(cairn, &request);
    buf_fini(&packed);
    return status != 0 || !id ? status : find_id(cairn, index, id);
}

int cairn_index_validate(struct cairn *cairn, uint64_t id)
{
    IndexesRequest request = CAIRN__V1__INDEXES_REQUEST__INIT;
    request.action = CAIRN__V1__INDEXES_REQUEST__ACTION__VALIDATE;
    request.id = id;
    return indexes_change(cairn, &request);
}

int cairn_index_remove(struct cairn *cairn, uint64_t id)
{
    IndexesRequest request = CAIRN__V1__INDEXES_REQUEST__INIT;
    request.action = CAIRN__V1__INDEXES_REQUEST__ACTION__REMOVE;
    request.id = id;
    return indexes_change(cairn, &request);
}

/* --- The public form */

static bool copy_text(char *out, size_t room, const char *text)
{
    return (size_t)snprintf(out, room, "%s", text ? text : "") < room;
}

int cairn_index_create(struct cairn *cairn, const struct cairn_index *index, uint64_t *id)
{
    return cairn_index_create_extra(cairn, index, &(struct cairn_index_extra){ 0 }, id);
}

int cairn_index_create_extra(struct cairn *cairn, const struct cairn_index *index,
                             const struct cairn_index_extra *extra, uint64_t *id)
{
    struct index_definition definition = {
        .prefix = span_of(index->prefix, index->prefix_size),
        .is_unique = index->is_unique,
        .are_nulls_equal = index->are_nulls_equal,
        .field_count = (uint32_t)index->field_count,
    };
    const char *wrong = NULL;
    if (index->field_count > LIMIT_INDEX_FIELDS) {
        wrong = "an index has 1 to 4 fields";
    } else if (!copy_text(definition.name, sizeof definition.name, index->name)) {
        wrong = "an index's name has at most 63 bytes";
    } else if (!copy_text(definition.shape, sizeof definition.shape, index->shape)) {
        wrong = "the index's shape is too long";
    }
    if (wrong) {
        core_set_error(cairn->core, ERR_USAGE, wrong);
        return ERR_USAGE;
    }
    for (size_t i = 0; i < index->field_count; i++) {
        const struct cairn_field *field = &index->fields[i];
        definition.fields[i] = (struct query_field){
            .source = (enum query_source)field->source,
            .type = (enum query_type)field->type,
            .path = span_of_string(field->path ? field->path : ""),
            .segment = field->segment,
            .size = field->size,
            .scale = field->scale,
            .is_required = field->required,
        };
        definition.absent[i] = span_of_string(extra->absent[i] ? extra->absent[i] : "");
    }
    return indexes_create(cairn, &definition, id);
}

struct public_list {
    struct cairn_index_list public;
    struct index_list *list;
    struct cairn_index_extra *extras; /* for each of its items */
    struct arena arena;
};

static const char *publish_text(struct arena *arena, struct span text)
{
    char *copy = arena_try_alloc(arena, text.size + 1);
    if (copy) {
        memcpy(copy, text.size > 0 ? (const char *)text.data : "", text.size);
        copy[text.size] = '\0';
    }
    return copy;
}

static bool publish(const struct index_definition *index, struct arena *arena,
                    struct cairn_index *out, struct cairn_index_extra *extra)
{
    *extra = (struct cairn_index_extra){ .declared = index_definition_declared(index) };
    *out = (struct cairn_index){ .name = index->name,
                                 .prefix = index->prefix.data,
                                 .prefix_size = index->prefix.size,
                                 .field_count = index->field_count,
                                 .shape = index->shape,
                                 .is_unique = index->is_unique,
                                 .are_nulls_equal = index->are_nulls_equal,
                                 .is_valid = index->is_valid,
                                 .owner = index->owner,
                                 .id = index->id };
    for (uint32_t i = 0; i < index->field_count; i++) {
        const struct query_field *field = &index->fields[i];
        const char *path = publish_text(arena, field->path);
        bool has_absent = index->absent[i].size > 0;
        extra->absent[i] = has_absent ? publish_text(arena, index->absent[i]) : NULL;
        if (!path || (has_absent && !extra->absent[i])) {
            return false;
        }
        out->fields[i] = (struct cairn_field){ .source = (enum cairn_field_source)field->source,
                                               .type = (enum cairn_field_type)field->type,
                                               .path = path,
                                               .segment = field->segment,
                                               .size = field->size,
                                               .scale = field->scale,
                                               .required = field->is_required };
    }
    return true;
}

int cairn_index_list_some(struct cairn *cairn, const struct cairn_index_listing *listing,
                          struct cairn_index_list **out)
{
    struct public_list *result = MEM_TRY_NEW(NULL, struct public_list);
    int status = result ? read_list(cairn, listing, &result->list) : ERR_NO_MEMORY;
    if (status != 0) {
        mem_free(result);
        return status;
    }
    const struct index_list *list = result->list;
    struct cairn_index *items = arena_try_alloc(&result->arena, (list->count + 1) * sizeof *items);
    result->extras = arena_try_alloc(&result->arena, (list->count + 1) * sizeof *result->extras);
    bool has_memory = items && result->extras;
    for (size_t i = 0; has_memory && i < list->count; i++) {
        has_memory = publish(&list->items[i], &result->arena, &items[i], &result->extras[i]);
    }
    if (!has_memory) {
        cairn_index_list_free(&result->public);
        return ERR_NO_MEMORY;
    }
    result->public = (struct cairn_index_list){ list->version, items, list->count };
    *out = &result->public;
    return 0;
}

int cairn_index_list(struct cairn *cairn, struct cairn_index_list **out)
{
    return cairn_index_list_some(cairn, &(struct cairn_index_listing){ 0 }, out);
}

int cairn_index_list_stale(struct cairn *cairn, uint64_t known, struct cairn_index_list **out)
{
    return cairn_index_list_some(
        cairn, &(struct cairn_index_listing){ .is_stale = true, .known = known }, out);
}

const struct cairn_index_extra *cairn_index_extra_of(const struct cairn_index_list *list,
                                                     uint64_t id)
{
    const struct public_list *result = (const struct public_list *)list;
    const struct index_definition *index = index_list_find(result->list, id);
    return index ? &result->extras[index - result->list->items] : NULL;
}

void cairn_index_list_free(struct cairn_index_list *list)
{
    struct public_list *result = (struct public_list *)list;
    if (result) {
        index_list_unref(result->list);
        arena_fini(&result->arena);
        mem_free(result);
    }
}
