/* The compaction of a node's store, for `cairn compact`. */
#ifndef CLIENT_COMPACT_CALL_H
#define CLIENT_COMPACT_CALL_H

#include "base/err.h"
#include "client/cairn.h"

/* As in CompactRequest of client.proto. */
enum compaction_action { COMPACTION_REPORT, COMPACTION_START, COMPACTION_CANCEL };

/* See CompactResponse in client.proto. */
struct compaction_report {
    bool is_active;
    int status;
    char text[256];
    uint64_t boot_id, ended;
    uint64_t copied_bytes, used_bytes, before_bytes, file_bytes, replaced_bytes;
};

/* Blocking. Sends the action to the node of this name. All actions are safe to repeat.
 * Returns CAIRN_DENIED unless the user is an administrator. */
int compaction_ask(struct cairn *cairn, const char *node, enum compaction_action action,
                   struct compaction_report *out);

#endif
