/* Tests the diagnosis of a cluster with three nodes and one partition, from literal status
 * reports. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/bytes.h"
#include "health/cluster_view.h"
#include "health/troubles.h"

enum { DAY_S = 24 * 3600, NOW_S = 1800000000 /* 2027-01-15 08:00 UTC */ };

#define LEADS "\"groups\":[{\"group\":1,\"role\":\"leader\"}]"
#define FOLLOWS "\"groups\":[]"
#define ABSENT "\"error\":\"ERR_CONNECT\""
#define NO_CONTROL                                                                                 \
    "the control group has no majority: no backups, no reads of the past, no changes of nodes, "   \
    "users, quotas, indexes or snapshots"
#define REPLICAS "\"replicas\":[{\"node\":\"a\"},{\"node\":\"b\"},{\"node\":\"c\"}]"

/* a, b and c are JSON members for the three nodes' reports. `expected` is the state, followed by
 * each problem. */
static void check(const char *a, const char *b, const char *c, const char *expected)
{
    char text[2048];
    snprintf(text, sizeof text,
             "{\"replicas\":3,\"members\":[{\"name\":\"a\",\"node_id\":\"1\"},{\"name\":\"b\","
             "\"node_id\":\"2\"},{\"name\":\"c\",\"node_id\":\"3\"}],"
             "\"partitions\":[{\"group\":0," REPLICAS "},{\"group\":1," REPLICAS "}],"
             "\"nodes\":[{\"name\":\"a\",%s},{\"name\":\"b\",%s},{\"name\":\"c\",%s}]}",
             a, b, c);
    json_t *cluster = json_loads(text, 0, NULL), *troubles = json_array(), *trouble;
    struct buf came = { 0 };
    size_t i;
    assert_non_null(cluster);
    cluster_settle(cluster);
    buf_printf(&came, "%s", health_name(troubles_of_cluster(cluster, NOW_S, troubles)));
    json_array_foreach(troubles, i, trouble)
    {
        buf_printf(&came, "|%s: %s", cluster_text(trouble, "node"),
                   cluster_text(trouble, "trouble"));
    }
    buf_append(&came, "", 1);
    assert_string_equal((const char *)came.data, expected);
    buf_fini(&came);
    json_decref(troubles);
    json_decref(cluster);
}

static void a_cut_link_is_named_once_whichever_side_reports_it(void **state)
{
    const char *expected = "degraded|-: a and b cannot reach each other";
    check(LEADS, FOLLOWS, FOLLOWS, "ok");
    check(LEADS ",\"cannot_reach\":[\"2\"]", FOLLOWS, FOLLOWS, expected);
    check(LEADS, "\"cannot_reach\":[\"1\"]", FOLLOWS, expected);
    check(LEADS ",\"cannot_reach\":[\"2\"]", "\"cannot_reach\":[\"1\"]", FOLLOWS, expected);
}

static void a_node_that_is_down_is_no_cut_link(void **state)
{
    check(LEADS ",\"cannot_reach\":[\"2\"]", ABSENT, FOLLOWS, "degraded|b: unreachable");
}

static void an_old_node_behind_a_cut_link_does_not_make_the_cluster_down(void **state)
{
    check(LEADS ",\"counters\":{\"groups_without_majority\":5}", FOLLOWS, FOLLOWS,
          "degraded|a: sees no primary");
}

static void a_hung_disk_is_named_once_whatever_its_node_concludes(void **state)
{
    check(LEADS ",\"counters\":{\"log_latency_us\":900000}",
          "\"counters\":{\"log_latency_us\":6000000}",
          "\"counters\":{\"log_latency_us\":6000000,\"disk_slow\":1}",
          "degraded|b: slow log|c: slow log");
}

static void a_lost_majority_is_down(void **state)
{
    check(FOLLOWS, ABSENT, ABSENT,
          "down|-: 1 of 1 partitions have no majority: no reads, no writes|-: " NO_CONTROL
          "|a: no majority|b: unreachable|c: unreachable");
}

static void an_election_is_no_outage_until_a_node_finds_it_too_long(void **state)
{
    check(FOLLOWS, FOLLOWS, ABSENT,
          "degraded|-: 1 of 1 partitions are electing a primary: requests wait|c: unreachable");
    check(FOLLOWS, FOLLOWS ",\"counters\":{\"groups_without_majority\":1}", ABSENT,
          "down|-: 1 of 1 partitions have no primary: no reads, no writes|b: sees no primary"
          "|c: unreachable");
}

#define DAMAGED(role) "\"groups\":[{\"group\":1,\"role\":\"" role "\",\"damaged\":true}]"

static void a_partition_without_an_intact_replica_is_down_whoever_leads(void **state)
{
    const char *expected =
        "down|-: 1 of 1 partitions have no intact replica: reads and writes fail";
    check(DAMAGED("leader"), DAMAGED("follower"), DAMAGED("follower"), expected);
    check(DAMAGED("follower"), DAMAGED("follower"), DAMAGED("follower"), expected);
    /* The network is not to blame. */
    check(DAMAGED("follower") ",\"counters\":{\"groups_without_majority\":1}", DAMAGED("follower"),
          DAMAGED("follower"), expected);
    check(LEADS, DAMAGED("follower"), DAMAGED("follower"), "ok"); /* without their counters */
}

#define DAMAGED_BEHIND_C                                                                           \
    "\"groups\":[{\"group\":1,\"role\":\"follower\",\"leader_node_id\":\"3\",\"damaged\":true}]"

static void a_primary_that_is_not_seen_is_intact_until_a_replica_waits_in_vain(void **state)
{
    check(DAMAGED_BEHIND_C, DAMAGED_BEHIND_C, ABSENT, "degraded|c: unreachable");
    check(DAMAGED_BEHIND_C ",\"counters\":{\"groups_without_majority\":1}", DAMAGED_BEHIND_C,
          ABSENT,
          "down|-: 1 of 1 partitions have no intact replica: reads and writes fail|c: unreachable");
}

static void a_full_node_is_an_outage_only_while_it_leads(void **state)
{
    check(LEADS, "\"counters\":{\"disk_full\":1}", FOLLOWS, "degraded|b: disk full");
    check(LEADS ",\"counters\":{\"disk_full\":1}", FOLLOWS, FOLLOWS,
          "down|-: 1 of 1 partitions have a full primary: no new data|a: disk full");
}

#define LOST "\"counters\":{\"data_directory_lost\":1}"

static void lost_data_directories_are_an_outage_without_an_intact_majority(void **state)
{
    check(LEADS, LOST, FOLLOWS, "degraded|b: data directory lost");
    check(LEADS, LOST, ABSENT,
          "down|-: 1 of 1 partitions have too few intact data directories: no writes"
          "|b: data directory lost|c: unreachable");
    /* No primary can be elected, and the network is not to blame. */
    check(FOLLOWS ",\"counters\":{\"groups_without_majority\":1}", LOST, ABSENT,
          "down|-: 1 of 1 partitions have no primary: no reads, no writes"
          "|-: 1 of 1 partitions have too few intact data directories: no writes"
          "|b: data directory lost|c: unreachable");
}

static void replaced_values_are_named_only_where_space_is_short(void **state)
{
    const char *format = "\"counters\":{\"store_used_bytes\":%d,\"store_size_bytes\":104857600,"
                         "\"store_replaced_bytes\":%d}";
    char counters[160];
    snprintf(counters, sizeof counters, format, 50 << 20, 40 << 20);
    check(LEADS, counters, FOLLOWS, "ok");
    snprintf(counters, sizeof counters, format, 95 << 20, 1 << 20);
    check(LEADS, counters, FOLLOWS, "degraded|b: store 95% full");
    snprintf(counters, sizeof counters, format, 95 << 20, 40 << 20);
    check(LEADS, counters, FOLLOWS,
          "degraded|b: store 95% full|b: replaced values hold up to 40 MiB");
}

static void an_unused_store_file_explains_a_short_disk(void **state)
{
    const char *format = "\"counters\":{\"store_used_bytes\":10485760,\"disk_room_bytes\":%d,"
                         "\"store_file_bytes\":104857600}";
    char counters[160];
    snprintf(counters, sizeof counters, format, 1 << 30);
    check(LEADS, counters, FOLLOWS, "ok");
    snprintf(counters, sizeof counters, format, 50 << 20);
    check(LEADS, counters, FOLLOWS,
          "degraded|b: disk: 50 MiB left|b: 90 MiB of the store's 100 MiB file is unused");
    check(LEADS,
          "\"counters\":{\"store_used_bytes\":24576,\"disk_room_bytes\":52428800,"
          "\"store_file_bytes\":45056}",
          FOLLOWS, "degraded|b: disk: 50 MiB left");
}

static void check_expiry(int from_now_s, const char *expected)
{
    char counters[80];
    snprintf(counters, sizeof counters, "\"counters\":{\"tls_expiry_time_seconds\":%d}",
             NOW_S + from_now_s);
    check(LEADS, counters, FOLLOWS, expected);
}

static void a_certificate_is_reported_in_its_last_14_days(void **state)
{
    check_expiry(14 * DAY_S + 1, "ok");
    check_expiry(14 * DAY_S, "degraded|b: certificate expires 2027-01-29 08:00 UTC");
    check_expiry(-60, "degraded|b: certificate expired 2027-01-15 07:59 UTC");
}

static void grants_on_internal_keys_are_reported_once(void **state)
{
    const char *counters = "\"counters\":{\"users_with_internal_grants\":2}";
    check(LEADS, counters, counters,
          "degraded|-: 2 users have grants on .cairn-, which no client needs");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_cut_link_is_named_once_whichever_side_reports_it),
        cmocka_unit_test(a_node_that_is_down_is_no_cut_link),
        cmocka_unit_test(an_old_node_behind_a_cut_link_does_not_make_the_cluster_down),
        cmocka_unit_test(a_hung_disk_is_named_once_whatever_its_node_concludes),
        cmocka_unit_test(a_lost_majority_is_down),
        cmocka_unit_test(an_election_is_no_outage_until_a_node_finds_it_too_long),
        cmocka_unit_test(a_partition_without_an_intact_replica_is_down_whoever_leads),
        cmocka_unit_test(a_primary_that_is_not_seen_is_intact_until_a_replica_waits_in_vain),
        cmocka_unit_test(a_full_node_is_an_outage_only_while_it_leads),
        cmocka_unit_test(lost_data_directories_are_an_outage_without_an_intact_majority),
        cmocka_unit_test(replaced_values_are_named_only_where_space_is_short),
        cmocka_unit_test(an_unused_store_file_explains_a_short_disk),
        cmocka_unit_test(a_certificate_is_reported_in_its_last_14_days),
        cmocka_unit_test(grants_on_internal_keys_are_reported_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
