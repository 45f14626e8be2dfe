/* Creates certificate and key files; see certificate.h.
 *
 * Each file is written under a temporary name and then moved into place, so a reader never sees a
 * partial file. A key file has mode 0600 from the start. A renewal replaces the key first. A node
 * that reloads in between sees a key and a certificate that do not match, and tries again later. */
#include "tools/security/certificate.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/transport/wall_clock.h"

enum { FILE_BYTES = 64 << 10 };
static const uint64_t second_us = 1000 * 1000;

static int read_file(const char *dir, const char *name, struct buf *out, struct err *err)
{
    char *path = mem_printf("%s/%s", dir, name);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t got = fd < 0 ? -1 : read(fd, buf_reserve(out, FILE_BYTES), FILE_BYTES);
    int status = 0;

    if (got < 0) {
        status = err_set(err, errno == ENOENT ? ERR_NOT_FOUND : ERR_IO, "cannot read %.150s: %s%s",
                         path, strerror(errno),
                         errno == ENOENT ? "; create a CA first with `cairn cert ca`" : "");
    } else {
        buf_commit(out, (size_t)got);
    }
    if (fd >= 0) {
        close(fd);
    }
    mem_free(path);
    return status;
}

static int write_file(const char *path, const struct buf *text, mode_t mode, bool may_replace,
                      struct err *err)
{
    char *temporary = mem_printf("%s.%ld", path, (long)getpid());
    int fd = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    int status = 0;

    bool is_written =
        fd >= 0 && write(fd, text->data, text->size) == (ssize_t)text->size && fsync(fd) == 0;
    /* Unlike rename, link fails if the target exists. */
    if (!is_written || (may_replace ? rename(temporary, path) : link(temporary, path)) < 0) {
        status = err_set(err, errno == EEXIST ? ERR_EXISTS : ERR_IO, "cannot write %.150s: %s%s",
                         path, strerror(errno), errno == EEXIST ? "; it was not overwritten" : "");
    }
    if (fd >= 0) {
        close(fd);
        unlink(temporary);
    }
    mem_free(temporary);
    return status;
}

/* Whether the name is safe to use as a file name. */
static bool is_file_name(const char *name)
{
    static const char letters[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.@";
    return name[0] && name[0] != '.' && name[0] != '-' && name[strspn(name, letters)] == '\0';
}

static int write_pair(const struct certificate *certificate, const struct buf *cert,
                      const struct buf *key, struct err *err)
{
    bool is_authority = certificate->purpose == TLS_AUTHORITY;
    const char *name = is_authority ? "ca" : certificate->name;
    char *cert_path = mem_printf("%s/%s.crt", certificate->dir, name);
    char *key_path = mem_printf("%s/%s.key", certificate->dir, name);
    int status = 0;

    if (!certificate->is_renewal && access(cert_path, F_OK) == 0) {
        status = err_set(err, ERR_EXISTS, "%.150s already exists and was not overwritten%s",
                         cert_path, is_authority ? "" : "; use --renew to replace it");
    }
    if (!status) {
        status = write_file(key_path, key, 0600, certificate->is_renewal, err);
    }
    if (!status) {
        status = write_file(cert_path, cert, 0644, certificate->is_renewal, err);
    }
    mem_free(cert_path);
    mem_free(key_path);
    return status;
}

int certificate_make(const struct certificate *certificate, struct err *err)
{
    bool is_authority = certificate->purpose == TLS_AUTHORITY;
    uint64_t now_us = (uint64_t)wall_clock_now_us();
    struct tls_certificate_spec request = {
        .purpose = certificate->purpose,
        .name = certificate->name,
        .hosts = certificate->hosts,
        .from_us = now_us - CERTIFICATE_EARLY_S * second_us,
        .to_us = now_us + certificate->days * 86400 * second_us,
        .issuance = { .time_us = now_us },
    };
    struct buf signer_cert = { 0 }, signer_key = { 0 }, cert = { 0 }, key = { 0 };
    int status = 0;

    if (!is_authority &&
        (!is_file_name(certificate->name) || strcmp(certificate->name, "ca") == 0)) {
        return err_set(err, ERR_USAGE,
                       "invalid certificate name \"%.80s\": use letters, digits and - _ . @; it "
                       "must not begin with . or -, or be \"ca\"",
                       certificate->name);
    }
    if (is_authority && mkdir(certificate->dir, 0755) < 0 && errno != EEXIST) {
        return err_set(err, ERR_IO, "cannot create directory %.150s: %s", certificate->dir,
                       strerror(errno));
    }
    if (!is_authority) {
        status = read_file(certificate->dir, "ca.crt", &signer_cert, err);
        status = status ? status : read_file(certificate->dir, "ca.key", &signer_key, err);
    }
    if (!status) {
        struct tls_signer signer = { buf_span(&signer_cert), buf_span(&signer_key) };
        status = tls_issue(&request, &signer, &cert, &key, err);
    }
    if (!status) {
        status = write_pair(certificate, &cert, &key, err);
    }
    buf_fini(&signer_cert);
    buf_fini(&signer_key);
    buf_fini(&cert);
    buf_fini(&key);
    return status;
}
