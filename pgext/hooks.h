/* hooks.h: installs the wrapper's hooks in PostgreSQL. hooks.c shows when each of them runs. */
#ifndef PGEXT_HOOKS_H
#define PGEXT_HOOKS_H

/* Call once, when the library is loaded. */
extern void hooks_install(void);
/* Returns true while the utility hook runs. Statements inside it have passed the hook too. */
extern bool hooks_are_in_utility(void);

#endif
