"""The permitted differences between a direct connection and the pooler in transaction mode. docs/pooler.md has the same list.

Code that tolerates a difference, or avoids generating it, cites the identifier.
"""

ALLOWED = {
    "backend-identity": "`pg_backend_pid()`, `pg_stat_activity`, `pg_prepared_statements` and the name of the temporary schema describe the "
                        "server connection, not the client.",
    "log-messages": "Messages of the levels `LOG` and `DEBUG` describe the work of the server connection, which includes the pooler's own queries.",
    "indirect-calls": "The pooler does not detect a change of session state by a function that the SQL text does not name, such as one called by a "
                      "trigger or a view, unless `session_tracking = server` is set.",
    "sequence-cache": "Values that a sequence preallocates with `CACHE` belong to the server connection.",
    "connection-limits": "A `CONNECTION LIMIT` above zero counts server connections, not clients.",
    "login-revoked": "A connected client whose role can no longer log in receives PostgreSQL's login error when it needs a new server connection.",
}
