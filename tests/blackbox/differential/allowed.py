"""The permitted differences between a direct connection and the pooler in transaction mode. docs/design/pooler-equivalence.md has the same list.

Code that tolerates a difference, or avoids generating it, cites the identifier.
"""

ALLOWED = {
    "backend-identity":
        "`pg_backend_pid()`, `pg_stat_activity`, `pg_prepared_statements`, the name of the temporary schema, `LOG` and `DEBUG` messages, "
        "`idle_session_timeout`, a `CONNECTION LIMIT` above zero and a sequence's `CACHE` apply to the server connection, not to the client.",
    "indirect-calls":
        "Unless `session_tracking = server` is set, a client can lose the session state of a function that has the name of a built-in one.",
    "login-revoked":
        "While PostgreSQL refuses a role's logins, its connected clients share the existing server connections or receive the login error. The "
        "pooler tries again after `server_login_retry`. A client whose current role has been dropped or revoked can be disconnected.",
    "login-warnings":
        "Clients receive no warnings about invalid role defaults. The startup parameters `transaction_isolation`, `transaction_read_only` and "
        "`transaction_deferrable`, which have no lasting effect, are not validated. The others are applied by `SET`, so they do not affect which "
        "libraries are preloaded, a missing library is reported before them, a missing tablespace is an error, and `session_authorization` takes "
        "effect.",
    "late-login":
        "If an entry follows a cluster and no server has checked a login within 200 ms, the pooler admits the client. The reported parameters "
        "can then differ, and the first statement brings the right ones or the error.",
    "role-defaults":
        "`ALTER ROLE` and `ALTER DATABASE` also change the default settings of clients that are already connected.",
    "custom-parameters":
        "A custom parameter that the session has not set can read as an empty string instead of NULL or an error, and the reverse. One whose "
        "name appears in no SQL text, value or function definition can be lost between transactions.",
    "function-reset":
        "A function that resets a startup parameter selects the server's default until the transaction ends, or permanently for a custom parameter, "
        "one that already had that value, and a role that has a default for the user or database. If it sets the role to `none`, the startup role "
        "returns after the transaction. The default of a setting such as `TimeZone` also remains if a statement later in the same pipeline has to be "
        "prepared again.",
    "sequence-values":
        "`lastval()` and `currval()` can fail after the client has changed server connections.",
    "ambiguous-reset":
        "A query that may reset a startup parameter fails with 0A000 if the end of its quoted text depends on a setting or the encoding.",
    "reparse":
        "PostgreSQL parses a prepared statement again after events such as DDL, under the settings of that time. If the client has changed a "
        "setting such as `DateStyle` since its Parse, the statement's constants can follow either value. A statement can see a new temporary "
        "table sooner. Once SQL has named a driver's statement, `EXECUTE` can return changed columns instead of error 0A000. If its table no "
        "longer exists, the error comes as soon as SQL names it.",
    "hidden-block":
        "With transaction recovery, an autocommit write runs in a transaction block of the pooler. It can see a later `statement_timestamp()`, "
        "another `current_query()` in deferred triggers, an assigned transaction ID and another `idle_in_transaction_session_timeout`. It "
        "commits only when the pooler has received its results.",
    "extra-errors":
        "An unnamed statement that was bound together with its Parse does not exist in the next transaction. In a failed transaction, any use of"
        " a prepared statement can return 25P02. A Bind with the wrong number of parameters can return another error. Whether `SET temp_buffers`"
        " fails depends on the server connection's earlier temporary tables.",
    "parameter-reports":
        "On PostgreSQL 13, which reports each change of a parameter at once, the pooler can omit, repeat or delay a ParameterStatus message. "
        "The client has the same values when ReadyForQuery arrives.",
}

# Whole families of statements that the tests leave out, each with the difference that it would show.
EXCLUDED_FAMILIES = {"shadowing": "indirect-calls", "custom_unset": "custom-parameters", "alter_role_live": "role-defaults"}
