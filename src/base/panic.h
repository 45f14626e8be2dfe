/* Lets a program prepare for a panic report (check.h), which is written straight to stderr. */
#ifndef BASE_PANIC_H
#define BASE_PANIC_H

/* Runs on the failing thread before anything is printed, possibly more than once. The heap may be
 * broken and any lock may be held. The default does nothing; a program replaces it by linking its
 * own definition. */
void panic_prepare(void);

/* Runs when an allocation that must succeed has failed (mem.h). If it returns, as the default does,
 * the program panics. A program whose input has no bound links a definition that exits instead. */
void panic_out_of_memory(void);

#endif
