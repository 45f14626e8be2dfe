/* Partial aggregates; see query_groups.h. A row is treated as a partial result of one row, so there
 * is only one way to combine.
 *
 * A packed group is the values of its key, and then count (8 bytes) and value of each cell. */
#include "query/query_groups.h"

#include "base/hash.h"
#include "base/list.h"

enum {
    KEY_BYTES_MAX = LIMIT_QUERY_COLUMNS * (QUERY_VALUE_HEAD_BYTES + LIMIT_QUERY_TEXT_BYTES),
};

void query_groups_init(struct query_groups *groups, const struct query_program *program,
                       struct mem_gate *gate)
{
    *groups = (struct query_groups){ .program = program, .arena = { .gate = gate } };
}

void query_groups_fini(struct query_groups *groups)
{
    struct mem_gate *gate = groups->arena.gate;
    arena_fini(&groups->arena);
    hashchain_fini(&groups->by_key, NULL);
    query_groups_init(groups, groups->program, gate);
}

static struct query_group *find(const struct query_groups *groups, uint64_t hash, struct span key)
{
    HASHCHAIN_FOR(node, &groups->by_key, hash)
    {
        struct query_group *group = container_of(node, struct query_group, node);
        if (span_equal(group->key, key)) {
            return group;
        }
    }
    return NULL;
}

static void *allocate(struct query_groups *groups, size_t size)
{
    groups->bytes += size;
    return arena_try_alloc(&groups->arena, size);
}

/* Adds `more` to *sum, with the greater of their scales. Returns false if that does not fit. */
static bool add_numbers(struct query_value *sum, const struct query_value *more)
{
    struct query_value other = *more;
    if (sum->scale != other.scale &&
        !(sum->scale < other.scale ? query_value_rescale(sum, other.scale)
                                   : query_value_rescale(&other, sum->scale))) {
        return false;
    }
    return !__builtin_add_overflow(sum->number, other.number, &sum->number);
}

/* Computes what the group's cells become with `cells`. Returns false if a sum does not fit. */
static bool combine(const struct query_program *program, const struct query_group *group,
                    const struct query_cell *cells, uint32_t count, struct query_cell *out)
{
    for (uint32_t i = 0; i < count; i++) {
        enum query_function function = program->aggregates[i].function;
        const struct query_value *old = &group->cells[i].value, *more = &cells[i].value;
        out[i].count = group->cells[i].count + cells[i].count;
        out[i].value = old->kind == QUERY_NULL ? *more : *old;
        if (old->kind == QUERY_NULL || more->kind == QUERY_NULL) {
            continue;
        }
        if (function == QUERY_SUM) {
            if (!add_numbers(&out[i].value, more)) {
                return false;
            }
        } else if (query_value_compare(more, old) * (function == QUERY_MIN ? -1 : 1) > 0) {
            out[i].value = *more;
        }
    }
    return true;
}

/* Copies those texts of the cells that the group (NULL allowed) does not have already. */
static bool own_texts(struct query_groups *groups, const struct query_group *group,
                      struct query_cell *cells, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct span *text = &cells[i].value.text;
        /* An empty text is not copied, so a later one from its source can have its address. */
        if (text->size == 0 || (group && group->cells[i].value.text.size > 0 &&
                                text->data == group->cells[i].value.text.data)) {
            continue;
        }
        uint8_t *copy = allocate(groups, text->size);
        if (!copy) {
            return false;
        }
        text->data = memcpy(copy, text->data, text->size);
    }
    return true;
}

static struct query_group *group_new(struct query_groups *groups, uint64_t hash, struct span key)
{
    size_t head =
        sizeof(struct query_group) + groups->program->aggregate_count * sizeof(struct query_cell);
    struct query_group *group = allocate(groups, head + key.size);
    if (!group) {
        return NULL;
    }
    group->next = NULL;
    group->key = span_of(memcpy((uint8_t *)group + head, key.data, key.size), key.size);
    *(groups->last ? &groups->last->next : &groups->first) = group;
    groups->last = group;
    size_t bucket_count = groups->by_key.bucket_count;
    hashchain_add(&groups->by_key, groups->arena.gate, &group->node, hash);
    groups->bytes += (groups->by_key.bucket_count - bucket_count) * sizeof *groups->by_key.buckets;
    return group;
}

/* Returns false, and changes no group, if there is no memory. */
static bool add_partial(struct query_groups *groups, struct span key, struct query_cell *cells,
                        uint32_t count)
{
    struct query_cell combined[LIMIT_QUERY_COLUMNS];
    uint64_t hash = hash_bytes(key.data, key.size);
    struct query_group *found = find(groups, hash, key), *group = found;
    if (group && combine(groups->program, group, cells, count, combined)) {
        cells = combined;
    } else {
        group = NULL;
    }
    if (!own_texts(groups, group, cells, count)) {
        return false;
    }
    group = group ? group : group_new(groups, hash, key);
    if (!group) {
        return false;
    }
    if (found && found != group) {
        hashchain_remove(&groups->by_key, &found->node);
    }
    for (uint32_t i = 0; i < count; i++) {
        group->cells[i] = cells[i];
    }
    return true;
}

bool query_groups_add_row(struct query_groups *groups, const struct query_value *values)
{
    const struct query_program *program = groups->program;
    struct query_cell cells[LIMIT_QUERY_COLUMNS];
    uint32_t count = program->aggregate_count;
    uint8_t key[KEY_BYTES_MAX], *at = key;
    key[0] = 0; /* compilers do not see that an empty key is not read */
    for (uint32_t i = 0; i < program->group_count; i++) {
        const struct query_value *value = &values[program->groups[i]];
        if (value->text.size > LIMIT_QUERY_TEXT_BYTES) {
            return false;
        }
        at = query_value_pack(value, at);
    }
    for (uint32_t i = 0; i < count; i++) {
        enum query_function function = program->aggregates[i].function;
        const struct query_value *value = &values[program->aggregates[i].field];
        cells[i].count = function == QUERY_COUNT_ROWS || value->kind != QUERY_NULL;
        cells[i].value = function > QUERY_COUNT ? *value : (struct query_value){ 0 };
        if (cells[i].value.text.size > LIMIT_QUERY_TEXT_BYTES) {
            return false;
        }
    }
    return add_partial(groups, span_of(key, (size_t)(at - key)), cells, count);
}

size_t query_groups_packed_size(const struct query_groups *groups)
{
    size_t size = 0;
    for (const struct query_group *group = groups->first; group; group = group->next) {
        size += group->key.size;
        for (uint32_t i = 0; i < groups->program->aggregate_count; i++) {
            size += 8 + query_value_packed_size(&group->cells[i].value);
        }
    }
    return size;
}

void query_groups_pack(const struct query_groups *groups, uint8_t *out)
{
    for (const struct query_group *group = groups->first; group; group = group->next) {
        memcpy(out, group->key.data, group->key.size);
        out += group->key.size;
        for (uint32_t i = 0; i < groups->program->aggregate_count; i++) {
            put_u64(out, group->cells[i].count);
            out = query_value_pack(&group->cells[i].value, out + 8);
        }
    }
}

/* Reads a value that is null or of the kind that the field's type gives. */
static void unpack_of_field(struct reader *reader, const struct query_field *field,
                            struct query_value *value)
{
    bool is_text = field->type == QUERY_TYPE_TEXT || field->type == QUERY_TYPE_UUID;
    enum query_kind kind = is_text                             ? QUERY_TEXT
                           : field->type == QUERY_TYPE_BOOLEAN ? QUERY_BOOLEAN
                                                               : QUERY_NUMBER;
    query_value_unpack(reader, value);
    reader->bad |= value->kind != QUERY_NULL && value->kind != kind;
}

int query_groups_merge(struct query_groups *groups, struct span packed)
{
    const struct query_program *program = groups->program;
    uint32_t count = program->aggregate_count;
    struct reader reader = reader_of(packed);
    while (reader.left > 0) {
        struct query_cell cells[LIMIT_QUERY_COLUMNS];
        struct query_value value;
        struct span key = span_of(reader.at, 0);
        for (uint32_t i = 0; i < program->group_count; i++) {
            unpack_of_field(&reader, &program->fields[program->groups[i]], &value);
        }
        key.size = (size_t)(reader.at - key.data);
        for (uint32_t i = 0; i < count; i++) {
            const struct query_aggregate *aggregate = &program->aggregates[i];
            cells[i].count = reader_u64(&reader);
            unpack_of_field(&reader, &program->fields[aggregate->field], &cells[i].value);
            reader.bad |= (cells[i].value.kind != QUERY_NULL) !=
                          (aggregate->function > QUERY_COUNT && cells[i].count > 0);
        }
        if (reader.bad || !query_program_aggregates(program)) {
            return ERR_PROTOCOL;
        }
        if (!add_partial(groups, key, cells, count)) {
            return ERR_NO_MEMORY;
        }
    }
    return 0;
}
