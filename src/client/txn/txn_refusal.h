/* Why the nodes refused a transaction's lock checks (cairn.h, "Row locks"). Only the PostgreSQL
 * wrapper needs this. client_txn.c implements it. */
#ifndef CLIENT_TXN_REFUSAL_H
#define CLIENT_TXN_REFUSAL_H

#include "client/cairn.h"

/* The numbers are those of Refusal in proto/client.proto. */
enum cairn_refusal {
    CAIRN_REFUSAL_UNNAMED, /* in the answer to a repeated request */
    CAIRN_REFUSAL_LOCK_LOST,
    CAIRN_REFUSAL_LOCK_HELD,
    CAIRN_REFUSAL_INDEX_CHANGED,
    CAIRN_REFUSAL_DEFINITION_CHANGED,
};

/* Call it when a blocking transaction or load has failed at a CAIRN_IF_LOCKED check, before the
 * handle runs another one. A reason that this library does not know is returned as unnamed. */
enum cairn_refusal cairn_last_refusal(const struct cairn *cairn);

#endif
