"""A queue of files. A job moves from new/ to a consumer's directory and to done/, and is deleted.

Jobs are submitted through a mount, SQL and HTTP. Consumers on two other mounts race for them with
mv. SQL and HTTP delete the finished ones.

    queue  One consumer gets a job, with its contents. A job is in one place, which is not before
           the last acknowledged step, and not beyond the last attempted one.
"""
import collections
import json
import os
import time
from functools import partial

from interfaces import enter, must, read, request, sql, write
from record import Failed, Worker, attempt, body, next_number, operations, own, violate

STEPS = {"job submit": 1, "job claim": 2, "job finish": 3, "job delete": 4}
PLACES = {"new": 1, "b": 2, "c": 2, "done": 3}
WAITING_MAX = 20


def contents(job):
    return body(job, 200)


def prepare():
    enter("a")
    for place in "tmp", *PLACES:
        os.makedirs("queue/" + place)


def list_by_sql(server, place):
    prefix = f"site/queue/{place}/"
    return [key.removeprefix(prefix)
            for key, in sql(server)(f"SELECT key FROM kv WHERE key LIKE '{prefix}_%'")]


def list_by_http(place):
    entries = json.loads(request("GET", f"kv?prefix=site/queue/{place}/"))["entries"]
    return [job for entry in entries if (job := entry["key"].rpartition("/")[2])]


def submit(waiting, store):
    if len(waiting) > WAITING_MAX:
        raise Failed("the queue is full")
    n = next_number("job submit")
    job = f"{own.name}-{n}"
    with attempt("job submit", job=job, n=n):
        store(job)


def submit_by_mount():
    def store(job):
        for name in os.listdir("tmp"):
            os.unlink("tmp/" + name)
        write("tmp/" + job, contents(job))
        must("mv", "tmp/" + job, "new/")

    enter("a", "queue")
    submit(os.listdir("new"), store)


def use_sql():
    for job in list_by_sql(1, "done")[:3]:
        with attempt("job delete", job=job):
            sql(1)(f"DELETE FROM kv WHERE key = 'site/queue/done/{job}'")
    submit(list_by_sql(1, "new"), lambda job: sql(1)(
        f"INSERT INTO kv (key, value) VALUES ('site/queue/new/{job}', '{contents(job).decode()}')"))


def use_http():
    for job in list_by_http("done"):
        with attempt("job delete", job=job):
            request("DELETE", "kv/site/queue/done/" + job, answers=[404])
    submit(list_by_http("new"),
           lambda job: request("PUT", "kv/site/queue/new/" + job, contents(job)))


def consume(host):
    enter(host, "queue")
    if not os.listdir(host):
        # Both consumers prefer the same job. If neither gets any, the producers stop.
        for job in sorted(os.listdir("new"))[:1]:
            with attempt("job claim", job=job, host=host):
                must("mv", "-T", "new/" + job, f"{host}/{job}")
    for job in os.listdir(host):
        if read(f"{host}/{job}") != contents(job):
            violate("queue", f"{host}/{job} has other contents at {time.time():.3f}")
        with attempt("job finish", job=job):
            must("mv", "-T", f"{host}/{job}", "done/" + job)


def judge(view):
    steps, places = collections.defaultdict(list), collections.defaultdict(list)
    for op in operations("queue-*"):
        steps[op.job].append(op)
    for place in PLACES:
        for job in os.listdir(f"{view.root}/queue/{place}"):
            places[job].append(place)
            if read(f"{view.root}/queue/{place}/{job}") != contents(job):
                view.violate("queue", f"{place}/{job} has other contents")
    for job in {*steps, *places}:
        least = max((STEPS[op.kind] for op in steps[job] if view.must_have(op)), default=0)
        most = max((STEPS[op.kind] for op in steps[job] if view.may_have(op)), default=0)
        winners = [op.host for op in steps[job] if op.kind == "job claim" and op.outcome == "ok"]
        if places[job]:
            is_right = len(places[job]) == 1 and least <= PLACES[places[job][0]] <= most
        else:
            is_right = least == 0 or most == STEPS["job delete"]
        if not is_right or len(winners) > 1:
            story = [(op.kind, op.who, round(op.begin, 3), op.outcome) for op in steps[job]]
            view.violate("queue", f"{job} is in {places[job]} after {story}")


WORKERS = [Worker("queue-mount", "a", 1.5, {"submit": submit_by_mount}),
           Worker("queue-sql", None, 1.5, {"submit": use_sql}),
           Worker("queue-http", None, 1.5, {"submit": use_http}),
           *(Worker("queue-" + host, host, 0.5, {"consume": partial(consume, host)})
             for host in "bc")]
