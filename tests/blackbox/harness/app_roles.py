"""Runs `pgdba app`, and connects with the roles that it returns."""
import psycopg


def app(cluster, *words, **options):
    return cluster.run("app", *words, "--name", cluster.name, "-o", "json", **options).json()


def connect(role, url="url", **options):
    return psycopg.connect(role[url], password=role["password"], autocommit=True, connect_timeout=30, **options)


def query(role, sql, url="url", **options):
    with connect(role, url, **options) as connection:
        cursor = connection.execute(sql)
        return cursor.fetchone() if cursor.description else None
