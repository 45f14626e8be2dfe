/* Feeds arbitrary bytes to the whole HTTP gateway, on an in-memory network and cluster. The fuzzer
 * and the gateway's unit test use this. */
#ifndef HTTP_INPUT_H
#define HTTP_INPUT_H

#include "base/bytes.h"

/* Starts a gateway, sends the bytes on one connection in pieces of `piece` bytes (0: all at once),
 * disconnects and stops the gateway. CHECKs that no memory or request is left. Returns the
 * response, which the caller frees with buf_fini. */
struct buf http_input_answer(struct span bytes, size_t piece);
/* Sends the bytes at once and then in pieces. For HTTP/1, CHECKs that the responses are equal. */
void http_input_try(struct span bytes, size_t piece);

#endif
