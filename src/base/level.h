/* The feature level: one number that says which features every node of a cluster supports. It never
 * decreases.
 *
 * Each build supports the levels from LEVEL_FLOOR to LEVEL_KNOWN, and announces the latter in its
 * handshakes. The cluster's level is stored in its topology and rises once all nodes support a
 * higher one. Nothing above the cluster's level is proposed, sent or stored, so until it rises any
 * node can be downgraded to its previous build. A build that finds a level above LEVEL_KNOWN stops
 * before it applies or changes anything.
 *
 * LEVEL_FLOOR is the level of the previous release. Nodes and clients refuse a program that
 * announces less, and a node raises older data to the floor (node/node_level.h). So no code needs
 * to ask for a feature of the floor or below. Each release moves the floor, and deletes the checks
 * that have become constant.
 *
 * With --feature-level-max, a node announces that level instead, and stops at a higher one. So all
 * nodes can run a new build while the level, and with it the way back, stays as it was.
 *
 * Every new command, record kind or verb between nodes must name the level that introduced it.
 *
 * Code that needs a feature compares topology->feature_level with the feature's constant. Below
 * that level, a node refuses the request, usually with ERR_UNSUPPORTED. */
#ifndef BASE_LEVEL_H
#define BASE_LEVEL_H

#include "base/format.h"

enum {
    LEVEL_FLOOR = 18, /* release 0.7.0; base/level_stored.h has the earlier ones */
    LEVEL_0_8 = 19,   /* release 0.8.0: the times of removed users and nodes (base/issuance.h),
                       * and the stamps of records (base/stamp.h) */
    LEVEL_KNOWN = LEVEL_0_8 + FORMAT_STEP,
};

#define LEVEL_FLOOR_RELEASE "0.7.0"

/* What users are told while a node's data is below the floor. */
#define LEVEL_UNCONVERTED_TEXT                                                                     \
    "the data is from a release before " LEVEL_FLOOR_RELEASE ", and opens when a majority of "     \
    "the nodes runs the new release: stop all older nodes, upgrade them, and start them"

/* Add each new format to the table of t/lib/Cairn/GoingBack.pm. */

#endif
