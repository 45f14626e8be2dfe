/* What the files of the public face share: the handle, and how a blocking call waits. */
#ifndef CAIRN_CLIENT_PRIVATE_H
#define CAIRN_CLIENT_PRIVATE_H

#include "base/mem.h"
#include "client/cairn.h"
#include "client/core.h"
#include "client/transport/sockets.h"

struct cairn {
    struct core *core;
    struct sockets *sockets;
    int (*wait)(void *ctx, int fd, int timeout_ms);
    void *wait_ctx;
    uint32_t timeout_ms;
    char located[256];
};

/* One turn of a blocking call: sends, waits (at most most_ms; -1: no limit), receives. 0, or the wait hook's word to give up. */
int client_turn_for(struct cairn *cairn, const bool *is_done, int most_ms);
int client_turn(struct cairn *cairn, const bool *is_done);

/* Until *is_done; else the hook's word, after the request was forgotten. */
int client_wait_for(struct cairn *cairn, const bool *is_done, uint64_t id);

/* What a blocking call waits for, and the callbacks that fill it. */
struct client_waiting {
    bool is_done;
    struct cairn_result *results;
    int status;
    char *text;
};

void client_done(void *arg, struct cairn_result *results, size_t count);
void client_done_one(void *arg, struct cairn_result *result);

#endif
