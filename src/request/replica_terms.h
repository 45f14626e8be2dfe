/* The node's side of reads that the client confirms (client/read_quorum.h has the argument).
 *
 * A lookup or scan with `client_confirms` reads a primary's store without asking the followers. Its
 * response reports the terms of all replicas on this node, so that the client can count each
 * group's majority from the responses of all nodes. The report's version is the node's change count
 * (raft.c, I18). A client that already has that version gets only the number. */
#ifndef REQUEST_REPLICA_TERMS_H
#define REQUEST_REPLICA_TERMS_H

#include "request/request_private.h"

/* Returns the report in the request's memory, or NULL if out of memory. Call it after the read and
 * before the next event, so that it names the terms in which the primaries were read. */
Cairn__V1__ReplicaTerms *replica_terms_report(struct request *request, uint64_t known_version);

#endif
