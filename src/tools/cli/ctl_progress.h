/* A progress line for long commands. It is printed on stderr, and only if stderr is a terminal.
 *
 * Backup, restore, verify, import and export call progress_begin, then progress_update as they
 * work, and progress_end. The caller owns the struct, which needs no freeing. It borrows `doing`
 * and `unit`, so these must outlive it. Write errors are ignored. */
#ifndef TOOLS_CTL_PROGRESS_H
#define TOOLS_CTL_PROGRESS_H

#include <stdbool.h>
#include <stdint.h>

struct progress {
    const char *doing; /* the activity, such as "restoring" */
    const char *unit;  /* such as "keys"; NULL means bytes */
    uint64_t total;    /* 0 if unknown */
    uint64_t begun_us, drawn_us;
    bool is_shown;
};

void progress_begin(struct progress *progress, const char *doing, const char *unit, uint64_t total);
/* Updates the line. It may be called at any rate; the line is redrawn at most every 200 ms. */
void progress_update(struct progress *progress, uint64_t done);
/* Erases the line. Call this before printing anything else. */
void progress_end(struct progress *progress);

#endif
