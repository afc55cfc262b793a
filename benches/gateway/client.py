"""A client of `faults`: `client.py DRIVER URL`. Its only retry code is a loop on 40001 around a transaction block.

It prints each acknowledged row as `id|label`, and `retry` for each 40001. It ends when its standard input is closed.
"""

import asyncio
import itertools
import select
import sys

import asyncpg
import psycopg

DRIVER, URL = sys.argv[1:]
INSERT = "INSERT INTO entry (label) VALUES (%s) RETURNING id || '|' || label"
DEBIT = "UPDATE account SET balance = balance - 1 WHERE id = 0"
CREDIT = "UPDATE account SET balance = balance + 1 WHERE id = 1"


def labels():
    for number in itertools.count():
        if select.select([sys.stdin], [], [], 0)[0]:
            return
        yield f"{DRIVER} {number}"


def with_psycopg():
    connection = psycopg.connect(URL, autocommit=True)
    for label in labels():
        print(connection.execute(INSERT, [label]).fetchone()[0])
        with connection.pipeline():
            cursors = [connection.execute(INSERT, [f"{label} pipelined {part}"]) for part in range(3)]
        for cursor in cursors:
            print(cursor.fetchone()[0])
        while True:
            try:
                with connection.transaction():
                    connection.execute(DEBIT)
                    row = connection.execute(INSERT, [f"{label} transfer"]).fetchone()[0]
                    connection.execute(CREDIT)
                break
            except psycopg.errors.SerializationFailure:
                print("retry")
        print(row)


async def with_asyncpg():
    connection = await asyncpg.connect(URL)
    insert = INSERT % "$1"
    for label in labels():
        print(await connection.fetchval(insert, label))
        for row in await connection.fetchmany(insert, [[f"{label} pipelined {part}"] for part in range(3)]):
            print(row[0])
        while True:
            try:
                async with connection.transaction():
                    await connection.execute(DEBIT)
                    row = await connection.fetchval(insert, f"{label} transfer")
                    await connection.execute(CREDIT)
                break
            except asyncpg.SerializationError:
                print("retry")
        print(row)


sys.stdout.reconfigure(line_buffering=True)
if DRIVER == "psycopg":
    with_psycopg()
else:
    asyncio.run(with_asyncpg())
