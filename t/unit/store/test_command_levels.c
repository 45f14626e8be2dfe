/* Shows that a stored command is valid only at a feature level that had all its parts. No release
 * has written any other, so recorded logs cannot show this (t/released/README.md). Each test packs
 * a command, changes the level in its head, and unpacks it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/level_stored.h"
#include "base/patch.h"
#include "store/command.h"

enum { LEVEL_OFFSET = 2 };

static struct command make_put(void)
{
    return (struct command){ .type = COMMAND_PUT,
                             .feature_level = LEVEL_KNOWN,
                             .key = span_of_string("key"),
                             .value = span_of_string("value") };
}

/* Checks that the command is valid from `level` on, and counts as damaged below it. */
static void expect_first_level(const struct command *command, uint16_t level)
{
    struct blob *packed = command_pack(command);
    for (int stored = LEVEL_FIRST; stored <= LEVEL_KNOWN; stored++) {
        struct command out;
        put_u16(packed->data + LEVEL_OFFSET, (uint16_t)stored);
        assert_int_equal(command_unpack(blob_span(packed), &out, NULL),
                         stored < level ? ERR_CORRUPT : 0);
    }
    blob_unref(packed);
}

static void an_author_needs_level_13(void **state)
{
    (void)state;
    struct command command = make_put();
    command.author.user = span_of_string("ann");
    expect_first_level(&command, LEVEL_0_2);
}

static void a_long_claim_needs_level_14(void **state)
{
    (void)state;
    char claim[AUTHOR_CLAIM_BYTES_MAX + 1];
    memset(claim, 'c', sizeof claim);
    struct command command = make_put();
    command.author.claim = span_of(claim, AUTHOR_CLAIM_BYTES_MAX);
    expect_first_level(&command, LEVEL_0_2);
    command.author.claim = span_of(claim, sizeof claim);
    expect_first_level(&command, LEVEL_0_3);
}

static void an_append_needs_level_14(void **state)
{
    (void)state;
    struct command command = make_put();
    command.condition = CONDITION_APPEND;
    command.condition_version = 1;
    expect_first_level(&command, LEVEL_0_3);
}

static void a_patch_needs_level_15(void **state)
{
    (void)state;
    uint8_t patch[PATCH_HEAD_BYTES];
    patch_pack_head(patch, 1);
    struct command command = make_put();
    command.condition = CONDITION_PATCH;
    command.condition_version = 1;
    command.value = span_of(patch, sizeof patch);
    expect_first_level(&command, LEVEL_0_4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_author_needs_level_13),
        cmocka_unit_test(a_long_claim_needs_level_14),
        cmocka_unit_test(an_append_needs_level_14),
        cmocka_unit_test(a_patch_needs_level_15),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
