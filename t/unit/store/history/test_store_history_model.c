/* Compares history with a model that remembers every version of every key. Two replicas apply the
 * same random entries. One of them runs out of memory, is flushed at other times, restarts and
 * receives replica snapshots, and both must keep the same digest. The test also plays the primary
 * that frees chunks: no readable version may lose one, and in the end all must be freed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/hash.h"
#include "base/level_stored.h"
#include "store/store_private.h"

#include "history_fixture.h"

enum { STEPS = 700, KEYS = 16, PREFIXES = 5, SNAPSHOTS_MAX = 6, CHUNKS_MAX = STEPS + 1, HOME = 9 };

static const char *const prefixes[PREFIXES] = { "", "a/", "a/b/", "b", "l" };

struct version {
    uint64_t time, number; /* number: the record's version; 0: absent, or a lock */
    struct buf value;
    uint32_t mode;
    bool is_reference, is_purged;
};

struct key {
    uint8_t bytes[LIMIT_KEY_BYTES];
    struct span span;
    struct version versions[STEPS + 2]; /* [0]: absent since time 0 */
    size_t count;
    bool is_lock;
};

struct snapshot {
    struct history_snapshot snapshot;
    uint64_t installed;
};

struct model {
    struct fixture plain, shaken;
    struct mem_gates gates;
    uint64_t random, generation, number;
    struct key keys[KEYS];         /* sorted */
    uint64_t rule_since[PREFIXES]; /* from when a rule must be complete; 0: there is no rule */
    struct snapshot snapshots[SNAPSHOTS_MAX];
    size_t snapshot_count;
    uint32_t chunk_count;
    bool is_dropped[CHUNKS_MAX + 1];
    bool is_frozen;
    uint64_t first_time;
};

static uint64_t any(struct model *model, uint64_t below)
{
    return hash_u64(++model->random) % below;
}

static void set_key(struct key *key, const char *head, size_t filled, const char *tail)
{
    size_t size = strlen(head);
    memcpy(key->bytes, head, size);
    memset(key->bytes + size, 'x', filled);
    memcpy(key->bytes + size + filled, tail, strlen(tail));
    key->span = span_of(key->bytes, size + filled + strlen(tail));
    key->count = 1;
}

/* The long keys lie on both sides of each size at which their stored form changes. */
static void make_keys(struct model *model)
{
    static const struct {
        const char *head;
        size_t filled;
        const char *tail;
    } keys[KEYS] = {
        { ".cairn-links/1", 0, "" },
        { ".cairn-locks/1", 0, "" },
        { "a/1", 0, "" },
        { "a/10", 0, "" },
        { "a/b/1", 0, "" },
        { "a/b/2", 0, "" },
        { "b", 0, "" },
        { "c", 0, "" },
        { "l", 478, "" },
        { "l", 479, "" },
        { "l", 492, "" },
        { "l", 493, "" },
        { "l", 493, "a" },
        { "l", 509, "a" },
        { "l", 509, "b" },
        { "l", 492, "yz" },
    };
    for (size_t i = 0; i < KEYS; i++) {
        set_key(&model->keys[i], keys[i].head, keys[i].filled, keys[i].tail);
        assert_true(i == 0 || span_compare(model->keys[i - 1].span, model->keys[i].span) < 0);
    }
}

static struct version *present(struct key *key)
{
    return &key->versions[key->count - 1];
}

static struct version *version_at(struct key *key, uint64_t time)
{
    struct version *version = present(key);
    while (version->time > time) {
        version--;
    }
    return version;
}

static bool is_lock_table(const struct key *key)
{
    return span_has_prefix(key->span, span_of_string(".cairn-locks/"));
}

static bool is_under(const struct key *key, struct span prefix)
{
    return span_has_prefix(key->span, prefix) ||
           span_has_prefix(key->span, span_of_string(".cairn-links/"));
}

/* --- Applying */

static struct store_result apply(struct model *model, struct command command)
{
    command.feature_level = LEVEL_0_2;
    command.time = model->plain.time + 4;
    command.time += hlc_is_dated(command.time);
    struct store_result expected = fixture_apply(&model->plain, command), result;
    struct fixture *shaken = &model->shaken;
    struct blob *blob = command_pack(&command);
    struct mem_gate *gate = env_gate(&shaken->env.env, MEM_STORE);
    uint64_t index = store_replica_applied(shaken->replica) + 1;
    uint64_t before = store_replica_sessions_digest(shaken->replica);
    int rc = ERR_NO_MEMORY;
    for (uint64_t attempt = any(model, 3) == 0; rc == ERR_NO_MEMORY; attempt++) {
        struct err err;
        gate->refuse_in = attempt;
        rc = store_apply(shaken->replica, index, blob, &result, &err);
        assert_true(rc == 0 || command.number != 0 ||
                    store_replica_sessions_digest(shaken->replica) == before);
    }
    gate->refuse_in = 0;
    blob_unref(blob);
    assert_int_equal(rc, 0);
    assert_int_equal(result.status, expected.status);
    assert_int_equal(result.version, expected.version);
    assert_int_equal(store_replica_sessions_digest(shaken->replica),
                     store_replica_sessions_digest(model->plain.replica));
    return result;
}

static struct store_result apply_step(struct model *model, struct history_step step)
{
    uint8_t room[HISTORY_STEP_BYTES_MAX];
    struct store_result result = apply(model, history_step_command(step, room));
    assert_int_equal(result.status, 0);
    return result;
}

/* Takes the key's new version from the present. */
static void note_change(struct model *model, struct key *key, uint64_t time)
{
    struct record record = { 0 };
    int rc = store_get(model->plain.replica, key->span, &record, NULL);
    key->is_lock = rc == 0 && span_has_prefix(record.value, span_of_string("shared "));
    bool exists = rc == 0 && !key->is_lock;
    if (exists ? record.version != present(key)->number : present(key)->number != 0) {
        struct version *version = &key->versions[key->count++];
        *version = (struct version){ .time = time, .number = exists ? record.version : 0 };
        if (exists) {
            buf_append_span(&version->value, record.value);
            version->mode = record.attributes.mode;
            version->is_reference = record.attributes.form != FORM_INLINE;
        }
    }
}

static void write_key(struct model *model, struct key *key, struct command command)
{
    command.key = key->span;
    command.author.user = span_of_string("ann");
    int status = apply(model, command).status;
    assert_true(status == 0 || (status == ERR_NOT_FOUND && command.type == COMMAND_SETATTR));
    note_change(model, key, model->plain.time);
}

static void append_random(struct model *model, struct buf *value, size_t size)
{
    memset(buf_extend(value, size), 'A' + (int)any(model, 26), size);
}

static void put_inline(struct model *model, struct key *key)
{
    struct buf value = { 0 };
    if (!present(key)->is_reference && any(model, 2)) {
        buf_append_span(&value, buf_span(&present(key)->value));
    }
    append_random(model, &value, any(model, 8) ? any(model, 40) : any(model, 3000));
    write_key(model, key, (struct command){ .type = COMMAND_PUT, .value = buf_span(&value) });
    buf_fini(&value);
}

static uint32_t chunks_of(const struct version *version, uint32_t *chunks, struct span *tail)
{
    struct reference reference = { 0 };
    if (version->is_reference) {
        assert_true(reference_unpack(buf_span(&version->value), &reference));
    }
    for (uint32_t i = 0; i < reference.count; i++) {
        chunks[i] = get_u32(reference.pieces + (size_t)i * REFERENCE_PIECE_BYTES);
    }
    *tail = reference.tail;
    return reference.count;
}

/* Appends to the tail, adds a chunk, or replaces one. */
static void put_large(struct model *model, struct key *key)
{
    uint32_t chunks[CHUNKS_MAX], uploaded = 0;
    struct span old_tail;
    struct buf tail = { 0 }, value = { 0 };
    uint32_t count = chunks_of(present(key), chunks, &old_tail);
    if (count == 0 || any(model, 2)) {
        uint8_t room[UPLOAD_BYTES];
        uploaded = ++model->chunk_count;
        assert_int_equal(apply(model, history_upload_command(key->span, uploaded, room)).status, 0);
        uint32_t at = (uint32_t)any(model, count + 1);
        chunks[at] = uploaded;
        count += at == count;
    } else {
        buf_append_span(&tail, old_tail);
        append_random(model, &tail, 1 + any(model, 9));
    }
    history_reference(chunks, count, uploaded, buf_span(&tail), &value);
    write_key(model, key,
              (struct command){ .type = COMMAND_PUT,
                                .attributes = { .mask = ATTRIBUTE_FLAGS, .form = FORM_REFERENCE },
                                .value = buf_span(&value) });
    buf_fini(&tail);
    buf_fini(&value);
}

static void put_expiring(struct model *model, struct key *key, const char *value)
{
    write_key(model, key,
              (struct command){ .type = COMMAND_PUT,
                                .attributes = { .mask = ATTRIBUTE_EXPIRES, .expires_at_us = 1 },
                                .value = span_of_string(value) });
}

static void expire(struct model *model)
{
    struct buf due = { 0 };
    if (store_take_due(model->plain.replica, UINT64_MAX / 2, &due)) {
        apply(model, (struct command){ .type = COMMAND_EXPIRE, .value = buf_span(&due) });
    }
    buf_fini(&due);
    for (size_t i = 0; i < KEYS; i++) {
        note_change(model, &model->keys[i], model->plain.time);
    }
}

static void trim(struct model *model, uint64_t until)
{
    size_t at = any(model, PREFIXES);
    struct history_step step = { .action = HISTORY_TRIM,
                                 .time = until,
                                 .number = any(model, 2) * 1000,
                                 .bytes = span_of_string(prefixes[at]) };
    apply_step(model, step);
    if (model->rule_since[at] != 0 && until > model->rule_since[at]) {
        model->rule_since[at] = until;
    }
}

/* Renames one key to another, in one entry or in a prepare and a settle. Other changes and a trim
 * may come between the commit time and the settle. */
static void rename_key(struct model *model, struct key *from, struct key *to)
{
    const struct version *moved = present(from);
    if (from == to || moved->number == 0) {
        return;
    }
    bool is_prepared = any(model, 2);
    struct buf part = { 0 };
    history_begin_part(&part, is_prepared ? TXN_PREPARE : TXN_ALONE, HOME);
    history_add_item(&part, (struct batch_item){
                                .kind = BATCH_PUT,
                                .key = to->span,
                                .value = buf_span(&moved->value),
                                .attributes = { .mask = ATTRIBUTE_FLAGS,
                                                .form = moved->is_reference ? FORM_MOVED : 0 } });
    history_add_item(&part, (struct batch_item){ .kind = BATCH_DELETE,
                                                 .key = from->span,
                                                 .condition = BATCH_IF_VALUE,
                                                 .expected = buf_span(&moved->value) });
    assert_int_equal(apply(model, history_part_command(&part, ++model->number)).status, 0);
    buf_fini(&part);
    uint64_t time = model->plain.time;
    if (is_prepared) {
        struct key *other = &model->keys[any(model, KEYS)];
        uint8_t room[HISTORY_SETTLE_BYTES];
        time += 1 + hlc_is_dated(time + 1);
        if (other != from && other != to) {
            put_inline(model, other);
        }
        if (any(model, 8) == 0) {
            trim(model, model->plain.time);
        }
        apply(model, history_settle_command(model->number, time, room));
    }
    note_change(model, from, time);
    note_change(model, to, time);
}

/* --- The policy */

/* Sends the whole policy, or only `changed` if that is not NULL. */
static void push_policy(struct model *model, struct history_snapshot *changed)
{
    struct history_rule rules[PREFIXES];
    struct history_snapshot snapshots[SNAPSHOTS_MAX];
    struct history_policy policy = { .rules = rules, .snapshots = snapshots };
    for (size_t i = 0; i < PREFIXES; i++) {
        if (model->rule_since[i] != 0) {
            rules[policy.rule_count++] =
                (struct history_rule){ .prefix = span_of_string(prefixes[i]), .keep_us = 1 };
        }
    }
    for (size_t i = 0; i < model->snapshot_count; i++) {
        snapshots[policy.snapshot_count++] = model->snapshots[i].snapshot;
    }
    if (changed && model->generation != 0 && any(model, 2)) {
        policy.base = model->generation;
        policy.snapshots = changed;
        policy.snapshot_count = 1;
    }
    policy.generation = model->generation += 1 + any(model, 2);
    struct buf room = { 0 };
    assert_int_equal(apply(model, history_policy_command(policy, &room)).version,
                     model->generation);
    buf_fini(&room);
}

static void toggle_rule(struct model *model)
{
    uint64_t *since = &model->rule_since[any(model, PREFIXES)];
    *since = *since == 0;
    push_policy(model, NULL);
    *since = *since ? model->plain.time : 0;
}

static void change_snapshot(struct model *model)
{
    size_t at = any(model, SNAPSHOTS_MAX);
    struct snapshot *snapshot =
        &model->snapshots[at < model->snapshot_count ? at : model->snapshot_count];
    struct history_snapshot changed = snapshot->snapshot;
    if (at >= model->snapshot_count) {
        changed =
            (struct history_snapshot){ .prefix = span_of_string(prefixes[any(model, PREFIXES)]) };
        changed.id = any(model, 1000) * 10000 + model->generation;
        snapshot->snapshot = changed;
        model->snapshot_count++;
        push_policy(model, &changed);
        snapshot->installed = model->plain.time;
    } else if (snapshot->snapshot.time == 0) {
        changed.time =
            snapshot->installed + any(model, model->plain.time - snapshot->installed + 9);
        snapshot->snapshot = changed;
        push_policy(model, &changed);
    } else if (any(model, 2)) {
        changed.time = HISTORY_SNAPSHOT_REMOVED;
        *snapshot = model->snapshots[--model->snapshot_count];
        push_policy(model, &changed);
    }
}

/* Whether a snapshot may need the version; a pending one needs all that ended after it came. */
static bool is_in_snapshot(const struct model *model, const struct key *key,
                           const struct version *version)
{
    for (size_t i = 0; i < model->snapshot_count; i++) {
        const struct snapshot *snapshot = &model->snapshots[i];
        uint64_t time = snapshot->snapshot.time, end = version[1].time;
        if (is_under(key, snapshot->snapshot.prefix) &&
            (time == 0 ? snapshot->installed < end : version->time <= time && time < end)) {
            return true;
        }
    }
    return false;
}

static void purge(struct model *model, struct key *key)
{
    struct history_step step = { .action = HISTORY_PURGE, .time = UINT64_MAX, .bytes = key->span };
    do {
        step.number = apply_step(model, step).time;
    } while (step.number != 0);
    for (struct version *version = key->versions; version < present(key); version++) {
        version->is_purged |= version->number != 0 && !is_in_snapshot(model, key, version);
    }
}

/* Does what request/large/verb_large.c does. */
static void free_chunks(struct model *model)
{
    struct store_replica *replica = model->plain.replica;
    struct list *notes = &store_replica_txns(replica)->notes;
    while (!list_is_empty(notes)) {
        struct large_item *note = container_of(notes->next, struct large_item, link);
        uint8_t keys[HISTORY_OFFER_CHUNKS * CHUNK_KEY_BYTES], name[LARGE_ITEM_KEY_BYTES];
        uint32_t done = 0;
        int count;
        while ((count = store_note_chunks(replica, note, done, keys, HISTORY_OFFER_CHUNKS, NULL))) {
            assert_true(count > 0);
            struct history_step offer = { .action = HISTORY_OFFER,
                                          .number = store_note_is_wide(note),
                                          .bytes = span_of(keys, (size_t)count * CHUNK_KEY_BYTES) };
            bool is_offered = store_note_needs_offer(replica, note, offer.bytes, NULL) == 1;
            uint64_t adopted = is_offered ? apply_step(model, offer).version : 0;
            for (int i = 0; i < count; i++) {
                model->is_dropped[get_u32(keys + (size_t)i * CHUNK_KEY_BYTES)] |=
                    !(adopted >> i & 1);
            }
            done += (uint32_t)count;
        }
        memcpy(name, note->key, sizeof name);
        apply(model,
              (struct command){ .type = COMMAND_FREED, .value = span_of(name, sizeof name) });
    }
}

/* --- Reading */

static bool must_cover(const struct model *model, const struct key *key, uint64_t time)
{
    for (size_t i = 0; i < PREFIXES; i++) {
        if (model->rule_since[i] != 0 && model->rule_since[i] <= time &&
            is_under(key, span_of_string(prefixes[i]))) {
            return true;
        }
    }
    for (size_t i = 0; i < model->snapshot_count; i++) {
        const struct snapshot *snapshot = &model->snapshots[i];
        if (is_under(key, snapshot->snapshot.prefix) &&
            (snapshot->snapshot.time == 0 ? snapshot->installed <= time
                                          : snapshot->snapshot.time == time)) {
            return true;
        }
    }
    return false;
}

static void compare_record(struct model *model, const struct record *record,
                           const struct version *version, bool has_value)
{
    struct span value = buf_span(&version->value), tail;
    assert_int_equal(record->version, version->number);
    assert_int_equal(record->time, version->time);
    assert_int_equal(record->attributes.mode, version->mode);
    assert_int_equal(record_size(record),
                     version->is_reference ? reference_size(value) : value.size);
    assert_true(!has_value || span_equal(record->value, value));
    uint32_t chunks[CHUNKS_MAX];
    for (uint32_t count = has_value ? chunks_of(version, chunks, &tail) : 0; count > 0; count--) {
        assert_false(model->is_dropped[chunks[count - 1]]);
    }
}

static void check_get(struct model *model, struct key *key, uint64_t time)
{
    bool wants_value = any(model, 4) != 0;
    const struct version *version = version_at(key, time);
    struct record record;
    struct err err;
    int rc = store_history_get(model->shaken.replica, key->span, time, wants_value, &record, &err);
    if (rc == ERR_NO_HISTORY) {
        assert_false(must_cover(model, key, time));
        return;
    }
    assert_int_equal(rc, version->number == 0 || is_lock_table(key) ? ERR_NOT_FOUND
                         : version->is_purged && wants_value        ? ERR_PURGED
                                                                    : 0);
    if (rc == 0) {
        compare_record(model, &record, version, wants_value);
    }
}

static void check_scan(struct model *model, uint64_t time)
{
    size_t first = any(model, KEYS), last = first + any(model, KEYS - first);
    bool reverse = any(model, 2), keys_only = any(model, 2), shows_absent = any(model, 2);
    uint8_t end[LIMIT_KEY_BYTES + 1] = { 0 };
    memcpy(end, model->keys[last].bytes, model->keys[last].span.size);
    struct span from = first == 0 ? span_of(NULL, 0) : model->keys[first].span;
    struct span to = span_of(end, last == KEYS - 1 ? 0 : model->keys[last].span.size + 1), found;
    struct store_cursor *cursor;
    struct record record;
    struct err err;
    int rc = store_history_cursor(model->shaken.replica, time, from, to, reverse, &cursor, &err);
    if (rc != 0) {
        assert_int_equal(rc, ERR_NO_HISTORY);
        assert_true(model->rule_since[0] == 0 || model->rule_since[0] > time);
        return;
    }
    if (keys_only) {
        store_cursor_keys_only(cursor);
    }
    if (shows_absent) {
        store_history_cursor_show_absent(cursor);
    }
    for (size_t i = 0; i <= last - first + 1; i++) {
        struct key *key = i > last - first ? NULL : &model->keys[reverse ? last - i : first + i];
        const struct version *version = key ? version_at(key, time) : NULL;
        if (key && (version->number == 0 || is_lock_table(key))) {
            continue;
        }
        do {
            rc = store_cursor_next(cursor, &found, &record, &err);
        } while (rc == 1 && shows_absent && record.version == 0);
        assert_int_equal(rc, !key ? 0 : version->is_purged && !keys_only ? ERR_PURGED : 1);
        if (rc != 1 || !key) {
            break;
        }
        assert_true(span_equal(found, key->span));
        compare_record(model, &record, version, !keys_only);
    }
    store_cursor_close(cursor);
}

struct listing {
    struct model *model;
    bool reverse;
    struct buf position;
    size_t count;
};

static bool visit_change(void *ctx, const struct history_change *change)
{
    struct listing *listing = ctx;
    struct key *key = listing->model->keys;
    while (!span_equal(key->span, change->key)) {
        key++;
        assert_true(key < listing->model->keys + KEYS);
    }
    const struct version *version = version_at(key, change->origin.time);
    assert_int_equal(version->time, change->origin.time);
    assert_int_equal(change->version, version->number);
    assert_int_equal(change->old_version, version[-1].number);
    assert_int_equal(change->is_purged, version[-1].is_purged);
    assert_int_equal(change->kind == HISTORY_CREATE, version[-1].number == 0);
    assert_int_equal(change->kind >= HISTORY_DELETE, version->number == 0);
    assert_true(change->origin.home == 1 || span_equal(change->origin.user, span_of_string("bob")));
    int order = span_compare(change->position, buf_span(&listing->position));
    assert_true(listing->count++ == 0 || (listing->reverse ? order < 0 : order > 0));
    buf_clear(&listing->position);
    buf_append_span(&listing->position, change->position);
    return any(listing->model, 5) != 0;
}

/* Lists the changes of one key, or of all, in small pages. */
static void check_journal(struct model *model, struct key *only, uint64_t until)
{
    struct store_replica *replica = model->shaken.replica;
    struct span open = span_of(NULL, 0);
    struct journal_query query = { .key = only ? only->span : open,
                                   .since = only ? store_history_key_since(replica, only->span)
                                                 : store_history_since(replica, open, open),
                                   .until = until,
                                   .reverse = any(model, 2) };
    struct listing listing = { .model = model, .reverse = query.reverse };
    size_t expected = 0;
    for (struct key *key = model->keys; key < model->keys + KEYS; key++) {
        for (size_t i = 0; i < key->count && !is_lock_table(key) && (!only || key == only); i++) {
            expected += key->versions[i].time > query.since && key->versions[i].time <= until;
        }
    }
    int rc = 1;
    while (rc == 1) {
        query.examine_max = 1 + any(model, 20);
        rc = store_journal_walk(replica, &query, visit_change, &listing, &query.after, NULL);
    }
    assert_int_equal(rc, 0);
    assert_int_equal(listing.count, expected);
    buf_fini(&listing.position);
}

static uint64_t any_time(struct model *model)
{
    uint64_t now = model->plain.time;
    uint64_t held = model->snapshot_count
                        ? model->snapshots[any(model, model->snapshot_count)].snapshot.time
                        : 0;
    uint64_t span = any(model, 2) ? 200 : now - model->first_time + 1;
    return held != 0 && held <= now && any(model, 2) ? held : now - any(model, span);
}

static void check(struct model *model)
{
    uint64_t time = any_time(model);
    for (size_t i = 0; i < KEYS; i++) {
        check_get(model, &model->keys[i], time);
    }
    check_scan(model, time);
    check_scan(model, any_time(model));
    if (any(model, 8) == 0) {
        struct key *only = any(model, 2) ? &model->keys[any(model, KEYS)] : NULL;
        check_journal(model, only, any_time(model));
    }
}

/* --- The run */

static void end_flush(struct model *model)
{
    store_turn_end(model->shaken.store);
    if (model->is_frozen) {
        store_flush_start(model->shaken.store);
        fake_env_settle(&model->shaken.env);
        store_turn_end(model->shaken.store);
        model->is_frozen = false;
    }
}

static void shake(struct model *model)
{
    uint64_t choice = any(model, 10);
    end_flush(model);
    if (choice < 7) {
        model->is_frozen = store_freeze(model->shaken.store);
    } else if (choice < 9) {
        fixture_flush(&model->shaken);
        assert_int_equal(fixture_scrub(&model->shaken, 10000), 0);
        fixture_reopen(&model->shaken);
    } else {
        history_copy_replica(&model->plain, &model->shaken);
    }
    assert_false(store_replica_is_damaged(model->shaken.replica));
}

static void change(struct model *model)
{
    struct key *key = &model->keys[any(model, KEYS)];
    uint64_t choice = any(model, 100);
    if (choice < 28) {
        put_inline(model, key);
    } else if (choice < 44) {
        put_large(model, key);
    } else if (choice < 54) {
        write_key(model, key, (struct command){ .type = COMMAND_DELETE });
    } else if (choice < 58) {
        struct attributes mode = { .mask = ATTRIBUTE_MODE, .mode = (uint32_t)any(model, 0777) };
        write_key(model, key, (struct command){ .type = COMMAND_SETATTR, .attributes = mode });
    } else if (choice < 68) {
        rename_key(model, key, &model->keys[any(model, KEYS)]);
    } else if (choice < 72) {
        put_expiring(model, key, choice % 2 ? "shared 0a1b 7 10000 owner\n" : "soon gone");
    } else if (choice < 74) {
        expire(model);
    } else if (choice < 76) {
        toggle_rule(model);
    } else if (choice < 83) {
        change_snapshot(model);
    } else if (choice < 88) {
        trim(model, any_time(model));
    } else if (choice < 91) {
        apply_step(model, (struct history_step){ .action = HISTORY_SWEEP });
    } else if (choice < 92) {
        purge(model, key);
    } else if (choice < 96) {
        free_chunks(model);
    } else {
        shake(model);
    }
}

/* Without a policy and keys, nothing may be left of history. */
static void check_nothing_is_left(struct model *model)
{
    memset(model->rule_since, 0, sizeof model->rule_since);
    model->snapshot_count = 0;
    push_policy(model, NULL);
    while (store_history_has_garbage(model->plain.replica)) {
        apply_step(model, (struct history_step){ .action = HISTORY_SWEEP });
    }
    assert_int_equal(store_history_bytes(model->shaken.replica), 0);
    for (size_t i = 0; i < KEYS; i++) {
        write_key(model, &model->keys[i], (struct command){ .type = COMMAND_DELETE });
    }
    free_chunks(model);
    for (uint32_t chunk = 1; chunk <= model->chunk_count; chunk++) {
        assert_true(model->is_dropped[chunk]);
    }
    assert_int_equal(model->shaken.replica->states.count, 1); /* the table */
}

static void run(uint64_t seed)
{
    struct model *model = calloc(1, sizeof *model);
    model->random = hash_u64(seed);
    make_keys(model);
    history_open(&model->plain);
    history_open(&model->shaken);
    model->shaken.env.env.gates = &model->gates;
    model->first_time = model->plain.time;
    put_inline(model, &model->keys[2]);
    for (size_t i = 0; i < STEPS; i++) {
        change(model);
        check(model);
        store_turn_end(model->plain.store);
        store_turn_end(model->shaken.store);
    }
    check_nothing_is_left(model);
    end_flush(model);
    fixture_fini(&model->plain);
    fixture_fini(&model->shaken);
    for (struct key *key = model->keys; key < model->keys + KEYS; key++) {
        for (size_t i = 0; i < key->count; i++) {
            buf_fini(&key->versions[i].value);
        }
    }
    free(model);
}

static void history_agrees_with_the_model(void **state)
{
    (void)state;
    const char *count = getenv("HISTORY_SEEDS");
    for (uint64_t seed = 1; seed <= (count ? strtoull(count, NULL, 10) : 12); seed++) {
        printf("# seed %llu\n", (unsigned long long)seed);
        run(seed);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(history_agrees_with_the_model) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
