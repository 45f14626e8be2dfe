/* The author of a write, as history records it.
 *
 * The *user* is the principal that a node authenticated. The *claim* is text of the form
 * "KIND:NAME" that the client supplies and nobody verifies. Either may be empty.
 *
 * A *label* names one run of a program, and is not verified either. The claim of a labelled
 * write is sent and stored as the *author text*
 *
 *     CLAIM 0x1f LABELS 0x1f HOST
 *
 * A claim has no control characters, so the text of an unlabelled write is just its claim.
 * A node splits the text before it reports a change, so clients see the claim unchanged.
 *
 * LABELS is one label, unless a mount has stored the changes of several writers in one write. It is
 * then a list with commas, in which AUTHOR_OTHERS stands for the writers that it does not name.
 *
 * The node that authenticates the client puts the author into the command. When it forwards a
 * write, it sends the name in Session.user, which nodes ignore in a client's request. A transaction
 * has its author only in the decision.
 *
 * Commands carry the author even if no rule covers the key. That costs 10 bytes plus the two names,
 * and nothing for a write without an author. In return, a write needs no knowledge of the rules,
 * which may change while it is in flight. */
#ifndef BASE_AUTHOR_H
#define BASE_AUTHOR_H

#include "base/bytes.h"
#include "base/check.h"
#include "base/limits.h"

enum {
    AUTHOR_CLAIM_BYTES_MAX = 96,
    AUTHOR_USER_BYTES_MAX = LIMIT_NAME_BYTES,
    AUTHOR_BY_BYTES_MAX = AUTHOR_USER_BYTES_MAX + 1 + AUTHOR_CLAIM_BYTES_MAX,
    AUTHOR_LABEL_BYTES_MAX = 80,
    AUTHOR_HOST_BYTES_MAX = 64,
    AUTHOR_TEXT_BYTES_MAX = 232, /* with more, a full MULTI would exceed LIMIT_MESSAGE_BYTES */
    AUTHOR_SEPARATOR = 0x1f,
};

#define AUTHOR_OTHERS "-"
#define AUTHOR_BY_LABEL "label:"

/* Both spans are borrowed. */
struct author {
    struct span user, claim; /* `claim` is an author text */
};

static inline bool author_is_empty(const struct author *author)
{
    return author->user.size == 0 && author->claim.size == 0;
}

/* Whether the claim is empty, or is "KIND:NAME" within the limit and without control characters. */
static inline bool author_claim_is_valid(struct span claim)
{
    bool has_kind = false;
    for (size_t i = 0; i < claim.size; i++) {
        if (i >= AUTHOR_CLAIM_BYTES_MAX || claim.data[i] < ' ' || claim.data[i] == 0x7f) {
            return false;
        }
        has_kind = has_kind || (claim.data[i] == ':' && claim.data[0] != ':');
    }
    return claim.size == 0 || has_kind;
}

#define AUTHOR_CLAIM_TEXT "a claim must have the form KIND:NAME, with at most 96 printable bytes"
#define AUTHOR_LABEL_TEXT                                                                          \
    "a label has 1 to 80 letters, digits and characters of \"._-/\", and begins with a letter or " \
    "digit"

static inline bool author_is_letter_or_digit(uint8_t c)
{
    return (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
}

static inline bool author_label_is_valid(struct span label)
{
    for (size_t i = 0; i < label.size; i++) {
        uint8_t c = label.data[i];
        if (!author_is_letter_or_digit(c) && (i == 0 || c == 0 || !strchr("._-/", c))) {
            return false;
        }
    }
    return label.size > 0 && label.size <= AUTHOR_LABEL_BYTES_MAX;
}

/* Returns the text before the first `separator`, and leaves what follows it in *rest. If there is
 * no separator, *rest gets NULL as its data. */
static inline struct span author_take_until(struct span *rest, uint8_t separator)
{
    struct span all = *rest;
    const uint8_t *end = all.size > 0 ? memchr(all.data, separator, all.size) : NULL;
    size_t size = end ? (size_t)(end - all.data) : all.size;
    *rest = end ? span_of(end + 1, all.size - size - 1) : span_of(NULL, 0);
    return span_of(all.data, size);
}

/* The spans point into the author text. */
struct author_parts {
    struct span claim, labels, host;
};

static inline struct author_parts author_split(struct span text)
{
    struct author_parts parts;
    parts.claim = author_take_until(&text, AUTHOR_SEPARATOR);
    parts.labels = author_take_until(&text, AUTHOR_SEPARATOR);
    parts.host = text;
    return parts;
}

static inline bool author_is_host_letter(uint8_t c)
{
    return c > ' ' && c < 0x7f;
}

static inline bool author_text_is_valid(struct span text)
{
    struct author_parts parts = author_split(text);
    if (parts.claim.size == text.size) {
        return author_claim_is_valid(text);
    }
    for (struct span rest = parts.labels; rest.data;) {
        struct span label = author_take_until(&rest, ',');
        if (!author_label_is_valid(label) && !span_equal(label, span_of_string(AUTHOR_OTHERS))) {
            return false;
        }
    }
    for (size_t i = 0; i < parts.host.size; i++) {
        if (!author_is_host_letter(parts.host.data[i])) {
            return false;
        }
    }
    return parts.host.data && text.size <= AUTHOR_TEXT_BYTES_MAX &&
           author_claim_is_valid(parts.claim);
}

/* Makes the claim in `text` an author text, unless `labels` is "". The labels must fit. The host is
 * truncated if it does not. */
static inline void author_add_labels(char text[AUTHOR_TEXT_BYTES_MAX + 1], const char *labels,
                                     const char *host)
{
    size_t size = strlen(text), labels_size = strlen(labels);
    if (labels_size == 0) {
        return;
    }
    CHECK(size + labels_size + 2 <= AUTHOR_TEXT_BYTES_MAX);
    text[size++] = AUTHOR_SEPARATOR;
    memcpy(text + size, labels, labels_size + 1);
    size += labels_size;
    text[size++] = AUTHOR_SEPARATOR;
    for (; *host && size < AUTHOR_TEXT_BYTES_MAX; host++) {
        text[size++] = (char)(author_is_host_letter((uint8_t)*host) ? *host : '?');
    }
    text[size] = '\0';
}

enum author_match {
    AUTHOR_DIFFERS,
    AUTHOR_MATCHES,
    AUTHOR_SHARES, /* the write has changes with this label, and changes without it */
};

/* Whether `by` has the form "USER/CLAIM". A user's name has neither a slash nor a colon. */
static inline bool author_is_pair(const char *by)
{
    return by[strcspn(by, "/:")] == '/';
}

/* Compares a write's author with `by`, which is one of these:
 *
 *   USER         with any claim
 *   CLAIM        with any user, even if it looks like a pair because its kind has a slash
 *   USER/CLAIM   both; an empty one selects the writes that lack it
 *   label:NAME   also the labels that begin with "NAME/", which are those of nested runs */
static inline enum author_match author_match(const char *by, struct span user, struct span claim,
                                             struct span labels)
{
    struct span wanted = span_of_string(by), kind = span_of_string(AUTHOR_BY_LABEL);
    if (span_equal(wanted, strchr(by, ':') ? claim : user)) {
        return AUTHOR_MATCHES;
    }
    if (author_is_pair(by)) {
        struct span name = author_take_until(&wanted, '/');
        bool is_same = span_equal(name, user) && span_equal(wanted, claim);
        return is_same ? AUTHOR_MATCHES : AUTHOR_DIFFERS;
    }
    if (labels.size == 0 || !span_has_prefix(wanted, kind)) {
        return AUTHOR_DIFFERS;
    }
    wanted = span_of(wanted.data + kind.size, wanted.size - kind.size);
    bool has_own = false, has_other = false;
    while (labels.data) {
        struct span label = author_take_until(&labels, ',');
        bool is_own = author_label_is_valid(label) && span_has_prefix(label, wanted) &&
                      (label.size == wanted.size || label.data[wanted.size] == '/');
        has_own = has_own || is_own;
        has_other = has_other || !is_own;
    }
    return !has_own ? AUTHOR_DIFFERS : has_other ? AUTHOR_SHARES : AUTHOR_MATCHES;
}

#endif
