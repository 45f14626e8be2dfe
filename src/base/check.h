/* CHECK: an assertion that stays on in production. It is for our own bugs, never for input, disk or network. */
#ifndef BASE_CHECK_H
#define BASE_CHECK_H

#include <stdbool.h>

/* Prints a panic report to stderr and aborts. */
_Noreturn void check_failed(const char *expression, const char *file, int line, const char *function);

#define CHECK(expression) \
    ((expression) ? (void)0 : check_failed(#expression, __FILE__, __LINE__, __func__))

/* CHECK_TURN(replica_check(replica)) checks numbered invariants where a turn of the node's loop
 * ends. Doing that in every turn costs too much for release builds, so they sample: check_turns is
 * false in them, and in a program that counts instructions. */
extern const bool check_turns;

/* A prime, so that the samples do not keep meeting the same replicas. */
#define CHECK_TURN_INTERVAL 251

#define CHECK_TURN(call) \
    do { \
        static int turns_to_skip; \
        if (--turns_to_skip < 0) { \
            turns_to_skip = check_turns ? 0 : CHECK_TURN_INTERVAL - 1; \
            (call); \
        } \
    } while (0)

#endif
