/* See missing_index.h. */
#include "tools/history/missing_index.h"

#include "tools/history/ctl_past.h"

void missing_index_warn(const struct index_list *present, const struct index_definition *old,
                        struct span prefix, const char *remedy)
{
    char text[PAST_KEY_TEXT_BYTES];
    bool is_missing = span_has_prefix(prefix, old->prefix) || span_has_prefix(old->prefix, prefix);
    for (size_t i = 0; is_missing && i < present->count; i++) {
        const struct index_definition *index = &present->items[i];
        is_missing =
            !span_equal(index->prefix, old->prefix) || !index_definition_is_alike(index, old);
    }
    if (is_missing) {
        ctl_warn("the %sindex %s on %s %s; %s", old->is_unique ? "unique " : "", old->name,
                 past_prefix(old->prefix.data, old->prefix.size, text),
                 index_list_find_name(present, old->prefix, old->name)
                     ? "has another definition now, which you must remove first"
                     : "is missing",
                 remedy);
    }
}
