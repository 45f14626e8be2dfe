/* The transfer workload, shared by the load generators for Cairn (transfer.c) and etcd (load.c).
 *
 * Each client owns ACCOUNTS accounts and remembers their balances. A transfer moves one unit
 * between two of them in one transaction, on the condition that both still hold the remembered
 * balances. Clients share no accounts, so a failed condition is an error.
 *
 * A client's first ACCOUNTS / 2 transactions have no conditions. They open the accounts in pairs
 * during the warm-up. */
#ifndef BENCH_ACCOUNTS_H
#define BENCH_ACCOUNTS_H

#include <stdbool.h>
#include <stdio.h>

#include "common.h"

enum { ACCOUNTS = 64, TRANSFER_TEXT_BYTES = 40 };

/* The accounts of one client. Zero it and set `client`. */
struct accounts {
    unsigned client, opened;
    int balance[ACCOUNTS];
};

struct transfer {
    bool is_conditional;
    struct {
        char key[TRANSFER_TEXT_BYTES], before[TRANSFER_TEXT_BYTES], after[TRANSFER_TEXT_BYTES];
    } side[2];
};

/* Describes the client's next transfer in *out, and applies it to the remembered balances. */
static inline void next_transfer(struct accounts *accounts, uint64_t *random, struct transfer *out)
{
    unsigned pair[2] = { accounts->opened, accounts->opened + 1 };
    out->is_conditional = accounts->opened == ACCOUNTS;
    if (out->is_conditional) {
        pair[0] = next_random(random) % ACCOUNTS;
        pair[1] = (pair[0] + 1 + next_random(random) % (ACCOUNTS - 1)) % ACCOUNTS;
    } else {
        accounts->opened += 2;
    }
    for (int i = 0; i < 2; i++) {
        int *balance = &accounts->balance[pair[i]];
        snprintf(out->side[i].key, TRANSFER_TEXT_BYTES, "accounts/%u/%u", accounts->client,
                 pair[i]);
        snprintf(out->side[i].before, TRANSFER_TEXT_BYTES, "%d", *balance);
        *balance += i == 0 ? -1 : 1;
        snprintf(out->side[i].after, TRANSFER_TEXT_BYTES, "%d", *balance);
    }
}

#endif
