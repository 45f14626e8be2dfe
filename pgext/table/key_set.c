/* key_set.c: computes the keys or key ranges that a scan reads, from the current values of its
 * arguments.
 *
 * The arguments are grouped in branches: one for each arm of an OR, otherwise just one. The result
 * is the union of all branches. Within a branch, a json table's key columns are processed in order,
 * and key prefixes are built up:
 *
 *   =, IN, = ANY      each value extends each prefix built so far
 *   < <= >= >, …      the first column without an equality narrows the keys after each prefix
 *                     (column_ranges), and later columns are ignored
 *
 * If every column has an equality, the prefixes are complete keys. Otherwise each gives ranges. The
 * ranges depend on how the column's type is written in a key segment (segment.c):
 *
 *   uuid, timestamptz,   The text sorts like the values: one range.
 *   bytea, boolean
 *   date                 The text sorts like the values for the years 1 to 9999: one range. If
 *                        there is only one bound, a "sparse" range covers the other side of it.
 *                        There, dates such as "10000-01-01" or "0044-03-15 BC" may match,
 *                        although ordinary dates do not.
 *   integers             Numbers of equal length sort like their text: one range for each
 *                        number of digits, or single keys if there are few. For somewhat more, one
 *                        range with `numbers`, whose keys the nodes form.
 *   text                 Only the fixed prefix of a pattern narrows the range.
 *
 * An integer range with two bounds is a Multi Get for up to 128 values. For up to 2,048 it is a
 * scan of numbered keys, and beyond that a plain scan. That limit is 8,192 if the table is
 * *crowded*: it has over ten times as many rows as the upper bound, so a scan would mostly find
 * longer numbers. Numbered keys are not used in an OR, with a better index, or in SERIALIZABLE. A
 * crowded table then has a Multi Get for up to 1,024.
 *
 * I1: Every key that can match is in the set. The set may contain others. The planner decides for
 *     which clauses it is exact (pushdown.c, I1).
 * I2: Keys and ranges are in ascending order and do not overlap. */
#include "pgext/cairn_fdw.h"
#include "pgext/table/key_set.h"
#include "pgext/table/option.h"
#include "pgext/row/segment.h"
#include "pgext/row/text.h"

#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/date.h"
#include "utils/datetime.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"
#include "utils/varlena.h"

/* Each range costs a request, so more ranges than this are merged into one that covers them all. */
enum { RANGES_MAX = 256 };
/* A range of at most this many integers is read as single keys, or else as numbered keys. The second
 * limits apply if a scan would mostly find longer numbers, as it finds 10010 between 1001 and 2000. */
enum { SPAN_KEYS_MAX = 128, CROWDED_SPAN_KEYS_MAX = CAIRN_TENTATIVE_KEYS_MAX };
enum { SPAN_NUMBERS_MAX = 2048, CROWDED_SPAN_NUMBERS_MAX = CAIRN_NUMBERS_MAX };

struct prefixes {
    StringInfoData *items;
    int count;
};

int key_compare(const char *a, int a_size, const char *b, int b_size)
{
    int order = memcmp(a, b, Min(a_size, b_size));

    return order != 0 ? order : (a_size > b_size) - (a_size < b_size);
}

bool key_range_contains(const struct key_range *range, const char *key, int size)
{
    return key_compare(range->from.data, range->from.len, key, size) <= 0 &&
           (range->to.len == 0 || key_compare(key, size, range->to.data, range->to.len) < 0);
}

static bool range_is_empty(const struct key_range *range)
{
    return range->to.len > 0 &&
           key_compare(range->from.data, range->from.len, range->to.data, range->to.len) >= 0;
}

static void *grow(void *items, int *capacity, int count, size_t size)
{
    if (count < *capacity) {
        return items;
    }
    *capacity = Max(*capacity * 2, 16);
    return items == NULL ? palloc(size * *capacity) : repalloc_huge(items, size * *capacity);
}

/* --- Adding keys and ranges */

static void add_range(struct key_set *set, const struct key_range *range)
{
    if (!range_is_empty(range)) {
        set->ranges =
            grow(set->ranges, &set->range_capacity, set->range_count, sizeof *set->ranges);
        set->ranges[set->range_count++] = *range;
    }
}

/* Adds a key, unless it is empty or too long and therefore cannot exist. */
static void add_key(struct key_set *set, const StringInfoData *key)
{
    if (key->len > 0 && key->len <= CAIRN_KEY_BYTES_MAX) {
        set->keys = grow(set->keys, &set->key_capacity, set->key_count, sizeof *set->keys);
        set->keys[set->key_count++] = (struct key_item){ key->data, key->len };
    }
}

static void copy_text(StringInfo to, const char *bytes, int size)
{
    initStringInfo(to);
    appendBinaryStringInfo(to, bytes, size);
}

static void raise_from(struct key_range *range, StringInfo from)
{
    if (key_compare(from->data, from->len, range->from.data, range->from.len) > 0) {
        resetStringInfo(&range->from);
        appendBinaryStringInfo(&range->from, from->data, from->len);
    }
}

/* Lowers the range's upper bound to `to`. An empty bound means no bound. */
static void lower_to(struct key_range *range, StringInfo to)
{
    if (to->len > 0 &&
        (range->to.len == 0 || key_compare(to->data, to->len, range->to.data, range->to.len) < 0)) {
        resetStringInfo(&range->to);
        appendBinaryStringInfo(&range->to, to->data, to->len);
    }
}

static void narrow_to_prefix(struct key_range *range, StringInfo prefix)
{
    raise_from(range, prefix);
    prefix->len = prefix_successor(prefix->data, prefix->len);
    lower_to(range, prefix);
}

/* Initializes the range to all keys with this prefix. */
static void range_of_prefix(struct key_range *range, const char *prefix, int size)
{
    StringInfoData begin;

    copy_text(&begin, prefix, size);
    range->is_sparse = false;
    initStringInfo(&range->from);
    initStringInfo(&range->to);
    narrow_to_prefix(range, &begin);
}

/* --- Patterns */

/* Appends the fixed prefix of a LIKE pattern. Sets *is_whole if the pattern has no wildcards, in
 * which case the prefix is the whole text. */
static void like_prefix(StringInfo out, const char *pattern, int size, bool *is_whole)
{
    *is_whole = true;
    for (int i = 0; i < size; i++) {
        if (pattern[i] == '%' || pattern[i] == '_') {
            *is_whole = false;
            return;
        }
        if (pattern[i] == '\\' && i + 1 < size) {
            i++;
        }
        appendStringInfoChar(out, pattern[i]);
    }
}

/* Appends, in UTF-8, the prefix that every match of the pattern must have. Appends nothing if there
 * is no fixed prefix. */
static void pattern_prefix(StringInfo out, const struct key_argument *argument, bool *is_whole)
{
    struct varlena *bytes = PG_DETOAST_DATUM_PACKED(argument->value);
    const char *pattern = VARDATA_ANY(bytes);
    int size = VARSIZE_ANY_EXHDR(bytes);

    *is_whole = false;
    if (argument->kind == CLAUSE_REGEX) {
        char *fixed = regexp_fixed_prefix((text *)bytes, false, C_COLLATION_OID, is_whole);

        *is_whole = false; /* '^abc$' is treated as '^abc' */
        pattern = fixed != NULL ? fixed : "";
        size = strlen(pattern);
    }
    if (argument->type != BYTEAOID) {
        pattern = text_to_cluster(pattern, size, &size);
    }
    if (argument->kind == CLAUSE_LIKE) {
        like_prefix(out, pattern, size, is_whole);
    } else {
        appendBinaryStringInfo(out, pattern, size);
    }
}

static bool is_pattern(enum clause_kind kind)
{
    return kind == CLAUSE_PREFIX || kind == CLAUSE_LIKE || kind == CLAUSE_REGEX;
}

/* --- Raw tables: one key column, whose bytes are the key */

static void apply_raw(const struct table *table, const struct key_argument *argument,
                      struct key_range *range)
{
    enum clause_kind kind = argument->kind;
    StringInfoData bound;

    copy_text(&bound, table->prefix, table->prefix_size);
    if (is_pattern(kind)) {
        bool is_whole;

        pattern_prefix(&bound, argument, &is_whole);
        if (!is_whole) {
            narrow_to_prefix(range, &bound);
            return;
        }
        kind = CLAUSE_EQ;
    } else {
        segment_append(&bound, FORMAT_RAW, argument->type, argument->value);
    }
    switch (kind) {
    case CLAUSE_GE:
        raise_from(range, &bound);
        break;
    case CLAUSE_LT:
        if (bound.len == 0) { /* nothing is less than the empty string */
            appendStringInfoChar(&bound, '\0');
            raise_from(range, &bound);
        }
        lower_to(range, &bound);
        break;
    case CLAUSE_GT:
        appendStringInfoChar(&bound, '\0');
        raise_from(range, &bound);
        break;
    case CLAUSE_LE:
        appendStringInfoChar(&bound, '\0');
        lower_to(range, &bound);
        break;
    default: /* equality: a range that holds only this key */
        raise_from(range, &bound);
        appendStringInfoChar(&bound, '\0');
        lower_to(range, &bound);
    }
}

static void add_raw(const struct table *table, const struct key_argument *arguments, int count,
                    struct key_set *set)
{
    struct key_range range;

    range_of_prefix(&range, table->prefix, table->prefix_size);
    for (int i = 0; i < count; i++) {
        apply_raw(table, &arguments[i], &range);
    }
    add_range(set, &range);
}

/* --- Typed columns */

/* The conditions on one key column other than equality. */
struct bounds {
    const struct key_argument *low, *high; /* the last of each kind; others remain filters */
    const struct key_argument *pattern;
};

static int64 integer_of(const struct key_argument *argument)
{
    return argument->type == INT2OID   ? DatumGetInt16(argument->value)
           : argument->type == INT4OID ? DatumGetInt32(argument->value)
                                       : DatumGetInt64(argument->value);
}

/* Adds the range from prefix + low to prefix + high, including keys that continue with '/' after
 * `high`. A NULL bound leaves that side open within the prefix. */
static void add_between(struct key_set *set, const StringInfoData *prefix, const char *low,
                        const char *high)
{
    struct key_range range;

    range_of_prefix(&range, prefix->data, prefix->len);
    if (low != NULL) {
        appendStringInfoString(&range.from, low);
    }
    if (high != NULL) {
        resetStringInfo(&range.to);
        appendBinaryStringInfo(&range.to, prefix->data, prefix->len);
        appendStringInfo(&range.to, "%s%c", high, '/' + 1);
    }
    add_range(set, &range);
}

/* Adds the numbers with this sign whose magnitudes are from low to high, as one range for each
 * number of digits. */
static void add_magnitudes(struct key_set *set, const StringInfoData *prefix, const char *sign,
                           uint64 low, uint64 high)
{
    for (uint64 first = 1, digits = 1; low <= high; digits++, first *= 10) {
        uint64 last = digits < 20 ? first * 10 - 1 : PG_UINT64_MAX;

        if (low <= last) {
            add_between(set, prefix, psprintf("%s" UINT64_FORMAT, sign, low),
                        psprintf("%s" UINT64_FORMAT, sign, Min(high, last)));
            if (high <= last) {
                break;
            }
            low = last + 1;
        }
    }
}

static void add_integers(struct key_set *set, const StringInfoData *prefix, int64 low, int64 high)
{
    if (low > high) {
        return;
    }
    if (low < 0) {
        add_magnitudes(set, prefix, "-", high < 0 ? -(uint64)high : 1, -(uint64)low);
    }
    if (high >= 0) {
        add_magnitudes(set, prefix, "", Max(low, 0), high);
    }
}

/* Compares a bound with the values that a key can hold. Returns -1 if it is below them, 1 if it is
 * above them, and otherwise 0. Only timestamps can be out of range. */
static int time_side(const struct key_argument *argument)
{
    StringInfoData text;

    if (argument->type != TIMESTAMPTZOID) {
        return 0;
    }
    initStringInfo(&text);
    if (segment_append(&text, FORMAT_JSON, argument->type, argument->value)) {
        return 0;
    }
    return DatumGetTimestampTz(argument->value) < 0 ? -1 : 1;
}

static void add_ordered(struct key_set *set, const StringInfoData *prefix,
                        const struct bounds *bounds)
{
    StringInfoData low, high;
    int low_side = bounds->low != NULL ? time_side(bounds->low) : -1;
    int high_side = bounds->high != NULL ? time_side(bounds->high) : 1;

    if (low_side > 0 || high_side < 0) {
        return;
    }
    initStringInfo(&low);
    initStringInfo(&high);
    if (low_side == 0) {
        segment_append(&low, FORMAT_JSON, bounds->low->type, bounds->low->value);
    }
    if (high_side == 0) {
        segment_append(&high, FORMAT_JSON, bounds->high->type, bounds->high->value);
    }
    add_between(set, prefix, low_side == 0 ? low.data : NULL, high_side == 0 ? high.data : NULL);
}

/* Returns true for a "plain" date: one in the years 1 to 9999, whose text has a fixed length. */
static bool date_is_plain(const struct key_argument *argument)
{
    DateADT date = DatumGetDateADT(argument->value);

    return date >= date2j(1, 1, 1) - POSTGRES_EPOCH_JDATE &&
           date <= date2j(9999, 12, 31) - POSTGRES_EPOCH_JDATE;
}

/* Adds the ranges for bounds that are plain dates. With only one bound, the keys on its other side
 * may include matching dates that are not plain, so they are added as a sparse range. */
static void add_dates(struct key_set *set, const StringInfoData *prefix,
                      const struct bounds *bounds)
{
    struct key_range rest;
    const struct key_range *plain;

    add_ordered(set, prefix, bounds);
    if (bounds->low != NULL && bounds->high != NULL) {
        return;
    }
    plain = &set->ranges[set->range_count - 1];
    range_of_prefix(&rest, prefix->data, prefix->len);
    rest.is_sparse = true;
    if (bounds->low != NULL) {
        rest.to = plain->from;
    } else {
        rest.from = plain->to;
    }
    add_range(set, &rest);
}

static void add_pattern_prefix(struct key_set *set, const struct column *column,
                               const StringInfoData *prefix, const struct key_argument *pattern)
{
    StringInfoData fixed, begin;
    struct key_range range;
    bool is_whole;

    initStringInfo(&fixed);
    pattern_prefix(&fixed, pattern, &is_whole);
    copy_text(&begin, prefix->data, prefix->len);
    segment_append_beginning(&begin, column, fixed.data, fixed.len);
    range_of_prefix(&range, begin.data, begin.len);
    add_range(set, &range);
}

/* Adds the ranges below one prefix that satisfy the column's bounds. */
static void column_ranges(struct key_set *set, const struct column *column,
                          const StringInfoData *prefix, const struct bounds *bounds)
{
    bool has_both = bounds->low != NULL && bounds->high != NULL;

    if (bounds->pattern != NULL) {
        add_pattern_prefix(set, column, prefix, bounds->pattern);
    } else if (has_both && segment_type_is_integer(column->type)) {
        add_integers(set, prefix, integer_of(bounds->low), integer_of(bounds->high));
    } else if (segment_type_is_ordered(column->type)) {
        add_ordered(set, prefix, bounds);
    } else if (column->type == DATEOID && (bounds->low != NULL || bounds->high != NULL) &&
               (bounds->low == NULL || date_is_plain(bounds->low)) &&
               (bounds->high == NULL || date_is_plain(bounds->high))) {
        add_dates(set, prefix, bounds);
    } else {
        add_between(set, prefix, NULL, NULL);
    }
}

static struct bounds bounds_of(const struct key_argument *arguments, int count, int key_number)
{
    struct bounds bounds = { 0 };

    for (int i = 0; i < count; i++) {
        const struct key_argument *argument = &arguments[i];

        if (argument->key_number != key_number) {
            continue;
        }
        if (argument->kind == CLAUSE_GE || argument->kind == CLAUSE_GT) {
            bounds.low = argument;
        } else if (argument->kind == CLAUSE_LE || argument->kind == CLAUSE_LT) {
            bounds.high = argument;
        } else if (is_pattern(argument->kind)) {
            bounds.pattern = argument;
        }
    }
    return bounds;
}

/* --- Equality */

/* The values that one column must equal, without NULLs. */
struct values {
    Oid type;
    Datum *items;
    int count;
};

static struct values values_of(const struct key_argument *argument)
{
    struct values values = { .type = argument->type, .count = 1 };
    ArrayType *array;
    int16 length;
    bool by_value, *nulls;
    char align;
    int kept = 0;

    if (argument->kind == CLAUSE_EQ) {
        values.items = palloc(sizeof(Datum));
        values.items[0] = argument->value;
        return values;
    }
    array = DatumGetArrayTypeP(argument->value);
    values.type = getBaseType(ARR_ELEMTYPE(array));
    get_typlenbyvalalign(ARR_ELEMTYPE(array), &length, &by_value, &align);
    deconstruct_array(array, ARR_ELEMTYPE(array), length, by_value, align, &values.items, &nulls,
                      &values.count);
    for (int i = 0; i < values.count; i++) {
        if (!nulls[i]) {
            values.items[kept++] = values.items[i];
        }
    }
    values.count = kept;
    return values;
}

static bool is_span(const struct column *column, const struct bounds *bounds)
{
    return segment_type_is_integer(column->type) && bounds->low != NULL && bounds->high != NULL;
}

/* The column is assumed to count from 1 to about `rows`. */
static bool is_crowded(int64 low, int64 high, int rows)
{
    return low >= 0 && high <= rows / 10;
}

/* Makes the empty set one range of numbered keys. Returns false if the bounds do not suit that. */
static bool add_numbers(struct key_set *set, const StringInfoData *prefix,
                        const struct bounds *bounds, int rows)
{
    int64 low = integer_of(bounds->low), high = integer_of(bounds->high);
    uint64 distance = (uint64)high - (uint64)low;
    uint64 count_max = is_crowded(low, high, rows) ? CROWDED_SPAN_NUMBERS_MAX : SPAN_NUMBERS_MAX;

    if (low > high || distance < SPAN_KEYS_MAX || distance >= count_max ||
        prefix->len > CAIRN_NUMBERS_PREFIX_BYTES_MAX) {
        return false;
    }
    CHECK(set->key_count == 0 && set->range_count == 0);
    add_integers(set, prefix, low, high);
    for (struct key_range *all = set->ranges; set->range_count > 1; set->range_count--) {
        const struct key_range *last = &set->ranges[set->range_count - 1];

        if (key_compare(last->from.data, last->from.len, all->from.data, all->from.len) < 0) {
            all->from = last->from;
        }
        if (key_compare(last->to.data, last->to.len, all->to.data, all->to.len) > 0) {
            all->to = last->to;
        }
    }
    set->numbers = (struct cairn_numbers){ prefix->data, prefix->len, low, (uint32)distance + 1 };
    return true;
}

/* Lists the integers between the bounds if there are few, because looking up their keys is cheaper
 * than a scan. Returns false otherwise. */
static bool integers_of_span(const struct column *column, const struct bounds *bounds, int rows,
                             struct values *out)
{
    int64 low, high;
    uint64 keys_max;

    if (!is_span(column, bounds)) {
        return false;
    }
    low = integer_of(bounds->low);
    high = integer_of(bounds->high);
    keys_max = is_crowded(low, high, rows) ? CROWDED_SPAN_KEYS_MAX : SPAN_KEYS_MAX;
    if (low <= high && (uint64)high - (uint64)low >= keys_max) {
        return false;
    }
    *out = (struct values){ .type = INT8OID };
    out->items = palloc(sizeof(Datum) * keys_max);
    for (uint64 i = 0; low <= high && i <= (uint64)high - (uint64)low; i++) {
        out->items[out->count++] = Int64GetDatum((int64)((uint64)low + i));
    }
    return true;
}

static const struct key_argument *equality_of(const struct key_argument *arguments, int count,
                                              int key_number)
{
    for (int i = 0; i < count; i++) {
        if (arguments[i].key_number == key_number &&
            (arguments[i].kind == CLAUSE_EQ || arguments[i].kind == CLAUSE_ANY)) {
            return &arguments[i];
        }
    }
    return NULL;
}

/* Replaces the prefixes with every combination of a prefix and a value. Values that no key can hold
 * are skipped, and one with a literal segment gives two combinations. */
static void extend_prefixes(struct prefixes *begin, enum table_format format,
                            const struct column *column, const struct values *values, bool is_last)
{
    Size most = (Size)begin->count * values->count * (column->takes_literal ? 2 : 1);
    StringInfoData *next =
        MemoryContextAllocHuge(CurrentMemoryContext, sizeof *next * Max(most, 1));
    int count = 0;

    for (int i = 0; i < begin->count; i++) {
        for (int k = 0; k < values->count; k++) {
            int size;
            const char *literal = segment_literal(column, values->items[k], &size);

            copy_text(&next[count], begin->items[i].data, begin->items[i].len);
            count += segment_append(&next[count], format, values->type, values->items[k]);
            if (literal != NULL) {
                copy_text(&next[count], begin->items[i].data, begin->items[i].len);
                appendBinaryStringInfo(&next[count++], literal, size);
            }
        }
    }
    for (int i = 0; i < count && !is_last; i++) {
        appendStringInfoChar(&next[i], '/');
    }
    *begin = (struct prefixes){ next, count };
}

static void add_branch(const struct table *table, int rows, bool may_number,
                       const struct key_argument *arguments, int count, struct key_set *set)
{
    StringInfoData prefix;
    struct prefixes begin = { &prefix, 1 };

    for (int i = 0; i < count; i++) {
        if (arguments[i].is_null) {
            return; /* all operators are strict */
        }
    }
    copy_text(&prefix, table->prefix, table->prefix_size);
    for (int column = 0; column < table->key_count; column++) {
        const struct key_argument *equality = equality_of(arguments, count, column);
        const struct column *described = table_column(table, table->key_attnums[column]);
        struct bounds bounds = bounds_of(arguments, count, column);
        bool is_last = column == table->key_count - 1;
        int column_rows = column == 0 ? rows : 0;
        struct values values;

        if (equality != NULL) {
            values = values_of(equality);
        } else if (table_key_format(table) == FORMAT_RAW) {
            add_raw(table, arguments, count, set);
            return;
        } else if (may_number && is_last && begin.count == 1 && is_span(described, &bounds) &&
                   add_numbers(set, begin.items, &bounds, column_rows)) {
            return;
        } else if (!is_last || begin.count > 1 ||
                   !integers_of_span(described, &bounds, column_rows, &values)) {
            for (int i = 0; i < begin.count; i++) {
                column_ranges(set, described, &begin.items[i], &bounds);
            }
            return;
        }
        extend_prefixes(&begin, table_key_format(table), described, &values, is_last);
    }
    for (int i = 0; i < begin.count; i++) {
        add_key(set, &begin.items[i]);
    }
}

/* --- Combining the branches */

static int item_compare(const void *a, const void *b)
{
    const struct key_item *left = a, *right = b;

    return key_compare(left->bytes, left->size, right->bytes, right->size);
}

static int range_compare(const void *a, const void *b)
{
    const struct key_range *left = a, *right = b;

    return key_compare(left->from.data, left->from.len, right->from.data, right->from.len);
}

void key_set_add(struct key_set *set, const struct key_set *other)
{
    for (int i = 0; i < other->key_count; i++) {
        set->keys = grow(set->keys, &set->key_capacity, set->key_count, sizeof *set->keys);
        set->keys[set->key_count++] = other->keys[i];
    }
}

int key_set_find(const struct key_set *set, const char *key, int size)
{
    int low = 0, high = set->key_count - 1;

    while (low <= high) {
        int middle = (low + high) / 2;
        int order = key_compare(set->keys[middle].bytes, set->keys[middle].size, key, size);

        if (order == 0) {
            return middle;
        }
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle - 1;
        }
    }
    return -1;
}

void key_set_unite(struct key_set *set)
{
    int kept = 0;

    qsort(set->keys, set->key_count, sizeof *set->keys, item_compare);
    for (int i = 0; i < set->key_count; i++) {
        if (kept == 0 || item_compare(&set->keys[kept - 1], &set->keys[i]) != 0) {
            set->keys[kept++] = set->keys[i];
        }
    }
    set->key_count = kept;
}

static void unite_ranges(struct key_set *set)
{
    int kept = 0;

    qsort(set->ranges, set->range_count, sizeof *set->ranges, range_compare);
    for (int i = 0; i < set->range_count; i++) {
        struct key_range *last = kept > 0 ? &set->ranges[kept - 1] : NULL;
        struct key_range *next = &set->ranges[i];
        int gap = last == NULL || last->to.len == 0
                      ? -1
                      : key_compare(next->from.data, next->from.len, last->to.data, last->to.len);

        if (last != NULL && (set->range_count > RANGES_MAX || gap < 0 ||
                             (gap == 0 && next->is_sparse == last->is_sparse))) {
            last->is_sparse &= next->is_sparse;
            if (last->to.len > 0 &&
                (next->to.len == 0 ||
                 key_compare(next->to.data, next->to.len, last->to.data, last->to.len) > 0)) {
                last->to = next->to;
            }
        } else {
            set->ranges[kept++] = *next;
        }
    }
    set->range_count = kept;
}

/* Converts the single keys to ranges, because a set holds either keys or ranges. */
static void turn_keys_to_ranges(struct key_set *set)
{
    for (int i = 0; i < set->key_count; i++) {
        struct key_range range = { .is_sparse = false };

        copy_text(&range.from, set->keys[i].bytes, set->keys[i].size);
        copy_text(&range.to, set->keys[i].bytes, set->keys[i].size);
        appendStringInfoChar(&range.to, '\0');
        add_range(set, &range);
    }
    set->key_count = 0;
}

/* I2 */
static void check_order(const struct key_set *set)
{
    CHECK(set->key_count == 0 || set->range_count == 0);
    for (int i = 1; i < set->key_count; i++) {
        CHECK(item_compare(&set->keys[i - 1], &set->keys[i]) < 0);
    }
    for (int i = 1; i < set->range_count; i++) {
        const StringInfoData *end = &set->ranges[i - 1].to, *start = &set->ranges[i].from;

        CHECK(end->len > 0 && key_compare(end->data, end->len, start->data, start->len) <= 0);
    }
}

void key_set_make(const struct table *table, const struct key_argument *arguments, int count,
                  struct key_set *out)
{
    key_set_make_sized(table, 0, false, arguments, count, out);
}

void key_set_make_sized(const struct table *table, int rows, bool may_number,
                        const struct key_argument *arguments, int count, struct key_set *out)
{
    int from = 0;

    *out = (struct key_set){ 0 };
    if (count == 0) {
        add_branch(table, rows, false, arguments, 0, out);
    }
    while (from < count) {
        int to = from;

        while (to < count && arguments[to].branch == arguments[from].branch) {
            to++;
        }
        add_branch(table, rows, may_number && to - from == count, arguments + from, to - from, out);
        from = to;
    }
    if (out->range_count > 0) {
        turn_keys_to_ranges(out);
        unite_ranges(out);
    } else if (out->key_count > 1) {
        key_set_unite(out);
    }
    check_order(out);
}
