/* Ends a command with an ordinary error when its memory runs out.
 *
 * A line of input may have gigabytes, and is copied by the reader, by jansson and by the decoders.
 * jansson cannot be given a failed allocation: its parser drops the bytes that it cannot save, and
 * its constructors return NULL, which looks like an absent field. So no allocation of jansson or of
 * mem_alloc returns without memory. The process exits instead, with the code of ERR_NO_MEMORY. */
#ifndef TOOLS_CTL_MEMORY_H
#define TOOLS_CTL_MEMORY_H

#include <stdint.h>

/* main calls this before any use of jansson. */
void ctl_memory_init(void);

/* Makes `report` print the error in place of the general message, if an allocation fails on this
 * thread. It runs inside that allocation, at most once. NULL restores the general message. */
void ctl_memory_set_report(void (*report)(void *arg), void *arg);

/* For such a report: prints that the memory ran out at this line of the input. */
void ctl_memory_print_error(uint64_t line);

#endif
