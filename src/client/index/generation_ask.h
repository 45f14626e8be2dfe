/* The verb generation, in the core (docs/internals/safety.md#published-definitions). */
#ifndef CLIENT_GENERATION_ASK_H
#define CLIENT_GENERATION_ASK_H

#include "client/core.h"
#include "client/index/generations.h"

/* As GenerationRequest. */
struct generation_question {
    struct span key, prefix;
    bool raises, is_unlocked;
    uint32_t hash;
    uint32_t timeout_ms;
};

/* `done` gets a pointer to `arg`. `id` may be NULL. */
int generation_ask(struct core *core, const struct generation_question *question, core_asked done,
                   void *arg, uint64_t now_us, uint64_t *id);
/* Returns 0 or ERR_PROTOCOL. */
int generation_read_answer(const struct frame *frame, struct cairn_generation *out);

#endif
