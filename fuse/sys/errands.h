/* What the kernel is told without having asked: that it is to forget something. It may have to wait for an operation that only this process can answer, so
 * threads of their own tell it. */
#ifndef FUSE_ERRANDS_H
#define FUSE_ERRANDS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct errands;
struct fuse_session;

/* NULL: it can't be had. The threads end with the process, which must not wait for them: the kernel may hold what they want until it is gone. */
struct errands *errands_new(struct fuse_session *session);
/* Readable when errands_step has something to do; -1, without errands: never. */
int errands_fd(const struct errands *errands);
/* Calls back what errands_then has been given, as far as it is done. */
void errands_step(struct errands *errands);

/* In each line one errand is done after the other. What is said of pages and names may take long. */
enum errand_line { ERRANDS_ATTRIBUTES, ERRANDS_PAGES, ERRANDS_NAMES, ERRAND_LINES };

/* What the kernel knows of a node's attributes holds no more. It may be making the node just now, by an answer that holds until `until_us` (monotonic): so a
 * node that it doesn't have is tried again until then. */
void errands_drop_attributes(struct errands *errands, uint64_t number, uint64_t until_us);
/* Nor do its pages of the file, or its size. */
void errands_drop_pages(struct errands *errands, uint64_t number);
/* The name is to be looked up again. */
void errands_expire_name(struct errands *errands, uint64_t folder, const char *name, size_t size);
/* Calls back when all errands of that line that were given before are done. */
void errands_then(struct errands *errands, enum errand_line line, void (*done)(void *arg, uint64_t ticket),
                  void *arg, uint64_t ticket);
/* There is none in that line, nor under way. */
bool errands_are_done(struct errands *errands, enum errand_line line);
/* The kernel has forgotten the node by itself. */
void errands_forgot(struct errands *errands, uint64_t number);

#endif
