"""An administrator and an application with roles of their own, so that a test can change pgdba's roles and still connect."""
import dataclasses
import itertools
import os
import subprocess

from .client import ask
from .servers import as_user
from .waiting import wait_until

_users = itertools.count(1)


class Administrator:
    """From now on, the harness connects to `cluster` as the superuser dba, in database shop."""

    def __init__(self, cluster):
        self.cluster = cluster
        primary = cluster.primary()
        for statement in ("create role dba superuser login password 'dba'", "create role shoppers", "create database shop",
                          "grant connect on database shop to shoppers", "alter role dba set statement_timeout = 0",
                          "alter role dba set default_transaction_read_only = off",
                          "alter role dba set default_transaction_isolation = 'read committed'"):
            primary.sql(statement, 60)
        passfile = os.path.join(cluster.base, "dba.pass")
        with open(os.open(passfile, os.O_CREAT | os.O_WRONLY, 0o600), "w") as file:
            file.write("*:*:*:dba:dba\n")
        cluster.endpoints = dataclasses.replace(cluster.endpoints, user="dba", database="shop", passfile=passfile)
        self.sql("create table orders (id int)", "grant all on orders to shoppers")

    def sql(self, *statements):
        primary = self.cluster.primary(60)
        return [primary.sql(statement, 60) for statement in statements][-1]

    def pooled(self, user, password, statement="select 1", database="shop"):
        return ask(f"host=127.0.0.1 port={self.cluster.pooler_port} user={user} password='{password}' dbname={database}", statement, 30)

    def application_writes(self):
        """As a new role, whose password the pooler cannot have cached."""
        user = f"app{next(_users)}"
        self.sql(f"create role {user} login password 'app' in role shoppers", f"alter role {user} set statement_timeout = 0",
                 f"alter role {user} set default_transaction_read_only = off")
        wait_until("the application writes through the pooler", 60,
                   lambda: self.pooled(user, "app", "insert into orders values (1) returning id"), every=0.5)

    def check(self):
        return self.cluster.run("status", "--check", "--timeout", 5, "--name", self.cluster.name, code=None)

    def wait_reported(self, cause, seconds=60):
        def reported():
            result = self.check()
            assert result.code != 0 and cause in result.out, result.out
            return result.out
        return wait_until(f"status --check reports {cause!r}", seconds, reported, every=0.5)

    def wait_ok(self):
        def passes():
            result = self.check()
            assert result.code == 0, result.out
            return True
        wait_until("status --check passes", 90, passes, every=0.5)

    def set_password(self, role, password, *options, code=0):
        cluster = self.cluster
        done = subprocess.run([cluster.program, "cluster", "set-password", role, "--name", cluster.name, *options], input=password + "\n",
                              capture_output=True, text=True, timeout=90, cwd="/", env=cluster.environment(), **as_user(cluster.user))
        assert done.returncode == code, done
        assert password not in done.stdout + done.stderr
        return done.stderr

    def switchover(self, code=0):
        return self.cluster.run("cluster", "switchover", "--yes", "--name", self.cluster.name, seconds=120, code=code)

    def fail_over(self):
        """Kills the primary, checks that the application can write again, and lets the former primary rejoin."""
        old = self.cluster.primary()
        self.cluster.act("kill", old.name)
        self.application_writes()
        self.cluster.act("start", old.name)
        self.cluster.wait_healthy(120)
