/* Tests watch tokens: they survive a round trip, they are short, and invalid ones are refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>

#include "client/core_private.h"

static const uint8_t cluster[16] = "one of them";

static void round_trip_token(const struct watch_token *token, size_t size_max)
{
    struct buf text = { 0 };
    struct watch_token found;
    assert_true(watch_token_make(NULL, token, &text));
    assert_int_equal(text.size, strlen((const char *)text.data));
    assert_true(text.size <= size_max);
    assert_int_equal(watch_token_read(NULL, (const char *)text.data, &found), 0);
    assert_int_equal(found.cluster, token->cluster);
    assert_int_equal(found.place_count, token->place_count);
    for (size_t i = 0; i < token->place_count; i++) {
        assert_int_equal(found.places[i].group, token->places[i].group);
        assert_int_equal(found.places[i].from, token->places[i].from);
        assert_int_equal(found.places[i].seen, token->places[i].seen);
    }
    assert_int_equal(found.known.count, token->known.count);
    size_t position = 0;
    uint64_t hash;
    for (void *version; (version = hashtab_next(&token->known, &position, &hash));) {
        assert_ptr_equal(hashtab_find(&found.known, hash), version);
    }
    watch_token_fini(&found);
    /* A wrong character is detected at any position. */
    for (size_t i = 0; i < text.size; i += 1 + text.size / 50) {
        uint8_t was = text.data[i];
        text.data[i] = was == 'A' ? 'Z' : 'A';
        assert_int_equal(watch_token_read(NULL, (const char *)text.data, &found), ERR_USAGE);
        text.data[i] = was;
    }
    buf_fini(&text);
}

static void round_trip(struct watch_place *places, size_t count, size_t size_max)
{
    struct watch_token token = { .cluster = watch_token_cluster(cluster),
                                 .places = places,
                                 .place_count = count };
    round_trip_token(&token, size_max);
}

static void known_keys_come_back(void **state)
{
    struct watch_place place = { .group = 1, .from = 1000 };
    struct watch_token token = { .places = &place, .place_count = 1 };
    for (uintptr_t i = 0; i < WATCH_TOKEN_KNOWN_MAX; i++) {
        hashtab_put(&token.known, UINT64_MAX / (i + 1), (void *)(1000 + i));
        round_trip_token(&token, 40 + 14 * i);
    }
    hashtab_fini(&token.known);
}

static void places_come_back(void **state)
{
    struct watch_place places[LIMIT_PARTITIONS_MAX];
    srand(3);
    for (uint32_t i = 0; i < LIMIT_PARTITIONS_MAX; i++) {
        places[i] =
            (struct watch_place){ .group = i + 1, .from = 1000000 + (uint64_t)rand() % 200 };
    }
    round_trip(places, 1, 40);
    round_trip(places, 128, 700);
    round_trip(places, LIMIT_PARTITIONS_MAX, 20000);
    for (uint32_t i = 0; i < 64; i++) {
        places[i] = (struct watch_place){ .group = i * 1000 + 7,
                                          .from = i % 2 ? UINT64_MAX / 8 : 1 + i,
                                          .seen = i % 3 ? 0 : UINT32_MAX - i };
    }
    round_trip(places, 64, 3000);
}

static void others_are_refused(void **state)
{
    static const char *const texts[] = {
        "", "A", "AAAA", "no token", "AZdVkBmAAQCIAQAdAAQ", "====", "\xff\xff"
    };
    struct watch_token found;
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        assert_int_equal(watch_token_read(NULL, texts[i], &found), ERR_USAGE);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(places_come_back),
        cmocka_unit_test(known_keys_come_back),
        cmocka_unit_test(others_are_refused),
    };
    return cmocka_run_group_tests_name("watch token", tests, NULL, NULL);
}
