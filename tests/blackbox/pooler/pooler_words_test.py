"""What scripts and monitoring match: log lines and errors, in PgBouncer's words.

The table is what PgBouncer 1.26.1 says to the same things (1.25's where they differ). Where ours says more, that is behind these words."""
import re
import signal

import psycopg

from harness import ports, wire
from harness.pooler import Pooler, console, open_folder, running_postgres
from harness.wire import Failed, Wire

FAILED = "password authentication failed"
NOT_HERE = 'database "does_not_exist" does not exist'
NOT_READY = "client disconnect while server was not ready"

# What is done: what the client hears, and lines of the log. C: and S: stand for "C-0x1a: " and "S-0x1b: ", @ for "@127.0.0.1:PORT".
# `end WHO: TEXT` are the two lines of a client that is sent away with this text.
WORDS = {
    "a login": ("", ["LOG C: app/postgres@ login attempt: db=app user=postgres tls=no replication=no",
                     "LOG S: app/postgres@ new connection to server (from 127.0.0.1:",
                     "LOG C: app/postgres@ closing because: client close request (age="]),
    "a server that is ended": ("", ["WARNING S: app/postgres@ FATAL: terminating connection due to administrator command",
                                    "LOG S: app/postgres@ closing because: server conn crashed? (age="]),
    "no user": ("no username supplied", ["end (nodb)/(nouser): no username supplied"]),
    "unknown parameter": ("unsupported startup parameter: nosuch", ["WARNING C: untracked/postgres@ unsupported startup parameter: nosuch=7",
                                                                    "end untracked/postgres: unsupported startup parameter: nosuch"]),
    "gone without a word": ("", ["LOG C: app/postgres@ closing because: client unexpected eof (age="]),
    "wrong password, SCRAM": ("SASL authentication failed", [f"ERROR C: app/scram@ {FAILED}", "end app/scram: SASL authentication failed"]),
    "wrong password, md5": (FAILED, [f"end app/hashed: {FAILED}"]),
    "wrong password, plain": (FAILED, [f"end app/plain: {FAILED}"]),
    "unknown user, SCRAM": ("SASL authentication failed", ["no such user: noscram", "end (nodb)/noscram: SASL authentication failed"]),
    "unknown user, md5": (FAILED, ["no such user: nohashed", f"end (nodb)/nohashed: {FAILED}"]),
    "unknown user, trust": ('"trust" authentication failed', ["no such user: stranger", 'end (nodb)/stranger: "trust" authentication failed']),
    "unknown database": ("no such database: nosuch", ["LOG C: (nodb)/postgres@ login failed: db=nosuch user=postgres",
                                                      "end (nodb)/postgres: no such database: nosuch"]),
    "unknown database, wrong password": ("SASL authentication failed", ["end (nodb)/scram: SASL authentication failed"]),
    "rule says reject": ("login rejected", ["end app/rejected: login rejected"]),
    "no rule": ("no authentication method is found", ["end unruled/postgres: no authentication method is found"]),
    "protocol 2": ("old V2 protocol not supported", ["end (nodb)/(nouser): old V2 protocol not supported"]),
    "no message": ("unknown pkt", ["end app/postgres: unknown pkt"]),
    "too many of a database": ("client connections exceeded (max_db_client_connections)", ["client connections exceeded (max_db_client_connections) (age="]),
    "too many of a user": ("client connections exceeded (max_user_client_connections)", ["client connections exceeded (max_user_client_connections) (age="]),
    "server knows no such database": (NOT_HERE, [f"WARNING server login failed: FATAL {NOT_HERE}", f"LOG S: nodb/postgres@ closing because: {NOT_HERE} (age=",
                                                 f"end nodb/postgres: {NOT_HERE}"]),
    "auth_dbname is the console": ("bouncer config error", [
        'ERROR C: (nodb)/stranger@ cannot use the reserved "pgbouncer" database as an auth_dbname', "end (nodb)/stranger: bouncer config error"]),
    "replication is refused": ("login failed", ["login attempt: db=app user=single tls=no replication=database", "ERROR S: login failed: FATAL: ",
                                                "LOG S: app/single@ closing because: login failed (age=",
                                                "LOG C: app/single@ closing because: login failed (age="]),
    "a spelling of a setting": ("", ["DEBUG S: app/postgres@ varcache_apply: SET DateStyle='ISO';",
                                     "DEBUG C: app/postgres@ varcache_set_canonical: setting DateStyle to its canonical version ISO -> ISO, MDY"]),
    "server refuses the password": ('password authentication failed for user "typo"', [
        'WARNING server login failed: FATAL password authentication failed for user "typo"']),
    "server wants a password that is none": ("server login failed: wrong password type", [
        "ERROR S: hash/hash@ cannot do SCRAM authentication: wrong password type", "LOG S: hash/hash@ closing because: failed to answer authreq (age=",
        "end hash/postgres: server login failed: wrong password type"]),
    "statement mode": ("transaction blocks not allowed in statement pooling mode", [
        "end statements/postgres: transaction blocks not allowed in statement pooling mode"]),
    "gone in a transaction": ("", [f"LOG S: app/postgres@ closing because: {NOT_READY} (age="]),
    "cancel": ("canceling statement due to user request", ["closing because: successfully sent cancel request (age="]),
    "cancel with a wrong key": ("", ["LOG C: (nodb)/(nouser)@ closing because: failed cancel request (age="]),
    # Each takes a few seconds: they begin together.
    "query_timeout": ("query timeout", ["end app/slow: query timeout", "LOG S: app/slow@ closing because: query timeout (age="]),
    "idle_transaction_timeout": ("idle transaction timeout", ["end app/idle: idle transaction timeout"]),
    "transaction_timeout": ("transaction timeout", ["end app/long: transaction timeout"]),
    "client_idle_timeout": ("client_idle_timeout", ["end app/lazy: client_idle_timeout"]),
    "client_login_timeout": ("client_login_timeout", ["end (nodb)/(nouser): client_login_timeout"]),
    "no server there": ("query_wait_timeout", ["LOG S: closed/postgres@ closing because: connect failed", "end closed/postgres: query_wait_timeout"]),
    "no such host": ("query_wait_timeout", ["WARNING DNS lookup failed: not..a.name: ", "closing because: server DNS lookup failed"]),
    # Orders.
    "not an administrator": ("not allowed", ["end pgbouncer/postgres: not allowed"]),
    "FOO": ("invalid command 'FOO', use SHOW HELP;", ["ERROR invalid command 'FOO', use SHOW HELP;",
                                                      "WARNING C: pgbouncer/admin@ pooler error: invalid command 'FOO', use SHOW HELP;"]),
    "DISABLE app": ("", ["LOG DISABLE 'app' command issued"]),
    "login while disabled": ('database "app" is disabled', ['end app/postgres: database "app" is disabled']),
    "ENABLE app": ("", ["LOG ENABLE 'app' command issued"]),
    "RECONNECT": ("", ["LOG RECONNECT command issued", "closing because: database configuration changed (age="]),
    "PAUSE": ("", ["LOG PAUSE command issued", "LOG S: app/postgres@ closing because: pause mode (age="]),
    "PAUSE again": ("already suspended/paused", ["ERROR already suspended/paused"]),
    "RESUME": ("", ["LOG RESUME command issued"]),
    "RESUME again": ("pooler is not paused/suspended", ["ERROR pooler is not paused/suspended"]),
    "RESUME app": ("database app is not paused", ["ERROR database app is not paused"]),
    "KILL app": ("database removed", ["LOG KILL 'app' command issued", "end app/postgres: database removed",
                                      "LOG S: app/postgres@ closing because: database removed (age="]),
    "KILL_CLIENT": ("admin forced disconnect", ["end app/postgres: admin forced disconnect"]),
    "KILL_CLIENT 1": ("client not found", ["ERROR client not found"]),
    "SET nosuch=1": ("SET failed", ["ERROR SET failed"]),
    "WAIT_CLOSE app": ("", ["LOG WAIT_CLOSE 'app' command issued"]),
    "RELOAD": ("", ["LOG RELOAD command issued"]),
    "RELOAD with a mistake": ("RELOAD failed, see logs for additional details", [
        'ERROR invalid value "x" for parameter query_timeout in configuration (',
        "config file loading failed", "ERROR RELOAD Failed, see logs for more details"]),
    "RELOAD without a database": ("database removed", ["WARNING dropping database 'leaves' as it does not exist anymore or inactive auto-database",
                                                       "closing because: database removed"]),
    "max_client_conn": ("no more connections allowed (max_client_conn)", ["no more connections allowed (max_client_conn) (age="]),
    "unused": ("", ["closing because: server idle timeout (age=", "LOG cleaning up idle pool for user scram on db app because: pool idle timeout (age= "]),
    "figures": ("", ["LOG stats: "]),
    "SIGUSR1": ("", ["LOG got SIGUSR1, pausing all activity"]),
    "SIGUSR2": ("", ["LOG got SIGUSR2, continuing from PAUSE"]),
    "SIGHUP": ("", ["LOG got SIGHUP, re-reading config"]),
    "SIGINT": ("", ["LOG got SIGINT, shutting down, waiting for all servers connections to be released", "LOG server connections dropped, exiting"]),
    "start": ("", ["LOG kernel file descriptor limit: ", "LOG listening on 127.0.0.1:", "LOG process up: PgBouncer 1."]),
}

RULES = """
host all scram,noscram all scram-sha-256
host all hashed,nohashed all md5
host all plain all password
host all rejected all reject
host unruled nobody all trust
host app,asks,untracked,statements,nodb,typo,hash,closed,nowhere,full,leaves,nosuch,pgbouncer all all trust
"""
USERS = {"postgres": "", "admin": "", "scram": "right", "hashed": "right", "plain": "right", "rejected": "", "slow": "", "idle": "", "long": "", "lazy": "",
         "single": "", "typo": "wrong", "hash": "md5" + "a" * 32}


def heard(action):
    """The error that a client gets, and nothing if it gets none."""
    try:
        action()
    except Failed as failed:
        return failed.words
    except TimeoutError:
        return "nothing for too long"
    except psycopg.Error as error:
        return str(error).split("FATAL:  ")[-1].strip()
    return ""


def told(client):
    return heard(lambda: client.until("Z"))


def lines_of(text):
    """Without what differs from run to run."""
    text = re.sub(r"(?m)^\S+ \S+ \S+ \[\d+\] ", "", text)
    return re.sub(r"([/@]\S*)@127\.0\.0\.1:\d+ ", r"\1@ ", re.sub(r"\b([CS])-0x[0-9a-f]+: ", r"\1: ", text)).splitlines()


def expected(lines):
    for line in lines:
        who, ended, words = line.partition(": ")
        if who.startswith("end ") and ended:
            yield f"LOG C: {who[4:]}@ closing because: {words}"
            yield f"WARNING C: {who[4:]}@ pooler error: {words}"
        else:
            yield line


def begin(pooler, directory):
    """What takes a few seconds by itself: each client waits for its own end."""
    slow, idle, long, lazy = (Wire(pooler.port, user, "app", seconds=30) for user in ("slow", "idle", "long", "lazy"))
    slow.send(wire.query("select pg_sleep(90)"))
    idle.sql("begin")
    long.sql("begin")
    closed, nowhere, mute = (Wire(pooler.port, login=False, seconds=30) for _ in range(3))
    closed.send(wire.startup("postgres", "closed"))
    nowhere.send(wire.startup("postgres", "nowhere"))
    mute.send(b"\0")
    return {"query_timeout": slow, "idle_transaction_timeout": idle, "transaction_timeout": long, "client_idle_timeout": lazy, "no server there": closed,
            "no such host": nowhere, "client_login_timeout": mute}


def by_hand(pooler, *messages, **login):
    with Wire(pooler.port, **login) as client:
        client.send(*messages)
        client.finish()


def two(pooler, user, database):
    with Wire(pooler.port, user, database), Wire(pooler.port, user, database):
        pass


def cancel(pooler, postgres, key=None):
    with Wire(pooler.port, database="app") as client:
        if key:
            client.key = key
            return client.cancel()
        client.send(wire.query("select pg_sleep(60)"))
        postgres.wait_sleeping("select pg_sleep(60)")
        client.cancel()
        client.finish()


def end_servers(pooler, postgres):
    postgres.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'postgres' AND backend_type = 'client backend'"
                 " AND pid <> pg_backend_pid()")
    pooler.wait_logged("server conn crashed")


def logins(pooler, postgres, said):
    def login(user="postgres", database="app", password="wrong"):
        return lambda: pooler.connect(database, user=user, password=password).close()

    said["a login"] = heard(login())
    said["no user"] = heard(lambda: by_hand(pooler, wire.startup(""), login=False))
    said["unknown parameter"] = heard(lambda: by_hand(pooler, wire.startup(database="untracked", nosuch="7"), login=False))
    said["gone without a word"] = heard(lambda: Wire(pooler.port, database="app").close())
    for method, user in {"SCRAM": "scram", "md5": "hashed", "plain": "plain"}.items():
        said[f"wrong password, {method}"] = heard(login(user))
    said["unknown user, SCRAM"] = heard(login("noscram"))
    said["unknown user, md5"] = heard(login("nohashed"))
    said["unknown user, trust"] = heard(login("stranger"))
    said["unknown database"] = heard(login(database="nosuch"))
    said["unknown database, wrong password"] = heard(login("scram", "nosuch"))
    said["rule says reject"] = heard(login("rejected"))
    said["no rule"] = heard(login(database="unruled"))
    said["protocol 2"] = heard(lambda: by_hand(pooler, b"\0\0\1\x28\0\2\0\0" + bytes(288), login=False))
    said["no message"] = heard(lambda: by_hand(pooler, b"\1\0\0\0\5a", database="app"))
    said["too many of a database"] = heard(lambda: two(pooler, "postgres", "full"))
    said["too many of a user"] = heard(lambda: two(pooler, "single", "app"))
    said["server knows no such database"] = heard(login(database="nodb"))
    said["auth_dbname is the console"] = heard(login("stranger", "asks"))
    said["replication is refused"] = heard(lambda: pooler.connect("app", user="single", replication="database"))
    console(pooler, "SET verbose=1")
    said["a spelling of a setting"] = heard(lambda: pooler.value(dbname="app", options="-c DateStyle=ISO"))
    console(pooler, "SET verbose=0")
    said["server refuses the password"] = heard(login(database="typo"))
    said["server wants a password that is none"] = heard(login(database="hash"))
    said["not an administrator"] = heard(login(database="pgbouncer"))
    said["statement mode"] = heard(lambda: by_hand(pooler, wire.query("begin"), database="statements"))
    with Wire(pooler.port, database="app") as client:
        client.sql("begin")
    said["gone in a transaction"] = ""
    said["cancel"] = heard(lambda: cancel(pooler, postgres))
    said["cancel with a wrong key"] = heard(lambda: cancel(pooler, postgres, b"\1" * 8))


def orders(pooler, said):
    def order(text, name=None):
        said[name or text] = heard(lambda: console(pooler, text))

    order("FOO")
    order("DISABLE app")
    said["login while disabled"] = heard(lambda: pooler.connect("app"))
    order("ENABLE app")
    for text in ("RECONNECT", "PAUSE"):
        pooler.value(dbname="app")
        order(text)
    order("PAUSE", "PAUSE again")
    order("RESUME")
    order("RESUME", "RESUME again")
    order("RESUME app")
    with Wire(pooler.port, database="app") as client:
        client.sql("select 1")
        console(pooler, "KILL app")
        said["KILL app"] = told(client)
    console(pooler, "RESUME app")
    with Wire(pooler.port, database="app") as client:
        [number] = [row["id"] for row in console(pooler, "SHOW CLIENTS") if row["database"] == "app" and row["user"] == "postgres"]
        console(pooler, f"KILL_CLIENT {number}")
        said["KILL_CLIENT"] = told(client)
    for text in ("KILL_CLIENT 1", "SET nosuch=1", "WAIT_CLOSE app", "RELOAD"):
        order(text)
    with Wire(pooler.port, database="leaves") as client:
        client.sql("select 1")
        del pooler.databases["leaves"]
        pooler.write()
        console(pooler, "RELOAD")
        said["RELOAD without a database"] = heard(lambda: client.sql("select 1"))
    pooler.write(query_timeout="x")
    order("RELOAD", "RELOAD with a mistake")
    pooler.write(query_timeout=0)


def test_words():
    with running_postgres() as postgres, open_folder() as directory:
        postgres.sql("CREATE ROLE typo LOGIN PASSWORD 'right'; CREATE ROLE hash LOGIN PASSWORD 'right'")
        for user in ("scram", "slow", "idle", "long", "lazy", "single"):
            postgres.sql(f"CREATE ROLE {user} LOGIN")
        postgres.rules("host all typo,hash all scram-sha-256", "host all all all trust")
        here, [closed] = f"host=127.0.0.1 port={postgres.port}", ports.free_ports(1)
        databases = {name: f"{here} dbname=postgres" for name in ("app", "unruled", "leaves")} | {
            "untracked": f"{here} dbname=postgres session_tracking=off", "statements": f"{here} dbname=postgres pool_mode=statement",
            "full": f"{here} dbname=postgres max_db_client_connections=1",
            "nodb": f"{here} dbname=does_not_exist", "typo": f"{here} dbname=postgres user=typo", "hash": f"{here} dbname=postgres user=hash",
            "asks": f"{here} auth_user=admin auth_dbname=pgbouncer",
            "closed": f"host=127.0.0.1 port={closed} query_wait_timeout=3", "nowhere": "host=not..a.name query_wait_timeout=3"}
        Pooler.put(f"{directory}/hba", RULES)
        pooler = Pooler(directory, databases, users="".join(f'"{name}" "{secret}"\n' for name, secret in USERS.items()), auth_type="hba",
                        auth_hba_file=f"{directory}/hba", pool_mode="transaction", admin_users="admin", client_login_timeout=5,
                        pool_idle_timeout=1, stats_period=2,
                        more="[users]\nslow = query_timeout=4\nidle = idle_transaction_timeout=4\nlong = transaction_timeout=4\n"
                             "lazy = client_idle_timeout=4\nsingle = max_user_client_connections=1")
        try:
            pooler.start()
            said = {"start": "", "unused": "", "figures": ""}
            waiting = begin(pooler, directory)
            logins(pooler, postgres, said)
            said |= {name: told(client) for name, client in waiting.items()}
            pooler.value(dbname="app")
            said["a server that is ended"] = heard(lambda: end_servers(pooler, postgres))
            orders(pooler, said)
            console(pooler, "SET server_idle_timeout=1")  # not earlier: the steps above need their idle servers
            pooler.value(dbname="app", user="scram", password="right")
            pooler.wait_logged("closing because: server idle timeout")
            pooler.wait_logged("cleaning up idle pool for user scram")
            pooler.wait_logged("LOG stats: ")
            with Wire(pooler.port, database="app"):
                console(pooler, "SET max_client_conn=1")
                said["max_client_conn"] = heard(lambda: pooler.connect("app"))
            for number, name in ((signal.SIGUSR1, "SIGUSR1"), (signal.SIGUSR2, "SIGUSR2"), (signal.SIGHUP, "SIGHUP"), (signal.SIGINT, "SIGINT")):
                pooler.send(number)
                pooler.wait_logged(f"got {name}")
                said[name] = ""
            assert pooler.ended() == 0
            lines = lines_of(pooler.logged())
        finally:
            pooler.stop()
    assert said.keys() == WORDS.keys()
    wrong = [f"{name}: a client hears {said[name]!r}" for name, (words, _) in WORDS.items()
             if not (said[name].startswith(words) if words else said[name] == "")]
    wrong += [f"{name}: the log lacks {line!r}" for name, (_, wanted) in WORDS.items() for line in expected(wanted) if not any(line in each for each in lines)]
    assert not wrong, "\n".join([*wrong, "", *lines])


def test_who_is_refused_finds_it_in_the_log():
    """At once: scripts look there for the cause of an error that they just got."""
    with open_folder() as directory:
        pooler = Pooler(directory, {"app": "host=127.0.0.1 port=1"}, users='"postgres" ""\n"admin" ""\n', admin_users="admin", stats_period=3600)
        try:
            pooler.start()
            late = []
            for number in range(300):
                words = f"no such database: nosuch{number}"
                assert words in heard(lambda: pooler.connect(f"nosuch{number}"))
                late += [] if words in pooler.logged() else [words]
                order = f"no such database: none{number}"
                assert order in heard(lambda: console(pooler, f"PAUSE none{number}"))
                late += [] if order in pooler.logged() else [order]
            assert not late
        finally:
            pooler.stop()
