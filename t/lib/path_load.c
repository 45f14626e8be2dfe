/* usage: path_load CALLS WRITER_DIRECTORY READER_DIRECTORY
 *
 * The directories are one directory as two hosts see it. One process keeps changing files and trees
 * on the first host. Others make at least CALLS open, stat, read and readdir calls by path on the
 * second. Prints the first wrong results and a summary, and exits with 1 if there was one.
 *
 * Each change makes the next generation of one subject, and the generation determines the mode, size
 * and contents. A result must fit a generation between the last one that was complete before the
 * call and the last one that had begun after it. Each round uses a new directory and reads it before
 * the first change, because a mount caches more in a directory that has been quiet. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    READERS = 3,
    QUIET_CALLS = 300,     /* before the first change of a round */
    CALLS_PER_CHANGE = 10, /* at least */
    GENERATIONS = 12,      /* of each subject in a round */
    PAUSE_US = 200,
    WORDS_MAX = 20000,
    REPORTS_MAX = 10,
    PATH_BYTES = 64,
};

/* Each subject is a directory with the file "f". */
enum subject {
    REPLACED,  /* by rename, sometimes of a symbolic link */
    REWRITTEN, /* with O_TRUNC */
    RECREATED, /* odd generations have no file */
    TREE,      /* odd generations have no directories either */
    EXCHANGED, /* with a new tree */
    SUBJECTS
};

static const char *const directories[SUBJECTS] = { "replaced", "rewritten", "recreated", "tree/sub",
                                                   "exchanged/sub" };

struct board {
    atomic_int begun[SUBJECTS], complete[SUBJECTS];
    atomic_long calls, overlaps, wrong;
    atomic_bool is_ending;
};

/* What a reader saw. -1 means that the call does not show it. */
struct sight {
    const char *call;
    int error, generation, mode;
    long size;
};

static void must(bool is_done, const char *what)
{
    if (!is_done) {
        printf("cannot prepare or change %s: %s\n", what, strerror(errno));
        exit(1);
    }
}

static const char *join(char *path, const char *directory, const char *name)
{
    must(snprintf(path, PATH_BYTES, "%s/%s", directory, name) < PATH_BYTES, name);
    return path;
}

static const char *numbered(char *path, const char *prefix, int number)
{
    must(snprintf(path, PATH_BYTES, "%s%d", prefix, number) < PATH_BYTES, prefix);
    return path;
}

static long size_of(int generation)
{
    static const long words[] = { 80, 1300, 18000, 1, 2300 };
    return (words[generation % 5] + generation) * (long)sizeof(int);
}

static int mode_of(enum subject subject, int generation)
{
    static const int modes[] = { 0644, 0644, 0600, 0755 };
    return subject == REWRITTEN ? 0644 : modes[generation % 4];
}

/* --- The writer */

static void make_file(const char *path, enum subject subject, int generation)
{
    int words[WORDS_MAX];
    for (int i = 0; i < WORDS_MAX; i++) {
        words[i] = generation;
    }
    long size = size_of(generation);
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, mode_of(subject, generation));
    must(fd >= 0 && write(fd, words, (size_t)size) == size && close(fd) == 0, path);
}

/* A second file is named after the generation, so that a listing shows it. */
static void make_tree(const char *top, enum subject subject, int generation)
{
    char path[PATH_BYTES], name[PATH_BYTES];
    must(mkdir(top, 0755) == 0 && mkdir(join(path, top, "sub"), 0755) == 0, top);
    make_file(join(path, top, numbered(name, "sub/", generation)), subject, generation);
    make_file(join(path, top, "sub/f"), subject, generation);
}

static void remove_tree(const char *top, int generation)
{
    char path[PATH_BYTES], name[PATH_BYTES];
    must(unlink(join(path, top, "sub/f")) == 0 &&
             unlink(join(path, top, numbered(name, "sub/", generation))) == 0 &&
             rmdir(join(path, top, "sub")) == 0 && rmdir(top) == 0,
         top);
}

static void replace(int generation)
{
    char path[PATH_BYTES], target[PATH_BYTES];
    if (generation % 7 >= 5) {
        make_file(join(path, "replaced", numbered(target, "target", generation)), REPLACED,
                  generation);
        must(symlink(target, "replaced/new") == 0, "replaced/new");
    } else {
        make_file("replaced/new", REPLACED, generation);
    }
    must(rename("replaced/new", "replaced/f") == 0, "replaced/f");
}

/* The old tree stays until the next change, so a call that overlaps one change must succeed. */
static void exchange(int generation, int first)
{
    if (generation >= first + 2) {
        remove_tree("spare", generation - 2);
    }
    make_tree("spare", EXCHANGED, generation);
    must(renameat2(AT_FDCWD, "spare", AT_FDCWD, "exchanged",
                   generation > first ? RENAME_EXCHANGE : 0) == 0,
         "exchanged");
}

static void change(struct board *board, enum subject subject, int generation, int first)
{
    char path[PATH_BYTES];
    board->begun[subject] = generation;
    if (subject == REPLACED) {
        replace(generation);
    } else if (subject == EXCHANGED) {
        exchange(generation, first);
    } else if (subject == TREE && generation % 2 == 1) {
        remove_tree("tree", generation - 1);
    } else if (subject == TREE) {
        make_tree("tree", subject, generation);
    } else if (subject == RECREATED && generation % 2 == 1) {
        must(unlink("recreated/f") == 0, "recreated/f");
    } else {
        make_file(join(path, directories[subject], "f"), subject, generation);
    }
    board->complete[subject] = generation;
}

/* --- The readers */

static void see_stat(const char *path, struct sight *sight)
{
    struct stat attr = { 0 };
    sight->call = "stat";
    sight->error = stat(path, &attr) == 0 ? 0 : errno;
    sight->size = attr.st_size;
    sight->mode = (int)(attr.st_mode & 07777);
}

/* Mixed contents count as EILSEQ. */
static void see_contents(struct board *board, const char *path, struct sight *sight)
{
    int words[WORDS_MAX], fd = open(path, O_RDONLY);
    sight->call = fd < 0 ? "open" : "read";
    if (fd < 0) {
        sight->error = errno;
        return;
    }
    ssize_t got;
    size_t size = 0;
    while ((got = read(fd, (char *)words + size, size == 0 ? 100 : sizeof words - size)) > 0) {
        size += (size_t)got;
    }
    board->calls++;
    sight->error = got < 0 ? errno : 0;
    sight->size = (long)size;
    if (got == 0 && size >= sizeof(int)) {
        sight->generation = words[0];
        sight->error = memcmp(words, words + 1, size - sizeof(int)) == 0 ? 0 : EILSEQ;
    }
    close(fd);
}

/* A listing without "f" counts as ENOENT. */
static void see_listing(const char *path, struct sight *sight)
{
    DIR *directory = opendir(path);
    sight->call = "readdir";
    if (!directory) {
        sight->error = errno;
        return;
    }
    bool has_file = false;
    errno = 0;
    for (const struct dirent *entry; (entry = readdir(directory)) != NULL; errno = 0) {
        int number = (int)strtol(entry->d_name, NULL, 10);
        has_file |= strcmp(entry->d_name, "f") == 0;
        sight->generation = number > 0 ? number : sight->generation;
    }
    sight->error = errno != 0 ? errno : has_file ? 0 : ENOENT;
    closedir(directory);
}

static bool is_right(enum subject subject, const struct sight *sight, int oldest, int newest)
{
    bool vanishes = subject == RECREATED || subject == TREE;
    if (sight->error != 0) {
        bool may_be_absent = vanishes ? newest > oldest || oldest % 2 == 1
                                      : subject == EXCHANGED && newest >= oldest + 2;
        return sight->error == ENOENT && may_be_absent && strcmp(sight->call, "read") != 0;
    }
    for (int generation = oldest; generation <= newest; generation++) {
        bool is_being_created = vanishes && generation > oldest && sight->size == 0;
        if (!(vanishes && generation % 2 == 1) &&
            (sight->generation < 0 || sight->generation == generation) &&
            (sight->size < 0 || sight->size == size_of(generation) || is_being_created) &&
            (sight->mode < 0 || sight->mode == mode_of(subject, generation))) {
            return true;
        }
    }
    return false;
}

static void look(struct board *board, enum subject subject, int kind)
{
    char path[PATH_BYTES];
    struct sight sight = { .generation = -1, .mode = -1, .size = -1 };
    int oldest = board->complete[subject];
    join(path, directories[subject], "f");
    if (kind == 0) {
        see_listing(directories[subject], &sight);
    } else if (kind % 2 == 1) {
        see_stat(path, &sight);
    } else {
        see_contents(board, path, &sight);
    }
    int newest = board->begun[subject];
    board->calls++;
    board->overlaps += newest > oldest;
    if (!is_right(subject, &sight, oldest, newest) && board->wrong++ < REPORTS_MAX) {
        printf("%s of %s in generations %d to %d: ", sight.call, path, oldest, newest);
        if (sight.error != 0) {
            puts(strerrorname_np(sight.error));
        } else {
            printf("generation %d, size %ld, mode %o\n", sight.generation, sight.size,
                   sight.mode < 0 ? 0 : sight.mode);
        }
    }
}

/* Half of the calls go to the subject that is changing. */
static void start_reader(struct board *board, const char *root, const char *round, unsigned seed)
{
    pid_t child = fork();
    must(child >= 0, "a reader");
    if (child > 0) {
        return;
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    must(chdir(root) == 0 && chdir(round) == 0, root);
    while (!board->is_ending) {
        int subject = rand_r(&seed) % SUBJECTS;
        for (int i = 0; i < SUBJECTS; i++) {
            subject = board->begun[i] > board->complete[i] && rand_r(&seed) % 2 ? i : subject;
        }
        look(board, (enum subject)subject, rand_r(&seed) % 5);
        if (rand_r(&seed) % 4 == 0) {
            usleep(PAUSE_US); /* or cached answers would make up nearly all calls */
        }
    }
    exit(0);
}

/* --- Rounds */

static void await_calls(const struct board *board, long count)
{
    for (long goal = board->calls + count; board->calls < goal; usleep(PAUSE_US)) {
        must(waitpid(-1, NULL, WNOHANG) == 0, "a reader");
    }
}

static void run_round(struct board *board, char **roots, int round)
{
    char name[PATH_BYTES];
    int first = 2 + 2 * (round % 70); /* even, and varies what the first change replaces */
    must(chdir(roots[0]) == 0 && mkdir(numbered(name, "round", round), 0755) == 0 &&
             chdir(name) == 0,
         roots[0]);
    for (enum subject subject = 0; subject < SUBJECTS; subject++) {
        must(subject >= TREE || mkdir(directories[subject], 0755) == 0, directories[subject]);
        change(board, subject, first, first);
    }
    board->is_ending = false;
    for (int i = 0; i < READERS; i++) {
        start_reader(board, roots[1], name, (unsigned)(round * READERS + i));
    }
    await_calls(board, QUIET_CALLS);
    for (int i = 0; i < GENERATIONS * SUBJECTS; i++) {
        enum subject subject = (enum subject)((round + i / 3) % SUBJECTS);
        change(board, subject, board->complete[subject] + 1, first);
        await_calls(board, i % 2 ? 2 * CALLS_PER_CHANGE : 0);
    }
    board->is_ending = true;
    for (int status; wait(&status) > 0;) {
        must(status == 0, "a reader");
    }
}

int main(int argc, char **argv)
{
    if (argc != 4 || argv[2][0] != '/' || argv[3][0] != '/') {
        fputs("usage: path_load CALLS /WRITER_DIRECTORY /READER_DIRECTORY\n", stderr);
        return 2;
    }
    struct board *board =
        mmap(NULL, sizeof *board, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    must(board != MAP_FAILED, "shared memory");
    setlinebuf(stdout);
    umask(0);
    int rounds = 0;
    while (board->calls < strtol(argv[1], NULL, 10)) {
        run_round(board, argv + 2, rounds++);
    }
    printf("calls=%ld changes=%d overlaps=%ld wrong=%ld\n", board->calls,
           rounds * GENERATIONS * SUBJECTS, board->overlaps, board->wrong);
    return board->wrong > 0;
}
