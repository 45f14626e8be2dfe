/* What `cairn init` and `cairn join` share: they turn this machine, or one directory, into a node.
 *
 * Both go through these steps:
 *
 *   setup_open     finds the directories, and locks them against a second command
 *   setup_plan     makes the configuration, and checks names, addresses, ports and existing data
 *   setup_prepare  writes cairnd.conf.pending, and stops the service
 *   setup_run      the first start: cairnd runs as this command's child, with the pending file
 *   setup_commit   stops it and writes cairnd.conf; the service is started then
 *   setup_close    after a failure, takes back the changes that have not been kept
 *
 * The first start is not left to systemd, which would hide the node's error and retry forever.
 *
 * Invariants:
 *
 *   S1  No data directory that had files when the command began is ever deleted.
 *   S2  Nothing is taken back once the cluster may have admitted the node.
 *   S3  cairnd.conf never has `standalone`, so a node that loses its disk forms no empty cluster.
 *   S4  The pending file is written first and removed last. A command that finds one continues the
 *       work of a command that was killed, with the same data directory and so the same node id.
 *
 * Functions that return int return 0, or print an error and return the exit code. */
#ifndef TOOLS_SETUP_H
#define TOOLS_SETUP_H

#include "tools/cli/ctl.h"
#include "tools/setup/setup_client.h"
#include "tools/setup/setup_files.h"

enum { SETUP_POLL_MS = 100, SETUP_WAIT_MS = 120 * 1000 };

struct setup {
    struct ctl *ctl;
    struct setup_files files; /* also owns all texts */
    bool is_service;          /* the package's service, as opposed to --dir */
    const char *directory;    /* of cairnd.conf; absolute */
    struct account owner;     /* who runs the node */
    const char *program;      /* cairnd */
    const char *config_path, *pending_path, *pid_path;
    const char *installed; /* the text of cairnd.conf; NULL if it is absent */
    const char *pending;   /* the text that an interrupted command has left; else NULL */
    int lock_fd;
    bool serves_https; /* `cairn init --http`; the caller sets it before setup_plan */

    /* Set by setup_plan: */
    const char *name, *address;
    const char *config; /* the text that cairnd.conf shall have */
    const char *data;
    bool has_data; /* of a cluster */

    /* For setup_service.c: */
    pid_t child;      /* the first start; 0 if it does not run */
    int output_fd;    /* what it, or systemctl, has printed */
    bool has_started; /* this command has started the service */
};

/* Returns --dir as an absolute path, or else `otherwise`. Returns NULL after a usage error. */
const char *setup_choose_directory(struct setup_files *files, const struct ctl *ctl,
                                   const char *otherwise);

/* Returns the parent, such as "/home/", that keeps a service from writing to `path`, or NULL. */
const char *setup_find_hidden_parent(const char *path);

/* Call setup_close whatever it returns. */
int setup_open(struct setup *setup, struct ctl *ctl);
/* `join` is the value of that option. */
int setup_plan(struct setup *setup, const char *name, const char *address, const char *join);
/* Checks that a node could start: its ports are free, and no other node runs as the service. */
int setup_check_start(struct setup *setup);
/* `config` is the configuration of the first start. */
int setup_prepare(struct setup *setup, const char *config);
/* Writes ca.crt, node.crt and node.key. */
int setup_write_node(struct setup *setup, const struct setup_identity *node);
int setup_commit(struct setup *setup);
/* Writes or updates the client file beside cairnd.conf, which uses the node's certificate. */
int setup_write_node_client(struct setup *setup, const char *endpoints);
/* Waits until the node answers at its address, and loads the status, which the caller owns. */
int setup_await_node(struct setup *setup, struct cairn *cairn, json_t **cluster);
/* Prints the URL, if the node serves HTTPS. */
void setup_print_https(struct setup *setup);
/* With --dir, prints how to use and stop the node. */
void setup_print_directory(struct setup *setup);
/* Returns exit_code. */
int setup_close(struct setup *setup, int exit_code);

/* --- Processes: setup_service.c */

/* From here on, SIGINT, SIGTERM and SIGHUP make the next wait fail, so that setup_close runs. */
void setup_catch_signals(void);
/* Sleeps for SETUP_POLL_MS. Fails after a signal, or after the deadline (process_now_ms). */
int setup_pause(long long deadline_ms, const char *awaited);

/* Begins the first start. */
int setup_run(struct setup *setup);
/* Whether the first start has exited. If so, setup_fail_run reports its last words. */
bool setup_has_exited(struct setup *setup);
int setup_fail_run(struct setup *setup);
void setup_stop_run(struct setup *setup);

bool setup_service_is_running(struct setup *setup);
int setup_service_stop(struct setup *setup);
/* Enables and starts the service, and waits until the node is ready. It may already run. */
int setup_service_start(struct setup *setup);

#endif
