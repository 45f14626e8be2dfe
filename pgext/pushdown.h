/* pushdown.h: chooses, at plan time, which clauses become keys or key ranges. */
#ifndef PGEXT_PUSHDOWN_H
#define PGEXT_PUSHDOWN_H

#include "cairn_fdw.h"
#include "option.h"

enum clause_kind {
    CLAUSE_EQ,
    CLAUSE_ANY,
    CLAUSE_LT,
    CLAUSE_LE,
    CLAUSE_GE,
    CLAUSE_GT,
    CLAUSE_PREFIX,
    CLAUSE_LIKE,
    CLAUSE_REGEX
};

/* A clause that narrows the keys: "key column `key_number` kind argument". */
struct key_clause {
    enum clause_kind kind;
    int key_number;
    Expr *argument;
    RestrictInfo *rinfo;
    bool is_exact; /* the keys or range say all that the clause says */
};

enum strategy { STRATEGY_POINT, STRATEGY_MULTI, STRATEGY_PREFIX, STRATEGY_RANGE, STRATEGY_FULL };

/* The chosen way: which clauses are used. */
struct access {
    enum strategy strategy;
    List *branches;  /* List * of struct key_clause *: one, or one for each arm of an OR */
    List *narrowing; /* RestrictInfo *: the query's clauses that these are of */
    List *exact;     /* those of them that need no filter */
    double requests; /* expected number of keys (POINT, MULTI) or ranges */
};

/* The clauses of all branches one after another: what a plan carries. */
struct access_lists {
    List *expressions;                    /* the arguments */
    List *kinds, *key_numbers, *branches; /* integers, of each */
};
extern struct access_lists access_lists_of(const struct access *access);

extern void pushdown_choose(PlannerInfo *root, RelOptInfo *rel, const struct table *table,
                            List *rinfos, struct access *out);
/* Does the access read less than the other? */
extern bool pushdown_is_narrower(const struct access *access, const struct access *than);
extern bool pushdown_match_key(const struct table *table, Index relid, Node *node, int *key_number);
extern const char *strategy_name(enum strategy strategy);

#endif
