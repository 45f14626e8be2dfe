/* Tests the planning of partition moves. New nodes get their share with the fewest possible moves,
 * leaving nodes get nothing, partition sizes count, and a second plan changes nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <cmocka.h>

#include "../timing.h"
#include "base/hash.h"
#include "base/mem.h"
#include "cluster/placement.h"
#include "cluster/plan.h"
#include "cluster/primaries.h"

static char names[LIMIT_NODES][24];

static void add_node(struct topology *topology)
{
    size_t i = topology->node_count++;
    snprintf(names[i], sizeof names[i], "n%zu", i + 1);
    topology->nodes[i] = (struct topology_node){ .id = hash_u64(i + 1),
                                                 .name = names[i],
                                                 .address = "127.0.0.1:1",
                                                 .host = "",
                                                 .zone = "",
                                                 .weight = 1 };
}

static void make(struct topology *topology, size_t nodes, uint32_t partitions, uint32_t replicas)
{
    struct err err;
    *topology = (struct topology){
        .epoch = 1, .cluster_name = "test", .hash_seed = 4711, .replicas = replicas
    };
    topology->nodes = mem_zalloc(LIMIT_NODES * sizeof *topology->nodes);
    while (topology->node_count < nodes) {
        add_node(topology);
    }
    assert_int_equal(placement_make(topology, partitions, &err), 0);
}

static void done(struct topology *topology)
{
    mem_free(topology->nodes);
    mem_free(topology->partitions);
}

/* Makes a plan for the next epoch. Returns the number of new replicas. */
static size_t plan(struct topology *topology, const uint64_t *bytes)
{
    uint64_t first_new = topology->next_replica_id;
    topology->epoch++;
    bool is_changed = plan_make(topology, bytes, 0);
    size_t made = 0;
    for (size_t i = 0; i < topology->partition_count; i++) {
        const struct topology_partition *partition = &topology->partitions[i];
        for (int j = 0; j < partition->replica_count; j++) {
            made += partition->replicas[j].id >= first_new;
            assert_true(partition->replicas[j].id < first_new || partition->since > 1);
        }
    }
    assert_true(is_changed || made == 0);
    topology->epoch++;
    assert_false(plan_make(topology, bytes, 0)); /* nothing is left to do */
    struct buf packed = { 0 };
    struct topology *checked;
    struct err err;
    topology_pack(topology, &packed);
    assert_int_equal(topology_unpack(buf_span(&packed), &checked, &err), 0);
    topology_unref(checked);
    buf_fini(&packed);
    return made;
}

static size_t load_of(const struct topology *topology, size_t node)
{
    size_t load = 0;
    for (size_t i = 1; i < topology->partition_count; i++) {
        for (int j = 0; j < topology->partitions[i].replica_count; j++) {
            load += topology->partitions[i].replicas[j].node_id == topology->nodes[node].id;
        }
    }
    return load;
}

static void assert_even(const struct topology *topology, size_t copies)
{
    size_t usable = 0;
    for (size_t i = 0; i < topology->node_count; i++) {
        usable += topology->nodes[i].weight > 0;
    }
    size_t all = (topology->partition_count - 1) * copies;
    for (size_t i = 0; i < topology->node_count; i++) {
        size_t load = load_of(topology, i);
        if (topology->nodes[i].weight == 0) {
            assert_int_equal(load, 0);
        } else {
            assert_true(load >= all / usable && load <= all / usable + 1);
        }
    }
    for (size_t i = 1; i < topology->partition_count; i++) {
        assert_int_equal(topology->partitions[i].replica_count, copies);
    }
}

static void one_node_grows_to_five(void **state)
{
    struct topology topology;
    make(&topology, 1, 128, 3);
    assert_int_equal(plan(&topology, NULL), 0);
    add_node(&topology);
    assert_int_equal(plan(&topology, NULL), 129); /* including the control group */
    assert_even(&topology, 2);
    add_node(&topology);
    assert_int_equal(plan(&topology, NULL), 129);
    assert_even(&topology, 3);
    add_node(&topology);
    assert_int_equal(plan(&topology, NULL), 96 + 1); /* only a quarter of the 384 replicas move */
    assert_even(&topology, 3);
    add_node(&topology);
    assert_int_equal(plan(&topology, NULL), 384 / 5 + 1);
    assert_even(&topology, 3);
    assert_int_equal(topology.partitions[0].replica_count, 5);
    done(&topology);
}

/* A move would copy all data, and leave the nodes as uneven as they were. */
static void one_partition_stays_where_it_is(void **state)
{
    struct topology topology;
    uint64_t bytes[] = { 0, 1ull << 36 };
    make(&topology, 5, 1, 3);
    assert_int_equal(plan(&topology, bytes), 0);
    add_node(&topology);
    assert_int_equal(plan(&topology, bytes), 0);
    assert_even(&topology, 3);
    done(&topology);
}

static void a_drained_node_holds_nothing(void **state)
{
    struct topology topology;
    make(&topology, 5, 64, 3);
    size_t held = load_of(&topology, 2);
    topology.nodes[2].weight = 0;
    assert_int_equal(plan(&topology, NULL), held);
    assert_even(&topology, 3);
    /* two nodes are left for three replicas */
    topology.nodes[1].weight = topology.nodes[0].weight = 0;
    plan(&topology, NULL);
    assert_even(&topology, 2);
    topology.nodes[3].weight = topology.nodes[4].weight = 0;
    assert_false(plan_make(&topology, NULL, 0)); /* no node could take the data */
    done(&topology);
}

static void weights_count(void **state)
{
    struct topology topology;
    make(&topology, 4, 256, 2);
    topology.nodes[0].weight = 3;
    plan(&topology, NULL);
    assert_true(load_of(&topology, 0) >= 254); /* half of all replicas: one of each partition */
    done(&topology);
}

/* Returns a node's load as the planner measures it: 16 MiB per replica, plus the bytes. */
static uint64_t cost_on(const struct topology *topology, const uint64_t *bytes, size_t node)
{
    uint64_t sum = 0;
    for (size_t i = 1; i < topology->partition_count; i++) {
        for (int j = 0; j < topology->partitions[i].replica_count; j++) {
            bool is_here = topology->partitions[i].replicas[j].node_id == topology->nodes[node].id;
            sum += is_here ? (16 << 20) + (bytes ? bytes[i] : 0) : 0;
        }
    }
    return sum;
}

/* Asserts that the fullest and the emptiest node differ by at most an eighth, or by one
 * partition. */
static void assert_even_costs(const struct topology *topology, const uint64_t *bytes)
{
    uint64_t most = 0, least = UINT64_MAX, sum = 0, largest = 0, count = 0;
    for (size_t i = 1; i < topology->partition_count; i++) {
        largest = bytes && bytes[i] > largest ? bytes[i] : largest;
    }
    for (size_t i = 0; i < topology->node_count; i++) {
        uint64_t cost = cost_on(topology, bytes, i);
        if (topology->nodes[i].weight > 0) {
            most = cost > most ? cost : most;
            least = cost < least ? cost : least;
            sum += cost;
            count++;
        }
    }
    uint64_t mean = count > 0 ? sum / count : 0;
    assert_true(most - least <= mean / 8 + largest + (16 << 20));
}

static void bytes_are_evened_out(void **state)
{
    struct topology topology;
    uint64_t bytes[257];
    make(&topology, 6, 256, 2);
    for (size_t i = 0; i < 257; i++) { /* put all large partitions on the same nodes */
        bool is_large = topology.partitions[i].replicas[0].node_id == topology.nodes[0].id;
        bytes[i] = is_large ? 100 << 20 : 1 << 20;
    }
    assert_true(plan(&topology, bytes) > 0);
    assert_even_costs(&topology, bytes);
    done(&topology);
}

/* The node with the huge partition gets fewer other partitions, not an equal share. */
static void one_of_a_hundred_times_the_bytes_counts(void **state)
{
    struct topology topology;
    uint64_t bytes[65];
    make(&topology, 4, 64, 1);
    for (size_t i = 0; i < 65; i++) {
        bytes[i] = 1 << 30;
    }
    assert_int_equal(plan(&topology, bytes), 0);
    bytes[7] = 100ull << 30;
    size_t moved = plan(&topology, bytes);
    assert_true(moved >= 14 && moved <= 16); /* all other partitions of its node */
    for (size_t i = 0; i < 4; i++) {
        bool has_it = topology.partitions[7].replicas[0].node_id == topology.nodes[i].id;
        assert_true(has_it ? load_of(&topology, i) == 1 : load_of(&topology, i) >= 20);
    }
    done(&topology);
}

/* --- Random clusters */

static uint64_t seed = 1;

static uint64_t draw(uint64_t below)
{
    return hash_u64(seed++) % below;
}

static size_t count_places(const struct topology *topology, const struct topology_partition *of,
                           bool by_zone)
{
    const char *seen[LIMIT_NODES];
    size_t count = 0;
    for (size_t i = 0; i < topology->node_count; i++) {
        const struct topology_node *node = &topology->nodes[i];
        bool counts = !of && node->weight > 0;
        for (int j = 0; of && j < of->replica_count; j++) {
            counts |= of->replicas[j].node_id == node->id;
        }
        const char *place = by_zone ? node->zone : node->host;
        for (size_t j = 0; j < count && counts; j++) {
            counts = strcmp(seen[j], place) != 0;
        }
        if (counts) {
            seen[count++] = place;
        }
    }
    return count;
}

static size_t least(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Every plan has as many replicas as possible, only on eligible nodes, and in as many zones as
 * possible. Planning takes less than a second, and a second plan changes nothing. */
static void check_random_plans(uint32_t fewest)
{
    static const char *const places[] = { "", "a", "b", "c", "d", "e" };
    clock_t longest = 0;
    for (int run = 0; run < 300; run++) {
        struct topology topology;
        size_t zones = 1 + draw(6), usable = 0;
        uint32_t partitions = fewest << draw(run % 10 == 0 ? 9 : 5);
        size_t nodes = 1 + draw(LIMIT_NODES / 2);
        make(&topology, nodes, partitions, 1 + (uint32_t)draw(LIMIT_REPLICAS));
        uint64_t *bytes = mem_zalloc((partitions + 1) * sizeof *bytes);
        for (size_t i = 0; i <= partitions; i++) {
            bytes[i] = draw(20) == 0 ? draw(1ull << 36) : draw(1ull << 24);
        }
        for (size_t more = draw(LIMIT_NODES / 2); more > 0; more--) {
            add_node(&topology);
        }
        bool has_weights = draw(2);
        for (size_t i = 0; i < topology.node_count; i++) {
            topology.nodes[i].weight = draw(4) == 0 ? 0 : has_weights ? 1 + (uint32_t)draw(4) : 1;
            topology.nodes[i].zone = (char *)places[draw(zones)];
            usable += topology.nodes[i].weight > 0;
        }
        if (usable > 0) {
            clock_t begun = clock();
            plan(&topology, draw(2) ? bytes : NULL);
            longest = clock() - begun > longest ? clock() - begun : longest;
            for (size_t i = 1; i < topology.partition_count; i++) {
                const struct topology_partition *of = &topology.partitions[i];
                size_t copies = least(topology.replicas, usable);
                assert_int_equal(of->replica_count, copies);
                assert_int_equal(count_places(&topology, of, true),
                                 least(copies, count_places(&topology, NULL, true)));
                for (int j = 0; j < of->replica_count; j++) {
                    assert_true(topology_find_node(&topology, of->replicas[j].node_id)->weight > 0);
                }
            }
        }
        mem_free(bytes);
        done(&topology);
    }
    print_message("# the longest of 300 plans and the one after it: %.3f s\n",
                  (double)longest / CLOCKS_PER_SEC);
    assert_timing(longest < CLOCKS_PER_SEC);
    assert_true(longest < 3 * CLOCKS_PER_SEC || getenv("CAIRN_EMULATED"));
}

static void any_cluster_gets_a_sound_plan(void **state)
{
    check_random_plans(16);
}

static void few_partitions_get_a_sound_plan(void **state)
{
    check_random_plans(1);
}

static void copies_lie_on_different_hosts(void **state)
{
    static const char *const addresses[] = { "10.0.0.1:7401", "10.0.0.1:7402", "10.0.0.2:7401",
                                             "10.0.0.2:7402" };
    struct topology topology;
    make(&topology, 4, 64, 2);
    for (size_t i = 0; i < 4; i++) {
        topology.nodes[i].address = (char *)addresses[i];
    }
    assert_true(plan(&topology, NULL) > 0);
    assert_even(&topology, 2);
    for (size_t i = 1; i < topology.partition_count; i++) {
        const struct topology_replica *on = topology.partitions[i].replicas;
        assert_int_not_equal(
            on[0].node_id == topology.nodes[0].id || on[0].node_id == topology.nodes[1].id,
            on[1].node_id == topology.nodes[0].id || on[1].node_id == topology.nodes[1].id);
    }
    done(&topology);
}

static void the_largest_cluster_takes_less_than_a_second(void **state)
{
    struct topology topology;
    make(&topology, LIMIT_NODES / 2, 4096, 3);
    uint64_t *bytes = mem_zalloc(4097 * sizeof *bytes);
    for (size_t i = 0; i < 4097; i++) {
        bytes[i] = hash_u64(i) % (1 << 30);
    }
    for (int i = 0; i < LIMIT_NODES / 2; i++) {
        add_node(&topology);
        topology.nodes[i].weight = 0;
    }
    clock_t begun = clock();
    topology.epoch++;
    assert_true(plan_make(&topology, bytes, 0));
    double seconds = (double)(clock() - begun) / CLOCKS_PER_SEC;
    print_message("# 4,096 partitions, 32 nodes for 32 others: %.3f s\n", seconds);
    assert_true(seconds < 1 || getenv("CAIRN_EMULATED"));
    assert_even_costs(&topology, bytes);
    mem_free(bytes);
    done(&topology);
}

static size_t count_copies(const struct topology *topology, size_t node)
{
    size_t count = 0;
    for (size_t i = 1; i < topology->partition_count; i++) {
        for (int j = 0; j < topology->partitions[i].replica_count; j++) {
            count += topology->partitions[i].replicas[j].node_id == topology->nodes[node].id;
        }
    }
    return count;
}

static void a_node_that_is_away_gets_only_what_nobody_else_can_take(void **state)
{
    struct topology topology;
    make(&topology, 5, 64, 3);
    size_t before = count_copies(&topology, 3);
    topology.nodes[4].weight = 0;
    topology.epoch++;
    assert_true(plan_make(&topology, NULL, 1u << 3));
    assert_int_equal(count_copies(&topology, 3), before);
    assert_int_equal(count_copies(&topology, 4), 0);
    topology.nodes[2].weight = 0;
    topology.epoch++;
    assert_true(plan_make(&topology, NULL, 1u << 3));
    assert_int_equal(count_copies(&topology, 3), 64);
    done(&topology);
}

/* Five nodes hold 48 replicas, so their counts differ by one, and a few bytes would justify a
 * move. */
static void an_outage_moves_nothing(void **state)
{
    struct topology topology;
    uint64_t bytes[17] = { 0 };
    make(&topology, 5, 16, 3);
    for (size_t i = 1; i <= 16; i++) {
        bytes[i] = i * i << 20;
    }
    uint64_t next_id = topology.next_replica_id;
    for (uint64_t away = 0; away < 1U << 5; away++) {
        topology.epoch++;
        plan_maintain(&topology, bytes, away);
        assert_int_equal(topology.next_replica_id, next_id);
        assert_false(topology.needs_balance);
    }
    assert_true(plan_make(&topology, bytes, 0)); /* an admin request does even them out */
    assert_true(topology.next_replica_id > next_id);
    done(&topology);
}

static void a_new_node_that_is_away_gets_its_share_later(void **state)
{
    struct topology topology;
    make(&topology, 5, 16, 3);
    struct topology before = topology;
    plan_note_nodes(&before, &topology);
    assert_false(topology.needs_balance);
    add_node(&topology);
    plan_note_nodes(&before, &topology);
    topology.epoch++;
    plan_maintain(&topology, NULL, 1U << 5);
    assert_int_equal(count_copies(&topology, 5), 0);
    assert_true(topology.needs_balance);
    assert_true(plan_maintain(&topology, NULL, 0));
    assert_int_equal(count_copies(&topology, 5), 8);
    assert_false(topology.needs_balance);
    done(&topology);
}

/* --- The control group */

static char *const place_names[] = { "a", "b", "c", "d", "e", "f", "g", "h" };

/* `zones` has one letter for each node. */
static void make_zones(struct topology *topology, const char *zones, uint32_t replicas)
{
    make(topology, strlen(zones), 16, replicas);
    for (size_t i = 0; zones[i]; i++) {
        topology->nodes[i].zone = place_names[zones[i] - 'a'];
    }
}

static int count_voters(const char *zones, uint32_t replicas, uint64_t away)
{
    struct topology topology;
    make_zones(&topology, zones, replicas);
    topology.epoch++;
    plan_maintain(&topology, NULL, away);
    int count = topology.partitions[0].replica_count;
    done(&topology);
    return count;
}

static void the_control_group_is_as_large_as_is_safe(void **state)
{
    assert_int_equal(count_voters("abcc", 3, 0), 3);
    assert_int_equal(count_voters("abccc", 3, 0), 3);
    assert_int_equal(count_voters("abbcc", 3, 0), 5);
    assert_int_equal(count_voters("abcd", 3, 0), 4);
    assert_int_equal(count_voters("aaaaa", 3, 0), 5);
    assert_int_equal(count_voters("aaaaaaaa", 7, 0), 7);
}

static void the_control_group_keeps_the_voters_of_its_majority(void **state)
{
    struct topology topology;
    make_zones(&topology, "abccc", 3);
    struct topology_partition first = topology.partitions[0]; /* five replicas */
    plan(&topology, NULL);
    topology.partitions[0] = first;
    plan_maintain(&topology, NULL, 3); /* zones a and b are away */
    assert_int_equal(topology.partitions[0].replica_count, 5);
    plan_maintain(&topology, NULL, 1);
    assert_int_equal(topology.partitions[0].replica_count, 3);
    done(&topology);
}

/* Whether the groups from `first` to before `end` keep their majorities without any one place. */
static bool survive(const struct topology *topology, size_t first, size_t end, bool by_zone)
{
    for (size_t i = first; i < end; i++) {
        const struct topology_partition *of = &topology->partitions[i];
        for (size_t place = 0; place < sizeof place_names / sizeof *place_names; place++) {
            int left = 0;
            for (int j = 0; j < of->replica_count; j++) {
                const struct topology_node *node =
                    topology_find_node(topology, of->replicas[j].node_id);
                left += (by_zone ? node->zone : node->host) != place_names[place];
            }
            if (left * 2 <= of->replica_count) {
                return false;
            }
        }
    }
    return true;
}

/* Hosts may span zones here, which is the hardest case for the planner. */
static void the_control_group_survives_what_every_partition_survives(void **state)
{
    int survivors = 0;
    for (int run = 0; run < 3000; run++) {
        struct topology topology;
        size_t zones = 1 + draw(5), hosts = 1 + draw(8);
        make(&topology, 1 + draw(12), 16, draw(2) ? 3 : 1 + (uint32_t)draw(LIMIT_REPLICAS));
        for (size_t i = 0; i < topology.node_count; i++) {
            topology.nodes[i].zone = place_names[draw(zones)];
            topology.nodes[i].host = place_names[draw(hosts)];
            topology.nodes[i].weight = i == 0 || draw(8) > 0;
        }
        for (int round = 0; round < 20 && plan_make(&topology, NULL, 0); round++) {
            topology.epoch++;
            for (int by_zone = 0; by_zone < 2; by_zone++) {
                bool do_partitions = survive(&topology, 1, topology.partition_count, by_zone);
                assert_true(!do_partitions || survive(&topology, 0, 1, by_zone));
                survivors += do_partitions;
            }
            assert_true((topology.partitions[0].replica_count - 1) / 2 >=
                        (topology.partitions[1].replica_count - 1) / 2);
        }
        for (int outage = 0; outage < 4; outage++) {
            assert_false(plan_maintain(&topology, NULL, draw(1U << topology.node_count)));
        }
        done(&topology);
    }
    assert_true(survivors > 1000);
}

/* Here the search finds three voters or five, depending on which nodes are away. */
static void an_outage_does_not_resize_the_control_group(void **state)
{
    static const char hosts[] = "acbccce";
    struct topology topology;
    make_zones(&topology, "cbadaea", 3);
    for (size_t i = 0; i < topology.node_count; i++) {
        topology.nodes[i].host = place_names[hosts[i] - 'a'];
    }
    topology.nodes[4].weight = 0;
    plan(&topology, NULL);
    for (uint64_t away = 0; away < 1U << topology.node_count; away++) {
        assert_false(plan_maintain(&topology, NULL, away));
    }
    done(&topology);
}

/* --- Raising the number of replicas */

static struct tolerance raise_to(struct topology *topology, uint32_t replicas)
{
    topology->replicas = replicas;
    topology->epoch++;
    assert_true(plan_maintain(topology, NULL, 0));
    assert_false(plan_maintain(topology, NULL, 0));
    assert_int_equal(topology->partitions[1].replica_count, replicas);
    return plan_tolerance(topology);
}

static void a_raise_only_adds_replicas(void **state)
{
    struct topology topology;
    make_zones(&topology, "aaaaaaa", 3);
    uint64_t first_new = topology.next_replica_id;
    assert_int_equal(raise_to(&topology, 5).nodes, 2);
    assert_even(&topology, 5);
    assert_int_equal(topology.next_replica_id - first_new, 2 * 16);
    assert_int_equal(raise_to(&topology, 7).nodes, 3);
    assert_int_equal(topology.partitions[0].replica_count, 7);
    done(&topology);
}

static void a_raise_can_make_a_zone_vital(void **state)
{
    static const char *const layouts[] = { "abccc", "abbcc" };
    for (int i = 0; i < 2; i++) {
        struct topology topology;
        make_zones(&topology, layouts[i], 3);
        plan(&topology, NULL);
        assert_true(plan_tolerance(&topology).zone);
        assert_int_equal(raise_to(&topology, 5).zone, i == 1);
        assert_int_equal(topology.partitions[0].replica_count, 5);
        done(&topology);
    }
}

static void assert_gathered(const struct topology *topology)
{
    for (size_t i = 1; i < topology->partition_count; i++) {
        for (size_t j = 1; j < i; j++) {
            const struct topology_partition *one = &topology->partitions[i];
            const struct topology_partition *other = &topology->partitions[j];
            for (int k = 0; k < one->replica_count && topology_has_same_nodes(one, other); k++) {
                assert_int_equal(one->replicas[k].node_id, other->replicas[k].node_id);
            }
        }
    }
}

static size_t count_at(const struct topology *topology, size_t node, int place)
{
    size_t count = 0;
    for (size_t i = 1; i < topology->partition_count; i++) {
        count += topology->partitions[i].replicas[place].node_id == topology->nodes[node].id;
    }
    return count;
}

static void gathered_primaries_stay_together(void **state)
{
    struct topology topology;
    make(&topology, 3, 128, 3);
    primaries_set_gathered(&topology, true);
    assert_int_equal(plan(&topology, NULL), 0);
    assert_int_equal(count_at(&topology, 0, 0), 128);
    topology.nodes[2].weight = 2;
    assert_int_equal(plan(&topology, NULL), 0);
    assert_int_equal(count_at(&topology, 2, 0), 128);
    while (topology.node_count < 7) {
        add_node(&topology);
        plan(&topology, NULL);
        assert_gathered(&topology);
    }
    for (size_t i = 1; i < topology.partition_count; i++) {
        plan_move(&topology, i, 2, 6);
    }
    assert_gathered(&topology);
    done(&topology);
}

static void spreading_evens_out_primaries_and_successors(void **state)
{
    for (size_t nodes = 3; nodes <= 8; nodes++) {
        struct topology topology;
        make(&topology, nodes, 128, 3);
        plan(&topology, NULL);
        primaries_set_gathered(&topology, true);
        primaries_set_gathered(&topology, false);
        assert_int_equal(plan(&topology, NULL), 0);
        for (size_t i = 0; i < nodes; i++) {
            assert_in_range(count_at(&topology, i, 0), 128 / nodes - 2, 128 / nodes + 2);
            assert_in_range(count_at(&topology, i, 1), 64 / nodes, 256 / nodes);
        }
        done(&topology);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_node_grows_to_five),
        cmocka_unit_test(one_partition_stays_where_it_is),
        cmocka_unit_test(a_drained_node_holds_nothing),
        cmocka_unit_test(a_node_that_is_away_gets_only_what_nobody_else_can_take),
        cmocka_unit_test(an_outage_moves_nothing),
        cmocka_unit_test(a_new_node_that_is_away_gets_its_share_later),
        cmocka_unit_test(weights_count),
        cmocka_unit_test(the_control_group_is_as_large_as_is_safe),
        cmocka_unit_test(the_control_group_keeps_the_voters_of_its_majority),
        cmocka_unit_test(bytes_are_evened_out),
        cmocka_unit_test(one_of_a_hundred_times_the_bytes_counts),
        cmocka_unit_test(copies_lie_on_different_hosts),
        cmocka_unit_test(any_cluster_gets_a_sound_plan),
        cmocka_unit_test(the_control_group_survives_what_every_partition_survives),
        cmocka_unit_test(an_outage_does_not_resize_the_control_group),
        cmocka_unit_test(a_raise_only_adds_replicas),
        cmocka_unit_test(a_raise_can_make_a_zone_vital),
        cmocka_unit_test(the_largest_cluster_takes_less_than_a_second),
        cmocka_unit_test(few_partitions_get_a_sound_plan),
        cmocka_unit_test(gathered_primaries_stay_together),
        cmocka_unit_test(spreading_evens_out_primaries_and_successors),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
