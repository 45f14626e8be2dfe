/* Shows that a user reaches a file's internal records only with a valid ticket, and cannot store a
 * reference to a record without one. alice may read and write a/. bob may read and write b/, and
 * read a/. carol has the same grants as alice. */
#include "request/files/tickets.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "base/level.h"
#include "base/name.h"
#include "proto/control.pb-c.h"

enum { CONTENT = 0x1234, LIST = 0x100, USERS = 3 };

static const char content_key[] = INTERNAL_LINKS "0000000000001234";
static const char other_content_key[] = INTERNAL_LINKS "0000000000001235";
static const char list_key[] = INTERNAL_XATTRS "00000100/";
static const struct attributes hard_link = { .mask = ATTRIBUTE_MODE | ATTRIBUTE_UID | ATTRIBUTE_GID,
                                             .mode = NAME_MODE,
                                             .gid = CONTENT };
static const struct attributes with_list = { .mask = ATTRIBUTE_FLAGS, .flags = LIST };
static const ProtobufCBinaryData none;

static struct {
    struct topology topology;
    struct groups groups;
    struct requests requests;
    struct principal principal;
    struct request_origin origin;
    struct request request;
    struct buf batch;
} node;

static ProtobufCBinaryData bytes_of(const char *text)
{
    return (ProtobufCBinaryData){ strlen(text), (uint8_t *)(uintptr_t)text };
}

/* alice may also read the prefix `extra`, unless it is NULL. */
static void set_users(const char *extra)
{
    ProtobufCBinaryData hers[] = { bytes_of("a/"), bytes_of(extra ? extra : "a/") };
    ProtobufCBinaryData his[] = { bytes_of("b/"), bytes_of("a/") };
    static const char *const names[USERS] = { "alice", "bob", "carol" };
    uint8_t secret[RIGHTS_SECRET_BYTES] = { 1 };
    Cairn__Control__User items[USERS], *pointers[USERS];
    Cairn__Control__Users users = CAIRN__CONTROL__USERS__INIT;
    for (size_t i = 0; i < USERS; i++) {
        pointers[i] = &items[i];
        cairn__control__user__init(&items[i]);
        items[i].name = (char *)(uintptr_t)names[i];
        items[i].reads = items[i].writes = i == 1 ? his : hers;
        items[i].n_reads = 2;
        items[i].n_writes = 1;
    }
    users.users = pointers;
    users.n_users = USERS;
    users.ticket_secret = (ProtobufCBinaryData){ sizeof secret, secret };
    struct buf packed = { 0 };
    struct rights *rights = NULL;
    struct err err;
    cairn__control__users__pack(
        &users, buf_extend(&packed, cairn__control__users__get_packed_size(&users)));
    assert_int_equal(rights_unpack(buf_span(&packed), 1, &rights, &err), 0);
    buf_fini(&packed);
    access_take(&node.requests.access, rights, true);
}

static int setup(void **state)
{
    static const struct env_ops ops;
    static struct env env = { .ops = &ops };
    memset(&node, 0, sizeof node);
    node.topology.feature_level = LEVEL_KNOWN;
    node.groups.topology = &node.topology;
    node.requests.host = (struct request_host){ .env = &env, .groups = &node.groups };
    node.origin.principal = &node.principal;
    set_users(NULL);
    return 0;
}

static int teardown(void **state)
{
    arena_fini(&node.request.arena);
    access_fini(&node.requests.access);
    buf_fini(&node.batch);
    return 0;
}

/* Returns a new request from this user for node.batch. `ticket` may be NULL. */
static struct request *ask(const char *user, const uint8_t *ticket)
{
    const char *text;
    arena_fini(&node.request.arena);
    node.request = (struct request){ .host = &node.requests.host, .origin = &node.origin };
    node.principal = (struct principal){ 0 };
    memcpy(node.principal.certificate, user, strlen(user) + 1);
    assert_int_equal(request_judge_asker(&node.request, &text), 0);
    ProtobufCBinaryData shown = { ticket ? TICKET_BYTES : 0, (uint8_t *)(uintptr_t)ticket };
    assert_int_equal(tickets_take(&node.request, shown, none, buf_span(&node.batch)), 0);
    return &node.request;
}

/* Fills in the ticket that the user gets by reading a/file. */
static void issue(const char *user, struct attributes attributes, uint8_t ticket[TICKET_BYTES])
{
    const struct record record = { .attributes = attributes };
    struct span key = span_of_string("a/file");
    assert_int_equal(tickets_issue(ask(user, NULL), key, &record, 0, ticket).len, TICKET_BYTES);
}

static struct batch_item put(const char *key, struct attributes attributes)
{
    return (struct batch_item){ .kind = BATCH_PUT,
                                .key = span_of_string(key),
                                .attributes = attributes };
}

static bool may_read(const struct request *request, const char *key)
{
    return tickets_may_read(request, span_of_string(key));
}

static bool may_write(const struct request *request, const char *key)
{
    struct batch_item write = put(key, (struct attributes){ 0 });
    return tickets_allow_write(request, &write);
}

static bool may_store(const struct request *request, struct attributes attributes)
{
    struct batch_item write = put("b/mine", attributes);
    return tickets_allow_references(request, &write);
}

static void add(struct batch_item item)
{
    batch_item_pack(buf_extend(&node.batch, batch_item_size(&item)), &item);
}

static void a_ticket_has_the_rights_on_the_name(void **state)
{
    uint8_t ticket[TICKET_BYTES];
    assert_false(may_read(ask("alice", NULL), content_key));
    issue("alice", hard_link, ticket);
    assert_true(may_read(ask("alice", ticket), content_key));
    assert_true(may_write(&node.request, content_key));
    assert_true(may_store(&node.request, hard_link));
    assert_false(may_read(&node.request, other_content_key));
    issue("bob", hard_link, ticket);
    assert_true(may_read(ask("bob", ticket), content_key));
    assert_false(may_write(&node.request, content_key));
    assert_false(may_store(&node.request, hard_link));
}

static void a_forged_reference_is_refused(void **state)
{
    assert_false(may_store(ask("bob", NULL), hard_link));
    assert_false(may_store(&node.request, with_list));
    /* A link cannot be stored in two steps either: the type alone, or a new number for an existing
     * link. */
    assert_false(
        may_store(&node.request, (struct attributes){ .mask = ATTRIBUTE_MODE, .mode = NAME_MODE }));
    struct batch_item renumber =
        put("b/mine", (struct attributes){ .mask = ATTRIBUTE_GID, .gid = CONTENT });
    renumber.version = NAME_VERSION | 1;
    assert_false(tickets_allow_references(&node.request, &renumber));
    assert_true(
        may_store(&node.request, (struct attributes){ .mask = ATTRIBUTE_GID, .gid = CONTENT }));
}

static void only_creating_a_content_gives_rights(void **state)
{
    struct batch_item count =
        put(INTERNAL_LINKS "0000000000001234.names", (struct attributes){ 0 });
    struct batch_item content = put(content_key, (struct attributes){ 0 });
    count.condition = BATCH_IF_ABSENT;
    add(count);
    add(content);
    assert_false(may_store(ask("bob", NULL), hard_link));
    assert_false(tickets_allow_write(&node.request, &count));
    assert_false(tickets_allow_write(&node.request, &content));
    content.condition = BATCH_IF_ABSENT;
    add(content);
    assert_true(may_store(ask("bob", NULL), hard_link));
}

static void an_altered_ticket_proves_nothing(void **state)
{
    uint8_t ticket[TICKET_BYTES];
    issue("bob", hard_link, ticket);
    for (size_t bit = 0; bit < 8 * sizeof ticket; bit++) {
        ticket[bit / 8] ^= (uint8_t)(1U << bit % 8);
        assert_false(may_read(ask("bob", ticket), content_key));
        assert_false(may_read(&node.request, other_content_key));
        assert_false(may_write(&node.request, content_key));
        ticket[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
    assert_true(may_read(ask("bob", ticket), content_key));
}

static void a_ticket_is_bound_to_its_user_and_grants(void **state)
{
    uint8_t ticket[TICKET_BYTES];
    issue("alice", hard_link, ticket);
    assert_false(may_read(ask("carol", ticket), content_key));
    set_users(NULL);
    assert_true(may_read(ask("alice", ticket), content_key));
    set_users("more/");
    assert_false(may_read(ask("alice", ticket), content_key));
}

/* Returns whether bob may rename this key without a ticket. If so, the delete must carry the
 * condition. */
static bool may_rename(const char *from, enum batch_condition condition, struct attributes has)
{
    struct batch_item item;
    buf_clear(&node.batch);
    add(put("b/mine", has));
    add((struct batch_item){
        .kind = BATCH_DELETE, .condition = (uint8_t)condition, .key = span_of_string(from) });
    struct span batch = buf_span(&node.batch);
    assert_int_equal(tickets_take_renames(ask("bob", NULL), &batch), 0);
    assert_false(may_read(&node.request, list_key));
    assert_false(may_write(&node.request, list_key));
    if (!may_store(&node.request, has)) {
        return false;
    }
    assert_true(batch_next(&batch, &item) && batch_next(&batch, &item));
    assert_int_equal(item.attributes.flags, LIST);
    return true;
}

static void a_rename_without_tickets_moves_only_own_references(void **state)
{
    assert_true(may_rename("b/old", BATCH_IF_PRESENT, with_list));
    assert_false(may_rename("b/old", BATCH_ALWAYS, with_list));
    assert_false(may_rename("a/file", BATCH_IF_PRESENT, with_list));
    assert_false(may_rename("b/old", BATCH_IF_PRESENT, hard_link));
}

static void a_past_ticket_reads_only_its_own_time(void **state)
{
    const struct record link = { .attributes = hard_link }, inode = { .attributes = with_list };
    struct span content = span_of_string(content_key);
    uint8_t ticket[TICKET_BYTES], next[TICKET_BYTES];
    tickets_issue(ask("alice", NULL), span_of_string("a/file"), &link, 1000, ticket);
    struct request *request = ask("alice", ticket);
    assert_true(tickets_may_read_past(request, content, 1000));
    assert_false(tickets_may_read_past(request, content, 999));
    assert_false(tickets_may_read_past(request, content, 1001));
    assert_false(may_read(request, content_key));
    struct batch_item write = put(content_key, (struct attributes){ 0 });
    struct batch_item relink = put("a/new", hard_link);
    assert_false(tickets_allow_write(request, &write));
    assert_false(tickets_allow_references(request, &relink));
    assert_int_equal(tickets_journal_end(request, content), 1001);
    assert_int_equal(tickets_issue(request, content, &inode, 1000, next).len, TICKET_BYTES);
    assert_int_equal(ticket_time(next), 1000);
    assert_int_equal(tickets_issue(request, content, &inode, 0, next).len, 0);

    put_u64(ticket + TICKET_SIGNATURE_AT, 2000);
    assert_false(tickets_may_read_past(ask("alice", ticket), content, 2000));
    issue("alice", hard_link, ticket);
    assert_false(tickets_may_read_past(ask("alice", ticket), content, 1000));
}

/* Asks for `list`, then `number`, and then `more` unless that is NULL. */
static bool may_number(const char *user, struct batch_item list, struct batch_item number,
                       const struct batch_item *more)
{
    buf_clear(&node.batch);
    add(list);
    add(number);
    if (more) {
        add(*more);
    }
    return tickets_allow_write(ask(user, NULL), &number);
}

static void a_reader_gives_a_file_only_a_new_empty_list(void **state)
{
    uint8_t ticket[TICKET_BYTES];
    struct batch_item list = put(list_key, (struct attributes){ 0 }),
                      number = put("a/f", with_list);
    list.condition = BATCH_IF_ABSENT;
    number.kind = BATCH_SETATTR;
    number.condition = BATCH_IF_UNNUMBERED;
    number.version = 1;
    assert_true(may_number("bob", list, number, NULL));
    tickets_note_write(&node.request, &list);
    tickets_note_write(&node.request, &number);
    assert_int_equal(tickets_issue_created(&node.request, ticket).len, 0);

    struct batch_item wrong = put("b/mine", with_list);
    assert_false(may_number("bob", list, number, &wrong));
    struct batch_item lists[] = { list, list };
    lists[0].value = span_of_string("x");
    lists[1].condition = BATCH_ALWAYS;
    for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
        assert_false(may_number("bob", lists[i], number, NULL));
    }
    struct batch_item numbers[] = { number, number, number, number, number, number };
    numbers[0].condition = BATCH_IF_ID;
    numbers[1].attributes.mask |= ATTRIBUTE_MODE;
    numbers[2].attributes.flags |= RECORD_DIRECTORY;
    numbers[3].attributes.flags = 2 * LIST;
    numbers[4].fence = 1;
    numbers[5].key = span_of_string("c/unreadable");
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        assert_false(may_number("bob", list, numbers[i], NULL));
    }
}

/* T3. Nothing in a ticket tells one file with a number from the next. */
static void a_ticket_outlives_its_file_so_the_number_stays(void **state)
{
    const struct record mine = { .attributes = with_list };
    struct span list = span_of_string(list_key);
    uint8_t old[TICKET_BYTES], fresh[TICKET_BYTES];
    char table[INTERNAL_KEY_BYTES];
    internal_key_of_place(list, table);
    issue("alice", with_list, old);

    struct request *request = ask("alice", old);
    ProtobufCBinaryData shown = { TICKET_BYTES, old };
    assert_int_equal(tickets_take(request, shown, bytes_of(list_key), span_of(NULL, 0)), 0);
    assert_true(may_write(request, list_key));
    assert_true(may_write(request, table));
    assert_true(may_store(request, with_list));
    assert_int_equal(tickets_issue(ask("alice", NULL), span_of_string("a/x"), &mine, 0, fresh).len,
                     TICKET_BYTES);

    struct batch_item deletion = { .kind = BATCH_DELETE, .key = list };
    assert_true(tickets_keep_record(ask("alice", old), list));
    assert_false(tickets_allow_write(&node.request, &deletion));
}

/* T3. Here bob has no write grant. */
static void a_reader_gets_no_right_to_write_from_a_list_that_it_has_created(void **state)
{
    uint8_t ticket[TICKET_BYTES];
    struct batch_item creation = put(list_key, (struct attributes){ 0 });
    creation.condition = BATCH_IF_ABSENT;
    struct request *request = ask("bob", NULL);
    node.requests.access.rights->users[1].of[RIGHTS_WRITE].count = 0;
    tickets_note_write(request, &creation);
    assert_int_equal(tickets_issue_created(request, ticket).len, TICKET_BYTES);

    request = ask("bob", ticket);
    assert_true(may_read(request, list_key));
    assert_false(may_write(request, list_key));
    node.requests.access.rights->users[1].of[RIGHTS_WRITE].count = 1;
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_ticket_has_the_rights_on_the_name),
        TEST(a_reader_gets_no_right_to_write_from_a_list_that_it_has_created),
        TEST(a_forged_reference_is_refused),
        TEST(only_creating_a_content_gives_rights),
        TEST(an_altered_ticket_proves_nothing),
        TEST(a_ticket_is_bound_to_its_user_and_grants),
        TEST(a_rename_without_tickets_moves_only_own_references),
        TEST(a_past_ticket_reads_only_its_own_time),
        TEST(a_reader_gives_a_file_only_a_new_empty_list),
        TEST(a_ticket_outlives_its_file_so_the_number_stays),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
