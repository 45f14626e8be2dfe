/* Loads and reloads a client's TLS files. See credentials.h. */
#include "client/transport/credentials.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/transport/empty_credential.h"
#include "wire/tls.h"
#include "wire/tls_certificate.h"

enum {
    FILES = 3,
    RELOAD_US = 1000 * 1000, /* limits rereading when a client reconnects in a loop */
};
static const char *const options[FILES] = { "tls-ca", "tls-cert", "tls-key" };

struct credentials {
    uint32_t owners;
    char *paths[FILES]; /* CA, certificate and key; NULL if not given */
    struct buf texts[FILES];
    struct tls *tls;
    uint64_t reloaded_us;
    char *first_address; /* the first address that was dialled; NULL before that */
};

static void texts_fini(struct buf *texts)
{
    for (size_t i = 0; i < FILES; i++) {
        buf_fini(&texts[i]);
    }
}

static int read_file(const char *path, struct buf *out, struct err *err)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    struct stat stat;
    ssize_t got = 0;

    if (fd < 0 || fstat(fd, &stat)) {
        int status = err_set(err, ERR_USAGE, "%.150s: %s", path, strerrordesc_np(errno));
        if (fd >= 0) {
            close(fd);
        }
        return status;
    }
    int status = 0;
    if (!S_ISREG(stat.st_mode) || stat.st_size > TLS_FILE_BYTES) {
        status =
            err_set(err, ERR_USAGE,
                    "%.150s is not a regular file, or is too large for a certificate or key", path);
    } else if (!buf_try_reserve(out, NULL, (size_t)stat.st_size + 1)) {
        status = err_set(err, ERR_NO_MEMORY, "out of memory");
    }
    while (!status && out->size < (size_t)stat.st_size &&
           (got = read(fd, out->data + out->size, (size_t)stat.st_size - out->size)) > 0) {
        out->size += (size_t)got;
    }
    if (!status && got < 0) {
        status = err_set(err, ERR_USAGE, "%.150s: %s", path, strerrordesc_np(errno));
    }
    close(fd);
    return status;
}

/* Returns an allocated absolute path, because a program that daemonizes changes its working
 * directory. */
static char *absolute(const char *path)
{
    char *directory = path[0] == '/' ? NULL : getcwd(NULL, 0);
    char *out = directory ? mem_printf("%s/%s", directory, path) : mem_strdup(path);
    free(directory);
    return out;
}

static int read_files(const struct credentials *credentials, struct buf *texts, struct err *err)
{
    int status = 0;

    for (size_t i = 0; !status && i < FILES; i++) {
        if (credentials->paths[i] && (status = read_file(credentials->paths[i], &texts[i], err))) {
            err_prefix(err, "%s", options[i]);
        }
    }
    return status;
}

static bool is_changed(const struct credentials *credentials, const struct buf *texts)
{
    bool is_same = true;

    for (size_t i = 0; i < FILES; i++) {
        is_same &= span_equal(buf_span(&credentials->texts[i]), buf_span(&texts[i]));
    }
    return !is_same;
}

/* A node's HTTP gateway is a client that uses the node's files and dials that node first. It must
 * keep a working certificate whenever the node does (wire/tls_files.h). */
static int check_replacement(const struct credentials *credentials, const struct tls *tls,
                             struct err *err)
{
    const char *address = credentials->first_address;
    struct x509_st *own = credentials->tls ? tls_own_certificate(credentials->tls) : NULL;

    if (!own || !address || !tls_certificate_is_for(own, address)) {
        return 0;
    }
    return tls_own_certificate(tls)
               ? tls_check_node(tls, credentials->tls, address, (uint64_t)time(NULL) * 1000000, err)
               : err_set(err, ERR_USAGE, "tls-cert: the file is empty");
}

/* Reads the files, and replaces the TLS context if they have changed and are valid. */
static int reload(struct credentials *credentials, struct err *err)
{
    struct buf texts[FILES] = { 0 };
    struct tls *tls = NULL;
    int status = read_files(credentials, texts, err);

    if (!status && (!credentials->tls || is_changed(credentials, texts))) {
        struct tls_material material = { buf_span(&texts[0]), buf_span(&texts[1]),
                                         buf_span(&texts[2]) };
        status = tls_new(&material, &tls, err);
    }
    if (tls && (status = check_replacement(credentials, tls, err))) {
        tls_free(tls);
        tls = NULL;
    }
    if (tls) {
        tls_free(credentials->tls);
        credentials->tls = tls;
        texts_fini(credentials->texts);
        memcpy(credentials->texts, texts, sizeof texts);
    } else {
        texts_fini(texts);
    }
    return status;
}

int credentials_open(const struct cairn_tls *files, struct credentials **out, struct err *err)
{
    const char *const paths[FILES] = { files->ca, files->cert, files->key };

    for (size_t i = 0; i < FILES; i++) {
        if (empty_credential_refuse(options[i], paths[i], err)) {
            return err->code;
        }
    }
    if (!files->ca) {
        return err_set(
            err, ERR_USAGE,
            "TLS requires tls-ca, the certificate of the CA that signed the nodes' certificates");
    }
    struct credentials *credentials = MEM_NEW(struct credentials);
    credentials->owners = 1;
    for (size_t i = 0; i < FILES; i++) {
        credentials->paths[i] = paths[i] ? absolute(paths[i]) : NULL;
    }
    int status = !credentials->paths[1] != !credentials->paths[2]
                     ? err_set(err, ERR_USAGE, "tls-cert and tls-key must be given together")
                     : reload(credentials, err);
    if (status) {
        credentials_close(credentials);
        return status;
    }
    *out = credentials;
    return 0;
}

struct credentials *credentials_ref(struct credentials *credentials)
{
    if (credentials) {
        credentials->owners++;
    }
    return credentials;
}

void credentials_close(struct credentials *credentials)
{
    if (credentials && --credentials->owners == 0) {
        for (size_t i = 0; i < FILES; i++) {
            mem_free(credentials->paths[i]);
        }
        texts_fini(credentials->texts);
        tls_free(credentials->tls);
        mem_free(credentials->first_address);
        mem_free(credentials);
    }
}

struct tls *credentials_tls(struct credentials *credentials, const char *host, uint64_t now_us)
{
    struct err ignored;

    if (!credentials->first_address) {
        credentials->first_address = mem_printf("[%s]:0", host);
    }
    if (now_us - credentials->reloaded_us >= RELOAD_US) {
        credentials->reloaded_us = now_us;
        reload(credentials, &ignored);
    }
    return credentials->tls;
}
