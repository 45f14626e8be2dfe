/* Builds the author text of the mount's writes; see claim.h. */
#include "claim.h"

#include <stdio.h>

#include "fuse/state.h"

_Static_assert(sizeof "uid:4294967295" + LABELS_BYTES_MAX + sizeof "," AUTHOR_OTHERS +
                       AUTHOR_HOST_BYTES_MAX <=
                   AUTHOR_TEXT_BYTES_MAX,
               "a full list fits, with the host");

void labels_add(struct labels *labels, const struct label *label)
{
    if (label->text[0] == '\0') {
        labels->has_others = true;
        return;
    }
    size_t size = strlen(label->text), used = strlen(labels->list);
    for (size_t at = 0, length; at < used; at += length + 1) {
        length = strcspn(labels->list + at, ",");
        if (length == size && memcmp(labels->list + at, label->text, size) == 0) {
            return;
        }
    }
    if (used + 1 + size > LABELS_BYTES_MAX) {
        labels->has_others = true;
    } else {
        snprintf(labels->list + used, sizeof labels->list - used, "%s%s", used > 0 ? "," : "",
                 label->text);
    }
}

static const char *make(struct claim *claim, const struct mount *mount, uid_t uid,
                        const char *labels)
{
    snprintf(claim->text, sizeof claim->text, "uid:%u", (unsigned)uid);
    author_add_labels(claim->text, labels, mount->runs.host);
    return claim->text;
}

const char *claim_make(struct claim *claim, const struct mount *mount, uid_t uid,
                       const struct label *label)
{
    return make(claim, mount, uid, label->text);
}

const char *claim_make_shared(struct claim *claim, const struct mount *mount, uid_t uid,
                              const struct labels *labels)
{
    if (labels->list[0] == '\0' || !labels->has_others) {
        return make(claim, mount, uid, labels->list);
    }
    char list[sizeof labels->list + sizeof "," AUTHOR_OTHERS];
    snprintf(list, sizeof list, "%s," AUTHOR_OTHERS, labels->list);
    return make(claim, mount, uid, list);
}
