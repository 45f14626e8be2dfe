/* Invariants of replicas that leave their group.
 *
 *   M1 an initial member is allowed to end only after its removal is committed (I11 of replica.c)
 *   M2 a replica asks to leave only if its node's topology is new enough to know its id */
#ifndef SIM_CHECKER_MEMBERS_H
#define SIM_CHECKER_MEMBERS_H

#include "sim/checkers/checker.h"

struct replica;

/* Checks one replica after a step of its node. */
void checker_members_step(struct checker *checker, uint32_t node, uint32_t number,
                          const struct replica *replica);

#endif
