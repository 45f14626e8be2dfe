/* Imports the export of Consul or etcd. kv_export.h reads it, and import_target.h stores it.
 *
 * Keys and values keep their bytes. A key that ends in a slash and has no value is a folder in
 * Consul, and becomes a directory's marker; as a plain key, a mount would show it as a file "%E". */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/hashtab.h"
#include "base/mem.h"
#include "tools/cli/ctl_memory.h"
#include "tools/import/import_sources.h"
#include "tools/import/import_target.h"
#include "tools/transfer/xattrs.h"

#define FLAGS_XATTR "user.consul.flags"
#define REPLACEMENT_CHARACTER "\xef\xbf\xbd"

/* Consul's clients mark the keys of locks with these flags. `consul kv export` omits sessions. */
static const uint64_t consul_lock_flags = 0x2ddccbc058a50c18;
static const uint64_t consul_semaphore_flags = 0xe0f69a2baa414de0;

struct seen_entry {
    uint64_t key_hash;     /* with another seed than in the table, to tell colliding keys apart */
    uint64_t content_hash; /* of the value and the flags */
};

struct importer {
    struct target target;
    struct kv_export export;
    struct span strip; /* --strip-prefix */
    struct buf key;
    uint64_t rooted_keys; /* that begin with a slash after --strip-prefix */
    struct hashtab seen;  /* from a key's hash to its struct seen_entry */
    struct arena arena;   /* holds those entries */
};

static int store_flags(struct ctl *ctl, uint64_t flags, struct cairn_request *put)
{
    char text[24];
    size_t size, text_size = (size_t)snprintf(text, sizeof text, "%" PRIu64, flags);
    uint8_t *list = xattr_list_set((const uint8_t *)"", 0, FLAGS_XATTR, text, text_size, &size);
    int exit_code = xattrs_store_list(ctl, span_of(list, size), put);
    free(list);
    return exit_code;
}

static int store(struct importer *self, bool is_folder)
{
    const struct kv_entry *entry = &self->export.entry;
    struct cairn_request put = { .verb = CAIRN_PUT,
                                 .key = self->key.data,
                                 .key_size = self->key.size,
                                 .value = entry->value.data,
                                 .value_size = entry->value.size };
    /* Setting the flags also removes the FLAGS_XATTR of an earlier import. */
    if (is_folder || self->export.format == KV_CONSUL) {
        put.attributes.mask = CAIRN_ATTR_FLAGS;
        put.attributes.flags = is_folder ? CAIRN_FLAG_DIRECTORY : 0;
    }
    int exit_code = entry->flags ? store_flags(self->target.ctl, entry->flags, &put) : 0;
    return exit_code ? exit_code : load_put(&self->target.load, &put);
}

static bool ends_in_slash(struct span text)
{
    return text.size > 0 && text.data[text.size - 1] == '/';
}

/* Records the entry, and returns whether an earlier one had the same key and other contents. Equal
 * entries do no harm, and occur where the pages of an export overlap. */
static bool contradicts_earlier(struct importer *self, const struct kv_entry *entry)
{
    struct seen_entry own = { .key_hash = hash_key(1, buf_span(&entry->key)),
                              .content_hash = hash_key(entry->flags, buf_span(&entry->value)) };
    uint64_t slot = hash_key(0, buf_span(&entry->key));
    for (const struct seen_entry *earlier; (earlier = hashtab_find(&self->seen, slot)); slot++) {
        if (earlier->key_hash == own.key_hash) {
            return earlier->content_hash != own.content_hash;
        }
    }
    struct seen_entry *copy = arena_alloc(&self->arena, sizeof *copy);
    *copy = own;
    hashtab_put(&self->seen, slot, copy);
    return false;
}

static int import_entry(struct importer *self)
{
    struct target *target = &self->target;
    const struct kv_entry *entry = &self->export.entry;
    struct span name = buf_span(&entry->key);
    bool is_folder = ends_in_slash(name) && entry->value.size == 0;
    if (entry->is_leased) {
        misfits_add(&target->misfits, MISFIT_LEASE, name, "%s",
                    self->export.format == KV_ETCD ? "it would never expire without its lease"
                                                   : "it is locked by a session");
        return 0;
    }
    if (entry->flags == consul_lock_flags || entry->flags == consul_semaphore_flags) {
        misfits_add(&target->misfits, MISFIT_LEASE, name,
                    "it belongs to a lock or a semaphore of Consul, and would never be released");
        return 0;
    }
    if (!span_has_prefix(name, self->strip)) {
        misfits_add(&target->misfits, MISFIT_OUTSIDE, name,
                    "it does not begin with --strip-prefix");
        return 0;
    }
    buf_clear(&self->key);
    buf_append_span(&self->key, target->prefix);
    if (name.size > self->strip.size) {
        buf_append(&self->key, name.data + self->strip.size, name.size - self->strip.size);
    }
    struct span key = buf_span(&self->key);
    if ((key.size == 0 && is_folder && entry->flags == 0) || /* the top needs no marker */
        !target_fits(target, name, key, entry->value.size)) {
        return 0;
    }
    if (contradicts_earlier(self, entry)) {
        misfits_add(&target->misfits, MISFIT_DUPLICATE, name,
                    "entry %" PRIu64 " repeats this key with another value or other flags",
                    self->export.count);
        return 0;
    }
    if (self->export.format == KV_CONSUL &&
        memmem(name.data, name.size, REPLACEMENT_CHARACTER, strlen(REPLACEMENT_CHARACTER))) {
        misfits_add(&target->misfits, MISFIT_GARBLED, name,
                    "it contains U+FFFD, which Consul exports for bytes that are not UTF-8");
    }
    self->rooted_keys += name.size > self->strip.size && name.data[self->strip.size] == '/' &&
                         (target->prefix.size == 0 || ends_in_slash(target->prefix));
    target_admit(target, key, entry->value.size);
    return target->is_check ? 0 : store(self, is_folder && ends_in_slash(key));
}

static void report_oddities(struct importer *self)
{
    if (self->export.count == 0) {
        ctl_warn("the export has no keys");
    } else if (!self->export.has_values) {
        misfits_add(&self->target.misfits, MISFIT_KEYS_ONLY,
                    span_of_string(self->target.ctl->argv[0]), "no key of the export has a value");
    }
    if (self->rooted_keys > 0) {
        ctl_warn("a mount shows keys that begin with / (%" PRIu64 " here) in a directory named "
                 "%%E; --strip-prefix removes such a beginning",
                 self->rooted_keys);
    }
}

static int import_entries(struct importer *self, const struct table_reader *reader)
{
    struct target *target = &self->target;
    struct err err;
    int exit_code = 0, got = 0;
    while (exit_code == 0 && (got = kv_export_next(&self->export, &err)) == 1) {
        exit_code = import_entry(self);
        exit_code = exit_code ? exit_code : target_poll_signal(target);
        progress_update(&target->progress, table_position(reader));
    }
    progress_end(&target->progress);
    exit_code = exit_code ? exit_code : target_poll_signal(target); /* it can end a read early */
    if (exit_code == 0 && ferror(reader->input.file)) {
        return ctl_fail(ERR_IO, "reading %s: %s", target->ctl->argv[0], strerror(errno));
    }
    if (exit_code == 0 && got == 0) {
        report_oddities(self);
    }
    return exit_code == 0 && got < 0 ? ctl_fail(got, "%s", err.text) : exit_code;
}

static void report_no_memory(void *arg)
{
    struct importer *self = arg;
    progress_end(&self->target.progress);
    ctl_memory_print_error(self->export.json.line);
    if (!self->target.is_check) {
        target_print_incomplete(&self->target);
        ctl_print_count(self->target.ctl, "stored", self->target.load.stored, 0);
    }
}

int import_export(struct ctl *ctl, struct table_reader *reader, enum kv_format format,
                  uint64_t size)
{
    const char *prefix = ctl_option(ctl, "prefix"), *strip = ctl_option(ctl, "strip-prefix");
    struct importer self = { .strip = span_of_string(strip ? strip : "") };
    kv_export_init(&self.export, &reader->input, format);
    if (json_stream_peek(&self.export.json) == JSON_STREAM_END) {
        return ctl_usage("the input is empty; check that the export has succeeded");
    }
    int exit_code = target_open(&self.target, ctl, span_of_string(prefix ? prefix : ""));
    if (exit_code == 0) {
        progress_begin(&self.target.progress, self.target.is_check ? "checking" : "importing", NULL,
                       size);
        ctl_memory_set_report(report_no_memory, &self);
        exit_code = import_entries(&self, reader);
        ctl_memory_set_report(NULL, NULL);
    }
    exit_code = target_close(&self.target, exit_code);
    kv_export_fini(&self.export);
    buf_fini(&self.key);
    hashtab_fini(&self.seen);
    arena_fini(&self.arena);
    return exit_code;
}
