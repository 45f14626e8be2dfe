/* A query's program: what a scan asks the nodes to compute for each record. README.md describes its
 * meaning. The enums have the values of their counterparts in cairn.h.
 *
 * A client fills in a struct query_program and packs it. Only a program that query_program_unpack
 * has returned may be run, in the client too, so there is one place that validates.
 *
 * In the packed form, all numbers have 32 bits, little-endian. A string or a list is its length,
 * and then its bytes or elements. query_value.h has the form of a constant, and base/limits.h the
 * limits.
 *
 *   head         format (1 or 2); flags (1 exact, 2 projects, 4 keeps ties); N; shape_from; shape
 *   fields       source, type, key segment, size, scale, required, path
 *   steps        operator, field, list of constants in ascending order
 *   groups       field
 *   aggregates   function, field
 *   order        field, descending, nulls first
 *
 * A program has format 2 if it judges records by a `char(n)` or a rounded time. */
#ifndef QUERY_QUERY_PROGRAM_H
#define QUERY_QUERY_PROGRAM_H

#include "base/err.h"
#include "base/limits.h"
#include "base/mem.h"
#include "query/query_value.h"
#include "wire/key_shape.h"

enum query_source { QUERY_FROM_MEMBER, QUERY_FROM_KEY, QUERY_FROM_VALUE, QUERY_SOURCES };

enum query_type {
    QUERY_TYPE_BOOLEAN,
    QUERY_TYPE_INTEGER,
    QUERY_TYPE_DECIMAL,
    QUERY_TYPE_TEXT,
    QUERY_TYPE_UUID,
    QUERY_TYPE_DATE,
    QUERY_TYPE_LOCAL_TIME,
    QUERY_TYPE_TIME,
    QUERY_TYPE_FLOAT, /* this and the next can only be tested for null, and counted */
    QUERY_TYPE_JSON,
    QUERY_TYPE_ANY, /* only in an exact program */
    QUERY_TYPES,
};

struct query_field {
    enum query_source source;
    enum query_type type;
    struct span path;     /* of a member */
    uint32_t segment;     /* of the key */
    uint32_t size, scale; /* as in cairn.h; the functions below give `scale` two more meanings */
    bool is_required;     /* a record without this member is undecided */
    bool is_used; /* set by query_program_unpack: its value is needed, not only its validity */
};

enum { QUERY_TIME_DIGITS = 6 };

/* A *padded* text is SQL's char(n): its trailing spaces are no part of its value. */
static inline bool query_field_is_padded(const struct query_field *field)
{
    return field->type == QUERY_TYPE_TEXT && field->scale > 0;
}

/* A time converts only if the last `scale` digits of its microseconds are zero. Its reader would
 * round any other. */
static inline bool query_field_is_time(const struct query_field *field)
{
    return field->type == QUERY_TYPE_LOCAL_TIME || field->type == QUERY_TYPE_TIME;
}

/* Whether the field uses one of these two meanings of `scale`. */
static inline bool query_field_is_new(const struct query_field *field)
{
    return query_field_is_padded(field) || (query_field_is_time(field) && field->scale > 0);
}

enum query_operator {
    QUERY_EQ,
    QUERY_NE,
    QUERY_LT,
    QUERY_LE,
    QUERY_GT,
    QUERY_GE,
    QUERY_IN,
    QUERY_IS_NULL,
    QUERY_AND,
    QUERY_OR,
    QUERY_NOT,
    QUERY_OPERATORS,
};

/* One step of the condition, which is in postfix order. */
struct query_step {
    enum query_operator op;
    uint32_t field;
    struct query_value *constants; /* one for a comparison, any number for QUERY_IN */
    uint32_t constant_count;
};

enum query_function {
    QUERY_COUNT_ROWS,
    QUERY_COUNT,
    QUERY_SUM,
    QUERY_MIN,
    QUERY_MAX,
    QUERY_FUNCTIONS,
};

struct query_aggregate {
    enum query_function function;
    uint32_t field;
};

struct query_order {
    uint32_t field;
    bool is_descending, has_nulls_first;
};

struct query_program {
    bool is_exact; /* a value that is no JSON object does not match, instead of being undecided */
    bool projects; /* matching records are sent with only the members that fields refer to */
    bool keeps_ties;
    char shape[KEY_SHAPE_MAX + 1]; /* keys of another shape are undecided; empty: no test */
    uint32_t shape_from;
    uint32_t top; /* 0 exactly if order_count is 0 */
    uint32_t field_count, step_count, group_count, aggregate_count, order_count;
    struct query_field fields[LIMIT_QUERY_FIELDS];
    struct query_step steps[LIMIT_QUERY_STEPS];
    uint32_t groups[LIMIT_QUERY_COLUMNS]; /* fields */
    struct query_aggregate aggregates[LIMIT_QUERY_COLUMNS];
    struct query_order orders[LIMIT_QUERY_COLUMNS];
};

static inline bool query_program_aggregates(const struct query_program *program)
{
    return program->group_count + program->aggregate_count > 0;
}

/* Packs the program into the arena, after sorting the constants of each step. Returns 0, ERR_LIMIT
 * or ERR_NO_MEMORY. */
int query_program_pack(struct query_program *program, struct arena *arena, struct span *out);

/* Validates and unpacks a program into the arena. It borrows from `bytes`. Returns 0,
 * ERR_BAD_REQUEST, ERR_NO_MEMORY, or ERR_UNSUPPORTED for the format of a later release. */
int query_program_unpack(struct span bytes, struct arena *arena, struct query_program **out,
                         struct err *err);

#endif
