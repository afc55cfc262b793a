"""The billing workload of the dashboard benchmarks: its queries, and the loading of its data."""

import os
import re
import string

import psycopg

TABLES = ["plans", "customers", "subscriptions", "invoices", "usage_records"]
# DuckDB has no domains, partitions, jsonb, inet or numeric without a precision, and needs no indexes.
DUCKDB_SCHEMA = [
    (r"CREATE DOMAIN (\w+ AS .*?) CHECK.*", r"CREATE TYPE \1;"),
    (r"CREATE INDEX.*|.*PARTITION OF.*| PARTITION BY RANGE \(\w+\)| PRIMARY KEY", ""),
    (r"numeric(?!\()", "numeric(18, 5)"),
    ("jsonb", "json"),
    ("inet", "text"),
]


def read(name):
    with open(os.path.join(os.path.dirname(__file__), name)) as file:
        return file.read()


def rewritten(sql, rules):
    for pattern, replacement in rules:
        sql = re.sub(pattern, replacement, sql)
    return sql


def queries():
    """The texts of the queries by name."""
    return dict(re.findall(r"(?ms)^-- (\w+)\n(.*?)(?=^--|\Z)", read("queries.sql")))


def load(alluvium, postgres, duckdb, directory, rows):
    """Generates the data in PostgreSQL, and copies it to the others."""
    sizes = {"usage_records": rows, "invoices": rows // 2, "subscriptions": max(rows // 25, 10), "customers": max(rows // 40, 10)}
    with psycopg.connect(postgres.url, autocommit=True, options="-c timezone=UTC") as source, psycopg.connect(alluvium.url, autocommit=True) as target:
        source.execute(read("schema.sql") + string.Template(read("data.sql").split("\n", 1)[1]).substitute(sizes))
        target.execute(read("schema.sql"))
        if duckdb:
            duckdb.execute(rewritten(read("schema.sql"), DUCKDB_SCHEMA))
        path = os.path.join(directory, "table.csv")
        for table in TABLES:
            with source.cursor().copy(f"COPY (TABLE {table}) TO STDOUT (FORMAT csv)") as lines, open(path, "wb") as file:
                file.writelines(lines)
            with target.cursor().copy(f"COPY {table} FROM STDIN (FORMAT csv)") as sink, open(path, "rb") as file:
                while block := file.read(1 << 20):
                    sink.write(block)
            if duckdb:
                columns = enumerate(duckdb.execute(f"DESCRIBE {table}").fetchall(), 1)
                values = ", ".join(f"translate(#{n}, '{{}}', '[]')" if column[1].endswith("[]") else f"#{n}" for n, column in columns)
                duckdb.execute(f"INSERT INTO {table} SELECT {values} FROM read_csv('{path}', header = false, all_varchar = true, escape = '\"')")
        os.remove(path)
        for connection in (source, target):
            connection.execute("VACUUM ANALYZE")
