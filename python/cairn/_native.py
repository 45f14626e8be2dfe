"""Loads libcairn, and declares the part of cairn.h that the package uses.

The names are those of the header. A test compares the constants and structs with the compiler's.
"""

import os
from ctypes import (
    CDLL, CFUNCTYPE, POINTER, PyDLL, Structure, c_bool, c_char, c_char_p, c_int, c_int64, c_size_t,
    c_uint32, c_uint64, c_void_p,
)
from typing import Any

NO_MEMORY, KEY_EMPTY, KEY_TOO_LONG = -3, -20, -21
NOT_FOUND, EXISTS, CONDITION_FAILED, LIMIT, TIMEOUT, BUSY = -23, -24, -25, -26, -41, -42
CANCELLED, UNKNOWN_OUTCOME, ABORTED, FENCED = -46, -47, -51, -53
GET, GET_META, PUT, DELETE, SETATTR = 0, 1, 2, 3, 4
IF_ABSENT, IF_VERSION = 1, 2
ATTR_MODE, ATTR_UID, ATTR_GID, ATTR_EXPIRES, ATTR_TTL = 1, 2, 4, 32, 64
ATTR_UNFINISHED, WRITER_SILENT_MS = 128, 35_000
CHANGE_DELETE, CHANGE_READY = 2, 5
SNAPSHOT = 3
END_KEPT = -1  # as an unsigned number
LARGE = 0x4C524731
VALUE_BYTES_MAX = 8 << 20
TXN_ID_BYTES = 96

# The wait hook ignores its three arguments, which the calling conventions of Linux allow.
Hook = CFUNCTYPE(c_int)
# Bytes that the library returns. Unlike a c_char_p, they do not end at a zero.
Bytes = POINTER(c_char)


def _struct(name: str, /, **fields: Any) -> Any:
    return type(name, (Structure,), {"_fields_": list(fields.items())})


ErrorInfo = _struct(
    "cairn_error_info", name=c_char_p, text=c_char_p, sqlstate=c_char_p, errno_value=c_int,
    exit_code=c_int, is_retryable=c_bool)
Options = _struct(
    "cairn_options", endpoints=c_char_p, program=c_char_p, timeout_ms=c_uint32, wait=Hook,
    wait_ctx=c_void_p, beside=c_void_p)
Tls = _struct("cairn_tls", ca=c_char_p, cert=c_char_p, key=c_char_p)
Identity = _struct("cairn_identity", token=c_char_p, token_file=c_char_p, user=c_char_p)
Cluster = _struct("cairn_cluster", endpoints=c_char_p, tls=Tls, identity=Identity)
Attributes = _struct(
    "cairn_attributes", mask=c_uint32, mode=c_uint32, uid=c_uint32, gid=c_uint32, flags=c_uint32,
    form=c_uint32, mtime_us=c_uint64, expires_at_us=c_uint64)
Meta = _struct(
    "cairn_meta", version=c_uint64, time_us=c_uint64, size=c_uint64, attributes=Attributes,
    id=c_uint64, ctime_us=c_uint64)
Request = _struct(
    "cairn_request", verb=c_int, key=c_char_p, key_size=c_size_t, value=c_char_p,
    value_size=c_size_t, condition=c_int, version=c_uint64, attributes=Attributes,
    consistency=c_int, timeout_ms=c_uint32, fence=c_uint64, ack=c_int, id=c_uint64,
    ctime_us=c_uint64, ancestors=c_void_p, ancestor_count=c_size_t, claim=c_char_p)
Request.snapshot = Request.fence  # members of one union
Result = _struct(
    "cairn_result", status=c_int, value=Bytes, value_size=c_size_t, meta=Meta, existed=c_bool,
    staleness_ms=c_uint64)
Check = _struct(
    "cairn_check", key=c_char_p, key_size=c_size_t, condition=c_int, version=c_uint64,
    value=c_char_p, value_size=c_size_t, id=c_uint64)
Transaction = _struct(
    "cairn_transaction", checks=POINTER(Check), check_count=c_size_t, writes=POINTER(Request),
    write_count=c_size_t, reads=c_void_p, read_count=c_size_t, timeout_ms=c_uint32,
    ranges=c_void_p, range_count=c_size_t, moves=c_void_p, move_count=c_size_t, claim=c_char_p)
Commit = _struct("cairn_commit", time=c_uint64, partition=c_uint32)
Outcome = _struct(
    "cairn_outcome", status=c_int, failed=c_size_t, version=c_uint64, reads=c_void_p,
    id=c_char * TXN_ID_BYTES, commit=Commit)
ScanOptions = _struct(
    "cairn_scan_options", from_=c_char_p, to=c_char_p, from_size=c_size_t, to_size=c_size_t,
    prefix=c_char_p, prefix_size=c_size_t, reverse=c_bool, limit=c_uint64, page_entries=c_uint32,
    keys_only=c_bool, meta_only=c_bool, references=c_bool, consistency=c_int, timeout_ms=c_uint32,
    snapshot=c_uint64, partitions=c_uint32, shape=c_char_p, shape_from=c_uint32)
Entry = _struct(
    "cairn_entry", key=Bytes, key_size=c_size_t, value=Bytes, value_size=c_size_t, meta=Meta)
WatchOptions = _struct(
    "cairn_watch_options", prefix=c_char_p, prefix_size=c_size_t, key=c_char_p, key_size=c_size_t,
    since=c_char_p, initial=c_bool, meta_only=c_bool, timeout_ms=c_uint32)
Change = _struct(
    "cairn_change", kind=c_int, key=Bytes, key_size=c_size_t, value=Bytes, value_size=c_size_t,
    meta=Meta, has_expired=c_bool)
LockOptions = _struct(
    "cairn_lock_options", key=c_char_p, key_size=c_size_t, is_shared=c_bool, is_try=c_bool,
    ttl_ms=c_uint32, timeout_ms=c_uint32, owner=c_char_p)


def _load() -> CDLL:
    # `make install` links the library into the package, and does not run ldconfig.
    soname = "libcairn.so.1"
    named = os.environ.get("CAIRN_LIBRARY")
    usual = [os.path.join(os.path.dirname(__file__), soname), soname, f"/usr/local/lib/{soname}"]
    problems = []
    for path in [named] if named else usual:
        try:
            library = CDLL(path)
        except OSError as error:
            problems.append(str(error))
            continue
        if hasattr(library, "cairn_check_writer"):  # the newest function that is used
            return library
        problems.append(f"{path} is too old")
    advice = ("cairn needs libcairn 0.8.0 or later: install the package libcairn1, run "
              f"`make install` in Cairn's source, or set CAIRN_LIBRARY to the path of {soname}")
    if not named and os.path.exists(usual[0]):
        advice = ("cairn cannot load its own libcairn, which needs OpenSSL 3 and a glibc as new as "
                  "where it was built: install OpenSSL 3, or build Cairn on this system")
    raise ImportError(f"{advice} ({'; '.join(problems)})")


_library = _load()


def _function(name: str, result: Any, *arguments: Any) -> Any:
    """Declare a function. An argument that is a struct stands for a pointer to it."""
    function = _library[f"cairn_{name}"]
    function.restype = result
    function.argtypes = [POINTER(a) if issubclass(a, Structure) else a for a in arguments]
    return function


_Out = POINTER(c_void_p)
error = _function("error", POINTER(ErrorInfo), c_int)
cluster_find = _function("cluster_find", c_int, Cluster, Cluster, c_char_p)
cluster_free = _function("cluster_free", None, Cluster)
open_cluster = _function("open_cluster", c_int, Cluster, Options, _Out, c_char_p)
close = _function("close", None, c_void_p)
last_error = _function("last_error", c_char_p, c_void_p)
fd = _function("fd", c_int, c_void_p)
timeout_ms = _function("timeout_ms", c_int, c_void_p)
step = _function("step", c_int, c_void_p)
delay_hook = _function("delay_hook", None, c_void_p, c_uint32)
silence_ms = _function("silence_ms", c_uint64, c_void_p, POINTER(c_char_p))
call_many = _function("call_many", c_int, c_void_p, Request, c_size_t, Result)
check_listing = _function("check_listing", c_int, c_void_p, c_char_p, c_size_t)
check_writer = _function("check_writer", c_int, c_void_p, c_uint64, POINTER(c_uint64))
file_id = _function("file_id", c_uint64, c_char_p, c_size_t, Meta)
snapshot_open = _function("snapshot_open", c_int, c_void_p, c_uint32, _Out)
snapshot_close = _function("snapshot_close", None, c_void_p)
transact = _function("transact", c_int, c_void_p, Transaction, Outcome)
outcome_free = _function("outcome_free", None, Outcome)
txn_outcome = _function("txn_outcome", c_int, c_void_p, c_char_p)
content_open = _function("content_open", c_int, c_void_p, c_char_p, c_size_t, Result, _Out)
content_size = _function("content_size", c_uint64, c_void_p)
content_read = _function("content_read", c_int64, c_void_p, c_uint64, c_void_p, c_size_t)
content_write = _function("content_write", c_int, c_void_p, c_uint64, c_char_p, c_size_t)
content_store = _function("content_store", c_int, c_void_p, Request, Result)
content_close = _function("content_close", None, c_void_p)
scan_open = _function("scan_open", c_int, c_void_p, ScanOptions, _Out)
scan_next = _function("scan_next", c_int, c_void_p, Entry)
scan_close = _function("scan_close", None, c_void_p)
watch_open = _function("watch_open", c_int, c_void_p, WatchOptions, _Out)
watch_next = _function("watch_next", c_int, c_void_p, Change, c_int)
watch_token = _function("watch_token", c_char_p, c_void_p)
watch_reference = _function("watch_reference", c_void_p, c_void_p, POINTER(c_size_t))
watch_silence_ms = _function("watch_silence_ms", c_uint64, c_void_p)
watch_close = _function("watch_close", None, c_void_p)
lock = _function("lock", c_int, c_void_p, LockOptions, _Out)
unlock = _function("unlock", c_int, c_void_p)
lock_fence = _function("lock_fence", c_uint64, c_void_p)
lock_left_ms = _function("lock_left_ms", c_uint32, c_void_p)

# The event-driven forms.
_Callback = (c_void_p, c_void_p)  # a function and its argument
_Id = POINTER(c_uint64)
cancel = _function("cancel", None, c_void_p, c_uint64)
submit_many = _function("submit_many", c_int, c_void_p, Request, c_size_t, *_Callback, _Id)
submit_check_listing = _function("submit_check_listing", c_int, c_void_p, c_char_p, c_size_t,
                                 *_Callback, _Id)
submit_check_writer = _function("submit_check_writer", c_int, c_void_p, c_uint64, *_Callback, _Id)
submit_txn_outcome = _function("submit_txn_outcome", c_int, c_void_p, c_char_p, *_Callback, _Id)
transact_begin = _function("transact_begin", c_int, c_void_p, Transaction, *_Callback, _Out)
transact_cancel = _function("transact_cancel", None, c_void_p, c_void_p)
snapshot_begin = _function("snapshot_begin", c_int, c_void_p, c_uint32, *_Callback)
snapshot_release = _function("snapshot_release", None, c_void_p, c_uint64)
snapshot_attach = _function("snapshot_attach", c_int, c_void_p, c_uint64, _Out)
snapshot_detach = _function("snapshot_detach", None, c_void_p)
content_try_read = _function("content_try_read", c_int64, c_void_p, c_uint64, c_void_p, c_size_t)
content_try_write = _function("content_try_write", c_int64, c_void_p, c_uint64, c_char_p, c_size_t)
content_fetch = _function("content_fetch", None, c_void_p, *_Callback)
content_submit = _function("content_submit", c_int, c_void_p, Request, *_Callback)
scan_try = _function("scan_try", c_int, c_void_p, Entry)
scan_fetch = _function("scan_fetch", c_int, c_void_p, *_Callback)
watch_try = _function("watch_try", c_int, c_void_p, Change)
watch_fetch = _function("watch_fetch", c_int, c_void_p, *_Callback)
lock_begin = _function("lock_begin", c_int, c_void_p, LockOptions, *_Callback, _Out)
lock_end = _function("lock_end", None, c_void_p, *_Callback)

# Gets need these three. Converting their arguments would take microseconds, so the caller must
# pass each struct with byref. PyDLL keeps Python's global lock, which is slow to get back.
call = _library.cairn_call
submit = PyDLL(_library._name).cairn_submit
result_free = PyDLL(_library._name).cairn_result_free
result_free.restype = None
