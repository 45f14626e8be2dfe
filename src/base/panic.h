/* Lets a program prepare for a panic report (check.h), which is written straight to stderr. */
#ifndef BASE_PANIC_H
#define BASE_PANIC_H

/* Runs on the failing thread before anything is printed, possibly more than once. The heap may be
 * broken and any lock may be held. The default does nothing; a program replaces it by linking its
 * own definition. */
void panic_prepare(void);

#endif
