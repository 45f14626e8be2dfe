/* See recovery.h. */
#include "health/recovery.h"

#include "base/mem.h"
#include "health/cluster_view.h"
#include "health/troubles.h"

void recovery_add_troubles(json_t *troubles, const json_t *cluster)
{
    long long broken = cluster_number(cluster, "broken_keys");
    const char *names = json_string_value(json_object_get(cluster, "broken_names"));
    if (json_is_true(json_object_get(cluster, "checking"))) {
        troubles_add(troubles, NULL, "the recovered cluster is checking its keys",
                     "wait; creating or removing a hard link may wait too; if this lasts, "
                     "`cairn check` finishes the check or says why it cannot");
    } else if (broken > 0) {
        char *text = mem_printf("the recovery left %lld broken key%s%s%s", broken,
                                broken == 1 ? "" : "s", names ? ": " : "", names ? names : "");
        troubles_add(troubles, NULL, text,
                     "`cairn check` lists them; `cairn restore --missing` repairs most; for the "
                     "others, see \"Broken keys\" in the manual (guides/repair.md)");
        mem_free(text);
    }
}
