/* See mount_setup.h. */
#include "mount_setup.h"

#include <stdio.h>

#include "fuse/names/name_cache.h"
#include "fuse/ops/tick.h"

uint32_t mount_setup_timeout_ms(const struct mount_options *options)
{
    return options->is_hard ? TIMEOUT_NEVER : options->timeout_ms;
}

void mount_setup(struct mount *mount, struct cairn *cairn, const struct mount_options *options)
{
    mount_init(mount, cairn, &options->mapping);
    mount->timeout_ms = mount_setup_timeout_ms(options);
    mount->is_read_only = options->is_read_only;
    mount->outage.is_allowed = options->reads_stale;
    mount->counts_links = options->counts_links;
    mount->pool.writeback.is_on = options->writes_back;
    mount->pool.unlinks.is_on = options->defers_unlinks;
    if (options->has_uid) {
        mount->uid = options->uid;
    }
    if (options->has_gid) {
        mount->gid = options->gid;
    }
    if (options->has_umask) {
        mount->file_mode = 0666 & ~options->umask;
        mount->directory_mode = 0777 & ~options->umask;
    }
    snprintf(mount->runs.others.text, sizeof mount->runs.others.text, "%s", options->label);
}

void mount_setup_cache(struct mount *mount, const struct mount_options *options, size_t names_max)
{
    if (options->caching != MOUNT_CACHES_NEVER) {
        cache_enable(mount->cache, options->caching == MOUNT_CACHES_ALWAYS ? UINT32_MAX : 0,
                     names_max);
        cache_use_disk(mount->cache, options->disk_cache_bytes);
    }
}
