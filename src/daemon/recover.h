/* `cairnd recover DIR…`: after a majority of the nodes is permanently lost, turns the data
 * directories of the surviving nodes into a new cluster that accepts writes again. */
#ifndef DAEMON_RECOVER_H
#define DAEMON_RECOVER_H

/* argv[0] is "recover". Reports what is lost, and changes data only with --accept-loss. Returns the
 * exit code of the process. */
int recover_main(int argc, char **argv);

#endif
