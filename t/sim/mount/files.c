/* Generates, runs and shortens the sequences of the checker for open files: see files.h.
 *
 * A mount may store changes in the background, so the checker keeps every state of the model that
 * explains the results so far. A call is a mismatch if no state is left. A call is skipped if the
 * model makes no promise about it in some state. So any part of a sequence is a valid sequence. */
#include "sim/mount/files.h"

#include <fcntl.h>
#include <string.h>
#include <sys/file.h>

#include "base/mem.h"
#include "sim/mount/files_model.h"
#include "sim/env/random.h"

enum { RANDOM_STEPS = 90, STEPS_MAX = 120, DRAWS_MAX = 2000, STATES_MAX = 200, WANTED_MAX = 4 };
enum { OUTCOMES_MAX = 4 * STATES_MAX }; /* of one call in all states; else it is skipped */

const char *const files_call_names[FILES_CALLS] = {
    "open", "stat",  "chmod",     "truncate", "rename", "unlink", "cat",       "sleep",
    "read", "write", "ftruncate", "fstat",    "fsync",  "lock",   "close-dup", "close",
};

struct states {
    struct model models[STATES_MAX];
    int count; /* STATES_MAX: some are missing, so the sequence ends */
};

struct sequence {
    struct files_step steps[STEPS_MAX];
    int count;
    /* After a run. */
    struct model_outcome seen[STEPS_MAX];
    struct model_outcome wanted[WANTED_MAX]; /* of the last step */
    int wanted_count;
};

struct checker {
    struct files_driver *driver;
    struct states states, next;
    struct files_result result;
    /* For the generator. */
    struct random random;
    int weights[FILES_CALLS];
    int process_count, unit_bytes, writes;
    bool is_fcntl;
};

/* --- The possible states */

static void states_add(struct states *states, const struct model *model)
{
    for (int i = 0; i < states->count; i++) {
        /* Padding could at worst keep a state twice. */
        if (memcmp((const void *)&states->models[i], (const void *)model, sizeof *model) == 0) {
            return;
        }
    }
    if (states->count < STATES_MAX) {
        states->models[states->count++] = *model;
    }
}

/* Adds every state that the mounts can reach without a call. */
static void states_add_background(struct states *states)
{
    for (int i = 0; i < states->count && states->count < STATES_MAX; i++) {
        struct model model = states->models[i];
        for (int event = 0; event < MODEL_EVENTS; event++) {
            struct model_choice choice = { 0 };
            do {
                if (model_background(&model, event, &choice)) {
                    states_add(states, &model);
                    model = states->models[i];
                }
            } while (model_next_choice(&choice));
        }
    }
}

static void states_tick(struct states *states, uint64_t ticks)
{
    for (; ticks > 0; ticks--) {
        for (int i = 0; i < states->count; i++) {
            model_tick(&states->models[i]);
        }
        states_add_background(states);
    }
}

static void reset(struct checker *checker)
{
    checker->states.count = 1;
    checker->states.models[0] =
        (struct model){ .host_count = (int16_t)checker->driver->host_count };
}

/* *likely: the outcome if nothing was stored in the background. */
static bool is_promised(const struct states *states, const struct files_step *step,
                        struct model_outcome *likely)
{
    int outcomes = 0;
    if (states->count == 0 || states->count == STATES_MAX) {
        return false;
    }
    for (int i = states->count - 1; i >= 0; i--) {
        struct model_choice choice = { 0 };
        do {
            struct model model = states->models[i];
            struct model_outcome outcome;
            if (++outcomes > OUTCOMES_MAX ||
                !model_call(&model, step, &choice, choice.bits == 0 ? likely : &outcome)) {
                return false;
            }
        } while (model_next_choice(&choice));
    }
    return true;
}

static bool is_read(const struct files_step *step)
{
    return step->call == FILES_READ || step->call == FILES_CAT;
}

static bool matches(const struct files_step *step, const struct model_outcome *wanted,
                    const struct model_outcome *seen)
{
    int size = seen->size_max, offset = step->offset;
    if (wanted->error != 0 || seen->error != 0) {
        return wanted->error == seen->error;
    }
    if (is_read(step)) {
        const char *letters = seen->text.letters + offset;
        return size >= wanted->size_min &&
               strncmp(letters, wanted->text.letters + offset, strlen(letters)) == 0;
    }
    return (wanted->size_max == MODEL_ANY ||
            (size >= wanted->size_min && size <= wanted->size_max)) &&
           (wanted->mode == MODEL_ANY || wanted->mode == seen->mode) &&
           (wanted->links == MODEL_ANY || wanted->links == seen->links);
}

static void note_wanted(struct sequence *sequence, const struct model_outcome *wanted)
{
    for (int i = 0; i < sequence->wanted_count; i++) {
        if (memcmp(&sequence->wanted[i], wanted, sizeof *wanted) == 0) {
            return;
        }
    }
    if (sequence->wanted_count < WANTED_MAX) {
        sequence->wanted[sequence->wanted_count++] = *wanted;
    }
}

/* Adds a step to the sequence, and keeps the states that explain its outcome. */
static void advance(struct checker *checker, struct sequence *sequence,
                    const struct files_step *step, const struct model_outcome *seen)
{
    struct states *states = &checker->states, *next = &checker->next;
    sequence->steps[sequence->count] = *step;
    sequence->seen[sequence->count++] = *seen;
    next->count = sequence->wanted_count = 0;
    for (int i = 0; i < states->count; i++) {
        struct model_choice choice = { 0 };
        do {
            struct model model = states->models[i];
            struct model_outcome wanted;
            model_call(&model, step, &choice, &wanted);
            note_wanted(sequence, &wanted);
            if (matches(step, &wanted, seen)) {
                states_add(next, &model);
            }
        } while (model_next_choice(&choice));
    }
    states->count = next->count;
    memcpy(states->models, next->models, (size_t)next->count * sizeof next->models[0]);
    states_add_background(states);
}

/* --- Generating */

static int draw(struct checker *checker, int bound)
{
    return (int)random_below(&checker->random, (uint64_t)bound);
}

static int draw_open_flags(struct checker *checker)
{
    int flags = draw(checker, 3) == 0 ? O_CREAT | (draw(checker, 5) == 0 ? O_EXCL : 0) : 0;
    flags |= draw(checker, 12) == 0 && checker->driver->has_o_direct ? O_DIRECT : 0;
    if (draw(checker, 3) == 0) {
        return flags | O_RDONLY;
    }
    flags |= draw(checker, 2) ? O_RDWR : O_WRONLY;
    flags |= draw(checker, 3) == 0 ? O_TRUNC : 0;
    flags |= draw(checker, flags & O_TRUNC ? 8 : 2) == 0 ? O_APPEND : 0;
    return flags | (draw(checker, 10) > 0 ? 0 : draw(checker, 2) ? O_SYNC : O_DSYNC);
}

static struct files_step draw_step(struct checker *checker)
{
    static const int locks[] = { LOCK_SH,           LOCK_EX, LOCK_SH | LOCK_NB,
                                 LOCK_EX | LOCK_NB, LOCK_UN, LOCK_UN };
    struct files_step step = { .descriptor = draw(checker, 2 * checker->process_count) };
    do {
        step.call = (enum files_call)draw(checker, FILES_CALLS);
    } while (draw(checker, 100) >= checker->weights[step.call]);
    step.name = draw(checker, 4) == 0 || step.call == FILES_RENAME ? draw(checker, FILES_NAMES) : 0;
    if (step.call == FILES_OPEN) {
        step.flags = draw_open_flags(checker);
    } else if (step.call == FILES_RENAME) {
        step.new_name = step.name == 0 ? 1 + draw(checker, FILES_NAMES - 1) : 0;
    } else if (step.call == FILES_CHMOD) {
        step.flags = 0600 | draw(checker, 0100);
    } else if (step.call == FILES_LOCK) {
        step.flags = locks[draw(checker, sizeof locks / sizeof locks[0])];
    } else if (step.call == FILES_SLEEP) {
        step.flags = draw(checker, 3) == 0 ? FILES_SLEEP_LONG : 0;
    } else if (step.call == FILES_FTRUNCATE || step.call == FILES_TRUNCATE) {
        step.offset = draw(checker, 3) == 0 ? 0 : draw(checker, 12);
    } else if (step.call == FILES_WRITE) {
        step.offset = draw(checker, 2) ? 0 : draw(checker, 10);
        step.count = 1 + draw(checker, draw(checker, 3) ? 2 : 9);
        step.way = draw(checker, 4) == 0 && checker->driver->can_map ? FILES_MMAP : FILES_PLAIN;
    } else if (is_read(&step)) {
        int ways = FILES_MMAP + checker->driver->can_map;
        step.offset = draw(checker, 4) == 0 ? draw(checker, 10) : 0;
        step.way = draw(checker, 3) == 0 ? FILES_PLAIN : (enum files_way)draw(checker, ways);
    }
    return step;
}

/* Adds the step if the model promises something about it. */
static void offer(struct checker *checker, struct sequence *sequence, struct files_step step)
{
    static const char letters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
    struct model_outcome likely = { 0 };
    step.unit_bytes = checker->unit_bytes;
    step.is_fcntl = checker->is_fcntl;
    step.letter = letters[checker->writes]; /* each write has its own */
    if (step.letter && is_promised(&checker->states, &step, &likely) &&
        (likely.error == 0 || step.call > FILES_SLEEP || draw(checker, 4) == 0)) {
        checker->writes += step.call == FILES_WRITE;
        advance(checker, sequence, &step, &likely);
    }
}

/* Each seed leaves out some kinds of call, so that the others meet more often. */
static void draw_shape(struct checker *checker)
{
    static const int weights[FILES_CALLS] = {
        [FILES_OPEN] = 24,  [FILES_STAT] = 6,       [FILES_CHMOD] = 3,  [FILES_RENAME] = 4,
        [FILES_UNLINK] = 2, [FILES_CAT] = 10,       [FILES_SLEEP] = 1,  [FILES_READ] = 90,
        [FILES_WRITE] = 90, [FILES_FTRUNCATE] = 15, [FILES_FSTAT] = 25, [FILES_FSYNC] = 10,
        [FILES_LOCK] = 100, [FILES_CLOSE_DUP] = 5,  [FILES_CLOSE] = 40, [FILES_TRUNCATE] = 2,
    };
    static const int units[] = { 1, 700, 700, FILES_UNIT_BYTES_MAX };
    for (int call = 0; call < FILES_CALLS; call++) {
        bool is_needed =
            call == FILES_OPEN || call == FILES_READ || call == FILES_WRITE || call == FILES_CLOSE;
        checker->weights[call] = is_needed || draw(checker, 4) > 0 ? weights[call] : 0;
    }
    checker->weights[FILES_SLEEP] *= checker->driver->can_sleep;
    checker->process_count = 2 + draw(checker, FILES_PROCESSES - 1);
    checker->unit_bytes = units[draw(checker, 4)];
    checker->is_fcntl = draw(checker, 3) == 0;
}

/* Creates up to two files, makes random calls, closes all descriptors, and reads on both hosts. */
static void generate(struct checker *checker, struct sequence *sequence)
{
    reset(checker);
    draw_shape(checker);
    for (int name = draw(checker, 5) == 0; name < 2; name++) {
        offer(checker, sequence,
              (struct files_step){ .call = FILES_OPEN, .name = name, .flags = O_WRONLY | O_CREAT });
        offer(checker, sequence,
              (struct files_step){ .call = FILES_WRITE, .count = 1 + draw(checker, 9) });
        offer(checker, sequence, (struct files_step){ .call = FILES_CLOSE });
    }
    for (int i = 0; i < DRAWS_MAX && sequence->count < RANDOM_STEPS; i++) {
        offer(checker, sequence, draw_step(checker));
    }
    for (int i = 0; i < 2 * FILES_DESCRIPTORS; i++) {
        offer(checker, sequence,
              (struct files_step){ .call = FILES_CLOSE, .descriptor = i % FILES_DESCRIPTORS });
    }
    for (int i = 0; i < FILES_NAMES * FILES_HOSTS; i++) {
        offer(checker, sequence,
              (struct files_step){ .call = FILES_CAT,
                                   .name = i / FILES_HOSTS,
                                   .descriptor = 2 * (i % FILES_HOSTS) });
    }
}

/* --- Running */

/* Makes the call. A unit that is cut or mixed reads as '?', and a size that cuts one as -1. */
static struct model_outcome observe(struct checker *checker, const struct files_step *step)
{
    struct files_result *result = &checker->result;
    int unit = step->unit_bytes;
    result->size = 0;
    result->attr = (struct stat){ 0 };
    memset(result->bytes, step->letter, (size_t)step->count * (size_t)unit);
    checker->driver->call(checker->driver, step, result);

    struct model_outcome seen = { .error = result->error, .mode = MODEL_ANY, .links = MODEL_ANY };
    if (step->call == FILES_STAT || step->call == FILES_FSTAT) {
        result->size = result->attr.st_size;
        seen.mode = (int)(result->attr.st_mode & 07777);
        seen.links = (int)result->attr.st_nlink;
    }
    seen.size_max = result->size % unit == 0 ? (int)(result->size / unit) : -1;
    if (is_read(step)) {
        seen.size_max = step->offset;
        for (off_t at = 0; at < result->size && seen.size_max < FILES_LETTERS_MAX; at += unit) {
            const uint8_t *bytes = result->bytes + at;
            bool is_whole =
                at + unit <= result->size && memcmp(bytes, bytes + 1, (size_t)unit - 1) == 0;
            seen.text.letters[seen.size_max++] = (char)(!is_whole  ? '?'
                                                        : bytes[0] ? bytes[0]
                                                                   : '.');
        }
    }
    seen.size_min = seen.size_max;
    return seen;
}

/* Runs the steps that are not `dropped`, up to a mismatch. *made: the calls that were made. */
static bool passes(struct checker *checker, const struct sequence *plan, const bool *dropped,
                   struct sequence *made)
{
    bool is_open[FILES_DESCRIPTORS] = { false };
    reset(checker);
    made->count = 0;
    checker->driver->begin(checker->driver);
    uint64_t tick = checker->driver->now_us(checker->driver) / MODEL_TICK_US;
    for (int i = 0; i < plan->count; i++) {
        const struct files_step *step = &plan->steps[i];
        struct model_outcome seen;
        if (!dropped[i] && is_promised(&checker->states, step, &seen)) {
            seen = observe(checker, step);
            /* The time may have passed before the call took effect, or after. */
            uint64_t ticks = checker->driver->now_us(checker->driver) / MODEL_TICK_US - tick;
            tick += ticks;
            states_tick(&checker->states, ticks);
            if (ticks == 0 || is_promised(&checker->states, step, &(struct model_outcome){ 0 })) {
                advance(checker, made, step, &seen);
                states_tick(&checker->states, ticks);
            } else {
                checker->states.count = STATES_MAX; /* the rest is skipped */
            }
            checker->driver->checked[step->call]++;
            is_open[step->descriptor] |= step->call == FILES_OPEN && seen.error == 0;
            is_open[step->descriptor] &= step->call != FILES_CLOSE;
        }
    }
    for (int i = 0; i < FILES_DESCRIPTORS; i++) {
        if (is_open[i]) {
            observe(checker,
                    &(struct files_step){ .call = FILES_CLOSE, .descriptor = i, .unit_bytes = 1 });
        }
    }
    return checker->states.count > 0;
}

/* Tries to drop each descriptor's steps, then each kind of call, then each single step. */
static void shorten(struct checker *checker, struct sequence *failed, int replays_left)
{
    enum { FIRST_SINGLE = FILES_DESCRIPTORS + FILES_CALLS, TRIES = FIRST_SINGLE + STEPS_MAX };
    struct sequence made;
    for (int try = 0, in_vain = 0; in_vain < TRIES && replays_left > 0; try = (try + 1) % TRIES) {
        bool dropped[STEPS_MAX] = { false }, drops_any = false;
        for (int i = 0; i < failed->count - 1; i++) {
            const struct files_step *step = &failed->steps[i];
            dropped[i] = try == step->descriptor || try == FILES_DESCRIPTORS + (int)step->call ||
                         try == TRIES - 1 - i;
            drops_any |= dropped[i];
        }
        in_vain++;
        replays_left -= drops_any;
        if (drops_any && !passes(checker, failed, dropped, &made)) {
            *failed = made;
            in_vain = 0;
        }
    }
}

/* --- Reporting */

static void print_open_flags(FILE *out, int flags)
{
    static const char *const modes[] = { "RDONLY", "WRONLY", "RDWR" };
    fprintf(out, " %s%s%s%s%s%s%s", modes[flags & O_ACCMODE], flags & O_CREAT ? "|CREAT" : "",
            flags & O_EXCL ? "|EXCL" : "", flags & O_TRUNC ? "|TRUNC" : "",
            flags & O_APPEND ? "|APPEND" : "", flags & O_DIRECT ? "|DIRECT" : "",
            flags & O_DSYNC ? "|SYNC" : "");
}

static void print_step(FILE *out, const struct files_step *step, int host_count)
{
    static const char *const ways[] = { "", " by sendfile", " by splice", " by mmap" };
    int process = step->descriptor / 2, flags = step->flags;
    fprintf(out, "  host%c p%d %s", 'A' + process % host_count, process,
            files_call_names[step->call]);
    if (step->call == FILES_OPEN || step->call > FILES_SLEEP) {
        fprintf(out, " fd%d", step->descriptor);
    }
    if (step->call < FILES_SLEEP) {
        fprintf(out, " %c", 'f' + step->name);
    }
    if (step->call == FILES_OPEN) {
        print_open_flags(out, flags);
    } else if (step->call == FILES_RENAME) {
        fprintf(out, " %c", 'f' + step->new_name);
    } else if (step->call == FILES_CHMOD) {
        fprintf(out, " %o", flags);
    } else if (step->call == FILES_LOCK) {
        fprintf(out, " %s %s", step->is_fcntl ? "fcntl" : "flock",
                flags & LOCK_UN   ? "UN"
                : flags & LOCK_SH ? "SH"
                                  : "EX");
    } else if (step->call == FILES_SLEEP && flags == FILES_SLEEP_LONG) {
        fputs(" long", out);
    } else if (step->call == FILES_WRITE) {
        fprintf(out, " %d*%c", step->count, step->letter);
    }
    if (step->offset > 0 || step->call == FILES_FTRUNCATE || step->call == FILES_TRUNCATE) {
        fprintf(out, " at %d", step->offset);
    }
    fputs(ways[step->way], out);
}

static void print_outcome(FILE *out, const struct files_step *step,
                          const struct model_outcome *outcome)
{
    if (outcome->error != 0) {
        fprintf(out, " %s\n", strerrorname_np(outcome->error));
        return;
    }
    if (is_read(step)) {
        fprintf(out, " \"%s\"", outcome->text.letters + step->offset);
    } else if (step->call == FILES_WRITE && outcome->size_max > 0) {
        fprintf(out, " position %d", outcome->size_max);
    } else if ((step->call == FILES_STAT || step->call == FILES_FSTAT) && outcome->size_max >= 0) {
        fprintf(out, " size %d", outcome->size_max);
    } else {
        fputs(" ok", out);
    }
    if (outcome->size_min < outcome->size_max) {
        fprintf(out, " (or cut, at %d or later)", outcome->size_min);
    }
    if (outcome->mode != MODEL_ANY) {
        fprintf(out, " mode %o", outcome->mode);
    }
    if (outcome->links != MODEL_ANY) {
        fprintf(out, " links %d", outcome->links);
    }
    fputc('\n', out);
}

static void print_sequence(FILE *out, const struct sequence *sequence, int host_count)
{
    for (int i = 0; i < sequence->count; i++) {
        print_step(out, &sequence->steps[i], host_count);
        fputs(" ->", out);
        print_outcome(out, &sequence->steps[i], &sequence->seen[i]);
    }
    for (int i = 0; i < sequence->wanted_count; i++) {
        fputs(i == 0 ? "  expected" : "        or", out);
        print_outcome(out, &sequence->steps[sequence->count - 1], &sequence->wanted[i]);
    }
    fflush(out);
}

bool files_check(struct files_driver *driver, uint64_t seed, int replays_max, FILE *report)
{
    static const bool none[STEPS_MAX];
    struct checker *checker = MEM_NEW(struct checker);
    struct sequence plan = { 0 }, made = { 0 };
    checker->driver = driver;
    checker->random = random_stream(seed, 0x5300);
    generate(checker, &plan);
    bool is_passed = passes(checker, &plan, none, &made);
    if (!is_passed) {
        shorten(checker, &made, replays_max);
        fprintf(report, "mismatch in sequence %lu (bytes per letter: %d)\n", seed,
                checker->unit_bytes);
        print_sequence(report, &made, driver->host_count);
    }
    mem_free(checker);
    return is_passed;
}
