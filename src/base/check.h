/* CHECK: an assertion that stays on in production. It is for our own bugs, never for input, disk or network. */
#ifndef BASE_CHECK_H
#define BASE_CHECK_H

#include <stdbool.h>

/* Prints a panic report to stderr and aborts. */
_Noreturn void check_failed(const char *expression, const char *file, int line, const char *function);

#define CHECK(expression) \
    ((expression) ? (void)0 : check_failed(#expression, __FILE__, __LINE__, __func__))

/* CHECK_TURN(owner, call) checks numbered invariants where a turn ends. Release builds, and programs
 * that count instructions, only sample: check_turns is false there. `owner` points to a struct with
 * an int member turns_to_skip, initially 0. */
extern const bool check_turns;

/* A prime, so that the samples do not keep meeting the same periodic work. */
#define CHECK_TURN_INTERVAL 251

#define CHECK_TURN(owner, call) \
    do { \
        if (--(owner)->turns_to_skip < 0) { \
            (owner)->turns_to_skip = check_turns ? 0 : CHECK_TURN_INTERVAL - 1; \
            (call); \
        } \
    } while (0)

#endif
