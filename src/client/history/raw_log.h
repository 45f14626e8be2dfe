/* The log of changes as the partitions store it, for `cairn backup --follow`. client_changes.c
 * implements the call. */
#ifndef CLIENT_HISTORY_RAW_LOG_H
#define CLIENT_HISTORY_RAW_LOG_H

#include "client/cairn.h"

/* Like cairn_log_open, but a change of an internal record is reported under that record's own key.
 * It therefore never scans for the keys that refer to the record. */
int raw_log_open(struct cairn *cairn, const struct cairn_log_options *options,
                 struct cairn_log **out);

#endif
