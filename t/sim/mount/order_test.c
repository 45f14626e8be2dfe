/* Tests order_check against a search that tries every order, on random short histories. */
#include <stdio.h>
#include <string.h>

#include "sim/mount/order.h"
#include "sim/env/random.h"

enum { HISTORIES = 20000, OPS = 7 };

/* Whether the operations in `left` can follow this state. */
static bool has_order(const struct order_op *ops, unsigned left, const uint16_t *values)
{
    uint64_t first_end_us = ORDER_UNKNOWN;
    for (int i = 0; i < OPS; i++) {
        if ((left >> i & 1) && ops[i].ended_us < first_end_us) {
            first_end_us = ops[i].ended_us;
        }
    }
    bool is_found = first_end_us == ORDER_UNKNOWN;
    for (int i = 0; i < OPS && !is_found; i++) {
        uint16_t next[ORDER_NAMES_MAX];
        memcpy(next, values, sizeof next);
        is_found = (left >> i & 1) && ops[i].began_us <= first_end_us &&
                   order_apply(&ops[i], next) && has_order(ops, left & ~(1u << i), next);
    }
    return is_found;
}

static struct order_op draw_op(struct random *random)
{
    struct order_op op = { 0 };
    op.kind = random_one_in(random, 3) ? ORDER_PUT : random_below(random, ORDER_LINK + 1);
    op.name = (uint8_t)random_below(random, 2);
    op.other = !op.name;
    op.value = (uint16_t)random_between(random, op.kind == ORDER_READ ? 0 : 1, 2);
    op.began_us = random_below(random, 12);
    op.ended_us = op.began_us + random_below(random, 8);
    if (op.kind >= ORDER_PUT && random_one_in(random, 4)) {
        op.ended_us = ORDER_UNKNOWN;
    }
    return op;
}

int order_self_test(const char *part)
{
    if (part) {
        fprintf(stderr, "the self-test has no part \"%s\": it can only run as a whole\n", part);
        return 2;
    }
    struct random random = random_stream(1, 0);
    int valid = 0, wrong = 0;
    for (int i = 0; i < HISTORIES; i++) {
        struct order_op ops[OPS];
        size_t culprit;
        for (int j = 0; j < OPS; j++) {
            ops[j] = draw_op(&random);
        }
        bool is_valid = has_order(ops, (1u << OPS) - 1, (uint16_t[ORDER_NAMES_MAX]){ 0 });
        valid += is_valid;
        wrong += order_check(ops, OPS, &culprit) != (is_valid ? ORDER_YES : ORDER_NO);
    }
    bool is_mixed = valid > HISTORIES / 10 && valid < HISTORIES - HISTORIES / 10;
    printf("1..2\n%sok 1 - %d of %d random histories are linearizable\n", is_mixed ? "" : "not ",
           valid, HISTORIES);
    printf("%sok 2 - the checker is wrong about %d\n", wrong == 0 ? "" : "not ", wrong);
    return is_mixed && wrong == 0 ? 0 : 1;
}
