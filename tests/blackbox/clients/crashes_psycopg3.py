"""Executes the requests of crash_clients.py, which describes the protocol. crashes_psycopg3.py PORT URL…"""
import socket
import sys
import threading

import psycopg


def execute(connection, sql, parameter):
    if sql == "begin":
        connection.autocommit = False
    elif sql in ("commit", "rollback"):
        getattr(connection, sql)()
    else:
        cursor = connection.execute(sql.replace("$1", "%s"), [int(parameter)] if parameter else None)
        return f"{cursor.rowcount}\t" + (",".join(str(row[0]) for row in cursor) if cursor.description else "")
    return "0\t"


def serve(connection, control):
    for line in control.makefile():
        try:
            response = "00000\t" + execute(connection, *line.rstrip("\n").split("\t"))
        except psycopg.Error as error:
            response = f"{error.sqlstate or 'none'}\t0\t{error}"
        control.sendall(response.replace("\n", " ").encode() + b"\n")


for url in sys.argv[2:]:
    threading.Thread(target=serve, args=(psycopg.connect(url, autocommit=True), socket.create_connection(("127.0.0.1", int(sys.argv[1]))))).start()
