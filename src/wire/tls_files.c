/* Loads and reloads a node's TLS files; see tls_files.h. A background job reads the files, because
 * reading blocks. Changes are detected by comparing contents, which is more reliable than
 * modification times. */
#include "wire/tls_files.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "wire/tls.h"
#include "wire/tls_trust.h"

enum { WATCH_US = 5 * 1000 * 1000 };
static const uint64_t day_us = 24ull * 3600 * 1000 * 1000;
static const uint64_t soon_us =
    14 * 24ull * 3600 * 1000 * 1000; /* warn this long before a certificate expires */

enum { FILES = 3 };
static const char *const file_options[FILES] = { "tls-ca", "tls-cert", "tls-key" };

/* The contents of the three files from one reading. */
struct texts {
    struct buf of[FILES];
};

struct tls_files {
    struct env *env;
    struct logger *logger;
    char *paths[FILES];
    char *address; /* see struct tls_paths */
    const struct tls_trust *trust;
    struct tls *tls;
    struct texts texts; /* the contents from which `tls` was made */
    struct env_timer watch;
    struct env_job reading;
    struct texts read;
    struct err read_err;
    /* is_requested: an explicit reload, whose failure is logged at once */
    bool is_reading, is_requested;
    uint64_t
        /* hash of the contents refused at the last reading; they may have been only partly
         * replaced */
        refused_hash;
    uint64_t logged_hash; /* hash of the contents for which a warning was logged */
    uint64_t warned_us; /* time of the last warning about expiry */
    bool warned_expired; /* that warning said that it has expired */
};

static void texts_fini(struct texts *texts)
{
    for (size_t i = 0; i < FILES; i++) {
        buf_fini(&texts->of[i]);
    }
    *texts = (struct texts){ 0 };
}

static int read_file(struct env *env, const char *path, struct buf *out, struct err *err)
{
    struct env_file *file;
    uint64_t size;
    size_t got = 0;
    int status = env_file_open(env, path, ENV_FILE_READ, &file, err);

    if (status) {
        return status;
    }
    status = env_file_size(env, file, &size, err);
    if (!status && size > TLS_FILE_BYTES) {
        status =
            err_set(err, ERR_USAGE,
                    "%.120s is too large for a certificate or key file (the limit is 1 MiB)", path);
    }
    if (!status && size) {
        status = env_file_read(env, file, 0, buf_reserve(out, size), size, &got, err);
        buf_commit(out, status ? 0 : got);
    }
    env_file_close(env, file);
    return status;
}

static int read_files(struct env *env, const char *const *paths, struct texts *out, struct err *err)
{
    int status = 0;

    for (size_t i = 0; !status && i < FILES; i++) {
        if ((status = read_file(env, paths[i], &out->of[i], err))) {
            err_prefix(err, "%s", file_options[i]);
        }
    }
    return status;
}

static bool texts_equal(const struct texts *a, const struct texts *b)
{
    bool is_equal = true;

    for (size_t i = 0; i < FILES; i++) {
        is_equal &= span_equal(buf_span(&a->of[i]), buf_span(&b->of[i]));
    }
    return is_equal;
}

static uint64_t texts_hash(const struct texts *texts)
{
    uint64_t hash = 1;

    for (size_t i = 0; i < FILES; i++) {
        hash = hash_u64(hash ^ hash_bytes(texts->of[i].data, texts->of[i].size));
    }
    return hash;
}

static int make_tls(const struct texts *texts, struct tls **out, struct err *err)
{
    struct tls_material material = { buf_span(&texts->of[0]), buf_span(&texts->of[1]),
                                     buf_span(&texts->of[2]) };

    return tls_new(&material, out, err);
}

/* Warns once a day, and at once when the certificate expires. */
static void warn_of_expiry(struct tls_files *files)
{
    uint64_t now_us = env_wall_us(files->env), end_us = tls_expires_us(files->tls);
    bool has_expired = end_us <= now_us;
    bool is_due = now_us - files->warned_us > day_us || has_expired != files->warned_expired;

    if (end_us >= now_us + soon_us || !is_due) {
        return;
    }
    files->warned_us = now_us;
    files->warned_expired = has_expired;
    const char *ca = tls_expiring_ca(files->tls);
    char *which = ca[0] ? mem_printf("the CA %s of the certificate in %s", ca, files->paths[1])
                        : mem_printf("the certificate in %s", files->paths[1]);
    if (has_expired) {
        LOG_WARN(files->logger, "%s has expired: TLS connections fail until it is replaced", which);
    } else {
        LOG_WARN(files->logger, "%s expires in %llu days", which,
                 (unsigned long long)((end_us - now_us) / day_us));
    }
    mem_free(which);
}

static void read_work(struct env_job *job)
{
    struct tls_files *files = container_of(job, struct tls_files, reading);

    files->read_err.code = 0;
    read_files(files->env, (const char *const *)files->paths, &files->read, &files->read_err);
}

/* Logs once that the new files are unusable. Files are replaced one at a time, so the warning waits
 * until the same contents are refused twice, unless the reload was requested. */
static void refuse_texts(struct tls_files *files, uint64_t hash, const struct err *err)
{
    if ((files->is_requested || hash == files->refused_hash) && hash != files->logged_hash) {
        LOG_WARN(files->logger, "%s; the previous certificate stays in use (%s)", err->text,
                 err_info(err->code)->name);
        files->logged_hash = hash;
    }
    files->refused_hash = hash;
}

static bool is_revoked(const struct tls_files *files, const struct tls *tls)
{
    struct x509_st *own = tls_own_certificate(tls);
    struct env_identity identity;

    return own && tls_trust_identify(files->trust, own, own, &identity) && identity.is_revoked;
}

/* Makes a context of the files that were read, if it can replace the one in use. */
static int make_replacement(struct tls_files *files, struct tls **out, struct err *err)
{
    struct tls *tls;
    int status = make_tls(&files->read, &tls, err);

    if (status) {
        return status;
    }
    status = tls_check_node(tls, files->tls, files->address, env_wall_us(files->env), err);
    if (!status && is_revoked(files, tls) && !is_revoked(files, files->tls)) {
        status = err_set(err, ERR_USAGE, "the certificate is revoked");
    }
    if (status) {
        tls_free(tls);
        return err_prefix(err, "tls-cert");
    }
    *out = tls;
    return 0;
}

static void take_texts(struct tls_files *files)
{
    struct tls *tls = NULL;
    struct err err;

    if (files->read_err.code) {
        refuse_texts(files, 1, &files->read_err);
    } else if (texts_equal(&files->read, &files->texts)) {
        files->refused_hash = files->logged_hash = 0;
    } else if (make_replacement(files, &tls, &err)) {
        refuse_texts(files, texts_hash(&files->read), &err);
    } else {
        struct texts old = files->texts;
        tls_free(files->tls);
        files->tls = tls;
        files->texts = files->read;
        files->read = old;
        files->refused_hash = files->logged_hash = files->warned_us = 0;
        char key[FINGERPRINT_TEXT_BYTES];
        LOG_INFO(files->logger, "tls certificates reloaded authorities=%d key=%s",
                 tls_authority_count(tls), fingerprint_format(&tls_fingerprints(tls)->key, key));
    }
}

static void read_done(struct env_job *job)
{
    struct tls_files *files = container_of(job, struct tls_files, reading);

    files->is_reading = false;
    take_texts(files);
    texts_fini(&files->read);
    files->is_requested = false;
    warn_of_expiry(files);
}

static void read_soon(struct tls_files *files)
{
    if (!files->is_reading) {
        files->is_reading = true;
        env_job_start(files->env, ENV_JOB_READ, &files->reading);
    }
}

static void watch_fire(struct env_timer *timer)
{
    struct tls_files *files = container_of(timer, struct tls_files, watch);

    read_soon(files);
    env_timer_start(files->env, timer, WATCH_US);
}

void tls_files_reload(struct tls_files *files)
{
    files->is_requested = true;
    read_soon(files);
}

/* --- Opening and closing */

static int load(struct env *env, const char *const *paths, struct texts *texts, struct tls **out,
                struct err *err)
{
    int status = read_files(env, paths, texts, err);

    if (!status) {
        status = make_tls(texts, out, err);
    }
    if (status) {
        texts_fini(texts);
    }
    return status;
}

int tls_files_check(struct env *env, const struct tls_paths *paths, struct err *err)
{
    const char *const list[FILES] = { paths->ca, paths->cert, paths->key };
    struct texts texts = { 0 };
    struct tls *tls = NULL;
    int status = load(env, list, &texts, &tls, err);

    tls_free(tls);
    texts_fini(&texts);
    return status;
}

int tls_files_open(struct env *env, struct logger *logger, const struct tls_paths *paths,
                   const struct tls_trust *trust, struct tls_files **out, struct err *err)
{
    const char *const list[FILES] = { paths->ca, paths->cert, paths->key };
    struct texts texts = { 0 };
    struct tls *tls;
    int status = load(env, list, &texts, &tls, err);

    if (status) {
        return status;
    }
    struct tls_files *files = MEM_NEW(struct tls_files);
    files->env = env;
    files->logger = logger;
    files->tls = tls;
    files->texts = texts;
    for (size_t i = 0; i < FILES; i++) {
        files->paths[i] = mem_strdup(list[i]);
    }
    files->address = paths->address ? mem_strdup(paths->address) : NULL;
    files->trust = trust;
    struct err doubt;
    if (tls_check_node(tls, NULL, paths->address, env_wall_us(env), &doubt)) {
        LOG_WARN(logger, "tls-cert: %s; other nodes or clients may refuse it", doubt.text);
    }
    files->reading.work = read_work;
    files->reading.done = read_done;
    files->watch.fire = watch_fire;
    env_timer_start(env, &files->watch, 0);
    *out = files;
    return 0;
}

struct tls *tls_files_current(struct tls_files *files)
{
    return files->tls;
}

void tls_files_stop(struct tls_files *files)
{
    env_timer_stop(files->env, &files->watch);
}

void tls_files_free(struct tls_files *files)
{
    for (size_t i = 0; i < FILES; i++) {
        mem_free(files->paths[i]);
    }
    mem_free(files->address);
    texts_fini(&files->texts);
    texts_fini(&files->read);
    tls_free(files->tls);
    mem_free(files);
}
