/* Fetches the facts about a file that are not in its metadata: a symlink's target and a device's
 * numbers, which are stored as the value, and the number of hard links.
 *
 * ctl_kv.c and ctl_list.c call these functions when they print metadata; ctl.h declares them. Each
 * fact costs extra requests. If the target or the link count cannot be read, it is left out and the
 * command still succeeds. The caller frees the string from ctl_link_target. */
#include <stdlib.h>
#include <string.h>

#include "client/files/names.h"
#include "tools/cli/ctl.h"

const char *ctl_link_field(const struct cairn_meta *meta)
{
    const char *type = cairn_type(meta);
    return strcmp(type, "symlink") == 0 ? "target" : strstr(type, "device") ? "device" : NULL;
}

char *ctl_link_target(struct ctl *ctl, const void *key, size_t key_size,
                      const struct cairn_meta *meta)
{
    struct cairn_request request = { .verb = CAIRN_GET, .key = key, .key_size = key_size };
    struct cairn_result result;
    if (!ctl_link_field(meta)) {
        return NULL;
    }
    ctl_apply_consistency(ctl, &request);
    char *target = NULL;
    if (cairn_call(ctl_open(ctl), &request, &result) == 0) {
        target = strndup(result.value, result.value_size);
    }
    cairn_result_free(&result);
    return target;
}

void ctl_json_target(struct ctl *ctl, json_t *object, const void *key, size_t key_size,
                     const struct cairn_meta *meta)
{
    char *target = ctl_link_target(ctl, key, key_size, meta);
    if (target) {
        ctl_json_bytes(object, ctl_link_field(meta), target, strlen(target));
    }
    free(target);
}

int ctl_link_get_meta(struct ctl *ctl, const struct cairn_request *request,
                      struct cairn_result *result, uint64_t *names)
{
    char key[CAIRN_CONTENT_KEY_BYTES];
    struct cairn_request own = *request, count = *request;
    struct cairn_result counted = { 0 };
    /* for a hard link, get the link itself and not the linked inode */
    own.attributes.form = CAIRN_NAME;
    *names = 0;
    int status = cairn_call(ctl_open(ctl), &own, result);
    if (status != 0 || result->meta.attributes.form != CAIRN_NAME) {
        return status;
    }
    cairn_names_key(&result->meta, key);
    cairn_result_free(result);
    count.verb = CAIRN_GET;
    count.key = key;
    count.key_size = strlen(key);
    if (cairn_call(ctl_open(ctl), &count, &counted) == 0) {
        *names = cairn_link_count(&counted);
    }
    cairn_result_free(&counted);
    return cairn_call(ctl_open(ctl), request, result);
}
