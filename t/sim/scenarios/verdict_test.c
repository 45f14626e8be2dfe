/* Shows that a primary lets a rival end a mount's session only after it has served for 12 seconds
 * without a heartbeat (request/files/session_judge.h). The rival asks ten times a second. */
#include "sim/scenarios/verdict_test.h"

#include <stdio.h>

#include "base/check.h"
#include "base/internal_key.h"
#include "sim/scenarios/script.h"

#define SECOND_US SCRIPT_SECOND_US
#define SILENCE_US (12 * SECOND_US)

struct session {
    struct script *script;
    char key[SCRIPT_KEY_BYTES];
    uint32_t group;
    struct script_call beat; /* the last one */
    uint64_t beat_us;        /* when it was sent */
};

static void beat(struct session *session)
{
    struct script *script = session->script;
    session->beat_us = script_now_us(script);
    session->beat = script_do(script, &script->writer, (struct cairn_request){ .verb = CAIRN_PUT },
                              session->key);
    CHECK(session->beat.status == 0);
}

static struct session begin_session(struct script *script)
{
    struct session session = { .script = script };
    snprintf(session.key, sizeof session.key, INTERNAL_LOCKS "mount-%016x/", ++script->key_count);
    session.group = script_group_of(script, session.key);
    script_run(script, 20 * SECOND_US); /* the preferred primary returns */
    beat(&session);
    return session;
}

static struct script_call try_to_end(const struct session *session, uint64_t version)
{
    struct cairn_request deletion = { .verb = CAIRN_DELETE,
                                      .condition = CAIRN_IF_VERSION,
                                      .version = version };
    return script_do(session->script, &session->script->rival, deletion, session->key);
}

static bool is_refused(const struct session *session)
{
    uint64_t version = session->beat.meta.version;
    struct script_call call = try_to_end(session, version);
    return call.status == ERR_CONDITION_FAILED && call.meta.version == version;
}

/* Returns whether the rival succeeds between least_us and most_us from since_us. */
static bool ends_between(const struct session *session, uint64_t since_us, uint64_t least_us,
                         uint64_t most_us)
{
    struct script *script = session->script;
    while (script_now_us(script) - since_us <= most_us && is_refused(session)) {
        script_run(script, SECOND_US / 10);
    }
    uint64_t took_us = script_now_us(script) - since_us;
    if (took_us < least_us || took_us > most_us) {
        printf("# the rival stopped after %llu ms\n", (unsigned long long)took_us / 1000);
        return false;
    }
    return script_version(script, session->key) == 0;
}

static void test_silence(struct script *script)
{
    struct session session = begin_session(script);
    uint64_t first = session.beat.meta.version;
    bool is_safe = true;
    for (int i = 0; i < 10; i++) {
        script_run(script, 2 * SECOND_US);
        is_safe = is_refused(&session) && is_safe;
        beat(&session);
    }
    script_ok(script, is_safe, "a session with heartbeats cannot be ended");
    struct script_call old = try_to_end(&session, first);
    script_ok(script,
              old.status == ERR_CONDITION_FAILED && old.meta.version == session.beat.meta.version,
              "a rival that names an old version learns the new one");
    script_run(script, 5 * SECOND_US);
    uint64_t age_us =
        try_to_end(&session, session.beat.meta.version).meta.time_us - session.beat.meta.time_us;
    script_ok(script, age_us >= 5 * SECOND_US && age_us < 6 * SECOND_US,
              "a refusal tells the age of the last heartbeat");
    script_ok(script, ends_between(&session, session.beat_us, SILENCE_US, SILENCE_US + SECOND_US),
              "a session can be ended 12 seconds after its last heartbeat");

    session = begin_session(script);
    script_run(script, SILENCE_US + SECOND_US);
    script_ok(script, try_to_end(&session, session.beat.meta.version).status == 0,
              "a rival that comes later succeeds at once");

    session = begin_session(script);
    struct cairn_request deletion = { .verb = CAIRN_DELETE };
    script_ok(script, script_do(script, &script->writer, deletion, session.key).status == 0,
              "the owner's unconditional delete succeeds at once");
}

/* The process stands still, but for too short a time to be replaced. */
static void test_stalls(struct script *script)
{
    enum { STALLS = 10 };
    const uint64_t stall_us = SECOND_US / 2;
    struct session session = begin_session(script);
    uint32_t primary = script_primary(script, session.group);
    uint64_t term = replica_raft(script_replica(script, primary, session.group))->term;
    for (int i = 0; i < STALLS; i++) {
        for (uint32_t node = 0; node < SCRIPT_NODES; node++) {
            env_sim_pause(script->cluster.nodes[node].env, script_now_us(script) + stall_us);
        }
        script_run(script, 2 * stall_us);
    }
    uint64_t least_us = SILENCE_US + STALLS * stall_us;
    bool is_right = ends_between(&session, session.beat_us, least_us, least_us + 6 * SECOND_US);
    script_ok(script,
              is_right &&
                  replica_raft(script_replica(script, primary, session.group))->term == term,
              "stalls of the primary do not count");
}

static void test_no_commits(struct script *script)
{
    const uint64_t stuck_us = 5 * SECOND_US;
    struct session session = begin_session(script);
    struct script_call put;
    struct replica *replica =
        script_replica(script, script_primary(script, session.group), session.group);
    bool is_held = replica_hold(replica);
    script_create(&script->writer, script_new_key(script, session.group).text, NULL, &put);
    script_run(script, stuck_us);
    replica_release(replica);
    uint64_t least_us = SILENCE_US + stuck_us - SECOND_US / 2;
    script_ok(script,
              is_held &&
                  ends_between(&session, session.beat_us, least_us, least_us + 2 * SECOND_US),
              "time in which the log commits nothing does not count");
    CHECK(put.is_done);
}

static void test_new_primary(struct script *script)
{
    struct session session = begin_session(script);
    script_run(script, 10 * SECOND_US);
    script_stop_node(script, script_primary(script, session.group));
    script_ok(script,
              ends_between(&session, script_now_us(script), SILENCE_US, SILENCE_US + 5 * SECOND_US),
              "a new primary starts from zero");
    script_start_nodes(script);
}

/* The primary that had almost reached a verdict is elected again. */
static void test_lost_majority(struct script *script)
{
    struct session session = begin_session(script);
    uint32_t primary = script_primary(script, session.group);
    script_run(script, 8 * SECOND_US);
    script_stop_node(script, (primary + 1) % SCRIPT_NODES);
    script_stop_node(script, (primary + 2) % SCRIPT_NODES);
    script_run(script, SCRIPT_MINUTE_US);
    script_start_nodes(script);
    script_ok(script, ends_between(&session, script_now_us(script), SILENCE_US, 3 * SILENCE_US),
              "after a minute without a majority, the mount has 12 seconds again");
}

static void test_waiting_heartbeat(struct script *script)
{
    struct session session = begin_session(script);
    script_run(script, SILENCE_US + SECOND_US);
    struct replica *replica =
        script_replica(script, script_primary(script, session.group), session.group);
    bool is_paused = replica_pause(replica);
    struct script_call late;
    script_submit(&script->writer, (struct cairn_request){ .verb = CAIRN_PUT }, session.key, NULL,
                  &late);
    script_run(script, SECOND_US / 10);
    struct cairn_request deletion = { .verb = CAIRN_DELETE,
                                      .condition = CAIRN_IF_VERSION,
                                      .version = session.beat.meta.version };
    struct script_call rival;
    script_submit(&script->rival, deletion, session.key, NULL, &rival);
    bool is_answered = script_await(script, &rival, SECOND_US / 10);
    replica_resume(replica, 0);
    bool is_done =
        script_await(script, &late, SECOND_US) && script_await(script, &rival, SECOND_US);
    CHECK(is_done);
    script_ok(script,
              is_paused && is_answered && rival.status == ERR_CONDITION_FAILED && late.status == 0,
              "a rival is refused while a heartbeat waits at the primary");
}

/* A full disk still takes deletes. */
static void test_refused_heartbeats(struct script *script)
{
    struct session session = begin_session(script);
    for (uint32_t node = 0; node < SCRIPT_NODES; node++) {
        struct disk *disk = script->cluster.nodes[node].disk;
        disk_set_capacity(disk, disk_used(disk));
    }
    struct cairn_request put = { .verb = CAIRN_PUT };
    for (int i = 0; i < 60; i++) { /* until the nodes have noticed */
        struct script_call call = script_do(script, &script->writer, put, session.key);
        session.beat = call.status == 0 ? call : session.beat;
        script_run(script, SECOND_US / 10);
    }
    bool is_safe = true;
    for (int i = 0; i < 15; i++) {
        int status = script_do(script, &script->writer, put, session.key).status;
        script_run(script, 2 * SECOND_US);
        is_safe = is_safe && status == ERR_DISK_FULL && is_refused(&session);
    }
    script_ok(script, is_safe, "a session whose heartbeats meet a full disk cannot be ended");
}

void verdict_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx)
{
    struct script *script = script_begin("verdict", ok, ctx);
    test_silence(script);
    test_stalls(script);
    test_no_commits(script);
    test_new_primary(script);
    test_lost_majority(script);
    test_waiting_heartbeat(script);
    test_refused_heartbeats(script);
    script_end(script);
}
