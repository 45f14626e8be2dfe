/* advice.h: the sentences that hints share when they advise replacing a column or a table.
 *
 * Such a hint describes its steps, and prints no statements. Pasted into psql, those would commit
 * one by one, and lose what others write between the copy and the drop. */
#ifndef PGEXT_ADVICE_H
#define PGEXT_ADVICE_H

#define ADVICE_STOP_WRITERS "Stop the writers on all servers first. "

/* `steps` is a string literal that begins in lower case. */
#define ADVICE_TO_REPLACE(steps)                                                                   \
    ADVICE_STOP_WRITERS "Then " steps ". Defaults, constraints and indexes must be created again."

#define ADVICE_WRITE_IN_PARTS "Load or change the rows in parts, and commit each part separately."

#endif
