"""The workloads of the dashboard benchmark: their queries, and the loading of their data. Each has a folder beside this file."""

import os
import re
import string
from typing import Any

import psycopg  # type: ignore[import-not-found]

# The tables of each workload in the order of loading, and those that an analytical query should read by columns.
TABLES = {
    "billing": ["plans", "customers", "subscriptions", "invoices", "usage_records"],
    "shop": ["users", "products", "orders", "order_items", "events"],
}
LARGE_TABLES = "invoices|usage_records|orders|order_items|events"
# DuckDB has no domains, partitions, jsonb, inet or numeric without a precision, and needs no indexes.
DUCKDB_SCHEMA = [
    (r"CREATE DOMAIN (\w+ AS .*?) CHECK.*", r"CREATE TYPE \1;"),
    (r"CREATE INDEX.*|.*PARTITION OF.*| PARTITION BY RANGE \(\w+\)| PRIMARY KEY", ""),
    (r"numeric(?!\()", "numeric(18, 5)"),
    ("jsonb", "json"),
    ("inet", "text"),
]


def read(workload: str, name: str) -> str:
    with open(os.path.join(os.path.dirname(__file__), workload, name)) as file:
        return file.read()


def rewritten(sql: str, rules: list[tuple[str, str]]) -> str:
    for pattern, replacement in rules:
        sql = re.sub(pattern, replacement, sql)
    return sql


def queries(workload: str) -> dict[str, str]:
    """The texts of the queries by name."""
    return dict(re.findall(r"(?ms)^-- (\w+)\n(.*?)(?=^--|\Z)", read(workload, "queries.sql")))


def load(workload: str, alluvium: Any, postgres: Any, duckdb: Any, directory: str, rows: int) -> None:
    """Generates the data in PostgreSQL, and copies it to the others."""
    sizes = {
        "rows": rows,
        "usage_records": rows,
        "invoices": rows // 2,
        "subscriptions": max(rows // 25, 10),
        "customers": max(rows // 40, 10),
    }
    with (
        psycopg.connect(postgres.url, autocommit=True, options="-c timezone=UTC") as source,
        psycopg.connect(alluvium.url, autocommit=True) as target,
    ):
        source.execute(read(workload, "schema.sql") + string.Template(read(workload, "data.sql").split("\n", 1)[1]).substitute(sizes))
        target.execute(read(workload, "schema.sql"))
        if duckdb:
            duckdb.execute(rewritten(read(workload, "schema.sql"), DUCKDB_SCHEMA))
        path = os.path.join(directory, "table.csv")
        for table in TABLES[workload]:
            with source.cursor().copy(f"COPY (TABLE {table}) TO STDOUT (FORMAT csv)") as lines, open(path, "wb") as file:
                file.writelines(lines)
            with target.cursor().copy(f"COPY {table} FROM STDIN (FORMAT csv)") as sink, open(path, "rb") as file:
                while block := file.read(1 << 20):
                    sink.write(block)
            if duckdb:
                columns = enumerate(duckdb.execute(f"DESCRIBE {table}").fetchall(), 1)
                values = ", ".join(f"translate(#{n}, '{{}}', '[]')" if column[1].endswith("[]") else f"#{n}" for n, column in columns)
                duckdb.execute(
                    f"INSERT INTO {table} SELECT {values} FROM read_csv('{path}', header = false, all_varchar = true, escape = '\"')"
                )
        os.remove(path)
        for connection in (source, target):
            connection.execute("VACUUM ANALYZE")
