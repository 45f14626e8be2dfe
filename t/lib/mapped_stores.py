"""Programs that share a mapped file. Each line of input is a Python expression over the functions
below, and gets one line of output: the result, or the name of the error.

LMDB and Berkeley DB are called through ctypes, because the tests need neither library's bindings.
Berkeley DB's methods are reached by the names that its library exports."""
import ctypes
import errno
import fcntl
import mmap
import os
import sys
from ctypes import byref, c_char_p, c_size_t, c_uint, c_void_p

DB_CREATE, DB_INIT_CDB, DB_INIT_MPOOL = 0x1, 0x80, 0x400
kept = {}


class Value(ctypes.Structure):
    """MDB_val."""

    _fields_ = [("size", c_size_t), ("data", c_char_p)]


def check(status):
    """Both libraries return an errno."""
    if status != 0:
        raise OSError(status, "")


def lmdb_open(path):
    """Opens an environment."""
    library, env = ctypes.CDLL("liblmdb.so.0"), c_void_p()
    check(library.mdb_env_create(byref(env)))
    check(library.mdb_env_open(env, path.encode(), 0, 0o644))
    kept["lmdb"] = library, env


def lmdb_put(key):
    """Commits a key, and returns the number of keys."""
    (library, env), txn, dbi = kept["lmdb"], c_void_p(), c_uint()
    value, stat = Value(len(key), key.encode()), (c_size_t * 5)()
    check(library.mdb_txn_begin(env, None, 0, byref(txn)))
    check(library.mdb_dbi_open(txn, None, 0, byref(dbi)))
    check(library.mdb_put(txn, dbi, byref(value), byref(value), 0))
    check(library.mdb_stat(txn, dbi, stat))
    check(library.mdb_txn_commit(txn))
    return stat[4]


def berkeley_open(path):
    """Creates or joins an environment."""
    library, env = ctypes.CDLL("libdb-5.3.so"), c_void_p()
    check(library.db_env_create(byref(env), 0))
    flags = DB_CREATE | DB_INIT_CDB | DB_INIT_MPOOL
    check(library["__env_open_pp"](env, path.encode(), flags, 0o644))


def map_file(path):
    """Opens and maps the file, but touches no page."""
    kept["file"] = os.open(path, os.O_RDWR)
    kept["map"] = mmap.mmap(kept["file"], 0)


def create_map(path):
    """The same for a file that may be new."""
    kept["file"] = os.open(path, os.O_RDWR | os.O_CREAT)
    os.ftruncate(kept["file"], mmap.PAGESIZE)
    kept["map"] = mmap.mmap(kept["file"], 0)


def write(path, flags):
    """Writes a byte to a file that is opened with these flags."""
    file = os.open(path, flags)
    try:
        os.write(file, b"x")
    finally:
        os.close(file)


def map_again():
    """Maps the file once more, which makes the kernel write its changed pages back."""
    kept["other map"] = mmap.mmap(kept["file"], 0)


def peek(offset=0):
    """Returns a byte."""
    return kept["map"][offset]


def poke(value, offset=0):
    """Sets a byte."""
    kept["map"][offset] = value


def sync():
    """Calls msync."""
    kept["map"].flush()


def lock(kind, size):
    """Sets an fcntl lock: LOCK_SH, LOCK_EX or LOCK_UN."""
    fcntl.lockf(kept["file"], getattr(fcntl, kind), size)


def main():
    """Answers until the input ends."""
    for line in sys.stdin:
        try:
            results = [eval(part) for part in line.split("; ")]
            print("ok" if results[-1] is None else results[-1], flush=True)
        except OSError as error:
            print(errno.errorcode.get(error.errno, error.errno), flush=True)


main()
