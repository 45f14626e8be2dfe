"""Uses a TDB database, and prints only what is wrong.

usage: tdb_user.py PATH store|commit|reopen|read|verify ROUNDS WRITER..."""
import os
import sys
import time

import tdb


def open_database(path):
    """Creates the database if it is missing."""
    return tdb.Tdb(path, 0, tdb.DEFAULT, os.O_RDWR | os.O_CREAT)


def key_of(writer, turn):
    """Each writer has its own keys."""
    return f"{writer}-{turn}".encode()


def value_of(key):
    """Later values are longer, so that the file keeps growing."""
    return key * (1 + 20 * int(key.split(b"-")[1]))


def write(path, way, rounds, writer):
    """Stores a record in each round, and frees the space of a shorter one."""
    database = open_database(path)
    for turn in range(rounds):
        key = key_of(writer, turn)
        if way == "commit":
            database.transaction_start()
        database.store(key, b"short")
        database.store(key, value_of(key))
        if way == "commit":
            database.transaction_commit()
        elif way == "reopen":
            database.close()
            database = open_database(path)
    database.close()


def read(path, rounds):
    """Waits for each record of writer 0 in turn."""
    database = open_database(path)
    for turn in range(rounds):
        key = key_of(0, turn)
        for _ in range(2000):
            value = database.get(key)
            if value not in (None, b"short"):
                break
            time.sleep(0.01)
        if value != value_of(key):
            print(f"{key} is wrong or missing")
            return


def verify(path, rounds, writers):
    """Fetches the records of all writers."""
    database = open_database(path)
    keys = [key_of(writer, turn) for writer in writers for turn in range(rounds)]
    wrong = [key for key in keys if database.get(key) != value_of(key)]
    if wrong:
        print(f"{len(wrong)} of {len(keys)} records are wrong or missing")


def main():
    """Runs one of the functions above."""
    path, way, rounds, *writers = sys.argv[1:]
    if way == "read":
        read(path, int(rounds))
    elif way == "verify":
        verify(path, int(rounds), writers)
    else:
        write(path, way, int(rounds), writers[0])


main()
