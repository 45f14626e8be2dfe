/* Packs, unpacks and validates programs; see query_program.h.
 *
 * I1: In an unpacked program, every field index is in range, and the steps leave exactly one result
 *     on the stack. The code that runs programs relies on both. */
#include "query/query_program.h"

#include <stdlib.h>

#include "base/check.h"

enum { FORMAT_FIRST = 1, FORMAT_NEW_FIELDS = 2 }; /* they have the same layout */
enum { FLAG_EXACT = 1, FLAG_PROJECTS = 2, FLAG_TIES = 4, FLAGS_ALL = 7 };
enum { HEAD_BYTES = 28, FIELD_BYTES = 28, STEP_BYTES = 12, COLUMN_BYTES = 12 };

/* --- Packing */

static uint8_t *pack_number(uint8_t *at, size_t number)
{
    put_u32(at, (uint32_t)number);
    return at + 4;
}

static uint8_t *pack_span(uint8_t *at, struct span span)
{
    at = pack_number(at, span.size);
    if (span.size > 0) {
        memcpy(at, span.data, span.size);
    }
    return at + span.size;
}

static int compare_constants(const void *a, const void *b)
{
    return query_value_compare(a, b);
}

/* Returns at least the packed size, or SIZE_MAX if the program exceeds a limit. */
static size_t measure(const struct query_program *program)
{
    size_t size = HEAD_BYTES + 16 + KEY_SHAPE_MAX, constants = 0;
    size += (size_t)COLUMN_BYTES *
            (program->group_count + program->aggregate_count + program->order_count);
    for (uint32_t i = 0; i < program->field_count; i++) {
        size += FIELD_BYTES + program->fields[i].path.size;
    }
    for (uint32_t i = 0; i < program->step_count; i++) {
        const struct query_step *step = &program->steps[i];
        size += STEP_BYTES;
        constants += step->constant_count;
        for (uint32_t k = 0; k < step->constant_count; k++) {
            size += query_value_packed_size(&step->constants[k]);
        }
    }
    return constants <= LIMIT_QUERY_CONSTANTS ? size : SIZE_MAX;
}

static uint8_t *pack_fields(const struct query_program *program, uint8_t *at)
{
    at = pack_number(at, program->field_count);
    for (uint32_t i = 0; i < program->field_count; i++) {
        const struct query_field *field = &program->fields[i];
        const uint32_t numbers[] = { field->source, field->type,  field->segment,
                                     field->size,   field->scale, field->is_required };
        memcpy(at, numbers, sizeof numbers);
        at = pack_span(at + sizeof numbers, field->path);
    }
    return at;
}

static uint8_t *pack_steps(struct query_program *program, uint8_t *at)
{
    at = pack_number(at, program->step_count);
    for (uint32_t i = 0; i < program->step_count; i++) {
        struct query_step *step = &program->steps[i];
        if (step->constant_count > 1) {
            qsort(step->constants, step->constant_count, sizeof *step->constants,
                  compare_constants);
        }
        at = pack_number(pack_number(pack_number(at, step->op), step->field), step->constant_count);
        for (uint32_t k = 0; k < step->constant_count; k++) {
            at = query_value_pack(&step->constants[k], at);
        }
    }
    return at;
}

static uint8_t *pack_columns(const struct query_program *program, uint8_t *at)
{
    at = pack_number(at, program->group_count);
    for (uint32_t i = 0; i < program->group_count; i++) {
        at = pack_number(at, program->groups[i]);
    }
    at = pack_number(at, program->aggregate_count);
    for (uint32_t i = 0; i < program->aggregate_count; i++) {
        at = pack_number(at, program->aggregates[i].function);
        at = pack_number(at, program->aggregates[i].field);
    }
    at = pack_number(at, program->order_count);
    for (uint32_t i = 0; i < program->order_count; i++) {
        at = pack_number(at, program->orders[i].field);
        at = pack_number(at, program->orders[i].is_descending);
        at = pack_number(at, program->orders[i].has_nulls_first);
    }
    return at;
}

/* A node that does not know the format ignores the program. A program that only has fields defines
 * an index. It keeps the first format, which is that of all stored definitions. */
static uint32_t format_of(const struct query_program *program)
{
    bool judges = program->step_count > 0 || program->top > 0 || program->projects ||
                  query_program_aggregates(program);
    for (uint32_t i = 0; judges && i < program->field_count; i++) {
        if (query_field_is_new(&program->fields[i])) {
            return FORMAT_NEW_FIELDS;
        }
    }
    return FORMAT_FIRST;
}

int query_program_pack(struct query_program *program, struct arena *arena, struct span *out)
{
    size_t size = measure(program);
    if (size > LIMIT_QUERY_BYTES) {
        return ERR_LIMIT;
    }
    uint8_t *bytes = arena_try_alloc(arena, size);
    if (!bytes) {
        return ERR_NO_MEMORY;
    }
    uint8_t *at = pack_number(bytes, format_of(program));
    at = pack_number(at, (program->is_exact ? FLAG_EXACT : 0) |
                             (program->projects ? FLAG_PROJECTS : 0) |
                             (program->keeps_ties ? FLAG_TIES : 0));
    at = pack_number(pack_number(at, program->top), program->shape_from);
    at = pack_span(at, span_of_string(program->shape));
    at = pack_columns(program, pack_steps(program, pack_fields(program, at)));
    CHECK(at <= bytes + size);
    *out = span_of(bytes, (size_t)(at - bytes));
    return 0;
}

/* --- Unpacking */

/* Reads a number from 0 to `most`. A greater one marks the reader as bad and reads as 0. */
static uint32_t take(struct reader *reader, uint32_t most)
{
    uint32_t number = reader_u32(reader);
    reader->bad |= number > most;
    return reader->bad ? 0 : number;
}

static uint32_t take_field(struct reader *reader, struct query_program *program,
                           enum query_type last_type)
{
    uint32_t index = take(reader, LIMIT_QUERY_FIELDS - 1);
    struct query_field *field = &program->fields[index];
    reader->bad |=
        index >= program->field_count || (field->type > last_type && field->type != QUERY_TYPE_ANY);
    field->is_used |= last_type < QUERY_TYPE_JSON;
    return index;
}

static bool field_is_valid(const struct query_program *program, const struct query_field *field)
{
    size_t names = 1;
    for (size_t i = 0; i < field->path.size; i++) {
        names += field->path.data[i] == '.';
    }
    if ((field->type == QUERY_TYPE_ANY) != program->is_exact || names > LIMIT_QUERY_PATH_NAMES ||
        (field->type == QUERY_TYPE_INTEGER && (field->size < 2 || field->size > 64)) ||
        (field->type == QUERY_TYPE_DECIMAL && field->scale > field->size) ||
        (query_field_is_time(field) && field->scale > QUERY_TIME_DIGITS)) {
        return false;
    }
    if (field->source == QUERY_FROM_KEY) {
        return field->segment < strlen(program->shape) && field->type < QUERY_TYPE_FLOAT;
    }
    return field->source == QUERY_FROM_MEMBER ||
           (field->type == QUERY_TYPE_JSON && !program->projects);
}

static void unpack_fields(struct reader *reader, struct query_program *program)
{
    program->field_count = take(reader, LIMIT_QUERY_FIELDS);
    for (uint32_t i = 0; i < program->field_count && !reader->bad; i++) {
        struct query_field *field = &program->fields[i];
        field->source = take(reader, QUERY_SOURCES - 1);
        field->type = take(reader, QUERY_TYPES - 1);
        field->segment = take(reader, KEY_SHAPE_MAX);
        field->size = take(reader, INT32_MAX);
        field->scale = take(reader, QUERY_SCALE_MAX);
        field->is_required = take(reader, 1);
        field->path = reader_span(reader, take(reader, LIMIT_QUERY_PATH_BYTES));
        reader->bad = reader->bad || !field_is_valid(program, field);
    }
}

/* Returns false if there is no memory. */
static bool unpack_constants(struct reader *reader, struct arena *arena, struct query_step *step)
{
    if (step->constant_count == 0) {
        return true;
    }
    step->constants = arena_try_alloc(arena, step->constant_count * sizeof *step->constants);
    for (uint32_t i = 0; step->constants && i < step->constant_count && !reader->bad; i++) {
        query_value_unpack(reader, &step->constants[i]);
        if (i > 0 && !reader->bad) {
            reader->bad = query_value_compare(&step->constants[i - 1], &step->constants[i]) > 0;
        }
    }
    return step->constants != NULL;
}

/* Returns false if there is no memory. */
static bool unpack_steps(struct reader *reader, struct arena *arena, struct query_program *program)
{
    uint32_t depth = 0, constants_left = LIMIT_QUERY_CONSTANTS;
    program->step_count = take(reader, LIMIT_QUERY_STEPS);
    for (uint32_t i = 0; i < program->step_count && !reader->bad; i++) {
        struct query_step *step = &program->steps[i];
        step->op = take(reader, QUERY_OPERATORS - 1);
        uint32_t operands = step->op == QUERY_NOT ? 1 : 2;
        if (step->op <= QUERY_IS_NULL) {
            operands = 0;
            step->field = take_field(reader, program,
                                     step->op == QUERY_IS_NULL ? QUERY_TYPE_JSON : QUERY_TYPE_TIME);
        } else {
            take(reader, 0);
        }
        step->constant_count = take(reader, constants_left);
        constants_left -= step->constant_count;
        reader->bad |= depth < operands ||
                       (step->op != QUERY_IN && step->constant_count != (step->op < QUERY_IN));
        depth = depth + 1 - operands;
        if (!unpack_constants(reader, arena, step)) {
            return false;
        }
    }
    reader->bad |= program->step_count > 0 && depth != 1;
    return true;
}

static void unpack_aggregate(struct reader *reader, struct query_program *program,
                             struct query_aggregate *aggregate)
{
    aggregate->function = take(reader, QUERY_FUNCTIONS - 1);
    if (aggregate->function == QUERY_COUNT_ROWS) {
        take(reader, 0);
        return;
    }
    aggregate->field = take_field(
        reader, program, aggregate->function == QUERY_COUNT ? QUERY_TYPE_JSON : QUERY_TYPE_TIME);
    enum query_type type = program->fields[aggregate->field].type;
    reader->bad |= aggregate->function == QUERY_SUM && type != QUERY_TYPE_INTEGER &&
                   type != QUERY_TYPE_DECIMAL;
}

static void unpack_columns(struct reader *reader, struct query_program *program)
{
    uint32_t most = program->is_exact ? 0 : LIMIT_QUERY_COLUMNS;
    program->group_count = take(reader, most);
    for (uint32_t i = 0; i < program->group_count; i++) {
        program->groups[i] = take_field(reader, program, QUERY_TYPE_TIME);
    }
    program->aggregate_count = take(reader, most);
    for (uint32_t i = 0; i < program->aggregate_count; i++) {
        unpack_aggregate(reader, program, &program->aggregates[i]);
    }
    program->order_count = take(reader, query_program_aggregates(program) ? 0 : most);
    for (uint32_t i = 0; i < program->order_count; i++) {
        program->orders[i].field = take_field(reader, program, QUERY_TYPE_TIME);
        program->orders[i].is_descending = take(reader, 1);
        program->orders[i].has_nulls_first = take(reader, 1);
    }
    reader->bad |= (program->order_count > 0) != (program->top > 0);
}

static void unpack_head(struct reader *reader, struct query_program *program)
{
    uint32_t flags = take(reader, FLAGS_ALL);
    program->is_exact = flags & FLAG_EXACT;
    program->projects = flags & FLAG_PROJECTS;
    program->keeps_ties = flags & FLAG_TIES;
    program->top = take(reader, LIMIT_QUERY_TOP);
    program->shape_from = take(reader, LIMIT_KEY_BYTES);
    struct span shape = reader_span(reader, take(reader, KEY_SHAPE_MAX));
    if (!reader->bad && shape.size > 0) {
        memcpy(program->shape, shape.data, shape.size);
        reader->bad = !key_shape_is_valid(program->shape);
    }
}

int query_program_unpack(struct span bytes, struct arena *arena, struct query_program **out,
                         struct err *err)
{
    struct reader reader = reader_of(bytes);
    if (bytes.size > LIMIT_QUERY_BYTES) {
        return err_set(err, ERR_BAD_REQUEST, "the query is larger than %d bytes",
                       LIMIT_QUERY_BYTES);
    }
    uint32_t format = reader_u32(&reader);
    if (format > FORMAT_NEW_FIELDS) {
        return err_set(err, ERR_UNSUPPORTED, "the query has the unknown format %u", format);
    }
    reader.bad |= format < FORMAT_FIRST;
    struct query_program *program = arena_try_alloc(arena, sizeof *program);
    if (program) {
        memset(program, 0, sizeof *program);
        unpack_head(&reader, program);
        unpack_fields(&reader, program);
    }
    if (!program || !unpack_steps(&reader, arena, program)) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a query");
    }
    unpack_columns(&reader, program);
    if (reader.bad || reader.left > 0) {
        return err_set(err, ERR_BAD_REQUEST, "the query is malformed or exceeds a limit");
    }
    *out = program;
    return 0;
}
