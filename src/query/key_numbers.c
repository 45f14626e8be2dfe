/* Numbered keys; see key_numbers.h. A walk splits the interval into runs, and merges them. */
#include "query/key_numbers.h"

#include "base/check.h"

_Static_assert(LIMIT_SCAN_NUMBERS <= 9000, "more numbers could make more runs");

bool key_numbers_are_valid(const struct key_numbers *numbers)
{
    return numbers->count == 0 || (numbers->count <= LIMIT_SCAN_NUMBERS &&
                                   numbers->first <= INT64_MAX - (numbers->count - 1) &&
                                   numbers->prefix.size <= LIMIT_KEY_BYTES - KEY_NUMBER_BYTES_MAX);
}

bool key_numbers_have(const struct key_numbers *numbers, struct span key)
{
    size_t at = numbers->prefix.size;
    if (numbers->count == 0) {
        return true;
    }
    if (key.size <= at || !span_has_prefix(key, numbers->prefix)) {
        return false;
    }
    bool is_negative = key.data[at] == '-';
    size_t digits = key.size - at - is_negative;
    if (digits == 0 || digits >= KEY_NUMBER_BYTES_MAX ||
        (key.data[at + is_negative] == '0' && key.size > at + 1)) {
        return false;
    }
    uint64_t magnitude = 0;
    for (at += is_negative; at < key.size; at++) {
        if (key.data[at] < '0' || key.data[at] > '9') {
            return false;
        }
        magnitude = magnitude * 10 + (key.data[at] - '0');
    }
    uint64_t number = is_negative ? -magnitude : magnitude;
    return magnitude <= (uint64_t)INT64_MAX + is_negative &&
           number - (uint64_t)numbers->first < numbers->count;
}

bool key_numbers_equal(const struct key_numbers *a, const struct key_numbers *b)
{
    return a->count == b->count &&
           (a->count == 0 || (a->first == b->first && span_equal(a->prefix, b->prefix)));
}

/* --- Walking */

static void run_set(struct key_number_run *run, uint64_t magnitude)
{
    run->magnitude = magnitude;
    run->text[0] = '-';
    for (size_t at = run->size; at > run->is_negative; magnitude /= 10) {
        run->text[--at] = (uint8_t)('0' + magnitude % 10);
    }
}

static struct span run_text(const struct key_number_run *run)
{
    return span_of(run->text, run->size);
}

static struct span walk_key(struct key_number_walk *walk, const struct key_number_run *run)
{
    memcpy(walk->key + walk->prefix_size, run->text, run->size);
    return span_of(walk->key, walk->prefix_size + run->size);
}

/* Returns the least magnitude in [low, end) whose key is not below `bound`, or else `end`. */
static uint64_t search(struct key_number_walk *walk, struct key_number_run *run, uint64_t low,
                       uint64_t end, struct span bound)
{
    while (low < end) {
        uint64_t middle = low + (end - low) / 2;
        run_set(run, middle);
        if (span_compare(walk_key(walk, run), bound) < 0) {
            low = middle + 1;
        } else {
            end = middle;
        }
    }
    return low;
}

/* Adds the runs of the magnitudes in [low, end). */
static void add_runs(struct key_number_walk *walk, bool is_negative, uint64_t low, uint64_t end,
                     struct span from, struct span to)
{
    uint64_t power = 1;
    for (size_t digits = 1; low < end; digits++) {
        power *= 10; /* at most 10^19, which is above every magnitude */
        uint64_t run_end = end < power ? end : power;
        if (low >= run_end) {
            continue;
        }
        struct key_number_run run = { .is_negative = is_negative, .size = is_negative + digits };
        uint64_t first = search(walk, &run, low, run_end, from);
        run.left = (to.size > 0 ? search(walk, &run, first, run_end, to) : run_end) - first;
        if (run.left > 0) {
            CHECK(walk->run_count < KEY_NUMBER_RUNS_MAX);
            run_set(&run, walk->is_reverse ? first + run.left - 1 : first);
            walk->runs[walk->run_count++] = run;
        }
        low = run_end;
    }
}

void key_number_walk_init(struct key_number_walk *walk, const struct key_numbers *numbers,
                          struct span from, struct span to, bool is_reverse)
{
    CHECK(numbers->count > 0 && key_numbers_are_valid(numbers));
    int64_t first = numbers->first;
    int64_t last = first + (numbers->count - 1);
    walk->run_count = 0;
    walk->is_reverse = is_reverse;
    walk->prefix_size = numbers->prefix.size;
    if (numbers->prefix.size > 0) {
        memcpy(walk->key, numbers->prefix.data, numbers->prefix.size);
    }
    if (first < 0) {
        add_runs(walk, true, last < 0 ? -(uint64_t)last : 1, -(uint64_t)first + 1, from, to);
    }
    if (last >= 0) {
        add_runs(walk, false, first > 0 ? (uint64_t)first : 0, (uint64_t)last + 1, from, to);
    }
}

bool key_number_walk_next(struct key_number_walk *walk, struct span *key)
{
    if (walk->run_count == 0) {
        return false;
    }
    struct key_number_run *next = &walk->runs[0];
    for (size_t i = 1; i < walk->run_count; i++) {
        if ((span_compare(run_text(&walk->runs[i]), run_text(next)) < 0) != walk->is_reverse) {
            next = &walk->runs[i];
        }
    }
    *key = walk_key(walk, next);
    if (--next->left > 0) {
        run_set(next, walk->is_reverse ? next->magnitude - 1 : next->magnitude + 1);
    } else {
        *next = walk->runs[--walk->run_count];
    }
    return true;
}
