/* The catalog: the cluster's rules, named snapshots, schedules and backups, stored as one key of
 * the control group.
 *
 * Only the coordinator changes it (verb_history_admin.c). It edits the unpacked copy and stores the
 * result on the condition that the record is unchanged.
 *
 * Invariants
 *
 * C1 Every change of the rules or snapshots raises the generation. A new snapshot takes the new
 *    generation as its id, so ids are never reused.
 * C2 The edit that completes a request records the request's token. A retry that finds its token
 *    changes nothing and succeeds.
 * C3 A snapshot with the time 0 is pending. It is invisible to clients, but its name is reserved.
 *
 * The catalog remembers the last 1,024 tokens.
 *
 * A snapshot's entry has its creator's user and claim; an entry that 0.2.0 stored has no claim. A
 * removal with a claim of the kind `uid:` must match both. A mount sends one for each local user
 * except root and the user who mounted.
 *
 * The coordinator refuses to lower a rule's limits unless the request is forced, because trimming
 * begins at once. It judges by the catalog alone, so the check is atomic with the change and does
 * not depend on sizes, which are measured too low while a partition is silent.
 *
 * After `cairnd recover`, each partition's first entry marks the time since its last surviving
 * entry as a gap. Reads in a gap fail, and a snapshot whose time lies in one is listed as
 * incomplete. So is every snapshot, if a partition was lost entirely. The catalog's generation
 * jumps above all that the lost nodes can have used. If the control group was lost, the catalog is
 * rebuilt from a partition's policy, and the snapshots are named `recovered-NUMBER`. */
#include <stdio.h>

#include "base/check.h"
#include "request/history/rule_overlap.h"
#include "request/history/verb_history_private.h"
#include "request/usage/quota_guard.h"

enum {
    TOKENS_MAX = 1024, /* a retry is recognized until this many other changes have been made */
    SKEWS_MAX = 32,    /* beyond it, the two oldest periods are merged */
};

static const char catalog_key[] = "history";

int catalog_load(struct catalog *catalog, const struct request_host *host, struct replica *control)
{
    struct record record = { 0 };
    struct err err;
    catalog->requests = container_of(host, struct requests, host);
    int status = store_get(replica_store(control), span_of_string(catalog_key), &record, &err);
    if (status == ERR_NOT_FOUND) {
        record = (struct record){ 0 };
    } else if (status != 0) {
        return status;
    }
    if (catalog->message && !catalog->is_edited && catalog->version == record.version) {
        return 0;
    }
    arena_reset(&catalog->arena);
    catalog->arena.gate = env_gate(host->env, MEM_REQUEST);
    ProtobufCAllocator allocator = message_allocator(&catalog->arena);
    catalog->message =
        message_unpack(&cairn__v1__history_catalog__descriptor, &allocator, record.value);
    catalog->version = record.version;
    catalog->is_edited = false;
    return catalog->message ? 0 : catalog->arena.has_refused ? ERR_NO_MEMORY : ERR_CORRUPT;
}

void catalog_fini(struct catalog *catalog)
{
    arena_fini(&catalog->arena);
}

HistoryCatalog *catalog_copy(const struct catalog *catalog, struct arena *arena)
{
    HistoryCatalog shallow = *catalog->message;
    shallow.n_tokens = shallow.n_skews_us = shallow.n_periods = 0;
    size_t size = protobuf_c_message_get_packed_size(&shallow.base);
    uint8_t *packed = arena_try_alloc(arena, size + 1);
    if (!packed) {
        return NULL;
    }
    protobuf_c_message_pack(&shallow.base, packed);
    ProtobufCAllocator allocator = message_allocator(arena);
    return message_unpack(&cairn__v1__history_catalog__descriptor, &allocator,
                          span_of(packed, size));
}

struct blob *catalog_make_command(const struct catalog *catalog, const struct request_host *host)
{
    struct mem_gate *gate = env_gate(host->env, MEM_REQUEST);
    size_t size = protobuf_c_message_get_packed_size(&catalog->message->base);
    uint8_t *packed = mem_try_alloc(gate, size + 1);
    if (!packed) {
        return NULL;
    }
    protobuf_c_message_pack(&catalog->message->base, packed);
    struct command command = {
        .type = COMMAND_PUT,
        .feature_level = (uint16_t)host->groups->topology->feature_level,
        .condition = catalog->version ? CONDITION_VERSION : CONDITION_ABSENT,
        .condition_version = catalog->version,
        .key = span_of_string(catalog_key),
        .value = span_of(packed, size),
    };
    struct blob *blob = command_try_pack(&command, gate);
    mem_free(packed);
    return blob;
}

/* --- Lookups */

/* Returns the position of the first rule whose prefix is not less than `prefix`. */
static size_t locate_rule(const struct catalog *catalog, struct span prefix)
{
    size_t at = 0;
    while (at < catalog->message->n_rules &&
           span_compare(span_of_field(catalog->message->rules[at]->prefix), prefix) < 0) {
        at++;
    }
    return at;
}

HistoryRule *catalog_find_rule(const struct catalog *catalog, struct span prefix)
{
    size_t at = locate_rule(catalog, prefix);
    HistoryRule *rule = at < catalog->message->n_rules ? catalog->message->rules[at] : NULL;
    return rule && span_equal(span_of_field(rule->prefix), prefix) ? rule : NULL;
}

NamedSnapshot *catalog_find_snapshot(const struct catalog *catalog, const char *name)
{
    for (size_t i = 0; i < catalog->message->n_snapshots; i++) {
        if (strcmp(catalog->message->snapshots[i]->name, name) == 0) {
            return catalog->message->snapshots[i];
        }
    }
    return NULL;
}

bool catalog_has_token(const struct catalog *catalog, uint64_t token)
{
    for (size_t i = catalog->message->n_tokens; i > 0; i--) {
        if (catalog->message->tokens[i - 1] == token) {
            return true;
        }
    }
    return false;
}

/* --- Judging requests */

/* Trimming begins at once, so a typing error such as 1M for a month could not be corrected. The
 * rule's present size is not considered: it is measured too low while a partition is silent. */
static bool lowers_limits(const HistoryRule *rule, const HistoryRequest *asked)
{
    bool is_smaller =
        asked->max_bytes != 0 && (rule->max_bytes == 0 || asked->max_bytes < rule->max_bytes);
    bool has_fewer = asked->max_versions != 0 &&
                     (rule->max_versions == 0 || asked->max_versions < rule->max_versions);
    bool excludes_more =
        history_patterns_exceed(span_of_field(asked->exclusions), span_of_field(rule->exclusions));
    return asked->action == HISTORY_ACTION(KEEP) &&
           (is_smaller || has_fewer || excludes_more || asked->keep_us < rule->keep_us);
}

/* `rule` may be NULL. */
static bool has_limits(const HistoryRule *rule, const HistoryRule *limits)
{
    if (!rule) {
        return limits->keep_us == 0;
    }
    return rule->keep_us == limits->keep_us && rule->max_bytes == limits->max_bytes &&
           rule->max_versions == limits->max_versions &&
           span_equal(span_of_field(rule->exclusions), span_of_field(limits->exclusions));
}

/* Writes the quoted patterns that `added` lacks, from *first on, as far as they fit. Otherwise the
 * administrator would have to repeat the request for each of them. */
static void name_missing(struct overlap_rule old, struct overlap_rule added,
                         const struct rule_overlap *first, struct buf *text)
{
    enum { TEXT_BYTES_MAX = 80 }; /* what an error's text leaves for them */
    struct rule_overlap overlap = *first;
    struct buf exclusions = { 0 };
    buf_append_span(&exclusions, added.exclusions);
    do {
        char missing[ACCESS_TEXT_BYTES];
        access_escape_quoted(span_of_string(overlap.missing), missing);
        if (text->size > 0 && text->size + strlen(missing) + strlen(", \"\"") > TEXT_BYTES_MAX) {
            break;
        }
        buf_printf(text, "%s\"%s\"", text->size > 0 ? ", " : "", missing);
        buf_append(&exclusions, overlap.missing, strlen(overlap.missing) + 1);
        added.exclusions = buf_span(&exclusions);
    } while (rule_overlap_find(old, added, &overlap));
    buf_fini(&exclusions);
}

/* Refuses a new rule that would keep what another one excludes (rule_overlap.h). */
static int judge_overlaps(const struct catalog *catalog, const HistoryRequest *asked,
                          struct err *err)
{
    struct overlap_rule added = { span_of_field(asked->prefix), span_of_field(asked->exclusions) };
    for (size_t i = 0; i < catalog->message->n_rules; i++) {
        const HistoryRule *rule = catalog->message->rules[i];
        struct overlap_rule old = { span_of_field(rule->prefix), span_of_field(rule->exclusions) };
        struct rule_overlap overlap;
        char prefix[ACCESS_TEXT_BYTES], excluded[ACCESS_TEXT_BYTES];
        if (rule_overlap_find(old, added, &overlap)) {
            struct buf missing = { 0 };
            name_missing(old, added, &overlap, &missing);
            int status =
                err_set(err, ERR_USAGE,
                        "the rule for \"%.40s\" excludes \"%.30s\", which the new rule would "
                        "keep; use force to keep it, or make the new rule exclude %.*s",
                        access_escape_quoted(old.prefix, prefix),
                        access_escape_quoted(overlap.excluded, excluded), (int)missing.size,
                        (const char *)missing.data);
            buf_fini(&missing);
            return status;
        }
    }
    return CATALOG_APPLIES;
}

static int judge_rule(const struct catalog *catalog, const HistoryRequest *asked, struct err *err)
{
    char text[ACCESS_TEXT_BYTES];
    struct span prefix = span_of_field(asked->prefix);
    const HistoryRule *rule = catalog_find_rule(catalog, prefix);
    if (asked->if_rule && !has_limits(rule, asked->if_rule)) {
        return err_set(err, ERR_EXISTS, "the rule for \"%.100s\" has changed meanwhile",
                       access_escape_quoted(prefix, text));
    }
    if (rule && lowers_limits(rule, asked) && !asked->is_forced) {
        return err_set(err, ERR_CONDITION_FAILED,
                       "lowering the limits of the rule for \"%.100s\" may discard history at "
                       "once; set force to do that",
                       access_escape_quoted(prefix, text));
    }
    if (rule) {
        return CATALOG_APPLIES;
    }
    if (asked->action == HISTORY_ACTION(STOP)) {
        return err_set(err, ERR_NOT_FOUND, "no history rule has the prefix \"%s\"",
                       access_escape_quoted(prefix, text));
    }
    if (catalog->message->n_rules >= HISTORY_RULES_MAX) {
        return err_set(err, ERR_LIMIT,
                       "a cluster can have %d history rules; remove one, or use a shorter prefix",
                       HISTORY_RULES_MAX);
    }
    /* A request without a condition sets a whole rule, as a restore does in any order. */
    return asked->if_rule && !asked->is_forced ? judge_overlaps(catalog, asked, err)
                                               : CATALOG_APPLIES;
}

size_t catalog_capacity(const struct catalog *catalog)
{
    return share_capacity(SHARE_NAMED_SNAPSHOTS, catalog->requests->access.is_on);
}

static int judge_share(const struct catalog *catalog, const HistoryRequest *asked, size_t used,
                       struct err *err)
{
    const struct requests *requests = catalog->requests;
    const struct rights *rights = requests->access.rights;
    const struct rights_user *user = rights ? rights_find_name(rights, asked->user) : NULL;
    struct share_claim claim = { .kind = SHARE_NAMED_SNAPSHOTS,
                                 .user = requests->access.is_on ? asked->user : NULL,
                                 .is_privileged = asked->is_admin || (user && user->is_backup),
                                 .used = used };
    for (size_t i = 0; !claim.is_privileged && i < catalog->message->n_snapshots; i++) {
        claim.held += strcmp(catalog->message->snapshots[i]->user, asked->user) == 0;
    }
    return share_judge(&requests->host.shares, &claim, err);
}

static int judge_create(const struct catalog *catalog, const HistoryRequest *asked, struct err *err)
{
    const NamedSnapshot *snapshot = catalog_find_snapshot(catalog, asked->name);
    if (snapshot && snapshot->time == 0) {
        return CATALOG_WAITS; /* C3 */
    }
    if (snapshot) {
        return err_set(err, ERR_EXISTS, "a snapshot named %s already exists", asked->name);
    }
    const SnapshotSchedule *namer = schedule_find_namer(catalog, asked->name);
    if (namer) {
        return err_set(err, ERR_USAGE, "the name %s is reserved for the schedule %s", asked->name,
                       namer->name);
    }
    size_t capacity = catalog_capacity(catalog), reserved = schedule_count_reserved(catalog);
    if (catalog->message->n_snapshots >= capacity) {
        return err_set(err, ERR_LIMIT, "a cluster can have %zu named snapshots; remove one first",
                       capacity);
    }
    if (catalog->message->n_snapshots + reserved >= capacity) {
        return err_set(err, ERR_LIMIT,
                       "a cluster can have %zu named snapshots, and the last %zu are reserved for "
                       "its schedules; remove one first",
                       capacity, reserved);
    }
    int status = judge_share(catalog, asked, catalog->message->n_snapshots + reserved, err);
    if (status == 0 && asked->prefix.len > 0) { /* backups need snapshots of all keys */
        status = quota_guard_prefix(catalog->requests, span_of_field(asked->prefix), err);
    }
    return status != 0 ? status : CATALOG_APPLIES;
}

static int judge_remove(const struct catalog *catalog, const HistoryRequest *asked, struct err *err)
{
    const NamedSnapshot *snapshot = catalog_find_snapshot(catalog, asked->name);
    if (!snapshot || snapshot->time == 0) {
        return err_set(err, ERR_NOT_FOUND, "there is no snapshot named %s", asked->name);
    }
    if (!asked->is_admin && snapshot->schedule[0] != '\0') {
        return err_set(err, ERR_DENIED,
                       "only an administrator may remove the scheduled snapshot %s", asked->name);
    }
    if (!asked->is_admin && strcmp(snapshot->user, asked->user) != 0) {
        return err_set(err, ERR_DENIED,
                       "only its creator or an administrator may remove the snapshot %s",
                       asked->name);
    }
    /* All local users of a mount share its Cairn user, which may be an administrator. */
    if (span_has_prefix(span_of_string(asked->claim), span_of_string("uid:")) &&
        (strcmp(snapshot->claim, asked->claim) != 0 || strcmp(snapshot->user, asked->user) != 0)) {
        return err_set(err, ERR_CONDITION_FAILED, "the snapshot %s was not created by %s",
                       asked->name, asked->claim);
    }
    return CATALOG_APPLIES;
}

int catalog_judge(const struct catalog *catalog, const HistoryRequest *asked, struct err *err)
{
    if (catalog_has_token(catalog, asked->token)) {
        return CATALOG_WAITS; /* C2 */
    }
    switch (asked->action) {
    case HISTORY_ACTION(SNAPSHOT_CREATE):
        return judge_create(catalog, asked, err);
    case HISTORY_ACTION(SNAPSHOT_REMOVE):
        return judge_remove(catalog, asked, err);
    case HISTORY_ACTION(SCHEDULE_SET):
    case HISTORY_ACTION(SCHEDULE_REMOVE):
        return schedule_judge(catalog, asked, err);
    case HISTORY_ACTION(BACKUP_REPORT):
    case HISTORY_ACTION(BACKUP_FORGET):
        return backups_judge(catalog, asked, err);
    default:
        return judge_rule(catalog, asked, err);
    }
}

/* --- Edits */

/* Replaces the array at *array by a copy with `item` at position `at`. */
static bool insert(struct catalog *catalog, void *array, size_t *count, size_t at, const void *item,
                   size_t item_size)
{
    uint8_t *old, *grown = arena_try_alloc(&catalog->arena, (*count + 1) * item_size);
    catalog->is_edited = true;
    if (!grown) {
        return false;
    }
    memcpy((void *)&old, array, sizeof old);
    if (*count > 0) {
        memcpy(grown, old, at * item_size);
        memcpy(grown + (at + 1) * item_size, old + at * item_size, (*count - at) * item_size);
    }
    memcpy(grown + at * item_size, item, item_size);
    memcpy(array, (void *)&grown, sizeof grown);
    ++*count;
    return true;
}

static void erase(void *items, size_t *count, size_t at, size_t item_size)
{
    uint8_t *item = (uint8_t *)items + at * item_size;
    CHECK(at < *count);
    memmove(item, item + item_size, (--*count - at) * item_size);
}

void *catalog_append(struct catalog *catalog, void *array, size_t *count,
                     const ProtobufCMessageDescriptor *type)
{
    void *item = arena_try_alloc(&catalog->arena, type->sizeof_message);
    if (!item || !insert(catalog, array, count, *count, (void *)&item, sizeof item)) {
        return NULL;
    }
    protobuf_c_message_init(type, item);
    return item;
}

void catalog_erase(struct catalog *catalog, void *array, size_t *count, const void *item)
{
    uint8_t *items;
    size_t at = 0;
    memcpy((void *)&items, array, sizeof items);
    while (at < *count && memcmp(items + at * sizeof item, (void *)&item, sizeof item) != 0) {
        at++;
    }
    erase(items, count, at, sizeof item);
    catalog->is_edited = true;
}

static uint64_t next_generation(struct catalog *catalog)
{
    catalog->is_edited = true;
    return ++catalog->message->generation; /* C1 */
}

static bool add_token(struct catalog *catalog, uint64_t token)
{
    HistoryCatalog *all = catalog->message;
    if (all->n_tokens >= TOKENS_MAX) {
        erase(all->tokens, &all->n_tokens, 0, sizeof token);
    }
    return insert(catalog, (void *)&all->tokens, &all->n_tokens, all->n_tokens, &token,
                  sizeof token);
}

static bool keep(struct catalog *catalog, const HistoryRequest *asked, uint64_t date_us)
{
    HistoryCatalog *all = catalog->message;
    struct span prefix = span_of_field(asked->prefix);
    HistoryRule *rule = catalog_find_rule(catalog, prefix);
    next_generation(catalog);
    if (!rule) {
        rule = arena_try_alloc(&catalog->arena, sizeof *rule);
        if (!rule || !insert(catalog, (void *)&all->rules, &all->n_rules,
                             locate_rule(catalog, prefix), (void *)&rule, sizeof(void *))) {
            return false;
        }
        cairn__v1__history_rule__init(rule);
        rule->prefix = asked->prefix;
    }
    rule->keep_us = asked->keep_us;
    rule->max_bytes = asked->max_bytes;
    if (asked->has_filter) {
        bool lifts = history_patterns_exceed(span_of_field(rule->exclusions),
                                             span_of_field(asked->exclusions));
        rule->lifted_us = lifts ? date_us : rule->lifted_us;
        rule->exclusions = asked->exclusions;
        rule->max_versions = asked->max_versions;
    }
    return true;
}

NamedSnapshot *catalog_add_pending(struct catalog *catalog, const HistoryRequest *asked)
{
    HistoryCatalog *all = catalog->message;
    NamedSnapshot *snapshot = catalog_append(catalog, (void *)&all->snapshots, &all->n_snapshots,
                                             &cairn__v1__named_snapshot__descriptor);
    if (!snapshot) {
        return NULL;
    }
    snapshot->id = next_generation(catalog);
    snapshot->name = asked->name;
    snapshot->user = asked->user;
    snapshot->claim = asked->claim;
    snapshot->prefix = asked->prefix;
    snapshot->token = asked->token;
    snapshot->life_us = asked->life_us;
    return snapshot;
}

void catalog_remove_snapshot(struct catalog *catalog, const NamedSnapshot *snapshot)
{
    HistoryCatalog *all = catalog->message;
    catalog_erase(catalog, (void *)&all->snapshots, &all->n_snapshots, snapshot);
    next_generation(catalog);
}

bool catalog_apply(struct history_admin *admin, const HistoryRequest *asked)
{
    struct catalog *catalog = &admin->catalog;
    CHECK(!catalog_has_token(catalog, asked->token)); /* C2 */
    HistoryCatalog *all = catalog->message;
    bool is_applied = true;
    switch (asked->action) {
    case HISTORY_ACTION(SNAPSHOT_CREATE):
        return catalog_add_pending(catalog, asked) != NULL;
    case HISTORY_ACTION(SNAPSHOT_REMOVE):
        catalog_remove_snapshot(catalog, catalog_find_snapshot(catalog, asked->name));
        break;
    case HISTORY_ACTION(SCHEDULE_SET):
    case HISTORY_ACTION(SCHEDULE_REMOVE):
        is_applied = schedule_apply(admin, asked);
        break;
    case HISTORY_ACTION(BACKUP_REPORT):
    case HISTORY_ACTION(BACKUP_FORGET):
        is_applied = backups_apply(admin, asked);
        break;
    case HISTORY_ACTION(STOP):
        erase((void *)all->rules, &all->n_rules, locate_rule(catalog, span_of_field(asked->prefix)),
              sizeof(void *));
        next_generation(catalog);
        break;
    default:
        is_applied = keep(catalog, asked, history_date_us(&admin->requests->host));
        break;
    }
    return is_applied && add_token(catalog, asked->token);
}

bool catalog_finish_snapshot(struct catalog *catalog, NamedSnapshot *snapshot, uint64_t time,
                             uint64_t date_us)
{
    CHECK(snapshot->time == 0 && time != 0); /* C3 */
    snapshot->time = time;
    snapshot->created_us = date_us;
    next_generation(catalog);
    return snapshot->token == 0 || add_token(catalog, snapshot->token); /* a schedule has none */
}

bool catalog_adopt(struct catalog *catalog, const struct store_replica *store)
{
    enum { NAME_BYTES = 32 };
    HistoryCatalog *all = catalog->message;
    HistoryRequest asked = CAIRN__V1__HISTORY_REQUEST__INIT;
    const struct history_rule_state *rule;
    const struct history_snapshot_state *stored;
    catalog->is_edited = true;
    for (size_t i = 0; (rule = store_history_rule(store, i)); i++) {
        asked.prefix = field_of_span(rule->rule.prefix);
        asked.keep_us = rule->rule.keep_us;
        asked.max_bytes = rule->rule.max_bytes;
        asked.has_filter = true;
        asked.exclusions = field_of_span(rule->rule.exclusions);
        asked.max_versions = rule->rule.max_versions;
        if (!keep(catalog, &asked, 0)) {
            return false;
        }
    }
    for (size_t i = 0; (stored = store_history_snapshot(store, i)); i++) {
        asked.prefix = field_of_span(stored->snapshot.prefix);
        asked.name = arena_try_alloc(&catalog->arena, NAME_BYTES);
        if (!asked.name || !catalog_add_pending(catalog, &asked)) {
            return false;
        }
        NamedSnapshot *snapshot = all->snapshots[all->n_snapshots - 1];
        snprintf(asked.name, NAME_BYTES, "recovered-%llu", (unsigned long long)stored->snapshot.id);
        snapshot->id = stored->snapshot.id;
        snapshot->time = stored->snapshot.time;
        snapshot->created_us = hlc_to_us(stored->snapshot.time);
    }
    return true;
}

bool catalog_add_skew(struct catalog *catalog, uint64_t from_us, uint64_t until_us)
{
    HistoryCatalog *all = catalog->message;
    if (all->n_skews_us >= 2 * (size_t)SKEWS_MAX) {
        erase(all->skews_us, &all->n_skews_us, 1, sizeof from_us);
        erase(all->skews_us, &all->n_skews_us, 1, sizeof from_us);
    }
    return insert(catalog, (void *)&all->skews_us, &all->n_skews_us, all->n_skews_us, &from_us,
                  sizeof from_us) &&
           insert(catalog, (void *)&all->skews_us, &all->n_skews_us, all->n_skews_us, &until_us,
                  sizeof until_us);
}
