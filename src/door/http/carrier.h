/* The interface for carriers: the protocol modules (http1.c, http2.c) that receive requests and
 * send responses. See http_exchange.h for exchanges and handlers.
 *
 * A carrier cannot know whether a handler is working on an exchange and has pending callbacks that
 * point to it. So a carrier never answers or refuses a request itself. It calls serve_reject, which
 * goes through the running handler, or exchange_abandon, which waits for that handler. The
 * functions that answer are poisoned here, so a carrier that uses one does not compile. */
#ifndef DOOR_CARRIER_H
#define DOOR_CARRIER_H

#include "door/door_private.h"
#include "door/guard.h"
#include "door/serve.h"

#undef exchange_refuse
#pragma GCC poison exchange_answer exchange_answer_value exchange_answer_size
#pragma GCC poison exchange_refuse exchange_refuse_built exchange_answer_refusal exchange_fail
#pragma GCC poison exchange_begin exchange_end exchange_free

#endif
