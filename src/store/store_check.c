/* Checks those invariants of store_private.h that can be seen in memory. store_turn_end calls
 * store_check after each turn (one iteration of the event loop), and replica/replica_check.c calls
 * store_check_replica for each replica that ran in it. Scrubs and the simulator check the contents
 * of LMDB.
 *
 * The checks change nothing. A violation aborts the process. Release builds sample them (CHECK_TURN
 * in base/check.h). */
#include "base/check.h"
#include "store/store_private.h"

void store_check(const struct store *store)
{
    bool is_writing = store->flush != NULL || store->is_installing;
    struct store_lines lines = store_lines(store);
    CHECK(store->flush == NULL || store->frozen != NULL);  /* I1 */
    CHECK(!is_writing || !store->is_reading);              /* I2 */
    CHECK(!store->is_committed && !store->is_swapped);     /* I2 */
    CHECK(store->retired_count == 0);                      /* I4 */
    CHECK(!store->is_installing || !store_install_awaits_flush(store)); /* I8 */
    CHECK(lines.stages <= lines.brim);                     /* I10 */
}

void store_check_replica(const struct store_replica *replica)
{
    const struct store *store = replica->store;
    CHECK(replica->frozen == NULL || store->frozen != NULL); /* I1 */
    CHECK(replica->flushed <= replica->applied);             /* I3 */
    CHECK(replica->frozen_applied <= replica->applied);      /* I3 */
    CHECK(replica->generation <= replica->generation_last); /* I7 */
    /* The count comes from the disk, where damage may still be unnoticed. So only tests check
     * it. */
    int64_t keys = replica->keys + (int64_t)(replica->blind + replica->frozen_blind);
    CHECK(!check_turns || keys >= 0 || replica->is_damaged); /* I5 */
}
