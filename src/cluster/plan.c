/* Plans which nodes hold each partition's replicas. See plan.h. The algorithm is greedy, and each
 * step either improves the placement or ends its phase:
 *
 * 1. Add missing replicas and drop surplus ones.
 * 2. Separate replicas that share a zone or a host without need.
 * 3. Move or exchange one replica at a time, from the fullest node to the emptiest.
 * 4. Place the control group, which the steps above leave alone.
 * 5. Choose the preferred primaries (primaries.h).
 *
 * One measure covers both counts and bytes: the *cost* of a partition is its size plus
 * PARTITION_BYTES. So small partitions are balanced by number, and one that is a hundred times as
 * large as the others counts as a hundred. Counting only partitions would let one large partition
 * fill a node. Counting only bytes would move small partitions for no benefit.
 *
 * Every move copies a partition, so a difference of less than one partition is left alone. Sizes
 * that drift apart cause no move until the nodes differ by an eighth.
 *
 * The control group survives the loss of any one zone if every partition does.
 * The same holds for any one host, and for the number of nodes. After it has placed the
 * partitions, the plan tries five replicas, or seven or nine if the partitions have that many. It
 * takes fewer until the group is safe. If no size is, it takes the nodes of partition 1. For
 * example, with three replicas and nodes in the zones a, b, c and c, the group has three members,
 * because zone c would hold half of four.
 *
 * The group gives up no replica if the remaining reachable ones would be no majority. A group that
 * is safe changes only when the partitions are rebalanced, so an outage never resizes it.
 *
 * The first placement ignores zones and hosts, because each founder derives it by itself. Ordinary
 * moves correct it. */
#include "cluster/plan.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/level.h"
#include "base/mem.h"
#include "cluster/primaries.h"

enum {
    CONTROL_COPIES = 5, /* the same as in placement.c */
    PARTITION_BYTES = 16 << 20,
    UNEVEN_PART = 8, /* nodes may differ by 1/8 of the mean bytes per node */
    ROUNDS_MAX = 8,
    SAME_ZONE = 16, /* the penalty for sharing a zone; sharing a host costs 1 */
    AWAY = 1 << 10, /* the penalty for an unreachable node, where a replica is of no use */
};

_Static_assert(LIMIT_NODES <= 64, "sets of nodes are words");

struct tally {
    uint32_t weight;
    uint64_t cost;
    uint32_t changes;
    uint64_t zone, host; /* bitmaps of the nodes in the same zone and host, including this one */
    uint64_t blocked;    /* nodes that are known to have no place for any of this one's replicas */
};

struct ranked {
    uint64_t cost;
    size_t partition;
};

/* An index of the moves that add no crowding. It exists only while costs are being balanced, which
 * searches many pairs of nodes for each move that it makes. A partition's *rank* is its position in
 * the order of cost, and then of number. */
struct moves {
    struct ranked *ranked; /* the `count` partitions other than the control group, by rank */
    size_t count;
    uint64_t *bitmaps; /* for each pair of nodes, the ranks that can move from one to the other */
    size_t words;      /* of one bitmap */
};

struct plan {
    struct topology *topology;
    const uint64_t *bytes;
    uint64_t *on; /* for each partition, a bitmap of the nodes that hold it */
    struct moves moves;
    struct tally nodes[LIMIT_NODES];
    /* For each pair of nodes that could not be balanced further: the sum of their `changes` at that
     * time, plus 1. The pair is skipped until one of them changes. */
    uint32_t settled[LIMIT_NODES][LIMIT_NODES];
    size_t usable;
    uint64_t away; /* bitmap of the unreachable nodes */
    bool is_changed;
};

/* --- Nodes and partitions */

/* The control group (partition 0) has no cost. */
static uint64_t cost_of(const struct plan *plan, size_t partition)
{
    return partition == 0 ? 0 : PARTITION_BYTES + (plan->bytes ? plan->bytes[partition] : 0);
}

static size_t position(const struct topology *topology, uint64_t node_id)
{
    const struct topology_node *node = topology_find_node(topology, node_id);
    CHECK(node); /* topology_unpack has checked this */
    return (size_t)(node - topology->nodes);
}

static int place_of(const struct topology *topology, size_t partition, size_t node)
{
    const struct topology_partition *of = &topology->partitions[partition];
    int at = 0;
    while (at < of->replica_count && of->replicas[at].node_id != topology->nodes[node].id) {
        at++;
    }
    return at;
}

static bool has_replica(const struct plan *plan, size_t partition, size_t node)
{
    return plan->on[partition] >> node & 1;
}

/* Records that the node gains or loses a replica of the partition. */
static void toggle(struct plan *plan, size_t partition, size_t node)
{
    plan->on[partition] ^= 1ull << node;
    for (uint64_t left = plan->on[partition]; left != 0; left &= left - 1) {
        plan->nodes[__builtin_ctzll(left)].blocked = 0;
    }
}

static bool is_away(const struct plan *plan, size_t node)
{
    return plan->away >> node & 1;
}

/* Sets *host to the node's host name and returns its length. A node without a configured host uses
 * the host part of its address. */
static size_t host_size(const struct topology_node *node, const char **host)
{
    const char *port = strrchr(node->address, ':');
    *host = node->host[0] ? node->host : node->address;
    return node->host[0] || !port ? strlen(*host) : (size_t)(port - node->address);
}

static bool are_on_one_host(const struct topology_node *a, const struct topology_node *b)
{
    const char *one, *other;
    size_t size = host_size(a, &one);
    return host_size(b, &other) == size && memcmp(one, other, size) == 0;
}

static uint32_t share_of(const struct topology_node *node)
{
    return node && !node->is_replaced ? node->weight : 0;
}

static void begin(struct plan *plan)
{
    const struct topology *topology = plan->topology;
    for (size_t i = 0; i < topology->node_count; i++) {
        struct tally *node = &plan->nodes[i];
        node->weight = share_of(&topology->nodes[i]);
        plan->usable += node->weight > 0;
        for (size_t j = 0; j < topology->node_count; j++) {
            bool same_zone = strcmp(topology->nodes[i].zone, topology->nodes[j].zone) == 0;
            bool same_host = are_on_one_host(&topology->nodes[i], &topology->nodes[j]);
            node->zone |= (uint64_t)same_zone << j;
            node->host |= (uint64_t)same_host << j;
        }
    }
    plan->on = mem_zalloc(topology->partition_count * sizeof *plan->on);
    for (size_t i = 0; i < topology->partition_count; i++) {
        for (int j = 0; j < topology->partitions[i].replica_count; j++) {
            size_t node = position(topology, topology->partitions[i].replicas[j].node_id);
            toggle(plan, i, node);
            plan->nodes[node].cost += cost_of(plan, i);
        }
    }
}

static void end(struct plan *plan)
{
    mem_free(plan->on);
}

static int crowd_among(const struct tally *node, uint64_t others)
{
    return SAME_ZONE * __builtin_popcountll(others & node->zone) +
           __builtin_popcountll(others & node->host);
}

/* Returns the *crowding* of a replica on `node`: the penalty for sharing a zone or host with the
 * partition's other replicas. The replica on node `but` is ignored (SIZE_MAX: none is). */
static int crowd(const struct plan *plan, size_t partition, size_t node, size_t but)
{
    CHECK(node < LIMIT_NODES);
    uint64_t others = plan->on[partition] & ~(1ull << node);
    others &= but == SIZE_MAX ? UINT64_MAX : ~(1ull << but);
    return crowd_among(&plan->nodes[node], others);
}

/* --- Changes */

static void note_change(struct plan *plan, struct topology_partition *of)
{
    of->since = of->since ? of->since : plan->topology->epoch;
    plan->is_changed = true;
}

static void drop(struct plan *plan, size_t partition, size_t node)
{
    struct topology_partition *of = &plan->topology->partitions[partition];
    CHECK(node < plan->topology->node_count);
    int at = place_of(plan->topology, partition, node);
    CHECK(at < of->replica_count);
    toggle(plan, partition, node);
    plan->nodes[node].cost -= cost_of(plan, partition);
    plan->nodes[node].changes++;
    of->replica_count--;
    memmove(&of->replicas[at], &of->replicas[at + 1],
            (size_t)(of->replica_count - at) * sizeof *of->replicas);
    note_change(plan, of);
}

static void add(struct plan *plan, size_t partition, int at, size_t node)
{
    struct topology_partition *of = &plan->topology->partitions[partition];
    CHECK(node < plan->topology->node_count);
    CHECK(of->replica_count < LIMIT_REPLICAS && !has_replica(plan, partition, node));
    memmove(&of->replicas[at + 1], &of->replicas[at],
            (size_t)(of->replica_count - at) * sizeof *of->replicas);
    of->replicas[at] = (struct topology_replica){ plan->topology->next_replica_id++,
                                                  plan->topology->nodes[node].id };
    of->replica_count++;
    toggle(plan, partition, node);
    plan->nodes[node].cost += cost_of(plan, partition);
    plan->nodes[node].changes++;
    note_change(plan, of);
}

static void move(struct plan *plan, size_t partition, size_t from, size_t to)
{
    int at = place_of(plan->topology, partition, from);
    drop(plan, partition, from);
    add(plan, partition, at, to);
}

/* --- Number and spread of replicas */

static bool is_emptier(const struct tally *a, const struct tally *b)
{
    return a->cost * b->weight < b->cost * a->weight;
}

/* Returns the node that should take over the replica from node `but`: the emptiest of those with
 * the least crowding. Returns SIZE_MAX if no node can. */
static size_t find_taker(const struct plan *plan, size_t partition, size_t but)
{
    size_t best = SIZE_MAX;
    int least = 0;
    for (size_t i = 0; i < plan->topology->node_count; i++) {
        if (plan->nodes[i].weight == 0 || has_replica(plan, partition, i)) {
            continue;
        }
        int crowded = crowd(plan, partition, i, but) + (is_away(plan, i) ? AWAY : 0);
        if (best == SIZE_MAX || crowded < least ||
            (crowded == least && is_emptier(&plan->nodes[i], &plan->nodes[best]))) {
            best = i;
            least = crowded;
        }
    }
    return best;
}

/* Returns the node that should lose a surplus replica: the most crowded, then the fullest. */
static size_t find_leaver(const struct plan *plan, size_t partition)
{
    const struct topology_partition *of = &plan->topology->partitions[partition];
    size_t worst = SIZE_MAX;
    for (int i = 0; i < of->replica_count; i++) {
        size_t node = position(plan->topology, of->replicas[i].node_id);
        int more = worst == SIZE_MAX ? 1
                                     : crowd(plan, partition, node, SIZE_MAX) -
                                           crowd(plan, partition, worst, SIZE_MAX);
        if (more > 0 || (more == 0 && is_emptier(&plan->nodes[worst], &plan->nodes[node]))) {
            worst = node;
        }
    }
    return worst;
}

/* Gives the partition the configured number of replicas, all on nodes with a weight above 0. */
static void fit_copies(struct plan *plan, size_t partition)
{
    const struct topology *topology = plan->topology;
    const struct topology_partition *of = &topology->partitions[partition];
    size_t wanted = topology->replicas < plan->usable ? topology->replicas : plan->usable;
    for (int i = of->replica_count - 1; i >= 0; i--) {
        size_t node = position(topology, of->replicas[i].node_id);
        if (plan->nodes[node].weight > 0) {
            continue;
        }
        drop(plan, partition, node);
        size_t taker = find_taker(plan, partition, SIZE_MAX);
        if (taker != SIZE_MAX && (size_t)of->replica_count < wanted) {
            add(plan, partition, i, taker);
        }
    }
    while ((size_t)of->replica_count > wanted) {
        drop(plan, partition, find_leaver(plan, partition));
    }
    while ((size_t)of->replica_count < wanted) {
        add(plan, partition, of->replica_count, find_taker(plan, partition, SIZE_MAX));
    }
}

/* Moves replicas that share a zone or a host to nodes with less crowding. */
static void spread(struct plan *plan, size_t partition)
{
    const struct topology_partition *of = &plan->topology->partitions[partition];
    for (int i = 0; i < of->replica_count; i++) {
        size_t node = position(plan->topology, of->replicas[i].node_id);
        size_t taker = find_taker(plan, partition, node);
        if (taker != SIZE_MAX && !is_away(plan, taker) &&
            crowd(plan, partition, taker, node) < crowd(plan, partition, node, SIZE_MAX)) {
            move(plan, partition, node, taker);
        }
    }
}

/* --- Balancing costs */

static uint64_t *movable(const struct plan *plan, size_t from, size_t to)
{
    return &plan->moves.bitmaps[(from * plan->topology->node_count + to) * plan->moves.words];
}

/* Enters the partition's possible moves into the index, or removes them if they are there. */
static void toggle_moves(struct plan *plan, size_t rank)
{
    uint64_t on = plan->on[plan->moves.ranked[rank].partition];
    for (uint64_t left = on; left != 0; left &= left - 1) {
        size_t from = (size_t)__builtin_ctzll(left);
        uint64_t others = on & ~(1ULL << from);
        int now = crowd_among(&plan->nodes[from], others);
        for (size_t to = 0; to < plan->topology->node_count; to++) {
            if (!(on >> to & 1) && crowd_among(&plan->nodes[to], others) <= now) {
                movable(plan, from, to)[rank / 64] ^= 1ULL << rank % 64;
            }
        }
    }
}

static int compare_ranked(const void *one, const void *other)
{
    const struct ranked *a = one, *b = other;
    if (a->cost != b->cost) {
        return a->cost < b->cost ? -1 : 1;
    }
    return (a->partition > b->partition) - (a->partition < b->partition);
}

static void moves_init(struct plan *plan)
{
    struct moves *moves = &plan->moves;
    size_t pairs = plan->topology->node_count * plan->topology->node_count;
    moves->count = plan->topology->partition_count - 1;
    moves->words = moves->count / 64 + 1; /* a search may start behind the last rank */
    moves->ranked = mem_zalloc(moves->count * sizeof *moves->ranked);
    moves->bitmaps = mem_zalloc(pairs * moves->words * sizeof *moves->bitmaps);
    for (size_t i = 0; i < moves->count; i++) {
        moves->ranked[i] = (struct ranked){ cost_of(plan, i + 1), i + 1 };
    }
    qsort(moves->ranked, moves->count, sizeof *moves->ranked, compare_ranked);
    for (size_t rank = 0; rank < moves->count; rank++) {
        toggle_moves(plan, rank);
    }
}

static void moves_fini(struct plan *plan)
{
    mem_free(plan->moves.ranked);
    mem_free(plan->moves.bitmaps);
    plan->moves = (struct moves){ 0 };
}

static void move_ranked(struct plan *plan, size_t rank, size_t from, size_t to)
{
    toggle_moves(plan, rank);
    move(plan, plan->moves.ranked[rank].partition, from, to);
    toggle_moves(plan, rank);
}

/* Returns how many partitions cost less than `cost`. */
static size_t count_cheaper(const struct moves *moves, uint64_t cost)
{
    size_t low = 0, high = moves->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (moves->ranked[middle].cost < cost) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Returns the lowest rank in the bitmap that is at least `rank`, or SIZE_MAX. */
static size_t find_from(const struct moves *moves, const uint64_t *bitmap, size_t rank)
{
    size_t word = rank / 64;
    uint64_t bits = bitmap[word] & UINT64_MAX << rank % 64;
    while (bits == 0 && ++word < moves->words) {
        bits = bitmap[word];
    }
    return bits == 0 ? SIZE_MAX : word * 64 + (size_t)__builtin_ctzll(bits);
}

/* Returns the highest rank in the bitmap that is below `rank`, or SIZE_MAX. */
static size_t find_below(const uint64_t *bitmap, size_t rank)
{
    size_t word = rank / 64;
    uint64_t bits = bitmap[word] & ~(UINT64_MAX << rank % 64);
    while (bits == 0 && word > 0) {
        bits = bitmap[--word];
    }
    return bits == 0 ? SIZE_MAX : word * 64 + 63 - (size_t)__builtin_clzll(bits);
}

/* Returns the rank in the bitmap whose cost is below `most` and nearest to `cost`, or SIZE_MAX.
 * Of equally near partitions, it chooses the one with the lowest number. */
static size_t find_nearest(const struct moves *moves, const uint64_t *bitmap, uint64_t cost,
                           uint64_t most)
{
    const struct ranked *ranked = moves->ranked;
    size_t split = count_cheaper(moves, cost < most ? cost : most);
    size_t above = find_from(moves, bitmap, split), below = find_below(bitmap, split);
    if (below != SIZE_MAX) {
        below = find_from(moves, bitmap, count_cheaper(moves, ranked[below].cost));
    }
    if (above == SIZE_MAX || ranked[above].cost >= most) {
        return below;
    }
    if (below == SIZE_MAX) {
        return above;
    }
    uint64_t under = cost - ranked[below].cost, over = ranked[above].cost - cost;
    if (under != over) {
        return under < over ? below : above;
    }
    return ranked[below].partition < ranked[above].partition ? below : above;
}

/* Returns how much cost `to` would have to gain to be as full as `from`, given their weights. */
static uint64_t gap_between(const struct plan *plan, size_t from, size_t to)
{
    const struct tally *full = &plan->nodes[from], *empty = &plan->nodes[to];
    uint64_t fair = full->cost / full->weight * empty->weight;
    return fair > empty->cost ? fair - empty->cost : 0;
}

/* Makes one move or exchange that relieves `from` and leaves `to` less full than `from` was.
 * Returns false if there is none. */
static bool even_two(struct plan *plan, size_t from, size_t to)
{
    uint64_t gap = gap_between(plan, from, to);
    const struct moves *moves = &plan->moves;
    const uint64_t *forth = movable(plan, from, to);
    if (gap <= PARTITION_BYTES || (plan->nodes[from].blocked >> to & 1)) {
        return false;
    }
    if (find_from(moves, forth, 0) == SIZE_MAX) {
        plan->nodes[from].blocked |= 1ull << to;
        return false;
    }
    uint64_t half =
        gap / (plan->nodes[from].weight + plan->nodes[to].weight) * plan->nodes[from].weight;
    size_t large = find_nearest(moves, forth, half, gap);
    if (large != SIZE_MAX) {
        move_ranked(plan, large, from, to);
        return true;
    }
    size_t small = find_from(moves, movable(plan, to, from), 0);
    if (small == SIZE_MAX) {
        return false;
    }
    uint64_t back = moves->ranked[small].cost;
    large = find_nearest(moves, forth, back + half, back + gap);
    if (large == SIZE_MAX || moves->ranked[large].cost <= back + gap / UNEVEN_PART) {
        return false;
    }
    move_ranked(plan, large, from, to);
    move_ranked(plan, small, to, from);
    return true;
}

/* Fills `order` with the reachable nodes of weight above 0, fullest first. Returns the count. */
static size_t sort_nodes(const struct plan *plan, size_t *order)
{
    size_t count = 0;
    for (size_t i = 0; i < plan->topology->node_count; i++) {
        size_t at = count;
        if (plan->nodes[i].weight == 0 || is_away(plan, i)) {
            continue;
        }
        for (; at > 0 && is_emptier(&plan->nodes[order[at - 1]], &plan->nodes[i]); at--) {
            order[at] = order[at - 1];
        }
        order[at] = i;
        count++;
    }
    return count;
}

static bool even_costs(struct plan *plan)
{
    size_t order[LIMIT_NODES];
    size_t count = sort_nodes(plan, order);
    for (size_t i = 0; i < count; i++) {
        for (size_t j = count - 1; j > i; j--) {
            uint32_t *settled = &plan->settled[order[i]][order[j]];
            uint32_t now = plan->nodes[order[i]].changes + plan->nodes[order[j]].changes + 1;
            if (*settled != now && even_two(plan, order[i], order[j])) {
                return true;
            }
            *settled = now;
        }
    }
    return false;
}

/* Returns whether the nodes differ by more than is tolerated for drifting sizes. */
static bool are_uneven(const struct plan *plan)
{
    size_t order[LIMIT_NODES];
    size_t count = sort_nodes(plan, order);
    if (count == 0) {
        return false;
    }
    uint64_t bytes = 0;
    for (size_t i = 1; i < plan->topology->partition_count && plan->bytes; i++) {
        bytes += plan->bytes[i] * (uint64_t)plan->topology->partitions[i].replica_count;
    }
    return gap_between(plan, order[0], order[count - 1]) > bytes / plan->usable / UNEVEN_PART;
}

/* --- The control group */

/* Restricts `out` to what a group on the nodes `on` survives. */
static void restrict_to(const struct plan *plan, uint64_t on, struct tolerance *out)
{
    int spare = (__builtin_popcountll(on) - 1) / 2;
    out->nodes = spare < out->nodes ? spare : out->nodes;
    for (uint64_t left = on; left != 0; left &= left - 1) {
        const struct tally *node = &plan->nodes[__builtin_ctzll(left)];
        out->zone &= __builtin_popcountll(on & node->zone) <= spare;
        out->host &= __builtin_popcountll(on & node->host) <= spare;
    }
}

static struct tolerance find_tolerance(const struct plan *plan)
{
    struct tolerance all = { LIMIT_REPLICAS, true, true };
    for (size_t i = 1; i < plan->topology->partition_count; i++) {
        restrict_to(plan, plan->on[i], &all);
    }
    return all;
}

static bool tolerates(const struct plan *plan, uint64_t on, struct tolerance wanted)
{
    struct tolerance own = wanted;
    restrict_to(plan, on, &own);
    return own.nodes == wanted.nodes && own.zone == wanted.zone && own.host == wanted.host;
}

/* Returns the most crowded node of the control group; among equals, an unreachable one. */
static size_t find_control_leaver(const struct plan *plan)
{
    size_t worst = 0;
    int most = -1;
    for (uint64_t left = plan->on[0]; left != 0; left &= left - 1) {
        size_t node = (size_t)__builtin_ctzll(left);
        int crowded = 2 * crowd(plan, 0, node, SIZE_MAX) + is_away(plan, node);
        worst = crowded >= most ? node : worst;
        most = crowded >= most ? crowded : most;
    }
    return worst;
}

/* Returns `count` nodes for the control group: those of `on`, as far as no others are less crowded.
 * This is fit_copies and spread on a bitmap, so that a trial leaves the topology as it is. */
static uint64_t try_control(struct plan *plan, uint64_t on, int count)
{
    uint64_t now = plan->on[0], *trial = &plan->on[0];
    *trial = on;
    while (__builtin_popcountll(*trial) > count) {
        *trial ^= 1ULL << find_control_leaver(plan);
    }
    while (__builtin_popcountll(*trial) < count) {
        size_t taker = find_taker(plan, 0, SIZE_MAX);
        CHECK(taker < LIMIT_NODES);
        *trial |= 1ULL << taker;
    }
    for (uint64_t left = *trial; left != 0;) {
        size_t node = (size_t)__builtin_ctzll(left), taker = find_taker(plan, 0, node);
        left &= left - 1;
        if (taker != SIZE_MAX && !is_away(plan, taker) &&
            crowd(plan, 0, taker, node) < crowd(plan, 0, node, SIZE_MAX)) {
            *trial ^= 1ULL << node | 1ULL << taker;
            left = *trial;
        }
    }
    on = *trial;
    *trial = now;
    return on;
}

/* Returns the largest control group that tolerates what is wanted. More voters can tolerate less:
 * in the zones a, b, c, c, four of them need zone c for their majority, and three do not. */
static uint64_t choose_control(struct plan *plan, uint64_t on, struct tolerance wanted)
{
    int count = 2 * wanted.nodes + 1 > CONTROL_COPIES ? 2 * wanted.nodes + 1 : CONTROL_COPIES;
    for (count = count < (int)plan->usable ? count : (int)plan->usable; count > 0; count--) {
        uint64_t trial = try_control(plan, on, count);
        if (tolerates(plan, trial, wanted)) {
            return trial;
        }
    }
    return plan->on[1]; /* the search is greedy, but the nodes of any partition will do */
}

/* Makes the control group survive what every partition survives.
 *
 * What the greedy search finds depends on which nodes are away, and on their sizes. So a group that
 * is safe is left alone, unless the partitions are being rebalanced too. */
static void place_control(struct plan *plan, bool is_rebalancing)
{
    const struct topology *topology = plan->topology;
    struct tolerance wanted = find_tolerance(plan);
    uint64_t kept = plan->on[0];
    for (size_t i = 0; i < topology->node_count; i++) {
        kept &= ~((uint64_t)(plan->nodes[i].weight == 0) << i);
    }
    if (!is_rebalancing && kept == plan->on[0] && tolerates(plan, kept, wanted)) {
        return;
    }
    /* Repeat until the next plan would agree. After the first round, the group can only grow. */
    uint64_t on = choose_control(plan, kept, wanted);
    for (uint64_t before = 0; on != before; on = choose_control(plan, before, wanted)) {
        before = on;
    }
    CHECK(tolerates(plan, on, wanted));
    if ((kept & ~on) != 0 &&
        2 * __builtin_popcountll(on & ~plan->away) <= __builtin_popcountll(on)) {
        on = kept; /* give up no voter that the majority needs until others are back */
    }
    for (uint64_t left = plan->on[0] & ~on; left != 0; left &= left - 1) {
        drop(plan, 0, (size_t)__builtin_ctzll(left));
    }
    for (uint64_t left = on & ~plan->on[0]; left != 0; left &= left - 1) {
        add(plan, 0, topology->partitions[0].replica_count, (size_t)__builtin_ctzll(left));
    }
}

/* --- The whole plan */

static void balance(struct plan *plan)
{
    struct topology *topology = plan->topology;
    bool goes_on = plan->usable > 0;
    for (int round = 0; goes_on && round < ROUNDS_MAX; round++) {
        /* A move may make room for another, so there are several rounds. */
        goes_on = false;
        memset(plan->settled, 0, sizeof plan->settled);
        for (size_t i = 1; i < topology->partition_count; i++) {
            spread(plan, i);
        }
        if (are_uneven(plan)) {
            moves_init(plan);
            while (even_costs(plan)) {
                goes_on = true;
            }
            moves_fini(plan);
        }
    }
    topology->needs_balance = false;
    for (size_t i = 0; i < topology->node_count; i++) {
        topology->needs_balance |= plan->nodes[i].weight > 0 && is_away(plan, i);
    }
}

bool plan_maintain(struct topology *topology, const uint64_t *bytes, uint64_t away)
{
    struct plan plan = { .topology = topology, .bytes = bytes, .away = away };
    begin(&plan);
    for (size_t i = 1; i < topology->partition_count && plan.usable > 0; i++) {
        fit_copies(&plan, i);
    }
    bool is_due = topology->needs_balance || plan.is_changed;
    for (size_t i = 1; i < topology->partition_count && !is_due; i++) {
        spread(&plan, i); /* the first placement ignores hosts, and addresses change */
        is_due = plan.is_changed;
    }
    if (is_due) {
        balance(&plan);
    }
    if (plan.usable > 0) {
        place_control(&plan, is_due);
        plan.is_changed |= primaries_place(topology);
    }
    end(&plan);
    return plan.is_changed;
}

bool plan_make(struct topology *topology, const uint64_t *bytes, uint64_t away)
{
    topology->needs_balance = true;
    return plan_maintain(topology, bytes, away);
}

void plan_note_nodes(const struct topology *before, struct topology *changed)
{
    for (size_t i = 0; i < changed->node_count; i++) {
        const struct topology_node *now = &changed->nodes[i];
        const struct topology_node *old = topology_find_node(before, now->id);
        changed->needs_balance |= share_of(old) != share_of(now) ||
                                  (share_of(old) > 0 && (strcmp(old->zone, now->zone) != 0 ||
                                                         strcmp(old->host, now->host) != 0));
    }
}

struct tolerance plan_tolerance(const struct topology *topology)
{
    struct topology copy = *topology; /* it is only read */
    struct plan plan = { .topology = &copy };
    begin(&plan);
    struct tolerance tolerance = find_tolerance(&plan);
    end(&plan);
    return tolerance;
}

enum plan_move plan_move(struct topology *topology, size_t partition, size_t from, size_t to)
{
    struct plan plan = { .topology = topology };
    begin(&plan);
    enum plan_move result =
        !has_replica(&plan, partition, from) ? PLAN_HAS_NONE
        : has_replica(&plan, partition, to)  ? PLAN_HAS_ONE
        : crowd(&plan, partition, to, from) > crowd(&plan, partition, from, SIZE_MAX)
            ? PLAN_IS_CROWDED
            : PLAN_MOVED;
    if (result == PLAN_MOVED) {
        move(&plan, partition, from, to);
        if (topology->is_gathered) { /* no plan follows while moves are paused */
            primaries_place(topology);
        }
    }
    end(&plan);
    return result;
}
