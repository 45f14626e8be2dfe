#include "pgext/index/index_fit.h"

#include "query/index_match.h"

static struct query_field field_of(const struct cairn_field *field)
{
    return (struct query_field){ .source = (enum query_source)field->source,
                                 .type = (enum query_type)field->type,
                                 .path = span_of(field->path, strlen(field->path)),
                                 .segment = field->segment,
                                 .size = field->size,
                                 .scale = field->scale,
                                 .is_required = field->required };
}

/* Any constant will do, because the match does not depend on its value. */
static void fill_program(const struct cairn_query *query, struct query_value *constant,
                         struct query_program *out)
{
    *out = (struct query_program){ .shape_from = query->shape_from,
                                   .top = query->sort_count > 0,
                                   .field_count = (uint32_t)query->field_count,
                                   .step_count = (uint32_t)query->step_count,
                                   .order_count = (uint32_t)query->sort_count };
    for (size_t i = 0; i < query->field_count; i++) {
        out->fields[i] = field_of(&query->fields[i]);
    }
    for (size_t i = 0; i < query->step_count; i++) {
        const struct cairn_step *step = &query->steps[i];

        out->steps[i] = (struct query_step){ (enum query_operator)step->op, step->field, constant,
                                             step->op <= CAIRN_STEP_IN };
    }
    for (size_t i = 0; i < query->sort_count; i++) {
        const struct cairn_sort *sort = &query->sort_by[i];

        out->orders[i] = (struct query_order){ sort->field, sort->descending, sort->nulls_first };
    }
}

struct index_fit index_fit_of(const struct cairn_index *index, const struct cairn_query *query)
{
    struct index_definition definition = { .prefix = span_of(index->prefix, index->prefix_size),
                                           .field_count = (uint32_t)index->field_count };
    struct query_value constant = { .kind = QUERY_NUMBER };
    struct query_program program;
    struct index_match match;
    struct index_fit fit = { 0 };

    for (size_t i = 0; i < index->field_count; i++) {
        definition.fields[i] = field_of(&index->fields[i]);
    }
    fill_program(query, &constant, &program);
    if (!index_match(&definition, &program, &match)) {
        return fit;
    }
    fit.score = index_match_score(&match);
    fit.is_single = match.bound_count == index->field_count;
    fit.is_ordered = match.order_count > 0;
    for (uint32_t i = 0; i < match.bound_count + match.has_range; i++) {
        fit.bounded |= match.uses[i].fields;
        fit.is_single &= !match.uses[i].bounds.has_null;
    }
    return fit;
}

bool index_fit_has_rows(const struct cairn_index *index, const char *rest)
{
    return index_match_prefix(index->shape, rest);
}
