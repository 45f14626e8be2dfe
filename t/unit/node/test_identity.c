/* Tests that the topology which removes a node is the last one that the node writes, also if a
 * background job is saving an older one at that time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "../log/fake_env.h"

#include "node/node_private.h"

static void note_stop(void *ctx, int status, const char *text)
{
    *(int *)ctx = status;
}

static void leave_and_expect_the_last_topology(bool is_saving)
{
    struct fake_env *fake = fake_new(1);
    struct node *node = MEM_NEW(struct node);
    struct buf saved = { 0 };
    int status = 0;
    node->env = node->reads.env = node->requests.host.env = &fake->env;
    pacing_init(&node->requests.pacing, &node->requests);
    node->config.data = "data";
    node->config.on_stopped = note_stop;
    node->config.ctx = &status;
    buf_printf(&node->groups.packed, "older");
    if (is_saving) {
        identity_save_topology(node);
    }

    identity_leave(node, span_of_string("last"), &(struct err){ .code = ERR_CLUSTER_MISMATCH });
    assert_int_equal(status, is_saving ? 0 : ERR_CLUSTER_MISMATCH);
    identity_save_topology(node);
    fake_run(fake);

    assert_int_equal(status, ERR_CLUSTER_MISMATCH);
    assert_int_equal(files_load(node->env, "data", "topology", MAGIC_TOPOLOGY, &saved, NULL), 0);
    assert_true(span_equal(buf_span(&saved), span_of_string("last")));
    buf_fini(&saved);
    buf_fini(&node->groups.packed);
    mem_free(node);
    fake_free(fake);
}

static void an_idle_node_leaves_at_once(void **state)
{
    leave_and_expect_the_last_topology(false);
}

static void a_saving_node_leaves_after_its_job(void **state)
{
    leave_and_expect_the_last_topology(true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_idle_node_leaves_at_once),
        cmocka_unit_test(a_saving_node_leaves_after_its_job),
    };
    return cmocka_run_group_tests_name("identity", tests, NULL, NULL);
}
