/* `cairn protect DIR` configures and starts the package's services cairn-backup and cairn-offsite.
 * It first checks the machine, the cluster, the remote's name and the directory. It then switches
 * each service to the new settings, and waits until the cluster has that service's first report.
 *
 * Invariants
 * P1  No file of the package is changed. The settings are in PROTECT_HOME, and a drop-in makes the
 *     unit read them after the package's backup.env.
 * P2  If a service's first attempt fails, its former settings and state return.
 * P3  The services get a backup user's credentials, and never those of this command.
 * P4  --new-series is passed on for this cluster only. So the service refuses a later cluster at
 *     the same address, which may be empty and about to be restored.
 *
 * Functions that return int return 0, or print an error and return the exit code. */
#ifndef TOOLS_PROTECT_H
#define TOOLS_PROTECT_H

#include "tools/backup/backup_source.h"
#include "tools/setup/setup_files.h"

#define PROTECT_HOME "/etc/cairn/backup"
/* The record of a copy is named by the directory's record, this text, and the destination. */
#define PROTECT_COPY_INFIX " to "

struct protect {
    struct ctl *ctl;
    struct setup_files files;    /* also owns all texts */
    struct backup_source source; /* its directory is absolute after protect_check_directory */
    struct account service;      /* the services' user */
    struct account caller;       /* the user who ran sudo */
    const char *home;            /* that user's */
    const char *remote;          /* NULL: there is no off-site copy */
    const char *rclone_config;   /* its text; NULL: the service's stays */
};

/* --- protect_directory.c */

/* Creates the directory if necessary, and checks that the service can and may use it. */
int protect_check_directory(struct protect *protect);
/* Gives the directory and its files to the service, which must be stopped. */
int protect_give_directory(struct protect *protect);

/* --- protect_client.c */

/* Reads a file in the caller's ~/.config. *text is NULL if it is absent. */
int protect_read_config(struct protect *protect, const char *name, const char **text);
/* Fails unless the client is an administrator or a backup user. */
int protect_find_users(struct ctl *ctl, bool *has_users);
/* Creates the backup user and its credentials, and tries them. Returns them as lines for an
 * environment file. */
int protect_make_client(struct protect *protect, const char **settings);

/* --- protect_service.c */

struct protect_service {
    const char *unit;
    const char *settings;                    /* the lines of its environment file */
    const char *record;                      /* the name under which it reports */
    int (*prepare)(struct protect *protect); /* runs while it is stopped */
};

/* `verb` is a question to systemctl, such as is-active. */
bool protect_ask(const char *verb, const char *unit);
/* Returns a value in the unit's environment file, or "". `name` is in lower case. */
const char *protect_get_setting(struct protect *protect, const char *unit, const char *name);
/* Restarts and enables the service, and waits for its report. Keeps or undoes all changed files. */
int protect_switch(struct protect *protect, const struct protect_service *service);

/* --- protect_status.c */

int protect_print_status(struct ctl *ctl);

#endif
