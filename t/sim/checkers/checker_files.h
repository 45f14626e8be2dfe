/* The invariants of chunk files (src/log/log_files.c, src/store/large/chunk_files.h). The first
 * three are not checked on a node whose disk was damaged.
 *
 *   C40 the file of an entry that the log calls durable is durable, with its name (F1)
 *   C41 every file that LMDB refers to is durable, with its name (K1), and the store's count of
 *       their bytes is right
 *   C42 no node ever misses a chunk file that it tries to read (F3, K2)
 *   C43 in the end, no file is left that nothing refers to */
#ifndef SIM_CHECKER_FILES_H
#define SIM_CHECKER_FILES_H

#include "sim/checkers/checker.h"

struct log;

/* C40, for an entry that has a file. */
bool checker_files_is_durable(const struct log *log, uint32_t group, uint64_t index);
/* C41 and C42, after each step of a node. */
void checker_files_step(struct checker *checker, uint32_t node);
/* C43 */
bool checker_files_have_orphans(const struct node *node);

#endif
