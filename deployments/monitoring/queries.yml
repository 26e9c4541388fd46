# Additional queries for prometheus-postgres-exporter: --extend.query-path=queries.yml
pg_database_ids:
  query: "SELECT datname, pg_catalog.age(datfrozenxid) AS age FROM pg_catalog.pg_database WHERE datallowconn"
  metrics:
    - datname:
        usage: "LABEL"
        description: "Name of the database"
    - age:
        usage: "GAUGE"
        description: "Age of the oldest unfrozen transaction ID; PostgreSQL stops accepting writes at two billion"
