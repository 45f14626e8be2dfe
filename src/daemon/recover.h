/* `cairnd recover DIR…`: after a majority of the nodes is permanently lost, turns the data
 * directories of the surviving nodes into a new cluster that accepts writes again.
 *
 * daemon.c calls recover_main instead of starting a node. recover_main opens and closes the
 * directories itself, and fails if a running node has one of them locked. It prints errors to
 * stderr, and returns 2 for a usage error and 1 for any other failure. node/repair/salvage.h has
 * the algorithm. */
#ifndef DAEMON_RECOVER_H
#define DAEMON_RECOVER_H

/* argv[0] is "recover". Reports what is lost, and changes data only with --accept-loss. Returns the
 * exit code of the process. */
int recover_main(int argc, char **argv);

#endif
