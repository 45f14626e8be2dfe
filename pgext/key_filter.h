/* key_filter.h: evaluates conditions on key columns before a row's value is decoded. */
#ifndef PGEXT_KEY_FILTER_H
#define PGEXT_KEY_FILTER_H

#include "cairn_fdw.h"
#include "option.h"

struct key_filter {
    ExprState *condition; /* NULL: every key passes */
    bool depends;         /* the rest of the plan has a say in it */
    ExprContext *context;
    PlanState *plan;
};

/* Does the expression, or one of a list, have other values from run to run of its scan? */
extern bool depends_on_plan(Node *node);
/* Takes the conditions of the scan's plan that need key columns alone. */
extern void key_filter_init(struct key_filter *filter, const struct table *table,
                            ForeignScanState *node);
/* The slot's key columns are set; it is empty afterwards, and its values stay. */
extern bool key_filter_passes(const struct key_filter *filter, TupleTableSlot *slot);

#endif
