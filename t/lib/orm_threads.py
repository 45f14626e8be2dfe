"""Increments one row from four threads through Django and SQLAlchemy, without retries.

Prints a line for each way of doing so: its name, the increments that the row shows, and the errors.
The database comes from PGHOST, PGUSER and PGDATABASE. It needs a table counter (id, n, revision).
"""

import os
import threading
from collections.abc import Callable

import django
import sqlalchemy
from django.conf import settings
from django.db import connection, models, transaction
from sqlalchemy import orm

THREADS = 4
ROUNDS = 15

settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}}
)
django.setup()
engine = sqlalchemy.create_engine("postgresql://")


class Counter(models.Model):
    id = models.IntegerField(primary_key=True)
    n = models.IntegerField(default=0)
    revision = models.IntegerField(default=1)

    class Meta:
        app_label = "test"
        db_table = "counter"


class Mapped(orm.declarative_base()):
    __tablename__ = "counter"
    id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
    n = sqlalchemy.Column(sqlalchemy.Integer)
    revision = sqlalchemy.Column(sqlalchemy.Integer)
    __mapper_args__ = {"version_id_col": revision}


@transaction.atomic
def django_update_or_create(key: int) -> None:
    row, _ = Counter.objects.update_or_create(id=key, defaults={"revision": 1})
    row.n += 1
    row.save()


@transaction.atomic
def django_select_for_update(key: int) -> None:
    row = Counter.objects.select_for_update().get(id=key)
    row.n += 1
    row.save()


@transaction.atomic
def django_read_and_f(key: int) -> None:
    Counter.objects.get(id=key)
    Counter.objects.filter(id=key).update(n=models.F("n") + 1)


def sqlalchemy_for_update(key: int) -> None:
    with orm.Session(engine) as session, session.begin():
        session.get(Mapped, key, with_for_update=True).n += 1


def sqlalchemy_read_and_expression(key: int) -> None:
    with orm.Session(engine) as session, session.begin():
        session.get(Mapped, key)
        session.execute(sqlalchemy.update(Mapped).where(Mapped.id == key).values(n=Mapped.n + 1))


def run(increment: Callable[[int], None], key: int) -> None:
    errors: list[str] = []

    def work() -> None:
        for _ in range(ROUNDS):
            try:
                increment(key)
            except (django.db.Error, sqlalchemy.exc.SQLAlchemyError) as error:
                errors.append(repr(error))
        connection.close()

    threads = [threading.Thread(target=work) for _ in range(THREADS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    print(increment.__name__, Counter.objects.get(id=key).n, errors)


run(django_update_or_create, 0)  # the threads also race to create the row
for number, way in enumerate(
    [django_select_for_update, django_read_and_f, sqlalchemy_for_update, sqlalchemy_read_and_expression], 1
):
    Counter.objects.create(id=number)
    run(way, number)
