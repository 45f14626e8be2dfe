/* The workload for file ids and the notes of directories. Sessions create files in a few
 * directories and rename those directories, as mounts do.
 *
 * A directory has the prefix "renames/NUMBER/GENERATION/", and each rename raises its generation by
 * one. The rename creates a guard key elsewhere, so only one can commit from a generation. Each
 * session remembers the generation that it saw last, which is often outdated. A file's name is its
 * id.
 *
 *   N1  No key remains under a prefix that is known to have been renamed, and no create succeeds
 *       there.
 *   N2  The note of such a prefix can be read, and leads to the next generation.
 *   N3  A file keeps its id when it is overwritten or moved.
 *   N4  A write on the condition of another id never succeeds. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/txn/range.h"
#include "sim/workloads/workload_module.h"

enum {
    DIRECTORIES_MAX = 4,
    NAME_BYTES = 64,
    ANCESTORS = 3,
    MOVED_MAX = 6,  /* a rename deletes the other files, to keep the directory small */
    FILES_MAX = 48, /* a rename that has seen more only deletes */
};

struct renames_part {
    uint32_t directory_count, create_percent;
    uint32_t generations[DIRECTORIES_MAX]; /* all lower ones are known to be renamed */
    uint64_t last_id;
    bool is_final_done;
};

struct renames_session {
    uint32_t generations[DIRECTORIES_MAX];
    uint64_t last_files[DIRECTORIES_MAX];
    /* The call under way. */
    uint32_t directory;
    uint32_t known[DIRECTORIES_MAX]; /* the part's generations when it began */
    bool must_fail;
    struct cairn_range *range;
    uint64_t files[FILES_MAX];
    size_t file_count;
    bool is_crowded; /* the scan has shown more than FILES_MAX */
};

static uint64_t directory_id(uint32_t directory)
{
    return UINT64_MAX - directory;
}

/* With `file` 0, names the directory itself. */
static struct span name_key(char name[NAME_BYTES], uint32_t directory, uint32_t generation,
                            uint64_t file)
{
    int size = snprintf(name, NAME_BYTES, "renames/%u/%u/%.0lu", directory, generation, file);
    return span_of(name, (size_t)size);
}

static struct cairn_request make_request(enum cairn_verb verb, struct span key, uint64_t id)
{
    return (struct cairn_request){ .verb = verb, .key = key.data, .key_size = key.size, .id = id };
}

static uint32_t generation_of(const struct renames_session *own)
{
    return own->generations[own->directory];
}

static void note_start(struct session *session)
{
    const struct renames_part *part = session->part->own;
    struct renames_session *own = session->own;
    memcpy(own->known, part->generations, sizeof own->known);
}

/* Records that the session's generation of the directory has been renamed. */
static void note_renamed(struct session *session)
{
    struct renames_part *part = session->part->own;
    const struct renames_session *own = session->own;
    if (part->generations[own->directory] <= generation_of(own)) {
        part->generations[own->directory] = generation_of(own) + 1;
    }
}

static bool was_outdated(const struct renames_session *own)
{
    return generation_of(own) < own->known[own->directory];
}

/* --- Following */

static void hear_note(struct session *session, const struct cairn_result *result, size_t count)
{
    struct renames_session *own = session->own;
    char name[NAME_BYTES];
    struct span next = name_key(name, own->directory, generation_of(own) + 1, 1);
    if (result->status == 0 && span_equal(span_of(result->value, result->value_size), next)) {
        note_renamed(session);
        own->generations[own->directory]++;
    } else if (result->status == 0 || (result->status == CAIRN_NOT_FOUND && was_outdated(own))) {
        part_fail(session->part, "directory %u: no note leads to %s", own->directory,
                  name); /* N2 */
    }
}

static void ask_note(struct session *session)
{
    const struct renames_session *own = session->own;
    const uint64_t ancestors[ANCESTORS] = { 0, 0, directory_id(own->directory) };
    char name[NAME_BYTES];
    struct cairn_request request =
        make_request(CAIRN_FOLLOW, name_key(name, own->directory, generation_of(own), 1), 0);
    request.ancestors = ancestors;
    request.ancestor_count = ANCESTORS;
    note_start(session);
    session_call(session, &request, 1, hear_note);
}

/* --- Files */

static void hear_created(struct session *session, int status)
{
    const struct renames_session *own = session->own;
    if (status == 0 && was_outdated(own)) {
        part_fail(session->part, "directory %u: a file was created in the renamed generation %u",
                  own->directory, generation_of(own)); /* N1 */
    } else if (status == CAIRN_MOVED) {
        note_renamed(session);
        ask_note(session);
    }
}

static void hear_put(struct session *session, const struct cairn_result *result, size_t count)
{
    hear_created(session, result->status);
}

static void hear_put_outcome(struct session *session, const struct cairn_outcome *outcome)
{
    hear_created(session, outcome->status);
}

static void ask_create(struct session *session)
{
    struct renames_part *part = session->part->own;
    struct renames_session *own = session->own;
    const uint64_t ancestors[ANCESTORS] = { 0, 0, directory_id(own->directory) };
    char name[NAME_BYTES];
    uint64_t id = own->last_files[own->directory] = ++part->last_id;
    struct cairn_request request =
        make_request(CAIRN_PUT, name_key(name, own->directory, generation_of(own), id), id);
    request.ancestors = ancestors;
    request.ancestor_count = ANCESTORS;
    if (random_percent(&session->part->random, 30)) {
        session_transact(session,
                         &(struct cairn_transaction){ .writes = &request, .write_count = 1 },
                         hear_put_outcome);
    } else {
        session_call(session, &request, 1, hear_put);
    }
}

static void hear_overwritten(struct session *session, const struct cairn_result *result,
                             size_t count)
{
    const struct renames_session *own = session->own;
    if (result->status == 0 && own->must_fail) {
        part_fail(session->part, "directory %u: a write for another id succeeded",
                  own->directory); /* N4 */
    }
}

static void ask_overwrite(struct session *session)
{
    struct renames_session *own = session->own;
    char name[NAME_BYTES];
    uint64_t file = own->last_files[own->directory];
    own->must_fail = random_percent(&session->part->random, 30);
    struct cairn_request request =
        make_request(CAIRN_PUT, name_key(name, own->directory, generation_of(own), file),
                     own->must_fail ? file + 1 : 0);
    request.condition = own->must_fail ? CAIRN_IF_ID : CAIRN_IF_PRESENT;
    session_call(session, &request, 1, hear_overwritten);
}

/* --- Renaming */

/* Checks an entry of any scan, and returns the file's id. */
static uint64_t check_entry(struct session *session, const struct cairn_entry *entry)
{
    const struct renames_session *own = session->own;
    char name[NAME_BYTES], *at;
    snprintf(name, sizeof name, "%.*s", (int)entry->key_size, (const char *)entry->key);
    uint64_t directory = strtoul(name + strlen("renames/"), &at, 10);
    uint64_t generation = strtoul(at + 1, &at, 10);
    uint64_t file = strtoul(at + 1, NULL, 10);
    CHECK(directory < DIRECTORIES_MAX);
    if (generation < own->known[directory]) {
        part_fail(session->part, "directory %lu: %s was left behind", directory, name); /* N1 */
    } else if (entry->meta.id != file) {
        part_fail(session->part, "directory %lu: %s has the id %lu", directory, name,
                  entry->meta.id); /* N3 */
    }
    return file;
}

static void on_entry(struct session *session, const struct cairn_entry *entry)
{
    struct renames_session *own = session->own;
    uint64_t file = check_entry(session, entry);
    if (own->file_count == FILES_MAX) {
        own->is_crowded = true;
        return;
    }
    own->files[own->file_count++] = file;
    int status = range_add(own->range, core_topology(session->caller->core), entry);
    CHECK(status == 0);
}

static void hear_renamed(struct session *session, const struct cairn_outcome *outcome)
{
    struct renames_session *own = session->own;
    if (!own->is_crowded && (outcome->status == 0 || outcome->status == CAIRN_EXISTS)) {
        note_renamed(session);
        ask_note(session);
    }
}

static void ask_commit(struct session *session)
{
    const struct renames_session *own = session->own;
    uint32_t directory = own->directory, generation = generation_of(own);
    struct cairn_request writes[1 + FILES_MAX + MOVED_MAX];
    char names[1 + FILES_MAX + MOVED_MAX][NAME_BYTES], from[NAME_BYTES], to[NAME_BYTES];
    size_t count = 0;
    for (size_t i = 0; i < own->file_count; i++, count++) {
        struct span key = name_key(names[count], directory, generation, own->files[i]);
        writes[count] = make_request(CAIRN_DELETE, key, 0);
    }
    struct cairn_transaction transaction = { .writes = writes, .write_count = count };
    if (own->is_crowded) {
        session_transact(session, &transaction, hear_renamed);
        return;
    }
    for (size_t i = 0; i < own->file_count && i < MOVED_MAX; i++, count++) {
        uint64_t file = own->files[own->file_count - 1 - i];
        writes[count] =
            make_request(CAIRN_PUT, name_key(names[count], directory, generation + 1, file), file);
    }
    snprintf(names[count], NAME_BYTES, "renamed/%u/%u", directory, generation);
    writes[count] = make_request(CAIRN_PUT, span_of_string(names[count]), 0);
    writes[count].condition = CAIRN_IF_ABSENT;
    struct cairn_move move = { .id = directory_id(directory), .from = from, .to = to };
    move.from_size = name_key(from, directory, generation, 0).size;
    move.to_size = name_key(to, directory, generation + 1, 0).size;
    transaction.write_count = count + 1;
    transaction.moves = &move;
    transaction.move_count = 1;
    const struct cairn_range *range = own->range;
    session_transact_ranges(session, &transaction, &range, 1, hear_renamed);
}

static void on_scanned(struct session *session, int status)
{
    struct renames_session *own = session->own;
    if (status == 0) {
        ask_commit(session);
    }
    cairn_range_free(own->range);
    own->range = NULL;
}

static void ask_rename(struct session *session, const struct topology *topology)
{
    struct renames_session *own = session->own;
    char from[NAME_BYTES], to[NAME_BYTES];
    struct span prefix = name_key(from, own->directory, generation_of(own), 0);
    memcpy(to, from, prefix.size);
    to[prefix.size - 1]++;
    own->range = range_new(NULL, topology, prefix, span_of(to, prefix.size));
    CHECK(own->range != NULL);
    own->file_count = 0;
    own->is_crowded = false;
    struct cairn_scan_options options = { .prefix = from,
                                          .prefix_size = prefix.size,
                                          .meta_only = true };
    session_scan(session, &options, on_entry, on_scanned);
}

/* --- The module */

static void renames_ask(struct session *session)
{
    const struct renames_part *part = session->part->own;
    struct renames_session *own = session->own;
    struct random *random = &session->part->random;
    const struct topology *topology = core_topology(session->caller->core);
    own->directory = (uint32_t)random_below(random, part->directory_count);
    note_start(session);
    if (was_outdated(own) && random_percent(random, 50)) {
        /* as if the session had looked the directory up again */
        own->generations[own->directory] = own->known[own->directory];
    }
    if (!topology || own->last_files[own->directory] == 0 ||
        random_percent(random, part->create_percent)) {
        ask_create(session);
    } else if (random_percent(random, 30)) {
        ask_overwrite(session);
    } else if (random_percent(random, 30)) {
        ask_note(session);
    } else {
        ask_rename(session, topology);
    }
}

static void on_final_entry(struct session *session, const struct cairn_entry *entry)
{
    check_entry(session, entry);
}

static void on_final_scanned(struct session *session, int status)
{
    struct renames_part *part = session->part->own;
    part->is_final_done = status == 0;
}

static bool renames_ask_final(struct session *session)
{
    const struct renames_part *part = session->part->own;
    if (session->number != 0 || part->is_final_done) {
        return false;
    }
    struct cairn_scan_options options = { .prefix = "renames/",
                                          .prefix_size = strlen("renames/"),
                                          .meta_only = true };
    note_start(session);
    session_scan(session, &options, on_final_entry, on_final_scanned);
    return true;
}

static void renames_begin(struct part *part)
{
    struct renames_part *own = part->own;
    own->directory_count = (uint32_t)random_between(&part->random, 1, DIRECTORIES_MAX);
    own->create_percent = (uint32_t)random_between(&part->random, 20, 70);
    part->cost = 1500; /* every third call scans, and writes in every partition */
}

static void renames_judge(struct part *part)
{
    const struct renames_part *own = part->own;
    LOG_INFO(part->workload->logger, "renames: the first directory was renamed %u times",
             own->generations[0]);
}

static void renames_fini(struct part *part)
{
    for (uint32_t i = 0; i < part->workload->config.sessions; i++) {
        const struct session *session = &part->workload->sessions[i];
        if (session->part == part) {
            cairn_range_free(((struct renames_session *)session->own)->range);
        }
    }
}

const struct workload_module workload_renames = { .name = "renames",
                                                  .part_bytes = sizeof(struct renames_part),
                                                  .session_bytes = sizeof(struct renames_session),
                                                  .pace = 16,
                                                  .begin = renames_begin,
                                                  .ask = renames_ask,
                                                  .ask_final = renames_ask_final,
                                                  .judge = renames_judge,
                                                  .fini = renames_fini };
