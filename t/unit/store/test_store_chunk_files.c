/* Tests the store's chunk files on real files: when they are made and removed, what a replica
 * snapshot holds, and that a missing file is damage. The simulator has the crashes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <ftw.h>
#include <glob.h>

#include "base/hash.h"
#include "base/level_stored.h"
#include "base/slice.h"
#include "env/env_uv_private.h"

#include "store_fixture.h"

enum { FILE_BYTES = 100, CHUNK = 2000, GRAIN = 32 };

/* The fake env's jobs and clock, with the production env's files. */
static void open_store(struct fixture *fixture, uint32_t level)
{
    static struct env_ops ops;
    fixture_init(fixture);
    ops = *fixture->env.env.ops;
    ops.file_open = env_uv_file_open;
    ops.file_read = env_uv_file_read;
    ops.file_write = env_uv_file_write;
    ops.file_sync = env_uv_file_sync;
    ops.file_close = env_uv_file_close;
    ops.file_identify = env_uv_file_identify;
    ops.dir_make = env_uv_dir_make;
    fixture->env.env.ops = &ops;
    fixture->config.level = level;
    fixture->config.chunk_file_bytes = FILE_BYTES;
    fixture_open(fixture);
}

static int remove_one(const char *path, const struct stat *status, int flag, struct FTW *walk)
{
    return walk->level == 0 ? 0 : remove(path);
}

static void close_store(struct fixture *fixture)
{
    fixture_close(fixture);
    assert_int_equal(nftw(fixture->config.directory, remove_one, 4, FTW_DEPTH | FTW_PHYS), 0);
    fake_remove_directory((char *)fixture->config.directory);
}

static int setup(void **state)
{
    *state = calloc(1, sizeof(struct fixture));
    open_store(*state, LEVEL_0_4);
    return 0;
}

static int teardown(void **state)
{
    close_store(*state);
    free(*state);
    return 0;
}

/* Returns the number of files, and copies the path of the first to `first`, which may be NULL. */
static size_t list_files(const struct fixture *fixture, char first[PATH_MAX])
{
    char pattern[PATH_MAX];
    glob_t found = { 0 };
    (void)snprintf(pattern, sizeof pattern, "%s/chunks/*/*", fixture->config.directory);
    size_t count = glob(pattern, 0, NULL, &found) == 0 ? found.gl_pathc : 0;
    if (first && count > 0) {
        (void)snprintf(first, PATH_MAX, "%s", found.gl_pathv[0]);
    }
    globfree(&found);
    return count;
}

static void put_bytes(struct fixture *fixture, char name, struct span value)
{
    uint8_t key[CHUNK_KEY_BYTES];
    struct command command = { .type = COMMAND_CHUNK,
                               .feature_level = LEVEL_LARGE,
                               .key = span_of(memset(key, name, sizeof key), sizeof key),
                               .value = value };
    assert_int_equal(fixture_apply(fixture, command).status, 0);
}

/* A chunk's key and its bytes each repeat one character. */
static void put_chunk(struct fixture *fixture, char name, char fill, size_t size)
{
    uint8_t value[CHUNK];
    put_bytes(fixture, name, span_of(memset(value, fill, size), size));
}

static void drop_chunk(struct fixture *fixture, char name)
{
    uint8_t key[CHUNK_KEY_BYTES];
    struct command command = { .type = COMMAND_DROP,
                               .feature_level = LEVEL_LARGE,
                               .value = span_of(memset(key, name, sizeof key), sizeof key) };
    assert_int_equal(fixture_apply(fixture, command).status, 0);
}

/* Returns the chunk's last byte, or an error. */
static int read_chunk(struct fixture *fixture, char name)
{
    uint8_t key[CHUNK_KEY_BYTES];
    struct record record;
    struct err err;
    int status = store_chunk_get(fixture->replica,
                                 span_of(memset(key, name, sizeof key), sizeof key), &record, &err);
    status = status == 0 ? record.value.data[record.value.size - 1] : status;
    store_turn_end(fixture->store);
    return status;
}

static void large_chunks_get_files_that_go_with_them(void **state)
{
    struct fixture *fixture = *state;
    put_chunk(fixture, 'a', 'x', CHUNK);
    put_chunk(fixture, 'b', 'y', FILE_BYTES - 1);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    assert_int_equal(list_files(fixture, NULL), 1);
    assert_int_equal(store_chunk_file_bytes(fixture->store), CHUNK);
    assert_int_equal(store_replica_bytes(fixture->replica), CHUNK);
    assert_int_equal(read_chunk(fixture, 'a'), 'x');
    assert_int_equal(read_chunk(fixture, 'b'), 'y');

    put_chunk(fixture, 'a', 'z', CHUNK / 2);
    fixture_flush(fixture);
    assert_int_equal(list_files(fixture, NULL), 1);
    assert_int_equal(store_chunk_file_bytes(fixture->store), CHUNK / 2);
    assert_int_equal(read_chunk(fixture, 'a'), 'z');
    assert_int_equal(fixture_scrub(fixture, 1), 0);

    drop_chunk(fixture, 'a');
    fixture_flush(fixture);
    assert_int_equal(list_files(fixture, NULL), 0);
    assert_int_equal(store_chunk_file_bytes(fixture->store), 0);
    assert_int_equal(read_chunk(fixture, 'a'), ERR_NOT_FOUND);
}

static void read_image(struct store_image *image, struct buf *out)
{
    assert_int_equal(store_image_read(image, span_of("", 0), SIZE_MAX, out, NULL), 0);
    store_image_close(image);
}

/* It holds back only the files that it reads, and has the bytes of one from a store without files. */
static void a_replica_snapshot_keeps_its_files(void **state)
{
    struct fixture *fixture = *state;
    struct fixture older;
    struct store_image *image;
    struct buf sent = { 0 };
    struct buf expected = { 0 };
    open_store(&older, LEVEL_0_3);
    put_chunk(&older, 'a', 'x', CHUNK);
    fixture_flush(&older);
    assert_int_equal(list_files(&older, NULL), 0);
    assert_int_equal(store_image_open(older.replica, &image, NULL), 0);
    read_image(image, &expected);
    close_store(&older);

    put_chunk(fixture, 'a', 'x', CHUNK);
    fixture_flush(fixture);
    assert_int_equal(store_image_open(fixture->replica, &image, NULL), 0);
    put_chunk(fixture, 'b', 'y', CHUNK);
    fixture_flush(fixture);
    drop_chunk(fixture, 'a');
    drop_chunk(fixture, 'b');
    fixture_flush(fixture);
    assert_int_equal(list_files(fixture, NULL), 1);
    read_image(image, &sent);
    assert_true(span_equal(buf_span(&sent), buf_span(&expected)));
    fake_env_settle(&fixture->env);
    assert_int_equal(list_files(fixture, NULL), 0);
    buf_fini(&sent);
    buf_fini(&expected);
}

static void a_scrub_keeps_its_files(void **state)
{
    struct fixture *fixture = *state;
    struct store_scrub *scrub;
    put_chunk(fixture, 'a', 'x', CHUNK);
    fixture_flush(fixture);
    assert_int_equal(store_scrub_open(fixture->replica, &scrub, NULL), 0);
    drop_chunk(fixture, 'a');
    fixture_flush(fixture);
    assert_int_equal(list_files(fixture, NULL), 1);
    store_scrub_close(scrub);
    fake_env_settle(&fixture->env);
    assert_int_equal(list_files(fixture, NULL), 0);
}

static void a_missing_file_is_damage(void **state)
{
    struct fixture *fixture = *state;
    char path[PATH_MAX];
    put_chunk(fixture, 'a', 'x', CHUNK);
    fixture_flush(fixture);
    assert_int_equal(list_files(fixture, path), 1);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(read_chunk(fixture, 'a'), ERR_CORRUPT);
    assert_true(store_replica_is_damaged(fixture->replica));
}

static void the_scrub_reads_files(void **state)
{
    struct fixture *fixture = *state;
    char path[PATH_MAX];
    put_chunk(fixture, 'a', 'x', CHUNK);
    fixture_flush(fixture);
    assert_int_equal(list_files(fixture, path), 1);
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    assert_int_equal(pwrite(fd, "y", 1, CHUNK / 2), 1);
    close(fd);
    assert_int_equal(fixture_scrub(fixture, SIZE_MAX), ERR_CORRUPT);
    assert_true(store_replica_is_damaged(fixture->replica));
}

/* Meanwhile new chunks go into LMDB, and nothing is created at the old path. */
static void a_moved_store_is_not_damaged(void **state)
{
    struct fixture *fixture = *state;
    char moved[PATH_MAX];
    put_chunk(fixture, 'a', 'x', CHUNK);
    fixture_flush(fixture);
    (void)snprintf(moved, sizeof moved, "%s.moved", fixture->config.directory);
    assert_int_equal(rename(fixture->config.directory, moved), 0);
    assert_int_equal(read_chunk(fixture, 'a'), ERR_IO);
    put_chunk(fixture, 'b', 'y', CHUNK);
    fixture_flush(fixture);
    assert_int_equal(rename(moved, fixture->config.directory), 0);
    assert_false(store_replica_is_damaged(fixture->replica));
    assert_int_equal(read_chunk(fixture, 'a'), 'x');
    assert_int_equal(read_chunk(fixture, 'b'), 'y');
}

static void the_sweep_removes_orphans_and_nothing_else(void **state)
{
    struct fixture *fixture = *state;
    char path[PATH_MAX];
    put_chunk(fixture, 'a', 'x', CHUNK);
    fixture_flush(fixture);
    assert_int_equal(list_files(fixture, path), 1);
    char *orphan = mem_printf("%s7", path); /* of another log index */
    char *foreign = mem_printf("%s.saved", path);
    assert_int_equal(link(path, orphan), 0);
    assert_int_equal(link(path, foreign), 0);
    store_sweep_chunk_files(fixture->store);
    fake_env_settle(&fixture->env);
    assert_int_not_equal(access(orphan, F_OK), 0);
    assert_int_equal(list_files(fixture, NULL), 2);
    assert_int_equal(read_chunk(fixture, 'a'), 'x');
    mem_free(orphan);
    mem_free(foreign);
}

static void the_files_of_a_dropped_replica_are_removed(void **state)
{
    struct fixture *fixture = *state;
    for (int name = 'a'; name < 'z'; name++) {
        put_chunk(fixture, (char)name, 'x', CHUNK);
    }
    fixture_flush(fixture);
    assert_true(store_replica_drop(fixture->replica));
    fake_env_settle(&fixture->env);
    assert_int_equal(list_files(fixture, NULL), 0);
    assert_int_equal(store_chunk_file_bytes(fixture->store), 0);
}

static struct span varied_chunk(void)
{
    static uint8_t bytes[CHUNK];
    for (size_t i = 0; i < CHUNK; i++) {
        bytes[i] = (uint8_t)hash_u64(i);
    }
    return span_of(bytes, CHUNK);
}

static void put_varied(struct fixture *fixture, char name)
{
    put_bytes(fixture, name, varied_chunk());
    fixture_flush(fixture);
}

/* Checks a slice of the varied chunk. Returns how many bytes the store has read, or an error. */
static int read_slice(struct fixture *fixture, char name, uint32_t offset, uint32_t size)
{
    struct span chunk = varied_chunk();
    uint8_t key[CHUNK_KEY_BYTES];
    struct record record;
    struct err err;
    uint64_t before = store_stats(fixture->store)->chunk_read_bytes;
    int status =
        store_chunk_get_slice(fixture->replica, span_of(memset(key, name, sizeof key), sizeof key),
                              offset, size, &record, &err);
    if (status == 0 && !span_equal(record.value, chunk)) {
        uint32_t checksum = hash_crc32c(0, chunk.data, chunk.size);
        assert_true(slice_is_proven(record.value, offset, size, checksum));
        assert_memory_equal(record.value.data, chunk.data + offset, size);
    }
    store_turn_end(fixture->store);
    return status == 0 ? (int)(store_stats(fixture->store)->chunk_read_bytes - before) : status;
}

static void a_slice_costs_its_grains_from_level_18_on(void **state)
{
    struct fixture *fixture = *state;
    store_raise_level(fixture->store, LEVEL_0_6);
    put_varied(fixture, 'a');
    store_raise_level(fixture->store, LEVEL_0_7);
    put_varied(fixture, 'b');
    fixture_reopen(fixture);
    assert_int_equal(read_slice(fixture, 'a', GRAIN, GRAIN), CHUNK);
    assert_int_equal(read_slice(fixture, 'b', GRAIN, GRAIN), GRAIN);
    assert_int_equal(read_slice(fixture, 'b', GRAIN - 1, 2), 2 * GRAIN);
    assert_int_equal(read_slice(fixture, 'b', CHUNK - 1, 1), CHUNK % GRAIN);
    for (uint32_t offset = 0; offset < CHUNK; offset += 31) {
        for (uint32_t size = 1; offset + size <= CHUNK; size += 97) {
            assert_in_range(read_slice(fixture, 'b', offset, size), size, size + 2 * GRAIN);
        }
    }
    assert_int_equal(read_slice(fixture, 'b', CHUNK - 1, 2), CHUNK);
    assert_int_equal(read_slice(fixture, 'b', UINT32_MAX, UINT32_MAX), CHUNK);
    assert_int_equal(fixture_scrub(fixture, 1), 0);
}

static void put_damaged(struct fixture *fixture, off_t offset)
{
    char path[PATH_MAX];
    uint8_t wrong = varied_chunk().data[offset] ^ 1;
    store_raise_level(fixture->store, LEVEL_0_7);
    put_varied(fixture, 'a');
    assert_int_equal(list_files(fixture, path), 1);
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    assert_int_equal(pwrite(fd, &wrong, 1, offset), 1);
    close(fd);
}

static void damage_in_a_slice_is_found_by_its_read(void **state)
{
    struct fixture *fixture = *state;
    put_damaged(fixture, 3 * GRAIN);
    assert_int_equal(read_slice(fixture, 'a', 3 * GRAIN, 1), ERR_CORRUPT);
    assert_true(store_replica_is_damaged(fixture->replica));
}

static void damage_beside_a_slice_is_left_to_the_scrub(void **state)
{
    struct fixture *fixture = *state;
    put_damaged(fixture, 3 * GRAIN);
    assert_int_equal(read_slice(fixture, 'a', 2 * GRAIN, GRAIN), GRAIN);
    assert_int_equal(read_slice(fixture, 'a', 4 * GRAIN, GRAIN), GRAIN);
    assert_false(store_replica_is_damaged(fixture->replica));
    assert_int_equal(fixture_scrub(fixture, SIZE_MAX), ERR_CORRUPT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
        TEST(large_chunks_get_files_that_go_with_them),
        TEST(a_replica_snapshot_keeps_its_files),
        TEST(a_scrub_keeps_its_files),
        TEST(a_missing_file_is_damage),
        TEST(the_scrub_reads_files),
        TEST(a_moved_store_is_not_damaged),
        TEST(the_sweep_removes_orphans_and_nothing_else),
        TEST(the_files_of_a_dropped_replica_are_removed),
        TEST(a_slice_costs_its_grains_from_level_18_on),
        TEST(damage_in_a_slice_is_found_by_its_read),
        TEST(damage_beside_a_slice_is_left_to_the_scrub),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
