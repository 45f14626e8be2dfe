/* A line on the terminal that says how far a long command is: nothing where stderr is none. */
#ifndef TOOLS_CTL_PROGRESS_H
#define TOOLS_CTL_PROGRESS_H

#include <stdbool.h>
#include <stdint.h>

struct progress {
    const char *doing; /* "restoring" */
    const char *unit;  /* "keys"; NULL: bytes */
    uint64_t total;    /* 0: not known */
    uint64_t begun_us, told_us;
    bool is_shown;
};

void progress_begin(struct progress *progress, const char *doing, const char *unit, uint64_t total);
/* As often as one likes. */
void progress_tell(struct progress *progress, uint64_t done);
/* Takes the line away: before anything else is written. */
void progress_end(struct progress *progress);

#endif
