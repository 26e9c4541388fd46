"""A Django application that saves an object and reloads it. libpq's environment variables name the server and the role.

    reload_django.py create|extend DATABASE      runs one of its two migrations
    reload_django.py serve DATABASE READ_NAME    runs until its input ends, and prints one line for each reload: fresh or stale

Reloads use the database name READ_NAME. The first error ends the program.
"""
import concurrent.futures
import itertools
import os
import sys
import threading

import django
from django.conf import settings
from django.db import connection, migrations, models
from django.db.migrations.state import ProjectState

THREADS = 6
command, *names = sys.argv[1:]
settings.configure(USE_TZ=True, DATABASES={alias: {"ENGINE": "django.db.backends.postgresql", "NAME": name}
                                           for alias, name in (("default", names[0]), ("reads", names[-1]))})
django.setup()
READS = "default" if names[0] == names[-1] else "reads"


class Order(models.Model):
    id = models.BigAutoField(primary_key=True)
    quantity = models.IntegerField()

    class Meta:
        app_label = "shop"


class Create(migrations.Migration):
    operations = [migrations.CreateModel("Order", [("id", models.BigAutoField(primary_key=True)), ("quantity", models.IntegerField())])]


class Extend(migrations.Migration):
    operations = [migrations.AddField("Order", "note", models.TextField(null=True)),
                  migrations.AddIndex("Order", models.Index(fields=["quantity"], name="order_quantity"))]


def migrate(migration, state):
    with connection.schema_editor() as editor:
        migration(command, "shop").apply(state, editor)


def save_and_reload(over):
    """Inserts and updates alternate."""
    try:
        for quantity in itertools.takewhile(lambda _: not over.is_set(), itertools.count()):
            if quantity % 2 == 0:
                order = Order()
            order.quantity = quantity
            order.save()
            fresh = Order.objects.using(READS).filter(pk=order.pk).first()
            os.write(sys.stdout.fileno(), b"fresh\n" if fresh and fresh.quantity == quantity else b"stale\n")
    except django.db.Error as error:
        print(repr(error), file=sys.stderr, flush=True)
        os._exit(1)  # the main thread is reading its input


def serve():
    over = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
        threads = [pool.submit(save_and_reload, over) for _ in range(THREADS)]
        sys.stdin.read()
        over.set()
    for thread in threads:
        thread.result()


if command == "create":
    migrate(Create, ProjectState())
elif command == "extend":
    migrate(Extend, Create("create", "shop").mutate_state(ProjectState()))
else:
    serve()
