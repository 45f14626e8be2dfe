/* The command line of cairn-fuse, as people, fstab and mount(8) write it. */
#ifndef FUSE_MOUNT_OPTIONS_H
#define FUSE_MOUNT_OPTIONS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "fsformat/mapping.h"

enum { MOUNT_OPTIONS_TEXT_MAX = 4096, MOUNT_OPTIONS_ERROR_MAX = 256 };

enum mount_caching { MOUNT_CACHES_NEARBY, MOUNT_CACHES_ALWAYS, MOUNT_CACHES_NEVER };

struct mount_options {
    char source[MOUNT_OPTIONS_TEXT_MAX];    /* as given; "" when it wasn't */
    char endpoints[MOUNT_OPTIONS_TEXT_MAX]; /* "" for the default */
    struct mapping mapping;                 /* the prefix of SOURCE, with '/' behind */
    const char *mountpoint;
    char kernel[MOUNT_OPTIONS_TEXT_MAX]; /* options for the kernel and fusermount, each with a comma
                                            before it */
    char name[256], subtype[256];        /* shown by mount and df; "" for source and cairn */
    bool is_foreground, is_fake, is_help, is_version, is_debug;
    bool has_uid, has_gid, has_umask;
    bool is_read_only; /* the kernel sees to that, but for what locking writes */
    bool is_hard;      /* calls wait for the cluster without a limit */
    bool waits_to_mount; /* so does mounting, because `hard` was given explicitly */
    bool reads_stale;  /* during an outage */
    bool is_shared;    /* other local users have access */
    bool is_root_only; /* but of those only root */
    char at[128];      /* the point in the past to show; "" for the present */
    bool mounts_at_once; /* before the cluster has answered */
    bool hides_past;
    bool recovers; /* from the crash of its worker */
    bool has_recover;                      /* and that was given explicitly */
    char label[CAIRN_LABEL_BYTES_MAX + 1]; /* of writes outside `cairn run`; "" for none */
    bool counts_links;                     /* of folders */
    bool writes_back;
    bool defers_unlinks;
    bool notifies;
    char notify_directory[MAPPING_PATH_MAX]; /* in the mount, without a slash at either end */
    enum mount_caching caching;
    uint64_t disk_cache_bytes;
    uid_t uid;
    gid_t gid;
    mode_t umask;
    uint32_t timeout_ms;
    const char *timeout_warning; /* static; NULL if the spelling is not surprising */
    char rescue[MOUNT_OPTIONS_TEXT_MAX]; /* the rescue directory; "" when not given */
    uint64_t rescue_bytes_max;
    /* Files of the cluster's authorities, of this side's certificate and its key; "" when not given. */
    char tls_ca[MOUNT_OPTIONS_TEXT_MAX], tls_cert[MOUNT_OPTIONS_TEXT_MAX],
        tls_key[MOUNT_OPTIONS_TEXT_MAX];
    char credentials[MOUNT_OPTIONS_TEXT_MAX]; /* file of the user's token; "" when not given */
    char token[MOUNT_OPTIONS_TEXT_MAX];       /* from that file (mount_cluster_pin); or "" */
    char client_file[MOUNT_OPTIONS_TEXT_MAX]; /* "" when not given */
};

/* False: a text is in error (MOUNT_OPTIONS_ERROR_MAX bytes). Called as mount.SOMETHING, -f means
 * "fake", as mount(8) uses it; otherwise foreground. */
bool mount_options_parse(int argc, char *const *argv, struct mount_options *out, char *error);

/* The source as the mount table has it. */
const char *mount_options_shown_source(const struct mount_options *options);

/* True when mount(8) has called, which expects its own exit codes. */
bool mount_options_is_helper(const char *program);

extern const char mount_options_usage[];

#endif
