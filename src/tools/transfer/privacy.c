/* See privacy.h. */
#include "tools/transfer/privacy.h"

/* `needed` has the permissions as they are written for the others. */
static mode_t find_lacking(mode_t mode, mode_t needed)
{
    return ((mode >> 3 & needed) == needed ? 0 : S_IRWXG) |
           ((mode & needed) == needed ? 0 : S_IRWXO);
}

static bool is_directory(const struct cairn_attributes *attributes)
{
    return (attributes->mask & CAIRN_ATTR_FLAGS) && (attributes->flags & CAIRN_FLAG_DIRECTORY);
}

mode_t privacy_of_entering(mode_t mode)
{
    return find_lacking(mode, S_IXOTH);
}

mode_t privacy_of_key(const struct cairn_attributes *attributes)
{
    if (!(attributes->mask & CAIRN_ATTR_MODE) || S_ISLNK(attributes->mode)) {
        return 0;
    }
    return find_lacking(attributes->mode, is_directory(attributes) ? S_IROTH | S_IXOTH : S_IROTH);
}

void privacy_close(struct cairn_attributes *attributes, mode_t closed)
{
    if (closed == 0 || S_ISLNK(attributes->mode)) {
        return;
    }
    if (!(attributes->mask & CAIRN_ATTR_MODE)) {
        attributes->mask |= CAIRN_ATTR_MODE;
        attributes->mode = is_directory(attributes) ? 0700 : 0600;
    }
    attributes->mode &= ~closed;
}

bool privacy_is_directory_mode(struct span key, const struct cairn_attributes *attributes)
{
    return is_directory(attributes) && (attributes->mask & CAIRN_ATTR_MODE) && key.size > 0 &&
           key.data[key.size - 1] == '/';
}

int privacy_read_above(struct cairn *cairn, struct cairn_snapshot *snapshot, struct span prefix,
                       uint32_t timeout_ms, size_t *denied_size, mode_t *closed)
{
    mode_t found = 0;
    /* Grants cover prefixes, so a user who may not read a marker may not read those above it. */
    for (size_t size = prefix.size > 0 ? prefix.size - 1 : 0; size > *denied_size; size--) {
        if (prefix.data[size - 1] != '/') {
            continue;
        }
        struct cairn_request get = {
            .verb = CAIRN_GET_META, .key = prefix.data, .key_size = size, .timeout_ms = timeout_ms
        };
        if (snapshot) {
            get.consistency = CAIRN_SNAPSHOT;
            get.snapshot = snapshot;
        }
        struct cairn_result marker;
        int status = cairn_call(cairn, &get, &marker);
        if (status == 0 &&
            privacy_is_directory_mode(span_of(prefix.data, size), &marker.meta.attributes)) {
            found |= privacy_of_entering(marker.meta.attributes.mode);
        }
        cairn_result_free(&marker);
        if (status == CAIRN_DENIED) {
            *denied_size = size;
        } else if (status != 0 && status != CAIRN_NOT_FOUND && status != CAIRN_NO_HISTORY) {
            return status;
        }
    }
    *closed = found;
    return 0;
}

mode_t privacy_umask(void)
{
    mode_t mask = umask(0777);
    umask(mask);
    return mask;
}
