/* Sends a mount's reports to all nodes. Not part of the public interface.
 *
 * A report that fails is not repeated, and sets no error on the handle: the next one replaces
 * it. */
#ifndef CLIENT_REPORTER_H
#define CLIENT_REPORTER_H

#include "client/cairn.h"

enum { REPORTER_INTERVAL_MS = 10 * 1000 };

/* The texts are copied, and cut after 255 bytes. */
struct reporter_facts {
    const char *host, *mount_point, *rescue_directory;
    uint32_t unstored_files, unstored_s, rescued_files;
    uint32_t recoveries, lost_files, lost_s; /* a report overrides all with fewer recoveries */
    uint64_t earlier_ms;                     /* the mount's age when the reporter was opened */
    uint32_t fenced_holders;
    bool is_stopped;
    const uint64_t *unfinished; /* the ids of the unfinished files that it still writes */
    size_t unfinished_count;
};

/* `id` is random, and stays after a recovery. Close the reporter before its handle. */
struct reporter *reporter_open(struct cairn *cairn, uint64_t id);
/* Event-driven, without a callback. */
void reporter_send(struct reporter *reporter, const struct reporter_facts *facts);
/* Sends the farewell, waits at most wait_ms until one node has it, and frees the reporter. It does
 * not step the handle, so requests that the mount has given up get no callback. */
void reporter_close(struct reporter *reporter, const struct reporter_facts *facts,
                    uint32_t wait_ms);

#endif
