/* An env with an in-memory network, for unit tests and fuzzing of code that serves connections. The
 * test plays the client. Nothing happens by itself: fake_conn_send delivers bytes, fake_env_run
 * runs all other events, and only fake_env_pass advances time. */
#ifndef FAKE_ENV_H
#define FAKE_ENV_H

#include "env/env.h"

struct fake_env {
    struct env env; /* pass this to the code under test */
    struct list tasks, conns, timers;
    uint64_t now_us;
    uint32_t stall_ms; /* as given to env_uv_listener_allow_stall; it has no effect */
    void (*on_accept)(void *ctx, struct env_conn *conn);
    void *ctx;
};

void fake_env_init(struct fake_env *fake);
/* Closes and frees all connections. */
void fake_env_fini(struct fake_env *fake);
/* Runs deferred tasks and completes writes and closes, until nothing is left to do. */
void fake_env_run(struct fake_env *fake);
/* Advances time and fires the timers that are due. */
void fake_env_pass(struct fake_env *fake, uint64_t us);

/* Opens a connection to the listener. It stays valid until fake_env_fini, even after the server has
 * closed it. */
struct env_conn *fake_conn_open(struct fake_env *fake);
/* Delivers bytes to the server, in a buffer of exactly their size. They are held back while the
 * server is not reading. */
void fake_conn_send(struct env_conn *conn, struct span bytes);
/* Makes the client stop reading: the server's later writes never complete. */
void fake_conn_stop_reading(struct env_conn *conn);
/* Returns everything that the server has written. */
struct span fake_conn_received(const struct env_conn *conn);
bool fake_conn_is_closed(const struct env_conn *conn);
/* Closes the client's end. */
void fake_conn_hang_up(struct env_conn *conn);

#endif
