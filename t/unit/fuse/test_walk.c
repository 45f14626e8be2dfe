/* Folders that are read ahead against the in-memory cluster: they list as they do when each is read by itself, whatever the keys are and however
 * far was read; and it takes few pages. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "fake_cairn.h"
#include "fuse/names/dir.h"
#include "fuse/names/walk.h"

enum { ROUNDS = 300, KEYS = 40, TEXT_BYTES = 16384 };

static const struct mapping everything;
static unsigned seed = 1;

static unsigned draw(unsigned below)
{
    return (unsigned)rand_r(&seed) / 7 % below;
}

static void sought(void *arg, int error)
{
    assert_int_equal(error, 0);
    *(bool *)arg = true;
}

/* What a listing shows, in its order. */
static void list(struct cairn *cairn, const char *path, struct walk_part *part, char *text)
{
    struct mapping_target target;
    const struct dir_entry *entry;
    assert_int_equal(mapping_path_to_key(&everything, path, strlen(path), &target), 0);
    struct dir *dir = dir_open(cairn, &everything, path, strlen(path), &target);
    dir_take_part(dir, part);
    size_t size = 0;
    int status = -EAGAIN;
    for (uint64_t offset = 0; status != 0; offset += status == 1) {
        status = offset == 0 && size == 0 ? -EAGAIN : dir_peek(dir, &offset, &entry);
        if (status == -EAGAIN) {
            bool is_there = false;
            dir_seek(dir, offset, sought, &is_there);
            while (!is_there) {
                cairn_step(cairn);
            }
            status = dir_peek(dir, &offset, &entry);
        }
        if (status == 1) {
            size += (size_t)snprintf(text + size, TEXT_BYTES - size, "%s%s %d %llu\n", entry->name,
                                     entry->is_directory ? "/" : "", entry->has_meta,
                                     entry->has_meta ? (unsigned long long)entry->meta.version : 0);
        }
    }
    text[size] = 0;
    dir_close(dir);
}

static struct walk_part *read_part(struct cairn *cairn, const char *path, size_t most)
{
    struct walk_part *part = walk_part_read(cairn, &everything, path, strlen(path), most);
    while (part != NULL && !part->is_ready) {
        cairn_step(cairn);
    }
    return part;
}

/* Names that are prefixes of each other, bytes around '/', files that are folders, too, and markers. */
static void put_some(struct cairn *cairn)
{
    static const char *const names[] = { "a", "b", "a-", "a.b", "a0", "b b", "", "c", "%E" };
    for (int i = 0; i < KEYS; i++) {
        char key[128] = "t";
        unsigned depth = 1 + draw(4);
        for (unsigned j = 0; j < depth; j++) {
            strcat(key, "/");
            strcat(key, names[draw(sizeof names / sizeof *names)]);
        }
        struct cairn_request put = { .verb = CAIRN_PUT, .key = key, .key_size = strlen(key) };
        if (key[strlen(key) - 1] == '/' && draw(4) > 0) {
            put.attributes.mask = CAIRN_ATTR_FLAGS;
            put.attributes.flags = CAIRN_FLAG_DIRECTORY;
        }
        struct cairn_result result;
        assert_int_equal(cairn_call(cairn, &put, &result), 0);
    }
}

static void test_folders_list_as_by_themselves(void **state)
{
    static const char *const folders[] = { "t/a", "t/a-",  "t/a.b", "t/a0",
                                           "t/b", "t/a/b", "t/c",   "t/b b" };
    enum { FOLDERS = sizeof folders / sizeof *folders };
    char expected[TEXT_BYTES], found[TEXT_BYTES];
    unsigned covered = 0;
    for (int round = 0; round < ROUNDS; round++) {
        struct cairn *cairn;
        struct mapping_target target;
        assert_int_equal(cairn_open(&(struct cairn_options){ 0 }, &cairn, NULL), 0);
        put_some(cairn);
        const char *from = folders[draw(FOLDERS)];
        struct walk_part *part = read_part(cairn, from, 1 + draw(2 * KEYS));
        assert_non_null(part);
        for (size_t i = 0; i < FOLDERS; i++) {
            assert_int_equal(
                mapping_path_to_key(&everything, folders[i], strlen(folders[i]), &target), 0);
            if (walk_part_covers(part, &target)) {
                part->references++;
                list(cairn, folders[i], part, found);
                list(cairn, folders[i], NULL, expected);
                assert_string_equal(found, expected);
                covered++;
            }
        }
        walk_part_unref(part);
        cairn_close(cairn);
    }
    assert_in_range(covered, ROUNDS, ROUNDS * FOLDERS);
}

static void test_a_hundred_folders_cost_a_few_pages(void **state)
{
    struct cairn *cairn;
    struct fake_cairn_counts before, after;
    char key[64], text[TEXT_BYTES];
    assert_int_equal(cairn_open(&(struct cairn_options){ 0 }, &cairn, NULL), 0);
    for (int i = 0; i < 1000; i++) {
        snprintf(key, sizeof key, "t/d%03d/f%d", i % 100, i);
        struct cairn_request put = { .verb = CAIRN_PUT, .key = key, .key_size = strlen(key) };
        struct cairn_result result;
        assert_int_equal(cairn_call(cairn, &put, &result), 0);
    }
    fake_cairn_counts(cairn, &before);
    struct walk_part *part = read_part(cairn, "t/d000", 2000);
    for (int i = 0; i < 100; i++) {
        struct mapping_target target;
        snprintf(key, sizeof key, "t/d%03d", i);
        assert_int_equal(mapping_path_to_key(&everything, key, strlen(key), &target), 0);
        assert_true(walk_part_covers(part, &target));
        part->references++;
        list(cairn, key, part, text);
        assert_int_equal(text[0], 'f');
    }
    fake_cairn_counts(cairn, &after);
    assert_in_range(after.scan_pages - before.scan_pages, 1, 4);
    assert_int_equal(after.get_metas, before.get_metas);
    walk_part_unref(part);
    cairn_close(cairn);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_folders_list_as_by_themselves),
        cmocka_unit_test(test_a_hundred_folders_cost_a_few_pages),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
