/* What the three commands do as clients: they issue certificates, write client files
 * (client/transport/client_file.h), and look at a cluster.
 *
 * Functions that take `files` and return int return 0, or print an error and return the exit
 * code. */
#ifndef TOOLS_SETUP_CLIENT_H
#define TOOLS_SETUP_CLIENT_H

#include "tools/cli/ctl.h"
#include "tools/setup/setup_files.h"
#include "wire/tls_issue.h"

/* A certificate with its key, and the CA certificates that go with it, all in PEM. */
struct setup_identity {
    const char *ca, *cert, *key;
    int64_t from_s, until_s; /* the certificate's validity, if setup_issue made it */
};

/* `authority` is NULL to create a CA. `address` is NULL unless the certificate is a node's. */
int setup_issue(struct setup_files *files, const struct setup_identity *authority, const char *name,
                const char *address, struct setup_identity *out);
/* The same, for a caller that has asked the cluster which holder of the name it is for. */
int setup_issue_as(struct setup_files *files, const struct setup_identity *authority,
                   const char *name, const char *address, struct issuance issuance,
                   struct setup_identity *out);
/* Writes ca.crt if it is missing, and BASE.crt and BASE.key. Only `owner` can read the key. */
int setup_write_identity(struct setup_files *files, const char *directory, const char *base,
                         const struct setup_identity *identity, const struct account *owner);
/* Refuses a ca.crt in the directory that has none of these CA certificates. */
int setup_check_ca(struct setup_files *files, const char *directory, const char *ca);

/* Writes a client file for the files of setup_write_identity. */
int setup_write_client_file(struct setup_files *files, const char *directory, const char *base,
                            const char *endpoints);
/* Replaces the endpoints in a client file, if it exists and has the comment that allows this. */
int setup_update_endpoints(struct setup_files *files, const char *path, const char *endpoints);

/* `cairn init --http` is recorded as a comment in client files, and each token carries it on to the
 * next file. The nodes are not asked, because a port that was opened by hand on one of them must not
 * open on others. Both functions accept a file that does not exist. */
int setup_note_https(struct setup_files *files, const char *path);
int setup_read_https(struct setup_files *files, const char *path, bool *is_noted);

/* A handle whose credentials are only in memory. */
struct setup_connection {
    struct cairn *cairn;
    int fds[3];
};

/* Does not connect yet. `identity` NULL means plain text. Close it after a failure too. */
int setup_connect(struct setup_connection *connection, const struct ctl *ctl, const char *endpoints,
                  const struct setup_identity *identity);
void setup_disconnect(struct setup_connection *connection);

/* Loads the cluster's status (health/cluster_view.h), which the caller owns. Prints nothing, and
 * returns the library's error. */
int setup_load_status(struct cairn *cairn, json_t **out);
/* Returns the member of that name, or NULL. A member that is being removed does not count. */
const json_t *setup_find_member(const json_t *cluster, const char *name);
/* The addresses of those members, with commas between them. */
const char *setup_list_members(struct setup_files *files, const json_t *cluster);

#endif
