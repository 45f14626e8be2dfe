/* Tests the items that a transaction's moves become. */
#include "fake_cluster.h"

#include "base/batch_note.h"
#include "base/file_id.h"
#include "client/txn/range.h"
#include "client/txn/txn_moves.h"

static int collect(void *batch, const struct batch_item *item)
{
    batch_item_pack(buf_extend(batch, batch_item_size(item)), item);
    return 0;
}

static struct batch_note next_note(struct span *rest, struct batch_item *item)
{
    struct batch_note note;
    assert_true(batch_next(rest, item));
    assert_true(batch_note_unpack(item, &note));
    return note;
}

static void a_directory_leaves_its_note_in_every_partition(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_range *range =
        range_new(NULL, fake->topology, span_of_string("a/"), span_of_string("a0"));
    const struct cairn_range *ranges[] = { range };
    struct cairn_request writes[] = {
        { .verb = CAIRN_PUT, .key = "b/sub/", .key_size = 6, .id = 8 },
        { .verb = CAIRN_PUT, .key = "b/file", .key_size = 6, .id = 9 },
        { .verb = CAIRN_PUT, .key = "elsewhere/", .key_size = 10, .id = 10 },
    };
    struct cairn_move move = { 7, "a/", "b/", 2, 2, NULL, 0 };
    struct cairn_transaction transaction = { .writes = writes,
                                             .write_count = 3,
                                             .ranges = ranges,
                                             .range_count = 1,
                                             .moves = &move,
                                             .move_count = 1 };
    struct buf batch = { 0 };
    assert_int_equal(txn_moves_pack(fake->core, &transaction, collect, &batch), 0);
    uint64_t arrivals[] = { file_id_token(span_of_string("b/"), 7),
                            file_id_token(span_of_string("b/sub/"), 8) };
    struct span rest = buf_span(&batch);
    for (size_t i = 1; i < fake->topology->partition_count; i++) {
        struct batch_item item;
        struct batch_note note = next_note(&rest, &item);
        assert_int_equal(get_u32(item.key.data), fake->topology->partitions[i].group);
        assert_true(span_equal(note.arrivals, span_of(arrivals, sizeof arrivals)));
    }
    assert_int_equal(rest.size, 0);

    move.from = "b/";
    move.to = "a/";
    assert_int_equal(txn_moves_pack(fake->core, &transaction, collect, &batch), ERR_USAGE);

    static struct cairn_move many[BATCH_DIRECTORY_NOTES_MAX + 1];
    for (size_t i = 0; i <= BATCH_DIRECTORY_NOTES_MAX; i++) {
        many[i] = (struct cairn_move){ i + 1, "a/x/", "c/", 4, 2, NULL, 0 };
    }
    transaction.moves = many;
    transaction.move_count = BATCH_DIRECTORY_NOTES_MAX;
    assert_int_equal(txn_moves_pack(fake->core, &transaction, collect, &batch), 0);
    transaction.move_count++;
    assert_int_equal(txn_moves_pack(fake->core, &transaction, collect, &batch), ERR_LIMIT);
    buf_fini(&batch);
    cairn_range_free(range);
    fake_free(fake);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_directory_leaves_its_note_in_every_partition),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
