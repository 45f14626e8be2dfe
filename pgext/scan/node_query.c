/* node_query.c: builds and explains the query of a scan; see node_query.h.
 *
 * I1: The nodes aggregate or rank only if they evaluate every clause. If an argument turns out to be
 *     beyond them, they only filter, by the clauses before that one. An ordered scan is exempt,
 *     because it asks for more rows if it needs them. A list that is only too long is divided
 *     instead, if an index serves it (list_parts.h). */
#include "pgext/cairn_fdw.h"
#include "pgext/scan/node_query.h"
#include "pgext/plan/node_plan.h"
#include "pgext/row/key_filter.h"
#include "pgext/row/view_gap.h"

#include "client/scan/scan_members.h"
#include "query/index_name.h"

#include "nodes/makefuncs.h"
#include "rewrite/rewriteManip.h"
#include "utils/ruleutils.h"

static void *item(const struct node_query *query, enum node_private at)
{
    return list_nth(query->private, at);
}

static int number(const struct node_query *query, enum node_private at)
{
    return intVal(item(query, at));
}

struct node_query *node_query_new(ForeignScanState *node, const struct table *table, List *private,
                                  List *wanted)
{
    struct node_query *query;

    if (private == NIL) {
        return NULL;
    }
    query = palloc0(sizeof *query);
    query->node = node;
    query->table = table;
    query->private = private;
    query->wanted = wanted;
    query->depends = depends_on_plan(item(query, NODE_CLAUSES));
    query->context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw query", ALLOCSET_DEFAULT_SIZES);
    if (item(query, NODE_OUTPUTS) != NIL) {
        query->aggregator =
            node_aggregator_new(node, item(query, NODE_OUTPUTS), item(query, NODE_CLAUSES));
    }
    return query;
}

void node_query_restart(struct node_query *query)
{
    if (node_query_depends(query)) {
        MemoryContextReset(query->context);
        query->is_built = query->has_filter = query->has_reduction = false;
        query->translation = NULL;
        query->parts.count = 0;
    }
}

bool node_query_depends(const struct node_query *query)
{
    return query != NULL && query->depends;
}

const char *node_query_index(const struct node_query *query)
{
    return query != NULL && item(query, NODE_INDEX) != NULL ? strVal(item(query, NODE_INDEX))
                                                            : NULL;
}

bool node_query_beats_numbers(const struct node_query *query)
{
    const char *index = node_query_index(query);

    return index != NULL && (!index_name_is_of_key(index) || number(query, NODE_IS_ORDERED));
}

bool node_query_gathers_lookup(const struct node_query *query)
{
    return node_query_index(query) != NULL && number(query, NODE_GATHERS);
}

List *node_query_order(const struct node_query *query)
{
    return query != NULL && number(query, NODE_IS_ORDERED) ? item(query, NODE_SORTS) : NIL;
}

int64 node_query_limit(const struct node_query *query)
{
    return node_query_sum_limits((List *)item(query, NODE_LIMITS), &query->node->ss.ps);
}

int64 node_query_sum_limits(List *limits, PlanState *parent)
{
    int64 top = 0;
    ListCell *cell;

    foreach (cell, limits) {
        bool isnull;
        Datum value = expression_evaluate(lfirst(cell), parent, &isnull);

        if (isnull ? foreach_current_index(cell) == 0 : DatumGetInt64(value) < 0) {
            return 0;
        }
        top += isnull ? 0 : Min(DatumGetInt64(value), PG_INT32_MAX);
    }
    return top;
}

static bool add_top(struct node_query *query, struct translation *translation)
{
    struct cairn_query *reduction = &query->reduction;
    ListCell *cell;

    foreach (cell, (List *)item(query, NODE_CHECKED)) {
        if (translate_field(translation, lfirst(cell), USE_NULLNESS, InvalidOid) < 0) {
            return false;
        }
    }
    if (!translate_sorts(translation, item(query, NODE_SORTS), query->sorts)) {
        return false;
    }
    reduction->sort_count = list_length(item(query, NODE_SORTS));
    reduction->sort_by = query->sorts;
    reduction->with_ties = number(query, NODE_TIES) != 0;
    if (number(query, NODE_IS_ORDERED)) {
        return true; /* node_query_set_top follows */
    }
    reduction->top = (uint32)node_query_limit(query);
    return reduction->top > 0 && reduction->top <= CAIRN_QUERY_TOP_MAX;
}

static bool add_aggregates(struct node_query *query, struct translation *translation)
{
    if (!node_columns_translate(translation, item(query, NODE_OUTPUTS), &query->columns)) {
        return false;
    }
    query->reduction.group_by = query->columns.group_by;
    query->reduction.group_count = query->columns.group_count;
    query->reduction.aggregates = query->columns.aggregates;
    query->reduction.aggregate_count = query->columns.aggregate_count;
    return true;
}

/* Translates the clauses up to the first that fails. `list` is one of them, or NULL. */
static struct translation *translate_clauses(const struct node_query *query, const Node *list,
                                             bool *is_complete)
{
    struct translation *translation = translation_new(query->table, number(query, NODE_VARNO),
                                                      query->wanted, &query->node->ss.ps);
    ListCell *cell;

    if (translation == NULL) {
        return NULL;
    }
    translation->takes_parameters = true; /* the planner has decided that */
    translation->list.clause = list;
    *is_complete = true;
    foreach (cell, (List *)item(query, NODE_CLAUSES)) {
        *is_complete = *is_complete && translate_clause(translation, lfirst(cell));
    }
    return translation;
}

static struct translation *translate_condition(struct node_query *query, bool *is_complete)
{
    struct translation *whole = translate_clauses(query, NULL, is_complete), *divided;
    bool has_rest = false;

    if (whole == NULL || *is_complete || number(query, NODE_LIST) < 0) {
        return whole;
    }
    divided = translate_clauses(
        query, list_nth(item(query, NODE_CLAUSES), number(query, NODE_LIST)), &has_rest);
    if (divided == NULL || !list_parts_divide(divided, query->list_values_max, &query->parts)) {
        return whole;
    }
    *is_complete = has_rest;
    return divided;
}

static void update_steps(struct node_query *query)
{
    query->filter.step_count = query->reduction.step_count = query->translation->step_count;
    query->has_filter = query->filter.step_count > 0 || query->filter.project;
}

static void build(struct node_query *query)
{
    bool is_complete;
    struct translation *translation = table_key_shape(query->table, query->shape)
                                          ? translate_condition(query, &is_complete)
                                          : NULL;

    if (translation == NULL) {
        return;
    }
    query->translation = translation;
    query->filter = (struct cairn_query){
        .order = number(query, NODE_GATHERS) ? CAIRN_GATHERED : CAIRN_IN_ORDER,
        .fields = translation->fields,
        .field_count = translation->field_count,
        .steps = translation->steps,
        .project = number(query, NODE_PROJECTS) != 0,
        .shape = query->shape,
        .shape_from = query->table->prefix_size,
    };
    query->reduction = query->filter;
    update_steps(query);
    query->has_reduction =
        (is_complete || number(query, NODE_IS_ORDERED)) &&
        (query->aggregator != NULL ? add_aggregates(query, translation)
                                   : item(query, NODE_SORTS) != NIL && add_top(query, translation));
    query->reduction.field_count = translation->field_count;
    query->clauses_end = translation_mark(translation);
}

/* Returns false if the nodes are to get no query. */
static bool prepare(struct node_query *query)
{
    if (query == NULL || !node_pushdown_is_on) {
        return false;
    }
    if (!query->is_built) {
        MemoryContext old = MemoryContextSwitchTo(query->context);

        build(query);
        query->is_built = true;
        MemoryContextSwitchTo(old);
    }
    return true;
}

bool node_query_set_top(struct node_query *query, uint32 top)
{
    bool is_pushed = prepare(query);

    if (query->translation != NULL) {
        translation_rewind(query->translation, query->clauses_end);
        update_steps(query);
    }
    query->reduction.top = is_pushed ? top : 0;
    return query->has_reduction && query->reduction.top > 0;
}

bool node_query_narrow(struct node_query *query, enum cairn_step_op op, Datum value)
{
    List *first = linitial((List *)item(query, NODE_SORTS));
    MemoryContext old = MemoryContextSwitchTo(query->context);
    bool is_narrowed =
        query->has_reduction && translate_position(query->translation, &query->sorts[0], op, value,
                                                   exprType(linitial(first)));

    MemoryContextSwitchTo(old);
    if (is_narrowed) {
        query->filter.field_count = query->reduction.field_count;
        update_steps(query);
    }
    return is_narrowed;
}

int node_query_count_parts(const struct node_query *query)
{
    return Max(query->parts.count, 1);
}

void node_query_select_part(struct node_query *query, int part)
{
    if (query->parts.count > 0) {
        list_parts_select(&query->parts, part, query->translation);
    }
}

const struct cairn_query *node_query_get(struct node_query *query, bool may_reduce)
{
    if (!prepare(query)) {
        return NULL;
    }
    may_reduce = may_reduce && (query->aggregator != NULL || query->reduction.top > 0);
    return query->has_reduction && may_reduce ? &query->reduction
           : query->has_filter                ? &query->filter
                                              : NULL;
}

void node_query_add_counts(struct node_counts *counts, const struct merged_scan *merged)
{
    for (int i = 0; i < merged->count; i++) {
        const struct cairn_scan *scan = merged->inputs[i].scan;
        struct cairn_query_counts more = cairn_scan_query_counts(scan);

        counts->examined += more.examined;
        counts->sent += more.sent;
        counts->has_used_index |= cairn_scan_index(scan) != 0;
        counts->possible_fields |= cairn_scan_possible_fields(scan);
    }
}

/* Returns true if the nodes have looked for the column's member, and never found it. */
static bool is_absent_on_nodes(const struct node_query *query, const struct column *column)
{
    for (size_t i = 0; i < query->filter.field_count; i++) {
        const struct cairn_field *field = &query->filter.fields[i];

        if (field->source == CAIRN_FROM_MEMBER && strcmp(field->path, column->field) == 0) {
            return (query->counts.possible_fields >> i & 1) == 0;
        }
    }
    return false;
}

void node_query_note_members(const struct node_query *query)
{
    ListCell *cell;

    if (query == NULL || query->table->members == NULL || query->counts.examined == 0) {
        return;
    }
    foreach(cell, query->wanted)
    {
        bool is_absent = is_absent_on_nodes(query, table_column(query->table, lfirst_int(cell)));

        if (!is_absent || query->counts.examined > query->counts.sent) {
            view_members_note(query->table->members, lfirst_int(cell) - 1, !is_absent);
        }
    }
}

/* --- EXPLAIN */

bool node_query_number_parameters(Node *node, void *named)
{
    if (node != NULL && IsA(node, Param) && !list_member_int(named, ((Param *)node)->paramid)) {
        ((Param *)node)->paramkind = PARAM_EXTERN;
    }
    return node != NULL && expression_tree_walker(node, node_query_number_parameters, named);
}

static char *describe(const struct node_query *query, Node *expression)
{
    Node *copy = copyObject(expression);

    node_query_number_parameters(copy, NIL);
    ChangeVarNodes(copy, number(query, NODE_VARNO), 1, 0);
    if (IsA(copy, Aggref)) {
        ((Aggref *)copy)->aggsplit = AGGSPLIT_SIMPLE; /* omits the word PARTIAL */
    }
    return deparse_expression(copy, deparse_context_for(query->table->name, query->table->relid),
                              false, false);
}

static void explain_list(const char *label, List *texts, ExplainState *es)
{
    if (texts != NIL) {
        ExplainPropertyList(label, texts, es);
    }
}

static void explain_top(const struct node_query *query, ExplainState *es)
{
    List *texts = NIL;
    ListCell *cell;

    foreach (cell, (List *)item(query, NODE_SORTS)) {
        List *sort = lfirst(cell);
        bool is_descending = intVal(lsecond(sort)), has_nulls_first = intVal(lthird(sort));

        texts = lappend(texts, psprintf("%s%s%s", describe(query, linitial(sort)),
                                        is_descending ? " DESC" : "",
                                        is_descending == has_nulls_first ? ""
                                        : has_nulls_first                ? " NULLS FIRST"
                                                                         : " NULLS LAST"));
    }
    explain_list(number(query, NODE_IS_ORDERED) ? "Node Order" : "Node Top Rows By", texts, es);
}

void node_query_explain(const struct node_query *query, const struct node_counts *counts,
                        ExplainState *es)
{
    List *clauses = item(query, NODE_CLAUSES), *members = NIL, *groups = NIL, *aggregates = NIL;
    ListCell *cell;

    if (query->aggregator != NULL) { /* PostgreSQL names no table for such a scan */
        ExplainPropertyText("Foreign Table", query->table->name, es);
    }
    if (clauses != NIL) {
        ExplainPropertyText("Node Filter", describe(query, (Node *)make_ands_explicit(clauses)),
                            es);
    }
    foreach (cell, number(query, NODE_PROJECTS) ? query->wanted : NIL) {
        const struct column *column = table_column(query->table, lfirst_int(cell));

        if (column->role == ROLE_FIELD) {
            members = lappend(members, pstrdup(column->field));
        }
    }
    foreach (cell, (List *)item(query, NODE_OUTPUTS)) {
        List **list = IsA(lfirst(cell), Aggref) ? &aggregates : &groups;

        *list = lappend(*list, describe(query, lfirst(cell)));
    }
    explain_list("Node Members", members, es);
    explain_list("Node Group Key", groups, es);
    explain_list("Node Aggregates", aggregates, es);
    explain_top(query, es);
    if (counts != NULL) {
        uint64 examined = counts->examined + counts->unqueried;

        if (node_query_index(query) != NULL && examined > 0 && !counts->has_used_index) {
            ExplainPropertyBool("Node Index Used", false, es);
        }
        ExplainPropertyUInteger("Node Rows Examined", NULL, examined, es);
        ExplainPropertyUInteger("Node Rows Sent", NULL, counts->sent + counts->unqueried, es);
        if (query->parts.count > 1) {
            ExplainPropertyInteger("List Parts", NULL, query->parts.count, es);
        }
        if (counts->slices > 0) {
            ExplainPropertyUInteger("Slices", NULL, counts->slices, es);
        }
    }
}
