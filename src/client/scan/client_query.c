/* Converts struct cairn_query to a program; see client_query.h. */
#include "client/scan/client_query.h"

#include "query/query_where.h"

#define SAME(a, b) ((int)(a) == (int)(b))
_Static_assert(SAME(CAIRN_DATUM_TEXT, QUERY_TEXT) && SAME(CAIRN_FROM_VALUE, QUERY_FROM_VALUE) &&
                   SAME(CAIRN_FIELD_JSON, QUERY_TYPE_JSON) && SAME(CAIRN_STEP_NOT, QUERY_NOT) &&
                   SAME(CAIRN_AGGREGATE_MAX, QUERY_MAX),
               "cairn.h and query/ number alike");
_Static_assert(SAME(CAIRN_QUERY_FIELDS_MAX, LIMIT_QUERY_FIELDS) &&
                   SAME(CAIRN_QUERY_STEPS_MAX, LIMIT_QUERY_STEPS) &&
                   SAME(CAIRN_QUERY_CONSTANTS_MAX, LIMIT_QUERY_CONSTANTS) &&
                   SAME(CAIRN_QUERY_COLUMNS_MAX, LIMIT_QUERY_COLUMNS) &&
                   SAME(CAIRN_QUERY_TOP_MAX, LIMIT_QUERY_TOP) &&
                   SAME(CAIRN_QUERY_PATH_BYTES_MAX, LIMIT_QUERY_PATH_BYTES) &&
                   SAME(CAIRN_QUERY_PATH_NAMES_MAX, LIMIT_QUERY_PATH_NAMES) &&
                   CAIRN_QUERY_TEXT_BYTES_MAX * 2 <= LIMIT_QUERY_BYTES,
               "cairn.h states the limits");

int cairn_where_check(const char *where, size_t size, const char **message, size_t *offset)
{
    struct arena arena = { 0 };
    struct query_where_error error;
    struct span packed;
    int status = query_where_compile(span_of(where, size), &arena, &packed, &error);
    arena_fini(&arena);
    if (status == ERR_USAGE) {
        *message = error.message;
        *offset = error.offset;
    }
    return status;
}

void client_query_visit_members(const char *where, void (*visit)(void *arg, struct span path),
                                void *arg)
{
    struct arena arena = { 0 };
    struct query_where_error error;
    struct query_program *program;
    struct span packed;
    struct err err;
    if (query_where_compile(span_of_string(where), &arena, &packed, &error) == 0 &&
        query_program_unpack(packed, &arena, &program, &err) == 0) {
        for (uint32_t i = 0; i < program->field_count; i++) {
            visit(arg, program->fields[i].path);
        }
    }
    arena_fini(&arena);
}

static int convert_step(const struct cairn_step *from, struct arena *arena, struct query_step *to)
{
    if (from->constant_count > LIMIT_QUERY_CONSTANTS) {
        return ERR_LIMIT;
    }
    *to = (struct query_step){
        .op = (enum query_operator)from->op,
        .field = from->field,
        .constants = arena_try_alloc(arena, (from->constant_count + 1) * sizeof *to->constants),
        .constant_count = (uint32_t)from->constant_count,
    };
    if (!to->constants) {
        return ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < from->constant_count; i++) {
        const struct cairn_datum *datum = &from->constants[i];
        struct query_value *value = &to->constants[i];
        if ((unsigned)datum->kind > CAIRN_DATUM_TEXT || datum->scale > QUERY_SCALE_MAX) {
            return ERR_USAGE;
        }
        *value = (struct query_value){ .kind = (enum query_kind)datum->kind };
        if (datum->kind == CAIRN_DATUM_TEXT) {
            value->text = span_of(datum->text, datum->text_size);
        } else if (datum->kind != CAIRN_DATUM_NULL) {
            value->number = datum->number;
            value->scale = datum->scale;
        }
    }
    return 0;
}

static void convert_columns(const struct cairn_query *query, struct query_program *program)
{
    for (; program->field_count < query->field_count; program->field_count++) {
        const struct cairn_field *field = &query->fields[program->field_count];
        program->fields[program->field_count] = (struct query_field){
            .source = (enum query_source)field->source,
            .type = (enum query_type)field->type,
            .path = span_of_string(field->path ? field->path : ""),
            .segment = field->segment,
            .size = field->size,
            .scale = field->scale,
            .is_required = field->required,
        };
    }
    for (; program->group_count < query->group_count; program->group_count++) {
        program->groups[program->group_count] = query->group_by[program->group_count];
    }
    for (; program->aggregate_count < query->aggregate_count; program->aggregate_count++) {
        const struct cairn_aggregate *aggregate = &query->aggregates[program->aggregate_count];
        program->aggregates[program->aggregate_count] =
            (struct query_aggregate){ (enum query_function)aggregate->function, aggregate->field };
    }
    for (; program->order_count < query->sort_count; program->order_count++) {
        const struct cairn_sort *sort = &query->sort_by[program->order_count];
        program->orders[program->order_count] =
            (struct query_order){ sort->field, sort->descending, sort->nulls_first };
    }
}

static int convert(const struct cairn_query *query, struct arena *arena,
                   struct query_program *program)
{
    struct span shape = span_of_string(query->shape ? query->shape : "");
    if (query->field_count > LIMIT_QUERY_FIELDS || query->step_count > LIMIT_QUERY_STEPS ||
        query->group_count > LIMIT_QUERY_COLUMNS || query->aggregate_count > LIMIT_QUERY_COLUMNS ||
        query->sort_count > LIMIT_QUERY_COLUMNS || query->top > LIMIT_QUERY_TOP ||
        shape.size > KEY_SHAPE_MAX) {
        return ERR_LIMIT;
    }
    *program = (struct query_program){ .projects = query->project,
                                       .keeps_ties = query->with_ties,
                                       .shape_from = query->shape_from,
                                       .top = query->top,
                                       .step_count = (uint32_t)query->step_count };
    memcpy(program->shape, shape.data, shape.size);
    convert_columns(query, program);
    int status = 0;
    for (size_t i = 0; status == 0 && i < query->step_count; i++) {
        status = convert_step(&query->steps[i], arena, &program->steps[i]);
    }
    return status;
}

int client_query_pack(const struct cairn_query *query, struct arena *arena, struct span *packed)
{
    if (query->where) {
        struct query_where_error error;
        bool has_more = query->field_count || query->step_count || query->group_count ||
                        query->aggregate_count || query->top || query->project || query->shape;
        return has_more ? ERR_USAGE
                        : query_where_compile(span_of(query->where, query->where_size), arena,
                                              packed, &error);
    }
    struct query_program *program = arena_try_alloc(arena, sizeof *program);
    int status = program ? convert(query, arena, program) : ERR_NO_MEMORY;
    return status != 0 ? status : query_program_pack(program, arena, packed);
}
