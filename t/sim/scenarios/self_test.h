/* Tests of the simulator itself: schedule, disk, network, env, linearizability checker. Prints TAP. */
#ifndef SIM_SELF_TEST_H
#define SIM_SELF_TEST_H

/* Runs the named part, or all parts if it is NULL. Returns the exit status: 0 if all passed, 1 if
 * not, and 2 if there is no such part. */
int self_test(const char *part);

#endif
