/* How the result of a refused transaction part names the item that failed.
 *
 * store_result.version holds the item's position in the part. From LEVEL_0_2, STORE_TXN_UNCOMPARED
 * is added if the item's value condition met a large value of the expected size. Its chunks are in
 * other partitions, so only the client can compare them (client/txn/txn_values.h). */
#ifndef STORE_TXN_RESULT_H
#define STORE_TXN_RESULT_H

#define STORE_TXN_UNCOMPARED (1ull << 32)

#endif
