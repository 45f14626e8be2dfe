/* Calls on the generations of published table definitions, for the PostgreSQL extension. Not part
 * of the public interface; docs/internals/safety.md#published-definitions has the protocol. */
#ifndef CLIENT_GENERATIONS_H
#define CLIENT_GENERATIONS_H

#include "client/cairn.h"

struct cairn_generation {
    uint64_t number;  /* 0 if the cluster has none for the definition */
    uint32_t hash;    /* of the definition that was last to be published; 0 if it is not known */
    uint32_t changes; /* cairn_generation_changes, as of this answer */
};

/* Returns false on a standby, where nobody can publish or take a row lock. */
bool cairn_generation_has_publishers(const struct cairn *cairn);
/* Writes the cluster's id in hexadecimal, or "" if no node has answered yet. */
enum { CAIRN_GENERATION_CLUSTER_BYTES = 33 };
void cairn_generation_cluster(const struct cairn *cairn, char out[CAIRN_GENERATION_CLUSTER_BYTES]);
/* Returns how often any generation has been raised, as far as the nodes' responses have shown. */
uint32_t cairn_generation_changes(const struct cairn *cairn);

/* A request for a generation, which travels with the handle's next requests. It and its key must
 * stay in place until it is ended or abandoned, or the handle is closed. */
struct cairn_generation_lookup {
    struct cairn *cairn; /* NULL unless it has begun; the other members are private */
    const char *key;
    uint64_t id;
    bool is_done;
    int status;
    struct cairn_generation generation;
};

/* Does not block. */
void cairn_generation_begin(struct cairn *cairn, const char *key,
                            struct cairn_generation_lookup *lookup);
/* Waits for the answer. */
int cairn_generation_end(struct cairn_generation_lookup *lookup, struct cairn_generation *out);
/* Accepts a lookup that has not begun. */
void cairn_generation_abandon(struct cairn_generation_lookup *lookup);

/* Runs `get`, which reads a definition, and asks for its generation in the same round trip. The two
 * answers are not ordered. If this returns 0, *out is set, and result->status is that of the get.
 * Free *result in any case. */
int cairn_generation_read(struct cairn *cairn, const struct cairn_request *get,
                          struct cairn_result *result, struct cairn_generation *out);
/* Gives the definition a new generation, and returns when no commit with an older one can be
 * proposed any more, unless it declares `hash`. The caller must hold the key's row lock.
 *
 * The library raises a generation by itself after each put of a definition (announce.c). It omits
 * that for the value with `hash`, until cairn_generation_release. */
int cairn_generation_raise(struct cairn *cairn, const char *key, const char *prefix, uint32_t hash);
/* Creates the entry of a definition that was stored without one. It needs no lock. */
int cairn_generation_create(struct cairn *cairn, const char *key, const char *prefix,
                            uint32_t hash);
/* Call when the row locks of cairn_generation_raise have ended. */
void cairn_generation_release(struct cairn *cairn);

/* Writes what declares a table in a commit, if `out` is not NULL, and returns its size. These
 * follow a zero of 8 bytes at the end of the `value` of a CAIRN_IF_LOCKED check. A `prefix` other
 * than "" exempts the table from a definition that has another one. */
size_t cairn_generation_declare(const char *key, const char *prefix, uint64_t number, uint32_t hash,
                                void *out);

#endif
