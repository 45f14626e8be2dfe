/* The hash table of bitmaps that says which groups may have keys in a directory. See
 * directory_index.h. */
#include "store/files/directory_index.h"

#include <string.h>

#include "base/hash.h"

enum { WORD_BITS = 64, ROWS_MIN = 64 };

bool directory_index_init(struct directory_index *index, struct mem_gate *gate, uint32_t groups,
                          size_t bytes)
{
    size_t words = (groups + WORD_BITS - 1) / WORD_BITS, rows = ROWS_MIN;
    while (rows * 2 * words * sizeof(uint64_t) <= bytes) {
        rows *= 2;
    }
    uint64_t *memory = mem_try_zalloc(gate, (rows + 1) * words * sizeof *memory);
    *index = (struct directory_index){ .rows = memory,
                                       .known = memory ? memory + rows * words : NULL,
                                       .row_count = rows,
                                       .words = words };
    return memory != NULL;
}

void directory_index_fini(struct directory_index *index)
{
    mem_free(index->rows);
    *index = (struct directory_index){ 0 };
}

static bool is_within(const struct directory_index *index, uint32_t group)
{
    return group / WORD_BITS < index->words;
}

static uint64_t *find_row(const struct directory_index *index, struct span directory)
{
    return index->rows +
           (hash_bytes(directory.data, directory.size) & (index->row_count - 1)) * index->words;
}

static bool is_empty(const uint64_t *row, size_t words)
{
    size_t at = 0;
    while (at < words && row[at] == 0) {
        at++;
    }
    return at == words;
}

void directory_index_note(struct directory_index *index, uint32_t group, struct span key)
{
    if (!is_within(index, group)) {
        return;
    }
    uint64_t bit = (uint64_t)1 << group % WORD_BITS;
    for (size_t end = key.size; end > 0; end--) {
        if (key.data[end - 1] != '/') {
            continue;
        }
        uint64_t *row = find_row(index, span_of(key.data, end));
        if (!(row[group / WORD_BITS] & bit)) {
            index->used += is_empty(row, index->words);
            row[group / WORD_BITS] |= bit;
        }
    }
}

void directory_index_set_known(struct directory_index *index, uint32_t group, bool is_known)
{
    if (index->rows && is_within(index, group)) {
        uint64_t bit = (uint64_t)1 << group % WORD_BITS;
        index->known[group / WORD_BITS] &= ~bit;
        index->known[group / WORD_BITS] |= is_known ? bit : 0;
    }
}

bool directory_index_is_known(const struct directory_index *index, uint32_t group)
{
    return index->rows && is_within(index, group) &&
           (index->known[group / WORD_BITS] >> group % WORD_BITS & 1);
}

void directory_index_find(const struct directory_index *index, struct span directory,
                          uint64_t *groups, size_t words)
{
    const uint64_t *row = index->rows ? find_row(index, directory) : NULL;
    for (size_t i = 0; row && i < words && i < index->words; i++) {
        groups[i] &= row[i] | ~index->known[i];
    }
}
