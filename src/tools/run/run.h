/* The parts of `cairn run`. Everything that they print goes to standard error. */
#ifndef TOOLS_RUN_H
#define TOOLS_RUN_H

#include "tools/cli/ctl.h"
#include "tools/cli/mount_path.h"

struct run {
    struct ctl *ctl;
    char label[CAIRN_LABEL_BYTES_MAX + 1];
    struct mountinfo mounts;
    struct run_probe *probes; /* one for each of `mounts`, from run_register on */
    bool is_on_mount;
    struct mount_path directory; /* the working directory, if is_on_mount */
    uint64_t since;              /* a commit time before the run's first write */
};

/* --- run_mounts.c. These return false after printing an error. */

/* Finds the working directory's mount, and takes its endpoints if none are configured. */
bool run_find_directory(struct run *run);
/* Registers this process with the host's mounts of the cluster. Only a failure with the working
 * directory's mount is an error; others are warnings. */
bool run_register(struct run *run);

enum run_storage { RUN_STORED, RUN_PENDING, RUN_LOST };

/* Waits until those mounts have stored what their programs were not made to wait for. */
enum run_storage run_settle(const struct run *run);

/* --- run_job.c */

/* If this process has inherited children, it continues in a new child, and the old process only
 * waits for that. Returns false with errno if that fails. */
bool run_leave_inherited(void);
/* Runs the command until it and all its descendants have exited, and returns its exit status.
 * Returns -1 with errno if it cannot be started. */
int run_job(char *const argv[]);

/* --- run_report.c */

/* Returns false after a warning if the run's changes will have no history. */
bool run_check_history(const struct run *run, const struct cairn_history_report *catalog);
/* Prints what the run has changed, and the command that undoes it. */
void run_report(const struct run *run, enum run_storage storage);

#endif
