/* text.c: converts between the cluster's text, which is UTF-8, and the database's encoding.
 *
 * Names, keys, text and JSON are converted when they leave or enter the database. Outgoing text
 * must be convertible; otherwise PostgreSQL raises 22P05 and names the character. Incoming bytes
 * need not be text at all, so a failed conversion is returned to the caller, which decides what to
 * do.
 *
 * SQL_ASCII databases have no encoding. Their bytes are not converted, but only valid UTF-8 may be
 * written. */
#include "pgext/cairn_fdw.h"
#include "pgext/row/text.h"

#include "catalog/namespace.h"
#include "mb/pg_wchar.h"

const char *text_to_cluster(const char *text, int size, int *out_size)
{
    char *converted = pg_server_to_any(text, size, PG_UTF8);

    *out_size = converted == text ? size : (int)strlen(converted);
    return converted;
}

void text_tail_to_cluster(StringInfo text, int from)
{
    int size;
    const char *converted;

    if (GetDatabaseEncoding() == PG_UTF8) {
        return;
    }
    converted = text_to_cluster(text->data + from, text->len - from, &size);
    if (converted != text->data + from) {
        text->len = from;
        appendBinaryStringInfo(text, converted, size);
    }
}

static char *describe_character(const char *at, const char *end)
{
    StringInfoData bytes;
    int size = Min(pg_encoding_mblen(PG_UTF8, at), end - at);

    initStringInfo(&bytes);
    for (int i = 0; i < size; i++) {
        appendStringInfo(&bytes, "%s0x%02x", i > 0 ? " " : "", (unsigned char)at[i]);
    }
    return psprintf("encoding %s has no character for the UTF-8 bytes %s",
                    GetDatabaseEncodingName(), bytes.data);
}

const char *text_from_cluster(const char *bytes, int size, int *out_size, const char **problem)
{
    int encoding = GetDatabaseEncoding(), done;
    Oid conversion;
    char *out;

    *out_size = size;
    if (memchr(bytes, '\0', size) != NULL) {
        *problem = "it contains a zero byte, which is not allowed in text";
        return NULL;
    }
    if (encoding == PG_SQL_ASCII) {
        return bytes;
    }
    if (!pg_verify_mbstr(PG_UTF8, bytes, size, true)) {
        *problem = "it is not valid UTF-8";
        return NULL;
    }
    if (encoding == PG_UTF8 || size == 0) {
        return bytes;
    }
    conversion = FindDefaultConversionProc(PG_UTF8, encoding);
    if (!OidIsValid(conversion)) {
        *problem = psprintf("there is no conversion from UTF-8 to %s", GetDatabaseEncodingName());
        return NULL;
    }
    out = palloc((Size)size * MAX_CONVERSION_GROWTH + 1);
    done =
        pg_do_encoding_conversion_buf(conversion, PG_UTF8, encoding, (unsigned char *)bytes, size,
                                      (unsigned char *)out, size * MAX_CONVERSION_GROWTH + 1, true);
    if (done < size) {
        *problem = describe_character(bytes + done, bytes + size);
        pfree(out);
        return NULL;
    }
    *out_size = strlen(out);
    return out;
}

/* These encodings order their characters as Unicode does, so their byte order is the cluster's. */
bool text_order_is_cluster_order(void)
{
    int encoding = GetDatabaseEncoding();

    return encoding == PG_UTF8 || encoding == PG_LATIN1 || encoding == PG_SQL_ASCII;
}
