/* Builds, stores and queries a replica's history policy; see history_table.h.
 *
 * The stored form, with sizes in bytes. A position or a prefix is preceded by its size in 2 bytes:
 *   generation 8, bytes 8, newest 8, gap 8 + 8, end of the sweep 8, start of the next sweep 8,
 *   rule count 4, snapshot count 4, position of the sweep
 *   each rule: keep_us 8, max_bytes 8, prefix, bytes 8, shared bytes 8, position
 *   each snapshot: id 8, time 8, prefix, bytes 8, time of installation 8
 * The *extension* follows only if it is not empty, which needs LEVEL_0_3:
 *   position of shedding
 *   each rule: cut 8, max_versions 4, list of exclusions, count of table_exclusion 2
 *   each of these: added 8, lifted 8, pattern
 *   held_until 8, only if it is not 0, which needs LEVEL_0_4 */
#include "store/history/history_table.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/internal_key.h"
#include "base/undo_key.h"

enum { TABLE_HEAD_BYTES = 64, ITEM_HEAD_BYTES = 18, SIZE_BYTES = 2 };
enum { CHURN_UNKNOWN = 1 << 20 }; /* after a start or a new policy, any linked value may be free */

/* --- Building */

/* A table that is being filled in order. */
struct builder {
    struct history_table *table;
    struct table_snapshot **listed;     /* room for the scopes' lists of snapshots */
    struct table_exclusion *exclusions; /* room for the rules' exclusions */
    uint8_t *text;                      /* room for prefixes and patterns */
};

static bool builder_begin(struct builder *builder, struct mem_gate *gate, size_t rules,
                          size_t snapshots, size_t exclusions, size_t text_bytes)
{
    struct history_table *table = mem_try_alloc(
        gate, sizeof *table + rules * sizeof *table->rules + snapshots * sizeof *table->snapshots +
                  (rules + snapshots) * sizeof *table->scopes +
                  snapshots * sizeof(struct table_snapshot *) +
                  exclusions * sizeof *builder->exclusions + text_bytes);
    if (!table) {
        return false;
    }
    *table = (struct history_table){ .sweep.next_after = UINT64_MAX };
    table->rules = (struct table_rule *)(table + 1);
    table->snapshots = (struct table_snapshot *)(table->rules + rules);
    table->scopes = (struct history_scope *)(table->snapshots + snapshots);
    builder->table = table;
    builder->listed = (struct table_snapshot **)(table->scopes + rules + snapshots);
    builder->exclusions = (struct table_exclusion *)(builder->listed + snapshots);
    builder->text = (uint8_t *)(builder->exclusions + exclusions);
    return true;
}

static struct span copy_text(struct builder *builder, struct span text)
{
    struct span copy = span_of(builder->text, text.size);
    if (text.size > 0) {
        memcpy(builder->text, text.data, text.size);
    }
    builder->text += text.size;
    return copy;
}

/* A rule's exclusions must be added without those of another in between. */
static void add_exclusion(struct builder *builder, struct table_rule *rule,
                          struct table_exclusion exclusion)
{
    rule->exclusions = rule->exclusion_count++ == 0 ? builder->exclusions : rule->exclusions;
    exclusion.pattern = copy_text(builder, exclusion.pattern);
    *builder->exclusions++ = exclusion;
}

static bool has_filter(const struct table_rule *rule)
{
    return rule->exclusion_count > 0 || rule->state.rule.max_versions > 0;
}

static int compare_snapshots(const struct history_snapshot *a, const struct history_snapshot *b)
{
    int order = span_compare(a->prefix, b->prefix);
    return order != 0 ? order : (a->id > b->id) - (a->id < b->id);
}

/* These return false unless the item follows the previous one in the order of a policy. */
static bool add_rule(struct builder *builder, const struct table_rule *rule)
{
    struct history_table *table = builder->table;
    struct table_rule *added = &table->rules[table->rule_count++];
    *added = *rule;
    added->state.rule.prefix = copy_text(builder, rule->state.rule.prefix);
    added->state.rule.exclusions = copy_text(builder, rule->state.rule.exclusions);
    added->state.since = history_position_time(history_position_span(&rule->trimmed));
    return table->rule_count == 1 ||
           span_compare(added[-1].state.rule.prefix, added->state.rule.prefix) < 0;
}

static bool add_snapshot(struct builder *builder, const struct table_snapshot *snapshot)
{
    struct history_table *table = builder->table;
    struct table_snapshot *added = &table->snapshots[table->snapshot_count++];
    *added = *snapshot;
    added->state.snapshot.prefix = copy_text(builder, snapshot->state.snapshot.prefix);
    return table->snapshot_count == 1 ||
           compare_snapshots(&added[-1].state.snapshot, &added->state.snapshot) < 0;
}

static bool is_in_gap(const struct history_table *table, uint64_t time)
{
    return table->gap_after < time && time < table->gap_before;
}

static bool is_in_time(const struct table_snapshot *snapshot)
{
    return snapshot->state.snapshot.time == 0 ||
           snapshot->state.snapshot.time >= snapshot->installed;
}

static void judge_snapshots(struct history_table *table)
{
    for (size_t i = 0; i < table->snapshot_count; i++) {
        struct table_snapshot *snapshot = &table->snapshots[i];
        snapshot->state.is_complete =
            is_in_time(snapshot) && !is_in_gap(table, snapshot->state.snapshot.time);
    }
}

/* Pending snapshots first, then by descending time. */
static int compare_listed(const void *a, const void *b)
{
    const struct history_snapshot *left = &(*(struct table_snapshot *const *)a)->state.snapshot;
    const struct history_snapshot *right = &(*(struct table_snapshot *const *)b)->state.snapshot;
    uint64_t left_rank = left->time - 1, right_rank = right->time - 1; /* 0 wraps around */
    return left_rank != right_rank ? (left_rank < right_rank) - (left_rank > right_rank)
                                   : (left->id < right->id) - (left->id > right->id);
}

static void list_snapshots(struct builder *builder, struct history_scope *scope,
                           struct table_snapshot *snapshots, size_t count)
{
    bool is_sorted = true;
    scope->snapshots = builder->listed;
    while (count-- > 0) {
        if (!is_in_time(&snapshots[count])) {
            continue;
        }
        struct table_snapshot **place = &scope->snapshots[scope->snapshot_count++];
        *place = &snapshots[count];
        scope->pending_count += snapshots[count].state.snapshot.time == 0;
        is_sorted =
            is_sorted && (place == scope->snapshots || compare_listed(place - 1, place) < 0);
    }
    if (!is_sorted) {
        qsort(scope->snapshots, scope->snapshot_count, sizeof(struct table_snapshot *),
              compare_listed);
    }
    builder->listed += scope->snapshot_count;
}

/* Returns `scope` or the first of its parents whose prefix begins the key. */
static const struct history_scope *enclosing(const struct history_scope *scope, struct span key)
{
    while (scope && !span_has_prefix(key, scope->prefix)) {
        scope = scope->parent;
    }
    return scope;
}

static void mark_first_byte(struct history_table *table, struct span prefix)
{
    if (prefix.size == 0) {
        memset(table->first_bytes, 0xff, sizeof table->first_bytes);
    } else {
        table->first_bytes[prefix.data[0] / 64] |= 1ull << (prefix.data[0] % 64);
    }
}

/* Merges the rules and snapshots, which are sorted by prefix, into scopes. */
static void builder_finish(struct builder *builder)
{
    struct history_table *table = builder->table;
    struct table_rule *rule = table->rules, *rules_end = rule + table->rule_count;
    struct table_snapshot *snapshot = table->snapshots,
                          *snapshots_end = snapshot + table->snapshot_count;
    while (rule < rules_end || snapshot < snapshots_end) {
        bool has_rule = rule < rules_end && (snapshot == snapshots_end ||
                                             span_compare(rule->state.rule.prefix,
                                                          snapshot->state.snapshot.prefix) <= 0);
        struct span prefix = has_rule ? rule->state.rule.prefix : snapshot->state.snapshot.prefix;
        struct history_scope *scope = &table->scopes[table->scope_count++];
        *scope = (struct history_scope){
            .prefix = prefix,
            .parent = enclosing(scope == table->scopes ? NULL : scope - 1, prefix),
            .rule = has_rule ? rule++ : NULL,
        };
        struct table_snapshot *first = snapshot;
        while (snapshot < snapshots_end && span_equal(snapshot->state.snapshot.prefix, prefix)) {
            snapshot++;
        }
        table->has_filters = table->has_filters || (has_rule && has_filter(scope->rule));
        list_snapshots(builder, scope, first, (size_t)(snapshot - first));
        mark_first_byte(table, prefix);
        mark_first_byte(table, span_of_string(INTERNAL_PREFIX));
    }
    judge_snapshots(table);
}

struct history_table *history_table_new(struct mem_gate *gate)
{
    struct builder builder;
    return builder_begin(&builder, gate, 0, 0, 0, 0) ? builder.table : NULL;
}

/* --- Changing the policy */

static struct span read_sized(struct reader *reader, size_t size_max)
{
    size_t size = reader_u16(reader);
    reader->bad = reader->bad || size > size_max;
    return reader->bad ? span_of(NULL, 0) : reader_span(reader, size);
}

static struct history_rule read_rule(struct reader *reader)
{
    struct history_rule rule = { 0 };
    rule.keep_us = reader_u64(reader);
    rule.max_bytes = reader_u64(reader);
    rule.prefix = read_sized(reader, LIMIT_KEY_BYTES);
    return rule;
}

static void read_filter(struct reader *reader, struct history_rule *rule)
{
    struct span bad;
    rule->max_versions = reader_u32(reader);
    rule->exclusions = read_sized(reader, HISTORY_PATTERNS_BYTES_MAX);
    if (rule->max_versions > HISTORY_VERSIONS_MAX ||
        history_patterns_check(rule->exclusions, &bad)) {
        reader->bad = true;
        rule->exclusions.size = 0;
    }
}

static struct history_snapshot read_snapshot(struct reader *reader)
{
    struct history_snapshot snapshot;
    snapshot.id = reader_u64(reader);
    snapshot.time = reader_u64(reader);
    snapshot.prefix = read_sized(reader, LIMIT_KEY_BYTES);
    return snapshot;
}

void history_table_next_sweep(struct history_table *table)
{
    struct history_sweep *sweep = &table->sweep;
    sweep->at.size = 0;
    if (sweep->next_after != UINT64_MAX) {
        history_position_after(sweep->next_after, &sweep->at);
        sweep->until = table->newest;
        sweep->next_after = UINT64_MAX;
    }
}

void history_table_request_sweep(struct history_table *table, uint64_t time)
{
    if (time < table->newest && time < table->sweep.next_after) {
        table->sweep.next_after = time;
    }
}

/* Changes of the prefix after `time` may have become garbage. */
static void request_sweep(struct history_table *table, struct span prefix, uint64_t time)
{
    for (size_t i = 0; i < table->rule_count && time >= table->held_until; i++) {
        const struct history_rule_state *rule = &table->rules[i].state;
        if (rule->since <= time && span_has_prefix(prefix, rule->rule.prefix) &&
            !has_filter(&table->rules[i])) {
            return; /* that rule still needs them, and its trimming will examine them */
        }
    }
    history_table_request_sweep(table, time);
}

/* Returns the exclusion as it is after the policy. */
static struct table_exclusion carry_exclusion(struct table_exclusion exclusion, struct span list,
                                              uint64_t time)
{
    if (exclusion.lifted == UINT64_MAX && !history_patterns_have(list, exclusion.pattern)) {
        exclusion.lifted = time;
    }
    return exclusion;
}

static size_t count_lifted(const struct table_rule *known, struct span list, uint64_t time)
{
    size_t count = 0;
    for (size_t i = 0; i < known->exclusion_count; i++) {
        uint64_t lifted = carry_exclusion(known->exclusions[i], list, time).lifted;
        count += lifted != UINT64_MAX && lifted >= known->state.since;
    }
    return count;
}

/* Returns the rule that `given` makes of `known`, which may be NULL. */
static struct table_rule change_rule(struct builder *builder, const struct table_rule *known,
                                     const struct history_rule *given, uint64_t time)
{
    struct table_rule rule = { .state.rule = *given };
    history_position_after(time, &rule.trimmed);
    if (known && count_lifted(known, given->exclusions, time) > HISTORY_LIFTED_MAX) {
        history_table_request_sweep(builder->table, known->state.since - 1);
        rule.state.cut = time;
        known = NULL;
    }
    struct history_rule before = known ? known->state.rule : (struct history_rule){ 0 };
    if (known) {
        bool is_same_filter = before.max_versions == given->max_versions &&
                              span_equal(before.exclusions, given->exclusions);
        bool is_same = is_same_filter && before.keep_us == given->keep_us &&
                       before.max_bytes == given->max_bytes;
        rule.trimmed = known->trimmed;
        rule.state.bytes = known->state.bytes;
        rule.state.shared_bytes = known->state.shared_bytes;
        rule.state.cut = is_same ? known->state.cut : 0;
        if (!is_same_filter) {
            history_table_request_sweep(builder->table, known->state.since - 1);
        }
    }
    for (size_t i = 0; known && i < known->exclusion_count; i++) {
        struct table_exclusion kept =
            carry_exclusion(known->exclusions[i], given->exclusions, time);
        if (kept.lifted >= known->state.since) {
            add_exclusion(builder, &rule, kept);
        }
    }
    struct span list = given->exclusions, pattern;
    while (history_patterns_next(&list, &pattern)) {
        if (!history_patterns_have(before.exclusions, pattern)) {
            add_exclusion(builder, &rule, (struct table_exclusion){ pattern, time, UINT64_MAX });
        }
    }
    return rule;
}

static bool change_rules(struct builder *builder, const struct history_table *old,
                         struct reader *reader, size_t count, bool has_filters, uint64_t time)
{
    const struct table_rule *known = old->rules, *end = known + old->rule_count;
    for (size_t i = 0; i < count; i++) {
        struct history_rule given = read_rule(reader);
        if (has_filters) {
            read_filter(reader, &given);
        }
        while (known < end && span_compare(known->state.rule.prefix, given.prefix) < 0) {
            known++;
        }
        bool is_known = known < end && span_equal(known->state.rule.prefix, given.prefix);
        struct table_rule rule = change_rule(builder, is_known ? known++ : NULL, &given, time);
        if (!add_rule(builder, &rule)) {
            return false;
        }
    }
    for (known = old->rules; known < end; known++) {
        const struct history_table *table = builder->table;
        bool stays = false;
        for (size_t i = 0; i < table->rule_count && !stays; i++) {
            stays = span_equal(table->rules[i].state.rule.prefix, known->state.rule.prefix);
        }
        if (!stays) {
            request_sweep(builder->table, known->state.rule.prefix, known->state.since - 1);
        }
    }
    return true;
}

/* The snapshot is removed, or stops being pending. */
static void release_snapshot(struct history_table *table, const struct table_snapshot *snapshot)
{
    const struct history_snapshot *given = &snapshot->state.snapshot;
    request_sweep(table, given->prefix, given->time != 0 ? given->time : snapshot->installed);
}

/* Handles an old snapshot that the entry does not list. */
static bool pass_snapshot(struct builder *builder, const struct table_snapshot *snapshot,
                          bool is_delta)
{
    if (!is_delta) {
        release_snapshot(builder->table, snapshot);
    }
    return !is_delta || add_snapshot(builder, snapshot);
}

static bool change_snapshots(struct builder *builder, const struct history_table *old,
                             struct reader *reader, size_t count, bool is_delta, uint64_t time)
{
    const struct table_snapshot *known = old->snapshots, *end = known + old->snapshot_count;
    bool is_sound = true;
    for (size_t i = 0; i < count && is_sound; i++) {
        struct history_snapshot given = read_snapshot(reader);
        struct table_snapshot snapshot = { .state.snapshot = given, .installed = time };
        int order = 1;
        while (known < end && (order = compare_snapshots(&known->state.snapshot, &given)) < 0) {
            is_sound = pass_snapshot(builder, known++, is_delta) && is_sound;
        }
        if (order == 0) {
            snapshot = *known++;
            bool gets_time = snapshot.state.snapshot.time == 0 && given.time != 0;
            if (gets_time || given.time == HISTORY_SNAPSHOT_REMOVED) {
                release_snapshot(builder->table, &snapshot);
                snapshot.state.snapshot.time = given.time;
            }
        }
        is_sound = is_sound &&
                   (given.time == HISTORY_SNAPSHOT_REMOVED || add_snapshot(builder, &snapshot));
    }
    while (known < end && is_sound) {
        is_sound = pass_snapshot(builder, known++, is_delta);
    }
    return is_sound && builder->table->snapshot_count <= HISTORY_SNAPSHOTS_MAX;
}

int history_table_change(const struct history_table *old, struct span value, uint64_t time,
                         struct mem_gate *gate, struct history_table **out)
{
    if (!old) {
        struct history_table *none = history_table_new(gate);
        int rc = none ? history_table_change(none, value, time, gate, out) : ERR_NO_MEMORY;
        mem_free(none);
        return rc;
    }
    struct reader reader = reader_of(value);
    bool has_filters = reader_u8(&reader) == HISTORY_FILTERED_POLICY;
    uint64_t generation = reader_u64(&reader);
    uint64_t base = reader_u64(&reader);
    size_t rules = reader_u32(&reader);
    size_t snapshots = reader_u32(&reader);
    *out = NULL;
    if (reader.bad || rules > HISTORY_RULES_MAX || snapshots > HISTORY_SNAPSHOTS_MAX) {
        return ERR_BAD_REQUEST;
    }
    if (generation <= old->generation || (base != 0 && base != old->generation)) {
        return 0;
    }
    size_t snapshots_max = snapshots, text_bytes = reader.left;
    for (size_t i = 0; base != 0 && i < old->snapshot_count; i++, snapshots_max++) {
        text_bytes += old->snapshots[i].state.snapshot.prefix.size;
    }
    size_t exclusions_max = has_filters ? rules * HISTORY_PATTERNS_MAX : 0;
    text_bytes += has_filters ? reader.left : 0; /* a pattern is copied with its list, and alone */
    for (size_t i = 0; i < old->rule_count; i++) {
        for (size_t j = 0; j < old->rules[i].exclusion_count; j++, exclusions_max++) {
            text_bytes += old->rules[i].exclusions[j].pattern.size;
        }
    }
    struct builder builder;
    if (!builder_begin(&builder, gate, rules, snapshots_max, exclusions_max, text_bytes)) {
        return ERR_NO_MEMORY;
    }
    struct history_table *table = builder.table;
    table->generation = generation;
    table->bytes = old->bytes;
    table->newest = old->newest;
    table->gap_after = old->gap_after;
    table->gap_before = old->gap_before;
    table->sweep = old->sweep;
    table->shed = old->shed;
    table->held_until = old->held_until;
    table->churn = old->churn + (old->churn > 0 ? CHURN_UNKNOWN : 0);
    if (!change_rules(&builder, old, &reader, rules, has_filters, time) ||
        !change_snapshots(&builder, old, &reader, snapshots, base != 0, time) || reader.bad ||
        reader.left != 0) {
        mem_free(table);
        return ERR_BAD_REQUEST;
    }
    builder_finish(&builder);
    if (table->sweep.at.size == 0) {
        history_table_next_sweep(table);
    }
    *out = table;
    return 0;
}

void history_table_add_gap(struct history_table *table, uint64_t after, uint64_t before)
{
    if (table->gap_before == 0 || after < table->gap_after) {
        table->gap_after = after;
    }
    table->gap_before = before;
    judge_snapshots(table);
}

/* --- The stored form */

static uint8_t *write_u64(uint8_t *at, uint64_t value)
{
    put_u64(at, value);
    return at + 8;
}

static uint8_t *write_sized(uint8_t *at, struct span bytes)
{
    put_u16(at, (uint16_t)bytes.size);
    if (bytes.size > 0) {
        memcpy(at + SIZE_BYTES, bytes.data, bytes.size);
    }
    return at + SIZE_BYTES + bytes.size;
}

static bool has_extension(const struct history_table *table)
{
    for (size_t i = 0; i < table->rule_count; i++) {
        if (table->rules[i].state.cut != 0) {
            return true;
        }
    }
    return table->shed.size > 0 || table->has_filters || table->held_until != 0;
}

static size_t extension_size(const struct history_table *table)
{
    size_t size = SIZE_BYTES + table->shed.size + (table->held_until != 0 ? 8 : 0);
    for (size_t i = 0; i < table->rule_count; i++) {
        const struct table_rule *rule = &table->rules[i];
        size += 12 + SIZE_BYTES + rule->state.rule.exclusions.size + SIZE_BYTES;
        for (size_t j = 0; j < rule->exclusion_count; j++) {
            size += ITEM_HEAD_BYTES + rule->exclusions[j].pattern.size;
        }
    }
    return size;
}

static uint8_t *write_extension(uint8_t *at, const struct history_table *table)
{
    at = write_sized(at, history_position_span(&table->shed));
    for (size_t i = 0; i < table->rule_count; i++) {
        const struct table_rule *rule = &table->rules[i];
        at = write_u64(at, rule->state.cut);
        put_u32(at, rule->state.rule.max_versions);
        at = write_sized(at + 4, rule->state.rule.exclusions);
        put_u16(at, (uint16_t)rule->exclusion_count);
        at += SIZE_BYTES;
        for (size_t j = 0; j < rule->exclusion_count; j++) {
            const struct table_exclusion *exclusion = &rule->exclusions[j];
            at = write_u64(write_u64(at, exclusion->added), exclusion->lifted);
            at = write_sized(at, exclusion->pattern);
        }
    }
    return table->held_until != 0 ? write_u64(at, table->held_until) : at;
}

static void read_extension(struct builder *builder, struct reader *reader)
{
    struct history_table *table = builder->table;
    history_position_copy(read_sized(reader, HISTORY_POSITION_BYTES_MAX), &table->shed);
    for (size_t i = 0; i < table->rule_count; i++) {
        struct table_rule *rule = &table->rules[i];
        rule->state.cut = reader_u64(reader);
        read_filter(reader, &rule->state.rule);
        rule->state.rule.exclusions = copy_text(builder, rule->state.rule.exclusions);
        for (size_t count = reader_u16(reader); count > 0 && !reader->bad; count--) {
            struct table_exclusion exclusion;
            exclusion.added = reader_u64(reader);
            exclusion.lifted = reader_u64(reader);
            exclusion.pattern = read_sized(reader, HISTORY_PATTERN_BYTES_MAX);
            reader->bad = reader->bad || exclusion.pattern.size == 0;
            add_exclusion(builder, rule, exclusion);
        }
    }
    table->held_until = reader->left > 0 ? reader_u64(reader) : 0;
}

struct blob *history_table_pack(const struct history_table *table, struct mem_gate *gate)
{
    size_t size = TABLE_HEAD_BYTES + SIZE_BYTES + table->sweep.at.size;
    size += has_extension(table) ? extension_size(table) : 0;
    for (size_t i = 0; i < table->rule_count; i++) {
        const struct table_rule *rule = &table->rules[i];
        size +=
            ITEM_HEAD_BYTES + rule->state.rule.prefix.size + 16 + SIZE_BYTES + rule->trimmed.size;
    }
    for (size_t i = 0; i < table->snapshot_count; i++) {
        size += ITEM_HEAD_BYTES + table->snapshots[i].state.snapshot.prefix.size + 16;
    }
    struct blob *blob = blob_try_new(gate, size);
    if (!blob) {
        return NULL;
    }
    uint8_t *at = write_u64(write_u64(blob->data, table->generation), table->bytes);
    at = write_u64(write_u64(write_u64(at, table->newest), table->gap_after), table->gap_before);
    at = write_u64(write_u64(at, table->sweep.until), table->sweep.next_after);
    put_u32(at, (uint32_t)table->rule_count);
    put_u32(at + 4, (uint32_t)table->snapshot_count);
    at = write_sized(at + 8, history_position_span(&table->sweep.at));
    for (size_t i = 0; i < table->rule_count; i++) {
        const struct history_rule_state *state = &table->rules[i].state;
        at = write_u64(write_u64(at, state->rule.keep_us), state->rule.max_bytes);
        at = write_u64(write_sized(at, state->rule.prefix), state->bytes);
        at = write_u64(at, state->shared_bytes);
        at = write_sized(at, history_position_span(&table->rules[i].trimmed));
    }
    for (size_t i = 0; i < table->snapshot_count; i++) {
        const struct history_snapshot_state *state = &table->snapshots[i].state;
        at = write_u64(write_u64(at, state->snapshot.id), state->snapshot.time);
        at = write_u64(write_sized(at, state->snapshot.prefix), state->bytes);
        at = write_u64(at, table->snapshots[i].installed);
    }
    at = has_extension(table) ? write_extension(at, table) : at;
    CHECK(at == blob->data + size);
    return blob;
}

static bool unpack_items(struct builder *builder, struct reader *reader, size_t rules,
                         size_t snapshots)
{
    for (size_t i = 0; i < rules; i++) {
        struct table_rule rule = { .state.rule = read_rule(reader) };
        rule.state.bytes = reader_u64(reader);
        rule.state.shared_bytes = reader_u64(reader);
        history_position_copy(read_sized(reader, HISTORY_POSITION_BYTES_MAX), &rule.trimmed);
        if (rule.trimmed.size < HISTORY_STAMP_BYTES || !add_rule(builder, &rule)) {
            return false;
        }
    }
    for (size_t i = 0; i < snapshots; i++) {
        struct table_snapshot snapshot = { .state.snapshot = read_snapshot(reader) };
        snapshot.state.bytes = reader_u64(reader);
        snapshot.installed = reader_u64(reader);
        if (!add_snapshot(builder, &snapshot)) {
            return false;
        }
    }
    if (reader->left > 0) {
        read_extension(builder, reader);
    }
    return !reader->bad && reader->left == 0;
}

int history_table_unpack(struct span packed, struct history_table **out)
{
    if (packed.size < TABLE_HEAD_BYTES) {
        return ERR_CORRUPT;
    }
    size_t rules = get_u32(packed.data + TABLE_HEAD_BYTES - 8);
    size_t snapshots = get_u32(packed.data + TABLE_HEAD_BYTES - 4);
    if (rules > HISTORY_RULES_MAX || snapshots > HISTORY_SNAPSHOTS_MAX) {
        return ERR_CORRUPT;
    }
    struct builder builder;
    if (!builder_begin(&builder, NULL, rules, snapshots, packed.size / ITEM_HEAD_BYTES,
                       packed.size)) {
        return ERR_NO_MEMORY;
    }
    struct history_table *table = builder.table;
    struct reader reader = reader_of(packed);
    table->generation = reader_u64(&reader);
    table->bytes = reader_u64(&reader);
    table->churn = table->bytes > 0 ? CHURN_UNKNOWN : 0;
    table->newest = reader_u64(&reader);
    table->gap_after = reader_u64(&reader);
    table->gap_before = reader_u64(&reader);
    table->sweep.until = reader_u64(&reader);
    table->sweep.next_after = reader_u64(&reader);
    reader_u64(&reader); /* the counts */
    history_position_copy(read_sized(&reader, HISTORY_POSITION_BYTES_MAX), &table->sweep.at);
    if (!unpack_items(&builder, &reader, rules, snapshots)) {
        mem_free(table);
        return ERR_CORRUPT;
    }
    builder_finish(&builder);
    *out = table;
    return 0;
}

uint64_t history_table_digest(const struct history_table *table)
{
    uint64_t digest = hash_u64(table->generation) + table->bytes;
    digest = hash_u64(hash_u64(digest) + table->gap_after) + table->gap_before;
    digest = hash_key(digest + table->sweep.next_after, history_position_span(&table->sweep.at));
    for (size_t i = 0; i < table->rule_count; i++) {
        const struct table_rule *rule = &table->rules[i];
        digest = hash_u64(digest) + rule->state.shared_bytes;
        digest = hash_key(digest + rule->state.bytes, history_position_span(&rule->trimmed));
    }
    for (size_t i = 0; i < table->snapshot_count; i++) {
        const struct table_snapshot *snapshot = &table->snapshots[i];
        digest = hash_u64(digest + snapshot->state.snapshot.time) + snapshot->installed +
                 snapshot->state.bytes;
    }
    if (!has_extension(table)) {
        return digest; /* the digest that was stored before tables had extensions */
    }
    digest = hash_key(digest + table->held_until, history_position_span(&table->shed));
    for (size_t i = 0; i < table->rule_count; i++) {
        const struct table_rule *rule = &table->rules[i];
        digest = hash_u64(digest + rule->state.rule.max_versions) + rule->state.cut;
        for (size_t j = 0; j < rule->exclusion_count; j++) {
            const struct table_exclusion *exclusion = &rule->exclusions[j];
            digest = hash_key(digest + exclusion->added, exclusion->pattern) + exclusion->lifted;
        }
    }
    return digest;
}

/* --- Which scopes apply */

/* Every write comes here, and most differ from a prefix after a few bytes, so it compares them
 * without a call. */
static const struct history_scope *innermost(const struct history_table *table, struct span key)
{
    const struct history_scope *found = NULL; /* the last scope that is not above the key */
    size_t low = 0, high = table->scope_count, shared = 0;
    while (low < high) {
        size_t middle = low + (high - low) / 2, at = 0;
        struct span prefix = table->scopes[middle].prefix;
        size_t size = prefix.size < key.size ? prefix.size : key.size;
        while (at < size && prefix.data[at] == key.data[at]) {
            at++;
        }
        if (at < size ? prefix.data[at] < key.data[at] : prefix.size <= key.size) {
            found = &table->scopes[middle];
            shared = at;
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    /* A prefix of the key also begins every string between itself and the key. */
    while (found && found->prefix.size > shared) {
        found = found->parent;
    }
    return found;
}

/* Returns the directory of linked inodes or of extended attributes if the key is in it, or else an
 * empty span. */
static struct span shared_directory(struct span key)
{
    struct span links = span_of_string(INTERNAL_LINKS), xattrs = span_of_string(INTERNAL_XATTRS);
    return span_has_prefix(key, links)    ? links
           : span_has_prefix(key, xattrs) ? xattrs
                                          : span_of(NULL, 0);
}

static struct history_cover all_scopes(const struct history_table *table)
{
    return table->scope_count == 0
               ? (struct history_cover){ 0 }
               : (struct history_cover){ .first = table->scopes,
                                         .last = &table->scopes[table->scope_count - 1] };
}

struct history_cover history_table_cover(const struct history_table *table, struct span key)
{
    uint8_t first = key.data[0];
    if (!(table->first_bytes[first / 64] >> (first % 64) & 1) ||
        (first == '.' && history_is_lock_table(key))) {
        return (struct history_cover){ 0 };
    }
    return first == '.' && shared_directory(key).size > 0
               ? all_scopes(table)
               : (struct history_cover){ .first = innermost(table, key), .key = key };
}

struct history_cover history_table_cover_some(const struct history_table *table, struct span key,
                                              struct span scopes, bool room[HISTORY_SCOPES_MAX])
{
    struct history_cover cover = history_table_cover(table, key);
    if (!cover.last) {
        return cover;
    }
    cover.first = NULL;
    cover.is_member = room;
    for (size_t i = table->scope_count; i-- > 0;) {
        const struct history_scope *scope = &table->scopes[i];
        room[cover.last - scope] = i / 8 >= scopes.size || (scopes.data[i / 8] >> (i % 8) & 1) ||
                                   span_has_prefix(key, scope->prefix);
        cover.first = room[cover.last - scope] ? scope : cover.first;
    }
    return cover;
}

/* Whether all keys below `to` are at most those with the prefix. An empty `to` is open. */
static bool ends_within(struct span to, struct span prefix)
{
    if (to.size > 0 && span_has_prefix(to, prefix)) {
        return true;
    }
    while (prefix.size > 0 && prefix.data[prefix.size - 1] == UINT8_MAX) {
        prefix.size--;
    }
    if (prefix.size == 0) {
        return true; /* no key follows those with the prefix */
    }
    uint8_t end[LIMIT_KEY_BYTES];
    memcpy(end, prefix.data, prefix.size);
    end[prefix.size - 1]++;
    return to.size > 0 && span_compare(to, span_of(end, prefix.size)) <= 0;
}

static struct history_cover cover_range(const struct history_table *table, struct span from,
                                        struct span to)
{
    struct span shared = shared_directory(from);
    if (shared.size > 0 && ends_within(to, shared)) {
        return all_scopes(table);
    }
    const struct history_scope *scope = innermost(table, from);
    while (scope && !ends_within(to, scope->prefix)) {
        scope = scope->parent;
    }
    return (struct history_cover){ .first = scope };
}

#define FOR_SCOPES(scope, cover)                                                                   \
    for (const struct history_scope *(scope) = (cover)->first; (scope);                            \
         (scope) = history_cover_next((cover), (scope)))

uint64_t history_table_since(const struct history_table *table, struct span from, struct span to)
{
    struct history_cover cover = cover_range(table, from, to);
    uint64_t since = UINT64_MAX;
    FOR_SCOPES(scope, &cover)
    {
        since = scope->rule && scope->rule->state.since < since ? scope->rule->state.since : since;
    }
    return since;
}

/* Returns the index of the scope's first snapshot whose time is before `time`. */
static size_t first_snapshot_before(const struct history_scope *scope, uint64_t time)
{
    size_t low = scope->pending_count, high = scope->snapshot_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (scope->snapshots[middle]->state.snapshot.time >= time) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

bool history_snapshots_need(const struct history_cover *cover, uint64_t began, uint64_t time)
{
    FOR_SCOPES(scope, cover)
    {
        for (size_t i = 0; i < scope->pending_count; i++) {
            if (scope->snapshots[i]->installed < time) {
                return true;
            }
        }
        size_t at = first_snapshot_before(scope, time);
        if (at < scope->snapshot_count && scope->snapshots[at]->state.snapshot.time >= began) {
            return true;
        }
    }
    return false;
}

bool history_table_covers(const struct history_table *table, struct span from, struct span to,
                          uint64_t time)
{
    if (time == UINT64_MAX || is_in_gap(table, time)) {
        return false;
    }
    struct history_cover cover = cover_range(table, from, to);
    FOR_SCOPES(scope, &cover)
    {
        if (scope->rule && scope->rule->state.since <= time) {
            return true;
        }
    }
    /* The snapshots that answer for `time` are those that need a version which is current only
     * then. */
    return history_snapshots_need(&cover, time, time + 1);
}

/* --- Exclusions */

/* An undo's receipt is named after a key with history, but may still match a pattern such as `.*`. */
static bool matches(const struct history_cover *cover, const struct table_rule *rule,
                    const struct table_exclusion *exclusion)
{
    return cover->key.size > 0 && !undo_key_is_copy(cover->key) &&
           history_pattern_matches(exclusion->pattern, rule->state.rule.prefix, cover->key);
}

bool history_rule_skips(const struct history_cover *cover, const struct table_rule *rule,
                        uint64_t time)
{
    for (size_t i = 0; i < rule->exclusion_count; i++) {
        const struct table_exclusion *exclusion = &rule->exclusions[i];
        if (exclusion->added < time && time <= exclusion->lifted &&
            matches(cover, rule, exclusion)) {
            return true;
        }
    }
    return false;
}

/* Returns the earliest time, not before `time`, from which the rule's exclusions let it answer for
 * the key. UINT64_MAX: it is excluded now. */
static uint64_t included_from(const struct history_cover *cover, const struct table_rule *rule,
                              uint64_t time)
{
    for (size_t i = 0; i < rule->exclusion_count; i++) {
        const struct table_exclusion *exclusion = &rule->exclusions[i];
        time =
            exclusion->lifted > time && matches(cover, rule, exclusion) ? exclusion->lifted : time;
    }
    return time;
}

uint64_t history_table_key_since(const struct history_table *table, struct span key)
{
    struct history_cover cover =
        shared_directory(key).size > 0
            ? all_scopes(table)
            : (struct history_cover){ .first = innermost(table, key), .key = key };
    uint64_t since = UINT64_MAX;
    FOR_SCOPES(scope, &cover)
    {
        uint64_t own =
            scope->rule ? included_from(&cover, scope->rule, scope->rule->state.since) : UINT64_MAX;
        since = own < since ? own : since;
    }
    return since;
}

bool history_table_excludes(const struct history_table *table, struct span key, uint64_t time)
{
    if (!table->has_filters) {
        return false;
    }
    struct history_cover cover = history_table_cover(table, key);
    bool is_excluded = false;
    FOR_SCOPES(scope, &cover)
    {
        if (scope->rule && included_from(&cover, scope->rule, time) > time) {
            is_excluded = true;
        } else if (scope->rule && scope->rule->state.since <= time) {
            return false;
        }
    }
    return is_excluded && !history_snapshots_need(&cover, time, time + 1);
}

/* --- What a change is needed for */

bool history_rule_needs(const struct history_cover *cover, const struct table_rule *rule,
                        struct span position)
{
    return rule && span_compare(position, history_position_span(&rule->trimmed)) > 0 &&
           !history_rule_skips(cover, rule, history_position_time(position));
}

bool history_rules_need(const struct history_cover *cover, struct span position)
{
    FOR_SCOPES(scope, cover)
    {
        if (history_rule_needs(cover, scope->rule, position)) {
            return true;
        }
    }
    return false;
}

uint32_t history_rules_versions(const struct history_cover *cover, struct span position)
{
    uint64_t before = history_position_time(position) - 1;
    uint32_t versions = 0;
    FOR_SCOPES(scope, cover)
    {
        if (history_rule_needs(cover, scope->rule, position) &&
            included_from(cover, scope->rule, before) == before) {
            uint32_t limit = scope->rule->state.rule.max_versions;
            versions = limit == 0 ? UINT32_MAX : limit > versions ? limit : versions;
        }
    }
    return versions;
}

uint32_t history_cover_versions_max(const struct history_cover *cover)
{
    uint32_t versions = 0;
    FOR_SCOPES(scope, cover)
    {
        uint32_t limit = scope->rule ? scope->rule->state.rule.max_versions : 0;
        versions = limit > versions ? limit : versions;
    }
    return versions;
}

bool history_cover_has_snapshots(const struct history_cover *cover)
{
    FOR_SCOPES(scope, cover)
    {
        if (scope->snapshot_count > 0) {
            return true;
        }
    }
    return false;
}

void history_rules_charge(const struct history_cover *cover, struct span position, int64_t bytes)
{
    FOR_SCOPES(scope, cover)
    {
        if (history_rule_needs(cover, scope->rule, position)) {
            scope->rule->state.bytes += (uint64_t)bytes;
            scope->rule->state.shared_bytes += cover->last ? (uint64_t)bytes : 0;
        }
    }
}

void history_snapshots_charge(const struct history_cover *cover, uint64_t began, uint64_t time,
                              uint64_t bytes)
{
    FOR_SCOPES(scope, cover)
    {
        for (size_t i = 0; i < scope->pending_count; i++) {
            /* Only a key's first change after the installation, as if that were the snapshot's
             * time. */
            struct table_snapshot *snapshot = scope->snapshots[i];
            snapshot->state.bytes +=
                began <= snapshot->installed && snapshot->installed < time ? bytes : 0;
        }
        for (size_t i = first_snapshot_before(scope, time);
             i < scope->snapshot_count && scope->snapshots[i]->state.snapshot.time >= began; i++) {
            scope->snapshots[i]->state.bytes += bytes;
        }
    }
}

void history_snapshots_refund(const struct history_cover *cover, uint64_t began, uint64_t time,
                              uint64_t bytes)
{
    FOR_SCOPES(scope, cover)
    {
        for (size_t i = first_snapshot_before(scope, time);
             i < scope->snapshot_count && scope->snapshots[i]->state.snapshot.time >= began; i++) {
            uint64_t *own = &scope->snapshots[i]->state.bytes;
            *own -= bytes < *own ? bytes : *own; /* they are approximate */
        }
    }
}
