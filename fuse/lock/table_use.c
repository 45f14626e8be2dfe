/* Judges a lock table for a caller that wants no lock itself. */
#include "base/lock_line.h"
#include "object.h"

enum table_use locks_judge_table(struct locks *locks, const char *text, size_t size)
{
    struct lock_table table = { 0 };
    enum table_use use = TABLE_UNUSED;
    lock_table_parse(&table, text, size); /* a malformed table grants nothing */
    for (size_t i = 0; i < table.count && use != TABLE_HELD; i++) {
        uint64_t session = table.locks[i].session;
        if (session == locks->session.id) {
            use = TABLE_HELD;
        } else if (session != LOCK_WAITER_SESSION) {
            enum rival_verdict verdict = rivals_verdict(&locks->rivals, session);
            rivals_contest(&locks->rivals, session);
            use = verdict == RIVAL_ALIVE  ? TABLE_HELD
                  : verdict == RIVAL_GONE ? use
                                          : TABLE_IN_DOUBT;
        }
    }
    lock_table_fini(&table);
    return use;
}
