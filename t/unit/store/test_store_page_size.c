/* Tests stores that were created on hosts with other page sizes, as arm64 hosts may have. LMDB takes
 * a new store's page size from sysconf, and an existing one's from its file. This file replaces
 * sysconf to choose that size, and mmap to choose the alignment of LMDB's map. */
#include <dlfcn.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cmocka.h>

#include "store/store_private.h"

#include "store_fixture.h"

enum { PAGE_BYTES_MAX = 32 << 10, KEYS = 300, VALUE_BYTES_MAX = 70000 };

static long pretended_page_bytes; /* 0: the host's */
static size_t map_offset;         /* from a multiple of PAGE_BYTES_MAX */

long sysconf(int name)
{
    if (name == _SC_PAGESIZE && pretended_page_bytes) {
        return pretended_page_bytes;
    }
    long (*next)(int) = (long (*)(int))dlsym(RTLD_NEXT, "sysconf");
    return next(name);
}

static void *system_mmap(void *address, size_t size, int protection, int flags, int fd,
                         off_t offset)
{
    return (void *)syscall(SYS_mmap, address, size, protection, flags, fd, offset);
}

void *mmap(void *address, size_t size, int protection, int flags, int fd, off_t offset)
{
    if (fd >= 0 && protection == PROT_READ) {
        uint8_t *room = system_mmap(NULL, size + 2 * (size_t)PAGE_BYTES_MAX, PROT_NONE,
                                    MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        CHECK(room != MAP_FAILED);
        address = room + (0 - (uintptr_t)room) % PAGE_BYTES_MAX + map_offset;
        flags |= MAP_FIXED;
    }
    return system_mmap(address, size, protection, flags, fd, offset);
}

static void create(struct fixture *fixture, size_t page_bytes)
{
    fixture_init(fixture);
    map_offset = 0;
    pretended_page_bytes = (long)page_bytes;
    fixture_open(fixture);
    pretended_page_bytes = 0;
    assert_int_equal(fixture->store->map.page_bytes, page_bytes);
}

/* Returns a value in static memory. Every tenth one is large, up to several pages. */
static struct span value_of(unsigned i, unsigned round)
{
    static uint8_t bytes[VALUE_BYTES_MAX];
    size_t size = i % 10 == 0 ? i * 200 + 1 : i + 1;

    memset(bytes, (int)(i + round), size);
    return span_of(bytes, size);
}

static void put(struct fixture *fixture, unsigned i, struct span value)
{
    struct command command = { .type = COMMAND_PUT, .key = span_of(&i, sizeof i), .value = value };

    assert_int_equal(fixture_apply(fixture, command).status, 0);
}

static void write_round(struct fixture *fixture, unsigned round)
{
    for (unsigned i = 0; i < KEYS; i++) {
        put(fixture, i, value_of(i, round));
    }
    fixture_flush(fixture);
}

static void check_round(struct fixture *fixture, unsigned round)
{
    struct store_cursor *cursor;
    struct record record;
    struct span key, none = { 0 };
    struct err err;
    unsigned count = 0;

    for (unsigned i = 0; i < KEYS; i++) {
        assert_int_equal(store_get(fixture->replica, span_of(&i, sizeof i), &record, &err), 0);
        assert_true(span_equal(record.value, value_of(i, round)));
    }
    assert_int_equal(store_cursor_open(fixture->replica, none, none, false, &cursor, &err), 0);
    while (store_cursor_next(cursor, &key, &record, &err) == 1) {
        count++;
    }
    store_cursor_close(cursor);
    store_turn_end(fixture->store);
    assert_int_equal(count, KEYS);
    assert_int_equal(fixture_scrub(fixture, 100000), 0);
    assert_int_equal(fixture->damaged + fixture->failed, 0);
}

static void a_store_opens_wherever_it_is_mapped(void **state)
{
    for (size_t page_bytes = 4096; page_bytes <= PAGE_BYTES_MAX; page_bytes *= 2) {
        struct fixture fixture;
        unsigned round = 0;
        create(&fixture, page_bytes);
        write_round(&fixture, round);
        for (map_offset = 0; map_offset < page_bytes; map_offset += (size_t)getpagesize()) {
            fixture_reopen(&fixture);
            assert_int_equal(fixture.store->map.begin % PAGE_BYTES_MAX, map_offset);
            check_round(&fixture, round);
            write_round(&fixture, ++round);
        }
        fixture_fini(&fixture);
    }
}

/* A value of just over half a page takes a whole one. Admission must count that before the flush,
 * or the flush could exceed the map. */
static void unflushed_values_count_in_whole_pages(void **state)
{
    static const uint8_t zeroes[PAGE_BYTES_MAX];

    for (size_t page_bytes = 4096; page_bytes <= PAGE_BYTES_MAX; page_bytes *= 2) {
        struct fixture fixture;
        create(&fixture, page_bytes);
        for (unsigned round = 0; round < 2; round++) {
            uint64_t before = store_total_bytes(fixture.store);
            for (unsigned i = 0; i < KEYS; i++) {
                put(&fixture, round * KEYS + i, span_of(zeroes, page_bytes / 2 + 1));
            }
            assert_in_range(store_total_bytes(fixture.store) - before, KEYS * page_bytes * 95 / 100,
                            KEYS * page_bytes * 110 / 100);
            fixture_flush(&fixture);
        }
        fixture_fini(&fixture);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_store_opens_wherever_it_is_mapped),
        cmocka_unit_test(unflushed_values_count_in_whole_pages),
    };
    return cmocka_run_group_tests_name("store_page_size", tests, NULL, NULL);
}
