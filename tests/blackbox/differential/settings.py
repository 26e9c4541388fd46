"""The settable rows of the server's pg_settings, and values for each of them."""
import dataclasses

LOCALES = ("C", "POSIX", "C.UTF-8")
# Several of these leave a part of the setting unspecified, or differ from the spelling that PostgreSQL reports.
STRINGS = {
    "DateStyle": ("German", "DMY", "YMD", "iso", "SQL", "Postgres", "SQL, DMY", "ISO, MDY", "euro", "us"),
    "TimeZone": ("Asia/Tokyo", "america/new_york", "utc", "CET", "-3", "<+0530>-5:30"),
    "timezone_abbreviations": ("Default", "Australia", "India"),
    "search_path": ("tenant", "tenant, public", "reader,ann", '"$user", public', "", "public, pg_catalog", '"No Such", PUBLIC'),
    "application_name": ("", "shop", "it's", "two words", "back\\slash", "a,b", '"quoted"', "café", "n" * 70),
    "client_encoding": ("UTF8", "unicode", "utf-8", "latin1", "SQL_ASCII", "win1252"),
    "default_text_search_config": ("english", "pg_catalog.simple", "german"),
    "default_tablespace": ("", "pg_default"),
    "temp_tablespaces": ("", "pg_default"),
    "createrole_self_grant": ("", "set", "inherit, set"),
    "restrict_nonsystem_relation_kind": ("", "foreign-table", "view"),
    "dynamic_library_path": ("$libdir", "$libdir:/nonexistent"),
    "backtrace_functions": ("", "no_such_function"),
    "wal_consistency_checking": ("", "heap"),
    "lc_messages": LOCALES, "lc_monetary": LOCALES, "lc_numeric": LOCALES, "lc_time": LOCALES,
}
BOOLEANS = ("on", "off", "on", "off", "true", "false", "YES", "0")
# Statements depend on these during parsing, or their values are reported to the client. Every program uses some of them.
INFLUENTIAL = ("DateStyle", "TimeZone", "IntervalStyle", "search_path", "timezone_abbreviations", "standard_conforming_strings", "array_nulls",
               "transform_null_equals", "backslash_quote", "escape_string_warning", "xmloption", "extra_float_digits", "bytea_output",
               "application_name", "client_encoding", "default_text_search_config", "default_transaction_isolation",
               "default_transaction_read_only", "temp_buffers", "client_min_messages")


@dataclasses.dataclass(frozen=True)
class Setting:
    name: str
    values: tuple
    superuser: bool = False


def numbers(row):
    if row["name"].endswith("_timeout"):  # a timeout that expires would make the result depend on the machine's speed
        return ("10min", "1h", "900000", row["setting"])
    convert = int if row["vartype"] == "integer" else float
    current, lowest, highest = (convert(row[column]) for column in ("setting", "min_val", "max_val"))
    candidates = [current, current + 1, current * 2, current // 2] + ([current + 0.123456789] if convert is float else [])
    found = [str(number) for number in dict.fromkeys(candidates) if lowest <= number <= highest]
    return (*found, *(["2MB"] if row["unit"] in ("kB", "8kB") and lowest <= 256 and highest >= 2048 else []))


def values_of(row):
    if row["name"] == "standard_conforming_strings" and row["major"] >= "19":  # it rejects the other value
        return ("on", "true", "YES")
    if row["vartype"] == "bool":
        return BOOLEANS
    if row["vartype"] == "enum":
        choices = row["choices"].split(",")
        return (*choices, choices[0].upper())
    if row["vartype"] == "string":
        return STRINGS.get(row["name"], (row["setting"],))
    return numbers(row)


def read_settings(connection):
    """By name. Settings of loadable modules are left out, because they exist only after the module is loaded."""
    rows = connection.table("select name, setting, vartype, context, unit, min_val, max_val, array_to_string(enumvals, ',') as choices,"
                            " current_setting('server_version_num')::int / 10000 as major"
                            " from pg_settings where context in ('user', 'superuser') and name not like '%.%' order by name")
    return {row["name"]: Setting(row["name"], values_of(row), row["context"] == "superuser") for row in rows}
