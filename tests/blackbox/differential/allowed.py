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
    "login-warnings": "Warnings about a role's invalid default settings are sent to the server connection at its login, not to each client.",
    "computed-names": "A custom parameter whose name appears in no SQL text, value or function definition can be lost between transactions.",
    "hidden-calls": "The pooler does not detect `setseed()` inside a function, or a call of a user-defined function that has the name of a "
                    "built-in one.",
    "custom-unset": "A custom parameter that the session has not set can read as an empty string instead of NULL or an error, and the "
                    "reverse.",
    "role-defaults": "`ALTER ROLE` and `ALTER DATABASE` also change the default settings of clients that are already connected.",
    "sequence-values": "`lastval()` and `currval()` can fail after the client has changed server connections. The first calls in a pool can "
                       "return another client's value.",
    "unnamed-statement": "An unnamed statement that was bound together with its Parse has to be parsed again in the next transaction.",
}

# Whole families of statements that the tests leave out, each with the difference that it would show.
EXCLUDED_FAMILIES = {"setseed": "hidden-calls", "shadowing": "hidden-calls", "custom_unset": "custom-unset", "alter_role_live": "role-defaults",
                     "sequences": "sequence-values", "unnamed": "unnamed-statement"}
