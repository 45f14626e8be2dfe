/* Tests a log that a newer version has written to. It has a segment or a votes file of a newer
 * format, or a record of an unknown kind. That record is in the last batch, in an earlier one or in
 * a torn one, or is known only from the copy of its header in the next batch.
 *
 * None of this counts as damage: the log refuses to open, even if peers could repair it, and no
 * byte changes. With a wrong checksum, the same bytes do count as damage. */
#include "base/check.h"
#include "log_script.h"

#include "base/format.h"
#include "base/hash.h"

enum { KIND_TO_COME = LOG_RECORD_KIND_MAX + 1 };

/* The end of the newest segment. */
struct tail {
    struct env_file *file;
    uint64_t segment, sequence;
    uint32_t sector;
    struct buf table; /* the record headers of the last batch that the test added */
};

/* Returns a hash of all file names and contents, independent of their order. */
static uint64_t sum_files(const struct fake_env *fake)
{
    uint64_t sum = fake->names.count;
    for (size_t i = 0; i < fake->names.count; i++) {
        const struct fake_name *item = &fake->names.items[i];
        uint64_t name = hash_key(0, span_of(item->path, strlen(item->path)));
        sum += hash_key(name, span_of(item->file->cached, item->file->size));
    }
    return sum;
}

static void find_tail(struct world *world, struct tail *tail)
{
    char name[64];
    struct log_record_scan scan;
    *tail = (struct tail){ .file = newest_segment(world, name) };
    CHECK(tail->file);
    tail->segment = strtoull(name + strlen("data/log/"), NULL, 16);
    log_record_scan_begin(&scan, tail->file->cached, (uint32_t)(tail->file->size / 512),
                          tail->segment);
    while (log_record_scan_next(&scan) == LOG_RECORD_BATCH) {
    }
    tail->sector = scan.next;
    tail->sequence = scan.sequence;
    log_record_scan_end(&scan);
}

/* Appends a batch with one record of group 1. Returns its first sector. */
static uint32_t add_batch(struct tail *tail, uint8_t kind)
{
    static const uint8_t payload[1000] = { 7 };
    uint32_t copies = (uint32_t)(tail->table.size / LOG_RECORD_HEADER);
    struct log_record record = { .kind = kind,
                                 .group = 1,
                                 .replica = 10,
                                 .index = 1000,
                                 .term = 9,
                                 .length = sizeof payload,
                                 .crc = hash_crc32c(0, payload, sizeof payload) };
    struct log_record_head head = { .segment = tail->segment,
                                    .sector = tail->sector,
                                    .sectors = log_record_sectors(1, copies, sizeof payload),
                                    .sequence = ++tail->sequence,
                                    .records = 1,
                                    .copies = copies,
                                    .payload_bytes = sizeof payload,
                                    .durable_segment = tail->segment,
                                    .durable_sector = tail->sector,
                                    .previous_records = copies,
                                    .previous_crc =
                                        hash_crc32c(0, tail->table.data, tail->table.size),
                                    .first_segment = 1 };
    struct log_record_packer packer = { 0 };
    assert_true(head.sector + head.sectors <= tail->file->size / 512);
    log_record_pack_begin(&packer, &head, tail->file->cached + (size_t)head.sector * 512);
    log_record_pack_add(&packer, &record);
    log_record_pack_copies(&packer, buf_span(&tail->table));
    log_record_pack_payload(&packer, span_of(payload, sizeof payload));
    log_record_pack_finish(&packer);
    buf_fini(&tail->table);
    tail->table = packer.table;
    tail->sector += head.sectors;
    return head.sector;
}

static void set_format(uint8_t *sector, uint32_t format)
{
    static const uint8_t zero[4];
    put_u32(sector + 8, format);
    uint32_t crc = hash_crc32c(hash_crc32c(0, sector, 12), zero, 4);
    put_u32(sector + 12, hash_crc32c(crc, sector + 16, 512 - 16));
}

enum newer { NEWER_LAST, NEWER_BETWEEN, NEWER_TORN, NEWER_COPY, NEWER_SEGMENT, NEWER_VOTES, CASES };

static void write_newer(struct world *world, enum newer what)
{
    struct tail tail;
    find_tail(world, &tail);
    uint8_t *bytes = tail.file->cached;
    if (what == NEWER_SEGMENT) {
        set_format(bytes, FORMAT_LOG_READ + 1);
    } else if (what == NEWER_VOTES) {
        uint8_t *votes = fake_find(world->fake, "data/log/votes")->cached;
        memcpy(votes, "CAIRNLOG", 8); /* checksummed like a segment's header */
        set_format(votes, FORMAT_LOG_READ + 1);
        memcpy(votes, "CAIRNVOT", 8);
    } else {
        uint32_t sector = add_batch(&tail, KIND_TO_COME);
        if (what == NEWER_TORN) { /* its last sectors were never written */
            memset(bytes + (size_t)(sector + 1) * 512, 0, (size_t)(tail.sector - sector - 1) * 512);
        } else if (what != NEWER_LAST) {
            add_batch(&tail, LOG_RECORD_ENTRY);
        }
        if (what == NEWER_COPY) {
            bytes[sector * 512 + 8 + LOG_RECORD_HEAD] ^= 1; /* the header's checksum */
        }
    }
    buf_fini(&tail.table);
}

/* Returns a world with a closed log that has some entries. */
static struct world *new_closed(bool is_alone)
{
    struct world *world = world_new(15);
    world->is_alone = is_alone;
    world_start(world);
    add_groups(world);
    append_state(world, 1, 6, 30);
    for (uint64_t i = 1; i < 100; i += 10) {
        append(world, 2, i, 10, 1);
        fake_run(world->fake);
    }
    kill_process(world);
    fake_settle(world->fake);
    return world;
}

static void what_is_newer_is_left_alone(void **state)
{
    for (int i = 0; i < 2 * CASES; i++) {
        struct world *world = new_closed(i % 2);
        struct err err;
        write_newer(world, i / 2);
        uint64_t sum = sum_files(world->fake), writes = world->fake->writes;
        for (int again = 0; again < 2; again++) {
            int rc = world_open(world, &err);
            if (rc != ERR_FORMAT || !strstr(err.text, "newer version of Cairn")) {
                fail_msg("case %d: %s (%s)", i, rc ? err.text : "opened", err_info(rc)->name);
            }
            if (sum_files(world->fake) != sum) {
                fail_msg("case %d: files have changed", i);
            }
            assert_int_equal(world->fake->writes, writes);
        }
        world_free(world);
    }
}

/* A newer format number in a header with a wrong checksum is only damage. */
static void a_damaged_number_is_damage(void **state)
{
    struct world *world = new_closed(true);
    struct tail tail;
    struct err err;
    find_tail(world, &tail);
    tail.file->cached[8] = FORMAT_LOG_READ + 1;
    assert_int_equal(world_open(world, &err), 0); /* the header can be reconstructed */
    check_all_recovered(world);
    world_free(world);

    world = new_closed(false);
    find_tail(world, &tail);
    uint32_t sector = add_batch(&tail, LOG_RECORD_ENTRY);
    tail.file->cached[sector * 512 + 8 + LOG_RECORD_HEAD + 35] = KIND_TO_COME;
    assert_int_equal(world_open(world, &err), 0); /* suspect, to be repaired by peers */
    assert_true(log_stats(world->log)->suspects > 0);
    buf_fini(&tail.table);
    world_free(world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_newer_is_left_alone),
        cmocka_unit_test(a_damaged_number_is_damage),
    };
    return cmocka_run_group_tests_name("log_newer", tests, NULL, NULL);
}
