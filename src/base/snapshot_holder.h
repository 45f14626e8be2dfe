/* What nodes and clients both know about the node that holds a part of a read snapshot. */
#ifndef BASE_SNAPSHOT_HOLDER_H
#define BASE_SNAPSHOT_HOLDER_H

/* How long another node waits for a connection to it. A broken connection comes back at once. After
 * this time the holder and its snapshots are probably gone, and the client should take a new one. */
enum { SNAPSHOT_HOLDER_AWAITED_US = 1000 * 1000 };

#endif
