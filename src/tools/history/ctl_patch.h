/* The lines that differ between two versions of a file, for `cairn diff -u` and `cairn log -p`. */
#ifndef TOOLS_CTL_PATCH_H
#define TOOLS_CTL_PATCH_H

#include "base/bytes.h"
#include "tools/cli/ctl.h"

struct patch_side {
    struct span key; /* borrowed; empty if the file is absent on this side */
    uint64_t time;   /* the commit time at which it is read; 0 for the present */
};

/* Set `sides` and zero the rest. Release it with patch_fini. */
struct patch {
    struct patch_side sides[2]; /* from, to */
    bool wants_lines;           /* otherwise only `is_different` is found */
    bool allows_gaps;           /* a side that is no longer kept is `omitted`, and no error */
    /* The results. */
    bool is_different;
    struct buf hunks;    /* the output of `diff -u`, without its two lines of file names */
    const char *omitted; /* why the values or their lines were not compared; or NULL */
};

/* Reads both sides and compares them. Returns 0, or prints an error and returns the exit code. */
int patch_compare(struct ctl *ctl, struct patch *patch);
/* Prints the file names and the hunks, if there are any. */
void patch_print(const struct patch *patch);
/* Adds the members "diff" and "diff_omitted", if they apply. */
void patch_add_json(const struct patch *patch, json_t *object);
void patch_fini(struct patch *patch);

#endif
