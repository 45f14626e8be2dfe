/* The functions of cairn.h that name commits and authors, and the snapshot that reads the past.
 * None of them contacts the cluster. */
#include <stdio.h>
#include <stdlib.h>

#include "base/author.h"
#include "client/client_private.h"
#include "client/transport/sockets.h"

enum { TIME_DIGITS = 16, PARTITION_DIGITS_MAX = 9 };

void cairn_commit_format(struct cairn_commit commit, char out[CAIRN_COMMIT_ID_BYTES])
{
    snprintf(out, CAIRN_COMMIT_ID_BYTES, "%016llx-%u", (unsigned long long)commit.time,
             commit.partition);
}

bool cairn_commit_parse(const char *text, struct cairn_commit *out)
{
    if (strspn(text, "0123456789abcdef") != TIME_DIGITS || text[TIME_DIGITS] != '-') {
        return false;
    }
    const char *partition = text + TIME_DIGITS + 1;
    size_t digits = strspn(partition, "0123456789");
    if (digits == 0 || digits > PARTITION_DIGITS_MAX || partition[digits] != '\0') {
        return false;
    }
    struct cairn_commit commit = { strtoull(text, NULL, 16),
                                   (uint32_t)strtoul(partition, NULL, 10) };
    if (commit.time == 0) {
        return false;
    }
    *out = commit;
    return true;
}

const char *cairn_log_kind_name(enum cairn_log_kind kind)
{
    switch (kind) {
    case CAIRN_LOG_CREATE:
        return "create";
    case CAIRN_LOG_UPDATE:
        return "update";
    case CAIRN_LOG_ATTRIBUTES:
        return "attributes";
    case CAIRN_LOG_DELETE:
        return "delete";
    case CAIRN_LOG_EXPIRE:
        return "expire";
    }
    return "unknown";
}

int cairn_claim(struct cairn *cairn, const char *claim)
{
    return core_claim(cairn->core, claim);
}

int cairn_label(struct cairn *cairn, const char *label)
{
    char host[AUTHOR_HOST_BYTES_MAX + 1] = "";
    if (label && label[0]) {
        sockets_host_name(host, sizeof host);
    }
    return core_label(cairn->core, label ? label : "", host);
}

bool cairn_records_labels(const struct cairn *cairn)
{
    return true;
}

int cairn_snapshot_at(struct cairn *cairn, uint64_t time, struct cairn_snapshot **out)
{
    if (time == 0) {
        return ERR_USAGE;
    }
    struct cairn_snapshot *snapshot = MEM_TRY_NEW(NULL, struct cairn_snapshot);
    if (!snapshot) {
        return ERR_NO_MEMORY;
    }
    *snapshot = (struct cairn_snapshot){ .cairn = cairn, .id = time, .is_past = true };
    *out = snapshot;
    return 0;
}
